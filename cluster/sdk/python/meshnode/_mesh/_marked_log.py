"""Logging in a worker that a node has started. Each line begins with `<LEVEL RUN>`, which the node takes off."""

from __future__ import annotations

import logging
import os
import sys

from .._run._context import current_context

_LEVELS = ["debug", "debug", "info", "warning", "error", "critical"]


class _Marking(logging.Formatter):
    def __init__(self, inner: logging.Formatter) -> None:
        super().__init__()
        self._inner = inner

    def format(self, record: logging.LogRecord) -> str:
        context = current_context.get()
        # Reading `context.run_id` would count as a use of the id by the agent's code.
        run = context._execution.frame.get("run") if context else getattr(record, "run_id", None)
        mark = _LEVELS[min(record.levelno // 10, 5)] + (f" {run}" if run else "")
        return "\n".join(f"<{mark}> {line}" for line in self._inner.format(record).split("\n"))


def mark_log_lines() -> None:
    """Marks what the root logger writes to the standard streams, if the node asks for it."""
    if os.environ.get("MESHNODE_WORKER_LOG") != "marked":
        return
    if not (log := logging.getLogger("meshnode")).hasHandlers():
        logging.basicConfig(format="%(name)s: %(message)s")
        log.setLevel(logging.INFO)
    for handler in logging.getLogger().handlers:
        if getattr(handler, "stream", None) in (sys.stdout, sys.stderr) and not isinstance(handler.formatter, _Marking):
            handler.setFormatter(_Marking(handler.formatter or logging.Formatter()))
