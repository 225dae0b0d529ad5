"""Networks that are broken between two nodes only: whoever does not reach a leader is served through a third node."""
import unittest

from namespaces import Wire, unavailable
from support import MeshCase

WHY_NOT = unavailable()


class PartialCut(MeshCase):
    def setUp(self):
        if WHY_NOT:
            self.skipTest(f"NOT TESTED HERE: {WHY_NOT}")
        super().setUp()
        self.wire = Wire(3)
        self.addCleanup(self.wire.close)
        self.addCleanup(self.mesh.close)

    def test_a_node_that_is_cut_off_from_a_leader_only_is_served_all_the_same(self):
        alpha = self.mesh.create("alpha", host=self.wire.hosts[0])
        beta = self.mesh.join("beta", host=self.wire.hosts[1])
        gamma = self.mesh.join("gamma", host=self.wire.hosts[2])
        self.mesh.wait_members(3)
        self.mesh.wait_replicas([alpha, beta, gamma])
        alpha.host.drop(f"ip saddr {beta.host.address}")
        beta.host.drop(f"ip saddr {alpha.host.address}")
        # The first of them waits until the leader's silence is noticed; the mesh keeps its leaders, for the third hears them.
        for value in 1, 2:
            for number in range(12):
                reply = beta.request(
                    "POST", f"/v1/call/meshnode/counter/{number}", '{"add":1}', {"Meshnode-Deadline-Ms": "20000"}, timeout=30)
                self.assertEqual((reply.status, reply.json), (200, {"value": value}), reply.body)
                reply = beta.request(
                    "POST", f"/v1/send/meshnode/echo/{number}", "1", {"Meshnode-Deadline-Ms": "20000"}, timeout=30)
                self.assertEqual(reply.status, 202, reply.body)
        led = {
            replica["node"] for partition in gamma.request("GET", "/v1/partitions").json["partitions"]
            for replica in partition["replicas"] if replica["role"] == "leader"}
        self.assertIn("alpha", led)


if __name__ == "__main__":
    unittest.main()
