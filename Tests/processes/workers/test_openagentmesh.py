"""OpenAgentMesh's `observe`, `report_usage`, `url` and MCP server, against a real node."""

import asyncio
import itertools
import json
import os
import signal
import subprocess
import sys
import unittest

from agent_support import AgentCase
from sdk_support import eventually, with_mesh
from support import PATIENCE

# isort: split
from mcp import Client, StdioServerParameters
from mcp.types import ElicitResult
from pydantic import BaseModel

from meshnode import AgentMesh, AgentSpec, HandlerError, InvalidInput, MeshTimeout, Usage, report_usage

SERVER = """
import os, sys
from pydantic import BaseModel
from meshnode import AgentMesh, AgentSpec, Context

mesh = AgentMesh(data=sys.argv[1])

class Text(BaseModel):
    text: str

@mesh.agent(AgentSpec(name="text.upper", description="Shouts."), mcp=True)
async def upper(request: Text) -> Text:
    print("printed by a handler")
    os.system("echo printed by a child")
    return Text(text=request.text.upper())

@mesh.agent(AgentSpec(name="confirm"))
async def confirm(text: str, ctx: Context) -> str:
    return text if await ctx.ask_human("Sure?", bool, end_user=True) else "no"

@mesh.agent(mcp=False)
async def hidden(text: str) -> str:
    return text

mesh.run_mcp(default_mcp=sys.argv[2] == "all")
"""


class Differences(AgentCase):
    @with_mesh
    async def test_an_input_that_the_node_refuses_has_its_errors(self, client):
        mesh = AgentMesh(client.url)

        class Order(BaseModel):
            counts: list[int]
            name: str

        @mesh.agent("order.take")
        async def take(order: Order) -> int:
            return len(order.counts)

        async with mesh:
            with self.assertRaises(InvalidInput) as refused:
                await mesh.call("order.take", {"counts": [1, "many"]})
        problems = {tuple(each["loc"]): each["msg"] for each in refused.exception.details["errors"]}
        self.assertEqual(problems, {("counts", 1): "must be integer, not string", ("name",): "is missing"})
        self.assertEqual({each["type"] for each in refused.exception.details["errors"]}, {"type", "missing"})

    @with_mesh
    async def test_subjects_and_options_without_effect_are_named(self, mesh):
        with self.assertLogs("meshnode", "WARNING") as logs:
            await mesh.publish("mesh.agent.echo", "hello")
            with self.assertRaises(MeshTimeout) as silent:
                await anext(mesh.subscribe(subject="mesh.stream.1", channel="nlp", timeout=0.05))
        self.assertEqual((silent.exception.subject, silent.exception.timeout), ("mesh.stream.1", 0.05))
        for warning in "does not call the agent", "`channel` of subscribe()", "nothing on mesh.stream.*":
            self.assertIn(warning, " ".join(logs.output))


