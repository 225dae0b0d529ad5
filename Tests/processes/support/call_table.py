"""The kinds of tool calls, and one server that plays the models and the tools for any number of conversations.

The agents `yaml`, `python` and `typescript` have the same tools. test_call_table.py tries each kind with each way to
end. Tests/fixtures/make_call_directories.py saves some of those conversations, so add kinds but do not change them.
"""

import json
import re
import threading
from dataclasses import dataclass, field
from typing import Any

from api_support import document, need
from sandbox_support import RUN_CODE
from scripted import Call, Request, Status, is_summary, text_of
from support import Node

AGENTS = ("yaml", "python", "typescript")
UNKNOWN, NOT_EXECUTED = "^Error: .*may (or may not )?have taken effect", "^Error: .*not executed"
INTERRUPTED = "^Error: .*may or may not have taken effect"
SECRET = "/v1/secrets/shop"
REFUSAL = Status(400, {"error": {"message": "as planned"}})
PARAMETERS = {"type": "object", "properties": {"case": {"type": "integer"}, "amount": {"type": "integer"}}}
DRAW = """
import struct, zlib
part = lambda kind, data: struct.pack('>I', len(data)) + kind + data + struct.pack('>I', zlib.crc32(kind + data))
header = part(b'IHDR', struct.pack('>IIBBBBB', 1, 1, 8, 0, 0, 0, 0))
pixels = part(b'IDAT', zlib.compress(bytes(2)))
open('/state/chart.png', 'wb').write(b'\\x89PNG\\r\\n\\x1a\\n' + header + pixels + part(b'IEND', b''))
print('drawn')
"""


@dataclass(frozen=True)
class Use:
    """One call in the model's reply. Its results are regular expressions."""

    tool: str
    amount: int = 20
    result: str = "^receipt 20$"
    stopped: str | None = UNKNOWN
    """Its result if the run is stopped at the kind's `hold`. None if the call has ended by then."""
    retried: str | None = None
    """Its result in the retry of a stopped run, if that differs from `result`."""

    def call(self, case: int) -> Call:
        arguments = {
            "write": {"path": "note.txt", "content": "noted"},
            "run_code": {"code": DRAW},
            **{child: {"query": f"Help {case}."} for child in ("billing", "failing", "office")},
        }
        return Call(self.tool, arguments.get(self.tool, {"case": case, "amount": self.amount}))


@dataclass(frozen=True)
class Kind:
    uses: tuple[Use, ...]
    hold: str
    """Where a run waits to be stopped: in this tool, in the last call of this child's model, or at a `question`."""
    effects: tuple[int, int, int] = (1, 1, 1)
    """How many requests the tools have got: after all calls, at `hold`, and after the retry of a stopped run."""
    is_effect: bool = True
    """A rewind leaves a note of it."""
    answer: bool = True
    """What a person answers to its questions."""
    file: str | None = None
    """What it leaves in the workspace."""
    agents: tuple[str, ...] = AGENTS


PAUSE = Use("pause", result="^paused$")


def beside_a_pause(tool: str, result: str, effects: int, **fields: Any) -> Kind:
    """For a call that cannot be held. It has ended when its run is stopped."""
    return Kind((PAUSE, Use(tool, result=result, stopped=None)), "pause", (effects,) * 3, **fields)


KINDS = {
    "plain": Kind((Use("lookup"),), "lookup", (1, 1, 2), is_effect=False),
    "once": Kind((Use("pay", retried=INTERRUPTED),), "pay"),
    "approved": Kind((Use("grant", retried=INTERRUPTED),), "grant"),
    "rejected": beside_a_pause("grant", "^Error: .*(rejected|not approved)", 0, is_effect=False, answer=False),
    "waiting": Kind((Use("pay", 900, "^receipt 900$", NOT_EXECUTED), Use("pay", stopped=None)), "question", (2, 1, 2)),
    "timeout": beside_a_pause("late", UNKNOWN, 1),
    "mcp": Kind((Use("charge", retried=INTERRUPTED),), "charge"),
    "write": beside_a_pause("write", "^(?!Error).*note.txt", 0, is_effect=False, file="note.txt"),
    "image": beside_a_pause("run_code", "^drawn", 0, is_effect=False, file="chart.png"),
    "child": Kind((Use("billing"),), "billing"),
    "failed child": beside_a_pause("failing", UNKNOWN + ".*receipt 20", 1),
    "grandchild": Kind((Use("office", result=UNKNOWN + ".*receipt 20"),), "billing"),
    "own": Kind((Use("own"),), "own", (1, 1, 2), is_effect=False, agents=AGENTS[1:]),
    "own once": Kind((Use("careful", retried=INTERRUPTED),), "careful", agents=AGENTS[1:]),
}


def set_secret(node: Node, url: str) -> None:
    """The tool `locked` needs it."""
    need(node, "PUT", SECRET, {"value": "zk-shop-41d7c09e", "hosts": [url]})


def define(node: Node, url: str, **limits: Any) -> None:
    """Applies the agents, and leaves `locked` without its secret."""
    set_secret(node, url)
    for definition in definitions(url, **limits):
        need(node, "POST", "/v1/definitions", definition)
    need(node, "DELETE", SECRET)


