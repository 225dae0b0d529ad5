"""Logs the line that blocks the event loop, and with it every actor of the worker."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import inspect
import sys
import threading
from collections.abc import Iterator
from types import FrameType

from .._notices import warn_once

_POLL_SECONDS = 0.25
_POLLS = 4
_PACKAGES = (__name__.partition(".")[0], "asyncio")


@contextlib.contextmanager
def watching_loop() -> Iterator[None]:
    ended = threading.Event()
    arguments = (asyncio.get_running_loop(), threading.get_ident(), ended)
    thread = threading.Thread(target=_watch, args=arguments, name="meshnode-loop-watch", daemon=True)
    contextvars.Context().run(thread.start)
    try:
        yield
    finally:
        ended.set()


def _watch(loop: asyncio.AbstractEventLoop, thread: int, ended: threading.Event) -> None:
    """It counts its own polls, so that the time in which the whole process was frozen does not count.

    Only a call that all these polls have found is to blame. Many short ones can delay the loop as long.
    """
    answered, polls = threading.Event(), 0
    suspect: FrameType | None = None
    answered.set()
    while not ended.wait(_POLL_SECONDS):
        if answered.is_set():
            answered.clear()
            suspect = None
            try:
                loop.call_soon_threadsafe(answered.set)
            except RuntimeError:  # The loop is closed.
                return
        elif (frame := _awaited_frame(thread)) is not suspect:
            suspect, polls = frame, 1
        elif (polls := polls + 1) == _POLLS and frame is not None:
            place = f"{frame.f_code.co_name} at {frame.f_code.co_filename}:{frame.f_lineno}"
            warn_once(
                f"{place} has blocked the event loop for a second, which stops every actor of this worker; "
                "await the call, or make the function a plain `def`, which runs in a thread"
            )


def _awaited_frame(thread: int) -> FrameType | None:
    """The frame of the innermost `async def` that the thread executes, apart from those of the SDK."""
    frame = sys._current_frames().get(thread)
    while frame is not None:
        code, package = frame.f_code, str(frame.f_globals.get("__name__")).partition(".")[0]
        if code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR) and package not in _PACKAGES:
            return frame
        frame = frame.f_back
    return None
