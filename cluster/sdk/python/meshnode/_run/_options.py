"""The options of a step."""

from __future__ import annotations

import random
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass
from typing import Any

from .._errors import MeshError
from .._values._durations import SLEEP_MS_MAX, Seconds, milliseconds

Body = Callable[[], Awaitable[Any]]
_jitter = random.Random()


class RetryAfter(MeshError):
    """Fails a try of a step that has `retry`, and names the pause before the next one. Code `retry_after`.

    raise RetryAfter(float(response.headers["Retry-After"]), "the shop is busy")
    """

    def __init__(self, pause: Seconds, message: str = "") -> None:
        length = min(milliseconds(pause), SLEEP_MS_MAX)
        message = message or f"try again in {length / 1000:g} s"
        super().__init__("retry_after", message, details={"retry_after_ms": length})

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (0, self.message), vars(self)


def pause_after(error: BaseException, usual: float) -> float:
    """The seconds that the error names, or else `usual`."""
    named = error.details.get("retry_after_ms") if isinstance(error, MeshError) else None
    return min(named / 1000 if isinstance(named, int) else usual, SLEEP_MS_MAX / 1000)


@dataclass(frozen=True)
class Retry:
    """How often a step's function is tried before the handler gets its exception.

    await ctx.step("fetch", fetch, url, retry=Retry(attempts=5, on=(TimeoutError,)))  # in memory
    await ctx.with_options(retry=Retry(attempts=5, delay=60, max_delay=3600)).step("fetch", fetch, url)  # durable
    """

    attempts: int = 3
    delay: float = 0.5
    """Seconds before the second attempt. Each further delay is `backoff` times as long, plus up to 10% of jitter."""
    backoff: float = 2.0
    max_delay: float | None = None
    """The longest delay. The default is 30 s, or `delay` if that is more."""
    on: type[Exception] | tuple[type[Exception], ...] = Exception

    def __post_init__(self) -> None:
        if self.attempts < 1 or self.delay < 0 or self.backoff < 1:
            raise ValueError("a retry needs at least 1 attempt, a delay of at least 0 and a backoff of at least 1")
        if self.max_delay is None:
            object.__setattr__(self, "max_delay", max(30.0, self.delay))

    def pauses(self) -> Iterator[float]:
        """The seconds before each further attempt."""
        delay, longest = self.delay, self.max_delay or 0.0
        while True:
            yield min(delay, longest) * _jitter.uniform(1, 1.1)
            delay = min(delay, longest) * self.backoff


@dataclass(frozen=True)
class Options:
    timeout: float | None = None
    retry: Retry | None = None
    undo: Callable[[Any], object] | None = None

    @classmethod
    def checked(cls, timeout: Seconds | None, retry: Retry | int | None, undo: Any) -> Options:
        if timeout is not None and milliseconds(timeout) == 0:
            raise ValueError(f"a step's timeout is more than 0 s, not {timeout!r}")
        if not isinstance(retry, Retry | int | None):
            raise TypeError(f"retry is a Retry or a number of attempts, not {retry!r}")
        if undo is not None and not callable(undo):
            raise TypeError(f"undo is a function that takes the step's result, not {undo!r}")
        seconds = None if timeout is None else milliseconds(timeout) / 1000
        return cls(seconds, Retry(retry) if isinstance(retry, int) else retry, undo)
