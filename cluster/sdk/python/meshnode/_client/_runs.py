"""A client's view of a run."""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncGenerator, Callable, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict, Field

from .._derived_keys import has_failed_earlier, key_for, marking_generated
from .._errors import ChunkSequenceError, Conflict, InputRequired, InvalidOutput, NotFound, RunCanceled, from_wire
from .._network._deadline import Deadline
from .._network._http import ServerEvent, Transport, segment
from .._recording import is_recording, recorded
from .._threads import invoke
from .._values import _json
from .._values._chunks import ChunkFilter
from .._values._notes import with_output_note
from .._values._outline import is_plain
from .._values._usage import Usage
from ._input_errors import with_input_errors
from ._retries import RetryPreview, settlements
from ._workspaces import Workspace

FINAL = ("completed", "failed", "canceled")
_STOPPED = ("failed", "canceled")
_STREAM_IN_STEP = "a retry of the caller reads this failed run again; to continue it instead, read the stream in a step"
EXACT = {"Meshnode-Exact": "true"}
"""With this header, a run has the note of its output."""


class Question(BaseModel):
    """An open question of a run or of one of its children."""

    id: str
    prompt: str
    answer_schema: Any = Field(default=None, alias="schema")
    run: str | None = None
    agent: str | None = None
    step: str | None = None
    deadline: datetime | None = None
    approvers: list[str] | None = None
    exclude_owner: bool = False
    end_user: bool = False


class Stall(BaseModel):
    """Why a run cannot continue on the code that is attached."""

    step: str | None = None
    reason: str
    location: str | None = None
    recorded: str | None = None
    asked: str | None = None
    hint: str | None = None
    unsettled: list[str] = Field(default_factory=list)
    """The keys of the steps that the next retry must settle."""


class RunWarning(BaseModel):
    """Something that may have gone wrong in a run, and has not stopped it."""

    step: str | None = None
    message: str


class ChildCounts(BaseModel):
    """The calls of other agents that a run has begun, by their outcomes."""

    total: int = 0
    open: int = 0
    completed: int = 0
    failed: int = 0
    canceled: int = 0


class RunInfo(BaseModel):
    """A run at one moment, with the fields of the HTTP API."""

    model_config = ConfigDict(extra="allow")

    id: str
    agent: str
    status: Literal["pending", "running", "input_required", "completed", "failed", "canceled"]
    session: str | None = None
    owner: str | None = None
    parent: str | None = None
    input: Any = None
    output: Any = None
    error: dict[str, Any] | None = None
    usage: Usage = Field(default_factory=Usage)
    truncated: bool = False
    attempts: int = 0
    waiting_for: str | None = None
    progress: Any = None
    children: ChildCounts = Field(default_factory=ChildCounts)
    questions: list[Question] = Field(default_factory=list)
    steps: list[dict[str, Any]] = Field(default_factory=list)
    sources: list[dict[str, Any]] = Field(default_factory=list)
    files: list[dict[str, Any]] = Field(default_factory=list)
    version: str | None = None
    labels: dict[str, str] = Field(default_factory=dict)
    priority: int = 0
    user: str | None = None
    stalled: Stall | None = None
    forked_from: str | None = None
    retried_as: str | None = None
    joined: str | None = None
    """The run that has taken this run's message with `on_busy="steer"`. Only that run has chunks and usage."""
    continued_from: str | None = None
    continued_as: str | None = None
    latest: str | None = None
    warnings: list[RunWarning] = Field(default_factory=list)
    unreceived_signals: dict[str, int] = Field(default_factory=dict)
    undoing: bool = False


@dataclass(frozen=True)
class RunEvent:
    """An event of a run or of one of its children. Pass `id` as `after` to continue from it."""

    name: str
    id: str | None
    run: str
    agent: str
    parent_run: str | None
    attempt: int | None
    step: str | None
    data: Any


