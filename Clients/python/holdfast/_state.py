import asyncio
import logging
import os
import time
from concurrent.futures import Future
from typing import Any

from ._background import background_loop, log, random
from ._connection import JSON, Connection, Controllers
from ._errors import ClosedError, LoginError, TryAgainError, UnavailableError
from ._lease import LeaseStatus
from ._runner import Runner

# These time-outs, in seconds, limit how long a read stays with a frozen controller.
CHECK_TIMEOUT, WATCH_TIMEOUT = 2, 3


class ClientState:
    """The leases and reads of one client in one process. The public methods pass work to the background thread."""

    def __init__(self, controllers: Controllers) -> None:
        self.controllers = controllers
        self._pid, self._loop = os.getpid(), background_loop()
        self._is_closed = False
        self._runners: set[Runner] = set()
        self._reads: set[asyncio.Task[Any]] = set()

    def start(self, runner: Runner) -> None:
        self._loop.call_soon_threadsafe(self._start, runner)

    def read(self, key: JSON, previous: LeaseStatus | None, timeout: float | None) -> Future[LeaseStatus]:
        """Returns the status of a lease as soon as it differs from `previous`."""
        return asyncio.run_coroutine_threadsafe(self._read(key, previous, timeout), self._loop)

    def close(self) -> None:
        if self._pid == os.getpid():
            self._loop.call_soon_threadsafe(self._close)

    def _start(self, runner: Runner) -> None:
        if self._is_closed:
            return runner.close()
        self._runners.add(runner)
        runner.ended.add_done_callback(lambda _: self._remove(runner))
        runner.handle("timer")

    def _remove(self, runner: Runner) -> None:
        self._runners.remove(runner)
        if self._is_closed and not self._runners:
            self.controllers.disconnect()

    def _close(self) -> None:
        self._is_closed = True
        for read in self._reads:
            read.cancel()
        for runner in self._runners:
            runner.close()
        if not self._runners:
            self.controllers.disconnect()

    async def _read(self, key: JSON, previous: LeaseStatus | None, timeout: float | None) -> LeaseStatus:
        task = asyncio.current_task()
        assert task
        self._reads.add(task)
        problem, backoff = "no controller has answered", 0.05
        outage = _Outage(key["lease"])
        try:
            async with asyncio.timeout(timeout):
                while not self._is_closed:
                    connection = None
                    try:
                        connection = await self.controllers.connection()
                        return await _next_status(connection, key, previous, outage)
                    except (UnavailableError, LoginError) as error:
                        if isinstance(error, LoginError) and not previous:
                            raise
                        outage.failed(error)
                        requested = error.retry_after if isinstance(error, TryAgainError) else 0
                        if connection:
                            self.controllers.replace(connection, is_urgent=False)
                        problem, backoff = str(error), min(backoff * 2, 2)
                        await asyncio.sleep(max(requested, backoff * random.uniform(0.5, 1)))
        except TimeoutError:
            raise UnavailableError(f"cannot read the lease {key['lease']}: {problem}") from None
        except asyncio.CancelledError:
            if not self._is_closed:
                raise
        finally:
            self._reads.remove(task)
        raise ClosedError("the client was closed")


class _Outage:
    """Logs a warning when the reads of a lease have failed for some seconds, and another when they succeed again."""

    def __init__(self, lease: str) -> None:
        self._lease, self._is_reported = lease, False
        self._start: float | None = None

    def failed(self, error: Exception) -> None:
        log(logging.INFO, "cannot read the lease %s: %s", self._lease, error)
        self._start = self._start or time.monotonic()
        if not self._is_reported and time.monotonic() - self._start > WATCH_TIMEOUT:
            self._is_reported = True
            log(logging.WARNING, "disconnected, so the holder of %s may have changed: %s", self._lease, error)

    def succeeded(self) -> None:
        if self._is_reported:
            log(logging.WARNING, "reconnected, and following %s again", self._lease)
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
