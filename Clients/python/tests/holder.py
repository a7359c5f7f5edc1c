"""A holder for the script `lease-run-faults`. It writes the same files as `lease run` and its command do there."""

import asyncio
import fcntl
import json
import os
import signal
import sys
from pathlib import Path

import holdfast

kind, lease_name, seconds, name = sys.argv[1:]
options = {"holder": "same", "duration": int(seconds)}


def report(state):
    Path(f"new-{name}").write_text(json.dumps({"state": state}))
    os.replace(f"new-{name}", f"status-{name}")


def work(lease):
    with open("writes", "a") as file:
        fcntl.flock(file, fcntl.LOCK_SH)
        lease.check()
        file.write(f"{lease.token} {name}\n")
    return os.path.exists(f"work-{name}")


def with_threads():
    with holdfast.Client().lease(lease_name, **options) as lease:
        report("held")
        while work(lease):
            lease.lost.wait(0.02)


async def with_asyncio():
    async with holdfast.AsyncClient().lease(lease_name, **options) as lease:
        report("held")
        while work(lease):
            await asyncio.sleep(0.02)


def stop(*_):
    # A closed terminal causes several signals.
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    signal.raise_signal(signal.SIGINT)


signal.signal(signal.SIGTERM, stop)
signal.signal(signal.SIGHUP, stop)
report("waiting")
try:
    with_threads() if kind == "threads" else asyncio.run(with_asyncio())
    report("released")
except KeyboardInterrupt:
    report("released")
except holdfast.LeaseLostError:
    report("lost")
