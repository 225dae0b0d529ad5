"""Follows docs/guides/restoring.md, and checks that no token joins a restored mesh to its original."""

import json
import os
import re
import shlex
import signal
import socket
import subprocess
import unittest

from support import PATIENCE, ROOT, MeshCase

PAGE = (ROOT / "docs/guides/restoring.md").read_text()
FEW_PARTITIONS = {"MESHLOCAL_PARTITIONS": "4"}


def blocks(heading):
    section = PAGE.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return [block.splitlines() for block in re.findall(r"(?s)```sh\n(.*?)```", section)]


class RestoreCase(MeshCase):
    def setUp(self):
        super().setUp()
        self.live = self.mesh.create("node-a", environment=FEW_PARTITIONS)
        self.backup = self.mesh.folder / "mesh.backup"
        self.store("first")

    def node(self, name):
        return self.mesh.node(name, environment=FEW_PARTITIONS)

    def store(self, name):
        self.succeed(self.live.command("secrets", "set", name, "--host", "api.example.com", input="value-of-" + name))

    def secrets(self, node):
        return {each["name"]: each["status"] for each in node.request("GET", "/v1/secrets").json["secrets"]}

    def wait_warning(self, node, text):
        node.wait_until(f"it warns: {text}", lambda: text in " ".join(node.status()["node"]["warnings"]))

    def check_works_with(self, node, *others):
        status = node.status()
        self.assertEqual({each["name"] for each in status["members"]}, {each.name for each in (node, *others)})
        self.assertEqual(status["mesh"]["health"], "healthy")
        self.assertEqual(node.request("GET", "/readyz").status, 200)


class Guide(RestoreCase):
    def type(self, lines, node, **words):
        """Runs a block on a node, and returns what it has printed. A callable word is computed for each use."""
        printed = ""
        for line in lines:
            for word, value in {"/var/lib/meshnode": str(node.data), **words}.items():
                if word in line:
                    line = line.replace(word, value() if callable(value) else value)
            if line.startswith("meshnode start"):
                node.start(*shlex.split(line)[2:])
                continue
            if line.startswith("meshnode status"):
                node.wait_until("it is ready", lambda: node.command("status", "--ready").returncode == 0)
            script = f'meshnode() {{ {shlex.quote(self.mesh.binary)} "$@"; }}; {line}'
            options = {"cwd": self.mesh.folder, "env": {**os.environ, "MESHNODE_DATA": str(node.data)}}
            result = subprocess.run(["bash", "-c", script], capture_output=True, text=True, timeout=PATIENCE, **options)
            printed += self.succeed(result).stdout
        return printed

    def keys(self, is_primary):
        keys = json.loads(self.succeed(self.live.command("keys", "list", "-o", "json")).stdout)["keys"]
        return next(each["id"] for each in keys if each["is_primary"] == is_primary)

    def test_a_stolen_disk_a_drill_and_a_fire(self):
        [keep], [stolen], [drill] = blocks("What to keep"), blocks("A stolen disk"), blocks("A drill")
        first, others, resume = blocks("A fire")
        self.assertIn("decrypt all", self.type(keep, self.live))

        victim = self.mesh.join("node-b", environment=FEW_PARTITIONS)
        self.mesh.wait_replicas()
        victim.kill()
        self.live.wait_until("node-b is dead", lambda: self.live.state_of("node-b") == "dead")
        self.type(stolen, self.live, NEW=lambda: self.keys(False), OLD=lambda: self.keys(False))
        thief = self.refused_start("--join", self.live.address, "--token-file", victim.data / "mesh.token")
        self.refuse(thief, 1, "knows no key of this token")
        self.store("second")
        self.succeed(self.live.command("backup", self.backup))
        outdated = self.live.command("backup", "--verify", self.backup, "--keys", "kept", "--record")
        self.refuse(outdated, 1, "would lose the secret second,")
        self.assertRegex(outdated.stdout, r"1 stored secret is unreadable, because --keys lacks the key.*\n +second\n")
        self.assertIn("decrypt all", self.type(keep, self.live))

        spare = self.node("spare")
        self.assertNotIn("unreadable", self.type(drill, spare))
        self.assertEqual(self.secrets(spare), {"first": "ok", "second": "ok"})
        spare.kill()
        self.check_works_with(self.live)

        self.live.kill()
        new_a, new_b = self.node("new-a"), self.node("new-b")
        self.type(first, new_a)
        self.type(others, new_b, **{"node-a:7946": new_a.address})
        self.assertIn("resumed", self.type(resume, new_a))
        self.mesh.wait_replicas()
        new_b.wait_until("it has the keys", lambda: self.secrets(new_b) == {"first": "ok", "second": "ok"})
        self.check_works_with(new_a, new_b)
        self.assertIn("decrypt all", self.type(keep, new_b))


