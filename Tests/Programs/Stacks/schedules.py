"""Tests scheduled jobs with real agents and a real cluster. The agents' clocks are moved to the scheduled times: schedules.py FOLDER-OF-PROGRAMS"""
import contextlib, json, os, pathlib, re, struct, subprocess, sys, tempfile, time, urllib.error, urllib.request

SUPPORT = pathlib.Path(__file__).resolve().parents[2] / "Support"
sys.dont_write_bytecode = True
sys.path.append(str(SUPPORT / "Python"))
from api_connection import APIConnection
from local_cluster import Cluster, reserved_port
from waiting import wait_for

DAY, MIDNIGHT = 86_400, 1_893_456_000  # 2030-01-01
# The job appends its time to the file `runs` that all hosts share. The files `hold` and `fail` control it.
JOB = {"command": "echo $HOLDFAST_SCHEDULED >>../runs; while [ -e ../hold ]; do sleep 0.05; done; [ ! -e ../fail ]", "schedule": "0 3 * * *"}


def set_clock(day, hour):
    with open(root / "offset", "r+b") as file: file.write(struct.pack("l", int(MIDNIGHT + day * DAY + hour * 3600 - time.time())))


def runs(): return (root / "runs").read_text().split()


class Host:
    def __init__(self, name, stack, **variables):
        self.folder, self.port, self.variables = root / name, cleanup.enter_context(reserved_port()), variables
        (self.folder / "state").mkdir(parents=True)
        self.declare(stack)
        self.start()

    def declare(self, stack): (self.folder / "holdfast.yaml").write_text(json.dumps({"web": "sleep 999"} | stack))

    def start(self):
        variables = os.environ | {"LD_PRELOAD": str(root / "clock.so"), "TZ": "UTC"} | self.variables
        with open(self.folder / "log", "a") as log:
            command = ["holdfast-agent", "run", "--state=state", f"--listen=127.0.0.1:{self.port}"]
            self.process = cleanup.enter_context(subprocess.Popen(command, cwd=self.folder, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log))
        cleanup.callback(self.process.kill)
        wait_for(self.log, lambda: self.run("status").returncode == 0)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(60) == 0, self.log()

    def log(self): return (self.folder / "log").read_text()

    def run(self, command): return subprocess.run(["holdfast-agent", *command.split()], cwd=self.folder, capture_output=True, text=True, timeout=90)

    def expect(self, command, status, text=""):
        result = self.run(command)
        assert result.returncode == status and re.search(text, result.stdout + result.stderr), (result, self.log())

    def shows(self, status, text):
        def matches(): return (result := self.run("status job")).returncode == status and re.search(text, result.stdout)
        wait_for(lambda: f"{text} in {self.run('status job')}\n{self.log()}", matches)

    def page(self, path):
        try: return 200, urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{self.port}{path}").read().decode()
        except urllib.error.HTTPError as error: return error.code, ""

    def metrics(self): return {name: int(value) for name, value in re.findall(r"(?m)^holdfast_job_(\w+)_timestamp_seconds.* (\d+)$", self.page("/metrics")[1])}


def begin():
    (root / "runs").write_text("")
    set_clock(0, 12)


def check_one_host():
    begin()
    host = Host("alone", {"job": JOB | {"after": ["web"], "env-file": ".env"}, "slow": JOB | {"command": "sleep 99", "schedule": "@yearly", "start-timeout": "1s"}})
    (host.folder / ".env").write_text("A=1")
    host.shows(0, "job +scheduled.*next-run 2030-01-02 03:00")
    host.expect("reload", 0)
    host.expect("restart job", 0, "job is scheduled")
    host.expect("start slow", 1, "raise .start-timeout")
    # The agent notices the new time by itself, and three missed times cause one run.
    set_clock(3, 12)
    wait_for("the run", runs, seconds=60)
    host.shows(0, "last-run 2030-01-04 03:00 succeeded")
    host.stop()
    host.start()
    host.shows(0, "last-run 2030-01-04 03:00 succeeded")
    assert runs() == ["2030-01-04T03:00:00+00:00"], runs()

    (root / "fail").touch()
    host.expect("start job", 1, r"failed \(status 1\)")
    host.shows(1, "job +failed.*last-success 2030-01-04 03:00")
    wait_for("the health of the job", lambda: host.page("/health/job")[0] == 503)
    host.expect("why job", 0, "next-run 2030-01-05 03:00.*exited with status 1")
    assert host.page("/health")[0] == 200 and "failed (status 1)" in host.log()
    (root / "fail").unlink()

    # A changed file of variables does not interrupt a run, but `stop` does.
    (root / "hold").touch()
    host.expect("start job --no-wait", 0)
    wait_for("the third run", lambda: len(runs()) == 3)
    (host.folder / ".env").write_text("A=2")
    host.expect("reload", 0, "nothing that runs has changed")
    host.shows(1, "job +running")
    host.expect("stop job", 0)
    host.shows(1, "job +stopped.*was interrupted")
    host.expect("status", 0)
    (root / "hold").unlink()
    host.expect("start job", 0, "job is scheduled")
    host.expect("stop web", 0)
    host.expect("start job", 1, "waits for web")
    host.expect("stop job", 0)
    assert "it waits for web" not in host.run("status job").stdout
    host.expect("start job", 1, "web is stopped")
    host.expect("start web", 0)
    host.expect("start web job", 0, "job is done")
    assert len(runs()) == 4, runs()
    host.stop()
    print("a job on one host catches up, keeps its record, and obeys the commands")


