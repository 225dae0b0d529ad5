"""Subjects and keys that feed a handler, or decide whether its agent is active."""

from __future__ import annotations

import contextlib
import dataclasses
import logging
import typing
from collections.abc import AsyncIterator, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from . import _exceptions, _json
from ._entries import KVEntry
from ._errors import InvalidInput, from_wire
from ._subjects import MeshMessage

if TYPE_CHECKING:
    from ._handler import Handler
    from ._mesh import AgentMesh

log = logging.getLogger("meshnode")


@dataclass(frozen=True)
class SubjectSource:
    subject: str
    queue_group: str | None = None

    async def serve(self, mesh: AgentMesh, handler: Handler) -> None:
        async with contextlib.aclosing(mesh.messages(self.subject, queue_group=self.queue_group)) as messages:
            async for message in messages:
                if message.payload or "X-Mesh-Stream-End" not in message.headers:
                    await _deliver(mesh, handler, message, KVEntry(message.subject, message.payload or b"", 0))


@dataclass(frozen=True)
class KVSource:
    pattern: str
    on_init: Literal["replay", "skip"] = "replay"

    async def serve(self, mesh: AgentMesh, handler: Handler) -> None:
        async with contextlib.aclosing(mesh.kv.changes(self.pattern, replay=self.on_init == "replay")) as entries:
            async for entry in entries:
                if entry.operation == "PUT" or envelope_of(handler.input_type) is KVEntry:
                    await _deliver(mesh, handler, MeshMessage(entry.key, {}, entry.value), entry)


@dataclass(frozen=True)
class KVCondition:
    key: str
    predicate: Callable[[bytes | None], bool]
    initial: bool = False
    drain_timeout: float = 30.0

    async def changes(self, mesh: AgentMesh) -> AsyncIterator[bool]:
        was_found = False
        async with contextlib.aclosing(mesh.kv._follow(self.key, replay=True)) as entries:
            async for entry in entries:
                if entry is None and was_found:
                    continue
                was_found = True
                value = entry.value if entry and entry.operation == "PUT" else None
                if (verdict := _evaluate(self.predicate, value, self.key)) is not None:
                    yield verdict


@dataclass(frozen=True)
class SubjectCondition:
    subject: str
    predicate: Callable[[bytes], bool]
    initial: bool = False
    drain_timeout: float = 30.0

    async def changes(self, mesh: AgentMesh) -> AsyncIterator[bool]:
        async with contextlib.aclosing(mesh.messages(self.subject)) as messages:
            async for message in messages:
                if (verdict := _evaluate(self.predicate, message.payload, self.subject)) is not None:
                    yield verdict


def envelope_of(annotation: Any) -> Any:
    """`KVEntry` or `MeshMessage` if a handler asks for one of them, and otherwise None."""
    origin = typing.get_origin(annotation) or annotation
    return origin if origin in (KVEntry, MeshMessage) else None


def _evaluate(predicate: Callable[[Any], bool], value: bytes | None, name: str) -> bool | None:
    try:
        return bool(predicate(value))
    except Exception:
        log.warning("the condition on %s failed, so its agent stays as it is", name, exc_info=True)
        return None


async def _deliver(mesh: AgentMesh, handler: Handler, message: MeshMessage[bytes], entry: KVEntry[bytes]) -> None:
    """The handler's annotation chooses between the two forms of one event. A failure does not end the source."""
    try:
        envelope = envelope_of(handler.input_type)
        annotation = next(iter(typing.get_args(handler.input_type)), bytes) if envelope else handler.input_type
        value = _parse(entry, annotation, f"the input of '{handler.name}' from {entry.key}")
        if envelope is KVEntry:
            value = dataclasses.replace(entry, value=value)
        elif envelope is MeshMessage:
            value = dataclasses.replace(message, payload=value)
        if handler.needs_run:
            await mesh.start(handler.name, value)
        else:
            await handler(value)
    except Exception as error:
        log.warning("%s failed on %s", handler.name, entry.key, exc_info=error)
        mesh._report_error(handler, from_wire(_exceptions.describe(error), handler.name))


def _parse(entry: KVEntry[bytes], annotation: Any, what: str) -> Any:
    if annotation is bytes or annotation is Any:
        return entry.value
    if entry.operation == "DELETE":
        return None
    if annotation is str:
        return entry.value.decode()
    return _json.parse(entry.value, _json.adapter_for(annotation), what, InvalidInput)
