"""Finds the `with` blocks that cannot end while the caller waits."""

from __future__ import annotations

import asyncio
import threading
import weakref
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import NamedTuple

from ._acquisition import Acquisition


class Entry(NamedTuple):
    """An entry in a linked list of blocks. Contexts share its tail, so each further block has a constant cost."""

    block: weakref.ref[Acquisition]
    earlier: Entry | None
    spare: int
    """How many entries may follow before the list is built again without the blocks that have ended."""


# A thread alone does not identify the blocks, because a pool can leave a block open and give its thread other work.
_entered: ContextVar[Entry | None] = ContextVar("holdfast.blocks", default=None)


def current_task() -> asyncio.Task[object] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def enter_block(acquisition: Acquisition) -> None:
    acquisition.block_task = current_task()
    latest = _entered.get()
    if not latest or not latest.spare:
        blocks, latest = list(_open_blocks(latest)), None
        for block in blocks:
            latest = Entry(weakref.ref(block), latest, len(blocks))
    _entered.set(Entry(weakref.ref(acquisition), latest, latest.spare - 1 if latest else 0))


def enclosing_blocks(task: asyncio.Task[object] | None) -> Callable[[], Iterator[Acquisition]]:
    """Returns a function that lists the blocks around the caller. Any thread can call that function later.

    The caller waits in `task`, or blocks its thread if `task` is None. A block does not count if it has only started
    the caller's task, because it may end without waiting for that task.
    """
    latest, thread = _entered.get(), threading.get_ident()
    return lambda: (
        block
        for block in _open_blocks(latest)
        if block.thread == thread and (task is None or block.block_task in (None, task))
    )


def _open_blocks(entry: Entry | None) -> Iterator[Acquisition]:
    while entry:
        if (block := entry.block()) and not block.is_released and not block.ended.is_inherited:
            yield block
        entry = entry.earlier
