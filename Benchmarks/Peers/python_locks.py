"""Compares how often one thread takes and releases a lock, with the Python client and with tooz and etcd. The argument is the number of runs."""
import contextlib, pathlib, sys, tempfile, time

import holdfast
from clusters import print_figure, start_etcd, start_holdfast
from tooz import coordination


def holdfast_lock(folder, cleanup):
    client = cleanup.enter_context(holdfast.Client(start_holdfast(folder, cleanup)[1]))
    return lambda: client.lease("lock")


def etcd_lock(folder, cleanup):
    coordinator = coordination.get_coordinator(f"etcd3+{start_etcd(folder, cleanup)[1][0]}", b"app")
    coordinator.start(start_heart=True)
    cleanup.callback(coordinator.stop)
    lock = coordinator.get_lock(b"lock")
    return lambda: lock


def cycles_per_second(start):
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as cleanup:
        lock = start(pathlib.Path(folder), cleanup)
        # The first second is a warm-up.
        for seconds in [1, 5]:
            cycles, end = 0, time.monotonic() + seconds
            while time.monotonic() < end:
                with lock():
                    cycles += 1
        return cycles / seconds


runs = [(cycles_per_second(etcd_lock), cycles_per_second(holdfast_lock)) for _ in range(int(sys.argv[1]))]
for name, values in zip(["tooz and etcd, cycles/s", "Holdfast's Python client, cycles/s", "ratio"], [*zip(*runs), [b / a for a, b in runs]]):
    print_figure(name, values)
