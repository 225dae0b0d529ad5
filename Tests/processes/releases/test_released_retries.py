"""Runs without the facts of their steps stay readable and are not retried, and an open retry by position stalls.

Tests/fixtures/make_retry_directories.py saved the runs of 0.5.0, and Tests/fixtures/retry_agents.py is their worker.
The open retry is among the runs of Tests/fixtures/make_feature_directories.py.
"""

import unittest
from typing import Any

from api_support import need, send
from fixture_workers import FIXTURES, effects, start_plans
from released_case import NEW, ReleasedCase
from released_exchanges import ASYNC, Frame, Socket
from released_support import FEATURE_SERVER_ADDRESS, Services
from support import MeshCase

RELEASE = FIXTURES / "5871295"


class ReleasedRetries(ReleasedCase):
    def check_refusals(self) -> None:
        """The runs `retried` and `lost` are themselves retries by position, and `stalled` is open."""
        for name, run in self.runs.items():
            with self.subTest(name):
                self.check_retry_is_refused(run)
                self.check_retry_is_refused(run, "reserve#0")
        for body in {"match_by_input": True}, {"accept_changes": True}, {"settle": {"charge#0": {"execute": True}}}:
            self.assertEqual(send(self.node, "POST", f"/v1/runs/{self.runs['charged']}/retry", body)[0], 409, body)
        need(self.node, "POST", f"/v1/runs/{self.runs['stalled']}/cancel")
        self.assertEqual(self.ended("stalled")["status"], "canceled")
        self.check_saved_answers()

    def test_the_python_runs_of_5871295_are_read_and_not_retried(self) -> None:
        self.open(RELEASE / "retries/stopped.tar.xz", None)
        start_plans(self.mesh, self.node, "retry_agents.py", PHASE=NEW)
        self.check_refusals()
        self.assertEqual(effects(self.mesh), [])

    def test_the_typescript_runs_of_5871295_are_read_and_not_retried(self) -> None:
        self.open(RELEASE / "retries-typescript/stopped.tar.xz", None)
        self.check_refusals()

    def test_an_open_retry_by_position_stalls_and_can_be_canceled(self) -> None:
        services = Services(NEW, FEATURE_SERVER_ADDRESS)
        self.open(FIXTURES / "fb4f305/features/stopped.tar.xz", services, "--push-host", FEATURE_SERVER_ADDRESS[0])
        self.services.gate.set()
        start_plans(self.mesh, self.node, "feature_agents.py", PHASE=NEW, VERSION="2")
        retry = self.runs["retry"]
        need(self.node, "POST", f"/v1/runs/{retry}/signals/go", {"input": 7})
        stall = self.node.wait_until("the retry stalls", lambda: self.view("retry")["stalled"])
        self.assertIn("by position", stall["reason"])
        self.assertIn("cancel it", stall["hint"])
        self.assertNotIn("runs retry", self.view("retry")["waiting_for"])
        shown = self.succeed(self.node.command("runs", "show", retry)).stdout
        self.assertIn("by position", shown)
        self.assertNotIn("runs retry", shown)
        self.check_retry_is_refused(retry)
        need(self.node, "POST", f"/v1/runs/{retry}/cancel")
        self.assertEqual(self.ended("retry")["status"], "canceled")
        self.assertEqual([step for step in effects(self.mesh) if step.startswith("retried.")], [])


class WorkerFeature(MeshCase):
    """A run pays twice after a failed check. In its retry the check succeeds, so the payments have no position."""

    def ask(self, run: Frame, kind: str, answer: str, /, **fields: Any) -> Frame:
        self.socket.send({"type": kind, "id": run["id"], **fields})
        frame = self.socket.receive()
        self.assertEqual(frame["type"], answer, frame)
        return frame

    def take(self, run: Frame, key: str, digest: str, **end: Any) -> str:
        """Executes a step, and returns its idempotency key."""
        execute = self.ask(run, "step", "execute", key=key, kind="step", name=key.partition("#")[0], digest=digest)
        self.ask(run, "end", "recorded", key=key, **end)
        return execute["idempotency_key"]

    def retry_until_the_payment(self, *features: str) -> tuple[Frame, str]:
        """Returns the `run` frame of the retry, and the idempotency key of the first payment."""
        self.node = self.mesh.create("alpha")
        self.socket = Socket(self.node)
        self.addCleanup(self.socket.close)
        hello = {"protocol": 1, "instance": "raw", "slots": 1, "features": features, "agents": [{"name": "bill"}]}
        self.socket.send({"type": "hello", **hello})
        self.assertEqual(self.socket.receive()["type"], "welcome")
        path = f"/v1/runs/{need(self.node, 'POST', '/v1/agents/bill/run', {'input': 1}, headers=ASYNC)['id']}"
        run, error = self.socket.receive(), {"code": "down", "message": "the check is down"}
        self.take(run, "check#0", "c", error=error)
        keyed = {"keyed": True} if features else {}
        key = self.take(run, "pay#0", "a", value=1, **keyed)
        self.take(run, "pay#1", "b", value=2, **keyed)
        self.socket.send({"type": "finish", "id": run["id"], "error": error, "step": "check#0"})
        self.node.wait_until("the run fails", lambda: need(self.node, "GET", path)["ended"])
        need(self.node, "POST", f"{path}/retry", {}, headers=ASYNC)
        retry = self.socket.receive()
        self.take(retry, "check#0", "c", value=True)
        return retry, key

    def test_with_retries_a_step_is_recognized_by_its_input(self) -> None:
        retry, key = self.retry_until_the_payment("retries")
        self.assertEqual(self.take(retry, "pay#0", "a", value=1, keyed=True), key)

    def test_without_retries_a_step_in_doubt_stalls_the_run(self) -> None:
        retry, _ = self.retry_until_the_payment()
        self.ask(retry, "step", "stop", key="pay#0", kind="step", name="pay", digest="a")
        self.socket.send({"type": "stopped", "id": retry["id"]})
        path = f"/v1/runs/{retry['run']}"
        stall = self.node.wait_until("the retry stalls", lambda: need(self.node, "GET", path)["stalled"])
        self.assertEqual(stall["unsettled"], ["pay#0"])


if __name__ == "__main__":
    unittest.main()
