"""Knows whose code has run between two looks at the data."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import sys
import threading
import time
from dataclasses import dataclass

from ._edits import Author, Container


@dataclass
class _Thread:
    author: Author
    clock: int | None
    has_turn: bool
    instruction: object = None
    cpu_time: int = 0


class Activity:
    def __init__(self, handler: Author) -> None:
        self._handler = handler
        self._threads: dict[int, _Thread] = {}
        self._moved: dict[Author, int] = {}
        """When each was last found at another instruction, the latest last."""
        self._woke: dict[Author, int] = {}
        """Likewise for CPU time. A thread may have gone once around a loop, or only have waited for the GIL."""

    def author_here(self) -> Author | None:
        thread = self._threads.get(threading.get_ident()) if self._threads else None
        return thread.author if thread else None

    def assign(self, author: Author | None, now: int) -> None:
        """This thread goes on with that author's code, or with nobody's."""
        own = threading.get_ident()
        if (previous := self._threads.pop(own, None)) is not None:
            _note(self._moved, previous.author, now)
        if author is not None:
            clock_of = getattr(time, "pthread_getcpuclockid", None)
            has_turn = sys.getprofile() is not None or asyncio._get_running_loop() is not None
            self._threads[own] = _Thread(author, clock_of(own) if clock_of and has_native_threads() else None, has_turn)

    def is_turn_free(self) -> bool:
        return not any(each.has_turn for each in self._threads.values())

    def sample(self, now: int) -> None:
        own = threading.get_ident()
        frames = sys._current_frames() if self._threads.keys() - {own} else {}
        frames.pop(own, None)
        for ident, thread in self._threads.items():
            instruction = (id(frame), frame.f_lasti) if (frame := frames.get(ident)) else None
            if instruction is None or instruction != thread.instruction:
                _note(self._moved, thread.author, now)
            cpu_time = now
            if sys.platform != "win32" and thread.clock is not None:
                with contextlib.suppress(OSError):
                    cpu_time = time.clock_gettime_ns(thread.clock)
            if cpu_time != thread.cpu_time:
                _note(self._woke, thread.author, now)
            thread.instruction, thread.cpu_time = instruction, cpu_time

    def suspects(self, container: Container) -> list[Author]:
        moved, woke = (_since(each, container.checked) for each in (self._moved, self._woke))
        steps = [each for each in moved if each.watches(container)]
        steps = steps or [each for each in woke if each.watches(container)]
        if self._handler in moved:
            return [*steps, self._handler]
        # A callback or a thread of a library may work for a step.
        return steps or [each for each in container.watchers if each.is_executing] or [self._handler]

    def forget(self) -> None:
        self._moved.clear()
        self._woke.clear()


def has_native_threads() -> bool:
    """False under gevent."""
    return threading.get_ident.__module__ == "_thread"


def _note(times: dict[Author, int], author: Author, now: int) -> None:
    times.pop(author, None)
    times[author] = now


def _since(times: dict[Author, int], moment: int) -> list[Author]:
    return list(itertools.takewhile(lambda each: times[each] > moment, reversed(times)))
