"""The part of a real node's replay check that the fake one has."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from .._network._connection import Frame
from .._run._positions import SHORTENED, outer_keys

_DECISIONS = ("race", "sequence", "zip")


class Step(Protocol):
    frame: Frame
    is_canceled: bool
    received: Frame | None


class FakeOrder:
    """The positions of a run's outcomes."""

    def __init__(self) -> None:
        self.notes: list[list[Frame]] = []
        self._ended: dict[str, None] = {}
        self._seen = 0

    def note(self, key: str, has_ended: bool) -> None:
        if key != "body" and has_ended:
            self._ended[key] = None
        elif key != "body":
            self._seen = len(self._ended)

    def keep(self, keys: list[str], of: FakeOrder) -> None:
        """Takes over the positions of these outcomes from an earlier run."""
        kept = set(keys)
        self._ended = {key: None for key in of._ended if key in kept}

    def recorded(self, steps: Mapping[str, Step], executes_steps: bool) -> Frame:
        """The `order` of a `run` frame."""

        def is_optional(key: str) -> bool:
            outer = [
                each for each in outer_keys(key) if each in steps and steps[each].frame.get("kind") not in _DECISIONS
            ]
            is_closed = any(each in self._ended or not executes_steps for each in outer)
            return is_closed or key.startswith("undo:") or (steps[key].is_canceled and steps[key].received is None)

        return {
            **{"ended": list(self._ended), "optional": list(filter(is_optional, self._ended))},
            "open": [key for key in steps if key not in self._ended and key != "body"],
            **{"seen": self._seen, "copied": 0, "notes": len(self.notes), "exact": True},
        }


def version_of(contract: Frame) -> str | None:
    return contract.get("version", contract.get("source"))


def differs(recorded: Frame, asked: Frame) -> bool:
    """Without `verify` it ignores a digest's second part, which a real node compares only after a change of code."""
    digests = [frame.get("digest", "").partition(".")[0] for frame in (recorded, asked)]
    compared = ("digest", "item") if asked.get("verify") and "*" not in digests else ()
    if any(recorded[name] != asked[name] for name in compared if name in recorded and name in asked):
        return True
    names = ("type", "kind", "prompt", "agent", "pipeline", "query", "top_k", "filter", "path", "method", "args")
    return (digests[0] != digests[1] and "*" not in digests) or any(
        recorded.get(name) != asked.get(name) for name in names
    )


def first_unasked(steps: Mapping[str, Step], asked: set[str], skipped: list[str]) -> str | None:
    """A recorded step that this execution has not asked for, although it must."""
    missing = None
    for key, step in steps.items():
        if step.frame.get("kind") in _DECISIONS:
            missing = None
        is_excused = key in asked or step.is_canceled or step.frame["type"] == "body" or key.startswith(tuple(skipped))
        if missing is not None or is_excused or SHORTENED.search(key):
            continue
        if not any(key.startswith(f"{outer}/") for outer in steps):
            missing = key
    return missing
