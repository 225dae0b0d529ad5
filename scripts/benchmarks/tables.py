"""Measures the tables of actors, beside PostgreSQL with two standbys. One Python process calls them all.

Each system syncs two of three copies before it answers a write. A row has 100 bytes. Every answer is checked, and so is
the number of stored rows at the end.

  python, typescript   a class with a table and a count, in one worker. The command line imports and exports, and
                       that language's client lists.
  postgres             One statement counts and inserts. With 64 callers it gets its fastest number of connections.
                       COPY imports and exports.

The parts:

  rows      appending a row and reading the newest 50, in a large table and in one of 100 rows. The calls alternate.
            Each round has a new small table, which grows by at most 100 rows.
  hot       64 callers append to the large table.
  restart   the first call of an actor after all nodes have restarted, and what it adds to the memory of the nodes
            and the worker. Actors without rows go first, and warm up the processes.
  bulk      importing, exporting and listing many small actors

The targets apply to python and typescript. Exits with 1 if one is missed, except with --quick.
"""

import argparse
import asyncio
import collections
import contextlib
import statistics
import sys
import time
from collections.abc import Awaitable, Callable, Sequence

import asyncpg

from actor_loads import CALLERS
from actor_nodes import LANGUAGES, expect
from actor_sizes import kibibytes
from actor_table import Row, render
from agents import start_nodes
from meshlocal import PATIENCE, Failure, Mesh
from meshnode import AgentMesh, MeshError
from peer_servers import postgres
from table_systems import Logs, MeshLogs, PostgresLogs
from targets import exit_status

PARTS = ["rows", "hot", "restart", "bulk"]
SMALL, LARGE = 100, "large"
EXPORT_RATE_OF_0_7 = 290
Figures = collections.defaultdict[str, dict[str, list[float]]]


def figures() -> Figures:
    return collections.defaultdict(lambda: collections.defaultdict(list))


def ratios(above: dict[str, list[float]], below: dict[str, list[float]], peer: str = "") -> dict[str, list[float]]:
    """Round by round. With `peer`, each system is compared with that one."""
    names = [name for name in above if name != peer and (peer or name) in below]
    return {name: [a / b for a, b in zip(above[name], below[peer or name], strict=True)] for name in names}


async def create(logs: Logs, log: str, rows: int) -> None:
    await logs.create(log, rows)
    logs.sizes[log] = rows


async def append(logs: Logs, log: str) -> None:
    least = logs.sizes[log] + 1
    if (number := await logs.append(log)) < least:
        raise Failure(f"{logs.name}: an append to {log} returned {number}, not at least {least}")
    logs.sizes[log] += 1


async def newest(logs: Logs, log: str) -> None:
    size = logs.sizes[log]
    expect(f"{logs.name}: the newest rows of {log}", await logs.newest(log), list(range(size, max(0, size - 50), -1)))


async def size(logs: Logs, log: str) -> None:
    expect(f"{logs.name}: the count of {log}", await logs.size(log), logs.sizes[log])


async def milliseconds(work: Callable[[Logs, str], Awaitable[None]], logs: Logs, log: str) -> float:
    began = time.perf_counter()
    await work(logs, log)
    return 1000 * (time.perf_counter() - began)


async def one_caller(systems: Sequence[Logs], options: argparse.Namespace) -> list[Row]:
    found = figures()
    for number in range(options.repeat):
        for logs in systems:
            await create(logs, small := f"small{number}", SMALL)
            for work in append, newest, size:
                times = collections.defaultdict[str, list[float]](list)
                for _ in range(options.calls):
                    for name, log in ("small", small), ("large", LARGE):
                        times[name].append(await milliseconds(work, logs, log))
                for name, values in times.items():
                    found[f"{work.__name__} {name}"][logs.name].append(statistics.median(values))
    rows = []
    for work, label in (append, "appending a row"), (newest, "reading the newest 50"):
        in_small, in_large = found[f"{work.__name__} small"], found[f"{work.__name__} large"]
        rows += [
            Row(f"{label}, {SMALL} rows, median ms", in_small),
            Row(f"  {options.rows:,} rows", in_large),
            Row("  large / small", ratios(in_large, in_small), at_most=1.2),
        ]
    return [
        *rows,
        Row("a read-only call, median ms", found["size large"]),
        Row("  reading 50 rows / that", ratios(found["newest large"], found["size large"]), at_most=2),
    ]


async def appends_per_second(logs: Logs, seconds: float) -> float:
    began, before = time.perf_counter(), logs.sizes[LARGE]

    async def caller() -> None:
        while time.perf_counter() < began + seconds:
            await append(logs, LARGE)

    await asyncio.gather(*(caller() for _ in range(CALLERS)))
    return (logs.sizes[LARGE] - before) / (time.perf_counter() - began)


async def hot(systems: Sequence[Logs], options: argparse.Namespace) -> list[Row]:
    for logs in systems:
        if isinstance(logs, PostgresLogs):
            tried = {}
            for count in 2, 4, 16, CALLERS:
                logs.room = asyncio.Semaphore(count)
                tried[count] = await appends_per_second(logs, options.seconds / 2)
            logs.room = asyncio.Semaphore(max(tried, key=lambda count: tried[count]))
    rates = figures()["rates"]
    for _ in range(options.repeat):
        for logs in systems:
            rates[logs.name].append(await appends_per_second(logs, options.seconds))
    return [
        Row(f"{CALLERS} callers append to one actor, per second", rates, digits=0),
        Row("  beside postgres", ratios(rates, rates, "postgres"), at_least=2),
    ]


