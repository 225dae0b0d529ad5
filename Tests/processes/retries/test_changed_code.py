"""An agent's code changes under its open runs. No effect repeats, and no answer moves to another question.

SEED chooses the random changes.
"""

import asyncio
import logging
import operator
import os
import random
import textwrap
from collections import Counter
from contextlib import suppress
from typing import Annotated, TypedDict

from agent_support import AgentCase
from sdk_support import eventually, sockets, spawn_python, start_worker, with_mesh
from support import PATIENCE

# isort: split
from langgraph.graph import START, StateGraph
from pydantic import BaseModel
from pydantic_ai import Agent
from pydantic_ai.models.test import TestModel

from meshnode import AgentMesh, BlockingContext, Context
from meshnode.langgraph import MeshSaver
from meshnode.pydantic_ai import MeshDurability

logging.getLogger("meshnode").setLevel(logging.ERROR)

ORIGINAL = """
await ctx.step("reserve", effect, ctx, "reserve", Cart(item="tea"))
await ctx.step("pay", effect, ctx, "pay", 10)
answer = await ctx.ask_human("Send it?", bool)
await ctx.step("send", effect, ctx, "send", answer)
"""
PAY = 'await ctx.step("pay", effect, ctx, "pay", 10)\n'
CHECK = 'await ctx.step("check", effect, ctx, "check", 0)\n'
# The text to replace, its replacement, and the step that the stall names.
CHANGES = {
    "renamed": ('step("pay"', 'step("charge"', "pay#0"),
    "inserted": (PAY, CHECK + PAY, "pay#0"),
    "removed": (PAY, "", "pay#0"),
    "arguments": ("10", "20", "pay#0"),
    "model": ("tea", "jam", "reserve#0"),
    "prompt": ("Send it?", "Wipe the account?", "ask#0"),
    "result": ("10)", "10, returns=int)", "pay#0"),
    "answer": ("bool", "Cart", "ask#0"),
    "shortened": ("answer =", "return\nanswer =", "ask#0"),
    "input": ("order: str", "order: int", "reserve#0"),
}


class Cart(BaseModel):
    item: str


class Log(TypedDict):
    log: Annotated[list[str], operator.add]


def definition(name, body):
    return f"@mesh.agent\nasync def {name}(order: str, ctx: Context) -> None:\n{textwrap.indent(body, '    ')}\n"


async def settled(run):
    """The run once it has ended or stalled."""

    async def look():
        info = await run.get()
        return info if info.stalled or info.status in ("completed", "failed", "canceled") else None

    return await eventually(look)


