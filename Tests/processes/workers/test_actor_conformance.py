"""Runs the cases of Tests/conformance/actors.yaml against the worker of each SDK, and against Python's FakeNode.

CASE chooses the cases whose names contain it.
"""

import asyncio
import contextlib
import json
import os
import subprocess
import sys
import unittest

import yaml

from fake_node_support import ThreadedFakeNode
from sdk_support import sockets
from support import MARK, PATIENCE, ROOT, Mesh, Spawned
from typescript_support import NODE, needs_typescript

# isort: split
import meshnode
from agent_support import AgentCase
from meshnode import Actor, ActorCall, MeshError

FOLDER = ROOT / "Tests/conformance"
CASES = yaml.safe_load((FOLDER / "actors.yaml").read_text())
PYTHON_WORKER = [sys.executable, "-m", "meshnode", "worker", FOLDER / "probe.py"]
SWIFT_WORKER = os.environ.get("MESHNODE_TEST_SWIFT_WORKER", "")
FIELDS = {"run", "look", "until", "events", "exists", "at", "gives", "error", "token", "mark", "after"}


class Probe(Actor, path="/probes/{id}"):
    """For listing them."""


class Case:
    def __init__(self, test, client, id, steps):
        self.test, self.client, self.id, self.marks = test, client, id, {}
        self.steps = json.loads(json.dumps(steps).replace("@self", id).replace("@other", f"{id}-other"))

    async def follow(self):
        for step in self.steps:
            assert step.keys() <= FIELDS, step.keys() - FIELDS
            id = f"{self.id}-other" if step.get("at") == "other" else self.id
            try:
                await asyncio.wait_for(self.take(step, id), PATIENCE / 4)
            except Exception as error:
                error.add_note(f"at the step {step}")
                raise

    async def take(self, step, id):
        path = str(Probe.at(id))
        if "exists" in step:
            listed = [str(actor) async for actor, _ in self.client.actors(Probe, id=id)]
            self.test.assertEqual((await self.client.exists(path), listed), (step["exists"], [path] * step["exists"]))
        elif "events" in step:
            self.test.assertEqual(
                await self.listen(path, self.marks[step["after"]], len(step["events"])), step["events"]
            )
        elif "until" in step:
            while await self.client.ask(ActorCall(path, "look", {"program": step["until"]})) != step["gives"]:
                await asyncio.sleep(0.02)
        else:
            await self.call(step, id)

    async def call(self, step, id):
        method, client = "run" if "run" in step else "look", self.client
        async with contextlib.AsyncExitStack() as exits:
            if "token" in step:
                token = await client.create_token(actors=[Probe.at(id)], **step["token"])
                client = await exits.enter_async_context(self.test.client_with(token.token))
            try:
                call = ActorCall(str(Probe.at(id)), method, {"program": step[method]})
                values, self.marks[step.get("mark")] = await client.ask(call, with_position=True)
            except MeshError as error:
                self.test.assertEqual(error.code, step.get("error"), error)
                return
        self.test.assertNotIn("error", step)
        # As JSON, in which true is not 1.
        self.test.assertEqual(*(json.dumps(each, sort_keys=True) for each in (values, step.get("gives", values))))

    async def listen(self, path, after, count):
        heard = []
        try:
            async with contextlib.aclosing(self.client.events(path, after=after)) as events:
                while len(heard) < count:
                    event = await anext(events)
                    heard.append([event.name, event.data])
        except MeshError as error:
            heard.append(error.code)
        return heard


class Suite(AgentCase):
    serves_tcp = True

    def conform(self, sdk, *command):
        output = self.mesh.folder / f"worker.{sdk}"
        environment = {MARK: str(self.mesh.folder), "PROBES": "1", "MESHNODE_NODE": sockets([self.node])}
        with output.open("wb") as file:
            streams = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": subprocess.STDOUT}
            process = subprocess.Popen(command, cwd=self.mesh.folder, env=os.environ | environment, **streams)
        self.mesh.spawned.append(worker := Spawned(process, output))
        self.addCleanup(process.wait, PATIENCE)
        self.addCleanup(process.terminate)
        cases = {name: steps for name, steps in CASES.items() if os.environ.get("CASE", "") in name}
        for name, failure in zip(cases, asyncio.run(self.follow_all(sdk, worker, cases.values())), strict=True):
            with self.subTest(name):
                if failure is not None:
                    raise failure

    async def follow_all(self, sdk, worker, cases):
        async with meshnode.Mesh(sockets([self.node])) as client:
            await asyncio.wait_for(self.wait_until_served(client, worker), PATIENCE)
            followed = (Case(self, client, f"{sdk}-{number}", steps).follow() for number, steps in enumerate(cases))
            return await asyncio.gather(*followed, return_exceptions=True)

    async def wait_until_served(self, client, worker):
        while True:
            self.assertIsNone(worker.process.poll(), worker.text())
            with contextlib.suppress(MeshError):
                return await client.ask(ActorCall("/probes/first", "look", {"program": []}), timeout=1)
            await asyncio.sleep(0.05)


class ActorConformance(Suite):
    def client_with(self, token):
        return meshnode.Mesh(self.node.addresses["http"], token=token)

    def test_python(self):
        self.conform("python", *PYTHON_WORKER)

    @needs_typescript
    def test_typescript(self):
        self.conform("typescript", NODE, FOLDER / "probe.ts")

    @unittest.skipUnless(SWIFT_WORKER, "the Swift worker has a step of its own: scripts/test conformance")
    def test_swift(self):
        self.conform("swift", SWIFT_WORKER)


class FakeActorConformance(Suite):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()  # It has no node, only the directory and the worker.
        cls.addClassCleanup(cls.mesh.close)

    def setUp(self):
        self.node = ThreadedFakeNode(skip_sleeps=False)
        self.addCleanup(self.node.close)
        self.client_with = self.node.fake.client

    def test_python(self):
        self.conform("fake", *PYTHON_WORKER)
