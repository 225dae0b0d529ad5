"""Measures agents on three nodes, over HTTP, with a scripted model. Exits with 1 if a target is missed.

Each measurement gets a new mesh. The client and the model share this process, and the machine with the nodes.
"""

import argparse
import asyncio
import contextlib
import http.client
import json
import random
import resource
import statistics
import string
import sys
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from agent_client import FINAL_EVENTS, apply
from meshlocal import Failure, Mesh, Node
from run_costs import wait_leaders_spread
from streams import Overloaded, Script, post, scripted_model
from targets import exit_status

MEASUREMENT_SECONDS = 600
QUESTION_BYTES, ANSWER_BYTES, EXCHANGES = 200, 1000, 200


@dataclass(frozen=True)
class Figure:
    name: str
    value: float
    unit: str
    target: float | None = None

    @property
    def is_missed(self) -> bool:
        return self.target is not None and self.value > self.target

    def __str__(self) -> str:
        line = f"{self.name:<58} {self.value:9.2f} {self.unit:<4}"
        if self.target is None:
            return line.rstrip()
        return f"{line} target {self.target:g} {self.unit}: {'MISSED' if self.is_missed else 'met'}"


def measure_all(
    names: Iterable[Any], measure: Callable[[Any], Awaitable[list[Figure]]], seconds: float, *errors: type[Exception]
) -> None:
    """Prints the figures of each measurement or its failure, and exits with 1 if one fails or misses a target."""
    has_failed = is_missed = False
    for name in names:
        try:
            figures = asyncio.run(asyncio.wait_for(measure(name), seconds))
        except (Failure, OSError, EOFError, *errors) as error:
            is_late = isinstance(error, TimeoutError) and not str(error)
            print(f"{name}: FAILED: {f'not done within {seconds:g} s' if is_late else error}", flush=True)
            has_failed = True
        else:
            print(*figures, sep="\n", flush=True)
            is_missed |= any(figure.is_missed for figure in figures)
    sys.exit(1 if has_failed else exit_status(is_missed))


class Host(NamedTuple):
    """A network namespace: its address, and the prefix of a command that runs in it."""

    address: str
    prefix: list[str]


def start_nodes(mesh: Mesh, count: int = 3, hosts: Sequence[Host] = ()) -> list[Node]:
    flags = ("--http", f"{mesh.address}:0")
    first, *others = ["alpha", "beta", "gamma", *(f"node{number}" for number in range(4, count + 1))][:count]
    places = iter(hosts)
    nodes = [mesh.create(first, *flags, host=next(places, None))]
    nodes += [mesh.join(name, *flags, host=next(places, None)) for name in others]
    mesh.wait_replicas()
    return nodes


class Bench:
    """Three nodes with one agent, whose model is at `model`."""

    def __init__(self, mesh: Mesh, model: str) -> None:
        self.model, self.nodes = model, start_nodes(mesh)
        wait_leaders_spread(self.nodes)
        self.readers: list[asyncio.Task[None]] = []
        self.access = [(node.addresses["http"], (node.data / "admin.token").read_text().strip()) for node in self.nodes]
        primary = {"provider": "openai_compat", "endpoint": f"http://{model}/v1", "model": "scripted"}
        document = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "bench"}}
        apply(self.nodes, "bench", json.dumps({**document, "spec": {"model": {"primary": primary}}}))

    async def events(self, node: int, key: str = "", **body: str) -> AsyncGenerator[tuple[str, Any], None]:
        """The events of a new run, or of the one with this idempotency key. It must complete."""
        address, token = self.access[node % len(self.access)]
        name, event = "", None
        async for name, event in post(address, "/v1/agents/bench/run", {"input": "go", **body}, token, key):
            yield name, event
        if name != "completed":
            what = "ended" if name in FINAL_EVENTS else "lost its stream"
            raise Failure(f"a run {what} with the event {name}: {event}")

    async def tokens(self, node: int, **body: str) -> AsyncIterator[str]:
        async for name, event in self.events(node, **body):
            if name == "chunk":
                yield event["data"]

    async def direct_tokens(self) -> AsyncIterator[str]:
        async for _, event in post(self.model, "/v1/chat/completions", {}):
            if token := event["choices"][0]["delta"].get("content"):
                yield token

    async def until(self, condition: Callable[[], bool]) -> None:
        """Waits for the condition, and fails as soon as a reader does."""
        while not condition():
            done, _ = await asyncio.wait(self.readers, timeout=0.1, return_when=asyncio.FIRST_EXCEPTION)
            for reader in done:
                reader.result()


