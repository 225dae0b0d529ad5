"""A worker begins new steps without asking its node, and asks wherever the node might say no."""

import itertools
import json
import signal
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from agent_support import NUMBERS, AgentCase
from otlp_support import Collector
from sdk_support import start_worker
from support import PATIENCE, Mesh, wait_until
from worker_tap import Tap

# isort: split
from meshnode._network._connection import clock
from meshnode._siphash import digest

STEPS = 20
WORKER = """
import asyncio, json, os, pathlib, signal, time
from meshnode import Context, Mesh
from meshnode._network._connection import clock

mesh = Mesh()

async def add(value: int) -> int:
    return value + 1

async def effect(tag: str, name: str) -> None:
    with open(f"{tag}.effects", "a") as file:
        print(json.dumps([name, os.getpid(), clock()]), file=file)

def block(tag: str) -> None:
    pathlib.Path(f"{tag}.blocked").touch()
    while not os.path.exists(f"{tag}.open"):
        time.sleep(0.005)

@mesh.agent
async def counting(count: int, ctx: Context) -> int:
    value = 0
    for _ in range(count):
        value = await ctx.step("add", add, value)
    return value

@mesh.agent
async def keyed(ctx: Context) -> list:
    async def read() -> list:
        return [ctx.idempotency_key, ctx.traceparent]

    return [await ctx.step(name, read, once=name == "einmal") for name in ("first", "größe", "einmal")]

@mesh.agent
async def blocking(tag: str, ctx: Context) -> None:
    async def work() -> None:
        block(tag)

    await ctx.step("add", add, 0)
    await ctx.step("work", work)

@mesh.agent
async def pausing(tag: str, ctx: Context) -> None:
    async def undo(*_) -> None:
        await effect(tag, "undo")

    await ctx.with_options(undo=undo).step("first", effect, tag, "first")
    if ctx.attempt == 1:
        block(tag)
    await ctx.step("second", effect, tag, "second")

@mesh.agent(undo_on_failure=True)
async def idling(tag: str, ctx: Context) -> None:
    async def undo(*_) -> None:
        await effect(tag, "undo")

    await ctx.with_options(undo=undo).step("first", effect, tag, "first")
    if ctx.attempt == 1:
        await asyncio.Event().wait()

@mesh.agent(undo_on_failure=True)
async def booking(tag: str, ctx: Context) -> None:
    async def book() -> None:
        await effect(tag, "book")
        if "crashes" in tag:
            os._exit(1)
        if "hangs" in tag:
            await asyncio.Event().wait()

    async def undo(*_) -> None:
        await effect(tag, "undo")

    await ctx.step("add", add, 0)
    is_granted = "granted" in tag and ctx.attempt == 1
    await (ctx if is_granted else ctx.with_options(undo=undo)).step("book", book)
    await asyncio.Event().wait()

@mesh.agent
async def rendering(turns: int, ctx: Context) -> None:
    async def render() -> None:
        for _ in range(turns):
            await asyncio.sleep(0)
        block(f"rendering{turns}")

    # The step after a run's first task has to ask, and the charge must be granted.
    await asyncio.create_task(ctx.step("first", effect, f"rendering{turns}", "first"))
    charge = asyncio.create_task(ctx.step("charge", effect, f"rendering{turns}", "charge"))
    await asyncio.wait([charge, asyncio.create_task(render())])

@mesh.agent
async def nesting(tag: str, ctx: Context) -> None:
    async def outer() -> None:
        await ctx.step("first", block, tag)
        await ctx.step("inner", effect, tag, "inner")

    await ctx.step("outer", outer, once=True)
    await ctx.step("second", effect, tag, "second")

@mesh.agent
async def waiting(tag: str, ctx: Context) -> None:
    await ctx.step("first", block, tag)
    if tag == "frozen" and ctx.attempt == 1:
        os.kill(os.getpid(), signal.SIGSTOP)
    await ctx.step("second", effect, tag, "second")

@mesh.agent
async def paying(tag: str, ctx: Context) -> None:
    await ctx.step("first", effect, tag, "first")
    await ctx.step("second", effect, tag, "second")

@mesh.agent
async def wide(ctx: Context) -> int:
    running, peak, is_full = 0, 0, asyncio.Event()

    async def work(_: int) -> None:
        nonlocal running, peak
        running += 1
        peak = max(peak, running)
        if running == 250:
            is_full.set()
        await is_full.wait()
        running -= 1

    await ctx.step("add", add, 0)
    await asyncio.gather(*(ctx.step("work", work, number) for number in range(260)))
    return peak
"""


def lengthen(frame):
    """No term ends on a slow machine, so that only the reason under test makes a step ask."""
    if frame["type"] == "run":
        frame["arrived"] = clock()
    if "grant" in frame or "until" in frame:
        frame["real_until"] = frame.get("until", 0)
        frame["until"] = clock() + 600_000


