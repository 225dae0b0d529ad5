"""The TypeScript SDK from its archive, on three nodes: a killed node and a killed worker, and a page in Chromium.

MESHNODE_NODEJS names another program for the worker and the client, such as an older Node or `deno run -A`.
"""

import functools
import http.server
import json
import os
import subprocess
import threading
import unittest

from browser_support import FLAGS, chromium, expect, sync_playwright
from scripted import Call, ModelHandler, ScriptedServer
from sdk_support import start_worker
from support import PATIENCE, MeshCase, Spawned, wait_until
from typescript_support import GUIDE, NODE, examples, install, needs_typescript, npm_archive, user_environment

WAREHOUSE = """
from meshnode import Mesh
mesh = Mesh()

@mesh.agent
def warehouse(order: int) -> str:
    return f"Order {order} was lost in the mail."
"""
# With this tool, the guide's agent is the tutorial's.
ORDER_STATUS = """
const orderStatus = tool({
  name: "order_status",
  input: { type: "object", properties: { order: { type: "integer" } }, required: ["order"] },
  run: ({ order }, ctx) => ctx.call("warehouse", order),
});
export const support"""
READER = """
import { existsSync } from "node:fs";
import { Client } from "meshnode";
import { support } from "./support.ts";

async function onQuestion({ prompt }) {
  console.log(prompt);
  while (!existsSync("approved")) await new Promise((resolve) => setTimeout(resolve, 20));
  return true;
}
const chunks = new Client().stream(support, "Refund order 7 if it is lost.", { onQuestion });
for await (const chunk of chunks) console.log(`<${chunk}>`);
"""
PAGE = """<!doctype html><meta charset="utf-8">
<script type="importmap">{"imports": {"meshnode": "/node_modules/meshnode/dist/index.js"}}</script><p id="view"></p>"""
ASK = """([url, token]) => {
  window.done = import("/page.js").then(({ ask }) => ask(url, token, "Please refund order 7.", view))
    .then(() => "done", (error) => `${error.code}: ${error.hint}`);
}"""


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


@needs_typescript
class Failover(MeshCase):
    def setUp(self):
        super().setUp()
        self.project, self.environment = self.mesh.folder / "shop", user_environment(self.mesh)
        self.project.mkdir()
        files = examples(GUIDE) | {"package.json": '{"type": "module"}', "reader.ts": READER, "index.html": PAGE}
        source = files["support.ts"].replace("\nexport const support", ORDER_STATUS)
        files["support.ts"] = source.replace("tools: [refund]", "tools: [orderStatus, refund]")
        for name, text in files.items():
            (self.project / name).write_text(text)
        install(self.project, self.environment)
        self.gate = threading.Event()
        self.addCleanup(self.gate.set)

    def start_mesh(self, replies, *flags):
        self.model = ScriptedServer(ModelHandler, replies)
        self.addCleanup(self.model.close)
        flags = ("--http", f"{self.mesh.address}:0", *flags)
        provider = {"OPENAI_BASE_URL": f"{self.model.url}/v1", "OPENAI_API_KEY": "unused-key"}
        self.nodes = [self.mesh.create("alpha", *flags, environment=provider)]
        self.nodes += [self.mesh.join(name, *flags, environment=provider) for name in ("beta", "gamma")]
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        self.urls = ",".join(node.addresses["http"] for node in self.nodes)
        self.keys = {role: self.create_key(role) for role in ("invoker", "worker")}

    def create_key(self, role):
        body = json.dumps({"name": role, "role": role})
        return self.nodes[0].request("POST", "/v1/apikeys", body, {"Content-Type": "application/json"}).json["key"]

    def spawn(self, file, role, until):
        environment = self.environment | {"MESHNODE_NODE": self.urls, "MESHNODE_API_KEY": self.keys[role]}
        with (log := self.mesh.folder / f"node.{len(self.mesh.spawned)}").open("wb") as output:
            command = [*os.environ.get("MESHNODE_NODEJS", str(NODE)).split(), file]
            process = subprocess.Popen(command, stdout=output, stderr=output, cwd=self.project, env=environment)
        self.mesh.spawned.append(spawned := Spawned(process, log))
        self.wait_text(spawned, until)
        return spawned

    def wait_text(self, spawned, text):
        wait_until(text, lambda: text in spawned.text() or spawned.process.poll() is not None, PATIENCE * 2)
        self.assertIn(text, spawned.text())

    def test_the_tutorials_agent_repeats_nothing_through_a_killed_node_and_a_killed_worker(self):
        calls = [[Call(name, {"order": 7})] for name in ("order_status", "refund")]
        self.start_mesh([*calls, ["It is ", self.gate, "refunded."]])
        (self.mesh.folder / "warehouse.py").write_text(WAREHOUSE)
        start_worker(self.mesh, self.nodes, "warehouse.py")
        worker = self.spawn("support.ts", "worker", until="serving support through the node alpha")
        reader = self.spawn("reader.ts", "invoker", until="Refund order 7?")
        self.nodes[0].kill()
        (self.project / "approved").touch()
        self.wait_text(reader, "<It is >")
        worker.process.kill()
        worker.process.wait()
        self.spawn("support.ts", "worker", until="serving support")
        self.gate.set()
        self.assertEqual(reader.process.wait(PATIENCE * 2), 0, reader.text())
        self.assertEqual(reader.text().splitlines(), ["Refund order 7?", "<It is >", "<refunded.>"])
        self.assertEqual((self.project / "refunds.txt").read_text(), "paid back order 7\n")
        results = [request.contents("tool") for request in self.model.requests]
        self.assertEqual(results[:2], [[], ["Order 7 was lost in the mail."]])
        self.assertEqual({tuple(each) for each in results[2:]}, {(*results[1], "Order 7 is refunded.")})

    def test_a_page_of_another_origin_streams_through_a_killed_node(self):
        handler = functools.partial(QuietFiles, directory=self.project)
        allowed, other = servers = [http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) for _ in range(2)]
        for server in servers:
            threading.Thread(target=server.serve_forever, daemon=True).start()
            self.addCleanup(server.server_close)
            self.addCleanup(server.shutdown)
        origin = f"http://127.0.0.1:{allowed.server_port}"
        replies = [[Call("refund", {"order": 7})], ["Your ", self.gate, "money"], ["It is <b>réfunded</b>."]]
        self.start_mesh(replies, "--cors-origin", origin)
        self.spawn("support.ts", "worker", until="serving support through the node alpha")
        compiler = [*npm_archive.TSC, "page.ts", "--strict", "--target", "es2022", "--module", "nodenext"]
        subprocess.run(compiler, cwd=self.project, check=True, timeout=PATIENCE * 2)
        playwright = self.enterContext(sync_playwright())
        page = self.enterContext(playwright.chromium.launch(executable_path=chromium(), args=FLAGS)).new_page()
        page.on("dialog", lambda dialog: dialog.accept())

        page.goto(f"http://127.0.0.1:{other.server_port}/")
        page.evaluate(ASK, [self.urls, self.keys["invoker"]])
        self.assertRegex(page.evaluate("done"), "^connection_failed: .*--cors-origin")
        self.assertEqual(self.model.requests, [])

        page.goto(origin)
        page.evaluate(ASK, [self.urls, self.keys["invoker"]])
        expect(page.locator("#view")).to_have_text("Your ")
        self.nodes[0].kill()
        expect(page.locator("#view")).to_have_text("It is <b>réfunded</b>.")
        self.assertEqual(page.evaluate("done"), "done")
        self.assertEqual((self.project / "refunds.txt").read_text(), "paid back order 7\n")


if __name__ == "__main__":
    unittest.main()
