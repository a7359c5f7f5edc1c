"""Limits how many contenders of one client have a claim in progress. This module has no side effects.

Otherwise, a burst of claims would fill the sockets and the event loop in front of the client's extensions.
"""

from collections import OrderedDict
from typing import Generic, TypeVar

from ._holding import Demand

Contender = TypeVar("Contender")

# The number of claims in progress. They fit into one call.
TURNS = 256


class ClaimQueue(Generic[Contender]):
    def __init__(self) -> None:
        # The contenders that have a turn. The value is true until they have used it.
        self._turns: dict[Contender, bool] = {}
        # A grant expires unless it is confirmed soon, and a candidate loses its place unless it repeats its claim.
        self._waiting: dict[Demand, OrderedDict[Contender, None]] = {
            "awaited-lease": OrderedDict(),
            "candidate": OrderedDict(),
            "newcomer": OrderedDict(),
        }

    def may_claim(self, contender: Contender) -> bool:
        return self._turns.get(contender) or len(self._turns) < TURNS

    def update(self, contender: Contender, demand: Demand) -> list[Contender]:
        """Records what a contender needs now. Returns those whose turn begins, which then need a timer event."""
        if demand == "in-progress":
            self._turns[contender] = False
        else:
            self._turns.pop(contender, None)
        begun = []
        for rank, waiting in self._waiting.items():
            if rank == demand:
                waiting[contender] = None
            else:
                waiting.pop(contender, None)
            while waiting and len(self._turns) < TURNS:
                begun.append(waiting.popitem(last=False)[0])
                self._turns[begun[-1]] = True
        return begun
