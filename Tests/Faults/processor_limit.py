"""Gives a process only a share of one core. Needs root, and the controller `cpu` of cgroups."""
import contextlib, pathlib

ROOT = pathlib.Path("/sys/fs/cgroup")
# The kernel enforces the share this often, in microseconds, so that the limit itself causes no long pauses.
PERIOD = 10_000


@contextlib.contextmanager
def processor_limit(process, share):
    quota = int(share * PERIOD)
    # The weight keeps other work from reducing the share.
    if (ROOT / "cgroup.controllers").exists(): parent, settings = ROOT, {"cpu.max": f"{quota} {PERIOD}", "cpu.weight": 1000}
    else: parent, settings = ROOT / "cpu", {"cpu.cfs_period_us": PERIOD, "cpu.cfs_quota_us": quota, "cpu.shares": 10_000}
    (group := parent / f"holdfast-test-{process.pid}").mkdir()
    try:
        for name, value in (settings | {"cgroup.procs": process.pid}).items(): (group / name).write_text(str(value))
        yield
    finally:
        while ids := (group / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError): (parent / "cgroup.procs").write_text(ids[0])
        group.rmdir()
