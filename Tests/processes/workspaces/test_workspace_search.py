"""Random sessions, whose workspaces must always equal a plain directory on which the same operations were applied.

WORKSPACE_SEEDS=FIRST:COUNT tries other seeds. A failure prints its seed and its operations.
"""

import itertools
import json
import os
import random
import shlex
import tempfile
import threading
import unittest
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

from agent_support import NUMBERS
from plain_directory import RESERVED, SURVEY, Listing, Operations, PlainDirectory, read_archive, read_survey
from sandbox_support import RUN_CODE, TOO_MUCH_OUTPUT, SandboxCase, processes_with, rounds, shell
from scripted import Call, Request, Status
from support import wait_until

SEEDS = (1,)
PLANTED = ("dirty_tree", "same_status", "canceled_files")
BROKEN = Status(400, {"error": {"message": "as planned"}})
EXECUTE = ["python3", "-c", "import json, os, sys; os.execvp('bash', ['bash', '-c', json.load(sys.stdin)['code']])"]

Reply = list[Any] | Callable[[], list[Any]]


class Mismatch(AssertionError):
    """The workspace differs from the plain directory."""


@dataclass
class Plan:
    """The model's replies in a run whose input is `name`."""

    name: str
    files: PlainDirectory
    """As the replies so far leave them."""
    replies: list[Reply] = field(default_factory=list)
    before: list[PlainDirectory] = field(default_factory=list)
    """The files before each reply."""
    run: str = ""
    retried_after: str = ""
    """The session's last turn when this one was retried. A rewind that removes that turn also removes the retry."""
    asked: set[int] = field(default_factory=set)

    def add(self, make: Callable[[PlainDirectory], Reply]) -> None:
        self.before.append(self.files.copy())
        self.replies.append(make(self.files))

    def cut(self, count: int) -> None:
        """Keeps this many replies."""
        self.files, self.replies, self.before = self.before[count].copy(), self.replies[:count], self.before[:count]
        self.asked.clear()


