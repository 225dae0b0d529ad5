"""Measures a label search, a bulk cancel and the end of a stall, on three nodes. Exits with 1 if a target is missed.

The searched runs are flows without steps, in batches of 100 with one label each. The canceled runs wait for a worker.
The stall ends when the run completes, counted from the moment that the node lists the fitting worker.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from agent_client import apply, start_run
from meshlocal import MARK, Failure, Mesh, Node, Spawned, wait_until

SEARCH_MS, CANCEL_SECONDS, STALL_SECONDS = 50, 10, 2
BATCH, SEARCHES, CLIENTS = 100, 21, 16
AGENT = """
from meshnode import AgentMesh, Context
mesh = AgentMesh()

@mesh.agent
async def order(number: int, ctx: Context) -> bool:
    await ctx.step("{step}", abs, number)
    return await ctx.ask_human("Ship it?", bool)
"""


def ask(node: Node, method: str, path: str, body: object = None) -> Any:
    response = node.request(method, path, None if body is None else json.dumps(body), timeout=600)
    if response.status >= 300:
        raise Failure(f"{path} answered {response.status}: {response.body[:400]!r}")
    return response.json


def in_parallel(action: Callable[[int], object], count: int) -> None:
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(action, range(count)))


def start_worker(mesh: Mesh, node: Node, step: str) -> subprocess.Popen[bytes]:
    """Returns once the node lists the worker."""
    file, output = mesh.folder / f"order_{step}.py", mesh.folder / f"worker.{len(mesh.spawned)}"
    file.write_text(AGENT.format(step=step))
    environment = {**os.environ, MARK: str(mesh.folder), "MESHNODE_NODE": f"unix:{node.data}/api.sock"}
    with output.open("wb") as log:
        command = [sys.executable, "-m", "meshnode", "worker", str(file)]
        process = subprocess.Popen(command, env=environment, stdout=log, stderr=log)
    mesh.spawned.append(Spawned(process, output))
    wait_until("the worker attaches", lambda: ask(node, "GET", "/v1/workers")["workers"], poll=0.01)
    return process


def stop_worker(node: Node, worker: subprocess.Popen[bytes]) -> None:
    worker.terminate()
    worker.wait(60)
    wait_until("the worker detaches", lambda: not ask(node, "GET", "/v1/workers")["workers"])


def measure_search(nodes: list[Node], count: int) -> bool:
    flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "empty"}, "spec": {"flow": []}}
    apply(nodes, "empty", json.dumps(flow))

    def run(number: int) -> None:
        body = {"input": number, "labels": {"batch": str(number // BATCH)}}
        ask(nodes[number % len(nodes)], "POST", "/v1/agents/empty/run", body)

    in_parallel(run, count)
    times = []
    for index in range(SEARCHES):
        batch = index * (count // BATCH) // SEARCHES
        start = time.perf_counter()
        runs = ask(nodes[0], "GET", f"/v1/runs?label=batch={batch}&limit=20")["runs"]
        times.append((time.perf_counter() - start) * 1000)
        if [run["labels"] for run in runs] != [{"batch": str(batch)}] * 20:
            raise Failure(f"the search for batch {batch} found {[run['labels'] for run in runs]}")
    median = statistics.median(times)
    print(
        f"label search in {count:,} runs: median {median:.1f} ms, longest {max(times):.1f} ms (target: {SEARCH_MS} ms)"
    )
    return median <= SEARCH_MS


def measure_cancel(mesh: Mesh, nodes: list[Node], count: int) -> bool:
    stop_worker(nodes[0], start_worker(mesh, nodes[0], "pay"))
    body = {"labels": {"batch": "queued"}}
    in_parallel(lambda number: start_run(nodes[number % len(nodes)], "order", {"input": number, **body}), count)
    wait_until("all are listed", lambda: ask(nodes[0], "POST", "/v1/runs/cancel?dry_run=true", body)["count"] == count)
    start = time.perf_counter()
    outcome = ask(nodes[0], "POST", "/v1/runs/cancel", body)
    seconds = time.perf_counter() - start
    if outcome["count"] != count:
        raise Failure(f"of {count} runs, the cancel reports {outcome}")
    print(f"canceling {count:,} queued runs: {seconds:.2f} s (target: {CANCEL_SECONDS} s)")
    return seconds <= CANCEL_SECONDS


def measure_stall(mesh: Mesh, node: Node, stalled_seconds: float) -> bool:
    worker = start_worker(mesh, node, "pay")
    path = "/v1/runs/" + ask(node, "POST", "/v1/agents/order/run", {"input": 1})["id"]
    stop_worker(node, worker)
    worker = start_worker(mesh, node, "renamed")
    ask(node, "POST", f"{path}/resume", {"input": True})
    wait_until("the run stalls", lambda: ask(node, "GET", path)["stalled"])
    stop_worker(node, worker)
    time.sleep(stalled_seconds)
    worker = start_worker(mesh, node, "pay")
    start = time.perf_counter()
    wait_until("the run completes", lambda: ask(node, "GET", path)["status"] == "completed", poll=0.01)
    seconds = time.perf_counter() - start
    stop_worker(node, worker)
    print(
        f"a run that was stalled for {stalled_seconds:g} s completes after {seconds:.2f} s (target: {STALL_SECONDS} s)"
    )
    return seconds <= STALL_SECONDS


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench operating", description=__doc__)
    parser.add_argument("--runs", type=int, default=100_000, help=f"runs to search in, at least {BATCH}")
    parser.add_argument("--queued", type=int, default=10_000, help="runs to cancel")
    parser.add_argument(
        "--stalled-for", type=float, default=10, metavar="SECONDS", help="until the fitting worker starts"
    )
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=3)
    parser.add_argument("--only", action="append", choices=["stall", "cancel", "search"], help="may be repeated")
    options = parser.parse_args()
    if options.runs < BATCH:
        parser.error(f"--runs must be at least {BATCH}")
    with Mesh() as mesh:
        nodes = [mesh.create("alpha"), *(mesh.join(name) for name in ["beta", "gamma"][: options.nodes - 1])]
        mesh.wait_members(len(nodes))
        mesh.wait_replicas()
        parts: dict[str, Callable[[], bool]] = {
            "stall": lambda: measure_stall(mesh, nodes[0], options.stalled_for),
            "cancel": lambda: measure_cancel(mesh, nodes, options.queued),
            "search": lambda: measure_search(nodes, options.runs),
        }
        results = [measure() for name, measure in parts.items() if name in (options.only or parts)]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
