"""The part of a real node's replay check that the fake one has."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from .._network._connection import Frame

_DECISIONS = ("race", "sequence", "zip")


class Step(Protocol):
    frame: Frame
    is_canceled: bool


def differs(recorded: Frame, asked: Frame) -> bool:
    """The second part of a digest counts only after a change of code, which a test does not have."""
    digests = [frame.get("digest", "").partition(".")[0] for frame in (recorded, asked)]
    names = ("type", "kind", "prompt", "agent")
    return digests[0] != digests[1] or any(recorded.get(name) != asked.get(name) for name in names)


def first_unasked(steps: Mapping[str, Step], asked: set[str], skipped: list[str]) -> str | None:
    """A recorded step that this execution has not asked for, although it must."""
    missing = None
    for key, step in steps.items():
        if step.frame.get("kind") in _DECISIONS:
            missing = None
        is_excused = key in asked or step.is_canceled or step.frame["type"] == "body" or key.startswith(tuple(skipped))
        if missing is None and not is_excused and not any(key.startswith(f"{outer}/") for outer in steps):
            missing = key
    return missing
