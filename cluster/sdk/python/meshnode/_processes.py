"""Keeps a worker apart from the processes that its handlers start."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import signal
import sys
import threading
import traceback
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import BrokenExecutor
from contextvars import ContextVar
from typing import Any

from . import _patches

if sys.platform != "win32":
    import resource

_SIGNALS = (signal.SIGTERM, signal.SIGINT)
# A child process may get the signal of its group before the worker has handled its own.
_SIGNAL_DELAY_SECONDS = 0.05

private_sockets: set[Any] = set()
"""A fork must not keep these open, since a node takes an open connection for a live worker."""
_is_handling = threading.Event()
_forking = threading.local()
_on_start: ContextVar[Callable[[], None]] = ContextVar("meshnode_on_start", default=lambda: None)


class _Signal:
    """What is known of the child processes at the moment of the signal."""

    def __init__(self) -> None:
        self.has_come = self.found_children = False
        self.usages: deque[object] = deque(maxlen=2)
        """The first one is from shortly before the signal, since a thread may reap a child before it is handled."""
        self.parents: set[object] = set()
        """The executing steps and handlers that have started a process."""
        self.may_share_children = True
        """Some child may belong to none of them, and so may serve any run."""
        self.timer: asyncio.TimerHandle | None = None

    def expect(self) -> None:
        self.has_come = False
        self.may_share_children |= not self.parents
        self.usages.append(_usage_of_children())
        self.timer = asyncio.get_running_loop().call_later(2 * _SIGNAL_DELAY_SECONDS, self.expect)

    def note(self) -> None:
        if self.timer is not None:
            self.timer.cancel()
        self.has_come, self.found_children = True, _has_children() or _usage_of_children() != self.usages[0]


_signal = _Signal()


@contextlib.contextmanager
def stopping_on_signal(stop: Callable[[], object]) -> Iterator[None]:
    """Calls `stop` at the first SIGTERM or SIGINT. A second one ends the process."""
    loop = asyncio.get_running_loop()

    def handle() -> None:
        _signal.note()
        for number in _SIGNALS:
            loop.remove_signal_handler(number)
            signal.signal(number, signal.SIG_DFL)
        stop()

    with contextlib.suppress(RuntimeError):  # Only the main thread gets signals.
        for number in _SIGNALS:
            loop.add_signal_handler(number, handle)
        _is_handling.set()
        _follow_starts()
        _signal.expect()
    try:
        yield
    finally:
        if threading.current_thread() is threading.main_thread():
            _is_handling.clear()
            if _signal.timer is not None:
                _signal.timer.cancel()


class ChildProcesses:
    """Watches for child processes that end after its creation."""

    def __init__(self) -> None:
        self._usage = _usage_of_children()
        self.has_own = False

    def owning(self) -> _Parent:
        """Surrounds a step or handler of this execution."""
        return _Parent(self)

    async def were_stopped(self, error: BaseException) -> bool:
        """Whether the signal that stops the worker may have caused this error, by ending a child process too.

        The error cannot tell: a program that handles the signal exits with a code of its own choice.
        """
        is_disconnected = isinstance(error, BrokenExecutor | BrokenPipeError | EOFError)
        if not _is_handling.is_set() or not (is_disconnected or _usage_of_children() != self._usage):
            return False
        if not _signal.has_come:
            await asyncio.sleep(_SIGNAL_DELAY_SECONDS)
        may_use_child = self.has_own or _signal.may_share_children
        has_lost_child = is_disconnected or (may_use_child and _usage_of_children() != _signal.usages[0])
        return _signal.has_come and _signal.found_children and has_lost_child


class _Parent:
    """A step or handler, which may start processes."""

    def __init__(self, children: ChildProcesses) -> None:
        self._children, self._is_open = children, True

    def __enter__(self) -> None:
        self._outer = _on_start.get()
        _on_start.set(self._note_start)

    def __exit__(self, *_: object) -> None:
        self._is_open = False
        _on_start.set(self._outer)
        _signal.parents.discard(self)

    def _note_start(self) -> None:
        self._children.has_own = True
        if self._is_open and not _signal.has_come:
            _signal.may_share_children = _signal.may_share_children if _signal.parents else _has_children()
            _signal.parents.add(self)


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


@functools.cache
def _follow_starts() -> None:
    def noting(start: Callable[..., Any]) -> Callable[..., Any]:
        return functools.wraps(start)(lambda *args, **kwargs: (_on_start.get()(), start(*args, **kwargs))[1])

    _patches.wrap_process_starts(noting)


def _has_children() -> bool:
    """True also where Python cannot tell."""
    if sys.platform != "win32" and hasattr(os, "waitid"):
        try:
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        except ChildProcessError:
            return False
    return True


def _usage_of_children() -> object:
    """It changes whenever this process has waited for a child."""
    if sys.platform != "win32" and _is_handling.is_set():
        return resource.getrusage(resource.RUSAGE_CHILDREN)
    return None


if sys.platform != "win32":

    def _block_signals() -> None:
        """A pool may terminate a process before that has reset its handlers."""
        _on_start.get()()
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

    _patches.at_fork(before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_detach_fork)
