"""Runs that a release has stored are whole, and the open ones continue.

Tests/fixtures/make_run_directories.py started them, and Tests/fixtures/run_agents.py explains their inputs and outputs.
"""

import collections
import json
import unittest
from typing import Any

from api_support import need, send
from fixture_workers import FIXTURES, LAST_RELEASE, effects, released_sdk, start_plans
from released_case import HOUR, NEW, OLD, ReleasedCase
from released_support import Services, differences

# isort: split
from agent_client import follow, list_runs

USAGE = "/v1/usage?by=agent,model,key&since=2026-03-01&until=2026-03-03"
OUTPUTS = {
    "sleeping": [OLD, None, NEW],
    "asking": [OLD, "raised old", OLD, "old 600000", 7, NEW],
    "segments": [[OLD], 7, NEW],
    "parent": [OLD, [[OLD], [OLD, [[OLD, 7, NEW]]]], NEW],
    "owned-asking": [OLD, 7, NEW],
    "guard": [OLD, 7, NEW],
    "approval": "old new said new",
    "flow": [NEW],
    "absent": [NEW],
    "executing": [OLD, OLD, NEW, NEW],
    "once": [OLD, "outcome_unknown", NEW],
    "session0": [OLD, NEW, "one two "],
    "session1": [NEW, 4, "one two 1 "],
    "session2": [NEW, 6, "one two 1 2 "],
    "session3": [8, "one two 1 2 "],
    "limit0": [OLD, NEW],
    "limit1": [NEW, NEW],
    "limit2": [NEW, NEW],
    "limit3": [NEW],
    "calling": "old new said new",
}
LIMITED_STEPS = ["limit0.1", "limit1.0", "limit1.1", "limit2.0", "limit2.1", "limit3.0"]
OTHER_STEPS = [
    *("sleeping.2", "asking.5", "segments.2", "parent.2", "leaf.2", "owned-asking.2", "guard.2"),
    *("flow-end.0", "absent.0", "executing.2", "executing.3", "once.2", "session0.1"),
]


