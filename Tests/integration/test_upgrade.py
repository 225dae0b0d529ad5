"""A mesh on the last release is upgraded one node at a time, under load, and loses nothing."""

import os
import pathlib
import sys
import unittest

from support import MeshCase, Node, wait_until
from upgrade_load import Writer, post

# Counts its messages in the actor's state, so a lost or a repeated turn shows in the total.
TALLY = """
import json, sys
for line in sys.stdin:
    message = json.loads(line)
    count = (message.get("state") or 0) + message["body"]
    print(json.dumps({"id": message["id"], "reply": {"value": count}, "state": count}), flush=True)
"""


class Upgrade(MeshCase):
    def setUp(self):
        super().setUp()
        self.new = self.mesh.binary
        self.old = str(pathlib.Path(os.environ["MESHNODE_RELEASED"]).resolve())
        self.writers = []

    def start_load(self, nodes):
        self.apply(nodes[0], "tally", "/tally/{key}", [sys.executable, "-c", TALLY])
        for number, verb in enumerate(["call", "call", "send"]):
            self.writers.append(Writer(nodes, verb, f"/meshnode/counter/{number}", '{"add":1}', '{"add":0}'))
            self.writers.append(Writer(nodes, verb, f"/tally/{number}", "1", "0"))
        for writer in self.writers:
            writer.start()
        self.addCleanup(self.stop_load)

    def stop_load(self):
        for writer in self.writers:
            writer.stopped.set()
        for writer in self.writers:
            writer.join()

    def wait_for_progress(self):
        goals = [writer.count + 10 for writer in self.writers]

        def reached():
            self.assertEqual([writer.error for writer in self.writers if writer.error], [])
            return all(writer.count >= goal for writer, goal in zip(self.writers, goals, strict=True))

        wait_until("every writer goes on", reached)

    def restart(self, node, binary):
        address = node.address
        self.assertEqual(node.stop(), 0)
        self.wait_for_progress()
        self.mesh.binary = binary
        node.start("--bind", address)
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        if binary == self.new:
            node.wait_until("the next node can go", lambda: node.command("status", "--replicated").returncode == 0)
        self.wait_for_progress()

    def assert_waits_for(self, node, names):
        """The agent routes are off, and their error names exactly the members that still run the release."""

        def names_them():
            response = node.request("GET", "/v1/agents")
            self.assertEqual(response.status, 503, response.body)
            return [each.name for each in self.mesh.nodes if each.name.encode() in response.body] == names

        node.wait_until(f"{node.name} asks to upgrade {names}", names_them)

    def assert_lists_actors(self, new: Node, old: Node) -> None:
        def page(node: Node, query: str) -> tuple[list[str], str | None]:
            answer = node.request("GET", "/v1/actors?prefix=/tally/" + query).json
            return [actor["path"] for actor in answer["actors"]], answer.get("next")

        paths = [f"/tally/{number}" for number in range(3)]
        for node, query, expected in [
            (old, "", (paths, None)),
            (new, "&limit=2", (paths[:2], paths[1])),
            (new, f"&after={paths[1]}", (paths[2:], None)),
        ]:
            wait_until(f"{node.name} lists {expected}", lambda n=node, q=query, e=expected: page(n, q) == e)

    def test_rolling_upgrade(self):
        self.mesh.binary = self.old
        alpha = self.mesh.create("alpha")
        nodes = [alpha, self.mesh.join("beta"), self.mesh.join("gamma")]
        _, beta, gamma = nodes
        self.mesh.wait_replicas()
        self.start_load(nodes)
        self.wait_for_progress()

        self.restart(beta, self.new)
        self.assert_waits_for(beta, ["alpha", "gamma"])
        # Until the last node is upgraded, a node can go back.
        self.restart(beta, self.old)
        self.restart(alpha, self.new)
        self.restart(beta, self.new)
        self.assert_waits_for(alpha, ["gamma"])
        self.apply(alpha, "mixed", "/mixed/{key}", [sys.executable, "-c", TALLY])
        self.assertEqual(post([gamma], "/v1/call/mixed/a", "2", "first").json, {"value": 2})
        self.assert_lists_actors(alpha, gamma)

        self.restart(gamma, self.new)
        for node in nodes:
            node.wait_until("agents are on", lambda node=node: node.request("GET", "/v1/agents").status == 200)
        self.wait_for_progress()
        self.stop_load()
        for writer in self.writers:
            self.assertIsNone(writer.error)
            self.assertEqual(writer.total(), writer.count, writer.actor)
        self.succeed(alpha.command("partitions", "--verify"))

        self.mesh.binary = self.old
        refused = self.refused_start("--join", alpha.address, "--token-file", self.mesh.token_file)
        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("speaks another version of the protocol", refused.stderr)
        self.assertEqual(len(alpha.status()["members"]), 3)


if __name__ == "__main__":
    unittest.main()