def check_own_lease():
    begin()
    stack = {"job": JOB | {"lease": "own", "lease-duration": "4s"}}
    hosts = [Host(name, stack) for name in "ab"]
    for host in hosts: host.shows(0, "next-run 2030-01-02 03:00")
    (root / "hold").touch()
    for host in hosts: host.stop()
    set_clock(1, 3 - 2 / 3600)
    for host in hosts: host.start()
    wait_for("the run", runs)
    dead = wait_for("the holder", lambda: [host for host in hosts if re.search("job +running", host.run("status job").stdout)])[0]
    (other,) = (host for host in hosts if host is not dead)
    dead.process.kill()
    wait_for("the log of the other host", lambda: "2030-01-02 03:00 was interrupted" in other.log())
    (root / "hold").unlink()
    dead.start()
    for host in hosts: host.shows(1, "last-run 2030-01-02 03:00 was interrupted")
    assert dead.metrics() == {"last_success": 0, "last_failure": MIDNIGHT + DAY + 3 * 3600, "next_run": MIDNIGHT + 2 * DAY + 3 * 3600}, dead.metrics()
    other.expect("start job", 0, "job is done")
    dead.shows(0, "succeeded")
    assert len(runs()) == 2 and dead.metrics()["last_failure"] == 0, runs()

    abroad = Host("abroad", stack, TZ="Asia/Tokyo")
    abroad.shows(1, "has the time zone UTC, but this host has Asia/Tokyo")
    (root / "hold").touch()
    other.expect("start job --no-wait", 0)
    wait_for("the third run", lambda: len(runs()) == 3)
    other.stop()
    (root / "hold").unlink()
    # This host changes no record, so the one that has stopped must have written the result.
    abroad.expect("status job", 1, "was interrupted")
    claim = ["holdfast", "lease", "claim", "own", "--holder=app/script", "--for=1h"]
    subprocess.run(claim, check=True, capture_output=True)
    dead.expect("start job --no-wait", 0)
    dead.shows(1, "waits-for the lease own: held by app/script")
    for host in dead, abroad: host.stop()
    print("a job with a lease runs on one host, and all hosts show its result")


def check_records(cluster):
    """Any user can keep records within the quota, and only in the own model."""
    file = root / "cluster/1/holdfastd.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"limits": {"account-leases": 2}}))
    cluster.controllers[0].terminate()
    cluster.controllers[0].wait(60)
    cluster.start(1)
    wait_for("the controller", lambda: subprocess.run(["holdfastd", "health", "--config", file], capture_output=True).returncode == 0)
    subprocess.run(["holdfast", "model", "add", "team"], env=admin, check=True, capture_output=True)
    subprocess.run(["holdfast", "account", "add", "other", "--role=user", "--model=team", f"--save={root}/other.json"], env=admin, check=True, capture_output=True)
    api = APIConnection(cluster.ports[0], json.loads((root / "other.json").read_text()), "other")
    assert api.call("Record.Read", {"name": "own.job.job"}) == {}
    for name in "ab": assert api.call("Record.Replace", {"name": name, "value": "x" * 511})["changed"]
    for fields, error in ({"name": "c", "value": "1"}, "account-leases"), ({"name": "a", "value": "x" * 512}, "511"):
        try: raise AssertionError(api.call("Record.Replace", fields))
        except ConnectionError as refusal: assert error in str(refusal), refusal
    assert [api.call("Record.Replace", {"name": "a", "previous": "x" * 511, "value": "2"})["changed"] for _ in range(2)] == [True, False]
    print("records belong to a model, and count against the quota")


def check_covering_lease():
    begin()
    stack = {"db": {"command": "sleep 999", "lease": "db"}, "job": JOB | {"needs": ["db"]}}
    first, second = Host("first", stack), Host("second", stack)
    first.shows(0, "job +scheduled")
    second.expect("start job", 3)
    page = first.page("/")[1]
    assert "3 of 3 programs" in page and "3 of 3 ready" in page and "program-leases" not in page, page
    set_clock(1, 4)
    first.shows(0, "03:00 succeeded")
    wait_for("the metrics of the standby", lambda: second.metrics().get("last_success") == MIDNIGHT + DAY + 3 * 3600)
    second.shows(0, "job +waiting.*03:00 succeeded")
    first.stop()
    second.shows(0, "job +scheduled.*03:00 succeeded")
    assert len(runs()) == 1, runs()
    mistakes = [({"lease": "other"}, "only one lease"), ({"command": "date +\\%F"}, "only cron needs"), ({"environment": {"TZ": "UTC"}}, "set TZ"),
                ({"schedule": None}, "runs all the time"), ({"command": "0 3 * * * true"}, "line of a crontab")]
    for more, error in mistakes:
        second.declare(stack | {"job": stack["job"] | more})
        second.expect("check", 78 if "lease" in more else 0, error)
    second.stop()
    print("a job under the lease of another program does not run again after a takeover")


os.environ["PATH"] = f"{os.path.abspath(sys.argv[1])}:{os.environ['PATH']}"
with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as cleanup:
    root = pathlib.Path(name)
    (root / "offset").write_bytes(bytes(8))
    subprocess.run(["clang", "-shared", "-fPIC", f'-DOFFSET_FILE="{root}/offset"', "-o", root / "clock.so", SUPPORT / "Preload/wall_clock.c"], check=True)
    check_one_host()
    cluster, admin = Cluster(root / "cluster", cleanup), os.environ | {"HOLDFAST_CONFIG": f"{root}/cluster/client.json"}
    os.environ["HOLDFAST_CONFIG"] = str(root / "app.json")
    add = ["holdfast", "account", "add", "app", "--role=user", f"--save={root}/app.json"]
    wait_for("the account", lambda: subprocess.run(add, env=admin, capture_output=True).returncode == 0)
    check_own_lease()
    check_covering_lease()
    check_records(cluster)
