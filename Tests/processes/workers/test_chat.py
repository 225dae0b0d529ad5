"""`ctx.chat`: the node calls models for a Python worker."""

import asyncio
import json
import logging
import sys
from dataclasses import dataclass

from access_support import AccessCase
from agent_support import API_KEY
from scripted import TOKENS_IN, TOKENS_OUT, Call, ModelHandler, ScriptedServer, Status, echo
from sdk_support import eventually, with_mesh
from service_mocks import Service, mcp
from support import ROOT, Mesh

# isort: split
from meshnode import AgentMesh, BlockingContext, ConnectionDenied, Context, InputFile, MeshError

logging.getLogger("meshnode").setLevel(logging.ERROR)


@dataclass
class Verdict:
    spam: bool


class Chat(AccessCase):
    @classmethod
    def setUpClass(cls):
        cls.provider = ScriptedServer(ModelHandler, [echo])
        cls.addClassCleanup(cls.provider.close)
        cls.refuser = ScriptedServer(ModelHandler, [[Status(400, "no such model")]])
        cls.addClassCleanup(cls.refuser.close)
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        environment = {"OPENAI_BASE_URL": f"{cls.provider.url}/v1", "OPENAI_API_KEY": API_KEY}
        environment |= {"ANTHROPIC_BASE_URL": cls.refuser.url, "OLLAMA_BASE_URL": cls.refuser.url}
        environment |= {"ANTHROPIC_API_KEY": "key-of-anthropic"}
        cls.node = cls.mesh.create("alpha", "--http", f"{cls.mesh.address}:0", environment=environment)
        cls.nodes, cls.url = [cls.node], cls.node.addresses["http"]
        cls.mesh.wait_replicas()

    @with_mesh
    async def test_a_providers_model_streams_a_conversation_with_the_nodes_key(self, mesh):
        @mesh.agent
        def talk(text: str, ctx: BlockingContext) -> str:
            options = {"system": "Be brief.", "history": True, "temperature": 0.5, "max_tokens": 9}
            return ctx.chat("openai:mini", text, files=ctx.files, **options)

        async with mesh:
            self.assertEqual("".join([each async for each in mesh.stream(talk, "one", session="s")]), "re: one")
            self.assertEqual(await mesh.call(talk, "two", session="s"), "re: two")
            request = self.provider.requests[-1]
            self.assertEqual(await mesh.call(talk, "three", delivery="ephemeral"), "re: three")
            self.assertIn("tea", await mesh.call(talk, "four", files=[InputFile(name="note.txt", data=b"tea")]))
        self.assertEqual([each["content"] for each in request.body["messages"]], ["Be brief.", "one", "re: one", "two"])
        self.assertEqual([request.body[name] for name in ("model", "temperature", "max_tokens")], ["mini", 0.5, 9])
        self.assertEqual(request.headers["Authorization"], f"Bearer {API_KEY}")

    @with_mesh
    async def test_each_provider_gets_its_own_request_and_key(self, mesh):
        @mesh.agent
        async def pick(model: str, ctx: Context) -> str:
            return await ctx.chat(model, "Hi")

        async with mesh:
            for name in ("anthropic:large", "ollama:llama3:8b"):
                with self.assertRaisesRegex(MeshError, "no such model"):
                    await mesh.call(pick, name)
        seen = {
            (each.path, each.body["model"], each.headers["X-Api-Key"], each.headers["Authorization"])
            for each in self.refuser.requests
        }
        self.assertEqual(
            seen, {("/v1/messages", "large", "key-of-anthropic", None), ("/api/chat", "llama3:8b", None, None)}
        )

    @with_mesh
    async def test_a_teams_worker_cannot_use_the_nodes_keys(self, admin):
        model, before = self.model(echo), len(self.provider.requests)
        team = AgentMesh(self.url, token=self.key("worker", namespace="sales"), drain_timeout=1)

        @team.agent
        async def spend(name: str, ctx: Context) -> str:
            return await ctx.chat(name, "Hi")

        async with team, admin:
            for caller in (team, admin):
                for name in ("openai:mini", self.agent(model)):
                    with self.assertRaisesRegex(MeshError, "there is no model"):
                        await caller.call("spend", name)
        self.assertEqual((len(self.provider.requests), model.requests), (before, []))

    @with_mesh
    async def test_parameters_and_an_agents_mcp_tools_survive_a_replay(self, mesh):
        server = self.enterContext(Service(lambda request: mcp(request, {"look": {}, "drop": {}})))
        entry = {"name": "crm", "type": "mcp_http", "url": server.url, "once": True}
        model, stops = self.model([Call("look", {"order": 7}), Call("look", {"order": 8})], echo), []
        name = self.agent(model, tools=[entry], permissions={"denied_actions": ["drop"]})

        @mesh.agent
        async def borrow(lender: str, ctx: Context) -> str:
            try:
                text = await ctx.chat(name, "Hi", mcp=lender, reasoning_effort="low", parameters={"top_p": 0.5})
                await ctx.receive("go")
                return text
            finally:
                stops.append(ctx.attempt)

        team = AgentMesh(self.url, token=self.key("worker", namespace="sales"), drain_timeout=1)

        @team.agent
        async def outsider(lender: str, ctx: Context) -> str:
            return await ctx.chat(lender, "Hi", mcp=lender)

        spec = {"model": {"primary": {"provider": "openai_compat", "model": "m", "endpoint": model.url}}}
        guardrails = {"output": [{"type": "pii_detection", "action": "redact"}]}
        self.apply_as(None, "Agent", "guarded", {**spec, "tools": [entry], "guardrails": guardrails}, namespace="sales")

        async with mesh, team:
            run = await mesh.start(borrow, name)
            await eventually(lambda: asyncio.sleep(0, stops))
            await run.signal("go")
            self.assertEqual(await run.result(), 're: ["look", {"order": 8}]')
            with self.assertRaisesRegex(MeshError, "requires approval"):
                await mesh.call(borrow, self.agent(model, tools=[{**entry, "requires_approval": True}]))
            with self.assertRaisesRegex(MeshError, "there is no agent"):
                await mesh.call("outsider", name)
            with self.assertRaisesRegex(MeshError, "has an admin's guardrails"):
                await mesh.call("outsider", "guarded")
        body = model.requests[0].body
        self.assertEqual((body["reasoning_effort"], body["top_p"], len(model.requests)), ("low", 0.5, 2))
        self.assertEqual([tool["function"]["name"] for tool in body["tools"]], ["look"])
        self.assertEqual([each.body.get("method") for each in server.requests].count("tools/call"), 2)

    @with_mesh
    async def test_one_calls_name_for_the_limit_does_not_affect_other_calls(self, mesh):
        old, new = "max_tokens", "max_completion_tokens"
        refusal = [Status(400, f"Use the other of {old} and {new}.")]

        @mesh.agent
        async def limited(names: list[str], ctx: Context) -> None:
            for limit in names[1:]:
                await ctx.chat(names[0], "Hi", parameters={limit: 9})

        async with mesh:
            for refused, taken in (old, new), (new, old):
                model = self.model(refusal, echo, echo)
                await mesh.call(limited, [self.agent(model), refused, taken])
                self.assertEqual([each.body.get(taken) for each in model.requests], [None, 9, 9])

    @with_mesh
    async def test_only_an_approver_answers(self, mesh):
        @mesh.agent
        async def approve(ctx: Context) -> str:
            return (await ctx.ask("Go?", bool, approvers=["boss"])).credential

        boss = AgentMesh(self.url, token=self.key("approver", name="boss"))
        async with mesh, boss, AgentMesh(self.url, token=self.key()) as owner:
            run = await owner.start("approve")
            await run.wait()
            with self.assertRaises(ConnectionDenied):
                await run.resume(True)
            await boss.get_run(run.id).resume(True)
            self.assertEqual(await run.result(), "boss")

    @with_mesh
    async def test_a_run_parks_while_a_tool_waits_and_repeats_no_call(self, mesh):
        model, effects = self.model([Call("lookup", {"order": 7}), Call("refund", {"order": 7})], echo), []
        name = self.agent(model)

        def lookup(order: int) -> int:
            effects.append("lookup")
            return order

        async def refund(order: int, ctx: Context) -> str:
            answer = await ctx.ask(f"Refund {order}?", bool, approvers=["node:*"])
            effects.append("refund")
            return answer.credential

        stops = []

        @mesh.agent
        async def support(ctx: Context) -> str:
            try:
                return await ctx.chat(name, "Help.", tools=[lookup, refund])
            finally:
                stops.append(ctx.attempt)

        async def has_parked():
            return stops

        async with mesh:
            run = await mesh.start(support)
            await eventually(has_parked)
            self.assertEqual(self.get(f"/v1/runs/{run.id}")["question"]["approvers"], ["node:*"])
            await run.resume(True)
            self.assertEqual(await run.result(), "re: node:admin")
        view = self.get(f"/v1/runs/{run.id}")
        self.assertEqual((effects, len(model.requests), stops), (["lookup", "refund"], 2, [1, 2]))
        self.assertEqual((view["usage"]["tokens_in"], view["usage"]["tokens_out"]), (2 * TOKENS_IN, 2 * TOKENS_OUT))
        self.assertEqual(sorted(step["kind"] for step in view["steps"]), ["model", "model", "question", "tool", "tool"])

    @with_mesh
    async def test_an_agents_models_fall_back_and_give_a_type(self, mesh):
        broken, working = self.model([Status(400, "no")]), self.model(['{"spam": true}'])
        candidates = [{"endpoint": f"{each.url}/v1", "model": "m"} for each in (broken, working)]
        spec = {"model": {"default": {"candidates": candidates}}}
        document = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "pair"}, "spec": spec}
        self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(document)))

        @mesh.agent
        async def judge(model: str, ctx: Context) -> bool:
            return (await ctx.chat(model, "Spam?", returns=Verdict)).spam

        async with mesh:
            self.assertEqual([each async for each in mesh.stream(judge, "pair")], [True])
            self.assertIn("response_format", working.requests[0].body)
            for name in ("nothing", "judge", working.url, f"openai_compat:{working.url}"):
                with self.assertRaises(MeshError) as caught:
                    await mesh.call(judge, name)
                self.assertEqual(caught.exception.code, "model_not_found")
        self.assertEqual(len(working.requests), 1)

    @with_mesh
    async def test_a_served_model_answers(self, mesh):
        command = [sys.executable, str(ROOT / "Tests/processes/support/fake_engine.py"), "{port}"]
        spec = {"command": command, "replicas": {"min": 0, "max": 1}}
        document = {"apiVersion": "meshnode/v1", "kind": "Model", "metadata": {"name": "small"}, "spec": spec}
        self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(document)))
        self.node.wait_until("it is known", lambda: self.node.request("GET", "/v1/models/small").status == 200)

        @mesh.agent
        async def measure(ctx: Context) -> int:
            return json.loads(await ctx.chat("small", "four"))["size"]

        async with mesh:
            self.assertEqual(await mesh.call(measure), 4)

    @with_mesh
    async def test_old_exchanges_give_way_and_a_cancel_ends_the_request(self, mesh):
        def reply(request):
            if request.contents("user")[-1] == "hold":
                return ["partial", self.gate()]
            too_long = Status(400, {"error": {"code": "context_length_exceeded", "message": "maximum context length"}})
            return [too_long] if len(request.body["messages"]) > 3 else [" ".join(request.contents("user"))]

        model = self.model(reply)
        name = self.agent(model)

        @mesh.agent
        async def narrow(text: str, ctx: Context) -> str:
            return await ctx.chat(name, text, history=True)

        async with mesh:
            self.assertEqual([await mesh.call(narrow, text, session="s") for text in "abc"], ["a", "a b", "b c"])
            run = await mesh.start(narrow, "hold")
            self.assertEqual(await anext(run.stream()), "partial")
            self.assertEqual((await run.cancel()).status, "canceled")
        self.wait_hang_up(model.requests[-1])
