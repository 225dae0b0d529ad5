"""Measures WebSocket connections that listen to actors, on three nodes of which one is killed.

Half of the connections begin at the node that is killed, and resume at the others. All of them stay open while one
room's listeners are compared with those of a plain aiohttp server. Every listener checks the number of every event.
"""

import argparse
import asyncio
import contextlib
import os
import resource
import statistics
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import NamedTuple

import aiohttp

from agents import Figure, measure_all, start_nodes
from listener_clients import MeshListener, PlainListener, Server, Tally, connect_all
from meshlocal import MARK, Failure, Mesh, Node, Spawned, wait_until
from meshnode import ActorCall, AgentMesh, MeshError

HOT_ROOM, ROOM_SIZE, CALLERS, WAIT_SECONDS, TOTAL_SECONDS = "/rooms/hot", 10, 16, 60, 230


class Size(NamedTuple):
    connections: int
    hot: int
    rounds: int
    calls: int
    seconds: float


FULL, QUICK = Size(10_000, 1_000, 5, 30, 3), Size(400, 50, 1, 10, 1)


class Audience(NamedTuple):
    """The listeners of one room. `post` returns the number of its event."""

    size: int
    tally: Tally
    post: Callable[[], Awaitable[int]]

    async def receive(self, number: int) -> None:
        await self.tally.wait_events(self.size * number, WAIT_SECONDS)

    async def milliseconds(self, calls: int) -> float:
        """The median time from a call until the last listener has its event."""
        times = []
        for _ in range(calls):
            number, began = self.tally.events // self.size + 1, time.perf_counter()
            call = asyncio.ensure_future(self.post())
            await self.receive(number)
            times.append(1000 * (time.perf_counter() - began))
            await call
        return statistics.median(times)

    async def rate(self, seconds: float) -> float:
        """Events a second that reach listeners. Each caller waits for its event, so that no backlog grows."""
        before, began = self.tally.events, time.perf_counter()
        while time.perf_counter() < began + seconds:
            await self.receive(max(await asyncio.gather(*(self.post() for _ in range(CALLERS)))))
        return (self.tally.events - before) / (time.perf_counter() - began)


def start_server(mesh: Mesh, *arguments: str, **environment: str) -> Spawned:
    command = [sys.executable, str(Path(__file__).with_name("listener_servers.py")), *arguments]
    with (output := mesh.folder / f"server{len(mesh.spawned)}.out").open("wb") as file:
        variables = os.environ | environment | {MARK: str(mesh.folder)}
        server = Spawned(subprocess.Popen(command, stdout=file, stderr=file, env=variables), output)
    mesh.spawned.append(server)
    wait_until("a server has started", lambda: "serving" in server.text() or server.process.poll() is not None)
    if server.process.poll() is not None:
        raise Failure(f"a server exited with {server.process.returncode}:\n{server.text()[-1000:]}")
    return server


class Crowd:
    """All the connections to the mesh. The first node is the one that is killed."""

    def __init__(self, nodes: list[Node], client: AgentMesh, size: Size) -> None:
        self.nodes, self.client, self.size = nodes, client, size
        self.servers = [
            Server(node.addresses["http"], (node.data / "admin.token").read_text().strip()) for node in nodes
        ]
        self.hot, self.others = Tally(), Tally()
        self.listeners = [MeshListener(HOT_ROOM, self.hot) for _ in range(size.hot)]
        self.listeners += [
            MeshListener(f"/rooms/{n // ROOM_SIZE}", self.others) for n in range(size.connections - size.hot)
        ]
        self.posts = dict.fromkeys((each.room for each in self.listeners), 0)

    async def post(self, room: str) -> int:
        number = int(await self.client.ask(ActorCall(room, "post", {})))
        self.posts[room] = max(self.posts[room], number)
        return number

    async def wait_attached(self) -> None:
        await self.hot.until("all are attached", lambda: self.hot.attached == self.size.hot, WAIT_SECONDS)
        count = self.size.connections - self.size.hot
        await self.others.until("all are attached", lambda: self.others.attached == count, WAIT_SECONDS)

    async def connect(self) -> Figure:
        before = sum(node.mebibytes("VmRSS") for node in self.nodes)
        # In portions, since the memory of requests that arrive together stays with the process.
        for start in range(0, len(self.listeners), 100):
            portion = self.listeners[start : start + 100]
            await connect_all(portion[0::2], self.servers[:1])
            await connect_all(portion[1::2], self.servers[1:])
            await portion[-1].wait_attached(WAIT_SECONDS)
        await self.wait_attached()
        await asyncio.sleep(2)
        added = sum(node.mebibytes("VmRSS") for node in self.nodes) - before
        return Figure("memory for an idle connection that listens", 1024 * added / len(self.listeners), "KiB", 40)

    async def lose_node(self) -> Figure:
        rooms, moving, has_resumed = list(self.posts), self.listeners[0::2], asyncio.Event()

        async def post_meanwhile(first: int) -> None:
            for index in range(first, sys.maxsize, CALLERS):
                await self.post(rooms[index % len(rooms)])
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(has_resumed.wait(), 0.1)
                    return

        posting = asyncio.gather(*map(post_meanwhile, range(CALLERS)))
        await asyncio.sleep(1)
        began = time.perf_counter()
        self.nodes[0].kill()
        while any(each.transport for each in moving):
            await asyncio.sleep(0.01)
        await connect_all(moving, self.servers[1:])
        await self.wait_attached()
        seconds = time.perf_counter() - began
        has_resumed.set()
        await posting
        await self.check_counts()
        return Figure(f"{len(moving):,} connections resume after their node is killed", seconds, "s", 10)

    async def check_counts(self) -> None:
        for tally in self.hot, self.others:
            count = sum(self.posts[each.room] for each in self.listeners if each.tally is tally)
            await tally.wait_events(count, WAIT_SECONDS)
        await self.wait_attached()


