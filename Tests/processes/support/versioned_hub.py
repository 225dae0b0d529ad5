"""A stand-in for Hugging Face whose repositories all have the same commits."""

import hashlib
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class VersionedHub(ThreadingHTTPServer):
    """Redirects to a CDN for large files. Like the hub, it sends JSON files itself, and names no SHA-256 for them."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.commits: dict[str, dict[str, bytes]] = {}
        self.checksums: dict[tuple[str, str], str] = {}
        self.main = ""
        # The name and the first byte of each transfer.
        self.downloads: list[tuple[str, int]] = []
        # A status and its headers for each of the next requests, and for all later ones.
        self.refusals: list[tuple[int, dict[str, str]]] = []
        self.outage: tuple[int, dict[str, str]] | None = None
        self.flowing = threading.Event()
        self.flowing.set()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def push(self, files: dict[str, bytes]) -> str:
        commit = hashlib.sha1(str(len(self.commits)).encode()).hexdigest()
        self.commits[commit] = files
        self.checksums |= {(commit, name): hashlib.sha256(content).hexdigest() for name, content in files.items()}
        self.main = commit
        return commit

    def __exit__(self, *_: object) -> None:
        self.flowing.set()
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    server: VersionedHub

    def do_GET(self) -> None:
        hub, parts = self.server, self.path.split("/")[1:]
        if refusal := hub.refusals.pop(0) if hub.refusals else hub.outage:
            return self.respond(*refusal)
        commit, name = next((part for part in parts if part in hub.commits), hub.main), parts[-1]
        if parts[0] == "api":
            return self.respond(200, {}, json.dumps({"sha": commit}).encode())
        if name not in hub.commits[commit]:
            return self.respond(404, {"X-Error-Code": "EntryNotFound", "X-Error-Message": "Entry not found"})
        if parts[0] != "cdn" and not name.endswith(".json"):
            linked = {"X-Linked-Etag": f'"{hub.checksums[commit, name]}"', "Location": f"/cdn/{commit}/{name}"}
            return self.respond(302, {"X-Repo-Commit": commit, **linked})
        start = int(self.headers.get("Range", "bytes=0-")[6:-1])
        if self.command == "GET":
            hub.downloads.append((name, start))
            hub.flowing.wait()
        headers = {} if parts[0] == "cdn" else {"X-Repo-Commit": commit}
        return self.respond(206 if start else 200, headers, hub.commits[commit][name][start:])

    do_HEAD = do_GET

    def respond(self, status: int, headers: dict[str, str], body: bytes = b"") -> None:
        self.send_response(status)
        for name, value in {"Content-Length": str(len(body)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        pass
