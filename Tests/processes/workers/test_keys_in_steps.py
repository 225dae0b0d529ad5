"""The idempotency keys that the Python SDK derives in steps and turns, with what only a real node does."""

import asyncio
import contextlib
import logging

from agent_support import AgentCase
from sdk_support import eventually, with_mesh

# isort: split
from meshnode import Conflict, Context, HandlerError, MeshError, MeshTimeout

logging.getLogger("meshnode").setLevel(logging.CRITICAL)


class Crash(BaseException):
    """Ends an activation, so that its message is delivered again."""


def add_counter(mesh, name):
    """Returns a function that adds a number to a counter, and returns its sum."""

    @mesh.actor(f"/{name}/{{key}}", name=name)
    class Counter:
        async def on_receive(self, amount: int, ctx) -> int:
            ctx.state["sum"] = ctx.state.get("sum", 0) + amount
            return ctx.state["sum"]

    return lambda amount: mesh.ask(f"/{name}/a", amount)


class KeysInSteps(AgentCase):
    @with_mesh
    async def test_only_a_fork_a_continuation_and_a_run_with_an_old_id_send_their_own_messages(self, mesh):
        add, failures = add_counter(mesh, "lineage"), [ValueError("after the effect")]

        @mesh.agent
        async def adding(continues: bool, ctx: Context) -> int:
            async def send():
                total = await add(1)
                if failures:
                    raise failures.pop()
                return total

            total = await ctx.step("send", send)
            return await ctx.continue_as_new(False) if continues else total

        async with mesh:
            first = await mesh.start(adding, False)
            with self.assertRaises(HandlerError):
                await first.result()
            retry = await first.retry()
            self.assertEqual(await retry.result(), 1)
            self.assertEqual(await (await retry.retry(from_step="send#0")).result(), 2)
            self.assertEqual(await mesh.call(adding, True), 4)
            for total in 5, 6:
                run = await mesh.start(adding, False, idempotency_key="one id")
                self.assertEqual(await run.result(), total)
                await run.delete()

    @with_mesh
    async def test_a_turn_that_crashes_repeats_no_message_and_passes_a_consumed_key(self, mesh):
        add, gave_up, deliveries = add_counter(mesh, "relayed"), asyncio.Event(), []

        @mesh.actor("/flaky/{key}")
        class Flaky:
            async def on_receive(self, _, ctx) -> int:
                if not gave_up.is_set():
                    await asyncio.sleep(2)  # The message's deadline passes.
                    await gave_up.wait()
                    raise Crash
                ctx.state["turns"] = ctx.state.get("turns", 0) + 1
                return ctx.state["turns"]

        @mesh.actor("/relay/{key}")
        class Relay:
            async def on_receive(self) -> list[int]:
                deliveries.append(totals := [await add(1), await add(1)])
                if len(deliveries) == 1:
                    with contextlib.suppress(MeshTimeout):
                        await mesh.ask("/flaky/a", timeout=2)
                    gave_up.set()
                totals.append(await mesh.ask("/flaky/a"))
                if len(deliveries) == 1:
                    raise Crash
                return totals

        async with mesh:
            self.assertEqual(await mesh.ask("/relay/a"), [1, 2, 1])
            self.assertEqual(await mesh.ask("/relay/a"), [3, 4, 2])

    @with_mesh
    async def test_a_start_that_a_busy_session_has_refused_is_not_repeated(self, mesh):
        runs = []

        @mesh.agent
        async def waiting(ctx: Context) -> None:
            await ctx.receive("go")

        @mesh.actor("/starter/{key}")
        class Starter:
            async def on_receive(self) -> None:
                async def start():
                    with contextlib.suppress(Conflict):
                        return await mesh.start(waiting, session="s", on_busy="reject")

                if not runs:
                    assert await start() is None
                    await busy.signal("go")
                runs.append((await eventually(start)).id)
                if len(runs) == 1:
                    raise Crash

        async with mesh:
            busy = await mesh.start(waiting, session="s")
            await mesh.ask("/starter/a")
        self.assertEqual(runs, [runs[0]] * 2)

    @with_mesh
    async def test_a_call_that_an_erasure_has_ended_is_not_sent_again(self, mesh):
        turns, began, erased = [], asyncio.Event(), asyncio.Event()

        @mesh.actor("/erased/{key}")
        class Erased:
            async def on_receive(self) -> None:
                turns.append(None)
                began.set()
                await erased.wait()

        @mesh.agent
        async def asking(ctx: Context) -> None:
            await ctx.step("ask", lambda: mesh.ask("/erased/a"))

        async with mesh:
            run = await mesh.start(asking)
            await began.wait()
            await asyncio.to_thread(self.request, "DELETE", "/v1/state/erased/a", status=204)
            erased.set()
            with self.assertRaisesRegex(MeshError, "was deleted"):
                await run.result()
        self.assertEqual(len(turns), 1)
