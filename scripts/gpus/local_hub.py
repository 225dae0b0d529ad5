"""A hub of models on loopback, which resolves a file as Hugging Face does."""

import hashlib
import json
import threading
from collections.abc import Mapping
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class LocalHub(ThreadingHTTPServer):
    """All repositories have the same commits, and all files of a commit have the same content."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.commits: dict[str, bytes] = {}
        self.main = ""
        self.downloads = 0
        # The status and the headers with which every request is answered.
        self.refusal: tuple[int, dict[str, str]] | None = None
        # While this is cleared, a download gets its headers and no content.
        self.flowing = threading.Event()
        self.flowing.set()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def push(self, content: bytes) -> str:
        """Moves `main` to a new commit, and returns that."""
        commit = hashlib.sha1(content).hexdigest()
        self.commits[commit] = content
        self.main = commit
        return commit

    def close(self) -> None:
        """From now on connections are refused."""
        self.flowing.set()
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    server: LocalHub

    def do_GET(self) -> None:
        hub, parts = self.server, self.path.partition("?")[0].split("/")[1:]
        if self.headers.get("Authorization", "").strip() == "Bearer":
            return self.answer(401, {"X-Error-Message": "Invalid credentials in Authorization header"})
        if hub.refusal:
            return self.answer(*hub.refusal)
        commit = hub.main if "main" in parts else next((part for part in parts if part in hub.commits), "")
        if not commit:
            return self.answer(404, {"X-Error-Code": "RevisionNotFound", "X-Error-Message": "Invalid rev id"})
        content = hub.commits[commit]
        if parts[0] == "api":
            return self.answer(200, {"Content-Type": "application/json"}, json.dumps({"sha": commit}).encode())
        if parts[0] == "cdn":
            start, _, last = self.headers.get("Range", "bytes=0-").removeprefix("bytes=").partition("-")
            part = content[int(start) : int(last or len(content)) + 1]
            return self.answer(206 if "Range" in self.headers else 200, {}, part)
        linked = {"X-Linked-Etag": f'"{hashlib.sha256(content).hexdigest()}"', "X-Linked-Size": str(len(content))}
        self.answer(302, {"X-Repo-Commit": commit, "Location": f"/cdn/{commit}", **linked})

    do_HEAD = do_GET

    def answer(self, status: int, headers: Mapping[str, str], body: bytes = b"") -> None:
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "HEAD":
            return
        if body and self.path.startswith("/cdn/"):
            self.server.downloads += 1
            self.server.flowing.wait()
        try:
            self.wfile.write(body)
        except ConnectionError:
            self.close_connection = True

    def log_message(self, *_: object) -> None:
        pass
