"""Finding, reading, comparing and acting on runs in Chromium. STUDIO_RUNS sets the size of the largest test."""

import csv
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from agent_support import NUMBERS, webhook_tool
from browser_support import Browser, expect
from memory_support import MemoryCase
from scripted import Call, Status, echo
from sdk_support import sockets, spawn_python
from support import PATIENCE, wait_until

# isort: split
import agent_client
from meshlocal import UnixConnection

RUNS = int(os.environ.get("STUDIO_RUNS", "10000"))
MARKUP = '<img src="x"><b>bold</b></pre><script>x()</script>'
ROLES = [("primary", "large"), ("fallback", "small")]
WORKER = """
from meshnode import AgentMesh, Context

mesh = AgentMesh()


def charge(card: str) -> None:
    raise LookupError(f"no account for {card}")


@mesh.agent(record_arguments=True)
async def checkout(card: str, ctx: Context) -> None:
    await ctx.step("reserve", str.upper, card)
    await ctx.step("charge", charge, card)
"""
REPORTING = """
@mesh.agent
async def refunding(card: str, ctx: Context) -> None:
    await ctx.receive("go")
    try:
        await ctx.step("charge", charge, card)
    finally:
        await ctx.step("release", str.upper, card)


@mesh.agent(record_arguments=True)
async def drifting(text: str, ctx: Context) -> None:
    await ctx.step("quote", str.upper, f"{'x' * 150} {text} turn {ctx.attempt}")
    await ctx.receive("go")
"""


class StudioCase(Browser, MemoryCase):
    serves_tcp = True

    def flow(self, flow):
        name = f"flow_{next(NUMBERS)}"
        document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": {"flow": flow}}
        agent_client.apply(self.nodes, name, json.dumps(document))
        return name

    def fill(self, agent, inputs):
        """Completes a run for each input, over a few connections."""

        def post(share):
            with closing(UnixConnection(self.node.data / "api.sock", PATIENCE)) as connection:
                for text in share:
                    body, headers = json.dumps({"input": text}), {"Content-Type": "application/json"}
                    connection.request("POST", f"/v1/agents/{agent}/run", body, headers)
                    self.assertEqual(json.load(connection.getresponse())["status"], "completed")

        with ThreadPoolExecutor(16) as pool:
            list(pool.map(post, [inputs[first::16] for first in range(16)]))

    def confirm(self, verb):
        self.page.get_by_role("dialog").get_by_role("button", name=verb, exact=True).click()

    def open_steps(self, count):
        """Opens every step of the run that is shown, and returns their panels."""
        expect(self.page.locator("button.step")).to_have_count(count)
        for step in self.page.locator("button.step").all():
            if step.get_attribute("aria-expanded") == "false":
                step.click()
        expect(self.page.locator(".details .halves")).to_have_count(count)
        return self.page.locator(".details")

    def expect_no_markup(self):
        main = self.page.get_by_role("main")
        expect(main).to_contain_text("<b>bold</b>")
        expect(main.locator("img, b, script")).to_have_count(0)

    def saved(self, button):
        with self.page.expect_download() as download:
            button.click()
        return Path(download.value.path())

    def export(self, **dialect):
        with self.saved(self.button("Export CSV")).open(encoding="utf-8-sig", newline="") as file:
            return list(csv.reader(file, **dialect))


class Improving(StudioCase):
    def test_a_failed_run_among_many_is_found_fixed_forked_and_becomes_a_case_that_passes(self):
        def reply(request):
            if "Answer in Latin" in request.contents("system")[0]:
                return [Status(400, "unsupported language")]
            return ["Your tandem has shipped."]

        model = self.model(reply)
        agent = self.agent(model, "support", prompts={"system": "Answer in Latin."})
        failed = self.ask(agent, "Where is my tandem?", "failed")["id"]
        self.fill(self.flow([]), [f"Where is my order {number}?" for number in range(RUNS - 1)])
        listing = self.get("/v1/runs?q=tandem")
        self.assertEqual(([run["id"] for run in listing["runs"]], listing["next"]), ([failed], None))

        page = self.visit("runs")
        page.get_by_label("Search").fill("Tandem")
        page.keyboard.press("Enter")
        expect(page.locator("tbody tr")).to_have_text([re.compile("Failed.*Where is my tandem")])
        page.locator("a.cover").click()
        expect(page.locator(".turn")).to_have_text(["SystemAnswer in Latin.", "UserWhere is my tandem?"])
        expect(page.locator(".tries")).to_contain_text("unsupported language")

        page.get_by_role("link", name="Edit agent").click()
        page.get_by_label("System prompt").fill("Answer in English.")
        self.button("Apply").click()
        self.confirm("Apply now")
        page.get_by_role("link", name="Back to the run").click()

        self.button("Fork from here").click()
        self.confirm("Fork run")
        self.expect_status("Completed")
        expect(page.get_by_role("link", name=failed)).to_be_visible()
        self.assertEqual(model.requests[-1].contents("system"), ["Answer in English."])

        self.button("Save as case").click()
        self.button("Run cases").click()
        expect(page.locator(".case .badge")).to_have_text(["Passed"])
        self.assertEqual(len(model.requests), 3)


