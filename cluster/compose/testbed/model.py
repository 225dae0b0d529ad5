"""A scripted model and a tool that record every call. It needs only the standard library.

Each call takes a text and returns it with one more word, a random stamp. A run's output therefore names the executions
that it was made from, and a repeated step shows as a second call with the same text.

    POST /v1/chat/completions   OpenAI's chat API; calls the tool `stamp` first, if it is offered
                                the model `scripted-shell` instead gives the text to `run_code`, and returns its result
    POST /stamp                 {"text": TEXT}
    POST /hold, /release        while held, the third step of a text that starts with `held-` does not return
    GET  /calls                 the stamped texts, in order
"""

import json
import secrets
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

HOLD_SECONDS = 600

calls: list[str] = []
released = threading.Event()
released.set()


def stamp(text: str) -> str:
    stamped = f"{text} {secrets.token_hex(4)}"
    calls.append(stamped)
    if text.startswith("held-") and len(text.split()) == 3:
        released.wait(HOLD_SECONDS)
    return stamped


def chat(request: dict[str, Any]) -> tuple[str, str]:
    """The content type and the body of the reply."""
    last = request["messages"][-1]
    if request["model"] == "scripted-shell":
        text = last["content"]
        function = {"name": "run_code", "arguments": json.dumps({"code": text, "language": "shell"})}
    else:
        text = stamp(last["content"])
        function = {"name": "stamp", "arguments": json.dumps({"text": text})}
    message: dict[str, Any] = {"role": "assistant", "content": text}
    reason = "stop"
    if request.get("tools") and last["role"] == "user":
        call = {"index": 0, "id": "call_1", "type": "function", "function": function}
        message, reason = {"role": "assistant", "tool_calls": [call]}, "tool_calls"
    choice = {"index": 0, "delta" if request.get("stream") else "message": message, "finish_reason": reason}
    reply = json.dumps({"choices": [choice], "usage": {"prompt_tokens": 10, "completion_tokens": 1}})
    if request.get("stream"):
        return "text/event-stream", f"data: {reply}\n\ndata: [DONE]\n\n"
    return "application/json", reply


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path == "/calls":
            self.reply("application/json", json.dumps(calls))
        else:
            self.send_error(404)

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/v1/chat/completions":
            self.reply(*chat(json.loads(body)))
        elif self.path == "/stamp":
            self.reply("text/plain", stamp(json.loads(body)["text"]))
        elif self.path in ("/hold", "/release"):
            (released.clear if self.path == "/hold" else released.set)()
            self.reply("application/json", "{}")
        else:
            self.send_error(404)

    def reply(self, content_type: str, text: str) -> None:
        try:
            self.send_response(200)
            self.send_header("Content-Type", content_type)
            self.send_header("Content-Length", str(len(text.encode())))
            self.end_headers()
            self.wfile.write(text.encode())
        except ConnectionError:
            self.log_message("the caller has gone")


class Server(ThreadingHTTPServer):
    request_queue_size = 128


if __name__ == "__main__":
    Server(("", 8000), Handler).serve_forever()
