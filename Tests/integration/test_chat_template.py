"""The template cluster/templates/chat in Chromium, deployed as its README says."""

import json
import os
import re
import socket
import subprocess
import sys
import threading
import unittest
from pathlib import Path

from browser_support import CHART, FLAGS, LAPTOP, PIXEL, Browser, chromium, expect, expect_image, sync_playwright
from scripted import Call, ModelHandler, ScriptedServer, Status
from support import MARK, PATIENCE, MeshCase, Spawned, wait_until
from template_support import copy_template

# isort: split
import agent_client

TEMPLATE_MODEL = 'provider: ollama, endpoint: "http://127.0.0.1:11434"'
REPORT = """## Sales

They rose by **100%**, says <b>this</b> `script`:

```python
for quarter, total in sales.groupby("quarter")["amount"].sum().items():  # <i>a line that is wider than a phone</i>
    print(quarter, total)
```

| quarter | total |
|---|--:|
| Q1 | 120 |
| Q4 | 240 |

![Sales by quarter](sandbox:/state/chart.svg)

- [The data](chart.svg), [a script](javascript:alert(1))
- ![Tracker](ORIGIN/tracker.png) <img src="ORIGIN/tag.png"> ![Own](/tracker.png)
"""


def keep_notes(request):
    """A model that saves a message that begins with "note", and repeats any other."""
    message = request.body["messages"][-1]
    content = message["content"]
    text = content if isinstance(content, str) else " ".join(part.get("text", "") for part in content)
    if message["role"] == "tool":
        return ["I have not saved the note." if text.startswith("Error") else "I have saved the note."]
    if text.startswith("note "):
        return [Call("write", {"path": "note.md", "content": text.removeprefix("note ")})]
    return ["You wrote: ", text]


class ClosingHandler(ModelHandler):
    """Keeps no connection that would outlast its server."""

    def do_POST(self):
        super().do_POST()
        self.close_connection = True


