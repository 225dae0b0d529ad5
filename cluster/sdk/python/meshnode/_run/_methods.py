"""What a handler can do durably."""

from __future__ import annotations

import asyncio
import base64
import functools
import math
import random
import uuid
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any, Generic, NoReturn, TypeVar, overload

from .. import _threads
from .._changes._roots import data_of_call
from .._errors import ContinueAsNew, InvalidInput, InvalidOutput, from_wire
from .._values import _arguments, _json, _shown
from .._values._durations import SLEEP_MS_MAX, Seconds, milliseconds
from .._values._losses import Loss
from .._values._targets import Target, agent_name
from .._values._usage import Budget, run_options
from ._awaits import Call, Stream, WatchedMethod
from ._branches import Start, run_branches
from ._execution import Execution
from ._identity import RunIdentity
from ._log import RunLog
from ._options import Options, Retry
from ._scope import Scope, current_scope, escaped
from ._stalls import offer_input
from ._step_method import Steps
from ._step_options import run_tries
from ._steps import ActiveStep, current_step, note_input, result_adapter, run_step
from ._streams import ChildStream

T = TypeVar("T")
Pending = Coroutine[Any, Any, T]
Branch = tuple[Target, Any] | Start
"""An agent and its input, something to await, or an async function without arguments."""


@dataclass(frozen=True)
class Answer(Generic[T]):
    """A person's answer, with who gave it and why."""

    value: T
    by: str | None = None
    comment: str | None = None
    credential: str | None = None
    """The API key or JWT subject that answered. `by` is only what that caller has said."""


@dataclass(frozen=True)
class RunFile:
    """A file that the caller sent with the input: `data = await ctx.files[0].read()`."""

    name: str
    media_type: str
    size: int
    _read: Callable[[], Pending[bytes]] = field(repr=False, compare=False)

    def read(self) -> Pending[bytes]:
        """The whole content. It is not recorded, and each execution may read it again."""
        return self._read()


