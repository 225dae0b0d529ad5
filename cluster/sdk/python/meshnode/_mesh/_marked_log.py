"""Logging in a worker that a node has started. Each line begins with its level and its run or turn, for the node."""

from __future__ import annotations

import logging
import os
import re
import sys
from typing import Any, TextIO

from .._actors._turn import current_turn
from .._run._context import current_context

_LEVELS = ["debug", "debug", "info", "warning", "error", "critical"]


def _current_run() -> str | None:
    # Reading `context.run_id` would count as a use of the id by the agent's code.
    context = current_context.get()
    return context._execution.frame.get("run") if context else None


def _current_turn() -> str | None:
    """The path, the message's id and the method."""
    if (turn := current_turn.get()) is None or "path" not in turn.message:
        return None
    call = turn.message.get("callback") or turn.message.get("body")
    method = call.get("$method") if isinstance(call, dict) else None
    # A caller chooses the body, which must not be able to end the mark.
    named = f" {method}" if isinstance(method, str) and re.fullmatch(r"\w{1,64}", method) else ""
    return f"{turn.message['path']} {turn.message['id']}{named}"


class _MarkedOutput:
    """Standard output, in which the lines that a run or a turn prints name it."""

    def __init__(self, inner: TextIO) -> None:
        self._inner, self._is_in_line = inner, False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._inner, name)

    def write(self, text: str) -> int:
        marked = text
        if text and (origin := _current_turn() or _current_run()):
            mark = f"<info {origin}> "
            marked = ("" if self._is_in_line else mark) + text[:-1].replace("\n", "\n" + mark) + text[-1]
        if self._inner.write(marked):
            self._is_in_line = not text.endswith("\n")
        return len(text)


class _Marking(logging.Formatter):
    def __init__(self, inner: logging.Formatter) -> None:
        super().__init__()
        self._inner = inner

    def format(self, record: logging.LogRecord) -> str:
        origin = _current_turn() or _current_run() or getattr(record, "run_id", None)
        mark = _LEVELS[min(record.levelno // 10, 5)] + (f" {origin}" if origin else "")
        return "\n".join(f"<{mark}> {line}" for line in self._inner.format(record).split("\n"))


def mark_log_lines() -> None:
    """Marks what runs and turns print, and what the root logger writes to the standard streams, if the node asks."""
    if os.environ.get("MESHNODE_WORKER_LOG") != "marked":
        return
    if not (log := logging.getLogger("meshnode")).hasHandlers():
        logging.basicConfig(format="%(name)s: %(message)s")
        log.setLevel(logging.INFO)
    if sys.__stdout__ is not None and sys.stdout is sys.__stdout__:
        sys.stdout = _MarkedOutput(sys.__stdout__)
    streams = sys.__stdout__, sys.stderr
    for handler in logging.getLogger().handlers:
        if getattr(handler, "stream", None) in streams and not isinstance(handler.formatter, _Marking):
            handler.setFormatter(_Marking(handler.formatter or logging.Formatter()))
