"""Checks that a stop has the same result however the command is spelt: spellings.py FOLDER-OF-THE-PROGRAMS

Each row runs in a stack and under `lease run`, in a pipe and in a terminal. Its server must get the stop signal exactly once.
"""
import contextlib, json, os, pathlib, pty, shlex, signal, subprocess, sys, tempfile

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT / "Tests/Faults"))
from local_cluster import Cluster, in_background, wait_for

ALL = ["SIGTERM", "SIGINT", "SIGQUIT"]
# With the argument `worker`, the server has a shell of its own, which must get no signal.
SERVER = """#!/usr/bin/python3
import os, pathlib, signal, subprocess, sys
stop = signal.Signals[os.environ["STOP"]]
signal.signal(stop, lambda *_: None)
worker = sys.argv[1:] and subprocess.Popen(["sh", "-c", "head -n 1; exit $?"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
signal.pthread_sigmask(signal.SIG_BLOCK, [stop])
pathlib.Path("pid").write_text(str(os.getpid()))
signal.sigwait([stop])
result = "twice" if signal.sigtimedwait([stop], 1) else "once"
if worker and (worker.communicate(b"done") and worker.returncode): result = "its worker was interrupted"
print("saved", flush=True)
pathlib.Path("result").write_text(result)
"""
PLAIN = "set -e\nmkdir -p data\n./server\necho ended\n"
FORWARDING = 'trap \'kill -s ${STOP#SIG} $server; wait $server; exit\' ${STOP#SIG}\n./server &\nserver=$!\nwait\n'
FILES = {
    "server": SERVER, "plain": f"#!/bin/bash\n{PLAIN}", "forwarding": FORWARDING, "background": "./server &\nwait\n",
    "cleaning": f"trap 'rm -r data' EXIT\n{PLAIN}", "logging": f"exec > >(tee log)\n{PLAIN}",
    "resetting": FORWARDING.replace("trap 'kill", "trap 'trap - ${STOP#SIG}; kill"),
    # bash continues after SIGINT and SIGQUIT, so the next command needs the signal too.
    "continuing": "./server\nexec sleep 999\n",
    "package.json": json.dumps({"scripts": {"start": "./server", "script": "./plain", "nested": "npm run start"}}),
}
# The command, the signals that its launcher forwards, and whether the server is the first process.
TABLE = [
    (["./server"], ALL, True),
    ("./server", ALL, True),
    ("PORT=${PORT:-80} ./server 2>&1 </dev/null", ALL, True),
    (["./server", "worker"], ["SIGTERM", "SIGINT"], True),
    ("mkdir data && ./server; echo ended", ALL, False),
    ("./server | tee log", ALL, False),
    ("./plain", ALL, False),
    ("true && ./plain && true", ALL, False),
    *[([*shell.split(), "plain"], ALL, False) for shell in ["sh", "bash", "zsh", "busybox sh", "mksh"]],
    *[([shell, script], ALL, False) for shell in ["sh", "bash"] for script in ["forwarding", "background", "cleaning"]],
    (["bash", "logging"], ALL, False),
    ("true && bash resetting && true", ["SIGTERM", "SIGQUIT"], False),
    ("bash continuing", ALL, False),
    *[(f"npm run {script}", ["SIGTERM", "SIGINT"], False) for script in ["start", "script", "nested"]],
    *[(f"uv run --no-project {program}", ALL, False) for program in ["./server", "./plain"]],
]


def start(cleanup, command, folder, in_terminal, **variables):
    if in_terminal:
        screen, stream = pty.openpty()
        in_background(lambda: all(iter(lambda: os.read(screen, 65536), b"")))
        cleanup.callback(os.close, screen)
        streams, command = (stream,) * 3, ["setsid", "--ctty", *command]
    else:
        stream = os.open(folder / "output", os.O_WRONLY | os.O_CREAT)
        streams = (subprocess.PIPE, stream, stream)
    process = subprocess.Popen(command, cwd=folder, env=os.environ | variables, stdin=streams[0], stdout=streams[1], stderr=streams[2])
    os.close(stream)
    cleanup.callback(cleanup.enter_context(process).kill)
    return process


