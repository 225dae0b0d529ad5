"""A mesh of 67b6fa7 is upgraded one node at a time, under a load of runs, and loses none."""

import os
import pathlib
import unittest

from released_support import FIXTURES, released_sdk
from run_load import RunLoad
from support import MeshCase, Node


class UpgradeRuns(MeshCase):
    def restart(self, node: Node, binary: str) -> None:
        address = node.address
        self.assertEqual(node.stop(), 0)
        self.load.wait_for_progress()
        self.mesh.binary = binary
        node.start("--bind", address)
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        node.wait_until("the next node can go", lambda: node.command("status", "--replicated").returncode == 0)
        self.load.wait_for_progress()

    def test_rolling_upgrade(self) -> None:
        new, self.mesh.binary = self.mesh.binary, str(pathlib.Path(os.environ["MESHNODE_67B6FA7"]).resolve())
        nodes = [self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.mesh.wait_replicas()
        # The workers stay on the release's SDK.
        self.load = RunLoad(self.mesh, nodes, seed=1, **released_sdk(self.mesh, FIXTURES / "67b6fa7"))
        with self.load.running():
            for node in nodes[1], nodes[0], nodes[2]:
                print(f"upgrading {node.name} after {len(self.load.accepted)} runs", flush=True)
                self.restart(node, new)
            self.load.wait_for_progress()
        self.assertEqual(self.load.broken_promises(), [])
        self.succeed(nodes[0].command("partitions", "--verify"))


if __name__ == "__main__":
    unittest.main()
