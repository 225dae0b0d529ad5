# Tests need no type annotations.
# mypy: ignore-errors
"""Generates concurrent programs, crashes them at every position, and compares what their executions saw.

    python replay_programs.py [--seed N] [--programs N] [--real-node] [--libraries] [--cancels]

A program's tasks write all that they see into one list. Once a step has begun, the list up to its call is settled, and
every later execution must repeat it. Each program runs twice: with a crash after every outcome, and with a few crashes
at random moments, so that its steps also overlap undisturbed. Its time limits differ from one execution to the next,
as they seem to on a busy machine, so a timeout that follows the clock in a replay does not go unnoticed. On a slow
machine such a timeout could expire in every replay too, so the last replay has limits that the clock never reaches.

A run may stall only at a nested step that a task has outlived, and only if the trial has seen that task unfinished.
It must stall if such a step fails after a crash, before it has created an unfinished task of `asyncio.wait` again.

With `--libraries`, the programs also use anyio, and their executions move between the workers of `libraries.py`, while
OpenTelemetry is switched on and off. With `--cancels`, they also take `once` steps and steps with an undo, and are
canceled at a random moment. Each booking must then be undone, or be named in the run's outcome.
"""

import argparse
import asyncio
import collections
import contextlib
import contextvars
import itertools
import logging
import sys
import threading

from generated_programs import Trial, mesh_of, operations
from meshnode import Mesh, MeshError
from meshnode._mesh._local import _temporary_node, serving_through
from meshnode.testing import FakeNode

BATCH = 10
setups_used = collections.Counter()
"""How often a run has moved from a worker of one setup to a worker of another."""


def check_undo(trial, info):
    """A booking that was interrupted cannot be undone, since it has no result."""
    named = f"{info.error} {info.warnings}"
    if info.status == "completed":
        left = trial.undone
    elif info.status == "canceled" and (info.error or {}).get("code") in (None, "canceled", "outcome_unknown"):
        left = {each for each in trial.booked ^ trial.undone if f"book{each}#" not in named or each in trial.recorded}
    elif trial.expects(f"{info.error} {info.stalled}"):
        return
    else:
        return trial.problems.append(f"the run is {info.status}: {named} {info.stalled or ''}")
    if left:
        trial.problems.append(f"booked {trial.booked} and undone {trial.undone}, and the run is {info.status}: {named}")


def ignore_failed_tasks():
    """Programs leave them behind on purpose."""
    report = asyncio.get_running_loop().default_exception_handler
    asyncio.get_running_loop().set_exception_handler(lambda _, about: "handle" in about and report(about))


async def search(
    seeds, *, real_node=False, stops_at_first=False, timeout=40, grants=True, libraries=False, cancels=False
):
    """What went wrong, one line for each run."""
    trials, problems, loop = {}, [], asyncio.get_running_loop()
    setup_of, moves = {}, collections.Counter()
    if libraries:
        from libraries import SETUPS, trace, worker

    def on_execution(trial):
        before, trial.setup = trial.setup, threading.current_thread().name
        for counter in setups_used, moves:
            counter[trial.setup] += before not in (None, trial.setup)
        if libraries:
            loop.call_soon_threadsafe(switch, trial.chance, trial.setup, context=contextvars.Context())

    def switch(chance, setup):
        trace(chance.random() < 0.5)
        if not real_node:  # It prefers the first idle worker, so the next run moves to a setup that has had few.
            node.peers.sort(key=lambda peer: (setup_of.get(peer) == setup, moves[setup_of.get(peer)], chance.random()))

    async def cancel(run, is_due):
        await is_due.wait()
        with contextlib.suppress(MeshError):  # The run may have ended.
            await run.cancel()

    async def check(trial):
        trials[name := f"seed {trial.seed}, {'every' if trial.crashes_always else 'random'} crash"] = trial
        is_due = asyncio.Event()
        trial.cancel = lambda: loop.call_soon_threadsafe(is_due.set, context=contextvars.Context())
        run = await mesh.start("program", name)
        canceler = asyncio.create_task(cancel(run, is_due))
        for kind, number, *_ in operations(trial.program):
            for value in range(2 * (kind == "signals")):
                with contextlib.suppress(MeshError):  # The run may have ended.
                    await run.signal(f"s{number}", value)
        try:
            check_undo(trial, await run.wait(timeout=timeout)) if cancels else await run.result(timeout=timeout)
        except MeshError as error:
            if not trial.expects(problem := f"{error} {(await run.get()).stalled or ''}"):
                trial.problems.append(problem)
        else:
            if trial.dropped and not cancels:
                trial.problems.append(f"the run has completed without a task of step {trial.dropped[0]}")
        canceler.cancel()
        problems.extend(f"{name}: {each}" for each in trial.problems[:1])

    ignore_failed_tasks()
    mesh = Mesh() if libraries else mesh_of(trials, on_execution)
    async with contextlib.AsyncExitStack() as exits:
        if real_node:
            await exits.enter_async_context(
                serving_through(mesh, socket := await exits.enter_async_context(_temporary_node()))
            )
        else:
            node = await exits.enter_async_context(FakeNode(mesh, skip_sleeps=False))
            socket = node.socket
        if libraries:
            exits.callback(trace, False)
            for setup in SETUPS:
                await exits.enter_async_context(
                    worker(mesh_of(trials, on_execution), socket, setup, ignore_failed_tasks)
                )
                if not real_node:
                    setup_of[node.peers[-1]] = setup
        for first in range(0, len(seeds), BATCH):
            if not real_node:
                node._grants = grants
            batch = itertools.product(seeds[first : first + BATCH], (True, False))
            await asyncio.gather(*(check(Trial(*each, libraries, cancels)) for each in batch))
            if problems and stops_at_first:
                break
            if not real_node:
                node.reset()
            trials.clear()
    return problems


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--programs", type=int, default=100)
    parser.add_argument("--real-node", action="store_true", help="use the program in $MESHNODE")
    parser.add_argument("--asking", action="store_true", help="the fake node grants no steps")
    parser.add_argument(
        "--libraries", action="store_true", help="use Sentry, OpenTelemetry, anyio, uvloop, eager tasks"
    )
    parser.add_argument("--cancels", action="store_true", help="cancel runs that have steps to undo")
    options = parser.parse_args()
    logging.getLogger("meshnode").setLevel(logging.ERROR)
    seeds = range(options.seed, options.seed + options.programs)
    chosen = {name: getattr(options, name) for name in ("real_node", "libraries", "cancels")}
    found = asyncio.run(search(seeds, stops_at_first=True, grants=not options.asking, **chosen))
    print("\n".join(found) or f"{len(seeds)} programs from seed {options.seed} replayed exactly")
    sys.exit(bool(found))
