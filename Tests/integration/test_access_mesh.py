"""API keys in a mesh of three nodes."""

import http.client
import unittest

from access_support import AccessCase
from scripted import TOKENS_IN, TOKENS_OUT, echo


class KeysInAMesh(AccessCase):
    def test_a_key_its_budget_and_its_revocation_hold_on_every_node(self):
        beta, gamma = (self.mesh.join(name, "--http", f"{self.mesh.address}:0") for name in ("beta", "gamma"))
        self.nodes += [beta, gamma]
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        agent, key = self.agent(self.model(echo)), self.key("worker", tokens_per_day=2 * (TOKENS_IN + TOKENS_OUT))

        def status(node):
            return self.fetch(key, "GET", "/v1/agents", status=None, node=node).status

        for node, expected in zip(self.nodes, (200, 200, 429), strict=True):
            node.wait_until("it knows the key", lambda node=node: status(node) == 200)
            self.fetch(key, "POST", f"/v1/agents/{agent}/run", {"input": "hi"}, expected, node=node)

        address = gamma.address
        gamma.kill()
        with self.opened(key, "GET", "/v1/subjects/news", node=beta) as stream:
            self.assertEqual(stream.status, 200)
            path = f"/v1/apikeys/{self.name_of(key)}"
            self.node.wait_until("it is revoked", lambda: self.node.request("DELETE", path).status == 200)
            self.assertRaises(http.client.IncompleteRead, stream.read)
        gamma.start("--bind", address)
        gamma.wait_until("it hears of the revocation", lambda: status(gamma) == 401)


if __name__ == "__main__":
    unittest.main()
