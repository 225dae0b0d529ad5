"""Reads a timer's cron expression by the rules of the node's parser."""

from __future__ import annotations

import bisect
import itertools
import re
from datetime import datetime, time, timedelta, timezone
from typing import NamedTuple
from zoneinfo import ZoneInfo

_NICKNAMES = {
    "@annually": "0 0 1 1 *",
    "@daily": "0 0 * * *",
    "@hourly": "0 * * * *",
    "@midnight": "0 0 * * *",
    "@monthly": "0 0 1 * *",
    "@weekly": "0 0 * * 0",
    "@yearly": "0 0 1 1 *",
}
_MONTH_DAYS = (31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31)
_DAY_SECONDS = 86_400
_PART = re.compile(r"(?:\*|(\w+)(?:-(\w+))?)(?:/(\d+))?", re.ASCII)


class _Field(NamedTuple):
    label: str
    low: int
    high: int
    names: str = ""

    def values(self, text: str) -> set[int]:
        return {value for part in text.split(",") for value in self._range(part)}

    def _range(self, part: str) -> range:
        if (match := _PART.fullmatch(part)) is None:
            raise ValueError(f"the {self.label} {part!r} is not a value, a range or *, with an optional /step")
        first, last, step = match.groups()
        low = self._value(first) if first else self.low
        high = self._value(last) if last else low if first and not step else self.high
        longest = self.high - self.low + 1
        if self is _WEEKDAY:  # Sunday is both 0 and 7.
            high, longest = high or 7, 7
        if low > high:
            raise ValueError(f"the {self.label} {part!r} ends before it begins; write two ranges, with a comma between")
        if not 1 <= int(step or 1) <= longest:
            raise ValueError(f"the step of the {self.label} {part!r} is not 1 to {longest}")
        return range(low, high + 1, int(step or 1))

    def _value(self, text: str) -> int:
        if text.lower() in (names := self.names.split()):
            return self.low + names.index(text.lower())
        if text.isdigit() and self.low <= int(text) <= self.high:
            return int(text)
        others = f", or {self.names}" if names else ""
        raise ValueError(f"the {self.label} {text!r} is not {self.low} to {self.high}{others}")


_WEEKDAY = _Field("day of the week", 0, 7, "sun mon tue wed thu fri sat")
_FIELDS = (
    _Field("second", 0, 59),
    _Field("minute", 0, 59),
    _Field("hour", 0, 23),
    _Field("day of the month", 1, 31),
    _Field("month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"),
    _WEEKDAY,
)


def check_cron(text: str) -> None:
    """Raises a `ValueError` that names the wrong field."""
    (*_, days, months, _), is_either_day = _parse(text)
    if not is_either_day and min(days) > max(_MONTH_DAYS[month - 1] for month in months):
        raise ValueError(f"{text!r} never occurs, since none of its months has such a day")


def next_occurrence(text: str, after: float, zone: str | None = None) -> float:
    """The first later time of a valid expression. Both are seconds since 1970.

    A time that the clocks skip occurs when they change, and one that they repeat occurs once, unless all hours match.
    """
    if zone is None:
        return _next_local(text, after)
    rules, is_hourly = ZoneInfo(zone), len(_parse(text)[0][2]) == 24
    position, earliest = int(after) - _DAY_SECONDS, after
    while True:
        offset = _offset(rules, position)
        found = _next_local(text, earliest + offset) - offset
        if (change := _next_change(rules, position, int(found))) is None:
            return found
        new = _offset(rules, position := change)
        if not is_hourly and change > after and _next_local(text, change + offset - 1) < change + new:
            return change
        earliest = max(after, change - 1 + (0 if is_hourly else max(0, offset - new)))


def _offset(zone: ZoneInfo, moment: int) -> float:
    return (datetime.fromtimestamp(moment, zone).utcoffset() or timedelta()).total_seconds()


def _next_change(zone: ZoneInfo, after: int, last: int) -> int | None:
    """The first second up to `last` that has another offset."""
    offset = _offset(zone, after)
    for start in range(after, last, _DAY_SECONDS):
        seconds = range(start + 1, min(start + _DAY_SECONDS, last) + 1)
        if _offset(zone, seconds[-1]) != offset:
            return seconds[bisect.bisect_left(seconds, True, key=lambda each: _offset(zone, each) != offset)]
    return None


def _next_local(text: str, after: float) -> float:
    """In seconds of a clock that runs evenly."""
    (seconds, minutes, hours, days, months, weekdays), is_either_day = _parse(text)
    day = datetime.fromtimestamp(after, timezone.utc).date()
    while True:
        matches = (day.day in days, day.isoweekday() % 7 in {each % 7 for each in weekdays})
        if day.month in months and (any if is_either_day else all)(matches):
            midnight = datetime.combine(day, time(), timezone.utc).timestamp()
            for hour, minute in itertools.product(sorted(hours), sorted(minutes)):
                if (start := midnight + hour * 3600 + minute * 60) + max(seconds) > after:
                    return min(start + second for second in seconds if start + second > after)
        day += timedelta(days=1)


def _parse(text: str) -> tuple[list[set[int]], bool]:
    """The values of all six fields, and whether either the day of the month or that of the week is enough."""
    if text.startswith("@") and not (text.isascii() and text.lower() in _NICKNAMES):
        raise ValueError(f"{text!r} is not one of {', '.join(_NICKNAMES)}")
    parts = [part for part in _NICKNAMES.get(text.lower(), text).split(" ") if part]
    if len(parts) not in (5, 6):
        raise ValueError(f"it needs five fields, or six with seconds, as in '30 4 * * MON-FRI', and has {len(parts)}")
    values = [field.values(part) for field, part in zip(_FIELDS, ["0", *parts][-6:], strict=True)]
    return values, not parts[-3].startswith("*") and not parts[-1].startswith("*")
