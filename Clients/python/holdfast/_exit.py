"""Stops the holders when the process ends normally."""

import atexit
import functools
import multiprocessing.util
import os
import sys
import threading

from ._acquisition import Acquisition
from ._background import background_loop, now, unfinished_calls
from ._threads import can_wait

# How long `close` and the exit wait for all holders together, in seconds.
CLOSE_TIMEOUT = 2
EXITING = "the program is exiting"

# The acquisitions of all clients that have not ended.
all_acquisitions: set[Acquisition] = set()
_exiting_thread: int | None = None


def is_exiting(thread: int) -> bool:
    """Whether the exit has begun on another thread. Later exit handlers can still use leases."""
    return _exiting_thread not in (None, thread)


def wait_for_all(acquisitions: list[Acquisition]) -> None:
    """Waits briefly for the releases, except for the calling thread's own blocks."""
    if not can_wait():
        return
    limit = now() + CLOSE_TIMEOUT
    for each in acquisitions:
        if each.is_released or not each.is_in_block or each.thread != threading.get_ident():
            each.ended.wait(limit - now())


@atexit.register
def _stop_holders(**_: object) -> None:
    global _exiting_thread
    _exiting_thread, limit = threading.get_ident(), now() + CLOSE_TIMEOUT
    acquisitions = [each for each in all_acquisitions.copy() if not each.ended.is_set()]
    for each in acquisitions:
        if each.lease:
            each.lease._end(EXITING)
        else:
            background_loop().call_soon_threadsafe(each.close, EXITING)
    wait_for_all(acquisitions)
    for finished in unfinished_calls.copy():
        finished.wait(limit - now())


def register_worker_hooks() -> None:
    """Registers the exit handler with Celery and `multiprocessing`, whose forked workers skip `atexit`."""
    is_forked = multiprocessing.parent_process() is not None and multiprocessing.get_start_method(True) != "spawn"
    _register_once(os.getpid(), is_forked)


@functools.cache
def _register_once(pid: int, is_forked: bool) -> None:
    if signal := getattr(sys.modules.get("celery.signals"), "worker_process_shutdown", None):
        signal.connect(_stop_holders)
    if is_forked:
        # With this priority, the holders stop before the worker closes its queues and pools.
        multiprocessing.util.Finalize(None, _stop_holders_after_threads, exitpriority=100)


def _stop_holders_after_threads() -> None:
    """Lets threads without `daemon=True` finish first, as a normal exit does."""

    def running() -> list[threading.Thread]:
        own = threading.main_thread(), threading.current_thread()
        return [each for each in threading.enumerate() if not each.daemon and each not in own and each.is_alive()]

    def finish() -> None:
        while threads := running():
            threads[0].join()
        _stop_holders()

    if running():
        # The main thread must continue, because it still has to stop the threads of executors.
        threading.Thread(target=finish, name="holdfast-exit", daemon=False).start()
    else:
        finish()
