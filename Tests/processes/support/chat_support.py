"""Clients of the OpenAI API and of AG-UI, which check what they get against the official types."""

import contextlib
import json
import uuid

import openai
import pydantic
from ag_ui.core import Event, RunAgentInput
from openai.types.responses import ResponseStreamEvent

from agent_support import AgentCase, webhook_tool
from support import PATIENCE, UnixConnection

# isort: split
from scripted import Call, echo

CITY = {"type": "object", "properties": {"city": {"type": "string"}}, "required": ["city"]}
WEATHER = {"name": "weather", "description": "The weather in a city.", "parameters": CITY}
OSLO = Call("weather", {"city": "Oslo"})
IMAGE = "data:image/png;base64,iVBORw0KGgo="
IGNORED = "Meshnode-Ignored-Parameters"
AGUI_EVENT, RESPONSE_EVENT = pydantic.TypeAdapter(Event), pydantic.TypeAdapter(ResponseStreamEvent)


def user(text):
    return {"role": "user", "content": text}


def sent(request):
    """A model's request, as pairs of a role and the text or the names of the calls."""
    return [
        (each["role"], [call["function"]["name"] for call in each.get("tool_calls", [])] or each["content"])
        for each in request.body["messages"]
    ]


def checked(stream):
    """The events of a response's stream. The client itself does not validate them."""
    for event in stream:
        RESPONSE_EVENT.validate_python(event.to_dict())
        yield event


def deltas(events):
    return "".join(event.delta for event in events if event.type == "response.output_text.delta")


class Thread:
    """An AG-UI client. It keeps the messages as the events say, and checks the order of the events."""

    def __init__(self, node, agent, **fields):
        self.node, self.agent, self.messages = node, agent, []
        self.fields = {"threadId": str(uuid.uuid4()), **fields}

    def add(self, **message):
        self.messages.append({"id": str(uuid.uuid4()), **message})
        return self

    def body(self, **fields):
        body = {"runId": str(uuid.uuid4()), "messages": self.messages, **self.fields, **fields}
        return RunAgentInput.model_validate(body).model_dump_json(by_alias=True, exclude_none=True)

    def events(self, body):
        with contextlib.closing(UnixConnection(self.node.data / "api.sock", PATIENCE)) as connection:
            connection.request("POST", f"/agui/{self.agent}", body, {"Accept": "text/event-stream"})
            with connection.getresponse() as response:
                assert response.status == 200, response.read()
                self.run_id, self.open = response.headers["Meshnode-Run"], set()
                for number, line in enumerate(line for line in response if line.startswith(b"data: ")):
                    event = json.loads(line[6:])
                    assert not AGUI_EVENT.validate_python(event).model_extra, event
                    assert (number == 0) == (event["type"] == "RUN_STARTED"), event
                    self.apply(event)
                    yield event

    def run(self, body=None, **fields):
        """The last event."""
        return list(self.events(body or self.body(**fields)))[-1]

    def apply(self, event):
        kind, key = event["type"], event.get("toolCallId") or event.get("messageId")
        if kind.endswith("_START"):
            self.open.add(key)
        if kind.endswith(("_CONTENT", "_ARGS", "_END")):
            assert key in self.open, event
        if kind.endswith("_END"):
            self.open.remove(key)
        if kind in ("RUN_FINISHED", "MESSAGES_SNAPSHOT"):
            assert not self.open, event
        match kind:
            case "MESSAGES_SNAPSHOT":
                self.messages = event["messages"]
            case "TEXT_MESSAGE_START":
                self.add(id=key, role="assistant", content="")
            case "TEXT_MESSAGE_CONTENT":
                next(each for each in self.messages if each["id"] == key)["content"] += event["delta"]
            case "TOOL_CALL_START":
                call = {"id": key, "type": "function", "function": {"name": event["toolCallName"], "arguments": ""}}
                self.add(id=event["parentMessageId"], role="assistant", toolCalls=[call])
            case "TOOL_CALL_ARGS":
                self.messages[-1]["toolCalls"][0]["function"]["arguments"] += event["delta"]
            case "TOOL_CALL_RESULT":
                self.add(id=event["messageId"], role="tool", toolCallId=key, content=event["content"])

    @property
    def shown(self):
        return [
            "{name}({arguments})".format(**each["toolCalls"][0]["function"]) if "toolCalls" in each else each["content"]
            for each in self.messages
        ]


class ChatCase(AgentCase):
    serves_tcp = True

    def access(self, node=None, key=None):
        node = node or self.node
        key = key or (node.data / "admin.token").read_text().strip()
        return {"base_url": node.addresses["http"] + "/v1", "api_key": key, "max_retries": 0, "timeout": PATIENCE}

    def client_of(self, node=None, key=None):
        http = openai.DefaultHttpxClient(trust_env=False)
        return self.enterContext(openai.OpenAI(**self.access(node, key), http_client=http))

    def setUp(self):
        self.client = self.client_of()

    def approving(self, *replies, **tool):
        """An agent whose first call needs the user's approval, its model, and the tool's server."""
        model, hook = self.model(["Looking.", Call("lookup", {"order": 7})], *replies, echo), self.webhook(["shipped"])
        rule = tool or {"end_user": True}
        return self.agent(model, tools=[webhook_tool(hook, requires_approval=True, **rule)]), model, hook
