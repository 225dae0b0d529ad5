"""Calls to agents and actors, and discovery."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import time
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import Any, Literal, TypeVar, overload
from urllib.parse import quote

from .. import _tracing
from .._actors._calls import ActorCall, refuse_in_method, take_message
from .._derived_keys import has_failed_earlier, has_other_body, key_for, marking_generated, on_failure
from .._errors import Conflict, InvalidInput, InvalidOutput, InvocationMismatch, MeshError, MeshTimeout
from .._network._address import find_nodes
from .._network._http import Deadline, GaveUp, Response, ServerEvent, Transport, segment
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
from ._documents import Documents
from ._input_errors import with_input_errors
from ._key_prefixes import KeyPrefixes
from ._runs import EXACT, Question, Run, chunks_of, completed, outcome
from ._schedules import Schedules
from ._sessions import Sessions

T = TypeVar("T")
Delivery = Literal["durable", "ephemeral"]
Request = tuple[str, bytes]
"""A route and a body."""
_CONTRACT_SECONDS = 10
_CONSUMED_KEYS_MAX = 100
# Sending such a message again would bring back an actor that an operator has just erased.
_ERASED = "was deleted before it had processed the message"


class Client(Schedules, Sessions, Documents):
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
                    response = await self._post_either((path, body), (path, plain), **options)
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

    @overload
    async def ask(
        self,
        path: ActorCall[T],
        *,
        timeout: float = 30,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
    ) -> T: ...
    @overload
    async def ask(
        self,
        path: str,
        message: Any = None,
        timeout: float = 30,
        *,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
        returns: Any = None,
    ) -> Any: ...
    async def ask(
        self,
        path: str | ActorCall[Any],
        message: Any = None,
        timeout: float = 30,
        *,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
        returns: Any = None,
    ) -> Any:
        """Sends a call or a message to an actor, and returns its reply.

            balance = await mesh.ask(Account.at("ann").credit(5))
            count = await mesh.ask("/carts/ann", "tea")

        A method's refusal is raised as a `MeshError` with its own code, and a fault that has used all its attempts as
        `HandlerError`.
        """
        is_typed = returns is None
        reply = await self._post_message("call", path, message, timeout, delivery, idempotency_key, is_typed=is_typed)
        if isinstance(path, ActorCall) and returns is None:
            return path._reply(reply)
        return _json.convert(reply, _json.adapter_for(returns or Any), f"the reply of {path}", InvalidOutput)

    async def tell(
        self,
        path: str | ActorCall[Any],
        message: Any = None,
        *,
        delay: Seconds | None = None,
        delivery: Delivery = "durable",
        idempotency_key: str | None = None,
    ) -> str:
        """Sends a call or a message to an actor, and returns the message's id once it is durable.

        await mesh.tell(Account.at("ann").credit(5), delay=60)
        """
        delay_ms = "" if delay is None else str(milliseconds(delay))
        return str((await self._post_message("send", path, message, 30, delivery, idempotency_key, delay_ms))["id"])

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
            if exact == plain or not _is_key_taken(error):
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
                if request == plain or not _is_key_taken(error):
                    raise

    def _run_headers(self, agent: Target, session: str | None, delivery: Delivery, key: str | None) -> dict[str, str]:
        return _headers(delivery, key, self._key_prefixes.of(agent_name(agent), session))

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

    async def _post_message(
        self,
        verb: str,
        path: str | ActorCall[Any],
        message: Any,
        timeout: float,
        delivery: Delivery,
        given: str | None,
        delay: str = "",
        is_typed: bool = False,
    ) -> Any:
        name, query, noted = "ask" if verb == "call" else "tell", "", {}
        is_effect = verb != "call" or not (isinstance(path, ActorCall) and path._is_readonly)
        generated = None
        if not isinstance(path, str):
            call = take_message(path, message, f"mesh.{name}")
            noted, generated = call._body(is_reply_typed=is_typed), call._generated
            path, message, query = call.path, call.args, f"?method={call.method}"
        refuse_in_method()
        _check_delivery(delivery, given)  # Reports a mistake also without a node.
        if not path.startswith("/"):
            raise ValueError(f"the path of an actor starts with '/'; {path!r} does not")
        await self._ready()
        route = f"/v1/{verb}{quote(path, safe='/%')}{query}"
        body = generated or marking_generated(_json.encode_input(message, f"the message to {path}"), message)
        exact = (route.removesuffix(query), _json.encode(noted)) if "exact" in noted else (route, body)

        async def send() -> Any:
            began, left = time.monotonic(), timeout
            for consumed in itertools.count():
                with key_for(given, route, body, delay=delay, durable=is_effect and delivery == "durable") as key:
                    headers = _headers(delivery, key) | ({"Meshnode-Delay-Ms": delay} if delay else {})
                    if verb == "call":
                        headers["Meshnode-Deadline-Ms"] = str(max(1, milliseconds(left)))
                    try:
                        return await self._send_message(exact, (route, body), headers, left)
                    except Conflict as error:
                        # An earlier execution has sent this message, and it has ended without an effect.
                        is_consumed = key != given and error._accepted == "yes" and _ERASED not in error.message
                        left = timeout - (time.monotonic() - began)
                        if not is_consumed or error._is_refusal or left <= 0 or consumed == _CONSUMED_KEYS_MAX:
                            raise

        return await recorded(name, route, body, send, is_effect=is_effect)

    async def _send_message(self, exact: Request, plain: Request, headers: dict[str, str], timeout: float) -> Any:
        key = headers.get("Idempotency-Key")
        try:
            response = await self._post_either(
                exact, plain, headers=headers, timeout=timeout, repeatable=key is not None
            )
        except GaveUp as error:
            if key is not None:
                error.details["idempotency_key"] = key
                error.hint = f"repeat the request with idempotency_key='{key}', so that it has its effect only once"
            raise
        return response.body if response.headers.get("Content-Type") == "application/octet-stream" else response.json()


def _check_delivery(delivery: Delivery, idempotency_key: str | None) -> None:
    if not isinstance(idempotency_key, str | None):
        raise TypeError(f"idempotency_key is a str, not {type(idempotency_key).__name__}")
    if delivery != "durable" and (delivery != "ephemeral" or idempotency_key is not None):
        raise ValueError("delivery is 'durable', or 'ephemeral' without an idempotency key")


def _is_key_taken(error: Conflict) -> bool:
    return not error._is_refusal and has_other_body(error)


def _headers(delivery: Delivery, idempotency_key: str | None, prefix: str = "") -> dict[str, str]:
    _check_delivery(delivery, idempotency_key)
    if delivery == "durable":
        return {"Idempotency-Key": idempotency_key or prefix + os.urandom(16).hex(), **_tracing.headers()}
    return {"Meshnode-Delivery": "ephemeral", **_tracing.headers()}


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