class Methods(Steps):
    """The methods of `Context`, but for those whose types mention a context."""

    def __init__(self, execution: Execution) -> None:
        super().__init__(self._take_step, None)
        self._execution = execution
        self._patches: dict[str, asyncio.Task[bool]] = {}
        frame = execution.frame
        self.agent: str = frame["agent"]
        self._identity = RunIdentity(execution)
        self.attempt: int = frame.get("attempt", 1)
        self.session: str | None = frame.get("session")
        self.owner: str | None = frame.get("owner")
        """The API key or JWT subject that started the run. Two owners may have sessions of the same name."""
        self.user: str | None = frame.get("user")
        """The end user for whom the caller started the run."""
        self.labels: dict[str, str] = frame.get("labels") or {}
        self.files: list[RunFile] = [
            RunFile(each["name"], each["media_type"], each["size"], functools.partial(self._read_file, index))
            for index, each in enumerate(frame.get("files") or ())
        ]
        self.context: dict[str, Any] = frame.get("context") or {}
        """The variables that the caller sent beside the input."""
        self.ephemeral: bool = frame.get("ephemeral", False)
        for method in (self.chunk, self.progress):
            watched = WatchedMethod(method)
            watched.watch = self._watch
            setattr(self, method.__name__, functools.update_wrapper(watched, method))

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

    def with_options(
        self,
        *,
        timeout: Seconds | None = None,
        retry: Retry | int | None = None,
        undo: Callable[[Any], object] | None = None,
    ) -> Steps:
        """Options for steps: `await ctx.with_options(timeout=30, retry=5, undo=refund).step("pay", pay, order)`.

        A try that exceeds `timeout` raises `StepTimeout`. With `retry`, each try is recorded and each pause is a
        durable sleep. `undo` is called with the step's result if the run is canceled or times out later, and with
        `@mesh.agent(undo_on_failure=True)` also if it fails.
        """
        options = Options.checked(timeout, retry, undo)
        self._execution.require_deploys("ctx.with_options")
        return Steps(self._take_step, options)

    def _take_step(
        self,
        name: str,
        function: Callable[..., Any],
        args: tuple[Any, ...],
        kwargs: dict[str, Any],
        retry: Retry | int | None,
        once: bool,
        returns: Any,
        options: Options | None,
        more_fields: dict[str, Any] | None = None,
        data: dict[str, Any] | None = None,
    ) -> Pending[Any]:
        if not isinstance(name, str) or not name or not callable(function):
            raise TypeError('a step takes a name, a function and its arguments: ctx.step("fetch", fetch, url)')
        if once and (retry is not None or (options and options.retry)):
            raise ValueError(f"the step '{name}' cannot have both `once` and `retry`")
        if options and options.undo and (self._step() or self.ephemeral):
            place = "in an ephemeral run" if self.ephemeral else "inside another step"
            raise ValueError(f"the step '{name}' cannot have `undo` {place}, since no replay would reach it")
        name = self._identity.step_name(name)
        digest = _arguments.digest(args, kwargs, detailed=self._execution.has_deploys)
        fields: dict[str, Any] = {"kind": "step", "name": name[:128], "digest": digest, **(more_fields or {})}
        fields |= self._identity.earlier_digests(
            digest, lambda old: _arguments.digest(args, kwargs, detailed=True, rewrite=old)
        )
        if once:
            fields["once"] = True
        if not self._execution.handler.has_text_chunks:
            fields["values"] = True
        adapter = result_adapter(function) if returns is None else _json.adapter_for(returns)

        def shown() -> Any:
            return _shown.of_call(function, args, kwargs)

        def body() -> Awaitable[Any]:
            note_input(shown)
            return _threads.invoke(function, *args, **kwargs)

        offer_input(body, shown)
        scope = self._scope()
        policy = Retry(retry) if isinstance(retry, int) else retry
        keeps = returns is not Any and self._execution.handler.keep_types
        if returns is None and adapter is None and not keeps:
            self._execution.has_plain_results = True
        key, data = scope.key(name), data or data_of_call(function, args, kwargs)
        if options is None:
            return self._watch(
                "step", run_step(self._execution, scope, key, fields, body, adapter, policy, keeps, data=data)
            )
        tries = run_tries(
            self._execution,
            scope,
            key,
            fields,
            body,
            options,
            adapter=adapter,
            retry=policy,
            keep_types=keeps,
            data=data,
        )
        return self._watch("step", tries)

    def patched(self, name: str) -> Pending[bool]:
        """False in a run that passed this place before the code had the patch, and otherwise true.

        if await ctx.patched("fraud-check"):
            await ctx.step("check", check, cart)
        """
        if not isinstance(name, str) or not name:
            raise TypeError('a patch has a name: await ctx.patched("fraud-check")')
        self._execution.require_deploys("ctx.patched")
        return self._watch("patched", self._patched(f"patch:{escaped(name)}"))

    @overload
    def receive(self, name: str, returns: type[T], *, timeout: Seconds | None = None) -> Pending[T]: ...
    @overload
    def receive(self, name: str, returns: Any = Any, *, timeout: Seconds | None = None) -> Pending[Any]: ...
    def receive(self, name: str, returns: Any = Any, *, timeout: Seconds | None = None) -> Pending[Any]:
        """The next signal of this name, also if it came earlier: `await ctx.receive("paid", Payment, timeout=3600)`.

        It raises `SignalTimeout` at the timeout, and `InvalidInput` for a signal that does not fit `returns`.
        """
        if not isinstance(name, str) or not name:
            raise TypeError('a signal has a name: await ctx.receive("paid", Payment)')
        self._execution.require_deploys("ctx.receive")
        adapter, fields = _json.adapter_for(returns), {"name": name, **_timeout(timeout)}
        convert = functools.partial(_json.convert, adapter=adapter, what=f"the signal '{name}'", failure=InvalidInput)
        return self._watch("receive", self._wait("receive", self._scope().key(f"receive:{name}"), fields, convert))

    def continue_as_new(self, input: Any = None) -> Pending[NoReturn]:
        """Ends this run, and starts the agent again with an empty journal: `await ctx.continue_as_new(state)`.

        The new run takes over the session, the labels, the parent and the signals that wait.
        """
        if self._step() is not None:
            raise RuntimeError("a step cannot continue its run; call ctx.continue_as_new in the handler")
        self._execution.require_deploys("ctx.continue_as_new")
        data = _json.decode(_json.encode_input(input, "the input of the new run"))
        self._execution.handler.parse_input(data)

        async def unwind() -> NoReturn:
            self._execution.continuation = {"input": data}
            raise ContinueAsNew

        return self._watch("continue_as_new", unwind())

    def now(self) -> Pending[datetime]:
        """The time in UTC, recorded."""
        return self._recorded("now", datetime, lambda: datetime.now(timezone.utc))

    def random(self) -> Pending[float]:
        """A number from 0 up to 1, recorded."""
        return self._recorded("random", float, random.random)

    def uuid(self) -> Pending[uuid.UUID]:
        """A random UUID, recorded."""
        return self._recorded("uuid", uuid.UUID, uuid.uuid4)

    def sleep(self, seconds: Seconds) -> Pending[None]:
        """Waits without holding a worker, for seconds or for up to a year."""
        if milliseconds(seconds) > SLEEP_MS_MAX:
            raise ValueError(f"a sleep lasts at most 365 days, not {seconds!r}; sleep several times")
        key = self._scope().key("sleep")
        return self._watch("sleep", self._wait("sleep", key, {"ms": milliseconds(seconds)}, lambda _: None))

    def _call_agent(
        self,
        agent: Target,
        input: Any = None,
        *,
        session: str | None = None,
        context: dict[str, Any] | None = None,
        timeout: Seconds | None = None,
        budget: Budget | None = None,
        returns: Any = None,
    ) -> Pending[Any]:
        key, fields, loss = self._child(agent, input, session, context, timeout, budget)
        if returns is None and self._execution.handler.keep_types:
            returns = getattr(agent, "agent_output", None)
        elif returns is None and callable(agent):
            self._execution.has_plain_results = True
        adapter, what = _json.adapter_for(returns or Any), f"the output of '{fields['agent']}'"
        result = self._call(key, fields, loss, lambda output: _json.convert(output, adapter, what, InvalidOutput))
        return self._watch("call", result)

    def stream(
        self,
        agent: Target,
        input: Any = None,
        *,
        session: str | None = None,
        context: dict[str, Any] | None = None,
        timeout: Seconds | None = None,
        budget: Budget | None = None,
        on_reset: Callable[[], object] | None = None,
    ) -> AsyncGenerator[Any]:
        """Runs an agent as a child, and yields its chunks. A replay yields the same ones.

        If the child withdraws chunks, `on_reset` is called and the stream starts over. Without it the handler is
        replayed, or gets `ChunkSequenceError` if it has begun a step since the first chunk.
        """
        key, fields, loss = self._child(agent, input, session, context, timeout, budget)
        stream = ChildStream(self._execution, key, fields["agent"], on_reset)
        chunks = stream.read(lambda streams: self._call(key, {**fields, "stream": streams}, loss, lambda value: value))
        return Stream(chunks, self._execution.awaits)

    def sequence(self, branches: Iterable[Branch]) -> Pending[list[Any]]:
        """Runs the branches concurrently, and returns their results in order. The first failure cancels the rest."""
        return self._branches("sequence", list(branches))

    def traverse(self, inputs: Iterable[Any], agent: Target) -> Pending[list[Any]]:
        """Calls one agent with each input, as `sequence` does."""
        return self.sequence((agent, input) for input in inputs)

    def zip(self, *branches: Branch) -> Pending[tuple[Any, ...]]:
        """Like `sequence`, with a tuple: `a, b = await ctx.zip(("search", query), ("rank", query))`."""
        return self._branches("zip", list(branches))

    def race(self, branches: Iterable[Branch]) -> Pending[Any]:
        """The first success; the other branches are canceled. If all fail, it raises the first error."""
        if not (listed := list(branches)):
            raise ValueError("a race needs at least one branch")
        return self._branches("race", listed)

    def ask_human(
        self,
        prompt: str,
        schema: Any = str,
        *,
        timeout: Seconds | None = None,
        approvers: Sequence[str] | None = None,
        exclude_owner: bool = False,
    ) -> Pending[Any]:
        """Waits for a person's answer. `schema` is a type or a JSON Schema. Raises `QuestionExpired` at the timeout.

        Only callers whose names match one of `approvers`, such as "ops-*", may answer. With `exclude_owner`, the caller
        that started the run may not.
        """
        rule = self._approvers(approvers, exclude_owner)
        return self._watch("ask_human", self._ask(prompt, schema, timeout, rule, lambda answer: answer.value))

    def ask(
        self,
        prompt: str,
        schema: Any = str,
        *,
        timeout: Seconds | None = None,
        approvers: Sequence[str] | None = None,
        exclude_owner: bool = False,
    ) -> Pending[Answer[Any]]:
        """Like `ask_human`, and also tells who answered and why."""
        rule = self._approvers(approvers, exclude_owner)
        return self._watch("ask", self._ask(prompt, schema, timeout, rule, lambda answer: answer))

    def history(self, count: int = 50) -> Pending[list[dict[str, Any]]]:
        """The messages of the session's last `count` exchanges, each with `role` and `content`."""
        if not isinstance(count, int) or count < 0:
            raise ValueError(f"count is a whole number that is not negative, not {count!r}")
        key = self._scope().key("history")
        return self._watch("history", self._wait("history", key, {"count": count}, lambda found: found or []))

    async def chunk(self, data: Any) -> None:
        """Streams a piece of output. Inside a step it is not streamed again by a replay."""
        if step := self._step():
            step.has_chunks = True
        await self._execution.emit(step.key if step else "body", data)

    async def progress(self, data: Any) -> None:
        """Sends a `progress` event to those who watch the run now. It is not recorded."""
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

    def _watch(self, method: str, coroutine: Pending[T]) -> Pending[T]:
        call = Call(coroutine, self._execution.awaits, method)
        if (step := current_step.get()) is not None and step.has_ended:
            call.claim()  # Nobody waits for a thread that has outlived its step.
        return call

    def _scope(self) -> Scope:
        if (scope := current_scope.get()) is None:
            raise RuntimeError("a context works only in its handler, and in the tasks that the handler creates")
        return scope

    def _step(self) -> ActiveStep | None:
        step = current_step.get()
        if step is not None and step.has_ended:
            # A thread or task has outlived its step.
            raise asyncio.CancelledError
        return step

    async def _patched(self, key: str) -> bool:
        if key not in self._patches:
            self._patches[key] = asyncio.create_task(self._wait("patch", key, {}, bool))
        return await asyncio.shield(self._patches[key])

    def _read_file(self, index: int) -> Pending[bytes]:
        # A read is not recorded, so it must not shift the key of a step.
        key = f"file:{uuid.uuid4().hex}"
        return self._watch("files[].read", self._wait("file", key, {"index": index}, base64.b64decode))

    def _recorded(self, kind: str, returns: type[T], produce: Callable[[], T]) -> Pending[T]:
        async def body() -> T:
            return produce()

        scope, adapter = self._scope(), _json.adapter_for(returns)
        return self._watch(kind, run_step(self._execution, scope, scope.key(kind), {"kind": kind}, body, adapter))

    def _approvers(self, names: Sequence[str] | None, exclude_owner: bool) -> dict[str, Any]:
        rule: dict[str, Any] = {"exclude_owner": True} if exclude_owner else {}
        if names is not None:
            rule["approvers"] = [] if isinstance(names, str) else list(names)
            if not rule["approvers"] or not all(isinstance(name, str) and name for name in rule["approvers"]):
                raise TypeError(f'approvers are a list of names or patterns, such as ["ops-*"], not {names!r}')
        if rule:
            self._execution.require("approvers", "questions that name who may answer")
        return rule

    def _ask(
        self, prompt: str, schema: Any, timeout: Seconds | None, rule: dict[str, Any], pick: Callable[[Answer[Any]], T]
    ) -> Pending[T]:
        if not isinstance(prompt, str):
            raise TypeError(f"a prompt is a string, not {type(prompt).__name__}")
        adapter = None if isinstance(schema, dict) else _json.adapter_for(schema)
        if not isinstance(schema, dict):
            schema = adapter.json_schema() if adapter else {}
        fields = {"prompt": prompt, "schema": schema, **_timeout(timeout), **rule}
        _json.encode_lossy(fields, "the question", InvalidInput)

        def answer(given: dict[str, Any]) -> T:
            value = _json.convert(given.get("input"), adapter, "the answer", InvalidInput)
            return pick(Answer(value, given.get("by"), given.get("comment"), given.get("credential")))

        return self._wait("ask", self._scope().key("ask"), fields, answer)

    def _child(
        self,
        agent: Target,
        input: Any,
        session: str | None,
        context: dict[str, Any] | None,
        timeout: Seconds | None,
        budget: Budget | None,
    ) -> tuple[str, dict[str, Any], Loss | None]:
        name = agent_name(agent)
        fields = {"agent": name, "input": input, **run_options(session, context, budget), **_timeout(timeout)}
        encoded = _json.encode_lossy(fields, f"the input for '{name}'", InvalidInput)
        # A copy, since the caller may change the input before it awaits the call.
        return self._scope().key(name), _json.decode(encoded), _json.loss_in(fields, encoded)

    async def _call(self, key: str, fields: dict[str, Any], loss: Loss | None, convert: Callable[[Any], T]) -> T:
        # An earlier SDK started children with such an input, and their parents must be able to continue.
        if loss is not None and not await self._execution.has_begun(key):
            _json.refuse(loss, f"the input for '{fields['agent']}'", InvalidInput)
        return await self._wait("call", key, fields, convert)

    async def _wait(self, kind: str, key: str, fields: dict[str, Any], convert: Callable[[Any], T]) -> T:
        answer = await self._execution.request(kind, key, fields)
        if answer.get("error"):
            raise self._execution.failed(key, from_wire(answer["error"], fields.get("agent", "")))
        try:
            return convert(answer.get("value"))
        except (InvalidInput, InvalidOutput) as error:
            # The code that wrote the journal may have met this error too, and handled it.
            if not (answer.get("replayed") and self._execution.has_changed):
                raise
            await self._execution.stall(key, error.message)

    def _branches(self, kind: str, branches: list[Branch]) -> Pending[Any]:
        starts = [functools.partial(self._call_agent, *each) if isinstance(each, tuple) else each for each in branches]
        for start in starts:
            if not callable(start) and not isinstance(start, Awaitable):
                raise TypeError(f"a branch is (agent, input), an awaitable or an async function, not {start!r}")
            if isinstance(start, Call):
                start.claim()
        scope = self._scope()
        return self._watch(kind, run_branches(self._execution, scope, scope.key(kind), starts, kind))


def _timeout(timeout: Seconds | None) -> dict[str, int]:
    return {} if timeout is None else {"timeout_ms": max(1, milliseconds(timeout))}
