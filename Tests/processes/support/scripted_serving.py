"""A test case whose served model answers from a script, and takes only what llama.cpp takes."""

import json
import sys
from typing import Any

from scripted import ModelHandler, Request, ScriptedServer, Status
from serving_support import FOLDER, ServingCase


def thought(text: str) -> bytes:
    return json.dumps({"choices": [{"index": 0, "delta": {"reasoning_content": text}}]}).encode()


def tokens_of(request: Request) -> int:
    return len(json.dumps(request.body)) // 4


def offered(request: Request) -> dict[str, Any]:
    return {tool["function"]["name"]: tool["function"] for tool in request.body.get("tools", [])}


def overflow(tokens: int, window: int) -> dict[str, Any]:
    message = f"request ({tokens} tokens) exceeds the available context size ({window} tokens), try increasing it"
    kind = "exceed_context_size_error"
    return {"error": {"code": 400, "message": message, "type": kind, "n_prompt_tokens": tokens, "n_ctx": window}}


class EngineHandler(ModelHandler):
    def do_GET(self) -> None:
        self.send_status(Status(200))

    def send_event(self, data: bytes) -> None:
        if data.startswith(b'{"choices": [], "usage"'):
            if not self.server.reports_usage:
                return
            chunk = json.loads(data)
            chunk["usage"]["prompt_tokens"] = tokens_of(self.server.requests[-1])
            data = json.dumps(chunk).encode()
        super().send_event(data)


class Engine(ScriptedServer):
    reports_usage = True

    def __init__(self, replies: Any, window: int) -> None:
        self.window = window
        self.refused: list[Request] = []
        super().__init__(EngineHandler, replies)

    def reply_to(self, request: Request) -> Any:
        calls = [call for message in request.body["messages"] for call in message.get("tool_calls", [])]
        if any(each["type"] != "function" for each in request.body.get("tools", []) + calls):
            return [Status(400, {"error": {"message": "Unsupported tool type"}})]
        if tokens_of(request) > self.window:
            self.refused.append(request)
            return [Status(400, overflow(tokens_of(request), self.window))]
        return super().reply_to(request)


class ScriptedServingCase(ServingCase):
    layout = (("alpha", 0),)

    def serve(self, name: str, *replies: Any, window: int = 1_000_000, **spec: Any) -> Engine:
        engine = Engine(replies, window)
        self.addCleanup(engine.close)
        command = [sys.executable, str(FOLDER / "relay_engine.py"), "{port}", str(engine.server_port)]
        self.deploy(name, command=command, **spec)
        return engine
