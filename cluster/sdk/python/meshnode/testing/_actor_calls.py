"""How clients and runs reach the fake node's actors."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
from typing import Any

from aiohttp import web

from .._network._connection import Frame
from ._actors import ActorHost, FakeActor
from ._messages import BODY_BYTES_MAX, Message
from ._responses import path_of
from ._runs import FakeRun, failure
from ._schemas import violations
from ._tokens import FakeTokens, matches

_DEADLINE_MS = 30_000
_PAGE_SIZE = 100
_STATUSES = {
    "not_found": 404,
    "unknown_method": 404,
    "invalid_input": 400,
    "conflict": 409,
    "too_large": 413,
    "overloaded": 429,
}


def call_from_run(node: ActorHost, run: FakeRun, key: str) -> None:
    """Sends the message of the run's `actor` frame, and ends that step with its outcome."""
    frame = run.steps[key].frame
    actor, method, args = node.actor(frame["path"]), frame.get("method"), frame.get("args")
    if (refusal := _check(actor, frame["path"], method, args)) or actor is None:
        return run.resolve(key, refusal)
    body = _body(method, args) | {"exact": frame["exact"]} if "exact" in frame else _body(method, args)

    fields = {"caller": {"run": run.id}}

    def ended(outcome: Frame) -> None:
        run.resolve(key, {"error": outcome["error"]} if "error" in outcome else {"value": outcome["reply"]})

    if frame.get("wait", True):
        actor.post(Message("ask", body, fields, on_end=ended, is_awaited=True))
    else:
        due = node.now() + frame.get("delay_ms", 0) / 1000
        actor.post(Message("tell", body, fields, due=due, expires=due + frame.get("timeout_ms", math.inf) / 1000))
        run.resolve(key, {"value": None})


class ActorRoutes:
    def __init__(self, node: ActorHost, tokens: FakeTokens) -> None:
        self._node, self._tokens = node, tokens

    async def message(self, request: web.Request) -> web.Response:
        path, method, headers = path_of(request), request.query.get("method"), request.headers
        data, is_send = await request.read(), request.match_info["verb"] == "send"
        args = json.loads(data) if data else None if method is None else {}
        actor, now = self._node.actor(path), self._node.now()
        if (refusal := _check(actor, path, method, args)) or actor is None:
            return _refused(refusal)
        if len(data) > BODY_BYTES_MAX:
            return _refused(failure("too_large", f"the message has {len(data)} bytes, and the limit is 1 MiB"))
        if len(actor.mailbox.messages) >= actor.rules.mailbox_limit:
            return _refused(failure("overloaded", f"the mailbox of {path} is full"))
        identity = f"{method} ".encode() + data
        # A node stores no read, so it keeps no key for one, and does not retry its fault.
        is_read = not is_send and Message("ask", _body(method, args)).method in actor.rules.reads
        key, token = None if is_read else headers.get("Idempotency-Key"), self._tokens.of(request)
        if key and token:
            key = f"{token.caller['user']}\n{key}"
        accepted, is_new = actor.keys.accept(key, identity, now)
        if accepted.body != identity:
            return _refused(failure("conflict", f"this idempotency key was used at {path} with another body"))
        if is_new:
            message = Message("tell" if is_send else "ask", _body(method, args), id=accepted.id)
            message.fields = {"caller": token.caller} if token else {}
            message.on_end, message.is_awaited = accepted.answer.set_result, not is_send
            message.due = now + int(headers.get("Meshnode-Delay-Ms", 0)) / 1000
            message.is_ephemeral = is_read or headers.get("Meshnode-Delivery") == "ephemeral"
            if actor.rules.is_typed and not is_send:
                message.expires = now + int(headers.get("Meshnode-Deadline-Ms", _DEADLINE_MS)) / 1000
            actor.post(message)
            self._node.work()
        if is_send:
            return web.json_response({"id": accepted.id, "path": path}, status=202)
        # A caller that hangs up must leave the answer for a repeat.
        outcome = await asyncio.shield(accepted.answer)
        if "error" not in outcome:
            return web.json_response(outcome["reply"], headers={"Meshnode-Position": outcome["position"]})
        if token and outcome["status"] == 502:
            outcome = {**outcome, "error": {"code": "handler_failed", "message": f"a turn of {path} has failed"}}
        return web.json_response({"error": {**outcome["error"], "accepted": "yes"}}, status=outcome["status"])

    async def watch(self, request: web.Request) -> web.StreamResponse:
        if (actor := self._node.actor(path := path_of(request))) is None:
            return _refused(_check(actor, path, None, None))
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        while True:
            changed, data = actor.changed, json.dumps(self._entry(actor))
            await response.write(f"event: state\nid: {actor.version}\ndata: {data}\n\n".encode())
            await changed.wait()

    async def events(self, request: web.Request) -> web.StreamResponse:
        if (actor := self._node.actor(path := path_of(request))) is None:
            return _refused(_check(actor, path, None, None))
        with contextlib.ExitStack() as exits:
            after = request.headers.get("Last-Event-ID") or request.query.get("after")
            try:
                texts = exits.enter_context(actor.events.listening(after))
            except ValueError as error:
                return _refused(failure("invalid_input", str(error)))
            response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
            await response.prepare(request)
            while True:
                await response.write((await texts.get()).encode())

    async def exists(self, request: web.Request) -> web.Response:
        actor = self._node.actor(path_of(request))
        return web.json_response({"exists": actor is not None and actor.exists})

    async def states(self, request: web.Request) -> web.Response:
        pattern, after = request.query["pattern"], request.query.get("after", "")
        actors = self._node.actors
        paths = sorted(path for path in actors if path > after and actors[path].exists and matches(pattern, path))
        page = [self._entry(actors[path]) for path in paths[:_PAGE_SIZE]]
        listed = {"actors": page, "versions": page[0]["versions"] if page else []}
        return web.json_response(listed | {"next": page[-1]["path"] if len(paths) > len(page) else None})

    def _entry(self, actor: FakeActor) -> Frame:
        state, migrates = dict(actor.state), self._node._actor_versions[actor.name]
        stored_by, current, versions = state.pop("$version", None), actor.contract.get("version"), list(migrates)
        later = versions[versions.index(stored_by) + 1 :] if stored_by in versions else versions
        pending = later[: later.index(current) + 1] if actor.state and current in later else []
        entry = {"path": actor.path, "version": actor.version, "code_version": stored_by, "state": state}
        return entry | {"versions": versions, "unmigrated": any(migrates[each] for each in pending)}


def _body(method: str | None, args: Any) -> Any:
    return args if method is None else {"$method": method, "args": args or {}}


def _refused(refusal: Frame) -> web.Response:
    error = refusal["error"]
    return web.json_response({"error": {**error, "accepted": "no"}}, status=_STATUSES[error["code"]])


def _check(actor: FakeActor | None, path: str, method: str | None, args: Any) -> Frame:
    """The failure with which a node refuses the message before accepting it, or an empty frame."""
    if actor is None:
        return failure("not_found", f"no actor has the path {path}")
    if method is None:
        return {}
    schemas = {each["name"]: each.get("input_schema", {}) for each in actor.contract.get("methods", ())}
    if method not in schemas:
        return failure("unknown_method", f"{path} has no method '{method}'; it has {', '.join(schemas) or 'none'}")
    if not isinstance(args := {} if args is None else args, dict):
        return failure("invalid_input", f"the arguments of '{method}' must be an object")
    problems = "; ".join(violations(args, schemas[method]))
    return failure("invalid_input", f"the arguments of '{method}' are invalid: {problems}") if problems else {}
