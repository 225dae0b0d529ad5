"""Measures Python workers on three nodes with three replicas, beside their peers. Exits with 1 if a target is missed.

  runs      beside DBOS with one copy and with three, and Temporal's development server
  delays    the latency of runs with a delay between the nodes, and between PostgreSQL's copies (as root)
  cpu       the CPU time of a mesh of one node under load
  calls     beside OpenAgentMesh
  sessions  new sessions and actors
  languages a TypeScript worker beside a Python worker, each in a process of its own, with the same caller
  parked    runs that wait for a person; measured once

The systems take turns, each time with new servers and a new process. The caller and the worker share that process, and
reach the first server over TCP without a delay. A figure is the median of the rounds, with their range.
"""

import argparse
import asyncio
import functools
import json
import math
import shutil
import signal
import sys
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from agents import Figure, Host, measure_all
from delays import distant_hosts, measure_round_trip_ms
from meshlocal import Failure
from rounds import Rate, System, add_options, compare
from workloads import CALL, CHILDREN_RUN, EMPTY_RUN, RUN_RATE, STEP_RATE, STEPS_RUN, STREAM_RATE

MEASUREMENTS = ["runs", "delays", "cpu", "calls", "sessions", "languages", "parked"]
DBOS = {1: "DBOS with one copy", 3: "DBOS with three copies"}
PYTHON_WORKER = "a Python worker"
TARGETS = {
    (DBOS[1], EMPTY_RUN): 1.0,
    (DBOS[1], STEPS_RUN): 0.8,
    (DBOS[1], CHILDREN_RUN): 0.4,
    (DBOS[1], RUN_RATE): 2,
    (DBOS[1], STEP_RATE): 3,
    ("OpenAgentMesh", CALL): 1.5,
    ("OpenAgentMesh", STREAM_RATE): 5,
    **{(PYTHON_WORKER, name): 1.0 for name in (EMPTY_RUN, STEPS_RUN, CHILDREN_RUN, RUN_RATE, STEP_RATE)},
}


async def in_process(
    script: str, name: str, options: argparse.Namespace, hosts: Sequence[Host], **settings: object
) -> list[Figure]:
    """The figures of a script that calls `workloads.report`. It runs on the first host, if there are any."""
    command = [*(hosts[0].prefix if hosts else []), sys.executable, str(Path(__file__).with_name(script)), name]
    command.append(json.dumps({**vars(options), "hosts": hosts, **settings}))
    seconds = 600 + 10 * options.seconds + (options.parked_seconds if name == "parked" else 0)
    # In a session of its own it gets one signal, from here, and no second one while it ends its servers.
    pipe = asyncio.subprocess.PIPE
    process = await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=pipe, start_new_session=True)
    try:
        output, errors = await asyncio.wait_for(process.communicate(), seconds)
    except TimeoutError:
        raise Failure(f"{script} {name} did not end within {seconds:g} s") from None
    finally:
        if process.returncode is None:
            process.terminate()
            await asyncio.wait_for(process.communicate(), 120)
    if process.returncode != 0:
        raise Failure(f"{script} {name} exited with {process.returncode}:\n{errors.decode()[-2000:]}")
    return [(Rate if is_rate else Figure)(*fields) for is_rate, *fields in json.loads(output.splitlines()[-1])]


async def beside_peers(name: str, options: argparse.Namespace, hosts: Sequence[Host] = ()) -> list[Figure]:
    def peer(label: str, script: str, name: str, form: str = "", copies: int = 1) -> System:
        return System(
            label, functools.partial(in_process, script, name, options, hosts, form=form, copies=copies), form
        )

    peers = []
    if name == "calls":
        peers.append(peer("OpenAgentMesh", "worker_peers.py", "openagentmesh"))
    elif name == "languages":
        python = functools.partial(in_process, "worker_nodes.py", name, options, hosts, binary=None, python=True)
        peers.append(System(PYTHON_WORKER, python))
    elif name == "runs":
        for copies in [3] if hosts else DBOS:
            peers += [peer(DBOS[copies], "worker_peers.py", "dbos", form, copies) for form in ("threads", "async")]
        if not (hosts or options.no_temporal):
            peers.append(peer("Temporal's development server on SQLite", "worker_temporal.py", "runs"))
    return await compare(
        lambda binary: in_process("worker_nodes.py", name, options, hosts, binary=binary), peers, TARGETS, options
    )


async def measure(name: str, options: argparse.Namespace) -> list[Figure]:
    if name == "parked":
        return await in_process("worker_nodes.py", name, options, (), binary=None)
    if name != "delays":
        return await beside_peers(name, options)
    figures = []
    for delay in options.delays:
        with distant_hosts(delay) as hosts:
            found = [Figure("measured round trip", measure_round_trip_ms(hosts), "ms")]
            found += await beside_peers("runs", options, hosts)
        figures += [replace(figure, name=f"{delay:g} ms apart, {figure.name}") for figure in found]
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="scripts/bench workers", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", choices=MEASUREMENTS, action="append", help="repeatable; default: all")
    add_options(parser)
    parser.add_argument("--seconds", type=float, default=4, help="length of each timing")
    parser.add_argument(
        "--delays", type=float, nargs="+", default=[1, 10], metavar="MS", help="added to a round trip; default: 1 10"
    )
    parser.add_argument("--no-temporal", action="store_true", help="leave out Temporal's development server")
    parser.add_argument("--parked", type=int, default=100_000, help="runs to park")
    parser.add_argument("--parked-seconds", type=float, default=180, help="time limit for starting them")
    options = parser.parse_args()
    if not all(
        0 < each < math.inf for each in (options.seconds, options.parked, options.parked_seconds, *options.delays)
    ):
        parser.error("--seconds, --delays, --parked and --parked-seconds must be positive")
    names = options.only or [name for name in MEASUREMENTS if not (options.against and name == "parked")]
    if options.against and "parked" in names:
        parser.error("parked is measured once, so --against cannot pair it")
    if "runs" in names and not (options.against or options.no_temporal or shutil.which("temporal")):
        parser.error("put temporal on the PATH (conda-forge has it as temporalio-cli), or pass --no-temporal")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    measure_all(names, lambda name: measure(name, options), math.inf)  # each process has a deadline of its own


if __name__ == "__main__":
    main()
