"""What a node knows when it says ready, and the health check by which workers leave a node that is cut off."""

import contextlib
import http.client
import json
import signal
import unittest

from fault_support import apply_flows
from support import PATIENCE, MeshCase, wait_until


class Connected(MeshCase):
    def test_a_node_that_has_lost_all_others_is_ready_but_not_connected(self):
        def connected():
            return alpha.request("GET", "/readyz?connected=true").status

        alpha = self.mesh.create("alpha")
        self.assertEqual(connected(), 200)
        beta = self.mesh.join("beta")
        self.mesh.wait_members(2)
        self.assertEqual(connected(), 200)
        beta.kill()
        wait_until("alpha is cut off", lambda: connected() == 503)
        self.assertEqual(alpha.request("GET", "/readyz").status, 200)
        beta.start()
        wait_until("alpha is connected again", lambda: connected() == 200)


class CatchingUp(MeshCase):
    def define(self, node, name):
        """Applies a flow, and returns a new API key."""
        apply_flows([node], **{name: []})
        return node.request("POST", "/v1/apikeys", json.dumps({"name": name, "role": "invoker"})).json["key"]

    def start(self, node, *flags):
        node.start("--http", f"{self.mesh.address}:7950", *flags, wait=False)

    def get(self, path, key):
        """The status of the answer, or None while the node does not listen."""
        connection = http.client.HTTPConnection(self.mesh.address, 7950, timeout=PATIENCE)
        with contextlib.closing(connection), contextlib.suppress(ConnectionError):
            connection.request("GET", path, headers={"Authorization": f"Bearer {key}"})
            return connection.getresponse().status

    def first_final_answer(self, path, key):
        return wait_until("a final answer", lambda: (status := self.get(path, key)) != 503 and status, poll=0.001)

    def test_a_new_node_answers_503_until_it_has_the_agents_and_keys(self):
        alpha, beta = self.mesh.create("alpha"), self.mesh.node("beta")
        key = self.define(alpha, "early")
        alpha.process.send_signal(signal.SIGSTOP)
        self.start(beta, "--join", alpha.address, "--token-file", self.mesh.token_file)
        self.assertEqual(wait_until("beta listens", lambda: self.get("/v1/agents/early", key)), 503)
        expected = {"/readyz": 503, "/v1/definitions": 503, "/v1/status": 200, "/v1/logs": 200, "/metrics": 200}
        self.assertEqual({path: beta.request("GET", path).status for path in expected}, expected)
        alpha.process.send_signal(signal.SIGCONT)
        self.assertEqual(self.first_final_answer("/v1/agents/early", key), 200)
        self.assertEqual(beta.request("POST", "/v1/agents/early/run", '{"input": 1}').json["output"], 1)

    def test_a_restarted_node_knows_what_has_changed_while_it_was_away(self):
        alpha, beta, gamma = self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")
        self.mesh.wait_replicas()
        revoked = self.define(beta, "early")
        beta.stop()
        key = self.define(alpha, "late")
        self.succeed(alpha.command("apikey", "revoke", "early"))
        self.start(beta)
        self.assertEqual(self.first_final_answer("/v1/agents/late", key), 200)
        self.assertEqual(self.get("/v1/agents/early", revoked), 401)

        # The others come back at new addresses, so only the seed can tell it.
        for node in beta, alpha, gamma:
            node.kill()
        alpha.start("--bind", f"{self.mesh.address}:7946", wait=False)
        gamma.start("--join", f"{self.mesh.address}:7946")
        alpha.wait_ready()
        key = self.define(alpha, "later")
        self.start(beta, "--join", alpha.address)
        self.assertEqual(self.first_final_answer("/v1/agents/later", key), 200)


if __name__ == "__main__":
    unittest.main()
