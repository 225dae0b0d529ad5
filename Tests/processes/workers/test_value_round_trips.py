"""Generated values travel through a real node in every way. Each comes back equal, or is refused."""

import asyncio
import contextlib
import copy
import logging
import os
from collections import Counter
from datetime import datetime
from typing import Any
from unittest import mock
from zoneinfo import ZoneInfo

from agent_support import AgentCase
from generated_types import described, generate
from sdk_support import eventually

# isort: split
from meshnode import Actor, Context, Mesh, MeshError, method
from meshnode._values import _exact, _notes

logging.getLogger("meshnode").setLevel(logging.CRITICAL)
FIRST_SEED, SEEDS = int(os.environ.get("VALUE_SEED", "0")), int(os.environ.get("VALUE_SEEDS", "46"))
AT_ONCE = 23
"""A worker has at most 256 agents and actors, and a trial has 11."""
OUTPUTS = ("output", "handle", "ephemeral", "result")
"""A client's call gets an `output`, and a parent a `result`."""
WAYS = ("state", "argument", "reply", "callback", "input", "child", "start", "successor", "answer", "step", *OUTPUTS)
"""A `child` gets an input from a run, and a `start` from an actor. An `answer` is a reply to a run."""


class Trial:
    """One generated value, with an actor and agents of its type."""

    def __init__(self, mesh: Mesh, prefix: str, seed: int) -> None:
        self.mesh, self.seed, self.name = mesh, seed, f"{prefix}-{seed}"
        self.shape, self.value = generate(seed)
        self.arrived: dict[str, Any] = {}
        self.refused: dict[str, str] = {}
        self.keeper: Any = None
        try:
            self.keeper = self._serve_keeper()
        except TypeError as error:
            self.refused["state"] = str(error)
        self.porter = self._serve_porter()
        self.agents = self._serve_agents()

    def given(self) -> Any:
        return copy.deepcopy(self.value)

    def _serve_keeper(self) -> type:
        trial = self

        @self.mesh.actor(f"/{self.name}/keeper", name=f"{self.name}-keeper", retry=1)
        class Keeper(Actor[self.shape.annotation]):
            @method
            async def put(self) -> None:
                self.state = trial.given()
                self.ctx.stop()

            @method
            async def touch(self) -> None:
                self.state.value = self.state.value

            @method(readonly=True)
            async def look(self) -> None:
                trial.arrived["state"] = self.state

        return Keeper

    def _serve_porter(self) -> type:
        trial, kind = self, self.shape.annotation

        @self.mesh.actor(f"/{self.name}/porter", name=f"{self.name}-porter", retry=1)
        class Porter(Actor):
            @method
            async def take(self, value: kind) -> None:
                trial.arrived["argument"] = value

            @method
            async def give(self) -> kind:
                return trial.given()

            @method
            async def ring(self) -> None:
                self.ctx.send(self.me.nothing(), on_reply=self.me.hear(trial.given()))

            @method
            async def launch(self) -> None:
                self.ctx.start(trial.agents["start"], trial.given(), on_error=self.me.fail())

            async def fail(self) -> None:
                trial.refused["start"] = f"{self.ctx.error.code}: {self.ctx.error.message}"

            @method
            async def nothing(self) -> None: ...

            async def hear(self, value: kind) -> None:
                trial.arrived["callback"] = value

        return Porter

    def _serve_agents(self) -> dict[str, Any]:
        kind = self.shape.annotation

        async def input(value: kind) -> None:
            self.arrived["input"] = value

        async def child(value: kind) -> None:
            self.arrived["child"] = value

        async def parent(ctx: Context) -> None:
            await ctx.call(self.agents["child"], self.given())

        async def start(value: kind) -> None:
            self.arrived["start"] = value

        async def successor(value: kind | None, ctx: Context) -> None:
            if value is None:
                await ctx.continue_as_new(self.given())
            self.arrived["successor"] = value

        async def result(ctx: Context) -> None:
            value = await ctx.call(self.agents["output"])
            self.arrived.setdefault("live result", value)
            await ctx.sleep(2.1)
            self.arrived["result"] = value

        async def answer(ctx: Context) -> None:
            self.arrived["answer"] = await ctx.call(self.porter.at().give())

        async def step(ctx: Context) -> None:
            value = await ctx.step("make", lambda: self.given(), returns=kind)
            await ctx.sleep(2.1)  # The run parks, so a replay goes on from here.
            self.arrived["step"] = value

        async def output() -> kind:
            return self.given()

        functions = input, child, parent, start, successor, result, answer, step, output
        agents = {}
        for each in functions:
            try:
                agents[each.__name__] = self.mesh.agent(f"{self.name}.{each.__name__}")(each)
            except TypeError as error:
                if each is not output:
                    raise
                self.refused |= dict.fromkeys(OUTPUTS, str(error))
        return agents

    async def send(self, way: str) -> None:
        if way in self.refused:
            return
        try:
            await getattr(self, f"_send_{way}")()
        except MeshError as error:
            self.refused[way] = f"{error.code}: {error.message}"

    async def _send_state(self) -> None:
        await self.mesh.ask(self.keeper.at().put())
        try:
            await self.mesh.ask(self.keeper.at().touch())
            await self.mesh.ask(self.keeper.at().look())
        except MeshError as error:
            self.arrived["state"] = f"it has committed, and then {error}"

    async def _send_argument(self) -> None:
        await self.mesh.ask(self.porter.at().take(self.given()))

    async def _send_reply(self) -> None:
        try:
            self.arrived["reply"] = await self.mesh.ask(self.porter.at().give())
        except MeshError as error:
            if error.code != "invalid_output":
                raise
            self.arrived["reply"] = f"it has committed, and then {error}"

    async def _send_callback(self) -> None:
        async def has_arrived() -> bool:
            return "callback" in self.arrived

        await self.mesh.ask(self.porter.at().ring())
        await eventually(has_arrived)

    async def _send_input(self) -> None:
        await self.mesh.call(self.agents["input"], self.given())

    async def _send_child(self) -> None:
        await self.mesh.call(self.agents["parent"])

    async def _send_start(self) -> None:
        async def has_arrived() -> bool:
            return "start" in self.arrived or "start" in self.refused

        await self.mesh.ask(self.porter.at().launch())
        await eventually(has_arrived)

    async def _send_successor(self) -> None:
        await self.mesh.call(self.agents["successor"])

    async def _send_result(self) -> None:
        await self.mesh.call(self.agents["result"])
        live, replayed = (described(self.arrived[each], is_public=True) for each in ("live result", "result"))
        assert live == replayed, f"seed {self.seed}: a replay got {replayed}, and not {live}"

    async def _send_handle(self) -> None:
        self.arrived["handle"] = await (await self.mesh.start(self.agents["output"])).result()

    async def _send_ephemeral(self) -> None:
        self.arrived["ephemeral"] = await self.mesh.call(self.agents["output"], delivery="ephemeral")

    async def _send_answer(self) -> None:
        await self.mesh.call(self.agents["answer"])

    async def _send_step(self) -> None:
        await self.mesh.call(self.agents["step"])

    async def _send_output(self) -> None:
        self.arrived["output"] = await self.mesh.call(self.agents["output"])

    def verdict(self, way: str) -> str:
        if way in self.refused:
            is_named = "/value" in self.refused[way] or "field" in self.refused[way] or "utf-8" in self.refused[way]
            is_right = is_named and not self.shape.is_everyday and way not in self.arrived
            return "refused" if is_right else f"seed {self.seed}, {way}: refused with {self.refused[way]}"
        sent, got = (described(each, is_public=way in OUTPUTS) for each in (self.value, self.arrived[way]))
        return "equal" if sent == got else f"seed {self.seed}, {way}: {sent} has become {got}"


