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


def kind_of(comment: str) -> str:
    """Whether a run's comment shows its `progress`, a `question` or its `end`."""
    text = comment.partition("\n")[2]
    if re.match(r"\*\*Waiting\*\* for an (approval|answer)|This question is no longer open", text):
        return "question"
    return "progress" if re.match(r"\*\*W|The run has ended, and|The run `\w+` has taken", text) else "end"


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

    def comments(self, number: int) -> list[str]:
        """The agent's comments on an issue or a pull request."""
        return [each["body"] for each in self.ann.agent_comments(number)]

    def threads(self, number: int) -> list[list[str]]:
        """The comments of each run, and each notice alone."""
        threads: dict[str, list[str]] = {}
        for text in self.comments(number):
            threads.setdefault(run_of(text) if " · run " in text else text, []).append(text)
        return list(threads.values())

    def texts(self, number: int) -> list[str]:
        """The latest comment of each run, and the notices."""
        return [thread[-1] for thread in self.threads(number)]

    def shown(self, number: int, part: str = "Done.", index: int | None = 0) -> str:
        """Waits until a comment of the run or notice at `index`, or of any, has this part. Returns its text."""

        def found() -> str | None:
            threads = self.threads(number)[slice(None) if index is None else slice(index, index + 1)]
            return next((text for thread in threads for text in reversed(thread) if part in text), None)

        try:
            return str(self.node.wait_until(f"a comment of run {index} of #{number} has {part!r}", found, poll=0.1))
        except Exception as error:
            error.add_note(f"comments: {self.comments(number)}\nstatus: {self.troubles()}")
            raise

    def assert_quiet(self, number: int, count: int) -> None:
        """So many runs and notices have comments, and none is doubled. A run gets one in the poll that starts it."""
        self.node.wait_until(f"#{number} shows {count} runs", lambda: len(self.threads(number)) >= count, poll=0.1)
        self.settle()
        threads = self.threads(number)
        self.assertEqual(len(threads), count, threads)
        for thread in threads:
            for kind in "progress", "end":
                self.assertLessEqual([kind_of(text) for text in thread].count(kind), 1, thread)

    def records(self) -> set[str]:
        """The paths of what the mesh keeps about the tickets of all channels."""
        lists = [self.get(f"/v1/actors?limit=1000&prefix=/meshnode/tool/{kind}/") for kind in ("ticket", "binding")]
        return {actor["path"] for each in lists for actor in each["actors"]}

    def expired(self) -> set[int]:
        """The tickets whose records the channel has removed."""
        lines = [line + " " for line in self.node.log.read_text().splitlines() if "records have expired" in line]
        return {int(line.partition("#")[2].split()[0]) for line in lines if f"agent={self.name} " in line}

    def pass_a_minute(self) -> None:
        """Only the stand-in's clock can be set. On Gitea, the next wait takes that long."""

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

    def pass_a_minute(self) -> None:
        self.github.ahead += 70
