"""Damaged replicas in a running mesh: they are told wherever an operator looks, and the mend that is named works."""
import json
import shutil
import unittest

from support import MeshCase


class Damage(MeshCase):
    def call(self, node, body):
        return node.request("POST", "/v1/call/meshnode/queue/a", json.dumps(body)).json

    def test_damage_is_told_and_can_be_mended(self):
        alpha = self.mesh.create("alpha")
        beta, gamma = (self.mesh.join(name) for name in ("beta", "gamma"))
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        self.assertEqual(self.call(alpha, {"push": 1}), {"value": 1})
        address = gamma.address
        gamma.stop()
        # Its watermark stays, and knows what was there.
        shutil.rmtree(gamma.data / "db")
        gamma.start("--bind", address)

        self.assertEqual(gamma.log.read_text().count("damaged and stopped"), 1)
        self.assertRegex(" ".join(gamma.status()["node"]["warnings"]), r"damaged and stopped.*meshnode leave")
        self.assertRegex(gamma.request("GET", "/metrics").body.decode(), r"(?m)^meshnode_replicas_damaged 25[67]")
        doctor = gamma.command("doctor")
        self.assertEqual(doctor.returncode, 1)
        self.assertIn("damaged and stopped", doctor.stdout)
        self.assertEqual(self.call(gamma, {"push": 2}), {"value": 2})

        # While nobody can take its place it stays.
        addresses = {node: node.address for node in (alpha, beta)}
        for node in addresses:
            node.stop()
        self.mesh.wait_members(2, "left", nodes=[gamma])
        self.refuse(gamma.command("leave", "--timeout", "1s"), 5, "the node stays")
        for node, address in addresses.items():
            node.start("--bind", address)

        self.succeed(gamma.command("leave"))
        gamma.wait_exit()
        self.mesh.wait_replicas([alpha, beta, self.mesh.join("delta")])
        self.assertEqual([self.call(alpha, {"pop": True})["value"] for _ in range(3)], [1, 2, None])


if __name__ == "__main__":
    unittest.main()