class Separation(RestoreCase):
    def restore(self, name, *flags):
        node = self.node(name)
        self.succeed(self.mesh.command("restore", self.backup, "--paused", "--data", node.data, *flags))
        return node

    def give(self, node, other):
        """Starts a node with the token and the address of another mesh, and waits until that has turned it away."""
        token = self.mesh.folder / f"{node.name}.token"
        token.write_text(self.succeed(other.command("token")).stdout)
        own = self.succeed(node.command("token")).stdout
        if node.running:
            node.kill()
        node.start("--join", other.address, "--token-file", token, wait=False).wait_api()
        self.wait_warning(node, "does not admit this node")
        self.wait_warning(node, f"seed {other.address}")
        self.assertEqual(node.command("token").stdout, own)
        return token

    def test_no_token_joins_a_restored_mesh_to_its_original_or_to_another_restore(self):
        self.succeed(self.live.command("backup", self.backup))
        spare, twin = self.restore("spare", "--accept-loss"), self.restore("twin", "--accept-loss")
        self.give(spare, self.live)
        self.assertEqual(self.secrets(spare), {"first": "ok"})
        self.give(twin, spare)
        self.assertEqual(self.secrets(twin), {"first": "unreadable"})
        token = self.give(self.live, spare)
        for node in self.live, spare, twin:
            node.wait_ready()
            node.wait_until("it has a quorum", lambda node=node: node.status()["mesh"]["health"] == "healthy")
            self.check_works_with(node)

        # A reload takes no more of the token than a start does.
        own = self.live.command("token").stdout
        self.live.process.send_signal(signal.SIGHUP)
        self.live.wait_until("it has reloaded", lambda: "reloaded" in self.live.log.read_text())
        self.assertEqual(self.live.command("token").stdout, own)
        token.write_text(own)
        self.live.process.send_signal(signal.SIGHUP)
        self.live.wait_until("the warning ends", lambda: "does not admit" not in str(self.live.status()))

        # Without its last part, the token has the original's id and the restored mesh's keys.
        token.write_text(spare.command("token").stdout.rpartition(".")[0])
        self.refuse(self.refused_start("--join", spare.address, "--token-file", token), 1, "another mesh")

        # The keyring binds a directory to its mesh, whatever becomes of the other files.
        twin.kill()
        kept = (twin.data / "mesh.token").read_text()
        (twin.data / "mesh.token").write_text(own)
        self.assertEqual(twin.start().command("token").stdout, kept)
        twin.kill()
        for name in "mesh.token", "members":
            (twin.data / name).unlink()
        joining = "--join", self.live.address, "--token-file", self.mesh.token_file
        self.refuse(self.refused_start(*joining, data=twin.data), 1, "different meshes")
        self.check_works_with(self.live)

    def test_nodes_with_another_token_are_told_not_to_bootstrap_until_they_have(self):
        token = self.mesh.folder / "old.token"
        token.write_text(self.succeed(self.mesh.command("token", "--new")).stdout)
        # A node that only meets a refusal exits, so these two let each other in.
        absent = self.enterContext(socket.socket())
        absent.bind((self.mesh.address, 0))
        first, second = self.node("first"), self.node("second")
        first.start("--join", f"{self.mesh.address}:{absent.getsockname()[1]}", "--token-file", token, wait=False)
        first.wait_until("it listens", (first.data / "addresses.json").exists)
        second.start("--join", f"{first.address},{self.live.address}", "--token-file", token, wait=False).wait_api()
        self.wait_warning(second, "If that seed was restored from a backup, do not run 'meshnode init'")

        self.succeed(second.command("init"))
        second.wait_until("the advice ends", lambda: "empty this node's data" not in str(second.status()))
        self.wait_warning(second, f"seed {self.live.address}")

    def test_a_restore_names_its_losses_and_refuses_wrong_keys(self):
        self.succeed(self.live.command("backup", self.backup))
        restore = "restore", self.backup, "--data", self.mesh.folder / "spare", "-o", "json"
        (self.mesh.folder / "other").write_text(self.mesh.command("token", "--new").stdout)
        for path, cause in ("typo", "there is no file typo"), ("other", "another mesh"), (".", "mesh.token"):
            self.assertIn(cause, (result := self.mesh.command(*restore, "--keys", path)).stdout + result.stderr)
            self.assertNotEqual(result.returncode, 0)
        self.refuse(self.live.command("backup", self.backup, "--keys", "other"), 2, "--verify")
        self.refuse(self.mesh.command(*restore), 1, "would lose the secret first", "--accept-loss")
        self.refuse(self.refused_start(data=self.mesh.folder / "spare"), 1, "restore into it did not finish")

        def losses(*arguments):
            caveats = json.loads(self.succeed(self.mesh.command(*arguments)).stdout)["caveats"]
            return {each["kind"]: each["names"] for each in caveats}

        lost = losses("backup", "--verify", self.backup, "-o", "json")
        self.assertEqual(lost["secrets"], ["first"])
        self.assertLessEqual({"later_changes", "node_tokens", "node_files"}, set(lost))
        self.assertEqual(set(losses(*restore, "--keys", self.mesh.token_file)), set(lost) - {"secrets"})


if __name__ == "__main__":
    unittest.main()
