"""Step keys that are the same in every execution of a run, however its tasks interleave.

A key is a scope, a name, and a count of that name within the scope. Each asyncio task has a scope of its own: its
creator's plus its creation number. A task factory assigns it, and a context variable carries it.
"""

from __future__ import annotations

import asyncio
import functools
import hashlib
import sys
import threading
import traceback
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass, field
from types import FrameType
from typing import Any, Protocol

from ._served import ServedCall
from ._tries import Tries
from ._wakeups import Wakeups
from ._wrappers import module_of, wraps

_PREFIX_BYTES_MAX = 256
_NAME_BYTES_MAX = 128
_EXPIRY_POLL_SECONDS = 0.01
_ESCAPES = str.maketrans({"%": "%25", "/": "%2F", "#": "%23"})
# Coroutines of these modules have their keys before they start.
_KEYED_MODULES = frozenset(
    ["meshnode._threads", "meshnode._waiting", "meshnode._worker._runner"]
    + [
        f"{__package__}.{name}"
        for name in (
            "_context",
            "_methods",
            "_child_methods",
            "_current_run",
            "_steps",
            "_step_options",
            "_branches",
            "_chat",
        )
    ]
)
# These start timeouts only for their callers, or await what they are given.
_INTERMEDIARIES = ("asyncio.", "async_timeout", *(f"{__package__}.{each}" for each in ("_branches", "_steps", "_loop")))


class RunFormat(Protocol):
    """What scopes and tasks ask a `Format`."""

    @property
    def task_names(self) -> set[str]: ...
    def is_current(self, scope: Scope) -> bool: ...
    def is_current_for_thread(self, scope: Scope, wrapper: str | None) -> bool: ...
    def note_departure(self, scope: Scope, wrapper: str = "") -> None: ...
    def keeps(self, wrapper: str) -> bool: ...


class TimeoutWatch(Protocol):
    """What scopes and their execution tell `Timeouts`."""

    tasks: weakref.WeakKeyDictionary[asyncio.Task[Any], Scope]
    is_ordered: bool
    has_branches: bool

    @property
    def format(self) -> RunFormat: ...
    def wakeups_for(self, scope: Scope) -> Wakeups | None: ...
    def note_foreign_task(self) -> None: ...
    def note_callback(self) -> None: ...
    def note_timer(self, timer: Timer) -> None: ...
    def expire(self, timer: Timer) -> None: ...
    def must_wait(self, timer: Timer) -> bool: ...
    def note_activity(self, scope: Scope | None) -> None: ...
    def note_cancel(self, key: str) -> None: ...
    def note_canceled(self, key: str) -> None: ...


class Timer:
    """The timer of one timeout."""

    handle: asyncio.TimerHandle

    def __init__(
        self, scope: Scope, callback: Callable[..., Any], arguments: tuple[Any, ...], is_foreign: bool
    ) -> None:
        self.scope, self._callback, self._arguments = scope, callback, arguments
        self.is_foreign = is_foreign
        """A library has started it."""
        self.has_steps = False
        """A step was asked for or answered in its scope since it began."""
        self.has_expired = self.has_fired = False
        self.was_overdue = False
        """Its time was over when its block began."""
        self.number = scope.count(f"/timer/{scope.taken}") if not is_foreign else 0
        """How many timeouts its scope has started before it, since its last key."""

    @property
    def is_active(self) -> bool:
        """True until the block that it limits has been left."""
        if self.has_fired and (state := getattr(getattr(self._callback, "__self__", None), "_state", None)):
            return bool(state.name == "EXPIRING")
        return not self.handle.cancelled()

    def fire(self) -> None:
        if self.is_active and not self.has_fired:
            self.has_fired = True
            self._callback(*self._arguments)
            if self._callback.__name__ != "_release_waiter":  # The others no longer cancel their timer.
                self.handle.cancel()

    def expire(self) -> None:
        self.has_expired = True
        if self.scope.timeouts.must_wait(self):
            asyncio.get_running_loop().call_later(_EXPIRY_POLL_SECONDS, self.expire)
        else:
            self.scope.timeouts.expire(self)


