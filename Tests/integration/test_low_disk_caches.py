"""A node that is low on disk drops the downloads that nothing uses, and gets them again later. Needs root."""

import json
import os
import threading
import unittest
from http.server import ThreadingHTTPServer

from disks import MIB, small_node, unavailable
from model_hub import WEIGHTS, Hub
from project_support import ProjectCase
from serving_support import ENGINE
from support import Mesh, wait_format

# isort: split
from scripted import Call

WHY_NOT = unavailable()
# Caches go below 48 MiB, and work is refused below 32 MiB.
LOW = 42 * MIB


@unittest.skipIf(WHY_NOT, f"NOT TESTED HERE: {WHY_NOT}")
class Caches(ProjectCase):
    def setUp(self):
        self.mesh = Mesh()
        self.project, self.charges = self.mesh.folder / "shop", os.devnull
        self.disk, self.node = small_node(self, "alpha", 160)
        self.node.environment = self.environment() | {"MESHLOCAL_PARTITIONS": "8"}
        self.nodes = [self.node.start()]
        wait_format(self.node)

    def test_only_versions_without_work_are_dropped(self):
        model = self.model([Call("look", {})], "done", [Call("look", {})], "done")
        tool = {"name": "look", "type": "exec", "command": ["cat", "answer"], "description": "Looks."}

        def deploy(answer, **fields):
            return self.deploy({"agent.json": self.definition("clerk", model, tools=[tool | fields]), "answer": answer})

        def installed():
            return {path.name for path in (self.node.data / "deploys/code").iterdir()}

        deploy("open", requires_approval=True)
        run = self.ask("clerk", status="input_required")["id"]
        idle = deploy("idle")
        deploy("current")
        self.assertEqual(len(before := installed()), 3)
        self.disk.fill(until=LOW)
        self.node.wait_until("a version is dropped", lambda: "dropped idle versions" in self.node.log.read_text())
        self.assertEqual(before - installed(), {f"shop.deploy-{idle}"})
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        self.wait_run(run)
        self.disk.empty()
        self.succeed(self.node.command("rollback", "shop"))
        self.ask("clerk")
        self.assertEqual([each.body["messages"][-1]["content"] for each in model.requests[1::2]], ["open", "idle"])

    def test_only_downloads_without_a_replica_are_dropped(self):
        hub = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Hub))
        hub.starts = []
        threading.Thread(target=hub.serve_forever, daemon=True).start()
        self.addCleanup(hub.shutdown)
        cache = self.node.data / "models/hub/o/r/main"
        cache.mkdir(parents=True)
        (cache / "copied").write_bytes(WEIGHTS)

        def ask(name):
            body = json.dumps({"model": name, "messages": [{"role": "user", "content": "hi"}], "stream": True})
            self.assertEqual(self.node.request("POST", "/v1/chat/completions", body).status, 200)

        for name, least in ("served", 1), ("idle", 0):
            spec = {"command": [*ENGINE, "{source}"], "source": f"hf://o/r/{name}"}
            spec["env"] = {"HF_ENDPOINT": f"http://127.0.0.1:{hub.server_port}"}
            spec["replicas"] = {"min": least, "cooldown": "1s"}
            model = {"apiVersion": "meshnode/v1", "kind": "Model", "metadata": {"name": name}, "spec": spec}
            self.request("POST", "/v1/definitions", model)
            ask(name)
        self.disk.fill(until=LOW)
        self.node.wait_until("a model is dropped", lambda: "dropped an idle model" in self.node.log.read_text())
        self.assertEqual(sorted(path.name for path in cache.iterdir()), ["copied", "served", "served.sha256"])
        self.disk.empty()
        ask("idle")
        self.assertEqual((cache / "idle").read_bytes(), WEIGHTS)


if __name__ == "__main__":
    unittest.main()
