"""The Python SDK against a real node: bad input, the ways to find a node, and a program for OpenAgentMesh."""

import asyncio
import json
import logging
import os
import re
import subprocess
import sys
import unittest

from agent_support import AgentCase
from sdk_support import eventually, start_worker, with_mesh
from support import PATIENCE

# isort: split
import aiohttp
from pydantic import BaseModel, field_validator

import meshnode
from meshnode import AgentMesh, Context

logging.getLogger("meshnode").setLevel(logging.CRITICAL)

# Uses only names and conventions of OpenAgentMesh.
PORTED = """
import asyncio
from pydantic import BaseModel
from meshnode import AgentMesh, AgentSpec, InvocationMismatch, MeshError

class Text(BaseModel):
    text: str = "default text"

class Word(BaseModel):
    word: str

mesh = AgentMesh()

@mesh.agent(AgentSpec(name="nlp.split", description="Splits a text.", tags=["text"]))
async def split(req: Text) -> Word:
    for word in req.text.split():
        yield Word(word=word)

async def main():
    async with mesh.local():
        @mesh.agent(AgentSpec(name="nlp.first", description="Picks a word."))
        async def first(req: Text) -> Word:
            return [Word(**chunk) async for chunk in mesh.stream("nlp.split", req)][0]

        print(await mesh.call("nlp.first", {"text": "a b"}), await mesh.call("nlp.first"))
        print([entry.name for entry in await mesh.catalog(channel="nlp", streaming=True)])
        print((await mesh.contract("nlp.first")).to_openai_tool()["function"]["name"])
        replies = asyncio.Queue()
        await mesh.send("nlp.first", Text(text="c"), on_reply=replies.put)
        print(await replies.get())
        for name in "nlp.first", "nlp.split":
            try:
                await mesh.call(name, {"text": ""}, timeout=30.0)
            except MeshError as error:
                print(error.code, error.agent, isinstance(error, InvocationMismatch))

asyncio.run(main())
"""


class Stock(BaseModel):
    counts: list[int]

    @field_validator("counts")
    @classmethod
    def sorted_only(cls, counts):
        if counts != sorted(counts):
            raise ValueError("must be sorted")
        return counts


