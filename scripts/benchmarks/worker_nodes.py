"""Measures meshnode for scripts/bench workers, on a new mesh."""

import argparse
import asyncio
import contextlib
import itertools
import os
import sys
import time
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from agents import Figure, start_nodes
from meshlocal import Mesh, Node
from meshnode import ActorContext, AgentMesh, Context
from rounds import Rate
from run_costs import wait_leaders_spread
from workloads import (
    IN_FLIGHT,
    STEPS,
    Run,
    Work,
    add_one,
    count,
    expecting,
    measure_calls,
    measure_runs,
    per_second,
    report,
)

UNPARKED_MAX = 4000


@dataclass
class Bench:
    nodes: list[Node]
    worker: AgentMesh
    caller: AgentMesh


def connect(node: Node) -> AgentMesh:
    return AgentMesh(node.addresses["http"], data=node.data, slots=4 * IN_FLIGHT, drain_timeout=2)


@contextlib.asynccontextmanager
async def new_bench(options: argparse.Namespace, size: int = 3) -> AsyncIterator[Bench]:
    with Mesh(options.binary) as mesh:
        nodes = start_nodes(mesh, size, options.hosts)
        wait_leaders_spread(nodes)
        async with connect(nodes[0]) as worker, connect(nodes[0]) as caller:
            yield Bench(nodes, worker, caller)


async def serve_runs(bench: Bench) -> tuple[Run, Run, Run]:
    """An empty run, one with steps, and one with children."""

    @bench.worker.agent
    async def increment(value: int) -> int:
        return value + 1

    @bench.worker.agent
    async def chain(ctx: Context) -> int:
        value = 0
        for _ in range(STEPS):
            value = await ctx.step("increment", increment, value)
        return value

    @bench.worker.agent
    async def parent(ctx: Context) -> int:
        value = 0
        for _ in range(STEPS):
            value = await ctx.call(increment, value)
        return value

    await bench.worker.contract(parent)
    call = bench.caller.call
    return lambda: call(increment, 0), lambda: call(chain), lambda: call(parent)


async def runs(options: argparse.Namespace) -> list[Figure]:
    async with new_bench(options) as bench:
        return await measure_runs(*await serve_runs(bench), options)


async def languages(options: argparse.Namespace) -> list[Figure]:
    """The same runs, served by another process."""
    if getattr(options, "python", False):
        command = [sys.executable, str(Path(__file__).with_name("worker_agents.py"))]
    else:
        command = [f"{os.environ['MESHNODE_TYPESCRIPT']}/bin/node", str(Path(__file__).with_name("worker_agents.ts"))]
    async with new_bench(options) as bench:
        node, call = bench.nodes[0], bench.caller.call
        place = {"MESHNODE_NODE": node.addresses["http"], "MESHNODE_DATA": str(node.data)}
        worker = await asyncio.create_subprocess_exec(*command, env=os.environ | place)
        try:
            async with asyncio.timeout(60):
                while "parent" not in {agent.name for agent in await bench.caller.catalog()}:
                    await asyncio.sleep(0.1)
            return await measure_runs(
                lambda: call("increment", 0), lambda: call("chain"), lambda: call("parent"), options
            )
        finally:
            worker.kill()
            await worker.wait()


def cpu_seconds(node: Node) -> float:
    user, system = Path(f"/proc/{node.process.pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


async def cpu(options: argparse.Namespace) -> list[Figure]:
    """A step costs what it adds to an empty run. The targets are a third of what 0.2.0 needs on two cores."""
    async with new_bench(options, size=1) as bench:

        async def cpu_ms(work: Work) -> float:
            await per_second(work, options.seconds / 4)  # warms up
            before, began = cpu_seconds(bench.nodes[0]), time.perf_counter()
            done = await per_second(work, options.seconds) * (time.perf_counter() - began)
            return 1000 * (cpu_seconds(bench.nodes[0]) - before) / done

        empty, steps, _ = await serve_runs(bench)
        run, chain = await cpu_ms(expecting(1, empty)), await cpu_ms(expecting(STEPS, steps))
    return [
        Figure("one node's CPU time under load, for an empty run", run, "ms", 0.53),
        Figure("one node's CPU time under load, for a step", (chain - run) / STEPS, "ms", 0.17),
    ]


async def calls(options: argparse.Namespace) -> list[Figure]:
    async with new_bench(options) as bench, connect(bench.nodes[1]) as distant:
        bench.worker.agent(add_one)
        bench.worker.agent(count)
        await bench.worker.contract("count")
        return [
            *await measure_calls(bench.caller, options.seconds, delivery="ephemeral"),
            *await measure_calls(distant, options.seconds / 2, "ephemeral, through another node", delivery="ephemeral"),
            *await measure_calls(bench.caller, options.seconds / 2, "durable"),
        ]


async def sessions(options: argparse.Namespace) -> list[Figure]:
    """Each request goes to a session or an actor that did not exist, and waits for its durable answer."""
    numbers = itertools.count()
    async with new_bench(options) as bench:
        bench.worker.agent(add_one)

        @bench.worker.actor("/visits/{user}")
        class Visits:
            async def on_receive(self, message: None, ctx: ActorContext) -> int:
                ctx.state["count"] = visits = int(ctx.state.get("count", 0)) + 1
                return visits

        await bench.worker.contract("add_one")
        ways = {
            "new actors with state": expecting(1, lambda: bench.caller.ask(f"/visits/{next(numbers)}")),
            "new sessions, each with one run": expecting(
                {"value": 1}, lambda: bench.caller.call("add_one", {"value": 0}, session=f"s{next(numbers)}")
            ),
        }
        rates = {name: await per_second(work, options.seconds, 4 * IN_FLIGHT) for name, work in ways.items()}
    return [Rate(name, rate, "/s", 1000) for name, rate in rates.items()]


async def parked(options: argparse.Namespace) -> list[Figure]:
    """Runs wait for a person. Starting them ends early at the time limit, which misses the target."""
    unparked, numbers = set[int](), iter(range(options.parked))
    started: list[str] = []
    async with new_bench(options) as bench:

        @bench.worker.agent
        async def approval(number: int, ctx: Context) -> bool:
            try:
                return bool(await ctx.ask_human("Go on?", bool))
            finally:
                unparked.discard(number)

        async def start() -> None:
            while time.monotonic() < began + options.parked_seconds and (number := next(numbers, None)) is not None:
                while len(unparked) >= UNPARKED_MAX:
                    await asyncio.sleep(0.05)
                unparked.add(number)
                started.append((await bench.caller.start(approval, number, timeout=120)).id)

        await bench.worker.contract(approval)
        began = time.monotonic()
        await asyncio.gather(*(start() for _ in range(4 * IN_FLIGHT)))
        while unparked:
            await asyncio.sleep(0.1)
        took = time.monotonic() - began
        await asyncio.sleep(5)
        resident, peak = (max(node.mebibytes(field) for node in bench.nodes) for field in ("VmRSS", "VmHWM"))
        for run in map(bench.caller.get_run, started[:: max(1, len(started) // 20)]):
            await run.resume(True)
            await expecting(True, run.result)()
    return [
        Rate(f"runs parked in {took:.0f} s", len(started), "runs", options.parked),
        Figure(f"{len(started):,} parked runs, memory of the largest node", resident, "MiB", 512),
        Figure("peak memory of the largest node on the way", peak, "MiB"),
    ]


if __name__ == "__main__":
    report(runs, cpu, calls, sessions, languages, parked)