class Search:
    """One session. Each program begins by listing the files that it sees, and the model gets that list."""

    def __init__(self, case: SandboxCase, seed: int) -> None:
        self.case, self.seed, self.random = case, seed, random.Random(seed)
        self.operations = Operations(self.random)
        self.folder = Path(tempfile.mkdtemp(dir=case.mesh.folder))
        # A sandbox can read it, so a program can wait for a file there.
        self.flags = Path(case.enterContext(tempfile.TemporaryDirectory()))
        self.flags.chmod(0o755)
        self.numbers, self.log = itertools.count(), []
        self.plans: dict[str, Plan] = {}
        self.turns: list[Plan] = []
        """Those that the session still has."""
        self.unfinished: list[Plan] = []
        self.files = PlainDirectory(self.folder)
        """The session's."""
        self.surveys: dict[str, Listing] = {}
        self.results: list[str] = []
        self.define()

    def define(self) -> None:
        program = {"type": "exec", "command": EXECUTE, "sandbox": True, "parameters": {"type": "object"}}
        tools = [
            {"name": "workspace", "type": "builtin"},
            {**RUN_CODE, "timeout": 300, "config": {"read": [str(self.flags)]}},
            {"name": "program", **program, "timeout": 300},
            {"name": "brief", **program, "timeout": "500ms"},
        ]
        model, spec = self.case.model(self.reply), {"orchestration": {"max_iterations": 50}}
        self.child = self.case.agent(model, f"child{next(NUMBERS)}", tools=tools, **spec)
        delegate = {"name": "delegate", "type": "agent", "agent": self.child, "workspace": True}
        memory = {"conversational": {"strategy": "sliding_window", "max_turns": 1}}
        self.agent = self.case.agent(model, tools=[*tools, delegate], memory=memory, **spec)
        self.session = f"/v1/agents/{self.agent}/sessions/s"

    def reply(self, request: Request) -> list[Any]:
        messages = request.body["messages"]
        start = max(index for index, each in enumerate(messages) if each["role"] == "user")
        plan, number = self.plans[messages[start]["content"]], sum(m["role"] == "assistant" for m in messages[start:])
        latest = max(index for index, each in enumerate(messages) if each["role"] != "tool")
        self.results.extend([each["content"] for each in messages[latest + 1 :]])
        plan.asked.add(number)
        reply = plan.replies[number]
        return reply() if callable(reply) else reply

    def run(self) -> None:
        actions = [self.complete, self.fail, self.cancel, self.cancel_program, self.crash, self.crash_program]
        actions += [self.delegate, self.conflict, self.retry, self.retry, self.fork, self.put, self.rewind]
        try:
            for action in [self.complete, *self.random.sample(actions, len(actions)), self.complete]:
                self.log.append(f"== {action.__name__}")
                action()
                self.check_archive(f"{self.session}/workspace/archive", self.files)
        except Exception as error:
            error.add_note("\n".join([f"WORKSPACE_SEEDS={self.seed}:1 repeats these operations:", *self.log]))
            raise

    # Checks

    def compare(self, what: str, found: Listing, expected: Listing) -> None:
        paths = sorted(path for path in {*found, *expected} if found.get(path) != expected.get(path))
        lines = [f"{path!a} is {found.get(path)}, and should be {expected.get(path)}" for path in paths]
        if lines:
            raise Mismatch("\n".join([f"{what} differs from the plain directory:", *lines]))

    def check_archive(self, route: str, expected: PlainDirectory) -> None:
        response = self.case.node.request("GET", route)
        self.case.assertEqual(response.status, 200, response.body[:1000])
        self.compare(route, read_archive(response.body), expected.read())

    def check_end(self, plan: Plan, status: str) -> list[str]:
        """Returns the results that the model has got."""
        self.case.wait_run(plan.run, status)
        results, self.results = self.results, []
        for result in results:
            if (name := result.partition("\n")[0]) in self.surveys:
                self.compare(f"what {name} sees", read_survey(result), self.surveys[name])
        for result in results:
            is_planned = result.startswith("Error: ") and ("stopped the program" in result or "as planned" in result)
            if not is_planned:
                self.case.assertNotRegex(result, r"^Error: |\[exit status|\[not kept")
        self.check_archive(f"/v1/runs/{plan.run}/workspace/archive", plan.files)
        return results

    # Replies

    def call(self, tool: str, **arguments: Any) -> Call:
        shown = arguments["code"].replace(SURVEY, "") if "code" in arguments else json.dumps(arguments)
        self.log.append(f"{tool}: " + shown.replace("\n", "\n    "))
        return Call(tool, {**arguments, "language": "shell"} if tool == "run_code" else arguments)

    def program(self, files: PlainDirectory, tool: str = "run_code", last: str = "", simple: bool = False) -> Call:
        name = f"program {next(self.numbers)}"
        self.surveys[name] = files.read()
        script = self.operations.script(files, only_top_files=simple)
        return self.call(tool, code=f"set -e; umask 022; echo {name}; {SURVEY}\n{script}\n{last}".strip())

    def stopped_program(self, files: PlainDirectory, tool: str | None = None) -> Call:
        endings = {"brief": "sleep 100", "program": "echo as planned >&2; exit 1", "run_code": TOO_MUCH_OUTPUT}
        tool = tool or self.random.choice(list(endings))
        return self.program(files.copy(), tool, endings[tool] + "; sleep 100")

    def tool_call(self, files: PlainDirectory) -> Call:
        tool, arguments = self.operations.tool_call(files)
        return self.call(tool, **arguments)

    def work(self, plan: Plan) -> None:
        kinds = [self.program, self.program, self.tool_call, self.tool_call, self.stopped_program]
        for _ in range(self.random.randint(1, 2)):
            calls = self.random.choices(kinds, k=self.random.randint(1, 2))
            plan.add(lambda files, calls=calls: [make(files) for make in calls])

    def waiting_program(self, plan: Plan) -> Path:
        """Adds a program that makes its changes, and then waits for the file that is returned."""
        flag = self.flags / str(next(self.numbers))
        wait = shlex.join(["bash", "-c", f"until [ -e {flag} ]; do sleep 0.05; done"])
        plan.add(lambda files: [self.program(files, last=wait)])
        return flag

    def waiting_model(self, plan: Plan) -> threading.Event:
        gate = self.case.gate()
        plan.add(lambda _: [gate, "done"])
        return gate

    def plan(self, files: PlainDirectory) -> Plan:
        plan = Plan(f"plan {next(self.numbers)}", files.copy())
        self.plans[plan.name] = plan
        self.log.append(f"-- {plan.name}")
        return plan

    # Runs

    def turn(self) -> Plan:
        """Every turn changes a file, so a rewind to its message always restores files."""
        plan = self.plan(self.files)

        def mark(files: PlainDirectory) -> Reply:
            files.write(RESERVED, plan.name.encode())
            return [self.call("write", path=RESERVED, content=plan.name)]

        plan.add(mark)
        self.work(plan)
        self.turns.append(plan)
        return plan

    def start(self, plan: Plan) -> None:
        plan.run = self.case.start(self.agent, plan.name, session="s")

    def wait_last_request(self, plan: Plan) -> None:
        wait_until(f"the model has the last request of {plan.name}", lambda: len(plan.replies) - 1 in plan.asked)

    def end(self, plan: Plan, status: str = "completed") -> list[str]:
        self.files = plan.files.copy()
        if status != "completed":
            self.unfinished.append(plan)
        return self.check_end(plan, status)

    def finish(self, plan: Plan) -> list[str]:
        plan.add(lambda _: ["done"])
        self.start(plan)
        return self.end(plan)

    def restart(self) -> None:
        self.case.mesh.restart([self.case.node])

    # Actions

    def complete(self) -> None:
        plan = self.turn()
        # On a busy machine, `brief` may time out before it has changed anything. This program always gets that far.
        plan.add(lambda files: [self.stopped_program(files, "program"), self.program(files)])
        results = self.finish(plan)
        self.case.assertIn(results[-1].partition("\n")[0], self.surveys)

    def fail(self) -> None:
        plan = self.turn()
        plan.add(lambda _: [BROKEN])
        self.start(plan)
        self.end(plan, "failed")

    def cancel(self) -> None:
        plan = self.turn()
        self.waiting_model(plan)
        self.start(plan)
        self.wait_last_request(plan)
        self.case.cancel(plan.run)
        self.end(plan, "canceled")

    def cancel_program(self) -> None:
        plan = self.turn()
        flag = self.waiting_program(plan)
        self.start(plan)
        wait_until("the program waits", lambda: processes_with(f"{flag} "))
        self.case.cancel(plan.run)
        changed, plan.files = plan.files, plan.before[-1]
        self.end(plan, "canceled")
        self.unfinished.remove(plan)
        if self.random.random() < 0.5:
            self.log.append("-- a retry executes that program again")
            flag.touch()
            plan.files = changed
            plan.add(lambda _: ["done"])
            plan.run = self.case.request("POST", f"/v1/runs/{plan.run}/retry", {}, status=202)["id"]
            self.end(plan)

    def crash(self) -> None:
        plan = self.turn()
        gate, number = self.case.gate(), len(plan.replies)
        plan.add(lambda files: [gate, self.program(files)])
        plan.add(lambda _: ["done"])
        self.start(plan)
        wait_until("the model is asked", lambda: number in plan.asked)
        self.restart()
        gate.set()
        self.end(plan)

    def crash_program(self) -> None:
        plan = self.turn()
        flag = self.waiting_program(plan)
        plan.add(lambda _: ["done"])
        self.start(plan)
        wait_until("the program waits", lambda: processes_with(f"{flag} "))
        self.restart()
        flag.touch()
        self.end(plan)

    def delegate(self) -> None:
        plan = self.turn()
        for completes in self.random.sample([True, False], 2):
            child = self.plan(plan.files)
            self.work(child)
            child.add(lambda _, completes=completes: ["done" if completes else BROKEN])
            self.log.append(f"-- {plan.name}, whose child {'completes' if completes else 'fails'}")
            plan.add(lambda _, child=child: [self.call("delegate", query=child.name)])
            if completes:
                plan.files = child.files.copy()
        plan.add(lambda files: [self.program(files)])
        self.finish(plan)

    def conflict(self) -> None:
        """Two children begin with the same files. The second one ends after the first one's changes are merged."""
        plan = self.turn()
        ancestor, key = plan.files.read(), f"model#{len(plan.replies)}/0/merge"

        def after(what: str, condition: Callable[[], Any]) -> Reply:
            return lambda: wait_until(what, condition) and ["done"]

        def is_merged() -> bool:
            steps = self.case.get(f"/v1/runs/{plan.run}")["steps"] if plan.run else []
            return any(step["key"] == key and step["ended"] for step in steps)

        first = self.plan(plan.files)
        first.add(lambda files: [self.program(files, simple=True), self.program(files)])
        first.add(lambda _: after("the second child has begun", lambda: second.asked))
        second = self.plan(plan.files)
        second.add(lambda files: [self.program(files, simple=True)])
        second.add(lambda _: after("the first child is merged", is_merged))
        plan.add(lambda _: [self.call("delegate", query=child.name) for child in (first, second)])
        plan.files = first.files.copy()
        conflicts = plan.files.merge(second.files, ancestor, self.child)
        self.log.append(f"-- {plan.name}, with the conflicts {conflicts}")
        plan.add(lambda files: [self.program(files)])
        lines = [line for result in self.finish(plan) for line in result.split("\n")]
        self.case.assertEqual([line.split()[1] for line in lines if line.startswith("[conflict: ")], conflicts)

    def retry(self) -> None:
        """If the session's files have changed since the run, it gets the retry's changes as it would get a child's."""
        if not self.unfinished:
            self.random.choice([self.fail, self.cancel])()
        plan = self.unfinished.pop(0)
        self.log.append(f"-- a retry of {plan.name}")
        plan.cut(len(plan.replies) - 1)
        ancestor, plan.retried_after = plan.files.read(), self.turns[-1].name
        is_last = plan is self.turns[-1] and ancestor == self.files.read()
        plan.add(lambda files: [self.program(files, simple=not is_last)])
        plan.add(lambda _: ["done"])
        plan.run = self.case.request("POST", f"/v1/runs/{plan.run}/retry", {}, status=202)["id"]
        self.check_end(plan, "completed")
        if is_last:
            self.files = plan.files.copy()
        else:
            self.files.merge(plan.files, ancestor, "retry")

    def fork(self) -> None:
        """It has the files of its step, and leaves the session's as they are."""
        if not (ended := [plan for plan in self.turns if plan.replies[-1] == ["done"]]):
            return
        plan = self.random.choice(ended)
        count = self.random.randrange(1, len(plan.replies))
        self.log.append(f"-- a fork of {plan.name} from model#{count}")
        body = {"from": f"model#{count}"}
        if plan.retried_after and all(turn.name != plan.retried_after for turn in self.turns):
            refusal = self.case.request("POST", f"/v1/runs/{plan.run}/retry", body, status=409)
            return self.case.assertIn("was rewound to before it", refusal["error"]["message"])
        self.check_archive(f"/v1/runs/{plan.run}/workspace/archive?step=model%23{count - 1}", plan.before[count])
        plan.cut(count)
        plan.add(lambda files: [self.program(files)])
        self.work(plan)
        plan.add(lambda _: ["done"])
        plan.run = self.case.request("POST", f"/v1/runs/{plan.run}/retry", body, status=202)["id"]
        self.check_end(plan, "completed")

    def put(self) -> None:
        source = PlainDirectory(self.folder)
        script = "\n".join(self.operations.script(source) for _ in range(2))
        listing = self.files.read()
        top = self.random.choice([".", *(path for path, found in listing.items() if found.kind == "d")])
        replaces = top == "." and self.random.random() < 0.5
        self.log.append(f"put into {top!r}{', replacing all' if replaces else ''}:\n{script}".replace("\n", "\n    "))

        def send(replaces: bool, status: int) -> None:
            route = f"{self.session}/workspace?path={quote(top)}&replace={json.dumps(replaces)}"
            response = self.case.node.request("PUT", route, source.archive(), {"Content-Type": "application/x-tar"})
            self.case.assertEqual(response.status, status, response.body)

        pairs = [(new, listing.get(os.path.normpath(f"{top}/{path}"))) for path, new in source.read().items()]
        if not replaces and any(old and (old.kind == "d") != (new.kind == "d") for new, old in pairs):
            self.log.append("-- a file meets a directory, so it is refused, and then replaces all there")
            send(False, 409)
            self.check_archive(f"{self.session}/workspace/archive", self.files)
            replaces = True
        send(replaces, 200)
        if replaces and top == ".":
            self.files = PlainDirectory(self.folder)
        elif replaces:
            with self.files.replacing(top) as path:
                path.mkdir(0o755)
        self.files.put(source, top)

    def rewind(self) -> None:
        if len(self.turns) < 2:
            self.complete()
        index = self.random.randrange(1, len(self.turns))
        plan, self.turns = self.turns[index], self.turns[:index]
        self.log.append(f"-- to before {plan.name}")
        message = next(each for each in self.case.get(self.session)["messages"] if each["content"] == plan.name)
        answer = self.case.request("POST", f"{self.session}/rewind", {"before": message["id"]})
        self.case.assertEqual(answer["files"], "restored")
        self.files = plan.before[0].copy()
        self.unfinished = [each for each in self.unfinished if any(each is kept for kept in self.turns)]


