"""One client in several event loops and processes."""

import asyncio
import subprocess
import sys
from pathlib import Path

import meshnode
from meshnode import AgentMesh
from meshnode.testing import FakeNode

LOOPS = """
import asyncio, gc, os, sys
from concurrent.futures import ThreadPoolExecutor
from meshnode import AgentMesh

mesh = AgentMesh(sys.argv[1])
double = lambda number: asyncio.run(mesh.call("double", number, 20))
assert double(0) == 0
descriptors = len(os.listdir("/dev/fd"))
assert [double(number) for number in (1, 2, 3)] == [2, 4, 6]
with ThreadPoolExecutor(4) as threads:
    assert list(threads.map(double, range(8))) == list(range(0, 16, 2))
assert len(os.listdir("/dev/fd")) == descriptors
asyncio.run(mesh.close())
del mesh
gc.collect()
"""

FORKS = """
import asyncio, os, signal, sys, warnings
from meshnode import AgentMesh, SyncClient

warnings.filterwarnings("ignore", ".*multi-threaded")
client, mesh = SyncClient(sys.argv[1]), AgentMesh(sys.argv[1])

async def reply(number):
    async with mesh:
        loop, replies = asyncio.get_running_loop(), asyncio.Queue()
        await mesh.send("double", number, on_reply=lambda value: loop.call_soon_threadsafe(replies.put_nowait, value))
        return await replies.get()

def use(number):
    signal.alarm(30)
    assert client.call("double", number, 20) == asyncio.run(reply(number)) == 2 * number

use(1)
parent = mesh.instance_id
if (child := os.fork()) == 0:
    use(2)
    assert mesh.instance_id != parent
    client.close()
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
use(3)
client.close()
"""


async def run_script(mesh: AgentMesh, script: str) -> tuple[int, str]:
    @mesh.agent
    async def double(number: int) -> int:
        return 2 * number

    async with FakeNode(mesh):
        command = [sys.executable, "-W", "default", "-c", script, f"unix:{mesh._transport.nodes[0]}"]
        directory = Path(meshnode.__file__).parents[1]
        done = await asyncio.to_thread(
            subprocess.run, command, cwd=directory, capture_output=True, text=True, timeout=50
        )
    return done.returncode, done.stderr


async def test_a_client_works_in_many_event_loops_and_leaves_no_connections(mesh: AgentMesh) -> None:
    assert await run_script(mesh, LOOPS) == (0, "")


async def test_clients_work_on_both_sides_of_a_fork(mesh: AgentMesh) -> None:
    assert await run_script(mesh, FORKS) == (0, "")


DROPPED = """
import sys, threading, time
from meshnode import SyncClient

assert [SyncClient(sys.argv[1]).call("double", number, 20) for number in (1, 2)] == [2, 4]
assert [each.output for each in SyncClient(sys.argv[1]).runs()] == [4, 2]
while threading.active_count() > 1:
    time.sleep(0.01)
left_open = SyncClient(sys.argv[1])
assert left_open.call("double", 3, 20) == 6
"""

CELLS = """
import asyncio, sys
from meshnode import AgentMesh

mesh = AgentMesh(sys.argv[1])
CELL = "@mesh.agent\\ndef version(_: int) -> int: return %d"

async def main():
    exec(CELL % 1, globals())
    mesh.agent("other")(lambda number: number)
    async with mesh:
        for number in 2, 3:
            assert await mesh.call("version", 0, 20) == number - 1
            exec(CELL % number, globals())
        assert [await mesh.call(name, 0, 20) for name in ("version", "other")] == [3, 0]
        try:
            mesh.agent("version")(lambda number: number)
        except ValueError:
            return
        raise AssertionError("another function has taken the name")

asyncio.run(main())
"""


async def test_a_client_that_is_not_closed_leaves_neither_a_thread_nor_a_warning(mesh: AgentMesh) -> None:
    assert await run_script(mesh, DROPPED) == (0, "")


async def test_a_cell_that_is_run_again_replaces_its_agent(mesh: AgentMesh) -> None:
    assert await run_script(mesh, CELLS) == (0, "")
