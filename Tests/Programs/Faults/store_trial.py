"""What the tests of all lease stores share: the kinds of holder (the rows), the faults of holders (the columns), and the options of `lease run`.

In each cell, no work may overlap, no token may fall, and the work must go on in time.
"""
import collections, contextlib, json, os, pathlib, re, select, shlex, signal, socket, socketserver, subprocess, sys, tempfile, threading, time

from local_cluster import Cluster
from tenures import leases_with_two_holders
from waiting import wait_for

# `environment` returns the variables of a host that reaches the store's address through the given port. `folder` is for temporary files.
Store = collections.namedtuple("Store", "address environment folder")

ROOT = pathlib.Path(__file__).resolve().parents[3]
PROGRAMS = pathlib.Path(os.environ.get("HOLDFAST_PROGRAMS", ".build/release")).resolve()
SECONDS = 6
# Like BusyHolder, this program appends its lease, its token and the time to the file `steps`.
WORK = [sys.executable, "-c", """
import os, time
while True:
    with open("steps", "a") as file: print(os.environ["HOLDFAST_LEASE"], os.environ["HOLDFAST_TOKEN"], time.monotonic(), file=file)
    time.sleep(0.1)
"""]


class Link(socketserver.ThreadingTCPServer):
    """The connection of one host to the store. While it is cut, it passes on nothing."""

    daemon_threads = True

    def __init__(self, target):
        super().__init__((target[0], 0), None)
        self.target = target
        self.is_up = threading.Event()
        self.is_up.set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, request, _):
        with contextlib.suppress(OSError), socket.create_connection(self.target) as server:
            while True:
                source = select.select([request, server], [], [])[0][0]
                data = source.recv(65536)
                self.is_up.wait()
                if not data: return
                (server if source is request else request).sendall(data)


# The rows

def lease_run(lease, _): return [PROGRAMS / "holdfast", "lease", "run", lease, "--for", f"{SECONDS}s", "--", *WORK]


def stack(lease, folder):
    (folder / "holdfast.yaml").write_text(json.dumps({"work": {"command": WORK, "lease": lease, "lease-duration": f"{SECONDS}s"}}))
    return [PROGRAMS / "holdfast-agent"]


def swift_leader(*_): return [PROGRAMS / "HoldfastBusyHolder", "store"]


ROWS = lease_run, stack, swift_leader


