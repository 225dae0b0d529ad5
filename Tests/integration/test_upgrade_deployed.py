"""A mesh of 0.5.0 with 256 partitions and a deployed project is upgraded under load."""

import json
import time
import unittest

from deployed_upgrade import SHOP, DeployedUpgradeCase
from run_load import Accepted
from support import PATIENCE, ROOT, Node

# Only a mesh without members of 0.5.0 accepts this file.
NEW_SETTINGS = {"meshnode.deploy.yaml": "variables: {plain: [SHOP_KEY]}"}


class UpgradeDeployed(DeployedUpgradeCase):
    release, variable = "5871295", "MESHNODE_5871295"

    def check_refusals(self, upgraded: Node, old: Node, run: Accepted) -> None:
        """A node of 0.5.0 can only name the field that it does not know."""
        self.write(NEW_SETTINGS)
        retry, deploy = ["runs", "retry", run.id, "--match-by-input"], ["deploy", self.project, *self.variables]
        for words, field in (retry, "match_by_input"), (deploy, "plain"):
            self.refuse(upgraded.command(*words), 1, "need every member at this release", "finish the upgrade")
            self.refuse(old.command(*words), 1, field)

    def wait_for_gate(self, run: Accepted) -> None:
        """From then on, the option is refused only because 0.5.0 began the run."""
        words = "runs", "retry", run.id, "--match-by-input"
        for node in self.nodes:
            node.wait_until("the gate opens", lambda node=node: "an older node" in node.command(*words).stderr)

    def test_from_5871295_under_load(self) -> None:
        alpha, beta, gamma = self.nodes
        self.assertEqual(len(self.get("/v1/partitions")["partitions"]), 256)
        first = self.deploy_project()
        self.check_version("first", self.mesh.folder / "cluster/sdk")
        (self.mesh.folder / "variables").write_text("SHOP_KEY=north-shop\n")
        self.variables = "--env-file", self.mesh.folder / "variables"
        self.prepare_load()

        with self.under_load():
            at_old, at_new, late = map(self.fail_order, ["at-old", "at-new", "late"])
            refund, began = self.ask_for_refund(), time.monotonic()
            timers = self.start_timers()
            self.wait_for_progress()

            self.mesh.binary = self.new
            self.succeed(alpha.command("apply", "--dry-run", "-f", self.project / "desk.yaml"))
            self.upgrade(beta)
            self.check_refusals(beta, alpha, late)
            self.retry(alpha, at_old)
            self.upgrade(alpha)
            self.check_refusals(alpha, gamma, late)
            self.retry(alpha, at_new)
            self.upgrade(gamma)
            self.wait_for_gate(late)
            seconds = time.monotonic() - began
            print(f"upgraded in {seconds:.0f} s; workers on {self.hosts()}", flush=True)

            self.assertEqual(list(self.deploys()), [first])
            self.check_version("first", ROOT / "cluster/sdk")
            self.retry(gamma, late)
            self.retry(beta, self.fail_order("by-input"), "--match-by-input")
            self.succeed(gamma.command("runs", "resume", refund.id, "--approve"))
            self.assertEqual(json.loads(self.end(refund)), ["before-refund", "refund"])

            self.deploy({"shop.py": SHOP.replace("TAG", "second"), **NEW_SETTINGS}, *self.variables)
            self.check_version("second", ROOT / "cluster/sdk")
            self.wait_for_progress()
            self.succeed(beta.command("rollback", "shop", timeout=2 * PATIENCE))
            self.check_version("first", ROOT / "cluster/sdk")
            self.wait_for_progress()
        self.end_timers(timers, began, seconds)
        self.check_effects()
        self.check_health()


if __name__ == "__main__":
    unittest.main()
