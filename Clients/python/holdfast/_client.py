import asyncio
import contextlib
import inspect
import logging
import os
import time
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent import futures
from typing import Any, Self, Unpack

from ._background import T, background_loop, log
from ._configuration import load
from ._connection import Controllers
from ._errors import ConfigurationError, LoginError
from ._lease import Lease, LeaseOptions, LeaseStatus
from ._runner import Runner, texts
from ._state import ClientState

# How long an election pauses after a rejected log-in, in seconds.
LOGIN_PAUSE = 2


class WithBlock:
    """Hides the decorator form of a context manager, which would run a coroutine or a generator without the lease."""

    def __init__(self, manager: contextlib.AbstractContextManager[Lease]) -> None:
        self._manager = manager

    def __enter__(self) -> Lease:
        return self._manager.__enter__()

    def __exit__(self, *error: Any) -> None:
        self._manager.__exit__(*error)


class AsyncWithBlock:
    """Like `WithBlock`, for `async with`."""

    def __init__(self, manager: contextlib.AbstractAsyncContextManager[Lease]) -> None:
        self._manager = manager

    async def __aenter__(self) -> Lease:
        return await self._manager.__aenter__()

    async def __aexit__(self, *error: Any) -> None:
        await self._manager.__aexit__(*error)


class BaseClient:
    def __init__(self, config: str | os.PathLike[str] | None = None) -> None:
        """Reads the file `config`, by default the one that the command `holdfast` uses. Raises `ConfigurationError`."""
        defaults = (os.path.expanduser(f"{folder}/holdfast/client.json") for folder in ["~/.config", "/etc", "/var/lib"])
        if not (path := config or os.environ.get("HOLDFAST_CONFIG") or next(filter(os.path.exists, defaults), None)):
            raise ConfigurationError("set HOLDFAST_CONFIG to the file that `holdfast account add --save` has written")
        self._path = os.path.abspath(path)
        self._configuration = load(self._path)
        self._states: dict[int, ClientState] = {}

    def close(self) -> None:
        """Ends all waits and elections, and reports all leases as lost. Each is released when its block has ended.

        This does not block. Any thread and any signal handler can call it.
        """
        self._state.close()

    @property
    def _state(self) -> ClientState:
        """The state of this process. A forked child gets its own connection."""
        pid = os.getpid()
        if pid not in self._states:
            state = self._states.setdefault(pid, ClientState(Controllers(self._path, self._configuration)))
            weakref.finalize(self, state.close).atexit = False
        return self._states[pid]

    def _pause_of_election(self, error: Exception, lease: Lease | None) -> float:
        """Returns the seconds until an election continues. Raises `error` if it ends the election."""
        if lease and lease._error and not lease._is_released:
            if error is not lease._error:
                log(logging.WARNING, "the work has ended with %r after the loss of the lease %s", error, lease.name)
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

    def lease(self, name: str, **options: Unpack[LeaseOptions]) -> contextlib.AbstractContextManager[Lease, None]:
        """Waits for a lease, and holds it until the `with` block has ended.

        The block must stop by itself if the lease is lost; see `Lease`. It then ends with `LeaseLostError`.
        After `timeout`, the block does not run, and the error is `LeaseHeldError` or `UnavailableError`.
        """
        return WithBlock(self._hold(name, options))

    @contextlib.contextmanager
    def _hold(self, name: str, options: LeaseOptions) -> Iterator[Lease]:
        runner = Runner(self._state.controllers, name, options)
        try:
            self._state.start(runner)
            lease = runner.acquired.result()
            lease.check()
            yield lease
            if runner.pid == os.getpid():
                lease.check()
        finally:
            if runner.pid == os.getpid():
                background_loop().call_soon_threadsafe(runner.release)
                futures.wait([runner.ended], runner.release_timeout)
                runner.warn_unless_released()

    def elect(self, name: str, lead: Callable[[Lease], T], **options: Unpack[LeaseOptions]) -> T:
        """Calls `lead` whenever this program becomes the leader.

        If `lead` returns or fails after a loss, the program becomes a candidate again.
        Otherwise the program resigns, and this method passes on the result or the error of `lead`.
        """
        while True:
            lease = None
            try:
                with self.lease(name, **options) as lease:
                    result = lead(lease)
                    if inspect.iscoroutine(result) or inspect.isgenerator(result):
                        raise TypeError("lead must do its work before it returns: use AsyncClient for a coroutine")
                    return result
            except Exception as error:
                time.sleep(self._pause_of_election(error, lease))

    def status(self, name: str, *, namespace: str = "lease", timeout: float = 10) -> LeaseStatus:
        """Returns who holds a lease. Raises `UnavailableError` after `timeout` seconds."""
        return _result(self._state.read(texts(lease=name, namespace=namespace), None, timeout))

    def follow(self, name: str, *, namespace: str = "lease") -> Iterator[LeaseStatus]:
        """Yields who holds a lease, now and after each change. Outages do not end it. It can skip short tenures."""
        status = None
        while True:
            status = _result(self._state.read(texts(lease=name, namespace=namespace), status, None))
            yield status


