"""A program with one child process. Both record their signals: sample.py FOLDER AT-START AT-SIGNAL

The last two arguments are Python code for the first process. It runs AT-START when the file `go` exists.
"""
import os, pathlib, signal, socket, subprocess, sys, time  # noqa: F401, because the code of the rows uses these modules

SIGNALS = {signal.SIGTERM: "TERM", signal.SIGABRT: "ABRT", signal.SIGWINCH: "WINCH", signal.SIGUSR1: "USR1", signal.SIGRTMIN + 3: "RT"}
folder = pathlib.Path(sys.argv[1])
if (folder / "events").exists(): signal.pause()  # Ignore restarts.
events = open(folder / "events", "a", buffering=1)


def note(text): events.write(f"{text}\n")
def notify(text): socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(text.encode(), os.environ["NOTIFY_SOCKET"])
def record(name): note(f"{name} {SIGNALS[signal.sigwait(SIGNALS)]}")
def ready(): notify("READY=1")


def wait_for(name):
    while not (folder / name).exists(): time.sleep(0.02)


def end_child():
    os.kill(child, signal.SIGUSR1)
    os.wait()


signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
if (child := os.fork()) == 0: sys.exit(record("child"))
(folder / "socket").write_text(os.environ.get("NOTIFY_SOCKET", "none"))
if "NOTIFY_SOCKET" in os.environ:
    wait_for("report")
    notify("STATUS=loading")
wait_for("go")
exec(sys.argv[2])
record("first")
exec(sys.argv[3])
if signal.sigpending() & SIGNALS.keys(): record("first again")
(folder / "ended").touch()
