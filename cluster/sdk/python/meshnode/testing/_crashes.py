"""Executes a run once for each of its step boundaries, with a crash there."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from .._client._runs import Question
from .._errors import MeshError
from .._mesh._mesh import AgentMesh
from .._values import _json
from .._values._targets import Target
from ._model import Replies
from ._node import FakeNode
from ._runs import Boundary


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


async def crash_at_every_step(
    mesh: AgentMesh,
    agent: Target,
    input: Any = None,
    *,
    effects: list[Any] | None = None,
    answer: Callable[[Question], Any] | None = None,
    signals: Sequence[tuple[str, Any]] = (),
    replies: Replies = (),
    timeout: float = 30,
    **options: Any,
) -> list[Trial]:
    """Runs the agent without a crash, and then again for each boundary of that run and its children.

    `effects` is a list to which the code under test appends what it does; each trial starts with it empty. `answer`
    plays the person who is asked, and `signals`, each a name and an input, are sent at the start. `replies` are
    the model's, as for `FakeNode`. `options` are those of `AgentMesh.start`, and `timeout` holds for each trial.
    """
    observed = [] if effects is None else effects
    trials: list[Trial] = []

    async def finish() -> Any:
        run = await mesh.start(agent, input, **options)
        for name, value in signals:
            node.runs[run.id].latest().signal(name, _json.decode(_json.encode_input(value, f"the signal '{name}'")))
        while questions := (await run.wait()).questions:
            if answer is None:
                raise AssertionError(f"the run asks {questions[0].prompt!r}; pass `answer` to crash_at_every_step")
            await run.resume(answer(questions[0]), question=questions[0])
        return await run.result()

    async def trial(crash: Boundary | None) -> None:
        node.reset(crash_at=crash)
        observed.clear()
        output, error = None, None
        try:
            output = await asyncio.wait_for(finish(), timeout)
        except MeshError as failure:
            error = failure
        except asyncio.TimeoutError:
            raise AssertionError(f"the run did not end within {timeout:g} s; the crash was {crash}") from None
        repeated = _repeated(observed, trials[0].effects) if trials else []
        steps = [key for (_, key), count in Counter(node.executed).items() if count > 1]
        trials.append(Trial(crash, output, error, steps, list(observed), repeated))

    async with FakeNode(mesh, replies=replies) as node:
        await trial(None)
        for boundary in list(node.boundaries):
            await trial(boundary)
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
