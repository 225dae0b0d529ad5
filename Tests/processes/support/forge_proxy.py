"""A proxy on loopback in front of a forge. It lists requests, and can fail them before or after they take effect."""

import contextlib
import http.client
import http.server
import socket
import threading
from collections.abc import Callable
from dataclasses import dataclass
from urllib.parse import urlsplit

import git_server
from support import PATIENCE

# The proxy frames each message anew.
OWN_HEADERS = ("connection", "content-length", "transfer-encoding", "expect")


@dataclass
class Passed:
    method: str
    path: str
    body: bytes
    # Zero until the forge has answered.
    status: int = 0

    @property
    def is_poll(self) -> bool:
        return "/issues?state=all" in self.path and self.path.endswith("page=1")

    @property
    def is_comment(self) -> bool:
        return self.method == "POST" and self.path.endswith("/comments")


class Handler(git_server.Handler):
    server: "ForgeProxy"

    def serve(self) -> None:
        body = self.read_body()
        request = Passed(self.command, self.path, body)
        self.server.requests.append(request)
        if self.server.refuses(request):
            return self.send_head(503, {}, 0)
        headers = {name: value for name, value in self.headers.items() if name.lower() not in OWN_HEADERS}
        with contextlib.closing(http.client.HTTPConnection(self.server.target, timeout=PATIENCE)) as connection:
            connection.request(self.command, self.path, body or None, headers)
            answer = connection.getresponse()
            request.status, content = answer.status, answer.read()
        if self.server.loses(request):
            self.close_connection = True
            return self.connection.shutdown(socket.SHUT_RDWR)
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            if name.lower() not in OWN_HEADERS:
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PATCH = serve


class ForgeProxy(http.server.ThreadingHTTPServer):
    def __init__(self, forge: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.target, self.url = urlsplit(forge).netloc, f"http://127.0.0.1:{self.server_port}"
        self.requests: list[Passed] = []
        # A request that it refuses gets 503, and does not reach the forge.
        self.refuses: Callable[[Passed], object] = lambda _: False
        # It is asked when the forge has answered. If it loses the answer, the connection is closed.
        self.loses: Callable[[Passed], object] = lambda _: False
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def lose_next(
        self, condition: Callable[[Passed], bool], then: Callable[[], object] = lambda: None
    ) -> threading.Event:
        """Loses one answer, after it has called `then`. The event is set when it has."""
        lost = threading.Event()

        def loses(request: Passed) -> bool:
            if lost.is_set() or not condition(request):
                return False
            then()
            lost.set()
            return True

        self.loses = loses
        return lost

    def polls(self, repository: str) -> int:
        return sum(each.is_poll and f"/{repository}/" in each.path for each in self.requests)
