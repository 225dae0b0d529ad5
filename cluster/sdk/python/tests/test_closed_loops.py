# Tests need no type annotations.
# mypy: ignore-errors
"""A call that waits for another thread's event loop ends when that loop closes, so that its process can exit."""

import asyncio
import gc
import subprocess
import sys
import threading
import weakref
from pathlib import Path

import pytest

from meshnode._threads import LoopThread, block, on_loop
from step_support import until

WORKER = """
import asyncio, threading
from meshnode import BlockingContext, Mesh
from meshnode.testing import FakeNode

mesh, has_begun, has_stopped = Mesh(drain_timeout=0), threading.Event(), threading.Event()

@mesh.agent
def late(ctx: BlockingContext) -> None:
    has_begun.set()
    has_stopped.wait()
    while True:
        try:
            return ctx.step("fetch", int)
        except Exception:
            pass

async def main():
    async with FakeNode(mesh):
        await mesh.start(late)
        while not has_begun.is_set():
            await asyncio.sleep(0.01)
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


@pytest.mark.parametrize("serve", ["asyncio.run", "asyncio.new_event_loop().run_until_complete"])
def test_a_process_exits_although_a_handler_outlives_its_loop(serve):
    command = [sys.executable, "-c", f"{WORKER}\n{serve}(main())\nhas_stopped.set()"]
    result = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True, timeout=30)
    assert result.returncode == 0, result.stderr


async def test_a_call_to_another_loop_keeps_no_result():
    client = LoopThread("client")
    gc.disable()
    try:
        result = weakref.ref(await on_loop(client.loop, lambda: asyncio.sleep(0, threading.Event())))
        await asyncio.to_thread(client.close, lambda: asyncio.sleep(0))
        await until(lambda: result() is None)
    finally:
        gc.enable()
