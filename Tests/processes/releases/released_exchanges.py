"""A fixed conversation with a node, as a client and as a worker. Tests/fixtures has what a release answered."""

import asyncio
import base64
import contextlib
import json
import re
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import aiohttp

from api_support import send
from support import PATIENCE, Failure, Node

# isort: split
from agent_client import EventStream

Frame = dict[str, Any]
ASYNC = {"Prefer": "respond-async"}
TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")
DIGITS = re.compile(r"\b[0-9a-f]{12,}\b")
# Texts for people, and cursors, may change. Their fields must stay.
FREE_TEXTS = ("message", "hint", "waiting_for", "next")


class Socket:
    """A worker's WebSocket, without the SDK."""

    def __init__(self, node: Node, route: str = "connect") -> None:
        self.loop, self.frames = asyncio.new_event_loop(), list[Frame]()
        self.loop.run_until_complete(self.connect(node, route))

    async def connect(self, node: Node, route: str) -> None:
        self.session = aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(node.data / "api.sock")))
        self.socket = await self.session.ws_connect(f"http://localhost/v1/workers/{route}")

    def send(self, frame: Frame) -> None:
        self.loop.run_until_complete(self.socket.send_str(json.dumps(frame)))

    def receive(self) -> Frame:
        while not self.frames:
            text = self.loop.run_until_complete(self.socket.receive_str(timeout=PATIENCE))
            self.frames += [json.loads(line) for line in text.split("\n") if line]
        return self.frames.pop(0)

    def close(self) -> None:
        self.loop.run_until_complete(self.session.close())
        self.loop.close()


