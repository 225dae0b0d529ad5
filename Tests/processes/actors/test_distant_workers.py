"""A worker has a window of turns also where its actors are hosted on another node."""

from repair_support import post
from sdk_support import sockets, spawn_python
from support import MeshCase

COUNT = 80
SOURCE = """
import os, time
from pydantic import BaseModel
from meshnode import Actor, Mesh, method

mesh = Mesh()

class Notes(BaseModel):
    text: str = ""

@mesh.actor("/jobs/{id}", timeout=2, retry=1)
class Job(Actor[Notes]):
    @method
    async def greet(self) -> None:
        pass

    if os.environ["RENDERS"]:
        @method
        async def render(self) -> None:
            with open("rendered", "a") as file:
                file.write(self.ctx.path + "\\n")
            time.sleep(0.2 if os.path.exists("slow") else 0)
"""


class DistantWorkers(MeshCase):
    def serve(self, node, renders):
        (file := self.mesh.folder / "jobs.py").write_text(SOURCE)
        environment = {"MESHNODE_NODE": sockets([node]), "RENDERS": renders}
        worker = spawn_python(self.mesh, "-m", "meshnode", "worker", file, **environment)
        node.wait_until("the worker is attached", lambda: "serving" in worker.text())

    def test_a_burst_through_pipes_runs_each_turn_once(self):
        host = self.mesh.create("host")
        other = self.mesh.join("other", "--no-replicas")
        paths = [f"/jobs/{index}" for index in range(COUNT)]
        self.serve(host, "")
        for path in paths:
            post(host, "call", path, "greet")
        # The actors stay active on their host, and only the other node's worker has the method.
        self.serve(other, "yes")
        (slow := self.mesh.folder / "slow").touch()
        for path in paths:
            host.wait_until(
                "it is sent", lambda p=path: host.request("POST", f"/v1/send{p}?method=render", "{}").status == 202
            )
        file = self.mesh.folder / "rendered"
        host.wait_until("a third has run", lambda: file.exists() and len(file.read_text().split()) > COUNT // 3)
        slow.unlink()
        for path in paths:
            post(host, "call", path, "greet")
        self.assertEqual(host.request("GET", "/v1/deadletters").json["dead_letters"], [])
        self.assertEqual(sorted(file.read_text().split()), sorted(paths))
