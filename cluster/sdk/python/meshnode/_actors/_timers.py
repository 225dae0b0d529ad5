"""An actor's named timers, as it lists them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any

from ._cron import next_occurrence

Frame = Mapping[str, Any]


@dataclass(frozen=True)
class TimerInfo:
    """A timer that is set, from `ctx.list_timers()`."""

    name: str
    due: datetime
    """When it fires next, in UTC."""
    every: timedelta | None = None
    cron: str | None = None
    timezone: str | None = None


def listed(stored: Iterable[Frame], changes: Iterable[Frame], now: float) -> list[TimerInfo]:
    """The stored timers with a turn's changes, by name."""
    timers = {each["name"]: _info(each, each["due_ms"] / 1000) for each in stored}
    for change in changes:
        if change.get("cancel"):
            timers.pop(change["name"], None)
        elif change.get("replace", True) or change["name"] not in timers:
            timers[change["name"]] = _info(change, first_due(change, now))
    return [timers[name] for name in sorted(timers)]


def first_due(timer: Frame, now: float) -> float:
    """When a timer that is set now fires. Both are seconds since 1970."""
    if "cron" in timer:
        return next_occurrence(timer["cron"], now, timer.get("timezone"))
    if "at_ms" in timer:
        return float(timer["at_ms"] / 1000)
    return float(now + timer["after_ms" if "after_ms" in timer else "every_ms"] / 1000)


def _info(timer: Frame, due: float) -> TimerInfo:
    every = timedelta(milliseconds=timer["every_ms"]) if timer.get("every_ms") else None
    moment = datetime.fromtimestamp(due, timezone.utc)
    return TimerInfo(timer["name"], moment, every, timer.get("cron"), timer.get("timezone"))
