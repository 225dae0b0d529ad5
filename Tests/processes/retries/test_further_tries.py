"""A further try of a flow or a workflow continues the failed one."""

import unittest

from agent_support import webhook_tool
from try_support import TryCase, call, policy, retry

# isort: split
from scripted import Call, Status


def paid(*items: str) -> list[str]:
    return [f"{item} {step}" for item in items for step in ("check", "charge", "ship")]


class FurtherTries(TryCase):
    def test_a_child_keeps_its_steps_and_its_keys(self) -> None:
        self.ask(self.define("keys", flow=retry([call("keys.a.ok"), call("keys.b.ship2", "nested")])))
        self.assertEqual(self.done("keys"), paid("a", "b"))
        self.assertEqual(len({key for _, step, key in self.entries("keys")[-3:]}), 1)

    def test_a_model_keeps_the_results_of_its_tools(self) -> None:
        hook = self.webhook(["ok"])
        model = self.model([Call("lookup", {"order": 1})], [Status(401, "{}")], ["done"])
        run = self.ask(self.define("tools", flow=retry(self.agent(model, tools=[webhook_tool(hook)]))))
        self.assertEqual((run["output"], run["children"]["failed"], len(hook.requests)), ("done", 1, 1))

    def test_a_fresh_try_repeats_everything(self) -> None:
        self.ask(self.define("fresh", flow=retry([call("fresh.a.ok"), call("fresh.b.check1")], fresh=True)))
        self.assertEqual(self.done("fresh"), paid("a", "a", "b"))

    def test_a_child_that_has_timed_out_continues(self) -> None:
        self.ask(self.define("slow", flow=retry(call("slow.a.shiphang1", {"agent": "pay", "timeout": 2}))))
        self.assertEqual(self.done("slow"), [*paid("a"), "a ship"])

    def test_an_ephemeral_flow_continues_its_child(self) -> None:
        flow = self.define("brief", flow=retry(call("brief.a.ship1")))
        run = self.post_run(flow, {"input": ""}, headers={"Meshnode-Delivery": "ephemeral"})
        self.assertEqual(self.done("brief"), paid("a"), run)

    def test_the_tries_end_in_doubt_until_a_person_settles_the_step(self) -> None:
        run = self.ask(self.define("doubt", flow=retry(call("doubt.a.chargehang1"), 50)), status="failed")
        self.assertEqual(run["error"]["code"], "outcome_unknown")
        self.assertEqual([step["key"] for step in run["steps"] if step["child"]], ["agent#0", "agent#1"])
        preview = self.get(f"/v1/runs/{run['id']}/retry")
        self.assertEqual([each["step"] for each in preview["unsettled"]], ["agent#1/charge#0"])
        self.wait_run(self.retry(run, {"settle": {"agent#1/charge#0": {"result": None}}})["id"])
        self.assertEqual(self.done("doubt"), paid("a"))

    def test_a_replay_knows_the_earlier_tries(self) -> None:
        """An approval, a signal and a side run happen once, although the node restarts between the tries."""
        body = [{"approval": "Pay?"}, {"receive": "go"}, {"divert_to": call("side.a.ok")}, call("parked.a.ship1")]
        run = self.start(self.define("parked", flow=retry(body, initial_delay_seconds=3)))
        self.node.wait_until("it asks", lambda: self.view(run)["questions"])
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        self.assertEqual(self.node.command("runs", "signal", run, "go").returncode, 0)
        self.wait_step(run, "sleep", has_ended=False)
        self.node.wait_until("the side run ends", lambda: len(self.done("side")) == 3)
        self.mesh.restart([self.node])
        self.assertEqual([step["kind"] for step in self.wait_run(run)["steps"]].count("divert"), 1)
        self.assertEqual((self.done("parked"), self.done("side")), (paid("a"), paid("a")))

    def test_a_rejected_value_is_made_again_unless_it_had_an_effect(self) -> None:
        polling = self.define("poll", flow=retry(["count", {"filter": "input == 3"}]))
        self.assertEqual(self.ask(polling, "poll")["output"], 3)
        self.ask(self.define("picky", flow=retry([call("picky.a.ok"), {"filter": "false"}])), status="failed")
        self.assertEqual(self.done("picky"), paid("a"))

    def test_a_fallback_without_an_effect_gives_way(self) -> None:
        guarded = {"try": call("back.a.check1"), "fallback_to": {"fail": "no"}}
        run = self.ask(self.define("back", flow=retry(guarded)))
        self.assertEqual((self.done("back"), run.get("warnings") or []), (paid("a"), []))

    def test_the_loser_of_a_race_stays_canceled(self) -> None:
        race = {"race": [call("race.a.ok"), [{"receive": "never"}, call("race.b.ok")]]}
        run = self.ask(self.define("race", flow=retry([race, call("race.c.ship1")])))
        self.assertEqual([step["kind"] for step in run["steps"]].count("signal"), 1)
        self.assertEqual(self.done("race"), paid("a", "c"))

    def test_a_replay_knows_the_losers_of_a_race_that_has_failed(self) -> None:
        race = {
            "race": [
                [{"receive": "go"}, call("lost.c.check1"), {"receive": "never"}],
                [call("lost.a.ok"), call("lost.b.shiphang1")],
            ]
        }
        run = self.start(self.define("lost", flow=retry(race, 2, initial_delay_seconds=3)))
        self.node.wait_until("the loser hangs", lambda: "b ship" in self.done("lost"))
        self.assertEqual(self.node.command("runs", "signal", run, "go").returncode, 0)
        self.wait_step(run, "sleep", has_ended=False)
        self.mesh.restart([self.node])
        self.wait_run(run)
        self.assertEqual([each for each in self.done("lost") if each[0] != "c"], [*paid("a", "b"), "b ship"])

    def test_an_undone_child_pays_again(self) -> None:
        body = [call("undo.a.ok"), call("undo.b.ship2")]
        run = self.ask(self.define("undo", flow=retry(body, 2), undo_on_failure=True), status="failed")
        self.wait_run(self.retry(run)["id"])
        done = self.done("undo")
        counts = [done.count(f"{item} {step}") for item in "ab" for step in ("charge", "refund")]
        self.assertEqual(counts, [2, 1, 3, 2])

    def test_a_workflow_in_doubt_does_not_call_with_another_input(self) -> None:
        order = "other.{{ 'b' if steps.pay is defined else 'a' }}.ship1"
        steps = [
            {"name": "pay", "agent": "pay", "input": order, "on_error": "again"},
            {"name": "again", "agent": "count", "input": "other"},
            {"name": "back", "switch": [{"default": True, "goto": "pay"}]},
        ]
        run = self.ask(self.define("other", "Workflow", steps=steps), status="failed")
        self.assertEqual((run["error"]["code"], self.done("other")), ("outcome_unknown", paid("a")[:2]))

    def test_a_parallel_step_keeps_its_completed_tool(self) -> None:
        parts = [{"name": "now", "tool": "datetime_now"}, {"name": "pay", "agent": "pay", "input": "jump.a.ship1"}]
        run = self.ask(self.define("jump", "Workflow", steps=[{"name": "both", "parallel": parts, "on_error": "both"}]))
        self.assertEqual([step["name"] for step in run["steps"]].count("datetime_now"), 1)
        self.assertEqual(self.done("jump"), paid("a"))

    def test_a_fallback_is_a_warning(self) -> None:
        flow = self.define("warned", flow={"try": "pay", "recover": "'sorry'"})
        steps = [
            {"name": "pay", "agent": "pay", "input": "warned.b.check9", "on_error": "continue", "retry": policy(1)}
        ]
        for agent in flow, self.define("warned.too", "Workflow", steps=steps):
            [warning] = self.ask(agent, "warned.a.check9")["warnings"]
            self.assertRegex(warning["message"], r"^pay has failed with \w+, and a fallback has taken its place$")


if __name__ == "__main__":
    unittest.main()
