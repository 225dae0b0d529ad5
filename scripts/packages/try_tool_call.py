"""Fails unless a program completes an agent's tool call. A release build can crash where a debug build does not.

usage: PYTHONPATH=scripts/lib python3 scripts/packages/try_tool_call.py MESHNODE
"""

import http.client
import json
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

from meshlocal import Failure, Mesh, Node

ARGUMENTS, RESULT = {"data": [40, 2], "template": "{{ data | sum }}"}, "42"


class Model(BaseHTTPRequestHandler):
    """Calls the tool, and then answers with its result."""

    def do_POST(self) -> None:
        last = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["messages"][-1]
        function = {"name": "json_transform", "arguments": json.dumps(ARGUMENTS)}
        call = {"index": 0, "id": "call", "type": "function", "function": function}
        if last["role"] == "tool":
            choice = {"index": 0, "delta": {"content": last["content"]}, "finish_reason": "stop"}
        else:
            choice = {"index": 0, "delta": {"tool_calls": [call]}, "finish_reason": "tool_calls"}
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        self.wfile.write(f"data: {json.dumps({'choices': [choice]})}\n\ndata: [DONE]\n\n".encode())

    def log_message(self, *_: Any) -> None:
        """Keeps the requests out of the output."""


def post(node: Node, path: str, body: dict[str, Any]) -> Any:
    try:
        response = node.request("POST", path, json.dumps(body), {"Content-Type": "application/json"})
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"POST {path} got no answer: {error}\n{node.tail(40)}") from None
    if response.status >= 300:
        raise Failure(f"POST {path} answered {response.status}: {response.body!r}")
    return response.json


def try_tool_call(program: str) -> None:
    with Mesh(program) as mesh, HTTPServer((mesh.address, 0), Model) as model:
        threading.Thread(target=model.serve_forever, daemon=True).start()
        node = mesh.create("trial", "--nvml", "none")
        endpoint = f"http://{mesh.address}:{model.server_port}/v1"
        spec = {
            "model": {"primary": {"provider": "openai_compat", "endpoint": endpoint, "model": "scripted"}},
            "tools": [{"name": "json_transform", "type": "builtin"}],
        }
        agent = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "trial"}, "spec": spec}
        post(node, "/v1/definitions", agent)
        run = post(node, "/v1/agents/trial/run", {"input": "Add the numbers."})
        if (run["status"], run["output"]) != ("completed", RESULT):
            raise Failure(f"the run is {run['status']}, with the output {run['output']!r} and the error {run['error']}")


if __name__ == "__main__":
    try:
        try_tool_call(sys.argv[1])
    except (Failure, OSError, subprocess.SubprocessError) as failure:
        sys.exit(f"package: {sys.argv[1]} cannot complete an agent's tool call, so it is not packaged: {failure}")
