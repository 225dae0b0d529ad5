"""A node and a forge that the tests of a class share. Each test has its own agent, label, secret and proxy."""

import re
import threading
from typing import Any

from access_support import AccessCase
from agent_support import NUMBERS
from forge_proxy import ForgeProxy
from forges import LOGINS, Forge, GiteaForge, GitHubForge, Person
from gitea_server import Gitea
from github_stand_in import GitHub
from scripted import Request, ScriptedServer
from support import wait_until

PUBLIC_URL = "https://mesh.example.com"


def last_message(request: Request) -> str:
    return str(request.contents("user")[-1])


def run_of(comment: str) -> str:
    found = re.search(r"· run \[?`([^`]+)`", comment)
    assert found, comment
    return found[1]


def code_of(comment: str) -> str:
    found = re.search(r"`/(?:approve|answer) (\w+)", comment)
    assert found, comment
    return found[1]


def branch_of(ticket: int) -> str:
    return f"agent/issue-{ticket}"


class TicketCase(AccessCase):
    forge: Forge
    repository: str
    poll = "200ms"

    @classmethod
    def flags(cls) -> list[str]:
        return ["--public-url", PUBLIC_URL]

    def setUp(self) -> None:
        self.name = f"coder{next(NUMBERS)}"
        self.proxy = self.enterContext(ForgeProxy(self.forge.url))
        self.addCleanup(self.node.command, "delete", f"agent/{self.name}")
        self.store(self.forge.users["bot"].token)
        self.work_on(self.repository)

    def work_on(self, repository: str) -> None:
        """From now on, the people act on this repository, and a new channel names it."""
        self.repository = repository
        self.ann, self.bob, self.eve, self.bot = (Person(self.forge, each, repository, self.name) for each in LOGINS)
        self.ann.create_label()

    def store(self, token: str, key: str | None = None) -> None:
        path, body = f"/v1/secrets/{self.name}", {"value": token, "hosts": [self.proxy.url.removeprefix("http://")]}
        if key:
            self.fetch(key, "PUT", path, body)
        else:
            self.request("PUT", path, body)

    def channel(self, **config: object) -> dict[str, Any]:
        own = {"url": self.proxy.url, "token": f"${{secret:{self.name}}}", "repositories": [self.repository]}
        own |= {"users": ["ann", "Bob"], "label": self.name, "poll": self.poll}
        return {"type": self.forge.kind, "config": own | config}

    def coder(self, *replies: object, config: dict[str, object] | None = None, **spec: object) -> ScriptedServer:
        """Applies the agent, and returns its model."""
        model: ScriptedServer = self.model(*(replies or [["Done."]]))
        self.agent(model, self.name, **{"channels": [self.channel(**config or {})], **spec})
        return model

    def held(self, *parts: object) -> tuple[threading.Event, list[object]]:
        """A gate, and a reply that waits for it."""
        return (gate := self.gate()), [gate, *(parts or ["Done."])]

    def settle(self) -> None:
        """Waits for a whole poll that begins after this call."""
        count = self.proxy.polls(self.repository) + 2
        self.node.wait_until("the channel polls", lambda: self.proxy.polls(self.repository) >= count)

    def texts(self, number: int) -> list[str]:
        """The agent's comments on an issue or a pull request."""
        return [each["body"] for each in self.ann.agent_comments(number)]

    def shown(self, number: int, part: str = "Done.", index: int = 0) -> str:
        """Waits until one of the agent's comments has this part, and returns its text."""

        def found() -> str | None:
            return next((text for text in self.texts(number)[index : index + 1] if part in text), None)

        try:
            return str(self.node.wait_until(f"comment {index} of #{number} has {part!r}", found, poll=0.1))
        except Exception as error:
            error.add_note(f"comments: {self.texts(number)}\nstatus: {self.troubles()}")
            raise

    def assert_quiet(self, number: int, count: int) -> None:
        """A run gets its comment in the poll that starts it."""
        self.settle()
        self.assertEqual(len(self.texts(number)), count, self.texts(number))

    def session(self, number: int) -> str:
        return f"{self.forge.kind}_{self.repository.replace('/', '~')}_{number}"

    def troubles(self) -> str:
        return "\n".join(each for each in self.node.status()["node"]["warnings"] if f" {self.name}" in each)

    def wait_trouble(self, pattern: str) -> None:
        try:
            wait_until(f"status has {pattern}", lambda: re.search(pattern, self.troubles()), poll=0.1)
        except Exception as error:
            error.add_note(f"status: {self.troubles()}")
            raise

    def wait_healthy(self) -> None:
        self.wait_trouble(r"\A\Z")

    def proposed(self, *replies: object, **spec: Any) -> tuple[ScriptedServer, int, int, str]:
        """The model, the ticket, its pull request and its commit, after a first run that has pushed."""
        gate, reply = self.held()
        model = self.coder(reply, *(replies or [["Done."]]), **spec)
        number = self.ann.assign()
        model.wait_requests(1)
        commit = self.forge.commit(self.repository, branch_of(number), "cart.py")
        gate.set()
        self.shown(number, "The pull request is #")
        (pull,) = self.ann.pulls(number)
        return model, number, pull["number"], commit


class GiteaCase(TicketCase):
    forge: GiteaForge
    # Its answers cost much more CPU time than the stand-in's.
    poll = "500ms"

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.forge = GiteaForge(cls.enterClassContext(Gitea()))
        cls.repository = cls.forge.repository("team/shop")


class GitHubCase(TicketCase):
    """A repository costs nothing here, so each test has its own."""

    forge: GitHubForge

    def setUp(self) -> None:
        self.github = self.enterContext(GitHub(self.mesh.folder / f"github{next(NUMBERS)}"))
        self.forge = GitHubForge(self.github)
        self.repository = self.forge.repository("team/shop")
        super().setUp()
