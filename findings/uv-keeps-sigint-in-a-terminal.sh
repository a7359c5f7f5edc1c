#!/usr/bin/env bash
# uv 0.14.0: whether `uv run` forwards a SIGINT from another process depends on its standard input.
# If that is a terminal, uv keeps the signal to itself, even if the terminal is not its controlling one and has sent nothing.
# So a supervisor that gives its programs a pseudo-terminal as their input cannot stop them with SIGINT.
#
# Output seen:
#   uv 0.14.0, input from a pipe: the server got SIGINT
#   uv 0.14.0, input from a terminal: the server got no signal
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check uv==0.14.0
cat >server.py <<'END'
import signal
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
print("started", flush=True)
print("the server got", "SIGINT" if signal.sigtimedwait([signal.SIGINT], 3) else "no signal")
END
seen=$(venv/bin/python - <<'END'
import pty, signal, subprocess, sys
version = " ".join(subprocess.check_output(["venv/bin/uv", "--version"], text=True).split()[:2])
for name, stream in ("a pipe", subprocess.PIPE), ("a terminal", pty.openpty()[1]):
    command = ["venv/bin/uv", "run", "--no-project", "--no-cache", "--python", sys.executable, "server.py"]
    uv = subprocess.Popen(command, stdin=stream, stdout=subprocess.PIPE, text=True, start_new_session=True)
    uv.stdout.readline()
    uv.send_signal(signal.SIGINT)
    print(f"{version}, input from {name}: {uv.stdout.read().strip()}")
END
)
echo "$seen"
[[ $seen = *'pipe: the server got SIGINT'*'terminal: the server got no signal' ]]
