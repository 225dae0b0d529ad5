"""Measures flows of Python agents on three nodes, beside LangGraph with synchronous checkpoints in SQLite.

Every step adds one. The client and the worker share this process. Exits with 1 if a target is missed.
"""

import argparse
import asyncio
import importlib
import os
import statistics
import sys
import tempfile
import time
import uuid
from collections.abc import Awaitable, Callable
from typing import Any, TypedDict

from agents import Figure, start_nodes
from meshlocal import Failure, Mesh
from meshnode import AgentMesh, Context, flow
from run_costs import wait_leaders_spread

STEPS = 10


class State(TypedDict):
    value: int


async def median_ms(run: Callable[[], Awaitable[Any]], expected: int, rounds: int) -> float:
    """The first round warms up, and does not count."""
    times = []
    for _ in range(rounds + 1):
        began = time.perf_counter()
        if (result := await run()) != expected:
            raise Failure(f"the flow returned {result}, not {expected}")
        times.append((time.perf_counter() - began) * 1000)
    return statistics.median(times[1:])


async def langgraph(rounds: int) -> float:
    os.environ["LANGSMITH_TRACING"] = "false"
    graphs = importlib.import_module("langgraph.graph")
    savers = importlib.import_module("langgraph.checkpoint.sqlite.aio")

    async def step(state: State) -> State:
        return {"value": state["value"] + 1}

    with tempfile.TemporaryDirectory() as directory:
        async with savers.AsyncSqliteSaver.from_conn_string(f"{directory}/checkpoints.db") as saver:
            builder = graphs.StateGraph(State).add_sequence([(f"step{index}", step) for index in range(STEPS)])
            graph = builder.add_edge(graphs.START, "step0").compile(checkpointer=saver)

            async def run() -> Any:
                thread = {"configurable": {"thread_id": uuid.uuid4().hex}}
                return (await graph.ainvoke(State(value=0), thread, durability="sync"))["value"]

            return await median_ms(run, STEPS, rounds)


async def measure(nodes: Mesh, options: argparse.Namespace, peer: float) -> list[Figure]:
    wait_leaders_spread(start_nodes(nodes))
    mesh = AgentMesh(data=nodes.nodes[0].data)

    @mesh.agent
    async def add_one(value: int) -> int:
        return value + 1

    @mesh.agent
    async def with_steps(value: int, ctx: Context) -> int:
        for _ in range(STEPS):
            value = await ctx.step("add", add_one, value)
        return value

    async def flow_ms(steps: int, rounds: int) -> float:
        await flow.steps(*[add_one] * steps).apply(mesh, f"line{steps}")
        return await median_ms(lambda: mesh.call(f"line{steps}", 0), steps, rounds)

    async with mesh:
        short = await flow_ms(STEPS, options.rounds)
        inline = await median_ms(lambda: mesh.call(with_steps, 0), STEPS, options.rounds)
        long = await flow_ms(options.steps, 2)
    return [
        Figure(f"LangGraph, {STEPS} nodes, median", peer, "ms"),
        Figure(f"flow of {STEPS} Python agents, median", short, "ms", round(1.5 * peer, 1)),
        Figure(f"one Python agent with {STEPS} steps, median", inline, "ms"),
        Figure(f"time per step of {STEPS}", short / STEPS, "ms"),
        Figure(f"time per step of {options.steps}", long / options.steps, "ms"),
        Figure("ratio of the two", long / options.steps / (short / STEPS), "x", 1.25),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench flows", description=__doc__)
    parser.add_argument("--rounds", type=int, default=100, help="runs of each ten-step measurement")
    parser.add_argument("--steps", type=int, default=1000, help="steps of the long flow")
    options = parser.parse_args()
    if options.rounds < 1 or options.steps <= STEPS:
        parser.error(f"--rounds must be at least 1, and --steps more than {STEPS}")
    peer = asyncio.run(langgraph(options.rounds))
    with Mesh() as nodes:
        figures = asyncio.run(asyncio.wait_for(measure(nodes, options, peer), 600))
    print(*figures, sep="\n")
    sys.exit(1 if any(figure.is_missed for figure in figures) else 0)


if __name__ == "__main__":
    main()