class ChangedCode(AgentCase):
    def setUp(self):
        self.effects = []

    def deploy(self, sources):
        """A worker in this process. Code without a file has a digest of its own for each agent."""

        async def effect(ctx, name, value):
            self.effects.append((ctx.agent, name, value))
            return name

        async def as_cart(ctx, name, value) -> Cart:
            return Cart(item=await effect(ctx, name, value))

        mesh, modules = AgentMesh(data=self.node.data, drain_timeout=0), {"asyncio": asyncio, "suppress": suppress}
        exec(
            "".join(sources),
            {"mesh": mesh, "Context": Context, "Cart": Cart, "effect": effect, "as_cart": as_cart} | modules,
        )
        return mesh

    def effects_of(self, agent):
        return [name for owner, name, _ in self.effects if owner == agent]

    @with_mesh
    async def test_each_change_stalls_until_the_code_fits(self, client):
        old = {name: definition(name, ORIGINAL) for name in [*CHANGES, "patched", "appended", "accepted", "redone"]}
        new = {name: old[name].replace(*(indented(each) for each in CHANGES[name][:2])) for name in CHANGES}
        new["patched"] = definition("patched", ORIGINAL.replace(PAY, f'if await ctx.patched("a"): {CHECK}{PAY}'))
        new["appended"] = definition("appended", ORIGINAL + CHECK)
        old["unlimited"], new["unlimited"] = (
            definition("unlimited", f"with suppress(TimeoutError): await {wait}{ORIGINAL}")
            for wait in ("asyncio.wait_for(ctx.sleep(600), 0.3)", "ctx.sleep(600)")
        )
        new.update({name: old[name].replace("10", "20") for name in ("accepted", "redone")})
        async with self.deploy(old.values()):
            runs = {name: await client.start(name, "first") for name in old}
            await asyncio.gather(*(run.wait() for run in runs.values()))
        async with self.deploy(new.values()):
            await asyncio.gather(*(run.resume(True) for run in runs.values()))
            for name, (_, _, step) in CHANGES.items():
                with self.subTest(name):
                    info = await settled(runs[name])
                    self.assertEqual((info.status, info.stalled and info.stalled.step), ("running", step), info)
                    self.assertIn("meshnode runs retry", info.waiting_for)
                    self.assertEqual(self.effects_of(name), ["reserve", "pay"])
            self.assertEqual((await settled(runs["unlimited"])).stalled.step, "sleep#0")
            await runs["patched"].result()
            await (await client.start("patched", "second")).wait()
            self.assertEqual(self.effects_of("patched"), ["reserve", "pay", "send", "reserve", "check", "pay"])
            await runs["appended"].result()
            self.assertEqual(self.effects_of("appended"), ["reserve", "pay", "send", "check"])
            await asyncio.gather(settled(runs["accepted"]), settled(runs["redone"]))
            await (await runs["accepted"].retry(accept_changes=True)).result()
            self.assertEqual(self.effects_of("accepted"), ["reserve", "pay", "send"])
            self.assertEqual((await (await runs["redone"].retry()).wait()).status, "input_required")
            self.assertEqual(self.effects_of("redone"), ["reserve", "pay", "pay"])
        async with self.deploy(old.values()):
            for name in [*CHANGES, "unlimited"]:
                await runs[name].result()
                self.assertEqual(self.effects_of(name), ["reserve", "pay", "send"], name)

    @with_mesh
    async def test_random_changes_repeat_no_effect_and_move_no_answer(self, client):
        seed = int(os.environ.get("SEED", "1"))
        chance, old, new = random.Random(seed), {}, {}
        for name in (f"random_{number}" for number in range(30)):
            program = [random_line(chance, number) for number in range(chance.randint(2, 5))]
            program.insert(chance.randint(1, len(program)), ("ask", "", "last", "str"))
            old[name], new[name] = program, changed(chance, program)

        async def advance(run, stop_at=None):
            """Answers each question with its own prompt, until the run ends, stalls or asks `stop_at`."""

            async def look():
                info = await run.get()
                if info.questions and info.questions[0].prompt != stop_at and not info.stalled:
                    await run.resume(info.questions[0].prompt, question=info.questions[0])
                    return None
                return info if info.stalled or info.status not in ("pending", "running") else None

            return await eventually(look)

        async with self.deploy(definition(name, render(program)) for name, program in old.items()):
            runs = [await client.start(name, "order") for name in old]
            await asyncio.gather(*(advance(run, "last") for run in runs))
        async with self.deploy(definition(name, render(program)) for name, program in new.items()):
            infos = await asyncio.gather(*map(advance, runs))
        stalled = [run for run, info in zip(runs, infos, strict=True) if info.stalled]
        self.assertTrue(0 < len(stalled) < len(runs), f"seed {seed}")
        async with self.deploy(definition(name, render(program)) for name, program in old.items()):
            for run in stalled:

                async def has_resumed(run=run):
                    return not (await advance(run)).stalled

                await eventually(has_resumed)
        for name, run in zip(old, runs, strict=True):
            story = f"seed {seed}\n{render(old[name])}\nbecame\n{render(new[name])}"
            effects = [(effect, value) for agent, effect, value in self.effects if agent == name]
            self.assertEqual((await run.get()).status, "completed", story)
            self.assertEqual(max(Counter(effect for effect, _ in effects).values()), 1, f"{effects}\n{story}")
            self.assertEqual([each for each in effects if each[0] != each[1]], [], story)

    @with_mesh
    async def test_check_lists_the_runs_that_would_stall_and_executes_nothing(self, client):
        header = (
            "from meshnode import AgentMesh, Context\nmesh = AgentMesh()\nCart = dict\n"
            "def effect(ctx, name, value):\n    with open('effects', 'a') as file: print(name, file=file)\n"
        )

        def check(source):
            (self.mesh.folder / "next.py").write_text(header + source)
            arguments = ("-m", "meshnode", "worker", "next.py", "--check")
            process = spawn_python(self.mesh, *arguments, MESHNODE_NODE=sockets(self.nodes))
            return process.process.wait(PATIENCE), process.text()

        kept, broken = definition("kept", ORIGINAL), definition("broken", ORIGINAL)
        (self.mesh.folder / "app.py").write_text(header + kept + broken)
        worker = start_worker(self.mesh, self.nodes, "app.py")
        self.addCleanup(worker.process.kill)
        runs = [await client.start(name, "order") for name in ("kept", "broken")]
        versions = [(await run.wait()).version for run in runs]
        self.assertRegex(versions[0], "^[0-9a-f]{12}$")
        fitting = await asyncio.to_thread(check, kept + definition("broken", ORIGINAL + CHECK))
        self.assertEqual(fitting, (0, "checked 2 open runs; none would stall on this code\n"))
        status, text = await asyncio.to_thread(check, kept + broken.replace("10", "20"))
        self.assertEqual(status, 1, text)
        self.assertRegex(text, f"^run {runs[1].id} of broken would stall at pay#0: .*{versions[1]} is still attached")
        self.assertIn("checked 2 open runs; 1 would stall", text)
        self.assertEqual(len((self.mesh.folder / "effects").read_text().split()), 4)
        for run in runs:
            await run.resume(True)
            await run.result()

    @with_mesh
    async def test_frameworks_replay_without_a_false_stall(self, client):
        saver, effects = MeshSaver(client), self.effects
        self.addCleanup(saver.close)

        def graph(node):
            builder = StateGraph(Log)
            for name in "abc":
                builder.add_node(name, node(name))
            return builder.add_edge(START, "a").add_edge("a", "b").add_edge("a", "c").compile(checkpointer=saver)

        def deploy(version, name_of_own_step="own"):
            mesh = AgentMesh(data=self.node.data, drain_timeout=0)
            assistant = Agent(TestModel(), name="assistant", capabilities=[MeshDurability()])
            for name in ("left", "right"):
                assistant.tool_plain(name=name)(lambda: effects.append("tool"))

            @mesh.agent(version=version)
            async def with_tools(ctx: Context) -> str:
                await assistant.run("Go.")
                return await ctx.ask_human("Done?")

            @mesh.agent(version=version)
            async def with_graph(ctx: Context) -> str:
                def node(name):
                    async def work(_):
                        return {"log": [await ctx.step(name, effects.append, name)]}

                    return work

                config = {"configurable": {"thread_id": ctx.run_id}}
                await graph(node).ainvoke(None if await saver.aget_tuple(config) else {"log": []}, config)
                return await ctx.ask_human("Done?")

            def in_thread(ctx: BlockingContext) -> str:
                compiled = graph(lambda name: lambda _: {"log": [ctx.step(name, effects.append, name)]})
                config = {"configurable": {"thread_id": ctx.run_id}}
                compiled.invoke(None if saver.get_tuple(config) else {"log": []}, config)
                ctx.step(name_of_own_step if ctx.agent == "beside_graph" else "own", int)
                return ctx.ask_human("Done?")

            for name in ("in_thread", "beside_graph"):
                mesh.agent(name, version=version)(in_thread)
            return mesh

        names = ["with_tools", "with_graph", "in_thread"]
        async with deploy("1"):
            runs = [await client.start(name) for name in [*names, *names, "beside_graph"]]
            await asyncio.gather(*(run.wait() for run in runs))
        before = list(effects)
        for mesh, some in (deploy("1"), runs[:3]), (deploy("2", "renamed"), runs[3:]):
            async with mesh:
                await asyncio.gather(*(run.resume("yes") for run in some))
                infos = await asyncio.gather(*map(settled, some))
                self.assertEqual([(info.output, info.stalled) for info in infos[:3]], [("yes", None)] * 3)
        self.assertEqual((infos[3].stalled.step, effects), ("own#0", before))

    @with_mesh
    async def test_a_graph_continues_after_one_of_its_parallel_nodes(self, mesh):
        saver = MeshSaver(mesh)
        self.addCleanup(saver.close)

        @mesh.agent
        def halfway(ctx: BlockingContext) -> list[str]:
            builder, config = StateGraph(Log), {"configurable": {"thread_id": ctx.run_id}}

            def quick(_):
                ctx.sleep(0.3)  # The next step comes after the checkpoint before this node has been saved.
                return {"log": [ctx.step("quick", str, "a")]}

            builder.add_node("quick", quick).add_edge(START, "quick")
            builder.add_node("slow", lambda _: {"log": [ctx.receive("go")]}).add_edge(START, "slow")
            graph = builder.compile(checkpointer=saver)
            return graph.invoke(None if saver.get_tuple(config) else {"log": []}, config)["log"]

        async def is_halfway():
            found = await saver.aget_tuple({"configurable": {"thread_id": run.id}})
            return found and any(write[1:] == ("log", ["a"]) for write in found.pending_writes)

        mesh.drain_timeout = 0
        async with mesh:
            run = await mesh.start(halfway)
            await eventually(is_halfway)
        await run.signal("go", "b")
        async with mesh:
            info = await settled(run)
        self.assertEqual((info.stalled, info.output), (None, ["a", "b"]))


