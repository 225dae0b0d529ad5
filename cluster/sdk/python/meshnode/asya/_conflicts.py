"""Calls a handler again if its write to `/state` has met another's, as Asya delivers such a message again."""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

from .._errors import HandlerError
from .._state._files import current_view
from .._state._shared import CONFLICT_SECONDS, WriteConflict, pause
from ._failures import handler_error

T = TypeVar("T")


async def until_stored(call: Callable[[], Awaitable[T]]) -> T:
    """Inside a step. `call` raises a `HandlerError` that is caused by the handler's exception."""
    view, deadline = current_view.get(), None
    assert view is not None
    for conflicts in itertools.count():
        try:
            result = await call()
            try:
                view.files.flush(view.steps[-1])
            except OSError as error:
                raise handler_error(error) from error
            return result
        except HandlerError as error:
            deadline = deadline or time.monotonic() + CONFLICT_SECONDS
            if not isinstance(error.__cause__, WriteConflict) or time.monotonic() > deadline:
                raise
        finally:
            view.files.discard(view.steps[-1])
        await asyncio.sleep(pause(conflicts))
    raise AssertionError("the loop has no end")
