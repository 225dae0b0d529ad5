"""One execution of a run, as its steps see it: matches the node's answers to its requests."""

from __future__ import annotations

import abc
import asyncio
import contextlib
import copy
import functools
import logging
import threading
from collections import deque
from collections.abc import Callable, Coroutine
from typing import Any, NamedTuple, NoReturn, Protocol

from .._errors import ConnectionDenied, NotFound
from .._network._connection import Connection, Frame, clock
from .._network._http import segment
from .._processes import ChildProcesses
from .._state._files import Files
from .._threads import Observer, current_observer, serves_thread
from .._values import _json
from .._values._usage import Usage
from ._awaits import Awaits
from ._exits import ExitGuard
from ._grant import Grant
from ._leftovers import ADVICE, Leftovers
from ._once import OnceGuard
from ._open_keys import OpenKeys
from ._options import Body, Options
from ._order import LOOKUPS, Order
from ._positions import CLIENT, REQUEST
from ._replay_waits import ReplayWaits
from ._scope import Scope, TimeoutWatch, as_prefix, current_scope, steps_around

log = logging.getLogger("meshnode")
# How long the next outcome waits for a thread to act on the last one.
_THREAD_SECONDS = 0.02
_READS_MAX = 4
_CANCELABLE = ("call", "actor", "chat", "mcp", "search", "sleep", "ask")


class Request(NamedTuple):
    """A frame that waits for its answer."""

    kind: str
    answer: asyncio.Future[Frame]
    scope: Scope | None

    @property
    def has_position(self) -> bool:
        return self.kind not in LOOKUPS

    @property
    def scopes(self) -> list[Scope]:
        return self.scope.chain() if self.scope else []


class ExecutedAgent(Protocol):
    """What steps need to know of a `Handler`."""

    name: str
    package: str
    keep_types: bool
    is_strict: bool
    records_steps: bool
    records_arguments: bool
    has_text_chunks: bool
    streaming: bool
    function: Callable[..., Any]
    input_type: Any

    def parse_input(self, value: Any) -> Any: ...


class Undoing(Protocol):
    """What steps tell an `Undo`."""

    def suspends(self, scope: Scope | None) -> bool: ...
    def contains(self, scope: Scope | None) -> bool: ...
    def keep(self, task: asyncio.Task[Any]) -> None: ...
    def missing_below(self, prefix: str) -> list[str]: ...
    async def collect(self, prefix: str, replay: Callable[[], Coroutine[Any, Any, Any]]) -> None: ...
    async def note(self, key: str, name: str, body: Body, options: Options) -> None: ...