class Run:
    """A handle to a durable run. Any process can make one from the id, with `mesh.get_run(id)`.

    run = await mesh.start("refund", order)
    if (await run.wait()).questions:
        await run.resume(True, by="ann")
    print(await run.result())
    """

    def __init__(self, transport: Transport, id: str, returns: Any = None) -> None:
        self._returns = returns
        self._transport, self.id = transport, id
        """The run's id."""
        self.discards: list[str] = []
        """If `retry` has returned this handle, the keys of the completed steps that the new run does not keep."""
        self._path = f"/v1/runs/{segment(id)}"
        self._known: str | None = None
        """The latest run that is known to continue this one."""
        self._on_failure: Callable[[str], None] | None = None
        """Set if another run has started this one without a key of its own. Its further tries continue this one."""

    def __repr__(self) -> str:
        return f"Run({self.id!r})"

    async def get(self, *, follow: bool = False) -> RunInfo:
        """The run as it is now. With `follow`, the latest run that continues it."""
        if follow:
            return await self._latest()
        return RunInfo.model_validate(await self._transport.get(self._path))

    def workspace(self, step: str | None = None) -> Workspace:
        """A handle to the run's files, or to those after a step: `await run.workspace().diff()`."""
        return Workspace(self._transport, self._path, {"step": step})

    async def step(self, key: str, *, follow: bool = False) -> dict[str, Any]:
        """One step with its `input`, `output`, `model` and `tries`: `(await run.step("model#0"))["input"]`."""
        step: dict[str, Any] = await self._transport.get(self._route(f"/steps/{segment(key)}", follow))
        return step

    async def questions(self) -> list[Question]:
        """The open questions of the run and its children."""
        return (await self._latest()).questions

    async def wait(self, timeout: float | None = None) -> RunInfo:
        """Waits until the run has ended or needs input. After `ctx.continue_as_new` it waits for the new run."""
        return RunInfo.model_validate(await self._follow(timeout, stops_at_question=True))

    async def result(self, timeout: float | None = None) -> Any:
        """Waits until the run has ended, also while it needs input. Returns its output, or raises its error."""

        async def read() -> Any:
            return await self._completed(timeout, stops_at_question=False, is_exact=not is_plain(self._returns))

        # The run may have expired when its caller is replayed.
        return outcome(await recorded("result", self._path, None, read, is_effect=False), self._returns)

    async def events(
        self, *, after: str | None = None, timeout: float | None = None, follow: bool = False
    ) -> AsyncGenerator[RunEvent]:
        """The events of the run and its children, until it ends. The stream survives the loss of a node.

        With `follow`, it goes on with the runs that continue this one.
        """
        parent = (await self.get()).parent if follow else None
        async with contextlib.aclosing(self._events(after, timeout, follow)) as events:
            async for name, cursor, data in events:
                fields = (data.get(field) for field in ("run", "agent", "parent_run", "attempt", "step", "data"))
                yield RunEvent(name, cursor, *fields)
                is_own = data.get("parent_run") == parent if follow else _names(self.id, data["run"])
                if name in FINAL and is_own and not (follow and data["data"].get("continued_as")):
                    return

    def stream(self, timeout: float | None = None) -> AsyncGenerator[Any]:
        """The run's own chunks from its start, as `AgentMesh.stream` yields them."""
        events = self._events(None, timeout)
        return chunks_of(self._transport, events, [self.id], timeout, on_failure=self._on_failure)

    async def resume(
        self, input: Any, *, question: str | Question | None = None, by: str | None = None, comment: str | None = None
    ) -> RunInfo:
        """Answers a question, which must be named if several are open. Raises `InvalidInput` or `Conflict`."""
        fields = {"question": question.id if isinstance(question, Question) else question, "by": by, "comment": comment}
        body = {"input": input, **{name: value for name, value in fields.items() if value is not None}}
        encoded = _json.encode_input(body, "the answer")
        # Sent twice without a question's id, it could answer the next question too.
        path, is_named = f"{self._path}/resume", question is not None
        return RunInfo.model_validate(
            await self._transport.change("resume", "POST", path, encoded, repeatable=is_named)
        )

    async def signal(self, name: str, input: Any = None, *, idempotency_key: str | None = None) -> None:
        """Sends a signal, which is kept until the run calls `ctx.receive(name)`. Raises `Conflict` if it has ended."""
        if not isinstance(name, str) or not name:
            raise TypeError('a signal has a name: await run.signal("paid", payment)')
        body = marking_generated(_json.encode_input({"input": input}, f"the signal '{name}'"), input, "input")
        route = f"/signals/{segment(name)}"

        async def send() -> None:
            with key_for(idempotency_key, self._path + route, body) as key:
                headers = {"Idempotency-Key": key or os.urandom(16).hex()}
                if self._known is not None:
                    with contextlib.suppress(
                        NotFound
                    ):  # It has expired. The first run is kept while the chain is open.
                        await self._transport.request("POST", f"/v1/runs/{self._known}{route}", body, headers=headers)
                        return
                await self._transport.request("POST", self._path + route, body, headers=headers)

        await recorded("signal", self._path + route, body, send)

    async def preview_retry(
        self, *, from_step: str | None = None, accept_changes: bool = False, follow: bool = False
    ) -> RetryPreview:
        """What `retry` with these arguments would repeat, and which steps a person must settle. It changes nothing."""
        flags = {name: "true" for name, is_set in (("accept_changes", accept_changes), ("follow", follow)) if is_set}
        response = await self._transport.request("GET", f"{self._path}/retry", query={"from": from_step, **flags})
        return RetryPreview.model_validate(response.json())

    async def retry(
        self,
        *,
        from_step: str | None = None,
        accept_changes: bool = False,
        execute: Iterable[str] = (),
        results: Mapping[str, Any] | None = None,
        match_by_input: bool = False,
        follow: bool = False,
    ) -> Run:
        """A new run that keeps the steps before the one that failed or stalled, or before `from_step`.

        With `accept_changes`, it keeps recorded results although their steps now have other arguments.
        `execute` and `results` settle steps by their keys: those in `execute` shall execute, and those in `results`
        have happened, as in `await run.retry(execute=["pay#1"], results={"pay#2": receipt})`.
        With `match_by_input`, a step with another visible input counts as another effect.
        """
        settle = settlements(execute, results)
        given = {"from": from_step, "settle": settle or None, "match_by_input": match_by_input or None}
        body = {"accept_changes": accept_changes, **{name: value for name, value in given.items() if value is not None}}
        answer = await self._transport.change(
            "retry", "POST", self._route("/retry", follow), _json.encode_input(body, "the retry"), repeatable=False
        )
        retry = Run(self._transport, answer["id"], self._returns)
        retry.discards = answer.get("discards", [])
        return retry

    async def cancel(self) -> RunInfo:
        """Cancels the run and its children, and waits until it has ended."""
        return RunInfo.model_validate(await self._transport.change("cancel", "POST", f"{self._path}/cancel"))

    async def delete(self, *, follow: bool = False) -> None:
        """Deletes a run that has ended, with its children. With `follow`, also the runs that continue it."""
        await self._transport.change("delete", "DELETE", self._route("", follow))

    async def _latest(self) -> RunInfo:
        """The runs between the first and the latest may have expired. The first is kept, and knows the latest."""
        info = None
        if self._known is not None:
            with contextlib.suppress(NotFound):
                info = await self._last_from(self._known)
        info = info or await self._last_from(self.id)
        self._known = None if _names(self.id, info.id) else info.id
        return info

    async def _last_from(self, id: str) -> RunInfo:
        while (info := await Run(self._transport, id).get()).continued_as:
            id = info.latest or info.continued_as
        return info

    async def _completed(self, timeout: float | None, *, stops_at_question: bool, is_exact: bool) -> dict[str, Any]:
        run = await self._follow(timeout, stops_at_question)
        if run["status"] == "completed" and is_exact:
            run = (await self._transport.request("GET", f"/v1/runs/{segment(run['id'])}", headers=EXACT)).json()
        return completed(run)

    async def _last_try(self) -> str:
        """The id of its latest retry, or its own. Retries a run whose failure an earlier try of the step has met.

        A run is retried only once and names its retry, so the step finds the same one after a crash.
        """
        id = self.id
        while (run := await self._transport.get(f"/v1/runs/{segment(id)}", follow="true"))["status"] in _STOPPED:
            failed = Run(self._transport, run["id"])
            if run.get("retried_as"):
                id = run["retried_as"]
            elif run["status"] == "failed" and has_failed_earlier(failed.id):
                try:
                    id = (await failed.retry()).id
                except Conflict:
                    if not (await self._transport.get(failed._path)).get("retried_as"):
                        raise
            else:
                break
        return id

    async def _follow(self, timeout: float | None, stops_at_question: bool) -> Any:
        """Like `_follow_chain`. If another run has started this one, it goes on with the retries."""
        deadline = Deadline(timeout, f"the run {self.id}")
        run = await self._follow_chain(timeout, stops_at_question)
        # A replay of `wait` outside a step must see the same run again.
        while self._on_failure is not None and not is_recording() and run["status"] in _STOPPED:
            if (id := await Run(self._transport, run["id"])._last_try()) == run["id"]:
                self._on_failure(id if run["status"] == "failed" else "")
                break
            run = await Run(self._transport, id)._follow_chain(deadline.remaining(), stops_at_question)
        return run

    async def _follow_chain(self, timeout: float | None, stops_at_question: bool) -> Any:
        """The JSON of the last run of the chain, once that has ended."""
        deadline = Deadline(timeout, f"the run {self.id}")
        while True:
            run = self if self._known is None else Run(self._transport, (await self._latest()).id)
            async with contextlib.aclosing(run.events(timeout=timeout)) as events:
                async for event in events:
                    # The stream also has the questions that are already answered.
                    if stops_at_question and event.name == "input_required":
                        view = await self._transport.get(run._path)
                        if view.get("questions"):
                            return view
            if not (successor := event.data.get("continued_as")):
                return event.data
            self._known, timeout = event.data.get("latest") or successor, deadline.remaining()

    def _events(self, after: str | None, timeout: float | None, follow: bool = False) -> AsyncGenerator[ServerEvent]:
        async def has_ended(seconds: float | None) -> bool:
            response = await self._transport.request("GET", self._route("", follow), timeout=seconds)
            return response.json()["status"] in FINAL

        # `after` may be the run's last event.
        path, check = self._route("/events", follow), has_ended if after else None
        return self._transport.events(path, after=after, timeout=timeout, has_ended=check)

    def _route(self, rest: str, follow: bool) -> str:
        return self._path + rest + ("?follow=true" if follow else "")


