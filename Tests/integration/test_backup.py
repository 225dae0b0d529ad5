"""A backup of a mesh under load is restored on new nodes, as docs/guides/operating.md describes it."""

import unittest

from agent_support import AgentCase
from machines_support import Load, MachineCase, call
from scripted import echo

ALL = "/v1/definitions?kind=all"
RELAYS = ("a", "b")
CHAIN = [f"/meshnode/counter/chain-{place}" for place in range(6)]


class Backup(AgentCase, MachineCase):
    node_names = ("alpha", "beta", "gamma")

    def add_in_order(self, number):
        """Each counter is written after the one before it, so a consistent cut never shows a later one ahead."""
        for path in CHAIN:
            call(self.nodes[1], path, {"add": 1}, f"add-{number}")

    def test_a_backup_under_load_restores_consistently(self):
        alpha = self.node
        self.apply_relay(alpha)
        finished = self.ask(self.agent(self.model(["done"])))["id"]
        gate = self.gate()
        slow = self.model([gate, "late"])
        unfinished = self.start(self.agent(slow))
        talker = self.agent(self.model(echo))
        loads = [
            Load(self.add_in_order),
            Load(lambda number: self.ask(talker, str(number), session="s")),
            *(Load(lambda number, key=key: call(alpha, f"/relay/{key}", 1, f"n-{number}")) for key in RELAYS),
        ]
        alpha.wait_until("the load runs", lambda: slow.requests and all(each.done > 2 or each.error for each in loads))
        before = [load.done for load in loads]
        file = self.mesh.folder / "mesh.backup"
        self.succeed(self.nodes[2].command("backup", file))
        after = [load.done for load in loads]
        self.succeed(self.nodes[2].command("backup", file.with_suffix(".plain"), "--uncompressed"))
        link = self.mesh.folder / "link.backup"
        link.symlink_to(file)
        self.assertIn("not a regular file", self.nodes[2].command("backup", link).stderr)
        self.assertTrue(link.is_symlink())
        alpha.wait_until("writes go on", lambda: loads[0].done > after[0] or loads[0].error)
        for load in loads:
            load.stop()
        for node in self.nodes:
            node.kill()
        gate.set()
        self.assertEqual(file.stat().st_mode & 0o777, 0o600)
        self.check_bad_restores(file)

        delta = self.mesh.node("delta")
        self.succeed(self.mesh.command("restore", file, "--no-paused", "--data", delta.data))
        # It knows the definitions from its first moment, and so can tell those that join.
        self.assertIn(talker, [each["name"] for each in delta.start().request("GET", ALL).json["definitions"]])
        self.mesh.keep_token(delta)
        others = [self.mesh.join(name, seed=delta) for name in ("epsilon", "zeta")]
        self.wait_replicated(delta)
        node = others[0]

        chain = [call(node, path, {"read": True}) for path in CHAIN]
        self.assertEqual(chain, sorted(chain, reverse=True))
        self.assertLessEqual(chain[0] - chain[-1], 1)
        self.assertTrue(before[0] <= chain[-1] <= after[0] + 1, (before, chain, after))
        for place, key in enumerate(RELAYS, start=2):
            # This message comes after any that waited in the backup.
            count = call(node, f"/relay/{key}", 1, "restored")
            self.assertTrue(before[place] < count <= after[place] + 2, (before, count, after))
            self.wait_relayed(node, key, count)
        self.assertEqual(self.get(f"/v1/runs/{finished}", node=node)["status"], "completed")
        self.wait_run(unfinished, node=node)
        self.assertEqual(self.post_run(talker, {"input": "last", "session": "s"}, node=node)["status"], "completed")
        asked = [text for role, text in self.conversation(talker, "s", node=node) if role == "user"]
        self.assertGreater(len(asked), before[1])
        self.assertEqual(asked, [*map(str, range(1, len(asked))), "last"])

        # An original node stays out even if it is given the new token.
        alpha.start("--join", delta.address, "--token-file", self.mesh.token_file)
        self.wait_warning(alpha, "does not admit this node")
        self.assertEqual(sorted(each["name"] for each in delta.status()["members"]), ["delta", "epsilon", "zeta"])

    def check_bad_restores(self, file):
        self.refuse(self.mesh.command("restore", file, "--data", self.node.data), 1, "already holds a node")
        whole = file.read_bytes()
        packed, plain = bytearray(whole), bytearray(file.with_suffix(".plain").read_bytes())
        packed[-1] ^= 1
        plain[-6] ^= 1
        cases = {"is not a backup": b"hello", "truncated": whole[: len(whole) // 8]}
        cases |= {"corrupt": bytes(packed), "checksum": bytes(plain)}
        for number, (complaint, content) in enumerate(cases.items()):
            bad, data = self.mesh.folder / "bad", self.mesh.folder / f"bad-{number}"
            bad.write_bytes(content)
            self.refuse(self.mesh.command("restore", bad, "--data", data), 1, complaint)
        self.refuse(self.refused_start(data=data), 1, "restore into it did not finish")
        doctor = self.mesh.command("doctor", "--data", data, "--bind", f"{self.mesh.address}:0", "--http", "none")
        self.assertEqual(doctor.returncode, 1)
        self.assertIn("cannot be used", doctor.stdout)
        self.succeed(self.mesh.command("restore", file, "--data", data))
        self.assertEqual(self.mesh.node(data.name).start().request("GET", "/readyz").status, 200)


if __name__ == "__main__":
    unittest.main()
