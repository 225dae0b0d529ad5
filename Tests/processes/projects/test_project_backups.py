"""`backup --verify` and `restore` say whether the kept keys decrypt the variables of each project."""

import json
import unittest

from project_support import ProjectCase, shop


class Variables(ProjectCase):
    def verify(self, *flags):
        """What the command prints, and the projects whose variables it calls lost."""
        command = "backup", "--verify", self.mesh.folder / "backup", *flags
        caveats = json.loads(self.succeed(self.mesh.command(*command, "-o", "json")).stdout)["caveats"]
        names = [name for each in caveats if each["kind"] == "project_variables" for name in each["names"]]
        return self.succeed(self.mesh.command(*command)).stdout, names

    def back_up(self):
        self.succeed(self.node.command("backup", self.mesh.folder / "backup"))

    def test_only_the_key_that_encrypted_them_passes(self):
        self.deploy({"shop.py": shop("a"), "meshnode.deploy.yaml": "replicas: {min: 1}"})
        self.back_up()
        self.assertEqual(self.verify()[1], [])

        outdated = self.mesh.folder / "outdated.token"
        outdated.write_text(self.succeed(self.node.command("token")).stdout)
        self.succeed(self.node.command("keys", "install"))
        keys = json.loads(self.succeed(self.node.command("keys", "list", "-o", "json")).stdout)["keys"]
        self.succeed(self.node.command("keys", "use", next(each["id"] for each in keys if not each["is_primary"])))

        # A small plan is stored with its name, and a larger one as a chunk.
        for size in 1, 20_000:
            with self.subTest(size=size):
                self.deploy({".env": "A=" + "x" * size}, "--env-file", self.project / ".env")
                self.back_up()
                printed, lost = self.verify("--keys", outdated)
                self.assertEqual(lost, ["shop"])
                self.assertIn("lost, because --keys lacks the key", printed)
                self.assertNotIn("decrypt all", printed)
                printed, lost = self.verify("--keys", self.node.data)
                self.assertEqual(lost, [])
                self.assertIn("decrypt all", printed)


if __name__ == "__main__":
    unittest.main()
