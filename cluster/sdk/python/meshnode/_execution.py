"""One execution of a run: calls the handler, and matches the node's answers to its requests."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import threading
import weakref
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple, NoReturn

from . import _exceptions, _intercept, _json, _results, _tracing
from ._awaits import Awaits
from ._connection import Connection, Frame
from ._context import Context, current_context
from ._errors import ConnectionDenied, MeshError, NotFound, from_wire, node_too_old
from ._files import Files, View, current_view
from ._http import segment
from ._scope import Scope, current_scope
from ._timeouts import Timeouts
from ._undo import Undo
from ._usage import Usage

if TYPE_CHECKING:
    from ._handler import Handler

log = logging.getLogger("meshnode")


class Request(NamedTuple):
    """A frame that waits for its answer."""

    kind: str
    answer: asyncio.Future[Frame]
    scope: Scope | None

    @property
    def scopes(self) -> list[Scope]:
        return self.scope.chain() if self.scope else []


class Execution:
    def __init__(
        self,
        connection: Connection,
        frame: Frame,
        handler: Handler,
        files: Files,
        on_end: Callable[[int], object],
        on_error: Callable[[Handler, MeshError], None],
    ) -> None:
        self.connection, self.frame, self.handler = connection, frame, handler
        self.files = files
        self.id: int = frame["id"]
        self.loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        self.usage = Usage()
        self.awaits = Awaits()
        self.has_plain_results = False
        """A step or a child has been called whose result is JSON data for lack of `keep_types`."""
        self.is_stopped = False
        """Nothing more may be sent about its steps, not even that they were canceled."""
        self.busy_tasks: list[asyncio.Task[Any]] = []
        """The tasks that are inside a step's function."""
        self.last_receives: weakref.WeakKeyDictionary[asyncio.Task[Any], str] = weakref.WeakKeyDictionary()
        """For each task whose latest request is the wait for a signal, its key."""
        self.listeners: dict[str, Callable[[Frame], None]] = {}
        """Receivers of a child's chunks, by key."""
        self.has_deploys = "deploys" in connection.features
        self.has_changed: bool = frame.get("changed", False)
        """Other code than this has written the journal."""
        self.continuation: Frame | None = None
        """The `continue` of the `finish` frame."""
        self.requests: dict[str, Request] = {}
        self.timeouts = Timeouts(self)
        self.undo = None if frame.get("undo") is None else Undo(self, frame["undo"])
        self._suspended: list[asyncio.Future[NoReturn]] = []
        self._is_stalled = False
        self._has_finished = False
        self._on_end, self._on_error = on_end, on_error
        self._task = self.loop.create_task(self._run())
        self._task.add_done_callback(self._ended)

    def receive(self, frame: Frame) -> None:
        kind = frame["type"]
        if kind == "stop":
            self.stop()
        elif kind in ("chunk", "reset"):
            if listener := self.listeners.get(frame["key"]):
                listener(frame)
        elif kind in ("result", "execute", "recorded", "absent"):
            request = self.requests.pop(frame["key"], None)
            if request is not None and not request.answer.done():
                self.timeouts.note_activity(request.scope)
                request.answer.set_result(frame)
        elif kind == "canceled":
            self.timeouts.note_canceled(frame["key"])

    def stop(self) -> None:
        if not self.is_stopped:
            self._task.cancel()
            self._abandon_steps()

    def send(self, kind: str, key: str, fields: Frame, field: str | None = None, value: bytes = b"") -> None:
        if self.is_stopped:
            raise asyncio.CancelledError
        if self.undo is not None and key == "body":  # Readers have had the handler's chunks.
            return
        self.connection.send({"type": kind, "id": self.id, "key": key, **fields}, field, value)

    async def request(self, kind: str, key: str, fields: Frame, field: str | None = None, value: bytes = b"") -> Frame:
        """Sends a frame, and waits for the node's answer."""
        scope = current_scope.get()
        if (self._is_stalled and kind != "end") or (self.undo is not None and self.undo.suspends(scope)):
            await self.suspend()
        self.send(kind, key, fields, field, value)
        answer: asyncio.Future[Frame] = self.loop.create_future()
        self.requests[key] = Request(kind, answer, scope)
        self.timeouts.note_activity(scope)
        task = asyncio.current_task()
        assert task is not None
        if kind == "receive":
            self.last_receives[task] = key
        else:
            self.last_receives.pop(task, None)
        try:
            return await answer
        except asyncio.CancelledError:
            self.requests.pop(key, None)
            is_over = not answer.cancelled() and answer.done() and answer.result()["type"] == "result"
            # A signal that has come too late returns to the run's queue.
            if kind == "receive" or (kind in ("step", "call", "sleep", "ask") and not is_over):
                self.cancel(key)
            raise

    async def stall(self, key: str, reason: str) -> NoReturn:
        """Reports that the journal does not fit this code. The node then stops the execution."""
        if not self._is_stalled:
            self.send("stall", key, {"reason": reason[:1000]})
            self._is_stalled = True
        await self.suspend()

    async def suspend(self) -> NoReturn:
        """Waits until the execution has stopped."""
        if not self.is_stopped:
            self._suspended.append(future := self.loop.create_future())
            await future
        raise asyncio.CancelledError

    def skip(self, prefix: str) -> None:
        """Exempts the steps whose keys begin like this from the replay check. Any thread may call it."""
        if threading.get_ident() != self._thread:
            self.loop.call_soon_threadsafe(self.skip, prefix)
        elif self.has_deploys and not self.is_stopped:
            self.send("skip", prefix, {})

    def enter(self, scope: Scope) -> None:
        """Gives the current task a scope of its own."""
        current_scope.set(scope)
        if (task := asyncio.current_task()) is not None:
            self.timeouts.tasks[task] = scope

    def require_deploys(self, feature: str) -> None:
        if not self.has_deploys:
            raise node_too_old(feature)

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
        if not self.is_stopped:
            self.send("cancel", key, {})
            self.timeouts.note_cancel(key)

    async def emit(self, key: str, data: Any, adapter: Any = None) -> None:
        if self.handler.has_text_chunks and not isinstance(data, str) and adapter is None:
            raise TypeError(
                f"the chunks of '{self.handler.name}' are strings, not {type(data).__name__}; "
                "use ctx.progress(), or make the handler a generator of another type"
            )
        self.send("chunk", key, {}, "data", _json.encode_result(data, adapter, f"a chunk of '{self.handler.name}'"))
        await self.connection.pace()

    async def _run(self) -> None:
        output, failure = None, None
        try:
            with _tracing.continuing(self.frame.get("traceparent")):
                _intercept.install()
                current_view.set(View(self.files))
                current_context.set(context := Context(self))
                if self.undo is None:
                    output = await self._execute(context)
                else:
                    await self.undo.run(self._execute(context))
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            failure = error
        if self._is_stalled:
            await self.suspend()
        if self.is_stopped:
            return
        if self.undo is not None:
            self._finish({} if failure is None else {"error": _exceptions.describe(failure)})
        elif self.continuation is not None and not isinstance(failure, Exception):
            self._finish({**self.files.finish_fields(), "continue": self.continuation})
        elif failure is not None:
            self._fail(failure)
        else:
            self._finish(self.files.finish_fields(), None if output is None else "output", output or b"")

    async def _execute(self, context: Context) -> bytes | None:
        handler = self.handler
        current_scope.set(Scope(handler.package, self.timeouts))
        value = handler.parse_input(self.frame.get("input"))
        if not handler.streaming:
            output = await handler(value, context)
            self.awaits.check_at_end()
            return _json.encode_result(output, handler.output_adapter, f"the output of '{handler.name}'")
        async with contextlib.aclosing(handler.iterate(value, context)) as chunks:
            async for chunk in chunks:
                self.awaits.check()
                await self.emit("body", chunk, handler.output_adapter)
        self.awaits.check_at_end()
        return None

    def _fail(self, error: BaseException) -> None:
        described = _exceptions.describe(error)
        if self.has_plain_results and (hint := _results.hint_for(error)):
            described["hint"] = hint
        self._finish({"error": described})
        run, is_expected = self.frame.get("run", ""), isinstance(error, MeshError)
        log.warning(
            "run %s of %s failed: %s",
            run,
            self.handler.name,
            described["message"],
            exc_info=None if is_expected else error,
        )
        current_scope.set(None)
        self._on_error(self.handler, from_wire(described, self.handler.name, run))

    def _finish(self, fields: Frame, field: str | None = None, value: bytes = b"") -> None:
        self._has_finished = True
        self.connection.send({"type": "finish", "id": self.id, **fields, **self.usage.fields()}, field, value)
        self._abandon_steps()

    def _abandon_steps(self) -> None:
        """Cancels what the handler started and did not wait for."""
        self.is_stopped = True
        for request in self.requests.values():
            request.answer.cancel()
        for future in self._suspended:
            future.cancel()
        for task in set(self.busy_tasks) - {self._task}:
            task.cancel()

    def _ended(self, _: object) -> None:
        if not self._has_finished:
            self.connection.send({"type": "stopped", "id": self.id})
        self.files.is_closed = True
        self._on_end(self.id)
