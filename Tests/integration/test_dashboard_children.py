"""Runs with many children in Chromium."""

import csv
import json
import re

from browser_support import BrowserCase, expect
from scripted import Call, echo
from sdk_support import start_worker

WORKER = """
from pathlib import Path

from meshnode import Context, Mesh

mesh = Mesh()

@mesh.agent
async def classify(number: int, ctx: Context) -> str:
    if number % 50 == 19:
        raise ValueError(f"document {number} is empty")
    return await ctx.step("read", str, number)

@mesh.agent
async def nightly(count: int, ctx: Context) -> None:
    await ctx.traverse(range(count), classify, concurrency=20, return_exceptions=True)
    await ctx.progress({"stage": "<b>review"})
    await ctx.receive("go")
    await ctx.call(classify, 0)

@mesh.agent
async def outer(count: int, ctx: Context) -> None:
    await ctx.call(nightly, count)

@mesh.agent
async def review(number: int, ctx: Context) -> str:
    if number == 25:
        await ctx.receive("go")
    return await ctx.call(classify, number)

async def lookup(order: int, ctx: Context) -> str:
    '''Looks up an order.'''
    return await ctx.call(classify, order)

@mesh.agent
async def price(row: dict, ctx: Context) -> dict:
    if row["count"] < 0:
        raise ValueError(f"=<b>{row['name']}")
    return {"total": row["count"] * -2}

@mesh.agent
async def clerk(text: str, ctx: Context) -> str:
    return await ctx.chat("clerk_model", text, tools=[lookup])

def is_fixed() -> bool:
    return Path(__file__).with_name("fixed").exists()

def draft(order: int) -> str:
    return "<b>second draft" if is_fixed() else "first draft"

def pay(order: int, memo: str) -> str:
    if order == 1 and not is_fixed():
        raise ValueError("the bank is closed")
    return f"receipt {order}"

@mesh.agent
async def payroll(count: int, ctx: Context) -> list[str]:
    receipts, errors = [], []
    for order in range(1, count + 1):
        memo = await ctx.step("draft", draft, order)
        try:
            receipts.append(await ctx.step("pay", pay, order, memo, once=True))
        except Exception as error:
            errors.append(error)
    if errors:
        raise errors[0]
    return receipts

@mesh.agent
async def month(count: int, ctx: Context) -> list[str]:
    return await ctx.call(payroll, count)
"""


