"""The old code of a `kind: Worker` through crashes, drains, restarts and returns to earlier code.

ROLLOUT_SEED chooses the releases and the victims.
"""

import os
import random
import unittest

from rollout_support import ShopCase, has_old_and_new

SEED = int(os.environ.get("ROLLOUT_SEED", "1"))


class OldReplicaCase(ShopCase):
    def replace(self, name, **options):
        """Returns a run that waits on the old code."""
        self.roll_out(name, "1", declares=False, **options)
        self.wait_ready(name)
        run = self.start(name, "sofa", until="question")
        self.roll_out(name, "2", declares=False)
        self.wait_kept()
        return run

    def finish(self, run):
        self.cli("runs", "resume", run, "true")
        return self.until(run, "output")


class OneNode(OldReplicaCase):
    def warning(self):
        return self.node.wait_until("status warns", self.failing, poll=0.2)

    def test_a_replica_that_has_only_just_connected_keeps_its_run(self):
        self.roll_out("early", "1")
        self.node.wait_until("it connects", lambda: self.get("/v1/workers")["workers"], poll=0.01)
        run = self.start("early", "sofa", until="question")
        self.assertIn("an old replica stays", self.roll_out("early", "2"))
        self.wait_kept()
        self.assertEqual(self.finish(run), "11")

    def test_both_versions_return_after_a_restart_of_their_node(self):
        run = self.replace("boot")
        self.mesh.restart([self.node])
        self.assertEqual(self.until(self.start("boot", "lamp"), "output"), "22")
        self.assertEqual(self.finish(run), "11")
        self.wait_ready("boot")

    def test_a_stalled_run_continues_when_a_missing_file_is_back(self):
        run = self.replace("gone")
        moved = (self.mesh.folder / "gone1.py").rename(self.mesh.folder / "moved")
        self.crash("gone1.py")
        self.assertRegex(self.warning(), r"old code again for the open runs of gone@.*can't open file")
        self.cli("runs", "resume", run, "true")
        self.until(run, "stalled")
        moved.rename(self.mesh.folder / "gone1.py")
        self.assertEqual(self.until(run, "output"), "11")
        self.node.wait_until("the warning ends", lambda: not self.failing(), poll=0.2)

    def test_an_overwritten_file_is_reported_and_registers_nothing(self):
        run = self.replace("over")
        file = self.mesh.folder / "over1.py"
        file.write_text(file.read_text().replace("reserve1", "reserve3").replace("-watch", "-stray"))
        self.crash(file.name)
        self.assertIn("its old command now starts other code", self.warning())
        self.wait_ready("over")
        self.assertEqual(self.node.request("GET", "/v1/agents/over-stray").status, 404)
        self.cli("runs", "cancel", run)
        self.node.wait_until("the warning ends", lambda: not self.failing(), poll=0.2)

    def test_no_run_stalls_while_releases_come_back_and_old_replicas_crash(self):
        chance, release, waiting = random.Random(SEED), "1", []

        def takes_runs(view):
            return any(
                each["state"] == "ready" and "its version" not in each["reason"]
                for each in view["replicas"]
                if not each["outdated"]
            )

        def begin():
            run = self.start("flip", "sofa", until="question")
            waiting.append((run, self.get(f"/v1/runs/{run}")["version"]))

        def end(run, version):
            self.assertEqual((self.finish(run), self.get(f"/v1/runs/{run}").get("stalled")), (version * 2, None))

        self.roll_out("flip", release)
        self.wait_ready("flip")
        for _ in range(12):
            old, release = release, chance.choice([each for each in "11223" if each != release])
            self.roll_out("flip", release)
            # The outgoing replica takes this run, perhaps just after a count has freed a kept one with its code.
            begin()
            self.wait_view("flip", "the new replica is ready", takes_runs)
            if chance.random() < 0.3:
                self.crash(f"flip{old}.py")
            while waiting and chance.random() < 0.6:
                end(*waiting.pop(0))
        for each in waiting:
            end(*each)
        self.wait_ready("flip")


class Drain(OldReplicaCase):
    layout = (("alpha", 0), ("beta", 0))

    def test_an_old_replica_moves_away_from_a_drained_node(self):
        run = self.replace("moving", prefers=[{"weight": 1000, "when": 'name == "beta"'}])
        self.assertEqual(self.wait_view("moving", "both run", has_old_and_new)["replicas"][0]["node"], "beta")
        self.cli("drain", "beta")
        self.wait_view("moving", "it has left", lambda view: {each["node"] for each in view["replicas"]} == {"alpha"})
        self.assertEqual(self.finish(run), "11")


if __name__ == "__main__":
    unittest.main()
