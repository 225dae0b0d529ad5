"""The methods of a context that take steps, and wait for time, signals and people."""

from __future__ import annotations

import asyncio
import base64
import functools
import random
import uuid
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any, Generic, NoReturn, TypeVar, overload

from .. import _threads
from .._changes._roots import data_of_call
from .._errors import ContinueAsNew, InvalidInput
from .._values import _arguments, _json, _shown
from .._values._coercions import answer_schema
from .._values._durations import SLEEP_MS_MAX, Seconds, milliseconds
from .._values._inputs import input_note, without_context
from ._actor_methods import ActorMethods
from ._child_methods import ChildMethods
from ._current_run import timeout_field
from ._execution import Execution
from ._items import Items
from ._options import Options, Retry
from ._scope import escaped
from ._stalls import offer_input
from ._step_method import Pending, Steps
from ._step_options import run_tries
from ._steps import note_input, result_adapter, run_step

T = TypeVar("T")
_ASK_AGAIN = "patch:meshnode.ask-again"
"""False in a run whose journal shows that its handler got the error of an invalid answer."""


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


class Methods(ChildMethods, ActorMethods, Steps):
    """The methods of `Context`, but for those whose types mention a context."""

    def __init__(self, execution: Execution) -> None:
        ChildMethods.__init__(self, execution)
        self._options = None
        self._items = Items(self._identity.step_name)
        self._patches: dict[str, asyncio.Task[bool]] = {}
        self.files: list[RunFile] = [
            RunFile(each["name"], each["media_type"], each["size"], functools.partial(self._read_file, index))
            for index, each in enumerate(execution.frame.get("files") or ())
        ]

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
        call = _arguments.Call(args, kwargs)
        digest = call.digest
        fields: dict[str, Any] = {"kind": "step", "name": name[:128], "digest": digest, **(more_fields or {})}
        fields |= self._identity.earlier_digests(digest, lambda old: _arguments.digest(args, kwargs, rewrite=old))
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
        without_digest, is_comparable = None, True
        if more_fields is None and not self.ephemeral:
            identify = functools.partial(self._items.fields, scope, name, function, call)
            fields |= identify(has_digest=True)
            without_digest = functools.partial(identify, has_digest=False)
            is_comparable = not (self._execution.is_replaying and self._items.may_lack_changes(function, scope.package))
        policy = Retry(retry) if isinstance(retry, int) else retry
        keeps = returns is not Any and self._execution.handler.keep_types
        if returns is None and adapter is None and not keeps:
            self._execution.has_plain_results = True
        key, data = scope.key(name), data or data_of_call(function, args, kwargs)
        if scope.step is not None and more_fields is None and self._cleanups is not None:
            self._cleanups.note(scope, key, function, fields)
        take = run_step if options is None else functools.partial(run_tries, options=options)
        step = take(
            self._execution,
            scope,
            key,
            fields,
            body,
            adapter=adapter,
            retry=policy,
            keep_types=keeps,
            data=data,
            without_digest=without_digest,
            is_comparable=is_comparable,
        )
        return self._watch("step", step)

    _take = _take_step  # A bound method in the instance would be a reference cycle.

    def patched(self, name: str) -> Pending[bool]:
        """False in a run that passed this place before the code had the patch, and otherwise true.

        if await ctx.patched("fraud-check"):
            await ctx.step("check", check, cart)
        """
        if not isinstance(name, str) or not name:
            raise TypeError('a patch has a name: await ctx.patched("fraud-check")')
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
        name = self._identity.step_name(name)
        adapter, fields = _json.adapter_for(returns), {"name": name, **timeout_field(timeout)}
        convert = functools.partial(_json.convert, adapter=adapter, what=f"the signal '{name}'", failure=InvalidInput)
        return self._watch("receive", self._wait("receive", self._scope().key(f"receive:{name}"), fields, convert))

    def continue_as_new(self, input: Any = None) -> Pending[NoReturn]:
        """Ends this run, and starts the agent again with an empty journal: `await ctx.continue_as_new(state)`.

        The new run takes over the session, the labels, the parent and the signals that wait.
        """
        if self._step() is not None:
            raise RuntimeError("a step cannot continue its run; call ctx.continue_as_new in the handler")
        data = without_context(input, self._execution.handler.input_type, "the input of the new run")
        self._execution.handler.parse_input(data)
        note = input_note(input, data)

        async def unwind() -> NoReturn:
            self._execution.continuation = {"input": data, "exact": note} if note else {"input": data}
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

    def ask_human(
        self,
        prompt: str,
        schema: Any = str,
        *,
        timeout: Seconds | None = None,
        approvers: Sequence[str] | None = None,
        exclude_owner: bool = False,
        end_user: bool = False,
    ) -> Pending[Any]:
        """Waits for a person's answer. `schema` is a type or a JSON Schema. Raises `QuestionExpired` at the timeout.

        Only callers whose names match one of `approvers`, such as "ops-*", may answer. With `exclude_owner`, the caller
        that started the run may not. With `end_user`, the run's user may answer too, in a chat or in Slack.
        """
        rule = self._approvers(approvers, exclude_owner, end_user)
        return self._watch("ask_human", self._ask(prompt, schema, timeout, rule, lambda answer: answer.value))

    def ask(
        self,
        prompt: str,
        schema: Any = str,
        *,
        timeout: Seconds | None = None,
        approvers: Sequence[str] | None = None,
        exclude_owner: bool = False,
        end_user: bool = False,
    ) -> Pending[Answer[Any]]:
        """Like `ask_human`, and also tells who answered and why."""
        rule = self._approvers(approvers, exclude_owner, end_user)
        return self._watch("ask", self._ask(prompt, schema, timeout, rule, lambda answer: answer))

    def history(self, count: int = 50) -> Pending[list[dict[str, Any]]]:
        """The messages of the session's last `count` runs, each with `role` and `content`."""
        if not isinstance(count, int) or count < 0:
            raise ValueError(f"count is a whole number that is not negative, not {count!r}")
        key = self._scope().key("history")
        return self._watch("history", self._wait("history", key, {"count": count}, lambda found: found or []))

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

    def _approvers(self, names: Sequence[str] | None, exclude_owner: bool, end_user: bool) -> dict[str, Any]:
        rule: dict[str, Any] = {"exclude_owner": True} if exclude_owner else {}
        if names is not None:
            rule["approvers"] = [] if isinstance(names, str) else list(names)
            if not rule["approvers"] or not all(isinstance(name, str) and name for name in rule["approvers"]):
                raise TypeError(f'approvers are a list of names or patterns, such as ["ops-*"], not {names!r}')
        if end_user:
            rule["end_user"] = True
        return rule

    def _ask(
        self, prompt: str, schema: Any, timeout: Seconds | None, rule: dict[str, Any], pick: Callable[[Answer[Any]], T]
    ) -> Pending[T]:
        if not isinstance(prompt, str):
            raise TypeError(f"a prompt is a string, not {type(prompt).__name__}")
        adapter = None if isinstance(schema, dict) else _json.adapter_for(schema)
        if not isinstance(schema, dict):
            schema = adapter.json_schema() if adapter else {}
        fields = {"prompt": prompt, "schema": schema, **timeout_field(timeout), **rule}
        if adapter is not None and (accepted := answer_schema(adapter)) != schema:
            fields["accepts"] = accepted
        _json.encode_lossy(fields, "the question", InvalidInput)

        def answer(given: dict[str, Any]) -> T:
            value = _json.convert(given.get("input"), adapter, "the answer", InvalidInput)
            return pick(Answer(value, given.get("by"), given.get("comment"), given.get("credential")))

        return self._ask_until_valid(self._scope().key("ask"), fields, answer)

    async def _ask_until_valid(self, key: str, fields: dict[str, Any], convert: Callable[[Any], T]) -> T:
        """A node checks only a part of an annotation, so the worker asks again after an answer that fails the rest."""
        prompt, number = fields["prompt"], 0
        while True:
            number += 1
            try:
                return await self._wait("ask", key if number == 1 else f"{key}~again{number}", fields, convert)
            except InvalidInput as error:
                if "errors" not in error.details or not await self._patched(_ASK_AGAIN):
                    raise
                reason = "; ".join(f"{each['pointer']} {each['message']}".strip() for each in error.details["errors"])
                fields = fields | {"prompt": f"{prompt}\n\nThe last answer was invalid: {reason}"}
