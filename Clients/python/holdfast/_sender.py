"""Sends the operations of all leases of a client in few calls. Only the background thread uses this."""

from __future__ import annotations

import asyncio
import os
import secrets
import socket
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from ._background import now, spawn
from ._claims import ClaimQueue
from ._errors import HoldfastError, RequestError, TryAgainError, UnavailableError
from ._holding import Event

if TYPE_CHECKING:
    from ._connection import JSON, Connection, Controllers

ITEMS_PER_CALL = 400
# Holders that are due within the same interval, in seconds, share a timer and so a call.
TICK = 0.05


@dataclass(eq=False, slots=True)
class Operation:
    method: str
    timeout: float
    item: Callable[[Connection], JSON]
    complete: Callable[[JSON | HoldfastError], None]
    """Called once. After a plain `UnavailableError`, the outcome is unknown."""
    may_wait: bool
    """Whether the operation only renews a lease or a candidacy, so that no program waits for it."""
    connection: Connection | None = None
    sent: float = 0


class Sender:
    def __init__(self, controllers: Controllers) -> None:
        self.controllers = controllers
        self._unsent: dict[Operation, None] = {}
        self._task: asyncio.Task[None] | None = None
        # Each contender is represented by the function that handles its events.
        self.claims = ClaimQueue[Callable[[Event], None]]()
        # How late the timers have been recently, in seconds. Busy threads of the program cause this.
        self.lag = self._lag_time = 0.0
        self._ticks: dict[int, set[Callable[[], None]]] = {}
        self._ids: list[str] = []
        account = controllers.configuration.account.removeprefix("user-")
        self.default_holder = f"{account}/{socket.gethostname()}-{os.getpid()}"

    def new_id(self) -> str:
        """Returns 32 random hexadecimal digits. Gets many at once, because system calls are slow in a busy program."""
        self._ids = self._ids or secrets.token_bytes(4096).hex(" ", 16).split()
        return self._ids.pop()

    def shared_timer(self, delay: float) -> set[Callable[[], None]]:
        """Returns the set of functions that are called after `delay`, or up to one tick later."""
        loop = asyncio.get_running_loop()
        tick = int((loop.time() + delay) / TICK) + 1
        if tick not in self._ticks:
            self._ticks[tick] = set()
            loop.call_at(tick * TICK, self._run_tick, tick)
        return self._ticks[tick]

    def _run_tick(self, tick: int) -> None:
        time = asyncio.get_running_loop().time()
        # Older delays count half as much every two seconds.
        self.lag, self._lag_time = max(time - tick * TICK, self.lag * 0.5 ** ((time - self._lag_time) / 2)), time
        for function in self._ticks.pop(tick).copy():
            function()

    def send(self, operation: Operation) -> None:
        self._unsent[operation] = None
        if not self._task or self._task.done():
            self._task = spawn(self._send_all())

    def withdraw(self, operation: Operation) -> None:
        """Refuses an operation if it is still waiting for a connection."""
        if operation in self._unsent:
            del self._unsent[operation]
            self._refuse(operation, TryAgainError("no controller has answered"))

    def _refuse(self, operation: Operation, error: HoldfastError) -> None:
        asyncio.get_running_loop().call_soon(operation.complete, error)

    async def _send_all(self) -> None:
        try:
            connection = await self.controllers.connection()
        except HoldfastError as error:
            for operation in self._unsent:
                self._refuse(operation, TryAgainError(str(error)) if isinstance(error, UnavailableError) else error)
            return self._unsent.clear()
        unsent, self._unsent = self._unsent, {}
        groups: dict[tuple[str, float], list[tuple[Operation, JSON]]] = {}
        for operation in sorted(unsent, key=lambda each: each.method != "Extend"):
            operation.connection, operation.sent = connection, now()
            groups.setdefault((operation.method, operation.timeout), []).append((operation, operation.item(connection)))
        for group in groups.values():
            for start in range(0, len(group), ITEMS_PER_CALL):
                spawn(self._call(connection, group[start : start + ITEMS_PER_CALL]))

    async def _call(self, connection: Connection, batch: list[tuple[Operation, JSON]]) -> None:
        first, items = batch[0][0], [item for _, item in batch]
        try:
            may_wait = all(operation.may_wait for operation, _ in batch)
            response = await connection.call(first.method, {"leases": items}, first.timeout, may_wait=may_wait)
            results = list(map(connection.item_result, items, response["results"]))
            if any(each.get("outcome") in ("applied", "held") for each in response["results"]):
                connection.last_success = now()
        except HoldfastError as error:
            if isinstance(error, RequestError) and len(batch) > 1:
                # One forbidden item can make the controller reject the whole call.
                for half in batch[::2], batch[1::2]:
                    spawn(self._call(connection, half))
                return
            results = [error] * len(batch)
        for (operation, _), result in zip(batch, results, strict=True):
            operation.complete(result)
