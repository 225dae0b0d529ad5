"""A mistyped backup destroys no file, a failed restore founds no empty mesh, and doctor finds damaged files."""

import json
import random
import unittest

from support import NodeCase


class Accidents(NodeCase):
    def setUp(self):
        self.mesh.wait_replicas([self.node])

    def test_a_backup_replaces_only_an_empty_file_or_a_backup(self):
        # The second is an LZ4 frame, as a backup is.
        for content in b"kind: Agent\n", bytes.fromhex("04224d18604082" + "01000080" + "78" + "00000000"):
            file = self.save("agent.yaml", content)
            self.refuse(self.node.command("backup", file), 1, str(file), "--force")
            self.assertEqual(file.read_bytes(), content)
        self.cli("backup", file, "--force")
        self.cli("backup", "--verify", file)
        self.refuse(self.node.command("backup", "--verify", file, "--force"), 2, "--force")
        file = self.save("empty", b"")
        for flags in [], ["--uncompressed"], []:
            self.cli("backup", file, *flags)
            self.assertEqual(file.read_bytes().startswith(b"meshback"), bool(flags))

    def test_a_backup_touches_no_other_file(self):
        other = self.save("nightly.partial", b"notes")
        self.cli("backup", file := other.with_suffix(""))
        self.cli("backup", "--verify", file)
        self.refuse(self.mesh.command("backup", file, "--data", file.parent), 3)
        self.assertEqual((other.read_bytes(), sorted(file.parent.glob("nightly*"))), (b"notes", [file, other]))
        self.assertEqual(file.stat().st_mode & 0o777, 0o600)

    def test_a_restore_that_could_not_begin_blocks_the_start_and_can_be_repeated(self):
        self.call("/meshnode/counter/a", {"add": 7})
        self.cli("backup", backup := self.save("backup", b""))
        for name, source in ("missing", self.mesh.folder / "typo"), ("text", self.save("text", "hello")), ("pipe", "-"):
            data = self.mesh.folder / name
            self.refuse(self.mesh.command("restore", source, "--data", data, input=""), 1)
            self.refuse(self.refused_start(data=data), 1, "did not finish", "repeat the restore")
        # The Helm chart writes this file before each start.
        (data / "admin.token").touch(mode=0o600)
        (data / "admin.token").write_text("a" * 64)
        self.refuse(self.mesh.command("restore", self.save("cut", backup.read_bytes()[:-1]), "--data", data), 1)
        self.succeed(self.mesh.command("restore", backup, "--no-paused", "--data", data))
        restored = self.mesh.node(name).start()
        self.assertEqual(restored.request("POST", "/v1/call/meshnode/counter/a", '{"read":true}').json, {"value": 7})
        restored.stop()
        self.refuse(self.mesh.command("restore", "typo", "--data", data), 1, "already holds a node")
        self.assertEqual(restored.start().stop(), 0)

    def test_doctor_names_a_damaged_file_with_and_without_the_daemon(self):
        node, value = self.mesh.node("damaged").start(), random.Random(1).randbytes(400_000)
        node.wait_until("it is stored", lambda: node.request("PUT", "/v1/artifacts/a", value).status == 200)
        node.stop()
        # The daemon's cache now has the block that is damaged below.
        self.assertEqual(node.start().request("GET", "/v1/artifacts/a").body, value)

        def finding():
            result = node.command("doctor", "--checksums", "--bind", "127.0.0.1:0", "--http", "none", "-o", "json")
            [found] = [each for each in json.loads(result.stdout)["findings"] if each["check"] == "checksums"]
            return found | {"status": result.returncode}

        self.assertEqual(finding()["severity"], "fine")
        part = value[200_000:200_016]
        files = [file for file in node.data.glob("db/*.sst") if part in file.read_bytes()]
        for file in files:
            with open(file, "r+b") as opened:
                opened.seek(file.read_bytes().index(part))
                opened.write(b"rot")
        running = finding()
        node.kill()
        for found in running, finding():
            self.assertEqual((found["severity"], found["status"]), ("problem", 1))
            self.assertTrue(any(file.name in found["what"] for file in files), found)
        self.refuse(self.mesh.command("doctor", "--checksums", "--node", "http://127.0.0.1:1"), 2, "local files")


if __name__ == "__main__":
    unittest.main()
