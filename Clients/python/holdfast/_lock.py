import asyncio
import contextlib
import os
import sys
import threading
import weakref
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from dataclasses import dataclass, field
from math import inf
from types import TracebackType

from ._acquisition import Acquisition, nesting_error
from ._background import now
from ._errors import LeaseHeldError
from ._lease import Lease
from ._nesting import enclosing_blocks, enter_block
from ._runner import Claim, checked_timeout
from ._state import ClientState
from ._threads import Flag, T, call_on, can_wait, green_library, require_waiting


@dataclass(eq=False)
class User:
    """A caller that holds a lock object or waits for it."""

    acquisition: Acquisition
    caller: weakref.ref[object]
    turn: Flag = field(default_factory=Flag)
    cleanup: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)


class BaseLock:
    """Callers that share the object take turns, so that a late release cannot end the tenure of the next caller."""

    def __init__(self, state: Callable[[], ClientState], claim: Claim) -> None:
        self._state, self._claim = state, claim
        # Both are stored by process id.
        self._queues: dict[int, list[User]] = {}
        self._holders: dict[int, User] = {}
        # The callers whose last attempt has failed.
        self._refused: weakref.WeakSet[object] = weakref.WeakSet()

    @property
    def lease(self) -> Lease:
        """The lease, between `acquire` and `release`. Raises `RuntimeError` at other times."""
        user = self._holders.get(os.getpid()) or next(iter(self._holders.copy().values()), None)
        if not user or not user.acquisition.lease:
            raise RuntimeError("the lock is not acquired")
        return user.acquisition.lease

    def locked(self) -> bool:
        """Whether this process has acquired this object and not released it. The lease can be lost nevertheless."""
        return os.getpid() in self._holders

    def _timeout(self, blocking: bool, timeout: float | None) -> float:
        if not blocking:
            return 0
        return self._claim.timeout if timeout is None or timeout == -1 else checked_timeout(timeout)

    def _begin_attempt(self) -> object:
        """Returns the caller. Unless it holds the lock, it counts as refused until its attempt has succeeded."""
        caller, holder = _caller(), self._holders.get(os.getpid())
        if not (holder and holder.caller() is caller):
            self._refused.add(caller)
        return caller

    def _new_user(self, caller: object, timeout: float, task: asyncio.Task[object] | None = None) -> User:
        require_waiting()
        enclosing = enclosing_blocks(task) if timeout == inf else tuple
        if (holder := self._holders.get(os.getpid())) and holder.acquisition in enclosing():
            raise nesting_error(self._claim)
        acquisition = Acquisition(self._claim, self._state().sender, timeout, client=self._state)
        acquisition.task, acquisition.enclosing_blocks = task, enclosing
        return User(acquisition, weakref.ref(caller))

    def _enqueue(self, user: User) -> None:
        self._queues.setdefault(os.getpid(), []).append(user)
        self._wake_first()
        if not user.turn.is_set():
            # Closing the client also ends this wait.
            user.acquisition.acquired.subscribe(user.turn.set)
            self._state().add(user.acquisition, starts=False)

    def _wake_first(self) -> None:
        for user in self._queues[os.getpid()][:1]:
            user.turn.set()

    def _start(self, user: User) -> None:
        if not user.turn.is_set():
            raise LeaseHeldError(f"another caller in this process uses this lock for {self._claim.slots[0]}")
        self._state().add(user.acquisition, starts=True)

    def _accept(self, user: User, caller: object, is_block: bool) -> Lease:
        lease = user.acquisition.acquired.get()
        lease.check()
        user.acquisition.is_in_block = is_block
        if is_block:
            enter_block(user.acquisition)
        self._holders[os.getpid()] = user
        self._refused.discard(caller)
        return lease

    def _holder(self) -> User | None:
        """Returns None in a forked child if its parent holds the lock."""
        if not self._holders:
            raise RuntimeError("the lock is not acquired")
        return self._holders.get(os.getpid())

    def _require_right_to_release(self, caller: object) -> None:
        if not (user := self._holder()):
            return
        if user.acquisition.is_in_block:
            raise RuntimeError("a `with` block holds this lock, and releases it when the block exits")
        if caller in self._refused:
            raise RuntimeError("your last `acquire` has failed, so another caller holds this lock: do not release it")

    def _leave(self, user: User, error: type[BaseException] | None, keeps_lease: bool = False) -> bool:
        """Starts the release, and returns whether the caller can wait for it."""
        if user.turn.is_inherited or sys.is_finalizing():
            return False
        # The garbage collector closes generators on any thread, and other code may still have the `Lease`.
        is_dropped = error is GeneratorExit
        try:
            if (lease := user.acquisition.lease) and lease.is_safe:
                lease._end("its generator was closed" if is_dropped else "it was released", is_release=not is_dropped)
        finally:  # A signal handler can raise an error at any time.
            self._state().release(user.acquisition, keeps_lease)
            if self._holders.get(os.getpid()) is user:
                del self._holders[os.getpid()]
            with contextlib.suppress(KeyError, ValueError):
                self._queues[os.getpid()].remove(user)
                self._wake_first()
        return not is_dropped and can_wait()

    def _keep_until_expiry(self) -> int:
        """Stops extending the lease without a revoke, and returns its token."""
        token = self.lease.token
        self._leave(self._holders.pop(os.getpid()), None, keeps_lease=True)
        return token

    def _report_loss(self, user: User) -> None:
        if (lease := user.acquisition.lease) and not lease._is_released:
            lease.check()


