"""Generated nodes of a LangGraph fail, ask and start over, and each of their orders must be paid exactly once.

`BOOK_SEEDS=FIRST:COUNT` chooses other seeds.
"""

import asyncio
import functools
import logging
import os
import random
import unittest
from collections import Counter
from pathlib import Path
from typing import Any, TypedDict
from unittest import mock

from langgraph.graph import START, StateGraph
from langgraph.types import RetryPolicy, interrupt

from agent_support import AgentCase
from sdk_support import eventually, with_mesh

# isort: split
from meshnode import Context, MeshError
from meshnode._langgraph._tries import TriedNode
from meshnode._state._files import Files
from meshnode.langgraph import MeshSaver

logging.getLogger("meshnode").setLevel(logging.ERROR)
POLICY = RetryPolicy(initial_interval=0, jitter=False, retry_on=OSError, max_attempts=20)
KINDS = ("plain", "async", "timed")


STORIES: list["Story"] = []


def pay(number: int, item: str) -> str:
    (paid := STORIES[number].paid).append(item)
    return f"{item} {len(paid)}"


class State(TypedDict):
    receipts: list[str]


class Story:
    """One node. `faults` says, for each place in it, which of the passes over that place fail."""

    def __init__(self, seed: int) -> None:
        draw, self.number = random.Random(seed), len(STORIES)
        STORIES.append(self)
        self.kind = KINDS[seed % len(KINDS)]
        self.actions = [draw.choice(["pay tea", "pay tea", "pay jam", "request rice", "note"]) for _ in range(5)]
        for _ in range(2):
            self.actions.insert(draw.randint(1, len(self.actions)), "ask")
        self.faults = [{number for number in range(6) if draw.random() < 0.15} for _ in self.actions]
        self.passes: Counter[int] = Counter()
        self.paid: list[str] = []
        self.owed = [action.split()[1] for action in self.actions if " " in action]

    def act(self, place: int, step: Any, request: Any) -> Any:
        """Returns what the step or the request returns, or None."""
        self.passes[place] += 1
        if self.passes[place] - 1 in self.faults[place]:
            raise OSError("it is down")
        verb, _, item = self.actions[place].partition(" ")
        if verb == "pay":
            return step("pay", pay, self.number, item, once=True)
        if verb == "request":
            return request(item)
        if verb == "ask":
            interrupt(f"Go on at {place}?")
        with open("/state/notes", "a") as file:
            file.write(str(place))
        return None

    def expected(self) -> Any:
        notes = "".join(str(place) for place, action in enumerate(self.actions) if " " not in action)
        return [[f"{item} {number}" for number, item in enumerate(self.owed, 1)], notes], self.owed


async def is_parked(run: Any) -> bool:
    return "parked" in ((await run.get()).waiting_for or "")


class GraphBooks(AgentCase):
    def serve(self, mesh):
        """Returns a function that plays a seed, and returns what has happened and what should have."""
        saver = MeshSaver(mesh, ask=True)
        self.addCleanup(saver.close)

        @mesh.actor("/graph-till/{key}")
        class Till:
            async def on_receive(self, message: list[Any]) -> str:
                return pay(*message)

        @mesh.agent
        async def shopping(number: int, ctx: Context) -> list[Any]:
            story, loop = STORIES[number], asyncio.get_running_loop()
            places = range(len(story.actions))

            def request(item):
                return mesh.ask("/graph-till/a", [number, item])

            def blocking_request(item):
                return asyncio.run_coroutine_threadsafe(request(item), loop).result()

            def plain(_):
                receipts = [story.act(place, ctx.blocking.step, blocking_request) for place in places]
                return {"receipts": [each for each in receipts if each]}

            async def awaiting(_):
                calls = (story.act(place, ctx.step, request) for place in places)
                return {"receipts": [await each for each in calls if each is not None]}

            options = {"timeout": 600} if story.kind == "timed" else {}
            builder = StateGraph(State)
            builder.add_node("work", plain if story.kind == "plain" else awaiting, retry_policy=POLICY, **options)
            graph = builder.add_edge(START, "work").compile(checkpointer=saver)
            start = {"receipts": []}
            state = await (asyncio.to_thread(graph.invoke, start) if story.kind == "plain" else graph.ainvoke(start))
            return [state["receipts"], Path("/state/notes").read_text()]

        async def play(seed, parks=False):
            story = Story(seed)
            run = await mesh.start(shopping, story.number, session=f"story{story.number}")
            while (info := await run.wait()).questions:
                if parks:
                    parks = False
                    await eventually(functools.partial(is_parked, run))
                await run.resume(True)
            try:
                return (await run.result(), story.paid), story.expected()
            except MeshError:
                return (info.error, story.paid), story.expected()

        return play

    @with_mesh
    async def test_each_order_is_paid_once(self, mesh):
        first, count = map(int, os.environ.get("BOOK_SEEDS", "0:6").split(":"))
        play, seeds = self.serve(mesh), range(first, first + count)
        async with mesh:
            outcomes = await asyncio.gather(*(play(seed, parks=seed % 2 == 1) for seed in seeds))
        for seed, outcome in zip(seeds, outcomes, strict=True):
            with self.subTest(seed=seed):
                self.assertEqual(*outcome)

    @with_mesh
    async def test_the_search_finds_planted_bugs(self, mesh):
        play = self.serve(mesh)
        bugs = {
            "tries share their keys": mock.patch.object(TriedNode, "_scope_of_try", lambda node: node._scope),
            "appends stay": mock.patch.object(Files, "take_back", lambda *_: None),
        }
        async with mesh:
            for name, bug in bugs.items():
                with self.subTest(bug=name), bug:
                    outcomes = await asyncio.gather(*map(play, (0, 3, 6)))
                    self.assertTrue(any(found != expected for found, expected in outcomes))


if __name__ == "__main__":
    unittest.main()
