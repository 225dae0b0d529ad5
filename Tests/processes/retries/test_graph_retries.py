"""LangGraph in what only a real node has: retries, forks and the command line."""

import logging
import operator
from pathlib import Path
from typing import Annotated, TypedDict

from langgraph.graph import START, StateGraph
from langgraph.types import RetryPolicy, interrupt

from agent_support import AgentCase
from sdk_support import with_mesh

# isort: split
from meshnode import Context, MeshError
from meshnode.langgraph import MeshSaver

logging.getLogger("meshnode").setLevel(logging.ERROR)


class Log(TypedDict):
    log: Annotated[list[str], operator.add]


class GraphRetries(AgentCase):
    def saver(self, mesh):
        saver = MeshSaver(mesh)
        self.addCleanup(saver.close)
        return saver

    @with_mesh
    async def test_a_retry_does_not_pay_again(self, mesh):
        saver, effects = self.saver(mesh), []

        def effect(name, failures=0):
            effects.append(name)
            if effects.count(name) <= failures:
                raise OSError(name)
            return {"log": [name]}

        @mesh.agent
        async def order(thread: str, ctx: Context) -> list[str]:
            async def ship(_):
                return await ctx.step("ship", effect, "ship", 2)

            inner = StateGraph(Log).add_node("pack", lambda _: effect("pack")).add_node(ship)
            inner.add_edge(START, "pack").add_edge("pack", "ship")
            builder = StateGraph(Log).add_node("pay", lambda _: effect("pay")).add_node("send", inner.compile())
            graph = builder.add_edge(START, "pay").add_edge("pay", "send").compile(checkpointer=saver)
            config = {"configurable": {"thread_id": {"run": ctx.run_id, "fixed": "ann"}.get(thread)}}
            state = await graph.ainvoke({"log": []}, config)
            await ctx.step("bill", effect, "bill", 1)
            return state["log"] if thread == "none" else (await graph.aget_state(config)).values["log"]

        async with mesh:
            for thread in ("fixed", "run", "none"):
                effects.clear()
                run = await mesh.start(order, thread)
                for failure in ("ship", "ship", "bill"):
                    with self.assertRaisesRegex(MeshError, failure):
                        await run.result()
                    run = await run.retry()
                # The subgraph returns its input too.
                self.assertEqual(await run.result(), ["pay", "pay", "pack", "ship"], thread)
                self.assertEqual(effects, ["pay", "pack", "ship", "ship", "ship", "bill", "bill"], thread)
            effects.remove("pay")
            self.assertEqual(await (await run.retry(from_step="ship")).result(), ["pay", "pay", "pack", "ship"])
            self.assertEqual(effects[-4:], ["pay", "pack", "ship", "bill"])

    @with_mesh
    async def test_a_retry_policy_does_not_pay_again(self, mesh):
        saver, effects = self.saver(mesh), []

        def effect(name, failures=0):
            effects.append(name)
            if effects.count(name) <= failures:
                raise OSError(name)
            return name

        @mesh.actor("/till/{key}")
        class Till:
            async def on_receive(self, message: str) -> str:
                return effect(message)

        @mesh.agent
        async def purchase(ctx: Context) -> list[str]:
            async def work(_):
                log = [await ctx.step("pay", lambda: effect("pay"), once=True), await ctx.call("/till/a", "call")]
                log.append(await mesh.ask("/till/a", "request"))
                return {"log": [*log, await ctx.step("ship", lambda: effect("ship", 4))]}

            policy = RetryPolicy(initial_interval=0, jitter=False, retry_on=OSError)
            builder = StateGraph(Log).add_node(work, retry_policy=policy).add_edge(START, "work")
            return (await builder.compile(checkpointer=saver).ainvoke({"log": []}))["log"]

        async with mesh:
            run = await mesh.start(purchase)
            with self.assertRaisesRegex(MeshError, "ship"):
                await run.result()
            self.assertEqual(effects, ["pay", "call", "request"] + ["ship"] * 3)
            self.assertEqual(await (await run.retry()).result(), ["pay", "call", "request", "ship"])
            self.assertEqual(effects, ["pay", "call", "request"] + ["ship"] * 5)

    @with_mesh
    async def test_a_retry_has_the_files_of_finished_nodes(self, mesh):
        failures = [OSError("down")]

        def write(_):
            with open("/state/log", "a") as file:
                file.write("a")

        def read(_):
            if failures:
                raise failures.pop()
            return {"log": [Path("/state/log").read_text()]}

        builder = StateGraph(Log).add_sequence([write, read]).add_edge(START, "write")
        graph = builder.compile(checkpointer=self.saver(mesh))

        @mesh.agent
        async def noting(ctx: Context) -> list[str]:
            return (await graph.ainvoke({"log": []}))["log"]

        async with mesh:
            run = await mesh.start(noting)
            with self.assertRaisesRegex(MeshError, "down"):
                await run.result()
            self.assertEqual(await (await run.retry()).result(), ["a"])

    @with_mesh
    async def test_invoke_on_the_event_loop_cannot_ask(self, mesh):
        builder = StateGraph(Log).add_node("ask", lambda _: {"log": [interrupt("Ship?")]})
        graph = builder.add_edge(START, "ask").compile(checkpointer=self.saver(mesh))

        @mesh.agent
        async def blocked() -> list[str]:
            return graph.invoke({"log": []})["log"]

        async with mesh:
            with self.assertRaisesRegex(MeshError, "use `ainvoke`"):
                await mesh.call(blocked)

    @with_mesh
    async def test_the_word_no_does_not_approve(self, mesh):
        builder = StateGraph(Log).add_node("ask", lambda _: {"log": ["sent" if interrupt("Send?") else "kept"]})
        graph = builder.add_edge(START, "ask").compile(checkpointer=self.saver(mesh))

        @mesh.agent
        async def review() -> list[str]:
            return (await graph.ainvoke({"log": []}))["log"]

        async with mesh:
            run = await mesh.start(review)
            await run.wait()
            self.refuse(self.node.command("runs", "resume", run.id, "no"), 2, "--reject")
            self.succeed(self.node.command("runs", "resume", run.id, "--reject"))
            self.assertEqual(await run.result(), ["kept"])

    @with_mesh
    async def test_a_retry_repeats_the_nodes_that_were_undone(self, mesh):
        saver, effects = self.saver(mesh), []

        def fail_once(is_here):
            if is_here and "release" not in effects:
                raise OSError("declined")

        @mesh.agent(undo_on_failure=True)
        async def book(place: str, ctx: Context) -> None:
            async def reserve(_):
                await ctx.with_options(undo=lambda _: effects.append("release")).step("seat", effects.append, "seat")

            builder = StateGraph(Log).add_sequence([reserve, ("pay", lambda _: fail_once(place == "node"))])
            await builder.add_edge(START, "reserve").compile(saver).ainvoke({"log": []})
            await ctx.step("bill", fail_once, place == "handler")

        @mesh.agent(undo_on_failure=True)
        async def trip(place: str, ctx: Context) -> None:
            await ctx.call(book, place)
            await ctx.step("bill", fail_once, True)

        async with mesh:
            for agent, place in ((book, "node"), (book, "handler"), (trip, "parent")):
                effects.clear()
                run = await mesh.start(agent, place)
                with self.assertRaisesRegex(MeshError, "declined"):
                    await run.result()
                await (await run.retry()).result()
                self.assertEqual(effects, ["seat", "release", "seat"], place)
