"""Sends the messages of sd_notify(3) under each supervisor, and compares their effects and the variables with those under systemd.

comparison.py has the messages that change a time limit or end the program.
"""
import concurrent.futures, json, os, pathlib, sys

from supervisors import SUPERVISORS, LeaseRun, Unit, Worker, run
from waiting import wait_for

# Evaluates each line of its pipe, and appends the result to a file.
PROGRAM = """
import ctypes, os, socket, sys, time
systemd = ctypes.CDLL("libsystemd.so.0")
def notify(text, descriptors=()):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
        sender.connect(os.environ["NOTIFY_SOCKET"])
        socket.send_fds(sender, [text.encode()], descriptors)
def barrier(): return systemd.sd_notify_barrier(0, ctypes.c_uint64(60_000_000))
def from_child(text):
    if os.fork() == 0: notify(text); barrier(); os._exit(0)
    os.wait()
for line in open(sys.argv[1] + "/commands"):
    print(os.getpid(), eval(line), file=open(sys.argv[1] + "/results", "a"), flush=True)
"""
SKIP = None
# Each row has the program's code, and the state afterwards under systemd, under `lease run`, and as a worker.
MESSAGES = [
    ('notify("READY=0")', "activating", "activating", "activating"),
    ('notify("READY=1\\nSTATUS=" + "x" * 4096)', "activating", "activating", "activating"),
    ('notify("READY=1\\nBARRIER=1", [0])', "activating", "activating", "activating"),
    ('notify("X_OTHER=1\\r\\nREADY=1")', "active", "active", "active"),
    ('notify("ERRNO=2")', "active, errno 2", "active, errno 2", "active"),
    ('notify("ERRNO=0\\nBUSERROR=a.B\\nVARLINKERROR=a.B\\nEXIT_STATUS=3\\nRESTART_RESET=1")', "active", "active", "active"),
    ('notify(f"RELOADING=1\\nMONOTONIC_USEC={time.monotonic_ns() // 1000}")', "reloading", "reloading", "active"),
    ('notify("READY=1")', "active", "active", "active"),
    ('notify("FDSTORE=1\\nFDNAME=a\\nFDPOLL=0", [0])', "active, stored 1", "active", "active"),
    ('notify("FDSTOREREMOVE=1\\nFDNAME=a")', "active", "active", "active"),
    # If systemd accepted these, it would ignore all later messages of the sender.
    ('notify(f"STATUS=\\r\\nMAINPID={os.getppid()}")', SKIP, "active", "active"),
    ('notify(f"MAINPIDFD=1\\nMAINPIDFDID=1", [os.pidfd_open(os.getppid())])', SKIP, "active", "active"),
    ('notify("NOTIFYACCESS=none")', SKIP, "active", "active"),
    ('from_child("STOPPING=1")', "active", "active", "active"),
    # A worker accepts these from all its processes.
    ('from_child("WATCHDOG_USEC=1")', "active", "active", SKIP),
    ('from_child("WATCHDOG=trigger")', "active", "active", SKIP),
    ('notify("STOPPING=1")', "deactivating", "deactivating", "active"),
]


