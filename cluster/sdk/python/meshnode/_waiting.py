"""A `wait_for` that never drops a cancel."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Awaitable
from typing import TypeVar

T = TypeVar("T")


async def wait_for(awaitable: Awaitable[T], timeout: float | None) -> T:
    """Before Python 3.12, `asyncio.wait_for` ignores a cancel that arrives as the awaitable ends.

    There it runs in a task of its own, so that the caller's cancel does not pass through it.
    """
    if sys.version_info >= (3, 12) or timeout is None:
        return await asyncio.wait_for(awaitable, timeout)

    async def limited() -> T:
        return await asyncio.wait_for(awaitable, timeout)

    task = asyncio.create_task(limited())
    task.add_done_callback(lambda _: task.cancelled() or task.exception())
    try:
        await asyncio.wait([task])
    finally:
        if task.cancel():
            await asyncio.wait([task])
    return task.result()