class Children(BrowserCase):
    def setUp(self):
        super().setUp()
        (self.mesh.folder / "documents.py").write_text(WORKER)
        worker = start_worker(self.mesh, self.nodes, "documents.py").process
        self.addCleanup(worker.wait)
        self.addCleanup(worker.terminate)
        self.names = self.page.locator("button.step .name")

    def test_a_large_run_is_folded_and_leads_to_its_failed_children(self):
        root = self.start("outer", 170)
        (run,) = self.runs(f"parent={root}", 1)
        page = self.visit(f"runs/{root}")
        expect(self.names).to_contain_text(["nightly", re.compile("classify.1704 failed"), "go"])
        expect(self.names).to_have_count(3)

        self.visit("agents")
        asked = []
        page.on("request", lambda sent: asked.extend(re.findall("/v1/runs/(.*)", sent.url)))
        progress = self.visit(f"runs/{run}").get_by_role("region", name="Progress")
        expect(progress).to_contain_text(re.compile("170 of 170 started.*166 completed4 failed.*<b>review"))
        self.check_layout("children-running")
        self.request("POST", f"/v1/runs/{run}/signals/go", {"input": None}, status=202)
        expect(page.locator("h1 .badge.warn")).to_have_text("Completed")
        self.names.first.click()
        expect(page.locator(".rest")).to_contain_text("and 151 more")
        expect(page.locator(".step .dot.bad")).to_have_count(4)
        last = self.get(f"/v1/runs/{run}")["steps"][-1]["child"]
        self.assertEqual(set(asked) - {f"{last}?page=1&steps=100"}, {f"{run}?page=last&steps=100"})
        expect(self.names.nth(1)).to_contain_text("item 19")
        self.button("Steps of classify").nth(5).click()
        expect(self.names.nth(6)).to_contain_text("read")
        self.check_layout("children-finished")
        for rest in (131, 91, 11):
            self.button("Show more").click()
            expect(page.locator(".rest")).to_contain_text(f"and {rest} more")

        page.locator("h1").get_by_role("link", name="4 failed").click()
        expect(page.locator("tbody tr")).to_have_text([re.compile("is empty")] * 4)
        self.check_layout("children-failed")
        page.get_by_role("link", name="Clear filters").click()
        expect(page.locator("tbody strong").first).to_have_text("outer")
        self.button("With children").click()
        page.reload()
        expect(page.locator("tbody strong").first).to_have_text("classify")
        expect(self.visit("runs?agent=nightly").get_by_role("link", name="4 failed")).to_be_visible()
        self.check_layout("children-list")

        (view,) = self.get(f"/v1/runs?parent={root}&steps=1")["runs"]
        self.assertEqual([each["counts"] for each in view["omitted_steps"]], [{"completed": 166, "failed": 3}])
        self.request("GET", f"/v1/runs/{run}?steps=-1", status=400)

    def test_the_step_of_a_stalled_child_is_settled_on_the_page_of_its_parent(self):
        failed = self.start("month", 2)
        self.wait_run(failed, "failed")
        (self.mesh.folder / "fixed").touch()
        page = self.visit(f"runs/{failed}")
        self.button("Retry").click()
        failure = page.get_by_role("dialog").get_by_role("group")
        expect(failure).to_contain_text(re.compile("pay#0.*marked once.*the bank is closed.*Execute it again"))
        self.button("Retry run").click()
        self.button("Settle").click()
        dialog = page.get_by_role("dialog")
        expect(dialog.get_by_role("group")).to_contain_text(re.compile("pay#1.*<b>second draft.*earlier.*receipt 2"))
        expect(dialog.get_by_label("Match by input")).to_be_visible()
        dialog.get_by_label("Decision on").select_option("result")
        dialog.get_by_label("Result of").fill("no JSON")
        self.check_layout("children-settling")
        self.button("Settle and retry").click()
        dialog.get_by_label("Result of").fill('"by hand"')
        self.button("Settle and retry").click()
        self.expect_status("Completed")
        retry = self.get(f"/v1/runs/{failed}")["retried_as"]
        self.assertEqual(self.get(f"/v1/runs/{retry}")["output"], ["receipt 1", "by hand"])

    def test_a_child_stands_under_the_tool_that_called_it(self):
        self.agent(self.model([Call("lookup", {"order": 7}), Call("lookup", {"order": 8})], echo), "clerk_model")
        self.visit(f"runs/{self.ask('clerk')['id']}")
        expect(self.names).to_contain_text(["model", *["lookup", "classify", "read"] * 2, "model"])
        self.check_layout("children-tools")
        self.button("Steps of lookup").first.click()
        expect(self.names).to_have_count(6)

    def test_a_batch_counts_all_its_rows_and_says_what_they_wait_for(self):
        (file := self.mesh.folder / "rows.jsonl").write_text("\n".join(map(str, range(30))))
        started = self.node.command("run", "review", "--each", file, "--concurrency", "1", "--detach")
        run = self.succeed(started).stdout.strip()
        progress = self.visit(f"runs/{run}").get_by_role("region", name="Progress")
        expect(progress).to_contain_text(re.compile("25 of 30 rows.*1 failed.*waits for the signal go"))
        self.check_layout("batch-running")
        row = self.get(f"/v1/runs/{run}")["steps"][-1]["child"]
        self.request("POST", f"/v1/runs/{row}/signals/go", {"input": None}, status=202)
        self.expect_status("Failed")
        expect(self.page.locator(".failed-rows tbody tr")).to_have_text([re.compile("^19.*document 19 is empty")])
        self.names.first.click()
        self.names.filter(has_text="row#19").click()
        expect(self.page.locator(".details")).to_contain_text("document 19 is empty")
        expect(self.names.nth(2)).to_contain_text("classify")
        self.names.filter(has_text="row#7").click()
        expect(self.page.locator(".details").last).to_contain_text("Input7Output7")
        self.check_layout("batch-finished")
        self.button("Retry").click()
        expect(self.page.get_by_role("dialog")).to_contain_text("Only the rows")

    def test_a_batch_lists_its_failed_rows_and_downloads_results_without_formulas(self):
        rows = [{"name": "=1+1", "count": 2**53 + 1, "@x": 1}, *({"name": f"n{n}", "count": -1} for n in range(102))]
        (file := self.mesh.folder / "prices.jsonl").write_text("\n".join(map(json.dumps, rows)))
        run = self.succeed(self.node.command("run", "price", "--each", file, "--detach")).stdout.strip()
        self.wait_run(run, "failed")
        page = self.visit(f"runs/{run}")
        failed = page.locator(".failed-rows tbody tr")
        expect(page.get_by_role("heading", name="102 failed rows")).to_be_visible()
        self.button("Show more of the other 2").click()
        expect(failed).to_have_text([re.compile(f"^{n + 1}.*=<b>n{n}") for n in range(102)])
        self.check_layout("batch-failed")

        def saved(name):
            with page.expect_download() as download:
                self.button(name).click()
            return download.value.path().read_text(encoding="utf-8-sig").splitlines()

        self.node.command("runs", "watch", run, "--output", own := self.mesh.folder / "results.csv")
        sheet = list(csv.DictReader(saved("Download CSV")))
        self.assertEqual(list(sheet[0]), next(csv.reader(own.read_text(encoding="utf-8-sig").splitlines())))
        self.assertEqual((sheet[0]["input.name"], sheet[0]["output.total"]), ("'=1+1", str(-(2**54) - 2)))
        self.assertIn("n101", sheet[102]["error"])
        self.assertEqual([json.loads(line)["input"] for line in saved("Download JSON Lines")], rows)