class Program:
    """Runs `PROGRAM`, after the words in `prefix`."""

    def __init__(self, supervisor: type, name: str, options: dict, prefix: tuple[str, ...] = (), access: str = "main") -> None:
        self.name = f"{supervisor.__name__}-{name}".lower()
        self.folder = pathlib.Path(f"/run/{self.name}")
        self.folder.mkdir()
        os.mkfifo(self.folder / "commands")
        (self.folder / "results").touch()
        (self.folder / "program.py").write_text(PROGRAM)
        self.commands = os.open(self.folder / "commands", os.O_RDWR)
        settings = pathlib.Path(f"/etc/systemd/system/{self.name}.service.d")
        settings.mkdir()
        # systemd 254 and later set this variable themselves.
        (settings / "test.conf").write_text(f"[Service]\nNotifyAccess={access}\nFileDescriptorStoreMax=1\nEnvironment=FDSTORE=1\n")
        command = [*prefix, "/usr/bin/python3", f"{self.folder}/program.py", str(self.folder)]
        self.service = supervisor(self.name, command, {"notify": True} | options)

    def evaluate(self, code: str) -> str:
        def results() -> list[str]: return (self.folder / "results").read_text().split("\n")[:-1]
        count = len(results())
        os.write(self.commands, f"{code}\n".encode())
        process, result = wait_for(f"{self.name} runs {code}", lambda: results()[count:])[0].split(" ", 1)
        assert process == results()[0].split()[0], f"{self.name} was restarted before {code}"
        return result

    def state(self, status: str) -> str:
        """Waits until the supervisor has handled all messages up to this status."""
        self.evaluate(f"notify('STATUS={status}')")
        if isinstance(self.service, Worker):
            wait_for(f"{self.name} shows {status}", lambda: status in json.dumps(self.service.request("Report", {})))
            return "active" if self.service.is_ready() else "activating"
        wait_for(f"{self.name} shows {status}", lambda: self.service.status() == status)
        details = {"errno": self.service.show("StatusErrno"), "stored": self.service.show("NFileDescriptorStore")}
        return ", ".join([self.service.show("ActiveState"), *(f"{key} {value}" for key, value in details.items() if value != "0")])

    def stop(self) -> None:
        # After STOPPING=1, systemd sends no signal.
        if isinstance(self.service, Unit): run("systemctl", "kill", self.name)
        self.service.stop()


def messages(supervisor: type) -> None:
    program = Program(supervisor, "messages", {})
    assert program.evaluate("barrier()") == "1", f"{program.name} does not answer a barrier"
    assert program.evaluate("[name for name in os.environ if name.startswith('WATCHDOG_')]") == "[]"
    assert program.evaluate("'FDSTORE' in os.environ") == str(supervisor is Unit)
    for number, (code, *states) in enumerate(MESSAGES):
        if (expected := states[{Unit: 0, LeaseRun: 1}.get(supervisor, 2)]) is SKIP: continue
        program.evaluate(code)
        seen = program.state(f"{program.name} after row {number}.")
        # The engine learns of the readiness shortly after the status.
        if expected == "active" and seen == "activating": seen = wait_for(f"{program.name} is ready", program.service.is_ready) and "active"
        assert seen == expected, f"{program.name}, {code}: expected {expected}, but saw {seen}"
    program.stop()


def watchdog_of_server(supervisor: type) -> None:
    """The first process gets both variables, and needs no heartbeats after it has announced its stop."""
    program = Program(supervisor, "server", {"watchdog": "4s"})
    assert program.evaluate("os.environ['WATCHDOG_USEC'], os.environ.get('WATCHDOG_PID') == str(os.getpid())") == "('4000000', True)"
    program.evaluate("notify('READY=1'), time.sleep(0.5), notify('STOPPING=1'), time.sleep(6)")
    program.stop()


def watchdog_behind_shell(supervisor: type) -> None:
    """Unlike systemd, Holdfast lets a shell's child use the watchdog."""
    program = Program(supervisor, "shell", {"watchdog": "4s"}, ("/bin/sh", "/run/wrapper"), access="all")
    assert program.evaluate("systemd.sd_watchdog_enabled(0, None)") == ("0" if supervisor is Unit else "1")
    program.evaluate("notify('READY=1'), [(notify('WATCHDOG=1'), time.sleep(0.5)) for _ in range(12)]")
    program.stop()


pathlib.Path("/run/wrapper").write_text('"$@"; exit')
with concurrent.futures.ThreadPoolExecutor(max_workers=12) as pool:
    checks = [pool.submit(check, supervisor) for check in [messages, watchdog_of_server, watchdog_behind_shell] for supervisor in SUPERVISORS]
    failures = [repr(error) for check in checks if (error := check.exception())]
sys.exit("\n".join(failures) or 0)
