"""Six nodes evict one member and then lose three more, so some partitions lose every replica."""

import json
import unittest

from machines_support import KEYS, MachineCase, call


class Recovery(MachineCase):
    def test_two_survivors_of_five_recover_and_their_outboxes_flow(self):
        first = self.mesh.create("n1")
        others = [self.mesh.join(f"n{number}") for number in range(2, 7)]
        self.wait_replicated(first)
        evicted = others.pop()
        evicted.kill()
        self.wait_down(first, evicted)
        self.succeed(first.command("evict", evicted.name))
        self.wait_replicated(first)
        self.apply_relay(first)
        self.assertEqual(self.each_key(lambda key: call(first, f"/relay/{key}", 1, "first")), [1] * len(KEYS))
        for key in KEYS:
            self.wait_relayed(first, key, 1)

        def share(node):
            partitions = first.request("GET", "/v1/partitions").json["partitions"]
            return sum(replica["node"] == node.name for each in partitions for replica in each["replicas"])

        # New members get their share after a minute.
        first.wait_until("every node holds replicas", lambda: min(map(share, others)) > share(first) // 3, poll=1)
        self.wait_replicated(first)
        nodes = sorted([first, *others], key=share)
        survivors, lost = nodes[:2], nodes[2:]
        for node in lost:
            node.kill()
        node = survivors[0]
        for survivor in survivors:
            self.wait_down(survivor, *lost)
        done = json.loads(self.succeed(node.command("recover", "--accept-loss", "-o", "json")).stdout)
        self.assertEqual(done["evicted"], sorted(each.name for each in lost))
        self.assertTrue(done["lost"] and done["possibly_stale"], done)

        # Whichever end of a stream has forgotten it, a new message arrives exactly once.
        before = self.each_key(lambda key: self.relayed(node, key))
        self.each_key(lambda key: call(node, f"/relay/{key}", 100, "second"))
        for key in KEYS:
            node.wait_until(f"relay {key} delivers", lambda key=key: self.relayed(node, key) >= 100, poll=0.1)
            # The first message may come again from a source that forgot its delivery.
            self.assertIn(self.relayed(node, key) - before[key], (100, 101))
        self.mesh.join("fresh", seed=node)
        self.wait_replicated(node)
        node.wait_until("the replicas are equal", lambda: node.command("partitions", "--verify").returncode == 0)


if __name__ == "__main__":
    unittest.main()