async def restart(systems: Sequence[MeshLogs], options: argparse.Namespace) -> list[Row]:
    if not systems:
        return []
    nodes, found, warm = systems[0].nodes, figures(), [f"warm{number}" for number in range(options.calls)]
    for logs in systems:
        for log in *warm, "empty":
            await create(logs, log, 0)
    for _ in range(options.repeat):
        addresses = [node.addresses for node in nodes]
        for node in nodes:
            node.kill()
        for node, known in zip(nodes, addresses, strict=True):
            node.flags = ["--http", known["http"].removeprefix("http://")]
            node.start("--bind", known["advertise"], wait=False)
        for node in nodes:
            await asyncio.to_thread(node.wait_ready)
        await asyncio.to_thread(nodes[0].mesh.wait_replicas)
        for logs in systems:
            processes = [logs.worker, *(node.process.pid for node in nodes)]
            for log in warm:
                await size(logs, log)
            for log in "empty", LARGE:
                before = sum(kibibytes(process, "VmRSS") for process in processes)
                found[f"{log} ms"][logs.name].append(await milliseconds(size, logs, log))
                found[f"{log} KiB"][logs.name].append(sum(kibibytes(each, "VmRSS") for each in processes) - before)

    def excess(unit: str) -> dict[str, list[float]]:
        empty, large = found[f"empty {unit}"], found[f"{LARGE} {unit}"]
        return {name: [a - b for a, b in zip(large[name], empty[name], strict=True)] for name in large}

    # A single call and a process's memory vary by this much without any rows.
    return [
        Row("the first call after a restart, no rows, ms", found["empty ms"]),
        Row(f"  more with {options.rows:,} rows", excess("ms"), at_most=2),
        Row("the memory that it adds, no rows, KiB", found["empty KiB"], digits=0),
        Row(f"  more with {options.rows:,} rows", excess("KiB"), digits=0, at_most=1024),
    ]


async def bulk(systems: Sequence[Logs], options: argparse.Namespace) -> list[Row]:
    found = figures()
    for logs in systems:
        for work, seconds in (await logs.bulk_seconds(options.actors)).items():
            found[work][logs.name].append(seconds)
    rows = []
    for work in "listing", "exporting", "importing":
        rates = {name: [options.actors / seconds] for name, (seconds,) in found[work].items()}
        rows += [
            Row(f"{work} {options.actors:,} actors, per second", rates, digits=0, at_least=10 * EXPORT_RATE_OF_0_7),
            Row("  its time / that of COPY", ratios(found[work], found[work], "postgres"), digits=1, at_most=3),
        ]
    return rows


async def measure(options: argparse.Namespace, rows: list[Row]) -> None:
    """Adds to `rows` as it goes, so that a failure does not lose the earlier parts."""
    async with contextlib.AsyncExitStack() as stack:
        nodes = start_nodes(mesh := stack.enter_context(Mesh()), 3)
        mesh.wait_settled()
        client = await stack.enter_async_context(AgentMesh(nodes[0].addresses["http"], data=nodes[0].data))
        ours = [MeshLogs(name, nodes, client) for name in LANGUAGES if name in options.systems]
        systems: list[Logs] = [*ours]
        if "postgres" in options.systems:
            url, connections = stack.enter_context(postgres(3, ())), []
            for _ in range(CALLERS):
                connections.append(await asyncpg.connect(url, command_timeout=4 * PATIENCE))
                stack.callback(connections[-1].terminate)
            await connections[0].execute(PostgresLogs.SCHEMA)
            systems.append(PostgresLogs(connections))
        began = time.monotonic()

        def note(what: str) -> None:
            print(f"{time.monotonic() - began:4.0f} s: {what}", file=sys.stderr, flush=True)

        for logs in systems if set(options.only) != {"bulk"} else []:
            note(f"filling the table of {logs.name}")
            await create(logs, LARGE, options.rows)
        for part in PARTS:
            if part in options.only:
                note(part)
                others = {"rows": one_caller, "hot": hot, "bulk": bulk}
                rows += await (restart(ours, options) if part == "restart" else others[part](systems, options))
        note("counting the stored rows")
        for logs in systems:
            for log in (log for log, count in logs.sizes.items() if count):
                await size(logs, log)
                expect(f"{logs.name}: the stored rows of {log}", await logs.stored_rows(log), logs.sizes[log])


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/bench tables", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    systems = [*LANGUAGES, "postgres"]
    parser.add_argument("--only", choices=PARTS, nargs="+", default=PARTS, help="default: all parts")
    parser.add_argument("--systems", choices=systems, nargs="+", default=systems, help="default: all")
    parser.add_argument("--quick", action="store_true", help="small sizes, which only show that the benchmark works")
    options = parser.parse_args()
    sizes = (2_500, 500, 1, 5, 0.3) if options.quick else (1_000_000, 100_000, 3, SMALL, 2)
    options.rows, options.actors, options.repeat, options.calls, options.seconds = sizes
    return options


def main() -> None:
    options, rows = parse_options(), list[Row]()
    try:
        asyncio.run(measure(options, rows))
    except (Failure, MeshError, OSError) as error:
        sys.exit(f"tables: FAILED: {str(error) or repr(error)}")
    finally:
        if rows:
            print(render(rows, options.systems), flush=True)
    print("Every count is right.")
    sys.exit(0 if options.quick else exit_status(any(row.missed() for row in rows)))


if __name__ == "__main__":
    main()
