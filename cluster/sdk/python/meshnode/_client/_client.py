"""Calls to agents and actors, and discovery."""

from __future__ import annotations

import asyncio
import contextlib
import os
import time
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import Any, Literal

from .._actors._calls import refuse_in_method
from .._derived_keys import has_failed_earlier, key_for, marking_generated, on_failure
from .._errors import Conflict, InvalidInput, InvocationMismatch, MeshError, MeshTimeout
from .._network._address import find_nodes
from .._network._deadline import Deadline, GaveUp
from .._network._http import Response, ServerEvent, Transport, segment
from .._recording import current_recorder, is_recording, recorded
from .._values import _json
from .._values._contract import AgentContract, CatalogEntry
from .._values._durations import Seconds, milliseconds
from .._values._input_files import Files, with_files
from .._values._inputs import input_loss, noted_context
from .._values._parts import fingerprint
from .._values._targets import Target, agent_name, input_type, output_type
from .._values._usage import Budget, OnBusy, run_options, start_options
from .._waiting import wait_for
from ._delivery import Delivery, check_delivery, delivery_headers, is_key_taken
from ._documents import Documents
from ._input_errors import with_input_errors
from ._key_prefixes import KeyPrefixes
from ._messages import Messages
from ._runs import EXACT, Question, Run, chunks_of, completed, outcome
from ._schedules import Schedules
from ._sessions import Sessions
from ._tokens import Tokens

Request = tuple[str, bytes]
"""A route and a body."""
_CONTRACT_SECONDS = 10


