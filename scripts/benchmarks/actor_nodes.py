"""The counters of scripts/bench actors on a mesh. The workers and the caller use its first node."""

import asyncio
import base64
import contextlib
import json
import os
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any

from actor_loads import Counters
from agents import start_nodes
from meshlocal import MARK, Failure, Mesh, Node, Spawned, wait_until
from meshnode import ActorCall, AgentMesh
from run_costs import metric_sum

LANGUAGES = ["python", "typescript"]
OURS = [*LANGUAGES, "builtin"]
EXPORT_SECONDS = 1800


class MeshCounters(Counters):
    """The built-in counter, which needs no worker."""

    worker: int | None = None
    """The id of the worker's process."""

    def __init__(self, name: str, nodes: list[Node], client: AgentMesh) -> None:
        super().__init__(name)
        self.nodes, self.client, self.prefix = nodes, client, "/meshnode/counter/"

    async def add(self, key: int) -> int:
        return int((await self.client.ask(f"{self.prefix}{key}", {"add": 1}))["value"])

    async def read(self, key: int) -> int:
        return int((await self.client.ask(f"{self.prefix}{key}", {"read": True}))["value"])

    async def send(self, key: int) -> None:
        await self.client.tell(f"{self.prefix}{key}", {"add": 1})

    async def backlog(self) -> float:
        return metric_sum(self.nodes, "mailbox_depth")

    async def stored(self) -> dict[int, int]:
        records = (each for each in await export(self.nodes[0], self.prefix) if each.get("key") == "value")
        return {int(each["path"].removeprefix(self.prefix)): self.decode(each) for each in records}

    def decode(self, record: dict[str, Any]) -> int:
        return int.from_bytes(base64.b64decode(record["value_base64"]))


class MethodCounters(MeshCounters):
    """A class with methods, in one worker."""

    def __init__(self, language: str, nodes: list[Node], client: AgentMesh) -> None:
        super().__init__(language, nodes, client)
        self.prefix, self.worker = f"/{language}-counters/", start_worker(language, nodes[0])

    async def add(self, key: int) -> int:
        return int(await self.client.ask(ActorCall(f"{self.prefix}{key}", "add", {"amount": 1})))

    async def read(self, key: int) -> int:
        return int(await self.client.ask(ActorCall(f"{self.prefix}{key}", "read", {})))

    async def send(self, key: int) -> None:
        await self.client.tell(ActorCall(f"{self.prefix}{key}", "add", {"amount": 1}))

    def decode(self, record: dict[str, Any]) -> int:
        return int(record["value"])


def expect(what: str, found: object, wanted: object) -> None:
    if found != wanted:
        raise Failure(f"{what}: {found!r:.200}, not {wanted!r:.200}")


async def export(node: Node, prefix: str) -> list[dict[str, Any]]:
    result = await asyncio.to_thread(node.command, "state", "export", "--prefix", prefix, timeout=EXPORT_SECONDS)
    if result.returncode != 0:
        raise Failure(f"meshnode state export exited with {result.returncode}: {result.stderr}")
    return [json.loads(line) for line in result.stdout.splitlines()]


def start_worker(language: str, node: Node, program: str = "actor_counters") -> int:
    """Returns the id of its process once it serves. The mesh ends it."""
    if language == "python":
        command = [sys.executable, str(Path(__file__).with_name(f"{program}.py"))]
    else:
        command = [f"{os.environ['MESHNODE_TYPESCRIPT']}/bin/node", str(Path(__file__).with_name(f"{program}.ts"))]
    return spawn_worker(language, node, command)


def spawn_worker(language: str, node: Node, command: Sequence[str], **variables: str) -> int:
    place = {"MESHNODE_NODE": node.addresses["http"], "MESHNODE_DATA": str(node.data), MARK: str(node.mesh.folder)}
    place |= variables
    with (output := node.mesh.folder / f"{language}.out").open("wb") as file:
        worker = Spawned(subprocess.Popen(command, stdout=file, stderr=file, env=os.environ | place), output)
    node.mesh.spawned.append(worker)

    def is_serving() -> bool:
        if worker.process.poll() is not None:
            raise Failure(f"the {language} worker exited with {worker.process.returncode}:\n{worker.text()[-1000:]}")
        return "serving" in worker.text()

    wait_until(f"the {language} worker serves", is_serving)
    return int(worker.process.pid)


@contextlib.asynccontextmanager
async def mesh_counters(names: Sequence[str], size: int) -> AsyncIterator[list[MeshCounters]]:
    """The systems of these names, on one new mesh."""
    with Mesh() as mesh:
        nodes = start_nodes(mesh, size)
        mesh.wait_settled()
        async with AgentMesh(nodes[0].addresses["http"], data=nodes[0].data) as client:
            yield [(MethodCounters if name in LANGUAGES else MeshCounters)(name, nodes, client) for name in names]