def completed(run: Mapping[str, Any]) -> dict[str, Any]:
    """What `outcome` needs of a run that has completed. For any other run it raises the error."""
    if run["status"] != "completed":
        outcome(run)
    return {name: run.get(name) for name in ("status", "agent", "id", "output", "exact")}


def outcome(run: Mapping[str, Any], returns: Any = None) -> Any:
    """The output of a run that has ended or needs input, or its error."""
    status, agent, id = run["status"], run["agent"], run["id"]
    if status == "completed":
        adapter, what = None if returns is None else _json.adapter_for(returns), f"the output of '{agent}'"
        return with_output_note(_json.convert(run.get("output"), adapter, what, InvalidOutput), run.get("exact"), what)
    if status == "input_required":
        questions = run.get("questions") or [run["question"]]
        raise InputRequired(
            f"the run {id} of '{agent}' waits for an answer to: {questions[0]['prompt']}",
            agent=agent,
            request_id=id,
            details={"questions": questions},
            hint="answer it with mesh.get_run(id).resume(...) or `meshnode runs resume`",
        )
    canceled = RunCanceled(f"the run {id} of '{agent}' was canceled", agent=agent, request_id=id)
    error = canceled if status == "canceled" else with_input_errors(from_wire(run.get("error") or {}, agent, id))
    error._failed_run = _run_to_continue(run)
    error._has_failed = not error._failed_run
    raise error


