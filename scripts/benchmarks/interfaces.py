"""Times the common operations of actors, tables, runs, sessions and the store through every interface, on three nodes.

Each operation has a usual size and ten times that. The interfaces alternate, and every result is checked. A cell has
the median milliseconds at both sizes, or "none" if the interface has no such operation. The inputs are random, and an
order has about 250 bytes as JSON.

  python, typescript, swift   that SDK's client, which calls a worker in the same language
  http                        plain requests from Python, to the Python worker
  cli                         one process for each operation, to the Python worker. Its start is included.

The last column names the gaps: a time that grows more than 15 times, or that is more than 3 times the fastest
interface's at the large size. The start of the command line does not count towards a gap.
"""

import argparse
import asyncio
import collections
import contextlib
import os
import random
import statistics
import sys
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import aiohttp

from actor_nodes import expect, spawn_worker
from agents import start_nodes
from interface_cases import FEATURES, Case, Inputs, Scene
from interface_clients import HTTP, CommandLine, Interface, Program, Python
from meshlocal import Failure, Mesh
from meshnode import AgentMesh, MeshError
from process_costs import cpu_seconds

INTERFACES = ["python", "typescript", "swift", "http", "cli"]
GROWTH_MAX, SLOWNESS_MAX = 15, 3
LABEL_WIDTH, CELL_WIDTH = 48, 15


@dataclass(frozen=True)
class Rig:
    interfaces: dict[str, Interface]
    http: HTTP
    nodes: list[int]
    """The ids of their processes."""
    workers: dict[str, int]
    start_ms: float
    """The time of a command that does next to nothing."""


@contextlib.asynccontextmanager
async def start_rig(names: list[str]) -> AsyncIterator[Rig]:
    here, swift = Path(__file__).parent, os.environ["CONFORMANCE"]
    typescript = [f"{os.environ['MESHNODE_TYPESCRIPT']}/bin/node", str(here / "interface_sdk.ts")]
    commands = {
        "python": [sys.executable, str(here / "interface_worker.py")],
        "typescript": typescript,
        "swift": ["env", "TIMED=worker", swift],
    }
    async with contextlib.AsyncExitStack() as stack:
        node, *_ = nodes = start_nodes(mesh := stack.enter_context(Mesh()), 3)
        mesh.wait_settled()
        url, token = node.addresses["http"], (node.data / "admin.token").read_text().strip()
        languages = [name for name in commands if name in ["python", *names]]
        workers = {name: spawn_worker(name, node, commands[name], MESHNODE_API_KEY=token) for name in languages}
        session = aiohttp.ClientSession(url, headers={"Authorization": f"Bearer {token}"})
        http, cli = HTTP(await stack.enter_async_context(session)), CommandLine(node)
        python = Python(node, await stack.enter_async_context(AgentMesh(url, data=node.data)))
        interfaces: dict[str, Interface] = {"python": python, "http": http, "cli": cli}
        if "typescript" in names:
            lacks = {*python.lacks, "put_artifact", "get_artifact"}
            interfaces["typescript"] = Program("typescript", node, [*typescript, url], lacks)
        if "swift" in names:
            lacks = {*python.lacks, *(case.operation for case in FEATURES["sessions"] + FEATURES["store"])} - {"talk"}
            interfaces["swift"] = Program("swift", node, ["env", "TIMED=client", swift], lacks)
        start = statistics.median(cli.command("kv", "list", read=str).seconds for _ in range(5))
        processes = [each.process.pid for each in nodes]
        yield Rig({name: interfaces[name] for name in names}, http, processes, workers, 1000 * start)


