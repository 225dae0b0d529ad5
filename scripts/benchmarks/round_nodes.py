"""Measures meshnode for scripts/bench round: the time on a running mesh, and the bytes on a new node."""

import argparse
import contextlib
import itertools
import json
import os
from collections.abc import AsyncIterator
from typing import Any, NamedTuple

import meshnode
from agent_client import apply
from agents import Figure
from meshlocal import Failure, Mesh, Node
from process_costs import cpu_seconds, stored_groups, written_bytes
from round_workload import (
    QUESTION,
    SHORT,
    Agent,
    round_name,
    run_seconds,
    stored_name,
    time_round,
    tool_result,
    warm_up,
)
from run_costs import quiet_total
from tool_model import SYSTEM, agent_definition
from workloads import report

WRITTEN_PER_KEPT = 4
# Too few to make the node flush and then drop its logs.
STORED_ROUNDS = 100


class Bytes(NamedTuple):
    state: int
    log: int
    disk: int


def apply_agents(nodes: list[Node], options: argparse.Namespace) -> None:
    """A YAML agent for each number of calls. The Python agent uses their models."""
    url = f"http://{options.model}/lookup/{options.result_bytes}"
    for calls in {SHORT, *options.calls}:
        name = f"calls-{calls}"
        apply(nodes, name, json.dumps(agent_definition(name, options.model, calls, type="webhook", url=url)))


@contextlib.asynccontextmanager
async def agents_at(data: str, options: argparse.Namespace) -> AsyncIterator[dict[str, Agent]]:
    mesh = meshnode.Mesh(data=data, drain_timeout=2)

    async def lookup(number: int) -> str:
        """Looks up a record."""
        return tool_result(number, options.result_bytes)

    @mesh.agent
    async def researcher(task: dict[str, Any], ctx: meshnode.Context) -> str:
        model, turns = f"calls-{task['calls']}", task["calls"] + 1
        return await ctx.chat(model, task["question"], system=SYSTEM, tools=[lookup], max_turns=turns)

    async with mesh:
        await mesh.contract(researcher)
        yield {
            "Python": lambda calls: mesh.call(researcher, {"question": QUESTION, "calls": calls}),
            "YAML": lambda calls: mesh.call(f"calls-{calls}", QUESTION),
        }


def named(name: str, kind: str) -> str:
    """The Python agent's figures have the names of the peers' figures, and so get the ratios."""
    return name if kind == "Python" else f"{name}, {kind} agent"


async def timing(options: argparse.Namespace) -> list[Figure]:
    figures = []
    async with agents_at(options.data, options) as agents:
        for kind in options.agents:
            await warm_up(agents[kind])
            for calls in options.calls:
                nodes, own = cpu_seconds(options.processes), cpu_seconds([os.getpid()])
                milliseconds, runs = await time_round(agents[kind], calls, options)
                nodes, own = cpu_seconds(options.processes) - nodes, cpu_seconds([os.getpid()]) - own
                figures.append(Figure(named(round_name(calls), kind), milliseconds, "ms"))
                for whose, spent in ("the nodes", nodes), ("the worker and caller", own):
                    name = named(f"{calls} calls, CPU time of {whose} for a round", kind)
                    figures.append(Figure(name, 1000 * spent / runs / calls, "ms"))
    return figures


async def bytes_after(runs: int, kind: str, calls: int, options: argparse.Namespace) -> Bytes:
    """Of a new node that has executed these runs.

    A node drops log entries only once their effects are in table files. So when it is killed, it still has every entry.
    When it is then started and stopped, it has the state that they leave.
    """
    with Mesh(options.binary) as mesh:
        node = mesh.create("alpha")
        mesh.wait_replicas()
        apply_agents([node], options)
        async with agents_at(str(node.data), options) as agents:
            disk = written_bytes(node)
            for _ in range(runs):
                await run_seconds(agents[kind], calls)
            quiet_total([node])
            disk = written_bytes(node) - disk
        node.kill()
        logs = [group["replica"] for group in stored_groups(mesh, node.data)]
        node.start()
        mesh.wait_replicas()
        quiet_total([node])
        node.stop()
        groups = stored_groups(mesh, node.data)
    if any(log["base"] for log in logs):
        raise Failure("the node has dropped log entries, so they cannot be counted; lower --calls or --result-bytes")
    if any(group["replica"]["applied"] < log["last"] for group, log in zip(groups, logs, strict=True)):
        raise Failure("the node stopped before it had applied its logs")
    return Bytes(sum(group["stateBytes"] for group in groups), sum(log["logBytes"] for log in logs), disk)


async def storage(options: argparse.Namespace) -> list[Figure]:
    figures, empty = [], await bytes_after(0, "Python", SHORT, options)
    for kind, calls in itertools.product(options.agents, options.calls):
        runs = max(1, STORED_ROUNDS // calls)
        found = await bytes_after(runs, kind, calls, options)
        kept, log = found.state - empty.state, found.log - empty.log
        figures.append(Figure(named(stored_name(calls), kind), kept / runs / 1024, "KiB"))
        for what, written, target in ("log entries", log, WRITTEN_PER_KEPT), ("disk blocks", found.disk, None):
            name = named(f"{calls} calls, {what} written, of the bytes kept", kind)
            figures.append(Figure(name, written / kept, "x", target))
    return figures


if __name__ == "__main__":
    report(timing, storage)
