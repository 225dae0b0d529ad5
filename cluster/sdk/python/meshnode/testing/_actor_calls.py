"""How clients and runs reach the fake node's actors."""

from __future__ import annotations

import asyncio
import json
import math
from typing import Any

from aiohttp import web

from .._network._connection import Frame
from ._actors import ActorHost, FakeActor
from ._messages import BODY_BYTES_MAX, Message
from ._runs import FakeRun, failure
from ._schemas import violations

_DEADLINE_MS = 30_000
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

    def ended(outcome: Frame) -> None:
        run.resolve(key, {"error": outcome["error"]} if "error" in outcome else {"value": outcome["reply"]})

    if frame.get("wait", True):
        actor.post(Message("ask", body, on_end=ended, is_awaited=True))
    else:
        due = node.now() + frame.get("delay_ms", 0) / 1000
        actor.post(Message("tell", body, due=due, expires=due + frame.get("timeout_ms", math.inf) / 1000))
        run.resolve(key, {"value": None})


class ActorRoutes:
    def __init__(self, node: ActorHost) -> None:
        self._node = node

    async def message(self, request: web.Request) -> web.Response:
        path, method, headers = _path(request), request.query.get("method"), request.headers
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
        accepted, is_new = actor.keys.accept(None if is_read else headers.get("Idempotency-Key"), identity, now)
        if accepted.body != identity:
            return _refused(failure("conflict", f"this idempotency key was used at {path} with another body"))
        if is_new:
            message = Message("tell" if is_send else "ask", _body(method, args), id=accepted.id)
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
            return web.json_response(outcome["reply"])
        return web.json_response({"error": {**outcome["error"], "accepted": "yes"}}, status=outcome["status"])

    async def watch(self, request: web.Request) -> web.StreamResponse:
        if (actor := self._node.actor(path := _path(request))) is None:
            return _refused(_check(actor, path, None, None))
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        while True:
            changed, state = actor.changed, dict(actor.state)
            event = {"path": actor.path, "version": actor.version, "code_version": state.pop("$version", None)}
            data = json.dumps(event | {"state": state})
            await response.write(f"event: state\nid: {actor.version}\ndata: {data}\n\n".encode())
            await changed.wait()


def _path(request: web.Request) -> str:
    return "/" + request.rel_url.raw_path.split("/", 3)[3]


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
