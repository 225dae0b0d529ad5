"""A test case whose nodes have networks of their own."""

import json

import namespaces
from support import MeshCase

WHY_NOT = namespaces.unavailable()


class WireCase(MeshCase):
    """A mesh of nodes, each on a host of its own."""

    hosts = 3

    def setUp(self):
        if WHY_NOT:
            self.skipTest(f"NOT TESTED HERE: {WHY_NOT}")
        super().setUp()
        self.wire = namespaces.Wire(self.hosts)
        self.addCleanup(self.wire.close)
        # Cleanups run last first: processes end before their namespaces.
        self.addCleanup(self.mesh.close)

    def start(self, count, *flags):
        self.mesh.create("node-1", *flags, host=self.wire.hosts[0])
        for index in range(1, count):
            self.mesh.join(f"node-{index + 1}", *flags, host=self.wire.hosts[index])
        self.mesh.wait_members(count)
        return self.mesh.nodes

    def member(self, node, name):
        return next(member for member in node.status()["members"] if member["name"] == name)

    def no_other_doubt(self, *nodes):
        """Nobody was ever suspected: neither now nor in the history of any member."""
        for node in nodes:
            for member in node.status()["members"]:
                why = json.loads(self.succeed(node.command("status", "--why", member["id"], "--format", "json")).stdout)
                states = [change["to"] for change in why["changes"]]
                self.assertEqual(set(states) - {"alive"}, set(), f"{node.name} of {member['name']}: {why}")