class Lock(BaseLock):
    """A reusable lock for one lease. It is not re-entrant. Thread-safe."""

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> bool:
        """Waits for the lease. Returns False if another holder still has it after `timeout`, by default the lock's.

        Raises `UnavailableError` if the cluster could not serve in that time.
        """
        try:
            self._acquire(self._begin_attempt(), self._timeout(blocking, timeout))
        except LeaseHeldError:
            return False
        return True

    def release(self) -> None:
        """Releases the lease. Then raises `LeaseLostError` if it was lost before.

        Any thread can call this, unless its own last `acquire` has failed.
        """
        self._require_right_to_release(_caller())
        self.__exit__(None)

    def __enter__(self) -> Lease:
        return self._acquire(self._begin_attempt(), self._claim.timeout, is_block=True)

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        if user := self._holder():
            self._release(user, error)
            if not error:
                self._report_loss(user)

    def _acquire(self, caller: object, timeout: float, is_block: bool = False) -> Lease:
        user = self._new_user(caller, timeout)
        try:
            self._enqueue(user)
            user.turn.wait(user.acquisition.deadline - now())
            self._start(user)
            user.acquisition.acquired.wait()
            return self._accept(user, caller, is_block)
        except BaseException as error:
            self._release(user, type(error))
            raise

    def _release(self, user: User, error: type[BaseException] | None) -> None:
        if self._leave(user, error):
            user.acquisition.ended.wait(user.acquisition.release_timeout)
            user.acquisition.warn_unless_released()


class AsyncLock(BaseLock):
    """Like `Lock`, for asyncio. A loss cancels an `async with` block, but not the code after `acquire`."""

    # These two methods note their caller at once, because `asyncio.wait_for` can run the rest in another task.

    def acquire(self, blocking: bool = True, timeout: float | None = None) -> Coroutine[object, object, bool]:
        """Like `Lock.acquire`."""
        caller = self._begin_attempt()

        async def attempt() -> bool:
            try:
                await self._acquire(caller, self._timeout(blocking, timeout))
            except LeaseHeldError:
                return False
            return True

        return attempt()

    def release(self) -> Coroutine[object, object, None]:
        """Like `Lock.release`."""
        caller = _caller()

        async def attempt() -> None:
            self._require_right_to_release(caller)
            await self.__aexit__(None, None, None)

        return attempt()

    async def __aenter__(self) -> Lease:
        lease = await self._acquire(self._begin_attempt(), self._claim.timeout, is_block=True)
        self._holders[os.getpid()].cleanup.enter_context(_cancel_when_lost(lease))
        return lease

    async def __aexit__(
        self, error: type[BaseException] | None, value: BaseException | None, traceback: TracebackType | None
    ) -> None:
        if user := self._holder():
            try:
                user.cleanup.__exit__(error, value, traceback)
            finally:
                await self._release(user, error)
            if not error:
                self._report_loss(user)

    async def _run_in_block(self, work: Awaitable[T]) -> T:
        """Runs `work` in a task of its own, which counts as being inside the current block."""
        future = asyncio.ensure_future(work)
        if isinstance(future, asyncio.Task) and (user := self._holder()):
            user.acquisition.block_task = future
        return await future

    async def _acquire(self, caller: object, timeout: float, is_block: bool = False) -> Lease:
        user = self._new_user(caller, timeout, asyncio.current_task())
        try:
            self._enqueue(user)
            await user.turn.wait_async(user.acquisition.deadline - now())
            self._start(user)
            await user.acquisition.acquired.wait_async()
            return self._accept(user, caller, is_block)
        except BaseException as error:
            await self._release(user, type(error))
            raise

    async def _release(self, user: User, error: type[BaseException] | None) -> None:
        if self._leave(user, error):
            await user.acquisition.ended.wait_async(user.acquisition.release_timeout)
            user.acquisition.warn_unless_released()


def _caller() -> object:
    """Returns the task, the greenlet or the thread that makes a call."""
    with contextlib.suppress(RuntimeError):
        if task := asyncio.current_task():
            return task
    return sys.modules["greenlet"].getcurrent() if green_library() else threading.current_thread()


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

    def task_ended(_: object) -> None:
        lease._end("its block cannot be cancelled: enter and leave the block in the same task")

    # This timer runs on the task's own loop, so the cancellation does not depend on another thread.
    timer = loop.call_later(lease._next_check(), check)
    lease.lost.subscribe(lambda: call_on(loop, check) if is_active else None)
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
