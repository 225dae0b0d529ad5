"""A fixed conversation with a worker that has the features of 0.7.0's SDKs, about typed actors and derived keys."""

from typing import Any

from released_exchanges import Conversation, Frame, conversation
from support import Node

AMOUNT = {"type": "object", "properties": {"amount": {"type": "integer"}}, "required": ["amount"]}
ACCOUNT = {
    "name": "account",
    "path": "/accounts/{user}",
    "version": "1",
    "watchable": True,
    "state_schema": {"type": "object", "properties": {"balance": {"type": "integer"}}},
    "methods": [{"name": "credit", "input_schema": AMOUNT}, {"name": "read", "readonly": True}],
}
HELLO = {
    "type": "hello",
    "protocol": 1,
    "instance": "golden",
    "slots": 8,
    "features": ["order", "diagnostics", "retries", "actor_methods", "workspace", "standby", "text_results"],
    "agents": [{"name": "job", "source": "one"}],
    "actors": [ACCOUNT],
}
CREDIT = "/v1/call/accounts/ann?method=credit"


def answer(talk: Conversation, label: str, result: Frame, **changes: Any) -> None:
    """Answers the next turn."""
    turn = talk.expect(label, "turn")
    talk.tell(turn, "answer", answer={"id": turn["message"]["id"], **result}, **changes)


def methods(talk: Conversation) -> None:
    request = talk.begin("POST", CREDIT, {"amount": 5}, {"Idempotency-Key": "one"})
    talk.expect("activation", "activate")
    answer(talk, "first turn", {"reply": 5}, set={"balance": 5, "$version": "1"})
    talk.answered("reply", request)
    talk.http("repeated call", "POST", CREDIT, {"amount": 5}, {"Idempotency-Key": "one"})
    talk.http("key with other arguments", "POST", CREDIT, {"amount": 6}, {"Idempotency-Key": "one"})
    talk.http("invalid arguments", "POST", CREDIT, {"amount": "five"})
    talk.http("unknown method", "POST", "/v1/call/accounts/ann?method=steal", {})

    request = talk.begin("POST", CREDIT, {"amount": -9})
    refusal = {"code": "no_funds", "message": "too low", "hint": "pay less", "details": {"lacks": 4}, "final": True}
    answer(talk, "refused turn", {"error": refusal})
    talk.answered("refusal", request)
    request = talk.begin("POST", "/v1/call/accounts/ann?method=read", {})
    answer(talk, "read-only turn", {"reply": 5})
    talk.answered("read", request)
    talk.http("state", "GET", "/v1/state/accounts/ann")


def call_from_a_run(talk: Conversation) -> None:
    request, run = talk.run("caller", "job", {"input": 1, "session": "ann"})
    talk.tell(
        run,
        "actor",
        key="credit#0",
        name="credit",
        path="/accounts/ann",
        method="credit",
        args={"amount": 1},
        wait=True,
    )
    answer(talk, "turn for a run", {"reply": 6}, set={"balance": 6})
    talk.expect("reply to a run", "result")
    talk.tell(run, "finish", output=6)
    talk.answered("run that has called an actor", request)


def record_actor_exchanges(node: Node) -> dict[str, Any]:
    """What a new node sends, by label."""
    with conversation(node) as talk:
        talk.socket.send(HELLO)
        talk.expect("welcome", "welcome")
        methods(talk)
        call_from_a_run(talk)
        return {label: talk.normalized(value) for label, value in talk.exchanges.items()}
