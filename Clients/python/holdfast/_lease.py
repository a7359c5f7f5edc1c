import inspect
import logging
import os
import threading
import weakref
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypedDict

from ._background import log, now
from ._errors import LeaseLostError


class LeaseOptions(TypedDict, total=False):
    """The keyword arguments of `lease` and `elect`. Times are in seconds."""

    duration: float
    """How long the lease outlasts a killed program, from 2 to 86,400. The default is 30."""
    timeout: float | None
    """How long to wait for the lease. With 0, the call does not wait for another holder. The default is no limit."""
    grace: float
    """The time that the program needs to stop, at most a quarter of `duration`. By default a tenth, but at most 5."""
    holder: str
    """The name that others see. For the user `app`, it must begin with `app/`."""
    value: str
    """A text that others can read during the tenure, such as an address."""
    priority: int
    """From 0 to 100. The waiting program with the highest priority is next."""
    namespace: str
    """The default is `lease`."""


@dataclass(frozen=True)
class LeaseStatus:
    """Who holds a lease. All fields are None if it is free."""

    holder: str | None
    token: int | None
    value: str | None


class Lease:
    """A lease that this process holds. Thread-safe."""

    name: str
    holder: str
    token: int
    """The fencing token. The resource that the lease protects should reject tokens below the largest that it knows."""
    lost: threading.Event
    """Set when the program must stop using the lease, and at the end of the block."""

    def __init__(self, name: str, holder: str, token: int, safe_until: float, grace: float) -> None:
        self.name, self.holder, self.token = name, holder, token
        self.lost = threading.Event()
        self._safe_until, self._grace = safe_until, grace
        self._expiry_reason = "it could not be extended in time"
        self._error: LeaseLostError | None = None
        self._is_released = False
        self._callbacks: list[Callable[[], object]] = []
        self._lock = threading.RLock()
        _leases.add(self)

    def __repr__(self) -> str:
        return f"Lease({self.name!r}, holder={self.holder!r}, token={self.token})"

    @property
    def remaining(self) -> float:
        """The seconds until the safe time ends. Use it as the time-out of blocking calls."""
        return max(self._safe_until - now(), 0)

    @property
    def is_safe(self) -> bool:
        """Whether the program may continue its work. This reads the clock, so it is also right after a pause."""
        if self.remaining <= self._grace:
            self._end(self._expiry_reason)
        return self._error is None

    def check(self) -> None:
        """Raises `LeaseLostError` unless `is_safe`."""
        if not self.is_safe and self._error:
            raise self._error.with_traceback(None)

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Calls `callback` on a new thread when the lease is lost, or now if it is lost already."""
        if inspect.iscoroutinefunction(callback):
            raise TypeError("on_lost needs a plain function: with asyncio, clean up in a `finally` inside the block")
        with self._lock:
            if not self._error:
                self._callbacks.append(callback)
            elif not self._is_released:
                try:
                    threading.Thread(target=callback, name="holdfast-lost", daemon=True).start()
                except RuntimeError as error:
                    log(logging.ERROR, "cannot call %r after the loss of the lease %s: %s", callback, self.name, error)

    def _next_check(self) -> float:
        """Returns the seconds until a timer should read `is_safe`. Timers stop while the machine is suspended."""
        return min(self.remaining - self._grace, 1)

    def _end(self, reason: str, is_release: bool = False) -> None:
        with self._lock:
            if self._error:
                return
            self._error, self._is_released = LeaseLostError(f"the lease {self.name} was lost: {reason}"), is_release
        self.lost.set()
        for callback in self._callbacks:
            self.on_lost(callback)
        if not is_release:
            log(logging.WARNING, "%s", self._error)


_leases = weakref.WeakSet[Lease]()


def _end_inherited_leases() -> None:
    for lease in _leases:
        # Another thread may have held these locks during the fork.
        lease._lock = threading.RLock()
        threading.Event.__init__(lease.lost)
        lease._error, lease._safe_until = None, 0
        lease._end("it belongs to the parent process", is_release=True)


os.register_at_fork(after_in_child=_end_inherited_leases)