class AsyncClient(BaseClient):
    """A client for asyncio, with the methods of `Client`. Any event loop can use it."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()

    def lease(self, name: str, **options: Unpack[LeaseOptions]) -> contextlib.AbstractAsyncContextManager[Lease, None]:
        """Like `Client.lease`. If the lease is lost, the block is cancelled and ends with `LeaseLostError`."""
        return AsyncWithBlock(self._hold(name, options))

    @contextlib.asynccontextmanager
    async def _hold(self, name: str, options: LeaseOptions) -> AsyncIterator[Lease]:
        runner = Runner(self._state.controllers, name, options)
        try:
            self._state.start(runner)
            lease = await asyncio.wrap_future(runner.acquired)
            lease.check()
            with _cancel_when_lost(lease):
                yield lease
            if runner.pid == os.getpid():
                lease.check()
        finally:
            if runner.pid == os.getpid():
                background_loop().call_soon_threadsafe(runner.release)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(runner.release_timeout):
                        await asyncio.wrap_future(runner.ended)
                runner.warn_unless_released()

    async def elect(self, name: str, lead: Callable[[Lease], Awaitable[T]], **options: Unpack[LeaseOptions]) -> T:
        """Like `Client.elect`. If the lease is lost, `lead` is cancelled. Cancel the task to resign."""
        earlier_cancellations = task.cancelling() if (task := asyncio.current_task()) else 0
        while True:
            lease = None
            try:
                async with self.lease(name, **options) as lease:
                    # In its own task, `lead` cannot change this task's count of cancellations.
                    return await asyncio.ensure_future(lead(lease))
            except Exception as error:
                if (task := asyncio.current_task()) and task.cancelling() > earlier_cancellations:
                    raise
                await asyncio.sleep(self._pause_of_election(error, lease))

    async def status(self, name: str, *, namespace: str = "lease", timeout: float = 10) -> LeaseStatus:
        """Like `Client.status`."""
        return await asyncio.wrap_future(self._state.read(texts(lease=name, namespace=namespace), None, timeout))

    async def follow(self, name: str, *, namespace: str = "lease") -> AsyncIterator[LeaseStatus]:
        """Like `Client.follow`."""
        status = None
        while True:
            status = await asyncio.wrap_future(self._state.read(texts(lease=name, namespace=namespace), status, None))
            yield status


def _result(future: futures.Future[T]) -> T:
    try:
        return future.result()
    finally:
        future.cancel()


@contextlib.contextmanager
def _cancel_when_lost(lease: Lease) -> Iterator[None]:
    """Cancels the current task if the lease is lost, and replaces this cancellation by `LeaseLostError`."""
    loop, task = asyncio.get_running_loop(), asyncio.current_task()
    assert task
    earlier_cancellations = task.cancelling()
    is_active, has_cancelled = True, False
    timer: asyncio.TimerHandle

    def check() -> None:
        nonlocal timer, has_cancelled
        if not is_active or has_cancelled:
            return
        if lease.is_safe:
            timer = loop.call_later(lease._next_check(), check)
        else:
            has_cancelled = task.cancel()

    def wake() -> None:
        with contextlib.suppress(RuntimeError):  # The loop may be closed by now.
            loop.call_soon_threadsafe(check)

    def task_ended(_: object) -> None:
        lease._end("its block cannot be cancelled: enter and leave the block in the same task")

    # This timer runs on the task's own loop, so the cancellation does not depend on another thread.
    timer = loop.call_later(lease._next_check(), check)
    lease.on_lost(wake)
    task.add_done_callback(task_ended)
    try:
        yield
    except asyncio.CancelledError:
        if has_cancelled and task.cancelling() == earlier_cancellations + 1:
            lease.check()
        raise
    finally:
        is_active = False
        timer.cancel()
        task.remove_done_callback(task_ended)
        if has_cancelled:
            task.uncancel()