@contextlib.asynccontextmanager
async def bench_with(script: Script) -> AsyncIterator[Bench]:
    async with scripted_model(script) as model:
        with Mesh() as mesh:
            bench = Bench(mesh, model)
            try:
                yield bench
            except (Failure, OSError, EOFError) as error:
                raise Failure("\n".join([repr(error), *(node.tail(5) for node in bench.nodes)])) from error
            finally:
                for reader in bench.readers:
                    reader.cancel()
                await asyncio.gather(*bench.readers, return_exceptions=True)


def repeat_until(done: asyncio.Event, seconds: float) -> Script:
    async def script() -> AsyncIterator[str]:
        while not done.is_set():
            yield "token "
            await asyncio.sleep(seconds)

    return script


async def latency(options: argparse.Namespace) -> list[Figure]:
    """One run at a time, alternating with direct calls. Each token carries the time at which the model sent it."""

    async def script() -> AsyncIterator[str]:
        for _ in range(10):
            yield f"{time.monotonic()} "
            await asyncio.sleep(0.01)

    first: dict[str, list[float]] = {"direct": [], "run": [], "session": []}
    later: dict[str, list[float]] = {way: [] for way in first}
    async with bench_with(script) as bench:
        for number in range(-6, options.rounds):  # the negative rounds warm up
            ways = bench.direct_tokens(), bench.tokens(number), bench.tokens(number, session=f"s{number % 10}")
            for way, tokens in zip(first, ways, strict=True):
                began = time.monotonic()
                times = [(time.monotonic(), float(sent)) async for chunk in tokens for sent in chunk.split()]
                if number >= 0:
                    first[way].append(1000 * (times[0][0] - began))
                    later[way] += [1000 * (received - sent) for received, sent in times[1:]]

    figures = []
    for name, samples, target in ("first token", first, 5), ("later token", later, 2):
        direct = statistics.median(samples["direct"])
        figures.append(Figure(f"{name}, model called directly, p50", direct, "ms"))
        for way, label in ("run", "a run"), ("session", "a run in a session"):
            p50, p99 = (statistics.quantiles(samples[way], n=100, method="inclusive")[index] for index in (49, 98))
            figures.append(Figure(f"{name}, added by {label}, p50", p50 - direct, "ms", target))
            figures.append(Figure(f"{name}, added by {label}, p99", p99 - direct, "ms"))
    return figures


async def memory(options: argparse.Namespace) -> list[Figure]:
    """All runs stream one token a second, for ten seconds after the last one has begun."""
    done, streaming = asyncio.Event(), set[int]()
    async with bench_with(repeat_until(done, 1)) as bench:

        async def read(number: int) -> None:
            async for _ in bench.tokens(number):
                streaming.add(number)

        began = time.monotonic()
        bench.readers = [asyncio.create_task(read(number)) for number in range(options.runs)]
        await bench.until(lambda: len(streaming) == options.runs)
        started = time.monotonic() - began
        await asyncio.sleep(10)
        done.set()
        await asyncio.gather(*bench.readers)
        peak = max(node.mebibytes() for node in bench.nodes)
    return [
        Figure(f"{options.runs:,} runs at once, until all stream", started, "s"),
        Figure(f"{options.runs:,} runs at once, peak memory of the largest node", peak, "MiB", 512),
    ]


