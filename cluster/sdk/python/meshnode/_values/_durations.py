"""Durations as callers give them, and as the node takes them."""

from __future__ import annotations

import math
from datetime import timedelta

Seconds = float | timedelta
SLEEP_MS_MAX = 365 * 86_400_000


def milliseconds(duration: Seconds) -> int:
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if not seconds <= 100 * 365 * 86_400:
        raise ValueError(f"{duration!r} is not a duration of at most 100 years")
    return math.ceil(max(seconds, 0) * 1000)
