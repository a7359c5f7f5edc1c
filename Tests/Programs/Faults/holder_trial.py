"""Runs one column of the table in `holders`, and judges its cells.

All rows share one cluster. Each has the contenders `a` and `b`, which run on two hosts, or as plugins of the controllers 1 and 2.
"""
import collections, contextlib, ctypes, dataclasses, json, os, pathlib, re, shutil, signal, ssl, struct, subprocess, time, urllib.request

from faulty_cluster import IDS, OTHER_CLIENTS, Cluster, ask, leader, libc, now
from tenures import leases_with_two_holders
from waiting import wait_for

HOSTS, PLUGIN_CONTROLLERS = dict(zip("ab", OTHER_CLIENTS)), {"a": 1, "b": 2}
HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
SUPPORT = ROOT / "Tests/Support"
# How many seconds a takeover may be late before it counts as missing. A busy machine must not cause that.
PATIENCE = 30


def holdfast(*arguments):
    result = subprocess.run(["holdfast", *map(str, arguments), "--format", "json"], capture_output=True, text=True)
    assert result.returncode == 0, f"{arguments}: {result.stdout}{result.stderr}"
    return json.loads(result.stdout)


def hide_processes() -> None:
    """Gives the programs that this process starts the /proc of a unit with ProtectProc=invisible. This process still sees everything."""
    new_mounts, drop_capability, cap_sys_ptrace = 0x20000, 24, 19
    assert libc.unshare(new_mounts) == 0, "cannot create a mount namespace"
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    # By default, the group of root is exempt.
    subprocess.run(["mount", "-t", "proc", "-o", "hidepid=invisible,gid=65534", "proc", "/proc"], check=True)
    assert libc.prctl(drop_capability, ctypes.c_long(cap_sys_ptrace)) == 0, "cannot drop CAP_SYS_PTRACE"


@dataclasses.dataclass
class Tenure:
    first: float
    last: float


class Contender:
    def __init__(self, trial, row, side):
        self.trial, self.row, self.side, self.process = trial, row, side, None
        self.is_killed, self.baseline, self.had_worked = False, None, False
        self.folder = trial.folder / f"{row.name}-{side}"
        self.folder.mkdir()
        self.steps, self.unread, self.tenures = open(self.folder / "steps", "a+"), "", {}
        self.count = trial.column.counts.get(row.name, 1)
        self.variables = {"LEASE_PREFIX": row.name.replace("-", "").lower(), "LEASE_COUNT": str(self.count),
                          "LEASE_SECONDS": str(trial.seconds), "LOAD": trial.column.load if side == "a" else ""}
        self.lease = self.variables["LEASE_PREFIX"] + "0"
        # Each contender has its own file, which learns nothing of later changes of the members.
        self.configuration = pathlib.Path(shutil.copy(trial.folder / "app.json", self.folder))

    def spawn(self, *command):
        variables = os.environ | self.variables | {"HOLDFAST_CONFIG": str(self.configuration)}
        # With a normal priority, computing contenders would starve the controllers, which share this machine.
        priority = ["nice", "-n", "19"] if self.variables["LOAD"] else []
        with open(self.folder.with_suffix(".log"), "ab") as log:
            self.process = subprocess.Popen([*priority, *command], cwd=self.folder, env=variables, process_group=0, stdin=subprocess.DEVNULL,
                                            stdout=log, stderr=log, **self.trial.cluster.on_host(HOSTS[self.side]))
        self.trial.cleanup.callback(self.kill)

    def kill(self):
        self.is_killed = True
        if self.row.is_plugin: return self.trial.cluster.crash(PLUGIN_CONTROLLERS[self.side])
        with contextlib.suppress(ProcessLookupError): os.killpg(self.process.pid, signal.SIGKILL)

    def read(self):
        """Returns the tenures by lease and token."""
        *lines, self.unread = (self.unread + self.steps.read()).split("\n")
        for lease, token, moment in map(str.split, lines):
            tenure = self.tenures.setdefault((lease, int(token)), Tenure(float(moment), 0))
            tenure.last = max(tenure.last, float(moment))
        return self.tenures

    def main_process(self):
        return self.trial.cluster.controllers[PLUGIN_CONTROLLERS[self.side] - 1] if self.row.is_plugin else self.process

    def program(self) -> int:
        """Returns the id of the program that stops first."""
        return int(next(file for name in ["slow-pid", "pid"] if (file := self.folder / name).exists()).read_text())

    def resources(self):
        """Returns the id of the process that holds the leases, its number of descriptors, and its private memory in kilobytes."""
        id = self.main_process().pid
        try:
            if self.row.is_restarted: id = pathlib.Path(f"/proc/{id}/task/{id}/children").read_text().split()[0]
            return id, len(os.listdir(f"/proc/{id}/fd")), int(re.findall(r"RssAnon:\s*(\d+)", pathlib.Path(f"/proc/{id}/status").read_text())[0])
        except (OSError, IndexError): return None, 0, 0  # the process has ended


