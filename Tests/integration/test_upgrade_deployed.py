"""A mesh of 0.7.0 with 256 partitions and a deployed project is upgraded under load."""

import json
import time
import unittest

from deployed_upgrade import SHOP, DeployedUpgradeCase
from support import PATIENCE, ROOT

SETTINGS = {"meshnode.deploy.yaml": "variables: {plain: [SHOP_KEY]}"}


class UpgradeDeployed(DeployedUpgradeCase):
    variable = "MESHNODE_6AEA89E"

    def test_from_6aea89e_under_load(self) -> None:
        alpha, beta, gamma = self.nodes
        self.assertEqual(len(self.get("/v1/partitions")["partitions"]), 256)
        first = self.deploy_project()
        self.check_version("first", self.old_sdks)
        (self.mesh.folder / "variables").write_text("SHOP_KEY=north-shop\n")
        self.variables = "--env-file", self.mesh.folder / "variables"
        self.prepare_load()

        with self.under_load():
            *early, late = map(self.fail_order, ["at-old", "at-new", "late"])
            refund, began = self.ask_for_refund(), time.monotonic()
            timers = self.start_timers()
            self.wait_for_progress()

            self.mesh.binary = self.new
            self.succeed(alpha.command("apply", "--dry-run", "-f", self.project / "desk.yaml"))
            for _, failed in zip(self.upgrade_all(), early, strict=True):
                self.retry(alpha, failed)
            seconds = time.monotonic() - began
            print(f"upgraded in {seconds:.0f} s; workers on {self.hosts()}", flush=True)

            self.assertEqual(list(self.deploys()), [first])
            self.check_version("first", ROOT / "cluster/sdk")
            self.retry(gamma, late, "--match-by-input")
            self.succeed(gamma.command("runs", "resume", refund.id, "--approve"))
            self.assertEqual(json.loads(self.end(refund)), ["before-refund", "refund"])

            self.deploy({"shop.py": SHOP.replace("TAG", "second"), **SETTINGS}, *self.variables)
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