def indented(text):
    """As the text appears in a function's body."""
    return text.replace("\n", "\n    ")


def random_line(chance, number):
    """Its kind, the step's name, what identifies its effect or question, and its type. Steps share their names."""
    return chance.choice(["step", "step", "ask"]), chance.choice("ab"), f"e{number}", "str"


def changed(chance, program):
    program = list(program)
    for number in range(chance.randint(1, 2)):
        index = chance.randrange(len(program))
        kind, name, identity, returns = program[index]
        change = chance.choice(["rename", "insert", "remove", "reorder", "retype"])
        if change == "rename":
            program[index] = (kind, name + "x", identity + "?" * (kind == "ask"), returns)
        elif change == "insert":
            program.insert(chance.randint(0, len(program)), random_line(chance, 100 + number))
        elif change == "remove":
            del program[index]
        elif change == "reorder":
            program.insert(chance.randrange(len(program)), program.pop(index))
        else:
            program[index] = (kind, name, identity, chance.choice(["str | None", "Cart" if kind == "step" else "str"]))
    return program


def render(program):
    """Each effect gets its own identity, or the answer that the question of that identity has received."""
    lines = []
    for kind, name, identity, returns in program:
        value = f"await ctx.ask_human({identity!r}, {returns})" if kind == "ask" else repr(identity)
        lines.append(f"value = {value}")
        if kind == "ask":
            lines.append(f"await ctx.step('act', effect, ctx, {identity!r}, value)")
        elif returns == "Cart":  # The function changes with its type.
            lines.append(f"await ctx.step({name!r}, as_cart, ctx, {identity!r}, value)")
        else:
            lines.append(f"await ctx.step({name!r}, effect, ctx, {identity!r}, value, returns={returns})")
    return "\n".join([*lines, "pass"])
