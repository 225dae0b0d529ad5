"""Runs the cases of Tests/conformance/cases.yaml against the worker of each SDK, and against Python's FakeNode.

The Swift worker is a program of its own. `scripts/test rest` builds it, and names it in MESHNODE_TEST_SWIFT_WORKER.
CASE chooses the cases whose names contain it.
"""

import json
import os
import re
import subprocess
import sys
import time
import unittest
from collections import Counter

import yaml

from fake_node_support import ThreadedFakeNode
from sdk_support import sockets
from support import MARK, PATIENCE, ROOT, Mesh, Spawned, wait_until
from typescript_support import NODE, needs_typescript

# isort: split
import agent_client
from agent_support import API_KEY, AgentCase
from meshnode.testing import ToolCall
from scripted import Call, ModelHandler, ScriptedServer

FOLDER = ROOT / "Tests/conformance"
CASES = yaml.safe_load((FOLDER / "cases.yaml").read_text())
SWIFT_WORKER = os.environ.get("MESHNODE_TEST_SWIFT_WORKER")
PYTHON_WORKER = [sys.executable, "-m", "meshnode", "worker", FOLDER / "worker.py"]
# What happens to the worker that all cases share, in this order.
STAGES = ["kill", "drain", "check", "deploy", "roll_back"]
AGENT = {"program": None, "streams": False, "undo_on_failure": False, "on_new_version": "replay"}
FIELDS = {*AGENT, "changed", "children", "model", "lacks", "input", "do", "expect"}


