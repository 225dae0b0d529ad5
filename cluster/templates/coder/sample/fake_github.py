"""Stands in for GitHub, with the repository team/shop. It takes any token, and forgets everything when it stops."""

import contextlib
import io
import itertools
import json
import os
import subprocess
import tempfile
import threading
import time
from http.client import parse_headers
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

HERE = Path(__file__).resolve().parent
PORT = 8741
NAME = "team/shop"
API = f"/api/v3/repos/{NAME}"

Json = dict[str, Any]


def now() -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())


class FakeGitHub(ThreadingHTTPServer):
    """Keeps the repository in `directory`."""

    def __init__(self, directory: Path, port: int = 0) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.directory, self.url = directory, f"http://127.0.0.1:{self.server_port}"
        self.lock, self.ids = threading.Lock(), itertools.count(1)
        # Pull requests are issues too. Both are found by their number, as a text.
        self.issues: dict[str, Json] = {}
        self.timelines: dict[str, list[Json]] = {}
        self.repository = directory / f"{NAME}.git"
        self.repository.mkdir(parents=True)
        self.git("init", "--bare", "--initial-branch=main")
        options = f"--work-tree={HERE / 'repository'}", "-c", "user.name=Sample", "-c", "user.email=sample@example.com"
        self.git(*options, "add", "--all")
        # With a fixed time, a clone still fits after a restart.
        date = "2026-01-01T00:00:00Z"
        self.git(*options, "commit", "--message=Add the cart", GIT_AUTHOR_DATE=date, GIT_COMMITTER_DATE=date)

    def git(self, *arguments: str, **variables: str) -> str:
        variables |= {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_DIR": str(self.repository)}
        return subprocess.check_output(["git", *arguments], env=variables, text=True)

    def branches(self) -> dict[str, str]:
        """The commit of each branch."""
        lines = self.git("branch", "--format=%(refname:short) %(objectname)").splitlines()
        return {name: commit for name, commit in map(str.split, lines)}

    def pull_requests(self) -> list[Json]:
        return [issue for issue in self.issues.values() if "pull_request" in issue]

    def comments(self, number: str) -> list[Json]:
        return [event for event in self.timelines[number] if event["event"] == "commented"]

    def open(self, login: str, fields: Json) -> Json:
        number = str(len(self.issues) + 1)
        issue = {"number": int(number), "state": "open", "user": {"login": login}, "updated_at": now(), **fields}
        self.issues[number], self.timelines[number] = issue | {"html_url": f"{self.url}/{NAME}/issues/{number}"}, []
        for label in fields.get("labels", []):
            self.note(number, login, event="labeled", label={"name": label})
        return self.issues[number]

    def note(self, number: str, login: str, **fields: object) -> Json:
        self.timelines[number].append({"id": next(self.ids), "user": {"login": login}, "created_at": now(), **fields})
        self.issues[number]["updated_at"] = now()
        return self.timelines[number][-1]

    def answer(self, method: str, path: str, query: dict[str, str], fields: Json, login: str) -> object:
        """The answer to a request below API. It raises a KeyError for what does not exist."""
        match method, *path.split("/")[1:]:
            case ("GET",):
                return {"full_name": NAME, "private": True, "default_branch": "main"}
            case "GET", "labels":
                return [{"name": "agent"}]
            case "GET", "issues":
                return [issue for issue in self.issues.values() if issue["updated_at"] >= query.get("since", "")]
            case "POST", "issues":
                return self.open(login, fields)
            case "GET", "issues" | "pulls", number:
                return self.issues[number]
            case "GET", "issues", number, "timeline":
                return self.timelines[number]
            case "GET", "issues", number, "comments":
                return self.comments(number)
            case "POST", "issues", number, "comments":
                return self.note(number, login, event="commented", body=fields["body"])
            case "PATCH", "issues", "comments", comment:
                comments = {str(each["id"]): each for number in self.issues for each in self.comments(number)}
                comments[comment]["body"] = fields["body"]
                return comments[comment]
            case "GET", "pulls":
                return self.pull_requests()
            case "POST", "pulls":
                ends = {end: {"ref": fields[end], "repo": {"full_name": NAME}} for end in ("head", "base")}
                return self.open(login, {**fields, **ends, "pull_request": {}})
            case "GET", "branches", *parts:
                return {"commit": {"sha": self.branches()["/".join(parts)]}}
            case "GET", "pulls", _, "reviews":
                return []
            case "GET", "commits", _, "status" | "check-runs":
                return {"statuses": [], "check_runs": []}
        raise KeyError(path)

    def page(self, number: str) -> str:
        """An issue or a pull request, as a person reads it."""
        issue = self.issues[number]
        parts = [f"#{number} {issue['title']}", issue["body"]]
        for comment in self.comments(number):
            lines = [line for line in comment["body"].splitlines() if not line.startswith("<!--")]
            parts.append("\n".join([f"--- {comment['user']['login']}:", *lines]))
        if "pull_request" in issue:
            parts.append(self.git("diff", f"refs/heads/main...refs/heads/{issue['head']['ref']}"))
        return "\n\n".join(parts) + "\n"


class Handler(BaseHTTPRequestHandler):
    server: FakeGitHub

    def log_message(self, *_: object) -> None:
        """The channel polls all the time."""

    def serve(self) -> None:
        body, address = self.read_body(), urlsplit(self.path)
        if address.path.startswith(f"/{NAME}.git/"):
            return self.serve_git(body, address.path, address.query)
        # ticket.py sends no token.
        login = "coder" if self.headers["Authorization"] else "ann"
        try:
            with self.server.lock:
                if address.path.startswith(API):
                    path, query = address.path.removeprefix(API), dict(parse_qsl(address.query))
                    answer = self.server.answer(self.command, path, query, json.loads(body or "{}"), login)
                    self.respond(200, json.dumps(answer).encode(), "application/json")
                else:
                    page = self.server.page(address.path.removeprefix(f"/{NAME}/issues/"))
                    self.respond(200, page.encode(), "text/plain; charset=utf-8")
        except KeyError:
            self.respond(404, b'{"message": "Not Found"}', "application/json")

    do_GET = do_POST = do_PATCH = serve

    def read_body(self) -> bytes:
        if self.headers["Transfer-Encoding"] != "chunked":
            return self.rfile.read(int(self.headers["Content-Length"] or 0))
        chunks = []
        while size := int(self.rfile.readline(), 16):
            chunks.append(self.rfile.read(size + 2)[:size])
        self.rfile.readline()
        return b"".join(chunks)

    def serve_git(self, body: bytes, path: str, query: str) -> None:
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
        print(f"The repository is {server.url}/{NAME}.git. Ctrl-C stops this server.", flush=True)
        with contextlib.suppress(KeyboardInterrupt):
            server.serve_forever()
