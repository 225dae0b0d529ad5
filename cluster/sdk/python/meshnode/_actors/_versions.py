"""The version of an actor's code, and those that came after it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from .._errors import MeshError

# No answer makes 0.7.0 postpone a message. After `stopped`, it would run an ephemeral message again.
DEAD_LETTER_WARNING = (
    "A node of 0.7.0 counts this as a failed attempt, so a message can become a dead letter; "
    "use 'meshnode deadletters replay' after the upgrade"
)


class Versions(NamedTuple):
    own: str | None
    newer: Sequence[str]
    foreign: Sequence[str]
    """The newer versions whose data this code cannot use."""

    def postponement(self, what: str, version: str, noun: str) -> MeshError:
        """The error of a turn that must wait, since a foreign version has stored `what`."""
        own = "without a version" if self.own is None else f"version {self.own}"
        problem = f"was stored by the newer version {version}, whose migration this code ({own}) does not know"
        other = f"deploy this code as a new version with a migrate that converts the {noun} back"
        return MeshError("newer_state", f"{what} {problem}", hint=f"deploy version {version} again, or {other}")