class Mistakes(AgentCase):
    def python(self, *arguments, cwd=None, **environment):
        return subprocess.run(
            [sys.executable, *arguments],
            capture_output=True,
            text=True,
            timeout=2 * PATIENCE,
            cwd=cwd or self.mesh.folder,
            env={**os.environ, **environment},
        )

    @with_mesh
    async def test_bad_input_and_exceptions(self, mesh):
        calls = []

        @mesh.agent
        async def average(stock: Stock) -> float:
            calls.append(stock.counts)
            return sum(stock.counts) / len(stock.counts)

        @mesh.agent
        async def outer(stock: dict, ctx: Context) -> float:
            return await ctx.call(average, stock)

        async with mesh:
            for agent in average, outer:
                with self.assertRaisesRegex(meshnode.InvalidInput, "/counts/1"):
                    await mesh.call(agent, {"counts": [1, "many"]})
                with self.assertRaisesRegex(meshnode.InvalidInput, "/counts: .*must be sorted"):
                    await mesh.call(agent, {"counts": [2, 1]})
                with self.assertRaises(meshnode.HandlerError) as failed:
                    await mesh.call(agent, {"counts": []})
                self.assertEqual((failed.exception.type, failed.exception.node), ("ZeroDivisionError", "alpha"))
                self.assertIn("sum(stock.counts) / len", failed.exception.traceback)
        self.assertEqual(calls, [[], []])

    @with_mesh
    async def test_results_that_do_not_fit(self, mesh):
        def nested(depth):
            return [nested(depth - 1)] if depth else []

        values = {"object": object, "huge": lambda: "x" * (17 << 20), "deep": lambda: nested(100)}

        @mesh.agent
        async def recorded(what: str, ctx: Context) -> None:
            await ctx.step(f"make {what}", values[what])

        @mesh.agent
        async def returned(what: str):
            return values[what]()

        @mesh.agent
        async def forwarded(what: str, ctx: Context) -> None:
            await ctx.call(returned, values[what]())

        async with mesh:
            for what, error in ("object", meshnode.InvalidOutput), ("huge", meshnode.TooLarge):
                with self.assertRaisesRegex(error, f"make {what}#0"):
                    await mesh.call(recorded, what)
                with self.assertRaisesRegex(error, "the output of 'returned'"):
                    await mesh.call(returned, what)
            for agent in returned, forwarded:
                with self.assertRaisesRegex(meshnode.MeshError, "nested"):
                    await mesh.call(agent, "deep", timeout=20)

    @with_mesh
    async def test_a_large_value_survives_a_replay(self, mesh):
        text = '"é' * 400_000

        @mesh.agent
        async def bulky(ctx: Context) -> str:
            value = await ctx.step("copy", lambda: text)
            await ctx.ask_human("Go on?", bool)
            return value

        async with mesh:
            run = await mesh.start(bulky)
            await run.wait()
        async with mesh:
            await run.resume(True)
            self.assertTrue(await run.result() == text)

    @with_mesh
    async def test_changed_code_stalls_a_waiting_run(self, mesh):
        prices, charges = [5], []

        @mesh.agent
        async def purchase(ctx: Context) -> None:
            await ctx.step("charge", charges.append, prices[-1])
            await ctx.ask_human("Keep it?", bool)

        async def reason():
            waiting_for = (await run.get()).waiting_for or ""
            return "charge#0" in waiting_for and waiting_for

        async with mesh:
            run = await mesh.start(purchase)
            await run.wait()
        prices.append(6)
        async with mesh:
            await run.resume(True)
            self.assertRegex(await eventually(reason), "code|differ|chang")
            self.assertEqual((await run.cancel()).status, "canceled")
        self.assertEqual(charges, [5])

    @with_mesh
    async def test_a_worker_that_sends_nonsense_is_told_why(self, _):
        hello = json.dumps({"type": "hello", "protocol": 1, "instance": "confused", "slots": 1})
        cases = [
            (["not json"], "not a JSON object"),
            (['{"type": "finish", "id": 1}'], "hello"),
            ([hello.replace('"protocol": 1', '"protocol": 99')], "99"),
            ([hello, '{"type": "dance"}'], "dance"),
        ]
        connector = aiohttp.UnixConnector(str(self.node.data / "api.sock"))
        async with aiohttp.ClientSession(connector=connector) as session:
            for messages, reason in cases:
                async with session.ws_connect("http://node/v1/workers/connect") as socket:
                    for message in messages:
                        await socket.send_str(message)
                    frames = [json.loads(line) async for message in socket for line in message.data.splitlines()]
                self.assertEqual((frames[-1]["type"], frames[-1]["retry"]), ("error", False))
                self.assertIn(reason, frames[-1]["error"]["message"])

    @with_mesh
    async def test_a_name_that_a_yaml_agent_has_is_refused(self, mesh):
        name = self.agent(self.model())
        mesh.agent(name)(lambda text: text)
        with self.assertRaisesRegex(meshnode.MeshError, re.escape(name)):
            await mesh.__aenter__()

    def test_mistakes_in_the_worker_command(self):
        (self.mesh.folder / "idle.py").write_text("from meshnode import AgentMesh\nmesh = AgentMesh()\n")
        for target, reason in ("gone.py", "no file gone.py"), ("gone:mesh", "no module"), ("idle.py", "no agent"):
            self.refuse(self.python("-m", "meshnode", "worker", target), 2, reason)

    def test_tcp_needs_the_token(self):
        node = self.mesh.node("tcp", "--http", "127.0.0.1:0").start()
        self.addCleanup(node.kill)

        async def call(**options):
            mesh = AgentMesh(node.addresses["http"], **options)
            mesh.agent("twice")(lambda text: text * 2)
            async with mesh:
                return await mesh.call("twice", "a")

        with self.assertRaises(meshnode.ConnectionDenied):
            asyncio.run(call(token="wrong"))
        self.assertEqual(asyncio.run(call(data=node.data)), "aa")

    def test_a_program_for_openagentmesh(self):
        result = self.succeed(self.python("-c", PORTED, MESHNODE=self.mesh.binary))
        expected = [
            "{'word': 'a'} {'word': 'default'}",
            "['nlp.split']",
            "nlp_first",
            "{'word': 'c'}",
            "handler_error nlp.first False",
            "invocation_mismatch nlp.split True",
        ]
        self.assertEqual(result.stdout.splitlines(), expected)

    def test_several_targets_share_one_worker(self):
        for name in "left", "right":
            source = (
                f"import meshnode\nmesh = meshnode.AgentMesh()\nmesh.agent('{name}')(lambda _: '{name}')\nmesh.run()"
            )
            (self.mesh.folder / f"{name}.py").write_text(source)
        worker = start_worker(self.mesh, self.nodes, "left.py", "right")
        self.addCleanup(worker.process.kill)
        self.assertEqual([self.ask(name)["output"] for name in ("left", "right")], ["left", "right"])


if __name__ == "__main__":
    unittest.main()
