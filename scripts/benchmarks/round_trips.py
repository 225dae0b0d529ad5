"""Counts the sequential round trips between nodes that each kind of work waits for. Needs root.

Three nodes are in network namespaces, while the client, the worker and the model have no delay. Blocks without a delay
alternate with blocks that have one. A count is the difference of their trimmed means, divided by the delay.
Exits with 1 if a target is missed.
"""

import argparse
import asyncio
import contextlib
import ctypes
import json
import statistics
import threading
import time
import uuid
from collections.abc import Awaitable, Iterator
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

import meshnode
from agent_client import apply
from agents import Figure, Host, measure_all, start_nodes
from delays import adjustable_hosts
from meshlocal import Failure, Mesh, Node
from run_costs import wait_leaders_spread
from tool_model import agent_definition

ROUNDS, PORT, CLONE_NEWNET = 4, 8000, 0x40000000
ROUND, WRITING_ROUND, TURN = "YAML, a round", "workspace, a round that writes a file", "session, a whole turn"
KEYLESS_TURN = "session, a whole turn without a key"
TARGETS = {ROUND: 2, WRITING_ROUND: 3, TURN: 4, KEYLESS_TURN: 4}


class Model(BaseHTTPRequestHandler):
    """Calls a tool as often as the user's message says. It is also that tool."""

    asked: ClassVar[list[float]] = []
    """When the current run has asked it."""

    def do_POST(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        kind, text = ("text/plain", "shipped") if self.path == "/tool" else ("text/event-stream", self.reply(body))
        self.wfile.write(f"HTTP/1.0 200 OK\r\nContent-Type: {kind}\r\n\r\n{text}".encode())

    def reply(self, request: dict[str, Any]) -> str:
        self.asked.append(time.monotonic())
        wanted = int([each for each in request["messages"] if each["role"] == "user"][-1]["content"])
        number = time.monotonic_ns()
        function = {"name": "lookup", "arguments": json.dumps({"number": number})}
        if any(tool["function"]["name"] == "write" for tool in request["tools"]):
            function = {"name": "write", "arguments": json.dumps({"path": "notes", "content": str(number)})}
        call = {"index": 0, "id": f"c{number}", "type": "function", "function": function}
        delta = {"content": "done"} if len(self.asked) > wanted else {"tool_calls": [call]}
        event = {"choices": [{"index": 0, "delta": delta, "finish_reason": "stop"}]}
        return f"data: {json.dumps(event)}\n\ndata: [DONE]\n\n"


@contextlib.contextmanager
def model_at(host: Host) -> Iterator[None]:
    def listen() -> ThreadingHTTPServer:
        with Path("/run/netns", host.prefix[-1]).open() as namespace:
            if ctypes.CDLL(None).setns(namespace.fileno(), CLONE_NEWNET) != 0:
                raise OSError(f"cannot enter the namespace of {host.address}")
        return ThreadingHTTPServer(("127.0.0.1", PORT), Model)

    # Only this thread enters the namespace, and the socket stays there.
    with ThreadPoolExecutor(1) as pool, pool.submit(listen).result() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield
        finally:
            server.shutdown()


def serve_agents(nodes: list[Node]) -> meshnode.Mesh:
    address = f"127.0.0.1:{PORT}"
    apply(
        nodes,
        "clerk",
        json.dumps(agent_definition("clerk", address, ROUNDS, type="webhook", url=f"http://{address}/tool")),
    )
    coder = agent_definition("coder", address, ROUNDS)
    coder["spec"]["tools"] = [{"name": "workspace", "type": "builtin"}]
    apply(nodes, "coder", json.dumps(coder))
    mesh = meshnode.Mesh(f"unix:{nodes[0].data}/api.sock", drain_timeout=2)

    async def lookup(number: int) -> str:
        """Looks up a record."""
        return "shipped"

    @mesh.agent
    async def empty(_: str) -> str:
        return ""

    @mesh.agent
    async def steps(_: str, ctx: meshnode.Context) -> float:
        began = time.monotonic()
        for number in range(ROUNDS):
            await ctx.step("lookup", lookup, number)
        return (time.monotonic() - began) / ROUNDS

    @mesh.agent
    async def chat(text: str, ctx: meshnode.Context) -> str:
        return await ctx.chat("clerk", text, tools=[lookup])

    return mesh


class Times(NamedTuple):
    began: float
    asked: list[float]
    ended: float

    @property
    def round(self) -> float:
        return (self.asked[-1] - self.asked[1]) / (ROUNDS - 1)


async def timed(call: Awaitable[object]) -> Times:
    await asyncio.sleep(0.5)  # What the previous run has left behind commits meanwhile.
    Model.asked.clear()
    began = time.monotonic()
    await call
    return Times(began, Model.asked.copy(), time.monotonic())


def turn_without_key(node: Node, session: str) -> None:
    response = node.request("POST", "/v1/agents/clerk/run", json.dumps({"input": "0", "session": session}))
    if response.status != 200:
        raise Failure(f"a turn failed: {response.body!r}")


async def block(client: meshnode.Mesh, node: Node, session: str) -> dict[str, float]:
    """The seconds that each kind of work takes."""
    plain = await timed(client.call("clerk", str(ROUNDS)))
    turn = await timed(client.call("clerk", "0", session=session))
    keyless = await timed(asyncio.to_thread(turn_without_key, node, session))
    keyed = await timed(client.call("clerk", "0", session=session, idempotency_key=uuid.uuid4().hex))
    writing = await timed(client.call("coder", str(ROUNDS), session=session))
    empty = await timed(client.call("empty", ""))
    return {
        "YAML, until the model is asked": plain.asked[0] - plain.began,
        ROUND: plain.round,
        "YAML, after the last reply": plain.ended - plain.asked[-1],
        "session, until the model is asked": turn.asked[0] - turn.began,
        TURN: turn.ended - turn.began,
        KEYLESS_TURN: keyless.ended - keyless.began,
        "session, a whole turn with the user's own key": keyed.ended - keyed.began,
        "workspace, until the model is asked": writing.asked[0] - writing.began,
        WRITING_ROUND: writing.round,
        "Python, an empty run": empty.ended - empty.began,
        "Python, a short step": await client.call("steps", ""),
        "Python, a round of ctx.chat": (await timed(client.call("chat", str(ROUNDS)))).round,
    }


def trimmed_mean(blocks: list[dict[str, float]], name: str) -> float:
    cut = len(blocks) // 6
    return statistics.mean(sorted(each[name] for each in blocks)[cut : len(blocks) - cut])


async def count(options: argparse.Namespace) -> list[Figure]:
    near, far = [], []
    with adjustable_hosts(0) as (hosts, set_round_trip_ms), contextlib.ExitStack() as stack:
        for host in hosts:
            stack.enter_context(model_at(host))
        nodes = start_nodes(stack.enter_context(Mesh()), hosts=hosts)
        wait_leaders_spread(nodes)
        async with serve_agents(nodes) as client:
            await block(client, nodes[0], "warm")
            for session in map(str, range(options.repeats)):
                set_round_trip_ms(0)
                await timed(client.call("clerk", "0", session=session))
                await timed(client.call("coder", "1", session=session))
                near.append(await block(client, nodes[0], session))
                set_round_trip_ms(options.milliseconds)
                far.append(await block(client, nodes[0], session))
    added = {name: 1000 * (trimmed_mean(far, name) - trimmed_mean(near, name)) for name in near[0]}
    return [Figure(name, round(ms / options.milliseconds, 1), "trips", TARGETS.get(name)) for name, ms in added.items()]


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench round_trips", description=__doc__)
    parser.add_argument("--milliseconds", type=int, default=80, help="the delay that is added to a round trip")
    parser.add_argument("--repeats", type=int, default=9, help="pairs of blocks")
    options = parser.parse_args()
    if not 1 <= options.milliseconds <= 500 or options.repeats < 1:
        parser.error("--milliseconds must be from 1 to 500, and --repeats at least 1")
    measure_all(["round trips"], lambda _: count(options), 300 + 120 * options.repeats)


if __name__ == "__main__":
    main()
