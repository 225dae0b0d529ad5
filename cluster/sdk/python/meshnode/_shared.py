"""The part of `AgentMesh` for keys, artifacts and subjects."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import json
import uuid
from collections.abc import AsyncGenerator, Callable, Mapping
from typing import Any, Literal

from pydantic import BaseModel

from . import _json, _subjects
from ._artifacts import Artifacts
from ._client import Client
from ._entries import has_wildcard, to_bytes
from ._errors import TooLarge
from ._http import ServerEvent, segment
from ._kv import KVStore
from ._sources import KVCondition, KVSource, SubjectCondition, SubjectSource
from ._subjects import MeshMessage

_PAYLOAD_BYTES_MAX = 1 << 20
_SETTLE_SECONDS = 5


class SharedState(Client):
    instance_id: str

    @functools.cached_property
    def kv(self) -> KVStore:
        return KVStore(self)

    @functools.cached_property
    def artifacts(self) -> Artifacts:
        return Artifacts(self)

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
        await self._transport.request("POST", f"/v1/subjects/{segment(subject)}", body, headers=sent, repeatable=False)

    async def subscribe(
        self,
        *,
        agent: str | None = None,
        channel: str | None = None,
        subject: str | None = None,
        timeout: float | None = None,
        queue_group: str | None = None,
    ) -> AsyncGenerator[Any]:
        """Yields the events of a publisher, of all publishers whose names start with `channel.`, or of a subject.

            async for price in mesh.subscribe(agent="finance.ticker"):
                print(price)

        An event is JSON data, or else a string or bytes. The loop ends with the publisher, and a message that reports
        an error raises it. `timeout` limits the wait for each event.
        """
        if agent is not None and subject is not None:
            raise ValueError("'agent' and 'subject' are mutually exclusive")
        if agent is None and subject is None and channel is None:
            raise ValueError("subscribe needs 'agent', 'channel' or 'subject'")
        if subject is None:
            subject = f"mesh.agent.{channel}.>" if agent is None else _subjects.events_subject(agent)

        async def check() -> None:
            await self._ready()
            if agent is not None:
                await self._checked_contract(agent, "subscribe")

        # The subscription opens meanwhile, so it gets the first event of a publisher that `check` starts.
        values = _subjects.values_of(self.messages(subject, queue_group=queue_group), subject, timeout)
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

    def messages(self, subject: str, *, queue_group: str | None = None) -> AsyncGenerator[MeshMessage[bytes]]:
        """Yields every message as it is, with its subject and headers. One member of a queue group gets each."""
        return _subjects.receive(self, subject, queue_group)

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
        if queue_group is not None:
            raise NotImplementedError("a kv_source has no queue groups; let the workers compete with kv.try_cas()")
        if on_init not in ("replay", "skip"):
            raise ValueError(f"on_init is 'replay' or 'skip', not {on_init!r}")
        return KVSource(pattern, on_init)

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

    @functools.cached_property
    def _opening(self) -> set[asyncio.Future[None]]:
        """The subscriptions and watches that the node has not confirmed yet."""
        return set()

    async def _listen(self, path: str, **query: Any) -> AsyncGenerator[ServerEvent]:
        opened = asyncio.get_running_loop().create_future()
        self._opening.add(opened)
        try:
            async with contextlib.aclosing(self._transport.events(path, query=query)) as events:
                async for event in events:
                    if event.name == "ready" and not opened.done():
                        self._opening.discard(opened)
                        opened.set_result(None)
                    yield event
        finally:
            self._opening.discard(opened)
            opened.cancel()

    async def _settle(self) -> None:
        """Waits until this process's listeners are in place, so that they see what it writes next."""
        await self._ready()
        await self._wait_for_listeners()

    async def _wait_for_listeners(self) -> None:
        # Twice, because a condition that has opened starts its agent's sources.
        for _ in range(2):
            # A listener that was just started registers a few tasks deep.
            for _ in range(4):
                await asyncio.sleep(0)
            loop = asyncio.get_running_loop()
            if not (opening := [each for each in self._opening.copy() if each.get_loop() is loop]):
                return
            _, late = await asyncio.wait(opening, timeout=_SETTLE_SECONDS)
            self._opening.difference_update(late)
