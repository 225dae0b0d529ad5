"""Runs of several pages, and paused queues, in Chromium."""

import csv
import re

from browser_support import BrowserCase, expect
from scripted import echo
from sdk_support import start_worker
from support import wait_until

WORKER = """
import asyncio
from meshnode import AgentSpec, Context, Mesh

mesh = Mesh()

async def same(number: int) -> int:
    return number

async def take_steps(numbers: range, ctx: Context) -> None:
    for first in numbers[::100]:
        await asyncio.gather(*(ctx.step(f"s{number}", same, number) for number in range(first, first + 100)))

@mesh.agent
async def leaf(number: int, ctx: Context) -> str:
    return await ctx.step("inner", str, number)

@mesh.agent
async def long(text: str, ctx: Context) -> None:
    await ctx.chat("long_model", "at the start")
    await take_steps(range(1000), ctx)
    await ctx.receive("go")
    await take_steps(range(1000, 1600), ctx)
    await ctx.call(leaf, 1)
    await ctx.chat("long_model", "at the end")

@mesh.agent(AgentSpec(name="single", max_concurrency=1, hold_slot=True))
async def single(text: str, ctx: Context) -> None:
    await ctx.receive("go")
"""


class LongRuns(BrowserCase):
    def setUp(self):
        super().setUp()
        (self.mesh.folder / "long.py").write_text(WORKER)
        worker = start_worker(self.mesh, self.nodes, "long.py").process
        self.addCleanup(worker.wait)
        self.addCleanup(worker.terminate)

    def test_a_long_run_is_read_in_pages_and_followed_on_its_last(self):
        self.agent(self.model(["The opening"], ["The closing"], echo), "long_model")
        run = self.start("long", "x")
        asked = []
        self.page.on("request", lambda sent: asked.extend(re.findall(f"/v1/runs/{run}(.*)", sent.url)))
        self.wait_for_signal(run)
        page = self.visit(f"runs/{run}")
        position = page.get_by_role("group", name="Pages of steps").get_by_role("status")
        transcript = page.get_by_role("region", name="Transcript")
        expect(position).to_have_text("Steps: page 2 of 2")
        expect(self.button("Later")).to_be_disabled()

        self.request("POST", f"/v1/runs/{run}/signals/go", {"input": None}, status=202)
        self.expect_status("Completed")
        expect(position).to_have_text("Steps: page 3 of 3")
        expect(transcript).to_contain_text(re.compile("s15[0-9]{2}.*leaf.*inner.*The closing"))
        self.check_layout("long-run")

        self.button("Earlier").click()
        expect(position).to_have_text("Steps: page 2 of 3")
        page.reload()
        expect(position).to_have_text("Steps: page 2 of 3")
        self.button("First").click()
        expect(transcript).to_contain_text("The opening")
        expect(transcript).not_to_contain_text("The closing")
        self.button("Later").click()
        expect(position).to_have_text("Steps: page 2 of 3")
        self.button("Last").click()
        expect(transcript).to_contain_text("The closing")

        key = self.get(f"/v1/runs/{run}?page=2")["steps"][5]["key"]
        self.visit(f"runs/{run}?step={key.replace('#', '%23')}")
        expect(position).to_have_text("Steps: page 2 of 3")
        expect(page.locator(".details")).to_be_visible()
        self.assertEqual([each for each in asked if not each.startswith(("?page=", "/steps", "/workspace"))], [])

    def test_a_paused_queue_holds_runs_and_a_waiting_run_links_the_one_before_it(self):
        page = self.visit("agents/single")
        self.button("Pause queue").click()
        expect(page.get_by_text("The queue is paused")).to_be_visible()
        self.assertTrue(self.get("/v1/agents/single")["paused"])
        self.check_layout("paused-queue")
        first = self.start("single", text := "word " * 100)
        self.button("Resume queue").click()
        expect(page.get_by_text("The queue is paused")).to_be_hidden()
        self.wait_for_signal(first)
        self.visit(f"runs/{self.start('single', 'x')}").get_by_role("link", name=first).click()
        expect(page).to_have_url(re.compile(f"runs/{first}$"))

        # The list has only the start of an input, and its export needs all of it.
        with page.expect_request(re.compile(r"/v1/runs\?agent=single.*brief=true")):
            self.visit("runs?agent=single")
        page.get_by_role("checkbox").last.check()
        with page.expect_download() as download:
            self.button("Export CSV").click()
        rows = csv.DictReader(download.value.path().read_text(encoding="utf-8-sig").splitlines())
        self.assertEqual([row["input"] for row in rows], [text])

    def wait_for_signal(self, run):
        def waits():
            view = self.get(f"/v1/runs/{run}?page=last&steps=0")
            self.assertIsNone(view["ended"], view["error"])
            return "the signal go" in (view["waiting_for"] or "")

        wait_until("the run waits for its signal", waits)
