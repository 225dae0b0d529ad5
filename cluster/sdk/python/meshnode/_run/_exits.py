"""Makes `sys.exit` an error outside the handler's own task, where asyncio would end the loop for it."""

from __future__ import annotations

import asyncio

from .._errors import from_wire
from .._values import _exceptions


class ExitGuard:
    def __init__(self, handler_task: asyncio.Task[None] | None) -> None:
        self._handler_task = handler_task

    def __enter__(self) -> None:
        pass

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if isinstance(error, SystemExit) and asyncio.current_task() is not self._handler_task:
            raise from_wire(_exceptions.describe(error)) from None
