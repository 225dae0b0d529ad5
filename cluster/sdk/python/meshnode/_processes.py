"""Keeps a worker apart from the processes that its handlers start."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import BrokenExecutor
from typing import Any

if sys.platform != "win32":
    import resource

_SIGNALS = (signal.SIGTERM, signal.SIGINT)
# A child process may get the signal of its group before the worker has handled its own.
_SIGNAL_DELAY_SECONDS = 0.05

private_sockets: set[Any] = set()
"""A fork must not keep these open, since a node takes an open connection for a live worker."""
_is_handling = threading.Event()
_was_signaled = threading.Event()
_forking = threading.local()


@contextlib.contextmanager
def stopping_on_signal(stop: Callable[[], object]) -> Iterator[None]:
    """Calls `stop` at the first SIGTERM or SIGINT. A second one ends the process."""
    loop = asyncio.get_running_loop()

    def handle() -> None:
        _was_signaled.set()
        for number in _SIGNALS:
            loop.remove_signal_handler(number)
            signal.signal(number, signal.SIG_DFL)
        stop()

    with contextlib.suppress(RuntimeError):  # Only the main thread gets signals.
        for number in _SIGNALS:
            loop.add_signal_handler(number, handle)
        _is_handling.set()
    try:
        yield
    finally:
        if threading.current_thread() is threading.main_thread():
            _is_handling.clear()
            _was_signaled.clear()


class ChildProcesses:
    """Watches for child processes that end after its creation."""

    def __init__(self) -> None:
        self._usage = _usage_of_children()

    async def were_stopped(self, error: BaseException) -> bool:
        """Whether the signal that stops the worker may have caused this error, by ending a child process too.

        The error cannot tell: a program that handles the signal exits with a code of its own choice.
        """
        is_disconnected = isinstance(error, BrokenExecutor | BrokenPipeError | EOFError)
        if not _is_handling.is_set() or not (is_disconnected or _usage_of_children() != self._usage):
            return False
        if not _was_signaled.is_set():
            await asyncio.sleep(_SIGNAL_DELAY_SECONDS)
        return _was_signaled.is_set()


def is_imported_by_multiprocessing() -> bool:
    """Whether a spawned process is importing the calling module, only to find a function in it."""
    is_import = False
    for frame, _ in traceback.walk_stack(sys._getframe()):
        module = frame.f_globals.get("__name__", "")
        if is_import and module.startswith("multiprocessing.") and module != "multiprocessing.process":
            return True
        if not module.startswith(("importlib", "_frozen_importlib", "runpy")):
            is_import = frame.f_code.co_name == "<module>"
    return False


def _usage_of_children() -> object:
    """It changes whenever this process has waited for a child."""
    if sys.platform != "win32" and _is_handling.is_set():
        return resource.getrusage(resource.RUSAGE_CHILDREN)
    return None


if sys.platform != "win32":

    def _block_signals() -> None:
        """A pool may terminate a process before that has reset its handlers."""
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _SIGNALS) if _is_handling.is_set() else None

    def _unblock_signals() -> None:
        if (mask := getattr(_forking, "mask", None)) is not None:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def _detach_fork() -> None:
        if _is_handling.is_set():
            _is_handling.clear()
            signal.set_wakeup_fd(-1)  # It leads to the worker's loop, which would take each signal for its own.
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
            signal.signal(signal.SIGINT, signal.default_int_handler)
        _unblock_signals()
        while private_sockets:
            descriptor = private_sockets.pop().fileno()
            # The descriptor stays taken, because its socket object will close it.
            with contextlib.suppress(OSError), open(os.devnull) as null:
                os.dup2(null.fileno(), descriptor, inheritable=False)

    os.register_at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_detach_fork)
