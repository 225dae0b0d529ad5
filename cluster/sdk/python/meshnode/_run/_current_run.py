"""What a context says about its run, and what it reports to those who watch."""

from __future__ import annotations

import asyncio
import functools
import math
from collections.abc import Callable, Sequence
from typing import Any, TypeVar

from .._errors import InvalidInput, InvalidOutput, from_actor, from_wire
from .._values import _json
from .._values._durations import Seconds, milliseconds
from .._values._inputs import NOTE
from .._values._notes import with_output_note
from ._awaits import Call, watched
from ._cleanups import Cleanups
from ._execution import Execution
from ._identity import RunIdentity
from ._log import RunLog
from ._scope import Scope, StepScope, current_scope
from ._step_method import Pending
from ._steps import ActiveStep, current_step

T = TypeVar("T")


class CurrentRun:
    def __init__(self, execution: Execution) -> None:
        self._execution = execution
        frame = execution.frame
        self.agent: str = frame["agent"]
        self._identity = RunIdentity(execution)
        self.attempt: int = frame.get("attempt", 1)
        self.session: str | None = frame.get("session")
        owner = f"actor:{frame['actor']}" if "actor" in frame else frame.get("owner")
        self.owner: str | None = frame.get("actor_owner", owner)
        """The API key or JWT subject that started the run, or that called the actor's turn that did."""
        self.user: str | None = frame.get("user")
        """The end user for whom the caller started the run."""
        self.labels: dict[str, str] = frame.get("labels") or {}
        self.context: dict[str, Any] = {key: each for key, each in (frame.get("context") or {}).items() if key != NOTE}
        """The variables that the caller sent beside the input."""
        self.ephemeral: bool = frame.get("ephemeral", False)

    @property
    def run_id(self) -> str:
        """The id of this run. A retry has its own, and still gets the results of steps that used the earlier one."""
        self._identity.note_read()
        return self._identity.id

    @property
    def parent(self) -> str | None:
        """The id of the run that called this one."""
        self._identity.note_read()
        return self._execution.frame.get("parent")

    @property
    def idempotency_key(self) -> str:
        """Inside a step: a key that is the same each time this step is executed, to pass on to an API."""
        if (step := self._step()) is None:
            raise RuntimeError("only a step has an idempotency key; read it inside the step's function")
        step.is_keyed = True
        if callable(step.idempotency_key):
            step.idempotency_key = step.idempotency_key()
        return step.idempotency_key

    @property
    def is_replaying(self) -> bool:
        """Whether an earlier execution has passed this place. Use it for logs and metrics, never to choose steps."""
        step = current_step.get()
        return self._execution.is_replaying and (step is None or step.has_ended)

    @functools.cached_property
    def log(self) -> RunLog:
        """A logger that names the run, and is silent while it replays: `ctx.log.info("classified")`."""
        return RunLog(self.agent, self._execution.frame["run"], lambda: self.is_replaying)

    @property
    def traceparent(self) -> str | None:
        """The W3C trace context of the current step or else of the run, if the run has a trace.

        Spans that are made with `opentelemetry-api` have it as their parent without further code.
        """
        step = self._step()
        return step.traceparent if step else self._execution.frame.get("traceparent")

    @watched
    async def chunk(self, data: Any) -> None:
        """Streams a piece of output. Inside a step it is not streamed again by a replay."""
        if step := self._step():
            step.has_chunks = True
        await self._execution.emit(step.key if step else "body", data)

    @watched
    async def progress(self, data: Any) -> None:
        """Sends a `progress` event to those who watch the run now. The run keeps the latest value."""
        step = self._step()
        encoded = _json.encode_lossy(data, "the progress", InvalidOutput)
        self._execution.send("progress", step.key if step else "body", {}, "data", encoded)
        await self._execution.pace()

    def report_usage(
        self, tokens_in: int = 0, tokens_out: int = 0, cost: float = 0.0, model: str | None = None
    ) -> None:
        """Adds to the usage of the current step, which counts against the budget as soon as the step is recorded.

        `meshnode cost` lists all of a step's usage under the last `model` that it has named.
        """
        if min(tokens_in, tokens_out, cost) < 0 or not math.isfinite(cost) or max(tokens_in, tokens_out) >= 1 << 53:
            raise ValueError("usage must be finite and not negative")
        usage = (self._step() or self._execution).usage
        usage.tokens_in += int(tokens_in)
        usage.tokens_out += int(tokens_out)
        usage.cost += float(cost)
        if model:
            usage.model = str(model)[:128]

    @functools.cached_property
    def _cleanups(self) -> Cleanups | None:
        execution = self._execution
        return Cleanups(execution, execution.order) if execution.order and execution.is_ordered else None

    def _watch(self, method: str, coroutine: Pending[T]) -> Pending[T]:
        call = Call(coroutine, self._execution.awaits, method)
        if (step := current_step.get()) is not None and step.has_ended:
            call.claim()  # Nobody waits for a thread that has outlived its step.
        return call

    def _scope(self) -> Scope:
        if (scope := current_scope.get()) is None:
            raise RuntimeError(
                "a context works only in its handler, and in the tasks that the handler creates; "
                "give it to a thread with pool.submit(contextvars.copy_context().run, function, item)"
            )
        return scope

    def _step(self) -> ActiveStep | None:
        step = current_step.get()
        if step is not None and step.has_ended:
            # A thread or task has outlived its step.
            raise asyncio.CancelledError
        return step

    async def _wait(
        self, kind: str, key: str, fields: dict[str, Any], convert: Callable[[Any], T], around: Sequence[StepScope] = ()
    ) -> T:
        """The steps `around` it get no further try, unless its outcome becomes known."""
        for step in around:
            step.unanswered.add(key)
        answer = await self._execution.request(kind, key, fields)
        for step in around:
            if not _has_unknown_outcome(answer.get("error") or {}):
                step.unanswered.discard(key)
        if answer.get("error"):
            error = answer["error"]
            failure = from_actor(error) if kind == "actor" else from_wire(error, fields.get("agent", ""))
            raise self._execution.failed(key, failure)
        try:
            value: T = with_output_note(convert(answer.get("value")), answer.get("exact"), f"the output of '{key}'")
            return value
        except (InvalidInput, InvalidOutput) as mismatch:
            # The code that wrote the journal may have met this error too, and handled it.
            if not (answer.get("replayed") and self._execution.has_changed):
                raise
            await self._execution.stall(key, mismatch.message)


def _has_unknown_outcome(error: dict[str, Any]) -> bool:
    return error.get("code") == "outcome_unknown" or (error.get("details") or {}).get("outcome") == "unknown"


def timeout_field(timeout: Seconds | None) -> dict[str, int]:
    return {} if timeout is None else {"timeout_ms": max(1, milliseconds(timeout))}
