"""`ctx.chat` and the adapters on a real node, with the worker killed in every model call and every tool."""

import json
import os
import signal
from pathlib import Path

from agent_support import AgentCase
from fixture_workers import FIXTURES, released_sdk
from framework_support import IdentifyingHandler
from scripted import Call, ScriptedServer
from sdk_support import sockets, spawn_python
from support import PATIENCE

# isort: split
from meshnode import SyncClient

# The parent imports the frameworks once, and forks a new worker whenever one has died.
WORKER = """
import os, signal, sys
from pathlib import Path
import agents, pydantic_ai
from langchain_openai import ChatOpenAI
from langgraph.prebuilt import create_react_agent
from langgraph.types import interrupt
from openai import AsyncOpenAI
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider
from meshnode import AgentMesh, BlockingContext, Context
from meshnode.langgraph import MeshSaver
from meshnode.openai_agents import MeshRunner
from meshnode.pydantic_ai import MeshDurability, ask_for_approval

url, model_agent = sys.argv[1:]
agents.set_tracing_disabled(True)
mesh, client = AgentMesh(), AsyncOpenAI(base_url=url, api_key="none")

def effect(name):
    if not Path(name).exists():
        Path(name).touch()
        os.kill(os.getpid(), signal.SIGKILL)
    with open(name, "a") as file:
        file.write("x")
    return "ok"

def lookup(case: str) -> str:
    "Looks up."
    return effect(f"{case}.lookup")

def refund(case: str) -> str:
    "Refunds."
    return effect(f"{case}.refund")

@mesh.agent
def chat(text: str, ctx: BlockingContext) -> str:
    def refund(case: str, ctx: BlockingContext) -> str:
        return effect(f"{case}.refund") if ctx.ask_human("Refund?", bool) else "no"
    return ctx.chat(model_agent, text, tools=[lookup, refund])

saver = MeshSaver(mesh)

@mesh.agent
async def graph(text: str, ctx: Context) -> str:
    async def refund(case: str) -> str:
        "Refunds."
        await ctx.step("draft", effect, f"{case}.draft")
        return effect(f"{case}.refund") if interrupt("Refund?") else "no"
    llm = ChatOpenAI(base_url=url, api_key="none", streaming=True)
    react = create_react_agent(llm, [lookup, refund], checkpointer=saver)
    return (await react.ainvoke({"messages": [("user", text)]}))["messages"][-1].content

model = agents.OpenAIChatCompletionsModel("m", client)
billing = agents.Agent("billing", model=model, tools=[agents.function_tool(refund, needs_approval=True)])
triage = agents.Agent("triage", model=model, tools=[agents.function_tool(lookup)], handoffs=[billing])

@mesh.agent
async def handoff(text: str) -> str:
    return (await MeshRunner.run(triage, text, stream=True)).final_output

clerk = pydantic_ai.Agent(
    OpenAIChatModel("m", provider=OpenAIProvider(openai_client=client)), name="clerk",
    tools=[lookup, pydantic_ai.Tool(refund, requires_approval=True)],
    capabilities=[HandleDeferredToolCalls(ask_for_approval), MeshDurability()])

@mesh.agent
def synchronous(text: str) -> str:
    return clerk.run_sync(text).output

while child := os.fork():
    os.waitpid(child, 0)
    if Path("stop").exists():
        sys.exit()
Path("pid").write_text(str(os.getpid()))
mesh.run()
"""

RELEASED = """
import operator
from typing import Annotated, TypedDict
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt
from meshnode import AgentMesh, Context
from meshnode.langgraph import MeshSaver

mesh = AgentMesh(drain_timeout=0)
saver = MeshSaver(mesh)

class Log(TypedDict):
    log: Annotated[list, operator.add]

def pay():
    with open("payments", "a") as file:
        file.write("x")
    return "paid"

@mesh.agent
async def released(manual: bool, ctx: Context) -> list:
    async def first(state):
        return {"log": [await ctx.step("pay", pay)]}
    async def second(state):
        return {"log": [interrupt("Go on?") if manual else await ctx.ask_human("Go on?")]}
    builder = StateGraph(Log).add_node(first).add_node(second)
    graph = builder.add_edge(START, "first").add_edge(START, "second").compile(checkpointer=saver)
    config = {"configurable": {"thread_id": ctx.run_id}}
    state = await graph.ainvoke(None if manual and await saver.aget_tuple(config) else {"log": []}, config)
    if manual:
        state = await graph.ainvoke(Command(resume=await ctx.ask_human("Own question")), config)
    return state["log"]

mesh.run()
"""

ASKING = """
from langgraph.graph import START, StateGraph
from langgraph.types import interrupt
from meshnode import AgentMesh, Context
from meshnode.langgraph import MeshSaver

mesh = AgentMesh(drain_timeout=0)
saver = MeshSaver(mesh)
REVIEW = {"action_requests": [{"name": "pay", "args": {}}], "review_configs": [{"allowed_decisions": ["approve"]}]}

def pay():
    with open("asking.payments", "a") as file:
        file.write("x")

@mesh.agent
async def asking(text: str, ctx: Context) -> list:
    async def review(state):
        await ctx.with_options(undo=print).step("pay", pay)
        return {"answers": [interrupt(text), interrupt(REVIEW), interrupt(REVIEW)]}
    return (await StateGraph(dict).add_node(review).add_edge(START, "review").compile(saver).ainvoke({}))["answers"]

mesh.run()
"""


