"""Replacing, evicting and losing machines, as docs/guides/operating.md describes it."""

import json
import shutil
import signal
import unittest

from machines_support import KEYS, MachineCase, call


class Replacing(MachineCase):
    def test_two_of_three_nodes_are_reinstalled_one_after_the_other(self):
        alpha, beta, gamma = self.three()
        self.assertEqual(self.add(alpha, 1), [1] * len(KEYS))

        gamma.kill()
        self.refuse(alpha.command("status", "--replicated"), 1)
        self.assertEqual(alpha.request("GET", "/readyz").status, 200)
        self.assertIn("join new ones", self.wait_warning(alpha, "fewer than 3 replicas"))
        self.reinstall(gamma, seed=alpha)
        self.wait_replicated(gamma)
        self.assertEqual(self.succeed(gamma.command("status", "--replicated")).stdout, "replicated\n")

        # The first node's own command has no --join, so it creates a second mesh.
        address = alpha.address
        alpha.kill()
        shutil.rmtree(alpha.data)
        alpha.start("--bind", address)
        self.mesh.restart([beta])
        self.assertNotIn("rotated", self.wait_warning(beta, "second mesh"))
        self.wait_warning(alpha, "second mesh")
        for node in alpha, beta:
            self.assertIn("second mesh", node.command("doctor", "-o", "json").stdout)
        self.assertEqual(self.read(beta), [1] * len(KEYS))

        alpha.kill()
        self.reinstall(alpha, seed=beta)
        self.wait_replicated(alpha)
        self.assertEqual(self.add(alpha, 2), [2] * len(KEYS))
        for node in alpha, beta, gamma:
            node.wait_until(
                "the mesh is healthy",
                lambda node=node: (
                    node.status()["mesh"]["health"] == "healthy" and not node.status()["node"]["warnings"]
                ),
            )
        self.assertNotIn("is dead", beta.command("doctor").stdout)

        # Two members were called alpha, and neither is in a second mesh now.
        alpha.kill()
        gamma.wait_until(
            "both are dead",
            lambda: [each["state"] for each in gamma.status()["members"] if each["name"] == "alpha"] == ["dead"] * 2,
        )
        for node in beta, gamma:
            self.assertNotIn("second mesh", " ".join(node.status()["node"]["warnings"]))
        self.assertRegex(self.succeed(gamma.command("evict", "alpha")).stdout, r"evicted alpha \(\w+\), alpha \(\w+\)")
        self.assertNotIn("alpha", [each["name"] for each in gamma.status()["members"]])

    def test_a_copy_is_refused_and_the_survivor_of_two_evicts_the_other(self):
        alpha, beta = self.mesh.create("alpha"), self.mesh.join("beta")
        self.mesh.wait_replicas()
        self.apply_relay(alpha)
        self.assertEqual(self.add(alpha, 1), [1] * len(KEYS))

        clone = self.mesh.folder / "clone"
        self.freeze(beta)
        self.copy(beta, clone)
        beta.process.send_signal(signal.SIGCONT)
        self.assertEqual(self.add(beta, 2), [2] * len(KEYS))
        self.refuse(self.refused_start(data=clone), 1, "is a copy", beta.address)
        self.assertEqual(self.add(beta, 3), [3] * len(KEYS))

        self.refuse(alpha.command("evict", "beta"), 1, "beta is running")
        self.refuse(alpha.command("evict", "nobody"), 4, "no member is called")
        self.assertEqual(call(alpha, "/relay/a", 1, "before"), 1)
        beta.kill()
        self.refuse(self.refused_start(data=clone), 1, "is a copy")
        self.wait_down(alpha, beta)
        evicted = self.succeed(alpha.command("evict", "beta")).stdout
        self.assertIn("evicted beta\nnothing is missing: 256 partitions", evicted)
        self.assertEqual(self.add(alpha, 4), [4] * len(KEYS))
        self.assertEqual(call(alpha, "/relay/a", 1, "after"), 2)
        self.wait_relayed(alpha, "a", 2)
        self.assertEqual([member["name"] for member in alpha.status()["members"]], ["alpha"])

        self.mesh.restart([alpha])
        beta.start()
        self.wait_shut_out(beta, "evicted")
        self.assertRegex(self.wait_warning(beta, "shut this node out"), "keep its data directory.*--join")
        findings = beta.command("doctor", "-o", "json").stdout
        self.assertIn("shut this node out", findings)
        self.assertNotIn("meshnode recover", findings)
        self.assertEqual(self.add(alpha, 5), [5] * len(KEYS))


