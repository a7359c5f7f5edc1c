import asyncio
import logging
import threading
from collections.abc import Callable, Iterable

from ._background import log, now, spawn
from ._errors import ClosedError, HoldfastError, LeaseHeldError, UnavailableError
from ._lease import Lease
from ._runner import Claim, Runner
from ._sender import Sender
from ._threads import Flag, Outcome


def nesting_error(claim: Claim) -> RuntimeError:
    return RuntimeError(
        f"this call would wait forever, because a `with` block around it holds the lease {claim.slots[0]}: "
        "use the `Lease` of that block"
    )


class Acquisition:
    """One use of a lock: gets one of its slots, and releases it. Only the background thread changes this object."""

    def __init__(self, claim: Claim, sender: Sender, timeout: float, client: object) -> None:
        self.claim, self.deadline = claim, now() + timeout
        self.acquired, self.ended = Outcome[Lease](), Flag()
        self.lease: Lease | None = None
        # The thread and the task that use the lease. Inside their block, they cannot wait for the release.
        self.thread = threading.get_ident()
        self.task: asyncio.Task[object] | None = None
        self.is_in_block = self.is_released = False
        # The task that runs the code inside the block.
        self.block_task: asyncio.Task[object] | None = None
        # Lists the blocks around the caller, if it waits without a limit. They never give up their leases.
        self.enclosing_blocks: Callable[[], Iterable[Acquisition]] = tuple
        self._enclosed_slots: set[str] = set()
        # A client without references would be closed.
        self._client, self._sender = client, sender
        self._runners: list[Runner] = []
        self._winner: Runner | None = None
        self._is_trying_in_turn = len(claim.slots) > 1

    @property
    def release_timeout(self) -> float:
        """How long the program waits for the release. The client then keeps trying in the background."""
        return min(max(self._winner.holding.safe_until - now(), 1), 5) if self._winner else 1

    @property
    def instance(self) -> str:
        """The instance that others see while the lease is held."""
        return str(self._winner.identity["instance"]) if self._winner else ""

    def start(self) -> None:
        # First try one slot at a time. Otherwise, this call would briefly hold several, and others would find none.
        self._run(self.claim.slots[0], 0 if self._is_trying_in_turn else max(self.deadline - now(), 0))

    def close(self, reason: str) -> None:
        """Ends the wait, or tells the program to stop. A holder keeps the lease until it releases it."""
        if self.lease:
            self.lease._end(reason)
        else:
            self.acquired.resolve(ClosedError(reason))
            self.release()

    def release(self, keeps_lease: bool = False) -> None:
        if self.lease and not self.lease._is_released:
            spawn(self._release_after_callbacks(self.lease))
        else:
            self._release(keeps_lease)

    async def _release_after_callbacks(self, lease: Lease) -> None:
        """The callbacks of a lost lease may still be stopping its work."""
        limit = now() + lease._grace
        for finished in lease._callbacks_finished:
            await finished.wait_async(limit - now())
        self._release(keeps_lease=False)

    def _release(self, keeps_lease: bool) -> None:
        self.acquired.resolve(ClosedError("the lock was released"))
        for runner in self._runners:
            runner.release(keeps_lease and runner is self._winner)
        self._check_end()

    def warn_unless_released(self) -> None:
        """Call this on any thread, when the program no longer waits for the release."""
        for runner in [each for each in self._runners if not each.holding.is_free]:
            action = "revoke" if runner.lease else "withdraw the claim of"
            log(logging.WARNING, "could not %s the lease %s; it may stay held until it expires", action, runner.name)

    def _run(self, name: str, waiting: float) -> None:
        runner = Runner(self._sender, name, self.claim, waiting, self._answered, self._check_end, self._found_holder)
        self._runners.append(runner)
        runner.handle("timer")

    def _found_holder(self, slot: str, instance: str | None) -> None:
        """Only the cluster knows whether two clients mean the same lease, so its answers reveal a nested block."""
        if any(block.instance == instance for block in self.enclosing_blocks()):
            self._enclosed_slots.add(slot)
            if len(self._enclosed_slots) == len(self.claim.slots):
                self.acquired.resolve(nesting_error(self.claim))

    def _answered(self, runner: Runner, result: Lease | HoldfastError) -> None:
        if self.acquired.is_set():
            return
        if self._is_trying_in_turn and isinstance(result, (LeaseHeldError, UnavailableError)):
            if isinstance(result, LeaseHeldError) and len(self._runners) < len(self.claim.slots):
                return self._run(self.claim.slots[len(self._runners)], 0)
            if (waiting := self.deadline - now()) > 0:
                self._is_trying_in_turn = False
                for name in self.claim.slots:
                    self._run(name, waiting)
                return
        if isinstance(result, Lease):
            self.lease, self._winner = result, runner
        # The list of blocks can be long, and only a wait needs it.
        self.enclosing_blocks = tuple
        self.acquired.resolve(result)
        for other in self._runners:
            if other is not runner:
                other.release()

    def _check_end(self) -> None:
        if self.acquired.is_set() and all(each.holding.phase == "ended" for each in self._runners):
            self.ended.set()