class Case:
    """One case for one SDK. Its methods `do_...` are the actions."""

    def __init__(self, test, agent, fields):
        assert fields.keys() <= FIELDS, fields.keys() - FIELDS
        self.test, self.agent, self.runs, self.failure = test, agent, [], None
        text = json.dumps(fields).replace('"@model"', f'"openai:{agent}"').replace('"@', f'"{agent}.')
        self.fields = json.loads(text)
        self.file = test.mesh.folder / agent
        self.file.touch()
        actions = [*self.fields.get("do", []), {"expect": self.fields["expect"]}]
        self.actions = [(each, None) if isinstance(each, str) else next(iter(each.items())) for each in actions]
        stages = [name for name, _ in self.actions if name in STAGES] or STAGES[:1]
        self.first_stage = stages[0]
        assert stages == STAGES[STAGES.index(stages[0]) :][: len(stages)], f"{stages} is no stretch of {STAGES}"

    def definitions(self, version):
        own = (
            self.fields | {"program": self.fields.get("changed", self.fields["program"])}
            if version == "2"
            else self.fields
        )
        children = {f"{self.agent}.{name}": fields for name, fields in self.fields.get("children", {}).items()}
        for name, fields in {self.agent: own, **children}.items():
            yield {"name": name, "version": version} | {key: fields.get(key, value) for key, value in AGENT.items()}

    def reply(self, tool_results):
        replies = self.fields["model"]
        reply = replies[min(self.effects().count("model"), len(replies) - 1)]
        with self.file.open("a") as file:
            file.write("model\t\t\n")
        if reply == "echo":
            return [" ".join(result.partition(":")[0] for result in tool_results)]
        return [part if isinstance(part, str) else Call(*next(iter(part.items()))) for part in reply]

    def advance(self, stage):
        """Takes the next action, unless it must wait for a later stage than `stage`. Returns whether it has."""
        if not self.actions or self.failure or not self.runs:
            return False
        name, value = self.actions[0]
        if name in STAGES and name != stage:
            return False
        try:
            if name not in STAGES or name == "check":
                getattr(self, f"do_{name}")(value)
        except Exception as error:
            error.add_note(f"at the action {name}, with the effects {self.effects()}")
            self.failure = error
        del self.actions[0]
        return True

    def log(self):
        """The effect, the key and the worker of each complete line."""
        return [line.split("\t") for line in self.file.read_text().split("\n")[:-1]]

    def effects(self):
        return [effect for effect, _, _ in self.log()]

    def post(self, route, body=None, status=200):
        return self.test.request("POST", f"/v1/runs/{self.runs[-1]}/{route}", body, status=status)

    def until(self, what, condition):
        """The run, once it meets the condition. It fails at once if the run has ended otherwise."""

        def look():
            view = self.test.get(f"/v1/runs/{self.runs[-1]}")
            if condition(view):
                return view
            has_ended = view["status"] in agent_client.FINAL_EVENTS
            self.test.assertFalse(has_ended or time.monotonic() > deadline, f"waited in vain until {what}: {view}")
            return None

        # Otherwise each case would wait in full for a worker that is broken.
        deadline = time.monotonic() + (5 if any(case.failure for case in self.test.cases.values()) else PATIENCE - 5)
        return wait_until(what, look)

    def do_start(self, _=None):
        self.runs.append(self.test.start(self.agent, self.fields.get("input", 0)))

    def do_back(self, _):
        self.runs.pop()

    def do_retry(self, _):
        self.runs.append(self.post("retry", {}, 202)["id"])

    def do_cancel(self, _):
        self.post("cancel")

    def do_signal(self, signal):
        [(name, value)] = signal.items()
        self.post(f"signals/{name}", {"input": value}, 202)

    def do_answer(self, value, status=200):
        self.until("it asks", lambda view: view["status"] == "input_required" or view.get("question"))
        self.post("resume", {"input": value}, status)

    def do_refused_answer(self, value):
        self.do_answer(value, 400)

    def do_effect(self, effect):
        if effect.startswith("stopped"):  # It may follow the run's end.
            wait_until(effect, lambda: effect in self.effects())
        self.until(f"the effect {effect}", lambda _: effect in self.effects())

    def do_effects(self, count):
        self.until(f"{count} effects", lambda _: len(self.effects()) >= count)

    def do_waits(self, kind):
        self.until(f"it waits for a {kind}", lambda view: self.kinds(view, has_ended=False)[kind])

    def do_recorded(self, counts):
        self.until(f"it has recorded {counts}", lambda view: self.kinds(view, has_ended=True) >= Counter(counts))

    def kinds(self, view, has_ended):
        return Counter(step["kind"] for step in view["steps"] if bool(step.get("ended")) == has_ended)

    def do_parks(self, _):
        self.until("it parks", lambda view: "parked" in (view.get("waiting_for") or ""))

    def do_stalls(self, step):
        self.test.assertEqual(self.until("it stalls", lambda view: view.get("stalled"))["stalled"]["step"], step)

    def do_check(self, step):
        found = re.search(rf"^run {self.runs[-1]} of {self.agent} would stall(?: at (\S+))?:", self.test.report, re.M)
        self.test.assertEqual(found and (found[1] or "its end"), step, self.test.report)

    def do_expect(self, expected):
        view = self.until("it ends", lambda view: view["status"] in agent_client.FINAL_EVENTS)
        effects = [effect for effect in self.effects() if not effect.startswith("(")]
        chunks = self.chunks() if {"text", "chunks"} & expected.keys() else []
        facts = {
            "status": view["status"],
            "error": (view.get("error") or {}).get("code"),
            "output": view.get("output"),
            "effects": effects,
            "in_any_order": sorted(effects),
            "keys": {
                name: len({key for each, key, _ in self.log() if each == name}) for name in expected.get("keys", ())
            },
            "workers": len({worker for _, _, worker in self.log()}),
            "tokens": view["usage"]["tokens_in"],
            "calls": self.calls(view["steps"]),
            "chunks": chunks,
            "text": "".join(map(str, chunks)),
        }
        expected = {"status": "completed", "error": None} | expected
        # As JSON, in which true is not 1.
        seen, wanted = (json.dumps({key: each[key] for key in expected}, sort_keys=True) for each in (facts, expected))
        self.test.assertEqual(seen, wanted, view.get("error"))
        keys = {(key, effect) for effect, key, _ in self.log() if key}
        self.test.assertEqual(len(keys), len(dict(keys)), f"two steps share an idempotency key: {keys}")

    def calls(self, steps):
        """Each step that serves a call, as the number of the reply, the call's index, its kind and its `part`."""
        models = [step["key"] for step in steps if step["kind"] == "model"]
        served = [(step["call"], step["kind"]) for step in steps if "call" in step]
        return sorted([models.index(call["step"]), call["index"], kind, "part" in call] for call, kind in served)

    def chunks(self):
        """What a reader that obeys `reset` has in the end."""
        chunks = []
        for event in agent_client.follow([self.test.node], self.runs[-1]):
            if event.fields["run"] == self.runs[-1] and event.name == "chunk":
                chunks.append(event)
            elif event.name == "reset":
                chunks = [chunk for chunk in chunks if chunk.fields["step"] != event.fields["step"]]
        return [chunk.data for chunk in chunks]


class FakeCase(Case):
    """The actions in which FakeNode differs on purpose."""

    def do_check(self, _):
        """It does not serve `worker --check`, which is for the open runs of a real mesh."""

    def do_signal(self, signal):
        """Before `stalls`, the signal only wakes a run that has parked. Any other has been replayed and has failed."""
        if self.actions[1][0] != "stalls":
            return super().do_signal(signal)
        view = self.until("it parks or fails", lambda view: view["error"] or "parked" in view["waiting_for"])
        return None if view["error"] else super().do_signal(signal)

    def do_stalls(self, step):
        """It fails the run instead, so that a user's test does not hang. That ends the case."""
        error = self.until("it fails", lambda view: view["status"] == "failed")["error"]
        self.test.assertEqual(error["code"], "diverged", error)
        self.test.assertIn(step, error["message"])
        self.test.assertEqual(self.effects(), self.fields["expect"]["effects"])
        del self.actions[1:]


