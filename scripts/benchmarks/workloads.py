"""The workloads that scripts/bench workers gives to meshnode and to its peers, and how they are timed."""

import asyncio
import statistics
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

from pydantic import BaseModel

from meshlocal import Failure

STEPS, IN_FLIGHT, CHUNKS = 10, 50, 1000
Work = Callable[[], Awaitable[None]]
Run = Callable[[], Awaitable[object]]


class Number(BaseModel):
    value: int


async def add_one(request: Number) -> Number:
    return Number(value=request.value + 1)


async def count(request: Number) -> Number:  # type: ignore[misc]  # OpenAgentMesh wants the type of one chunk
    for value in range(request.value):
        yield Number(value=value)


def expecting(expected: object, produce: Run) -> Work:
    async def work() -> None:
        if (result := await produce()) != expected:
            raise Failure(f"the result is {result!r}, not {expected!r}")

    return work


async def length(chunks: AsyncIterator[Any]) -> int:
    return len([chunk async for chunk in chunks])


async def median_ms(work: Work, seconds: float) -> float:
    """One at a time, after ten rounds to warm up."""
    for _ in range(10):
        await work()
    times, end = [], time.perf_counter() + seconds
    while (began := time.perf_counter()) < end:
        await work()
        times.append(time.perf_counter() - began)
    return 1000 * statistics.median(times)


async def per_second(work: Work, seconds: float, in_flight: int = IN_FLIGHT) -> float:
    """Nothing starts after `seconds`, and the clock stops when the last one has ended."""
    began = time.perf_counter()

    async def repeat() -> int:
        done = 0
        while time.perf_counter() < began + seconds:
            await work()
            done += 1
        return done

    counts = await asyncio.gather(*(repeat() for _ in range(in_flight)))
    return sum(counts) / (time.perf_counter() - began)


async def measure_runs(empty: Run, steps: Run, children: Run, seconds: float) -> list[float]:
    """The median milliseconds of each kind of run, and then the empty runs and the steps a second with many in flight.

    An empty run returns 1. The others add one in each of their steps or children.
    """
    works = expecting(1, empty), expecting(STEPS, steps), expecting(STEPS, children)
    latencies = [await median_ms(work, seconds) for work in works]
    return [*latencies, await per_second(works[0], seconds), STEPS * await per_second(works[1], seconds)]


async def measure_calls(caller: Any, seconds: float, **options: str) -> tuple[float, float]:
    """The median milliseconds of a call, and the chunks a second of one stream. `caller` is either's AgentMesh."""
    call = expecting({"value": 1}, lambda: caller.call("add_one", {"value": 0}, **options))
    stream = expecting(CHUNKS, lambda: length(caller.stream("count", {"value": CHUNKS}, **options)))
    return await median_ms(call, seconds), CHUNKS * await per_second(stream, seconds, in_flight=1)
