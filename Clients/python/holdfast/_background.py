"""The thread on which all clients of a process talk to the cluster. It never runs the user's code."""

import asyncio
import contextlib
import logging
import math
import os
import select
import selectors
import sys
import time
from collections.abc import Callable, Coroutine
from random import Random
from typing import Any

from ._errors import ConfigurationError, HoldfastError, UnavailableError
from ._threads import Callback, ClientLoop, Flag, Outcome, T, call_on, main_greenlet_starter, original, start_thread

# This generator does not depend on the program's seed, and does not change the program's random numbers.
random = Random()
# One flag for each log line and each callback of the program that is in progress. The exit waits for them.
unfinished_calls: set[Flag] = set()

# The loops by process id and name. A forked child never runs or closes those of its parent.
_loops: dict[tuple[int, str], ClientLoop] = {}
_start_logging_greenlet: Callable[[Callback], object] | None = None
_logger = logging.getLogger("holdfast")
_tasks: set[asyncio.Task[Any]] = set()


def now() -> float:
    """Returns the time of a monotonic clock that continues while the machine is suspended."""
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))


class SwitchInterval:
    """Shortens the interpreter's switch interval when other threads delay the client's, until they are no longer busy.

    A thread that waits for the interpreter lock demands it only after a whole interval in which it was never released.
    So threads that compute between short system calls can keep the lock among themselves for seconds.
    """

    SHORT = 0.0002
    LONGEST_DELAY = 0.1
    CHECK_PERIOD = 30.0

    def __init__(self) -> None:
        self._original: float | None = None
        self._next_check = self._processor_time = 0.0
        os.register_at_fork(after_in_child=self._restore)

    def update(self, delay: float) -> float:
        """Records how late the client's thread is. Returns the seconds until the next call is needed."""
        if self._original is None:
            if delay <= self.LONGEST_DELAY or sys.getswitchinterval() <= self.SHORT:
                return math.inf
            self._original = sys.getswitchinterval()
            sys.setswitchinterval(self.SHORT)
        elif now() < self._next_check:
            return self._next_check - now()
        elif time.process_time() - self._processor_time < self.CHECK_PERIOD / 4:
            self._restore()
            return math.inf
        self._next_check, self._processor_time = now() + self.CHECK_PERIOD, time.process_time()
        return self.CHECK_PERIOD

    def _restore(self) -> None:
        # The program may have chosen another interval in the meantime.
        if self._original is not None and math.isclose(sys.getswitchinterval(), self.SHORT, rel_tol=0.1):
            sys.setswitchinterval(self._original)
        self._original = None


_switch_interval = SwitchInterval()


class Selector(selectors.SelectSelector):
    """Uses the real `poll`, which gevent and eventlet replace. A forked child would share an epoll instance."""

    def __init__(self, has_deadlines: bool) -> None:
        super().__init__()
        self._has_deadlines = has_deadlines
        # When the last poll should have returned at the latest, without the time for which this thread has computed.
        self._expected = math.inf
        self._new_poll = original("select", "poll")
        self._next_poll = 0.0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        # Each poll lets busy threads take the interpreter. So finish the steps that follow from the last one first.
        if timeout == 0 and time.thread_time() < self._next_poll:
            return []
        self._next_poll = time.thread_time() + 0.002
        if self._has_deadlines:
            timeout = self._watch_delay(timeout)
        poll, keys = self._new_poll(), self.get_map()
        kinds = [(selectors.EVENT_READ, select.POLLIN), (selectors.EVENT_WRITE, select.POLLOUT)]
        for key in keys.values():
            poll.register(key.fd, sum(bit for event, bit in kinds if key.events & event))
        errors = ~(select.POLLIN | select.POLLOUT)
        return [
            (keys[descriptor], keys[descriptor].events & sum(event for event, bit in kinds if found & (bit | errors)))
            for descriptor, found in poll.poll(None if timeout is None else max(timeout, 0) * 1000)
        ]

    def _watch_delay(self, timeout: float | None) -> float | None:
        """Reports the time that this thread has lost since its last poll. Returns the time-out for the next one."""
        waited = now() - time.thread_time()
        limit = min(_switch_interval.update(waited - self._expected), math.inf if timeout is None else max(timeout, 0))
        self._expected = waited + limit
        return None if limit == math.inf else limit


def background_loop() -> ClientLoop:
    """Starts the client's thread if necessary."""
    global _start_logging_greenlet
    if (os.getpid(), "holdfast") not in _loops:
        if not getattr(sys.modules.get("uwsgi"), "has_threads", True):
            raise ConfigurationError("uWSGI stops the thread that extends leases: start it with --enable-threads")
        random.seed()
        _start_logging_greenlet = main_greenlet_starter()
    try:
        # Python 3.12 cannot start this thread during the exit.
        _loop("holdfast-log")
        return _loop("holdfast")
    except (RuntimeError, OSError) as error:
        raise UnavailableError(f"cannot start the client's thread ({error}): check the process's limits") from error


def _loop(name: str) -> ClientLoop:
    key = (os.getpid(), name)
    if key not in _loops:
        loop = ClientLoop(Selector(has_deadlines=name == "holdfast"))
        loop.set_debug(False)
        try:
            # If two threads get here together, only one loop runs.
            start_thread(lambda: loop.run_forever() if _loops.setdefault(key, loop) is loop else loop.close(), name)
        except RuntimeError:
            loop.close()
            raise
        _loops.setdefault(key, loop)
    return _loops[key]


def call_program(start: Callable[[Callback], object] | None, function: Callback) -> Flag:
    """Runs code of the program through `start`, or else on the thread for logs. The flag is set when it has ended."""
    unfinished_calls.add(finished := Flag())
    finished.subscribe(lambda: unfinished_calls.discard(finished))

    def run() -> None:
        try:
            function()
        finally:
            finished.set()

    if start:
        with contextlib.suppress(RuntimeError):  # The process may have reached its limit of threads.
            start(run)
            return finished
    call_on(_loop("holdfast-log"), run)
    return finished


def log(level: int, message: str, *arguments: object) -> None:
    """Logs on a separate thread or greenlet, because the program's handlers can block."""
    # `isEnabledFor` can wait for a lock of the program.
    if level >= _logger.getEffectiveLevel():
        call_program(_start_logging_greenlet, lambda: _logger.log(level, message, *arguments))


async def in_thread(function: Callable[[], T]) -> T:
    """Like `asyncio.to_thread`, but works with gevent and eventlet, and after the main thread has ended."""
    outcome = Outcome[T]()

    def run() -> None:
        try:
            outcome.resolve(function())
        except Exception as error:
            outcome.resolve(error)

    try:
        start_thread(run)
    except RuntimeError:
        call_on(_loop("holdfast-log"), run)
    await outcome.wait_async()
    return outcome.get()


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
