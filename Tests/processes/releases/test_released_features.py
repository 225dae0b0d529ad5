"""What the features of 0.2.0 have stored is whole, and the open runs continue.

Tests/fixtures/make_feature_directories.py started them, and Tests/fixtures/feature_agents.py is their worker.
"""

import unittest
from typing import Any

from api_support import need, send
from fixture_workers import FIXTURES, LAST_RELEASE, effects, released_sdk, start_plans
from released_case import HOUR, NEW, OLD, ReleasedCase
from released_support import FEATURE_SERVER_ADDRESS, Services, differences

# isort: split
from agent_client import list_runs

RELEASE, YES = FIXTURES / "fb4f305", "yes"
SIGNALED = ["parallel", "racing", "signals", "continued", "to-continue", "team", "flow", "retried"]
ANSWERED = ["parallel", "raced", "values", "chat", "signals", "continued"]
# For each run, the output at the end of its continuations, and the steps that were left to execute.
RESULTS = {
    "parallel": ([[[OLD, 7, NEW], [OLD, OLD], [[OLD, YES], NEW]], NEW], ["0.0.2", "0.2.1", "1"]),
    "executing": ([[[OLD, NEW], [NEW], [OLD]]], ["0.0.1", "0.1.0"]),
    "racing": ([[OLD, 7], NEW], ["1"]),
    "raced": ([[OLD], "timed out", YES, NEW], ["3"]),
    "values": ([True, False, "old 2026", OLD, YES, True, "attached"], []),
    "chat": (["old new said new"], []),
    "signals": ([1, YES, 2, 3, 7], []),
    "continued": ([OLD, YES, 2, 7], []),
    "to-continue": ([NEW], ["2.0"]),
    "team": ([OLD, 7, "sales", "not_found"], []),
    "to-approve": ([OLD, YES, NEW], ["2"]),
    "pushed": ("old new said new", []),
    "draft": ("old new said new", []),
    "flow": ([[OLD], 7], []),
    "slot-holder": ([NEW], ["0"]),
    "slot-requested": ([YES, NEW], ["1"]),
    "slot-high": ([NEW], ["0"]),
    "slot-low": ([NEW], ["0"]),
}
UNDOS = ["undo:undoing.1:old", "undo:undoing.0:old"], ["undo:to-undo.2:old", "undo:to-undo.0:old"]