def definitions(url: str, **limits: Any) -> list[dict[str, Any]]:
    """`billing` pays and answers, `failing` pays and fails, and `office` fails after it has asked `billing`."""

    def webhook(name: str, **fields: Any) -> dict[str, Any]:
        given = {"name": name, "type": "webhook", "url": f"{url}/{name}", "parameters": PARAMETERS, "timeout": "1h"}
        return given | fields

    def child(name: str) -> dict[str, Any]:
        return {"name": name, "type": "agent", "agent": name, "timeout": "1h"}

    def agent(name: str, *tools: dict[str, Any]) -> dict[str, Any]:
        primary = {"provider": "openai_compat", "endpoint": f"{url}/v1", "model": name, **limits}
        spec = {"model": {"primary": primary}, "tools": tools, "orchestration": {"max_iterations": 2}}
        return document("Agent", name, spec)

    pay = webhook("pay", once=True, requires_approval="amount > 100")
    tools = [
        *(webhook("lookup"), webhook("pause"), pay, webhook("grant", requires_approval=True)),
        webhook("late", once=True, timeout="3s"),
        webhook("locked", once=True, headers={"Authorization": "Bearer ${secret:shop}"}),
        {"name": "bank", "type": "mcp_http", "url": f"{url}/mcp", "once": True, "timeout": "1h"},
        {"name": "workspace", "type": "builtin"},
        RUN_CODE,
        *map(child, ("billing", "failing", "office")),
    ]
    return [agent("billing", pay), agent("failing", pay), agent("office", child("billing")), agent("yaml", *tools)]


@dataclass
class Script:
    """What the server does in one conversation, and what it has got."""

    kind: Kind
    then: str = "answer"
    """What the model does after the calls: `answer`, `fail`, or `call` for ever."""
    holds: bool = False
    """A request at the kind's `hold` gets no answer."""
    is_held: bool = False
    is_cut: bool = False
    """The model reaches its token limit inside the arguments of its first call."""
    effects: list[str] = field(default_factory=list)
    prompts: list[list[dict[str, Any]]] = field(default_factory=list)

    def gates(self, place: str) -> list[threading.Event]:
        if not self.holds or place != self.kind.hold:
            return []
        self.is_held = True
        return [threading.Event()]


class Scripts(dict[int, Script]):
    """By the number of a case. The model makes the case's calls for `Help NUMBER.`, and greets for `Next NUMBER.`"""

    def reply(self, request: Request) -> list[Any]:
        if request.path == "/mcp":
            return self.serve_mcp(request.body)
        if request.path != "/v1/chat/completions":
            gates, result = self.use(request.path[1:], **request.body)
            return [*gates, Status(200, result)]
        return ["the summary"] if is_summary(request) else self.think(request.body["model"], request.body["messages"])

    def use(self, tool: str, case: int, amount: int) -> tuple[list[threading.Event], str]:
        script = self[case]
        if tool == "pause":
            return script.gates(tool), "paused"
        script.effects.append(f"{tool} {amount}")
        return [threading.Event()] if tool == "late" else script.gates(tool), f"receipt {amount}"

    def serve_mcp(self, body: dict[str, Any]) -> list[Any]:
        if "id" not in body:
            return [Status(202)]
        gates: list[threading.Event] = []
        result: dict[str, Any] = {"protocolVersion": "2025-11-25", "capabilities": {"tools": {}}}
        if body["method"] == "tools/list":
            result = {"tools": [{"name": "charge", "inputSchema": PARAMETERS}]}
        elif body["method"] == "tools/call":
            gates, text = self.use("charge", **body["params"]["arguments"])
            result = {"content": [{"type": "text", "text": text}]}
        return [*gates, Status(200, {"jsonrpc": "2.0", "id": body["id"], "result": result})]

    def think(self, agent: str, messages: list[dict[str, Any]]) -> list[Any]:
        asked = [
            (index, found)
            for index, message in enumerate(messages)
            if message["role"] == "user" and (found := re.search(r"(Help|Next) (\d+)\.$", text_of(message)))
        ]
        start, question = asked[-1]
        verb, case = question[1], int(question[2])
        script, results = self[case], [text_of(each) for each in messages[start:] if each["role"] == "tool"]
        if agent != "yaml":
            if not results:
                return [Use("billing" if agent == "office" else "pay").call(case)]
            return [*script.gates(agent), results[-1]] if agent == "billing" else [REFUSAL]
        script.prompts.append(messages)
        if verb == "Next":
            return ["Hello."]
        if not results and script.is_cut:
            call = {
                "id": "cut",
                "type": "function",
                "function": {"name": script.kind.uses[0].tool, "arguments": '{"ca'},
            }
            return [Status(200, {"choices": [{"message": {"tool_calls": [call]}, "finish_reason": "length"}]})]
        if not results:
            return [use.call(case) for use in script.kind.uses]
        return {"answer": ["Done."], "fail": [REFUSAL], "call": [PAUSE.call(case)]}[script.then]


def images_in(messages: list[dict[str, Any]]) -> int:
    return json.dumps(messages).count("data:image/png")
