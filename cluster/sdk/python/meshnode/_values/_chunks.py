"""Turns a stream that can withdraw chunks into one that cannot."""

from __future__ import annotations

import re
from collections import defaultdict, deque
from typing import Any

from .._errors import ChunkSequenceError

_FURTHER_TRY = re.compile(r"(#\d+)~\d+$")


class ChunkFilter:
    """After a reset, drops what the new attempt repeats. Text may be split differently the second time."""

    def __init__(self, agent: str) -> None:
        self._agent = agent
        self._delivered: defaultdict[str | None, list[Any]] = defaultdict(list)
        self._expected: dict[str | None, deque[Any]] = {}
        self._valid: list[tuple[str | None, Any]] = []
        """The chunks that no reset has withdrawn, with their steps."""

    def reset(self, step: str | None) -> None:
        step = _first_try(step)
        self._expected[step] = deque(chunk for chunk in self._delivered[step] if chunk != "")
        self._valid = [each for each in self._valid if each[0] != step]

    def accept(self, step: str | None, chunk: Any) -> tuple[Any, ...]:
        """The part of the chunk that is new, if any."""
        step = _first_try(step)
        self._valid.append((step, chunk))
        expected = self._expected.get(step)
        while expected:
            old = expected.popleft()
            if not (isinstance(old, str) and isinstance(chunk, str)):
                if old != chunk:
                    raise self._error(step)
                return ()
            if old.startswith(chunk):
                if len(old) > len(chunk):
                    expected.appendleft(old[len(chunk) :])
                return ()
            if not chunk.startswith(old):
                raise self._error(step)
            chunk = chunk[len(old) :]
        self._delivered[step].append(chunk)
        return (chunk,)

    def start_over(self) -> tuple[Any, ...]:
        """After an error: all chunks that count, for a reader that drops those it has."""
        self._expected.clear()
        self._delivered.clear()
        for step, chunk in self._valid:
            self._delivered[step].append(chunk)
        return tuple(chunk for _, chunk in self._valid)

    def finish(self) -> None:
        for step, expected in self._expected.items():
            if expected:
                raise self._error(step)

    def _error(self, step: str | None) -> ChunkSequenceError:
        # OpenAgentMesh's fields: the number of the chunk that was due, and of the last one that the replay sent.
        due, sent = len(self._delivered[step]), sum(each == step for each, _ in self._valid)
        return ChunkSequenceError(
            f"'{self._agent}' was interrupted, and then streamed something other than it had before",
            agent=self._agent,
            details={"step": step, "expected_seq": due, "got_seq": sent - 1},
            hint="give stream() an `on_reset` that clears what it has shown, or wait for the run's result",
        )


def _first_try(step: str | None) -> str | None:
    """A further try of a step replaces the chunks of the one before."""
    return _FURTHER_TRY.sub(r"\1", step) if step and "~" in step else step
