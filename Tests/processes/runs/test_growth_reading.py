"""Brief lists, pages and replays give what the whole journal has, and `disk` says whose data it is."""

import contextlib
import hashlib
import json
import operator
import unittest
from typing import Any

from growth_support import ECHO, WAIT, GrowthCase
from scripted import Call, echo
from support import Failure

AGENTS = """
import hashlib

@mesh.agent
async def family(text: str, ctx: Context) -> str:
    await ctx.step("spend", lambda: ctx.report_usage(tokens_in=3, tokens_out=2, cost=0.5))
    await ctx.traverse(["good", "bad"], "fragile", return_exceptions=True)
    if text == "wait":
        await ctx.call("listening", text)
    return text

@mesh.agent
async def fragile(text: str, ctx: Context) -> str:
    await ctx.step("spend", lambda: ctx.report_usage(tokens_in=5))
    if text == "bad" or text == "down" and not os.path.exists("up"):
        raise ValueError("it is down")
    return text

@mesh.agent
async def listening(text: str, ctx: Context) -> str:
    return await ctx.receive("go")

@mesh.agent
async def again(left: int, ctx: Context) -> str:
    await ctx.call("fragile", "good")
    if left:
        await ctx.continue_as_new(left - 1)
    return "done"

@mesh.agent
async def long(count: int, ctx: Context) -> str:
    await ctx.call("fragile", "good")

    async def work() -> None:
        for start in range(0, count, 50):
            await asyncio.gather(*(ctx.step("tick", lambda n: n, n) for n in range(start, start + 50)))
        await note("long.done")

    # The signal's step begins on the first page and ends on the last.
    return (await asyncio.gather(ctx.receive("go"), work()))[0]

@mesh.agent
async def hoarding(sizes: list[int], ctx: Context) -> str:
    async def make(index: int, size: int) -> str:
        await note(f"{ctx.run_id}.{index}")
        return str(index % 10) * size

    digest = hashlib.sha256()
    for index, size in enumerate(sizes):
        digest.update((await ctx.step("make", make, index, size)).encode())
    await ctx.ask_human("Go on?", bool)
    return digest.hexdigest()

def lookup() -> str:
    return "fact " * 400

@mesh.agent
async def talking(model: str, ctx: Context) -> str:
    for _ in range(6):
        await ctx.step("fill", lambda: "x" * 400_000)
    reply = await ctx.chat(model, "hello", history=True, tools=[lookup])
    await ctx.ask_human("Go on?", bool)
    return reply
"""


def shared(run: dict[str, Any]) -> dict[str, Any]:
    """A brief list has only the code and the message of an error, and a shorter text for what a run waits for."""
    error = run["error"] and (run["error"]["code"], run["error"]["message"])
    return {**run, "error": error, "waiting_for": bool(run["waiting_for"])}


