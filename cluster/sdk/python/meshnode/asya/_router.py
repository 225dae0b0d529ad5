"""Moves messages along their routes.

One run drives a message and all its fan-outs. It calls each actor as a child run, whose input is the payload, whose
context has the rest of the message, and whose output is the messages that the handler emitted.
"""

from __future__ import annotations

import asyncio
import copy
import functools
from collections.abc import Awaitable, Callable
from typing import Any

from pydantic import BaseModel, Field

from .._errors import InvalidOutput, MeshError
from .._run._context import Context
from ._envelope import Envelope, set_at_pointer
from ._failures import failed, handler_error
from ._pause import pause

CONTEXT_KEY = "asya"
FRAMES_KEY = "x-asya-frames"
#: Stands in a route for the rest of the flow that made the call. No agent can have this name.
BACK_TO_FLOW = "(flow)"
_FAN_IN = "x-asya-fan-in"
# Below the node's limit of open steps for a run.
_OPEN_STEPS = 200


class CallOptions(BaseModel):
    """What a flow adds to the call of an actor."""

    #: `(args, kwargs)`, for a handler that takes something other than the payload.
    arguments: tuple[list[Any], dict[str, Any]] | None = None
    timeout: float | None = None


class _Slice(BaseModel):
    actor: str
    origin_id: str
    slice_index: int = Field(ge=0)
    slice_count: int = Field(ge=1)
    aggregation_key: str


class Router:
    def __init__(self, ctx: Context) -> None:
        self.ctx = ctx
        self.open_steps = asyncio.Semaphore(_OPEN_STEPS)

    async def send(self, envelope: Envelope, options: CallOptions) -> list[Envelope]:
        """Delivers a message, and follows what comes of it to the end."""
        return await self.finish(await self._deliver(envelope, options))

    async def finish(self, envelopes: list[Envelope]) -> list[Envelope]:
        """Follows messages until each has ended or is back at its flow."""
        resting = await self._follow(envelopes)
        if not any(envelope.failed for envelope in resting):
            for envelope in resting:
                if part := _slice(envelope):
                    problem = f"the fan-in at '{part.actor}' did not get all of its {part.slice_count} slices"
                    return [failed(envelope, InvalidOutput(problem, hint=f"check the header {_FAN_IN}"))]
        return resting

    async def each(
        self, function: Callable[[Envelope], Awaitable[list[Envelope]]], envelopes: list[Envelope]
    ) -> list[Envelope]:
        """Applies a function to all messages concurrently, and keeps their order."""
        results = await self.ctx.sequence(functools.partial(function, envelope) for envelope in envelopes)
        return [envelope for result in results for envelope in result]

    async def _follow(self, envelopes: list[Envelope]) -> list[Envelope]:
        resting: list[Envelope] = []
        while True:
            resting += [envelope for envelope in envelopes if _is_resting(envelope)]
            merged, resting = _fan_in(resting)
            moving = [envelope for envelope in envelopes if not _is_resting(envelope)] + merged
            if not moving:
                return resting
            if len(moving) == 1 and not merged:
                envelopes = await self._deliver(moving[0], CallOptions())
            else:
                envelopes = await self.each(lambda envelope: self._follow([envelope]), moving)

    async def _deliver(self, envelope: Envelope, options: CallOptions) -> list[Envelope]:
        try:
            envelope = _overridden(envelope)
            if envelope.route.curr == "x-resume":
                return [envelope.sent_to(envelope.route.next)]
            async with self.open_steps:
                if envelope.route.curr == "x-pause":
                    return [await pause(self.ctx, envelope)]
                hop = {"envelope": envelope.model_dump(exclude={"payload"}), "options": options.model_dump()}
                output = await self.ctx.call(envelope.route.curr, envelope.payload, context={CONTEXT_KEY: hop})
        except Exception as error:
            return [failed(envelope, error if isinstance(error, MeshError) else handler_error(error))]
        if isinstance(output, dict) and FRAMES_KEY in output:
            return or_aborted(envelope, [Envelope.model_validate(frame) for frame in output[FRAMES_KEY]])
        # Any other agent of the mesh answers with the next payload.
        return [envelope.sent_to(envelope.route.next).replace(payload=output)]


def or_aborted(envelope: Envelope, frames: list[Envelope]) -> list[Envelope]:
    return frames or [envelope.ended(phase="succeeded", reason="Aborted")]


def _overridden(envelope: Envelope) -> Envelope:
    actor = envelope.route.curr
    target = (envelope.json_header("x-asya-route-override") or {}).get(actor)
    if not target:
        return envelope
    resolved = {**(envelope.json_header("x-asya-route-resolved") or {}), actor: {"target": target}}
    route = envelope.route.model_copy(update={"curr": target})
    return envelope.replace(route=route, headers={**envelope.headers, "x-asya-route-resolved": resolved})


def _is_resting(envelope: Envelope) -> bool:
    return envelope.route.curr in ("", "x-sink", "x-sump", BACK_TO_FLOW) or _slice(envelope) is not None


def _slice(envelope: Envelope) -> _Slice | None:
    """The fan-in header of a message that has arrived at its aggregator."""
    if _FAN_IN not in envelope.headers or not envelope.route.curr:
        return None
    try:
        part = _Slice.model_validate(envelope.json_header(_FAN_IN))
    except ValueError as error:
        raise InvalidOutput(f"the header {_FAN_IN} is invalid: {error}") from None
    return part if part.actor == envelope.route.curr else None


def _fan_in(resting: list[Envelope]) -> tuple[list[Envelope], list[Envelope]]:
    """One message for each fan-in that has all its slices, and the messages that remain."""
    groups: dict[tuple[str, int, str], dict[int, Envelope]] = {}
    for envelope in resting:
        if part := _slice(envelope):
            groups.setdefault((part.origin_id, part.slice_count, part.aggregation_key), {})[part.slice_index] = envelope
    merged, used = [], set()
    for (origin, count, pointer), slices in groups.items():
        if len(slices) == count and max(slices) == count - 1:
            parent = slices[0].without_header(_FAN_IN)
            payload = copy.deepcopy(parent.payload)
            set_at_pointer(payload, pointer, [slices[index].payload for index in range(1, count)])
            headers = {**parent.headers, "x-asya-origin-id": origin}
            merged.append(parent.sent_to(parent.route.next).replace(payload=payload, headers=headers))
            used |= set(map(id, slices.values()))
    return merged, [envelope for envelope in resting if id(envelope) not in used]
