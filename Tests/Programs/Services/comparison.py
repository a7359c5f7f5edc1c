"""Runs small programs under each supervisor, and compares their signals and their readiness with those under systemd."""
import concurrent.futures, dataclasses, json, pathlib, socket, sys

from supervisors import SUPERVISORS, LeasedPlugin, LeaseRun, Worker, run
from waiting import wait_for


@dataclasses.dataclass
class Row:
    name: str
    options: dict
    # What happens under systemd, and under all supervisors that `differences` does not list.
    expected: str
    at_start: str = "pass"
    at_signal: str = "end_child()"
    differences: dict = dataclasses.field(default_factory=dict)
    # If this is set, the test does not wait for readiness, but for this event.
    ends_with: str = ""


NOTIFY, ORDERLY = {"notify": True}, "child USR1, first TERM, clean"
# The second extension must not shorten the first.
MORE_TIME = 'notify("EXTEND_TIMEOUT_USEC=60000000"); time.sleep(0.5); notify("EXTEND_TIMEOUT_USEC=1000"); time.sleep(6.5)'
# A worker that fails its watchdog gets the stop signal, so that it can save its data.
STOPPED_BY_WATCHDOG = dict.fromkeys([Worker, LeasedPlugin], "child USR1, first TERM, failed")
TABLE = [
    Row("only the first process gets the signal", {}, ORDERLY),
    Row("SIGWINCH", {"stop-signal": "SIGWINCH"}, "child USR1, first WINCH, clean"),
    Row("a real-time signal for all", {"stop-signal": "SIGRTMIN+3", "signal-to": "all"}, "child RT, first RT, clean", at_signal="os.wait()"),
    Row("the program leads its group", {}, "child USR1, first TERM, first again USR1, clean",
        at_signal="os.killpg(os.getpid(), signal.SIGUSR1); os.wait()"),
    # systemd kills the remaining processes. Holdfast lets a server behind a wrapper script stop cleanly.
    Row("a child is left", {}, "first TERM, clean", at_signal="pass",
        differences=dict.fromkeys([Worker, LeasedPlugin, LeaseRun], "child TERM, first TERM, clean")),
    # `lease run` waits for the child, which gets its signal at the stop.
    Row("the first process exits", {}, "exit, failed", 'note("exit"); sys.exit(1)', ends_with="exit",
        differences=dict.fromkeys([Worker, LeasedPlugin, LeaseRun], "child TERM, exit, failed")),
    Row("the stop time passes", {"stop-timeout": "2s"}, "first TERM, failed", at_signal='record("first again")'),
    Row("more time to stop", NOTIFY | {"stop-timeout": "3s"}, ORDERLY, "ready()", f"{MORE_TIME}; end_child()"),
    Row("more time to start", NOTIFY | {"start-timeout": "10s"}, ORDERLY, f"{MORE_TIME}; {MORE_TIME}; ready()"),
    Row("ready after a change of user", NOTIFY, ORDERLY, "os.setresuid(65534, 65534, 0); ready(); os.setuid(0)"),
    Row("a declared user", NOTIFY | {"user": "nobody"}, f"65534 65534, {ORDERLY}", 'note(f"{os.getuid()} {os.getgid()}"); ready()'),
    Row("systemd-notify", NOTIFY, ORDERLY, 'subprocess.run(["systemd-notify", "--ready"], check=True, user=65534)'),
    Row("a longer watchdog time", NOTIFY | {"watchdog": "2s"}, "child USR1, first TERM, waited, clean",
        'notify("WATCHDOG_USEC=90000000"); ready(); time.sleep(4); note("waited")', ends_with="waited"),
    Row("a shorter watchdog time", NOTIFY | {"watchdog": "600s"}, "child USR1, first ABRT, failed",
        'ready(); notify("WATCHDOG_USEC=500000")', differences=STOPPED_BY_WATCHDOG, ends_with="child"),
    Row("WATCHDOG=trigger", NOTIFY, "child USR1, first ABRT, failed",
        'ready(); notify("WATCHDOG=trigger")', differences=STOPPED_BY_WATCHDOG, ends_with="child"),
]