class ReleasedRuns(ReleasedCase):
    def check_stored_answers(self) -> None:
        self.check_saved_answers()
        steps = self.get(f"/v1/runs/{self.runs['calling']}/steps")["steps"]
        step = self.get(f"/v1/runs/{self.runs['calling']}/steps/model%230")
        self.assertTrue(step["model"] and step["output"]["tool_calls"], step)
        if self.release != "67b6fa7":
            self.assertEqual(step["input"]["messages"][-1]["content"], "quick slow")
        else:
            self.assertEqual((step, step["input"]), (steps[0], None))
            self.assertTrue(step["notes"], step)
        events = list(follow([self.node], self.runs["tree"]))
        self.assertEqual([event.name for event in events].count("completed"), 4)

        messages, after = [], ""
        while after is not None:
            page = self.get(f"/v1/agents/plan/sessions/long{after}")
            messages, after = messages + page["messages"], page["next"] and f"?after={page['next']}"
        self.assertEqual([json.loads(each["content"])["name"] for each in messages[::2]], list(range(260)))
        found = need(self.node, "POST", "/v1/rag/query", {"pipeline": "manual", "query": "whales"})["results"]
        self.assertEqual([each["content"] for each in found], ["blue whales"])

    def check_keys(self) -> None:
        shop, gone = self.saved["secrets"]["shop"], self.saved["secrets"]["gone"]
        self.assertEqual(differences(self.saved["whoami"], self.get("/v1/whoami", key=shop)), [])
        self.assertEqual(send(self.node, "GET", "/v1/whoami", key=gone)[0], 401)
        owned = [run["id"] for run in self.get("/v1/runs", key=shop)["runs"]]
        self.assertEqual(owned, [self.runs["owned-asking"], self.runs["owned"]])
        self.check_repeated_requests()

    def check_list(self, count: int) -> list[dict[str, Any]]:
        """The list has each run once and the newest first, with any page size and filter."""
        self.eventually_equal(lambda: len(list_runs(self.node)), count)
        runs = list_runs(self.node)
        ids = [run["id"] for run in runs]
        self.assertEqual(len(set(ids)), count)
        self.assertLessEqual(self.saved["views"].keys(), set(ids))
        self.assertEqual([run["id"] for run in runs if not run["parent"]], list(self.runs.values())[::-1])
        self.assertEqual([run["id"] for run in list_runs(self.node, limit=37)], ids)
        for field, value in ("agent", "limited"), ("session", "notes"), ("status", "failed"), ("owner", "shop"):
            matching = [run["id"] for run in runs if run.get(field) == value]
            self.assertTrue(matching, field)
            self.assertEqual([run["id"] for run in list_runs(self.node, f"{field}={value}", limit=2)], matching)
        return runs

    def start_new_runs(self) -> None:
        """They join the queues of the old ones."""
        for name, agent, body in (
            ("session3", "plan", {"input": {"name": "session3", "do": ["history", "read"]}, "session": "notes"}),
            ("limit3", "limited", {"input": {"name": "limit3", "do": ["step"]}}),
        ):
            path = f"/v1/agents/{agent}/run"
            self.runs[name] = need(self.node, "POST", path, body, headers={"Prefer": "respond-async"})["id"]

    def continue_runs(self, environment: dict[str, str]) -> None:
        start_plans(self.mesh, self.node, PHASE=NEW, **environment)
        self.assertEqual(need(self.node, "POST", f"/v1/runs/{self.runs['to-cancel']}/cancel")["status"], "canceled")
        answers = dict.fromkeys(["asking", "segments", "parent", "owned-asking", "guard"], 7)
        for name, answer in {**answers, "approval": True, "flow": True}.items():
            question = self.saved["views"][self.runs[name]]["question"]["id"]
            need(self.node, "POST", f"/v1/runs/{self.runs[name]}/resume", {"input": answer, "question": question})
        # Since 0.2.0 a run gives up its slot while it asks, so the run behind it has ended in the recording.
        waited = ["behind-guard.0"] if self.release == "67b6fa7" else []
        self.check_outputs({**OUTPUTS, "behind-guard": [NEW if waited else OLD]})

        executed = effects(self.mesh)
        self.assertCountEqual(executed, LIMITED_STEPS + OTHER_STEPS + waited)
        self.assertEqual([step for step in executed if step.startswith("limit")], LIMITED_STEPS)
        calls = [len(self.services.requests(path)) for path in ("/quick", "/risky", "/v1/chat/completions")]
        self.assertEqual(calls, [0, 1, 2])
        keys = {request.headers["Idempotency-Key"] for request in self.services.requests("/slow")}
        self.assertEqual(keys, {self.saved["slow_tool_key"]})

    def usage(self) -> dict[tuple[str, str | None], tuple[int, int, float]]:
        """Of runs. The embedding of the test's own search has no agent."""
        rows = [row for row in self.get(USAGE)["rows"] if row["agent"]]
        return {(row["agent"], row.get("key")): (row["tokens_in"], row["tokens_out"], row["cost"]) for row in rows}

    def check_usage(self, runs: list[dict[str, Any]]) -> None:
        """Each step counts once, whether the release had added it to its ledger or not."""
        # The run that was deleted had one step.
        steps = collections.defaultdict(list, {("plan", None): [{"tokens_in": 3, "tokens_out": 2, "cost": 0.25}]})
        for run in runs:
            if run["session"] != "long":
                for step in self.get(f"/v1/runs/{run['id']}")["steps"]:
                    if step["kind"] != "agent" and step["usage"] and step["usage"]["tokens_in"]:
                        steps[run["agent"], run.get("owner")].append(step["usage"])
        fields = ("tokens_in", "tokens_out", "cost")
        sums = {group: tuple(sum(each[name] for each in found) for name in fields) for group, found in steps.items()}
        self.assertEqual(sums["limited", None], (21, 14, 1.75))
        self.eventually_equal(self.usage, sums)

    def check_archive(self, archive: str, environment: dict[str, str]) -> None:
        self.release = archive.split("/")[0]
        self.open(FIXTURES / archive, Services(NEW))
        count = len(self.saved["views"])
        self.check_stored_answers()
        self.check_keys()
        self.check_list(count)
        self.start_new_runs()
        self.check_list(count + 2)
        self.services.gate.set()
        self.node.wait_until("the slow tool's run ends", lambda: self.view("calling")["ended"])

        # This start reads what this build has written on top, and the sleep is over.
        self.restart(2 * HOUR)
        self.continue_runs(environment)
        self.eventually_equal(lambda: [run["id"] for run in list_runs(self.node) if not run["ended"]], [])
        self.check_usage(self.check_list(count + 3))

    def check_expiry(self) -> None:
        usage = self.usage()
        self.restart(8 * 24 * HOUR)
        self.eventually_equal(lambda: len(list_runs(self.node)), 0)
        self.assertEqual(send(self.node, "GET", f"/v1/runs/{self.runs['completed']}")[0], 404)
        self.assertEqual(self.usage(), usage)
        self.assertEqual(self.get("/v1/agents/plan/files/notes.txt?session=notes"), "one two 1 2 ")

    def test_a_killed_node_of_67b6fa7_with_the_last_releases_sdk(self) -> None:
        self.check_archive("67b6fa7/killed.tar.xz", released_sdk(self.mesh, LAST_RELEASE))

    def test_a_stopped_node_of_67b6fa7_with_this_sdk_until_its_runs_expire(self) -> None:
        self.check_archive("67b6fa7/stopped.tar.xz", {})
        self.check_expiry()

    def test_a_killed_node_of_fb4f305_with_the_last_releases_sdk(self) -> None:
        self.check_archive("fb4f305/killed.tar.xz", released_sdk(self.mesh, LAST_RELEASE))

    def test_a_stopped_node_of_fb4f305_with_this_sdk_until_its_runs_expire(self) -> None:
        self.check_archive("fb4f305/stopped.tar.xz", {})
        self.check_expiry()


if __name__ == "__main__":
    unittest.main()
