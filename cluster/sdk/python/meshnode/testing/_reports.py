"""What a fake run says about its warnings, its missed signals and a replay that differs."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable

from .._network._connection import Frame

_WARNINGS_MAX = 16


class Reports:
    def __init__(self) -> None:
        self.difference: tuple[Frame, Frame] | None = None
        """The recorded and the new frame of a step, while the worker is asked for its line."""
        self._warnings: list[Frame] = []
        self._inputs: Frame = {}
        self.differences: list[str] = []
        """How replays have differed, whether that is tolerated or not."""
        self._ending: Frame | None = None

    def warn(self, key: str | None, message: str) -> None:
        warning = {"step": key or None, "message": message}
        if warning not in self._warnings and len(self._warnings) < _WARNINGS_MAX:
            self._warnings.append(warning)

    def receive(self, frame: Frame) -> None:
        if frame["type"] == "warn":
            self.warn(frame.get("key"), frame["message"])
        elif frame["type"] == "end" and "input" in frame:
            self._inputs[frame["key"]] = frame["input"]

    def compare(self, recorded: Frame, asked: Frame) -> None:
        """For a step that matches its record well enough to go on."""
        if recorded.get("digest") != asked.get("digest"):
            key = asked["key"]
            self.differences.append(f"a replay gave step {key} a different input")
            self.warn(key, f"{self.differences[-1]}, and got the recorded result")

    def note_ending(self, finish: Frame, chunks: list[object]) -> bool:
        """True for the run's first `finish` frame. The next one is compared with it."""
        ending: Frame = {name: finish[name] for name in ("output", "continue") if name in finish}
        ending |= {"error": finish["error"].get("message")} if finish.get("error") else {}
        ending |= {"chunks": list(chunks)} if chunks else {}
        first, self._ending = self._ending, ending
        if first is not None and first != ending:
            old, new = (json.dumps(each)[:1000] for each in (first, ending))
            self.differences.append(f"the run ended with {old}, and its replay with {new}")
        return first is None

    def reason(self, described: Frame) -> str:
        """For the `difference`, with the worker's answer."""
        assert self.difference is not None
        key, (old, new) = described["key"], self.difference
        values = {"recorded": _input(old) or self._inputs.get(key), "now": _input(new) or described.get("input")}
        shown = ", ".join(f"{name}: {json.dumps(value)[:1000]}" for name, value in values.items() if value is not None)
        place = f" at {described['location']}" if "location" in described else ""
        return f"the step '{key}'{place} differs from its record" + (f" ({shown})" if shown else "")

    def view(self, unreceived: Iterable[str]) -> Frame:
        if not (counts := Counter(unreceived)):
            return {"warnings": list(self._warnings)} if self._warnings else {}
        names = ", ".join(f"{name} ({count})" for name, count in sorted(counts.items()))
        warning = {"step": None, "message": f"the run has ended with signals that it never received: {names}"}
        return {"warnings": [*self._warnings, warning], "unreceived_signals": dict(counts)}


def _input(frame: Frame) -> Frame:
    names = ("agent", "input", "prompt", "messages", "pipeline", "query", "path", "method", "args")
    return {name: frame[name] for name in names if name in frame}
