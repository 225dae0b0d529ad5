"""Fills a mesh with agent runs, and measures what reading them costs. Exits with 1 if a target is missed.

A run belongs to a YAML agent: it has a question of 200 bytes, two calls of a scripted model, a tool call that executes
nothing, and an answer of 400 bytes. The mesh grows to a hundredth, a tenth and all of --runs. Each time, half of the
new runs are top-level, and then the others are the rows of one batch, so the newest runs are children.

At each size the nodes restart, so that pages find no freed memory, and then serve brief pages of runs. At the
full size the runs are exported, backed up, verified and restored. The state's size is that of the restored keys and
values, uncompressed. Rates divide it by the CPU time of the command and of the nodes together.
"""

import argparse
import asyncio
import contextlib
import functools
import json
import math
import statistics
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from urllib.parse import quote

from agent_client import apply
from agents import Figure, measure_all
from light_client import Connection
from meshlocal import PATIENCE, Failure, Mesh, Node
from process_costs import command_cost, cpu_seconds, reset_peak_memory, stored_groups
from rounds import Rate
from run_costs import wait_leaders_spread
from tool_model import agent_definition, text, tool_model

AGENT, QUESTION_BYTES, IN_FLIGHT = "clerk", 200, 200
PAGE, PAGE_SAMPLES = 50, 11
QUERIES = {"newest": "", "top-level": "&parent=none"}
PAGE_GROWTH_MAX, MEGABYTES_PER_SECOND = 2, 100
QUIET_CORES, QUIET_SECONDS = 0.05, 60


