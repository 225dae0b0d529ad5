"""Lets a retry recognize earlier steps that have the id of an earlier run in their names or inputs."""

from __future__ import annotations

import functools
import threading
from collections.abc import Callable
from typing import Any

from ._execution import Execution

Rewrite = Callable[[str], str]
_SHORT_ID_LENGTH = 8


class RunIdentity:
    def __init__(self, execution: Execution) -> None:
        self._execution, self._thread = execution, threading.get_ident()
        self.id: str = execution.frame.get("run") or ""
        self._earlier: list[str] = execution.frame.get("earlier") or []
        self._is_read = False

    def note_read(self) -> None:
        """The handler may derive inputs from an id that differs in this retry. Any thread may call it."""
        if self._is_read or not self._earlier or self._execution.is_stopped:
            return
        if threading.get_ident() != self._thread:
            self._execution.loop.call_soon_threadsafe(self.note_read)
            return
        self._is_read = True
        self._execution.connection.send({"type": "read_id", "id": self._execution.id})

    def step_name(self, name: str) -> str:
        """The name as the first run had it, so that the step keeps its key."""
        for run in (*self._earlier[1:], self.id) if self._earlier else ():
            name = _replace_id(run, self._earlier[0], name)
        return name

    def earlier_digests(self, own: str, digest: Callable[[Rewrite], str]) -> dict[str, Any]:
        """The field `earlier` of a frame whose digest is `own`."""
        digests = (digest(functools.partial(_replace_id, self.id, run)) for run in self._earlier)
        first = next(digests, own) if self._is_read else own
        return {} if first == own else {"earlier": [first, *digests]}


def _replace_id(old: str, new: str, text: str) -> str:
    return text.replace(old, new).replace(old[:_SHORT_ID_LENGTH], new[:_SHORT_ID_LENGTH])
