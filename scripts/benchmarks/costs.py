"""Counts the turns, fsyncs and bytes of a Python run, a step and a child, summed over all nodes of a mesh.

Runs follow each other, and enter at the node of the worker. Bytes are those that nodes send each other, without gossip
and without what the idle mesh sends in the same time. Exits with 1 if a target is missed.
"""

import argparse
import asyncio
import json
import sys
import time

from agents import Figure, start_nodes
from meshlocal import Failure, Mesh, Node
from meshnode import AgentMesh, Context
from run_costs import Cost, average_cost, total, wait_leaders_spread

PARTS, IDLE_SECONDS = 10, 3


async def empty(value: int) -> int:
    return value + 1


async def steps(count: int, ctx: Context) -> int:
    value = 1
    for _ in range(count):
        value = await ctx.step("add", empty, value)
    return value


async def children(count: int, ctx: Context) -> int:
    value = 1
    for _ in range(count):
        value = await ctx.call("empty", value)
    return value


def count_costs(nodes: list[Node], runs: int) -> list[Figure]:
    def run(agent: str) -> None:
        response = nodes[0].request("POST", f"/v1/agents/{agent}/run", json.dumps({"input": PARTS}))
        if response.json.get("output") != PARTS + 1:
            raise Failure(f"a run of {agent} was answered with {response.status}: {response.body!r}")

    def cost(agent: str, count: int) -> Cost:
        return average_cost(nodes, lambda: run(agent), count, idle_bytes_per_second)

    before = total(nodes)
    time.sleep(IDLE_SECONDS)
    idle_bytes_per_second = (total(nodes) - before).bytes_sent / IDLE_SECONDS
    base = cost("empty", runs)
    step, child = ((cost(agent, max(1, runs // 4)) - base) / PARTS for agent in ("steps", "children"))
    figures = [Figure(f"{len(nodes)} nodes, idle, bytes sent", idle_bytes_per_second / 1024, "KiB/s")]
    for name, found, turns, fsyncs in (
        ("an empty run", base, 4, 16),
        ("a step", step, 1, None),
        ("a child", child, 5, None),
    ):
        label = f"{len(nodes)} nodes, {name}"
        figures += [
            Figure(f"{label}, turns", round(found.turns, 1), "", turns),
            Figure(f"{label}, fsyncs", found.fsyncs, "", fsyncs if len(nodes) == 3 else None),
            Figure(f"{label}, bytes sent", found.bytes_sent / 1024, "KiB"),
        ]
    return figures


async def measure(count: int, runs: int) -> list[Figure]:
    with Mesh() as mesh:
        nodes = start_nodes(mesh, count)
        wait_leaders_spread(nodes)
        worker = AgentMesh(data=nodes[0].data)
        for function in empty, steps, children:
            worker.agent(function)
        async with worker:
            return await asyncio.to_thread(count_costs, nodes, runs)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench costs", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[3, 5, 9], help="sizes of the meshes")
    parser.add_argument("--runs", type=int, default=200, help="empty runs on each mesh")
    options = parser.parse_args()
    if min(options.nodes) < 1 or options.runs < 1:
        parser.error("--nodes and --runs must be at least 1")
    is_missed = False
    for count in options.nodes:
        figures = asyncio.run(measure(count, options.runs))
        print(*figures, sep="\n", flush=True)
        is_missed |= any(figure.is_missed for figure in figures)
    sys.exit(1 if is_missed else 0)


if __name__ == "__main__":
    main()
