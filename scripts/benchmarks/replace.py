"""Kills, wipes and rejoins each node of a mesh of three in turn. Exits with 1 if one takes over 15 s to be whole."""

import argparse
import shutil
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from meshlocal import Failure, Mesh, Node

TARGET_SECONDS = 15


def wait_replicated(node: Node) -> None:
    node.wait_until(
        "the mesh is replicated", lambda: node.request("GET", "/readyz?replicated=true").status == 200, poll=0.1
    )


def count(node: Node, counters: int, expected: int) -> None:
    """Adds 1 to every counter, which must then have the expected value."""

    def add(number: int) -> None:
        response = node.request("POST", f"/v1/call/meshnode/counter/{number}", '{"add":1}')
        if response.status != 200 or response.json["value"] != expected:
            raise Failure(f"counter {number} answers {response.status} {response.body!r}, not {expected}")

    with ThreadPoolExecutor(16) as pool:
        list(pool.map(add, range(counters)))


def replace(mesh: Mesh, node: Node, seed: Node) -> float:
    """Seconds from the start of the new node until every partition has three replicas again."""
    address = node.address
    node.kill()
    shutil.rmtree(node.data)
    began = time.monotonic()
    node.start("--bind", address, "--join", seed.address, "--token-file", mesh.token_file)
    wait_replicated(node)
    return time.monotonic() - began


def main() -> int:
    parser = argparse.ArgumentParser(prog="scripts/bench replace", description=__doc__)
    parser.add_argument("--rounds", type=int, default=6)
    parser.add_argument("--counters", type=int, default=1000)
    arguments = parser.parse_args()
    if arguments.rounds < 1:
        parser.error("--rounds must be at least 1")
    times = []
    with Mesh() as mesh:
        nodes = [mesh.create("alpha"), mesh.join("beta"), mesh.join("gamma")]
        wait_replicated(nodes[0])
        count(nodes[0], arguments.counters, 1)
        for number in range(arguments.rounds):
            node = nodes[number % 3]
            times.append(replace(mesh, node, seed=nodes[(number + 1) % 3]))
            print(f"{node.name} is whole after {times[-1]:.1f} s", flush=True)
            count(node, arguments.counters, number + 2)
    is_met = max(times) <= TARGET_SECONDS
    print(f"median {statistics.median(times):.1f} s, maximum {max(times):.1f} s")
    print(f"target {TARGET_SECONDS} s: {'met' if is_met else 'MISSED'}")
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
