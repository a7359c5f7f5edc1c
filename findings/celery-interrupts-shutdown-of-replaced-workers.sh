#!/usr/bin/env bash
# Celery 5.7.0, billiard 4.3.2, with a broker that has no event loop (here, memory://): a warm shutdown lets an original
# worker finish its `worker_process_shutdown` handler, but not a worker that has replaced another one.
# Each worker asks Linux to end it together with its parent. That parent is the thread that forked it, and for a replacement,
# this thread ends early in the shutdown. Without the request, the handler finishes.
#
# Output seen:
#   original: finished
#   replacement: interrupted
#   replacement-without-request: finished
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
python3 -m venv tools
tools/bin/pip install --quiet --disable-pip-version-check celery==5.7.0 billiard==4.3.2
tools/bin/celery --version

cat >jobs.py <<'END'
import ctypes, os, pathlib, signal, time
from celery import Celery, signals

app, kind, PR_SET_PDEATHSIG = Celery(broker="memory://"), os.environ["KIND"], 1

@app.task
def job(is_last):
    if not is_last: return
    if kind.endswith("without-request"): ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, 0)
    result = pathlib.Path(kind)
    result.write_text("interrupted")
    signals.worker_process_shutdown.connect(lambda **_: time.sleep(5) or result.write_text("finished"), weak=False)
    os.kill(os.getppid(), signal.SIGTERM)

@signals.worker_ready.connect
def start(**_):
    for is_last in [True] if kind == "original" else [False, False, True]: job.delay(is_last)
END

for expected in "original: finished" "replacement: interrupted" "replacement-without-request: finished"; do
    export KIND=${expected%:*}
    timeout -k 5 90 tools/bin/celery --app jobs worker --concurrency 1 --max-tasks-per-child 2 >log 2>&1
    echo "$KIND: $(<"$KIND")"
    [ "$KIND: $(<"$KIND")" = "$expected" ]
done