class Client(Messages, Schedules, Sessions, Tokens, Documents):
    """The calling half of `AgentMesh`."""

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        data: str | os.PathLike[str] | None = None,
        token: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        namespace: str | None = None,
    ) -> None:
        if url is not None:
            find_nodes(url, data, token, ca_file, namespace)  # Reports a malformed URL where it was written.
        self._transport = Transport(lambda: find_nodes(url, data, token, ca_file, namespace))
        self._contracts: dict[str, tuple[float, AgentContract]] = {}
        self._key_prefixes = KeyPrefixes()

    @property
    def url(self) -> str:
        """The node in use, as `AgentMesh(url)` takes it."""
        node = self._transport.nodes[0]
        return f"unix:{node.socket}" if node.socket else node.url

    async def call(
        self,
        name: Target,
        payload: Any = None,
        timeout: float | None = 300,
        *,
        session: str | None = None,
        context: dict[str, Any] | None = None,
        budget: Budget | None = None,
        files: Files = (),
        labels: Mapping[str, str] | None = None,
        priority: int | None = None,
        user: str | None = None,
        on_busy: OnBusy | None = None,
        base: str | None = None,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
        returns: Any = None,
    ) -> Any:
        """Runs an agent, and returns its output: JSON data, or the type `returns`.

            summary = await mesh.call("nlp.summarizer", {"text": text})

        For a function of a `Mesh`, `returns` is by default its return annotation.
        A durable run continues if the caller times out or goes away. If it asks a person, this raises `InputRequired`.
        """
        options = run_options(session, context, budget) | start_options(labels, priority, user, on_busy, base)
        path, body, plain = await self._prepare(name, "call", payload, options, files)

        async def send() -> Any:
            deadline = Deadline(timeout, f"the call of '{agent_name(name)}'")
            with key_for(idempotency_key, path, plain, durable=delivery == "durable") as key:
                headers = self._run_headers(name, session, delivery, key)
                try:
                    options = {"headers": headers | EXACT, "timeout": timeout, "repeatable": delivery == "durable"}
                    response = await self._post_either((path, body), (path, plain), **options, waits=True)
                except MeshError as error:
                    _attribute(error, agent_name(name), headers)
                    raise
                if delivery == "durable":
                    self._note_key_prefix(name, response)
                if (ended := response.json())["status"] in ("failed", "canceled") and key != idempotency_key:
                    run = self.get_run(ended["id"])
                    run._on_failure = on_failure(key, path, plain)
                    return await run._completed(deadline.remaining(), stops_at_question=True, is_exact=True)
                return completed(ended)

        return outcome(await recorded("call", path, plain, send), output_type(name) if returns is None else returns)

    async def stream(
        self,
        name: Target,
        payload: Any = None,
        timeout: float | None = 300,
        *,
        session: str | None = None,
        context: dict[str, Any] | None = None,
        budget: Budget | None = None,
        files: Files = (),
        labels: Mapping[str, str] | None = None,
        priority: int | None = None,
        user: str | None = None,
        on_busy: OnBusy | None = None,
        base: str | None = None,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
        on_reset: Callable[[], object] | None = None,
        on_question: Callable[[Question], Any] | None = None,
    ) -> AsyncGenerator[Any]:
        """Runs an agent, and yields each of its chunks once, also across crashes.

            async for word in mesh.stream("writer", "a poem"):
                print(word, end="")

        If the agent streams something else after a crash than before, as a model does, it calls `on_reset` and yields
        the run's chunks from the start; without that it raises `ChunkSequenceError`. `on_question` returns the answer
        to a question. Without it, the stream waits until someone else answers.
        """
        options = run_options(session, context, budget) | start_options(labels, priority, user, on_busy, base)
        path, body, plain = await self._prepare(name, "stream", payload, options, files)
        root: list[str] = []
        note_failure = None
        contract = await self._checked_contract(agent_name(name), "stream")
        or_output = contract.kind == "Function" and not contract.streaming
        with key_for(idempotency_key, path, plain, durable=delivery == "durable") as key:
            headers = self._run_headers(name, session, delivery, key)
            if is_recording():  # A replay reads the same run again, so that run is always durable.
                run = await self._start(name, session, (path, body), (path, plain), idempotency_key, timeout)
                root.append(run.id)
                events, note_failure = run._events(None, timeout), run._on_failure
            elif key != idempotency_key and has_failed_earlier():
                id = await self._post_start(name, (path, body), (path, plain), headers, timeout)
                root.append(await self.get_run(id)._last_try())
                events = self.get_run(root[0])._events(None, timeout)
            else:
                events = self._events_either(
                    (path, body),
                    (path, plain),
                    headers=headers,
                    timeout=timeout,
                    repeatable=delivery == "durable",
                    resume_at=lambda: f"/v1/runs/{root[0]}/events",
                )
            chunks = chunks_of(self._transport, events, root, timeout, or_output, on_reset, on_question, note_failure)
            try:
                async with contextlib.aclosing(chunks):
                    async for chunk in chunks:
                        yield chunk
            except MeshError as error:
                error.request_id = root[0] if root else ""
                if root:
                    error._accepted = "yes"  # The run has started, even if the node has refused a later request.
                _attribute(error, agent_name(name), headers)
                if isinstance(error, GaveUp) and root:
                    with contextlib.suppress(MeshError, asyncio.TimeoutError):
                        for question in (await wait_for(self.get_run(root[0]).questions(), 1))[:1]:
                            prompt = f"{question.prompt!r:.200}"
                            error.hint = f"run {root[0]} waits for an answer to {prompt}; see `on_question`"
                raise

    async def start(
        self,
        name: Target,
        payload: Any = None,
        *,
        session: str | None = None,
        context: dict[str, Any] | None = None,
        budget: Budget | None = None,
        files: Files = (),
        labels: Mapping[str, str] | None = None,
        priority: int | None = None,
        user: str | None = None,
        on_busy: OnBusy | None = None,
        base: str | None = None,
        delay: Seconds = 0,
        idempotency_key: str | None = None,
        timeout: float | None = 30,
        webhook: str | None = None,
        webhook_secret: str | None = None,
    ) -> Run:
        """Starts a run, and returns as soon as it is durable. It begins after `delay`, of up to a year.

        The URL `webhook` gets the run when it ends or needs input.
        """
        options = run_options(session, context, budget) | start_options(labels, priority, user, on_busy, base)
        if delay:
            options["delay_ms"] = milliseconds(delay)
        posting = {"webhook": webhook, "webhook_secret": webhook_secret}
        options |= {field: value for field, value in posting.items() if value is not None}
        path, body, plain = await self._prepare(name, "send", payload, options, files)
        return await self._start(name, session, (path, body), (path, plain), idempotency_key, timeout)

    def get_run(self, id: str) -> Run:
        """A handle to an existing run. It makes no request."""
        return Run(self._transport, id)

    async def contract(self, name: Target) -> AgentContract:
        """One agent's contract, with its schemas."""
        await self._ready()
        name = agent_name(name)
        try:
            response = await self._transport.request("GET", f"/v1/agents/{segment(name)}")
        except MeshError as error:
            error.agent = name
            raise
        self._note_key_prefix(name, response)
        contract = _contract(response.json())
        self._contracts[name] = (time.monotonic(), contract)
        return contract

    async def discover(
        self,
        channel: str | None = None,
        tags: Sequence[str] | None = None,
        streaming: bool | None = None,
        invocable: bool | None = None,
    ) -> list[AgentContract]:
        """The contracts that match. A channel is the start of a name, up to a dot. An agent must have all the tags."""
        await self._ready()
        return [
            contract
            for contract in map(_contract, (await self._transport.get("/v1/agents"))["agents"])
            if (channel is None or f"{contract.name}.".startswith(f"{channel}."))
            and set(tags or ()) <= set(contract.tags)
            and streaming in (None, contract.streaming)
            and invocable in (None, contract.invocable)
        ]

    async def catalog(
        self,
        channel: str | None = None,
        tags: Sequence[str] | None = None,
        streaming: bool | None = None,
        invocable: bool | None = None,
    ) -> list[CatalogEntry]:
        """Like `discover`, without the schemas."""
        return [contract.to_catalog_entry() for contract in await self.discover(channel, tags, streaming, invocable)]

    async def workers(self) -> list[dict[str, Any]]:
        """The workers that are attached to the mesh."""
        await self._ready()
        return list((await self._transport.get("/v1/workers"))["workers"])

    async def _prepare(
        self,
        agent: Target,
        verb: Literal["call", "stream", "send"],
        payload: Any,
        options: dict[str, Any],
        files: Files,
    ) -> tuple[str, bytes, bytes]:
        """The route, the body, and the body without the input's note, from which an idempotency key derives."""
        refuse_in_method()
        await self._ready()
        name = agent_name(agent)
        contract = await self._checked_contract(name, verb)
        if payload is None and (contract.input_schema or {}).get("type") == "object":
            payload = {}
        what = f"the input for '{name}'"
        body = _json.encode_input({"input": payload, **options}, what)
        data = payload if fingerprint(payload) is not None else _json.decode(body)["input"]
        _json.refuse(input_loss(payload, data, self._input_type(agent)), what, InvalidInput)
        # A message with a context cannot steer a run.
        takes_note = contract.kind == "Function" and options.get("on_busy") != "steer"
        noted = noted_context(payload, data, options.get("context")) if takes_note else {}
        if files:
            body = await asyncio.to_thread(with_files, body, files)
        body = marking_generated(body, payload, "input")
        return f"/v1/agents/{segment(name)}/run", _json.encode(_json.decode(body) | noted) if noted else body, body

    async def _start(
        self,
        agent: Target,
        session: str | None,
        exact: Request,
        plain: Request,
        given: str | None,
        timeout: float | None,
    ) -> Run:
        """In a step's further try, it returns the retry of the run that has failed."""
        # A replay does not call `send`.
        note_failure = on_failure(None, *plain) if is_recording() and not given else None

        async def send() -> str:
            nonlocal note_failure
            with key_for(given, *plain) as key:
                headers = self._run_headers(agent, session, "durable", key)
                id = await self._post_start(agent, exact, plain, headers, timeout)
            if key == given:
                return id
            note_failure = on_failure(key, *plain)
            return await self.get_run(id)._last_try() if has_failed_earlier() else id

        run = Run(self._transport, await recorded("start", *plain, send), output_type(agent))
        run._on_failure = note = note_failure
        if note and (recorder := current_recorder.get()) is not None and recorder.is_recording:
            start_anew = recorder.on_failure("start", *plain)
            run._on_failure = lambda failed: note(failed) if failed else start_anew()
        return run

    async def _post_start(
        self, agent: Target, exact: Request, plain: Request, headers: dict[str, str], timeout: float | None
    ) -> str:
        headers = {**headers, "Prefer": "respond-async"}
        try:
            response = await self._post_either(exact, plain, headers=headers, timeout=timeout)
        except MeshError as error:
            _attribute(error, agent_name(agent), headers, goes_on=False)
            raise
        self._note_key_prefix(agent, response)
        return str(response.json()["id"])

    def _input_type(self, agent: Target) -> Any:
        return input_type(agent)

    async def _post_either(self, exact: Request, plain: Request, **options: Any) -> Response:
        """Posts the exact form of a request. Its idempotency key may already belong to the plain form."""
        try:
            return await self._transport.request("POST", *exact, **options)
        except Conflict as error:
            if exact == plain or not is_key_taken(error):
                raise
        return await self._transport.request("POST", *plain, **options)

    async def _events_either(self, exact: Request, plain: Request, **options: Any) -> AsyncGenerator[ServerEvent]:
        """Like `_post_either`, for a stream."""
        for request in exact, plain:
            try:
                async with contextlib.aclosing(self._transport.events(*request, **options)) as events:
                    async for event in events:
                        yield event
                return
            except Conflict as error:
                if request == plain or not is_key_taken(error):
                    raise

    def _run_headers(self, agent: Target, session: str | None, delivery: Delivery, key: str | None) -> dict[str, str]:
        check_delivery(delivery, key)
        if delivery == "durable" and not key:
            key = self._key_prefixes.of(agent_name(agent), session) + os.urandom(16).hex()
        return delivery_headers(delivery, key)

    def _note_key_prefix(self, agent: Target, response: Response) -> None:
        self._key_prefixes.note(agent_name(agent), response.headers)

    async def _checked_contract(self, name: str, verb: Literal["call", "stream", "send", "subscribe"]) -> AgentContract:
        """A recent contract that allows the verb. Only a fresh one can refuse it."""
        if (cached := self._contracts.get(name)) is not None:
            read_at, contract = cached
            is_recent = time.monotonic() - read_at < _CONTRACT_SECONDS
            if not is_recent:
                # Concurrent calls keep the old contract while this one reads the new.
                self._contracts[name] = (time.monotonic(), contract)
            else:
                with contextlib.suppress(InvocationMismatch):
                    contract.check_verb(verb)
                    return contract
        contract = await self.contract(name)
        contract.check_verb(verb)
        return contract


def _attribute(error: MeshError, agent: str, headers: dict[str, str], *, goes_on: bool = True) -> None:
    error.agent = agent
    with_input_errors(error)
    if isinstance(error, MeshTimeout):
        error.subject = f"mesh.agent.{agent}"
    if isinstance(error, GaveUp) and (key := headers.get("Idempotency-Key")):
        error.details["idempotency_key"] = key
        repeat = f"repeat the request with idempotency_key='{key}'"
        if error.details.get("accepted") == "no":
            error.hint = "no run was started; try again later, or with a longer timeout"
        elif goes_on and not error._had_errors:
            error.hint = f"the run goes on, and waits if no worker serves '{agent}'; {repeat} to attach to it"
        else:
            error.hint = f"the run may have started; {repeat} to start it or attach to it"


def _contract(fields: dict[str, Any]) -> AgentContract:
    return AgentContract.model_validate({name: value for name, value in fields.items() if value is not None})
