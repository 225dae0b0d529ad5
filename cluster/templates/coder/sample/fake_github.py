"""Stands in for GitHub and for a package index. It forgets its branches and pull requests when it stops."""

import contextlib
import io
import json
import os
import subprocess
import tempfile
import zipfile
from http.client import parse_headers
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

HERE = Path(__file__).resolve().parent
PORT = 8741
PACKAGE, RELEASE = "/simple/meshnode-sample-money/", "meshnode_sample_money-1.0"
WHEEL = f"{RELEASE}-py3-none-any.whl"


def wheel() -> bytes:
    files = {
        "sample_money.py": (HERE / "sample_money.py").read_text(),
        f"{RELEASE}.dist-info/METADATA": "Metadata-Version: 2.1\nName: meshnode-sample-money\nVersion: 1.0\n",
        f"{RELEASE}.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n",
    }
    record = f"{RELEASE}.dist-info/RECORD"
    files[record] = "".join(f"{name},,\n" for name in [*files, record])
    with zipfile.ZipFile(data := io.BytesIO(), "w") as archive:
        for name, text in files.items():
            archive.writestr(name, text)
    return data.getvalue()


class FakeGitHub(ThreadingHTTPServer):
    """Keeps the repository team/shop in `directory`. It asks for no credentials."""

    def __init__(self, directory: Path, port: int = 0) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.directory, self.url = directory, f"http://127.0.0.1:{self.server_port}"
        self.pull_requests: list[dict[str, str]] = []
        self.repository = directory / "team/shop.git"
        self.repository.mkdir(parents=True)
        self.git("init", "--bare", "--initial-branch=main")
        options = f"--work-tree={HERE / 'repository'}", "-c", "user.name=Sample", "-c", "user.email=sample@example.com"
        self.git(*options, "add", "--all")
        # With a fixed time, a clone still fits after a restart.
        time = "2026-01-01T00:00:00Z"
        self.git(*options, "commit", "--message=Add the cart", GIT_AUTHOR_DATE=time, GIT_COMMITTER_DATE=time)

    def git(self, *arguments: str, **variables: str) -> str:
        variables |= {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_DIR": str(self.repository)}
        return subprocess.check_output(["git", *arguments], env=variables, text=True)

    def branches(self) -> list[str]:
        return self.git("branch", "--format=%(refname:short)").split()

    def open_pull_request(self, fields: dict[str, str]) -> tuple[int, object]:
        errors = [{"field": end, "code": "invalid"} for end in ("head", "base") if fields[end] not in self.branches()]
        if any(earlier["head"] == fields["head"] for earlier in self.pull_requests):
            errors.append({"code": "custom", "message": f"A pull request already exists for team:{fields['head']}."})
        if errors:
            return 422, {"message": "Validation Failed", "errors": errors}
        self.pull_requests.append(fields)
        number = len(self.pull_requests)
        return 201, {"number": number, "state": "open", "html_url": f"{self.url}/team/shop/pull/{number}"}

    def page(self, path: str) -> tuple[int, bytes, str]:
        if path == PACKAGE:
            return 200, f'<!DOCTYPE html><a href="{WHEEL}">{WHEEL}</a>'.encode(), "text/html"
        if path == PACKAGE + WHEEL:
            return 200, wheel(), "application/octet-stream"
        for number, pull in enumerate(self.pull_requests, 1):
            if path == f"/team/shop/pull/{number}":
                diff = self.git("diff", f"refs/heads/{pull['base']}...{pull['head']}")
                return 200, f"{pull['title']}\n\n{pull['body']}\n\n{diff}".encode(), "text/plain; charset=utf-8"
        return 404, b'{"message": "Not Found"}', "application/json"


class Handler(BaseHTTPRequestHandler):
    server: FakeGitHub

    def serve(self) -> None:
        body = self.read_body()
        if (self.command, self.path) == ("POST", "/repos/team/shop/pulls"):
            status, answer = self.server.open_pull_request(json.loads(body))
            self.respond(status, json.dumps(answer).encode(), "application/json")
        elif self.path.startswith("/team/shop.git/"):
            self.serve_git(body)
        else:
            self.respond(*self.server.page(self.path))

    do_GET = do_POST = serve

    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"] or 0))
        chunks = []
        while size := int(self.rfile.readline(), 16):
            chunks.append(self.rfile.read(size + 2)[:size])
        self.rfile.readline()
        return b"".join(chunks)

    def serve_git(self, body: bytes) -> None:
        path, _, query = self.path.partition("?")
        variables = {
            "PATH": os.environ["PATH"],
            "GIT_PROJECT_ROOT": str(self.server.directory),
            "GIT_HTTP_EXPORT_ALL": "1",
            "REMOTE_USER": "agent",
            "REQUEST_METHOD": self.command,
            "PATH_INFO": path,
            "QUERY_STRING": query,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
        }
        done = subprocess.run(["git", "http-backend"], input=body, env=variables, stdout=subprocess.PIPE)
        headers = parse_headers(answer := io.BytesIO(done.stdout))
        self.respond(int(headers.get("Status", "200")[:3]), answer.read(), headers.get_content_type())

    def respond(self, status: int, body: bytes, media_type: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", media_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory, FakeGitHub(Path(directory), PORT) as server:
        print(f"The repository is {server.url}/team/shop.git. Ctrl-C stops this server.", flush=True)
        with contextlib.suppress(KeyboardInterrupt):
            server.serve_forever()