class ReleasedFeatures(ReleasedCase):
    def view(self, name: str) -> Any:
        """The latest run that has retried or continued this one."""
        view = super().view(name)
        while successor := view.get("retried_as") or view.get("continued_as"):
            view = self.get(f"/v1/runs/{successor}")
        return view

    def tell(self, name: str, verb: str, body: Any = None, **options: Any) -> Any:
        return need(self.node, "POST", f"/v1/runs/{self.view(name)['id']}/{verb}", body, **options)

    def names(self, query: str) -> list[str]:
        return [run["input"]["name"] for run in list_runs(self.node, query)]

    def take_effects(self) -> list[str]:
        executed = effects(self.mesh)
        (self.mesh.folder / "effects").write_text("")
        return executed

    def check_stored(self) -> None:
        self.check_saved_answers()
        self.services.gate.set()
        self.check_repeated_requests()
        self.assertEqual([run["id"] for run in list_runs(self.node, limit=7)], list(self.saved["views"]))
        self.assertEqual(self.names("stalled=true"), ["stalled-to-retry", "stalled"])
        found = need(self.node, "POST", "/v1/rag/query", {"pipeline": "manual", "query": "whales", "top_k": 1})
        self.assertEqual([each["content"] for each in found["results"]], ["blue whales sing"])
        self.assertEqual(send(self.node, "POST", f"/v1/runs/{self.runs['retried']}/retry", {})[0], 409)
        self.assertEqual(send(self.node, "DELETE", "/v1/schedules/hourly")[0], 409)

    def check_teams(self) -> None:
        keys = self.saved["secrets"]
        self.assertEqual(differences(self.saved["whoami"], self.get("/v1/whoami", key=keys["shop"])), [])
        for team, status in ("sales", 200), ("legal", 404):
            self.assertEqual(self.get("/v1/kv/team", key=keys[team]), team)
            for path in f"/v1/runs/{self.runs['team']}", "/v1/agents/sales-desk", "/v1/agents/plan":
                self.assertEqual(send(self.node, "GET", path, key=keys[team])[0], status, path)
        resume = f"/v1/runs/{self.runs['to-approve']}/resume"
        for key, status in (keys["shop"], 403), (None, 403), (keys["cfo"], 200):
            self.assertEqual(send(self.node, "POST", resume, {"input": YES}, key=key)[0], status)
        self.eventually_equal(
            lambda: [entry["subject"] for entry in self.get("/v1/audit?credential=cfo")["entries"]],
            [self.runs["to-approve"], self.runs["approved"]],
        )
        erased = need(self.node, "DELETE", "/v1/users/ann?owner=shop")
        self.assertEqual((erased["runs"], erased["sessions"], erased["memories"]), (1, 1, ["remembering"]))

    def cancel_stalled_retry(self, name: str) -> None:
        """An open retry by position stalls, and gives up its slot."""
        stall = self.node.wait_until(f"{name} stalls", lambda: self.view(name)["stalled"])
        self.assertIn("by position", stall["reason"])
        self.tell(name, "cancel")
        self.assertEqual(self.ended(name)["status"], "canceled")

    def continue_runs(self) -> None:
        for name in "failed", "failed-parent", "failed-flow", "stalled-to-retry":
            self.check_retry_is_refused(self.runs[name])
        self.check_retry_is_refused(self.runs["completed"], "work#1")
        self.tell("stalled-to-retry", "cancel")
        # The release has taken this signal already.
        self.tell("signals", "signals/go", {"input": 3}, headers={"Idempotency-Key": "signal-3"})
        for name in SIGNALED:
            self.tell(name, "signals/go", {"input": 7})
        for name, answer in {**dict.fromkeys(ANSWERED, YES), "pushed": True, "draft": True}.items():
            self.tell(name, "resume", {"input": answer})
        self.tell("to-undo", "cancel")

        self.check_outputs({name: output for name, (output, _) in RESULTS.items()})
        for name in "retried", "slot-retried":
            self.cancel_stalled_retry(name)
        self.assertEqual([self.ended(name)["status"] for name in ("undoing", "to-undo")], ["canceled"] * 2)
        verdict = {"passed": True, "output": "recorded new recorded said new"}
        self.assertEqual(differences({"output": verdict}, self.ended("evaluation")), [])
        self.assertEqual(differences({"session": "chain", "labels": {"batch": "may"}}, self.view("to-continue")), [])
        executed = self.take_effects()
        steps = [f"{name}.{step}" for name, (_, left) in RESULTS.items() for step in left]
        self.assertCountEqual(executed, [*steps, *UNDOS[0], *UNDOS[1], "risky"])
        for order in *UNDOS, [step for step in steps if step.startswith("slot")]:
            self.assertEqual([step for step in executed if step in order], order)
        calls = [len(self.services.requests(path)) for path in ("/quick", "/risky", "/v1/chat/completions")]
        self.assertEqual(calls, [0, 2, 5])
        # The new record of a request refers to the parts that the release has stored.
        request = self.get(f"/v1/runs/{self.runs['pushed']}/steps/model%232")["input"]
        self.assertIn(request, [each.body for each in self.services.requests("/v1/chat/completions")])

    def roll_back(self, sdk: dict[str, str]) -> None:
        self.assertEqual(self.view("stalled")["stalled"]["step"], "drift1#0")
        self.assertIsNone(self.view("versioned")["ended"])
        start_plans(self.mesh, self.node, "feature_agents.py", PHASE=NEW, VERSION="1", **sdk)
        self.tell("slot-released", "resume", {"input": YES})
        self.check_outputs(
            {"stalled": [OLD, OLD, 1, NEW], "versioned": [OLD, OLD, 1, NEW], "slot-released": [YES, NEW]}
        )
        self.assertCountEqual(self.take_effects(), ["stalled.3", "versioned.3", "slot-released.1"])
        pinned = [(each["agent"], each["version"]) for each in self.get("/v1/versions")["versions"] if each["pinned"]]
        self.assertEqual(pinned, [("drifting", "2")])

    def due_hours(self, schedule: str) -> list[int]:
        runs = list_runs(self.node, f"label=schedule={schedule}")
        return sorted(int(run["labels"]["scheduled_for"][11:13]) for run in runs)

    def end_queued_run(self, hours: list[int]) -> None:
        self.eventually_equal(lambda: self.due_hours("queued"), hours)
        self.runs["queued"] = list_runs(self.node, "label=schedule=queued")[0]["id"]
        self.tell("queued", "signals/go", {"input": 7})
        self.check_outputs({"queued": [7]})

    def check_timers(self) -> None:
        self.end_queued_run([9])
        self.restart(2 * HOUR)
        self.end_queued_run([9, 10])
        self.check_outputs({"timers": [[[NEW], ["timed out"], [None, NEW]]]})
        self.assertEqual(self.ended("overdue")["error"]["code"], "timeout")
        self.eventually_equal(lambda: (self.due_hours("hourly"), self.due_hours("later")), ([9, 10, 11, 12], [11]))
        self.eventually_equal(
            lambda: need(self.node, "POST", "/v1/call/meshnode/counter/ticks", {"add": 0})["value"], 4
        )
        self.eventually_equal(lambda: [run["input"] for run in list_runs(self.node) if not run["ended"]], [])
        steps = ["timers.0.0.0", "timers.0.2.1", "undo:overdue.0:old", "hourly.0", "hourly.0", "later.0"]
        self.assertCountEqual(self.take_effects(), steps)

    def check_push(self) -> None:
        """Its token is stored encrypted."""
        pushes = self.node.wait_until(
            "the end is pushed",
            lambda: [each for each in self.services.requests("/push") if "COMPLETED" in str(each.body)],
        )
        self.assertEqual(pushes[0].headers["X-A2A-Notification-Token"], "from-before")

    def check_archive(self, archive: str, sdk: dict[str, str]) -> None:
        services = Services(NEW, FEATURE_SERVER_ADDRESS)
        self.open(RELEASE / "features" / archive, services, "--push-host", FEATURE_SERVER_ADDRESS[0])
        self.check_stored()
        self.check_teams()
        start_plans(self.mesh, self.node, "feature_agents.py", PHASE=NEW, VERSION="2", **sdk)
        self.continue_runs()
        self.roll_back(sdk)
        self.check_timers()
        self.check_search_by_words()

    def check_search_by_words(self) -> None:
        pipeline = need(self.node, "GET", "/v1/rag/pipelines/manual")
        pipeline["spec"]["retrieval"] = {"mode": "words"}
        need(self.node, "PUT", "/v1/rag/pipelines/manual", pipeline)
        found = need(self.node, "POST", "/v1/rag/query", {"pipeline": "manual", "query": "7"})
        self.assertEqual([each["source"] for each in found["results"]], ["prices.csv"])

    def test_a_killed_node_of_fb4f305_with_the_last_releases_sdk(self) -> None:
        self.check_archive("killed.tar.xz", released_sdk(self.mesh, LAST_RELEASE))
        self.check_push()

    def test_a_stopped_node_of_fb4f305_with_this_sdk(self) -> None:
        self.check_archive("stopped.tar.xz", {})
        self.check_push()

    def test_a_backup_of_fb4f305_with_this_sdk(self) -> None:
        self.check_archive("mesh.backup.xz", {})


if __name__ == "__main__":
    unittest.main()
