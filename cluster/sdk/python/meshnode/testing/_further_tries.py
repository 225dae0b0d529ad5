"""How the fake node continues a failed child in the further try of its call."""

from __future__ import annotations

import dataclasses

from .._run._positions import outer_keys
from ._runs import FakeRun, Step

_UNKNOWN = ("step_timeout", "outcome_unknown", "invalid_output", "too_large")
_BOOKKEEPING = ("sleep", "body")


def continue_child(run: FakeRun, earlier: FakeRun) -> None:
    """Gives a new run the steps that the earlier one keeps. Unlike a real node, it matches them only by their keys."""
    run.identity, run.patches = earlier.identity, dict(earlier.patches)
    run.request |= {name: earlier.request.get(name) for name in ("input", "context")}
    undone = earlier.undoing.done if earlier.undoing else set()
    if undone:
        # What was undone must take effect again, and the other system would ignore a key that it knows.
        run.identity = run.id
    steps = {key: step for key, step in earlier.steps.items() if key != "body" and not key.startswith("undo:")}
    repeated = _repeated(steps) | undone
    for key, step in steps.items():
        first = step.frame.get("of", key.partition("~")[0] if step.frame["type"] == "sleep" else key)
        if repeated.isdisjoint([key, first]) and undone.isdisjoint(outer_keys(key)):
            run.steps[key] = dataclasses.replace(step, child=None, chunks=[])
        elif step.frame.get("once") and key not in undone and _is_unknown(step):
            run.steps[key] = Step(step.frame, step.started)
        elif step.child is not None:
            run.failed_children[key] = step.child
    run.order.keep([key for key, step in run.steps.items() if not step.is_open], of=earlier.order)
    run.effects = [key for key in earlier.effects if key in run.steps and run.steps[key].frame["type"] == "step"]


def _repeated(steps: dict[str, Step]) -> set[str]:
    """The first tries of the steps that have not completed. A failure stands if a later step of its branch has."""
    repeated: set[str] = set()
    passed: set[str] = set()
    for key, step in reversed(steps.items()):
        branch = key.rpartition("/")[0]
        if step.status == "completed":
            if step.frame["type"] not in _BOOKKEEPING:
                passed.add(branch)
        elif step.is_open or branch not in passed:
            repeated.add(step.frame.get("of", key))
    # A step that keeps its result takes no inner steps.
    kept = {key for key, step in steps.items() if step.status == "completed"}
    return {key for key in repeated if kept.isdisjoint(outer_keys(key))}


def _is_unknown(step: Step) -> bool:
    error = (step.result or {}).get("error") or {}
    is_lost = (error.get("details") or {}).get("outcome") == "unknown"
    return step.result is None or is_lost or error.get("code") in _UNKNOWN
