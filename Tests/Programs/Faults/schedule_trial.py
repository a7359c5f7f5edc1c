"""Runs a job each minute on three real agents for ten minutes, with a fault in most minutes. As a script, this uses a cluster.

No time may run twice, no runs may overlap, and each time must succeed or be shown as interrupted.
"""
import contextlib, datetime, json, os, pathlib, re, signal, subprocess, sys, tempfile, time

sys.dont_write_bytecode = True
sys.path.append(str(pathlib.Path(__file__).resolve().parents[2] / "Support/Python"))
from local_cluster import Cluster
from store_trial import PROGRAMS, SECONDS, Host, Store
from waiting import wait_for

# The job works for longer than the lease lasts. It appends its scheduled time, its id and the time to the file `steps`.
WORK = 'for step in $(seq 75); do echo "$HOLDFAST_SCHEDULED $$ $(date +%s.%N)" >>steps; sleep 0.2; done'


def stack(lease, folder):
    (folder / "holdfast.yaml").write_text(json.dumps({"job": {"command": WORK, "schedule": "* * * * *", "lease": lease, "lease-duration": f"{SECONDS}s"}}))
    return [PROGRAMS / "holdfast-agent"]


def runs(host):
    """Returns the first and the last step of each run, by its scheduled time and its id."""
    found = {}
    for scheduled, id, moment in map(str.split, (host.folder / "steps").read_text().split("\n")[:-1]):
        found.setdefault((datetime.datetime.fromisoformat(scheduled).timestamp(), id), [float(moment)] * 2)[1] = float(moment)
    return found


def runner(hosts, minute): return wait_for("the run", lambda: [host for host in hosts if any(key[0] == minute for key in runs(host))], seconds=45)[0]


def sleep_until(moment): time.sleep(max(moment - time.time(), 0))


def agent(host, *words): return subprocess.run([*host.command, *words], cwd=host.folder, capture_output=True, text=True)


# Each fault begins two seconds before its minute, and returns whether the run may be interrupted.

def no_fault(*_): return False


def runner_killed(hosts, minute):
    runner(hosts, minute).process.kill()
    return True


def runner_frozen(hosts, minute):
    (host := runner(hosts, minute)).process.send_signal(signal.SIGSTOP)
    sleep_until(minute + 20)
    host.process.send_signal(signal.SIGCONT)
    return True


def runner_cut_off(hosts, minute):
    (host := runner(hosts, minute)).link.is_up.clear()
    sleep_until(minute + 20)
    host.link.is_up.set()
    return True


def killed_at_the_time(hosts, minute):
    sleep_until(minute + 0.02)
    for host in hosts[:2]: host.process.kill()
    return True


def all_killed(hosts, minute):
    for host in hosts: host.process.kill()
    sleep_until(minute + 5)
    for host in hosts: host.start()
    return False


def reloaded(hosts, minute):
    runner(hosts, minute)
    for host in hosts: assert agent(host, "reload").returncode == 0
    return False


def two_stopped(hosts, _):
    for host in hosts[1:]: host.process.terminate()
    return False


FAULTS = no_fault, runner_killed, two_stopped, two_stopped, runner_frozen, runner_cut_off, killed_at_the_time, all_killed, reloaded, runner_killed


def check_schedules(store):
    hosts = [Host(store, stack, "minute") for _ in range(3)]
    try:
        first = (int(time.time()) + 4 * SECONDS) // 60 * 60 + 60
        for index, fault in enumerate(FAULTS):
            minute = first + 60 * index
            sleep_until(minute - 2)
            may_be_interrupted = fault(hosts, minute)
            sleep_until(minute + 40)
            for host in hosts:
                if host.process.poll() is not None: host.start()
            shown = f"last-run {time.strftime('%F %R', time.localtime(minute))} (succeeded{'|was interrupted' * may_be_interrupted})"
            for host in hosts: result = wait_for(shown, lambda host=host: re.search(shown, agent(host, "status", "job").stdout), seconds=15)[1]
            starts = [times[0] - minute for host in hosts for key, times in runs(host).items() if key[0] == minute]
            assert len(starts) == 1 or not starts and result != "succeeded", f"the runs of one time began after {starts} s"
            print(f"{fault.__name__:20} {result:16}", *(f"began after {start:.3f} s" for start in starts), flush=True)
        periods = sorted(times for host in hosts for times in runs(host).values())
        assert all(old[1] < new[0] for old, new in zip(periods, periods[1:])), f"runs overlap: {periods}"
    except AssertionError:
        for host in hosts: print(f"--- a host\n{(host.folder / 'log').read_text()}")
        raise
    finally:
        for host in hosts: host.process.kill()


if __name__ == "__main__":
    os.environ["PATH"] = f"{PROGRAMS}:{os.environ['PATH']}"
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as cleanup:
        cluster, account = Cluster(pathlib.Path(name, "cluster"), cleanup), pathlib.Path(name, "app.json")
        add = ["holdfast", "account", "add", "app", "--role=user", f"--save={account}"]
        wait_for("the account", lambda: subprocess.run(add, env=os.environ | {"HOLDFAST_CONFIG": f"{name}/cluster/client.json"}).returncode == 0)

        def environment(port):
            file = account.with_name(f"{port}.json")
            file.write_text(json.dumps(json.loads(account.read_text()) | {"controllers": [f"127.0.0.1:{port}"]}))
            file.chmod(0o600)
            return os.environ | {"HOLDFAST_CONFIG": str(file)}

        check_schedules(Store(("127.0.0.1", cluster.ports[0]), environment, name))
