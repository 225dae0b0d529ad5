"""The clients and the workers of scripts/soak runs."""

import asyncio
import collections
import contextlib
import json
import os
import signal
import subprocess
import sys
from pathlib import Path

from agent_client import apply
from light_client import Connection
from meshlocal import MARK, PATIENCE, Failure, Mesh, Node, Spawned
from tool_model import agent_definition, text

SDK = Path(__file__).resolve().parents[2] / "cluster/sdk/python"
WORKER = Path(__file__).resolve().with_name("soak_worker.py")
CLIENTS, WORKERS, TEXT_BYTES, UNREAD_STREAMS = 100, 2, 200, 50
# Of every twenty runs. `echo`, `stepper` and `talker` are Python agents, `clerk` is a YAML agent with a tool call, and
# `relay` is a flow that calls `echo`. The runs of `talker` are those whose streams are abandoned.
MIX = ["echo"] * 6 + ["stepper"] * 4 + ["mapper"] * 6 + ["relay", "clerk", "talker", "talker"]
# This is prime to the length of MIX, so that every kind of run gets sessions.
SESSION_EVERY = 7
FLOWS = {"mapper": {"map": "input"}, "relay": {"flow": "echo"}}


class Workers:
    """Worker processes, which are replaced in turn. Two are killed, and then two are asked to stop."""

    def __init__(self, mesh: Mesh, nodes: list[Node]) -> None:
        self.mesh, self.nodes, self.restarts = mesh, nodes, 0
        self.running: collections.deque[Spawned] = collections.deque()

    async def start(self) -> None:
        node, output = self.nodes[len(self.mesh.spawned) % len(self.nodes)], self.mesh.folder / "workers.log"
        place = {MARK: str(self.mesh.folder), "MESHNODE_NODE": f"unix:{node.data}/api.sock", "PYTHONPATH": str(SDK)}
        command = [os.environ.get("MESHNODE_TEST_PYTHON", sys.executable), str(WORKER)]
        known = await asyncio.to_thread(self.listed, node)
        with output.open("ab") as log:
            worker = Spawned(subprocess.Popen(command, env=os.environ | place, stdout=log, stderr=log), output)
        self.mesh.spawned.append(worker)
        self.running.append(worker)

        def is_attached() -> bool:
            self.check()
            return bool(self.listed(node) - known)

        await asyncio.to_thread(node.wait_until, "a worker attaches", is_attached, poll=0.2)

    @staticmethod
    def listed(node: Node) -> set[str]:
        return {worker["instance"] for worker in node.request("GET", "/v1/workers").json["workers"]}

    def check(self) -> None:
        for worker in list(self.running):
            if worker.process.poll() is not None:
                raise Failure(f"a worker exited with {worker.process.returncode}:\n{worker.text()[-1000:]}")

    async def restart_oldest(self) -> None:
        self.check()
        process = self.running.popleft().process
        process.send_signal(signal.SIGKILL if self.restarts % 4 < 2 else signal.SIGTERM)
        self.restarts += 1
        await self.start()
        await asyncio.to_thread(process.wait, PATIENCE)


class Load:
    def __init__(self, mesh: Mesh, nodes: list[Node], model: str, runs: int) -> None:
        self.nodes, self.numbers, self.workers = nodes, iter(range(runs)), Workers(mesh, nodes)
        self.done = self.abandoned = 0
        self.unread: collections.deque[Connection] = collections.deque()
        apply(nodes, "clerk", json.dumps(agent_definition("clerk", model, 1, type="client")))
        for name, flow in FLOWS.items():
            document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": {"flow": flow}}
            apply(nodes, name, json.dumps(document))

    async def start_workers(self) -> None:
        for _ in range(WORKERS):
            await self.workers.start()

    async def run(self, restart_every: int) -> None:
        async def restart_workers() -> None:
            while not clients.done():
                if self.done >= (self.workers.restarts + 1) * restart_every:
                    await self.workers.restart_oldest()
                await asyncio.sleep(0.1)

        clients = asyncio.gather(*(self.client(self.nodes[index % len(self.nodes)]) for index in range(CLIENTS)))
        try:
            await asyncio.gather(clients, restart_workers())
        finally:
            for connection in self.unread:
                connection.close()

    async def client(self, node: Node) -> None:
        with contextlib.closing(await Connection.open(node)) as connection:
            for number in self.numbers:
                agent, body = MIX[number % len(MIX)], {"input": text(number, TEXT_BYTES)}
                if number % SESSION_EVERY == 0:
                    body["session"] = f"visitor-{number}"
                if agent == "talker":
                    await self.abandon_stream(node, f"/v1/agents/{agent}/run", body)
                elif (output := await connection.run(agent, **body)) != body["input"] and agent != "clerk":
                    raise Failure(f"a run of {agent} returned {output!r} for {body}")
                if number % 100 == 0:
                    await self.abandon_stream(node, "/v1/events", None)
                self.done += 1

    async def abandon_stream(self, node: Node, path: str, body: object) -> None:
        """Hangs up once the stream has begun. Every third reader instead stays for a while, and reads no more."""
        connection = await Connection.open(node)
        await connection.send(path, body, accept="text/event-stream")
        self.abandoned += 1
        if self.abandoned % 3:
            connection.close()
            return
        connection.stop_reading()
        self.unread.append(connection)
        if len(self.unread) > UNREAD_STREAMS:
            self.unread.popleft().close()