class Growth:
    def __init__(self, mesh: Mesh, model: str, options: argparse.Namespace) -> None:
        self.mesh, self.backup = mesh, options.backup or mesh.folder / "backup"
        self.nodes: list[Node] = [mesh.create("alpha"), *map(mesh.join, ["beta", "gamma"][: options.nodes - 1])]
        self.node = self.nodes[0]
        self.settle()
        apply(self.nodes, AGENT, json.dumps(agent_definition(AGENT, model, 1, type="client")))
        self.runs = self.batches = 0
        self.first_pages: dict[str, tuple[int, float]] = {}

    def nodes_cpu(self) -> float:
        return cpu_seconds(node.process.pid for node in self.nodes if node.running)

    def settle(self) -> None:
        """Waits for the leaders, and then for compactions to end, whose CPU time would count as a reader's."""
        self.mesh.wait_replicas()
        if len(self.nodes) > 1:
            wait_leaders_spread(self.nodes)
        deadline = time.monotonic() + QUIET_SECONDS
        while time.monotonic() < deadline:
            before = self.nodes_cpu()
            time.sleep(1)
            if self.nodes_cpu() - before < QUIET_CORES * len(self.nodes):
                return
        print(f"the nodes are still busy after {QUIET_SECONDS} s; the figures include that work", file=sys.stderr)

    async def add_top_level(self, count: int) -> None:
        numbers = iter(range(self.runs, self.runs + count))

        async def client(node: Node) -> None:
            with contextlib.closing(await Connection.open(node)) as connection:
                for number in numbers:
                    await connection.run(AGENT, input=text(number, QUESTION_BYTES))

        await asyncio.gather(*(client(self.nodes[index % len(self.nodes)]) for index in range(IN_FLIGHT)))
        self.runs += count

    async def add_batch(self, count: int) -> None:
        file = self.mesh.folder / "rows.jsonl"
        with file.open("w") as rows:
            rows.writelines(f'"{text(self.runs + row, QUESTION_BYTES)}"\n' for row in range(count))
        command_cost(self.node, "run", AGENT, "--each", file, "--output", file.with_name("results.jsonl"))
        self.runs, self.batches = self.runs + count, self.batches + 1

    async def fill(self, size: int) -> list[Figure]:
        figures, count = [], size - self.runs
        halves = (
            ("top-level runs", self.add_top_level, count // 2),
            ("rows of a batch", self.add_batch, (count + 1) // 2),
        )
        for kind, add, part in halves:
            cpu, began = self.nodes_cpu(), time.monotonic()
            await add(part)
            figures.append(Figure(f"adding {part:,} {kind}", time.monotonic() - began, "s"))
            figures.append(Figure("  CPU time of the nodes for each", 1000 * (self.nodes_cpu() - cpu) / part, "ms"))
        peak = max(node.mebibytes() for node in self.nodes)
        return [*figures, Figure("peak memory of the largest node while adding", peak, "MiB")]

    def watch_memory(self) -> Callable[[], float]:
        """Returns a function that gives the most memory that any node has added since this call."""
        for node in self.nodes:
            reset_peak_memory(node)
        before = {node: node.mebibytes("VmRSS") for node in self.nodes}
        return lambda: max(0, *(node.mebibytes() - resident for node, resident in before.items()))

    def page_milliseconds(self, query: str) -> float:
        """The nodes' CPU time until a reader has a full page, which may take several requests."""
        before, found, after = self.nodes_cpu(), 0, ""
        while found < PAGE:
            path = f"/v1/runs?brief=true&limit={PAGE - found}{query}{after}"
            response = self.node.request("GET", path, timeout=5 * PATIENCE)
            if response.status != 200:
                raise Failure(f"{path} answered {response.status}: {response.body[:400]!r}")
            page = response.json
            found += len(page["runs"])
            if found < PAGE and page["next"] is None:
                raise Failure(f"{path} ended the list after {found} runs")
            after = f"&after={quote(str(page['next']), safe='')}"
        return 1000 * (self.nodes_cpu() - before)

    async def pages(self, is_last: bool) -> list[Figure]:
        self.mesh.restart(self.nodes)
        self.settle()
        figures = []
        for name, query in QUERIES.items():
            added = self.watch_memory()
            first, later = self.page_milliseconds(query), list[float]()
            # A listing that grows with the data must not take minutes to say so.
            while len(later) < PAGE_SAMPLES and sum(later) < 5000:
                later.append(self.page_milliseconds(query))
            median = statistics.median(later)
            figures += [
                Figure(f"{self.runs:,} runs, page of {PAGE} {name} runs, CPU time", median, "ms"),
                Figure("  the first time", first, "ms"),
                Figure("  memory added to a node", added(), "MiB"),
            ]
            runs, smallest = self.first_pages.setdefault(name, (self.runs, median))
            if is_last:
                figures.append(
                    Figure(f"  CPU time, of that with {runs:,} runs", median / smallest, "x", PAGE_GROWTH_MAX)
                )
        return figures

    def command(self, name: str, *arguments: object) -> tuple[list[Figure], float]:
        """Its figures, and its CPU time with that of the nodes, if they run."""
        added, before = self.watch_memory() if self.node.running else None, self.nodes_cpu()
        cost = command_cost(self.node, *arguments)
        nodes = self.nodes_cpu() - before
        figures = [
            Figure(name, cost.seconds, "s"),
            Figure("  CPU time of the command", cost.cpu_seconds, "s"),
            Figure("  peak memory of the command", cost.peak_mebibytes, "MiB"),
        ]
        if added:
            figures += [
                Figure("  CPU time of the nodes", nodes, "s"),
                Figure("  memory added to a node", added(), "MiB"),
            ]
        return figures, cost.cpu_seconds + nodes

    async def export(self) -> list[Figure]:
        file = self.mesh.folder / "export.jsonl"
        figures, cpu = self.command("runs export", "runs", "export", "--output", file)
        with file.open("rb") as lines:
            ids = [json.loads(line)["id"] for line in lines]
        if not len(ids) == len(set(ids)) == self.runs + self.batches:
            raise Failure(f"the export has {len(ids)} lines with {len(set(ids))} of {self.runs + self.batches} runs")
        size = file.stat().st_size / 1e6
        return [*figures, Figure("  file", size, "MB"), Rate("  rate of the file", size / cpu, "MB/s")]

    async def backups(self) -> list[Figure]:
        restored = self.mesh.folder / "restored"
        steps: list[tuple[list[Figure], float, float | None]] = [(*self.command("backup", "backup", self.backup), None)]
        for node in self.nodes:
            node.kill()
        steps += [
            (*self.command("backup --verify", "backup", "--verify", self.backup), MEGABYTES_PER_SECOND),
            (*self.command("restore", "restore", self.backup, "--data", restored), MEGABYTES_PER_SECOND),
        ]
        state = sum(group["stateBytes"] for group in stored_groups(self.mesh, restored)) / 1e6
        figures = [
            Figure("state, uncompressed", state, "MB"),
            Figure("  for each run", 1000 * state / self.runs, "kB"),
            Figure("backup file", self.backup.stat().st_size / 1e6, "MB"),
        ]
        for found, cpu, target in steps:
            figures += [*found, Rate("  rate of the state", state / cpu, "MB/s", target)]
        return figures


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="scripts/bench growth", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, default=100_000, help=f"from {2 * PAGE} to 200,000; default: 100,000")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1)
    parser.add_argument("--backup", type=Path, metavar="FILE", help="keep the backup here, to restore the runs later")
    options = parser.parse_args()
    if not 2 * PAGE <= options.runs <= 200_000:
        parser.error(f"--runs must be from {2 * PAGE} to 200,000")
    if options.backup and not options.backup.parent.is_dir():
        parser.error(f"{options.backup.parent} is not a directory")
    # The smallest mesh must fill a page of top-level runs.
    sizes = [size for size in (options.runs // 100, options.runs // 10, options.runs) if size >= 2 * PAGE]
    with tool_model() as model, Mesh() as mesh:
        growth = Growth(mesh, model, options)
        parts: dict[str, Callable[[], Awaitable[list[Figure]]]] = {}
        for size in sizes:
            parts[f"filling to {size:,}"] = functools.partial(growth.fill, size)
            parts[f"pages of {size:,}"] = functools.partial(growth.pages, size == sizes[-1] != sizes[0])
        parts |= {"export": growth.export, "backup": growth.backups}
        measure_all(parts, lambda name: parts[name](), math.inf)


if __name__ == "__main__":
    main()
