"""The part `costs` of scripts/bench actors: what the nodes do for a call. It includes what they do when idle."""

import collections
import contextlib
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

from actor_loads import LOADS, apply_load
from actor_nodes import MeshCounters
from actor_table import Row
from meshlocal import PATIENCE, Failure, Node
from process_costs import stored_groups
from run_costs import quiet_total

EVENTS = {"raw_syscalls:sys_enter": ("system calls", 55), "context-switches": ("context switches", 28)}
ENTRIES = {"one": 1, "hot": None, "one-reads": 0}


def log_entries(nodes: list[Node]) -> int:
    """All that the logs have ever had. Only a stopped node's data can be inspected, so this reads a copy."""
    quiet_total(nodes)
    with tempfile.TemporaryDirectory(dir=nodes[0].mesh.folder) as copy:
        shutil.copytree(nodes[-1].data, copy, ignore=shutil.ignore_patterns("*.sock"), dirs_exist_ok=True)
        return sum(group["replica"]["last"] for group in stored_groups(nodes[0].mesh, Path(copy)))


@contextlib.contextmanager
def kernel_events(nodes: list[Node]) -> Iterator[dict[str, int]]:
    """Has the counts of EVENTS once the block has ended."""
    counts: dict[str, int] = {}
    processes = ",".join(str(node.process.pid) for node in nodes)
    # perf counts while its command runs. This one says that it has begun, and ends with its input.
    command = ["perf", "stat", "-x,", "-e", ",".join(EVENTS), "-p", processes, "--", "sh", "-c", "echo; cat"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True) as perf:
        assert perf.stdout is not None
        if not perf.stdout.readline():
            raise Failure(f"perf cannot count system calls; run as root, or leave out costs:\n{perf.communicate()[1]}")
        yield counts
        report = perf.communicate(timeout=PATIENCE)[1]
    lines = [line.split(",") for line in report.splitlines()]
    counts |= {fields[2]: int(fields[0]) for fields in lines if len(fields) > 2 and fields[0].isdigit()}
    if counts.keys() != EVENTS.keys():
        raise Failure(f"perf has not counted {' and '.join(EVENTS)}:\n{report}")


async def costs(systems: Sequence[MeshCounters], seconds: float) -> list[Row]:
    found = collections.defaultdict[str, dict[str, list[float]]](dict)
    nodes = systems[0].nodes
    entries = log_entries(nodes)
    for counters in systems:
        for load in ENTRIES:
            calls = (await apply_load(counters, LOADS[load], seconds)).calls
            before, entries = entries, log_entries(nodes)
            found[load][counters.name] = [(entries - before) / calls]
    for counters in systems:
        with kernel_events(nodes) as counts:
            calls = (await apply_load(counters, LOADS["one"], seconds)).calls
        for event, count in counts.items():
            found[event][counters.name] = [count / calls]
    rows = [
        Row(f"log entries a call: {LOADS[load].label}", found[load], at_most=most) for load, most in ENTRIES.items()
    ]
    return rows + [
        Row(f"{name} a call: one caller", found[event], digits=0, at_most=most)
        for event, (name, most) in EVENTS.items()
    ]
