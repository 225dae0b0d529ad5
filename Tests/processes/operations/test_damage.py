"""Damaged replicas in a running mesh: they are told wherever an operator looks, and are rebuilt from their peers."""
import json
import re
import shutil
import unittest

from support import MeshCase


class Damage(MeshCase):
    def call(self, node, body):
        return node.request("POST", "/v1/call/meshnode/queue/a", json.dumps(body)).json

    def test_damage_is_told_and_rebuilt(self):
        alpha = self.mesh.create("alpha")
        beta, gamma = (self.mesh.join(name) for name in ("beta", "gamma"))
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        self.assertEqual(self.call(alpha, {"push": 1}), {"value": 1})
        address = gamma.address
        addresses = {node: node.address for node in (alpha, beta)}
        for node in alpha, beta, gamma:
            node.kill()
        # Its watermark stays, and knows what was there.
        shutil.rmtree(gamma.data / "db")
        gamma.start("--bind", address)

        self.assertEqual(gamma.log.read_text().count("damaged and stopped"), 1)
        self.assertRegex(" ".join(gamma.status()["node"]["warnings"]), r"damaged and stopped.*rebuilds them")
        damaged = lambda: re.search(r"(?m)^meshnode_replicas_damaged (\d+)", gamma.request("GET", "/metrics").body.decode())[1]
        self.assertIn(damaged(), ("256", "257"))
        doctor = gamma.command("doctor")
        self.assertEqual(doctor.returncode, 1)
        self.assertIn("damaged and stopped", doctor.stdout)
        # While nobody can take its place it stays.
        self.refuse(gamma.command("leave", "--timeout", "1s"), 5, "the node stays")

        for node, address in addresses.items():
            node.start("--bind", address, wait=False)
        gamma.wait_until("the replicas are rebuilt", lambda: gamma.command("status", "--replicated").returncode == 0, poll=0.3)
        self.assertEqual(damaged(), "0")
        # The rebuilt replicas survive a restart, and make a quorum.
        alpha.kill()
        self.mesh.restart([gamma])
        self.assertEqual(self.call(gamma, {"push": 2}), {"value": 2})
        self.assertEqual([self.call(gamma, {"pop": True})["value"] for _ in range(3)], [1, 2, None])


if __name__ == "__main__":
    unittest.main()
