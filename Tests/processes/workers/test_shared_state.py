"""Keys, artifacts, subjects, large values, /state and the LangGraph checkpointer, on three nodes."""

import asyncio
import contextlib
import functools
import json
import operator
import random
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Annotated, TypedDict

from agent_support import AgentCase
from support import PATIENCE, wait_until

# isort: split
from langgraph.checkpoint.conformance import checkpointer_test, validate
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt
from pydantic import BaseModel

from meshnode import (
    AgentMesh,
    Conflict,
    Context,
    HandlerError,
    InvalidInput,
    KVEntry,
    KVKeyExists,
    MeshMessage,
    MeshTimeout,
    NotAvailable,
    NotFound,
    SyncClient,
    TooLarge,
)
from meshnode.langgraph import MeshSaver


class Plan(BaseModel):
    steps: list[str]


class Draft(TypedDict):
    log: Annotated[list[str], operator.add]


def asynchronous(test):
    """Runs the test with a client of the first node and one of the second."""

    @functools.wraps(test)
    def run(self):
        async def main():
            async with AgentMesh(data=self.nodes[0].data) as one, AgentMesh(data=self.nodes[1].data) as two:
                await asyncio.wait_for(test(self, one, two), 4 * PATIENCE)

        asyncio.run(main())

    return run


async def until(condition):
    while not condition():
        await asyncio.sleep(0.01)


@contextlib.asynccontextmanager
async def collecting(mesh, iterator):
    """A list that fills with the iterator's values, once it listens."""
    values = []

    async def collect():
        async for value in iterator:
            values.append(value)

    task = asyncio.create_task(collect())
    await mesh._settle()
    try:
        yield values
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


