"""Stands in for the Ollama that the templates expect beside each node.

It answers `call TOOL JSON` with that call, a request for a format with a label, and all else with its messages.
"""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def chat(request):
    last = request["messages"][-1]
    if request.get("format"):
        return {"content": json.dumps({"label": "billing", "urgent": False})}
    if last["role"] == "user" and last["content"].startswith("call "):
        _, name, arguments = last["content"].split(" ", 2)
        return {"content": "", "tool_calls": [{"function": {"name": name, "arguments": json.loads(arguments)}}]}
    return {"content": "\n".join(each["content"] for each in request["messages"])}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/api/chat":
            reply = {"message": {"role": "assistant", **chat(request)}, "done": True, "done_reason": "stop"}
        elif self.path == "/api/embed":
            reply = {"embeddings": [[1, text.lower().count("return")] for text in request["input"]]}
        else:
            return self.send_error(404)
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(reply).encode() + b"\n")


ThreadingHTTPServer(("127.0.0.1", 11434), Handler).serve_forever()
