"""Measures a durable counter as an actor, beside PostgreSQL and NATS JetStream. One Python process calls them all.

Each system syncs two of three copies before it answers a write. Every counter is checked at the end.

  python, typescript   a class with methods, in one worker
  builtin              /meshnode/counter, which shows the speed of the log without a worker
  postgres             UPDATE ... RETURNING. It has no mailbox, so a send is a call. Each load first tries 2 to 64
                       connections, and then uses the fastest number.
  jetstream            a work queue, a Python consumer, and a conditional update of a key

The parts:

  speed    All systems stay up, and take turns at each load. A figure is the median of the rounds, and a ratio also has
           their range. The ratio of one caller compares the median times of a call.
  costs    log entries, and the system calls and context switches of the three nodes; needs perf, and root
  list     the time to add a text to a list of 10,000 texts of 100 bytes
  memory   A sweep calls new actors on a single node, each once. The growth of the resident memory over the first 50,000
           gives the size of an active actor. The peak is the sum of the node's and the worker's.

The targets apply to python and typescript. Exits with 1 if one is missed.
"""

import argparse
import asyncio
import contextlib
import math
import os
import shutil
import sys
from collections.abc import AsyncIterator

from actor_costs import costs
from actor_jetstream import jetstream_counters
from actor_loads import LOADS, Counters, add_to_each, check_stored
from actor_nodes import OURS, mesh_counters
from actor_postgres import postgres_counters
from actor_sizes import large_list, memory
from actor_speed import speed
from actor_table import Row, render
from meshlocal import Failure
from meshnode import MeshError
from targets import exit_status

PEERS = {"postgres": postgres_counters, "jetstream": jetstream_counters}
PARTS = ["speed", "costs", "list", "memory"]


async def on_three_copies(options: argparse.Namespace) -> AsyncIterator[list[Row]]:
    async with contextlib.AsyncExitStack() as stack:
        ours = await stack.enter_async_context(mesh_counters(options.ours, 3)) if options.ours else []
        systems: list[Counters] = [*ours]
        for name in options.peers:
            systems.append(await stack.enter_async_context(PEERS[name]()))
        for counters in systems:
            await add_to_each(counters)
        # This comes first, while the nodes have little data to copy.
        cost_rows = await costs(ours, options.seconds) if ours and "costs" in options.only else []
        if "speed" in options.only:
            yield await speed(systems, options.loads, options.repeat, options.seconds)
        yield cost_rows
        if "list" in options.only:
            yield await large_list(ours)
        for counters in systems:
            await check_stored(counters)


async def measure(options: argparse.Namespace, rows: list[Row]) -> None:
    """Adds to `rows` as it goes, so that a failure does not lose the earlier parts."""
    if set(options.only) != {"memory"}:
        async for part in on_three_copies(options):
            rows += part
    if "memory" in options.only:
        rows += await memory(options.ours, options.sweep)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/bench actors", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    systems = [*OURS, *PEERS]
    parser.add_argument("--only", choices=PARTS, nargs="+", action="extend", help="default: all parts")
    parser.add_argument("--systems", choices=systems, nargs="+", default=systems, help="default: all")
    parser.add_argument("--loads", choices=list(LOADS), nargs="+", default=list(LOADS), help="of speed; default: all")
    parser.add_argument("--repeat", type=int, default=4, help="rounds in which the systems alternate; default: 4")
    parser.add_argument("--seconds", type=float, default=2, help="of each load in a round; default: 2")
    parser.add_argument(
        "--sweep", type=int, default=50_000, help="actors; default: 50000, and the target is for 1000000"
    )
    options = parser.parse_args()
    if options.repeat < 1 or not 0 < options.seconds < math.inf or options.sweep < 100:
        parser.error("--repeat and --seconds must be positive, and --sweep at least 100")
    options.only, options.loads = options.only or PARTS, [name for name in LOADS if name in options.loads]
    options.ours = [name for name in OURS if name in options.systems]
    options.peers = [name for name in PEERS if name in options.systems and "speed" in options.only]
    if not options.ours and not options.peers:
        parser.error("only the part speed measures the peers")
    node = f"{os.environ['MESHNODE_TYPESCRIPT']}/bin/node"
    programs = {"postgres": "pg_config", "jetstream": "nats-server", "typescript": node, "costs": "perf"}
    for name in [*options.ours, *options.peers, *options.only]:
        if name in programs and not shutil.which(programs[name]):
            parser.error(f"{name} needs {programs[name]}; install it, or leave {name} out with --systems or --only")
    return options


def main() -> None:
    options, rows = parse_options(), list[Row]()
    try:
        asyncio.run(measure(options, rows))
    except (Failure, MeshError, OSError) as error:
        sys.exit(f"actors: FAILED: {str(error) or repr(error)}")
    finally:
        if rows:
            print(render(rows, options.ours + options.peers), flush=True)
    print("Every counter is right.")
    sys.exit(exit_status(any(row.missed() for row in rows)))


if __name__ == "__main__":
    main()
