"""Finds the `with` blocks that cannot end while the caller waits."""

import asyncio
import threading
import weakref
from contextvars import ContextVar

from ._acquisition import Acquisition

# A thread alone does not show that, because a pool can leave a block open and give its thread other work.
_entered: ContextVar[tuple[weakref.ref[Acquisition], ...]] = ContextVar("holdfast.blocks", default=())


def current_task() -> asyncio.Task[object] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def enter_block(acquisition: Acquisition) -> None:
    acquisition.block_task = current_task()
    _entered.set(tuple(map(weakref.ref, [*_open_blocks(), acquisition])))


def enclosing_blocks(task: asyncio.Task[object] | None) -> list[Acquisition]:
    """Returns the blocks around a caller that waits in `task`, or that blocks its thread if `task` is None.

    A block does not count if it has only started the caller's task, because it may end without waiting for that task.
    """
    return [
        block
        for block in _open_blocks()
        if block.thread == threading.get_ident() and (task is None or block.block_task in (None, task))
    ]


def _open_blocks() -> list[Acquisition]:
    blocks = (reference() for reference in _entered.get())
    return [block for block in blocks if block and not block.is_released and not block.ended.is_inherited]