class Conversation:
    def __init__(self, node: Node, socket: Socket, threads: ThreadPoolExecutor) -> None:
        self.node, self.socket, self.threads = node, socket, threads
        self.exchanges: dict[str, Any] = {}
        self.names: dict[str, str] = {}
        self.executions: dict[int, str] = {}
        self.stopped: set[int] = set()

    def note(self, label: str, value: Any) -> None:
        assert label not in self.exchanges, label
        self.exchanges[label] = value

    def normalized(self, value: Any, field: str = "") -> Any:
        """Ids of runs become their names. Other ids, times and free texts become placeholders."""
        if field == "features":
            # A later node may offer more.
            return dict.fromkeys(value, True)
        if field == "stalled" and isinstance(value, dict):
            value = {**value, "reason": self.normalized(value["reason"], "message")}
        if isinstance(value, dict):
            return {name: self.normalized(each, name) for name, each in value.items()}
        if isinstance(value, list):
            return [self.normalized(each) for each in value]
        if field in ("revision", "modified") and isinstance(value, int):
            return "<number>"
        if field == "score":
            return round(value, 4)
        if not isinstance(value, str):
            return value
        if field in FREE_TEXTS:
            return "<text>"
        for run, name in self.names.items():
            value = value.replace(run, f"<{name}>")
        return DIGITS.sub("<id>", TIME.sub("<time>", value))

    def http(self, label: str, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None) -> Any:
        return self.answered(label, self.begin(method, path, body, headers))

    def begin(self, method: str, path: str, body: Any, headers: dict[str, str] | None = None) -> Future[Any]:
        return self.threads.submit(send, self.node, method, path, body, headers)

    def answered(self, label: str, request: Future[Any]) -> Any:
        status, body = request.result(PATIENCE)
        self.note(label, {"status": status, "body": body})
        return body

    def expect(self, label: str, kind: str) -> Frame:
        """The next frame, which has this type. A node may repeat a `stop` while the answer is on its way."""
        while (frame := self.socket.receive())["type"] == "stop" and frame["id"] in self.stopped:
            pass
        if frame["type"] != kind:
            raise Failure(f"{label}: the node sent {frame}, not a frame of the type {kind}")
        if kind in ("run", "activate"):
            self.executions[frame["id"]] = f"<execution of {label}>"
        if kind == "run" and frame["run"]:
            self.names.setdefault(frame["run"], label)
        self.note(label, {**frame, "id": self.executions[frame["id"]]} if "id" in frame else frame)
        return frame

    def tell(self, execution: Frame, kind: str, /, **fields: Any) -> None:
        if kind == "stopped":
            self.stopped.add(execution["id"])
        self.socket.send({"type": kind, "id": execution["id"], **fields})

    def ask(self, label: str, execution: Frame, kind: str, answer: str, /, **fields: Any) -> Frame:
        self.tell(execution, kind, **fields)
        return self.expect(label, answer)

    def run(
        self, label: str, agent: str, body: Any, headers: dict[str, str] | None = None
    ) -> tuple[Future[Any], Frame]:
        return self.begin("POST", f"/v1/agents/{agent}/run", body, headers), self.expect(label, "run")

    def events(self, label: str, run: str) -> None:
        with contextlib.closing(EventStream(self.node, f"/v1/runs/{run}/events")) as stream:
            self.note(label, [{"event": event.name, **event.fields} for event in stream])

    def attach(self) -> None:
        strict = {"name": "strict", "description": "Takes a number.", "input_schema": {"type": "integer"}}
        strict |= {"version": "2", "tags": ["a"], "labels": {"team": "b"}, "max_concurrency": 2, "timeout_ms": 600_000}
        agents = [{"name": "job"}, {"name": "talker", "streaming": True}, strict]
        actors = [{"name": "cart", "path": "/carts/{user}"}]
        hello = {"protocol": 1, "instance": "golden", "slots": 8, "agents": agents, "actors": actors}
        self.socket.send({"type": "hello", **hello})
        self.expect("welcome", "welcome")
        self.http("agents", "GET", "/v1/agents")
        self.http("contract", "GET", "/v1/agents/strict")
        self.http("workers", "GET", "/v1/workers")

    def steps_and_replay(self) -> None:
        body = {"input": {"order": 7}, "session": "ann", "context": {"shop": "north"}}
        request, run = self.run("first", "job", body, {"Idempotency-Key": "one"})
        usage = {"tokens_in": 3, "tokens_out": 2, "cost": 0.25, "model": "small"}
        files = {"notes.txt": {"data": base64.b64encode(b"hello").decode()}}
        fetch = {"key": "fetch#0", "kind": "step", "name": "fetch", "digest": "abc"}
        failing = {"key": "pay#0", "kind": "step", "name": "pay", "once": True}
        self.ask("peek at a new step", run, "peek", "absent", key="fetch#0")
        self.ask("new step", run, "step", "execute", **fetch)
        self.ask(
            "end of a step", run, "end", "recorded", key="fetch#0", value='{"b":1.0,"a":2}', usage=usage, files=files
        )
        self.ask("new step with once", run, "step", "execute", **failing)
        error = {"code": "declined", "message": "no funds", "hint": "pay less", "details": {"type": "Declined"}}
        self.ask("end with an error", run, "end", "recorded", key="pay#0", error=error)
        question = {"key": "ask#0", "prompt": "Go on?", "schema": {"type": "boolean"}, "timeout_ms": 600_000}
        self.ask("stop of a run that parks", run, "ask", "stop", **question)
        self.tell(run, "stopped")
        path = f"/v1/runs/{self.answered('run that needs input', request)['id']}"
        self.http("message to a session that needs input", "POST", "/v1/agents/job/run", {"input": 1, "session": "ann"})
        self.http("delete an open run", "DELETE", path)
        self.http("open session", "GET", "/v1/agents/job/sessions/ann")
        self.http("invalid answer", "POST", f"{path}/resume", {"input": "perhaps"})
        status, resumed = send(self.node, "POST", f"{path}/resume", {"input": True, "by": "bob", "comment": "fine"})
        self.note("answer", {"status": status, "body": {name: resumed[name] for name in ("id", "questions")}})

        run = self.expect("replay", "run")
        self.ask("recorded step", run, "step", "result", **fetch)
        self.ask("peek at a recorded step", run, "peek", "result", key="fetch#0")
        self.ask("recorded error", run, "step", "result", **failing)
        self.ask("recorded answer", run, "ask", "result", **question)
        request = self.begin("POST", "/v1/agents/job/run", body, {"Idempotency-Key": "one"})
        self.tell(run, "finish", output={"total": 9}, files=files)
        self.answered("repeated request", request)
        self.http("key with another body", "POST", "/v1/agents/job/run", {"input": 2}, {"Idempotency-Key": "one"})
        self.http("second answer", "POST", f"{path}/resume", {"input": False})
        self.http("completed run", "GET", path)
        self.events("events of a completed run", run["run"])

        request, run = self.run("second", "job", {"input": "again", "session": "ann"})
        self.http("files", "GET", "/v1/agents/job/files?session=ann")
        self.http("file", "GET", "/v1/agents/job/files/notes.txt?session=ann")
        self.ask("history", run, "history", "result", key="history#0", count=5)
        self.tell(run, "finish", error=error)
        self.answered("failed run", request)

    def children(self) -> None:
        request, run = self.run("parent", "job", {"input": None}, {"traceparent": TRACEPARENT})
        # A run with a step in progress does not park, however slow the machine is.
        self.ask("step that stays open", run, "step", "execute", key="hold#0", kind="step", name="hold", once=True)
        self.ask("sleep", run, "sleep", "result", key="sleep#0", ms=1)
        child = self.ask("child", run, "call", "run", key="strict#0", agent="strict", input=4, context={"a": 1})
        self.ask("output of a child", child, "finish", "result", output=5, usage={"tokens_in": 1})
        child = self.ask("failing child", run, "call", "run", key="job#0", agent="job", input="x")
        self.ask("error of a child", child, "finish", "result", error={"code": "out_of_stock", "message": "none"})
        self.ask("call of no agent", run, "call", "result", key="nobody#0", agent="nobody", input=1)
        self.ask("call with invalid input", run, "call", "result", key="strict#1", agent="strict", input="four")
        self.ask("expired question", run, "ask", "result", key="ask#0", prompt="Quick?", schema={}, timeout_ms=1)
        self.ask("end of the open step", run, "end", "recorded", key="hold#0", value="null")
        self.tell(run, "finish", output="done")
        self.wait_ended(request, run)
        self.http("run with children", "GET", f"/v1/runs/{run['run']}")
        self.http("failed child", "GET", f"/v1/runs/{child['run']}")

    def wait_ended(self, request: Future[Any], run: Frame) -> None:
        request.result(PATIENCE)
        self.node.wait_until("the run ends", lambda: send(self.node, "GET", f"/v1/runs/{run['run']}")[1]["ended"])

    def streams_and_cancel(self) -> None:
        request, run = self.run("streamer", "talker", {"input": "hi"})
        for text in ("Hello, ", "world"):
            self.tell(run, "chunk", key="body", data=text)
        self.tell(run, "finish")
        self.note("output of a streamer", request.result(PATIENCE)[1]["output"])

        request, run = self.run("canceled", "job", {"input": 1}, ASYNC)
        status, accepted = request.result(PATIENCE)
        # The run may or may not have begun by now.
        stable = {name: value for name, value in accepted.items() if name not in ("status", "attempts", "waiting_for")}
        self.note("accepted run", {"status": status, "body": stable})
        request = self.begin("POST", f"/v1/runs/{run['run']}/cancel", None)
        self.expect("stop of a canceled run", "stop")
        self.tell(run, "stopped")
        self.answered("canceled run", request)

        request, run = self.run("ephemeral", "job", {"input": 1}, {"Meshnode-Delivery": "ephemeral"})
        self.tell(run, "finish", output=2)
        self.answered("ephemeral run", request)

    def actor(self) -> None:
        request = self.begin("POST", "/v1/call/carts/ann", "tea")
        activation = self.expect("activation", "activate")
        turn = self.socket.receive()
        self.note("turn", {"type": turn["type"], "state": turn["state"], "body": turn["message"]["body"]})
        self.tell(activation, "answer", answer={"id": turn["message"]["id"], "reply": ["tea"]}, set={"items": ["tea"]})
        self.answered("reply of an actor", request)

    def lists_and_refusals(self) -> None:
        def is_complete() -> bool:
            runs, usage = (send(self.node, "GET", path)[1] for path in ("/v1/runs", "/v1/usage"))
            return (
                len(runs["runs"]) == 7
                and all(run["ended"] for run in runs["runs"])
                and usage["total"]["tokens_in"] == 4
            )

        self.node.wait_until("the list and the usage have all runs", is_complete)
        self.http("runs", "GET", "/v1/runs")
        self.http("runs of a session", "GET", "/v1/runs?agent=job&session=ann&status=completed")
        self.http("page of runs", "GET", "/v1/runs?limit=1")
        self.http("usage", "GET", "/v1/usage")
        self.http("session", "GET", "/v1/agents/job/sessions/ann")
        self.http("unknown agent", "POST", "/v1/agents/nobody/run", {"input": 1})
        self.http("invalid input", "POST", "/v1/agents/strict/run", {"input": "four"})
        self.http("invalid body", "POST", "/v1/agents/job/run", b"{")
        self.http("invalid filter", "GET", "/v1/runs?status=asleep")
        parent, child = (next(run for run, name in self.names.items() if name == each) for each in ("parent", "child"))
        self.http("delete a run", "DELETE", f"/v1/runs/{parent}")
        self.node.wait_until("the child is deleted", lambda: send(self.node, "GET", f"/v1/runs/{child}")[0] == 404)
        self.http("deleted run", "GET", f"/v1/runs/{parent}")
        self.http("delete a session", "DELETE", "/v1/agents/job/sessions/ann?runs=false")

    def store(self) -> None:
        self.http("put a key", "PUT", "/v1/kv/a.b?revision=0", b"text")
        self.http("put a key that exists", "PUT", "/v1/kv/a.b?revision=0", b"other")
        self.http("key", "GET", "/v1/kv/a.b")
        self.http("keys", "GET", "/v1/kv?prefix=a.")
        self.http("delete a key", "DELETE", "/v1/kv/a.b")
        self.http("deleted key", "GET", "/v1/kv/a.b")
        self.http("caller", "GET", "/v1/whoami")


@contextlib.contextmanager
def conversation(node: Node) -> Iterator[Conversation]:
    threads = ThreadPoolExecutor()
    try:
        with contextlib.closing(Socket(node)) as socket:
            yield Conversation(node, socket, threads)
    finally:
        threads.shutdown(wait=False)


def record_exchanges(node: Node) -> dict[str, Any]:
    """What a new node sends, by label."""
    with conversation(node) as talk:
        talk.attach()
        talk.steps_and_replay()
        talk.children()
        talk.streams_and_cancel()
        talk.actor()
        talk.lists_and_refusals()
        talk.store()
        return {label: talk.normalized(value) for label, value in talk.exchanges.items()}
