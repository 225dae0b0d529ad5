"""A real Gitea on loopback: offline, with SQLite, and never as root. scripts/setup installs it.

with Gitea() as forge:
    ann = forge.user("ann")
    shop = forge.repository("team/shop", writers=[ann])
    ann.api("POST", f"/repos/{shop}/issues", {"title": "Hello"})
"""

import base64
import json
import os
import pwd
import secrets
import shutil
import socket
import subprocess
import tempfile
import unittest
import urllib.error
import urllib.request
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from support import PATIENCE, wait_until

PROGRAM = shutil.which(os.environ.get("MESHNODE_TEST_GITEA", "gitea"))
# CI must run the tests.
needs_gitea = unittest.skipUnless(
    PROGRAM or os.environ.get("CI"), "NOT TESTED HERE: there is no Gitea (scripts/setup installs it with micromamba)"
)

SETTINGS = """RUN_USER = {account}
WORK_PATH = {home}
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {port}
ROOT_URL = http://127.0.0.1:{port}/
OFFLINE_MODE = true
DISABLE_SSH = true
LFS_START_SERVER = true
[database]
DB_TYPE = sqlite3
PATH = {home}/gitea.db
SQLITE_JOURNAL_MODE = WAL
SQLITE_TIMEOUT = 20000
[security]
INSTALL_LOCK = true
PASSWORD_HASH_ALGO = pbkdf2_v1
[service]
DISABLE_REGISTRATION = true
[webhook]
ALLOWED_HOST_LIST = loopback
[repository]
DISABLE_MIGRATIONS = true
[openid]
ENABLE_OPENID_SIGNIN = false
[indexer]
ISSUE_INDEXER_TYPE = db
[actions]
ENABLED = false
[cron.update_checker]
ENABLED = false
[log]
LEVEL = Warn
"""
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Refused(Exception):
    """An answer that is not 2xx. Its `args` are the status and the body."""


@dataclass
class User:
    url: str
    name: str
    password: str
    token: str = ""
    root: str = "/api/v1"

    def api(self, method: str, path: str, body: object = None) -> Any:
        """The path is below `root`."""
        basic = base64.b64encode(f"{self.name}:{self.password}".encode()).decode()
        authorization = f"token {self.token}" if self.token else f"Basic {basic}"
        headers = {"Content-Type": "application/json", "Authorization": authorization}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"{self.url}{self.root}{path}", data, headers, method=method)
        try:
            with DIRECT.open(request, timeout=PATIENCE) as answer:
                return json.loads(answer.read() or "null")
        except urllib.error.HTTPError as error:
            raise Refused(error.code, error.read().decode()) from None

    def new_token(self, scopes: Iterable[str]) -> str:
        owner = User(self.url, self.name, self.password)
        body = {"name": secrets.token_hex(4), "scopes": list(scopes)}
        return str(owner.api("POST", f"/users/{self.name}/tokens", body)["sha1"])

    def remote(self, repository: str) -> str:
        """The repository's URL for git, with this user's token."""
        return self.url.replace("://", f"://{self.name}:{self.token}@") + f"/{repository}.git"


class Gitea:
    """`url` is the address of its pages, and `admin` is its administrator."""

    def __enter__(self) -> Self:
        self.home = Path(tempfile.mkdtemp(prefix="gitea-"))
        self.process: subprocess.Popen[bytes] | None = None
        try:
            self._start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
        shutil.rmtree(self.home, ignore_errors=True)

    def _start(self) -> None:
        assert PROGRAM, "Gitea is not installed; see the output of scripts/setup"
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        self.url = f"http://127.0.0.1:{port}"
        account = pwd.getpwnam("nobody") if os.getuid() == 0 else pwd.getpwuid(os.getuid())
        program, settings, log = PROGRAM, self.home / "app.ini", self.home / "log.txt"
        settings.write_text(SETTINGS.format(account=account.pw_name, home=self.home, port=port))
        environment = {"HOME": str(self.home), "USER": account.pw_name, "PATH": "/usr/local/bin:/usr/bin:/bin"}
        options: dict[str, Any] = {"cwd": self.home, "env": environment}
        if os.getuid() == 0:
            # Gitea refuses to run as root, and no other account can enter root's home, where the program is.
            program = str(shutil.copy(PROGRAM, self.home / "gitea"))
            options |= {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": []}
            for path in self.home, settings, program:
                os.chown(path, account.pw_uid, account.pw_gid)
        command = [program, "--config", str(settings)]
        with log.open("w") as output:
            self.process = process = subprocess.Popen([*command, "web"], stdout=output, stderr=output, **options)

        def answers() -> bool:
            assert process.poll() is None, log.read_text()
            try:
                DIRECT.open(f"{self.url}/api/healthz", timeout=5).close()
            except OSError:
                return False
            return True

        wait_until("Gitea answers", answers, poll=0.1)
        self.admin = User(self.url, "owner", secrets.token_hex(12))
        flags = f"--admin --username owner --password {self.admin.password} --email owner@example.com".split()
        subprocess.run([*command, "admin", "user", "create", *flags], check=True, stdout=subprocess.DEVNULL, **options)
        self.admin.token = self.admin.new_token(["all"])

    def user(self, name: str, scopes: Iterable[str] = ("write:repository", "write:issue")) -> User:
        user = User(self.url, name, secrets.token_hex(12))
        fields = {"username": name, "password": user.password, "email": f"{name}@example.com"}
        self.admin.api("POST", "/admin/users", {**fields, "must_change_password": False})
        user.token = user.new_token(scopes)
        return user

    def repository(
        self,
        name: str,
        writers: Iterable[User] = (),
        source: Path | None = None,
        labels: Iterable[str] = ("agent", "bug"),
        private: bool = True,
    ) -> str:
        """Makes ORGANIZATION/NAME. Its `main` is the HEAD of the repository `source`, or else has only a README."""
        organization, short_name = name.split("/")
        if organization not in [each["name"] for each in self.admin.api("GET", "/orgs")]:
            self.admin.api("POST", "/orgs", {"username": organization})
        fields = {"name": short_name, "private": private, "default_branch": "main", "auto_init": not source}
        self.admin.api("POST", f"/orgs/{organization}/repos", fields)
        if source:
            push = ["push", "-q", self.admin.remote(name), "HEAD:refs/heads/main"]
            subprocess.run(["git", "-c", "http.proxy=", "-C", str(source), *push], check=True)
        for user in writers:
            self.admin.api("PUT", f"/repos/{name}/collaborators/{user.name}", {"permission": "write"})
        for label in labels:
            self.admin.api("POST", f"/repos/{name}/labels", {"name": label, "color": "#336699"})
        return name

    def webhook(
        self, repository: str, url: str, secret: str, events: Iterable[str] = ("issues", "pull_request", "push")
    ) -> None:
        """In the API, `issues` and `pull_request` include labels, comments and reviews; `issues_only` does not."""
        config = {"url": url, "content_type": "json", "secret": secret}
        hook = {"type": "gitea", "active": True, "events": list(events), "config": config}
        self.admin.api("POST", f"/repos/{repository}/hooks", hook)
