"""How the fake node keeps the answers of a step's earlier tries (docs/reference/retries.md, "A step's next try")."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal

from .._network._connection import Frame
from .._run._positions import outer_keys
from ._runs import Step

Verdict = Literal["kept", "again", "outcome_unknown"]
_DECISIONS = ("race", "sequence", "zip")
_UNKNOWN_CODES = ("step_timeout", "outcome_unknown", "invalid_output", "too_large")


class EarlierTries:
    """Those that one execution of a run meets. A step that is recognized takes the slot of the earlier one."""

    def __init__(self, steps: Mapping[str, Step]) -> None:
        self._steps = steps
        self._taken: dict[str, set[str]] = {}
        """The slots that each step's function has asked for in its current try."""

    def begin(self, key: str) -> None:
        self._taken[key] = set()

    def note(self, step: Step) -> None:
        """The function has asked for this step, which has its slot."""
        if (outer := self._outer(step.frame["key"])) is not None:
            self._taken.setdefault(outer, set()).add(step.slot)

    def place(self, step: Step) -> tuple[Verdict, Step] | None:
        """Gives a new step its slot and the keys of its requests. Returns the earlier step that decides it, if any."""
        frame = step.frame
        step.slot = frame["key"]
        if (first := self._steps.get(frame.get("of", ""))) is not None:
            step.follow([each for each in self._steps.values() if each.slot == first.slot and each is not step][-1])
            return None
        if (outer := self._outer(frame["key"])) is None or not _may_take_effect(frame) or step.is_read:
            return None
        earlier = self._earlier(step, self._slot(outer))
        left = [each for each in earlier if each.slot not in self._taken.get(outer, ())]
        is_once = frame["type"] == "actor" or bool(frame.get("once"))
        if (found := _find(frame, left, earlier)) is None:
            effects = (each for each in left if _outcome(each) != "failed")
            return ("outcome_unknown", effect) if frame.get("once") and (effect := next(effects, None)) else None
        step.follow(found)
        if _outcome(found) == "completed" and (is_once or _has_effect(found)):
            return "kept", found
        return "outcome_unknown" if is_once and _outcome(found) == "unknown" else "again", found

    def _earlier(self, step: Step, scope: str) -> list[Step]:
        """The latest step in each slot, among those of its name inside the steps with the slot `scope`."""
        latest = {}
        for key, each in self._steps.items():
            is_similar = each is not step and not each.is_read and _name(each.frame) == _name(step.frame)
            if is_similar and (outer := self._outer(key)) is not None and self._slot(outer) == scope:
                latest[each.slot] = each
        return list(latest.values())

    def _outer(self, key: str) -> str | None:
        """The nearest step around the key that has a function, or the nearest key that `again` has named."""
        for each in list(outer_keys(key))[::-1]:
            frame = self._steps[each].frame if each in self._steps else {}
            if each in self._taken or (frame.get("type") == "step" and frame.get("kind") not in _DECISIONS):
                return each
        return None

    def _slot(self, key: str) -> str:
        return self._steps[key].slot if key in self._steps else key


def _find(frame: Frame, left: list[Step], earlier: list[Step]) -> Step | None:
    if equal := [each for each in left if _input(each.frame) == _input(frame)]:
        return (
            equal[0] if frame.get("hidden") else next((each for each in equal if _outcome(each) != "failed"), equal[0])
        )
    if "item" not in frame or any(_input(each.frame) == _input(frame) for each in earlier):
        return None
    # What a closure captures may change from try to try.
    return next((each for each in left if each.frame.get("digest") == frame.get("digest")), None)


def _may_take_effect(frame: Frame) -> bool:
    is_model = (frame.get("purpose") or {}).get("kind") == "model"
    return frame["type"] in ("actor", "call") or (frame.get("kind") in ("step", "tool") and not is_model)


def _name(frame: Frame) -> list[object]:
    return [frame.get(name) for name in ("type", "kind", "name", "agent")]


def _input(frame: Frame) -> list[object]:
    names = ("digest", "item", "purpose", "path", "args", "wait", "delay_ms", "input", "session", "context")
    return [] if frame.get("hidden") else [frame.get(name) for name in names]


def _outcome(step: Step) -> str:
    if step.result is None:
        return "unknown"
    if not (error := step.result.get("error")):
        return "completed"
    is_unknown = error.get("code") in _UNKNOWN_CODES or (error.get("details") or {}).get("outcome") == "unknown"
    return "unknown" if is_unknown else "failed"


def _has_effect(call: Step) -> bool:
    """Whether it is the call of a child that has caused an effect. One that was kept has no child of its own."""
    if call.child is None:
        return bool(call.frame["type"] == "call")
    steps = (step for run in call.child.family() for step in run.steps.values() if _outcome(step) != "failed")
    return any(step.is_marked or step.frame["type"] == "actor" or step.frame.get("once") for step in steps)
