import inspect
import logging
from collections.abc import Callable
from dataclasses import dataclass
from typing import TypedDict

from ._background import call_program, log, now
from ._errors import LeaseLostError, LoginError
from ._threads import Flag, main_greenlet_starter, start_thread


class LeaseOptions(TypedDict, total=False):
    """The keyword arguments of `lease` and `elect`. Times are in seconds."""

    duration: float
    """How long the lease outlasts a killed program, from 2 to 86,400. The default is 30."""
    timeout: float | None
    """How long to wait for the lease. With 0, the call does not wait for another holder. The default is no limit."""
    grace: float
    """The time that the program needs to stop, at most a quarter of `duration`. By default a tenth, but at most 5."""
    holder: str
    """The name that others see. For the user `app`, it must be `app`, or begin with `app/`."""
    value: str
    """A string that others can read during the tenure, such as an address."""
    priority: int
    """From 0 to 100. The waiting program with the highest priority is next."""
    hand_over: bool
    """Whether a holder with a lower priority must release the lease."""
    slots: int
    """How many holders there can be at once, from 1 to 64. All must use the same number."""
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
    """The fencing token. The resource that the lease protects should reject tokens below the largest so far."""
    lost: Flag
    """A `threading.Event` that is set when the program must stop using the lease, and at its release."""
    requested: Flag
    """Like `lost`, but already set when an operator or a candidate asks for the lease. Finish, and release it."""

    def __init__(self, name: str, holder: str, token: int, safe_until: float, grace: float) -> None:
        self.name, self.holder, self.token = name, holder, token
        self.lost, self.requested = Flag(), Flag()
        self._safe_until, self._grace = safe_until, grace
        # Set when the cluster reports that the lease was requested or revoked.
        self._revoke_reason: str | None = None
        # None if no log-in has failed since the latest extension.
        self._login_error: LoginError | None = None
        # The reasons for the end, and whether each is a release. The first one counts.
        self._ends: list[tuple[LeaseLostError, bool]] = []
        self._callbacks_finished: list[Flag] = []

    def __repr__(self) -> str:
        return f"Lease({self.name!r}, holder={self.holder!r}, token={self.token})"

    @property
    def remaining(self) -> float:
        """The seconds until the safe time ends. Use it as the timeout of blocking calls."""
        return 0 if self.lost.is_inherited or self._is_released else max(self._safe_until - now(), 0)

    @property
    def is_safe(self) -> bool:
        """Whether the program may continue its work. This reads the clock, so it is also right after a pause."""
        if self.lost.is_inherited:
            self._end("it belongs to the parent process", is_release=True)
        elif self.remaining <= self._grace:
            self._end(self._expiry_reason)
        return self._error is None

    def check(self) -> None:
        """Raises `LeaseLostError` unless `is_safe`."""
        if not self.is_safe and self._error:
            raise self._error.with_traceback(None)

    def on_lost(self, callback: Callable[[], object]) -> None:
        """Calls `callback` on a new thread or greenlet when the lease is lost, or now if it is lost already."""
        if inspect.iscoroutinefunction(callback):
            raise TypeError("on_lost needs a plain function: with asyncio, clean up in a `finally` inside the block")
        start, finished = main_greenlet_starter() or start_thread, Flag()
        self._callbacks_finished.append(finished)

        def call() -> None:
            if not self._is_released:
                call_program(start, callback).subscribe(finished.set)

        self.lost.subscribe(call)

    @property
    def _error(self) -> LeaseLostError | None:
        return self._ends[0][0] if self._ends else None

    @property
    def _expiry_reason(self) -> str:
        cause = f", because the login failed: {error}" if (error := self._login_error) else ""
        return self._revoke_reason or f"it could not be extended in time{cause}"

    @property
    def _is_released(self) -> bool:
        return bool(self._ends) and self._ends[0][1]

    def _end_when_requested(self) -> None:
        self.requested.subscribe(lambda: self._end(self._expiry_reason))

    def _next_check(self) -> float:
        """Returns the seconds until a timer should read `is_safe`. Timers stop while the machine is suspended."""
        return min(self.remaining - self._grace, 1)

    def _end(self, reason: str, is_release: bool = False) -> None:
        if self._ends:
            return
        self._ends.append((error := LeaseLostError(f"the lease {self.name} was lost: {reason}"), is_release))
        if self._error is error and not is_release:
            log(logging.WARNING, "%s", error)
        self.lost.set()
        self.requested.set()
