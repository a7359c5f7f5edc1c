"""The thread on which all clients of a process talk to the cluster. It never runs the user's code."""

import asyncio
import contextlib
import logging
import os
import selectors
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from random import SystemRandom
from typing import Any, TypeVar

from ._errors import HoldfastError

T = TypeVar("T")

# This generator does not depend on the program's seed, and does not change the program's random numbers.
random = SystemRandom()

# The loops by process id and name. A forked child never runs or closes those of its parent.
_loops: dict[tuple[int, str], asyncio.AbstractEventLoop] = {}
_logger = logging.getLogger("holdfast")
_tasks: set[asyncio.Task[Any]] = set()


def now() -> float:
    """Returns the time of a monotonic clock that continues while the machine is suspended."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class DaemonThreads(ThreadPoolExecutor):
    """Runs each call on a new thread. The standard executor stops when the main thread has ended."""

    def submit(self, function: Callable[..., T], /, *arguments: Any, **keywords: Any) -> Future[T]:
        future = Future[T]()
        future.set_running_or_notify_cancel()

        def run() -> None:
            try:
                future.set_result(function(*arguments, **keywords))
            except Exception as error:
                future.set_exception(error)

        threading.Thread(target=run, name="holdfast-call", daemon=True).start()
        return future


def background_loop(name: str = "holdfast") -> asyncio.AbstractEventLoop:
    key = (os.getpid(), name)
    if key not in _loops:
        # A forked child would share an epoll instance with its parent.
        loop = asyncio.SelectorEventLoop(selectors.PollSelector())
        loop.set_debug(False)
        loop.set_default_executor(DaemonThreads())
        if _loops.setdefault(key, loop) is loop:
            threading.Thread(target=loop.run_forever, name=name, daemon=True).start()
        else:
            loop.close()
    return _loops[key]


def log(level: int, message: str, *arguments: object) -> None:
    """Logs on a separate thread, because the program's handlers can block."""
    if _logger.isEnabledFor(level):
        with contextlib.suppress(RuntimeError):  # The process may have reached its limit of threads.
            background_loop("holdfast-log").call_soon_threadsafe(_logger.log, level, message, *arguments)


def spawn(coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Starts a task that needs no other reference. Expected errors are ignored unless somebody awaits the task."""

    def forget(task: asyncio.Task[T]) -> None:
        _tasks.remove(task)
        with contextlib.suppress(asyncio.CancelledError, HoldfastError, OSError):
            task.result()

    task = asyncio.create_task(coroutine)
    _tasks.add(task)
    task.add_done_callback(forget)
    return task