class Observing(AgentCase):
    async def follow(self, mesh, agent, **options):
        """A list that receives the agent's events. The subscription is open when this returns."""
        events = []

        async def read():
            async for event in mesh.observe.logs(agent, **options):
                events.append(event)

        self.readers = [*getattr(self, "readers", []), asyncio.create_task(read())]
        await mesh.publish(f"mesh.logs.{agent}", "not an event")
        return events

    async def until(self, events, name):
        async def has_arrived():
            return any(event.event == name for event in events)

        await eventually(has_arrived)

    @with_mesh
    async def test_events_follow_the_life_of_an_agent_at_the_level_that_is_set(self, client):
        everything, warnings = await self.follow(client, "log.a"), await self.follow(client, "log.a", level="warn")
        host = AgentMesh(client.url)

        @host.agent(AgentSpec(name="log.a"))
        async def divide(number: int) -> float:
            return 1 / number

        async with host:
            await host.call("log.a", 1)
            with self.assertRaises(HandlerError) as failed:
                await host.call("log.a", 0)
            await self.until(everything, "request_failed")
            await host.observe.set("log.a", log_level="debug")
            await host.call("log.a", 2)
        await self.until(everything, "agent_deregistered")
        await self.until(warnings, "request_failed")
        names = ["agent_registered", "request_failed", "request_received", "request_completed", "agent_deregistered"]
        self.assertEqual([event.event for event in everything], names)
        self.assertIn("duration_ms", everything[3].data)
        (warning,) = warnings
        self.assertEqual((warning.request_id, warning.data), (failed.exception.request_id, {"code": "handler_error"}))

    @with_mesh
    async def test_a_level_that_another_process_sets_reaches_the_worker(self, client):
        events, host = await self.follow(client, "log.b"), AgentMesh(client.url)

        @host.agent("log.b")
        def words(text: str):
            yield from text.split()

        async def is_logged():
            self.assertEqual([word async for word in client.stream("log.b", "a b")], ["a", "b"])
            return any(event.event == "request_completed" for event in events)

        async with host:
            await self.until(events, "agent_registered")
            await client.observe.set("log.b", log_level="debug")
            await eventually(is_logged)

    @with_mesh
    async def test_the_level_of_an_agent_beats_the_global_one(self, mesh):
        async def level(agent):
            return tuple((await mesh.observe.get(agent)).model_dump().values())

        self.assertEqual(await level("global"), ("info", "default"))
        await mesh.observe.set_global(log_level="info")
        await mesh.observe.set("global", log_level="off")
        self.assertEqual([await level("global"), await level("other")], [("off", "agent"), ("info", "global")])
        with self.assertRaisesRegex(ValueError, "debug, info, warn, error, off"):
            await mesh.observe.set("other", log_level="loud")

    @with_mesh
    async def test_usage_is_counted_and_logged(self, mesh):
        events = await self.follow(mesh, "paid")

        @mesh.agent
        def paid(text: str) -> str:
            report_usage(Usage(input_tokens=10, output_tokens=5, model="small", estimated_cost_usd=0.25))
            report_usage(Usage(total_tokens=3))
            return text

        async with mesh:
            usage = (await (await mesh.start("paid", "x")).wait()).usage
            await self.until(events, "usage_reported")
        self.assertEqual((usage.tokens_in, usage.tokens_out, usage.cost), (13, 5, 0.25))
        counts = {"input_tokens": 13, "output_tokens": 5, "total_tokens": 18}
        reported = [event.data for event in events if event.event == "usage_reported"]
        self.assertEqual(reported, [{**counts, "model": "small", "estimated_cost_usd": 0.25}])
        with self.assertRaisesRegex(RuntimeError, "outside a run"):
            report_usage(Usage(input_tokens=1))

    def command(self, export):
        (file := self.mesh.folder / "server.py").write_text(SERVER)
        return [sys.executable, str(file), str(self.node.data), export]

    @with_mesh
    async def test_run_mcp_offers_the_agents_to_the_official_client(self, _):
        async def agree(*_):
            return ElicitResult(action="accept", content={"answer": True})

        program, *arguments = self.command("all")
        async with Client(
            StdioServerParameters(command=program, args=arguments, env=dict(os.environ)), elicitation_callback=agree
        ) as client:
            names = {tool.name for tool in (await client.list_tools()).tools}
            self.assertEqual(names & {"text_upper", "confirm", "hidden"}, {"text_upper", "confirm"})
            self.assertEqual((await client.call_tool("text_upper", {"text": "a"})).structured_content, {"text": "A"})
            self.assertEqual((await client.call_tool("confirm", {"input": "b"})).content[0].text, "b")

    def test_without_the_default_only_agents_that_opt_in_are_offered(self):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        # A shell makes its background jobs ignore SIGINT.
        pipes["preexec_fn"] = lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)
        server = self.enterContext(subprocess.Popen(self.command("chosen"), text=True, **pipes))
        self.addCleanup(server.kill)

        ids = itertools.count()

        def ask(line):
            print(line, file=server.stdin, flush=True)
            return json.loads(server.stdout.readline())

        def request(method, **parameters):
            return ask(json.dumps({"jsonrpc": "2.0", "id": next(ids), "method": method, "params": parameters}))

        request("initialize", protocolVersion="2025-06-18", capabilities={}, clientInfo={"name": "a", "version": "1"})
        self.assertEqual(ask("{")["error"]["code"], -32700)
        self.assertEqual(ask("x" * (3 << 20))["error"]["code"], -32600)
        self.assertEqual([tool["name"] for tool in request("tools/list")["result"]["tools"]], ["text_upper"])
        self.assertEqual(request("tools/call", name="confirm", arguments={"input": "a"})["error"]["code"], -32602)
        result = request("tools/call", name="text_upper", arguments={"text": "a"})["result"]
        self.assertEqual(result["structuredContent"], {"text": "A"})
        server.send_signal(signal.SIGINT)
        self.assertEqual((server.wait(PATIENCE), server.stdout.read()), (0, ""))
        self.assertIn("printed by a child", server.stderr.read())


if __name__ == "__main__":
    unittest.main()
