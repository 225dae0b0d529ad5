"""One execution of a run: calls the handler, and matches the node's answers to its requests."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from . import _exceptions, _intercept, _json, _results, _tracing
from ._awaits import Awaits
from ._connection import Connection, Frame
from ._context import Context, current_context
from ._errors import ConnectionDenied, MeshError, NotFound, from_wire
from ._files import Files, View, current_view
from ._http import segment
from ._scope import Scope, current_scope
from ._usage import Usage

if TYPE_CHECKING:
    from ._handler import Handler

log = logging.getLogger("meshnode")


class Execution:
    def __init__(
        self,
        connection: Connection,
        frame: Frame,
        handler: Handler,
        files: Files,
        on_end: Callable[[int], None],
        on_error: Callable[[Handler, MeshError], None],
    ) -> None:
        self.connection, self.frame, self.handler = connection, frame, handler
        self.files = files
        self.id: int = frame["id"]
        self.loop = asyncio.get_running_loop()
        self.usage = Usage()
        self.awaits = Awaits()
        self.has_plain_results = False
        """A step or a child has been called whose result is JSON data for lack of `keep_types`."""
        self.is_stopped = False
        """Nothing more may be sent about its steps, not even that they were canceled."""
        self.busy_tasks: list[asyncio.Task[Any]] = []
        """The tasks that are inside a step's function."""
        self.listeners: dict[str, Callable[[Frame], None]] = {}
        """Receivers of a child's chunks, by key."""
        self._waiting: dict[str, asyncio.Future[Frame]] = {}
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
            waiting = self._waiting.pop(frame["key"], None)
            if waiting is not None and not waiting.done():
                waiting.set_result(frame)

    def stop(self) -> None:
        if not self.is_stopped:
            self._task.cancel()
            self._abandon_steps()

    def send(self, kind: str, key: str, fields: Frame, field: str | None = None, value: bytes = b"") -> None:
        if self.is_stopped:
            raise asyncio.CancelledError
        self.connection.send({"type": kind, "id": self.id, "key": key, **fields}, field, value)

    async def request(self, kind: str, key: str, fields: Frame, field: str | None = None, value: bytes = b"") -> Frame:
        """Sends a frame, and waits for the node's answer."""
        self.send(kind, key, fields, field, value)
        answer: asyncio.Future[Frame] = self.loop.create_future()
        self._waiting[key] = answer
        try:
            return await answer
        except asyncio.CancelledError:
            self._waiting.pop(key, None)
            is_over = not answer.cancelled() and answer.done() and answer.result()["type"] == "result"
            if kind in ("step", "call", "sleep", "ask") and not is_over:
                self.cancel(key)
            raise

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

    async def emit(self, key: str, data: Any, adapter: Any = None) -> None:
        if self.handler.has_text_chunks and not isinstance(data, str) and adapter is None:
            raise TypeError(
                f"the chunks of '{self.handler.name}' are strings, not {type(data).__name__}; "
                "use ctx.progress(), or make the handler a generator of another type"
            )
        self.send("chunk", key, {}, "data", _json.encode_result(data, adapter, f"a chunk of '{self.handler.name}'"))
        await self.connection.pace()

    async def _run(self) -> None:
        try:
            with _tracing.continuing(self.frame.get("traceparent")):
                output = await self._execute()
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            if not self.is_stopped:
                self._fail(error)
        else:
            if not self.is_stopped:
                self._finish(self.files.finish_fields(), None if output is None else "output", output or b"")

    async def _execute(self) -> bytes | None:
        handler = self.handler
        scope = Scope(handler.package)
        current_scope.set(scope)
        _intercept.install()
        current_view.set(View(self.files))
        context = Context(self)
        current_context.set(context)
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
        for waiting in self._waiting.values():
            waiting.cancel()
        for task in set(self.busy_tasks) - {self._task}:
            task.cancel()

    def _ended(self, _: object) -> None:
        if not self._has_finished:
            self.connection.send({"type": "stopped", "id": self.id})
        self.files.is_closed = True
        self._on_end(self.id)
