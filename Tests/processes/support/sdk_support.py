"""Helpers for tests of the Python SDK against real nodes."""

import asyncio
import functools
import os
import subprocess
import sys

from support import MARK, PATIENCE, Spawned, wait_until

# isort: split
from meshnode import AgentMesh


def sockets(nodes):
    return ",".join(f"unix:{node.data}/api.sock" for node in nodes)


def spawn_python(mesh, *arguments, **environment):
    """Starts Python in the mesh's directory. The mesh ends it."""
    output = mesh.folder / f"python.{len(mesh.spawned)}"
    with output.open("wb") as file:
        process = subprocess.Popen(
            [sys.executable, *map(str, arguments)],
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=subprocess.STDOUT,
            cwd=mesh.folder,
            env={**os.environ, MARK: str(mesh.folder), **environment},
        )
    mesh.spawned.append(Spawned(process, output))
    return mesh.spawned[-1]


def start_worker(mesh, nodes, *targets, wait=True):
    worker = spawn_python(mesh, "-m", "meshnode", "worker", *targets, MESHNODE_NODE=sockets(nodes))

    def is_serving():
        if worker.process.poll() is not None:
            raise AssertionError(f"the worker exited with {worker.process.returncode}:\n{worker.text()}")
        return "serving" in worker.text()

    if wait:
        wait_until("the worker is attached", is_serving)
    return worker


def with_mesh(test):
    """Runs an async test, and passes it an AgentMesh for `self.node` that is not entered yet."""

    @functools.wraps(test)
    def run(self):
        async def main():
            mesh = AgentMesh(data=self.node.data, drain_timeout=2)
            try:
                await asyncio.wait_for(test(self, mesh), PATIENCE)
            finally:
                await mesh.close()

        asyncio.run(main())

    return run


async def eventually(condition):
    """Polls an async function until it returns something true. The test's own timeout bounds it."""
    while not (result := await condition()):
        await asyncio.sleep(0.05)
    return result
