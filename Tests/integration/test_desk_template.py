"""The template cluster/templates/desk in Chromium: two customers and a member of staff, on three nodes."""

import json
import os
import re
import subprocess
import sys
import threading
import time
import unittest
from urllib.parse import urlsplit

from browser_support import FLAGS, LAPTOP, Browser, chromium, expect, sync_playwright
from nginx import OF_THE_MANUAL, Nginx, free_port, needs_nginx
from relay_support import Relay
from scripted import ModelHandler, ScriptedServer
from sdk_support import start_worker
from support import MARK, PATIENCE, MeshCase, Spawned, wait_until
from template_support import copy_template

OFFLINE_SECONDS, TOKEN_SECONDS = 60, 30
WAIT = {"timeout": PATIENCE * 1000}
MARKUP = '<img src=x onerror="throw 1"> Where is <b>my</b> order?'
# Notes the page's latest token, and gives the page other URLs of the nodes.
REROUTE = """{
  const real = fetch;
  window.fetch = async (path, options) => {
    const response = await real(path, options);
    if (path !== "/api/token" || !response.ok) return response;
    return Response.json((window.access = { ...(await response.json()), url: URLS }));
  };
}"""
# Makes a call that the page has no button for, with the page's own rights. Returns the code of its error.
CALL = """async ([pattern, id, method, args]) => {
  const { Client } = await import("/static/meshnode.js");
  const { url, name, token } = await (await fetch("/api/token", { method: "POST" })).json();
  const client = new Client({ url, token });
  return client.actor(pattern, id ?? name)[method](args).then(() => "allowed", (error) => error.code);
}"""
CONVERSATION = "/conversations/{customer}"


