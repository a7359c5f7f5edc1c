import asyncio
import inspect
import logging
import os
import time
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Self, Unpack

from ._acquisition import Acquisition
from ._background import log, now
from ._configuration import load
from ._errors import ClosedError, ConfigurationError, LoginError
from ._exit import CLOSE_TIMEOUT, wait_for_all
from ._lease import Lease, LeaseOptions, LeaseStatus
from ._lock import AsyncLock, Lock
from ._runner import Claim, texts
from ._state import ClientState
from ._threads import Outcome, T, require_waiting

# How long an election pauses after a rejected log-in, in seconds.
LOGIN_PAUSE = 2


class BaseClient:
    def __init__(self, config: str | os.PathLike[str] | None = None) -> None:
        """Reads the file `config`, by default the one that the command `holdfast` uses. Raises `ConfigurationError`."""
        defaults = (
            os.path.expanduser(f"{folder}/holdfast/client.json") for folder in ["~/.config", "/etc", "/var/lib"]
        )
        if not (path := config or os.environ.get("HOLDFAST_CONFIG") or next(filter(os.path.exists, defaults), None)):
            raise ConfigurationError("set HOLDFAST_CONFIG to the file that `holdfast account add --save` has written")
        self._path = os.path.abspath(path)
        self._configuration = load(self._path)
        # This loads aiohttp, which takes long. On the client's thread, that would delay other clients' extensions.
        from ._connection import Controllers

        self._new_controllers = Controllers
        self._states: dict[int, ClientState] = {}
        self._closed_in: set[int] = set()

    def _close(self) -> list[Acquisition]:
        self._closed_in.add(os.getpid())
        return state.close() if (state := self._states.get(os.getpid())) else []

    @property
    def _state(self) -> ClientState:
        """The state of this process. A forked child gets its own connection."""
        pid = os.getpid()
        if pid not in self._states:
            state = self._states.setdefault(pid, ClientState(self._new_controllers(self._path, self._configuration)))
            weakref.finalize(self, state.close).atexit = False
            if pid in self._closed_in:
                state.close()
        return self._states[pid]

    def _pause_of_election(self, error: Exception, lease: Lease | None) -> float:
        """Returns the seconds until an election continues. Raises `error` if it ends the election."""
        if lease and lease.lost.is_inherited:
            raise ClosedError("this election was started in the parent process") from error
        if lease and lease._error and not lease._is_released:
            if error is not lease._error:
                log(logging.WARNING, "the work raised %r after the loss of the lease %s", error, lease.name)
            return 0
        # A token that has worked before may be replaced in the file soon.
        if not lease and isinstance(error, LoginError) and self._state.controllers.current:
            log(logging.WARNING, "cannot log in: %s", error)
            return LOGIN_PAUSE
        raise error


class Client(BaseClient):
    """A client for programs with threads. It connects when it is first used. Thread-safe."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Cancels all waits and elections, and reports all leases as lost. Each is released when its work has stopped.

        Waits up to two seconds for the releases of other threads. Any thread and any signal handler can call this.
        """
        wait_for_all(self._close())

    def lease(self, name: str, **options: Unpack[LeaseOptions]) -> Lock:
        """Returns a lock. Its `with` block waits for the lease, and holds it until the block exits.

        The block must stop by itself if the lease is lost; see `Lease`. It then raises `LeaseLostError`.
        After `timeout`, the block does not run, and the error is `LeaseHeldError` or `UnavailableError`.
        Without `timeout`, a block inside another one for the same lease raises `RuntimeError`.
        """
        return Lock(lambda: self._state, Claim(name, options))

    def claim(self, name: str, **options: Unpack[LeaseOptions]) -> int | None:
        """Takes a lease for `duration`, even if the program exits. Returns its token, or None if it is held."""
        lock = self.lease(name, **_for_claim(options))
        return lock._keep_until_expiry() if lock.acquire("timeout" in options) else None

    def elect(self, name: str, lead: Callable[[Lease], T], **options: Unpack[LeaseOptions]) -> T:
        """Calls `lead` whenever this program becomes the leader.

        A revocation, or a request for a handover, counts as a loss at once.
        If `lead` returns or fails after a loss, the program becomes a candidate again.
        Otherwise the program resigns, and this method passes on the result or the error of `lead`.
        """
        while True:
            lease = None
            try:
                with self.lease(name, **options) as lease:
                    lease._end_when_requested()
                    result = lead(lease)
                    if inspect.iscoroutine(result) or inspect.isgenerator(result):
                        raise TypeError("lead must do its work before it returns: use AsyncClient for a coroutine")
                    lease.check()
                    return result
            except Exception as error:
                time.sleep(self._pause_of_election(error, lease))

    def status(self, name: str, *, namespace: str = "lease", timeout: float = 10) -> LeaseStatus:
        """Returns who holds a lease. Raises `UnavailableError` after `timeout` seconds."""
        return _result(self._state.status(texts(lease=name, namespace=namespace), None, timeout))

    def follow(self, name: str, *, namespace: str = "lease") -> Iterator[LeaseStatus]:
        """Yields who holds a lease, now and after each change. It survives outages. It can skip short tenures."""
        status = None
        while True:
            status = _result(self._state.status(texts(lease=name, namespace=namespace), status, None))
            yield status

    def list(self, prefix: str = "", *, namespace: str = "lease", timeout: float = 30) -> dict[str, LeaseStatus]:
        """Returns the held leases whose names begin with `prefix`. Raises `UnavailableError` after `timeout`."""
        return _result(self._state.leases(texts(prefix=prefix or None, namespace=namespace), timeout))


