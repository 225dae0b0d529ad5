"""The TypeScript SDK from its archive, on three nodes: killed and cut-off nodes, TLS, Zod, and a page in Chromium.

MESHNODE_NODEJS names another program for the worker and the client, such as an older Node or `deno run -A`.
"""

import functools
import http.server
import importlib.util
import json
import os
import subprocess
import threading
import unittest
from pathlib import Path

from access_support import write_certificate
from browser_support import FLAGS, chromium, expect, sync_playwright, token_of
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
# Playwright's driver contains Zod.
ZOD = """
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { Client } from "meshnode";
import { actor, agent, method, tool, Worker } from "meshnode/worker";
const { z } = createRequire(import.meta.url)(process.env.ZOD);

const Tree = z.object({ name: z.string(), get parts() { return z.array(Tree).default([]); } }).meta({ id: "Tree" });
const count = (tree) => tree.parts.reduce((sum, part) => sum + count(part), 1);
const size = tool({ name: "size", input: Tree, run: count });
const order = agent({
  name: "order",
  input: z.object({ mail: z.email(), day: z.iso.date().transform((day) => new Date(day)), tree: Tree }),
  output: z.object({ year: z.int(), mood: z.enum(["happy", "sad"]), parts: z.int().positive() }),
  async run({ day, tree }, ctx) {
    const mood = await ctx.chat("openai:any", "Well?", { tools: [size], output: z.enum(["happy", "sad"]) });
    const { value } = await ctx.ask("How many more?", { schema: z.int().refine(async (more) => more < 5) });
    return { year: day.getUTCFullYear(), mood, parts: count(tree) + value };
  },
});
assert.throws(() => agent({ name: "dated", input: z.date(), run() {} }), /has no JSON Schema/);
const cart = actor({
  path: "/carts/{user}",
  state: z.object({ box: z.object({ items: z.array(z.string()) }).default({ items: [] }) }),
  methods: {
    add: method({
      input: z.object({ item: z.string().trim() }),
      run: ({ item }, ctx) => ctx.state.box.items.push(item),
    }),
  },
});
const worker = new Worker([order, cart]);
await worker.ready;
const input = { mail: "ann@example.com", day: "2026-12-29", tree: { name: "a", parts: [{ name: "b" }] } };
const mesh = new Client();
for (const user of ["ann", "bob"]) assert.equal(await mesh.actor(cart, user).add({ item: " tea " }), 1);
await assert.rejects(mesh.actor(cart, "ann").add({ item: "tea", count: 2 }), { code: "invalid_input" });
assert.deepEqual((await mesh.watch(cart.at("bob")).next()).value, { box: { items: ["tea"] } });
await assert.rejects(mesh.call(order, { ...input, mail: "ann" }), { code: "invalid_input", message: /mail/ });
const run = await mesh.start(order, input);
assert.equal((await run.wait()).questions.length, 1);
await run.resume(3);
assert.deepEqual(await run.result(), { year: 2026, mood: "happy", parts: 5 });
await worker.close();
console.log("passed");
"""
GREETER = """
import { Client } from "meshnode";
import { support } from "./support.ts";
const read = async () => (await Array.fromAsync(new Client().stream(support, "Hello!"))).join("");
console.log(await read().catch((error) => error.hint), "(end)");
"""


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
        files |= {"zod.js": ZOD, "greeter.ts": GREETER}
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

    def spawn(self, file, role, until, **variables):
        environment = self.environment | {"MESHNODE_NODE": self.urls, "MESHNODE_API_KEY": self.keys[role]} | variables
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

    def test_a_client_and_a_worker_trust_the_ca_file(self):
        certificate, key = map(str, write_certificate(self.mesh.folder, "node", self.mesh.address))
        other, _ = write_certificate(self.mesh.folder, "other", self.mesh.address)
        self.start_mesh([["Good ", "day."]], "--tls-cert", certificate, "--tls-key", key)
        for file, role in ("support.ts", "worker"), ("greeter.ts", "invoker"):
            self.spawn(file, role, until="set MESHNODE_CA_FILE", MESHNODE_CA_FILE=str(other))
        self.spawn("support.ts", "worker", until="serving support", MESHNODE_CA_FILE=certificate)
        self.spawn("greeter.ts", "invoker", until="Good day. (end)", MESHNODE_CA_FILE=certificate)

    def test_a_worker_leaves_a_node_that_has_lost_all_others(self):
        self.start_mesh([])
        # A node of another mesh stands in for the majority beyond a broken link.
        delta = self.mesh.create("delta", "--http", f"{self.mesh.address}:0")
        self.urls = f"{self.nodes[0].addresses['http']},{delta.addresses['http']}"
        self.keys["worker"] += f",{token_of(delta)}"
        worker = self.spawn("support.ts", "worker", until="serving support through the node alpha")
        for node in self.nodes[1:]:
            node.kill()
        self.wait_text(worker, "serving support through the node delta")
        self.assertIn("is cut off from its mesh", worker.text())

    def test_zod_gives_the_contracts(self):
        self.start_mesh([[Call("size", {"name": "a", "parts": [{"name": "b"}]})], ['{"value": "happy"}']])
        bundle = Path(importlib.util.find_spec("playwright").origin).parent / "driver/package/lib/utilsBundle.js"
        self.keys["admin"] = token_of(self.nodes[0])
        self.urls = self.nodes[0].addresses["http"]
        self.spawn("zod.js", "admin", until="passed", ZOD=str(bundle))
        self.assertEqual(self.model.requests[-1].contents("tool"), ["2"])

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
