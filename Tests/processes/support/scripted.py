"""An OpenAI-compatible model and a webhook that answer from a script, and keep the requests that they got.

A reply is a list of parts, or a function from the request to such a list. Request n gets reply n; the last reply
repeats. A part is one of:

    str              a chunk of text
    Call             a tool call (model only)
    threading.Event  a gate: the reply pauses until the event is set, or the client hangs up
    Status           a complete response with this status and body
    bytes            the data of one server-sent event, unchanged (model only)
    CUT              the connection is closed
"""

import http.server
import json
import re
import select
import socket
import threading
import time
from dataclasses import dataclass, field
from typing import Any

from support import PATIENCE, wait_until

CUT = object()
TOKENS_IN, TOKENS_OUT = 11, 7


@dataclass
class Call:
    name: str
    arguments: dict | str


@dataclass
class Status:
    code: int
    body: object = ""
    headers: dict = field(default_factory=dict)


@dataclass
class Request:
    path: str
    headers: object
    body: dict
    received: float = field(default_factory=time.monotonic)
    # When the client closed the connection while the reply was waiting at a gate.
    hung_up: float | None = None

    def contents(self, role):
        return [message["content"] for message in self.body["messages"] if message["role"] == role]

    @property
    def recalled(self):
        """The memory and the knowledge that follow the history, or an empty text."""
        found = (
            re.fullmatch("<recalled_context>\n(.*)\n</recalled_context>", str(each), re.S)
            for each in self.contents("user")
        )
        return "".join(each[1] for each in found if each)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *_):
        pass

    def handle(self):
        try:
            super().handle()
        except ConnectionError:
            self.close_connection = True

    def do_POST(self):
        request = Request(self.path, self.headers, json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.parts = []
        for part in self.server.reply_to(request):
            if isinstance(part, Status):
                return self.send_status(part)
            if part is CUT or (isinstance(part, threading.Event) and not self.passes(part, request)):
                self.close_connection = True
                return None
            if not isinstance(part, threading.Event):
                self.send_part(part)
                self.parts.append(part)
        return self.send_end()

    def passes(self, gate, request):
        while not gate.wait(0.1):
            if self.has_hung_up() or time.monotonic() > request.received + PATIENCE:
                request.hung_up = time.monotonic()
                return False
        return True

    def has_hung_up(self):
        try:
            return bool(select.select([self.connection], [], [], 0)[0]) and not self.connection.recv(1, socket.MSG_PEEK)
        except ConnectionError:
            return True

    def send_status(self, status):
        body = (status.body if isinstance(status.body, str) else json.dumps(status.body)).encode()
        self.send_response(status.code)
        for name, value in {"Content-Type": "application/json", "Content-Length": len(body), **status.headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(body)


class WebhookHandler(Handler):
    def send_part(self, part):
        pass

    def send_end(self):
        self.send_status(Status(200, "".join(self.parts)))


class ModelHandler(Handler):
    def send_part(self, part):
        if not self.parts:
            self.send_response(200)
            self.send_header("Content-Type", "text/event-stream")
            self.send_header("Transfer-Encoding", "chunked")
            self.end_headers()
        if isinstance(part, bytes):
            self.send_event(part)
        elif isinstance(part, Call):
            self.send_call(part)
        else:
            self.send_delta({"content": part})

    def send_call(self, call):
        """The arguments come in two pieces. Ids repeat from one reply to the next, as with some real servers."""
        index = sum(isinstance(part, Call) for part in self.parts)
        text = call.arguments if isinstance(call.arguments, str) else json.dumps(call.arguments)
        function = {"name": call.name, "arguments": text[:3]}
        self.send_delta({"tool_calls": [{"index": index, "id": f"c{index}", "type": "function", "function": function}]})
        self.send_delta({"tool_calls": [{"index": index, "function": {"arguments": text[3:]}}]})

    def send_end(self):
        self.send_delta({}, "tool_calls" if any(isinstance(part, Call) for part in self.parts) else "stop")
        usage = {"prompt_tokens": TOKENS_IN, "completion_tokens": TOKENS_OUT}
        self.send_event(json.dumps({"choices": [], "usage": usage}).encode())
        self.send_event(b"[DONE]")
        self.wfile.write(b"0\r\n\r\n")

    def send_delta(self, delta, finish_reason=None):
        choice = {"index": 0, "delta": delta, "finish_reason": finish_reason}
        self.send_event(json.dumps({"object": "chat.completion.chunk", "choices": [choice]}).encode())

    def send_event(self, data):
        event = b"data: %s\n\n" % data
        self.wfile.write(b"%x\r\n%s\r\n" % (len(event), event))


class ScriptedServer(http.server.ThreadingHTTPServer):
    request_queue_size = 1024

    def __init__(self, handler, replies, address=("127.0.0.1", 0)):
        super().__init__(address, handler)
        self.url = f"http://{address[0]}:{self.server_port}"
        self.replies, self.requests, self.lock = replies, [], threading.Lock()
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def reply_to(self, request):
        with self.lock:
            reply = self.replies[min(len(self.requests), len(self.replies) - 1)]
            self.requests.append(request)
        return reply(request) if callable(reply) else reply

    def wait_requests(self, count):
        """Waits for request number `count`, counted from 1, and returns it."""
        wait_until(f"{self.url} has {count} requests", lambda: len(self.requests) >= count)
        return self.requests[count - 1]

    def close(self):
        self.shutdown()
        self.server_close()


def echo(request):
    """A model's reply that repeats the last message."""
    return ["re: ", request.body["messages"][-1]["content"]]


def text_of(message: dict[str, Any]) -> str:
    content = message.get("content") or ""
    return content if isinstance(content, str) else "\n".join(part.get("text", "") for part in content)


def is_summary(request: Request) -> bool:
    return text_of(request.body["messages"][0]).startswith("Summarize")
