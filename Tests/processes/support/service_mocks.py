"""Stand-ins on loopback for outside services: any HTTP API, an MCP server, and a proxy."""

import http.server
import json
import select
import socket
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass
from email.message import Message
from typing import Any
from urllib.parse import parse_qsl

from scripted import Status


@dataclass
class Request:
    method: str
    path: str
    headers: Message
    # JSON, or the fields of a form.
    body: dict[str, Any]


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass

    def serve(self) -> None:
        text = self.rfile.read(int(self.headers["Content-Length"] or 0)).decode()
        body = json.loads(text) if text.startswith("{") else dict(parse_qsl(text))
        request = Request(self.command, self.path, self.headers, body)
        self.server.requests.append(request)
        answer = self.server.answer(request)
        if isinstance(answer, Service):
            return self.tunnel(answer)
        status = answer if isinstance(answer, Status) else Status(200, answer)
        data = (status.body if isinstance(status.body, str) else json.dumps(status.body)).encode()
        self.send_response(status.code)
        for name, value in {"Content-Type": "application/json", "Content-Length": len(data), **status.headers}.items():
            self.send_header(name, str(value))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(data)
        return None

    def tunnel(self, target: "Service") -> None:
        with socket.create_connection(target.server_address) as far:
            self.send_response(200)
            self.end_headers()
            while ready := select.select([self.connection, far], [], [], 10)[0]:
                if not (data := ready[0].recv(65536)):
                    return
                (self.connection if ready[0] is far else far).sendall(data)

    do_GET = do_POST = do_PUT = do_DELETE = do_CONNECT = serve


class Service(http.server.ThreadingHTTPServer):
    """`answer` returns a JSON value, a `Status`, or for CONNECT the service at the end of the tunnel."""

    def __init__(self, answer: Callable[[Request], Any], tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.answer, self.url = answer, f"http://127.0.0.1:{self.server_port}"
        self.requests: list[Request] = []
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


def completion(text: str) -> dict[str, Any]:
    return {"choices": [{"message": {"role": "assistant", "content": text}, "finish_reason": "stop"}]}


def mcp(request: Request, tools: dict[str, Any] | None = None, result: Any = None, session: str = "") -> Status:
    """Streamable HTTP of MCP 2025-11-25. `tools` has the schemas by name. By default a call returns its parameters."""
    if request.method != "POST":
        return Status(405)
    if "id" not in request.body:
        return Status(202)
    parameters = request.body.get("params", {})
    repeated = json.dumps([parameters.get("name"), parameters.get("arguments")])
    results = {
        "initialize": {
            "protocolVersion": "2025-11-25",
            "capabilities": {"tools": {}},
            "serverInfo": {"name": "stand-in", "version": "1"},
        },
        "tools/list": {
            "tools": [{"name": name, "inputSchema": each} for name, each in (tools or {"look": {}}).items()]
        },
        "tools/call": result or {"content": [{"type": "text", "text": repeated}]},
    }
    answer = {"jsonrpc": "2.0", "id": request.body["id"], "result": results[request.body["method"]]}
    return Status(200, answer, {"Mcp-Session-Id": session} if session else {})