class Listing(StudioCase):
    def test_every_filter_is_kept_in_the_address(self):
        flow = self.flow([])
        wanted = self.ask(flow, "red bell", session="s1", user="ann", labels={"a": "1", "b": "2"})["id"]
        self.ask(flow, "red bell", session="s2", user="bob", labels={"a": "1"})
        page = self.visit("runs")
        typed = {"Search": "bell", "Agent": flow, "Since": "1h", "Labels": "a=1, b=2", "Session": "s1", "User": "ann"}
        for label, text in typed.items():
            page.get_by_label(label).fill(text)
        page.keyboard.press("Enter")
        self.assertEqual(
            page.url.split("?")[1], f"q=bell&agent={flow}&since=1h&session=s1&user=ann&label=a%3D1&label=b%3D2"
        )
        page.reload()
        expect(page.locator("tbody tr")).to_contain_text([wanted[:8]])
        expect(page.locator("tbody tr")).to_have_count(1)
        for label, text in typed.items():
            expect(page.get_by_label(label)).to_have_value(text)
        for query in ["until=1h", "owner=nobody", "version=9", "stalled=true", "user=carl"]:
            expect(self.visit(f"runs?agent={flow}&{query}").get_by_text("No runs match")).to_be_visible()
        expect(self.visit("runs?since=soon").get_by_role("alert")).to_contain_text("not a time")
        page.get_by_role("link", name="Clear filters").click()
        expect(page.locator("tbody")).to_contain_text(wanted[:8])

    def test_an_observer_hides_trials_and_is_offered_no_change(self):
        agent = self.agent(self.model([Status(400, "no")]))
        real = self.ask(agent, status="failed")["id"]
        self.ask(agent, status="failed", labels={"meshnode/trial": "eval"})
        self.sign_in(self.request("POST", "/v1/apikeys", {"name": "wall", "role": "observer"}, status=201)["key"])
        page = self.visit(f"runs?agent={agent}")
        expect(page.locator("tbody tr")).to_have_count(2)
        page.get_by_label("Evaluations, drafts").select_option("Hide")
        expect(page.locator("tbody tr")).to_contain_text([real[:8]])
        expect(page.locator("tbody tr")).to_have_count(1)
        self.assertIn("trial=false", page.url)
        page.get_by_label("Select this page").check()
        self.check_layout("runs-observer")
        for path in (None, f"runs/{real}"):
            if path:
                self.visit(path)
                self.expect_status("Failed")
            for title in ("Retry", "Fork"):
                expect(self.button(title)).to_be_disabled()

    def test_a_selection_over_two_pages_and_then_all_that_match_are_canceled(self):
        flow = self.flow({"approval": "Go?"})
        for number in range(28):
            self.ask(flow, number, "input_required")
        bystander = self.ask(self.flow({"approval": "Go?"}), 0, "input_required")["id"]
        page = self.visit(f"runs?agent={flow}")
        page.get_by_label("Select run").first.check()
        page.get_by_role("link", name="Older").click()
        expect(page.locator("tbody tr")).to_have_count(3)
        page.get_by_label("Select this page").check()
        self.button("Cancel").click()
        self.confirm("Cancel 4 runs")
        expect(page.locator("tbody .badge")).to_have_text(["Canceled"] * 3)
        page.get_by_label("Select this page").check()
        self.button("Select all that match").click()
        self.button("Cancel").click()
        expect(page.get_by_role("dialog")).to_contain_text("Cancel 24 runs?")
        self.confirm("Go back")
        self.runs(f"agent={flow}&status=input_required", 24)
        self.button("Cancel").click()
        expect(page.get_by_role("dialog")).to_be_visible()
        latecomer = self.ask(flow, 28, "input_required")["id"]
        self.confirm("Cancel 24 runs")
        expect(page.get_by_text("Canceled 24 runs")).to_be_visible()
        self.runs(f"agent={flow}&status=canceled", 28)
        for spared in (bystander, latecomer):
            self.assertEqual(self.get(f"/v1/runs/{spared}")["status"], "input_required")

    def test_a_selection_and_all_that_match_are_retried(self):
        agent = self.agent(self.model(["ok"], *[[Status(400, "no")]] * 28, ["ok"]))
        self.ask(agent)
        for number in range(28):
            self.ask(agent, f"try {number}", "failed")
        page = self.visit(f"runs?agent={agent}")
        page.get_by_role("link", name="Older").click()
        expect(page.locator("tbody tr")).to_have_count(4)
        page.get_by_label("Select this page").check()
        self.button("Retry").click()
        expect(page.get_by_role("dialog")).to_contain_text("Left out: 1 run")
        expect(page.get_by_role("dialog")).to_contain_text("No completed step executes again.")
        self.confirm("Retry 3 runs")
        expect(page.get_by_text("Retried 3 runs")).to_be_visible()
        page.get_by_label("Select run").first.check()
        self.button("Select all that match").click()
        self.button("Retry").click()
        expect(page.get_by_role("dialog")).to_contain_text("No completed step executes again.")
        self.confirm("Retry 25 runs")
        self.runs(f"agent={agent}&status=completed", 29)

    def test_a_selection_is_forked_from_a_step_with_the_edited_definition(self):
        def reply(request):
            return [Call("lookup", {"order": 7})] if not request.contents("tool") else request.contents("system")

        model, hook = self.model(reply), self.webhook(["shipped"])
        agent = self.agent(model, tools=[webhook_tool(hook)], prompts={"system": "old"})
        self.ask(agent, "one")
        last = self.ask(agent, "two")["steps"][-1]["key"]
        self.agent(model, agent, tools=[webhook_tool(hook)], prompts={"system": "new"})
        page = self.visit(f"runs?agent={agent}")
        page.get_by_label("Select this page").check()
        self.button("Fork").click()
        page.get_by_label("From step").select_option(last)
        self.confirm("Fork runs")
        expect(page.locator(".notice", has_text="2 retries have discarded completed steps")).to_contain_text(last)
        outputs = [self.get(f"/v1/runs/{run}")["output"] for run in self.runs(f"agent={agent}&status=completed", 4)]
        self.assertEqual((outputs, len(hook.requests)), (["new", "new", "old", "old"], 2))

    def test_an_export_has_all_runs_that_match_and_no_live_formula(self):
        flow = self.flow([])
        formulas = ["=1+1", "+A1", "-2+3", "@SUM(A1)", "\t=1", "\r=1", "  =1", "\N{FULLWIDTH EQUALS SIGN}1", '"=1']
        inner = ['a",=1,"', "a;=1", "a\n=1", "a\t@A1"]
        plain = ["Grüße, 世界", -5, *(f"number {number}" for number in range(20))]
        self.fill(flow, formulas + inner + plain)
        self.ask(flow, "tagged", session="=s()", user="@u", labels={"a": "=1"})
        self.visit(f"runs?agent={flow}")
        head, *rows = self.export()
        escaped = [*("'" + text for text in formulas[:4] + formulas[6:]), "'\t'=1", "'\r'=1"]
        escaped += ['a",=1,"', "a;'=1", "a\n'=1", "a\t'@A1"]
        self.assertCountEqual([row[head.index("input")] for row in rows], [*escaped, *map(str, plain), "tagged"])
        for delimiter in ",;\t":
            cells = [cell.strip() for row in self.export(delimiter=delimiter) for cell in row]
            self.assertEqual({cell for cell in cells if cell.startswith(tuple("=+-@"))} - {"-5"}, set(), delimiter)
        self.page.get_by_label("Select run").first.check()
        [row] = self.export()[1:]
        self.assertEqual([row[head.index(name)] for name in ("session", "user", "labels")], ["'=s()", "'@u", "a==1"])


