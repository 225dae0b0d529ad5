"""People work on two repositories of a real Gitea, while nodes die and the forge fails, in a seeded order.

Each message of a member must reach the model once, each run must have one comment, and each ticket at most one open
pull request.
"""

import contextlib
import itertools
import os
import random
import re
import threading
import time
import zlib
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path

from agent_support import NUMBERS, AgentCase, webhook_tool
from forge_proxy import ForgeProxy
from forges import GiteaForge, Person
from gitea_server import Gitea
from scripted import Call
from support import Mesh, wait_until
from ticket_support import branch_of, run_of

NODES = int(os.environ.get("TICKET_NODES", 1))
# The channel watches a branch's checks also while it has nothing else to do.
IDLE = re.compile(r"/issues\?state=all|/branches/|/status\?")


@dataclass
class Ticket:
    repository: str
    number: int
    # The unique words of the members' messages.
    words: list[str] = field(default_factory=list)
    pushes: int = 0


class SearchCase(AgentCase):
    @classmethod
    def setUpClass(cls):
        cls.forge = GiteaForge(cls.enterClassContext(Gitea()))
        cls.repositories = [cls.forge.repository(name) for name in ("team/shop", "ops/shop")]

    def begin(self, seed, stack, bug):
        self.chance, self.name, self.words = random.Random(seed), f"coder{next(NUMBERS)}", itertools.count()
        self.tickets, self.pushed, self.lock, self.dead = [], set(), threading.Lock(), None
        self.mesh = stack.enter_context(Mesh())
        if bug and b"MESHLOCAL_PLANTED" not in Path(self.mesh.binary).read_bytes():
            self.skipTest("only a debug build has planted bugs")
        environment = {"MESHLOCAL_PLANTED": bug, "MESHLOCAL_PARTITIONS": "8", "TOKEN": self.forge.users["bot"].token}
        self.node = self.mesh.create("n0", environment=environment)
        self.nodes = [self.node, *(self.mesh.join(f"n{index}", environment=environment) for index in range(1, NODES))]
        self.mesh.wait_replicas()
        self.proxy, self.scripted = stack.enter_context(ForgeProxy(self.forge.url)), self.model(self.reply)
        for repository in self.repositories:
            self.person("ann", repository).create_label()
        config = {"url": self.proxy.url, "token": "${TOKEN}", "repositories": self.repositories, "label": self.name}
        channel = {"type": "gitea", "config": {**config, "users": ["ann", "bob"], "poll": "500ms"}}
        prompts = {"system": "{{ channel.repository }} {{ channel.number }}"}
        tools = [webhook_tool(self.webhook(["found"]))]
        self.agent(self.scripted, self.name, channels=[channel], prompts=prompts, tools=tools)
        wait_until("the channel polls", lambda: all(map(self.proxy.polls, self.repositories)))

    def reply(self, request):
        """Takes its time, so that later messages steer. It pushes once for each message that asks for that."""
        repository, number = request.contents("system")[0].split()[:2]
        told = "\n".join(request.contents("user"))
        with self.lock:
            ticket = next(each for each in self.tickets if (each.repository, each.number) == (repository, int(number)))
            if new := set(re.findall(r"push-\d+", told)) - self.pushed:
                self.pushed |= new
                ticket.pushes += 1
                self.forge.commit(repository, branch_of(ticket.number), f"file{ticket.pushes}")
        if request.body["messages"][-1]["role"] == "tool" or zlib.crc32(told.encode()) % 2:
            return ["Done."]
        time.sleep(0.7)
        return [Call("lookup", {"order": 1})]

    def person(self, login, repository):
        return Person(self.forge, login, repository, self.name)

    def member(self, ticket):
        return self.person(self.chance.choice(("ann", "bob")), ticket.repository)

    def word(self, ticket, kind="say"):
        ticket.words.append(f"{kind}-{next(self.words)}.")
        return ticket.words[-1]

    # What people do

    def assign(self, _=None):
        ticket = Ticket(self.repositories[len(self.tickets) % 2], 0)
        member = self.member(ticket)
        ticket.number = member.open(body=self.word(ticket, "push"))
        self.tickets.append(ticket)
        member.label(ticket.number)

    def comment(self, ticket):
        self.member(ticket).comment(ticket.number, self.word(ticket, self.chance.choice(["say"] * 5 + ["push"])))

    def review(self, ticket):
        member, verdict = self.member(ticket), self.chance.choice(("COMMENT", "REQUEST_CHANGES", "APPROVE"))
        if pulls := member.pulls(ticket.number):
            member.review(pulls[0]["number"], verdict, self.word(ticket), {"file1": self.word(ticket)})
        else:
            member.comment(ticket.number, self.word(ticket))

    def intrude(self, ticket):
        eve = self.person("eve", ticket.repository)
        eve.assign(body="outsider")
        eve.comment(ticket.number, "outsider")
        for pull in eve.pulls(ticket.number):
            eve.review(pull["number"], "COMMENT", "outsider", {"file1": "outsider"})

    def relabel(self, ticket):
        """Cancels the open runs."""
        (member := self.member(ticket)).unlabel(ticket.number)
        member.label(ticket.number)

    # What goes wrong

    def kill(self, _=None):
        """The node stays dead until the next kill, unless it is the only one."""
        self.revive()
        node = self.chance.choice(self.nodes)
        self.dead = node, node.address
        node.kill()

    def revive(self):
        if self.dead:
            self.dead[0].start("--bind", self.dead[1])
        self.dead = None

    def break_forge(self, _=None):
        """It fails all requests, or all but the list of changes."""
        is_whole, end = self.chance.random() < 0.5, time.monotonic() + self.chance.uniform(1, 4)
        self.proxy.refuses = lambda request: time.monotonic() < end and (is_whole or not request.is_poll)

    def lose_answer(self, _=None):
        self.proxy.lose_next(lambda request: request.method != "GET")

    def kill_during_post(self, ticket):
        """The forge has taken a comment, and a node dies before the answer arrives."""
        self.revive()
        self.proxy.refuses, reached, killed = lambda _: False, threading.Event(), self.gate()
        self.proxy.lose_next(lambda request: request.is_comment, lambda: (reached.set(), killed.wait()))
        self.comment(ticket)
        self.node.wait_until("the channel posts a comment", reached.is_set)
        self.kill()
        killed.set()

    def hide_ticket(self, ticket):
        """The channel learns that the ticket has changed, and cannot read it until the change is old."""
        self.proxy.refuses, count = lambda request: not request.is_poll, self.proxy.polls(ticket.repository)
        self.comment(ticket)
        self.node.wait_until("the channel polls", lambda: self.proxy.polls(ticket.repository) > count + 8)
        self.proxy.refuses = lambda _: False

    # The search

    def search(self, seed, steps, bug=""):
        """Returns what is wrong in the end."""
        with contextlib.ExitStack() as stack:
            self.begin(seed, stack, bug)
            deck = (
                [self.comment] * 6 + [self.review] * 5 + [self.intrude, self.relabel, self.kill, self.break_forge] * 2
            )
            deck += [self.assign, self.lose_answer]
            for _ in range(2 if steps else 1):
                self.assign()
            for step in range(steps):
                if step % len(deck) == 0:
                    self.chance.shuffle(deck)
                deck[step % len(deck)](self.chance.choice(self.tickets))
                time.sleep(self.chance.choice((0, 0, 0.3, 1.5)))
                if NODES == 1:
                    self.revive()
            self.kill_during_post(self.chance.choice(self.tickets))
            self.revive()
            self.wait_idle()
            self.hide_ticket(self.chance.choice(self.tickets))
            self.wait_idle()
            return list(self.problems())

    def all_runs(self):
        return self.get(f"/v1/runs?agent={self.name}&limit=500")["runs"]

    def wait_idle(self):
        def is_idle():
            start, counts = len(self.proxy.requests), {each: self.proxy.polls(each) + 4 for each in self.repositories}
            wait_until("the channel polls", lambda: all(self.proxy.polls(each) >= counts[each] for each in counts))
            return all(IDLE.search(each.path) for each in self.proxy.requests[start:]) and all(
                run["ended"] for run in self.all_runs()
            )

        self.node.wait_until("the channel has nothing left to do", is_idle, seconds=300)

    def problems(self):
        requests, comments = ["\n".join(each.contents("user")) for each in self.scripted.requests], []
        if any("outsider" in each for each in requests):
            yield "an outsider's text has reached the model"
        for ticket in self.tickets:
            ann, session = self.person("ann", ticket.repository), f"gitea_{ticket.repository}_{ticket.number}"
            messages = self.conversation(self.name, session.replace("/", "~"))
            kept = "\n".join(text for role, text in messages if role == "user")
            for word in ticket.words:
                counts = kept.count(word), max(each.count(word) for each in requests)
                if 0 in counts:
                    yield f"{word} of {session} has never reached the model, or its session"
                elif counts != (1, 1):
                    yield f"{word} of {session} has reached the model {max(counts)} times"
            pulls = [pull["number"] for pull in ann.pulls(ticket.number)]
            if len(pulls) != 1:
                yield f"{session} has {len(pulls)} open pull requests"
            comments += [each["body"] for number in [ticket.number, *pulls] for each in ann.agent_comments(number)]
        yield from (f"a comment is stale: {text}" for text in comments if re.search("Working|Waiting|failed", text))
        counts, runs = Counter(map(run_of, comments)), {run["id"] for run in self.all_runs()}
        yield from (f"run {run} has {counts[run]} comments" for run in runs if counts[run] != 1)
        yield from (f"a comment names the unknown run {run}" for run in counts.keys() - runs)
        print(
            f"{len(self.tickets)} tickets, {sum(len(each.words) for each in self.tickets)} messages, {len(runs)} runs"
        )