@dataclass
class StepScope:
    """The innermost step around a scope."""

    key: str
    task: weakref.ref[asyncio.Task[Any]]
    """The one that calls its function."""
    has_steps: bool = False
    is_resumed: bool = False
    """The journal has positions inside it, which its function may reach before it takes a step."""
    has_ended: bool = False
    """Tasks that its function has created may go on."""
    callbacks: int = 0
    """How many its function has scheduled."""
    needs_format: bool = False
    """Its function has done something that depends on the run's `Format`."""
    departures: tuple[str, ...] = ()
    """What `Format.note_departure` has put off until the function takes a step."""
    is_later_try: bool = False
    """It or a step around it has had an earlier try, among whose steps the node looks for those inside it."""
    unanswered: set[str] = field(default_factory=set)
    """The keys of the actor steps inside it whose outcome is unknown. Another try would send their messages again."""

    @functools.cached_property
    def tasks(self) -> weakref.WeakKeyDictionary[asyncio.Task[Any], str]:
        """The further tasks inside it that have taken steps, with their prefixes."""
        return weakref.WeakKeyDictionary()

    @functools.cached_property
    def created(self) -> weakref.WeakKeyDictionary[asyncio.Task[Any], str]:
        """The program's tasks inside it, with their prefixes."""
        return weakref.WeakKeyDictionary()

    @functools.cached_property
    def shielded(self) -> weakref.WeakKeyDictionary[asyncio.Task[Any], str]:
        """The program's tasks inside it that began under a shield, with their prefixes."""
        return weakref.WeakKeyDictionary()


def _follows_interrupt(error: BaseException | None) -> bool:
    """Whether the error is a cancel or a timeout, or was raised while one was being handled."""
    seen: set[int] = set()
    while error is not None and id(error) not in seen:
        if isinstance(error, (asyncio.CancelledError, asyncio.TimeoutError, TimeoutError)):
            return True
        seen.add(id(error))
        error = None if _comes_from_step(error) else error.__context__
    return False


def _comes_from_step(error: BaseException) -> bool:
    """A replay rebuilds such an error without its context."""
    modules = (frame.f_globals.get("__name__") for frame, _ in traceback.walk_tb(error.__traceback__))
    return f"{__package__}._steps" in modules


class Scope:
    def __init__(self, package: str, timeouts: TimeoutWatch, prefix: str = "", outer: Scope | None = None) -> None:
        self.package = package
        """The top-level package of the handler."""
        self.created_by: tuple[str, Scope] | None = None
        """For the scope of a task: the top-level package of its function, and its creator's scope."""
        self.task: weakref.ref[asyncio.Task[Any]] | None = None
        """For the scope of a task inside a step: that task."""
        self.is_library_task = False
        """A library has created its task, for a coroutine of asyncio such as `wait_for`."""
        self.is_program_task = False
        """Its task executes the program's code, which may lie outside the handler's package."""
        self.prefix, self.timeouts, self._outer = prefix, timeouts, outer
        self.thread = threading.get_ident()
        """The one that has created it."""
        self.active_at = 0.0
        """When a request in or below this scope was last sent or answered. Kept only while a replay needs it."""
        self.timers: list[Timer] = []
        """The timeouts that were started in this scope, the oldest first. Some may have ended."""
        self.alarms: list[asyncio.TimerHandle] = []
        """Its other timers, such as that of `asyncio.sleep`. Some may have ended."""
        self.sleep: asyncio.Future[Any] | None = None
        """Its latest `asyncio.sleep` without a result, unless it has taken a step since."""
        self.yields = 0
        """How often its task has yielded to the loop without waiting for anything."""
        self.open_tasks = 0
        """The tasks that it has created for the handler's own functions, and that have not ended."""
        self.step: StepScope | None = outer.step if outer else None
        self.served: ServedCall | None = outer.served if outer else None
        """The innermost tool of a chat around it."""
        self.tries: Tries | None = outer.tries if outer else None
        """Those of the graph's node around it, if that has a retry policy."""
        self.reads: list[object] = []
        """Its latest requests for the history or a file, since its last step."""
        self.taken = 0
        """How many keys it has given out."""
        self._counts: dict[str, int] = {}
        self._began_in_cleanup = False

    @property
    def is_plain_step(self) -> bool:
        """It is inside a step that has taken no steps, so no replay depends on what happens here."""
        return self.step is not None and not self.step.has_steps

    @property
    def is_cleanup(self) -> bool:
        """Inside a step: the caller, or the creator of this scope, is handling a cancel or a timeout."""
        return self._began_in_cleanup or _follows_interrupt(sys.exc_info()[1])

    def ended_step(self) -> StepScope | None:
        """A step around it whose function has ended in any way."""
        return next((each.step for each in self.chain() if each.step and each.step.has_ended), None)

    def steps(self) -> list[StepScope]:
        """The steps around it. One may occur several times."""
        return [each.step for each in self.chain() if each.step]

    def active_timers(self) -> list[Timer]:
        """The timeouts around it, the innermost first."""
        timers: list[Timer] = []
        scope: Scope | None = self
        while scope is not None:
            if scope.timers:
                timers += (timer for timer in reversed(scope.timers) if timer.is_active)
            scope = scope._outer
        return timers

    def key(self, name: str) -> str:
        name, self.taken = escaped(name), self.taken + 1
        key = f"{self.prefix}{name}#{self.count(name)}"
        for observe in key_observers:
            observe(self, key)
        return key

    def chain(self) -> list[Scope]:
        """This scope and those in which it runs, the innermost first."""
        scopes = [self]
        while (outer := scopes[-1]._outer) is not None:
            scopes.append(outer)
        return scopes

    def below(self, key: str) -> Scope:
        """The scope inside a step or branch."""
        scope = Scope(self.package, self.timeouts, as_prefix(key) + "/", current_scope.get())
        scope._began_in_cleanup = self.step is not None and self.is_cleanup
        return scope

    def for_task(self, coroutine: Any, caller: FrameType) -> Scope:
        module = module_of(coroutine)
        # `wait_for` creates a task before Python 3.12 and none since. A run must be able to move between the two.
        if module in _KEYED_MODULES or is_in(asyncio.tasks.wait_for, caller):
            return self
        # A library may create tasks in one execution and not in the next, for example to fill a connection pool.
        # Counting them by function keeps them from shifting any other task's number.
        is_own = module.partition(".")[0] == self.package
        origin = "" if is_own else _shortened(getattr(coroutine, "__qualname__", "task"), _NAME_BYTES_MAX) + "."
        scope = self.below(f"{self.prefix}{origin}{self.count('/' + origin)}")
        scope.created_by = (module.partition(".")[0], self)
        scope.is_library_task = module.startswith("asyncio.") and is_called_by_library(self, caller)
        frame = getattr(coroutine, "cr_frame", None)
        scope.is_program_task = is_own or not (frame is None or scope.is_library_task or _is_library(self, frame))
        return scope

    def note_task(self, task: asyncio.Task[Any]) -> None:
        def ended(_: object) -> None:
            self.open_tasks -= 1

        self.open_tasks += 1
        task.add_done_callback(ended)

    def count(self, name: str) -> int:
        count = self._counts.get(name, 0)
        self._counts[name] = count + 1
        return count