class Suite(AgentCase):
    """Takes one worker through all cases."""

    case_type = Case

    def conform(self, sdk, *command):
        self.sdk, self.command = sdk, command
        self.cases = {
            name: self.case_type(self, f"{sdk}-{number}", fields)
            for number, (name, fields) in enumerate(CASES.items())
            if sdk not in fields.get("lacks", {}) and os.environ.get("CASE", "") in name
        }
        self.addCleanup(lambda: self.worker.process.kill())
        self.serve_version("1")
        for stage in STAGES:
            for case in self.cases.values():
                if case.first_stage == stage:
                    case.do_start()
            self.advance(None)
            getattr(self, stage)()
            self.advance(stage)
        for name, case in self.cases.items():
            with self.subTest(name):
                if case.failure:
                    raise case.failure
                self.assertEqual(case.actions, [])

    def reply(self, agent, tool_results):
        return next(case for case in self.cases.values() if case.agent == agent).reply(tool_results)

    def advance(self, stage):
        """The cases take turns, so that their waits overlap."""
        while sum(case.advance(stage) for case in self.cases.values()):
            pass

    def launch(self, version, *flags):
        number = len(self.mesh.spawned)
        agents, output = (self.mesh.folder / f"{name}.{number}" for name in ("agents", "worker"))
        agents.write_text(json.dumps([each for case in self.cases.values() for each in case.definitions(version)]))
        environment = {"AGENTS": str(agents), "WORKER": str(number), "MESHNODE_NODE": sockets([self.node])}
        with output.open("wb") as file:
            process = subprocess.Popen(
                [*self.command, *flags],
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=subprocess.STDOUT,
                cwd=self.mesh.folder,
                env={**os.environ, MARK: str(self.mesh.folder), **environment},
            )
        self.mesh.spawned.append(Spawned(process, output))
        return self.mesh.spawned[-1]

    def served(self):
        """The agents of this SDK that have a worker which takes new runs."""
        workers = [worker for worker in self.get("/v1/workers")["workers"] if not worker["draining"]]
        return {name for worker in workers for name in worker["agents"] if name.startswith(self.sdk)}

    def serve_version(self, version):
        def is_serving():
            self.assertIsNone(self.worker.process.poll(), self.worker.text())
            return self.served() >= {case.agent for case in self.cases.values()}

        wait_until("the last worker takes no runs", lambda: not self.served())
        self.worker = self.launch(version)
        wait_until("the worker is attached", is_serving)

    def replace_worker(self, version):
        old = self.worker
        old.process.terminate()
        self.serve_version(version)
        for case in self.cases.values():
            if case.actions and case.actions[0][0] == "drain":
                case.file.with_suffix(".open").touch()
        self.assertEqual(old.process.wait(PATIENCE), 0, old.text())

    def kill(self):
        self.worker.process.kill()
        self.serve_version("1")

    def drain(self):
        self.replace_worker("1")

    def check(self):
        checker = self.launch("2", "--check")
        status, self.report = checker.process.wait(PATIENCE), checker.text()
        self.assertEqual(status, int("would stall at" in self.report), self.report)

    def deploy(self):
        self.replace_worker("2")

    def roll_back(self):
        self.replace_worker("1")


class Conformance(Suite):
    @classmethod
    def setUpClass(cls):
        cls.provider = ScriptedServer(ModelHandler, [])
        cls.addClassCleanup(cls.provider.close)
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        environment = {"OPENAI_BASE_URL": f"{cls.provider.url}/v1", "OPENAI_API_KEY": API_KEY}
        cls.node = cls.mesh.create("alpha", environment=environment)
        cls.mesh.wait_replicas()

    def setUp(self):
        self.provider.replies = [lambda request: self.reply(request.body["model"], request.contents("tool"))]

    def test_python(self):
        self.conform("python", *PYTHON_WORKER)

    @needs_typescript
    def test_typescript(self):
        self.conform("typescript", NODE, FOLDER / "worker.ts")

    @unittest.skipUnless(SWIFT_WORKER, "the Swift worker has a step of its own: scripts/test conformance")
    def test_swift(self):
        self.conform("swift", SWIFT_WORKER)


class FakeConformance(Suite):
    case_type = FakeCase

    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()  # It has no node, only the directory and the workers.
        cls.addClassCleanup(cls.mesh.close)

    def setUp(self):
        self.node = ThreadedFakeNode(replies=self.fake_reply, skip_sleeps=False)
        self.addCleanup(self.node.close)

    def test_python(self):
        self.conform("fake", *PYTHON_WORKER)

    def fake_reply(self, request):
        results = [message["content"] for message in request.messages if message["role"] == "tool"]
        parts = self.reply(request.model.removeprefix("openai:"), results)
        return [ToolCall(part.name, **part.arguments) for part in parts if isinstance(part, Call)] or "".join(parts)

    def served(self):
        agents = self.get("/v1/agents")["agents"]
        return {agent["name"] for agent in agents if agent["workers"]}

    def check(self):
        """See `FakeCase.do_check`."""