class Host:
    def __init__(self, store, row, lease):
        self.folder, self.link = pathlib.Path(tempfile.mkdtemp(dir=store.folder)), Link(store.address)
        (self.folder / "steps").touch()
        self.command = row(lease, self.folder)
        self.variables = store.environment(self.link.server_address[1]) | {"LEASE_PREFIX": lease[:-1], "LEASE_SECONDS": str(SECONDS)}
        # A frozen Swift process can work for a moment after it has woken up. Only its token protects the data then.
        self.excused = (0, 0)
        self.start()

    def start(self):
        with open(self.folder / "log", "a") as log:
            self.process = subprocess.Popen(self.command, cwd=self.folder, env=self.variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def steps(self):
        lines = (self.folder / "steps").read_text().split("\n")[:-1]
        steps = [(float(moment), int(token)) for _, token, moment in map(str.split, lines)]
        return [step for step in steps if not self.excused[0] <= step[0] < self.excused[1]]


def lease_name(row, column): return f"{row.__name__}-{column.__name__}-0".replace("_", "-")


class Cell:
    def __init__(self, store, row, column):
        self.row, self.lease = row, lease_name(row, column)
        self.hosts = [Host(store, row, self.lease) for _ in range(2)]

    def steps(self): return sorted((*step, index) for index, host in enumerate(self.hosts) for step in host.steps())

    def holder(self): return self.hosts[self.steps()[-1][2]]

    def works(self, since, new_token=0):
        # A supervisor would start a command again that has lost the lease.
        for host in self.hosts:
            if host.process.poll() == 75: host.start()
        return any(moment > since and token > new_token for moment, token, _ in self.steps()[-1:])

    def check(self, longest_pause):
        steps, tenures = self.steps(), {}
        for moment, token, index in steps: tenures.setdefault((token, index), [moment, moment])[1] = moment
        assert not leases_with_two_holders((self.lease, token, *times) for (token, _), times in tenures.items()), f"two holders: {tenures}"
        pause = max(new[0] - old[0] for old, new in zip(steps, steps[1:]))
        assert pause < longest_pause, f"nobody has worked on {self.lease} for {pause:.1f} s"
        print(f"{self.lease[:-2]:32} {len(tenures)} tenures, longest pause {pause:.2f} s", flush=True)


# The columns. Each one causes its fault in all cells, and returns the longest pause of the work that it allows.

@contextlib.contextmanager
def new_tenures(cells):
    tokens = [cell.steps()[-1][1] for cell in cells]
    yield [cell.holder() for cell in cells]
    wait_for("new tenures", lambda: all([cell.works(0, token) for cell, token in zip(cells, tokens)]))


def stopped(cells):
    with new_tenures(cells) as holders:
        for cell, host in zip(cells, holders):
            # BusyHolder has no handler for signals, and stops its work when this file exists.
            if cell.row is swift_leader: (host.folder / "stop").touch()
            else: host.process.terminate()
    return 2


def killed(cells):
    with new_tenures(cells) as holders:
        for host in holders: host.process.kill()
    return SECONDS + 2


def frozen(cells):
    with new_tenures(cells) as holders:
        for host in holders: host.process.send_signal(signal.SIGSTOP)
    for cell, host in zip(cells, holders):
        if cell.row is swift_leader: host.excused = (time.monotonic(), time.monotonic() + 1)
        host.process.send_signal(signal.SIGCONT)
    return SECONDS + 2


def cut_off(cells):
    with new_tenures(cells) as holders:
        for host in holders: host.link.is_up.clear()
    for host in holders: host.link.is_up.set()
    return SECONDS


def run_column(store, column):
    cells = [Cell(store, row, column) for row in ROWS]
    try:
        wait_for("the first tenures", lambda: all([cell.works(0) for cell in cells]))
        longest_pause = column(cells)
        later = time.monotonic() + SECONDS / 2
        wait_for("further work", lambda: all([cell.works(later) for cell in cells]))
        for cell in cells: cell.check(longest_pause)
    except AssertionError:
        for cell in cells:
            for host in cell.hosts: print(f"--- {cell.lease}\n{(host.folder / 'log').read_text()}")
        raise
    finally:
        for cell in cells:
            for host in cell.hosts: host.process.kill()


# For each option of `lease run`: its arguments, a script, and the exit status and output. A store must refuse those in `NEED_CLUSTER`.
NESTED = "env -u HOLDFAST_OUTER_TOKENS holdfast lease run $HOLDFAST_LEASE"
STOPS = "trap 'echo stopped; exit' {}; while :; do sleep 0.1; done"
UNHEALTHY = "--probe false --start-timeout 1s"
OPTIONS = {
    "address": ("--for 10s --address 198.51.100.1 --device spare", "ip -brief address show spare | grep -c 198.51.100.1", 0, "1"),
    "allow-new-privileges": ("--allow-new-privileges", "grep -c 'NoNewPrivs:.0' /proc/self/status", 0, "1"),
    "device": ("--for 10s --address 198.51.100.1 --device missing", "echo ran", 1, ""),
    "for": ("--for 2s", "sleep 3; echo ran", 0, "ran"),
    "grace": ("--grace 300ms", "echo ran", 0, "ran"),
    "hand-over": ("--priority 1 --hand-over", "echo ran", 0, "ran"),
    "holder": ("--holder a", "echo $HOLDFAST_HOLDER", 0, "a"),
    "model": ("--model controller", "echo ran", 0, "ran"),
    "namespace": ("--namespace other", "echo ran", 0, "ran"),
    # The first run releases the lease before its first extension, and a second one must not wait for that.
    "no-wait": ("--for 15s", "touch started; sleep 2", 0, "second run: 3"),
    "priority": ("--priority 1", "echo ran", 0, "ran"),
    "probe": ("--probe 'test ! -e broken'", "sleep 1; touch broken; sleep 60", 69, ""),
    "probe-interval": ("--probe 'echo >>probes' --probe-interval 500ms", "sleep 3; [ $(wc -l <probes) -gt 3 ] && echo often", 0, "often"),
    "quiet": ("", f"{NESTED} --no-wait --quiet -- echo ran 2>&1; echo $?", 0, "3"),
    "signal-to": (f"{UNHEALTHY} --signal-to all", f'trap wait TERM; sh -c "{STOPS.format("TERM")}" & wait', 69, "stopped"),
    "slots": ("--slots 2", "echo $HOLDFAST_SLOT", 0, "1"),
    "start-timeout": (UNHEALTHY, "sleep 60", 69, ""),
    "status-file": ("--status-file status", "grep -c '\"held\"' status", 0, "1"),
    "stop-signal": (f"{UNHEALTHY} --stop-signal SIGUSR1", STOPS.format("USR1"), 69, "stopped"),
    "stop-timeout": (f"{UNHEALTHY} --stop-timeout 1s", "trap '' TERM; sleep 5; echo ran", 69, ""),
    "timeout": ("", f"{NESTED} --timeout 1s -- echo ran; echo $?", 0, "3"),
    "value": ("--value here", "holdfast lease check $HOLDFAST_LEASE | grep -o 'value here'", 0, "value here"),
}
NEED_CLUSTER = {"hand-over", "model", "namespace", "priority", "slots"}


def run_with(store, option, variables):
    """Returns the exit status and the output of the option's row."""
    arguments, script, *_ = OPTIONS[option]
    folder, command = pathlib.Path(tempfile.mkdtemp(dir=store.folder)), ["holdfast", "lease", "run", f"option-{option}"]
    options = {"cwd": folder, "env": variables, "stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL, "text": True}
    with subprocess.Popen([*command, "--for", "3s", *shlex.split(arguments), "--", "sh", "-c", script], **options) as run:
        if option != "no-wait": return run.wait(60), run.stdout.read().strip()
        wait_for("the first run", (folder / "started").exists)
        second = subprocess.run([*command, "--no-wait", "--", "true"], **options, timeout=60)
        return run.wait(60), f"second run: {second.returncode}"


def check_options(store):
    listed = set(re.findall(r"(?m)^holdfast lease run \[--([a-z-]+)", (ROOT / "Tests/Interface/commands.txt").read_text()))
    assert listed == OPTIONS.keys(), listed ^ OPTIONS.keys()
    os.environ["PATH"] = f"{PROGRAMS}:{os.environ['PATH']}"
    subprocess.run("ip link add spare up type veth peer name other && ip link set other up", shell=True, check=True)
    with contextlib.ExitStack() as cleanup:
        folder = pathlib.Path(store.folder, "cluster")
        Cluster(folder, cleanup)
        cluster = os.environ | {"HOLDFAST_CONFIG": str(folder / "client.json")}
        for option, (_, _, *expected) in OPTIONS.items():
            results = [list(run_with(store, option, variables)) for variables in (cluster, store.environment(store.address[1]))]
            assert results == [expected, [64, ""] if option in NEED_CLUSTER else expected], f"--{option}: {results}"
        command = ["holdfast", "lease", "run", "moved", "--for", "2s", "--", "sh", "-c", "echo $HOLDFAST_TOKEN"]
        tokens = [int(subprocess.check_output(command, env=variables)) for variables in (cluster, store.environment(store.address[1]))]
        Cluster(folder := folder.with_name("new-cluster"), cleanup)
        tokens.append(int(subprocess.check_output(command, env=cluster | {"HOLDFAST_CONFIG": str(folder / "client.json")})))
        assert tokens[0] < tokens[1] < tokens[2], tokens
    print("each option has the same effect in a cluster and in a store, or is refused, and tokens grow in a move")