async def compare(ours: Audience, plain: Audience, size: Size) -> list[Figure]:
    """The two take turns, and a ratio is the median of the rounds' ratios."""
    rounds = [
        [await each.milliseconds(size.calls) for each in (ours, plain)]
        + [await each.rate(size.seconds) for each in (ours, plain)]
        for _ in range(size.rounds)
    ]
    our_time, plain_time, our_rate, plain_rate = map(statistics.median, zip(*rounds, strict=True))
    return [
        Figure(f"from a call until {size.hot:,} listeners have its event", our_time, "ms"),
        Figure("  with plain aiohttp", plain_time, "ms"),
        Figure("  meshnode's time / aiohttp's", statistics.median(each[0] / each[1] for each in rounds), "x", 2),
        Figure(f"thousands of events that {size.hot:,} listeners get", our_rate / 1000, "/s"),
        Figure("  with plain aiohttp", plain_rate / 1000, "/s"),
        Figure("  aiohttp's rate / meshnode's", statistics.median(each[3] / each[2] for each in rounds), "x", 1),
    ]


async def measure(size: Size) -> list[Figure]:
    with Mesh() as mesh:
        nodes = start_nodes(mesh)
        mesh.wait_settled()
        start_server(mesh, MESHNODE_NODE=nodes[1].addresses["http"], MESHNODE_DATA=str(nodes[1].data))
        plain = Server(f"http://127.0.0.1:{start_server(mesh, 'plain').text().split()[-1]}")
        async with (
            AgentMesh(nodes[1].addresses["http"], data=nodes[1].data) as client,
            aiohttp.ClientSession() as session,
        ):

            async def post_plain() -> int:
                async with session.post(plain.url + "/post") as response:
                    return int(await response.json())

            crowd, tally = Crowd(nodes, client, size), Tally()
            figures = [await crowd.connect(), await crowd.lose_node()]
            await connect_all([PlainListener(HOT_ROOM, tally) for _ in range(size.hot)], [plain])
            await tally.until("all are attached", lambda: tally.attached == size.hot, WAIT_SECONDS)
            ours = Audience(size.hot, crowd.hot, lambda: crowd.post(HOT_ROOM))
            figures += await compare(ours, Audience(size.hot, tally, post_plain), size)
            await crowd.check_counts()
            held = Figure(
                "connections held with one of three nodes down", crowd.hot.attached + crowd.others.attached, ""
            )
            return [
                *figures,
                held,
                Figure(
                    "thousands of events checked, with none missed", (crowd.hot.events + crowd.others.events) / 1000, ""
                ),
            ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench listeners", description=__doc__)
    parser.add_argument(
        "--quick", action="store_true", help=f"only {QUICK.connections} connections, to try the benchmark"
    )
    size = QUICK if parser.parse_args().quick else FULL
    limit, needed = resource.getrlimit(resource.RLIMIT_NOFILE)[1], size.connections * 3 // 2
    if limit < needed:
        parser.error(f"it needs an open file limit of {needed}, and 'ulimit -Hn' is {limit}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    measure_all(["listeners"], lambda _: measure(size), TOTAL_SECONDS, MeshError, aiohttp.ClientError)


if __name__ == "__main__":
    main()
