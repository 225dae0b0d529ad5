"""A stand-in for a hub of models."""

import hashlib
import random
from http.server import BaseHTTPRequestHandler

WEIGHTS = random.Random(1).randbytes(300_000)


class Hub(BaseHTTPRequestHandler):
    """Redirects to a CDN as Hugging Face does. The CDN breaks off the file `good` after 200,000 bytes."""

    def do_HEAD(self):
        name = self.path.rpartition("/")[2]
        if name in ("absent", "cut-00002-of-00002.gguf"):
            return self.respond(404, 0)
        if "/resolve/main/" in self.path:
            digest = hashlib.sha256(b"other" if name == "corrupt" else WEIGHTS).hexdigest()
            return self.respond(302, 0, {"Location": f"/cdn/{name}", "X-Linked-ETag": f'"{digest}"'})
        start = int(self.headers.get("Range", "bytes=0-")[6:-1])
        self.respond(206 if start else 200, 1 << 60 if name == "huge" else len(WEIGHTS) - start)
        if self.command == "GET":
            self.server.starts.append(start)
            self.wfile.write(WEIGHTS[start:][: 200_000 if name == "good" else None])

    do_GET = do_HEAD

    def respond(self, status, size, headers=None):
        self.send_response(status)
        for name, value in {"Content-Length": size, **(headers or {})}.items():
            self.send_header(name, value)
        self.end_headers()

    def log_message(self, *_):
        pass
