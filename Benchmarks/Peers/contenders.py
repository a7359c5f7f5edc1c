"""Compares what waiting costs the servers: three commands contend for each of 100 leases of 30 s, with `lease run` and with `etcdctl lock`.

Both clusters run at the same time. The argument is the number of measurements. Each takes 45 s, in which every standby repeats its claim once.
As many measurements of 10 s come first, without any client.
"""
import contextlib, os, pathlib, signal, subprocess, sys, tempfile, time

from clusters import print_figure, start_etcd, start_holdfast
from waiting import wait_for

LEASES, SECONDS, IDLE_SECONDS = 100, 45, 10


def used(servers):
    """Returns the processor seconds of the servers, and the megabytes that they have written."""
    fields = [pathlib.Path(f"/proc/{each.pid}/stat").read_text().rsplit(")", 1)[1].split() for each in servers]
    written = [pathlib.Path(f"/proc/{each.pid}/io").read_text().split("\nwrite_bytes:")[1].split()[0] for each in servers]
    return sum(int(each[11]) + int(each[12]) for each in fields) / os.sysconf("SC_CLK_TCK"), sum(map(int, written)) / 1e6


def private_megabytes(server: subprocess.Popen[bytes]) -> float:
    return int(pathlib.Path(f"/proc/{server.pid}/status").read_text().split("\nRssAnon:")[1].split()[0]) * 1024 / 1e6


def measure(title: str, seconds: int, etcd: list[subprocess.Popen[bytes]], holdfast: list[subprocess.Popen[bytes]]) -> None:
    runs = []
    for _ in range(int(sys.argv[1])):
        before = used(etcd) + used(holdfast)
        time.sleep(seconds)
        runs.append([(new - old) / seconds for old, new in zip(before, used(etcd) + used(holdfast))])
    for figure, values in zip(["etcd, cores", "etcd, MB/s written", "Holdfast, cores", "Holdfast, MB/s written"], zip(*runs)):
        print_figure(f"{title}: {figure}", values)
    for system, processes in [("etcd", etcd), ("Holdfast", holdfast)]:
        print_figure(f"{title}: {system}, MB of private memory for each server", list(map(private_megabytes, processes)))


with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as cleanup:
    folder, contenders = pathlib.Path(name), []
    (controllers, configuration), (servers, urls) = start_holdfast(folder, cleanup), start_etcd(folder, cleanup)

    def contend(*command):
        job = ["sh", "-c", f"touch {folder}/started-{len(contenders)}; exec sleep 86400"]
        contenders.append(subprocess.Popen([*command, "--", *job], env=os.environ | {"HOLDFAST_CONFIG": str(configuration)},
                                           stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, start_new_session=True))
        cleanup.callback(os.killpg, cleanup.enter_context(contenders[-1]).pid, signal.SIGKILL)

    def started():
        return len(list(folder.glob("started-*")))

    measure("idle", IDLE_SECONDS, servers, controllers)
    for lease in range(1, LEASES + 1):
        for url in urls:
            contend("holdfast", "lease", "run", f"job-{lease}", "--for", "30s")
            contend("etcdctl", f"--endpoints={url}", "lock", "--ttl=30", f"job-{lease}")
        wait_for("both leases have a holder", lambda: started() >= 2 * lease)
        time.sleep(0.3)
    time.sleep(10)
    measure("contenders", SECONDS, servers, controllers)
    if started() != 2 * LEASES or any(each.poll() is not None for each in contenders):
        sys.exit("the figures are invalid, because a lease has changed its holder or a contender has ended: use a quiet machine")
