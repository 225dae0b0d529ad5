"""Executes a step at least once, and records it once."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import inspect
import sys
import time
import weakref
from collections.abc import Awaitable, Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from pydantic import PydanticUserError, TypeAdapter

from .. import _tracing
from .._derived_keys import Origin, SentRequests, deriving
from .._errors import InvalidOutput
from .._state._files import View, current_view
from .._values import _exceptions, _json, _outcomes, _results, _shown
from .._values._annotations import annotations_of
from .._values._usage import Usage
from ._cancels import cancel_count, cancel_step, is_leaked_cancel, note_ignored, was_ignored
from ._execution import Execution
from ._handover import hand_over_if_signaled
from ._options import Retry, RetryAfter, pause_after
from ._scope import Scope, StepScope, current_scope
from ._served import ServedCall
from ._stalls import offer_input
from ._step_changes import StepChanges, watching
from ._thread_keys import THREAD_SCOPE
from ._ties import is_abandoned

_ARGUMENT_CHARACTERS_MAX = 16 << 10
_TRIES_MAX = 63
_TRACEBACKS_MAX = 3
_UNANSWERED = "unanswered_step"


@dataclass
class ActiveStep:
    """The step whose function is executing."""

    key: str
    idempotency_key: str | Callable[[], str]
    traceparent: str | None = None
    usage: Usage = field(default_factory=Usage)
    has_chunks: bool = False
    has_ended: bool = False
    changed_files: set[str] = field(default_factory=set)
    is_recorded: bool = True
    wants_arguments: bool = False
    is_once: bool = False
    is_keyed: bool = False
    """Its function has read the idempotency key."""
    is_unpriced: bool = False
    """Its function has called a model whose price is unknown."""
    is_in_doubt: bool = False
    """A call of its function has timed out or lost a connection, so a failure may still have had an effect."""
    unanswered: set[str] = field(default_factory=set)
    """As in `StepScope`."""
    is_later_try: bool = False
    """As in `StepScope`."""
    origin: Origin | None = None
    sent: SentRequests = field(default_factory=SentRequests)
    spare_input: Any = None
    """The input of a `once` step, which is shown only if its outcome is unknown."""
    shown: dict[str, Any] = field(default_factory=dict)
    """The fields of the `end` frame that no replay reads: `input` and `tries`."""
    cancels: int = field(default_factory=cancel_count)
    began: float = field(default_factory=time.monotonic)

    def milliseconds(self) -> int:
        return min(int((time.monotonic() - self.began) * 1000), 2**32 - 1)

    def failure_fields(self, error: Exception) -> dict[str, Any]:
        """Those of the `end` frame."""
        recorded = _exceptions.record(error)
        recorded["details"].pop(_UNANSWERED, None)  # The error may be that of another step.
        if self.unanswered:
            recorded["details"][_UNANSWERED] = min(self.unanswered)
        elif not self.is_in_doubt:
            return {"error": recorded}
        recorded["details"]["outcome"] = "unknown"
        return {"error": recorded, **({} if self.spare_input is None else {"input": self.spare_input})}

    def note_failure(self, error: BaseException, started: int, ended: int) -> None:
        """The function is called again after this error."""
        tries = self.shown.setdefault("tries", [])
        described = _exceptions.describe(error)
        tries.append({"error": described, "started_ms": started, "ended_ms": ended, "next_ms": self.milliseconds()})
        del tries[:-_TRIES_MAX]
        if len(tries) > _TRACEBACKS_MAX:
            tries[-_TRACEBACKS_MAX - 1]["error"].pop("details")


current_step: ContextVar[ActiveStep | None] = ContextVar("meshnode_step", default=None)
executing_scopes: set[Scope] = set()
"""Those of the steps whose functions are executing, in all runs of this process."""


def note_input(make: Callable[[], Any], *, always: bool = False) -> None:
    """Gives the executing step its input, if arguments are recorded. Call it before the function can change them."""
    step = current_step.get()
    if step is None or not step.is_recorded or "input" in step.shown:
        return
    if always or step.wants_arguments:
        if (value := make()) is not None:
            step.shown["input"] = value
    elif step.is_once:
        step.spare_input = make()


async def run_step(
    execution: Execution,
    scope: Scope,
    key: str,
    fields: dict[str, Any],
    body: Callable[[], Awaitable[Any]],
    adapter: TypeAdapter[Any] | None = None,
    retry: Retry | None = None,
    keep_types: bool = False,
    is_retried: Callable[[Exception], bool] | None = None,
    on_value: Callable[[Any], Awaitable[None]] | None = None,
    data: Mapping[str, Any] | None = None,
    without_digest: Callable[[], dict[str, Any]] | None = None,
    unanswered: set[str] | None = None,
    is_comparable: bool = True,
) -> Any:
    """The step's value as a replay sees it. `fields` are those of the `step` frame.

    `is_retried` tells whether another step will repeat this one after an error, and stream its chunks again.
    `on_value` gets a recorded value, also if the step was canceled while it ended.
    `data` names the objects whose changes are recorded with the step.
    `without_digest` gives the fields that identify the step if another step is changing its arguments.
    `unanswered` gets the keys of actor steps inside it whose outcome is unknown; in a replay, one of them.
    `is_comparable` is false if a correct replay may give the step other captured values.
    """
    unanswered = set() if unanswered is None else unanswered
    what = f"the result of the step '{key}'"

    async def replay(answer: dict[str, Any]) -> Any:
        await changes.replay(answer)
        if "files" in answer:
            execution.files.replay(answer["files"], current_view.get(None) or View(execution.files))
        if answer.get("error"):
            if inner_key := (answer["error"].get("details") or {}).get(_UNANSWERED):
                for keys in unanswered, *(each.unanswered for each in scope.steps()):
                    keys.add(inner_key)
            raise execution.failed(key, _exceptions.rebuild(answer["error"]))
        try:
            value = _results.restore(answer["value"], adapter, what, has_changed=execution.has_changed)
        except InvalidOutput as error:
            await execution.stall(key, str(error))
        if on_value is not None:
            await on_value(value)
        return value

    is_later_try = "of" in fields or (scope.step is not None and scope.step.is_later_try)
    is_later_try |= scope.tries is not None and scope.tries.number > 0
    if is_later_try and execution.frame.get("keeps_answers"):
        fields = {**fields, "eager": True}  # Only the node knows the earlier tries, so no grant covers the step.
    # A thread finds its steps by their input, and an undo must reach every step.
    if execution.has_left_order and execution.undo is None and not THREAD_SCOPE.search(key) and is_comparable:
        fields = {**fields, "verify": True}
    with watching(execution, key, data) as changes:
        fields = changes.step_fields(fields, without_digest)
        try:
            answer = await execution.request("step", key, fields, shield=was_ignored(execution, key))
            if answer["type"] == "execute":
                await execution.confirm_start(answer)
        except asyncio.CancelledError as cancel:
            report_lost_task(execution, key, is_last_try=True)
            if (ended := await cancel_step(execution, key, changes, cancel, has_ended=False)) is not None:
                with contextlib.suppress(Exception):
                    await replay(ended)
            raise
        if answer["type"] == "result":
            if report_lost_task(execution, key):
                await execution.suspend()
            return await replay(answer)
        step = ActiveStep(key, answer["idempotency_key"], answer.get("traceparent"), unanswered=unanswered)
        step.is_recorded, step.is_once = execution.handler.records_steps, "once" in fields
        step.wants_arguments = execution.handler.records_arguments or answer.get("record_input", False)
        earlier = answer.get("requests") or {}
        step.origin, step.sent = _origin(execution, step, earlier), SentRequests(earlier.get("failed", ()))
        step.is_later_try = is_later_try
        inner = scope.below(key)
        if "serves" in fields:
            inner.served = ServedCall(key, fields["serves"])
        try:
            with _tracing.continuing(step.traceparent), changes.executing():
                result = await _execute(execution, inner, step, body, retry)
            await changes.settle()
            recorded, value = _results.record(result, adapter, what, keep_types)
        except asyncio.CancelledError as cancel:
            report_lost_task(execution, key, is_last_try=True)
            await cancel_step(execution, key, changes, cancel, has_ended=False)
            raise
        except Exception as error:
            is_last_try = is_retried is None or not is_retried(error)
            report_lost_task(execution, key, is_last_try=is_last_try)
            if step.has_chunks and not is_last_try:
                execution.send("reset", key, {})
            await _record(execution, step, changes, step.failure_fields(error))
            execution.failed(key, error)
            raise
        if execution.leftovers is not None:
            execution.leftovers.forget(key)
        await _record(execution, step, changes, {"value": recorded})
        return value


def report_lost_task(execution: Execution, key: str, *, is_last_try: bool = False) -> bool:
    """Stalls the run if the step has an unfinished task that this execution does not continue."""
    if execution.is_stopped or execution.leftovers is None:
        return False
    if is_last_try:
        execution.leftovers.note_last_try(key)
    if (loss := execution.leftovers.loss_in(key)) is None:
        return False
    execution.report_stall(key, loss)
    return True


def _follow_leftovers(execution: Execution, step: StepScope, *, has_returned: bool) -> None:
    """The step's function has ended. Nobody expects the rest of a task that was canceled or abandoned.

    A task without steps counts only if it is shielded and the function has not returned. Others may be meant to stay.
    """
    if execution.is_stopped or execution.leftovers is None:
        return
    if execution.leftovers.adopt_created(step) or step.has_steps or not has_returned:
        tasks = [*step.tasks.items(), *(() if has_returned else step.shielded.items())]
        wanted = {task: prefix for task, prefix in tasks if not cancel_count(task) and not is_abandoned(task)}
        execution.leftovers.note_end(step, wanted)


def _origin(execution: Execution, step: ActiveStep, earlier: Mapping[str, Any]) -> Origin | None:
    """All tries share it. The node names that of a try which it has recorded, in this run or in an earlier one."""
    if not execution.frame.get("derives_keys"):
        return None
    run, first, key = earlier.get("run", execution.frame["run"]), earlier.get("key", step.key), step.idempotency_key
    return lambda: ("step", run, first, key() if callable(key) else key)


def tool_fields(execution: Execution, name: str, arguments: str) -> dict[str, Any]:
    """Tells an evaluation which call of a model a step executes."""
    is_sent = execution.handler.records_steps and len(arguments) <= _ARGUMENT_CHARACTERS_MAX
    sent = {"arguments": arguments.encode(errors="replace").decode()} if is_sent else {}
    return {"purpose": {"kind": "tool", "name": name[:128], **sent}, **({} if is_sent else {"hidden": True})}


def run_tool(
    execution: Execution,
    scope: Scope,
    key: str,
    name: str,
    arguments: str,
    body: Callable[[], Awaitable[Any]],
    data: Mapping[str, Any] | None = None,
    serves: Mapping[str, Any] | None = None,
) -> Awaitable[Any]:
    """A model's call of a tool, as a step that keeps its result's type. The run parks while the tool only waits.

    `serves` names the call, if the node has called the model.
    """
    fields = {"kind": "tool", "name": name[:128], "parks": True, **tool_fields(execution, name, arguments)}
    if not execution.handler.has_text_chunks:
        fields["values"] = True
    if serves is not None:
        fields["serves"] = serves

    def call() -> Awaitable[Any]:
        note_input(lambda: _shown.of_model(arguments), always=True)
        return body()

    offer_input(call, lambda: _shown.of_model(arguments))
    return run_step(execution, scope, key, fields, call, keep_types=True, data=data)


async def _execute(
    execution: Execution, scope: Scope, step: ActiveStep, body: Callable[[], Awaitable[Any]], retry: Retry | None
) -> Any:
    task = asyncio.current_task()
    assert task is not None
    outer_scope, outer_step = current_scope.get(), current_step.get()
    order = execution.order
    is_resumed = order is not None and not order.is_live and order.encloses(step.key)
    scope.step = own = StepScope(step.key, weakref.ref(task), is_resumed=is_resumed, unanswered=step.unanswered)
    own.is_later_try = step.is_later_try
    current_scope.set(scope)
    current_step.set(step)
    outer_view = current_view.get(None) or View(execution.files)
    current_view.set(View(execution.files, (*outer_view.steps, step.changed_files)))
    execution.busy_tasks.append(task)
    execution.busy_scopes.add(scope)
    executing_scopes.add(scope)
    handled = sys.exc_info()[1]

    async def attempt() -> Any:
        cancels = cancel_count(task)
        try:
            with execution.containing_exit(), execution.children.owning(), deriving(step.origin, step.sent):
                result = await body()
            execution.files.flush(step.changed_files)
            return result
        except BaseException as error:
            execution.files.discard(step.changed_files)
            step.is_in_doubt |= _outcomes.is_unknown(error, handled)
            if isinstance(error, asyncio.CancelledError) and is_leaked_cancel(execution, scope, cancels):
                raise RuntimeError(f"something that the step '{step.key}' awaited was canceled") from error
            raise

    try:
        if retry is not None:
            pauses = retry.pauses()
            for _ in range(retry.attempts - 1):
                started = step.milliseconds()
                # Unlike `except`, this also matches a group of such exceptions, since Python 3.12.
                with contextlib.suppress(retry.on, RetryAfter):  # type: ignore[arg-type]  # it takes a tuple too
                    try:
                        return await attempt()
                    except BaseException as error:
                        failure, ended = error, step.milliseconds()
                        raise
                if step.unanswered:
                    raise failure
                if step.has_chunks:
                    execution.send("reset", step.key, {})
                await asyncio.sleep(pause_after(failure, next(pauses)))
                step.note_failure(failure, started, ended)
                if own.has_steps and execution.frame.get("keeps_answers"):
                    own.is_later_try = True
                    execution.send("again", step.key, {})
        return await attempt()
    except Exception as error:
        await hand_over_if_signaled(execution, error)
        raise
    finally:
        step.has_ended = own.has_ended = True
        _follow_leftovers(execution, own, has_returned=sys.exc_info()[1] is handled)
        execution.busy_tasks.remove(task)
        execution.busy_scopes.discard(scope)
        executing_scopes.discard(scope)
        current_scope.set(outer_scope)
        current_step.set(outer_step)
        current_view.set(outer_view)


async def _record(execution: Execution, step: ActiveStep, changes: StepChanges, outcome: dict[str, Any]) -> None:
    around = (current_view.get(None) or View(execution.files)).steps
    files = execution.files.step_fields(step.changed_files, around)
    fields = changes.end_fields({**outcome, **step.shown, **step.usage.fields()})
    if step.is_once and "changes" in fields and (scope := current_scope.get()) and (scope.step or scope.tries):
        changes.keep_edits()
    if step.is_keyed:
        fields["keyed"] = True
    if step.is_unpriced:
        fields["unpriced"] = True
    if step.sent.has_any and execution.frame.get("keeps_answers"):
        fields["failed_requests"] = step.sent.failed
    if cancel_count() > step.cancels:
        note_ignored(execution, step.key)
    try:
        answer = await execution.request("end", step.key, fields | files)
    except asyncio.CancelledError as cancel:
        await cancel_step(execution, step.key, changes, cancel, has_ended=True)
        raise
    execution.files.note_recorded(step.changed_files, files, around)
    if answer.get("error"):
        raise execution.failed(step.key, _exceptions.rebuild(answer["error"]))


def result_adapter(function: Callable[..., Any]) -> TypeAdapter[Any] | None:
    """For the function's return annotation, if it has one that pydantic can validate."""
    while isinstance(function, functools.partial):
        function = function.func
    function = getattr(function, "__func__", function)
    if not inspect.isfunction(function):
        return None
    return _annotated_adapter(function) if "return" in annotations_of(function) else None


@functools.lru_cache(maxsize=1024)
def _annotated_adapter(function: Callable[..., Any]) -> TypeAdapter[Any] | None:
    try:
        return _json.adapter_for(_json.resolve(annotations_of(function)["return"], function))
    except (PydanticUserError, NameError):
        return None
