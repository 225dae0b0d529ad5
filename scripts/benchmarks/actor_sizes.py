"""The parts `memory` and `list` of scripts/bench actors: many small actors, and a large one."""

import collections
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from actor_loads import ACTORS, add_to_each, check_stored
from actor_nodes import MeshCounters, export, mesh_counters
from actor_table import Row
from meshlocal import Failure
from meshnode import ActorCall
from run_costs import metric_sum

SAMPLE = 50_000
"""The growth up to this many actors gives the size of one."""
ITEM_BYTES, ITEMS, ADDITIONS = 100, 10_000, 20


def kibibytes(process: int, field: str) -> int:
    return int(Path(f"/proc/{process}/status").read_text().split(f"{field}:")[1].split()[0])


async def sweep(counters: MeshCounters, count: int) -> dict[str, float]:
    """Calls each of `count` new actors once."""
    processes = {"node": counters.nodes[0].process.pid} | ({"worker": counters.worker} if counters.worker else {})
    warm, sample = min(ACTORS, count // 10), min(SAMPLE, count)
    await add_to_each(counters, range(warm))
    before = {name: kibibytes(process, "VmRSS") for name, process in processes.items()}
    await add_to_each(counters, range(warm, sample))
    found: dict[str, float] = {"active": metric_sum(counters.nodes, "activations")}
    # The node may have ended some activations already.
    added = max(1, min(sample, found["active"]) - warm)
    found |= {name: (kibibytes(process, "VmRSS") - before[name]) / added for name, process in processes.items()}
    await add_to_each(counters, range(sample, count))
    found["peak"] = sum(kibibytes(process, "VmHWM") for process in processes.values()) / 1024
    await check_stored(counters)
    return found


async def memory(names: Sequence[str], count: int) -> list[Row]:
    """Each system gets a new mesh of one node, which leads and hosts every actor."""
    found = collections.defaultdict[str, dict[str, list[float]]](dict)
    for name in names:
        print(f"a sweep over {count:,} actors: {name}", file=sys.stderr, flush=True)
        async with mesh_counters([name], 1) as (counters,):
            for figure, value in (await sweep(counters, count)).items():
                found[figure][name] = [value]
    peak_max = 1024 if count >= 1_000_000 else None
    return [
        Row(f"active actors after {min(SAMPLE, count):,} calls", found["active"], digits=0),
        Row("  KiB for each in the node", found["node"], digits=1, at_most=6),
        Row("  KiB for each in the worker", found["worker"], digits=1, at_most=4),
        Row(f"sweep over {count:,}, peak MiB of both", found["peak"], digits=0, at_most=peak_max),
    ]


async def time_additions(counters: MeshCounters) -> list[float]:
    path, times = f"/{counters.name}-lists/large", []
    # In JSON, an item also has two quotes and a comma.
    items = [str(number).rjust(ITEM_BYTES - 3, "x") for number in range(ITEMS + ADDITIONS)]
    for first in range(0, ITEMS, 1000):
        await counters.client.ask(ActorCall(path, "extend", {"items": items[first : first + 1000]}))
    for item in items[ITEMS:]:
        began = time.perf_counter()
        await counters.client.ask(ActorCall(path, "extend", {"items": [item]}))
        times.append(1000 * (time.perf_counter() - began))
    if [each["value"] for each in await export(counters.nodes[0], path) if each.get("key") == "items"] != [items]:
        raise Failure(f"{path} does not have the items that were added")
    return times


async def large_list(systems: Sequence[MeshCounters]) -> list[Row]:
    times = {counters.name: await time_additions(counters) for counters in systems if counters.worker}
    return [Row("adding to a list of 1 MB, median ms", times, digits=1)]
