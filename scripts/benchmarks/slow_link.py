"""Times short runs while large puts share slow links with them. Needs root and tc. Exits with 1 if a target is missed.

Three nodes are in network namespaces, each of which sends at a limited rate. The runs start at all nodes in turn.
"""

import argparse
import asyncio
import contextlib
import io
import json
import random
import statistics
import tarfile
import time
from collections.abc import Callable

from agent_client import apply
from agents import Figure, Host, measure_all, start_nodes
from meshlocal import Failure, Mesh, Node
from namespaces import Wire, run, unavailable
from run_costs import quiet_total, wait_leaders_spread
from tool_model import agent_definition

ECHO = "{apiVersion: meshnode/v1, kind: Flow, metadata: {name: echo}, spec: {flow: []}}"
PUT_SECONDS, QUIET_SECONDS = 600, 3


def put(node: Node, session: int, size: int) -> None:
    archive, member = io.BytesIO(), tarfile.TarInfo("noise")
    member.size = size
    with tarfile.open(fileobj=archive, mode="w") as tar:
        tar.addfile(member, io.BytesIO(random.Random(session).randbytes(size)))
    path = f"/v1/agents/coder/sessions/{session}/workspace"
    if (response := node.request("PUT", path, archive.getvalue(), timeout=PUT_SECONDS)).status != 200:
        raise Failure(f"a put failed: {response.body!r}")


def time_runs(nodes: list[Node], when: str, is_done: Callable[[], bool]) -> list[Figure]:
    times: list[float] = []
    while not (times and is_done()):
        began = time.monotonic()
        response = nodes[len(times) % len(nodes)].request("POST", "/v1/agents/echo/run", b'{"input": 1}')
        if response.status != 200:
            raise Failure(f"a run failed {when}: {response.body!r}")
        times.append(1000 * (time.monotonic() - began))
        time.sleep(0.1)
    return [
        Figure(f"a run {when}, p50", statistics.median(times), "ms"),
        Figure(f"a run {when}, the longest of {len(times)}", max(times), "ms"),
    ]


async def beside_puts(nodes: list[Node], options: argparse.Namespace) -> list[Figure]:
    size = options.megabytes * 1_000_000
    before, began = quiet_total(nodes), time.monotonic()
    puts = asyncio.gather(*(asyncio.to_thread(put, nodes[0], n, size // options.puts) for n in range(options.puts)))
    figures = await asyncio.to_thread(time_runs, nodes, "during the puts", puts.done)
    await puts
    return [
        *figures,
        Figure("time for the puts", time.monotonic() - began, "s"),
        Figure("bytes between the nodes, of the puts' size", (quiet_total(nodes) - before).bytes_sent / size, "x", 3),
    ]


async def measure(options: argparse.Namespace) -> list[Figure]:
    if reason := unavailable():
        raise Failure(reason)
    with contextlib.closing(Wire(3)) as wire, Mesh() as mesh:
        nodes = start_nodes(mesh, hosts=[Host(host.address, host.prefix) for host in wire.hosts])
        wait_leaders_spread(nodes)
        coder = agent_definition("coder", "127.0.0.1:1", 1)  # It never runs.
        coder["spec"]["tools"] = [{"name": "workspace", "type": "builtin"}]
        apply(nodes, "coder", json.dumps(coder))
        apply(nodes, "echo", ECHO)
        for host in wire.hosts:
            limit = f"tc qdisc add dev eth0 root tbf rate {options.megabits}mbit burst 16k latency 20ms"
            run(*host.prefix, *limit.split())
        end = time.monotonic() + QUIET_SECONDS
        return time_runs(nodes, "on idle links", lambda: time.monotonic() > end) + await beside_puts(nodes, options)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench slow_link", description=__doc__)
    parser.add_argument("--megabits", type=int, default=20, help="what a node can send in a second")
    parser.add_argument("--megabytes", type=int, default=32, help="the size of all puts together")
    parser.add_argument("--puts", type=int, default=4, help="how many are under way at once")
    options = parser.parse_args()
    if min(options.megabits, options.megabytes, options.puts) < 1:
        parser.error("--megabits, --megabytes and --puts must be positive")
    measure_all(["slow link"], lambda _: measure(options), 2 * PUT_SECONDS)


if __name__ == "__main__":
    main()
