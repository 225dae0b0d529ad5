"""Step timeouts, durable retries, undo, signals, continuing as a new run, and operating runs from Python."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta

from agent_support import AgentCase
from sdk_support import eventually, with_mesh

# isort: split
import meshnode
from meshnode import BlockingContext, Context, SyncClient

logging.getLogger("meshnode").setLevel(logging.ERROR)


async def hang():
    await asyncio.Event().wait()


async def has_step(run, key):
    async def is_there():
        return any(step["key"] == key for step in (await run.get()).steps)

    await eventually(is_there)


class StepOptions(AgentCase):
    @with_mesh
    async def test_a_replay_does_not_wait_for_old_timeouts(self, mesh):
        # The quick steps must execute within the first limit, also on a busy machine.
        limits, executed = [2, 600], []

        @mesh.agent
        async def slow(ctx: Context) -> None:
            await ctx.sleep(600)

        @mesh.agent
        async def impatient(ctx: Context) -> list[str]:
            limit = limits[ctx.attempt > 1]

            async def helper():
                await ctx.step("quick", executed.append, "quick")
                await ctx.step("hang", hang)

            async def nested():
                with contextlib.suppress(asyncio.TimeoutError):
                    await asyncio.wait_for(helper(), 600)
                return "the inner timeout fired"

            async def limited(start):
                try:
                    return await asyncio.wait_for(start(), limit)
                except TimeoutError:
                    return "late"

            starts = [helper, nested, lambda: ctx.call(slow), lambda: ctx.sleep(600), lambda: ctx.ask("Now?")]
            starts += [lambda: ctx.receive("never"), lambda: ctx.zip(helper, helper)]
            outcomes = await asyncio.gather(*map(limited, starts))
            await ctx.receive("go")
            return outcomes

        mesh.drain_timeout = 0
        async with mesh:
            run = await mesh.start(impatient)
            await has_step(run, "receive:go#0")
            await asyncio.sleep(0.1)
        await run.signal("go")
        async with mesh:
            self.assertEqual(await run.result(), ["late"] * 7)
        self.assertEqual(len(executed), 4)

    @with_mesh
    async def test_a_timeout_undoes_steps(self, mesh):
        log, booked = [], []

        @mesh.agent(timeout=1)
        def hurried(booking: str, ctx: BlockingContext) -> None:
            booked.append(ctx.with_options(undo=log.append).step("book", str, booking))
            ctx.step("wait", hang)

        async with mesh:
            # On a busy machine the time may run out before the step.
            while "car" not in booked:
                log.clear()
                with self.assertRaises(meshnode.MeshTimeout):
                    await mesh.call(hurried, "car")
            self.assertEqual(log, ["car"])

    @with_mesh
    async def test_signals_wait_in_order_and_pass_to_the_new_run(self, mesh):
        @mesh.agent
        async def tally(total: int, ctx: Context) -> AsyncIterator[int]:
            yield total
            self.assertEqual((ctx.labels, ctx.user), ({"team": "a"}, "ann"))
            try:
                if digit := await ctx.receive("add", int):
                    await ctx.continue_as_new(total * 10 + digit)
            except Exception:
                await ctx.continue_as_new(-total)
            with contextlib.suppress(meshnode.SignalTimeout):
                await ctx.receive("add", timeout=0.01)
            await ctx.ask("Done?")

        async with mesh:
            run = await mesh.start(tally, 0, labels={"team": "a"}, user="ann")
            for key, digit in enumerate([1, 2, "many", 0]):
                for _ in range(2):
                    await run.signal("add", digit, idempotency_key=str(key))
            last = await run.wait()
            self.assertEqual((last.input, bool(last.continued_from)), (-12, True))
            by_prefix = mesh.get_run(run.id[:8])
            await by_prefix.resume("yes")
            self.assertEqual([chunk async for chunk in by_prefix.stream()], [0, 1, 12, -12])
            self.assertEqual(await mesh.get_run(run.id[:8]).result(), [-12])
            with self.assertRaises(meshnode.Conflict):
                await run.signal("add", 3)

    @with_mesh
    async def test_a_handle_signals_past_a_run_that_is_gone(self, mesh):
        @mesh.agent
        async def relay(left: int, ctx: Context) -> str:
            text = await ctx.receive("next", str)
            return await ctx.continue_as_new(left - 1) if left else text

        async def successor(run):
            return (await run.get()).continued_as

        async with mesh:
            run = await mesh.start(relay, 2)
            await run.signal("next", "first")
            middle = mesh.get_run(await eventually(lambda: successor(run)))
            self.assertEqual(await run.questions(), [])
            await run.signal("next", "second")
            last = mesh.get_run(await eventually(lambda: successor(middle)))
            await has_step(last, "receive:next#0")
            await middle.delete()
            await run.signal("next", "third")
            self.assertEqual(await last.result(), "third")

    @with_mesh
    async def test_a_caller_gets_the_output_of_the_last_run(self, mesh):
        @mesh.agent
        def countdown(left: int, ctx: BlockingContext) -> str:
            return ctx.continue_as_new(left - 1) if left else "zero"

        @mesh.agent
        async def launch(ctx: Context) -> str:
            return await ctx.call(countdown, 3)

        async with mesh:
            self.assertEqual([await mesh.call(countdown, 3), await mesh.call(launch)], ["zero", "zero"])

    @with_mesh
    async def test_runs_are_found_retried_canceled_and_deleted(self, mesh):
        paid, down, seen = [], [True], []

        def ship():
            if down:
                raise OSError("the carrier is down")

        @mesh.agent(version="7")
        async def order(item: str, ctx: Context) -> str:
            await ctx.step("pay", paid.append, item)
            await ctx.step("ship", ship)
            return await ctx.receive("arrived") if item == "sofa" else item

        async def found(**filters):
            return sorted([run.input async for run in mesh.runs(agent=order, **filters)])

        def operate(run):
            with SyncClient(data=self.node.data) as client:
                self.assertEqual(client.get_run(run).retry().result(), "tea")
                self.assertEqual(client.get_run(run).retry(from_step="pay").result(), "tea")
                self.assertEqual(client.retry_runs(labels={"size": "big"}, dry_run=True).count, 1)
                self.assertEqual(client.retry_runs(labels={"size": "big"}).count, 1)
                [version] = [each for each in client.versions() if each.agent == "order"]
                self.assertEqual((version.version, version.given, version.workers, version.open), ("7", True, 1, 1))
                self.assertEqual([each.pinned for each in client.pin_version("order", "7")], [True])
                with self.assertRaises(meshnode.InvalidInput):
                    client.cancel_runs()
                return client.cancel_runs(agent="order", progress=lambda *counts: seen.append(counts)).count

        async with mesh:
            tea = await mesh.start(order, "tea", user="bo", priority=5)
            sofa = await mesh.start(order, "sofa", labels={"size": "big"})
            first, _ = await tea.wait(), await sofa.wait()
            self.assertEqual((first.status, first.version, first.priority, first.stalled), ("failed", "7", 5, None))
            hour_ago = datetime.now(UTC) - timedelta(hours=1)
            self.assertEqual(await found(q="carrier", since=hour_ago, version="7"), ["sofa", "tea"])
            self.assertEqual((await found(user="bo"), await found(until=hour_ago)), (["tea"], []))
            self.assertEqual((await found(stalled=True), await found(stalled=False)), ([], ["sofa", "tea"]))
            with self.assertRaisesRegex(meshnode.InvalidInput, "ship#0"):
                await tea.retry(from_step="wrap")
            down.clear()
            self.assertEqual(await asyncio.to_thread(operate, tea.id), 1)
            self.assertEqual((sorted(paid), seen[-1]), (["sofa", "tea", "tea"], (1, 1)))
            self.assertEqual((await mesh.delete_runs(agent=order, user="bo")).count, 3)
            self.assertEqual(await found(), ["sofa", "sofa"])

    @with_mesh
    async def test_a_busy_session_refuses_or_is_interrupted(self, mesh):
        @mesh.agent
        async def talk(text: str, ctx: Context) -> str:
            return await ctx.step("think", hang) if text == "long" else text

        async with mesh:
            first = await mesh.start(talk, "long", session="s")
            await has_step(first, "think#0")
            with self.assertRaises(meshnode.Conflict):
                await mesh.call(talk, "no", session="s", on_busy="reject")
            self.assertEqual(await mesh.call(talk, "now", session="s", on_busy="interrupt"), "now")
            self.assertEqual((await first.get()).status, "canceled")

    @with_mesh
    async def test_a_schedule_starts_runs(self, mesh):
        started = asyncio.Queue()

        @mesh.agent
        async def report(topic: str, ctx: Context) -> None:
            started.put_nowait((topic, ctx.labels["schedule"]))

        async with mesh:
            await mesh.set_schedule("soon", report, "sales", after=0.05)
            self.assertEqual(await started.get(), ("sales", "soon"))
            await mesh.set_schedule("yearly", report, "all", cron="0 8 1 7 *", timezone="Europe/Berlin")
            self.assertIn("-07-01T08:00:00+02:00", (await mesh.get_schedule("yearly")).next_local)
            self.assertIn("yearly", [each.name for each in await mesh.schedules()])
            with self.assertRaisesRegex(meshnode.InvalidInput, "Mars/Base"):
                await mesh.set_schedule("yearly", report, "all", every=60, timezone="Mars/Base")
            await mesh.delete_schedule("yearly")
            with self.assertRaises(meshnode.NotFound):
                await mesh.get_schedule("yearly")
