"""One clock is wrong while nodes join, stop and restart, also in meshes that are too small to outvote it."""

import json
import time
import unittest

from fault_support import DAY, WrongClock, apply_flows, ended, metric, seconds, warns
from support import MeshCase

# isort: split
from agent_client import start_run

# More than the retention of runs.
MONTH = 30 * DAY
FLOWS = {"nap": {"sleep": "3s"}, "waits": {"receive": "go", "timeout": 3600}}


class WrongClocks(MeshCase):
    def setUp(self):
        super().setUp()
        self.clock, self.slept, self.waiting = WrongClock(self.mesh), [], []

    def check_time(self, nodes):
        """New runs have the true time and sleep for as long as they should. No earlier run has expired."""
        began = time.time()
        self.waiting += [start_run(node, "waits", {"input": 1}) for node in nodes * 3]
        for run in [start_run(node, "nap", {"input": 1}) for node in nodes * 3]:
            view = ended(nodes[0], run)
            self.assertTrue(began - 1 < seconds(view["created"]) < seconds(view["ended"]) - 2.5 < time.time(), view)
            self.slept.append(run)
        for runs, status in (self.slept, "completed"), (self.waiting, "running"):
            self.assertEqual({nodes[0].request("GET", f"/v1/runs/{run}").json.get("status") for run in runs}, {status})

    def check_two_nodes(self, ahead):
        self.clock.set(ahead)
        nodes = right, wrong = self.mesh.create("right"), self.mesh.join("wrong", environment=self.clock.environment)
        self.mesh.wait_replicas()
        for node in nodes:
            node.flags += ["--bind", node.address]
        apply_flows(nodes, **FLOWS)
        right.wait_until("status names the clock", lambda: warns(right, "clock of wrong"))
        self.check_time(nodes)

        right.stop()
        wrong.wait_until("the other node has left", lambda: wrong.state_of("right") == "left")
        right.start()
        self.check_time(nodes)

        for first, second in (wrong, right), (right, wrong):
            for node in nodes:
                node.kill()
            first.start()
            second.start()
            self.check_time(nodes)
        self.mesh.restart(nodes)
        self.check_time(nodes)
        self.assertAlmostEqual(metric(wrong, "meshnode_clock_error_seconds"), ahead, delta=1)

    def test_two_nodes_keep_their_time_through_restarts_with_a_clock_ahead(self):
        self.check_two_nodes(MONTH)

    def test_two_nodes_keep_their_time_through_restarts_with_a_clock_behind(self):
        self.check_two_nodes(-MONTH)

    def test_two_later_nodes_outvote_the_first(self):
        self.clock.set(MONTH)
        first = self.mesh.create("first", environment=self.clock.environment)
        nodes = [first, self.mesh.join("beta"), self.mesh.join("gamma")]
        self.mesh.wait_replicas()
        apply_flows(nodes, **FLOWS)
        first.wait_until("status names it", lambda: warns(first, "clock of first") and not warns(first, "clock of b"))
        self.check_time(nodes)
        first.kill()
        self.check_time(nodes[1:])

    def test_a_single_node_follows_its_clock_and_says_so(self):
        self.clock.set(DAY)
        node = self.mesh.create("alpha", environment=self.clock.environment)
        apply_flows([node], **FLOWS)
        plan = json.dumps({"agent": "nap", "input": 1, "every_ms": 60_000})
        node.request("PUT", "/v1/schedules/naps", plan)
        run = ended(node, start_run(node, "nap", {"input": 1}))
        self.assertGreater(seconds(run["ended"]), time.time() + DAY / 2)
        self.clock.set(0)
        node.wait_until("the log tells of it", lambda: "the system clock was set" in node.log.read_text())
        self.check_time([node])
        node.wait_until(
            "the schedule follows",
            lambda: node.request("GET", "/v1/schedules/naps").json["next_ms"] / 1000 < time.time() + 61,
        )


if __name__ == "__main__":
    unittest.main()
