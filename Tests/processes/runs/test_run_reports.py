"""A run says what differs, what it has tolerated and what it has missed; the first id of a continued run stays good."""

import asyncio
import json
import linecache
import unittest
from collections.abc import AsyncIterator
from datetime import date

from mcp.types import ElicitResult

from access_support import AccessCase
from protocol_support import mcp_client
from scripted import Call, echo
from sdk_support import eventually, with_mesh

# isort: split
from meshnode import AgentMesh, Conflict, Context, NotFound, SignalTimeout
from meshnode.testing import FakeNode


def keep(*values, password=None):
    return None


async def waits(run, words):
    async def check():
        return words in ((await run.get(follow=True)).waiting_for or "")

    await eventually(check)


class Reports(AccessCase):
    @classmethod
    def flags(cls):
        return ["--push-host", "localhost"]

    async def cli(self, *arguments):
        done = await asyncio.to_thread(self.node.command, *arguments)
        return done.stdout + done.stderr

    async def replayed(self, mesh, key, agent, input):
        """The run once it has stalled or completed in its second execution."""
        run = mesh.get_run(self.run_as(key, agent, input, 202, {"Prefer": "respond-async"})["id"])

        async def has_parked():
            """A run that parks for a slow child is replayed, and stalls, without the signal."""
            info = await run.get()
            return (input == "child" and info.stalled) or "parked" in (info.waiting_for or "")

        await eventually(has_parked)
        await run.signal("go")

        async def settled():
            info = await run.get()
            return info if info.stalled or info.status == "completed" else None

        return await eventually(settled)

    @with_mesh
    async def test_progress_and_children(self, mesh):
        @mesh.agent
        async def inverse(number: int) -> float:
            return 1 / number

        @mesh.agent
        async def inverses(pauses: bool, ctx: Context) -> None:
            await ctx.progress({"node": "first"})
            await ctx.traverse([1, 0, 2], inverse, return_exceptions=True)
            await ctx.step("count", ctx.progress, {"done": 3})
            if pauses:
                await ctx.receive("go")

        async def listed(**filters):
            return [each.input async for each in mesh.runs(**filters)]

        await mesh.__aenter__()
        run = await mesh.start(inverses, True)
        printed = await self.cli("run", "inverses", "false")
        shown = [printed, await self.cli("runs", "list", "--parent", "none", "--agent", "inverses")]
        self.assertIn('{"node":"first"}', printed)
        await waits(run, "parked")
        await run.signal("go")
        info = await run.wait()
        self.assertEqual(info.progress, {"done": 3})
        self.assertEqual(dict(info.children), {"total": 3, "open": 0, "completed": 2, "failed": 1, "canceled": 0})
        for text in [*shown, await self.cli("runs", "show", run.id)]:
            self.assertIn("1 failed, 2 completed of 3", text)
            self.assertIn('{"done":3}', text)
        self.assertCountEqual(await listed(parent=run.id), [1, 0, 2])
        self.assertEqual(await listed(parent=run.id[:12], status="failed"), [0])
        self.assertEqual(await listed(parent="none", agent=inverse), [])
        self.assertEqual(await listed(parent=run.id, namespace="other"), [])
        self.assertEqual((await mesh.delete_runs(parent=run.id)).count, 3)
        self.assertIn("or none", await self.cli("runs", "list", "--parent", "null"))

    @with_mesh
    async def test_a_replay_reports_its_differences(self, mesh):
        key, model = self.key(), self.agent(self.model(echo))
        caller = self.agent(self.model([Call("wait", {})], echo))

        async def wait(ctx: Context) -> None:
            await ctx.receive("go")

        @mesh.agent
        async def repeat(text: str) -> str:
            return text

        async def drift(way: str, ctx: Context) -> None:
            text = "x" * 2000 + f"turn {ctx.attempt}"
            if way == "step":
                await ctx.step("keep", keep, text, password="hunter2")  # step
            elif way == "gather":
                call = ctx.with_options(timeout=30, retry=2).step("keep", keep, text)  # gather
                await asyncio.gather(call)
            elif way == "thread":
                await asyncio.to_thread(lambda: ctx.blocking.step("keep", keep, text))  # thread
            elif way == "child":
                await ctx.call(repeat, text)  # child
            elif way == "return" and ctx.attempt > 1:
                return  # return
            elif way == "raise" and ctx.attempt > 1:
                raise LookupError  # raise
            elif way == "chat":
                await ctx.chat(model, text)
            elif way == "tool":
                await ctx.progress("thinking")
                await ctx.chat(caller, "Wait.", tools=[wait])
                return
            elif way == "swap":

                async def payer(day):
                    await ctx.step("keep", keep, date(2026, 1, day))  # swap

                await asyncio.gather(*map(payer, (1, 2) if ctx.attempt == 1 else (2, 1)))
            else:
                for _ in range(20):
                    await ctx.step("keep", keep, date(2026, 1, ctx.attempt))
            await ctx.receive("go")

        mesh.agent("shown", record_arguments=True)(drift)
        mesh.agent("plain")(drift)
        mesh.agent("unrecorded", record_steps=False)(drift)
        starts = [("shown", way) for way in ("step", "gather", "thread", "child")]
        starts += [("plain", "return"), ("plain", "raise"), ("plain", "swap")]
        starts += [("plain", "step"), ("unrecorded", "child"), ("plain", "chat"), ("plain", "dates"), ("plain", "tool")]
        async with mesh:
            *stalled, chat, warned, parked = await asyncio.gather(*(self.replayed(mesh, key, *each) for each in starts))
        for run in stalled:
            with self.subTest(agent=run.agent, way=run.input):
                file, _, line = run.stalled.location.rpartition(":")
                self.assertIn(f"# {run.input}", linecache.getline(file, int(line)))
                self.assertIn("has not changed", run.stalled.hint)
                self.assertNotIn("hunter2", run.model_dump_json())
                if run.agent == "shown":
                    self.assertIn("turn 1", run.stalled.recorded)
                    self.assertRegex(run.stalled.asked, "turn [2-9]")
                else:
                    self.assertEqual((run.stalled.recorded, run.stalled.asked), (None, None))
        self.assertRegex(await self.cli("runs", "show", stalled[0].id), r"\.py:\d+\s+recorded: .*turn 1.*\s+now: ")
        self.assertNotIn("turn 1", json.dumps(self.get("/v1/runs?agent=shown")))
        self.assertIn("a different input", chat.warnings[0].message)
        self.assertEqual([each.step for each in warned.warnings], [f"keep#{number}" for number in range(8)])
        self.assertNotIn(b"turn 1", self.fetch(key, "GET", f"/v1/runs/{stalled[0].id}").body)
        self.assertNotRegex(await self.cli("runs", "show", parked.id), "warning|failed|interrupted")

    @with_mesh
    async def test_a_run_shows_missed_signals_and_no_failure_for_a_wait(self, mesh):
        @mesh.agent
        async def cart(_: str, ctx: Context) -> None:
            await ctx.progress("thinking")
            with self.assertRaises(SignalTimeout):
                await ctx.receive("never", timeout=0.01)
            await ctx.race([ctx.receive("go"), ctx.sleep(600)])

        async with mesh:
            run = await mesh.start(cart, "")
            for name in ("item", "item", "go"):
                await run.signal(name)
            self.assertEqual((await run.wait()).unreceived_signals, {"item": 2})
        shown = await self.cli("runs", "show", run.id) + await self.cli("runs", "watch", run.id)
        self.assertIn("never received: item (2)", shown)
        self.assertNotRegex(shown, "failed|body")

    @with_mesh
    async def test_the_first_id_works_without_the_middle_run(self, mesh):
        @mesh.agent
        async def relay(left: int, ctx: Context) -> str:
            answer = await ctx.ask_human(f"{left}?", str)
            return await ctx.continue_as_new(left - 1) if left else answer

        async with mesh:
            run = await mesh.start(relay, 2)
            await run.wait()
            await run.resume("first")
            middle = await run.wait()
            await self.cli("runs", "resume", run.id, "second")
            last = await mesh.get_run(run.id).wait()
            await mesh.get_run(middle.id).delete()
            self.assertEqual((await run.get()).latest, last.id)
            self.assertEqual(self.get(f"/v1/runs/{run.id}?follow=true")["id"], last.id)
            for handle in (run, mesh.get_run(run.id)):
                self.assertEqual([each.prompt for each in (await handle.wait()).questions], ["0?"])
            self.request("POST", f"/v1/runs/{run.id}/resume", {"input": "third"})
            self.assertEqual(await mesh.get_run(run.id).result(), "third")
            self.assertEqual([chunk async for chunk in run.stream()], [])
            events = [each async for each in run.events(follow=True)]
            self.assertEqual([each.run for each in events if each.name == "completed"], [run.id, last.id])
            for index, event in enumerate(events[:-1]):
                rest = [each.id async for each in run.events(follow=True, after=event.id)]
                self.assertEqual(rest, [each.id for each in events[index + 1 :]])
        for command in ("watch", "show"):
            self.assertIn("third", await self.cli("runs", command, run.id))

    @with_mesh
    async def test_the_first_id_forks_and_deletes_the_later_runs(self, mesh):
        @mesh.agent
        async def chain(left: int, ctx: Context) -> None:
            await ctx.step("each", int, left)
            if left:
                await ctx.continue_as_new(left - 1)
            await ctx.receive("go")

        async with mesh:
            run = await mesh.start(chain, 4)
            await waits(run, "signal go")
            with self.assertRaises(Conflict):
                await run.delete(follow=True)
            await run.signal("go")
            await run.result()
            ids = [each.run async for each in run.events(follow=True) if each.name == "completed"]
            self.assertEqual((len(ids), (await run.step("each#0", follow=True))["output"]), (5, 0))
            for step, follow, source in (("each", False, 0), ("each", True, 4), ("go", False, 4)):
                fork = await run.retry(from_step=step, follow=follow)
                self.assertEqual((await fork.get()).forked_from, ids[source])
            self.assertIn(ids[4], await self.cli("runs", "retry", run.id, "--from", "each", "--follow"))
            self.assertEqual(json.loads(await self.cli("runs", "show", run.id, "--follow", "-o", "json"))["id"], ids[4])
            await mesh.get_run(ids[2]).delete()
            await self.cli("runs", "delete", run.id, "--follow")
            for id in ids:
                with self.assertRaises(NotFound):
                    await mesh.get_run(id).get()
            await fork.get()

    @with_mesh
    async def test_a_retry_gets_signals_that_are_named_after_any_of_its_ids(self, mesh):
        failures = [ConnectionError()]

        def ship() -> None:
            if failures:
                raise failures.pop()

        @mesh.agent
        async def hooked(_: str, ctx: Context) -> list:
            paid = await ctx.receive(f"paid-{ctx.run_id}")
            try:
                await ctx.step("ship", ship)
            finally:
                await ctx.step("log", keep)
            return [paid, *[await ctx.receive(f"sent-{ctx.run_id[:8]}") for _ in range(2)]]

        async with mesh:
            run = await mesh.start(hooked, "")
            await run.signal(f"paid-{run.id}", 1)
            await run.wait()
            retry = await run.retry()
            await run.signal(f"sent-{run.id[:8]}", 2)
            await retry.signal(f"sent-{retry.id[:8]}", 3)
            self.assertEqual((retry.discards, await retry.result()), (["log#0"], [1, 2, 3]))

    async def check_signals_and_chunks(self, mesh, serving):
        @mesh.agent
        async def counting(left: int, ctx: Context) -> AsyncIterator[int]:
            yield left
            if left:
                await ctx.continue_as_new(left - 1)

        @mesh.agent
        async def reading(_: str, ctx: Context) -> list:
            return [chunk async for chunk in ctx.stream(counting, 2)]

        @mesh.agent
        async def racing(way: str, ctx: Context) -> list:
            has_all = asyncio.Event()

            async def loser() -> None:
                for _ in range(3):
                    await ctx.receive("item")
                has_all.set()
                await ctx.receive("never")

            async def waiter() -> list:
                await has_all.wait()
                return [await ctx.receive("item") for _ in range(3)]

            async def winner() -> None:
                await has_all.wait()
                await ctx.sleep(0.05)

            if way == "waiting":
                return (await asyncio.gather(waiter(), ctx.race([loser(), winner()])))[0]
            for _ in range(2):
                await ctx.race([loser(), winner()])
                has_all.clear()
            return [await ctx.receive("item") for _ in range(3)]

        async with serving:
            self.assertEqual(await mesh.call(reading, ""), [2, 1, 0])
            for way in ("waiting", "twice"):
                run = await mesh.start(racing, way)
                for item in range(3):
                    await run.signal("item", item)
                self.assertEqual(await run.result(), [0, 1, 2])

    @with_mesh
    async def test_returned_signals_keep_their_order_and_a_stream_follows_its_child(self, mesh):
        await self.check_signals_and_chunks(mesh, mesh)
        await self.check_signals_and_chunks(other := AgentMesh(), FakeNode(other))

    @with_mesh
    async def test_the_protocols_follow_a_run_that_continues(self, mesh):
        @mesh.agent(mcp=True)
        async def twice(text: str, ctx: Context) -> str:
            return await (ctx.ask_human("Name?", str) if text == "again" else ctx.continue_as_new("again"))

        async def person(*_):
            return ElicitResult(action="accept", content={"answer": "Cy"})

        def post(path, **body):
            return asyncio.to_thread(self.request, "POST", path, {"model": "twice", **body})

        async with mesh:
            messages = [{"role": "user", "content": "hi"}]
            messages.append((await post("/v1/chat/completions", messages=messages))["choices"][0]["message"])
            answer = await post("/v1/chat/completions", messages=[*messages, {"role": "user", "content": "Ann"}])
            self.assertEqual(answer["choices"][0]["message"]["content"], "Ann")
            asked = await post("/v1/responses", input="hi")
            answer = await post("/v1/responses", input="Ben", previous_response_id=asked["id"])
            self.assertEqual(answer["output"][0]["content"][0]["text"], "Ben")
            for mode in ("auto", "legacy"):
                async with mcp_client(self.node, mode, elicitation_callback=person) as client:
                    self.assertEqual((await client.call_tool("twice", {"input": "hi"})).content[0].text, "Cy")
            run, receiver = await mesh.start(twice, "hi"), self.webhook([""])
            await run.wait()
            url = f"http://localhost:{receiver.server_port}"
            self.request("POST", f"/a2a/twice/tasks/{run.id}/pushNotificationConfigs", {"url": url})
            receiver.wait_requests(1)
            await run.resume("Di")
            await run.result()
        self.node.wait_until("the end is pushed", lambda: "COMPLETED" in json.dumps(receiver.requests[-1].body))


if __name__ == "__main__":
    unittest.main()
