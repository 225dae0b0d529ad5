"""Lets threads that share data take turns between blocking calls, as tasks do, so that each edit has one author."""

from __future__ import annotations

import asyncio
import threading
import time
from typing import Any

from .. import _patches
from ._edits import Author
from ._ledger import Ledger

_READS = ("recv", "recv_into", "read", "readline", "readinto", "poll", "select")
_BLOCKING = frozenset({*_READS, "sleep", "acquire", "getaddrinfo", "connect", "do_handshake", "waitpid", "execute"})
# Beyond these, a thread runs at full speed beside the others, and an edit may have several suspects.
_EVENTS_MAX = 200_000
_WAIT_SECONDS = 0.1
_LOCK_SECONDS = 1


def let_turn_end(ledger: Ledger) -> None:
    """An event loop waits for a thread's turn too, or that thread's edit could be taken for one of the loop's steps.

    The caller holds the ledger's lock.
    """
    if ledger.turn_ended is None or ledger.loop_waited >= _WAIT_SECONDS or asyncio._get_running_loop() is None:
        return
    if ledger.activity.author_here() is None:
        began = time.monotonic()
        ledger.turn_ended.wait_for(ledger.activity.is_turn_free, _WAIT_SECONDS - ledger.loop_waited)
        ledger.loop_waited += time.monotonic() - began


def take_turns(ledger: Ledger, step: Author) -> None:
    """Waits for this thread's first turn, and sets its profile function."""
    events, seconds, is_blocked = _EVENTS_MAX, _WAIT_SECONDS, False

    def resume() -> None:
        nonlocal seconds
        began = time.monotonic()
        ledger.turn_ended = ledger.turn_ended or threading.Condition(ledger.lock)
        ledger.turn_ended.wait_for(ledger.activity.is_turn_free, seconds)
        seconds -= time.monotonic() - began
        ledger.switch(step)

    def profile(_: object, event: str, function: Any) -> None:
        nonlocal events, is_blocked
        events -= 1
        if is_blocked or (
            event == "c_call" and function.__name__ in _BLOCKING and ledger.activity.author_here() is step
        ):
            # The holder may wait for a module that this thread is importing, or be missing after a fork.
            if not ledger.lock.acquire(timeout=_LOCK_SECONDS):
                return _patches.set_profile(None)
            try:
                resume() if is_blocked else ledger.switch(None)
                is_blocked = not is_blocked
            finally:
                ledger.lock.release()
        elif events < 0:
            _patches.set_profile(None)

    with ledger.lock:
        _patches.set_profile(profile)
        resume()
