"""`kind: Worker`: a rollout keeps the code that open runs need, and a worker's trouble and output show."""

import json
import unittest

from browser_support import Browser, expect
from rollout_support import ShopCase, has_old_and_new
from support import ROOT
from typescript_support import NODE, needs_typescript

SCRIPT = f"""
import {{ agent, serve }} from "{ROOT}/cluster/sdk/typescript/src/worker/index.ts";
const run = (item, ctx) => ctx.step("log", () => console.warn("low on %s\\nsoon", item));
await serve([agent({{ name: "stock", run }})]);
"""


class Rollouts(ShopCase):
    layout = (("alpha", 0), ("beta", 0))

    def assert_old_code_stays(self, name, old, *later, **options):
        self.wait_ready(name)
        waiting = self.start(name, "sofa", until="question")
        self.assertIn(old, self.cli("call", f"/{name}/a", "--data", "{}"))
        for new in later:
            said = self.roll_out(name, new, requires='name == "alpha"', **options)
            self.assertRegex(said, rf"{name}@\S+ has 1 open run: an old replica stays")
            self.wait_view(name, "one old replica is left", has_old_and_new)
            self.wait_kept()
        self.assertEqual({self.until(self.start(name, "lamp"), "output") for _ in range(4)}, {new * 2})
        self.assertIn(new, self.cli("call", f"/{name}/a", "--data", "{}"))
        ended = f"{name} {old} has stopped watching"
        self.node.wait_until("its background task ends", lambda: ended in self.cli("logs", "--all"), poll=0.2)
        self.cli("runs", "resume", waiting, "true")
        self.assertEqual(self.until(waiting, "output"), old * 2)
        self.assertEqual(len(self.logs(waiting, 1)), 1)
        self.wait_ready(name)

    def test_code_without_a_version_stays_on_another_node_only_for_its_open_runs(self):
        self.roll_out("plain", "1", declares=False, requires='name == "beta"')
        self.assert_old_code_stays("plain", "1", "2", "3", declares=False)

    def test_an_old_replica_that_crashes_starts_again_only_for_its_runs(self):
        self.roll_out("crash", "1", declares=False)
        (old,) = self.wait_ready("crash")
        first, second = (self.start("crash", "sofa", until="question") for _ in range(2))
        self.roll_out("crash", "2", declares=False)
        self.wait_kept()
        self.crash("crash1.py")
        self.wait_view("crash", "it has ended", lambda view: view["replicas"][0]["id"] != old["id"])
        self.cli("runs", "resume", first, "true")
        self.assertEqual(self.until(first, "output"), "11")
        self.assertEqual({self.until(self.start("crash", "lamp"), "output") for _ in range(4)}, {"22"})
        self.cli("runs", "resume", second, "true")
        self.assertEqual(self.until(second, "output"), "11")

    def test_a_return_to_an_earlier_version_takes_the_new_runs(self):
        self.roll_out("back", "1")
        self.wait_ready("back")
        self.assertEqual(self.roll_out("back", "2", requires='name == "alpha"'), "")
        self.assert_old_code_stays("back", "2", "1")