class WorkspaceSearch(SandboxCase):
    def test_a_workspace_equals_a_plain_directory(self) -> None:
        first, _, count = os.environ.get("WORKSPACE_SEEDS", "").partition(":")
        for seed in range(int(first), int(first) + int(count)) if first else SEEDS:
            with self.subTest(seed=seed):
                Search(self, seed).run()

    def test_a_rewind_separates_files_that_a_hard_link_has_joined(self) -> None:
        agent, link = self.coder(), shell("ln -f a b")
        self.results(agent, shell("echo same >a; echo same >b; chmod 600 b"), session="s")
        self.results(agent, link, session="s")
        path = f"/v1/agents/{agent}/sessions/s"
        message = next(each for each in self.get(path)["messages"] if each["content"] == rounds(link))
        self.request("POST", f"{path}/rewind", {"before": message["id"]})
        (result,) = self.results(agent, shell("echo more >>a; stat -c '%n %a %s' a b"), session="s")
        self.assertEqual(result, "a 644 10\nb 600 5\n[written: a]")

    def test_a_rewind_tells_apart_paths_that_differ_only_in_their_normalization(self) -> None:
        agent, second = self.coder(), shell("echo b >caf\xe9/cafe\u0301; echo c >cafe\u0301/caf\xe9")
        self.results(agent, shell("mkdir caf\xe9 cafe\u0301; echo a >cafe\u0301/caf\xe9"), session="s")
        self.results(agent, second, session="s")
        path = f"/v1/agents/{agent}/sessions/s"
        message = next(each for each in self.get(path)["messages"] if each["content"] == rounds(second))
        self.request("POST", f"{path}/rewind", {"before": message["id"]})
        self.assertEqual(self.results(agent, shell("printf %s $(cat */*)"), session="s"), ["a"])

    def test_a_link_keeps_a_target_that_differs_only_in_its_normalization(self) -> None:
        agent, second = self.coder(), shell("ln -sf cafe\u0301 link; touch -h -d @1 link")
        self.results(
            agent, shell("echo a >caf\xe9; echo b >cafe\u0301; ln -s caf\xe9 link; touch -h -d @1 link"), session="s"
        )
        self.results(agent, second, session="s")
        path = f"/v1/agents/{agent}/sessions/s"
        message = next(each for each in self.get(path)["messages"] if each["content"] == rounds(second))
        self.request("POST", f"{path}/rewind", {"before": message["id"]})
        self.assertEqual(self.results(agent, shell("printf %s $(cat link)"), session="s"), ["a"])

    def plant(self, bug: str) -> None:
        self.node.environment["MESHLOCAL_PLANTED"] = bug
        self.mesh.restart([self.node])

    def test_the_search_finds_planted_bugs(self) -> None:
        if b"MESHLOCAL_PLANTED" not in Path(self.mesh.binary).read_bytes():
            self.skipTest("NOT TESTED HERE: only a debug build plants bugs")
        for bug in PLANTED:
            self.plant(bug)
            with self.subTest(bug), self.assertRaises(Mismatch):
                Search(self, SEEDS[0]).run()
        self.plant("")


if __name__ == "__main__":
    unittest.main()
