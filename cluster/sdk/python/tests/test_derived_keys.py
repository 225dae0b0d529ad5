"""Requests without a key, in a step or a turn, have their effects once. FakeNode honours keys."""

import asyncio
import contextlib
import os
import random
import threading
import uuid
from collections import Counter
from collections.abc import Callable
from typing import Any

import pytest
from pydantic import BaseModel, Field

from meshnode import (
    AgentMesh,
    BlockingContext,
    Conflict,
    Context,
    HandlerError,
    MeshTimeout,
    NotFound,
    Retry,
    SyncClient,
    _derived_keys,
)
from meshnode._derived_keys import DerivedKeys, deriving, key_for, marking_generated
from meshnode.testing import FakeNode, crash_at_every_step


class Crash(BaseException):
    """Ends an activation, so that its message is delivered again."""


def add_log(mesh: AgentMesh) -> list[Any]:
    """Adds the actor `/log/{key}`, which replies with the number of its messages, and returns those messages."""
    messages: list[Any] = []

    @mesh.actor("/log/{key}")
    class Log:
        async def on_receive(self, message: Any) -> int:
            messages.append(message)
            if message == "bad":
                raise ValueError(f"bad {len(messages)}")
            return len(messages)

    return messages


async def crash(node: FakeNode) -> None:
    node.crash()
    await asyncio.Event().wait()


def key_of(path: str = "/v1/agents/echo/run") -> str | None:
    with key_for(None, path, '{"input":"é"}'.encode()) as key:
        return key


def test_the_keys_are_those_of_the_worker_protocol() -> None:
    with deriving(lambda: ("step", "r1", "pay#0", "k1")):
        assert [key_of(), key_of()] == ["ba45e210b0f5eddd717be287c8fcedb1", "e31f1a1420c7fb2db42d8a30d7eed636"]
    with deriving(lambda: ("turn", "/a/b", "m1", "0")):
        assert key_of() == "5d2b86b76598df5a624b2d5b4b6eff6e"


def test_only_generated_fields_are_left_out_of_a_key() -> None:
    class Entry(BaseModel):
        id: uuid.UUID = Field(default_factory=uuid.uuid4, serialization_alias="ID")
        kind: str = Field(default_factory=lambda: "fee")
        tags: list[str] = Field(default_factory=list)

    def key(body: bytes) -> str | None:
        with deriving(lambda: ("step",)), key_for(None, "/a", body) as derived:
            return derived

    def body_of(entry: Entry) -> bytes:
        return f"[{entry.model_dump_json(by_alias=True)}]".encode()

    drawn, given = Entry(), Entry(id=uuid.UUID(int=1))
    assert key(marking_generated(body_of(drawn), [drawn])) == key(b'[{"kind":"fee","tags":[]}]')
    assert key(marking_generated(body_of(given), [given])) == key(body_of(given))


def test_only_a_limited_number_of_different_requests_get_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_derived_keys, "_REQUESTS_MAX", 1)
    with deriving(lambda: ("step",)):
        assert [key_of(path) is None for path in ("/a", "/b", "/a")] == [False, True, False]


def test_a_forked_process_derives_no_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    with deriving(lambda: ("step",)), monkeypatch.context() as patch:
        patch.setattr(os, "getpid", lambda: -1)
        assert key_of() is None


async def test_the_fake_node_takes_two_requests_with_one_key_for_one_message(mesh: AgentMesh) -> None:
    log = add_log(mesh)
    async with FakeNode(mesh) as node:
        assert [await mesh.ask("/log/a", "x", idempotency_key="1") for _ in range(2)] == [1, 1]
        assert await mesh.ask("/log/b", "x", idempotency_key="1") == 2
        with pytest.raises(Conflict):
            await mesh.ask("/log/a", "y", idempotency_key="1")
        assert len({await mesh.tell("/log/a", "told", idempotency_key="2") for _ in range(2)}) == 1
        assert await mesh.ask("/log/a", "told", idempotency_key="2") == 3
        for _ in range(2):
            with pytest.raises(HandlerError, match="bad 4"):
                await mesh.ask("/log/a", "bad", idempotency_key="3")
        for _ in range(2):
            await mesh.tell("/log/a", "later", delay=60, idempotency_key="4")
        node.advance(24 * 3600)
        assert await mesh.ask("/log/a", "x", idempotency_key="1") == 6
    assert log == ["x", "x", "told", "bad", "later", "x"]


