"""The real `git http-backend` on loopback.

with GitServer(folder, authorization="Bearer abcd1234", tls=True) as server:
    url = server.create("team/shop.git", {"README": "hello"})
"""

import contextlib
import http.server
import os
import shutil
import ssl
import subprocess
import threading
from collections.abc import Callable
from dataclasses import dataclass
from email.message import Message
from http.client import parse_headers
from pathlib import Path
from tempfile import TemporaryFile
from urllib.parse import unquote

from git_support import git


@dataclass
class GitRequest:
    method: str
    path: str
    headers: Message
    body: bytes

    @property
    def is_push(self) -> bool:
        """Before a large push, git probes the server with a body that has no commands."""
        return self.method == "POST" and self.path.endswith("/git-receive-pack") and self.body != b"0000"


def self_signed(folder: Path, hosts: str = "DNS:localhost,IP:127.0.0.1") -> tuple[ssl.SSLContext, Path]:
    """A server's context for these hosts, and the file that its clients must trust."""
    key, certificate = folder / "key.pem", folder / "certificate.pem"
    flags = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=localhost"
    names = ["-addext", f"subjectAltName={hosts}"]
    command = ["openssl", *flags.split(), *names, "-keyout", key, "-out", certificate]
    subprocess.run(command, check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return context, certificate


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: "GitServer"

    def log_message(self, *_: object) -> None:
        pass

    def handle(self) -> None:
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            super().handle()

    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"] or 0))
        chunks = []
        while size := int(self.rfile.readline() or b"0", 16):
            chunks.append(self.rfile.read(size + 2)[:size])
        self.rfile.readline()
        return b"".join(chunks)

    def variables(self, request: GitRequest) -> dict[str, str]:
        path, _, query = request.path.partition("?")
        return {
            "PATH": os.environ["PATH"],
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_PROJECT_ROOT": str(self.server.folder),
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_PROTOCOL": request.headers.get("Git-Protocol", ""),
            "REMOTE_USER": "agent",
            "REQUEST_METHOD": request.method,
            "PATH_INFO": unquote(path),
            "QUERY_STRING": query,
            "CONTENT_TYPE": request.headers.get("Content-Type", ""),
            "CONTENT_LENGTH": str(len(request.body)),
            "HTTP_CONTENT_ENCODING": request.headers.get("Content-Encoding", ""),
        }

    def send_head(self, status: int, headers: dict[str, str], length: int) -> None:
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(length)}.items():
            self.send_header(name, value)
        self.end_headers()

    def serve(self) -> None:
        request = GitRequest(self.command, self.path, self.headers, self.read_body())
        self.server.requests.append(request)
        if self.server.authorization and self.headers.get_all("Authorization") != [self.server.authorization]:
            self.send_head(401, {"WWW-Authenticate": 'Basic realm="git"'}, 0)
            return
        with TemporaryFile(dir=self.server.folder) as answer:
            subprocess.run(["git", "http-backend"], input=request.body, stdout=answer, env=self.variables(request))
            if request.is_push:
                self.server.after_push(request)
            end = answer.seek(0, os.SEEK_END)
            answer.seek(0)
            headers = dict(parse_headers(answer))
            self.send_head(int(headers.pop("Status", "200")[:3]), headers, end - answer.tell())
            shutil.copyfileobj(answer, self.wfile)

    do_GET = do_POST = do_PUT = do_DELETE = serve


class GitServer(http.server.ThreadingHTTPServer):
    """Serves the bare repositories below `folder`. With `tls`, clients must trust the file `certificate`."""

    def __init__(self, folder: Path, authorization: str | None = None, tls: bool = False) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        folder.mkdir(parents=True, exist_ok=True)
        self.folder, self.authorization = folder, authorization
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        self.requests: list[GitRequest] = []
        # Called when the repository has taken a push. The client gets its answer when this returns.
        self.after_push: Callable[[GitRequest], object] = lambda _: None
        if tls:
            self.tls, self.certificate = self_signed(folder)
            self.socket = self.tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    @property
    def pushes(self) -> list[GitRequest]:
        return [request for request in self.requests if request.is_push]

    def create(self, name: str, files: dict[str, str | bytes]) -> str:
        """Makes a repository whose branch main has one commit with these files, and returns its URL."""
        (bare := self.folder / name).mkdir(parents=True)
        git(bare, "init", "-q", "--bare", "--template=", "--initial-branch=main")
        stream = [b"commit refs/heads/main\ncommitter Test <test@example.com> 1700000000 +0000\ndata 5\nBegin\n"]
        for path, content in files.items():
            data = content.encode() if isinstance(content, str) else content
            stream.append(b"M 644 inline %s\ndata %d\n%s\n" % (path.encode(), len(data), data))
        git(bare, "fast-import", "--quiet", stdin=b"".join(stream))
        return f"{self.url}/{name}"

    def refs(self, name: str) -> dict[str, str]:
        """The commit of each reference, such as refs/heads/main."""
        lines = git(self.folder / name, "for-each-ref", "--format=%(refname) %(objectname)").splitlines()
        return dict(line.split() for line in lines)
