"""Rows, events, callers, `destroy`, keys with paths and tokens for actors wait until no member runs 0.7.0."""

import contextlib
import json
import unittest
from typing import Any

from sdk_support import start_worker
from support import DATA_FORMAT, PATIENCE, MeshCase, Node, data_format, wait_format, wait_until
from upgrade_support import program_in

from meshlocal import UnixConnection  # isort: skip

ROOMS = """
from pydantic import BaseModel
from meshnode import Actor, Mesh, Table, method

mesh = Mesh()

class Count(BaseModel):
    posts: int = 0

@mesh.actor("/rooms/{name}", user="{name}")
class Room(Actor[Count]):
    lines = Table(int, str)

    @method(browser=True)
    async def post(self, text: str) -> None:
        self.state.posts += 1
        self.lines.put(self.state.posts, f"{self.ctx.caller.user}: {text}")
        self.ctx.emit("posted", text)

    @method(readonly=True)
    async def read(self) -> list[str]:
        return [line for _, line in await self.lines.list()]

    @method
    async def close(self) -> None:
        self.ctx.destroy()
"""
KEY = {"name": "backend", "role": "invoker", "paths": ["/rooms/*"]}
TOKEN = {"actors": ["/rooms/ann"], "user": "ann"}
REFUSAL = "need every member at this release"
UNFINISHED = "is unfinished, and its new features wait for"


class UpgradeGate(MeshCase):
    def post(self, node: Node, path: str, body: Any, status: int = 200, token: str = "") -> Any:
        headers = {"Meshnode-Deadline-Ms": str(PATIENCE * 1000)}
        headers |= {"Authorization": f"Bearer {token}"} if token else {}
        response = node.request("POST", path, json.dumps(body), headers)
        self.assertEqual(response.status, status, response.body)
        return response

    def restart(self, node: Node, program: str, members: int = 2) -> None:
        address = node.address
        self.assertEqual(node.stop(), 0)
        self.mesh.binary = program
        node.start("--bind", address)
        self.mesh.wait_members(members)
        self.mesh.wait_replicas()

    def restore_with(self, program: str, node: Node, name: str) -> Any:
        """Takes a backup at the node, and returns the result of that program's `restore`."""
        backup, running = self.mesh.folder / f"{name}.backup", self.mesh.binary
        self.succeed(node.command("backup", backup))
        self.mesh.binary = program
        result = self.mesh.command("restore", backup, "--data", self.mesh.folder / name)
        self.mesh.binary = running
        return result

    def first_event(self, node: Node, target: str) -> Any:
        with contextlib.closing(UnixConnection(node.data / "api.sock", PATIENCE)) as connection:
            connection.request("GET", target)
            with connection.getresponse() as response:
                self.assertEqual(response.status, 200)
                data = (line.removeprefix(b"data: ") for line in response if line.startswith(b"data: "))
                self.assertEqual(json.loads(next(data)), {})
                return json.loads(next(data))

    def check_features(self, alpha: Node, beta: Node) -> None:
        self.post(beta, "/v1/apikeys", KEY, 201)
        token = self.post(beta, "/v1/tokens", TOKEN).json["token"]
        first = self.post(alpha, "/v1/call/rooms/ann?method=post", {"text": "one"}, token=token)
        self.post(beta, "/v1/call/rooms/ann?method=post", {"text": "two"}, token=token)
        self.assertEqual(self.post(alpha, "/v1/call/rooms/ann?method=read", {}).json, ["ann: one", "ann: two"])
        events = f"/v1/events/rooms/ann?after={first.headers['Meshnode-Position']}"
        self.assertEqual(self.first_event(alpha, events), {"name": "posted", "data": "two"})
        self.post(beta, "/v1/call/rooms/ann?method=close", {})
        self.assertEqual(self.post(alpha, "/v1/call/rooms/ann?method=read", {}).json, [])
        self.assertEqual(self.first_event(beta, events), {"reason": "new_life"})
        self.succeed(alpha.command("partitions", "--verify"))

    def test_status_names_the_member_that_the_upgrade_waits_for(self) -> None:
        new, self.mesh.binary = self.mesh.binary, program_in("MESHNODE_6AEA89E")
        alpha = self.mesh.create("alpha")
        self.mesh.binary = new
        beta = self.mesh.join("beta", seed=alpha)
        self.mesh.join("gamma", seed=alpha)
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()

        def shown() -> str:
            return self.succeed(beta.command("status")).stdout

        wait_until("status names alpha", lambda: f"{UNFINISHED} alpha (0.7.0): upgrade" in shown())
        wait_until("the mixed mesh is healthy", lambda: beta.status()["mesh"]["health"] == "healthy")
        wait_until("a node may stop", lambda: beta.command("status", "--replicated").returncode == 0)

        self.restart(alpha, new, members=3)
        wait_format(beta)
        self.assertNotIn(UNFINISHED, shown())

    def test_a_new_mesh_reports_no_upgrade_while_it_forms(self) -> None:
        for start, name in (self.mesh.create, "alpha"), (self.mesh.join, "beta"):
            node = start(name)

            def has_formed(node: Node = node) -> bool:
                self.assertNotIn(UNFINISHED, str(node.status()["node"]["warnings"]))
                return data_format(node) == DATA_FORMAT

            wait_until(f"{name} has the current formats", has_formed)

    def test_the_features_of_actors_wait_for_the_last_member(self) -> None:
        new, old = self.mesh.binary, program_in("MESHNODE_6AEA89E")
        self.mesh.binary = old
        alpha = self.mesh.create("alpha")
        self.mesh.binary = new
        beta = self.mesh.join("beta", seed=alpha)
        self.mesh.wait_members(2)
        self.mesh.wait_replicas()
        (file := self.mesh.folder / "rooms.py").write_text(ROOMS)

        worker = start_worker(self.mesh, [beta], file, wait=False)
        wait_until("the new node lets the worker wait", lambda: REFUSAL in worker.text())
        for path, body in ("/v1/apikeys", KEY), ("/v1/tokens", TOKEN):
            self.assertIn(REFUSAL, self.post(beta, path, body, 409).json["error"]["message"])
        for node in alpha, beta:
            self.assertEqual(node.request("GET", "/v1/apikeys").json["keys"], [])
            self.assertNotIn(b"/rooms/", node.request("GET", "/v1/definitions").body)
            self.assertEqual(data_format(node), DATA_FORMAT - 1)
        # The old program opens all that the new one has stored.
        self.succeed(self.restore_with(old, beta, "before"))
        self.restart(beta, old)
        wait_until("the old node lets the worker wait", lambda: "older than meshnode 0.8.0" in worker.text())
        self.restart(beta, new)
        self.assertIsNone(worker.process.poll(), worker.text())
        self.assertNotIn("serving", worker.text())

        self.restart(alpha, new)
        for node in alpha, beta:
            wait_format(node)
        wait_until("the same worker serves", lambda: "serving" in worker.text())
        self.check_features(alpha, beta)
        refused = self.restore_with(old, beta, "after")
        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("restore it with a newer meshnode", refused.stderr)


if __name__ == "__main__":
    unittest.main()
