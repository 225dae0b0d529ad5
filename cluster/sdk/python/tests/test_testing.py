"""The test kit."""

import asyncio
import time
from types import SimpleNamespace
from typing import Any

from meshnode import AgentMesh, BlockingContext, Context, InputFile, Mesh, MeshError
from meshnode.testing import FakeNode, _node, crash_at_every_step


async def test_only_an_unrecorded_step_and_effects_outside_steps_repeat(mesh: AgentMesh) -> None:
    effects: list[str] = []

    # Blocking steps of two children would run in two threads, in any order.
    async def label(item: str) -> None:
        effects.append(f"label {item}")

    @mesh.agent
    async def ship(item: str, ctx: Context) -> str:
        await ctx.step("label", label, item)
        return item.upper()

    @mesh.agent
    async def checkout(items: list[str], ctx: Context) -> list[str]:
        effects.append("careless")
        await ctx.step("charge", effects.append, "charge")
        await ctx.sleep(86_400)
        return await ctx.traverse(items, ship) if await ctx.ask_human("Ship?", bool) else []

    trials = await crash_at_every_step(mesh, checkout, ["a", "b"], effects=effects, answer=lambda _: True)

    assert len(trials) == 1 + 3 * 3 + 4 * 2
    assert trials[0].effects == ["careless", "charge", "label a", "label b"]
    for trial in trials[1:]:
        assert trial.crash is not None
        assert trial.output == ["A", "B"], trial
        assert trial.repeated_steps == ([trial.crash.key] if trial.crash.moment == "unrecorded" else []), trial
        assert ("careless" in trial.repeated_effects) == (trial.crash.run == "checkout"), trial
        assert ("charge" in trial.repeated_effects) == (trial.repeated_steps == ["charge#0"]), trial


async def test_a_slow_child_does_not_make_its_parent_repeat(mesh: AgentMesh, monkeypatch: Any) -> None:
    # To the node, each wait has already lasted for a minute.
    monkeypatch.setattr(_node, "time", SimpleNamespace(time=time.time, monotonic=lambda: time.monotonic() + 60))
    effects: list[str] = []

    @mesh.agent
    async def child(item: str, ctx: Context) -> None:
        await ctx.step("work", str, item)

    @mesh.agent
    async def parent(ctx: Context) -> None:
        effects.append("careless")
        await ctx.traverse(["a"], child)

    for trial in await crash_at_every_step(mesh, parent, effects=effects):
        has_crashed = trial.crash is not None and trial.crash.run == "parent"
        assert trial.effects == ["careless"] * (1 + has_crashed), trial


async def test_an_effect_with_a_value_of_its_own_run_is_no_repeat(mesh: AgentMesh) -> None:
    effects: list[object] = []

    @mesh.agent
    async def checkout(ctx: Context) -> None:
        await ctx.step("charge", lambda: effects.append(ctx.idempotency_key))
        await ctx.step("mail", effects.append, await ctx.uuid())

    for trial in await crash_at_every_step(mesh, checkout, effects=effects):
        positions = {"charge#0": [0], "mail#0": [1]}.get("".join(trial.repeated_steps), [])
        assert trial.repeated_effects == [trial.effects[position] for position in positions], trial


async def test_a_run_that_is_not_deterministic_is_reported(mesh: AgentMesh) -> None:
    @mesh.agent
    async def unstable(ctx: Context) -> None:
        await ctx.step("use", str, ctx.attempt)

    trials = await crash_at_every_step(mesh, unstable)
    assert [trial.error and trial.error.code for trial in trials] == [None, None, "diverged", "diverged"]


async def after(seconds: float, name: str) -> str:
    return await asyncio.sleep(seconds, name)


