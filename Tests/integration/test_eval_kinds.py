"""Recordings of waits, races, errors, MCP and built-in tools, and frameworks."""

import asyncio
import json
import logging
import sys
from dataclasses import dataclass
from typing import TypedDict

import pydantic_ai
from langgraph.graph import START, StateGraph
from openai import AsyncOpenAI
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

import agents
from agent_support import webhook_tool
from eval_support import EvalCase, calling
from framework_support import IdentifyingHandler
from scripted import Call, Status
from sdk_support import with_mesh

# isort: split
from meshnode import Context
from meshnode.langgraph import MeshSaver
from meshnode.openai_agents import MeshRunner
from meshnode.pydantic_ai import MeshDurability

logging.getLogger("meshnode").setLevel(logging.CRITICAL)
agents.set_tracing_disabled(True)

MCP_SERVER = """
import json, sys
SERVER = {"name": "mail", "version": "1"}
for request in map(json.loads, sys.stdin):
    if request["method"] == "tools/call":
        print("called", file=open(sys.argv[1], "a"), flush=True)
    result = {
        "initialize": {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}}, "serverInfo": SERVER},
        "tools/list": {"tools": [{"name": "send.mail", "inputSchema": {"type": "object"}}]},
        "tools/call": {"content": [{"type": "text", "text": "sent"}]},
    }.get(request["method"])
    if "id" in request:
        answer = {"result": result} if result else {"error": {"code": -32601, "message": "unknown"}}
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], **answer}), flush=True)
"""


@dataclass
class Receipt:
    total: int


class Text(TypedDict):
    text: str


class Kinds(EvalCase):
    def replayed(self, run):
        """The failures of the case that the run becomes."""
        (case,) = self.cases(run["id"])
        case["expect"] = {"equals": run["output"]}
        result = self.node.command("eval", run["agent"], self.save([case]), "-o", "json", "--timeout", "60s")
        return json.loads(result.stdout)["cases"][0]["results"][0]["failures"]

    def test_an_mcp_tool_a_failed_tool_and_a_rejection(self):
        marker, hook = self.mesh.folder / "mails", self.webhook([Status(400, "no such order")])
        command = [sys.executable, str(self.save(MCP_SERVER, ".py")), str(marker)]
        tools = [
            {"name": "mail", "type": "mcp_stdio", "command": command},
            webhook_tool(hook, rate_limit={"max_calls": 1}),
        ]
        tools.append(webhook_tool(hook, "pay", requires_approval=True))
        calls = (
            Call("send_mail", {"to": "ann"}),
            Call("lookup", {"order": 7}),
            Call("pay", {"order": 7}),
            Call("none", {}),
        )
        agent = self.agent(self.model(calling(*calls)), tools=tools)
        run = self.ask(agent, status="input_required")
        self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": False, "by": "evaluation"})
        run = self.wait_run(run["id"])
        self.assertRegex(run["output"], "sent.*no such order.*rejected")
        self.assertEqual((self.replayed(run), marker.read_text(), len(hook.requests)), ([], "called\n", 1))

    def test_a_flow_with_a_built_in_tool_a_signal_a_race_and_a_question(self):
        flow = self.flow(
            {
                "all": [
                    [{"pure": "{'key': 'k', 'action': 'set', 'value': 1}"}, {"tool": "cache_store"}],
                    {"race": [{"receive": "paid"}, {"sleep": "1h"}]},
                    {"race": [{"receive": "never"}, {"sleep": "10ms"}]},
                    [{"ask": "Color?", "schema": {"type": "string"}}, {"map": "input.input"}],
                ]
            }
        )
        run = self.ask(flow, status="input_required")
        self.request("POST", f"/v1/runs/{run['id']}/signals/paid", {"input": 20}, status=202)
        self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": "blue"})
        run = self.wait_run(run["id"])
        self.assertEqual((run["output"][1:], self.replayed(run)), ([20, "hello", "blue"], []))

    @with_mesh
    async def test_a_python_agent_gets_its_types_errors_and_answers_back(self, mesh):
        effects = []

        async def charge(total: int) -> Receipt:
            effects.append("charge")
            return Receipt(total)

        async def ship() -> None:
            effects.append("ship")
            raise KeyError("no truck")

        @mesh.agent
        async def order(total: int, ctx: Context) -> str:
            receipt = await ctx.step("charge", charge, total)
            await ctx.sleep(0.01)
            try:
                await ctx.step("ship", ship)
            except KeyError as error:
                return f"{receipt.total} {error} {await ctx.ask_human('Why?')} {await ctx.now()}"
            return "shipped"

        async with mesh:
            started = await mesh.start(order, 5)
            await started.wait()
            await started.resume("strike")
            self.assertIn("5 'no truck' strike", await started.result())
            failures = await asyncio.to_thread(self.replayed, self.get(f"/v1/runs/{started.id}"))
        self.assertEqual((failures, effects), ([], ["charge", "ship"]))

    @with_mesh
    async def test_a_graph_is_refused_before_its_nodes_execute(self, mesh):
        saver, effects = MeshSaver(mesh), []
        self.addCleanup(saver.close)
        builder = StateGraph(Text).add_node("send", lambda state: effects.append("send") or state)
        graph = builder.add_edge(START, "send").compile(checkpointer=saver)

        @mesh.agent
        async def publish(text: str) -> str:
            return (await graph.ainvoke({"text": text}))["text"]

        async with mesh:
            run = await asyncio.to_thread(self.ask, "publish")
            failures = await asyncio.to_thread(self.replayed, run)
        self.assertEqual(effects, ["send"])
        self.assertEqual(len(failures), 1, failures)
        self.assertRegex(failures[0], "LangGraph.*--live")

    @with_mesh
    async def test_a_framework_asks_its_model_again_and_its_tools_are_compared(self, mesh):
        effects, wanted = [], [7]
        server = self.serve(
            IdentifyingHandler, [lambda sent: calling(Call("refund", f'{{"order": {wanted[0]}}}'))(sent)]
        )
        client = AsyncOpenAI(base_url=f"{server.url}/v1", api_key="none")

        def refund(order: int) -> str:
            """Refunds an order."""
            effects.append(order)
            return "refunded"

        model = OpenAIChatModel("m", provider=OpenAIProvider(openai_client=client))
        clerk = pydantic_ai.Agent(model, name="clerk", tools=[refund], capabilities=[MeshDurability()])
        model = agents.OpenAIChatCompletionsModel("m", client)
        billing = agents.Agent("billing", model=model, tools=[agents.function_tool(refund)])

        @mesh.agent
        async def with_pydantic(text: str) -> str:
            return (await clerk.run(text)).output

        @mesh.agent
        async def with_agents(text: str) -> str:
            return (await MeshRunner.run(billing, text, stream=True)).final_output

        async with mesh, client:
            for agent in ("with_pydantic", "with_agents"):
                wanted[0] = 7
                run = await asyncio.to_thread(self.ask, agent)
                self.assertEqual(await asyncio.to_thread(self.replayed, run), [], agent)
                wanted[0] = 8
                failures = await asyncio.to_thread(self.replayed, run)
                self.assertEqual(failures, ['refund was called with {"order":8} instead of {"order":7}'], agent)
        self.assertEqual((effects, len(server.requests)), ([7, 7], 12))
