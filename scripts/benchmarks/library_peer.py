"""One row of meshlibbench, done by everything-is-an-actor. Prints the name and the operations per second.

usage: library_peer.py ROW SECONDS
"""

import asyncio
import importlib
import statistics
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Any

actors: Any = importlib.import_module("actor_for_agents")
agents: Any = importlib.import_module("actor_for_agents.agents")
Actor: Any = actors.Actor
Middleware: Any = actors.Middleware
Agent: Any = agents.AgentActor
Task: Any = agents.Task

# A row prepares one round on a new system. The round returns how many operations it has done.
Round = Callable[[], Awaitable[int]]
# A row of latencies prepares one call, which must return 1.
Call = Callable[[], Awaitable[int]]
CALLS = 5000


class Counter(Actor):  # type: ignore[misc]
    total = 0

    async def on_receive(self, amount: int) -> int:
        self.total += amount
        return self.total


class Link(Actor):  # type: ignore[misc]
    next: Any = None

    async def on_receive(self, message: Any) -> Any:
        if not isinstance(message, int):
            self.next = message
            return None
        return await self.next.ask(message + 1) if self.next else message + 1


class PassThrough(Middleware):  # type: ignore[misc]
    async def on_receive(self, context: Any, message: Any, following: Any) -> Any:
        return await following(context, message)


class AddOne(Agent):  # type: ignore[misc]
    async def execute(self, input: int) -> int:
        return input + 1


class Sequence(Agent):  # type: ignore[misc]
    async def execute(self, input: int) -> int:
        return len(await self.context.sequence([(AddOne, Task(input=number)) for number in range(input)]))


class Traverse(Agent):  # type: ignore[misc]
    async def execute(self, input: int) -> int:
        return len(await self.context.traverse(list(range(input)), AddOne))


class Chunks(Agent):  # type: ignore[misc]
    async def execute(self, input: int) -> AsyncIterator[int]:
        for number in range(input):
            yield number


async def tell(system: Any) -> Round:
    counter = await system.spawn(Counter, "counter", mailbox_size=50_001)

    async def run() -> int:
        for _ in range(50_000):
            await counter.tell(1)
        return int(await counter.ask(0, timeout=60))

    return run


async def ask(system: Any, middlewares: list[Any] | None = None) -> Round:
    counter = await system.spawn(Counter, "counter", middlewares=middlewares)

    async def run() -> int:
        for _ in range(4999):
            await counter.ask(1)
        return int(await counter.ask(1))

    return run


async def chain(system: Any) -> Round:
    head = await system.spawn(Link, "link0")
    for number in range(1, 100):
        head, following = await system.spawn(Link, f"link{number}"), head
        await head.ask(following)

    async def run() -> int:
        return sum([await head.ask(0) for _ in range(50)])

    return run


async def fan_out(system: Any) -> Round:
    counters = [await system.spawn(Counter, f"a{number}") for number in range(1000)]

    async def run() -> int:
        for counter in counters:
            for _ in range(100):
                await counter.tell(1)
        return sum([await counter.ask(0, timeout=60) for counter in counters])

    return run


async def spawn(system: Any) -> Round:
    async def run() -> int:
        return sum([(await system.spawn(Counter, f"a{number}")).is_alive for number in range(5000)])

    return run


def asking(agent: Any, input: int, times: int) -> Callable[[Any], Awaitable[Round]]:
    async def prepare(system: Any) -> Round:
        ref = await system.spawn(agent, "agent")

        async def run() -> int:
            return sum([(await ref.ask(Task(input=input), timeout=60)).output for _ in range(times)])

        return run

    return prepare


async def stream(system: Any) -> Round:
    ref = await system.spawn(Chunks, "agent")

    async def run() -> int:
        items = [item async for item in ref.ask_stream(Task(input=200))]
        return sum(getattr(item, "event", None) is not None and item.event.type == "task_chunk" for item in items)

    return run


async def runs(system: Any) -> Round:
    async def run() -> int:
        events = [event for _ in range(200) async for event in system.run(AddOne, 0)]
        return sum(event.type == "task_completed" for event in events)

    return run


async def one_ask(system: Any) -> Call:
    counter = await system.spawn(Counter, "counter")
    await counter.ask(1)
    return lambda: counter.ask(0)


async def one_agent_ask(system: Any) -> Call:
    ref = await system.spawn(AddOne, "agent")

    async def call() -> int:
        return int((await ref.ask(Task(input=0))).output)

    return call


LATENCY_ROWS = {
    "ask-p50": (one_ask, 50),
    "ask-p99": (one_ask, 99),
    "agent-ask-p50": (one_agent_ask, 50),
    "agent-ask-p99": (one_agent_ask, 99),
}
ROWS: dict[str, tuple[Callable[[Any], Awaitable[Round]], int]] = {
    "tell": (tell, 50_000),
    "ask": (ask, 5000),
    "middleware": (lambda system: ask(system, [PassThrough()]), 5000),
    "chain": (chain, 5000),
    "fan-out": (fan_out, 100_000),
    "spawn": (spawn, 5000),
    "agent-ask": (asking(AddOne, 0, 2000), 2000),
    "sequence": (asking(Sequence, 50, 10), 500),
    "traverse": (asking(Traverse, 100, 5), 500),
    "stream": (stream, 200),
    "run": (runs, 200),
}


async def latency_round(name: str) -> float:
    """The inverse of the latency, as meshlibbench reports it."""
    prepare, percentile = LATENCY_ROWS[name]
    system = agents.AgentSystem("bench")
    call = await prepare(system)
    times = []
    for _ in range(CALLS):
        began = time.perf_counter()
        result = await call()
        times.append(time.perf_counter() - began)
        if result != 1:
            sys.exit(f"{name}: expected 1, but got {result}")
    await system.shutdown()
    return 1 / sorted(times)[CALLS * percentile // 100]


async def one_round(name: str) -> float:
    if name in LATENCY_ROWS:
        return await latency_round(name)
    prepare, operations = ROWS[name]
    system = agents.AgentSystem("bench")
    run = await prepare(system)
    began = time.perf_counter()
    done = await run()
    seconds = time.perf_counter() - began
    await system.shutdown()
    if done != operations:
        sys.exit(f"{name}: expected {operations} operations, but got {done}")
    return operations / seconds


async def main(name: str, seconds: float) -> None:
    await one_round(name)
    end = time.monotonic() + seconds
    rates = [await one_round(name)]
    while time.monotonic() < end:
        rates.append(await one_round(name))
    print(name, round(statistics.median(rates)))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], float(sys.argv[2])))
