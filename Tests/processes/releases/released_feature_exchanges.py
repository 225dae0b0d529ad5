"""A fixed conversation about signals, retries, undo, versions, models and administration."""

import base64
import contextlib
import json
from typing import Any

from api_support import document, need, send
from released_exchanges import ASYNC, Conversation, Frame, Socket, conversation
from released_support import Services
from support import PATIENCE, Node

AGENTS = [{"name": "job", "version": "1", "source": "one", "on_new_version": "replay", "hold_slot": False}]
HELLO = {"type": "hello", "protocol": 1, "instance": "golden", "slots": 8, "features": ["retries"], "agents": AGENTS}
BOOK = {"key": "book#0", "kind": "step", "name": "book", "digest": "a.b", "once": True}
PAY = {"key": "pay#0", "kind": "step", "name": "pay", "once": True}
RECEIVE = {"key": "receive#0", "name": "go"}
DECLINED = {"code": "declined", "message": "no funds"}


def step(talk: Conversation, label: str, run: Frame, fields: Frame, **end: Any) -> Frame:
    execute = talk.ask(label, run, "step", "execute", **fields)
    talk.ask(f"end of {label}", run, "end", "recorded", key=fields["key"], **end)
    return execute


def start(talk: Conversation, label: str, **fields: Any) -> tuple[Frame, str]:
    """A new run's frame and path."""
    request, run = talk.run(label, "job", {"input": label, **fields}, ASYNC)
    request.result(PATIENCE)
    return run, f"/v1/runs/{run['run']}"


def finish(talk: Conversation, label: str, run: Frame, **fields: Any) -> None:
    talk.tell(run, "finish", **fields)
    path = f"/v1/runs/{run['run']}"
    talk.node.wait_until("the run ends", lambda: need(talk.node, "GET", path)["ended"])
    talk.http(label, "GET", path)


def post(talk: Conversation, label: str, path: str, body: Any, *fields: str) -> None:
    """For a request whose run goes on meanwhile, so that only these fields are the same each time."""
    status, answer = send(talk.node, "POST", path, body)
    talk.note(label, {"status": status, "body": {name: answer[name] for name in fields}})


def routes(talk: Conversation) -> None:
    for route in need(talk.node, "GET", "/v1/routes")["routes"]:
        talk.note(f"route {route.pop('method')} {route.pop('path')}", route)


def signals_and_continuation(talk: Conversation) -> None:
    files = [{"name": "a.txt", "data": base64.b64encode(b"attached").decode()}]
    run, path = start(talk, "first", session="ann", user="ann", labels={"batch": "may"}, priority=3, files=files)
    talk.http("busy session", "POST", "/v1/agents/job/run", {"input": 1, "session": "ann", "on_busy": "reject"})
    talk.http("session of another user", "POST", "/v1/agents/job/run", {"input": 1, "session": "ann", "user": "bob"})
    talk.ask("file", run, "file", "result", key="file#0", index=0)
    talk.ask("patch", run, "patch", "result", key="patch:stock")
    for value in 1, 2:
        talk.http(f"signal {value}", "POST", f"{path}/signals/go", {"input": value})
    # A run with a step in progress does not park, however slow the machine is.
    talk.ask("step that stays open", run, "step", "execute", **PAY)
    talk.ask("early signal", run, "receive", "result", **RECEIVE)
    talk.ask("missed signal", run, "receive", "result", key="receive#1", name="never", timeout_ms=1)
    talk.ask("end of the open step", run, "end", "recorded", key="pay#0", value="null")
    successor = talk.ask("successor", run, "finish", "run", **{"continue": {"input": "again"}})
    talk.ask("inherited signal", successor, "receive", "result", **RECEIVE)
    talk.http("delete the start of an open chain", "DELETE", path)
    finish(talk, "completed successor", successor, output="haystack needle")
    talk.http("continued run", "GET", path)
    talk.http("late signal", "POST", f"{path}/signals/go", {"input": 3})
    talk.events("events of a continued run", run["run"])


def retries(talk: Conversation) -> None:
    run, path = start(talk, "failing")
    tries = [{"error": DECLINED, "started_ms": 0, "ended_ms": 0, "next_ms": 0}]
    step(talk, "a step with tries", run, BOOK, value="7", input={"seat": 1}, tries=tries)
    first = step(talk, "a first try", run, PAY, error=DECLINED)
    second = step(talk, "a second try", run, {**PAY, "key": "pay#0~2", "of": "pay#0"}, error=DECLINED)
    talk.note("tries share their idempotency key", first["idempotency_key"] == second["idempotency_key"])
    finish(talk, "failed run", run, error=DECLINED)
    talk.http("steps", "GET", f"{path}/steps")
    talk.http("step by name", "GET", f"{path}/steps/book")
    talk.http("retry from no step", "POST", f"{path}/retry", {"from": "nothing"})
    talk.http("count of retries", "POST", "/v1/runs/retry?agent=job&dry_run=true")
    post(talk, "accepted retry", f"{path}/retry", {}, "id", "forked_from")
    retry = talk.expect("retry", "run")
    talk.ask("copied step", retry, "step", "result", **BOOK)
    step(talk, "the retried step", retry, PAY, value="8")
    finish(talk, "completed retry", retry, output=15)
    talk.http("second retry", "POST", f"{path}/retry", {})
    talk.http("retried run", "GET", path)
    talk.http("case", "GET", f"/v1/cases?run={retry['run']}")


