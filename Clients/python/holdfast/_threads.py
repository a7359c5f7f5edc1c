"""Signals between the client's thread and the program, which can use threads, asyncio, gevent or eventlet.

This module takes no locks, so signal handlers, the garbage collector and forked children can use it.
"""

import asyncio
import collections
import contextlib
import functools
import importlib
import os
import sys
import threading
import time
from collections.abc import Callable
from math import inf
from typing import Any, Generic, TypeVar

from ._errors import ClosedError, UnavailableError

T = TypeVar("T")
Callback = Callable[[], object]


def green_library() -> Any:
    """Returns gevent or eventlet if the caller runs in one of their greenlets."""
    gevent, monkey, patcher = map(sys.modules.get, ["gevent", "gevent.monkey", "eventlet.patcher"])
    if gevent and ((monkey and monkey.is_module_patched("socket")) or isinstance(gevent.getcurrent(), gevent.Greenlet)):
        return gevent
    return sys.modules["eventlet"] if patcher and any(map(patcher.is_monkey_patched, ["socket", "thread"])) else None


def original(module: str, name: str) -> Any:
    """Returns a function of the standard library as it is without gevent and eventlet."""
    if (library := green_library()) and library.__name__ == "eventlet":
        return getattr(library.patcher.original(module), name)
    if monkey := sys.modules.get("gevent.monkey"):
        return monkey.get_original(module, name)
    return getattr(importlib.import_module(module), name)


def start_thread(function: Callback, name: str = "holdfast-call") -> None:
    """Starts a daemon thread of the operating system. Raises `RuntimeError` at the limit of threads."""
    if green_library():
        original("_thread", "start_new_thread")(function, ())
    else:
        threading.Thread(target=function, name=name, daemon=True).start()


def greenlet_starter() -> Callable[[Callback], object] | None:
    """Returns a function with which any thread can start a greenlet next to the caller. None without greenlets."""
    if not (library := green_library()):
        return None
    if library.__name__ == "gevent":
        return functools.partial(library.get_hub().loop.run_callback_threadsafe, library.spawn)
    return _eventlet_starter(library, library.hubs.get_hub(), os.getpid())


def main_greenlet_starter() -> Callable[[Callback], object] | None:
    """Like `greenlet_starter`, but None outside the main thread, because other hubs run only during a wait."""
    return greenlet_starter() if original("_thread", "get_native_id")() == os.getpid() else None


@functools.cache
def _eventlet_starter(eventlet: Any, hub: object, pid: int) -> Callable[[Callback], object]:
    """eventlet has no thread-safe calls, so one greenlet for each hub waits for a file descriptor."""
    queue, descriptor = collections.deque[Callback](), os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)

    def receive() -> None:
        while os.getpid() == pid:
            with contextlib.suppress(BlockingIOError):
                os.eventfd_read(descriptor)
            while queue:
                eventlet.spawn_n(queue.popleft())
            eventlet.hubs.trampoline(descriptor, read=True)

    def send(function: Callback) -> None:
        queue.append(function)
        os.eventfd_write(descriptor, 1)

    eventlet.spawn_n(receive)
    return send


class ClientLoop(asyncio.SelectorEventLoop):
    """The event loop of one of the client's threads."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.outgoing: dict[asyncio.AbstractEventLoop, list[Callback]] = {}


def client_loop() -> ClientLoop | None:
    """Returns the loop if this is one of the client's threads."""
    try:
        loop = asyncio.get_running_loop()
    except RuntimeError:
        return None
    return loop if isinstance(loop, ClientLoop) else None


def can_wait() -> bool:
    """False where only finalizers and signal handlers run: on the client's threads, in a hub, and after the exit."""
    if client_loop() or sys.is_finalizing():
        return False
    if not (library := green_library()):
        return True
    hub = library.get_hub() if library.__name__ == "gevent" else library.hubs.get_hub().greenlet
    return sys.modules["greenlet"].getcurrent() is not hub


def require_waiting() -> None:
    if not can_wait():
        raise UnavailableError("a finalizer, a signal handler or a log handler cannot wait for the cluster here")


def call_on(target: asyncio.AbstractEventLoop, function: Callback) -> None:
    """Calls a function on another loop, unless that is closed.

    The client's thread wakes each loop once per turn, because each system call lets busy threads take the interpreter.
    """

    def send(functions: list[Callback]) -> None:
        with contextlib.suppress(RuntimeError):
            target.call_soon_threadsafe(lambda: [target.call_soon(each) for each in functions])

    if not (own := client_loop()):
        send([function])
    elif target in own.outgoing:
        own.outgoing[target].append(function)
    else:
        own.outgoing[target] = [function]
        own.call_soon(lambda: send(own.outgoing.pop(target)))


class Flag(threading.Event):
    """An event for which threads, greenlets and tasks can wait. It stays set, and counts as set in a forked child."""

    def __init__(self) -> None:
        self._pid, self._is_set = os.getpid(), False
        self._subscribers: dict[Callback, None] = {}

    def __repr__(self) -> str:
        return f"<Event: {'set' if self.is_set() else 'unset'}>"

    @property
    def is_inherited(self) -> bool:
        return self._pid != os.getpid()

    def is_set(self) -> bool:
        return self._is_set or self.is_inherited

    def set(self) -> None:
        self._is_set = True
        while not self.is_inherited:
            try:
                function, _ = self._subscribers.popitem()
            except KeyError:
                return
            function()

    def clear(self) -> None:
        raise TypeError("this event cannot be cleared")

    def subscribe(self, function: Callback) -> None:
        """Calls `function` once when the flag is set, on any thread. It must not block."""
        self._subscribers[function] = None
        if self._is_set:
            self.set()

    def wait(self, timeout: float | None = None) -> bool:
        if self.is_set():
            return True
        limit = time.monotonic() + (inf if timeout is None else timeout)
        wake: Callback
        if start := greenlet_starter():
            module = "gevent.lock" if green_library().__name__ == "gevent" else "eventlet.semaphore"
            lock = importlib.import_module(module).Semaphore(0)
            wake = functools.partial(start, lock.release)
        else:
            lock = threading.Lock()
            lock.acquire()
            wake = lock.release
        try:
            self.subscribe(wake)
            while not self.is_set() and (remaining := limit - time.monotonic()) > 0:
                # A greenlet continues in a forked child, where only this check ends its wait.
                lock.acquire(timeout=min(remaining, 1 if start else 3600))
        finally:
            self._subscribers.pop(wake, None)
        return self.is_set()

    async def wait_async(self, timeout: float = inf) -> bool:
        if self.is_set():
            return True
        event = asyncio.Event()
        wake = functools.partial(call_on, asyncio.get_running_loop(), event.set)
        try:
            self.subscribe(wake)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(None if timeout == inf else timeout):
                    await event.wait()
        finally:
            self._subscribers.pop(wake, None)
        return self.is_set()


class Outcome(Flag, Generic[T]):
    """A flag with a value or an error. Only the first one counts."""

    def resolve(self, value: T | BaseException) -> None:
        if not self._is_set:
            self._value = value
            self.set()

    def get(self) -> T:
        """Returns the value or raises the error. The flag must be set."""
        if self.is_inherited:
            raise ClosedError("this call was started in the parent process")
        if isinstance(self._value, BaseException):
            raise self._value
        return self._value
