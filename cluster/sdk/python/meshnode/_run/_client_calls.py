"""Records the requests that a run's function sends with a client outside its steps, so that no replay repeats them.

To the function such a call is I/O. Its step has a branch of its own and no position, so it changes neither the keys nor
the order of other steps, and a replay may leave it out. The keys are a format (docs/reference/worker-protocol.md,
"Calls of a client").
"""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import weakref
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any

from .._derived_keys import deriving, digest, stable_part
from .._recording import ClientCall, current_recorder, is_recording
from .._threads import blocked_loop, current_observer, on_loop, setting
from ._execution import Execution
from ._positions import CLIENT
from ._scope import Scope, current_scope
from ._steps import current_step, executing_scopes, run_step

_BLOCKED_SECONDS = 30
_BARE_BLOCKED_SECONDS = 1
_job_scope: contextvars.ContextVar[Scope | None] = contextvars.ContextVar("meshnode_job_scope", default=None)
_is_bare_thread = contextvars.ContextVar("meshnode_bare_thread", default=False)
"""Such a thread may outlive the execution, and nobody sees its errors. So a call that cannot be recorded is sent."""


class ClientCalls:
    """Those of one execution."""

    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        order = execution.frame.get("order", {})
        keys, optional = (*order.get("ended", ()), *order.get("open", ())), set(order.get("optional", ()))
        self._recorded = {key for key in keys if key.startswith(CLIENT)}
        self._free = {key: None for key in keys if key in self._recorded}
        """The recorded keys that no call has taken, the oldest first."""
        self._taken: dict[str, str] = {}
        """The key that each call has got, by the call's own."""
        self._ahead = deque(key for key in keys if key not in self._recorded and key not in optional)
        if self._recorded or (execution.order is None and execution.has_changed):
            execution.skip(CLIENT)

    @property
    def is_recording(self) -> bool:
        if self._execution.is_stopped and _is_bare_thread.get():
            return False
        is_outside_steps = current_step.get() is None and _scope() is not None
        return is_outside_steps and not self._execution.frame.get("ephemeral")

    async def record(self, call: ClientCall) -> Any:
        """Any thread's event loop may call it."""
        if not _is_bare_thread.get():
            return await self._record(call)
        sending = functools.cache(lambda: asyncio.ensure_future(call.send()))
        try:
            return await self._record(call._replace(send=lambda: asyncio.shield(sending())))
        except asyncio.CancelledError:
            if not self._execution.is_stopped:
                raise
            return await sending()

    async def _record(self, call: ClientCall) -> Any:
        execution, scope, loop = self._execution, _scope(), asyncio.get_running_loop()
        assert scope is not None
        if execution.is_stopped:
            # A `finally` block also executes when the run parks, and again when the function ends.
            if not execution.is_last or execution.undo is not None or execution.connection.is_check:
                raise asyncio.CancelledError
            return await call.send()
        # The wait for a run is tried again too, since its further try continues a run that has failed.
        is_kept = call.is_effect or call.name == "result"
        tries = scope.tries if is_kept and execution.frame.get("keeps_answers") else None
        # A further try of the earlier step sends the request with the same idempotency key.
        if tries is not None:
            key, earlier = tries.take(_stem(call.name, call.target, stable_part(call.content), tries.prefix))
        else:
            stem = _stem(call.name, call.target, call.content, scope.prefix, str(scope.taken))
            key, earlier = f"{stem}#{scope.count(stem)}", []
        first = next((each for each in earlier if each in self._taken or each in self._recorded), None)
        if loop is not execution.loop and await self._is_loop_blocked():
            if not self._is_past() and not _is_bare_thread.get():
                raise RuntimeError(
                    f"the agent blocks its event loop while it waits for {call.name}, so that cannot be recorded, and "
                    "each replay would repeat it; await the method of a Mesh instead, or call it in a step"
                )
            return await self._send_unrecorded(key, call.send)
        with setting(current_scope, None), setting(current_observer, None):
            taking = on_loop(execution.loop, lambda: self._take(key, first, call, lambda: on_loop(loop, call.send)))
            task = contextvars.copy_context().run(loop.create_task, taking)
        return await task

    def on_failure(self, name: str, target: str, content: bytes) -> Callable[[], None]:
        if (scope := _scope()) is None or scope.tries is None:
            return lambda: None
        return scope.tries.on_failure(_stem(name, target, stable_part(content), scope.tries.prefix))

    async def _is_loop_blocked(self) -> bool:
        """An `async def` agent may wait for a `SyncClient`, or for a thread."""
        if blocked_loop.get() is self._execution.loop:
            return True
        answer = contextvars.Context().run(asyncio.run_coroutine_threadsafe, asyncio.sleep(0), self._execution.loop)
        seconds = _BARE_BLOCKED_SECONDS if _is_bare_thread.get() else _BLOCKED_SECONDS
        return not (await asyncio.wait([asyncio.wrap_future(answer)], timeout=seconds))[0]

    async def _take(self, own: str, first: str | None, call: ClientCall, send: Callable[[], Awaitable[Any]]) -> Any:
        execution = self._execution
        key = self._taken[own] = self._taken.get(own) or self._claim(own)
        frame = execution.frame
        is_strict = execution.has_changed or execution.undo or frame.get("earlier") or execution.connection.is_check
        if is_strict and key not in self._recorded and self._is_past():
            return await self._send_unrecorded(key, send)
        sending: asyncio.Future[Any] | None = None

        async def body() -> Any:
            nonlocal sending
            if (active := current_step.get()) is not None:
                active.is_keyed = call.is_effect
            with setting(current_scope, None):
                sending = asyncio.ensure_future(send())
            return await asyncio.shield(sending)

        fields = {"kind": "step", "name": f"mesh.{call.name}", "digest": _parts(key)[0], "eager": call.is_effect}
        if first is not None and key == own:
            fields["of"] = self._taken.get(first, first).removesuffix("~again")
        scope = Scope(execution.handler.package, execution.timeouts)
        step = asyncio.create_task(run_step(execution, scope, key, fields, body, keep_types=True))
        try:
            await asyncio.wait([step])
            if step.cancelled() and execution.has_finished and execution.undo is None:
                # The function has left this task behind, and the node takes no further step.
                return await (sending or send())
            return step.result()
        finally:
            for each in filter(None, (step, sending)):
                each.cancel()
                each.add_done_callback(lambda done: done.cancelled() or done.exception())

    def _claim(self, own: str) -> str:
        """A request may have the time in it, and changed code may send it at another place."""
        key = own
        if own not in self._free and self._is_past():
            request, place = _parts(own)
            key = next((each for each in self._free if f".{request}." in each or f".{place}#" in each), own)
        if key in self._recorded and key not in self._free:  # Another call has taken this record.
            key += "~again"
        self._free.pop(key, None)
        return key

    def _is_past(self) -> bool:
        """Whether an earlier execution has come further."""
        if (order := self._execution.order) is None:
            return self._execution.is_replaying
        while self._ahead and (self._ahead[0] in order.asked or self._ahead[0].startswith(tuple(order.skipped))):
            self._ahead.popleft()
        return bool(self._ahead)

    async def _send_unrecorded(self, key: str, send: Callable[[], Awaitable[Any]]) -> Any:
        """Older code has passed this place without a record, and none can be added."""
        with deriving(lambda: ("call", self._execution.frame["run"], key)), setting(current_scope, None):
            return await send()