async def test_steps_and_children_end_in_several_orders() -> None:
    mesh = Mesh()

    @mesh.agent
    async def child(name: str) -> str:
        return name

    @mesh.agent
    async def collect(ctx: Context) -> str:
        calls: list[Any] = [
            ctx.step("a", after, 0, "a"),
            ctx.call(child, "b"),
            ctx.step("c", after, 0.05, "c"),
        ]
        return "".join([await each for each in asyncio.as_completed(calls)])

    trials = await crash_at_every_step(mesh, collect)
    assert {(trial.error, trial.difference) for trial in trials} == {(None, None)}
    assert {"abc", "cba"} < {trial.output for trial in trials}


async def test_a_replay_that_differs_only_in_an_unusual_order_is_reported() -> None:
    async def unstable(ctx: Context) -> int:
        first = await ctx.race([ctx.step("a", after, 0, "a"), ctx.step("b", after, 0.1, "b")])
        return ctx.attempt if first == "b" else 0

    difference = 'unstable: the run ended with {"output": 1}, and its replay with {"output": 2}'
    strict, lenient = Mesh(), AgentMesh()
    trials = await crash_at_every_step(strict, strict.agent(unstable))
    assert {(trial.error.code, trial.difference) for trial in trials if trial.error} == {("diverged", difference)}
    trials = await crash_at_every_step(lenient, lenient.agent(unstable))
    assert trials[0].difference == difference
    assert not any(trial.error or (trial.crash and trial.crash.key == "finish") for trial in trials)


async def test_the_clock_can_be_moved_by_hand(mesh: AgentMesh) -> None:
    @mesh.agent
    async def nap(ctx: Context) -> str:
        await ctx.sleep(3600)
        return "awake"

    async with FakeNode(mesh, skip_sleeps=False) as node:
        run = await mesh.start(nap)
        while not (await run.get()).steps:
            await asyncio.sleep(0.005)
        node.advance(3500)
        assert (await run.get()).status == "running"
        node.advance(100)
        assert await run.result() == "awake"


async def test_a_canceled_child_raises_the_error_of_a_real_node(mesh: AgentMesh) -> None:
    children: asyncio.Queue[str] = asyncio.Queue()

    @mesh.agent
    async def child(ctx: Context) -> bool:
        children.put_nowait(ctx.run_id)
        return await asyncio.Event().wait()

    @mesh.agent
    async def parent(ctx: Context) -> object:
        try:
            return await ctx.call(child)
        except MeshError as error:
            return [type(error).__name__, error.code, error.message]

    async with FakeNode(mesh):
        run = await mesh.start(parent)
        await mesh.get_run(await children.get()).cancel()
        assert await run.result() == ["MeshError", "child_canceled", "the run of child was canceled"]


async def test_steps_have_the_events_and_kinds_of_a_real_node(mesh: AgentMesh) -> None:
    @mesh.agent
    async def child(number: int) -> int:
        return number

    @mesh.agent
    async def parent(ctx: Context) -> None:
        await ctx.call(child, await ctx.step("count", int))
        await ctx.sleep(0.01)
        await ctx.ask_human("Go?")

    async with FakeNode(mesh):
        run = await mesh.start(parent)
        await run.wait()
        await run.resume("yes")
        await run.result()
        events = [each.data["kind"] if each.name == "step" else each.name async for each in run.events()]
        steps = (await run.get()).steps
    assert " ".join(events) == (
        "started step step agent started completed agent sleep sleep question input_required question completed"
    )
    assert [(step["name"], bool(step["child"]), bool(step["ended"])) for step in steps[:2]] == [
        ("count", False, True),
        ("child", True, True),
    ]


async def test_a_handler_and_its_child_read_the_files_of_the_run(mesh: AgentMesh) -> None:
    @mesh.agent(version=None)
    def child(_: str, ctx: BlockingContext) -> list[str]:
        return [file.read().decode() for file in ctx.files]

    @mesh.agent
    async def parent(text: str, ctx: Context) -> list[object]:
        [file] = ctx.files
        return [file.media_type, file.size, await file.read(), await ctx.call(child, text), await ctx.call(child, "")]

    async with FakeNode(mesh):
        output = await mesh.call(parent, "read", files=[InputFile("note.txt", b"tea")])
    assert output == ["text/plain", 3, "tea", ["tea"], []]
