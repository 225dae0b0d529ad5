"""The loads of scripts/bench actors, and what a system must offer to take them."""

from __future__ import annotations

import asyncio
import collections
import random
import statistics
import time
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterable
from typing import NamedTuple

from meshlocal import PATIENCE, Failure

ACTORS, CALLERS = 1000, 64
HOT = ACTORS
"""The key of the counter that all callers share."""


class Counters(ABC):
    """Durable counters in one system."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.expected = collections.Counter[int]()

    @abstractmethod
    async def add(self, key: int) -> int:
        """Adds 1, and returns the new value."""

    @abstractmethod
    async def read(self, key: int) -> int: ...

    async def send(self, key: int) -> None:
        """Returns once the addition is durable. In a system without a mailbox, it is then also done."""
        await self.add(key)

    async def backlog(self) -> float:
        """The sends that are not handled yet."""
        return 0

    async def tune(self, load: Load) -> None:  # noqa: B027
        """Chooses the system's best settings for the load that follows."""

    async def stored(self) -> dict[int, int]:
        return {key: await self.read(key) for key in self.expected}


class Load(NamedTuple):
    label: str
    work: Callable[[Counters, int], Awaitable[None]]
    callers: int = CALLERS
    is_hot: bool = False


class Speed(NamedTuple):
    calls: int
    seconds: float
    median_ms: float


async def add(counters: Counters, key: int) -> None:
    least = counters.expected[key] + 1
    if (value := await counters.add(key)) < least:
        raise Failure(f"{counters.name}: an addition to counter {key} returned {value}, not at least {least}")
    counters.expected[key] += 1


async def send(counters: Counters, key: int) -> None:
    await counters.send(key)
    counters.expected[key] += 1


async def read(counters: Counters, key: int) -> None:
    if (value := await counters.read(key)) != counters.expected[key]:
        raise Failure(f"{counters.name}: a read of counter {key} returned {value}, not {counters.expected[key]}")


LOADS = {
    "one": Load("one caller", add, callers=1),
    "spread": Load(f"{CALLERS} callers, {ACTORS:,} actors", add),
    "crowd": Load(f"1,000 callers, {ACTORS:,} actors", add, callers=1000),
    "hot": Load(f"{CALLERS} callers, one actor", add, is_hot=True),
    "sends": Load("sends, until handled", send),
    "one-reads": Load("reads, one caller", read, callers=1),
    "spread-reads": Load(f"reads, {CALLERS} callers", read),
}


async def add_to_each(counters: Counters, keys: Iterable[int] = range(HOT + 1)) -> None:
    """This also activates them."""
    remaining = iter(keys)

    async def caller() -> None:
        for key in remaining:
            await add(counters, key)

    await asyncio.gather(*(caller() for _ in range(CALLERS)))


async def wait_handled(counters: Counters) -> None:
    deadline = time.monotonic() + PATIENCE
    while waiting := await counters.backlog():
        if time.monotonic() > deadline:
            raise Failure(f"{counters.name} still has {waiting:.0f} messages after {PATIENCE} s")
        await asyncio.sleep(0.05)


async def apply_load(counters: Counters, load: Load, seconds: float) -> Speed:
    times, began = list[float](), time.perf_counter()

    async def caller() -> None:
        while (asked := time.perf_counter()) < began + seconds or not times:
            await load.work(counters, HOT if load.is_hot else random.randrange(ACTORS))
            times.append(time.perf_counter() - asked)

    await asyncio.gather(*(caller() for _ in range(load.callers)))
    if load.work is send:
        await wait_handled(counters)
    return Speed(len(times), time.perf_counter() - began, 1000 * statistics.median(times))


async def check_stored(counters: Counters) -> None:
    stored, expected = await counters.stored(), counters.expected
    if wrong := [key for key in stored.keys() | expected.keys() if stored.get(key, 0) != expected[key]]:
        example = f"counter {wrong[0]} is {stored.get(wrong[0])}, not {expected[wrong[0]]}"
        raise Failure(f"{counters.name} has {len(wrong)} wrong counters: {example}")
