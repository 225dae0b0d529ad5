"""A handler that blocks its event loop for a minute is executed once, although another worker is free."""

import unittest

from sdk_support import spawn_python
from support import MeshCase, wait_until

# isort: split
from meshnode import SyncClient

WORKER = """
import time
from meshnode import AgentMesh, Context

mesh = AgentMesh()

async def block() -> str:
    with open("executions", "a") as file:
        file.write("x")
    time.sleep(65)
    return "done"

@mesh.agent
async def blocker(ctx: Context) -> str:
    return await ctx.step("block", block)

mesh.run()
"""


class BlockedWorker(MeshCase):
    def test_a_blocked_loop_is_not_a_dead_worker(self):
        node = self.mesh.create("alpha", "--http", "127.0.0.1:0")
        (self.mesh.folder / "blocker.py").write_text(WORKER)
        over_tcp = {"MESHNODE_NODE": node.addresses["http"], "MESHNODE_DATA": str(node.data)}
        workers = [spawn_python(self.mesh, "blocker.py", **over_tcp) for _ in range(2)]
        wait_until("both workers are attached", lambda: all("serving" in worker.text() for worker in workers))
        with SyncClient(data=node.data) as client:
            run = client.start("blocker").wait(timeout=180)
        self.assertEqual((run.output, run.attempts), ("done", 1))
        self.assertEqual((self.mesh.folder / "executions").read_text(), "x")


if __name__ == "__main__":
    unittest.main()
