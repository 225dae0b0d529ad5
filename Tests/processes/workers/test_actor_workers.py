"""Which worker runs an actor's turn: by pattern, version, load and health, and after a crash."""

import collections
import json
import os
import re
import signal

from sdk_support import start_worker
from support import PATIENCE, ROOT, MeshCase, wait_until

SOURCE = """
import asyncio, dataclasses, os, pathlib
from meshnode import Actor, AgentMesh, Retry, method

mesh = AgentMesh()

@dataclasses.dataclass
class Talk:
    topic: str = ""

@mesh.actor("/{prefix}/{{key}}", name="{name}", version={version!r}, retry=Retry(attempts=2, delay=0.01))
class Room(Actor[Talk]):
    @method
    async def where(self) -> int:
        return os.getpid()

    @method(readonly=True)
    async def look(self, deaths: int) -> int:
        if len(list(pathlib.Path().glob("death-*"))) < deaths:
            pathlib.Path(f"death-{{os.getpid()}}").touch()
            os._exit(139)
        return os.getpid()

    @method
    async def convert(self) -> None:
        if self.ctx.params["key"] == "bad":
            await asyncio.sleep(0.2)
            os._exit(139)
        # The good documents stay in progress, so that they die with the bad one.
        while not pathlib.Path("released").exists():
            await asyncio.sleep(0.02)
        pathlib.Path("converted-" + self.ctx.params["key"]).touch()
"""

PROFILES = """
from pydantic import BaseModel
from meshnode import Actor, Mesh, method

mesh = Mesh()
"""
FIRST_PROFILE = """
class Person(BaseModel):
    name: str = ""

@mesh.actor("/profiles/{user}")
class Profile(Actor[Person]):
    @method
    async def rename(self, name: str) -> None:
        self.state.name = name

    @method
    async def read(self) -> Person:
        return self.state
"""