def undo(talk: Conversation) -> None:
    run, path = start(talk, "booking")
    step(talk, "a step with undo", run, {**BOOK, "undo": True}, value="7")
    question = {"key": "ask#0", "prompt": "Go on?", "schema": {}, "approvers": ["cfo"], "exclude_owner": True}
    talk.ask("stop at a question with approvers", run, "ask", "stop", **question)
    talk.tell(run, "stopped")
    talk.http("answer of no approver", "POST", f"{path}/resume", {"input": True})

    with contextlib.closing(Socket(talk.node, "check")) as socket:
        socket.send(HELLO)
        check = Conversation(talk.node, socket, talk.threads)
        check.expect("welcome to a check", "welcome")
        replay = check.expect("replay of a check", "run")
        check.ask("stop of a check", replay, "step", "stop", **{**BOOK, "digest": "c.d"})
        check.expect("checked run", "checked")
        check.expect("end of a check", "check_done")
        talk.exchanges |= check.exchanges

    request = talk.begin("POST", f"{path}/cancel", None)
    run = talk.expect("execution that undoes", "run")
    talk.ask("step to undo", run, "step", "result", **BOOK, undo=True)
    step(talk, "an undo", run, {"key": "undo:book#0", "kind": "undo", "name": "book"}, value="null")
    finish(talk, "undone run", run)
    request.result(PATIENCE)


def stall(talk: Conversation) -> None:
    run, path = start(talk, "stalling")
    step(talk, "a step that changes", run, BOOK, value="7")
    talk.ask("stop of a stalled run", run, "stall", "stop", key="book#0", reason="7 is no text")
    talk.tell(run, "stopped")
    talk.node.wait_until("the run stalls", lambda: need(talk.node, "GET", path)["stalled"])
    talk.http("stalled runs", "GET", "/v1/runs?stalled=true")
    talk.http("pin", "PUT", "/v1/agents/job/version", {"version": "1"})
    talk.http("versions", "GET", "/v1/versions")
    talk.http("cancel without a filter", "POST", "/v1/runs/cancel")
    talk.http("cancel by filter", "POST", "/v1/runs/cancel?stalled=true")


def models(talk: Conversation, url: str) -> None:
    model = {"primary": {"provider": "openai_compat", "endpoint": f"{url}/v1", "model": "scripted"}}
    embeddings = {"provider": "openai_compat", "endpoint": url, "model": "words"}
    need(talk.node, "POST", "/v1/definitions", document("Agent", "smart", {"model": model}))
    need(talk.node, "POST", "/v1/definitions", document("RAGPipeline", "manual", {"embeddings": embeddings}))
    run, path = start(talk, "chatting")
    tools = [{"name": "quick", "description": "Answers at once.", "parameters": {"type": "object"}}]
    chat = {"model": "smart", "messages": [{"role": "user", "content": "quick"}], "tools": tools, "stream": False}
    talk.ask("chat", run, "chat", "result", key="chat#0", **chat)
    talk.ask("chat with no model", run, "chat", "result", key="chat#1", **{**chat, "model": "nobody"})
    finish(talk, "run with a chat", run, output=None)
    talk.http("model step", "GET", f"{path}/steps/chat%230")
    documents = "/v1/rag/pipelines/manual/documents"
    talk.http("put a document", "PUT", f"{documents}?source=a.md&path=/manual/a.md", b"whales")
    talk.http("documents", "GET", documents)
    talk.http("passages", "POST", "/v1/rag/query", {"pipeline": "manual", "query": "whales"})


def administration(talk: Conversation) -> None:
    schedule = {"agent": "job", "input": 1, "at_ms": 4_000_000_000_000, "overlap": "queue", "timezone": "Asia/Tokyo"}
    talk.http("put a schedule", "PUT", "/v1/schedules/later", schedule)
    talk.http("unknown time zone", "PUT", "/v1/schedules/other", {**schedule, "timezone": "Nowhere"})
    talk.http("schedules", "GET", "/v1/schedules")
    talk.http("delete a schedule", "DELETE", "/v1/schedules/later")
    talk.http("draft", "POST", "/v1/drafts", {"definition": json.dumps(document("Flow", "twice", {"flow": ["job"]}))})
    need(talk.node, "POST", "/v1/apikeys", {"name": "sales", "role": "admin", "namespace": "sales"})
    talk.http("API keys", "GET", "/v1/apikeys")
    talk.http("search", "GET", "/v1/runs?q=needle&label=batch=may&user=ann&version=1")
    talk.http("sessions", "GET", "/v1/sessions")
    talk.http("erase a user", "DELETE", "/v1/users/ann")
    for action in "apikey", "user":
        path = f"/v1/audit?action={action}"
        talk.node.wait_until("the entry is written", lambda path=path: need(talk.node, "GET", path)["entries"])
        talk.http(f"audit of {action}", "GET", path)
    talk.http("delete by filter", "POST", "/v1/runs/delete?status=canceled")


def record_feature_exchanges(node: Node) -> dict[str, Any]:
    """What a new node sends, by label."""
    with conversation(node) as talk, contextlib.closing(Services("old", ("127.0.0.1", 0))) as services:
        talk.socket.send(HELLO)
        talk.expect("welcome", "welcome")
        signals_and_continuation(talk)
        retries(talk)
        undo(talk)
        stall(talk)
        models(talk, services.server.url)
        administration(talk)
        routes(talk)
        return {label: talk.normalized(value) for label, value in talk.exchanges.items()}
