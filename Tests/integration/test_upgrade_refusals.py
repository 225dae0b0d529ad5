"""This build refuses a mesh with a running member of 0.6.0, names the fix, and leaves that mesh able to go on."""

import unittest
from pathlib import Path

from api_support import need
from support import MeshCase, Node, data_format, wait_format
from upgrade_support import program_in

REFUSAL = (
    "runs a release before 0.7.0",
    "upgrade every node to 0.7.0 first, one at a time",
    "stop every node and start them all on this release",
)
# Of a directory in a mesh that has a member of 0.6.0.
OLD_FORMAT = 6


def contents(node: Node) -> dict[Path, bytes | None]:
    return {path: path.read_bytes() if path.is_file() else None for path in node.data.rglob("*")}


class UpgradeRefusals(MeshCase):
    def setUp(self) -> None:
        super().setUp()
        self.new, self.old = self.mesh.binary, program_in("MESHNODE_0AF5CC3")
        self.mesh.binary, self.count = self.old, 0
        self.nodes = [self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.addresses = {node.name: node.address for node in self.nodes}
        self.check_works()

    def check_works(self) -> None:
        self.mesh.wait_members(3, nodes=self.nodes)
        self.mesh.wait_replicas(self.nodes)
        for node in self.nodes:
            wait_format(node, OLD_FORMAT)
            self.count += 1
            self.assertEqual(need(node, "POST", "/v1/call/meshnode/counter/a", {"add": 1}), {"value": self.count})

    def start(self, node: Node, program: str) -> None:
        self.mesh.binary = program
        node.start("--bind", self.addresses[node.name])

    def check_joiner(self, seed: Node) -> None:
        self.mesh.binary = self.new
        flags = "--name", "joiner", "--join", seed.address, "--token-file", self.mesh.token_file
        self.refuse(self.refused_start(*flags), 1, f"seed {seed.address}", *REFUSAL)
        self.assertEqual([node.state_of("joiner") for node in self.nodes], [None] * 3)

    def check_directory(self, node: Node, program: str) -> None:
        """The node has stopped, and `program` starts it again after the refusal."""
        before, self.mesh.binary = contents(node), self.new
        refused = self.refused_start("--name", node.name, data=node.data)
        self.refuse(refused, 1, f"nothing was changed in {node.data}", *REFUSAL)
        after = contents(node)
        self.assertEqual([path for path in before | after if before.get(path, 0) != after.get(path, 0)], [])
        self.assertEqual(data_format(node), OLD_FORMAT)
        self.start(node, program)

    def test_a_mesh_of_0af5cc3_is_refused(self) -> None:
        alpha, beta, gamma = self.nodes
        self.check_joiner(alpha)
        self.assertEqual(beta.stop(), 0)
        self.check_directory(beta, self.old)
        self.check_works()
        gamma.kill()
        self.check_directory(gamma, self.old)
        self.check_works()

    def test_it_is_refused_through_a_member_of_6aea89e(self) -> None:
        alpha, beta, gamma = self.nodes
        between = program_in("MESHNODE_6AEA89E")
        self.assertEqual(beta.stop(), 0)
        self.start(beta, between)
        self.check_works()
        self.check_joiner(beta)

        # The member of 0.7.0 cannot go on to this build.
        self.assertEqual(beta.stop(), 0)
        self.check_directory(beta, between)
        self.check_works()

        # Now it is the only member that answers. A node asks those that it has saved, which lag behind a return.
        gamma.wait_until("it has saved the member", lambda: b"beta" in (gamma.data / "members").read_bytes())
        alpha.kill()
        gamma.kill()
        self.check_directory(gamma, self.old)
        self.start(alpha, self.old)
        self.check_works()


if __name__ == "__main__":
    unittest.main()
