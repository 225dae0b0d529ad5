"""Messages on subjects, and the headers that mark the end of a publisher's events."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncGenerator
from dataclasses import dataclass, field
from typing import Any, Generic, TypeVar

from pydantic import BaseModel

from .._errors import ConnectionDenied, MeshError, MeshTimeout, from_wire
from .._network._http import segment
from .._notices import warn_once
from .._values import _json
from .._waiting import wait_for
from ._entries import content_of
from ._listening import Listening, OnGap, report_gap

T = TypeVar("T")
END = {"X-Mesh-Stream-End": "true"}
FAILED = {"X-Mesh-Status": "error"}
LOGS_WANTED = "mesh.observe.wanted"
"""Workers publish no log events while no key begins like this, since older subscribers of `mesh.>` expect none."""
log = logging.getLogger("meshnode")


@dataclass
class MeshMessage(Generic[T]):
    """A message on a subject. As a handler's annotation, `MeshMessage[Order]` gets it with a parsed payload."""

    subject: str
    headers: dict[str, str] = field(default_factory=dict)
    payload: T | None = None


class DeathNotice(BaseModel):
    """The message on `mesh.death.NAME`: an agent's last worker has gone."""

    agent: str
    reason: str
    """`disconnect` or `graceful_shutdown`."""
    detected_at: str
    instance_id: str


def events_subject(agent: str) -> str:
    return f"mesh.agent.{agent}.events"


async def receive(
    mesh: Listening, subject: str, group: str | None, on_gap: OnGap | None = None
) -> AsyncGenerator[MeshMessage[bytes]]:
    if not subject:
        raise ValueError("the subject is empty")
    if subject.startswith(("mesh.stream.", "mesh.health.")):
        warn_once("the mesh publishes nothing on mesh.stream.* and mesh.health.*; use stream() and workers()")

    async def ask_for_logs() -> None:
        with contextlib.suppress(ConnectionDenied):  # A key that may only read gets the events that others asked for.
            await mesh._transport.request("PUT", f"/v1/kv/{LOGS_WANTED}", b"{}")

    first = ask_for_logs if subject.startswith("mesh.logs.") else None
    was_ready = False
    async with contextlib.aclosing(mesh._listen(f"/v1/subjects/{segment(subject)}", first, group=group)) as events:
        async for event in events:
            if event.name == "message":
                yield MeshMessage(event.data["subject"], event.data["headers"], content_of(event.data))
            elif event.name == "ready" and not was_ready:
                was_ready = True
            elif event.name == "gap" and event.data.get("reason") == "slow":
                pass  # `dropped` has reported it.
            elif event.name in ("ready", "dropped", "gap") and on_gap is not None:
                await report_gap(on_gap)
            elif event.name == "dropped":
                log.warning("a subscriber of %s is too slow, and lost %d messages", subject, event.data)
            elif event.name in ("ready", "gap"):
                log.warning("a subscriber of %s was cut off, and may have lost messages; see `on_gap`", subject)


async def values_of(
    messages: AsyncGenerator[MeshMessage[bytes]], subject: str, timeout: float | None
) -> AsyncGenerator[Any]:
    """Decodes messages until one ends the stream or is an error."""
    async with contextlib.aclosing(messages):
        while True:
            try:
                message = await wait_for(anext(messages), timeout)
            except asyncio.TimeoutError:
                raise MeshTimeout(subject, timeout) from None
            value = _decoded(message.payload or b"")
            if FAILED.items() <= message.headers.items():
                if not isinstance(value, dict):
                    raise MeshError(message=str(value))
                raise from_wire(value, value.get("agent", ""), value.get("request_id", ""))
            if message.payload:
                yield value
            if END.items() <= message.headers.items():
                return


def _decoded(payload: bytes) -> Any:
    with contextlib.suppress(ValueError):
        return _json.decode(payload)
    with contextlib.suppress(ValueError):
        return payload.decode()
    return payload