class ChatTemplate(MeshCase):
    button, check_layout = Browser.button, Browser.check_layout

    def start(self, replies, *names):
        self.addCleanup((model := ScriptedServer(ModelHandler, replies)).close)
        self.project = copy_template("chat", self.mesh.folder / "chat")
        # The nodes must know the page's origin before the backend can know the nodes.
        reserved = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        self.port = reserved.getsockname()[1]
        self.origin = f"http://127.0.0.1:{self.port}"
        flags = ("--http", f"{self.mesh.address}:0", "--cors-origin", self.origin)
        self.nodes = [self.mesh.create(names[0], *flags), *(self.mesh.join(name, *flags) for name in names[1:])]
        self.mesh.wait_members(len(names))
        self.mesh.wait_replicas()
        definition = (self.project / "agent.yaml").read_text()
        self.assertIn(TEMPLATE_MODEL, definition)
        scripted = f'provider: openai_compat, endpoint: "{model.url}/v1"'
        agent_client.apply(self.nodes, "notes", definition.replace(TEMPLATE_MODEL, scripted))
        body = json.dumps({"name": "chat", "role": "invoker", "agents": ["notes"]})
        self.key = self.nodes[0].request("POST", "/v1/apikeys", body, {"Content-Type": "application/json"}).json["key"]
        reserved.close()
        self.start_backend(self.nodes)
        playwright = self.enterContext(sync_playwright())
        self.browser = self.enterContext(playwright.chromium.launch(executable_path=chromium(), args=FLAGS))
        self.page = self.open(self.origin)
        return model

    def start_backend(self, nodes):
        urls = ",".join(node.addresses["http"] for node in nodes)
        environment = {**os.environ, MARK: str(self.mesh.folder), "no_proxy": "*"}
        environment |= {"PORT": str(self.port), "MESHNODE_NODE": urls, "MESHNODE_API_KEY": self.key}
        with (log := self.mesh.folder / "backend.log").open("wb") as output:
            options = {"stdout": output, "stderr": output, "cwd": self.project, "env": environment}
            self.backend = subprocess.Popen([sys.executable, "backend.py"], **options)
        self.mesh.spawned.append(spawned := Spawned(self.backend, log))
        wait_until("the backend listens", lambda: "\n" in spawned.text())
        self.assertEqual(spawned.text().strip(), self.origin)

    def open(self, url):
        """In a browser of its own, which is another user."""
        page = self.browser.new_context(viewport=LAPTOP).new_page()
        page.set_default_timeout(PATIENCE * 1000)
        faults = []
        page.on("pageerror", lambda error: faults.append(error.stack or error.message))
        page.on("request", lambda sent: self.key in str(sent.headers) and faults.append("the page has the API key"))
        self.addCleanup(lambda: self.assertEqual(faults, []))
        page.goto(url)
        return page

    def get(self, path):
        return self.nodes[0].request("GET", path).json

    def say(self, text):
        self.page.get_by_label("Message").fill(text)
        self.button("Send").click()

    def edit(self, text):
        self.button("Edit").first.click()
        self.page.get_by_label("Edited text").fill(text)
        self.button("Save").click()

    def expect_log(self, *lines, is_over=True):
        expect(self.page.locator("#log p, #log h2")).to_have_text(lines)
        if is_over:
            expect(self.button("Send")).to_be_enabled()
            expect(self.button("Stop")).to_be_hidden()
        expect(self.page.get_by_role("alert")).to_be_empty()

    def download(self, button):
        with self.page.expect_download() as download:
            button.click()
        return Path(download.value.path()).read_text()

    def test_an_approval_files_edits_and_the_list_of_conversations(self):
        self.start([keep_notes], "alpha")
        page, links = self.page, self.page.locator("nav a")
        self.say("note <b>Buy milk</b>")
        self.expect_log("note <b>Buy milk</b>", "write: needs your approval")
        self.button("Reject").click()
        self.expect_log("note <b>Buy milk</b>", "write: rejected", "I have not saved the note.")
        self.button("Regenerate").click()
        self.expect_log("note <b>Buy milk</b>", "write: needs your approval")
        page.reload()
        self.expect_log("note <b>Buy milk</b>", "write: needs your approval")
        self.edit("note Buy tea")
        self.expect_log("note Buy tea", "write: needs your approval")
        self.button("Approve").click()
        saved = ["note Buy tea", "write: done", "I have saved the note."]
        self.expect_log(*saved)
        self.assertEqual(self.download(self.button("note.md")), "Buy tea")
        first = page.url

        page.get_by_role("link", name="New conversation").click()
        self.expect_log()
        file = {"name": "list.txt", "mimeType": "text/plain", "buffer": b"eggs and rice"}
        page.get_by_label("Attach files").set_input_files(file)
        self.say("Read this")
        self.expect_log("Read this", "You wrote: Read this", re.compile("list.txt"), re.compile("eggs and rice"))
        page.reload()
        self.assertEqual(self.download(page.get_by_role("log").get_by_role("button", name="list.txt")), "eggs and rice")
        expect(links).to_have_text(["Read this", "note Buy tea"])
        links.last.click()
        self.expect_log(*saved)
        self.say("note Call Ben about the delivery on Friday")
        expect(self.button("Approve")).to_be_visible()
        self.check_layout("chat-template")

        self.page = self.open(first)
        self.expect_log()
        expect(self.page.locator("nav a")).to_have_count(0)

    def test_a_first_message_that_fails_says_so(self):
        self.start([[Status(400, {"error": {"message": "as planned"}})]], "alpha")
        self.say("Hi")
        expect(self.page.locator("nav a")).to_have_text(["Hi"])
        self.page.wait_for_load_state("networkidle")
        expect(self.page.get_by_role("alert")).to_have_text("the agent could not finish this")

    def test_markdown_lines_and_images(self):
        chart = Call("write", {"path": "chart.svg", "content": CHART})
        replies = [[chart], lambda _: [REPORT.replace("ORIGIN", self.origin)]]
        model = self.start([*replies, [Call("write", {"path": "b.svg", "content": CHART})], ["Drawn."]], "alpha")
        page, log, requests = self.page, self.page.get_by_role("log"), []
        page.on("request", lambda sent: requests.append(sent.url))
        page.get_by_label("Attach files").set_input_files({"name": "a.png", "mimeType": "image/png", "buffer": PIXEL})
        expect(self.button("Send")).to_be_enabled()
        page.get_by_label("Message").fill("Draw **this**:")
        for key in ("Shift+Enter", "x", "Enter"):
            page.keyboard.press(key)
        self.button("Approve").click()
        for _ in range(2):
            expect(self.button("Regenerate")).to_be_visible()
            expect_image(log, "a.png")
            expect_image(log, "Sales by quarter")
            expect(log.locator("small", has_text="Own")).to_be_visible()
            expect(log.locator("img")).to_have_count(2)
            self.assertEqual(log.locator(".user p").inner_text(), "Draw **this**:\nx")
            expect(log.locator("strong, td")).to_have_text(["100%", "Q1", "120", "Q4", "240"])
            expect(log.locator("pre")).to_contain_text("<i>a line that")
            expect(log.locator("b, i, script, a[href^=javascript]")).to_have_count(0)
            expect(log.get_by_role("link", name="Image: Tracker")).to_be_visible()
            self.assertEqual(self.download(self.button("The data")), CHART)
            self.check_layout("chat-template-report")
            self.assertEqual(log.evaluate("log => log.scrollWidth - log.clientWidth"), 0)
            page.reload()
        self.assertEqual([url for url in requests if re.match(f"{self.origin}/(tracker|tag)", url)], [])
        self.assertIn("Draw **this**:\\nx", json.dumps(model.requests[0].body))
        # An answer need not name the image that it has written.
        self.say("Another")
        self.button("Approve").click()
        expect_image(log, "b.svg")

    def test_a_message_during_an_answer_or_an_approval_and_an_old_tab(self):
        never = threading.Event()
        self.addCleanup(never.set)
        self.start([["Once upon", never], keep_notes], "alpha")
        self.say("A story")
        self.expect_log("A story", "Once upon", is_over=False)
        self.say("note tea")
        self.expect_log("A story", "Once upon", "note tea", "write: needs your approval")
        self.say("No")
        lines = ["A story", "Once upon", "note tea", "write: rejected", "No", "You wrote: No"]
        self.expect_log(*lines)

        old, self.page = self.page, self.page.context.new_page()
        self.page.goto(old.url)
        self.say("Later")
        expect(self.page.get_by_text("You wrote: Later")).to_be_visible()
        self.page = old
        self.edit("A poem")
        expect(old.get_by_role("alert")).to_contain_text("has changed in another tab")
        expect(old.locator(".user p")).to_have_text(["A story", "note tea", "No", "Later"])
        expect(old.get_by_label("Message")).to_have_value("A poem")
        self.edit("A poem")
        self.expect_log("A poem", "You wrote: A poem")

    def test_it_says_that_the_models_server_is_down(self):
        model = self.start([keep_notes], "alpha")
        model.RequestHandlerClass = ClosingHandler
        self.say("One")
        self.expect_log("One", "You wrote: One")
        address = model.server_address
        model.close()
        self.say("Two")
        expect(self.page.get_by_role("status")).to_contain_text("The model's server is down")
        self.check_layout("chat-template-waiting")
        self.addCleanup(ScriptedServer(ModelHandler, [keep_notes], address).close)
        self.expect_log("One", "You wrote: One", "Two", "You wrote: Two")
        expect(self.page.get_by_role("status")).to_be_hidden()

    def test_a_model_that_has_never_answered_is_named_as_the_cause(self):
        self.start([keep_notes], "alpha").close()
        self.say("Hi")
        expect(self.page.get_by_role("alert")).to_contain_text("The model's server is down")

    def test_a_reload_a_killed_node_and_a_stop(self):
        never = threading.Event()
        self.addCleanup(never.set)
        calls = [Call("write", {"path": "a.md", "content": "tea"})]
        replies = [["Saving.", *calls], ["Lost words", never], ["It is saved."], ["Once upon", never], ["The end."]]
        model = self.start(replies, "alpha", "beta", "gamma")
        self.say("note tea")
        self.button("Approve").click()
        before = ["note tea", "Saving.", "write: done"]
        self.expect_log(*before, "Lost words", is_over=False)

        # After the reload, the page and the backend use the node that executes the run.
        (run,) = self.nodes[0].wait_until("the run is listed", lambda: self.get("/v1/runs")["runs"])
        host = self.get(f"/v1/runs/{run['id']}")["steps"][-1]["node"]
        victim, *others = sorted(self.nodes, key=lambda node: node.name != host)
        self.backend.kill()
        self.backend.wait()
        self.start_backend([victim, *others])
        self.page.reload()
        self.expect_log(*before, "Lost words", is_over=False)
        expect(self.button("Approve")).to_have_count(0)
        expect(self.page.locator("nav a")).to_have_text(["note tea"])
        victim.kill()
        self.expect_log(*before, "It is saved.")
        self.assertEqual(self.download(self.button("a.md")), "tea")

        self.say("A story")
        self.expect_log(*before, "It is saved.", "A story", "Once upon", is_over=False)
        self.button("Stop").click()
        self.expect_log(*before, "It is saved.", "A story", "Once upon")
        wait_until("the model's request ends", lambda: model.requests[3].hung_up)
        self.page.reload()
        self.button("Regenerate").last.click()
        self.expect_log(*before, "It is saved.", "A story", "The end.")
        self.assertEqual([len(each.contents("tool")) for each in model.requests], [0, 1, 1, 1, 1])


if __name__ == "__main__":
    unittest.main()
