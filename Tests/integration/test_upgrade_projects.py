"""Versions that 0.5.0 has deployed start, roll back and install on a new node, and a mixed mesh says what it lacks."""

import os
import subprocess
import unittest
from pathlib import Path

from layout_support import LAYOUTS, NODE_AGENT, LayoutCase, project
from support import PATIENCE, ROOT, wait_until


class UpgradeProjects(LayoutCase):
    node_names = ("alpha", "beta")

    def environment(self) -> dict[str, str]:
        """The nodes that `setUp` starts are of 0.5.0."""
        if not hasattr(self, "new"):
            self.new, self.mesh.binary = self.mesh.binary, str(Path(os.environ["MESHNODE_5871295"]).resolve())
            archive = subprocess.check_output(["git", "-C", ROOT, "archive", "5871295", "cluster/sdk"])
            subprocess.run(["tar", "--extract", "--directory", self.mesh.folder], input=archive, check=True)
        top = ROOT if self.mesh.binary == self.new else self.mesh.folder
        return super().environment() | {"MESHNODE_SDK": str(top / "cluster/sdk")}

    def upgrade(self, index: int) -> None:
        node = self.nodes[index]
        node.stop()
        self.mesh.binary = self.new
        node.environment = self.environment()
        node.start()
        self.mesh.wait_members(2)
        self.mesh.wait_replicas()

    def has(self, agent: str = "packages") -> dict[str, str]:
        return self.wait_run(self.start(agent))["output"]

    def test_the_versions_of_0_5_0_keep_their_installer(self) -> None:
        self.indexes.publish_for_node("billing", "1.0.0")
        script = NODE_AGENT.replace('enum Name { Packages = "packages" }', 'const Name = { Packages: "modules" };')
        self.lay_out({"package.json": '{"type": "module", "dependencies": {"billing": "1"}}', "agent.ts": script})
        self.deploy({}, "--name", "web")
        # Today's installer refuses an index that it would not read.
        self.lay_out({"pyproject.toml": project("tax") + '[[tool.pdm.source]]\nurl = "URL/team"'})
        first = self.deploy({})
        self.deploy({"pyproject.toml": project("pdf")})

        self.upgrade(0)
        found, said = self.deployed()
        self.assertEqual((found["pdf"], "finish the upgrade" in said), ("1.0 public", True), said)
        member = LAYOUTS["a member of a workspace"]
        self.lay_out(member.files, "uv lock")
        self.fail_to_deploy({}, "uv workspace needs every node at this release")
        result = self.nodes[1].command("deploy", self.project)
        self.assertEqual((result.returncode != 0, "needs_workspace" in result.stderr), (True, True), result.stderr)

        self.upgrade(1)
        self.assertEqual((self.has()["pdf"], self.has("modules")), ("1.0 public", {"billing": "1.0.0"}))
        wait_until("the gate opens", lambda: self.try_deploy({}).returncode == 0, 3 * PATIENCE, poll=1)
        self.assertEqual(self.has()["ledger"], "1.2 sibling")
        self.succeed(self.node.command("rollback", "shop", first, timeout=3 * PATIENCE))
        self.assertEqual(self.has()["tax"], "1.0 public")

        self.node = self.mesh.join("gamma", environment=self.environment())
        self.mesh.wait_replicas()
        for node in self.nodes:
            self.succeed(self.node.command("drain", node.name, timeout=3 * PATIENCE))

        def places() -> list[str]:
            return [each["node"] for each in self.get("/v1/workers")["workers"]]

        wait_until("both run on the new node", lambda: places() == 2 * ["gamma"], 3 * PATIENCE, poll=1)
        self.assertEqual((self.has()["tax"], self.has("modules")), ("1.0 public", {"billing": "1.0.0"}))


if __name__ == "__main__":
    unittest.main()
