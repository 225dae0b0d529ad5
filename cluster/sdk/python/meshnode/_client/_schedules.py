"""Schedules that start runs of agents and flows."""

from __future__ import annotations

import os
from collections.abc import Mapping
from datetime import datetime
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict

from .._network._http import segment
from .._values import _json
from .._values._durations import Seconds, milliseconds
from .._values._targets import Target, agent_name
from .._values._usage import Budget, run_options, start_options
from ._operations import Operations


class ScheduleInfo(BaseModel):
    """A schedule at one moment, with the fields of the HTTP API."""

    model_config = ConfigDict(extra="allow")

    name: str
    schedule: dict[str, Any]
    """What was set."""
    next_ms: int | None = None
    next_local: str | None = None
    sent: int = 0
    given_up: int = 0
    skipped: int = 0
    missed: int = 0
    waiting: int = 0
    last_run: str | None = None
    error: dict[str, Any] | None = None
    defined: bool = False
    """Whether a `kind: Schedule` definition or an agent's declaration owns it."""
    paused: bool = False
    run: str | None = None
    """The run that `run_schedule` has started. None while the start waits."""


class Schedules(Operations):
    """The client's methods for schedules. They need the role admin."""

    async def set_schedule(
        self,
        name: str,
        agent: Target,
        payload: Any = None,
        *,
        cron: str | None = None,
        every: Seconds | None = None,
        after: Seconds | None = None,
        at: datetime | None = None,
        timezone: str | None = None,
        overlap: Literal["skip", "queue", "allow", "replace"] | None = None,
        catch_up: Seconds | None = None,
        session: str | None = None,
        context: dict[str, Any] | None = None,
        budget: Budget | None = None,
        labels: Mapping[str, str] | None = None,
        priority: int | None = None,
        user: str | None = None,
    ) -> ScheduleInfo:
        """Creates or replaces a schedule. It takes one of `cron`, `every`, `after` and `at`.

        await mesh.set_schedule("digest", "report", "sales", cron="0 8 * * 1-5", timezone="Europe/Berlin")
        """
        if sum(each is not None for each in (cron, every, after, at)) != 1:
            raise ValueError("a schedule takes exactly one of cron, every, after and at")
        if at is not None and at.tzinfo is None and timezone is not None:
            raise ValueError("`timezone` does not apply to `at`; give the datetime a tzinfo")
        durations = {"every_ms": every, "after_ms": after, "catch_up_ms": catch_up}
        body = {
            **{"agent": agent_name(agent), "input": payload, "cron": cron, "timezone": timezone, "overlap": overlap},
            **{field: milliseconds(value) for field, value in durations.items() if value is not None},
            "at_ms": at and round(at.timestamp() * 1000),
            **run_options(session, context, budget),
            **start_options(labels, priority, user),
        }
        await self._ready()
        encoded = _json.encode_input(
            {field: value for field, value in body.items() if value is not None}, "the schedule"
        )
        return await self._change_schedule("PUT", _path(name), encoded)

    async def get_schedule(self, name: str) -> ScheduleInfo:
        return ScheduleInfo.model_validate(await self._transport.get(_path(name)))

    async def schedules(self) -> list[ScheduleInfo]:
        """All schedules, by name."""
        return [ScheduleInfo.model_validate(each) for each in (await self._transport.get("/v1/schedules"))["schedules"]]

    async def delete_schedule(self, name: str) -> None:
        """Runs that it has started go on."""
        await self._transport.change("delete_schedule", "DELETE", _path(name))

    async def pause_schedule(self, name: str) -> ScheduleInfo:
        """Its due times start nothing until it is resumed."""
        return await self._change_schedule("POST", _path(name) + "/pause")

    async def resume_schedule(self, name: str) -> ScheduleInfo:
        return await self._change_schedule("POST", _path(name) + "/resume")

    async def run_schedule(self, name: str) -> ScheduleInfo:
        """Starts its run now, also if it is paused. The overlap policy applies."""
        return await self._change_schedule("POST", _path(name) + "/run")

    async def _change_schedule(self, method: str, path: str, body: bytes | None = None) -> ScheduleInfo:
        headers = {"Idempotency-Key": os.urandom(16).hex()}
        return ScheduleInfo.model_validate(
            await self._transport.change("schedule", method, path, body, headers=headers)
        )


def _path(name: str) -> str:
    return f"/v1/schedules/{segment(name)}"