def _run_to_continue(run: Mapping[str, Any]) -> str:
    """Empty for a run that was canceled, unless a retry has taken over from it."""
    return str(run["id"]) if run["status"] == "failed" or run.get("retried_as") else ""


async def chunks_of(
    transport: Transport,
    events: AsyncGenerator[ServerEvent],
    root: list[str],
    timeout: float | None,
    or_output: bool = False,
    on_reset: Callable[[], object] | None = None,
    on_question: Callable[[Question], Any] | None = None,
    on_failure: Callable[[str], None] | None = None,
) -> AsyncGenerator[Any]:
    """The chunks of the run whose id is in `root`, and of the runs that continue it.

    An empty `root` gets the id from the first event. With `or_output`, a run without chunks yields its output.
    """
    deadline = Deadline(timeout, "the stream")
    first = None
    while True:
        chunks = None
        async with contextlib.aclosing(events):
            async for name, _, event in events:
                if not root:
                    root.append(event["run"])
                if name == "input_required" and on_question is not None:
                    await _answer_all(Run(transport, root[0]), on_question)
                if not _names(root[0], event["run"]):
                    continue
                chunks = chunks or ChunkFilter(event["agent"])
                new: tuple[Any, ...] = ()
                try:
                    if name == "chunk":
                        new = chunks.accept(event.get("step"), event["data"])
                    elif name == "reset":
                        chunks.reset(event.get("step"))
                    elif name in FINAL:
                        if name != "completed" and on_failure is not None:
                            on_failure(_run_to_continue(event["data"]))
                            if is_recording() and (failure := event["data"].get("error")):
                                failure["message"] += f"; {_STREAM_IN_STEP}"
                        outcome(event["data"])
                        chunks.finish()
                except ChunkSequenceError as error:
                    if on_reset is None or error.request_id:  # With an id, it is the run's own error.
                        raise
                    await invoke(on_reset)
                    new = chunks.start_over()
                for chunk in new:
                    or_output = False
                    yield chunk
                if name in FINAL:
                    break
        if not (successor := event["data"].get("continued_as")):
            if or_output and event["data"].get("output") is not None:
                yield event["data"]["output"]
            return
        first = first or Run(transport, root[0])
        try:
            await Run(transport, successor).get()
        except NotFound:  # It has expired, and its chunks with it.
            successor = (await first._latest()).id
        root[0] = successor
        events = Run(transport, successor)._events(None, deadline.remaining())


async def _answer_all(run: Run, answer: Callable[[Question], Any]) -> None:
    """The stream also has the questions that are already answered, so the run says which are open."""
    for question in await run.questions():
        value = await invoke(answer, question)
        with contextlib.suppress(Conflict):  # Someone else was faster.
            await run.resume(value, question=question)


def _names(given: str, id: str) -> bool:
    """Whether `given` is this id, or a prefix that the node takes for it."""
    return id == given or (len(given) >= 8 and id.startswith(given))