async def test_the_key_of_a_run_fits_only_its_input(mesh: AgentMesh) -> None:
    @mesh.agent
    async def echo(text: str) -> str:
        return text

    async with FakeNode(mesh):
        assert [await mesh.call(echo, "a", idempotency_key="1") for _ in range(2)] == ["a", "a"]
        with pytest.raises(Conflict):
            await mesh.call(echo, "b", idempotency_key="1")


async def test_an_ask_that_times_out_gives_its_key(mesh: AgentMesh) -> None:
    began, may_end, turns = asyncio.Event(), asyncio.Event(), []

    @mesh.actor("/slow/{key}")
    class Slow:
        async def on_receive(self, message: str) -> int:
            turns.append(message)
            began.set()
            await may_end.wait()
            return len(turns)

    async with FakeNode(mesh):
        await mesh.tell("/slow/a", "first")
        await began.wait()
        with pytest.raises(MeshTimeout) as durable:
            await mesh.ask("/slow/a", "second", 0.05)
        with pytest.raises(MeshTimeout) as ephemeral:
            await mesh.ask("/slow/b", "other", 0.05, delivery="ephemeral")
        may_end.set()
        await mesh.ask("/slow/a", "second", idempotency_key=durable.value.details["idempotency_key"])
        await mesh.ask("/slow/a", "last")
    assert turns.count("second") == 1
    assert "idempotency_key" not in ephemeral.value.details


async def test_each_kind_of_request_has_its_effect_once(mesh: AgentMesh) -> None:
    effects = add_log(mesh)

    @mesh.agent
    async def child(name: str, ctx: Context) -> str:
        await ctx.step("note", mesh.ask, "/log/a", name)
        return await ctx.receive("go") if name == "start" else name

    @mesh.agent
    async def streamer(ctx: Context) -> Any:
        yield await ctx.step("note", mesh.ask, "/log/a", "stream")

    @mesh.agent
    async def parent(ctx: Context) -> None:
        async def send() -> None:
            await mesh.tell("/log/a", "tell")
            await mesh.call(child, "call")
            assert len([chunk async for chunk in mesh.stream(streamer)]) == 1
            run = await mesh.start(child, "start")
            await run.signal("go", "now")
            assert await run.result() == "now"

        await ctx.step("send", send)

    trials = await crash_at_every_step(mesh, parent, effects=effects)
    assert any("send#0" in trial.repeated_steps for trial in trials)
    for trial in trials:
        assert (trial.error, trial.effects) == (None, ["tell", "call", "stream", "start"]), trial.crash


async def test_a_thread_that_outlives_its_execution_repeats_no_effect(mesh: AgentMesh) -> None:
    log, loop = add_log(mesh), asyncio.get_running_loop()
    replayed, finished = threading.Event(), threading.Event()

    @mesh.agent
    def blocking(ctx: BlockingContext) -> list[int]:
        def send() -> list[int]:
            first = client.ask("/log/a", "x")
            if ctx.attempt == 1:
                loop.call_soon_threadsafe(node.crash)
                assert replayed.wait(30)
                client.ask("/log/a", "x")
                finished.set()
                return []
            replayed.set()
            assert finished.wait(30)
            return [first, client.ask("/log/a", "x")]

        return ctx.step("send", send)

    async with FakeNode(mesh) as node:
        with SyncClient(mesh.url) as client:
            assert await mesh.call(blocking) == [1, 2]
    assert log == ["x", "x"]