class Execution(abc.ABC):
    timeouts: TimeoutWatch
    undo: Undoing | None
    _task: asyncio.Task[None] | None

    def __init__(self, connection: Connection, frame: Frame, handler: ExecutedAgent, files: Files) -> None:
        self.connection, self.frame, self.handler = connection, frame, handler
        self.files = files
        files.may_have_ended |= connection.is_check
        self.id: int = frame["id"]
        self.loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        self.order: Order | None = None
        """None in an ephemeral run, and in one whose journal does not give the order of its outcomes."""
        self.is_ordered: bool = frame.get("order", {}).get("exact", False)
        """Every execution of the run has followed the journal's order."""
        self.has_left_order = False
        """Tasks or threads may have seen their outcomes in another order, so the node compares all of a step's data."""
        self._grant = Grant(frame) if "grant" in frame else None
        self.usage = Usage()
        self.awaits = Awaits()
        self.has_plain_results = False
        """A step or a child has been called whose result is JSON data for lack of `keep_types`."""
        self.is_stopped = False
        """Nothing more may be sent about its steps, not even that they were canceled."""
        self.has_finished = False
        self.is_canceled = False
        self.busy_tasks: list[asyncio.Task[Any]] = []
        """The tasks that are inside a step's function."""
        self.busy_scopes: set[Scope] = set()
        """The scopes of the steps that a handover waits for."""
        self.children = ChildProcesses()
        self.received: dict[str, Scope] = {}
        """The waits that have got a signal, the oldest first."""
        self.canceled: set[str] = set()
        """The steps that the function has waited for, and that an earlier execution canceled."""
        self.on_stop: list[Callable[[], object]] = []
        self.on_wait: Callable[[], object] | None = None
        """Called at each request that counts for `is_waiting`."""
        self.listeners: dict[str, Callable[[Frame], None]] = {}
        """Receivers of a child's chunks, by key."""
        self.has_changed: bool = frame.get("changed", False)
        """Other code than this has written the journal."""
        self.continuation: Frame | None = None
        """The `continue` of the `finish` frame."""
        self.cleanups: list[Callable[[], object]] = []
        """Called once the run has completed."""
        self.requests: dict[str, Request] = {}
        self.repeatable: tuple[str, ...] = (CLIENT,)
        """The prefixes of keys that the handler may ask for again, which the node allows only in another execution."""
        self._failures: deque[tuple[BaseException, str]] = deque(maxlen=64)
        self._open_keys = OpenKeys()
        self._results: dict[str, Frame] = {}
        self._has_news = frame.get("attempt", 1) == 1
        self._thread_timer: asyncio.TimerHandle | None = None
        self._thread_observer: Observer | None = None
        self._once_guard: OnceGuard | None = None
        self._warnings: set[str] = set()
        self.is_stalled = False
        self.stalled_steps: set[str] = set()
        """The steps in progress that the stall holds up. They neither time out nor end."""

    @abc.abstractmethod
    def stop(self) -> None:
        """Cancels the handler and its steps."""

    @abc.abstractmethod
    def watch_replay(self) -> None:
        """The function may be unable to go on."""

    @property
    def is_replaying(self) -> bool:
        return self.order.is_replaying if self.order else not self._has_news

    @functools.cached_property
    def replay_waits(self) -> ReplayWaits:
        return ReplayWaits(self)

    @functools.cached_property
    def leftovers(self) -> Leftovers | None:
        """None if no replay depends on the tasks of a step."""
        if self.order is None or not self.is_ordered or self.undo is not None:
            return None
        return Leftovers(self.order, lambda: self.is_stopped)

    @property
    def is_last(self) -> bool:
        """No execution follows, except for an undo."""
        return self.has_finished or self.is_canceled

    @property
    def is_waiting(self) -> bool:
        return any(each.kind not in ("step", "end") for each in self.requests.values())

    def receive(self, frame: Frame) -> None:
        kind = frame["type"]
        if self._grant is not None:
            self._grant.receive(frame)
        if kind in ("chunk", "reset", "result") and (listener := self.listeners.get(frame["key"])):
            listener(frame)
        if kind == "stop":
            self.is_canceled = frame.get("reason") == "canceled"
            self.stop()
        elif kind == "absent" and frame["key"].startswith(CLIENT):
            pass  # A retry has copied the step, and executes it anew.
        elif kind in ("result", "execute", "recorded", "absent", "canceled", "order"):
            (self.order.receive if self.order else self.answer)(frame)

    def answer(self, frame: Frame) -> None:
        """Gives an answer to the task that waits for it."""
        if frame["type"] == "canceled":
            self.canceled.add(frame["key"])
            self.timeouts.note_canceled(frame["key"])
        elif (request := self.requests.pop(frame["key"], None)) is not None and not request.answer.done():
            self._has_news |= request.has_position and (request.kind == "receive" or not frame.get("replayed"))
            self.timeouts.note_activity(request.scope)
            request.answer.set_result(frame)

    def send_note(self, events: list[Frame]) -> None:
        if self.undo is None and not self.is_stopped:
            self.connection.send({"type": "note", "id": self.id, "events": events})
            if self._grant is not None:
                self._grant.barriers += 1

    def send(self, kind: str, key: str, fields: Frame, field: str | None = None, value: bytes = b"") -> None:
        if self.is_stopped:
            raise asyncio.CancelledError
        if self.undo is not None and key == "body":  # Readers have had the handler's chunks.
            return
        frame = {"type": kind, "id": self.id, "key": key, **fields}
        if self._grant is not None:
            if kind in ("step", "end"):
                frame["clock"] = clock()
            if kind == "step":
                self._grant.open.add(key)
            elif kind == "cancel":
                self._grant.open.discard(key)
                self._grant.barriers += 1
        self.connection.send(frame, field, value)

    def _send_new_step(self, order: Order, grant: Grant, key: str, fields: Frame) -> None:
        # On a congested connection the frame waits. A step that then blocked the loop would not show in its run.
        is_open = order.is_live and not self.connection.is_draining and not self.connection.is_congested
        if is_open and grant.covers(fields, len(self.requests)):
            self.send("step", key, {**fields, "begun": True})
            order.begin(grant.execute(key, fields))
        else:
            self.send("step", key, fields)

    async def request(
        self, kind: str, key: str, fields: Frame, field: str | None = None, value: bytes = b"", *, shield: bool = False
    ) -> Frame:
        """Sends a frame, and waits for the node's answer. With `shield`, it waits in spite of a cancel."""
        scope = current_scope.get()
        is_held_up = self.is_stalled and (kind != "end" or key in self.stalled_steps)
        if is_held_up or (self.undo is not None and self.undo.suspends(scope)):
            await self.suspend()
        if is_shared := key.startswith(self.repeatable) and kind not in ("end", "peek"):
            await self._open_keys.wait(key)
        if key in self._results:
            return copy.deepcopy(self._results[key])
        if scope is not None and scope.step is not None:
            if kind != "end" and kind not in LOOKUPS:
                self._follow_tasks(scope, kind, key)
            scope.step.has_steps = True
            if scope.served is not None:
                fields = scope.served.with_part(kind, key, fields)
            if scope.step.needs_format:
                self.timeouts.format.is_current(scope)
            for wrapper in scope.step.departures:
                self.timeouts.format.note_departure(scope, wrapper)
        if self.order is None or self.is_stopped or self._polls(scope, kind, fields):
            self.send(kind, key, fields, field, value)
        elif key.startswith(CLIENT):
            self.order.bypass(key)
            self.send(kind, key, fields, field, value)
        else:
            self._thread_has_acted()
            if scope is not None and scope.sleep is not None and kind != "end" and kind not in LOOKUPS:
                scope.sleep = None
                if self.is_ordered and self.order.is_live and self.timeouts.has_branches:
                    self.order.record(REQUEST, key, [key])
            if kind == "step" and self._grant is not None and self.order.is_new(key):
                send = functools.partial(self._send_new_step, self.order, self._grant, key, fields)
            else:
                send = functools.partial(self.send, kind, key, fields, field, value)
            if (fields.get("once") or kind == "actor") and self.undo is None and self.order.is_new(key):
                self._once_guard = self._once_guard or OnceGuard(self.order, self.frame["order"])
                send = functools.partial(self._once_guard.send, self, key, send)
            self.order.ask(kind, key, send, at_once=self.undo is not None and self.undo.contains(scope))
        answer: asyncio.Future[Frame] = self.loop.create_future()
        self.requests[key] = Request(kind, answer, scope)
        self.timeouts.note_activity(scope)
        if self.on_wait is not None and kind not in ("step", "end"):
            self.on_wait()
        task = asyncio.current_task(self.loop)
        assert task is not None
        if is_shared:
            self._open_keys.hold(key, task)
        try:
            while shield and not answer.done():
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.shield(answer)
            frame = await answer
        except asyncio.CancelledError:
            self.requests.pop(key, None)
            if self.order is not None:
                self.order.drop(key)
            is_over = not answer.cancelled() and answer.done() and answer.result()["type"] == "result"
            # A signal that has come too late returns to the run's queue.
            if kind == "receive" or (kind in _CANCELABLE and not is_over):
                self.cancel(key)
            raise
        if kind == "receive" and scope is not None and not frame.get("error"):
            self.received[key] = scope
        if self.order is not None and self.requests and frame["type"] != "execute" and serves_thread(task):
            self._thread_has_acted()
            self.order.pause()
            self._thread_observer = current_observer.get()
            self._thread_timer = self.loop.call_later(_THREAD_SECONDS, self._thread_has_acted)
        if key.startswith(self.repeatable) and frame["type"] in ("result", "recorded") and kind != "peek":
            outcome = fields if frame["type"] == "recorded" else frame
            kept: Frame = {name: outcome[name] for name in ("value", "exact", "error", "changes") if name in outcome}
            self._results[key] = {"type": "result", **copy.deepcopy(kept)}
            self._open_keys.release(key)
        return frame

    def _follow_tasks(self, scope: Scope, kind: str, key: str) -> None:
        """A replay does not call the function of a step that has ended, so it would not create that step's tasks."""
        if self.is_stopped or self.leftovers is None or key.startswith(CLIENT):
            return
        if (step := scope.ended_step()) is not None:
            if not key.startswith(f"{as_prefix(step.key)}/"):
                return
            name = step.key.rpartition("/")[2].partition("#")[0]
            text = f"a task outlived the step '{name}' and takes further steps, which a replay would leave out"
            self.warn_once(f"{text}; {ADVICE}")
        self.leftovers.note_request(scope, kind, key)

    async def confirm_start(self, execute: Frame) -> None:
        """Raises if the execution has stopped since the step was allowed, as when another task has blocked the loop."""
        if execute.get("granted") and self._grant is not None and not self._grant.has_term:
            await self.request("peek", f"{execute['key']}~start", {})  # A `stop` comes before the answer.
        if self.is_stopped:
            raise asyncio.CancelledError

    def awaits_answer(self, key: str) -> bool:
        return key in self.requests

    def send_busy(self) -> None:
        """Puts off the parking of the run."""
        if self.frame.get("diagnostics"):
            self.connection.send({"type": "busy", "id": self.id})

    def _polls(self, scope: Scope | None, kind: str, fields: Frame) -> bool:
        """A task that only reads the same again and again must not hold back the outcomes of the others."""
        if scope is None:
            return False
        if kind not in ("history", "file"):
            scope.reads = []
            return False
        scope.reads = [*scope.reads[-_READS_MAX:], fields]
        return scope.reads.count(fields) > _READS_MAX

    def note_job_end(self) -> None:
        """The next outcome need not wait for a thread that has ended."""
        if self._thread_observer is not None and not self._thread_observer.released:
            self._thread_has_acted()

    def _thread_has_acted(self) -> None:
        if self._thread_timer is not None and self.order is not None:
            self._thread_timer.cancel()
            self._thread_timer = None
            self.order.resume()

    def failed(self, key: str, error: BaseException) -> BaseException:
        """Notes the exception that a step raises to the handler, and returns it."""
        self._failures.append((error, key))
        return error

    def failure_fields(self, error: BaseException) -> Frame:
        """For the `finish` frame: the outermost step that has raised this very exception."""
        return next(({"step": key} for raised, key in reversed(self._failures) if raised is error), {})

    def containing_exit(self) -> ExitGuard:
        return ExitGuard(self._task)

    def warn(self, key: str, text: str) -> None:
        """Logs the text, and makes it a warning of the run if the run takes diagnostics."""
        log.warning("run %s: %s", self.frame.get("run"), text)
        if self.frame.get("diagnostics") and not self.is_stopped:
            self.connection.send({"type": "warn", "id": self.id, "key": key, "message": text[:512]})

    def warn_once(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            self.warn("", text)

    def report_stall(self, key: str, reason: str, held: str | None = None) -> None:
        """Reports that the journal does not fit this code. The node then stops the execution.

        The node first waits for each step in progress, unless a stall lies inside it. `held` is the key of a new step
        that will never be sent, so the steps around that one cannot end. Nor can those whose requests the replay holds.
        """
        if not self.is_stalled:
            self.send("stall", key, {"reason": reason[:1000]})
            self.is_stalled = True
        for each, request in self.requests.items():
            if each == held or (self.order is not None and self.order.holds(each) and request.has_position):
                self.hold_up(steps_around(request.scope))

    def blocked_steps(self) -> set[str]:
        """After a stall: the steps that it holds up, and those that wait for an outcome behind a missing position."""
        if not self.is_stalled or (order := self.order) is None or order.missing() is None:
            return self.stalled_steps
        waiting = (steps_around(each.scope) for key, each in self.requests.items() if key in order.asked)
        return self.stalled_steps.union(*waiting)

    def hold_up(self, steps: set[str]) -> None:
        for key in steps - self.stalled_steps:
            self.stalled_steps.add(key)
            # The node would otherwise wait for the step's end. It keeps the first reason.
            self.send("stall", f"{key}/stall", {"reason": "another step has stalled"})

    async def stall(self, key: str, reason: str) -> NoReturn:
        self.report_stall(key, reason)
        await self.suspend()

    async def suspend(self) -> NoReturn:
        """Waits until the execution has stopped."""
        if not self.is_stopped:
            if self.is_stalled:
                self.hold_up(steps_around(current_scope.get()))
            future = self.loop.create_future()
            self.on_stop.append(future.cancel)
            await future
        raise asyncio.CancelledError

    def skip(self, prefix: str) -> None:
        """Exempts the steps whose keys begin like this from the replay check. Any thread may call it."""
        if threading.get_ident() != self._thread:
            self.loop.call_soon_threadsafe(self.skip, prefix)
        elif not self.is_stopped:
            self.send("skip", prefix, {})
            if self.order is not None:
                self.order.skip(prefix)

    def enter(self, scope: Scope) -> None:
        """Gives the current task a scope of its own."""
        current_scope.set(scope)
        if (task := asyncio.current_task()) is not None:
            self.timeouts.tasks[task] = scope

    async def has_begun(self, key: str) -> bool:
        """Whether an earlier execution has begun the step or the child."""
        if self.frame.get("attempt", 1) == 1:
            return False
        if (await self.request("peek", key, {}))["type"] == "result":
            return True
        try:
            run = await self.files.transport.get(f"/v1/runs/{segment(self.frame['run'])}")
        except (NotFound, ConnectionDenied):  # The role `worker` reads only the runs that its key has started.
            return False
        return any(step["key"] == key for step in run["steps"])

    def cancel(self, key: str) -> None:
        self._open_keys.release(key)
        if not self.is_stopped:
            self.received.pop(key, None)
            if self.order is None:
                self.send("cancel", key, {})
            else:
                self.order.cancel(key, functools.partial(self.send, "cancel", key, {}))
            self.timeouts.note_cancel(key)

    async def emit(self, key: str, data: Any, adapter: Any = None) -> None:
        if self.handler.has_text_chunks and not isinstance(data, str) and adapter is None:
            raise TypeError(
                f"the chunks of '{self.handler.name}' are strings, not {type(data).__name__}; "
                "use ctx.progress(), or make the handler a generator of another type"
            )
        self.send("chunk", key, {}, "data", _json.encode_result(data, adapter, f"a chunk of '{self.handler.name}'"))
        await self.pace()

    async def pace(self) -> None:
        """After a chunk. Whether the task yields to the run's other tasks must not depend on the clock."""
        if self.order is None or (scope := current_scope.get()) is None or scope.is_plain_step:
            await self.connection.pace()
        elif self.connection.is_congested:
            self.order.pause()
            try:
                await self.connection.pace()
            finally:
                self.order.resume()
        else:
            scope.yields = 0
            await (asyncio.sleep(0) if self.timeouts.has_branches else self.connection.pace())
