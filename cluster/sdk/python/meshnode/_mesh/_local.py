"""`AgentMesh.local()`: a real node in a temporary directory."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import sysconfig
import tempfile
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Protocol, TypeVar

from .._errors import ConnectionFailed
from .._network._address import Address
from .._network._http import Transport
from .._waiting import wait_for


class _Mesh(Protocol):
    _transport: Transport

    async def __aenter__(self) -> object: ...
    async def __aexit__(self, *_: object) -> None: ...


M = TypeVar("M", bound=_Mesh)


class LocalNode:
    """Serves a mesh through a temporary node: `async with mesh.local()`, or `async with AgentMesh.local() as mesh`.

    The program is `$MESHNODE`, or `meshnode` on the PATH or in this Python environment.
    """

    def __get__(self, mesh: M | None, cls: type[M]) -> Callable[[], AbstractAsyncContextManager[M]]:
        @contextlib.asynccontextmanager
        async def local() -> AsyncIterator[M]:
            async with _temporary_node() as socket, serving_through(mesh or cls(), socket) as served:
                yield served

        return local


@contextlib.asynccontextmanager
async def serving_through(mesh: M, socket: str) -> AsyncIterator[M]:
    """Enters the mesh with this socket instead of the nodes that it would find."""
    transport = mesh._transport
    await transport.close()
    find, transport.find = transport.find, lambda: [Address(socket=socket)]
    try:
        async with mesh:
            yield mesh
    finally:
        transport.find = find


@contextlib.asynccontextmanager
async def _temporary_node() -> AsyncIterator[str]:
    path = os.pathsep.join([os.environ.get("PATH", os.defpath), sysconfig.get_path("scripts")])
    program = shutil.which(os.environ.get("MESHNODE", "meshnode"), path=path)
    if program is None:
        hint = (
            "install the wheel that has the daemon (Linux only), put it on the PATH, or use meshnode.testing.FakeNode"
        )
        raise ConnectionFailed("a local mesh needs the program `meshnode`", hint=hint)
    environment = {name: value for name, value in os.environ.items() if not name.startswith("MESHNODE_")}
    with tempfile.TemporaryDirectory(prefix="meshnode-") as directory:
        log = Path(directory, "log")
        arguments = ("start", "--data", f"{directory}/data", "--name", "local", "--bind", "127.0.0.1:0")
        with log.open("wb") as errors:
            process = await asyncio.create_subprocess_exec(
                program, *arguments, "--http", "none", stdout=asyncio.subprocess.PIPE, stderr=errors, env=environment
            )

        async def is_ready() -> bool:
            assert process.stdout is not None
            async for line in process.stdout:
                if line.startswith(b"ready"):
                    return True
            return False

        try:
            started = False
            with contextlib.suppress(asyncio.TimeoutError):
                started = await wait_for(is_ready(), 60)
            if not started:
                raise ConnectionFailed(f"the local node did not start: {log.read_text(errors='replace')[-1000:]}")
            yield f"{directory}/data/api.sock"
        finally:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