def text(file): return file.read_text() if file.exists() else ""
def wait_for_server(folder): return wait_for(f"the server in {folder} starts", lambda: text(folder / "pid"), seconds=120)


def in_stack(cleanup, base, rows, stop, in_terminal):
    """Yields the problem of each row, or None."""
    keys = {"stop-signal": stop, "stop-timeout": "30s", "environment": {"STOP": stop}}
    (base / "holdfast.yaml").write_text(json.dumps({folder.name: keys | {"command": row[0], "directory": folder.name} for folder, row in rows}))
    agent = start(cleanup, ["holdfast-agent"], base, in_terminal)
    servers = [wait_for_server(folder) for folder, _ in rows]
    def command(*arguments): return subprocess.run(["holdfast-agent", *arguments, "--format", "json"], cwd=base, capture_output=True, text=True).stdout
    shown = {program["name"]: program["details"]["pid"] for program in json.loads(wait_for("status", lambda: command("status")))["manifolds"]}
    failed = {line.split()[0]: line for line in json.loads(command("stop"))["text"].splitlines()}
    agent.wait()
    for (folder, (_, _, is_first)), server in zip(rows, servers):
        yield "status shows another process" if is_first and shown[folder.name] != server else failed.get(folder.name)


def under_lease_run(cleanup, base, rows, stop, in_terminal):
    runs = [start(cleanup, ["holdfast", "lease", "run", folder.name, "--for", "10m", "--stop-signal", stop, "--stop-timeout", "30s", "--",
                            *(command if isinstance(command, list) else ["sh", "-c", command])], folder, in_terminal, STOP=stop)
            for folder, (command, _, _) in rows]
    for folder, _ in rows: wait_for_server(folder)
    for run in runs: run.terminate()
    number = signal.Signals[stop]
    for run in runs: yield None if run.wait() in (0, -number, 128 + number) else f"the exit status is {run.returncode}"


failures = 0
# A shell starts this script with SIGINT and SIGQUIT ignored if it is a background job.
for name in ALL: signal.signal(signal.Signals[name], signal.SIG_DFL)
with contextlib.ExitStack() as cleanup:
    top = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
    os.environ |= {
        "PATH": f"{os.path.abspath(sys.argv[1])}:{ROOT}/.build-tools/uv/bin:{os.environ['PATH']}", "XDG_RUNTIME_DIR": str(top),
        "HOLDFAST_CONFIG": str(top / "client.json"), "UV_PYTHON": "/usr/bin/python3", "UV_NO_CACHE": "1", "npm_config_update_notifier": "false",
    }
    Cluster(top, cleanup)
    for supervisor in in_stack, under_lease_run:
        for stop in ALL:
            for in_terminal in False, True:
                base = top / f"{supervisor.__name__}-{stop}-in-a-{'terminal' if in_terminal else 'pipe'}"
                rows = [(base / f"row{number}", row) for number, row in enumerate(TABLE) if stop in row[1]]
                # `lease run` passes its terminal on, and uv then forwards no SIGINT; see
                # findings/uv-keeps-sigint-in-a-terminal.sh.
                if (supervisor, stop, in_terminal) == (under_lease_run, "SIGINT", True): rows = [row for row in rows if "uv run" not in row[1][0]]
                for folder, _ in rows:
                    folder.mkdir(parents=True)
                    for name, content in FILES.items():
                        (folder / name).write_text(content)
                        (folder / name).chmod(0o755)
                for (folder, (command, _, _)), problem in zip(rows, list(supervisor(cleanup, base, rows, stop, in_terminal))):
                    if (result := text(folder / "result")) != "once": problem = f"the server says: {result or 'nothing'}"
                    if problem: print(f"{base.name}, {shlex.join(command) if isinstance(command, list) else command}: {problem}", flush=True)
                    failures += bool(problem)
                print(f"{base.name}: {len(rows)} spellings", flush=True)
sys.exit(bool(failures))
