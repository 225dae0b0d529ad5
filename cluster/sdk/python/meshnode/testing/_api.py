"""The fake node's HTTP routes."""

from __future__ import annotations

import functools
import json
from typing import Protocol

from aiohttp import web

from .._network._connection import Frame
from ._actor_calls import ActorRoutes
from ._actors import ActorHost
from ._further_tries import continue_child
from ._responses import lacking, refusal
from ._runs import FakeRun
from ._schemas import fits, violations
from ._tokens import FakeTokens


class Served(ActorHost, Protocol):
    """What the routes use of their `FakeNode`."""

    app: web.Application
    keys: dict[tuple[str, str], FakeRun]
    published: list[tuple[str, bytes]]


def add_routes(node: Served) -> None:
    tokens = FakeTokens(node)
    api, actors = _API(node), ActorRoutes(node, tokens)
    node.app.middlewares.append(web.middleware(functools.partial(tokens.admit)))
    node.app.add_routes(
        [
            web.get("/v1/agents", api.agents),
            web.get("/v1/agents/{name}", api.agent),
            web.post("/v1/agents/{name}/run", api.start),
            web.get("/v1/agents/{name}/files", api.files),
            web.get("/v1/agents/{name}/files/{path:.+}", api.files),
            web.get("/v1/runs", api.runs),
            web.get("/v1/runs/{id}", api.run),
            web.get("/v1/runs/{id}/events", api.events),
            web.post("/v1/runs/{id}/cancel", api.cancel),
            web.post("/v1/runs/{id}/resume", api.resume),
            web.post("/v1/runs/{id}/signals/{name}", api.signal),
            web.post("/v1/runs/{id}/retry", api.retry),
            web.get("/v1/runs/{id}/retry", _unsupported),
            web.post("/v1/runs/{verb:cancel|retry|delete}", _unsupported),
            web.put("/v1/agents/{name}/version", _unsupported),
            web.route("*", "/v1/{what:versions|sessions|schedules.*}", _unsupported),
            web.route("*", "/v1/agents/{name}/sessions/{rest:.+}", _unsupported),
            web.post("/v1/subjects/{subject}", api.publish),
            web.post("/v1/{verb:call|send}/{path:.*}", actors.message),
            web.get("/v1/watch/{path:.*}", actors.watch),
            web.get("/v1/events/{path:.*}", actors.events),
            web.get("/v1/exists/{path:.*}", actors.exists),
            web.get("/v1/states", actors.states),
            web.post("/v1/tokens", tokens.create),
        ]
    )


async def _unsupported(request: web.Request) -> web.Response:
    raise lacking(f"{request.method} {request.path}")


def _matches(view: Frame, name: str, value: str) -> bool:
    if name == "label":
        return value in (f"{label}={text}" for label, text in view["labels"].items())
    if name == "parent":
        return bool((view[name] or "none") == value)
    if name not in ("agent", "session", "status", "version", "user", "actor"):
        raise lacking(f"the filter '{name}'")
    return bool(view.get(name) == value)


def _identity(request: Frame) -> list[object]:
    """What a repeat of a run's start must have in common with it."""
    return [request.get("input"), request.get("session"), request.get("context") or {}]


def _view(run: FakeRun, request: web.Request) -> Frame:
    return run.view() | (run.exact if request.headers.get("Meshnode-Exact") == "true" else {})


def _preview(value: object) -> object:
    text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, separators=(",", ":"))
    return value if len(text) <= 200 else text[:199] + "…"


def _brief(view: Frame) -> Frame:
    error = view["error"] and {"code": view["error"]["code"], "message": _preview(view["error"]["message"])}
    return {**view, "steps": [], "input": _preview(view["input"]), "output": _preview(view["output"]), "error": error}