async def test_a_replay_sends_again_what_derives_no_key(mesh: AgentMesh) -> None:
    log = add_log(mesh)

    @mesh.agent
    async def sender(ctx: Context) -> None:
        async def send() -> None:
            await mesh.ask("/log/a", "derived")
            await mesh.ask("/log/a", "ephemeral", delivery="ephemeral")
            await mesh.ask("/log/a", "own key", idempotency_key=str(ctx.attempt))
            if ctx.attempt == 1:
                await crash(node)

        await mesh.ask("/log/a", "outside")
        await ctx.step("send", send)

    async with FakeNode(mesh) as node:
        await mesh.call(sender)
    assert Counter(log) == {"derived": 1, "ephemeral": 2, "own key": 2, "outside": 1}
    assert not any(frame.get("keyed") for _, frame in node.frames if frame.get("key") == "send#0")


async def test_a_task_that_outlives_its_turn_and_a_start_hook_derive_no_keys(mesh: AgentMesh) -> None:
    has_ended = asyncio.Event()
    found: dict[str, Any] = {}

    async def later() -> str | None:
        await has_ended.wait()
        return key_of()

    @mesh.actor("/spawning/{key}")
    class Spawning:
        def on_started(self) -> None:
            found["hook"] = key_of()

        async def on_receive(self) -> None:
            found["task"] = asyncio.create_task(later())

    async with FakeNode(mesh):
        await mesh.ask("/spawning/a")
        has_ended.set()
        assert (found["hook"], await found["task"]) == (None, None)


async def test_a_request_that_was_refused_leaves_its_key_to_the_next(mesh: AgentMesh) -> None:
    log = add_log(mesh)

    @mesh.agent
    async def insisting(ctx: Context) -> None:
        async def send() -> None:
            if ctx.attempt == 1:
                patterns, node._patterns = node._patterns, {}
                with pytest.raises(NotFound):
                    await mesh.ask("/log/a", "x")
                node._patterns = patterns
            await mesh.ask("/log/a", "x")
            if ctx.attempt == 1:
                await crash(node)

        await ctx.step("send", send)

    async with FakeNode(mesh) as node:
        await mesh.call(insisting)
    assert log == ["x"]


async def test_an_undo_has_keys_of_its_own(mesh: AgentMesh) -> None:
    effects = add_log(mesh)

    @mesh.agent(undo_on_failure=True)
    async def toggling(ctx: Context) -> None:
        async def toggle(*_: Any) -> None:
            await mesh.ask("/log/a", "toggle")

        await ctx.with_options(undo=toggle).step("toggle", toggle)
        raise ValueError("no")

    for trial in await crash_at_every_step(mesh, toggling, effects=effects):
        assert trial.effects == ["toggle", "toggle"], trial.crash


