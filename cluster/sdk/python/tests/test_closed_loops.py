"""A call that waits for another thread's event loop ends when that loop closes, so that its process can exit."""

import asyncio
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from meshnode._threads import LoopThread, block, on_loop

# The handler's thread makes its last call when the loop has stopped, but is not closed yet.
LATE_HANDLER = """
import asyncio, threading
from meshnode import BlockingContext, Mesh
from meshnode.testing import FakeNode

mesh, has_begun, has_stopped = Mesh(drain_timeout=0), threading.Event(), threading.Event()

@mesh.agent
def late(ctx: BlockingContext) -> None:
    has_begun.set()
    has_stopped.wait()
    ctx.sleep(1)

async def main():
    async with FakeNode(mesh):
        await mesh.start(late)
        while not has_begun.is_set():
            await asyncio.sleep(0.01)

loop = asyncio.new_event_loop()
loop.run_until_complete(main())
was_called = threading.Event()
loop.call_soon_threadsafe = lambda *_, **__: was_called.set()
has_stopped.set()
was_called.wait()
loop.close()
"""


@pytest.mark.parametrize("call", [block, lambda *arguments: asyncio.run(on_loop(*arguments))], ids=["thread", "task"])
def test_closing_a_client_ends_the_calls_of_other_threads(call):
    client, has_begun, errors = LoopThread("client"), threading.Event(), []

    async def wait():
        has_begun.set()
        await asyncio.Event().wait()

    def work():
        with pytest.raises(RuntimeError) as caught:
            call(client.loop, wait)
        errors.append(str(caught.value))

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    assert has_begun.wait(30)
    client.close(lambda: asyncio.sleep(0))
    thread.join(30)
    assert errors == ["the client or its event loop was closed during this call"]


def test_a_process_exits_although_a_handler_calls_as_its_loop_closes():
    command = [sys.executable, "-c", LATE_HANDLER]
    result = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True, timeout=30)
    assert result.returncode == 0, result.stderr
