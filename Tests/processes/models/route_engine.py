"""A stand-in for an engine with every route that passes through the mesh. Its answers say what it has received.

usage: route_engine.py PORT FILE    it appends the `prompt` or the last message of each request to FILE

With the text `hold PATH` it answers once PATH exists. With `refuse` it answers 400, and with `break` it ends a stream
after its first event.
"""

import hashlib
import json
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

AUDIO = bytes(range(256)) * 64
CHAT_USAGE = {"prompt_tokens": 11, "completion_tokens": 7, "total_tokens": 18}
USAGE = {
    "/v1/chat/completions": CHAT_USAGE,
    "/v1/completions": CHAT_USAGE,
    "/v1/embeddings": {"prompt_tokens": 11, "total_tokens": 11},
    "/v1/rerank": {"total_tokens": 11},
    "/v1/messages": {"input_tokens": 8, "cache_read_input_tokens": 3, "output_tokens": 7},
    "/v1/audio/transcriptions": {"type": "tokens", "input_tokens": 11, "output_tokens": 7, "total_tokens": 18},
    "/v1/audio/translations": CHAT_USAGE,
}
MESSAGE_EVENTS = [
    {"type": "message_start", "message": {"usage": {**USAGE["/v1/messages"], "output_tokens": 1}}},
    {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "Hi"}},
    {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": 7}},
    {"type": "message_stop"},
]
MESSAGE_STREAM = [f"event: {each['type']}\ndata: {json.dumps(each)}\n\n".encode() for each in MESSAGE_EVENTS]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.respond(200, "text/plain", b"")

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        is_form = self.headers.get_content_maintype() == "multipart"
        request = {} if is_form else json.loads(body)
        text = str(request["messages"][-1]["content"] if "messages" in request else request.get("prompt", ""))[:200]
        with open(sys.argv[2], "a") as log:
            print(text, file=log)
        while text.startswith("hold ") and not Path(text.removeprefix("hold ")).exists():
            time.sleep(0.02)
        if text == "refuse":
            self.respond(400, "application/json", b'{"error": {"code": 400, "message": "the prompt is too long"}}')
        elif self.path == "/v1/audio/speech":
            self.respond(200, "text/html" if request["response_format"] == "html" else "audio/wav", AUDIO)
        elif is_form and b'"response_format"\r\n\r\ntext' in body:
            self.respond(200, "text/plain; charset=utf-8", "Grüße".encode())
        elif request.get("stream"):
            events = MESSAGE_STREAM if self.path == "/v1/messages" else self.chunks(request)
            self.respond(200, "text/event-stream", b"".join(events), len(events[0]) if text == "break" else None)
        else:
            got = {"path": self.path, "sha256": hashlib.sha256(body).hexdigest(), "model": request.get("model")}
            got |= {"type": self.headers["Content-Type"], "headers": sorted(map(str.lower, self.headers))}
            answer = {"got": got, "text": "Hi", "usage": USAGE.get(self.path)}
            if self.path == "/v1/rerank":
                lengths = enumerate(map(len, request.get("documents", [])))
                answer["results"] = [{"index": index, "relevance_score": length} for index, length in lengths]
            self.respond(200, "application/json", json.dumps(answer).encode())

    def chunks(self, request: dict[str, Any]) -> list[bytes]:
        choice = {"index": 0, "delta": {"content": request["model"]}, "text": "Hi", "finish_reason": "stop"}
        events = [json.dumps({"choices": [choice]}), json.dumps({"choices": [], "usage": CHAT_USAGE}), "[DONE]"]
        return [f"data: {event}\n\n".encode() for event in events]

    def respond(self, status: int, media_type: str, body: bytes, sent_bytes: int | None = None) -> None:
        self.send_response(status)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[:sent_bytes])

    def log_message(self, *_: object) -> None:
        pass


if __name__ == "__main__":
    ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
