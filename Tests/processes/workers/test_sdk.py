"""The Python SDK against one real node: agents, steps, questions and actors."""

import asyncio
import json
import logging
import signal
import threading
import unittest
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime
from typing import Literal

from agent_support import AgentCase
from sdk_support import eventually, start_worker, with_mesh
from support import PATIENCE, wait_until
from worker_tap import Tap

# isort: split
from pydantic import BaseModel, Field

import meshnode
from meshnode import ActorContext, AgentSpec, BlockingContext, Budget, Context, SyncClient

logging.getLogger("meshnode").setLevel(logging.ERROR)

WORKER = """
import asyncio, os, pathlib
from meshnode import AgentMesh, Context

mesh = AgentMesh()

async def hold(name: str) -> int:
    with open(f"{name}.began", "a") as file:
        print(os.getpid(), file=file)
    while not pathlib.Path(f"{name}.open").exists():
        await asyncio.sleep(0.02)
    return os.getpid()

@mesh.agent
async def held(name: str, ctx: Context) -> list[int]:
    print("stray output is harmless")
    return [await ctx.step("first", hold, name), await ctx.step("second", os.getpid)]

mesh.run()
"""


class Line(BaseModel):
    item: Literal["tea", "jam"]
    count: int = Field(gt=0)


class Order(BaseModel):
    lines: list[Line]
    due: date | None = None


async def collect(chunks):
    return [chunk async for chunk in chunks]


