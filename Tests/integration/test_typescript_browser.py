"""The TypeScript client in Chromium, at the actors of three nodes. The page loads it as one module."""

import http.server
import json
import signal
import subprocess
import threading
import unittest
from urllib.parse import urlsplit

from browser_support import FLAGS, chromium, expect, sync_playwright, token_of
from relay_support import Relay
from support import PATIENCE, MeshCase, Spawned, wait_until
from typescript_support import NODE, install, needs_typescript, user_environment

WORKER = """
import { actor, method, table } from "meshnode/actors";
import { agent, serve } from "meshnode/worker";

const helper = agent({
  name: "helper",
  async *run(_, ctx) {
    yield "Hello, ";
    yield (await ctx.ask("Your name?", { endUser: true })).value;
  },
});
const room = actor({
  path: "/rooms/{name}",
  state: { type: "object", properties: { count: { type: "integer", default: 0 } } },
  tables: { lines: table({ key: "integer", value: { type: "string" } }) },
  watchable: true,
  methods: {
    post: method({
      browser: true,
      input: { type: "object" },
      run({ text }, ctx) {
        ctx.tables.lines.put(++ctx.state.count, text);
        ctx.emit("line", text);
      },
    }),
    page: method({
      browser: true,
      readonly: true,
      run: async (_, ctx) => (await ctx.tables.lines.list()).map(([, text]) => text),
    }),
    help: method({ browser: true, run: (_, ctx) => ctx.start(helper, null) }),
  },
});
await serve([room, helper]);
"""
PAGE = """<!doctype html><meta charset="utf-8"><p id="lines"></p><p id="count"></p>
<script type="module">
import { ActorStore, Client } from "/meshnode.js";
const client = new Client({ url: URLS, token: async () => (await fetch("/token")).text() });
const room = client.actor("/rooms/{name}", "ann");
const store = new ActorStore(client, room, {
  load: (options) => room.page({}, options).finally(() => (window.loads = (window.loads ?? 0) + 1)),
  reduce: (lines, { data }) => [...lines, data],
});
store.subscribe(() => (lines.textContent = store.getSnapshot().error ?? store.getSnapshot().value.join(" ")));
Object.assign(window, { client, room });
for await (const state of client.watch(room)) count.textContent = state.count;
</script>"""
HELP = """async () => {
  const chunks = client.run(await room.help()).stream({ onQuestion: () => "Ann" });
  return (await Array.fromAsync(chunks)).join("");
}"""


class Backend(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        kind = "text/javascript" if self.path.endswith(".js") else "text/html"
        body = self.server.routes.get(self.path, str)().encode()
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@needs_typescript
class Page(MeshCase):
    def serve(self, server):
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_address[1]}"

    def post(self, path, body):
        return self.nodes[2].request("POST", path, json.dumps(body), {"Content-Type": "application/json"}).json

    def create_token(self):
        self.tokens += 1
        return self.post("/v1/tokens", {"actors": ["/rooms/ann"], "user": "ann", "expires_in": self.seconds})["token"]

    def setUp(self):
        super().setUp()
        (project := self.mesh.folder / "desk").mkdir()
        (project / "package.json").write_text('{"type": "module"}')
        (project / "worker.js").write_text(WORKER)
        install(project, environment := user_environment(self.mesh))
        origin = self.serve(backend := http.server.ThreadingHTTPServer(("127.0.0.1", 0), Backend))
        flags = ("--http", f"{self.mesh.address}:0", "--cors-origin", origin)
        self.nodes = [self.mesh.create("alpha", *flags), *(self.mesh.join(name, *flags) for name in ("beta", "gamma"))]
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        environment |= {"MESHNODE_NODE": self.nodes[2].addresses["http"], "MESHNODE_API_KEY": token_of(self.nodes[2])}
        with (log := self.mesh.folder / "worker").open("wb") as output:
            process = subprocess.Popen([NODE, "worker.js"], stdout=output, stderr=output, cwd=project, env=environment)
        self.mesh.spawned.append(worker := Spawned(process, log))
        wait_until("the worker serves", lambda: "serving" in worker.text())
        self.relays = [Relay(node) for node in self.nodes]
        urls = json.dumps([self.serve(relay) for relay in self.relays])
        module = project / "node_modules/meshnode/dist/meshnode.js"
        backend.routes = {"/": lambda: PAGE.replace("URLS", urls), "/meshnode.js": module.read_text}
        backend.routes["/token"] = self.create_token
        playwright = self.enterContext(sync_playwright())
        self.page = self.enterContext(playwright.chromium.launch(executable_path=chromium(), args=FLAGS)).new_page()
        self.origin, self.tokens, self.seconds, self.lines, self.sockets, self.requests = origin, 0, 8, [], [], []
        self.page.on("websocket", lambda opened: self.sockets.append(opened))
        self.page.on("request", lambda sent: self.requests.append(urlsplit(sent.url).path))

    def say(self, text):
        self.page.evaluate("(text) => room.post({ text }, { timeoutMs: 120000 })", text)
        self.expect_line(text)

    def expect_line(self, text):
        self.lines.append(text)
        expect(self.page.locator("#lines")).to_have_text(" ".join(self.lines), timeout=PATIENCE * 2000)
        expect(self.page.locator("#count")).to_have_text(str(len(self.lines)))

    def test_a_page_misses_nothing_through_renewals_a_cut_a_frozen_node_and_a_killed_one(self):
        self.page.goto(self.origin)
        self.page.wait_for_function("window.loads")
        self.say("first")
        self.assertEqual(self.page.evaluate(HELP), "Hello, Ann")
        wait_until("the first token has expired", lambda: self.tokens >= 3)
        self.say("renewed")
        self.assertEqual(len(self.sockets), 1)
        self.assertEqual([path for path in self.requests if path.startswith("/v1/")], [])

        self.seconds = 3600
        self.nodes[0].process.send_signal(signal.SIGSTOP)
        self.say("frozen")
        self.nodes[0].process.send_signal(signal.SIGCONT)

        for relay in self.relays:
            relay.cut()
        self.post("/v1/call/rooms/ann?method=post", {"text": "offline"})
        wait_until("the page has tried every node", lambda: all(relay.refused > 2 for relay in self.relays))
        self.relays[1].is_cut = False
        self.expect_line("offline")

        self.mesh.wait_replicas()
        self.relays[0].is_cut = False
        self.nodes[1].kill()
        self.say("killed")
        self.assertEqual(self.page.evaluate("loads"), 1)
        self.assertEqual(sum(not each.is_closed() for each in self.sockets), 1)


if __name__ == "__main__":
    unittest.main()