async def health(options: argparse.Namespace) -> list[Figure]:
    """Asks for /healthz on new connections, while half as many runs as in `memory` begin to stream at that node."""
    done, streaming, count = asyncio.Event(), set[int](), max(1, options.runs // 2)
    async with bench_with(repeat_until(done, 5)) as bench:

        async def read(number: int) -> None:
            while number not in streaming:
                try:
                    async for _ in bench.tokens(0):
                        streaming.add(number)
                except Overloaded:
                    await asyncio.sleep(2)

        def check() -> float:
            began = time.monotonic()
            address = bench.access[0][0].removeprefix("http://")
            with contextlib.closing(http.client.HTTPConnection(address, timeout=60)) as connection:
                connection.request("GET", "/healthz")
                if (status := connection.getresponse().status) != 200:
                    raise Failure(f"/healthz answered with {status}")
            return 1000 * (time.monotonic() - began)

        bench.readers = [asyncio.create_task(read(number)) for number in range(count)]
        beginning, times = asyncio.create_task(bench.until(lambda: len(streaming) == count)), []
        while not beginning.done():
            times.append(await asyncio.to_thread(check))
            await asyncio.sleep(0.05)
        await beginning
    name = f"/healthz while {count:,} streams begin"
    return [Figure(f"{name}, p50", statistics.median(times), "ms"), Figure(f"{name}, longest", max(times), "ms", 1000)]


async def failover(_: argparse.Namespace) -> list[Figure]:
    """Sixty runs start at all three nodes and stream to readers at two of them, and the third node is killed."""
    done, count = asyncio.Event(), 60
    hosts: dict[int, str] = {}
    streaming, continued = set[int](), dict[int, float]()
    async with bench_with(repeat_until(done, 0.1)) as bench:

        async def read(number: int) -> None:
            # A run executes on the node that starts it.
            async with contextlib.aclosing(bench.events(number, key=str(number))) as events:
                await anext(events)
            async for name, event in bench.events(number % 2, key=str(number)):
                if name == "step":
                    hosts.setdefault(number, event["data"]["node"])
                elif name == "chunk":
                    streaming.add(number)
                    if event["attempt"] > 1:
                        continued.setdefault(number, time.monotonic())

        bench.readers = [asyncio.create_task(read(number)) for number in range(count)]
        await bench.until(lambda: len(streaming) == count)
        victim = bench.nodes[2]
        lost = {number for number, host in hosts.items() if host == victim.name}
        if not lost:
            raise Failure(f"none of {count} runs was placed on {victim.name}")
        killed = time.monotonic()
        victim.kill()
        await bench.until(lambda: lost <= continued.keys())
        done.set()
        await asyncio.gather(*bench.readers)
    delays = [continued[number] - killed for number in lost]
    return [
        Figure(f"kill -9 to the next token, median of {len(lost)} runs", statistics.median(delays), "s"),
        Figure("kill -9 to the next token, slowest run", max(delays), "s", 2),
        Figure("runs of other nodes that started again", len(continued.keys() - lost), "runs"),
    ]


async def storage(_: argparse.Namespace) -> list[Figure]:
    """The state of one replica: the session, its runs and their index. The letters are random."""
    generator = random.Random(1)

    def text(size: int) -> str:
        return "".join(generator.choices(string.ascii_letters + " " * 10, k=size))

    async def script() -> AsyncIterator[str]:
        yield text(ANSWER_BYTES)

    async with bench_with(script) as bench:
        size = 0
        for number in range(EXCHANGES):
            tokens = [token async for token in bench.tokens(number, input=text(QUESTION_BYTES), session="long")]
            size += QUESTION_BYTES + sum(map(len, tokens))
        node = bench.nodes[0]
        node.wait_until("the replicas are equal", lambda: node.command("partitions", "--verify").returncode == 0)
        node.stop()  # a killed node would have its state only in the log
        report = json.loads(node.command("data", "verify", "--format", "json").stdout)
    state = sum(group["stateBytes"] for group in report["groups"])
    if state < size:
        raise Failure(f"{node.name} holds {state} bytes of state, which is less than the {size} bytes of text")
    return [
        Figure(f"text of {EXCHANGES} exchanges ({QUESTION_BYTES} B in, {ANSWER_BYTES} B out)", size / 1024, "KiB"),
        Figure("state on one node, uncompressed and without the log", state / 1024, "KiB"),
        Figure("state per text", state / size, "x", 3),
    ]


async def replication(_: argparse.Namespace) -> list[Figure]:
    times = []
    for _round in range(3):
        with Mesh() as mesh:
            began = time.monotonic()
            start_nodes(mesh)
            times.append(time.monotonic() - began)
    return [Figure("first start to three full replicas, median of 3", statistics.median(times), "s", 3)]


MEASUREMENTS = {each.__name__: each for each in (latency, memory, health, failover, storage, replication)}


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench agents", description=__doc__)
    parser.add_argument("--only", choices=MEASUREMENTS, action="append", help="repeatable; default: all")
    parser.add_argument("--rounds", type=int, default=100, help="runs of the latency measurement")
    parser.add_argument("--runs", type=int, default=2000, help="concurrent runs of the memory measurement")
    options = parser.parse_args()
    if options.rounds < 2 or options.runs < 1:
        parser.error("--rounds must be at least 2, and --runs at least 1")
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    measure_all(options.only or MEASUREMENTS, lambda name: MEASUREMENTS[name](options), MEASUREMENT_SECONDS)


if __name__ == "__main__":
    main()
