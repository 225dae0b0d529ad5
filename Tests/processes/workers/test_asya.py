"""Asya's handlers and flows on a real node. The SDK's own tests cover their rules in detail."""

import subprocess

from agent_support import AgentCase
from sdk_support import start_worker
from support import ROOT, wait_until

HANDLERS = ROOT / "Tests/processes/support/asya_handlers.py"
MANIFEST = """
apiVersion: asya.sh/v1alpha1
kind: AsyncActor
metadata: {name: flaky}
spec:
  handler: asya_handlers.flaky
  resiliency:
    policies:
      default: {maxAttempts: 3, initialDelay: 10ms}
      divert: {onExhausted: [fallback]}
      fail: {maxAttempts: 1}
    rules:
      - {errors: [PermissionError], policy: divert}
      - {errors: [LookupError], policy: fail}
"""


class Asya(AgentCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        (cls.mesh.folder / "flaky.yaml").write_text(MANIFEST)
        cls.worker(HANDLERS, "--manifest", "flaky.yaml")

    @classmethod
    def worker(cls, *arguments):
        return start_worker(cls.mesh, [cls.node], *arguments)

    def test_a_route_continues_after_its_workers_are_killed(self):
        log = self.mesh.folder / "asya.log"
        log.touch()
        commands = [(f"{HANDLERS}:first",), (f"{HANDLERS}:Gate.wait", "--name", "the-gate")]
        workers = [self.worker(*command) for command in commands]
        run = self.start("first", {"payload": {"id": 7}, "route": {"next": ["the-gate", "last"]}})
        wait_until("the message is at the gate", lambda: "gate 7" in log.read_text())
        for worker in workers:
            worker.process.kill()
            worker.process.wait()
        (self.mesh.folder / "gate").touch()
        _, gate = (self.worker(*command) for command in commands)

        expected = {"id": 7, "pid": gate.process.pid, "prev": ["first", "the-gate"], "origin": "first"}
        self.assertEqual(self.wait_run(run)["output"], expected)
        self.assertEqual(log.read_text().splitlines(), ["first 7", "gate 7", "gate 7"])

    def test_fly_events_of_every_actor_reach_the_reader(self):
        body = {"input": {"payload": {}, "route": ["last"]}}
        events = list(self.stream("/v1/agents/last/run", body))
        self.assertEqual([event.data for event in events if event.name == "chunk"], [{"text": "ending"}] * 2)

    def test_a_policy_retries_diverts_or_gives_up(self):
        self.assertEqual(self.ask("flaky", {"failures": 2})["output"], {"attempt": 3})
        self.assertEqual(self.ask("flaky", {"failures": 1, "is_fatal": True})["output"], {"error": "PermissionError"})
        error = self.ask("last", {"payload": {"failures": 3}, "route": ["flaky"]}, status="failed")["error"]
        self.assertEqual(error["message"], "ConnectionError: attempt 3")
        self.assertEqual((error["details"]["actor"], error["details"]["node"]), ("flaky", "alpha"))
        self.assertIn("asya_handlers.py", error["details"]["traceback"])

    def test_a_flow_fans_out_and_pauses(self):
        run = self.ask("add_squares", {"count": 5}, status="input_required")
        self.assertEqual(run["question"]["prompt"], "Accept 30?")
        resume = f"/v1/runs/{run['id']}/resume"
        self.request("POST", resume, {"input": {"approved": "perhaps"}}, status=400)
        self.request("POST", resume, {"input": {"approved": True}})
        self.assertEqual(self.wait_run(run["id"])["output"], {"count": 5, "total": 30, "approved": True})

    def test_a_flow_in_a_route_asks_through_the_first_run(self):
        run = self.ask("last", {"payload": {"count": 3}, "route": ["add_squares"]}, status="input_required")
        self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": {"approved": False}})
        self.assertIs(self.wait_run(run["id"])["output"]["approved"], False)

    def test_files_under_state_outlive_the_worker(self):
        worker = self.worker(f"{HANDLERS}:remember", "--name", "notes")
        self.ask("notes", {"name": "a", "text": "one"})
        worker.process.kill()
        worker.process.wait()
        self.worker(f"{HANDLERS}:remember", "--name", "notes")
        run = self.ask("last", {"payload": {"name": "b", "text": "two"}, "route": ["notes"]})
        self.assertEqual(run["output"], {"a": "one", "b": "two"})
        self.assertNotEqual(subprocess.run(["test", "-e", "/state/a"]).returncode, 0, "the file is on the disk")
