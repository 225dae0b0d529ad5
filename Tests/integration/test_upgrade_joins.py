"""Nodes of 0.6.0 and of this build join through each other, and then share their actors."""

import os
import unittest
from pathlib import Path

from support import MeshCase


class UpgradeJoins(MeshCase):
    def setUp(self) -> None:
        super().setUp()
        self.new, self.old = self.mesh.binary, str(Path(os.environ["MESHNODE_0AF5CC3"]).resolve())

    def test_each_build_joins_through_the_other(self) -> None:
        self.mesh.binary = self.old
        alpha = self.mesh.create("alpha")
        self.mesh.binary = self.new
        beta = self.mesh.join("beta", seed=alpha)
        self.mesh.wait_members(2)
        self.mesh.binary = self.old
        gamma = self.mesh.join("gamma", seed=beta)
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        for count, node in enumerate((alpha, beta, gamma), 1):
            response = node.request("POST", "/v1/call/meshnode/counter/joins", '{"add":1}')
            self.assertEqual((response.status, response.json), (200, {"value": count}))


if __name__ == "__main__":
    unittest.main()
