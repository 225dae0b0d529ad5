"""A stand-in for GitHub, written from GitHub's description of its REST API. It has the layout of an Enterprise Server.

It keeps the rules that a client can get wrong: pages, conditional requests, rate limits, a token's scopes and
permissions, and the 404 that hides a private repository. It serves git over HTTP with Basic authentication.
"""

import base64
import hashlib
import itertools
import json
import re
import secrets
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

import git_server
from git_support import git
from github_actions import WORKFLOW_HOOK, Job, WorkflowRun
from github_storage import Storage

API = "/api/v3"
QUOTA = 5_000
Json = dict[str, Any]
# The permissions that the manual asks for.
FINE_GRAINED = {"contents": "write", "issues": "write", "pull_requests": "write", "statuses": "read", "actions": "read"}
# The logins that differ between a review and its remarks.
REMARK_LOGINS = {"copilot-pull-request-reviewer[bot]": "Copilot"}


class Refusal(Exception):
    def __init__(self, status: int, message: str, headers: dict[str, str] | None = None, **fields: object) -> None:
        self.status, self.body, self.headers = status, {"message": message, **fields}, headers or {}


def not_found() -> Refusal:
    return Refusal(404, "Not Found")


def invalid(message: str) -> Refusal:
    return Refusal(422, "Validation Failed", errors=[{"code": "custom", "message": message}])


@dataclass
class Token:
    """A classic token has `scopes`. A fine-grained one has `permissions`, such as {"issues": "write"}."""

    login: str
    scopes: list[str] | None
    permissions: dict[str, str] | None
    # These two limit only a fine-grained token.
    owner: str = "team"
    is_approved: bool = True

    def reaches(self, repository: "Repository") -> bool:
        """Whether it has its account's access there. Any token reads a public repository."""
        if self.scopes is not None:
            return "repo" in self.scopes or ("public_repo" in self.scopes and not repository.private)
        is_member = self.login not in repository.collaborators
        return is_member and self.is_approved and repository.name.startswith(f"{self.owner}/")

    def may_write(self, permission: str) -> bool:
        return self.permissions is None or self.permissions.get(permission) == "write"


@dataclass
class Issue:
    fields: Json
    timeline: list[Json] = field(default_factory=list)
    # The rest is only for a pull request.
    pull: Json | None = None
    reviews: list[tuple[Json, list[Json]]] = field(default_factory=list)
    # None while GitHub has not tried the merge. A change of it moves no time.
    mergeable: bool | None = None

    @property
    def comments(self) -> list[Json]:
        return [entry for entry in self.timeline if entry["event"] == "commented"]


@dataclass
class Repository:
    name: str
    directory: Path
    private: bool
    writers: set[str]
    labels: list[str]
    archived: bool = False
    # The writers who are not members of its organization.
    collaborators: set[str] = field(default_factory=set)
    workflow_runs: list[WorkflowRun] = field(default_factory=list)
    issues: dict[int, Issue] = field(default_factory=dict)
    reactions: defaultdict[int, dict[tuple[str, str], Json]] = field(default_factory=lambda: defaultdict(dict))
    # The latest result of each check, by commit and name.
    statuses: defaultdict[str, dict[str, Json]] = field(default_factory=lambda: defaultdict(dict))
    check_runs: defaultdict[str, dict[str, Json]] = field(default_factory=lambda: defaultdict(dict))

    def head(self, branch: str) -> str | None:
        """No reference is ever packed here."""
        file = self.directory / "refs/heads" / branch
        return file.read_text().strip() if file.is_file() else None


ROUTES: list[tuple[str, re.Pattern[str], str, Callable[..., Any]]] = []


def route(method: str, path: str, permission: str) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """The path is below a repository. A fine-grained token needs the permission."""

    def register(function: Callable[..., Any]) -> Callable[..., Any]:
        ROUTES.append((method, re.compile(path), permission, function))
        return function

    return register