class Agents(AgentCase):
    serves_tcp = True

    @with_mesh
    async def test_contracts_and_calls(self, mesh):
        @mesh.agent(AgentSpec(name="shop.total", description="Adds up.", tags=["money"], version="2.0.0"))
        async def total(order: Order) -> Line:
            return Line(item="tea", count=sum(line.count for line in order.lines))

        @mesh.agent("shop.opened")
        def opened() -> date:
            return date(2030, 1, 2)

        @mesh.agent("shop.sweeper")
        async def sweeper():
            swept.set()

        swept, order = asyncio.Event(), Order(lines=[Line(item="jam", count=2)] * 2, due=date(2030, 1, 1))
        async with mesh:
            await swept.wait()
            for delivery in "durable", "ephemeral":
                self.assertEqual(await mesh.call(total, order, delivery=delivery), {"item": "tea", "count": 4})
            self.assertEqual(await mesh.call(opened), "2030-01-02")
            [contract] = await mesh.discover(channel="shop", tags=["money"])
            self.assertEqual((contract.version, contract.workers, contract.kind), ("2.0.0", 1, "Function"))
            self.assertEqual(contract.to_anthropic_tool()["input_schema"], Order.model_json_schema())
            self.assertEqual([each.name for each in await mesh.catalog("shop", invocable=False)], ["shop.sweeper"])
            self.assertIn(mesh.instance_id, [worker["instance"] for worker in await mesh.workers()])
            with self.assertRaises(meshnode.InvocationMismatch):
                await mesh.call(sweeper)
            with self.assertRaises(meshnode.NotFound):
                await mesh.call("shop.nobody")
        with self.assertRaises(meshnode.NotAvailable):
            await mesh.call(total, order, delivery="ephemeral")
        waiting = await mesh.start(total, order)
        async with mesh:
            self.assertEqual((await waiting.result())["count"], 4)

    @with_mesh
    async def test_an_ephemeral_call_executes_once_whatever_the_function_does(self, mesh):
        executed = []

        @mesh.agent("brief")
        async def brief(way: str, ctx: Context) -> str:
            executed.append(way)
            await asyncio.sleep(0.05)
            if way == "error":
                raise ValueError("no")
            if way == "step":
                return await ctx.step("upper", str.upper, way)
            return await ctx.call(brief, "plain") if way == "child" else way

        def post(way):
            return self.post_run("brief", {"input": way}, headers={"Meshnode-Delivery": "ephemeral"})

        async with mesh:
            runs = [await asyncio.to_thread(post, way) for way in ("plain", "step", "child")]
            with self.assertRaisesRegex(meshnode.MeshError, "no"):
                await mesh.call(brief, "error", delivery="ephemeral")
        self.assertEqual(executed, ["plain", "step", "child", "plain", "error"])
        self.assertEqual(
            [(run["output"], len(run["steps"])) for run in runs], [("plain", 0), ("STEP", 1), ("plain", 1)]
        )
        for run in runs:
            self.assertEqual((run.keys(), run["status"], run["attempts"]), (runs[1].keys(), "completed", 1))
            created, ended = (datetime.fromisoformat(run[name].rstrip("Z")) for name in ("created", "ended"))
            self.assertGreaterEqual((ended - created).total_seconds(), 0.045)

    @with_mesh
    async def test_ephemeral_calls_that_have_begun_count_beyond_a_budget(self, mesh):
        begun, gates = [], [asyncio.Event(), asyncio.Event()]

        @mesh.agent("spender")
        async def spender(number: int, ctx: Context) -> None:
            begun.append(number)
            await gates[number].wait()
            ctx.report_usage(tokens_in=10)

        fields = {"name": "spender", "role": "invoker", "tokens_per_day": 5}
        key = self.request("POST", "/v1/apikeys", fields, status=201)["key"]
        async with mesh, meshnode.AgentMesh(self.node.addresses["http"], token=key) as client:
            calls = [asyncio.create_task(client.call("spender", number, delivery="ephemeral")) for number in (0, 1)]
            await eventually(lambda: asyncio.sleep(0, len(begun) == 2))
            for gate, call in zip(gates, calls, strict=True):
                gate.set()
                with self.assertRaises(meshnode.MeshError) as caught:
                    await call
                self.assertTrue(caught.exception.request_id, caught.exception)

    @with_mesh
    async def test_a_key_does_not_answer_for_a_number_that_differs_in_its_last_digit(self, mesh):
        @mesh.agent("account")
        async def account(value: dict) -> dict:
            return value

        value = {"from": 10**21 + 2, "to": [10**21 + 3]}
        async with mesh:
            for same in value, dict(reversed(value.items())):
                self.assertEqual(await mesh.call(account, same, idempotency_key="k"), value)
            with self.assertRaises(meshnode.Conflict):
                await mesh.call(account, {**value, "to": [10**21 + 4]}, idempotency_key="k")

    @with_mesh
    async def test_streams_are_live_and_can_be_read_again(self, mesh):
        @mesh.agent
        async def words(text: str) -> AsyncIterator[str]:
            for word in text.split():
                yield word + "\n"
                await received.wait()

        @mesh.agent
        def lines(count: int) -> Iterator[Line]:
            for number in range(count):
                yield Line(item="tea", count=number + 1)

        @mesh.agent
        async def relay(ctx: Context) -> AsyncIterator[int]:
            async for line in ctx.stream(lines, 3):
                yield line["count"]

        received = asyncio.Event()
        async with mesh:
            stream = mesh.stream(words, "grüß dich 🌍")
            self.assertEqual(await anext(stream), "grüß\n")
            received.set()
            self.assertEqual("".join(await collect(stream)), "dich\n🌍\n")
            for delivery in "durable", "ephemeral":
                chunks = await collect(mesh.stream(lines, 300, delivery=delivery))
                self.assertEqual([chunk["count"] for chunk in chunks], list(range(1, 301)))
            run = await mesh.start(relay)
            self.assertEqual(await run.result(), [1, 2, 3])
            self.assertEqual(await collect(run.stream()), [1, 2, 3])

    @with_mesh
    async def test_a_parked_run_replays_its_steps_and_chunks(self, mesh):
        executed, seen = [], []

        def work(name):
            executed.append(name)
            if name == "fail":
                raise KeyError(name)
            return {"z": name, "a": 1}

        @mesh.agent
        async def sleeper(ctx: Context) -> AsyncIterator[str]:
            yield "before "
            values = await asyncio.gather(ctx.step("work", work, "x"), ctx.step("work", work, "y"))
            with self.assertRaises(KeyError):
                await ctx.step("work", work, "fail")
            winner = await ctx.race([ctx.sleep(3600), ctx.step("quick", str, "won")])
            with self.assertRaises(TimeoutError):
                await asyncio.wait_for(ctx.step("slow", asyncio.sleep, 3600), 0.3)
            seen.append(json.dumps([values, winner, str(await ctx.now()), await ctx.random(), str(await ctx.uuid())]))
            try:
                await ctx.sleep(3.5)
            except Exception as error:
                seen.append(repr(error))
            yield "after"

        async with mesh:
            self.assertEqual("".join(await collect(mesh.stream(sleeper))), "before after")
        self.assertEqual(sorted(executed), ["fail", "x", "y"])
        self.assertEqual(seen, [seen[0]] * 2)
        self.assertTrue(seen[0].startswith('[[{"z": "x", "a": 1}, {"z": "y", "a": 1}], "won"'), seen)

    @with_mesh
    async def test_a_retry_withdraws_its_chunks_and_keeps_its_key(self, mesh):
        keys = []

        @mesh.agent
        async def flaky(ctx: Context) -> AsyncIterator[str]:
            def attempt():
                keys.append(ctx.idempotency_key)
                ctx.blocking.chunk("hel")
                if len(keys) == 1:
                    self.assertTrue(received.wait(PATIENCE))
                    raise TimeoutError
                ctx.blocking.chunk("lo")

            yield "> "
            await ctx.step("talk", attempt, retry=meshnode.Retry(delay=0))

        @mesh.agent
        async def listener(ctx: Context) -> str:
            text = ""
            async for chunk in ctx.stream(flaky):
                text += chunk
                if "hel" in text:
                    received.set()
            return text

        received = threading.Event()
        async with mesh:
            self.assertIn(await mesh.call(listener), ("> hello", "hel> lo"))
        self.assertEqual(keys, [keys[0]] * 2)

    @with_mesh
    async def test_children_end_with_their_parent(self, mesh):
        began, ended = asyncio.Queue(), asyncio.Queue()

        async def forever():
            began.put_nowait(None)
            try:
                await asyncio.Event().wait()
            finally:
                ended.put_nowait(None)

        @mesh.agent
        async def endless(ctx: Context):
            await ctx.step("forever", forever)

        @mesh.agent
        async def guardian(how: str, ctx: Context):
            child = asyncio.create_task(ctx.call(endless, timeout=1 if how == "child timeout" else None))
            if how == "fail":
                await began.get()
                raise ValueError("gave up")
            await child

        @mesh.agent(timeout=1)
        async def hurried(ctx: Context):
            await ctx.call(endless)

        async def canceled(pick):
            run = await mesh.start(guardian, "wait")
            await began.get()
            await pick(await run.get()).cancel()
            await run.result()

        async def timed_out(*call):
            """Calls again if the time has run out before the child began."""
            while True:
                try:
                    return await mesh.call(*call)
                except meshnode.MeshTimeout:
                    if not began.empty():
                        began.get_nowait()
                        raise

        cases = [
            (meshnode.HandlerError, lambda: mesh.call(guardian, "fail")),
            (meshnode.RunCanceled, lambda: canceled(lambda run: mesh.get_run(run.id))),
            (meshnode.MeshError, lambda: canceled(lambda run: mesh.get_run(run.steps[0]["child"]))),
            (meshnode.MeshTimeout, lambda: timed_out(guardian, "child timeout")),
            (meshnode.MeshTimeout, lambda: timed_out(hurried)),
        ]
        async with mesh:
            for number, (error, case) in enumerate(cases):
                with self.subTest(number):
                    with self.assertRaises(error):
                        await asyncio.wait_for(case(), 20)
                    await ended.get()

    @with_mesh
    async def test_waiting_parents_hold_no_slot(self, mesh):
        @mesh.agent
        def fibonacci(n: int, ctx: BlockingContext) -> int:
            return n if n < 2 else sum(ctx.traverse([n - 1, n - 2], fibonacci))

        mesh.slots = 1
        async with mesh:
            self.assertEqual(await mesh.call(fibonacci, 5), 5)

    @with_mesh
    async def test_sessions_context_progress_and_yaml_children(self, mesh):
        oracle = self.agent(self.model(["forty-two"]))

        @mesh.agent
        async def chat(text: str, ctx: Context) -> str:
            if text == "oracle":
                await ctx.progress({"stage": "asking"})
                await watched.wait()
                return await ctx.call(oracle, "why?")
            return f"{ctx.context['mood']} {ctx.session} {[each['content'] for each in await ctx.history()]}"

        watched = asyncio.Event()
        async with mesh:
            run = await mesh.start(chat, "oracle", session="ann")
            async for event in run.events():
                if (event.name, event.data) == ("progress", {"stage": "asking"}):
                    watched.set()
            for follow in (False, True):
                self.assertEqual([each async for each in run.events(after=event.id, follow=follow)], [])
            answer = await mesh.call(chat, "again", session="ann", context={"mood": "calm"})
        self.assertEqual(answer, "calm ann ['oracle', 'forty-two']")

    @with_mesh
    async def test_a_budget_holds_for_the_tree(self, mesh):
        @mesh.agent
        async def spender(ctx: Context) -> None:
            await ctx.step("model", ctx.report_usage, 10, 5, 0.25)

        @mesh.agent
        async def manager(rounds: int, ctx: Context) -> None:
            ctx.report_usage(tokens_in=1)
            for _ in range(rounds):
                await ctx.call(spender)

        async with mesh:
            self.assertEqual((await (await mesh.start(manager, 2)).wait()).usage, meshnode.Usage(21, 10, 0.5))
            for budget in Budget(tokens=40), Budget(cost=0.6):
                with self.assertRaises(meshnode.BudgetExceeded):
                    await mesh.call(manager, 20, budget=budget)

    @with_mesh
    async def test_a_budget_limits_steps_and_descendants(self, mesh):
        @mesh.agent
        async def walker(count: int, ctx: Context) -> None:
            for number in range(count):
                await ctx.step("walk", str, number)

        @mesh.agent
        async def leader(count: int, ctx: Context) -> None:
            for _ in range(2):
                await ctx.call(walker, count, budget=Budget(steps=3))

        async with mesh:
            await mesh.call(leader, 3, budget=Budget(steps=8, descendants=2))
            for count, budget in (5, None), (3, Budget(steps=4)), (1, Budget(descendants=1)):
                with self.subTest(count=count, budget=budget), self.assertRaises(meshnode.BudgetExceeded):
                    await mesh.call(leader, count, budget=budget)
            run = await anext(mesh.runs(agent="leader", brief=True))
            self.assertEqual((run.agent, run.steps), ("leader", []))

    @with_mesh
    async def test_an_agent_has_its_own_retention(self, mesh):
        @mesh.agent(AgentSpec(name="fleeting", run_retention=1, session_retention=1))
        async def fleeting(text: str, ctx: Context) -> str:
            return await ctx.step("upper", text.upper)

        async with mesh:
            run = await mesh.start(fleeting, "a", session="s")
            path = f"/v1/runs/{run.id}"
            await asyncio.to_thread(wait_until, "it is deleted", lambda: self.node.request("GET", path).status == 404)

    @with_mesh
    async def test_text_arrives_before_the_question_that_follows_it(self, mesh):
        @mesh.agent
        async def checker(ctx: Context) -> AsyncIterator[str]:
            yield "Checking. "
            yield str(await ctx.ask_human("Go on?", bool))

        async with mesh:
            for _ in range(5):
                shown = await asyncio.to_thread(self.node.command, "run", "checker", "null")
                self.assertIn("Checking.", shown.stdout, shown.stderr)

    @with_mesh
    async def test_questions(self, mesh):
        @mesh.agent
        async def clerk(ctx: Context) -> list:
            answer = await ctx.ask("What?", Line)
            return [answer.value.count, answer.by, answer.comment]

        @mesh.agent
        async def office(ctx: Context) -> list:
            return await asyncio.gather(ctx.call(clerk), ctx.ask_human("Ship?", bool))

        @mesh.agent
        async def fleeting(ctx: Context) -> str:
            try:
                return await ctx.ask_human("Anyone?", timeout=0.2)
            except meshnode.QuestionExpired:
                return "nobody"

        async def both_questions():
            return len(questions := await run.questions()) == 2 and sorted(questions, key=lambda each: each.prompt)

        async with mesh:
            with self.assertRaises(meshnode.InputRequired) as asked:
                await mesh.call(office, session="desk")
            run = mesh.get_run(asked.exception.request_id)
            ship, what = await eventually(both_questions)
            with self.assertRaises(meshnode.Conflict):
                await mesh.call(office, session="desk")
            with self.assertRaisesRegex(meshnode.InvalidInput, "/count"):
                await run.resume({"item": "tea", "count": 0}, question=what)
            with self.assertRaises(meshnode.MeshError):
                await run.resume(True)
            await run.resume(False, question=ship)
            with self.assertRaises(meshnode.Conflict):
                await run.resume(True, question=ship)
            self.assertEqual((await run.wait()).questions, [what])
            await run.resume(Line(item="tea", count=3), by="ann", comment="for the office")
            self.assertEqual(await run.result(), [[3, "ann", "for the office"], False])
            self.assertEqual(await (await mesh.start(fleeting)).result(), "nobody")

    @with_mesh
    async def test_a_condition_gates_an_agent(self, mesh):
        class Switch:
            initial = False

            async def changes(self, mesh):
                yield await turned.wait()

        @mesh.agent(active_when=Switch())
        async def gated() -> str:
            return "open"

        async def attempt():
            try:
                return await mesh.call(gated)
            except meshnode.NotAvailable:
                return None

        turned = asyncio.Event()
        async with mesh:
            self.assertIsNone(await attempt())
            turned.set()
            self.assertEqual(await eventually(attempt), "open")

    @with_mesh
    async def test_actors(self, mesh):
        log = asyncio.Queue()

        @mesh.actor("/carts/{user}", stop=meshnode.AfterMessage(Line(item="jam", count=9)))
        class Cart:
            turns = 0

            async def on_receive(self, line: Line, ctx: ActorContext) -> list:
                self.turns += 1
                ctx.state[line.item] = ctx.state.get(line.item, 0) + line.count
                ctx.state.setdefault('"ü"\n', []).append(1)
                if line.count == 13:
                    raise ValueError("unlucky")
                if line.count == 7:
                    del ctx.state["tea"]
                    ctx.set_timer("remind", {"about": line.item}, after=0.05)
                return [ctx.params["user"], self.turns, ctx.state.get("tea"), len(ctx.state['"ü"\n'])]

            def on_timer(self, name, body, ctx):
                ctx.send("/meshnode/echo/a", body, ask=True, ref=name)

            async def on_reply(self, body, ctx):
                log.put_nowait((ctx.ref, body))

        def add(item, count):
            return mesh.ask("/carts/ann lee", {"item": item, "count": count})

        async with mesh:
            await mesh.tell("/carts/ann lee", Line(item="tea", count=1))
            self.assertEqual(await add("tea", 2), ["ann lee", 2, 3, 2])
            with self.assertRaisesRegex(meshnode.HandlerError, "/item"):
                await add("gin", 1)
            with self.assertRaisesRegex(meshnode.HandlerError, "ValueError: unlucky"):
                await add("tea", 13)
            self.assertEqual(await add("jam", 9), ["ann lee", 1, 3, 3])
            self.assertEqual(await add("jam", 7), ["ann lee", 1, None, 4])
            self.assertEqual(await log.get(), ("remind", {"about": "jam"}))
            others = await asyncio.gather(*(mesh.ask(f"/carts/{n}", Line(item="tea", count=1)) for n in range(300)))
            self.assertEqual(others, [[str(n), 1, 1, 1] for n in range(300)])
        async with mesh:
            self.assertEqual(await add("tea", 1), ["ann lee", 1, 1, 5])

    @with_mesh
    async def test_an_actor_that_stops_after_each_turn_answers_all_that_wait(self, mesh):
        @mesh.actor("/once/{key}", stop=meshnode.OneTime())
        class Once:
            async def on_receive(self, number: int, ctx: ActorContext) -> int:
                return number

        async with mesh:
            self.assertEqual(await asyncio.gather(*(mesh.ask("/once/a", n) for n in range(40))), list(range(40)))

    def test_a_drain_lets_the_step_end_and_a_kill_repeats_only_the_open_step(self):
        folder = self.mesh.folder
        (folder / "held.py").write_text(WORKER)

        def holders(name):
            file = folder / f"{name}.began"
            return list(map(int, file.read_text().split())) if file.exists() else []

        first = start_worker(self.mesh, self.nodes, "held.py")
        with SyncClient(data=self.node.data) as client:
            run = client.start("held", "drained")
            wait_until("the step begins", lambda: holders("drained"))
            first.process.send_signal(signal.SIGTERM)
            second = start_worker(self.mesh, self.nodes, "held:mesh")
            (folder / "drained.open").touch()
            self.assertEqual(run.result(PATIENCE), [first.process.pid, second.process.pid])
            self.assertEqual(first.process.wait(PATIENCE), 0, first.text())

            run = client.start("held", "killed")
            with ThreadPoolExecutor() as pool:
                ephemeral = pool.submit(client.call, "held", "brief", PATIENCE, delivery="ephemeral")
                wait_until("both steps begin", lambda: holders("killed") and holders("brief"))
                second.process.kill()
                self.assertIsInstance(ephemeral.exception(), meshnode.AgentDied)
                self.assertEqual(set(ephemeral.exception().details), {"reason", "instance_id", "detected_at"})
            (folder / "killed.open").touch()
            third = start_worker(self.mesh, self.nodes, "held")
            self.assertEqual(run.result(PATIENCE), [third.process.pid] * 2)
        self.assertEqual(holders("drained"), [first.process.pid])
        self.assertEqual(holders("killed"), [second.process.pid, third.process.pid])
        third.process.send_signal(signal.SIGINT)
        self.assertEqual(third.process.wait(PATIENCE), 0, third.text())

    @with_mesh
    async def test_a_blocked_thread_does_not_delay_a_cancel(self, client):
        began, gate = threading.Event(), self.gate()
        tap = Tap(self.node, self.mesh.folder / "blocked")
        self.addCleanup(tap.close)
        worker = meshnode.AgentMesh(data=tap.data, drain_timeout=2)

        @worker.agent
        def blocked(ctx):
            ctx.step("block", lambda: (began.set(), gate.wait()))

        async with worker, client:
            run = await client.start("blocked")
            await asyncio.to_thread(began.wait, PATIENCE)
            self.assertEqual((await run.cancel()).status, "canceled")
            # The node would also end the run without this frame, after it has given up waiting for the worker.
            await asyncio.to_thread(wait_until, "the worker reports the stop", lambda: tap.of("worker", "stopped"))


if __name__ == "__main__":
    unittest.main()