class ActorWorkers(MeshCase):
    def setUp(self):
        super().setUp()
        self.node = self.mesh.create("alpha")

    def worker(self, prefix="rooms", name="room", version=None, node=None, wait=True):
        path = self.mesh.folder / f"app_{len(self.mesh.spawned)}.py"
        path.write_text(SOURCE.format(prefix=prefix, name=name, version=version))
        return start_worker(self.mesh, [node or self.node], path, wait=wait).process

    def where(self, path):
        answer = self.node.request("POST", f"/v1/call{path}?method=where", "{}")
        self.assertEqual(answer.status, 200, answer)
        return answer.json

    def test_one_name_at_two_paths_runs_each_programs_own_code(self):
        visits, stock = self.worker("visits"), self.worker("stock")
        self.assertEqual({self.where(f"/visits/{number}") for number in range(6)}, {visits.pid})
        self.assertEqual({self.where(f"/stock/{number}") for number in range(6)}, {stock.pid})

    def test_a_new_worker_on_another_node_takes_its_share_and_then_nothing_moves(self):
        beta = self.mesh.join("beta")
        self.mesh.wait_members(2)
        near = self.worker()

        def visit():
            return [self.where(f"/rooms/{number}") for number in range(40)]

        visit()
        far = self.worker(node=beta)
        wait_until("the workers are balanced", lambda: max(collections.Counter(visit()).values()) <= 27)
        wait_until("the actors stay where they are", lambda: visit() == visit())

        def hosts():
            views = [self.node.request("GET", f"/v1/explain/rooms/{number}").json for number in range(40)]
            return set(zip(visit(), (view.get("host") for view in views), strict=True))

        wait_until("each actor is on its worker's node", lambda: hosts() == {(near.pid, "alpha"), (far.pid, "beta")})

    def test_actors_follow_the_newest_version_or_the_pin_and_leave_a_frozen_worker(self):
        old = self.worker(version="1")
        self.assertEqual(self.where("/rooms/a"), old.pid)
        new = self.worker(version="2")
        wait_until("the actor has moved", lambda: self.where("/rooms/a") == new.pid)
        pin = self.node.request("POST", "/v1/actor-types/room/pin", json.dumps({"version": "1"}))
        self.assertEqual(pin.status, 204, pin)
        wait_until("the actor is back", lambda: self.where("/rooms/a") == old.pid)
        os.kill(old.pid, signal.SIGSTOP)
        self.addCleanup(old.kill)

        def is_frozen():
            return any(worker.get("frozen") for worker in self.node.request("GET", "/v1/workers").json["workers"])

        # A turn that is sent before the first unanswered ping may have begun, so it would move only at its timeout.
        wait_until("the worker counts as frozen", is_frozen)
        self.assertEqual(self.where("/rooms/a"), new.pid)

    def test_a_repair_does_not_mix_the_forms_of_two_versions(self):
        def repair(*arguments):
            return self.node.command("state", "set", "/rooms/a", *arguments)

        def stored():
            return {
                record["key"]: record["value"]
                for record in self.node.request("GET", "/v1/state/rooms/a").json["records"]
            }

        self.worker(version="1")
        self.assertEqual(repair("topic", '"tea"').returncode, 0)
        self.assertEqual(stored(), {"$version": "1", "topic": "tea"})
        self.worker(version="2")
        self.assertIn("is not migrated", repair("topic", '"jam"').stderr)
        self.assertEqual(repair("--unmigrated", "topic", "5").returncode, 0)
        self.assertEqual(stored(), {"$version": "1", "topic": 5})

    def test_the_guides_migration_keeps_every_write_across_a_rollback(self):
        blocks = re.findall(r"(?ms)^```python\n(.*?)^```$", (ROOT / "docs/guides/actors.md").read_text())
        [second] = [block for block in blocks if "def migrate" in block]
        workers = []

        def call(method, **arguments):
            answer = self.node.request("POST", f"/v1/call/profiles/ann?method={method}", json.dumps(arguments))
            self.assertEqual(answer.status, 200, answer)
            return answer.json

        def deploy(source):
            if workers:
                workers[-1].process.terminate()
                workers[-1].process.wait(PATIENCE)
            (path := self.mesh.folder / f"profiles_{len(workers)}.py").write_text(PROFILES + source)
            workers.append(start_worker(self.mesh, [self.node], path))

        deploy(FIRST_PROFILE)
        call("rename", name="Ann Lee")
        deploy(second)
        self.assertEqual(call("read"), {"name": "Ann Lee", "nickname": "Ann"})
        call("rename", name="Ann Kim")
        deploy(FIRST_PROFILE)
        self.assertEqual(call("read"), {"name": "Ann Kim"})
        call("rename", name="Anna Kim")
        call("rename", name="Anna Ray")
        deploy(second)
        self.assertEqual(call("read"), {"name": "Anna Ray", "nickname": "Ann"})

    def test_a_read_outlives_a_worker_but_does_not_kill_them_for_ever(self):
        workers = [self.worker() for _ in range(6)]

        def look(deaths):
            return self.node.request("POST", "/v1/call/rooms/a?method=look", json.dumps({"deaths": deaths}))

        answer = look(1)
        self.assertEqual(answer.status, 200, answer)
        self.assertIn(answer.json, [each.pid for each in workers])
        answer = look(100)
        self.assertEqual((answer.status, "its worker disconnected" in str(answer.json)), (502, True), answer)
        self.assertIn(self.where("/rooms/a"), [each.pid for each in workers])

    def test_a_message_that_kills_its_worker_buries_no_other(self):
        workers = [self.worker()]
        for key in "good1", "good2", "bad":
            self.assertEqual(self.node.request("POST", f"/v1/send/rooms/{key}?method=convert", "{}").status, 202)

        def letters():
            return [letter["path"] for letter in self.node.request("GET", "/v1/deadletters").json["dead_letters"]]

        def is_over():
            if workers[-1].poll() is not None:
                # The good messages have now died more often than they have attempts.
                if len(workers) == 3:
                    (self.mesh.folder / "released").touch()
                workers.append(self.worker(wait=False))
            return letters() and len(list(self.mesh.folder.glob("converted-*"))) == 2

        wait_until("the good documents are converted", is_over)
        self.assertEqual(letters(), ["/rooms/bad"])