class _API:
    def __init__(self, node: Served) -> None:
        self._node = node

    async def agents(self, _: web.Request) -> web.Response:
        return web.json_response({"agents": [self._contract(name) for name in sorted(self._node.contracts)]})

    async def agent(self, request: web.Request) -> web.Response:
        return web.json_response(self._contract(request.match_info["name"]))

    async def start(self, request: web.Request) -> web.StreamResponse:
        name, key = self._contract(request.match_info["name"])["name"], request.headers.get("Idempotency-Key", "")
        if (run := self._node.keys.get((name, key))) is None:
            body = {**await request.json(), "ephemeral": request.headers.get("Meshnode-Delivery") == "ephemeral"}
            if body.get("on_busy", "queue") != "queue":
                raise lacking("on_busy")
            if body.get("base") is not None:
                raise lacking("base")
            if body.get("webhook") is not None:
                raise lacking("webhook")
            if problems := "; ".join(violations(body.get("input"), self._node.contracts[name].get("input_schema"))):
                message = f"the input breaks the contract of {name}: {problems}"
                raise refusal(web.HTTPBadRequest, "invalid_argument", message)
            run = FakeRun(self._node, name, body)
            if key:
                self._node.keys[name, key] = run
            self._node.work()
        elif _identity(await request.json()) != _identity(run.request):
            raise refusal(web.HTTPConflict, "conflict", f"this idempotency key belongs to run {run.id}, which differs")
        if request.headers.get("Accept") == "text/event-stream":
            return await self._stream(request, run)
        if request.headers.get("Prefer") == "respond-async":
            return web.json_response(run.view(), status=202)
        while (run := run.latest()).outcome is None and not run.questions():
            await run.changed.wait()
        return web.json_response(_view(run, request))

    async def files(self, request: web.Request) -> web.Response:
        if "shared" in request.query:
            raise refusal(web.HTTPBadRequest, "invalid_argument", "FakeNode shares files only within its process")
        stored = self._node.files[request.match_info["name"], request.query.get("session")]
        if (wanted := request.match_info.get("path")) is None:
            files = [
                {"path": path, "size": len(stored[path]), "modified": "2000-01-01T00:00:00.000Z"} for path in stored
            ]
            return web.json_response({"files": files})
        if wanted not in stored:
            raise refusal(web.HTTPNotFound, "not_found", f"there is no file /state/{wanted}")
        return web.Response(body=stored[wanted])

    async def runs(self, request: web.Request) -> web.Response:
        views = [run.view() for run in reversed(self._node.runs.values())]
        filters = [each for each in request.query.items() if each[0] != "brief"]
        matching = [view for view in views if all(_matches(view, *each) for each in filters)]
        if request.query.get("brief") == "true":
            matching = [_brief(view) for view in matching]
        return web.json_response({"runs": matching, "next": None})

    async def run(self, request: web.Request) -> web.Response:
        run = self._run(request)
        return web.json_response(_view(run.latest() if request.query.get("follow") == "true" else run, request))

    async def events(self, request: web.Request) -> web.StreamResponse:
        return await self._stream(request, self._run(request))

    async def cancel(self, request: web.Request) -> web.Response:
        (run := self._run(request).latest()).cancel_run()
        return web.json_response(run.view())

    async def retry(self, request: web.Request) -> web.Response:
        """Only what a step's next try needs."""
        earlier = self._node.runs.get(request.match_info["id"])
        if earlier is None or earlier.view()["status"] != "failed" or any((await request.json()).values()):
            return await _unsupported(request)
        if earlier.retried_as:
            raise refusal(web.HTTPConflict, "conflict", f"run {earlier.id} was already retried")
        start = {name: value for name, value in earlier.request.items() if name != "continued_from"}
        continue_child(run := FakeRun(self._node, earlier.agent, start), earlier)
        earlier.retried_as = run.id
        self._node.work()
        return web.json_response(run.view(), status=202)

    async def signal(self, request: web.Request) -> web.Response:
        body, name = await request.json(), request.match_info["name"]
        run, key = self._run(request).latest(), request.headers.get("Idempotency-Key", "")
        if not key or (name, key) not in run.signal_keys:
            if run.outcome is not None or run.undoing:
                raise refusal(web.HTTPConflict, "conflict", f"run {run.id} has ended, and takes no signal")
            run.signal_keys.add((name, key))
            run.signal(name, body.get("input"))
        return web.json_response({"run": run.id, "name": name}, status=202)

    async def resume(self, request: web.Request) -> web.Response:
        run, body = self._run(request).latest(), await request.json()
        questions = [each for each in run.questions() if body.get("question") in (None, each["id"])]
        if not questions:
            raise refusal(web.HTTPConflict, "conflict", "the question is not open")
        if len(questions) > 1:
            raise refusal(web.HTTPBadRequest, "invalid_argument", "several questions are open; name one")
        asking, schema = self._node.runs[questions[0]["run"]], questions[0]["schema"]
        if not fits(body.get("input"), asking.steps[questions[0]["step"]].frame.get("accepts", schema)):
            message = f"the answer is invalid; the question is still open, and expects {json.dumps(schema)[:400]}"
            raise refusal(web.HTTPBadRequest, "invalid_argument", message)
        answer = {name: body.get(name) for name in ("input", "by", "comment")}
        asking.resolve(questions[0]["step"], {"value": answer})
        return web.json_response(run.view())

    async def publish(self, request: web.Request) -> web.Response:
        if payload := await request.read():
            self._node.published.append((request.match_info["subject"], payload))
        return web.Response(status=204)

    def _contract(self, name: str) -> Frame:
        if name not in self._node.contracts:
            raise refusal(web.HTTPNotFound, "not_found", f"there is no agent '{name}'")
        workers = sum(peer.serves(name) for peer in self._node.peers)
        return {**self._node.contracts[name], "kind": "Function", "workers": workers}

    def _run(self, request: web.Request) -> FakeRun:
        if (run := self._node.runs.get(request.match_info["id"])) is None:
            raise refusal(web.HTTPNotFound, "not_found", f"there is no run '{request.match_info['id']}'")
        return run

    async def _stream(self, request: web.Request, run: FakeRun) -> web.StreamResponse:
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        sent = int(request.headers.get("Last-Event-ID", 0))
        earlier = 0
        while True:
            while run.outcome is None or sent - earlier < len(run.events):
                if sent - earlier == len(run.events):
                    await run.changed.wait()
                name, event = run.events[sent - earlier]
                sent += 1
                await response.write(f"event: {name}\nid: {sent}\ndata: {json.dumps(event)}\n\n".encode())
            if run.successor is None or request.query.get("follow") != "true":
                return response
            earlier, run = earlier + len(run.events), run.successor
