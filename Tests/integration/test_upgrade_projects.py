"""Versions that 0.7.0 has deployed start, roll back and install on a new node."""

import unittest

from layout_support import NODE_AGENT, LayoutCase, project
from support import PATIENCE, ROOT, wait_format, wait_until
from upgrade_support import LAST_RELEASE, program_in, unpack_sdks

NOTES = """
from pydantic import BaseModel
from meshnode import Actor, Mesh, Table, method

mesh = Mesh()

class Count(BaseModel):
    lines: int = 0

@mesh.actor("/notes/{name}")
class Notes(Actor[Count]):
    lines = Table(int, str)

    @method
    async def add(self, text: str) -> None:
        self.state.lines += 1
        self.lines.put(self.state.lines, text)
"""


class UpgradeProjects(LayoutCase):
    node_names = ("alpha", "beta")

    def environment(self) -> dict[str, str]:
        """The nodes that `setUp` starts are of 0.7.0."""
        if not hasattr(self, "new"):
            self.new, self.mesh.binary = self.mesh.binary, program_in("MESHNODE_6AEA89E")
            self.old_sdks = unpack_sdks(self.mesh, LAST_RELEASE)
        sdks = ROOT / "cluster/sdk" if self.mesh.binary == self.new else self.old_sdks
        return super().environment() | {"MESHNODE_SDK": str(sdks)}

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

    def test_a_deploy_of_a_table_says_that_the_upgrade_is_unfinished(self) -> None:
        note = "is unfinished, so a worker cannot start if it has actors with tables"
        self.upgrade(0)
        self.write({"notes.py": NOTES})
        # It waits if the worker is placed on alpha, and fails if it gets the old SDK of beta.
        command = self.mesh.spawn("deploy", self.project, node=self.node)
        wait_until("the deploy names the cause", lambda: note in command.text(), 2 * PATIENCE)
        command.process.kill()
        command.process.wait()

        self.upgrade(1)
        for node in self.nodes:
            wait_format(node)
        self.assertNotIn(note, self.succeed(self.try_deploy({"notes.py": NOTES + "# A new version.\n"})).stderr)

    def test_the_versions_of_6aea89e_keep_their_packages(self) -> None:
        self.indexes.publish_for_node("billing", "1.0.0")
        script = NODE_AGENT.replace('enum Name { Packages = "packages" }', 'const Name = { Packages: "modules" };')
        self.lay_out({"package.json": '{"type": "module", "dependencies": {"billing": "1"}}', "agent.ts": script})
        self.deploy({}, "--name", "web")
        self.lay_out({"pyproject.toml": project("tax")})
        first = self.deploy({})
        self.deploy({"pyproject.toml": project("pdf")})

        for index in 0, 1:
            self.upgrade(index)
            self.assertEqual((self.has()["pdf"], self.has("modules")), ("1.0 public", {"billing": "1.0.0"}))
        wait_format(self.node)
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