class Losing(MachineCase):
    def test_the_survivor_of_three_recovers(self):
        alpha, beta, gamma = self.three()
        self.apply_relay(alpha)
        self.assertIn("nothing to recover", self.succeed(alpha.command("recover", "--accept-loss")).stdout)
        self.assertEqual(self.add(alpha, 1), [1] * len(KEYS))
        self.assertEqual(call(alpha, "/relay/a", 1, "first"), 1)
        self.wait_relayed(alpha, "a", 1)
        alpha.wait_until("the replicas are equal", lambda: alpha.command("partitions", "--verify").returncode == 0)

        # The survivor misses the second round.
        address = gamma.address
        gamma.kill()
        self.assertEqual(self.add(alpha, 2), [2] * len(KEYS))
        alpha.kill()
        beta.kill()
        gamma.start("--bind", address)
        self.assertIn("meshnode recover", self.wait_warning(gamma, "have no leader"))
        self.refuse(gamma.command("evict", "alpha"), 1, "without a quorum", "meshnode recover")
        self.refuse(gamma.command("backup", self.mesh.folder / "backup"), 1, "no quorum")
        self.assertEqual(list(self.mesh.folder.glob("backup*")), [])
        preview = gamma.command("recover")
        self.refuse(preview, 1, "--accept-loss")
        self.assertIn("would evict alpha, beta\nthe latest acknowledged writes may be missing: 256", preview.stdout)

        done = json.loads(self.succeed(gamma.command("recover", "--accept-loss", "-o", "json")).stdout)
        self.assertEqual((done["evicted"], done["lost"]), (["alpha", "beta"], []))
        self.assertEqual((len(done["possibly_stale"]), done["meta_group"]), (256, "possibly_stale"))
        self.mesh.restart([gamma])
        self.assertEqual(self.add(gamma, 3), [2] * len(KEYS))
        self.assertEqual(call(gamma, "/relay/a", 1, "second"), 2)
        self.wait_relayed(gamma, "a", 2)

        alpha.start()
        self.wait_shut_out(alpha, "evicted")
        alpha.kill()
        for node in alpha, beta:
            self.reinstall(node, seed=gamma)
        self.wait_replicated(alpha)
        self.assertEqual(self.add(alpha, 4), [3] * len(KEYS))

    def test_a_node_from_an_old_snapshot_does_not_undo_writes_silently(self):
        alpha, beta, gamma = self.three()
        addresses = {node: node.address for node in (alpha, beta, gamma)}
        self.assertEqual(self.add(alpha, 1), [1] * len(KEYS))
        snapshot = self.mesh.folder / "snapshot"
        self.freeze(gamma)
        self.copy(gamma, snapshot)
        gamma.process.send_signal(signal.SIGCONT)
        beta.kill()
        for round in 2, 3:
            self.assertEqual(self.add(alpha, round), [round] * len(KEYS))
        gamma.kill()
        # The alarm needs alpha's commit marks, which reach its disk up to 100 ms after the commits.
        self.wait_down(alpha, gamma)
        alpha.kill()

        # No running node has seen the boot that the snapshot repeats, so nothing can refuse it.
        shutil.rmtree(gamma.data)
        shutil.copytree(snapshot, gamma.data)
        for node in beta, gamma:
            node.start("--bind", addresses[node], wait=False)
        beta.wait_ready()
        self.assertEqual(self.add(beta, 4), [2] * len(KEYS))
        alpha.start("--bind", addresses[alpha])

        def alarmed():
            for node in alpha, beta, gamma:
                if "acknowledged writes that the mesh has lost" in " ".join(node.status()["node"]["warnings"]):
                    return node
            return None

        node = alpha.wait_until("a node raises the alarm", alarmed, poll=0.2)
        self.assertEqual(node.status()["mesh"]["health"], "degraded")
        self.assertEqual(node.command("doctor").returncode, 1)
        self.assertEqual(node.stop(), 0)
        node.start("--bind", addresses[node])
        self.wait_warning(node, "acknowledged writes that the mesh has lost")


if __name__ == "__main__":
    unittest.main()
