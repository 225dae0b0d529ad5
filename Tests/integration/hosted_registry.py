"""Makes a registry on loopback behave as the hosted ones are documented to.

As on Docker Hub, a client trades its login for a token, and each GET of a manifest counts against a pull limit, while a
HEAD is free. As on Amazon ECR, the login can expire.
"""

import base64
import contextlib
import http.client
import http.server
import json
import threading
import time

from sample_images import LOGIN, Registry
from support import PATIENCE

BASIC, TOKEN = "Basic " + base64.b64encode(LOGIN.encode()).decode(), "a-token-for-pulls"


class Handler(http.server.BaseHTTPRequestHandler):
    server: "HostedRegistry"

    def log_message(self, *_: object) -> None:
        pass

    def answer(self, status: int, body: bytes, headers: dict[str, str]) -> None:
        self.send_response_only(status)
        for name, value in {"Content-Length": str(len(body)), "Content-Type": "application/json", **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def refuse(self, status: int, code: str, message: str, headers: dict[str, str] | None = None) -> None:
        self.answer(status, json.dumps({"errors": [{"code": code, "message": message}]}).encode(), headers or {})

    def stall(self) -> None:
        """Sends a header without end, so that no single read times out. It fails when the client hangs up."""
        self.wfile.write(b"HTTP/1.1 200 OK\r\nServer: ")
        while True:
            self.wfile.write(b"x")
            time.sleep(0.5)

    def serve(self) -> None:
        hosted, authorization = self.server, self.headers["Authorization"]
        hosted.is_awake.wait()
        if hosted.is_down:
            return self.answer(503, b"", {})
        if self.command == "HEAD" and hosted.limits_head:
            return self.answer(429, b"", {})
        if self.command == "HEAD" and hosted.stalls_head:
            return self.stall()
        if self.path.startswith("/token?") and authorization == BASIC:
            return self.answer(200, json.dumps({"token": TOKEN}).encode(), {})
        if authorization != f"Bearer {TOKEN}":
            challenge = f'Bearer realm="http://{hosted.host}/token",service="hosted"'
            return self.refuse(401, "UNAUTHORIZED", "authentication required", {"WWW-Authenticate": challenge})
        if hosted.has_expired:
            return self.refuse(403, "DENIED", "Your authorization token has expired. Reauthenticate and try again.")
        if self.command == "GET" and "/manifests/" in self.path:
            if hosted.pulls_left == 0:
                return self.refuse(
                    429, "TOOMANYREQUESTS", "You have reached your pull rate limit.", {"Retry-After": "0"}
                )
            hosted.pulls_left -= 1
        headers = {"Authorization": BASIC, "Accept": ", ".join(self.headers.get_all("Accept", []))}
        with contextlib.closing(http.client.HTTPConnection(hosted.registry.host, timeout=PATIENCE)) as connection:
            connection.request(self.command, self.path, headers=headers)
            response = connection.getresponse()
            self.answer(response.status, response.read(), dict(response.getheaders()))

    do_GET = do_HEAD = serve


class HostedRegistry(http.server.ThreadingHTTPServer):
    """Serves the images of `registry` at `host`."""

    def __init__(self, registry: Registry) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.registry, self.host = registry, f"127.0.0.1:{self.server_port}"
        self.pulls_left, self.has_expired, self.is_down = 100, False, False
        # With these only HEAD fails, as when skopeo asks a mirror instead.
        self.limits_head, self.stalls_head = False, False
        # Requests hang while it is clear.
        self.is_awake = threading.Event()
        self.is_awake.set()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, *_: object) -> None:
        """skopeo tries TLS first, and a node hangs up on a request that takes too long."""

    def __exit__(self, *_: object) -> None:
        self.is_awake.set()
        self.shutdown()
        self.server_close()