class Search:
    """Random programs that send few different messages, with crashes at random places between their requests.

    A program is a list of pairs: a message and `ask`, `tell` or `caught`, or a program and a way to execute it.
    """

    def __init__(self, mesh: AgentMesh, node: FakeNode) -> None:
        self.mesh, self.node, self.log = mesh, node, add_log(mesh)
        self.crashes: set[int] = set()
        self.places = 0

        @mesh.agent
        async def generated(program: list[Any], ctx: Context) -> list[int]:
            return await ctx.step("root", self.execute, program, ctx=ctx)

        @mesh.actor("/relay/{key}")
        class Relay:
            async def on_receive(_, program: list[Any]) -> list[int]:
                return await self.execute(program, None)

    @classmethod
    def program(cls, chance: random.Random, ways: list[str], depth: int = 2) -> list[Any]:
        program = []
        for way in chance.choices(["ask", "ask", "tell", "caught", *(ways if depth else ())], k=chance.randint(2, 3)):
            if way in ways:
                program.append([way, cls.program(chance, ["gather"] if way == "turn" else ways, depth - 1)])
            else:
                program.append([way, "bad" if way == "caught" else chance.choice("xy")])
        return program

    @classmethod
    def expected(cls, program: list[Any]) -> list[str]:
        """A second try sends only the messages again that have failed, and a turn catches its own failures."""
        messages = []
        for way, part in program:
            inner = [part] if isinstance(part, str) else cls.expected(part)
            if way == "turn":
                inner = [each.replace("bad", "caught") for each in inner]
            again = [each for each in inner if way == "gather" or (way.startswith("tries") and each == "bad")]
            messages += inner + again
        return messages

    async def execute(self, program: list[Any], ctx: Context | None) -> list[int]:
        """Returns the replies to its asks."""
        replies = []
        for way, part in program:
            replies += await self.perform(way, part, ctx)
            self.places += 1
            if self.places in self.crashes:
                if ctx is None:
                    raise Crash
                await crash(self.node)
        return replies

    async def perform(self, way: str, part: Any, ctx: Context | None) -> list[int]:
        if way == "ask":
            return [await self.mesh.ask("/log/a", part)]
        if way in ("tell", "caught"):
            with contextlib.suppress(HandlerError):
                await (self.mesh.tell if way == "tell" else self.mesh.ask)("/log/a", part)
            return []
        if way == "turn":
            return list(await self.mesh.ask("/relay/a", part))
        if way == "gather":
            tasks = [asyncio.create_task(self.execute(part, ctx)) for _ in range(2)]
            await asyncio.gather(*tasks, return_exceptions=True)
            return tasks[0].result() + tasks[1].result()
        assert ctx is not None
        if way == "step":
            return await ctx.step("inner", self.execute, part, ctx=ctx)

        async def failing() -> None:
            await self.execute(part, ctx)
            raise KeyError

        retry = Retry(2, delay=0)
        with contextlib.suppress(KeyError):
            if way == "tries":
                await ctx.with_options(retry=retry).step("tries", failing)
            await ctx.step("memory", failing, retry=retry)
        return []

    async def faults(self, seed: int) -> set[str]:
        chance = random.Random(seed)
        program = self.program(chance, ["gather", "turn", "step", "tries", "tries in memory"])
        expected = Counter(each.replace("caught", "bad") for each in self.expected(program))
        self.log.clear()
        self.places, self.crashes = 0, {chance.randint(1, 2 * expected.total()) for _ in range(3)}
        replies = await self.mesh.call("generated", program)
        await self.mesh.ask("/log/a", "end")
        seen = Counter(self.log[:-1])
        found = {"lost": expected - seen, "repeated": seen - expected, "stale": len(replies) > len(set(replies))}
        return {name for name, is_found in found.items() if is_found}


async def test_no_crash_loses_or_repeats_an_effect(mesh: AgentMesh) -> None:
    search = Search(mesh, node := FakeNode(mesh))
    async with node:
        for seed in range(20):
            assert not await search.faults(seed), f"seed {seed}"


def key_without_step(keys: DerivedKeys, request: str, number: int) -> str:
    return _derived_keys.digest(*keys._origin()[:2], request, str(number))


@pytest.mark.parametrize(
    ("name", "bug", "fault"),
    [
        ("take", lambda *_: 0, "stale"),
        ("key", key_without_step, "lost"),
        ("key", lambda *_: os.urandom(16).hex(), "repeated"),
    ],
)
async def test_the_search_finds_a_planted_bug(
    mesh: AgentMesh, monkeypatch: pytest.MonkeyPatch, name: str, bug: Callable[..., Any], fault: str
) -> None:
    monkeypatch.setattr(DerivedKeys, name, bug)
    search = Search(mesh, node := FakeNode(mesh))
    async with node:
        for seed in range(20):
            if fault in await search.faults(seed):
                return
    pytest.fail(f"no effect was {fault}")