class RoundTrips(AgentCase):
    def verdicts(self, prefix: str, seeds: range, ways: tuple[str, ...] = WAYS) -> Counter[str]:
        async def batch(some: range) -> list[str]:
            mesh = Mesh(data=self.node.data, drain_timeout=2)
            trials = [Trial(mesh, prefix, seed) for seed in some]
            async with mesh:
                for way in ways:
                    await asyncio.wait_for(asyncio.gather(*(each.send(way) for each in trials)), 120)
            return [each.verdict(way) for each in trials for way in ways]

        batches = (seeds[start : start + AT_ONCE] for start in range(0, len(seeds), AT_ONCE))
        return Counter(verdict for some in batches for verdict in asyncio.run(batch(some)))

    def test_each_value_comes_back_equal_or_is_refused(self) -> None:
        verdicts = self.verdicts("real", range(FIRST_SEED, FIRST_SEED + SEEDS))
        equal, refused = verdicts.pop("equal", 0), verdicts.pop("refused", 0)
        self.assertFalse(verdicts, "\n".join(verdicts))
        self.assertGreater(equal, len(WAYS) * SEEDS / 2)
        self.assertGreater(refused, len(WAYS) * SEEDS / 20)

    def test_a_large_output_keeps_its_note_and_a_plain_caller_sees_none(self) -> None:
        mesh, seen = Mesh(data=self.node.data, drain_timeout=2), []
        moment = datetime(2027, 3, 24, 9, tzinfo=ZoneInfo("Europe/Paris"))

        @mesh.agent
        async def many_times() -> list[datetime]:
            return [moment] * 20_000

        @mesh.agent
        async def reads_times(ctx: Context) -> None:
            seen.append({each.tzinfo for each in await ctx.call(many_times)})
            await ctx.sleep(2.1)

        async def main() -> str:
            async with mesh:
                await mesh.call(reads_times)
                run = await mesh.start(many_times)
                seen.append({each.tzinfo for each in await run.result()})
                return run.id

        view = self.get(f"/v1/runs/{asyncio.run(main())}")
        self.assertEqual(seen, [{moment.tzinfo}] * max(2, len(seen)))
        self.assertEqual((view["output"][0], "exact" in view), (moment.isoformat(), False))

    def test_it_catches_planted_bugs(self) -> None:
        bugs = {
            "classes": [mock.patch.object(_exact._Comparison, "_of_classes", lambda *_: None)],
            "zones": [
                mock.patch.object(_notes, "_in_zone", lambda time, _: time),
                mock.patch.object(_exact, "_of_times", lambda *_: None),
            ],
        }
        for name, patches in bugs.items():
            with self.subTest(name), contextlib.ExitStack() as planted:
                for patch in patches:
                    planted.enter_context(patch)
                verdicts = self.verdicts(name, range(AT_ONCE), ("state", "argument"))
                for way in "state", "argument":
                    self.assertTrue([each for each in verdicts if f"{way}: " in each and "has become" in each], way)