@dataclass
class Call:
    """One request below /repos/OWNER/NAME."""

    server: "GitHub"
    repository: Repository
    login: str
    url: str
    query: dict[str, str]
    body: Json
    headers: dict[str, str]

    def page(self, items: list[Json]) -> list[Json]:
        size, number = min(int(self.query.get("per_page", 30)), 100), int(self.query.get("page", 1))
        last = -(-len(items) // size)
        pages = {"prev": number - 1, "first": 1} if number > 1 else {}
        pages |= {"next": number + 1, "last": last} if number < last else {}
        links = [f'<{self.url}?{urlencode(self.query | {"page": page})}>; rel="{name}"' for name, page in pages.items()]
        if links:
            self.headers["Link"] = ", ".join(links)
        return items[(number - 1) * size : number * size]

    def counted(self, key: str, items: list[Json]) -> Json:
        return {"total_count": len(items), key: self.page(items)}

    def issue(self, number: str) -> Issue:
        if int(number) not in self.repository.issues:
            raise not_found()
        return self.repository.issues[int(number)]

    def comment(self, id: str) -> tuple[Issue, Json]:
        for issue in self.repository.issues.values():
            for comment in issue.comments:
                if comment["id"] == int(id):
                    return issue, comment
        raise not_found()

    def stamped(self, **fields: object) -> Json:
        return {"id": next(self.server.ids), "user": {"login": self.login}, "created_at": self.server.stamp(), **fields}

    def touch(self, issue: Issue) -> None:
        issue.fields["updated_at"] = self.server.stamp()

    def note(self, issue: Issue, event: str, **fields: object) -> Json:
        """Of the entries of a timeline, only a comment has `user`."""
        entry = self.stamped(event=event, actor={"login": self.login}, **fields)
        if event != "commented":
            del entry["user"]
        issue.timeline.append(entry)
        self.touch(issue)
        return entry

    def text(self) -> str:
        if len(self.body["body"]) > 65_536:
            raise invalid("Body is too long (maximum is 65536 characters)")
        return str(self.body["body"])

    def has_state(self, issue: Issue) -> bool:
        return self.query.get("state", "open") in ("all", issue.fields["state"])

    def issue_view(self, issue: Issue) -> Json:
        pull = {"pull_request": {"html_url": issue.fields["html_url"]}} if issue.pull else {}
        return {**issue.fields, "comments": len(issue.comments), **pull}

    @route("GET", "", "metadata=read")
    def get_repository(self) -> Json:
        repository = self.repository
        permissions = {"admin": False, "push": self.login in repository.writers, "pull": True}
        fields = {"full_name": repository.name, "private": repository.private, "archived": repository.archived}
        return {**fields, "default_branch": "main", "permissions": permissions}

    @route("GET", "/labels", "issues=read")
    def list_labels(self) -> list[Json]:
        return self.page([{"name": name} for name in self.repository.labels])

    @route("POST", "/labels", "issues=write")
    def create_label(self) -> Json:
        self.repository.labels.append(self.body["name"])
        return {"name": self.body["name"]}

    @route("GET", "/issues", "issues=read")
    def list_issues(self) -> list[Json]:
        issues = [each for each in reversed(self.repository.issues.values()) if self.has_state(each)]
        since = self.query.get("since", "")
        if since and not re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", since):
            raise invalid("The since parameter needs to be in ISO 8601 format: YYYY-MM-DDTHH:MM:SSZ")
        return self.page([self.issue_view(each) for each in issues if each.fields["updated_at"] >= since])

    @route("POST", "/issues", "issues=write")
    def create_issue(self) -> Json:
        number = len(self.repository.issues) + 1
        fields = self.stamped(number=number, title=self.body["title"], body=self.body.get("body") or None)
        fields |= {
            "state": "open",
            "labels": [],
            "html_url": f"{self.server.url}/{self.repository.name}/issues/{number}",
        }
        self.touch(issue := self.repository.issues.setdefault(number, Issue(fields)))
        return self.issue_view(issue)

    @route("GET", r"/issues/(\d+)", "issues=read")
    def get_issue(self, number: str) -> Json:
        return self.issue_view(self.issue(number))

    @route("PATCH", r"/issues/(\d+)", "issues=write")
    def update_issue(self, number: str) -> Json:
        issue = self.issue(number)
        if self.body.get("state", issue.fields["state"]) != issue.fields["state"]:
            self.note(issue, "closed" if self.body["state"] == "closed" else "reopened")
        if "title" in self.body:
            self.note(issue, "renamed", rename={"from": issue.fields["title"], "to": self.body["title"]})
        issue.fields |= self.body
        self.touch(issue)
        return self.issue_view(issue)

    @route("POST", r"/issues/(\d+)/labels", "issues=write")
    def add_labels(self, number: str) -> list[Json]:
        issue = self.issue(number)
        for label in ({"name": name} for name in self.body["labels"]):
            if label not in issue.fields["labels"]:
                issue.fields["labels"].append(label)
                self.note(issue, "labeled", label=label)
        return list(issue.fields["labels"])

    @route("DELETE", r"/issues/(\d+)/labels/(.+)", "issues=write")
    def remove_label(self, number: str, name: str) -> list[Json]:
        (issue := self.issue(number)).fields["labels"].remove({"name": name})
        self.note(issue, "unlabeled", label={"name": name})
        return list(issue.fields["labels"])

    @route("GET", r"/issues/(\d+)/timeline", "issues=read")
    def list_timeline(self, number: str) -> list[Json]:
        return self.page([each for each in self.issue(number).timeline if each["id"] < self.server.timelines_end])

    @route("GET", r"/issues/(\d+)/comments", "issues=read")
    def list_comments(self, number: str) -> list[Json]:
        names = "id", "user", "body", "created_at"
        return self.page([{name: each[name] for name in names} for each in self.issue(number).comments])

    @route("POST", r"/issues/(\d+)/comments", "issues=write")
    def create_comment(self, number: str) -> Json:
        return self.note(self.issue(number), "commented", body=self.text())

    @route("PATCH", r"/issues/comments/(\d+)", "issues=write")
    def update_comment(self, id: str) -> Json:
        issue, comment = self.comment(id)
        comment |= {"body": self.text(), "updated_at": self.server.stamp()}
        self.touch(issue)
        return comment

    @route("DELETE", r"/issues/comments/(\d+)", "issues=write")
    def delete_comment(self, id: str) -> None:
        issue, comment = self.comment(id)
        issue.timeline.remove(comment)
        self.touch(issue)

    @route("GET", r"/issues/comments/(\d+)/reactions", "issues=read")
    def list_reactions(self, id: str) -> list[Json]:
        return self.page(list(self.repository.reactions[self.comment(id)[1]["id"]].values()))

    @route("POST", r"/issues/comments/(\d+)/reactions", "issues=write")
    def create_reaction(self, id: str) -> Json:
        content = self.body["content"]
        if content not in ("+1", "-1", "laugh", "confused", "heart", "hooray", "rocket", "eyes"):
            raise invalid("content is not a reaction")
        reactions = self.repository.reactions[self.comment(id)[1]["id"]]
        return reactions.setdefault((self.login, content), self.stamped(content=content))

    @route("GET", "/pulls", "pull_requests=read")
    def list_pulls(self) -> list[Json]:
        issues = [each for each in reversed(self.repository.issues.values()) if self.has_state(each)]
        pulls = [each.fields | each.pull for each in issues if each.pull]
        # A filter without its owner is ignored.
        head = self.query.get("head", "")
        return self.page([each for each in pulls if ":" not in head or each["head"]["label"] == head])

    @route("POST", "/pulls", "pull_requests=write")
    def create_pull(self) -> Json:
        owner, name = self.repository.name.split("/")
        head_owner, _, branch = self.body["head"].rpartition(":")
        source, label = self.server.repositories[f"{head_owner or owner}/{name}"], f"{head_owner or owner}:{branch}"
        commit, base = source.head(branch), self.repository.head(self.body["base"])
        if not commit or not base:
            raise Refusal(422, "Validation Failed", errors=[{"field": "base" if commit else "head", "code": "invalid"}])
        if commit == base:
            raise invalid(f"No commits between {self.body['base']} and {branch}")
        for issue in self.repository.issues.values():
            if issue.pull and issue.pull["head"]["label"] == label and issue.fields["state"] == "open":
                raise invalid(f"A pull request already exists for {label}.")
        issue = self.issue(self.create_issue()["number"])
        issue.pull = {
            "draft": self.body.get("draft", False),
            "head": {"label": label, "ref": branch, "repo": {"full_name": source.name}},
            "base": {"ref": self.body["base"], "repo": {"full_name": self.repository.name}},
        }
        return issue.fields | issue.pull

    @route("GET", r"/pulls/(\d+)", "pull_requests=read")
    def get_pull(self, number: str) -> Json:
        if not (issue := self.issue(number)).pull:
            raise not_found()
        head = issue.pull["head"] | {"sha": self.repository.head(issue.pull["head"]["ref"])}
        return issue.fields | issue.pull | {"head": head, "mergeable": issue.mergeable}

    @route("GET", r"/pulls/(\d+)/reviews", "pull_requests=read")
    def list_reviews(self, number: str) -> list[Json]:
        """Only its author sees a pending review."""
        reviews = [review for review, _ in self.issue(number).reviews]
        return self.page(
            [each for each in reviews if each["state"] != "PENDING" or each["user"]["login"] == self.login]
        )

    @route("POST", r"/pulls/(\d+)/reviews", "pull_requests=write")
    def create_review(self, number: str) -> Json:
        """GitHub does not promise that this moves the pull request's `updated_at`."""
        states = {"APPROVE": "APPROVED", "REQUEST_CHANGES": "CHANGES_REQUESTED", "COMMENT": "COMMENTED"}
        review = self.stamped(body=self.body.get("body", ""), state=states.get(self.body.get("event", ""), "PENDING"))
        created = review.pop("created_at")
        remarks = [self.remark(each, review) for each in self.body.get("comments", [])]
        self.issue(number).reviews.append((review, remarks))
        if review["state"] != "PENDING":
            review["submitted_at"] = created
        return review

    def remark(self, fields: Json, review: Json) -> Json:
        """`position` counts the lines of the diff, and `line` those of the file."""
        line, start = fields.get("line", 1), fields.get("start_line")
        lines = {"line": line, "original_line": line, "start_line": start, "original_start_line": start}
        hunk = "\n".join([f"@@ -0,0 +1,{line} @@", "+one", *(f"+line {each}" for each in range(2, line + 1))])
        user = {"login": REMARK_LOGINS.get(self.login, self.login), "type": "Bot" if "[" in self.login else "User"}
        place = {"position": line + 7, "diff_hunk": hunk, "subject_type": "line", **lines}
        return self.stamped(**place | fields, user=user, pull_request_review_id=review["id"])

    @route("GET", r"/pulls/(\d+)/reviews/(\d+)/comments", "pull_requests=read")
    def list_remarks_of_review(self, number: str, id: str) -> list[Json]:
        """This list has only the positions in the diff."""
        remarks = next(remarks for review, remarks in self.issue(number).reviews if review["id"] == int(id))
        return self.page([{name: each[name] for name in each if not name.endswith("line")} for each in remarks])

    @route("GET", r"/pulls/(\d+)/comments", "pull_requests=read")
    def list_remarks(self, number: str) -> list[Json]:
        reviews = self.issue(number).reviews
        return self.page([each for review, remarks in reviews if review["state"] != "PENDING" for each in remarks])

    @route("GET", "/branches/(.+)", "contents=read")
    def get_branch(self, branch: str) -> Json:
        if not (commit := self.repository.head(branch)):
            raise Refusal(404, "Branch not found")
        return {"name": branch, "commit": {"sha": commit}}

    @route("POST", r"/statuses/(\w+)", "statuses=write")
    def create_status(self, commit: str) -> Json:
        status = self.stamped(**{"description": None, "target_url": None, **self.body})
        self.repository.statuses[commit][self.body["context"]] = status
        return status

    @route("GET", r"/commits/(\w+)/status", "statuses=read")
    def get_combined_status(self, commit: str) -> Json:
        statuses = list(self.repository.statuses[commit].values())
        states = {each["state"] for each in statuses}
        state = "failure" if states & {"error", "failure"} else "success" if states == {"success"} else "pending"
        return {"state": state, "sha": commit, **self.counted("statuses", statuses)}

    @route("POST", "/check-runs", "checks=write")
    def create_check_run(self) -> Json:
        status = "completed" if "conclusion" in self.body else "queued"
        run = {"id": next(self.server.ids), "status": status, "conclusion": None}
        run |= {"html_url": f"{self.server.url}/runs/{run['id']}", "output": {"title": None, "summary": None}}
        self.repository.check_runs[self.body["head_sha"]][self.body["name"]] = run | self.body
        return run

    @route("GET", r"/commits/(\w+)/check-runs", "checks=read")
    def list_check_runs(self, commit: str) -> Json:
        jobs = [job for run in self.repository.workflow_runs if run.commit == commit for job in run.check_runs]
        return self.counted("check_runs", [*self.repository.check_runs[commit].values(), *jobs])

    @route("GET", "/actions/runs", "actions=read")
    def list_workflow_runs(self) -> Json:
        runs = [run.view for run in reversed(self.repository.workflow_runs) if run.commit == self.query["head_sha"]]
        return self.counted("workflow_runs", runs)

    @route("GET", r"/actions/runs/(\d+)/jobs", "actions=read")
    def list_jobs(self, id: str) -> Json:
        runs = [run for run in self.repository.workflow_runs if run.id == int(id)]
        return self.counted("jobs", [job.view for run in runs for job in run.jobs])

    @route("GET", r"/actions/jobs/(\d+)", "actions=read")
    def get_job(self, id: str) -> Json:
        for job in (job for run in self.repository.workflow_runs for job in run.jobs if job.id == int(id)):
            return job.view
        raise not_found()

    @route("GET", r"/actions/jobs/(\d+)/logs", "actions=read")
    def download_log(self, id: str) -> None:
        raise Refusal(302, "Found", {"Location": self.server.storage.url(f"/logs/{self.get_job(id)['id']}")})


class Handler(git_server.Handler):
    server: "GitHub"

    def date_time_string(self, timestamp: float | None = None) -> str:
        return super().date_time_string(self.server.now())

    def serve(self) -> None:
        scheme, _, credential = self.headers.get("Authorization", "").partition(" ")
        if not self.path.startswith(f"{API}/"):
            return self.serve_git(base64.b64decode(credential).decode().partition(":")[2] if scheme == "Basic" else "")
        body, headers = self.read_body(), {"Content-Type": "application/json; charset=utf-8"}
        with self.server.lock:
            token = self.server.tokens.get(credential) if scheme.lower() in ("bearer", "token") else None
            try:
                if not token:
                    raise Refusal(401, "Bad credentials")
                status, content = self.answer(token, body, headers)
            except Refusal as refusal:
                status, content, headers = refusal.status, json.dumps(refusal.body).encode(), headers | refusal.headers
            if token:
                headers = self.server.charge(token, status) | headers
        self.send_head(status, headers, len(content))
        self.wfile.write(content)

    do_GET = do_POST = do_PATCH = do_DELETE = serve

    def serve_git(self, password: str) -> None:
        token = self.server.tokens.get(password)
        repository = self.server.repositories.get(self.path[1:].partition(".git/")[0])
        is_known = token and repository and token.login in repository.writers
        if not token or not repository or not is_known or (repository.private and not token.reaches(repository)):
            return self.refuse_git(404 if token else 401)
        if "git-receive-pack" in self.path and not (token.reaches(repository) and token.may_write("contents")):
            return self.refuse_git(403)
        if self.path.endswith("/info/lfs/objects/batch"):
            return self.serve_batch(json.loads(self.read_body()))
        self.may_change_workflows = "workflow" in token.scopes if token.scopes else token.may_write("workflows")
        super().serve()

    def refuse_git(self, status: int) -> None:
        self.read_body()
        self.send_head(status, {"WWW-Authenticate": 'Basic realm="GitHub"'}, 0)

    def variables(self, request: git_server.GitRequest) -> dict[str, str]:
        hooks = {} if self.may_change_workflows else {"GIT_CONFIG_GLOBAL": str(self.server.folder / "workflows.ini")}
        return super().variables(request) | hooks

    def serve_batch(self, batch: Json) -> None:
        for each in batch["objects"]:
            action = {"href": self.server.storage.url(f"/lfs/{each['oid']}")}
            each["actions"] = {batch["operation"]: action | self.server.lfs_actions.get(each["oid"], {})}
        content = json.dumps({"objects": batch["objects"]}).encode()
        self.send_head(200, {"Content-Type": "application/vnd.git-lfs+json"}, len(content))
        self.wfile.write(content)

    def answer(self, token: Token, body: bytes, headers: dict[str, str]) -> tuple[int, bytes]:
        if not self.headers["User-Agent"]:
            raise Refusal(403, "Please make sure your request has a User-Agent header")
        if self.headers.get("X-GitHub-Api-Version", "2022-11-28") != "2022-11-28":
            raise Refusal(400, "The version is not supported")
        self.server.check_limits(token.login)
        address = urlsplit(self.path)
        place = re.fullmatch(f"{API}/repos/([^/]+/[^/]+)(.*)", address.path)
        if not place or not (repository := self.server.repositories.get(place[1].lower())):
            raise not_found()
        for method, pattern, permission, function in ROUTES:
            if method == self.command and (match := pattern.fullmatch(place[2])):
                self.check_access(token, repository, permission)
                query, fields = dict(parse_qsl(address.query)), json.loads(body or "{}")
                call = Call(
                    self.server, repository, token.login, self.server.url + address.path, query, fields, headers
                )
                return self.encode(function(call, *match.groups()), headers)
        raise not_found()

    def check_access(self, token: Token, repository: Repository, permission: str) -> None:
        if repository.private and not (token.login in repository.writers and token.reaches(repository)):
            raise not_found()
        name, level = permission.split("=")
        if token.permissions is None:
            if level == "write" and not token.reaches(repository):
                raise not_found()
            return
        is_granted = token.reaches(repository) and token.permissions.get(name) in (level, "write")
        if not is_granted and name != "metadata" and (repository.private or level == "write"):
            accepted = {"X-Accepted-GitHub-Permissions": permission}
            raise Refusal(403, "Resource not accessible by personal access token", accepted)

    def encode(self, result: object, headers: dict[str, str]) -> tuple[int, bytes]:
        if result is None:
            return 204, b""
        content = json.dumps(result).encode()
        if self.command != "GET":
            return 201 if self.command == "POST" else 200, content
        # The tag depends only on the body, so a page keeps it when a further page appears.
        headers["ETag"] = f'W/"{hashlib.sha256(content).hexdigest()}"'
        if self.headers["If-None-Match"] != headers["ETag"]:
            return 200, content
        headers.pop("Link", None)
        return 304, b""


class GitHub(git_server.GitServer):
    """Keeps its repositories below `folder`."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder)
        self.RequestHandlerClass = Handler
        self.lock, self.ids = threading.Lock(), itertools.count(5_000_000_000)
        self.storage = Storage()
        # For some objects of Git LFS, the fields that a server with other settings would offer.
        self.lfs_actions: dict[str, Json] = {}
        (folder / "update").write_text(WORKFLOW_HOOK)
        (folder / "update").chmod(0o755)
        (folder / "workflows.ini").write_text(f"[core]\nhooksPath = {folder}\n")
        self.tokens: dict[str, Token] = {}
        self.repositories: dict[str, Repository] = {}
        # The seconds by which its clock is ahead.
        self.ahead = 0.0
        # Timelines lack the entries from this id on, as those of a replica that lags.
        self.timelines_end = float("inf")
        # For each login: the requests that have counted against its quota, and those that a limit has refused.
        self.used: Counter[str] = Counter()
        self.refused: Counter[str] = Counter()
        # When a login's primary limit, and its secondary limit, end.
        self.exhausted: dict[str, int] = {}
        self.throttled: dict[str, int] = {}

    def __exit__(self, *_: object) -> None:
        self.storage.close()
        super().__exit__()

    def now(self) -> float:
        return time.time() + self.ahead

    def stamp(self) -> str:
        return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(self.now()))

    def token(self, login: str, scopes: tuple[str, ...] = ("repo",), permissions: dict[str, str] | None = None) -> str:
        value = secrets.token_hex(20)
        self.tokens[value] = Token(login, list(scopes) if permissions is None else None, permissions)
        return value

    def repository(self, name: str, writers: list[str], labels: list[str], private: bool = True) -> Repository:
        self.create(f"{name}.git", {"README.md": "hello\n"})
        self.repositories[name] = Repository(name, self.folder / f"{name}.git", private, set(writers), labels)
        return self.repositories[name]

    def commit(self, name: str, branch: str, path: str, text: str) -> str:
        """Adds a file on the branch, which begins at main if it is new. Returns the commit."""
        repository = self.repositories[name]
        stream = f"commit refs/heads/{branch}\ncommitter Test <test@example.com> 1700000000 +0000\ndata 3\nAdd\n"
        stream += f"from {repository.head(branch) or repository.head('main')}\n"
        stream += f"M 644 inline {path}\ndata {len(text.encode())}\n{text}\n"
        git(repository.directory, "fast-import", "--quiet", stdin=stream.encode())
        return str(repository.head(branch))

    def run_workflow(self, name: str, commit: str, jobs: dict[str, str | None], output: str = "") -> WorkflowRun:
        """`jobs` has the conclusion of each job, or None while it runs."""
        with self.lock:
            run = WorkflowRun(next(self.ids), "CI", commit)
            run.jobs = [Job(next(self.ids), job, end, self.stamp(), output) for job, end in jobs.items()]
            self.storage.blobs |= {f"/logs/{job.id}": job.log for job in run.jobs}
            self.repositories[name].workflow_runs.append(run)
            return run

    def check_limits(self, login: str) -> None:
        now = self.now()
        if max(self.exhausted.get(login, 0), self.throttled.get(login, 0)) <= now:
            return
        self.refused[login] += 1
        if (reset := self.exhausted.get(login, 0)) > now:
            headers = {"X-RateLimit-Remaining": "0", "X-RateLimit-Reset": str(reset)}
            raise Refusal(403, "API rate limit exceeded for user ID 1.", headers)
        wait = {"Retry-After": str(int(self.throttled[login] - now) + 1)}
        raise Refusal(403, "You have exceeded a secondary rate limit.", wait)

    def charge(self, token: Token, status: int) -> dict[str, str]:
        """Returns the headers that every answer to this token has."""
        self.used[token.login] += status != 304
        left = {"Limit": QUOTA, "Remaining": max(1, QUOTA - self.used[token.login]), "Reset": int(self.now()) + 3_600}
        headers = {f"X-RateLimit-{name}": str(value) for name, value in left.items()}
        return headers | ({} if token.scopes is None else {"X-OAuth-Scopes": ", ".join(token.scopes)})
