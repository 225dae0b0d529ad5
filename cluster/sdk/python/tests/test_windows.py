"""The SDK without the functions that Windows lacks. This imitates Windows; it does not replace a run there."""

import ntpath
import os
import socket
import sys

import pytest
from aiohttp import web

from meshnode import AgentMesh, ConnectionFailed
from meshnode._network._connection import _detect_dead_peer
from meshnode._worker._loading import split_target


async def test_a_url_needs_no_unix_function_and_a_socket_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    async def workers(_: web.BaseRequest) -> web.Response:
        return web.json_response({"workers": [{"instance": "one"}]})

    runner = web.ServerRunner(web.Server(workers))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    with monkeypatch.context() as windows:
        windows.delenv("MESHNODE_DATA", raising=False)
        windows.setattr(sys, "platform", "win32")
        windows.delattr(os, "geteuid")
        windows.delattr(socket, "AF_UNIX")
        async with AgentMesh(f"http://127.0.0.1:{runner.addresses[0][1]}", token="token") as mesh:
            assert await mesh.workers() == [{"instance": "one"}]
        with socket.socket() as connection:
            _detect_dead_peer(connection)
            assert connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        with pytest.raises(ConnectionFailed, match="set MESHNODE_NODE"):
            await AgentMesh("unix:missing.sock").workers()
    await runner.cleanup()


def test_a_drive_is_part_of_a_target(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os.path, "splitdrive", ntpath.splitdrive)
    assert split_target(r"C:\app\main.py:mesh") == (r"C:\app\main.py", ":", "mesh")
    assert split_target("a:mesh") == ("a", ":", "mesh")