class AsyncClient(BaseClient):
    """A client for asyncio, with the methods of `Client`. Any event loop can use it."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    def close(self) -> None:
        """Like `aclose`, but does not wait for the releases. Any thread and any signal handler can call this."""
        self._close()

    async def aclose(self) -> None:
        """Like `Client.close`."""
        limit = now() + CLOSE_TIMEOUT
        for acquisition in self._close():
            if acquisition.is_released or not acquisition.is_in_block or acquisition.task is not asyncio.current_task():
                await acquisition.ended.wait_async(limit - now())

    def lease(self, name: str, **options: Unpack[LeaseOptions]) -> AsyncLock:
        """Like `Client.lease`. If the lease is lost, the block is cancelled and raises `LeaseLostError`."""
        return AsyncLock(lambda: self._state, Claim(name, options))

    async def claim(self, name: str, **options: Unpack[LeaseOptions]) -> int | None:
        """Like `Client.claim`."""
        lock = self.lease(name, **_for_claim(options))
        return lock._keep_until_expiry() if await lock.acquire("timeout" in options) else None

    async def elect(self, name: str, lead: Callable[[Lease], Awaitable[T]], **options: Unpack[LeaseOptions]) -> T:
        """Like `Client.elect`. If the lease is lost, `lead` is cancelled. Cancel the task to resign."""
        earlier_cancellations = task.cancelling() if (task := asyncio.current_task()) else 0
        while True:
            lease = None
            try:
                async with (lock := self.lease(name, **options)) as lease:
                    lease._end_when_requested()
                    # In its own task, `lead` cannot change this task's count of cancellations.
                    return await lock._run_in_block(lead(lease))
            except Exception as error:
                if (task := asyncio.current_task()) and task.cancelling() > earlier_cancellations:
                    raise
                await asyncio.sleep(self._pause_of_election(error, lease))

    async def status(self, name: str, *, namespace: str = "lease", timeout: float = 10) -> LeaseStatus:
        """Like `Client.status`."""
        return await _async_result(self._state.status(texts(lease=name, namespace=namespace), None, timeout))

    async def follow(self, name: str, *, namespace: str = "lease") -> AsyncIterator[LeaseStatus]:
        """Like `Client.follow`."""
        status = None
        while True:
            status = await _async_result(self._state.status(texts(lease=name, namespace=namespace), status, None))
            yield status

    async def list(self, prefix: str = "", *, namespace: str = "lease", timeout: float = 30) -> dict[str, LeaseStatus]:
        """Like `Client.list`."""
        return await _async_result(self._state.leases(texts(prefix=prefix or None, namespace=namespace), timeout))


def _for_claim(options: LeaseOptions) -> LeaseOptions:
    if "timeout" in options and options.get("duration") is None:
        raise TypeError("`timeout` only limits the wait: also pass `duration`, the seconds for which the lease is held")
    return options


def _result(read: Outcome[T]) -> T:
    try:
        require_waiting()
        read.wait()
        return read.get()
    finally:
        read.set()


async def _async_result(read: Outcome[T]) -> T:
    try:
        await read.wait_async()
        return read.get()
    finally:
        read.set()