def recording_job(job: Callable[[], Any], *, is_pooled: bool = True) -> Callable[[], Any]:
    """For a thread, which inherits no context."""
    if not is_recording():
        return job
    recorder, scope = current_recorder.get(), _scope()

    def run() -> Any:
        with setting(current_recorder, recorder), setting(_job_scope, scope), setting(_is_bare_thread, not is_pooled):
            return job()

    return run


class _Refusal:
    """The recorder of a thread that a library has started for a run, and that takes its work from a queue.

    Such a thread may also serve other runs, so a record could go to the wrong one. A call is sent if it may come from a
    step, where that is allowed, or if the execution has ended.
    """

    def __init__(self, execution: Execution) -> None:
        self._execution = weakref.ref(execution)

    @property
    def is_recording(self) -> bool:
        return (execution := self._execution()) is not None and not execution.is_stopped and not executing_scopes

    async def record(self, call: ClientCall) -> Any:
        if not call.is_effect or (execution := self._execution()) is None:
            return await call.send()
        problem = f"{call.name} is called in a thread that a library has started, so each replay would repeat it"
        text = f"{problem}; use the library inside a step, or run the job with contextvars.copy_context().run"
        with contextlib.suppress(RuntimeError):  # The loop is closed. The library may drop the error, but not this.
            execution.loop.call_soon_threadsafe(execution.warn_once, text, context=contextvars.Context())
        raise RuntimeError(text)

    def on_failure(self, name: str, target: str, content: bytes) -> Callable[[], None]:
        return lambda: None


def refusing_job(job: Callable[[], Any]) -> Callable[[], Any]:
    """For a library's thread."""
    if not isinstance(recorder := current_recorder.get(), ClientCalls) or not recorder.is_recording:
        return job
    refusal = _Refusal(recorder._execution)

    def run() -> Any:
        with setting(current_recorder, refusal):
            return job()

    return run


def _stem(name: str, target: str, content: bytes, *place: str) -> str:
    return f"{CLIENT}{name}.{digest(name, target, content)[:16]}.{digest(name, target, *place)[:12]}"


def _scope() -> Scope | None:
    return current_scope.get() or _job_scope.get()


def _parts(key: str) -> list[str]:
    """The digests of the request and of its place."""
    return key.rpartition("#")[0].split(".")[-2:]