class StepGrants(AgentCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh, collector = Mesh(), Collector()
        cls.addClassCleanup(collector.close)
        cls.addClassCleanup(cls.mesh.close)
        cls.node = cls.mesh.create("alpha", environment=collector.environment)
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()
        (cls.mesh.folder / "granted.py").write_text(WORKER)

    def worker(self, *changes):
        tap = Tap(self.node, self.mesh.folder / f"t{next(NUMBERS)}", *changes)
        self.addCleanup(tap.close)
        process = start_worker(self.mesh, [tap], "granted.py").process
        self.addCleanup(wait_until, "the worker has gone", lambda: not self.get("/v1/workers")["workers"])
        self.addCleanup(process.kill)
        return tap, process

    def effects(self, tag):
        return [json.loads(line) for line in (self.mesh.folder / f"{tag}.effects").read_text().splitlines()]

    def blocked(self, agent, tag):
        run = self.start(agent, tag)
        wait_until("the function blocks", (self.mesh.folder / f"{tag}.blocked").exists)
        return run

    def release(self, tag):
        (self.mesh.folder / f"{tag}.open").touch()

    def test_a_new_short_step_takes_one_round_trip(self):
        tap, _ = self.worker()
        # A busy machine only adds to the count, by a term that ends before the next step.
        for _ in range(20):
            tap.frames.clear()
            self.assertEqual(self.ask("counting", STEPS)["output"], STEPS)
            if not tap.of("node", "execute") and not tap.of("worker", "peek"):
                break
        self.assertEqual([frame["type"] for frame in tap.of("node")], ["run", *["recorded"] * STEPS])
        self.assertEqual([frame["type"] for frame in tap.of("worker")], [*["step", "end"] * STEPS, "finish"])

    def test_a_granted_step_is_like_one_that_the_node_has_answered(self):
        tap, _ = self.worker(lengthen)
        with self.subTest("its idempotency key and span; `once` asks"):
            output = self.ask("keyed", None)["output"]
            (run,), (answer,) = tap.of("node", "run"), tap.of("node", "execute")
            _, trace, span, flags = run["traceparent"].split("-")
            keys = ["first#0", "größe#0", "einmal#0"]
            derived = [[digest(run["grant"]["seed"], k), f"00-{trace}-{digest(span, k)[:16]}-{flags}"] for k in keys]
            self.assertEqual(output, derived)
            self.assertEqual(
                [answer[name] for name in ("key", "idempotency_key", "traceparent")], [keys[2], *output[2]]
            )

        with self.subTest("it shows while it blocks the worker's loop"):
            run = self.blocked("blocking", "shown")
            self.addCleanup(self.release, "shown")
            wait_until("it shows", lambda: "work#0" in [step["key"] for step in self.get(f"/v1/runs/{run}")["steps"]])
            self.assertTrue(tap.of("worker", "step")[-1]["begun"])
            self.release("shown")
            self.wait_run(run)

        with self.subTest("no more than 250 execute at once"):
            self.assertEqual(self.ask("wide", None)["output"], 250)

        with self.subTest("an evaluation executes none"):
            case = self.node.command("runs", "cases", self.ask("paying", "paid")["id"])
            self.assertEqual(case.returncode, 0, case.stderr)
            (cases := self.mesh.folder / "cases.jsonl").write_text(case.stdout)
            tap.frames.clear()
            report = self.node.command("eval", "paying", str(cases))
            self.assertEqual(report.returncode, 0, report.stdout + report.stderr)
            self.assertEqual([name for name, *_ in self.effects("paid")], ["first", "second"])
            self.assertEqual(["grant" in frame for frame in tap.of("node", "run")], [False])

        with self.subTest("none begins after a cancel, or while the run is undone"):
            tap.frames.clear()
            run = self.blocked("pausing", "canceled")
            # The answer to a cancel waits for the undo, and so for the worker.
            with ThreadPoolExecutor() as pool:
                canceling = pool.submit(self.cancel, run)
                wait_until("the stop is in the worker's socket", lambda: "stop" in tap.delivered)
                wait_until("the undo is sent", lambda: len(tap.of("node", "run")) > 1)
                self.release("canceled")
                canceling.result()
            self.wait_run(run, "canceled")
            self.assertEqual([name for name, *_ in self.effects("canceled")], ["first", "undo"])
            # A worker that blocks for five pings gets the undo again.
            self.assertEqual([frame["attempt"] for frame in tap.of("node", "run") if "grant" in frame], [1])
            # A worker that has not got the stop could begin a step until then.
            term_end = max(frame.get("real_until", 0) for frame in tap.of("node"))
            self.assertGreaterEqual(tap.of("node", "run")[1]["arrived"], term_end)

    def test_a_run_that_the_node_fails_is_stopped_within_its_term_and_undone_after_it(self):
        def spoil(frame):
            frame["arrived"] = clock()
            if frame["type"] == "recorded" and frame["key"] == "first#0":
                tap.add({"type": "chunk", "id": frame["id"], "key": "body", "data": 10**400})

        def hide_stopped(frame):
            """That frame would end the term."""
            if frame["type"] == "stopped":
                frame["type"] = "busy"

        tap, _ = self.worker(spoil, hide_stopped)
        # On a busy machine, a term may end before the node has read the chunk.
        for number in range(20):
            tap.frames.clear()
            run = self.start("idling", f"failed{number}")
            self.assertEqual(self.wait_run(run, "failed")["error"]["code"], "invalid_output")
            self.assertEqual([name for name, *_ in self.effects(f"failed{number}")], ["first", "undo"])
            term_end = max(frame.get("until", 0) for frame in tap.of("node"))
            self.assertGreaterEqual(tap.of("node", "run")[1]["arrived"], term_end)
            if any(frame["arrived"] < term_end for frame in tap.of("node", "stop")):
                return
        self.fail("the worker could use the whole of each term")

    def test_a_step_whose_frames_cross_the_stop_is_undone_or_named(self):
        is_held, is_stopped = self.gate(), self.gate()

        def note_stop(frame):
            lengthen(frame)
            if frame["type"] == "stop":
                is_stopped.set()

        def hold(frame):
            if frame.get("begun") and frame["key"] == "book#0":
                frame["undo"] = True  # The SDKs of 0.3.0 begin such a step under a grant.
                is_held.set()
                is_stopped.wait(PATIENCE)

        tap, _ = self.worker(note_stop, hold)
        for status, how in itertools.product(("canceled", "failed"), ("ends", "hangs")):
            with self.subTest(status=status, step=how):
                is_held.clear()
                is_stopped.clear()
                run = self.start("booking", tag := f"granted-{status}-{how}")
                wait_until("the step has begun", is_held.is_set)
                wait_until("it takes effect", (self.mesh.folder / f"{tag}.effects").exists)
                if status == "canceled":
                    self.cancel(run)
                else:
                    tap.add({"type": "chunk", "id": tap.of("node", "run")[-1]["id"], "key": "body", "data": 10**400})
                named = [warning["step"] for warning in self.wait_run(run, status).get("warnings") or []]
                effects = [name for name, *_ in self.effects(tag)]
                self.assertEqual((effects, named), (["book", "undo"], []) if how == "ends" else (["book"], ["book#0"]))

    def test_a_step_with_an_undo_is_named_although_its_worker_has_crashed(self):
        _, process = self.worker(lengthen)
        run = self.start("booking", "crashes")
        process.wait(PATIENCE)
        self.cancel(run)
        self.assertIn("may have taken effect: book#0", self.wait_run(run, "canceled")["error"]["message"])

    def test_a_worker_that_was_blocked_during_a_cancel_begins_no_step(self):
        tap, _ = self.worker()
        # The loop blocks in each of its turns between the request for the step and the step's function.
        for turns in range(4):
            with self.subTest(turns=turns):
                run, tag = self.start("rendering", turns), f"rendering{turns}"
                wait_until("the function blocks", (self.mesh.folder / f"{tag}.blocked").exists)
                self.assertEqual(self.cancel(run)["status"], "canceled")
                wait_until("the stop is in the worker's socket", lambda: "stop" in tap.delivered)
                before = self.effects(tag)
                self.release(tag)
                self.ask("counting", 1)
                self.assertEqual(self.effects(tag), before)
                tap.frames.clear()
                tap.delivered.clear()

    def test_a_draining_worker_takes_the_steps_inside_its_step(self):
        tap, first = self.worker()
        run = self.blocked("nesting", "nested")
        first.send_signal(signal.SIGTERM)
        wait_until("the worker drains", lambda: tap.of("worker", "drain"))
        self.release("nested")
        second = start_worker(self.mesh, self.nodes, "granted.py").process
        self.addCleanup(second.kill)
        self.wait_run(run)
        self.assertEqual([each[:2] for each in self.effects("nested")], [["inner", first.pid], ["second", second.pid]])

    def test_a_draining_worker_begins_no_step(self):
        def keep_granting(frame):
            if frame["type"] in ("run", "recorded"):
                frame["until"] = clock() + 600_000

        tap, first = self.worker(keep_granting)
        run = self.blocked("waiting", "drained")
        first.send_signal(signal.SIGTERM)
        wait_until("the worker drains", lambda: tap.of("worker", "drain"))
        self.release("drained")
        second = start_worker(self.mesh, self.nodes, "granted.py").process
        self.addCleanup(second.kill)
        self.wait_run(run)
        self.assertEqual([each[:2] for each in self.effects("drained")], [["second", second.pid]])

    def test_a_frozen_worker_whose_run_has_moved_begins_no_step(self):
        tap, first = self.worker()
        run = self.blocked("waiting", "frozen")
        second = start_worker(self.mesh, self.nodes, "granted.py").process
        self.addCleanup(second.kill)
        self.release("frozen")
        wait_until("the worker freezes", lambda: ") T " in Path(f"/proc/{first.pid}/stat").read_text(), poll=0.002)
        tap.cut()
        self.wait_run(run)
        first.send_signal(signal.SIGCONT)
        wait_until("the thawed worker reaches its next step", lambda: len(tap.of("worker", "step")) == 2)
        self.assertNotIn("begun", tap.of("worker", "step")[1])
        ((_, executor, began),) = self.effects("frozen")
        self.assertEqual(executor, second.pid)
        self.assertGreaterEqual(began, max(frame.get("until", 0) for frame in tap.of("node")))


if __name__ == "__main__":
    unittest.main()