class Trial:
    def __init__(self, column, rows, leader_id, folder, cleanup, checks_limits):
        self.checks_limits = checks_limits
        self.column, self.rows, self.folder, self.cleanup, self.seconds = column, rows, folder, cleanup, column.seconds
        self.violations, self.takeovers = collections.defaultdict(list), {}
        if column.steps_clock: self.preload_clock()
        if column.hides_processes:
            hide_processes()
        self.cluster = Cluster(folder, cleanup, name=f"holders-{column.name}")
        leader()
        holdfast("account", "add", "app", "--role", "user", "--save", folder / "app.json")
        self.contenders = {side: [Contender(self, row, side) for row in rows] for side in "ab"}
        self.controller_options = {i: {} for i in IDS}
        for side, i in PLUGIN_CONTROLLERS.items():
            self.plugins(side).mkdir()
            settings = folder / f"{i}/holdfastd.json"
            settings.write_text(json.dumps(json.loads(settings.read_text()) | {"plugin-directory": str(self.plugins(side))}))
            for contender in self.contenders[side]: contender.row.prepare(contender)
            self.send(signal.SIGTERM, i)
            self.cluster.controllers[i - 1].wait()
            self.restart(i)
            wait_for("the controller is ready", lambda: self.get(i, "/ready"))
        holdfast("cluster", "transfer", leader_id)
        self.begun = now()

    # What a column can do

    def plugins(self, side): return self.folder / f"plugins-{side}"
    def restart(self, i): self.cluster.start(i, **self.controller_options[i])
    def shift_clock(self, seconds): os.pwrite(self.offset, struct.pack("l", seconds), 0)

    def send(self, number, *ids):
        for i in ids: self.cluster.controllers[i - 1].send_signal(number)

    def preload_clock(self):
        self.offset = os.open(self.folder / "offset", os.O_RDWR | os.O_CREAT)
        self.shift_clock(0)
        library = self.folder / "clock.so"
        subprocess.run(["clang", "-shared", "-fPIC", f'-DOFFSET_FILE="{self.folder}/offset"', "-o", library, SUPPORT / "Preload/wall_clock.c"], check=True)
        os.environ["LD_PRELOAD"] = str(library)

    def start(self, side):
        for contender in self.contenders[side]: contender.row.start(contender)
        self.send(signal.SIGHUP, PLUGIN_CONTROLLERS[side])

    def begin(self, sides="ab"):
        """Makes `a` the holder through controller 1, and `b` a standby through controller 2."""
        for side in sides:
            self.cluster.cut([HOSTS[side]], [i for i in IDS if i != PLUGIN_CONTROLLERS[side]])
            self.start(side)
            if side == "a": self.expect_work("a", within=lambda row: 60, is_takeover=False)
            else: self.wait_for_candidates()
        self.cluster.cut([], [])
        # Candidates become standbys after their third claim.
        if "b" in sides: time.sleep(4)
        self.measure_resources()

    def wait_for_candidates(self):
        for contender in self.contenders["a"]:
            if contender.row.releases:
                wait_for(f"a candidate of {contender.row.name}", lambda: ask("lease", "check", contender.lease).get("candidates"))

    def stop(self, side):
        for contender in self.contenders[side]: (contender.folder / "stop").touch()

    def resume(self, side):
        for contender in self.contenders[side]: (contender.folder / "stop").unlink()

    def release(self, within, side="a"):
        """Lets one side give up its leases, and expects that the other takes over. A lease that cannot be released must expire first."""
        self.stop(side)
        self.expect_work("b" if side == "a" else "a", within=lambda row: within if row.releases else self.seconds + within)

    # The checks

    def first_steps(self, row, sides, since):
        """Returns when each lease was first used after `since`."""
        times = {}
        for side in sides:
            for (lease, _), tenure in self.contenders[side][self.rows.index(row)].read().items():
                if tenure.last >= since: times[lease] = min(times.get(lease, tenure.first), tenure.first)
        return times

    def expect_work(self, sides, within, is_takeover=True):
        """Expects that in each row, one of these sides uses every lease after at most `within(row)` seconds, plus the time for its stop.

        `sides` can also be a function that returns them for a row. Without `checks_limits`, they may take `PATIENCE` longer.
        """
        start = now()
        for contender in self.contenders["a"]:
            row, limit = contender.row, within(contender.row) + contender.row.stop_seconds
            expected = sides(row) if callable(sides) else sides
            while len(times := self.first_steps(row, expected, start)) < contender.count and now() < start + limit + PATIENCE: time.sleep(0.1)
            seconds = max([start, *times.values()]) - start
            if len(times) < contender.count: self.violations[row].append(f"{contender.count - len(times)} leases had no new holder after {limit + PATIENCE:.0f} s")
            elif self.checks_limits and seconds > limit: self.violations[row].append(f"the takeover took {seconds:.1f} s instead of {limit:.0f}")
            if is_takeover: self.takeovers[row] = max(self.takeovers.get(row, 0), seconds)

    def expect_no_loss(self, seconds, unless=lambda row: False):
        """Expects that `a` still works in its first tenures after this time."""
        time.sleep(seconds)
        for contender in self.contenders["a"]:
            tenures = contender.read().values()
            if not unless(contender.row) and (len(tenures) != contender.count or min(each.last for each in tenures) < now() - 3):
                self.violations[contender.row].append("the holder has lost a lease needlessly")

    def messages(self, contender, text):
        log = self.folder / "cluster.log" if contender.row.is_plugin else contender.folder.with_suffix(".log")
        return [line for line in log.read_text(errors="replace").splitlines() if text in line]

    def expect_message(self, text):
        for contender in self.contenders["a"]:
            if not self.messages(contender, text): self.violations[contender.row].append(f"a has not logged: {text}")

    def expect_no_message(self, text):
        for contender in self.contenders["a"] + self.contenders["b"]:
            if lines := self.messages(contender, text): self.violations[contender.row].append(f"{contender.side} has logged: {lines[0]}")

    def measure_resources(self):
        for contender in self.contenders["a"] + self.contenders["b"]:
            if contender.main_process(): contender.baseline, contender.had_worked = contender.resources(), bool(contender.read())

    def check_process(self, contender):
        if contender.is_killed or not contender.baseline: return
        def report(problem): self.violations[contender.row].append(f"{contender.side} {problem}")
        if (status := contender.main_process().poll()) is not None: return report(f"has ended with status {status}")
        # The process of a plugin is a controller, which also serves the other rows.
        factor = 3 if contender.row.is_plugin else 1
        # A new connection can replace an old one, so wait for that to close.
        for _ in range(60):
            id, *values = contender.resources()
            if id != contender.baseline[0]: return
            descriptors, memory = (new - old for new, old in zip(values, contender.baseline[1:]))
            if descriptors <= self.column.more_descriptors * factor + (0 if contender.had_worked else contender.row.more_descriptors): break
            time.sleep(0.25)
        else: report(f"has {descriptors} more descriptors")
        if self.checks_limits and memory > 3_000 * factor + 40 * contender.count + contender.row.more_kilobytes:
            report(f"uses {memory} kB more memory")

    def check_overlaps(self, a, b):
        tenures = [(lease, token, each.first, each.last) for contender in (a, b) for (lease, token), each in contender.read().items()]
        shared = leases_with_two_holders(tenures)
        if shared: self.violations[a.row].append(f"{len(shared)} leases had two holders, such as {min(shared)}")
        return len(tenures)

    def get(self, i, path):
        request = urllib.request.Request(f"https://10.9.0.{i}:{self.cluster.ports[i - 1]}{path}",
                                         headers={"Authorization": f"Bearer {self.cluster.configuration['token']}"})
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=ssl._create_unverified_context()))
        try: return opener.open(request, timeout=2).read().decode()
        except OSError: return ""

    def judge(self):
        """Applies the checks that all columns have. Returns the number of operations that the running controllers have received by kind, or the number of packets."""
        time.sleep(1)
        tenures = sum(map(self.check_overlaps, self.contenders["a"], self.contenders["b"]))
        for contender in self.contenders["a"] + self.contenders["b"]: self.check_process(contender)
        operations = collections.Counter()
        for kind, count in re.findall(r'holdfast_operations_total{operation="(\w+)".*} (\d+)', "".join(self.get(i, "/metrics") for i in IDS)):
            operations[kind] += int(count)
        if self.column.counts_packets: operations = collections.Counter(packets=self.cluster.count_traffic()[0])
        # The controllers do not count by client, so this check applies to all rows together.
        leases = sum(contender.count for contender in self.contenders["a"])
        limit = 8 * tenures + leases * (now() - self.begun) * self.column.operations_per_second
        if not 0 < operations.total() <= limit:
            for row in self.rows: self.violations[row].append(f"all rows together sent {operations.total()} operations instead of {limit:.0f}")
        return +operations
