from __future__ import annotations

import asyncio
import functools
import logging
import os
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING, Any

from ._acquisition import Acquisition
from ._background import background_loop, log, now, random, spawn
from ._errors import ClosedError, LoginError, TryAgainError, UnavailableError
from ._exit import EXITING, all_acquisitions, is_exiting, register_worker_hooks
from ._holding import ANSWER_TIMEOUT
from ._lease import LeaseStatus
from ._sender import Sender
from ._threads import Outcome, T, call_on

if TYPE_CHECKING:
    from ._connection import JSON, Connection, Controllers

# These time-outs, in seconds, limit how long a read stays with a frozen controller.
CHECK_TIMEOUT, WATCH_TIMEOUT, LIST_TIMEOUT = 2, 3, 5
CLOSED = "the client was closed"


class ClientState:
    """The leases and reads of one client in one process. The public methods pass work to the background thread."""

    def __init__(self, controllers: Controllers) -> None:
        self.controllers, self.sender = controllers, Sender(controllers)
        self._pid, self._loop = os.getpid(), background_loop()
        self._is_closed = False
        self._acquisitions: set[Acquisition] = set()
        self._reads: set[Outcome[Any]] = set()

    def add(self, acquisition: Acquisition, starts: bool) -> None:
        register_worker_hooks()
        self._loop.call_soon_threadsafe(self._add, acquisition, starts)

    def release(self, acquisition: Acquisition, keeps_lease: bool) -> None:
        acquisition.is_released = True
        self._loop.call_soon_threadsafe(acquisition.release, keeps_lease)

    def status(self, key: JSON, previous: LeaseStatus | None, timeout: float | None) -> Outcome[LeaseStatus]:
        """Returns the status of a lease as soon as it differs from `previous`."""
        outage = _Outage(f"the lease {key['lease']}", outlasts_login_errors=previous is not None)
        return self._start_read(lambda connection: _next_status(connection, key, previous, outage), outage, timeout)

    def leases(self, query: JSON, timeout: float) -> Outcome[dict[str, LeaseStatus]]:
        found: list[JSON] = []
        return self._start_read(lambda connection: _list(connection, query, found), _Outage("the leases"), timeout)

    def close(self) -> list[Acquisition]:
        """Returns the acquisitions that have not ended."""
        if self._pid != os.getpid():
            return []
        self._is_closed = True
        self._loop.call_soon_threadsafe(self._close)
        acquisitions = list(self._acquisitions.copy())
        for lease in filter(None, (each.lease for each in acquisitions)):
            lease._end(CLOSED)
        return acquisitions

    def _add(self, acquisition: Acquisition, starts: bool) -> None:
        if acquisition.acquired.is_set():
            return
        self._acquisitions.add(acquisition)
        all_acquisitions.add(acquisition)
        acquisition.ended.subscribe(lambda: self._remove(acquisition))
        if self._is_closed or is_exiting(acquisition.thread):
            acquisition.close(CLOSED if self._is_closed else EXITING)
        elif starts:
            acquisition.start()

    def _remove(self, acquisition: Acquisition) -> None:
        self._acquisitions.discard(acquisition)
        all_acquisitions.discard(acquisition)
        if self._is_closed and not self._acquisitions:
            self.controllers.disconnect()

    def _close(self) -> None:
        for read in self._reads:
            read.resolve(ClosedError(CLOSED))
        for acquisition in self._acquisitions.copy():
            acquisition.close(CLOSED)
        if not self._acquisitions:
            self.controllers.disconnect()

    def _start_read(
        self, read: Callable[[Connection], Awaitable[T]], outage: _Outage, timeout: float | None
    ) -> Outcome[T]:
        """Repeats `read` until it succeeds. The caller sets the outcome to cancel it."""
        outcome = Outcome[T]()

        async def run() -> None:
            self._reads.add(outcome)
            try:
                async with asyncio.timeout(ANSWER_TIMEOUT if timeout == 0 else timeout):
                    outcome.resolve(await self._repeat(read, outage))
            except TimeoutError:
                outcome.resolve(UnavailableError(outage.problem))
            except Exception as error:
                outcome.resolve(error)
            finally:
                self._reads.remove(outcome)

        self._loop.call_soon_threadsafe(
            lambda: outcome.subscribe(functools.partial(call_on, self._loop, spawn(run()).cancel))
        )
        return outcome

    async def _repeat(self, read: Callable[[Connection], Awaitable[T]], outage: _Outage) -> T:
        backoff = 0.05
        while not self._is_closed:
            connection = None
            try:
                connection = await self.controllers.connection()
                return await read(connection)
            except (UnavailableError, LoginError) as error:
                if isinstance(error, LoginError) and not outage.outlasts_login_errors:
                    raise
                outage.failed(error)
                requested = error.retry_after if isinstance(error, TryAgainError) else 0
                if connection and not requested:
                    self.controllers.replace(connection, is_urgent=False)
                backoff = min(backoff * 2, 2)
                await asyncio.sleep(max(requested, backoff * random.uniform(0.5, 1)))
        raise ClosedError(CLOSED)


class _Outage:
    """Logs a warning when reads have failed for some seconds, and another when they succeed again."""

    def __init__(self, subject: str, outlasts_login_errors: bool = False) -> None:
        self.problem = f"cannot read {subject}: no controller has answered"
        self.outlasts_login_errors = outlasts_login_errors
        self._subject, self._is_reported = subject, False
        self._start: float | None = None

    def failed(self, error: Exception) -> None:
        self.problem = f"cannot read {self._subject}: {error}"
        log(logging.INFO, "%s", self.problem)
        self._start = self._start or now()
        if not self._is_reported and now() - self._start > WATCH_TIMEOUT:
            self._is_reported = True
            log(logging.WARNING, "disconnected, so %s may have changed: %s", self._subject, error)

    def succeeded(self) -> None:
        if self._is_reported:
            log(logging.WARNING, "reconnected, and following %s again", self._subject)
        self._start, self._is_reported = None, False


async def _next_status(connection: Connection, key: JSON, previous: LeaseStatus | None, outage: _Outage) -> LeaseStatus:
    while True:
        response = await connection.call_for_item("Check", key, CHECK_TIMEOUT)
        outage.succeeded()
        status = LeaseStatus(response.get("holder"), response.get("token"), response.get("value"))
        if status != previous:
            return status
        query = {"namespace": key["namespace"], "prefix": key["lease"], "limit": 50}
        while not response.get("gap") and all(each["lease"] != key["lease"] for each in response.get("changes", [])):
            response = await connection.call("Watch", query | {"after": response.get("cursor", "0.0")}, WATCH_TIMEOUT)


async def _list(connection: Connection, query: JSON, found: list[JSON]) -> dict[str, LeaseStatus]:
    """Reads the pages that follow those in `found`."""
    while True:
        page = await connection.call("List", query | {"after": found[-1]["lease"] if found else None}, LIST_TIMEOUT)
        found += page["leases"]
        if not page["more"]:
            held = (each for each in found if "holder" in each)
            return {each["lease"]: LeaseStatus(each["holder"], each["token"], each.get("value")) for each in held}
