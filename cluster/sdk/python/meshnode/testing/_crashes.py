"""Executes a run once for each of its step boundaries, with a crash there, and in several orders."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any

from .._client._runs import Question
from .._errors import MeshError, from_wire
from .._mesh._mesh import AgentMesh, Mesh
from .._values import _json
from .._values._targets import Target
from .._waiting import wait_for
from ._model import MCPTools, Replies
from ._node import FakeNode
from ._pacing import Pacing
from ._pipelines import Texts
from ._runs import Boundary

_ORDERS = 6
_FIX = "put clocks, random values and I/O into steps, and use ctx.sleep where a pause decides what happens"


@dataclass(frozen=True)
class Trial:
    """One run with at most one crash."""

    crash: Boundary | None
    """None for the first trial, which has no crash."""
    output: Any
    error: MeshError | None
    repeated_steps: list[str]
    """The keys of the steps whose function was executed more than once."""
    effects: list[Any]
    repeated_effects: list[Any]
    """The effects that happened more often than without a crash."""
    difference: str | None = None
    """How a replay differed from the execution before it."""


async def crash_at_every_step(
    mesh: AgentMesh,
    agent: Target,
    input: Any = None,
    *,
    effects: list[Any] | None = None,
    answer: Callable[[Question], Any] | None = None,
    signals: Sequence[tuple[str, Any]] = (),
    replies: Replies = (),
    mcp: MCPTools | None = None,
    documents: Texts | None = None,
    timeout: float = 30,
    **options: Any,
) -> list[Trial]:
    """Runs the agent without a crash, and then again for each boundary of that run and its children.

    Further trials let concurrent steps and children end in other orders, and crash before `finish` to compare each
    run's end with that of its replay. With `Mesh`, a trial whose replay differs has the error `diverged`. With
    `AgentMesh` these trials are not returned, and the first trial has their `difference`.

    `effects` is a list to which the code under test appends what it does; each trial starts with it empty. `answer`
    plays the person who is asked, and `signals`, each a name and an input, are sent at the start. `replies`, `mcp`
    and `documents` are as for `FakeNode`. `options` are those of `AgentMesh.start`, and `timeout` holds for each trial.
    """
    observed = [] if effects is None else effects
    trials: list[Trial] = []
    is_strict = isinstance(mesh, Mesh)

    async def finish() -> Any:
        run = await mesh.start(agent, input, **options)
        for name, value in signals:
            node.runs[run.id].latest().signal(name, _json.decode(_json.encode_input(value, f"the signal '{name}'")))
        while questions := (await run.wait()).questions:
            if answer is None:
                raise AssertionError(f"the run asks {questions[0].prompt!r}; pass `answer` to crash_at_every_step")
            await run.resume(answer(questions[0]), question=questions[0])
        return await run.result()

    async def trial(crash: Boundary | None, pacing: Pacing | None = None) -> Trial:
        node.reset(crash_at=crash)
        node.pacing = pacing
        observed.clear()
        output, error = None, None
        try:
            output = await wait_for(finish(), timeout)
        except MeshError as failure:
            error = failure
        except asyncio.TimeoutError:
            raise AssertionError(f"the run did not end within {timeout:g} s; the crash was {crash}") from None
        repeated = _repeated(observed, trials[0].effects) if trials else []
        steps = [key for (_, key), count in Counter(node.executed).items() if count > 1]
        found = (f"{run.label}: {each}" for run in node.runs.values() for each in run.reports.differences)
        if (difference := next(found, None)) and is_strict and (error is None or error.code != "diverged"):
            output, error = None, from_wire({"code": "diverged", "message": f"{difference}; {_FIX}"})
        return Trial(crash, output, error, steps, list(observed), repeated, difference)

    # Parking replays a run that has waited for a while, which a slow trial would report as an effect of its crash.
    async with FakeNode(mesh, replies=replies, mcp=mcp, documents=documents, park_after=math.inf) as node:
        trials.append(await trial(None))
        boundaries = list(node.boundaries)
        for boundary in boundaries:
            trials.append(await trial(boundary))
        for pacing in map(Pacing, range(_ORDERS if boundaries else 0)):
            varied = trial(Boundary(boundaries[0].run, "finish", "before"), pacing)
            if is_strict:
                trials.append(await varied)
            else:  # A test of an `AgentMesh` may count the trials, or have no answer for another order.
                with contextlib.suppress(Exception):
                    if (difference := (await varied).difference) and trials[0].difference is None:
                        logging.getLogger("meshnode").warning("%s; %s", difference, _FIX)
                        trials[0] = replace(trials[0], difference=difference)
            if not pacing.has_chosen:
                break
    observed[:] = trials[-1].effects
    return trials


def _repeated(effects: list[Any], expected: list[Any]) -> list[Any]:
    """An effect may hold something of its own run, such as an idempotency key. It then stands for a missing one."""
    surplus, missing = list(effects), 0
    for effect in expected:
        if effect in surplus:
            surplus.remove(effect)
        else:
            missing += 1
    known, repeated = list(expected), []
    for effect in surplus:
        if missing and effect not in known:
            missing -= 1
            known.append(effect)
        else:
            repeated.append(effect)
    return repeated
