"""People work on two repositories of a real Gitea, while nodes die and the forge fails, in a seeded order.

Each message of a member must reach the model once, each question and each run's end must have one comment of its own,
and each ticket one open pull request.
"""

import contextlib
import itertools
import json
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
from ticket_support import branch_of, code_of, kind_of, run_of

NODES = int(os.environ.get("TICKET_NODES", 1))
# While it has nothing else to do, the channel watches a branch's checks, and whether an open question is public.
IDLE = re.compile(r"/issues\?state=all|/branches/|/status\?|/shop$")


def questions_of(run):
    """How many comments its questions may have. Only a canceled run may have ended before it could show one."""
    answered = sum(bool(step.get("answer")) for step in run["steps"])
    asked = sum(step["kind"] == "question" for step in run["steps"])
    return range(answered, asked + 1)


def is_announcement(request):
    return request.is_comment and kind_of(json.loads(request.body)["body"]) != "progress"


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
        self.asked, self.answered = set(), set()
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
        shop = self.webhook(["found"])
        tools = [webhook_tool(shop), webhook_tool(shop, "ship", approvers=["gitea:*"])]
        self.agent(self.scripted, self.name, channels=[channel], prompts=prompts, tools=tools)
        wait_until("the channel polls", lambda: all(map(self.proxy.polls, self.repositories)))

    def reply(self, request):
        """Takes its time, so that later messages steer. It pushes or asks once for each message that says so."""
        repository, number = request.contents("system")[0].split()[:2]
        told = "\n".join(request.contents("user"))
        with self.lock:
            ticket = next(each for each in self.tickets if (each.repository, each.number) == (repository, int(number)))
            if new := set(re.findall(r"push-\d+", told)) - self.pushed:
                self.pushed |= new
                ticket.pushes += 1
                self.forge.commit(repository, branch_of(ticket.number), f"file{ticket.pushes}")
            if new := set(re.findall(r"ask-(\d+)", told)) - self.asked:
                self.asked |= new
                return [Call("ship", {"order": int(order)}) for order in sorted(new)]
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

    def request_approval(self, ticket):
        self.member(ticket).comment(ticket.number, self.word(ticket, "ask"))

    def answer(self, _=None):
        """Answers the questions that the tickets show. Returns whether there was one."""
        count = len(self.answered)
        for ticket in self.tickets:
            for number, text in self.comments(ticket):
                if "`/approve " in text and (code := code_of(text)) not in self.answered:
                    self.answered.add(code)
                    self.person("ann", ticket.repository).comment(number, f"/approve {code}")
        return len(self.answered) > count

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
        self.node = next((each for each in self.nodes if each is not node), node)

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

    def drop_post(self, _=None):
        """The next question or end does not reach the forge, and the channel cannot know that."""
        posts = itertools.count()
        self.proxy.refuses = lambda request: is_announcement(request) and next(posts) == 0

    def kill_during_post(self, ticket):
        """The forge has taken a question or an end, and a node dies before the answer arrives."""
        self.revive()
        self.proxy.refuses, reached, killed = lambda _: False, threading.Event(), self.gate()
        self.proxy.lose_next(is_announcement, lambda: (reached.set(), killed.wait()))
        self.chance.choice((self.comment, self.request_approval))(ticket)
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
            deck += [self.assign, self.lose_answer] + [self.request_approval, self.answer] * 2
            # The channel repeats such a post only after 30 seconds, which is too slow for the short search.
            deck += [self.drop_post] if steps > len(deck) else []
            for _ in range(2 if steps else 1):
                self.assign()
            for step in range(steps):
                if step % len(deck) == 0:
                    self.chance.shuffle(deck)
                deck[step % len(deck)](self.chance.choice(self.tickets))
                time.sleep(self.chance.choice((0, 0, 0.3, 1.5)))
                if NODES == 1:
                    self.revive()
            self.wait_idle()
            # That bug leaves no post to wait for.
            if bug != "edited_end":
                self.kill_during_post(self.chance.choice(self.tickets))
            self.revive()
            self.wait_idle()
            self.hide_ticket(self.chance.choice(self.tickets))
            if bug == "assumed_post":
                self.drop_post()
            self.wait_idle()
            return list(self.problems())

    def comments(self, ticket):
        """The agent's comments on the issue and its open pull requests, each with the number of that."""
        ann = self.person("ann", ticket.repository)
        numbers = [ticket.number, *(pull["number"] for pull in ann.pulls(ticket.number))]
        return [(number, each["body"]) for number in numbers for each in ann.agent_comments(number)]

    def all_runs(self):
        return self.get(f"/v1/runs?agent={self.name}&limit=500")["runs"]

    def wait_idle(self):
        waits = Counter()

        def is_idle():
            start, counts = len(self.proxy.requests), {each: self.proxy.polls(each) + 4 for each in self.repositories}
            wait_until("the channel polls", lambda: all(self.proxy.polls(each) >= counts[each] for each in counts))
            if not all(IDLE.search(each.path) for each in self.proxy.requests[start:]) or self.answer():
                return False
            runs = [self.get(f"/v1/runs/{run['id']}") for run in self.all_runs() if not run["ended"]]
            # A question without a comment would wait for ever. Once it is answered here, `problems` names it.
            for run, question in [(view["id"], each["id"]) for view in runs for each in view["questions"]]:
                waits[run, question] += 1
                if waits[run, question] == 5:
                    self.request("POST", f"/v1/runs/{run}/resume", {"question": question, "input": True})
            return not runs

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
                    yield f"{word} of {session} has reached the model {max(counts)} times: {messages}"
            pulls = [pull["number"] for pull in ann.pulls(ticket.number)]
            if len(pulls) != 1:
                yield f"{session} has {len(pulls)} open pull requests"
            comments += [text for _, text in self.comments(ticket)]
        stale = "Working|Waiting|failed"
        yield from (f"a comment is stale: {text}" for text in comments if re.search(stale, text))
        counts = Counter((run_of(text), kind_of(text)) for text in comments)
        runs = {run["id"]: self.get(f"/v1/runs/{run['id']}") for run in self.all_runs()}
        for run, view in runs.items():
            yield from self.miscounts(view, {kind: counts[run, kind] for kind in ("progress", "question", "end")})
        yield from (f"a comment names the unknown run {run}" for run, _ in counts if run not in runs)
        # The first text of a comment is the one of which people are notified.
        posted = [json.loads(each.body)["body"] for each in self.proxy.requests if each.is_comment]
        firsts = {(text.partition("\n")[0], kind_of(text)) for text in posted}
        for text in comments:
            if (text.partition("\n")[0], kind_of(text)) not in firsts:
                yield f"an edit has brought a comment's {kind_of(text)}: {text}"
        print(
            f"{len(self.tickets)} tickets, {sum(len(each.words) for each in self.tickets)} messages, {len(runs)} runs"
        )

    def miscounts(self, run, counts):
        """A run that has ended at once shows no progress, and one that has steered another shows nothing else."""
        expected = {"progress": (0, 1), "question": questions_of(run), "end": (1,)}
        if run.get("joined"):
            expected = {"progress": (1,), "question": (0,), "end": (0,)}
        for kind, count in counts.items():
            if count not in expected[kind]:
                yield f"run {run['id']} has {count} comments of the kind {kind}"
