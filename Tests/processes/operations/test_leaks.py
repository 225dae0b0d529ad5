"""When memory is low, the node names its largest program, and restarts a worker only if that is the cause."""

import json
import sys

from disks import small_node, unavailable
from role_support import wait_warning
from support import MeshCase

WORKER = """
import os, sys
from meshnode import Mesh

mesh, held = Mesh(), []

@mesh.agent(name=sys.argv[1])
async def hold(mebibytes: int) -> int:
    held.append(b"x" * (mebibytes << 20))
    return os.getpid()

mesh.run()
"""


class Leaks(MeshCase):
    def test_a_large_worker_is_named_and_a_growing_one_is_restarted(self) -> None:
        if reason := unavailable():
            self.skipTest(f"NOT TESTED HERE: {reason}")
        disk, node = small_node(self, "alpha", mib=200)
        meminfo, program = self.mesh.folder / "meminfo", self.mesh.folder / "shop.py"
        meminfo.touch()

        def leave(mebibytes: int) -> None:
            """Of 1 GiB, memory is low below 204 MiB, and work is refused below 102 MiB."""
            with meminfo.open("r+b", buffering=0) as file:
                file.write(f"MemTotal: {1 << 20} kB\nMemAvailable: {mebibytes << 10:9} kB\n".encode())

        def hold(mebibytes: int, name: str = "shop") -> int | None:
            body, headers = json.dumps({"input": mebibytes}), {"Content-Type": "application/json"}
            response = node.request("POST", f"/v1/agents/{name}/run", body, headers)
            return response.json["output"] if response.status == 200 else None

        leave(900)
        self.succeed(disk.command("mount", "--bind", meminfo, "/proc/meminfo"))
        node.start()
        program.write_text(WORKER)
        for name in "shop", "mill":
            spec = {"command": [sys.executable, str(program), name]}
            worker = {"apiVersion": "meshnode/v1", "kind": "Worker", "metadata": {"name": name}, "spec": spec}
            self.succeed(node.command("apply", "-f", "-", input=json.dumps(worker)))
        other = node.wait_until("it serves", lambda: hold(0, "mill"), poll=0.2)
        first = node.wait_until("it serves", lambda: hold(0), poll=0.2)

        # Something else takes 850 MiB. Even with their start, the workers have less than half of that.
        leave(190)
        wait_warning(node, "largest program")
        hold(250)
        leave(50)
        wait_warning(node, f"largest program is the worker shop (pid {first})")
        wait_warning(node, "of memory left")
        self.assertEqual(node.status()["mesh"]["health"], "degraded")
        self.assertIn("the worker shop", node.command("doctor").stdout)
        node.wait_until("it spares the worker", lambda: "no worker is restarted" in node.log.read_text(), poll=0.2)
        leave(190)
        self.assertEqual(node.wait_until("it takes work", lambda: hold(0), poll=0.2), first)

        # Only together do the two explain the shortage.
        hold(200, "mill")
        leave(50)
        wait_warning(node, "of memory left")
        self.assertNotIn("restarting a worker", node.log.read_text(), "a short peak is no leak")
        wait_warning(node, "the worker shop was restarted")
        leave(900)
        node.wait_until("another process serves", lambda: hold(0) not in (None, first), poll=0.2)
        self.assertEqual(hold(0, "mill"), other)
