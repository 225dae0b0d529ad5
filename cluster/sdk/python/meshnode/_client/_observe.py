"""Log events of workers, and the levels that decide which are published."""

from __future__ import annotations

import contextlib
import time
from collections.abc import AsyncGenerator
from typing import Any, Literal

from pydantic import BaseModel, Field, ValidationError

from . import _subjects
from ._entries import Space, content_of
from ._listening import Listening

LogLevel = Literal["debug", "info", "warn", "error", "off"]
RANKS = {"debug": 0, "info": 1, "warn": 2, "error": 3, "off": 4}
_PREFIX = "mesh.observe."
_GLOBAL = f"{_PREFIX}global"
_FRESH_SECONDS = 1


class LogEvent(BaseModel):
    """Something that happened in a worker. `request_id` is the id of the run."""

    timestamp: str
    level: str
    agent: str
    event: str
    request_id: str = ""
    message: str = ""
    data: dict[str, Any] = Field(default_factory=dict)


class ObserveConfig(BaseModel):
    """An agent's log level, and where it comes from."""

    log_level: LogLevel = "info"
    source: Literal["agent", "global", "default"] = "default"


class Observe:
    """Live log events, which are not stored: `mesh.observe`.

    await mesh.observe.set("nlp.summarizer", log_level="debug")
    async for event in mesh.observe.logs("nlp.summarizer"):
        print(event.event, event.data)
    """

    def __init__(self, mesh: Listening) -> None:
        self._mesh, self._space = mesh, Space(mesh, "kv")
        self._levels: dict[str, LogLevel] = {}
        self._expiry = 0.0
        self._changes = 0

    async def logs(self, agent: str | None = None, *, level: str | None = None) -> AsyncGenerator[LogEvent]:
        """Yields the events of one agent or of all, from `level` upward."""
        lowest = RANKS[_checked("debug" if level is None else level)]
        async with contextlib.aclosing(_subjects.receive(self._mesh, f"mesh.logs.{agent or '>'}", None)) as messages:
            async for message in messages:
                try:
                    event = LogEvent.model_validate_json(message.payload or b"")
                except ValidationError:  # Anyone can publish on these subjects.
                    continue
                if RANKS.get(event.level, 0) >= lowest:
                    yield event

    async def get(self, agent: str) -> ObserveConfig:
        """The agent's own level, else the global one, else `info`."""
        await self._refresh()
        return self._config(agent)

    async def set(self, agent: str, *, log_level: str) -> None:
        """Every worker uses the level for events that happen a second later."""
        await self._put(_key(agent), log_level)

    async def set_global(self, *, log_level: str) -> None:
        await self._put(_GLOBAL, log_level)

    async def _put(self, key: str, level: str) -> None:
        await self._space.put(
            key, ObserveConfig(log_level=_checked(level)).model_dump_json(exclude_unset=True).encode()
        )
        self._expiry, self._changes = 0, self._changes + 1

    @property
    def _is_fresh(self) -> bool:
        return time.monotonic() < self._expiry

    async def _refresh(self) -> None:
        levels, changes = {}, self._changes
        async for row in self._space.rows(_PREFIX):
            with contextlib.suppress(ValidationError):
                levels[row["key"]] = ObserveConfig.model_validate_json(content_of(row) or b"").log_level
        self._levels = levels
        if changes == self._changes:
            self._expiry = time.monotonic() + _FRESH_SECONDS

    def _config(self, agent: str) -> ObserveConfig:
        if (level := self._levels.get(_key(agent))) is not None:
            return ObserveConfig(log_level=level, source="agent")
        if (level := self._levels.get(_GLOBAL)) is not None:
            return ObserveConfig(log_level=level, source="global")
        return ObserveConfig()

    def _allows(self, agent: str, level: LogLevel) -> bool:
        chosen = self._levels and (self._levels.get(_key(agent)) or self._levels.get(_GLOBAL))
        return RANKS[level] >= RANKS[chosen or "info"]


def _key(agent: str) -> str:
    if not isinstance(agent, str) or not agent:
        raise ValueError(f"{agent!r} is not the name of an agent; use set_global() for all agents")
    return f"{_PREFIX}agent.{agent}"


def _checked(level: Any) -> LogLevel:
    if not isinstance(level, str) or level not in RANKS:
        raise ValueError(f"a log level is one of {', '.join(RANKS)}, not {level!r}")
    return level  # type: ignore[return-value]
