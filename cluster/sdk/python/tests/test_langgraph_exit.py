# Tests need no type annotations.
# mypy: ignore-errors
"""A stopped graph saves its nodes' errors from its own threads, which the process joins at its exit."""

import subprocess
import sys
from pathlib import Path

WORKER = """
import asyncio, threading
from langgraph.graph import START, StateGraph
from meshnode import BlockingContext, Mesh
from meshnode.langgraph import MeshSaver
from meshnode.testing import FakeNode

mesh, is_waiting, is_saving = Mesh(drain_timeout=0), threading.Event(), threading.Event()

class SlowSaver(MeshSaver):
    async def _put_writes(self, *_):
        is_saving.set()
        await asyncio.Event().wait()

saver = SlowSaver(mesh)

@mesh.agent
def graph(ctx: BlockingContext) -> None:
    def wait(_):
        is_waiting.set()
        return ctx.receive("go")

    builder = StateGraph(dict).add_node("a", wait).add_node("b", lambda _: None)
    builder.add_edge(START, "a").add_edge(START, "b")
    builder.compile(checkpointer=saver).invoke({}, {"configurable": {"thread_id": ctx.run_id}})

async def main():
    async with FakeNode(mesh):
        await mesh.start(graph)
        while not (is_waiting.is_set() and is_saving.is_set()):
            await asyncio.sleep(0.01)

asyncio.run(main())
saver.close()
"""


def test_a_process_exits_although_its_saver_was_closed_during_a_write():
    command = [sys.executable, "-c", WORKER]
    result = subprocess.run(command, cwd=Path(__file__).parents[1], capture_output=True, text=True, timeout=60)
    assert result.returncode == 0, result.stderr
