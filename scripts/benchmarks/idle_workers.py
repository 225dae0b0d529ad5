"""Measures for scripts/bench idle --workers how much an idle node sends when every node has a worker.

All workers serve the same agents. Each mesh is first measured without them, which shows what they add.
"""

import asyncio
import contextlib
import math
import statistics
import time

import meshnode
from agents import Figure, measure_all, start_nodes
from meshlocal import Mesh, Node
from run_costs import metric_sum, wait_leaders_spread

AGENTS, GROWTH_MAX = 20, 2


async def echo(text: str) -> str:
    """Returns its input."""
    return text


async def sent_per_second(nodes: list[Node], settle: float, seconds: float) -> list[float]:
    def sample() -> list[tuple[float, float]]:
        series = "stream_bytes_sent_total", "datagram_bytes_sent_total"
        return [(metric_sum([node], *series), time.monotonic()) for node in nodes]

    await asyncio.sleep(settle)
    before = await asyncio.to_thread(sample)
    await asyncio.sleep(seconds)
    pairs = zip(before, await asyncio.to_thread(sample), strict=True)
    return [(late - early) / (ended - began) for (early, began), (late, ended) in pairs]


def wait_workers_listed(nodes: list[Node]) -> None:
    def are_listed() -> bool:
        return len(nodes[0].request("GET", "/v1/workers").json["workers"]) == len(nodes)

    nodes[0].wait_until(f"{len(nodes)} workers are listed", are_listed, poll=0.5)


async def traffic(count: int, settle: float, seconds: float) -> tuple[list[float], list[float]]:
    """Of each node, without workers and with them."""
    with Mesh() as mesh:
        nodes = start_nodes(mesh, count)
        wait_leaders_spread(nodes)
        without = await sent_per_second(nodes, settle, seconds)
        async with contextlib.AsyncExitStack() as stack:
            for node in nodes:
                worker = meshnode.Mesh(data=node.data, drain_timeout=2, state="off")
                for number in range(AGENTS):
                    worker.agent(f"department.agent_{number}")(echo)
                await stack.enter_async_context(worker)
            # In a thread, because the workers must go on answering their nodes.
            await asyncio.to_thread(wait_workers_listed, nodes)
            rates = await sent_per_second(nodes, settle, seconds)
            await asyncio.to_thread(wait_workers_listed, nodes)
    return without, rates


def main(small: int, large: int, settle: float, seconds: float) -> None:
    async def measure(_: str) -> list[Figure]:
        figures, means = [], []
        for count in small, large:
            without, rates = await traffic(count, settle, seconds)
            means.append(statistics.mean(rates))
            figures += [
                Figure(f"{count} nodes without workers, sent by a node, mean", statistics.mean(without), "B/s"),
                Figure(f"{count} nodes with workers of {AGENTS} agents, mean", means[-1], "B/s"),
                Figure(f"{count} nodes with workers of {AGENTS} agents, highest", max(rates), "B/s"),
            ]
        return [*figures, Figure(f"mean with workers, {large} nodes of {small}", means[1] / means[0], "x", GROWTH_MAX)]

    measure_all(["idle"], measure, math.inf, meshnode.MeshError)
