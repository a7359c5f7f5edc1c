"""Limits the processor time or the number of processes. Needs root, and the controllers `cpu` and `pids` of cgroups."""
import contextlib, pathlib

ROOT = pathlib.Path("/sys/fs/cgroup")
IS_VERSION_2 = (ROOT / "cgroup.controllers").exists()
# The kernel enforces a share of the processor this often, in microseconds, so that the limit itself causes no long pauses.
PERIOD = 10_000


def root_group(controller): return ROOT if IS_VERSION_2 else ROOT / controller


@contextlib.contextmanager
def control_group(controller, processes, settings):
    parent = root_group(controller)
    (group := parent / f"holdfast-test-{processes[0]}").mkdir()
    try:
        for name, value in settings.items(): (group / name).write_text(str(value))
        for process in processes: (group / "cgroup.procs").write_text(str(process))
        yield group
    finally:
        while ids := (group / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError): (parent / "cgroup.procs").write_text(ids[0])
        group.rmdir()


def processor_limit(process, share):
    """Gives a process only a share of one core."""
    quota = int(share * PERIOD)
    # The weight keeps other work from reducing the share.
    if IS_VERSION_2: settings = {"cpu.max": f"{quota} {PERIOD}", "cpu.weight": 1000}
    else: settings = {"cpu.cfs_period_us": PERIOD, "cpu.cfs_quota_us": quota, "cpu.shares": 10_000}
    return control_group("cpu", [process.pid], settings)


@contextlib.contextmanager
def process_limit(root, spare):
    """Lets the process with the id `root` and its descendants create only `spare` more processes or threads.

    Yields a function that lowers the limit by a number.
    """
    processes, count = [root], 0
    for process in processes:
        for thread in pathlib.Path(f"/proc/{process}/task").iterdir():
            with contextlib.suppress(OSError): processes += map(int, (thread / "children").read_text().split())
            count += 1
    with control_group("pids", processes, {"pids.max": count + spare}) as group:
        yield lambda less: (group / "pids.max").write_text(str(count + spare - less))
