"""Stops the holders when the process ends normally."""

import atexit
import functools
import logging
import multiprocessing.util
import os
import sys
import threading

from ._acquisition import Acquisition
from ._background import background_loop, log, now, unfinished_calls
from ._threads import can_wait

# How long `close` and the exit wait for all holders together, in seconds.
CLOSE_TIMEOUT = 2
EXITING = "the program is exiting"

# The acquisitions of all clients that have not ended.
all_acquisitions: set[Acquisition] = set()
# The thread that runs the exit handlers, by process id.
_exiting_threads: dict[int, int] = {}


def is_exiting(thread: int) -> bool:
    """Whether the exit has begun on another thread. Later exit handlers can still use leases."""
    return _exiting_threads.get(os.getpid(), thread) != thread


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
    if os.getpid() in _exiting_threads:
        return
    _exiting_threads[os.getpid()], limit = threading.get_ident(), now() + CLOSE_TIMEOUT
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
    # This is false while a worker imports the main module, so a later call registers its hook.
    is_worker = multiprocessing.parent_process() is not None
    _register_once(os.getpid(), is_forked_worker=is_worker and multiprocessing.get_start_method(True) != "spawn")


@functools.cache
def _register_once(pid: int, is_forked_worker: bool) -> None:
    if signal := getattr(sys.modules.get("celery.signals"), "worker_process_shutdown", None):
        signal.connect(_stop_holders)
    if is_forked_worker:
        # With this priority, the hook runs before the worker closes its queues and pools.
        hook = multiprocessing.util.Finalize(None, _stop_holders_after_threads, exitpriority=100)
        # A thread can take the first lease after the worker has already run its hooks.
        if multiprocessing.util.is_exiting() and _working_threads():
            hook()


def _working_threads() -> list[threading.Thread]:
    others = (each for each in threading.enumerate() if each is not threading.main_thread())
    return [each for each in others if not each.daemon and each.is_alive() and each.name != "holdfast-exit"]


def _stop_holders_after_threads() -> None:
    """Lets threads without `daemon=True` finish first, as a normal exit does."""

    def finish() -> None:
        threading.main_thread().join()
        while threads := _working_threads():
            threads[0].join()
        _stop_holders()

    if _working_threads():
        # The main thread must continue, because it still has to stop the threads of executors.
        try:
            threading.Thread(target=finish, name="holdfast-exit", daemon=False).start()
        except RuntimeError as error:
            log(logging.WARNING, "cannot stop the holders at the exit, so their leases will expire: %s", error)
    else:
        _stop_holders()