current_scope: ContextVar[Scope | None] = ContextVar("meshnode_scope", default=None)
key_observers: list[Callable[[Scope, str], None]] = []
"""Adapters that must know each key that is taken."""


def is_in(function: Any, frame: FrameType | None) -> bool:
    """Whether this function of asyncio has led to the frame."""
    while frame is not None and frame.f_globals.get("__name__", "").startswith("asyncio."):
        if frame.f_code is function.__code__:
            return True
        frame = frame.f_back
    return False


def is_called_by_library(scope: Scope, frame: FrameType) -> bool:
    """Whether a library, and not the handler's code, has called the function of asyncio that has led to the frame."""
    task = asyncio.current_task() if asyncio._get_running_loop() else None
    # The frames beyond it belong to the code that runs the loop.
    outermost = getattr(task.get_coro(), "cr_frame", None) if task else None
    inner = None
    while frame.f_back:
        if not frame.f_globals.get("__name__", "").startswith(_INTERMEDIARIES):
            if not (_is_library(scope, frame) and wraps(frame, inner) and scope.timeouts.format.is_current(scope)):
                break
            scope.timeouts.format.note_departure(scope)
        if frame is outermost:
            return scope.is_library_task
        inner, frame = frame, frame.f_back
    return _is_library(scope, frame)


def _is_library(scope: Scope, frame: FrameType) -> bool:
    package = frame.f_globals.get("__name__", "").partition(".")[0]
    return package != scope.package and (package == "meshnode" or "-packages" in frame.f_code.co_filename)


def as_prefix(key: str) -> str:
    """A key as the start of the keys inside its step."""
    return _shortened(key, _PREFIX_BYTES_MAX)


def escaped(name: str) -> str:
    """A name as part of a key."""
    return _shortened(name.translate(_ESCAPES), _NAME_BYTES_MAX)


def _shortened(text: str, limit: int) -> str:
    if len(text) <= limit and text.isascii():
        return text
    data = text.encode(errors="backslashreplace")
    if len(data) <= limit:
        return data.decode()
    return f"{data[:40].decode(errors='ignore')}~{hashlib.blake2b(data, digest_size=12).hexdigest()}"


def steps_around(scope: Scope | None) -> set[str]:
    """The keys of those in progress."""
    return {step.key for step in scope.steps() if not step.has_ended} if scope else set()