class Reading(StudioCase):
    def eventful_agent(self, text, name=None, system="You help the customers of a bicycle shop."):
        """It retrieves a passage, falls back to a second model, and calls a tool."""

        def reply(request):
            if request.body["model"] == "large":
                return [Status(401, {"error": {"message": f"the key has expired {text}".strip()}})]
            if not request.contents("tool"):
                return [Call("lookup", {"order": 1042, "note": text})]
            return [f"Order 1042 has shipped. You can return it within {30 if 'shop' in system else 14} days. {text}"]

        pipeline, endpoint = self.pipeline("policies"), f"{self.model(reply).url}/v1"
        self.ingest(pipeline, "returns.md", f"You can return an order within thirty days. {text}")
        models = {role: {"provider": "openai_compat", "endpoint": endpoint, "model": size} for role, size in ROLES}
        spec = {
            "model": models,
            "prompts": {"system": f"{system} {text}".strip()},
            "knowledge": {"pipeline": pipeline},
            "tools": [webhook_tool(self.webhook([f"shipped on 12 December {text}"]))],
            "guardrails": {"input": [{"type": "pii_detection"}]},
        }
        name = name or f"agent_{next(NUMBERS)}"
        document = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": name}, "spec": spec}
        agent_client.apply(self.nodes, name, json.dumps(document))
        return name

    def test_every_step_shows_what_went_in_and_what_came_out(self):
        run = self.ask(self.eventful_agent("", "support"), "Can I return my order? I am ann@example.com")
        page = self.visit(f"runs/{run['id']}")
        panels = self.open_steps(len(run["steps"]))
        by_kind = {step["kind"]: panels.nth(index) for index, step in enumerate(run["steps"])}
        expect(by_kind["guardrail"]).to_contain_text("Redacted")
        expect(by_kind["memory"]).to_contain_text(re.compile("within thirty days.*Sources.*returns.md", re.S))
        expect(by_kind["tool"]).to_contain_text(re.compile(r"order\s*1042.*shipped on 12 December", re.S))
        model = by_kind["model"]
        expect(model.locator(".tries li")).to_contain_text(
            [re.compile("large.*expired"), re.compile("small.*fallback")]
        )
        expect(model.locator(".turn")).to_contain_text(
            ["bicycle shop", "[REDACTED_EMAIL]", "Calls lookup", "Toollookupshipped", "Order 1042 has shipped"]
        )
        self.check_layout("run-steps")
        model.get_by_role("button", name="Raw").click()
        expect(model.locator(".value").first).to_contain_text('"tool_call_id"')
        detail = json.loads(self.saved(model.get_by_role("button", name="Download")).read_text())
        self.assertEqual((detail["model"], detail["input"]["model"]), ("small", "small"))
        page.reload()
        expect(page.locator(".details")).to_have_count(1)
        expect(page.locator(".details")).to_contain_text("Order 1042 has shipped")

    def test_the_requests_of_other_providers_are_read_as_messages(self):
        schema, arguments = {"type": "object"}, {"order": 7}
        requests = {
            "anthropic": {
                "system": [{"type": "text", "text": "Be brief."}],
                "tools": [{"name": "lookup", "input_schema": schema}],
                "messages": [
                    {"role": "user", "content": [{"type": "text", "text": "Hi"}, {"type": "image", "source": {}}]},
                    {
                        "role": "assistant",
                        "content": [{"type": "tool_use", "id": "1", "name": "lookup", "input": arguments}],
                    },
                    {"role": "user", "content": [{"type": "tool_result", "tool_use_id": "1", "content": "late"}]},
                ],
            },
            "responses": {
                "instructions": "Be brief.",
                "input": [
                    {"role": "user", "content": [{"type": "input_text", "text": "Hi"}, {"type": "input_image"}]},
                    {"type": "function_call", "call_id": "1", "name": "lookup", "arguments": json.dumps(arguments)},
                    {"type": "function_call_output", "call_id": "1", "output": "late"},
                ],
            },
            "ollama": {
                "messages": [
                    {"role": "system", "content": "Be brief."},
                    {"role": "user", "content": "Hi", "images": ["AAAA"]},
                    {"role": "assistant", "tool_calls": [{"function": {"name": "lookup", "arguments": arguments}}]},
                    {"role": "tool", "tool_name": "lookup", "content": "late"},
                ]
            },
        }
        read = "(body) => import('/ui/prompt.js').then((own) => own.transcript(own.readRequest(body).messages))"
        pattern = r'(?s)^\[system\]\nBe brief.\n\n\[user\]\nHi\nImage:.*Calls lookup:\n{\s+"order": 7.*lookup.\nlate$'
        for provider, request in requests.items():
            self.assertRegex(self.visit("runs").evaluate(read, request), pattern, provider)

    def attach(self, code):
        (self.mesh.folder / "checkout.py").write_text(code)
        command = "-m", "meshnode", "worker", f"{self.mesh.folder}/checkout.py:mesh"
        worker = spawn_python(self.mesh, *command, MESHNODE_NODE=sockets(self.nodes))
        self.addCleanup(worker.process.terminate)
        wait_until("the worker is attached", lambda: "serving" in worker.text())

    def test_a_run_shows_missed_signals_discards_and_its_stall(self):
        self.attach(WORKER + REPORTING)
        failed, stalled = self.start("refunding", "4711"), self.start("drifting", MARKUP)
        wait_until("it has parked", lambda: "parked" in (self.get(f"/v1/runs/{stalled}")["waiting_for"] or ""))
        for run, name in ((failed, "coupon"), (failed, "go"), (stalled, "go")):
            self.request("POST", f"/v1/runs/{run}/signals/{name}", {"input": None}, status=202)
        main = self.visit(f"runs/{failed}").locator("main")
        expect(main).to_contain_text("never received: coupon (1)")
        self.button("Retry").click()
        self.confirm("Retry run")
        discards = re.compile("discarded completed steps.*release#0")
        expect(main).to_contain_text(discards)
        self.expect_status("Failed")
        self.check_layout("run-discards")
        self.visit("runs?agent=refunding").get_by_label("Select this page").check()
        self.button("Retry").click()
        self.confirm("Retry run")
        expect(main).to_contain_text(discards)
        self.check_layout("runs-discards")
        self.visit(f"runs/{stalled}")
        expect(main).to_contain_text(re.compile(r"checkout.py:\d+.*Recorded.*turn 1.*Now.*turn [2-9]"))
        self.expect_no_markup()
        self.check_layout("run-stall-values")

    def test_a_python_step_shows_its_arguments_and_its_traceback(self):
        self.attach(WORKER)
        page = self.visit(f"runs/{self.ask('checkout', MARKUP, 'failed')['id']}")
        expect(page.locator(".details .value").first).to_contain_text("card<img")
        expect(page.locator(".details .traceback")).to_contain_text('raise LookupError(f"no account for {card}")')
        expect(page.locator(".details .traceback > pre").last).to_contain_text("in charge")
        expect(page.get_by_role("link", name="Edit agent")).to_have_count(0)
        self.expect_no_markup()
        self.check_layout("run-traceback")

    def test_an_agent_that_records_nothing_says_so(self):
        self.visit(f"runs/{self.ask(self.agent(self.model(echo), record_steps=False))['id']}")
        expect(self.open_steps(1)).to_contain_text("Not recorded")

    def test_two_runs_are_compared(self):
        agent = self.eventful_agent("", "advisor")
        first = self.ask(agent, "Can I return my order?")["id"]
        self.eventful_agent("", agent, system="You help the customers of a bicycle rental.")
        second = self.ask(agent, "Can I return my order? I am ann@example.com")["id"]
        page = self.visit(f"runs?agent={agent}")
        page.get_by_label("Select this page").check()
        self.check_layout("runs-selected")
        self.button("Compare").click()
        output = page.locator(".card", has=page.get_by_role("heading", name="Output", level=2))
        expect(output.locator("del, ins")).to_have_text(["30", "14"])
        verdicts = [
            "Only in the second",
            "Differs: input, output",
            "Differs: prompt",
            "Same",
            "Differs: prompt, output",
        ]
        expect(page.locator(".step-pair > summary .badge")).to_have_text(verdicts)
        expect(page.locator(".step-pair").last.locator("del").first).to_have_text("shop")
        self.check_layout("compare")
        self.visit(f"runs/{second}")
        self.button("Compare").click()
        self.confirm("Compare runs")
        expect(page).to_have_url(re.compile(f"{second}/compare/{first}$"))
        expect(output.locator("del, ins")).to_have_text(["14", "30"])
        expect(self.visit(f"runs/{first}/compare/none").get_by_role("alert")).to_contain_text("no run")

    def test_markup_in_every_recorded_value_stays_text(self):
        agent = self.eventful_agent(MARKUP)
        self.ingest("policies", MARKUP, "return")
        tags = {"session": MARKUP, "user": MARKUP, "labels": {"note": MARKUP}}
        run, other = self.ask(agent, f"return {MARKUP}", **tags), self.ask(agent, {MARKUP: {"onclick": MARKUP}})
        self.visit(f"runs?agent={agent}&q=bold")
        self.expect_no_markup()
        self.visit(f"runs/{run['id']}")
        panels = self.open_steps(len(run["steps"]))
        for form in ("Readable", "Raw"):
            self.button(form).first.click()
            expect(panels).to_contain_text(["<b>bold</b>"] * len(run["steps"]))
            self.expect_no_markup()
        expect(self.visit(f"runs/{run['id']}/compare/{other['id']}").locator(".step-pair").first).to_be_visible()
        self.expect_no_markup()
