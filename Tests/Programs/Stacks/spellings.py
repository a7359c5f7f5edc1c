"""Checks that a stop has the same result however the command is spelt: spellings.py FOLDER-OF-THE-PROGRAMS [--busy]

Each row runs in a stack and under `lease run`, in a pipe, in a terminal and as a script's background job. Its server must get the stop
signal exactly once, and finish a request of one second. With --busy, the servers compute until they get the signal.
"""
import contextlib, dataclasses, json, os, pathlib, pty, shlex, shutil, signal, subprocess, sys, tempfile

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT / "Tests/Support/Python"))
from local_cluster import Cluster, in_background
from waiting import wait_for

ALL = ["SIGTERM", "SIGINT", "SIGQUIT"]
# With the argument `worker`, the server has a shell of its own, which must get no signal.
SERVER = """#!/usr/bin/python3
import os, pathlib, signal, subprocess, sys
stop = signal.Signals[os.environ["STOP"]]
signal.signal(stop, lambda *_: None)
worker = sys.argv[1:] and subprocess.Popen(["sh", "-c", "head -n 1; exit $?"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
signal.pthread_sigmask(signal.SIG_BLOCK, [stop])
pathlib.Path("pid").write_text(str(os.getpid()))
while not signal.sigtimedwait([stop], 0 if os.environ["BUSY"] and os.path.exists("../go") else 0.5): pass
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
    "ending": "trap 'kill $!' TERM\n./server &\nwait\n", "killing": "trap 'kill 0' EXIT\n./server &\nwait\n",
    "keeping": "trap 'rm -rf data' EXIT INT QUIT TERM\n" + PLAIN,
    "package.json": json.dumps({"scripts": {"start": "./server", "script": "./plain", "nested": "npm run start"}}),
    "pnpm-workspace.yaml": "packages: [a, b]",
    "a/package.json": json.dumps({"name": "a", "scripts": {"start": "cd .. && ./server; exit"}}),
    "b/package.json": json.dumps({"name": "b", "scripts": {"start": "true"}}),
}


@dataclasses.dataclass
class Row:
    command: str | list
    signals: list
    is_first: bool = False  # whether the server is the first process
    signal_to: str = "server"


TABLE = [
    Row(["./server"], ALL, is_first=True),
    Row("./server", ALL, is_first=True),
    Row("PORT=${PORT:-80} ./server 2>&1 </dev/null", ALL, is_first=True),
    Row(["./server", "worker"], ["SIGTERM", "SIGINT"], is_first=True),
    Row("mkdir data && ./server; echo ended", ALL),
    Row("./server | tee log", ALL),
    Row("./plain", ALL),
    Row("true && ./plain && true", ALL),
    *[Row([*shell.split(), "plain"], ALL) for shell in ["sh", "bash", "zsh", "busybox sh", "mksh"]],
    *[Row([shell, script], ALL) for shell in ["sh", "bash"] for script in ["forwarding", "background", "cleaning"]],
    *[Row([shell, script], ["SIGTERM"]) for shell in ["sh", "bash"] for script in ["ending", "killing"]],
    Row(["bash", "keeping"], ALL, signal_to="all"),
    Row(["bash", "logging"], ALL),
    Row("true && bash resetting && true", ["SIGTERM", "SIGQUIT"]),
    Row("bash continuing", ALL),
    Row(["timeout", "999", "./plain"], ["SIGTERM"], signal_to="first"),
    *[Row(f"npm run {script}", ["SIGTERM"]) for script in ["start", "script", "nested"]],
    *[Row(f"npm run {script}", ["SIGINT"], signal_to="all") for script in ["start", "script", "nested"]],
    Row("pnpm -r run start", ["SIGTERM"]),
    Row("uv run --no-project ./server", ALL),
    Row("uv run --no-project ./plain", ["SIGTERM"]),
    Row("uv run --no-project ./plain", ["SIGINT", "SIGQUIT"], signal_to="all"),
]


def start(cleanup, command, folder, place, **variables):
    if place == "background-job":
        # This is what a script does for `command &`, but the supervisor remains a child of this process.
        command = ["sh", "-c", 'trap "" INT QUIT; exec "$@" </dev/null', "sh", *command]
    if place == "terminal":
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
def wait_for_server(folder): return wait_for(f"the server in {folder} starts", lambda: text(folder / "pid"))


def in_stack(cleanup, base, rows, stop, place):
    """Yields the problem of each row, or None."""
    keys = {"stop-signal": stop, "stop-timeout": "30s", "environment": {"STOP": stop}}
    (base / "holdfast.yaml").write_text(json.dumps({folder.name: keys | {"command": row.command, "signal-to": row.signal_to, "directory": folder.name}
                                                     for folder, row in rows}))
    agent = start(cleanup, ["holdfast-agent"], base, place)
    servers = [wait_for_server(folder) for folder, _ in rows]
    (base / "go").touch()
    def command(*arguments): return subprocess.run(["holdfast-agent", *arguments, "--format", "json"], cwd=base, capture_output=True, text=True).stdout
    def process_ids(): return {program["name"]: program["details"]["pid"] for program in json.loads(command("status"))["programs"]}
    # On a busy host, a program's details can be late, and are then missing.
    shown = wait_for("status shows the process ids", process_ids, ignoring=(KeyError, json.JSONDecodeError))
    failed = {line.split()[0]: line for line in json.loads(command("stop"))["text"].splitlines()}
    agent.wait()
    for (folder, row), server in zip(rows, servers):
        yield "status shows another process" if row.is_first and shown[folder.name] != server else failed.get(folder.name)


def under_lease_run(cleanup, base, rows, stop, place):
    runs = [start(cleanup, ["holdfast", "lease", "run", folder.name, "--for", "10m", "--stop-signal", stop, "--stop-timeout", "30s",
                            "--signal-to", row.signal_to, "--", *(row.command if isinstance(row.command, list) else ["sh", "-c", row.command])],
                  folder, place, STOP=stop) for folder, row in rows]
    for folder, _ in rows: wait_for_server(folder)
    (base / "go").touch()
    for run in runs: run.terminate()
    number = signal.Signals[stop]
    for run in runs: yield None if run.wait() in (0, -number, 128 + number) else f"the exit status is {run.returncode}"


failures = 0
# A shell starts this script with SIGINT and SIGQUIT ignored if it is a background job.
for name in ALL: signal.signal(signal.Signals[name], signal.SIG_DFL)
with contextlib.ExitStack() as cleanup:
    top = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
    os.environ |= {
        "PATH": f"{os.path.abspath(sys.argv[1])}:{ROOT}/.build-tools/uv/bin:{ROOT}/.build-tools/pnpm/bin:{os.environ['PATH']}", "XDG_RUNTIME_DIR": str(top),
        "HOLDFAST_CONFIG": str(top / "client.json"), "UV_PYTHON": "/usr/bin/python3", "UV_NO_CACHE": "1", "npm_config_update_notifier": "false",
        "BUSY": "1" * ("--busy" in sys.argv),
    }
    if not shutil.which("pnpm"):
        print("spellings: the row with pnpm is skipped, because pnpm is not installed")
        TABLE = [row for row in TABLE if "pnpm" not in row.command]
    Cluster(top, cleanup)
    for supervisor in in_stack, under_lease_run:
        for stop in ALL:
            for place in "pipe", "terminal", "background-job":
                base = top / f"{supervisor.__name__}-{stop}-in-a-{place}"
                rows = [(base / f"row{number}", row) for number, row in enumerate(TABLE) if stop in row.signals]
                # `lease run` passes its terminal on, and uv 0.14.0 forwards no SIGINT if its input is a terminal.
                if (supervisor, stop, place) == (under_lease_run, "SIGINT", "terminal"): rows = [each for each in rows if each[1].command != "uv run --no-project ./server"]
                for folder, _ in rows:
                    for name, content in FILES.items():
                        (folder / name).parent.mkdir(parents=True, exist_ok=True)
                        (folder / name).write_text(content)
                        (folder / name).chmod(0o755)
                for (folder, row), problem in zip(rows, list(supervisor(cleanup, base, rows, stop, place))):
                    if (result := text(folder / "result")) != "once": problem = f"the server says: {result or 'nothing'}"
                    if problem: print(f"{base.name}, {shlex.join(row.command) if isinstance(row.command, list) else row.command}: {problem}", flush=True)
                    failures += bool(problem)
                print(f"{base.name}: {len(rows)} spellings", flush=True)
sys.exit(bool(failures))
