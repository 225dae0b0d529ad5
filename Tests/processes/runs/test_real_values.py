"""Nobody gets a cut answer, a redacted value or another question's answer in place of the real one."""

import asyncio
import contextvars
import json
import logging
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

from pydantic import BaseModel

from agent_client import apply
from agent_support import API_KEY, NUMBERS, AgentCase
from provider_replies import completion, stream
from scripted import Call, echo
from sdk_support import eventually, with_mesh

# isort: split
from meshnode import AgentMesh, BlockingContext, Budget, Context, MeshError
from meshnode._run._prices import ModelUse

logging.getLogger("meshnode").setLevel(logging.CRITICAL)

CUT = stream(completion({"content": "It is"}, finish="length"))


class RealValues(AgentCase):
    def flow(self, steps: Any) -> str:
        name = f"flow{next(NUMBERS)}"
        document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": {"flow": steps}}
        apply(self.nodes, name, json.dumps(document))
        return name

    def keyed_agent(self, *replies: Any) -> str:
        """An agent whose definition makes `API_KEY` a secret."""
        return self.agent(self.model(*replies), primary={"api_key_env": "MODEL_KEY"})

    def test_a_cut_answer_fails_a_command_a_flow_and_a_row(self) -> None:
        cut = self.agent(self.model(CUT))
        self.refuse(self.node.command("run", cut, "hi"), 1, "partial_answers: true")
        later = self.model(echo)
        flow = self.flow({"steps": [{"agent": cut}, {"agent": self.agent(later)}]})
        self.assertEqual((self.ask(flow, status="failed")["error"]["code"], later.requests), ("model_truncated", []))
        rows = self.mesh.folder / "rows.jsonl"
        rows.write_text('"one"\n')
        batch = self.node.command("run", cut, "--each", rows)
        row = json.loads(batch.stdout)
        self.assertEqual((batch.returncode, row["status"], row["error"]["code"]), (1, "failed", "model_truncated"))

    def test_a_definition_can_allow_it_and_a_retry_asks_again(self) -> None:
        run = self.ask(self.flow({"agent": self.agent(self.model(CUT), partial_answers=True)}))
        self.assertEqual((run["output"], run["truncated"]), ("It is", True))
        failed = self.ask(self.agent(self.model(CUT, ["It is late."])), status="failed")
        retry = self.succeed(self.node.command("runs", "retry", failed["id"])).stdout.strip()
        self.assertEqual(self.wait_run(retry)["output"], "It is late.")

    def test_only_the_last_reply_of_a_models_child_may_be_cut(self) -> None:
        staged = self.agent(self.model(CUT, echo), orchestration={"pattern": "pipeline"})
        for child in staged, self.flow({"agent": self.agent(self.model(CUT))}):
            model = self.model([Call("child", {"query": "hi"})], ["done"])
            self.ask(self.agent(model, tools=[{"name": "child", "type": "agent", "agent": child}]))
            self.assertRegex(model.requests[1].contents("tool")[0], "^Error: .*reached its token limit")

    @with_mesh
    async def test_code_gets_a_cut_answer_only_if_it_asks(self, mesh: AgentMesh) -> None:
        cut = self.agent(self.model(CUT))

        @mesh.agent
        async def translate(way: str, ctx: Context) -> str:
            try:
                answer = await (ctx.call(cut, "hi") if way == "call" else ctx.chat(cut, "hi", partial=way == "partial"))
            except MeshError as error:
                return error.code
            return str(answer)

        async with mesh:
            answers = [await mesh.call(translate, way) for way in ("chat", "call", "partial")]
        self.assertEqual(answers, ["model_truncated", "model_truncated", "It is"])

    @with_mesh
    async def test_code_never_goes_on_with_a_redacted_value(self, mesh: AgentMesh) -> None:
        model, executed = self.keyed_agent([Call("settings", {})], echo), []

        async def settings() -> str:
            executed.append(True)
            return f"key={API_KEY}"

        async def fill(headers: list[str]) -> None:
            headers.append(API_KEY)

        @mesh.agent
        async def reveal(text: str) -> str:
            return await settings()

        @mesh.agent
        async def provision(way: str, ctx: Context) -> str:
            if way == "chat":
                return await ctx.chat(model, "hi", tools=[settings])
            if way == "child":
                return await ctx.call(reveal, "")
            if way == "argument":
                await ctx.step("fill", fill, [])
            return await ctx.with_options(retry=3).step("settings", settings)

        async with mesh:
            for way, subject in ("step", "result of step"), ("argument", "its arguments"), ("child", "of reveal"):
                with self.assertRaisesRegex(MeshError, f"{subject}.* contains a secret") as raised:
                    await mesh.call(provision, way)
                self.assertEqual(raised.exception.code, "invalid_output")
            self.assertEqual(len(executed), 2)
            self.assertEqual(await mesh.call(provision, "chat"), "re: key=[redacted]")
            info = await (await mesh.start(reveal, "")).wait()
        self.assertEqual(info.output, "key=[redacted]")
        self.assertIn("a secret in the output", info.warnings[0].message)

    @with_mesh
    async def test_a_replay_has_the_secrets_of_its_input_signals_and_answers(self, mesh: AgentMesh) -> None:
        self.ask(self.keyed_agent(echo))

        @mesh.agent
        async def relay(text: str, ctx: Context) -> list[bool]:
            values = [text, await ctx.receive("key"), await ctx.ask_human("Which key?", str)]
            await ctx.receive("go")
            return [ctx.attempt > 1, values == [API_KEY] * 3]

        async with mesh:
            run = await mesh.start(relay, API_KEY)
            await run.signal("key", API_KEY)
            await self.answer_when_parked(run, API_KEY)
            await run.signal("go")
            self.assertEqual((await run.wait()).output, [True, True])

    async def answer_when_parked(self, run: Any, answer: Any) -> None:
        async def is_parked() -> bool:
            info = await run.get()
            return bool(info.question) and "parked" in (info.waiting_for or "")

        await eventually(is_parked)
        await run.resume(answer)

    @with_mesh
    async def test_a_replay_stalls_on_a_canceled_steps_secret_and_on_other_data(self, mesh: AgentMesh) -> None:
        self.ask(self.keyed_agent(echo))

        async def log_in(headers: list[str]) -> None:
            headers.append(API_KEY)
            await asyncio.Event().wait()

        @mesh.agent
        async def canceling(ctx: Context) -> bool:
            headers: list[str] = []
            task = asyncio.create_task(ctx.step("log in", log_in, headers))
            while not await ctx.step("look", lambda: bool(headers)):
                pass
            task.cancel()
            await asyncio.wait([task])
            await ctx.ask_human("Go on?", bool)
            return headers == [API_KEY]

        @mesh.agent
        def racing(ctx: BlockingContext) -> int:
            with ThreadPoolExecutor() as pool:
                jobs = [pool.submit(contextvars.copy_context().run, ctx.step, "load", int, each) for each in (1, 2)]
            winner = jobs[ctx.attempt > 1].result()  # As if another job had ended first.
            ctx.step("notify", lambda: winner)
            ctx.ask_human("Go on?", bool)
            return winner

        async def check(agent: Any, reason: str) -> None:
            await self.answer_when_parked(run := await mesh.start(agent), True)

            async def has_stopped() -> bool:
                return bool((info := await run.get()).stalled or info.ended)

            await eventually(has_stopped)
            self.assertIn(reason, str((await run.get()).stalled))

        async with mesh:
            await asyncio.gather(check(canceling, "put a secret"), check(racing, "notify#0 was recorded with other"))

    @with_mesh
    async def test_a_limit_on_cost_refuses_a_workers_model_without_a_price(self, mesh: AgentMesh) -> None:
        @mesh.agent
        async def thinking(ctx: Context) -> list[str]:
            async def think() -> str:
                ModelUse("homemade", 10, 10).report(ctx, None)
                return "thought"

            return [await ctx.step("think", think)]

        @mesh.agent
        async def delegating(ctx: Context) -> list[str]:
            return await ctx.call(thinking)

        async with mesh:
            self.assertEqual(await mesh.call(delegating, budget=Budget(tokens=100)), ["thought"])
            with self.assertRaisesRegex(MeshError, "budget.cost cannot count the model 'homemade'"):
                await mesh.call(delegating, budget=Budget(cost=1))

    @with_mesh
    async def test_a_start_without_the_inputs_note_is_repeated_with_it(self, mesh: AgentMesh) -> None:
        """A step that the SDK of 0.7.0 has begun sends its request again, under the same key."""

        class Meeting(BaseModel):
            topic: str = "none"

        @mesh.agent
        async def plan(meeting: Meeting, ctx: Context) -> str:
            return ctx.run_id

        async with mesh:
            first = await mesh.call(plan, Meeting().model_dump(), idempotency_key="noted")
            with mock.patch.object(mesh._transport, "request", wraps=mesh._transport.request) as request:
                self.assertEqual(await mesh.call(plan, Meeting(), idempotency_key="noted"), first)
        bodies = [call.args[2] for call in request.call_args_list if call.args[0] == "POST"]
        self.assertEqual([b"$exact" in body for body in bodies], [True, False])

    @with_mesh
    async def test_an_answer_does_not_move_to_another_date(self, mesh: AgentMesh) -> None:
        booked: list[int] = []

        @mesh.agent
        async def book(hall: str, ctx: Context) -> None:
            if await ctx.ask_human(f"Book {hall} for 2027-03-0{ctx.attempt}?", bool):
                booked.append(ctx.attempt)

        async with mesh:
            run = await mesh.start(book, "the hall")
            await self.answer_when_parked(run, True)

            async def stall() -> Any:
                return (await run.get()).stalled

            self.assertRegex((await eventually(stall)).reason, "asked .*03-01.* now asks .*03-02")
            await run.cancel()
        self.assertEqual(booked, [])

    def test_a_run_has_the_warnings_of_its_steps_and_of_guardrails(self) -> None:
        run = self.ask(self.agent(self.model(["Hm.\n</think>\n\nYes."])))
        expected = [{"step": "model#0", "message": run["steps"][0]["warnings"][0]}]
        for view in run, self.get(f"/v1/runs/{run['id']}?steps=1"):
            self.assertEqual(view["warnings"], expected)
        self.assertEqual(self.succeed(self.node.command("runs", "show", run["id"])).stdout.count("as reasoning"), 1)
        for side, rule, warning in [
            ("input", {"type": "max_length", "max_chars": 7}, "a guardrail has cut the input at its limit"),
            ("output", {"type": "cost_limit", "max_tokens_per_turn": 3}, "a guardrail has cut the output at its limit"),
            ("input", {"type": "max_length", "max_chars": 7, "action": "warn"}, "the input is too long"),
        ]:
            agent = self.agent(self.model(echo), guardrails={side: [rule]})
            self.assertEqual([each["message"] for each in self.ask(agent, "one two three four")["warnings"]], [warning])
            self.assertNotIn("warnings", self.ask(agent, "one"))