@needs_nginx
class DeskTemplate(MeshCase):
    check_layout = Browser.check_layout

    def setUp(self):
        super().setUp()
        self.addCleanup((model := ScriptedServer(ModelHandler, [["It ships ", "today."]])).close)
        project, port = copy_template("desk", self.mesh.folder / "desk"), free_port()
        flags = ("--http", "127.0.0.1:0", "--cors-origin", f"http://127.0.0.1:{port}")
        source = project / "desk.py"
        source.write_text(source.read_text().replace('MODEL = "ollama:', 'MODEL = "openai:'))
        options = {"environment": {"OPENAI_BASE_URL": f"{model.url}/v1", "OPENAI_API_KEY": "unused"}}
        self.nodes = [self.mesh.create("alpha", *flags, **options)]
        self.nodes += [self.mesh.join(name, *flags, **options) for name in ("beta", "gamma")]
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        self.worker = start_worker(self.mesh, self.nodes[1:], source)
        first, *others = (node.addresses["http"] for node in self.nodes)
        self.proxy = Nginx(self.nodes[0], urlsplit(first).port, OF_THE_MANUAL)
        self.links = self.start_backend(project, port, [self.proxy.url, *others])
        playwright = self.enterContext(sync_playwright())
        self.browser = self.enterContext(playwright.chromium.launch(executable_path=chromium(), args=FLAGS))

    def start_backend(self, project, port, urls):
        """With the key that the template's README creates. Returns the link of each role."""
        command = re.search(r"(?m)^meshnode (apikey create .*)", (project / "README.md").read_text())[1]
        key = self.succeed(self.nodes[0].command(*command.replace("'", "").split())).stdout.split()[0]
        environment = {**os.environ, MARK: str(self.mesh.folder), "no_proxy": "*", "PORT": str(port)}
        environment |= {"MESHNODE_NODE": ",".join(urls), "MESHNODE_API_KEY": key, "TOKEN_SECONDS": str(TOKEN_SECONDS)}
        with (log := self.mesh.folder / "backend.log").open("wb") as output:
            options = {"stdout": output, "stderr": output, "cwd": project, "env": environment}
            self.mesh.spawned.append(
                backend := Spawned(subprocess.Popen([sys.executable, "server.py"], **options), log)
            )
        wait_until("the backend listens", lambda: re.search(r"staff: .*\n", backend.text()))
        return dict(re.findall(r"(?m)^(customer|staff): (.*)", backend.text()))

    def open(self, link, script=""):
        """In a browser of its own, which is another user. Returns the page and its WebSockets."""
        page, sockets, faults = self.browser.new_context(viewport=LAPTOP).new_page(), [], []
        page.set_default_timeout(WAIT["timeout"])
        page.on("pageerror", lambda error: faults.append(error.stack or error.message))
        page.on("websocket", lambda opened: sockets.append(opened))
        self.addCleanup(lambda: self.assertEqual(faults, []))
        page.add_init_script(script)
        page.goto(link)
        return page, sockets

    def relay(self, node):
        threading.Thread(target=(relay := Relay(node)).serve_forever, daemon=True).start()
        self.addCleanup(relay.server_close)
        self.addCleanup(relay.shutdown)
        return relay

    def say(self, page, text):
        page.get_by_label("Message").fill(text)
        page.get_by_role("button", name="Send").click()

    def expect_log(self, lines, *pages):
        for page in pages:
            expect(page.locator("#log p")).to_have_text([text for _, text in lines], **WAIT)
            expect(page.locator("#log p")).to_have_class([by for by, _ in lines])
            expect(page.get_by_role("alert")).to_be_empty()

    def test_all_pages_agree_after_a_killed_node_a_minute_offline_and_an_expired_token(self):
        relays = [self.relay(node) for node in self.nodes]
        urls = json.dumps([f"http://127.0.0.1:{relay.server_address[1]}" for relay in relays])
        bob, _ = self.open(self.links["customer"], REROUTE.replace("URLS", urls))
        self.say(bob, "Hello?")
        self.expect_log(of_bob := [("customer", "Hello?")], bob)
        bob.context.set_offline(True)
        for relay in relays:
            relay.cut()
        back_at, access = time.monotonic() + OFFLINE_SECONDS, bob.evaluate("access")
        self.say(bob, "I wrote this offline.")

        (ann, sockets), (staff, _) = self.open(self.links["customer"]), self.open(self.links["staff"])
        self.say(ann, MARKUP)
        inbox = staff.get_by_label("Inbox").get_by_role("button")
        expect(inbox).to_have_count(2, **WAIT)
        inbox.filter(has_not_text=access["name"][:6]).click()
        self.expect_log(of_ann := [("customer", MARKUP)], ann, staff)

        def sees_typing():
            """Such an event may be lost, so the staff keeps typing."""
            staff.get_by_label("Message").press("a")
            return ann.get_by_role("status").inner_text() == "The staff is typing."

        wait_until("Ann sees the typing", sees_typing, poll=0.5)
        staff.get_by_role("button", name="Draft a reply").click()
        expect(staff.get_by_label("Message")).to_have_value("It ships today.", **WAIT)
        staff.get_by_role("button", name="Send").click()
        self.expect_log(of_ann := [*of_ann, ("staff", "It ships today.")], ann, staff)
        expect(inbox).to_have_count(1, **WAIT)

        # Ann's only connection passes through nginx to the node that dies.
        self.assertEqual([urlsplit(each.url).port for each in sockets], [urlsplit(self.proxy.url).port])
        self.assertFalse(sockets[0].is_closed())
        self.nodes[0].kill()
        ann.get_by_label("Amount").fill("30")
        ann.get_by_role("button", name="Request a refund").click()
        self.expect_log(of_ann := [*of_ann, ("desk", "A refund of $30 was requested.")], ann, staff)
        self.check_limits_of_a_customer(ann, access["name"])
        self.page = staff
        self.check_layout("desk")
        staff.get_by_role("button", name="Approve $30").click()
        of_ann += [("desk", f"The refund of $30 was {done}.") for done in ("approved", "paid")]
        self.expect_log(of_ann, ann, staff)
        self.assertEqual(self.worker.text().count("paid $30 to customer/"), 1)

        inbox.filter(has_text=access["name"][:6]).click()
        self.say(staff, "How can I help?")
        self.expect_log(of_bob := [*of_bob, ("staff", "How can I help?")], staff)
        bob.wait_for_timeout(max(0, back_at - time.monotonic()) * 1000)
        self.expect_log(of_bob[:1], bob)
        path, bearer = f"/v1/call/conversations/{access['name']}?method=page", f"Bearer {access['token']}"
        self.assertEqual(self.nodes[1].request("POST", path, "{}", {"Authorization": bearer}).status, 401)
        bob.context.set_offline(False)
        for relay in relays:
            relay.is_cut = False
        self.expect_log([*of_bob, ("customer", "I wrote this offline.")], bob, staff)
        self.expect_log(of_ann, ann)
        ann.reload()
        self.expect_log(of_ann, ann)

    def check_limits_of_a_customer(self, page, other):
        for call, code in [
            ([CONVERSATION, None, "decide", {"number": 3, "approve": True}], "staff_only"),
            ([CONVERSATION, None, "draft", {}], "staff_only"),
            ([CONVERSATION, None, "post", {"text": "Approved.", "by": "staff"}], "invalid_input"),
            ([CONVERSATION, None, "paid", {"refund": {"number": 3, "amount": 30}}], "connection_denied"),
            ([CONVERSATION, other, "page", {}], "connection_denied"),
            (["/inboxes/{team}", "support", "customers", {}], "connection_denied"),
        ]:
            self.assertEqual(page.evaluate(CALL, call), code, call)
        sign_in = "async () => (await fetch('/api/token', { method: 'POST', headers: { 'Staff-Key': 'no' } })).status"
        self.assertEqual(page.evaluate(sign_in), 403)


if __name__ == "__main__":
    unittest.main()