class Frameworks(AgentCase):
    def python(self, source, *arguments, **environment):
        (self.mesh.folder / "app.py").write_text(source)
        environment |= {"MESHNODE_NODE": sockets(self.nodes), "LANGSMITH_TRACING": "false"}
        return spawn_python(self.mesh, "app.py", *arguments, **environment)

    def wait_workers(self, agent, count):
        def is_there():
            return self.node.request("GET", f"/v1/agents/{agent}").json.get("workers") == count

        self.node.wait_until(f"{count} workers serve {agent}", is_there, 4 * PATIENCE)

    def kill_worker(self):
        os.kill(int((self.mesh.folder / "pid").read_text()), signal.SIGKILL)

    def test_each_goes_on_where_its_worker_died(self):
        seen = []

        def reply(request):
            case, results = request.contents("user")[0], request.contents("tool")
            seen.append((case, len(results)))
            if seen.count(seen[-1]) == 1:
                self.kill_worker()
                return [self.gate()]
            tools = ["lookup", "transfer_to_billing", "refund"] if case == "handoff" else ["lookup", "refund"]
            if len(results) == len(tools):
                return ["done: ", results[-1]]
            name = tools[len(results)]
            return [Call(name, "{}" if "transfer" in name else f'{{"case": "{case}"}}')]

        model = ScriptedServer(IdentifyingHandler, [reply])
        self.addCleanup(model.close)
        worker = self.python(WORKER, f"{model.url}/v1", self.agent(model))
        self.addCleanup(self.kill_worker)
        self.addCleanup((self.mesh.folder / "stop").touch)
        self.wait_workers("synchronous", 1)
        with SyncClient(data=self.node.data) as client:
            for case in ("chat", "graph", "handoff", "synchronous"):
                with self.subTest(case):
                    run = client.start(case, case)
                    info = run.wait(2 * PATIENCE)
                    self.assertEqual(info.status, "input_required", f"{info.error}\n{worker.text()}")
                    self.kill_worker()
                    run.resume(True)
                    self.assertEqual(run.result(2 * PATIENCE), "done: ok")
                    self.assertEqual({Path(each).read_text() for each in self.mesh.folder.glob(f"{case}.*")}, {"x"})
                    self.assertEqual({seen.count(each) for each in seen if each[0] == case}, {2})
                    steps = self.get(f"/v1/runs/{run.id}/steps")["steps"]
                    calls = [step for step in steps if step["input"] == {"case": case}]
                    # The checkpoints of a graph have its tool calls.
                    self.assertTrue(calls or case == "graph", steps)
                    for call in calls[:1]:
                        self.assertIn("ok", json.dumps(call["output"]))
                        self.assertEqual([each["error"] and each["error"]["code"] for each in call["tries"]][-1], None)

    def test_open_graphs_of_the_released_sdk_continue(self):
        old = self.python(RELEASED, **released_sdk(self.mesh, FIXTURES / "67b6fa7"))
        self.wait_workers("released", 1)
        with SyncClient(data=self.node.data) as client:
            runs = [client.start("released", manual) for manual in (True, False)]
            for run in runs:
                run.wait(PATIENCE)
                self.node.wait_until("it has paid", lambda run=run: any(step["ended"] for step in run.get().steps))
            old.process.terminate()
            self.wait_workers("released", 0)
            self.python(RELEASED)
            self.wait_workers("released", 1)
            runs.append(client.start("released", True))
            for run in runs:
                self.assertNotEqual(run.wait(PATIENCE).questions, [])
                run.resume("yes")

                def settled(run=run):
                    info = run.get()
                    return (info.stalled or info.status != "running") and info

                info = self.node.wait_until("the run ends", settled)
                self.assertEqual((info.output, info.stalled), (["paid", "yes"], None), info)
        self.assertEqual((self.mesh.folder / "payments").read_text(), "xxx")

    def test_questions_that_the_released_sdk_has_asked_keep_their_answers(self):
        old = self.python(ASKING, **released_sdk(self.mesh, FIXTURES / "fb4f305"))
        self.wait_workers("asking", 1)
        with SyncClient(data=self.node.data) as client:
            run = client.start("asking", "First?")
            run.wait(PATIENCE)
            run.resume("one")
            self.assertIn("action_requests", run.wait(PATIENCE).questions[0].prompt)
            old.process.terminate()
            self.wait_workers("asking", 0)
            self.python(ASKING)
            self.wait_workers("asking", 1)
            run.resume("two")
            self.assertEqual(run.wait(PATIENCE).questions[0].prompt, "Allow pay with {}?")
            run.resume(True)
            self.assertEqual(run.result(PATIENCE), ["one", "two", {"decisions": [{"type": "approve"}]}])
        self.assertEqual((self.mesh.folder / "asking.payments").read_text(), "x")
