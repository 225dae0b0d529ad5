"""Calls the handler for one execution of a run, and reports its outcome."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
from collections.abc import Callable

from .. import _tracing
from .._actors._calls import current_run
from .._changes._tracker import Tracker
from .._errors import MeshError, from_wire
from .._network._connection import Connection, Frame, clock
from .._recording import current_recorder
from .._run import _stalls
from .._run._actor_calls import RunCalls
from .._run._client_calls import ClientCalls
from .._run._context import Context, current_context
from .._run._execution import Execution
from .._run._format import warn_of_other_python
from .._run._handover import hand_over_if_signaled
from .._run._lingering import Lingering, current_lingering
from .._run._order import Order
from .._run._parking import ParkingGuard
from .._run._scope import Scope, current_scope
from .._run._step_changes import note_loss
from .._run._tasks import install_task_factory
from .._run._thread_keys import ThreadKeys, current_keys, has_racing_threads
from .._run._timeouts import Timeouts
from .._run._undo import Undo
from .._run._unordered_timeouts import UnorderedTimeouts
from .._run._watchdog import Watchdog
from .._state._files import Files, View, current_view
from .._threads import current_observer
from .._values import _exceptions, _json, _results
from .._values._exact import check_result
from .._values._inputs import with_input_note
from ._handler import Handler

log = logging.getLogger("meshnode")


class Runner(Execution):
    handler: Handler
    undo: Undo | None

    def __init__(
        self,
        connection: Connection,
        frame: Frame,
        handler: Handler,
        files: Files,
        on_end: Callable[[int], object],
        on_error: Callable[[Handler, MeshError], None],
    ) -> None:
        super().__init__(connection, frame, handler, files)
        self._notes: list[list[Frame]] = []
        self._has_notes: asyncio.Event | None = None
        self._exact: Frame = {}
        """The member of `finish` with the note of the output."""
        self._watchdog: Watchdog | None = None
        self.undo = None if frame.get("undo") is None else Undo(self, frame["undo"])
        is_gated = frame.get("session") is not None or handler.spec.max_concurrency is not None
        self._lingering = Lingering() if is_gated else None
        self._lingers = False
        is_replay = self.frame.get("diagnostics") and any(
            self.frame.get("order", {}).get(keys) for keys in ("ended", "open")
        )
        self._ending = _stalls.Ending(self.handler.function, self.handler.package) if is_replay else None
        self._on_end, self._on_error = on_end, on_error
        self._begin_order()
        install_task_factory(self.loop)
        token = current_scope.set(Scope(handler.package, self.timeouts))
        self._task = self.loop.create_task(self._run())
        current_scope.reset(token)
        self._task.add_done_callback(self._ended)

    @functools.cached_property
    def timeouts(self) -> Timeouts:  # type: ignore[override]
        """Created again if a thread uses its context after `_release`."""
        return (Timeouts if self.is_ordered else UnorderedTimeouts)(self)

    def stop(self) -> None:
        if not self.is_stopped and self._task is not None:
            if self.is_canceled and self._lingering is not None:
                self._lingers = True
                self._lingering.watch([self._task, *self.busy_tasks], self.send_busy, self._leave)
            self._task.cancel()
            self._abandon_steps()

    def receive(self, frame: Frame) -> None:
        install_task_factory(self.loop)
        if frame["type"] == "note":
            self._notes.append(frame["events"])
            self._begin_order()
        elif frame["type"] != "describe":
            super().receive(frame)
        elif not self.is_stopped:
            handler, key = self.handler, frame["key"]
            with_input = handler.records_steps and (handler.records_arguments or frame["input"])
            self.send("described", key, _stalls.describe(self, key, handler.package, with_input))

    def _begin_order(self) -> None:
        if (recorded := self.frame.get("order")) is not None and len(self._notes) == recorded["notes"]:
            self.order = Order(self, recorded, [event for events in self._notes for event in events])
            warn_of_other_python(self, self.order)
            if self._has_notes is not None:
                self._has_notes.set()
            if not self.order.is_live:
                self.watch_replay()

    def watch_replay(self) -> None:
        if self.order is not None:
            self._watchdog = self._watchdog or Watchdog(self, self.order)
            self._watchdog.start()

    async def _run(self) -> None:
        output, failure = None, None
        current_run.set(calls := RunCalls(self))
        current_scope.set(None)
        if self.order is None and "order" in self.frame:
            self._has_notes = asyncio.Event()
            await self._has_notes.wait()
        if self.is_ordered and self.undo is None and not self.connection.is_check:
            self.on_wait = self._guard_parking
        try:
            with _tracing.continuing(self.frame.get("traceparent")), self.children.owning():
                current_view.set(View(self.files))
                self._follow_data_and_threads()
                current_recorder.set(ClientCalls(self))
                current_lingering.set(self._lingering)
                current_context.set(context := Context(self))
                if self.undo is None:
                    output = await self._execute(context)
                    self.files.flush()
                else:
                    await self.undo.run(self._execute(context))
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            failure = error
        calls.warn()
        current_run.set(None)
        if isinstance(failure, Exception) and not self.failure_fields(failure):
            await hand_over_if_signaled(self, failure)
        if self.is_stalled:
            await self.suspend()
        if self.is_stopped:
            return
        place = self._ending.fields(failure) if self._ending else {}
        if self.undo is not None:
            self._finish({} if failure is None else {"error": _exceptions.describe(failure)})
        elif self.continuation is not None and not isinstance(failure, Exception):
            self._finish({**self.files.finish_fields(), **place, "continue": self.continuation})
        elif failure is not None:
            self._fail(failure, place)
        else:
            fields = self.files.finish_fields() | place | self._exact
            self._finish(fields, None if output is None else "output", output or b"")

    def _guard_parking(self) -> None:
        self.on_wait = None
        ParkingGuard(self)

    def _follow_data_and_threads(self) -> None:
        handler, tracker, keys = self.handler, None, None
        if self.order is not None:
            on_loss = functools.partial(note_loss, self, set())
            tracker = Tracker.of_handler(handler.function, handler.package, self.warn, on_loss, lambda: self.is_stopped)
            recorded = [*self.frame["order"]["ended"], *self.frame["order"]["open"]]
            keys = ThreadKeys(self.order, recorded, handler.package, self.note_job_end) if self.is_ordered else None
            if recorded and has_racing_threads(recorded):
                self.has_left_order = True
                self.warn("", "several threads have taken steps, and a replay may run their code in another order")
        current_observer.set(tracker)
        current_keys.set(keys)

    async def _execute(self, context: Context) -> bytes | None:
        handler = self.handler
        self.enter(Scope(handler.package, self.timeouts))
        given = self.frame.get("input")
        value = with_input_note(handler.parse_input(given), given, self.frame.get("context"))
        if not handler.streaming:
            output = await handler(value, context, self._ending)
            self.awaits.check_at_end()
            adapter, what = handler.output_adapter, f"the output of '{handler.name}'"
            data = _json.encode_valid(output := _json.validate(output, adapter, what), adapter, what)
            if adapter is not None and handler.keep_types:  # Otherwise its callers get JSON data.
                note = check_result(output, data, adapter, what, is_public=True)
                self._exact = {"exact": _json.encode(note).decode()} if note else {}
            return data
        async with contextlib.aclosing(handler.iterate(value, context, self._ending)) as chunks:
            async for chunk in chunks:
                self.awaits.check()
                await self.emit("body", chunk, handler.output_adapter)
        self.awaits.check_at_end()
        return None

    def _fail(self, error: BaseException, place: Frame) -> None:
        described = _exceptions.describe_uncaught(error)
        if self.has_plain_results and (hint := _results.hint_for(error)):
            described["hint"] = hint
        self._finish({"error": described, **place, **self.failure_fields(error)})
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
        self.has_finished = True
        if self.order is not None:
            for key in self.order.finish():
                self.skip(key)
            # An undo, a retry or a test may replay the run.
            if "error" in fields or self.frame["order"].get("verify"):
                self.order.flush()
        frame = {"type": "finish", "id": self.id, "clock": clock(), **fields, **self.usage.fields()}
        self.connection.send(frame, field, value)
        self._abandon_steps()
        for cleanup in (
            self.cleanups if "error" not in fields and self.undo is None and not self.connection.is_check else ()
        ):
            cleanup()

    def _abandon_steps(self) -> None:
        """Cancels what the handler started and did not wait for."""
        self.is_stopped = True
        self._failures.clear()
        for request in self.requests.values():
            request.answer.cancel()
        for wake in self.on_stop:
            wake()
        for task in set(self.busy_tasks) - {self._task}:
            task.cancel()

    def _ended(self, _: object) -> None:
        if not self._lingers:
            self._leave()

    def _leave(self) -> None:
        if not self.has_finished:
            self.connection.send({"type": "stopped", "id": self.id})
        self.files.is_closed = True
        self._on_end(self.id)
        if self.is_stopped and all(task.done() for task in self.timeouts.tasks):
            self._release()

    def _release(self) -> None:
        """Breaks the reference cycles. Under load, collecting them would take a quarter of a short run's time."""
        self._has_news = not self.is_replaying
        self._task = self.order = self.leftovers = self._once_guard = self._watchdog = self.on_wait = None
        self.on_stop.clear()
        del self.timeouts
