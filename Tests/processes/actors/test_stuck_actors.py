"""`status` and `doctor` name actors that cannot run, and repairs need no worker."""

import json

from repair_support import listed, post, serve_actors
from support import NodeCase


class Stuck(NodeCase):
    def test_actors_without_a_worker_or_a_definition_are_named_and_can_be_repaired(self) -> None:
        node = self.node
        worker = serve_actors(self.mesh, [node])
        worker.process.terminate()
        node.wait_until("it has gone", lambda: not node.request("GET", "/v1/workers").json["workers"])
        sent = [post(node, "send", "/accounts/a", "credit", amount=amount)["id"] for amount in (1, 10)]
        post(node, "send", "/accounts/b", "credit", amount=1)
        post(node, "send", "/vaults/a", "credit", amount=1)
        self.cli("delete", "vault")

        def warnings() -> str:
            return "\n".join(node.status()["node"]["warnings"])

        self.assertIn("1 actor is stuck with 1 message (/vaults/a: no definition matches its path)", warnings())
        node.wait_until("status warns", lambda: "2 actors of account are stuck with 3 messages" in warnings(), poll=0.5)
        self.assertIn("'meshnode actors --stuck'", warnings())
        self.assertEqual(listed(node, "/accounts/a")["stuck"], "no attached worker serves it")
        self.assertIn("meshnode_actors_stuck 3", node.request("GET", "/metrics").body.decode())
        self.assertIn("2 actors of account are stuck", node.command("doctor").stdout)
        bundle = json.dumps(node.request("GET", "/v1/doctor/bundle").json)
        self.assertIn("2 actors of account are stuck", bundle)
        self.assertNotIn("/accounts/a", bundle)

        self.assertIn(sent[0], self.cli("actors", "retry", "/accounts/a"))
        self.assertIn(sent[0], self.cli("actors", "skip", "/accounts/a", "--message", sent[0]))
        self.cli("actors", "skip", "/vaults/a")
        self.cli("state", "set", "/accounts/a", "balance", "100")
        [account] = node.request("GET", "/v1/actor-types").json["types"]
        self.assertEqual((account["workers"], account["waiting"], account["dead_letters"]), (0, 2, 1))
        serve_actors(self.mesh, [node])
        self.assertEqual(post(node, "call", "/accounts/a", "credit", amount=0), 110)
        node.wait_until("none is stuck", lambda: "stuck" not in warnings())
        self.assertIn("2 dead letters", warnings())
