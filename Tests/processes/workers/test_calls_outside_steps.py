"""A client's calls outside steps, and the end of a stopped run's threads, with what only a real node does."""

import asyncio
import logging
import threading
import time
from unittest import mock

from agent_support import AgentCase
from sdk_support import with_mesh

# isort: split
from meshnode import AgentMesh, Context, HandlerError, NotFound
from meshnode._run._client_calls import ClientCalls

logging.getLogger("meshnode").setLevel(logging.CRITICAL)


class ClientCallsOutsideSteps(AgentCase):
    @with_mesh
    async def test_a_retry_keeps_the_calls_that_have_succeeded_and_sends_the_failed_one_again(self, mesh):
        await mesh.kv.put("retried", "0")

        @mesh.agent
        async def retried(ctx: Context) -> str:
            await asyncio.gather(*(mesh.kv.put(f"retried.{number}", "x") for number in range(300)))
            await mesh.kv.update("retried", lambda count: str(int(count) + 1))
            await ctx.step("between", int)
            await mesh.kv.update("missing", lambda _: "changed")
            if await mesh.kv.get("missing") == "changed" and not await mesh.kv.list("fixed"):
                raise ValueError("after the calls")
            return await mesh.kv.get("retried")

        async with mesh:
            run = await mesh.start(retried)
            with self.assertRaises(NotFound):
                await run.result()
            await mesh.kv.put("missing", "there")
            run = await run.retry()
            with self.assertRaises(HandlerError):
                await run.result()
            await mesh.kv.put("fixed", "yes")
            self.assertEqual(await (await run.retry()).result(), "1")

    @with_mesh
    async def test_a_run_without_records_of_its_calls_continues_on_the_same_and_on_changed_code(self, mesh):
        def worker(version):
            serving = AgentMesh(data=self.node.data, drain_timeout=0)

            @serving.agent(version=version)
            async def older(key: str, ctx: Context) -> None:
                await mesh.kv.put(f"{key}.before", "x")
                await ctx.ask_human("First?", bool)
                await mesh.kv.update(key, lambda count: str(int(count) + 1))
                await ctx.ask_human("Second?", bool)

            return serving

        for key, version in ("same", "1"), ("changed", "2"):
            await mesh.kv.put(key, "0")
            with mock.patch.object(ClientCalls, "is_recording", False):
                async with worker("1"):
                    run = await mesh.start("older", key)
                    await run.wait()
            for _ in range(2):
                async with worker(version):
                    await run.resume(True)
                    info = await run.wait()
            self.assertEqual((info.status, info.warnings, await mesh.kv.get(key)), ("completed", [], "1"))


class StoppedThreads(AgentCase):
    @with_mesh
    async def test_the_next_run_of_a_session_begins_when_the_interrupted_thread_has_returned(self, mesh):
        log, has_begun = [], threading.Event()

        @mesh.agent
        def working(seconds: int) -> None:
            has_begun.set()
            time.sleep(seconds)  # Longer than a node waits for an attempt that is silent.
            log.append(seconds)

        async with mesh:
            first = await mesh.start(working, 4, session="ann")
            await asyncio.to_thread(has_begun.wait, 30)
            await mesh.call(working, 0, session="ann", on_busy="interrupt")
            self.assertEqual((log, (await first.get()).status), ([4, 0], "canceled"))
