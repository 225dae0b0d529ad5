"""What a backup and a restored mesh say about a project's variables and workers."""

import json
import unittest

from project_support import ProjectCase, shop


class Variables(ProjectCase):
    def verify(self, *flags):
        """What the command prints, and the projects whose variables it calls lost."""
        command = "backup", "--verify", self.mesh.folder / "backup", *flags
        caveats = json.loads(self.mesh.command(*command, "-o", "json").stdout)["caveats"]
        names = [name for each in caveats if each["kind"] == "project_variables" for name in each["names"]]
        result = self.mesh.command(*command)
        self.assertEqual(result.returncode, 1 if names else 0, result.stderr)
        return result.stdout, names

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


class Workers(ProjectCase):
    def view(self, node):
        [view] = json.loads(self.succeed(node.command("models", "-o", "json")).stdout)["deployments"]
        return view

    def test_an_idle_actor_is_no_queue_and_a_restore_shows_no_replica_of_the_original(self):
        self.deploy({"shop.py": shop("a"), "meshnode.deploy.yaml": "replicas: {min: 1}"})
        self.succeed(self.node.command("call", "/till/a", "--data", '"HOME"'))
        view = self.view(self.node)
        self.assertEqual((view["state"], view["queue"]), ("ready", 0))

        backup, spare = self.mesh.folder / "backup", self.mesh.node("spare", environment=self.environment())
        self.succeed(self.node.command("backup", backup))
        self.succeed(self.mesh.command("restore", backup, "--paused", "--keys", self.node.data, "--data", spare.data))
        spare.start()
        spare.wait_until("it is ready", lambda: spare.command("status", "--ready").returncode == 0)
        view = self.view(spare)
        self.assertLessEqual({each["node"] for each in view["replicas"]}, {"spare"})
        self.assertEqual(view["state"] == "ready", any(each["state"] == "ready" for each in view["replicas"]))


if __name__ == "__main__":
    unittest.main()