class Reading(GrowthCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.process = cls.worker(AGENTS)

    def check_brief(self, query: str, count: int) -> None:
        def lists() -> list[Any]:
            full, brief = (self.get(f"/v1/runs?{query}{more}")["runs"] for more in ("", "&brief=true"))
            return [[shared({**run, "steps": []}) for run in full], list(map(shared, brief))]

        self.runs(query, count)
        # The index follows the runs a moment later. If it never does, the assertion shows the difference.
        with contextlib.suppress(Failure):
            self.eventually("the lists are equal", lambda: operator.eq(*lists()))
            return
        self.assertEqual(*lists())

    def replay(self, run: str) -> None:
        """Replaces the worker while the run waits for its answer."""
        self.eventually("it asks", lambda: self.view(run)["status"] == "input_required")
        self.end(self.process)
        type(self).process = self.worker(AGENTS)

    def test_a_brief_list_equals_the_full_one_in_every_state(self) -> None:
        model = self.agent(self.model(echo))
        self.ask(model, session="ann", user="ann", labels={"shop": "7"})
        self.check_brief(f"agent={model}", 1)
        mixed = self.flow({"branch": {"fail": {"fail": "no"}, "ask": {"approval": "Yes?"}}, "by": "input"})
        self.ask(mixed, "fail", "failed")
        self.ask(mixed, "ask", "input_required")
        self.check_brief(f"agent={mixed}", 2)

        done = self.ask("family")["id"]
        waiting, canceled = self.start("family", "wait"), self.start("family", "wait")
        for run in waiting, canceled:
            self.runs(f"parent={run}", 3)
        self.cancel(canceled)
        self.check_brief("agent=family", 3)
        for run, count in (done, 2), (waiting, 3), (canceled, 3):
            self.check_brief(f"parent={run}", count)
        self.assertEqual(self.get(f"/v1/runs/{waiting}/descendants"), {"open": 1})
        self.assertEqual(self.get(f"/v1/runs/{done}/descendants"), {"open": 0})
        self.assertEqual({run["parent"] for run in self.get("/v1/runs?parent=none&brief=true")["runs"]}, {None})

    def test_a_brief_list_of_continuations(self) -> None:
        self.start("again", 2)
        self.runs("agent=again&status=completed", 3)
        self.check_brief("agent=again", 3)

    def test_a_brief_list_of_a_retried_batch(self) -> None:
        flow = self.flow("fragile")
        (self.mesh.folder / "rows.json").write_text(json.dumps(["good", "down", "good"]))
        batch = self.cli("run", flow, "--each", "rows.json", "--detach").strip()
        self.wait_run(batch, "failed")
        self.open("up")
        self.wait_run(self.cli("runs", "retry", batch).strip())
        self.check_brief(f"agent={flow}", 6)

    def test_a_brief_list_cuts_long_values(self) -> None:
        flow = self.flow(ECHO)
        for text in "é" * 200, "é" * 201, "x" * 100_000:
            self.ask(flow, text)
        self.runs(f"agent={flow}&status=completed", 3)
        runs = self.get(f"/v1/runs?agent={flow}&brief=true")["runs"]
        values = [None, "é" * 199 + "…", "é" * 200]
        self.assertEqual([(run["input"], run["output"]) for run in runs], [(value, value) for value in values])
        self.get("/v1/runs?brief=true&steps=1", status=400)

    def test_the_pages_of_a_long_run_add_up(self) -> None:
        run = self.start("long", 1050)
        path = f"/v1/runs/{run}"
        self.wait_note("long.done")
        first = self.get(f"{path}?page=1")
        self.assertEqual((first["page"]["count"], first["steps"][1]["ended"]), (2, None))
        self.signal(run)
        whole = self.wait_run(run)
        pages = [self.get(f"{path}?page={number}") for number in (1, 2)]
        self.assertEqual(len(whole["steps"]), 1052)
        self.assertEqual([step for page in pages for step in page["steps"]], whole["steps"])
        self.assertEqual(self.get(f"{path}?page=last"), pages[1])
        outputs = []
        for page in pages:
            self.assertEqual({**page, "steps": [], "page": None}, {**whole, "steps": [], "page": None})
            steps, after = [], page["page"]["after"]
            while after != page["page"].get("next"):
                part = self.get(f"{path}/steps?after={after}")
                steps, after = steps + part["steps"], part.get("next")
            self.assertEqual([step["key"] for step in steps], [step["key"] for step in page["steps"]])
            outputs += [step["output"] for step in steps]
        # The numbered steps execute concurrently, and the journal has them in the order in which they ended.
        self.assertEqual([*outputs[:2], *sorted(outputs[2:])], ["good", "gone", *range(1050)])
        for page in "0", "3", "first":
            self.get(f"{path}?page={page}", status=400)
        self.assertEqual(self.cli_json("runs", "show", run)["steps"], whole["steps"])
        self.assertEqual(self.cli_json("runs", "show", run, "--page", "last")["steps"], pages[1]["steps"])
        (line,) = self.cli("runs", "export", "--agent", "long").splitlines()
        self.assertEqual([step["output"] for step in json.loads(line)["steps"]], outputs)

    def test_a_replay_gets_the_values_that_the_attempt_does_not_keep(self) -> None:
        plans = [[10, 3_000_000, 10], [50_000] * 50 + [300_000, 10]]
        runs = [self.start("hoarding", sizes) for sizes in plans]
        self.eventually("it asks", lambda: self.view(runs[0])["status"] == "input_required")
        self.replay(runs[1])
        for run, sizes in zip(runs, plans, strict=True):
            self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
            text = "".join(str(index % 10) * size for index, size in enumerate(sizes))
            self.assertEqual(self.wait_run(run)["output"], hashlib.sha256(text.encode()).hexdigest())
            self.assertEqual(len(self.notes(run)), len(sizes))

    def test_a_chat_after_large_values_is_replayed_and_leaves_its_session_usable(self) -> None:
        reply = "word " * 1000
        server = self.model(lambda request: [reply] if request.contents("tool") else [Call("lookup", {})])
        model = self.agent(server)
        finished, canceled = (self.start("talking", model, session=name) for name in ("ann", "bob"))
        self.eventually("it asks", lambda: self.view(finished)["status"] == "input_required")
        self.replay(canceled)
        self.request("POST", f"/v1/runs/{finished}/resume", {"input": True})
        self.assertEqual(self.wait_run(finished)["output"], reply)
        self.cancel(canceled)
        self.wait_run(canceled, "canceled")
        self.assertEqual(len(server.requests), 4)
        self.assertEqual(self.conversation("talking", "ann")[-1], ("assistant", reply))
        self.assertEqual(self.conversation("talking", "bob")[-1], ("assistant", "[canceled]"))
        self.ask("talking", model, "input_required", session="bob")
        self.assertEqual(server.requests[4].contents("tool"), ["fact " * 400])

    def test_disk_names_the_agent_and_its_namespace(self) -> None:
        key = self.key("admin", namespace="team")
        self.apply_as(key, "Flow", "team-large", {"flow": ECHO})
        small = self.flow(WAIT)
        self.cancel(self.start(small))
        for _ in range(2):
            self.run_as(key, "team-large", "x" * 50_000, session="ann")

        def measured() -> Any:
            rows = {(row["name"], row["kind"]): row for row in self.get("/v1/disk")["rows"]}
            wanted = [rows.get(each) for each in [("team-large", "runs"), ("team-large", "sessions"), (small, "runs")]]
            return all(wanted) and rows["team-large", "runs"]["count"] == 2 and wanted

        runs, sessions, other = self.eventually("all is measured", measured)
        self.assertEqual([row["namespace"] for row in (runs, sessions, other)], ["team", "team", None])
        self.assertEqual((sessions["count"], other["count"]), (1, 1))
        self.assertTrue(200_000 <= runs["bytes"] < 500_000, runs)
        self.assertLess(other["bytes"], 5_000)
        (session,) = self.get("/v1/sessions?agent=team-large")["sessions"]
        self.assertTrue(50_000 <= session["bytes"] <= sessions["bytes"], (session, sessions))
        self.assertIn("team-large", self.cli("disk"))
        self.assertRegex(self.cli("disk", "--by", "namespace"), r"\bteam\s")


if __name__ == "__main__":
    unittest.main()
