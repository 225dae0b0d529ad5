"""Subjects and keys that feed a handler, or decide whether its agent is active."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
import typing
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from dataclasses import dataclass
from typing import Any, Literal

from .._client._entries import KVEntry
from .._client._shared import SharedState
from .._client._subjects import MeshMessage
from .._errors import InvalidInput, MeshError, from_wire
from .._values import _exceptions, _json
from .._worker._handler import Handler, envelope_of

log = logging.getLogger("meshnode")
GATE_CLOSED = "the agent's condition has become false"
"""The message of the cancellation that lets a handler finish its event."""


@dataclass(frozen=True)
class SubjectSource:
    """What `mesh.subject_source` returns."""

    subject: str
    queue_group: str | None = None

    async def serve(self, mesh: Host, handler: Handler) -> None:
        async with contextlib.aclosing(mesh.messages(self.subject, queue_group=self.queue_group)) as messages:
            async for message in messages:
                if message.payload or "X-Mesh-Stream-End" not in message.headers:
                    entry = KVEntry(message.subject, message.payload or b"", 0)
                    await _deliver(mesh, handler, message, entry, messages)


@dataclass(frozen=True)
class KVSource:
    """What `mesh.kv_source` returns."""

    pattern: str
    queue_group: str | None = None
    on_init: Literal["replay", "skip"] = "replay"

    def __post_init__(self) -> None:
        if self.queue_group is not None:
            raise NotImplementedError("a kv_source has no queue groups; let the workers compete with kv.try_cas()")
        if self.on_init not in ("replay", "skip"):
            raise ValueError(f"on_init is 'replay' or 'skip', not {self.on_init!r}")

    async def serve(self, mesh: Host, handler: Handler) -> None:
        async with contextlib.aclosing(mesh.kv.changes(self.pattern, replay=self.on_init == "replay")) as entries:
            async for entry in entries:
                if entry.operation == "PUT" or envelope_of(handler.input_type) is KVEntry:
                    await _deliver(mesh, handler, MeshMessage(entry.key, {}, entry.value), entry, entries)


@dataclass(frozen=True)
class KVCondition:
    """What `mesh.kv_condition` returns."""

    key: str
    predicate: Callable[[bytes | None], bool]
    initial: bool = False
    drain_timeout: float = 30.0

    async def changes(self, mesh: Host) -> AsyncIterator[bool]:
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
    """What `mesh.subject_condition` returns."""

    subject: str
    predicate: Callable[[bytes], bool]
    initial: bool = False
    drain_timeout: float = 30.0

    async def changes(self, mesh: Host) -> AsyncIterator[bool]:
        async with contextlib.aclosing(mesh.messages(self.subject)) as messages:
            async for message in messages:
                if (verdict := _evaluate(self.predicate, message.payload, self.subject)) is not None:
                    yield verdict


class Host(SharedState):
    """The part of `AgentMesh` that sources and conditions use."""

    def subject_source(self, subject: str, *, queue_group: str | None = None) -> SubjectSource:
        """Calls a handler for each message.

        @mesh.agent(sources=[mesh.subject_source("orders.*.created", queue_group="billing")])
        async def bill(order: Order) -> None: ...
        """
        return SubjectSource(subject, queue_group)

    def kv_source(
        self, pattern: str, *, queue_group: str | None = None, on_init: Literal["replay", "skip"] = "replay"
    ) -> KVSource:
        """Calls a handler for each new value, in every worker, and with `replay` first for the current ones."""
        return KVSource(pattern, queue_group, on_init)

    def kv_condition(
        self, key: str, predicate: Callable[[bytes | None], bool], *, initial: bool = False, drain_timeout: float = 30.0
    ) -> KVCondition:
        """Keeps an agent active while the predicate holds for a key's value, which is None if the key is missing.

        @mesh.agent(active_when=mesh.kv_condition("incident", lambda value: value == b"open"))
        """
        return KVCondition(key, predicate, initial, drain_timeout)

    def subject_condition(
        self, subject: str, predicate: Callable[[bytes], bool], *, initial: bool = False, drain_timeout: float = 30.0
    ) -> SubjectCondition:
        """Keeps an agent active while the predicate holds for the latest message."""
        return SubjectCondition(subject, predicate, initial, drain_timeout)

    def _report_error(self, handler: Handler, error: MeshError) -> None:
        raise NotImplementedError


def _evaluate(predicate: Callable[[Any], bool], value: bytes | None, name: str) -> bool | None:
    try:
        return bool(predicate(value))
    except Exception:
        log.warning("the condition on %s failed, so its agent stays as it is", name, exc_info=True)
        return None


async def _deliver(
    mesh: Host, handler: Handler, message: MeshMessage[bytes], entry: KVEntry[bytes], events: AsyncGenerator[Any]
) -> None:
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
            await _draining(handler(value), getattr(handler.active_when, "drain_timeout", 0), events)
    except Exception as error:
        log.warning("%s failed on %s", handler.name, entry.key, exc_info=error)
        mesh._report_error(handler, from_wire(_exceptions.describe(error), handler.name))


async def _draining(call: Awaitable[Any], seconds: float, events: AsyncGenerator[Any]) -> None:
    """Awaits a call. If the agent's condition stops the source meanwhile, the call has `seconds` to end."""
    if not seconds:
        await call
        return
    task = asyncio.ensure_future(call)
    try:
        await asyncio.wait([task])
    except asyncio.CancelledError as cancellation:
        try:
            await events.aclose()  # The other members of a queue group get its messages from now on.
            await asyncio.wait([task], timeout=seconds if cancellation.args == (GATE_CLOSED,) else 0)
        finally:
            task.cancel()
            [outcome] = await asyncio.gather(task, return_exceptions=True)
            if isinstance(outcome, Exception):
                log.warning("a handler failed while its source was stopping", exc_info=outcome)
        raise
    task.result()


def _parse(entry: KVEntry[bytes], annotation: Any, what: str) -> Any:
    if annotation is bytes or annotation is Any:
        return entry.value
    if entry.operation == "DELETE":
        return None
    if annotation is str:
        return entry.value.decode()
    return _json.parse(entry.value, _json.adapter_for(annotation), what, InvalidInput)
