"""The client's side of the rule that a request outside a step is recorded. The worker supplies the recorder."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextvars import ContextVar
from typing import Any, NamedTuple, Protocol, TypeVar

T = TypeVar("T")


class ClientCall(NamedTuple):
    name: str
    target: str
    """What it acts on, such as a route or a key."""
    content: bytes
    send: Callable[[], Awaitable[Any]]
    is_effect: bool


class Recorder(Protocol):
    @property
    def is_recording(self) -> bool: ...
    async def record(self, call: ClientCall) -> Any: ...

    def on_failure(self, name: str, target: str, content: bytes) -> Callable[[], None]:
        """Returns a function that makes a graph node's next try send the latest such call with a new key."""


current_recorder: ContextVar[Recorder | None] = ContextVar("meshnode_recorder", default=None)


def is_recording() -> bool:
    """Whether a replay would execute the current code again."""
    return (recorder := current_recorder.get()) is not None and recorder.is_recording


async def recorded(
    name: str, target: str, content: bytes | None, send: Callable[[], Awaitable[T]], *, is_effect: bool = True
) -> T:
    """Calls `send`, as a step if a replay would call it again. Its result is stored, so it is JSON data or bytes."""
    if (recorder := current_recorder.get()) is None or not recorder.is_recording:
        return await send()
    result: T = await recorder.record(ClientCall(name, target, content or b"", send, is_effect))
    return result
