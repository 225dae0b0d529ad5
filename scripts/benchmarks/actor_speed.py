"""The part `speed` of scripts/bench actors. The systems take turns at each load, and are compared round by round."""

import collections
import sys
from collections.abc import Sequence

from actor_loads import LOADS, Counters, Speed, apply_load, wait_handled
from actor_table import Row

TO_POSTGRES = {"one": 0.4, "spread": 0.5, "crowd": 0.8, "hot": 8, "sends": 0.8, "spread-reads": 0.4}
READS_TO_WRITES = 2

Rounds = dict[str, list[Speed]]
"""Of one load, by the system's name."""


def ratios(load: str, ours: Sequence[Speed], theirs: Sequence[Speed]) -> list[float]:
    """One caller is compared by the median time of a call, and several by the calls a second."""
    pairs = zip(ours, theirs, strict=True)
    if LOADS[load].callers == 1:
        return [their.median_ms / our.median_ms for our, their in pairs]
    return [our.calls / our.seconds / (their.calls / their.seconds) for our, their in pairs]


def rows_of(load: str, found: dict[str, Rounds]) -> list[Row]:
    rounds, label, writes = found[load], LOADS[load].label, load.removesuffix("-reads")
    if LOADS[load].callers == 1:
        rows = [Row(f"{label}, median ms", {name: [e.median_ms for e in own] for name, own in rounds.items()})]
    else:
        rates = {name: [e.calls / e.seconds for e in own] for name, own in rounds.items()}
        rows = [Row(f"{label}, a second", rates, digits=0)]
    if load in TO_POSTGRES and (base := rounds.get("postgres")):
        values = {name: ratios(load, own, base) for name, own in rounds.items() if own is not base}
        rows.append(Row("  speed, as a ratio to postgres", values, at_least=TO_POSTGRES[load]))
    if writes != load and writes in found:
        values = {name: ratios(load, own, found[writes][name]) for name, own in rounds.items()}
        rows.append(Row("  speed, as a ratio to writing calls", values, at_least=READS_TO_WRITES))
    return rows


async def speed(systems: Sequence[Counters], loads: Sequence[str], repeat: int, seconds: float) -> list[Row]:
    found: dict[str, Rounds] = {load: collections.defaultdict(list) for load in loads}
    for number in range(repeat):
        print(f"round {number + 1} of {repeat}", file=sys.stderr, flush=True)
        for load in loads:
            for counters in systems[:: -1 if number % 2 else 1]:
                await counters.tune(LOADS[load])
                found[load][counters.name].append(await apply_load(counters, LOADS[load], seconds))
                await wait_handled(counters)
    return [row for load in loads for row in rows_of(load, found)]