def observe(row, supervisor):
    name = f"{supervisor.__name__}-{TABLE.index(row)}".lower()
    folder = pathlib.Path(f"/run/{name}")
    folder.mkdir()
    folder.chmod(0o777)
    def text(file): return (folder / file).read_text() if (folder / file).exists() else ""

    program = supervisor(name, ["/usr/bin/python3", "/services/sample.py", str(folder), row.at_start, row.at_signal], row.options)
    address = wait_for(f"{name} starts", lambda: text("socket"))
    assert (address != "none") == ("notify" in row.options), f"{name} has the socket {address}"
    if address != "none":
        # This process does not belong to the program. The later status shows that its message has been read.
        socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(b"READY=1", address)
        (folder / "report").touch()
        wait_for(f"{name} has a status", lambda: "loading" in program.status())
        assert not program.is_ready(), f"{name} is ready too early"
    else:
        wait_for(f"{name} is ready without a message", program.is_ready)
    (folder / "go").touch()
    wait_for(f"{name} proceeds", (lambda: row.ends_with in text("events")) if row.ends_with else program.is_ready)
    # A stop request would be a second signal for a program that is still handling the watchdog's signal.
    if row.ends_with == "child": wait_for(f"{name} ends", (folder / "ended").exists)
    if row.ends_with == "exit" and issubclass(supervisor, Worker): wait_for(f"{name} fails", lambda: program.why().get("last-error"))
    result = "clean" if program.stop() else "failed"
    wait_for(f"no process of {name} is left", lambda: not run("pgrep", "--full", f"{folder} "))
    assert "free" in run("holdfast", "lease", "check", name), f"{name} has kept its lease"
    return ", ".join([*sorted(text("events").splitlines()), result])


LINES = [b"text", b'{"json": [1, "\\n"]}', b"\x1b[31mred\x1b[0m", b"x" * 20_000, b"y" * 100_000, b"  indented\t \r", b"", b"a\0b", b"caf\xe9",
         *[b"<%d>priority" % priority for priority in range(9)], b"<3>", b"last"]


def journal(supervisor):
    """Returns the entries of a program that writes `LINES`."""
    name = f"{supervisor.__name__}-journal".lower()
    pathlib.Path("/run/lines").write_bytes(b"\n".join(LINES) + b"\n")
    program = supervisor(name, ["/bin/sh", "-c", "cat /run/lines; exec sleep 600"], {})
    def entries(): return [json.loads(line) for line in run("journalctl", "--all", "--output=json", "--identifier", name).splitlines()]
    wait_for(f"{name} logs", lambda: any(entry["MESSAGE"] == "last" for entry in entries()))
    if issubclass(supervisor, Worker):
        process = wait_for(f"{name} sleeps", lambda: run("pgrep", "--full", "^sleep 600"))
        assert {entry["SYSLOG_PID"] for entry in entries()} == {process}
    program.stop()
    return [(entry["PRIORITY"], entry["SYSLOG_FACILITY"], entry["MESSAGE"]) for entry in entries()]


reference, *others = map(journal, SUPERVISORS)
for entries in others:
    assert entries == reference, [[str(entry)[:40] for entry in each] for each in (entries, reference)]

failures = 0
with concurrent.futures.ThreadPoolExecutor() as pool:
    for row in TABLE:
        for supervisor, seen in zip(SUPERVISORS, pool.map(lambda supervisor: observe(row, supervisor), SUPERVISORS)):
            if seen != (expected := row.differences.get(supervisor, row.expected)):
                failures += 1
                print(f"{row.name}, {supervisor.__name__}: expected {expected}, but saw {seen}", flush=True)
sys.exit(failures)