class SharedState(AgentCase):
    node_names = ("alpha", "beta", "gamma")

    @asynchronous
    async def test_keys_have_revisions_and_conditional_writes(self, one, two):
        first = await one.kv.create("plan.a", Plan(steps=["draft"]))
        with self.assertRaises(KVKeyExists):
            await two.kv.create("plan.a", "other")
        async with two.kv.cas_model("plan.a", Plan) as entry:
            entry.value.steps.append("review")
        self.assertGreater(entry.revision, first)
        async with one.kv.try_cas("plan.a") as lost:
            lost.value = "lost"
            await two.kv.put_model("plan.a", Plan(steps=["won"]))
        self.assertEqual((lost.committed, lost.attempted_write), (False, True))
        with self.assertRaises(Conflict):
            await one.kv.delete("plan.a", revision=first)
        large = Plan(steps=["x" * 600_000])
        await one.kv.put("plan.b", large)
        await one.kv.put("plan.b.ü/ ?%", b"\0\xff")
        plans = await two.kv.list_models("plan.*", Plan)
        self.assertEqual([each.value for each in plans], [Plan(steps=["won"]), large])
        self.assertEqual([(e.key, e.value) for e in await two.kv.list("plan.b.")], [("plan.b.ü/ ?%", b"\0\xff")])
        await one.kv.delete("plan.a")
        for error, request in (
            (NotFound, two.kv.get("plan.a")),
            (InvalidInput, two.kv.put("plan.*", "x")),
            (TooLarge, two.kv.put("plan.c", bytes((1 << 20) + 1))),
        ):
            with self.assertRaises(error):
                await request

    @asynchronous
    async def test_a_watch_on_another_node_sees_each_change(self, one, two):
        await one.kv.put("seen.a", "0")
        async with collecting(two, two.kv.changes("seen.*")) as changes:
            for value in ("1", "2", "x" * 9000):
                await one.kv.put("seen.b", value)
            await one.kv.put("unseen.b", "3")
            await one.kv.delete("seen.a")
            await until(lambda: len(changes) == 5)
        expected = [(b"0", "PUT"), (b"1", "PUT"), (b"2", "PUT"), (b"x" * 9000, "PUT"), (b"", "DELETE")]
        self.assertEqual([(each.value, each.operation) for each in changes], expected)

    @asynchronous
    async def test_more_keys_than_one_actor_holds(self, one, two):
        keys = [f"many.{number:04}" for number in range(1100)]
        for start in range(0, len(keys), 50):
            await asyncio.gather(*(one.kv.put(key, key) for key in keys[start : start + 50]))
        self.assertEqual([each.value.decode() for each in await two.kv.list("many.>")], keys)

    def test_an_artifact_is_streamed_through_any_node(self):
        data = random.Random(1).randbytes(5_000_000)
        with SyncClient(data=self.nodes[0].data) as one, SyncClient(data=self.nodes[1].data) as two:
            one.artifacts.put("reports/march.pdf", data)
            self.assertEqual(two.artifacts.get("reports/march.pdf"), data)
            self.assertEqual([each.size for each in two.artifacts.list("reports/")], [len(data)])
            two.artifacts.delete("reports/march.pdf")
            self.assertRaises(NotFound, one.artifacts.get, "reports/march.pdf")
        refused = self.node.request("PUT", "/v1/artifacts/huge", headers={"Content-Length": str((100 << 20) + 1)})
        self.assertEqual((refused.status, refused.json["error"]["code"]), (413, "too_large"))

    def test_the_kv_command(self):
        one, two = self.nodes[:2]
        self.succeed(one.command("kv", "put", "cli.a", "first"))
        watcher = self.mesh.spawn("kv", "watch", "cli.*", node=two)
        self.addCleanup(watcher.process.wait)
        self.addCleanup(watcher.process.kill)
        wait_until("the current value", lambda: "first" in watcher.text())
        self.succeed(one.command("kv", "put", "cli.b", "-", input="second"))
        self.assertEqual(self.succeed(two.command("kv", "get", "cli.b")).stdout, "second")
        self.refuse(two.command("kv", "put", "cli.a", "x", "--revision", "0"), 1, "exists with revision")
        page = json.loads(self.succeed(two.command("kv", "list", "cli.*", "--limit", "1", "-o", "json")).stdout)
        self.assertEqual(([each["text"] for each in page["entries"]], page["next"]), (["first"], "cli.b"))
        self.succeed(one.command("kv", "delete", "cli.a"))
        self.refuse(two.command("kv", "get", "cli.a"), 4, "no key 'cli.a'")
        wait_until("the deletion", lambda: "(deleted)" in watcher.text())

    @asynchronous
    async def test_subjects_reach_other_nodes_and_one_member_of_a_group(self, one, two):
        async with (
            collecting(two, two.messages("orders.>")) as everything,
            collecting(one, one.subscribe(subject="orders.*", queue_group="billing")) as here,
            collecting(two, two.subscribe(subject="orders.*", queue_group="billing")) as there,
        ):
            for number in range(40):
                await one.publish("orders.eu", number)
            await one.publish("orders.eu.raw", b"\xff\n", headers={"Trace": "ü"})
            await until(lambda: len(everything) == 41 and len(here + there) >= 40)
        self.assertEqual([int(each.payload) for each in everything[:40]], list(range(40)))
        self.assertEqual((everything[40].payload, everything[40].headers["Trace"]), (b"\xff\n", "ü"))
        self.assertEqual(sorted(here + there), list(range(40)))
        self.assertTrue(here and there)
        with self.assertRaises(ValueError):
            await one.publish("orders.*", 1)
        with self.assertRaises(MeshTimeout):
            await anext(one.subscribe(subject="silence", timeout=0.05))

    @asynchronous
    async def test_a_publisher_its_errors_and_its_death(self, one, two):
        @one.agent("news.ticker")
        async def ticker():
            for price in range(3):
                yield {"price": price}

        @one.agent("news.broken")
        async def broken(text: str) -> str:
            raise ValueError(text)

        async with collecting(two, two.messages("mesh.*.news.broken")) as notices:
            events = [event async for event in one.subscribe(agent="news.ticker")]
            self.assertEqual(events, [{"price": 0}, {"price": 1}, {"price": 2}])
            with self.assertRaises(HandlerError):
                await one.call("news.broken", "no ink")
            while not await two.workers():
                await asyncio.sleep(0.05)
            await until(lambda: notices)
            await one.close()
            await until(lambda: len(notices) == 2)
        self.assertEqual([each.subject for each in notices], ["mesh.errors.news.broken", "mesh.death.news.broken"])
        error, death = (json.loads(each.payload) for each in notices)
        self.assertIn("no ink", error["message"])
        self.assertEqual((death["agent"], death["instance_id"]), ("news.broken", one.instance_id))

    @asynchronous
    async def test_sources_feed_handlers_and_a_key_opens_a_gate(self, one, two):
        seen = []
        await two.kv.put("task.old", Plan(steps=["old"]))

        @one.agent(sources=[one.kv_source("task.*", on_init="skip")])
        async def on_task(entry: KVEntry[Plan]) -> None:
            seen.append((entry.key, entry.operation, entry.value))

        @one.agent(sources=[one.subject_source("alerts.*")])
        async def on_alert(message: MeshMessage[Plan]) -> None:
            seen.append((message.subject, message.payload))

        @one.agent(active_when=one.kv_condition("incident", lambda value: value == b"open"))
        async def responder(text: str) -> str:
            return text

        await one.publish("alerts.bad", "not a plan")
        await one.publish("alerts.fire", Plan(steps=["run"]))
        await until(lambda: seen)
        await two.kv.put("task.new", Plan(steps=["new"]))
        await two.kv.delete("task.new")
        await until(lambda: len(seen) == 3)
        new = [("task.new", "PUT", Plan(steps=["new"])), ("task.new", "DELETE", None)]
        self.assertEqual(seen, [("alerts.fire", Plan(steps=["run"])), *new])
        with self.assertRaises(NotAvailable):
            await one.call("responder", "hello")
        await two.kv.put("incident", "open")
        while True:
            with contextlib.suppress(NotAvailable):
                return self.assertEqual(await one.call("responder", "hello"), "hello")

    @asynchronous
    async def test_large_values_pass_through_steps_children_and_streams(self, one, two):
        @one.agent("large.echo")
        async def echo(text: str) -> AsyncIterator[str]:
            yield text[:10]
            yield text[10:]

        @one.agent("large.parent")
        async def parent(text: str, ctx: Context) -> list[int | str]:
            backwards = await ctx.step("reverse", lambda: text[::-1])
            return [len(text), await ctx.call("large.echo", backwards)]

        await one._ready()
        text = random.Random(1).randbytes(600_000).hex()
        run = await one.start("large.parent", text)
        self.assertTrue(await two.get_run(run.id).result() == [len(text), text[::-1]])
        self.assertTrue("".join([chunk async for chunk in one.stream("large.echo", text)]) == text)

    @asynchronous
    async def test_state_is_found_again_through_another_node_and_worker(self, one, two):
        executed = []

        def note(word):
            executed.append(word)
            with open("/state/notes/words", "a") as words:
                words.write(word + " ")
            Path("/state/large").write_bytes(word.encode() * 300_000)

        async def diary(word: str, ctx: Context) -> list[int | str]:
            before = len(Path("/state/large").read_bytes()) if Path("/state/large").exists() else 0
            await ctx.step("note", note, word)
            if word == "two":
                await ctx.ask_human("Go on?", bool)
            return [before, Path("/state/notes/words").read_text()]

        one.agent(diary)
        self.assertEqual(await one.call("diary", "one", session="ann"), [0, "one "])
        self.assertEqual(await one.call("diary", "none"), [0, "none "])
        run = await one.start("diary", "two", session="ann")
        await run.wait()
        await one.close()
        two.agent(diary)
        await two._ready()
        await two.get_run(run.id).resume(True)
        self.assertEqual(await two.get_run(run.id).result(), [900_000, "one two "])
        self.assertEqual(await two.call("diary", "more"), [1_200_000, "none more "])
        self.assertEqual(executed, ["one", "none", "two", "more"])
        words = "/v1/agents/diary/files/notes/words?session=ann"
        self.assertEqual(self.nodes[2].request("GET", words).body, b"one two ")
        self.assertEqual(self.node.request("DELETE", "/v1/agents/diary/sessions/ann?runs=false").status, 204)
        self.assertEqual(self.nodes[2].request("GET", words).status, 404)

    def test_the_checkpointer_passes_langgraphs_suite(self):
        @checkpointer_test(name="MeshSaver")
        async def saver():
            with MeshSaver(AgentMesh(data=self.node.data), prefix="suite") as made:
                yield made

        report = asyncio.run(validate(saver))
        self.assertTrue(report.passed_all_base() and report.passed_all(), report.to_dict())

    def test_an_interrupted_graph_resumes_through_another_node(self):
        builder = StateGraph(Draft)
        builder.add_node("write", lambda _: {"log": ["x" * 1_200_000]})
        builder.add_node("review", lambda _: {"log": [interrupt("Publish?")]})
        builder.add_edge(START, "write").add_edge("write", "review")
        config = {"configurable": {"thread_id": "article"}}
        with MeshSaver(AgentMesh(data=self.nodes[0].data)) as saver:
            paused = builder.compile(checkpointer=saver).invoke({"log": []}, config)
        self.assertEqual(paused["__interrupt__"][0].value, "Publish?")
        with MeshSaver(AgentMesh(data=self.nodes[1].data)) as saver:
            graph = builder.compile(checkpointer=saver)
            done = asyncio.run(graph.ainvoke(Command(resume="yes"), config))
            self.assertEqual([len(each) for each in done["log"]], [1_200_000, 3])
            self.assertEqual([each.metadata["step"] for each in graph.get_state_history(config)], [2, 1, 0, -1])

    def test_updates_count_once_and_a_watch_goes_on_when_their_node_is_killed(self):
        victim = self.nodes[2]
        self.addCleanup(self.mesh.restart, [victim])

        async def main():
            async with AgentMesh([f"unix:{node.data}/api.sock" for node in reversed(self.nodes)]) as mesh:

                async def count():
                    for _ in range(10):
                        await mesh.kv.update("visits", lambda value: str(int(value) + 1), max_retries=100)

                await mesh.kv.put("visits", "0")
                async with collecting(mesh, mesh.kv.watch("visits")) as values:
                    counting = asyncio.gather(count(), count(), count())
                    await until(lambda: len(values) > 5)
                    victim.kill()
                    await counting
                    self.assertEqual(await mesh.kv.get("visits"), "30")
                    await until(lambda: values[-1] == "30")
                self.assertEqual(values, sorted(set(values), key=int))

        asyncio.run(asyncio.wait_for(main(), 4 * PATIENCE))
