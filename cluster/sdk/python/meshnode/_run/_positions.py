"""What earlier executions of a run have seen, as one sequence."""

from __future__ import annotations

import enum
import re
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from .._network._connection import Frame

OUTCOME = "outcome"
REQUEST = "request"
"""The function has asked for a step, and no outcome tells when: after an `asyncio.sleep`, or in a step's new task."""
READ = "read"
"""The function has read chunks of a child."""
FORMAT = "format"
"""An event without a position, which names a Python that has executed the run, or a feature that its worker needs."""
CLEANUP = "cleanup"
"""An event without a position, which marks an inner step that was taken while a cancel or a timeout was handled."""
CLIENT = "mesh:client#0/"
"""The start of the keys of a client's calls, which have no position."""
# A key that was too long no longer names the steps around it.
SHORTENED = re.compile(r"~[0-9a-f]{24}/")
DECISION = re.compile(r"(^|/)(race|sequence|zip)#\d+$")


class Need(enum.Enum):
    """Whether a replay holds back later positions until the function has reached this one."""

    OPTIONAL = enum.auto()
    LIKELY = enum.auto()
    """It does, and goes on in silence after the deadline."""
    REQUIRED = enum.auto()


@dataclass(order=True)
class Position:
    """The outcome of a step, or an event between two outcomes: a timeout, a cancel, or chunks of a child."""

    number: int
    kind: str = field(compare=False)
    key: str = field(compare=False)
    data: Any = field(default=None, compare=False)
    needs: list[str] = field(default_factory=list, compare=False)
    """The keys of the steps that an event concerns."""
    need: Need = field(default=Need.OPTIONAL, compare=False)
    was_seen: bool = field(default=False, compare=False)
    """An earlier execution has got past it."""
    after: str = field(default="", compare=False)
    """For an event, the key of the outcome before it. A replay may pass over that outcome."""
    is_copied: bool = field(default=False, compare=False)
    """A retry has copied it from the earlier run."""

    def followed_by(self, kind: str, key: str, needs: list[str], data: object) -> Frame:
        """The event that comes next, for a note."""
        after = self.key if self.kind == OUTCOME else self.after
        return {"after": after, "kind": kind, "key": key, "needs": needs, "data": data}


def unpositioned(kind: str, fields: Frame) -> Frame:
    """An event that follows no outcome, so that it has no place in the order."""
    return {"after": "%", "kind": kind, "key": "", "needs": [], **fields}


def outer_keys(key: str) -> Iterator[str]:
    """The keys that steps around this one would have."""
    return (key[: slash.start()] for slash in re.finditer("/", key))


def recorded_positions(order: Frame, events: list[Frame]) -> list[Position]:
    """From the `order` of a `run` frame, and the events of the notes behind it."""
    if not order["ended"] and not events:
        return []
    ended, optional = set(order["ended"]), set(order["optional"])
    following = defaultdict(list)
    anchors = ["", *order["ended"]]
    places = {key: index for index, key in enumerate(anchors)}
    for event in events:
        after, end = event["after"], places.get(event["key"])
        # A resumed step may read a child after later outcomes. The chunks must still come before the child's end.
        if event["kind"] == READ and end and places.get(after, 0) >= end:
            after = anchors[end - 1]
        following[after].append(event)

    def is_closed(key: str) -> bool:
        return any(outer in ended and not DECISION.search(outer) for outer in outer_keys(key))

    def need_of(key: str, index: int) -> Need:
        if key in optional or SHORTENED.search(key):
            return Need.OPTIONAL
        # A step's function may differ each time, and a branch that lost may be canceled earlier.
        is_inside = any("#" in o.rpartition("/")[2] and (o in ended or not DECISION.search(o)) for o in outer_keys(key))
        return Need.LIKELY if is_inside or index < order["copied"] or not order["exact"] else Need.REQUIRED

    positions: list[Position] = []
    for index, key in enumerate(anchors, start=-1):
        is_copied = max(index, 0) < order["copied"]
        if key:
            need, was_seen = need_of(key, index), index < order["seen"] or key in following
            positions.append(Position(len(positions), OUTCOME, key, need=need, was_seen=was_seen, is_copied=is_copied))
        for event in following.get(key, ()):
            if not is_closed(event["key"]):
                needs = [each for each in event["needs"] if not is_closed(each)]
                need = Need.OPTIONAL if SHORTENED.search(event["key"]) else Need.LIKELY
                positions.append(
                    Position(
                        len(positions), event["kind"], event["key"], event["data"], needs, need, True, key, is_copied
                    )
                )
    return positions