class Trouble(ShopCase):
    def test_a_worker_that_cannot_start_shows_until_it_is_corrected(self):
        self.roll_out("broken", "1", requires='zone == "moon"')
        self.assertRegex(self.failing(), "broken fails to find a node.*moon")
        self.roll_out("broken", "2", before="import a_missing_library")
        cause = "broken fails to start on alpha.*No module named 'a_missing_library'"
        self.assertRegex(self.node.wait_until("status warns", self.failing, poll=0.1), cause)
        (finding,) = (each for each in self.get("/v1/doctor")["findings"] if each["check"] == "serving")
        self.assertRegex(finding["what"], cause)
        self.assertIn(b"meshnode_serving_failing 1", self.node.request("GET", "/metrics").body)
        self.assertEqual(self.node.status()["mesh"]["failing"], ["worker/broken"])
        self.assertIn("is healthy, but worker/broken is failing: 1 alive", self.cli("status"))
        self.roll_out("broken", "3")
        self.assertIn("is healthy: 1 alive", self.cli("status"))
        self.assertEqual(self.failing(), "")
        self.assertIn(b"meshnode_serving_failing 0", self.node.request("GET", "/metrics").body)

    @needs_typescript
    def test_the_console_of_node_has_levels_and_runs(self):
        (file := self.mesh.folder / "stock.mjs").write_text(SCRIPT)
        self.deploy("stock", "Worker", command=[str(NODE), str(file)])
        self.wait_ready("stock")
        self.assertEqual(self.logs(self.start("stock", "nails"), 2), [("warning", "low on nails"), ("warning", "soon")])

    def test_a_stalled_run_names_the_steps_that_a_retry_would_repeat(self):
        self.roll_out("idle", "1", replicas={"min": 0, "cooldown": "1s"})
        self.node.wait_until("it registers", lambda: self.node.request("GET", "/v1/agents/idle").status == 200)
        run = self.start("idle", "sofa", until="question")
        self.wait_ready("idle", 0)
        self.assertIn("idle@1 has 1 open run: no replica of that version will stay", self.roll_out("idle", "2"))
        self.node.request("POST", f"/v1/runs/{run}/resume", json.dumps({"input": True}).encode())
        self.until(run, "stalled")
        self.assertIn("at risk are reserve1#0", self.get(f"/v1/runs/{run}")["waiting_for"])
        self.assertRegex(self.cli("runs", "show", run), r"again: reserve1#0.*\n.*--accept-changes.*them: reserve1#0")
        bulk = "runs", "retry", "--agent", "idle", "--stalled", "--dry-run"
        self.node.wait_until("it is listed", lambda: self.cli(*bulk) == "1 run would be retried\n", poll=0.1)
        self.assertRegex(self.node.command(*bulk).stderr, r"would execute .* again: .*reserve1#0")
        self.assertRegex(self.node.command(*bulk, "--accept-changes").stderr, r"changed them: .*reserve1#0")
        repeats = json.loads(self.cli("runs", "retry", run, "--dry-run", "-o", "json"))["repeats"]
        self.assertEqual(json.loads(self.cli("runs", "retry", run, "-o", "json"))["discards"], repeats)


class RunPage(Browser, ShopCase):
    def test_a_run_shows_its_lines_and_what_a_fork_would_repeat(self):
        self.roll_out("shop", "1", before="print('WARNING:early:no key'); print('error pages are on')")
        self.wait_ready("shop")
        run, _ = self.start("shop", "lamp"), self.start("shop", "desk")
        call = self.get(f"/v1/runs/{run}")["steps"][-1]
        self.assertEqual(self.logs(run, 1), [("info", f"meshnode.agents.shop: run {run} of shop: ordered lamp")])
        lines = self.logs(call["child"], 3)
        self.assertCountEqual(
            lines, [("info", "printed lamp"), ("error", "bank: declined lamp"), ("error", "<b>twice</b>")]
        )
        printed = r"(?s)WARNING +serving +WARNING:early.*INFO +serving +error pages.*INFO +serving +printed lamp"
        self.assertRegex(self.cli("logs"), printed)
        self.assertIn("no run", self.node.command("logs", "--run", "0" * 32).stderr)

        repeated = f"{call['key']}, {call['key']}/charge#0"
        said = self.cli("runs", "retry", run, "--from", call["key"], "--dry-run")
        self.assertEqual(said, f"the fork would execute 2 completed steps again: {repeated}\n")

        self.sign_in()
        self.visit(f"runs/{call['child']}")
        expect(self.page.locator(".logline")).to_have_text([text for _, text in lines])
        self.visit(f"runs/{run}")
        expect(self.page.locator(".logline")).to_contain_text(["ordered lamp"])
        self.button("Fork").click()
        expect(self.page.get_by_role("dialog")).to_contain_text(f"reserve1#0, {repeated}")


if __name__ == "__main__":
    unittest.main()
