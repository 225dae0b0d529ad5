"""What people do on a forge, in the same words for the real Gitea and for the stand-in for GitHub."""

import base64
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from gitea_server import Gitea, Refused, User
from github_stand_in import API, GitHub, Json

MARK = "<!-- meshnode "
# The channel's `users` are ann and bob. Eve may write too, so that she can add labels.
LOGINS = "ann", "bob", "eve", "bot"


class GiteaForge:
    kind = "gitea"

    def __init__(self, server: Gitea) -> None:
        self.server, self.url = server, server.url
        self.users = {login: server.user(login) for login in LOGINS}

    def repository(self, name: str, source: Path | None = None) -> str:
        self.server.repository(name, self.users.values(), source, labels=())
        self.drop_guards(name)
        return name

    def drop_guards(self, repository: str) -> None:
        """Each hook of a push starts the program, which is slow. These two only guard protected branches."""
        for hook in "pre-receive", "update":
            (self.server.home / f"data/gitea-repositories/{repository}.git/hooks/{hook}").unlink()

    def commit(self, repository: str, branch: str, path: str, text: str = "one\n", login: str = "bot") -> str:
        """Adds a file on the branch, which begins at main if it is new. Returns the commit."""
        api, content = self.users[login].api, base64.b64encode(text.encode()).decode()
        try:
            place = {"branch": api("GET", f"/repos/{repository}/branches/{branch}")["name"]}
        except Refused:
            place = {"branch": "main", "new_branch": branch}
        return str(api("POST", f"/repos/{repository}/contents/{path}", {"content": content, **place})["commit"]["sha"])

    def fork(self, repository: str, login: str) -> str:
        self.drop_guards(name := self.users[login].api("POST", f"/repos/{repository}/forks", {})["full_name"])
        return str(name)


class GitHubForge:
    kind = "github"

    def __init__(self, server: GitHub) -> None:
        self.server, self.url = server, server.url
        self.users = {login: User(server.url, login, "", server.token(login), API) for login in LOGINS}

    def repository(self, name: str, private: bool = True) -> str:
        return self.server.repository(name, list(LOGINS), [], private).name

    def commit(self, repository: str, branch: str, path: str, text: str = "one\n", login: str = "bot") -> str:
        return self.server.commit(repository, branch, path, text)

    def fork(self, repository: str, login: str) -> str:
        return self.repository(f"{login}/{repository.partition('/')[2]}")


Forge = GiteaForge | GitHubForge


@dataclass
class Person:
    """Acts on one repository, whose label for the agent is `label_name`."""

    forge: Forge
    login: str
    repository: str
    label_name: str = "agent"

    def api(self, method: str, path: str, body: object = None) -> Any:
        return self.forge.users[self.login].api(method, f"/repos/{self.repository}{path}", body)

    def create_label(self) -> None:
        self.api("POST", "/labels", {"name": self.label_name, "color": "336699"})

    def open(self, title: str = "Fix the cart", body: str = "It ignores quantities.") -> int:
        return int(self.api("POST", "/issues", {"title": title, "body": body})["number"])

    def assign(self, title: str = "Fix the cart", body: str = "It ignores quantities.") -> int:
        """Opens an issue, and gives it to the agent."""
        self.label(number := self.open(title, body))
        return number

    def label(self, number: int) -> None:
        self.api("POST", f"/issues/{number}/labels", {"labels": [self.label_name]})

    def unlabel(self, number: int) -> None:
        (label,) = self.api("GET", f"/issues/{number}")["labels"]
        self.api("DELETE", f"/issues/{number}/labels/{label['id' if self.forge.kind == 'gitea' else 'name']}")

    def edit(self, number: int, **fields: str) -> None:
        self.api("PATCH", f"/issues/{number}", fields)

    def comment(self, number: int, text: str) -> int:
        return int(self.api("POST", f"/issues/{number}/comments", {"body": text})["id"])

    def review(self, number: int, verdict: str, text: str = "", remarks: dict[str, str] | None = None) -> None:
        """The verdict is APPROVE, REQUEST_CHANGES, COMMENT or PENDING. A remark is on the first line of its file."""
        line = "new_position" if self.forge.kind == "gitea" else "line"
        comments = [{"path": path, line: 1, "body": remark} for path, remark in (remarks or {}).items()]
        event = "APPROVED" if (self.forge.kind, verdict) == ("gitea", "APPROVE") else verdict
        self.api("POST", f"/pulls/{number}/reviews", {"event": event, "body": text, "comments": comments})

    def report(self, commit: str, state: str, name: str = "tests", description: str = "") -> None:
        self.api("POST", f"/statuses/{commit}", {"state": state, "context": name, "description": description})

    def pulls(self, ticket: int, state: str = "open") -> list[Json]:
        """Those from the ticket's branch of this repository."""
        pulls = self.api("GET", f"/pulls?state={state}&limit=50&per_page=100")
        branch = f"agent/issue-{ticket}"
        own = [each for each in pulls if each["head"]["repo"]["full_name"] == self.repository]
        return [each for each in own if branch in (each["head"]["ref"], each["head"]["label"])]

    def agent_comments(self, number: int) -> list[Json]:
        """Gitea has no pages for comments."""
        pages = range(1, 3) if self.forge.kind == "github" else [1]
        lists = [self.api("GET", f"/issues/{number}/comments?per_page=100&page={page}") for page in pages]
        return [comment for each in lists for comment in each if comment["body"].startswith(MARK)]

    def reactions(self, comment: int) -> list[str]:
        return [each["content"] for each in self.api("GET", f"/issues/comments/{comment}/reactions") or []]