async def measure(rig: Rig, case: Case, size: int, inputs: Inputs, repeat: int) -> dict[str, dict[str, float]]:
    """The median milliseconds of each interface: the time, and the CPU time of each party. One round warms up."""
    able = {name: each for name, each in rig.interfaces.items() if case.operation not in each.lacks}
    scenes = {language: Scene(inputs, rig.http, size, language) for language in rig.workers}
    rounds = collections.defaultdict[str, list[list[float]]](list)
    for _ in range(1 + repeat):
        for name, interface in able.items():
            request = await case.prepare(scenes[language := case.language_of(interface)])
            worker, nodes = cpu_seconds([rig.workers[language]]), cpu_seconds(rig.nodes)
            outcome = await interface.perform(case.operation, request.key, request.given)
            worker, nodes = cpu_seconds([rig.workers[language]]) - worker, cpu_seconds(rig.nodes) - nodes
            rounds[name].append([outcome.seconds, outcome.cpu, worker, nodes])
            found, wanted = outcome.result, request.wanted
            if not request.is_ordered:
                found, wanted = sorted(found), sorted(wanted)
            expect(f"{name}: {case.label.format(size)}", found, wanted)
            if request.verify:
                await request.verify()
    return {
        figure: {name: 1000 * statistics.median(each[index] for each in found[1:]) for name, found in rounds.items()}
        for index, figure in enumerate(["time", "client", "worker", "nodes"])
    }


def gaps(usual: dict[str, float], large: dict[str, float], start_ms: float) -> list[str]:
    fastest = min(large.values(), default=0)
    growth = {name: large[name] / usual[name] for name in large}
    slowness = {name: (large[name] - (start_ms if name == "cli" else 0)) / fastest for name in large}
    return [
        *(f"{name} grows {factor:.0f}x" for name, factor in growth.items() if factor > GROWTH_MAX),
        *(f"{name} {factor:.1f}x the fastest" for name, factor in slowness.items() if factor > SLOWNESS_MAX),
    ]


def report(label: str, cells: list[str], remark: str = "") -> None:
    print(label.ljust(LABEL_WIDTH), *(cell.rjust(CELL_WIDTH) for cell in cells), f"  {remark}", sep="", flush=True)


def cells_of(names: list[str], usual: dict[str, float], large: dict[str, float]) -> list[str]:
    return [f"{usual[name]:.1f} /{large[name]:5.0f}" if name in usual else "none" for name in names]


async def measure_all(options: argparse.Namespace) -> None:
    inputs, names = Inputs(options.seed), options.interfaces
    async with start_rig(names) as rig:
        print(f"The seed is {options.seed}. The command line takes {rig.start_ms:.0f} ms to start.")
        for feature, cases in FEATURES.items():
            chosen = [case for case in cases if {feature, case.operation} & set(options.only)]
            if chosen:
                report(f"{feature}, ms", names)
            for case in chosen:
                size = case.size // 10 if options.quick else case.size
                usual, large = [await measure(rig, case, each, inputs, options.repeat) for each in (size, 10 * size)]
                remarks = [] if options.quick else gaps(usual["time"], large["time"], rig.start_ms)
                label = "  " + case.label.format(f"{size:,} / {10 * size:,}")
                report(label, cells_of(names, usual["time"], large["time"]), ", ".join(remarks))
                for party in ("client", "worker", "nodes") if options.cpu else ():
                    report(f"    CPU time of the {party}", cells_of(names, usual[party], large[party]))


def parse_options() -> argparse.Namespace:
    operations = {feature: [case.operation for case in cases] for feature, cases in FEATURES.items()}
    parser = argparse.ArgumentParser(
        prog="scripts/bench interfaces",
        description=__doc__,
        epilog="operations:\n" + "\n".join(f"  {name:<10}{', '.join(each)}" for name, each in operations.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parts = [*FEATURES, *(operation for each in operations.values() for operation in each)]
    parser.add_argument(
        "--only", choices=parts, nargs="+", default=parts, metavar="PART", help="features or operations; default: all"
    )
    parser.add_argument("--interfaces", choices=INTERFACES, nargs="+", default=INTERFACES, help="default: all")
    parser.add_argument("--repeat", type=int, default=3, help="the rounds of each cell; default: 3")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="of the inputs; default: a new one")
    parser.add_argument("--cpu", action="store_true", help="also the CPU time of the client, the worker and the nodes")
    parser.add_argument("--quick", action="store_true", help="small sizes, which only show that the benchmark works")
    options = parser.parse_args()
    if options.repeat < 1:
        parser.error("--repeat must be at least 1")
    if options.quick:
        options.repeat = 1
    return options


def main() -> None:
    try:
        asyncio.run(measure_all(parse_options()))
    except (Failure, MeshError, OSError, aiohttp.ClientError) as error:
        sys.exit(f"interfaces: FAILED: {str(error) or repr(error)}")
    print("Every result is right.")


if __name__ == "__main__":
    main()
