"""The call for one input of `ctx.traverse`."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

from .._errors import MeshError
from .._values import _exceptions
from ._options import Retry, pause_after

# Another try would fail in the same way, defy a cancel, or repeat an effect.
_FINAL = ("invalid_input", "invalid_output", "too_large", "budget_exceeded", "child_canceled", "outcome_unknown")


@dataclass(frozen=True)
class Traversal:
    call: Callable[[Any, list[str]], tuple[str, Awaitable[Any]]]
    """Takes the input and the keys of its earlier tries, and returns the call with its key."""
    sleep: Callable[[float], Awaitable[Any]]
    retry: Retry
    is_fresh: bool
    returns_errors: bool
    keeps_messages: bool
    """A program for `AgentMesh` may have passed the child's message to a recorded step."""

    async def item(self, index: int, input: Any) -> Any:
        pauses, left = self.retry.pauses(), self.retry.attempts
        tries: list[str] = []
        while True:
            left -= 1
            try:
                key, output = self.call(input, [] if self.is_fresh else tries)
                tries = [*tries, key]
                return await output
            except MeshError as error:
                is_retried = error.code == "retry_after" or _exceptions.stands_for(error, self.retry.on)
                if not left or not is_retried or error.code in _FINAL:
                    return self._fail(error, index, input)
                pause = pause_after(error, next(pauses))
            await self.sleep(pause)

    def _fail(self, error: MeshError, index: int, input: Any) -> MeshError:
        # The text of any other object may hold a secret, or differ in a replay.
        shown = f": {input!r:.80}" if type(input) in (str, int) else ""
        error.details = {**error.details, "item": index}
        error._ending = f" (item {index}{shown})"
        if not self.keeps_messages:
            error.message, error._ending = error.message + error._ending, ""
        if self.returns_errors:
            return error
        raise error
