"""The mesh's time jumps, because its only clock or most of its clocks are set."""

import json
import time

from fault_support import DAY, WrongClock, apply_flows, ended, warns
from support import MeshCase

# isort: split
from agent_client import start_run

YEAR = 365 * DAY


class ClockJumps(MeshCase):
    def setUp(self):
        super().setUp()
        self.clock = WrongClock(self.mesh)

    def order(self, node, key):
        body = json.dumps({"input": 1, "session": key})
        return node.request("POST", "/v1/agents/echo/run", body, {"Idempotency-Key": key}).json["id"]

    def assert_kept(self, node, orders):
        # A timer that is set now fires after all that the jump has made due.
        for run in [start_run(node, "nap", {"input": 1}) for _ in range(4)]:
            ended(node, run)
        self.assertEqual({key: self.order(node, key) for key in orders}, orders)
        for key in orders:
            self.assertEqual(node.request("GET", f"/v1/agents/echo/sessions/{key}").status, 200)

    def test_a_node_that_boots_in_the_past_and_is_corrected_deletes_nothing(self):
        node = self.mesh.create("alpha", "--session-retention", "1h", environment=self.clock.environment)
        apply_flows([node], echo={"map": "input"}, nap={"sleep": "2s"})
        weekly = {"to": "/meshnode/counter/ticks", "body": {"add": 1}, "every_ms": 7 * DAY * 1000}
        plans = {"weekly": weekly, "daily": {"agent": "echo", "input": 1, "every_ms": DAY * 1000}}
        for name, plan in plans.items():
            self.assertEqual(node.request("PUT", f"/v1/schedules/{name}", json.dumps(plan)).status, 200)

        def schedules():
            return [node.request("GET", f"/v1/schedules/{name}").json for name in plans]

        daily = schedules()[1]
        node.wait_until("it has saved the time", (node.data / "time").exists)
        node.kill()
        self.clock.set(-YEAR)
        node.start()
        node.wait_until("status warns", lambda: warns(node, "gone back by 36", "before its newest data"))
        orders = {key: self.order(node, key) for key in "abcd"}
        node.wait_until("the schedules follow", lambda: all(s["next_ms"] < time.time() * 1000 for s in schedules()))

        self.clock.set(0)
        node.wait_until("status warns", lambda: warns(node, "jumped forward by 36"))
        node.wait_until("the schedules return", lambda: all(s["next_ms"] > time.time() * 1000 for s in schedules()))
        self.assertEqual([schedule["sent"] for schedule in schedules()], [0, 0])
        self.assertEqual(schedules()[1]["next_ms"], daily["next_ms"])
        self.assert_kept(node, orders)
        node.wait_until("it has saved the hold", lambda: int((node.data / "time.hold").read_text()) > 0)
        node.kill()
        node.start()
        self.assert_kept(node, orders)

    def test_a_node_that_boots_in_the_future_deletes_nothing(self):
        node = self.mesh.create("alpha", environment=self.clock.environment)
        apply_flows([node], echo={"map": "input"}, nap={"sleep": "2s"})
        orders = {key: self.order(node, key) for key in "abcd"}
        node.wait_until("it has saved the time", (node.data / "time").exists)
        node.kill()
        self.clock.set(YEAR)
        node.start()
        node.wait_until("status warns", lambda: warns(node, "jumped forward by 365d"))
        self.assert_kept(node, orders)

    def test_two_wrong_clocks_of_three_erase_no_run_and_strand_no_schedule(self):
        right = self.mesh.create("right")
        nodes = [right, *(self.mesh.join(name, environment=self.clock.environment) for name in ("beta", "gamma"))]
        self.mesh.wait_settled()
        apply_flows(nodes, echo={"map": "input"}, nap={"sleep": "2s"})
        orders = {key: self.order(right, key) for key in "abcdefghijkl"}
        plans = {
            "message": {"to": "/meshnode/counter/ticks", "body": {"add": 1}, "every_ms": 60_000},
            "interval": {"agent": "echo", "input": 1, "every_ms": 60_000},
            "cron": {"agent": "echo", "input": 1, "cron": "* * * * *", "timezone": "Europe/Berlin"},
        }
        for name, plan in plans.items():
            self.assertEqual(right.request("PUT", f"/v1/schedules/{name}", json.dumps(plan)).status, 200)

        def due_in():
            return [
                right.request("GET", f"/v1/schedules/{name}").json["next_ms"] / 1000 - time.time() for name in plans
            ]

        self.clock.set(YEAR)
        right.wait_until("status warns", lambda: warns(right, "jumped forward by 36"), poll=0.2)
        right.wait_until("the schedules are in the future", lambda: min(due_in()) > YEAR / 2, poll=0.2)
        # The node with the right clock learns of the jump only at its next comparison, which is seconds away.
        for node in nodes:
            node.wait_until("it has followed", lambda node=node: "jumped forward" in node.log.read_text())
        self.assert_kept(right, orders)

        self.clock.set(0)
        right.wait_until("status warns", lambda: warns(right, "gone back by 36"), poll=0.2)
        right.wait_until("the schedules follow", lambda: max(due_in()) < 61, poll=0.2)
        for node in nodes:
            node.wait_until("it has followed too", lambda node=node: "gone back" in node.log.read_text())
        self.assert_kept(right, orders)
