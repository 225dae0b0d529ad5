"""Nodes of 0.7.0 and of this build join one mesh and share their actors, until all are upgraded."""

import unittest

from support import DATA_FORMAT, MeshCase, wait_format
from upgrade_support import program_in


class UpgradeJoins(MeshCase):
    def setUp(self) -> None:
        super().setUp()
        self.new, self.old = self.mesh.binary, program_in("MESHNODE_6AEA89E")

    def test_both_builds_join_a_mesh_that_is_being_upgraded(self) -> None:
        """A new node of 0.7.0 needs a seed of 0.7.0, since it cannot yet prove that its mesh has no older member."""
        self.mesh.binary = self.old
        alpha = self.mesh.create("alpha")
        self.mesh.binary = self.new
        beta = self.mesh.join("beta", seed=alpha)
        self.mesh.wait_members(2)
        self.mesh.binary = self.old
        gamma = self.mesh.join("gamma", seed=alpha)
        self.mesh.binary = self.new
        delta = self.mesh.join("delta", seed=beta)
        self.mesh.wait_members(4)
        self.mesh.wait_replicas()
        for count, node in enumerate((alpha, beta, gamma, delta), 1):
            response = node.request("POST", "/v1/call/meshnode/counter/joins", '{"add":1}')
            self.assertEqual((response.status, response.json), (200, {"value": count}))

    def test_a_key_with_a_slot_has_one_effect_across_the_upgrade(self) -> None:
        def add(number: int) -> int:
            key = {"Idempotency-Key": f"~{'a' * 32}.0.{number}"}
            return alpha.request("POST", "/v1/call/meshnode/counter/slot", '{"add":1}', key).json["value"]

        self.mesh.binary = self.old
        alpha = self.mesh.create("alpha")
        self.assertEqual([add(1), add(2)], [1, 2])
        self.assertEqual(alpha.stop(), 0)
        self.mesh.binary = self.new
        wait_format(alpha.start())
        self.assertEqual([add(2), add(3), add(3), add(1), add(4)], [2, 3, 3, 1, 4])

    def test_the_old_program_is_refused_once_every_member_is_upgraded(self) -> None:
        self.mesh.binary = self.old
        alpha = self.mesh.create("alpha")
        self.assertEqual(alpha.stop(), 0)
        self.mesh.binary = self.new
        wait_format(alpha.start())
        self.mesh.binary = self.old
        joined = self.refused_start("--join", alpha.address, "--token-file", self.mesh.token_file)
        self.refuse(joined, 1, "different protocol version")
        self.assertEqual(len(alpha.status()["members"]), 1)
        self.assertEqual(alpha.stop(), 0)
        self.refuse(self.refused_start(data=alpha.data), 1, f"has format {DATA_FORMAT}", "nothing was changed")


if __name__ == "__main__":
    unittest.main()
