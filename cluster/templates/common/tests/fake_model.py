"""An OpenAI-compatible server for tests. It answers from a script, and keeps the requests that it gets."""

import json
import re
import zlib
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

DIMENSIONS = 256

Message = dict[str, Any]


class Call:
    """A reply in which the model calls a tool: `Call("refund", order=7)`."""

    def __init__(self, name: str, /, **arguments: Any) -> None:
        self.function = {"name": name, "arguments": json.dumps(arguments)}


Reply = str | Call | Callable[[list[Message]], str | Call]


class FakeModel(ThreadingHTTPServer):
    request_queue_size = 256  # The rows of a batch connect at once.

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.script("The test has given the model no replies.")

    def script(self, *replies: Reply) -> None:
        """Sets the next replies; the last one repeats. A function makes its reply from the request's messages."""
        self.replies = replies
        self.requests: list[list[Message]] = []

    def received(self, role: str) -> str:
        """The text of the last request's messages that have this role: system, user, assistant or tool."""
        return "\n".join(str(message["content"]) for message in self.requests[-1] if message["role"] == role)

    def answer(self, messages: list[Message]) -> Message:
        reply = self.replies[min(len(self.requests), len(self.replies) - 1)]
        self.requests.append(messages)
        if callable(reply):
            reply = reply(messages)
        if isinstance(reply, str):
            return {"delta": {"content": reply}, "finish_reason": "stop"}
        call = {"index": 0, "id": f"call{len(self.requests)}", "type": "function", "function": reply.function}
        return {"delta": {"tool_calls": [call]}, "finish_reason": "tool_calls"}


def embed(text: str) -> list[float]:
    """Counts words, so texts with the same words get similar vectors."""
    vector = [0.0] * DIMENSIONS
    for word in re.findall(r"\w+", text.lower()):
        vector[zlib.crc32(word.encode()) % DIMENSIONS] += 1
    return vector


class Handler(BaseHTTPRequestHandler):
    server: FakeModel

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path.endswith("/embeddings"):
            data = [{"index": index, "embedding": embed(text)} for index, text in enumerate(request["input"])]
            self.respond("application/json", json.dumps({"data": data}))
        else:
            chunk = {"choices": [{"index": 0, **self.server.answer(request["messages"])}]}
            self.respond("text/event-stream", f"data: {json.dumps(chunk)}\n\ndata: [DONE]\n\n")

    def respond(self, media_type: str, body: str) -> None:
        self.send_response_only(200)
        self.send_header("Content-Type", media_type)
        self.end_headers()
        self.wfile.write(body.encode())
