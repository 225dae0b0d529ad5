"""The part of `AgentMesh` for keys, artifacts and subjects."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import uuid
from collections.abc import AsyncGenerator, Mapping
from typing import Any

from pydantic import BaseModel

from .._errors import TooLarge
from .._network._http import segment
from .._notices import warn_once
from .._values import _json
from . import _subjects
from ._actor_reads import ActorReads
from ._artifacts import Artifacts
from ._entries import has_wildcard, to_bytes
from ._kv import KVStore
from ._listening import Listening, OnGap
from ._observe import Observe
from ._subjects import MeshMessage

_PAYLOAD_BYTES_MAX = 1 << 20


class SharedState(Listening, ActorReads):
    instance_id: str

    @functools.cached_property
    def kv(self) -> KVStore:
        return KVStore(self)

    @functools.cached_property
    def artifacts(self) -> Artifacts:
        return Artifacts(self)

    @functools.cached_property
    def observe(self) -> Observe:
        return Observe(self)

    @property
    def workspace(self) -> Artifacts:
        """OpenAgentMesh's name for `artifacts`."""
        return self.artifacts

    async def publish(self, subject: str, payload: Any, *, headers: Mapping[str, str] | None = None) -> None:
        """Sends a message to the current subscribers, at most once. Anything but bytes and strings is sent as JSON.

        await mesh.publish("orders.eu.created", order)
        """
        if not subject or has_wildcard(subject):
            raise ValueError(f"cannot publish to {subject!r}: a subject is not empty and has no wildcard")
        if subject.startswith("mesh.agent.") and not subject.endswith(".events"):
            warn_once("a message on mesh.agent.NAME reaches subscribers, and does not call the agent; use send()")
        is_raw = isinstance(payload, bytes | bytearray | memoryview)
        kind = (
            "application/octet-stream" if is_raw else "text/plain" if isinstance(payload, str) else "application/json"
        )
        is_value = is_raw or isinstance(payload, str | BaseModel)
        body = to_bytes(payload) if is_value else _json.encode_input(payload, f"the message on {subject}")
        if len(body) > _PAYLOAD_BYTES_MAX:
            raise TooLarge(f"the message has {len(body)} bytes; the limit is 1 MiB", hint="store it as an artifact")
        ours = {
            "X-Mesh-Request-Id": uuid.uuid4().hex,
            "X-Mesh-Instance-Id": self.instance_id,
            "X-Mesh-Content-Type": kind,
        }
        sent = {"Content-Type": "application/octet-stream", "Meshnode-Headers": json.dumps({**ours, **(headers or {})})}
        await self._settle()
        path = f"/v1/subjects/{segment(subject)}"
        await self._transport.change("publish", "POST", path, body, headers=sent, repeatable=False)

    async def subscribe(
        self,
        *,
        agent: str | None = None,
        channel: str | None = None,
        subject: str | None = None,
        timeout: float | None = None,
        queue_group: str | None = None,
        on_gap: OnGap | None = None,
    ) -> AsyncGenerator[Any]:
        """Yields the events of a publisher, of all publishers whose names start with `channel.`, or of a subject.

            async for price in mesh.subscribe(agent="finance.ticker"):
                print(price)

        An event is JSON data, or else a string or bytes. The loop ends with the publisher, and a message that reports
        an error raises it. `timeout` limits the wait for each event. Each event comes at most once. If some may be
        lost, since the loop was too slow or has had to reconnect, it calls `on_gap`, or else logs a warning.
        """
        if agent is not None and subject is not None:
            raise ValueError("'agent' and 'subject' are mutually exclusive")
        if agent is None and subject is None and channel is None:
            raise ValueError("subscribe needs 'agent', 'channel' or 'subject'")
        if channel is not None and (agent is not None or subject is not None):
            warn_once("the `channel` of subscribe() has no effect together with `agent` or `subject`")
        if subject is None:
            subject = f"mesh.agent.{channel}.>" if agent is None else _subjects.events_subject(agent)

        async def check() -> None:
            await self._ready()
            if agent is not None:
                await self._checked_contract(agent, "subscribe")

        # The subscription opens meanwhile, so it gets the first event of a publisher that `check` starts.
        values = _subjects.values_of(self.messages(subject, queue_group=queue_group, on_gap=on_gap), subject, timeout)
        async with contextlib.aclosing(values):
            first = asyncio.ensure_future(anext(values, values))
            try:
                await check()
                if (value := await first) is values:
                    return
            finally:
                first.cancel()
                await asyncio.gather(first, return_exceptions=True)
            yield value
            async for value in values:
                yield value

    def messages(
        self, subject: str, *, queue_group: str | None = None, on_gap: OnGap | None = None
    ) -> AsyncGenerator[MeshMessage[bytes]]:
        """Yields every message as it is, with its subject and headers. One member of a queue group gets each."""
        return _subjects.receive(self, subject, queue_group, on_gap)
