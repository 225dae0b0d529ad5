"""`ctx.log`."""

from __future__ import annotations

import logging
from collections.abc import Callable, MutableMapping
from typing import Any


class RunLog(logging.LoggerAdapter):  # type: ignore[type-arg]  # It takes no argument in Python 3.10.
    """Writes to the logger `meshnode.agents.AGENT`. Each record has the attributes `agent` and `run_id`."""

    def __init__(self, agent: str, run: str, is_replaying: Callable[[], bool]) -> None:
        super().__init__(logging.getLogger(f"meshnode.agents.{agent}"), {"agent": agent, "run_id": run})
        self._prefix, self._is_replaying = f"run {run} of {agent}: ", is_replaying

    def isEnabledFor(self, level: int) -> bool:
        return not self._is_replaying() and super().isEnabledFor(level)

    def process(self, msg: Any, kwargs: MutableMapping[str, Any]) -> tuple[Any, MutableMapping[str, Any]]:
        return f"{self._prefix}{msg}", {**kwargs, "extra": {**(self.extra or {}), **(kwargs.get("extra") or {})}}
