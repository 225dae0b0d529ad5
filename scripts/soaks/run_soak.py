"""Takes a mesh through many runs, and exits with 1 unless the memory and the disk of each node level off.

The runs belong to Python agents, flows and a YAML agent with a scripted model. One in seven has a new session, and one
in ten has a reader that abandons its event stream. Runs and sessions expire after --retention. A worker is killed or
stopped, and replaced, every 5,000 runs. In the end, every run and every session must have expired.

The first third of the runs fills the caches. The last third is then compared with the second: the median of the
resident memory may be 10% higher, and the peak of the data directory 25%, since compactions make that rise and fall.
A short soak may therefore fail only because the caches are still filling.

MESHNODE names the binary. The workers need the SDK's dependencies, in MESHNODE_TEST_PYTHON or else in this Python.
"""

import argparse
import asyncio
import contextlib
import os
import statistics
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from meshlocal import PATIENCE, Failure, Mesh, Node
from run_costs import wait_leaders_spread
from soak_load import Load
from tool_model import tool_model

SAMPLES, ROWS, RESTART_EVERY = 300, 12, 5000
MEMORY_GROWTH_MAX, DISK_GROWTH_MAX = 1.1, 1.25


@dataclass(frozen=True)
class Sample:
    """The sizes are in MiB, one for each node. That of the disk is the peak since the sample before."""

    runs: int
    seconds: float
    memory: list[float]
    disk: list[float]


def directory_mebibytes(directory: Path) -> float:
    total = 0
    for parent, _, names in os.walk(directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):  # a compaction has deleted it
                total += 512 * os.lstat(os.path.join(parent, name)).st_blocks
    return total / (1 << 20)


def summary(samples: Sequence[Sample], index: int) -> tuple[float, float]:
    """The median memory and the peak disk of one node."""
    return statistics.median(each.memory[index] for each in samples), max(each.disk[index] for each in samples)


def print_row(first: str, second: str, cells: Iterable[str]) -> None:
    print(f"{first:>9} {second:>8}", *(f"{cell:>13}" for cell in cells), flush=True)


async def peak_disk(nodes: list[Node], load: Load, until_runs: int) -> list[float]:
    """A compaction keeps its input beside its output only briefly, so one look for each sample would often miss it."""
    peaks = [0.0] * len(nodes)
    while True:
        peaks = [max(peak, directory_mebibytes(node.data)) for peak, node in zip(peaks, nodes, strict=True)]
        if load.done >= until_runs:
            return peaks
        await asyncio.sleep(0.05)


async def watch(nodes: list[Node], load: Load, runs: int) -> list[Sample]:
    """Samples at equal numbers of runs, and prints a row for each part of the soak as it ends."""
    samples: list[Sample] = []
    began, row = time.monotonic(), SAMPLES // ROWS
    print("The median of the resident memory and the peak of the data directory since the row before, in MiB:")
    print_row("runs", "seconds", (f"{node.name} {what}" for node in nodes for what in ("memory", "disk")))
    for number in range(1, SAMPLES + 1):
        disk = await peak_disk(nodes, load, number * runs // SAMPLES)
        memory = [node.mebibytes("VmRSS") for node in nodes]
        samples.append(Sample(number * runs // SAMPLES, time.monotonic() - began, memory, disk))
        if number % row == 0:
            cells = (f"{value:.0f}" for index in range(len(nodes)) for value in summary(samples[-row:], index))
            print_row(f"{samples[-1].runs:,}", f"{samples[-1].seconds:.0f}", cells)
    return samples


def levels_off(names: Sequence[str], samples: Sequence[Sample]) -> bool:
    third, holds = len(samples) // 3, True
    runs = samples[-1].runs - samples[-third - 1].runs
    for index, name in enumerate(names):
        second, last = summary(samples[third:-third], index), summary(samples[-third:], index)
        limits = MEMORY_GROWTH_MAX, DISK_GROWTH_MAX
        for what, early, late, limit in zip(("memory", "disk"), second, last, limits, strict=True):
            is_level = late <= limit * early
            holds &= is_level
            print(
                f"{name} {what}: from {early:.0f} to {late:.0f} MiB, {late / early - 1:+.1%},"
                f" {(late - early) * (1 << 20) / runs:+,.0f} bytes a run: {'levels off' if is_level else 'GROWS'}"
            )
    return holds


def expires(node: Node, kind: str, seconds: float) -> bool:
    def is_empty() -> bool:
        response = node.request("GET", f"/v1/{kind}?limit=1")
        return bool(response.status == 200 and not response.json[kind] and not response.json.get("next"))

    try:
        node.wait_until(f"all {kind} have expired", is_empty, seconds, poll=1)
    except Failure as failure:
        print(failure, node.request("GET", f"/v1/{kind}?limit=5").body.decode(), sep="\n")
        return False
    print(f"all {kind} have expired")
    return True


async def soak(nodes: list[Node], load: Load, runs: int) -> list[Sample]:
    await load.start_workers()
    samples, _ = await asyncio.gather(watch(nodes, load, runs), load.run(min(RESTART_EVERY, runs // 4)))
    return samples


def main(arguments: Sequence[str]) -> bool:
    parser = argparse.ArgumentParser(
        prog="scripts/soak runs", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, default=300_000, help="that clients start; default: 300,000")
    parser.add_argument("--nodes", type=int, choices=[1, 3], default=1, help="default: 1")
    parser.add_argument("--retention", type=int, default=10, metavar="SECONDS", help="default: 10")
    options = parser.parse_args(arguments)
    if options.runs < SAMPLES or options.retention < 1:
        parser.error(f"--runs must be at least {SAMPLES}, and --retention at least 1")
    settings = {f"MESHNODE_{kind}_RETENTION": f"{options.retention}s" for kind in ("RUN", "SESSION")}
    with tool_model() as model, Mesh() as mesh:
        nodes = [mesh.create("alpha", environment=settings)]
        nodes += [mesh.join(name, environment=settings) for name in ["beta", "gamma"][: options.nodes - 1]]
        mesh.wait_replicas()
        wait_leaders_spread(nodes)
        load = Load(mesh, nodes, model, options.runs)
        try:
            samples = asyncio.run(soak(nodes, load, options.runs))
        except (Failure, OSError, EOFError) as error:
            raise Failure(
                "\n".join([f"after {load.done:,} runs: {error}", *(node.tail() for node in nodes)])
            ) from error
        print(f"{load.done:,} runs, {load.abandoned:,} abandoned streams, {load.workers.restarts} restarted workers")
        holds = [levels_off([node.name for node in nodes], samples)]
        holds += [expires(nodes[0], kind, options.retention + PATIENCE / 2) for kind in ("runs", "sessions")]
    return all(holds)
