"""The dashboard's chat, sessions, workers, schedules, documents and cost, in Chromium.

SCREENSHOTS names a directory for a picture of each.
"""

import csv
import json
import re
import unittest
from urllib.parse import quote

from agent_support import NUMBERS, webhook_tool
from browser_support import BrowserCase, expect
from memory_support import MemoryCase
from scripted import Call, echo
from sdk_support import start_worker
from support import wait_until

MARKUP = '<img src="x"><b>bold</b> & </div>'
ANSWER = """## Your order

Order **1042** left our warehouse; see the [tracking page](https://shop.example/track?id=1042).

| Item | Count | Price |
|---|:-:|--:|
| Rear wheel | 1 | 149.00 |
| Tube `28"` | 2 | 12.50 |

1. Check the box
   - for dents
   - for the *return label*
2. Call us

> Damage must be reported within 14 days.

```python
order = shop.orders.get(1042)
```
"""
# Markdown, and its elements without their attributes.
RENDERINGS = {
    "# A\nb\nc\n\nD\n===": "<h1>A</h1><p>b\nc</p><h1>D</h1>",
    "***a*** **b *c*** ~~d~~ _e_": (
        "<p><em><strong>a</strong></em> <strong>b <em>c</em></strong> <del>d</del> <em>e</em></p>"
    ),
    "snake_case_name, 2*3*4, a * b, \\*c\\*, __init": "<p>snake_case_name, 2*3*4, a * b, *c*, __init</p>",
    "`*a*` ``b`c`` `open": "<p><code>*a*</code> <code>b`c</code> `open</p>",
    "- a\n\t- b\n- [x] c": "<ul><li><p>a</p><ul><li><p>b</p></li></ul></li><li><input><p>c</p></li></ul>",
    "1. a\n\n   ```\n   x\n   ```\n2. b\n\nc": (
        "<ol><li><p>a</p><pre><code>x</code></pre></li><li><p>b</p></li></ol><p>c</p>"
    ),
    "a|b\n-|-\n`\\|`|2": (
        "<div><table><thead><tr><th>a</th><th>b</th></tr></thead>"
        "<tbody><tr><td><code>|</code></td><td>2</td></tr></tbody></table></div>"
    ),
    "a|b\n-|-\n1|2|3|4": (
        "<div><table><thead><tr><th>a</th><th>b</th></tr></thead>"
        "<tbody><tr><td>1</td><td>2 | 3 | 4</td></tr></tbody></table></div>"
    ),
    "```\n<b>\n\n\t# open": "<pre><code>&lt;b&gt;\n\n\t# open</code></pre>",
    "> a\n> > b\n\n---": "<blockquote><p>a</p><blockquote><p>b</p></blockquote></blockquote><hr>",
    "(https://a.example/b_(c)_d). [**e**](mailto:e@a.example)": (
        "<p>(<a>https://a.example/b_(c)_d</a>). <a><strong>e</strong></a></p>"
    ),
    "[https://a.example](https://b.example) [1]": "<p><a>https://a.example</a> [1]</p>",
    "![cat](https://a.example/cat.png)": "<p><a>Image: cat</a></p>",
    "&lt;b&gt; &#x41; &#0; &valueOf;": "<p>&lt;b&gt; A &amp;#0; &amp;valueOf;</p>",
}
UNSAFE = ["javascript:alert(1)", "JaVaScRiPt:x", "<java\tscript:x>", "data:text/html,x", "//a.example", "#token=x"]
RENDER = """async (texts) => {
  const { markdown } = await import("/ui/markdown.js");
  return texts.map((text) => {
    const box = document.createElement("div");
    box.append(...markdown(text));
    for (const each of box.querySelectorAll("*")) {
      for (const name of each.getAttributeNames()) each.removeAttribute(name);
    }
    return box.innerHTML;
  });
}"""
TRANSFER = """(element, [type, name]) => {
  const data = new DataTransfer();
  data.items.add(new File([`text of ${name}`], name));
  const options = { bubbles: true, cancelable: true, dataTransfer: data, clipboardData: data };
  element.dispatchEvent(type === "drop" ? new DragEvent(type, options) : new ClipboardEvent(type, options));
}"""
WORKER = """
from meshnode import AgentMesh

mesh = AgentMesh()

@mesh.agent(version={version!r})
async def invoice(text: str) -> str:
    return text
"""


def thought(text):
    return json.dumps({"choices": [{"index": 0, "delta": {"reasoning_content": text}}]}).encode()


def text_file(name, text):
    return {"name": name, "mimeType": "text/plain", "buffer": text.encode()}


class PageCase(BrowserCase, MemoryCase):
    def look(self, name):
        """The page fits both widths, and has made no element of a value."""
        self.check_layout(name)
        expect(self.page.get_by_role("main").locator("img, b")).to_have_count(0)

    def expect_text(self, text):
        expect(self.page.get_by_role("main")).to_contain_text(text)

    def confirm(self, verb):
        self.page.get_by_role("dialog").get_by_role("button", name=verb, exact=True).click()

    def enter(self, label, text):
        self.page.get_by_label(label, exact=True).fill(text)
        self.page.keyboard.press("Enter")

    def downloaded(self, button):
        with self.page.expect_download() as download:
            self.button(button).click()
        return download.value.path().read_text(encoding="utf-8-sig")


class Chat(PageCase):
    def test_an_empty_mesh_gives_advice(self):
        advice = {"workers": "No workers are", "schedules": "No schedules yet", "documents": "No pipelines yet"}
        for path, text in {
            **advice,
            "sessions?q=none": "No sessions match",
            "cost?period=2020-01-01": "No usage",
        }.items():
            expect(self.visit(path).locator(".empty")).to_contain_text(text)
        for path in ("sessions/a/b", "schedules/none", "documents/none", "cost?period=soon"):
            expect(self.visit(path).get_by_role("alert")).to_contain_text(
                re.compile("no session|No schedule|no RAG|not a")
            )

    def test_markdown_has_only_safe_elements_wherever_it_ends(self):
        self.sign_in()
        self.assertEqual(self.page.evaluate(RENDER, list(RENDERINGS)), list(RENDERINGS.values()))
        unsafe = [f"{sign}[a]({address})" for address in UNSAFE for sign in ("", "!")]
        for html in self.page.evaluate(RENDER, [*unsafe, MARKUP, "<javascript:x>"]):
            self.assertEqual(re.findall("<(\\w+)", html), ["p"])
        text = f"{ANSWER}\n{MARKUP} ![x](https://a.example/x.png)"
        partial = self.page.evaluate(RENDER, [text[:end] for end in range(len(text) + 1)])
        self.assertNotRegex("".join(partial), "<(img|b)>")
        signs = [
            "*a ",
            "**a_",
            "[",
            "[a](",
            "> ",
            "- ",
            "`a``",
            "|-",
            " ",
            "a|\n",
            "[a](http://a)",
            "http://a",
            "1. \n",
        ]
        self.assertEqual(len(self.page.evaluate(RENDER, [sign * 10_000 + "x" for sign in signs])), len(signs))

    def test_a_long_answer_of_signs_is_one_text_without_ligatures(self):
        answer = "[a](" * 20_000
        page = self.visit(f"agents/{self.agent(self.model([answer]))}")
        self.enter("Message", "go")
        paragraph = page.locator(".bubble.assistant p")
        expect(paragraph).to_have_text(answer)
        self.assertEqual(paragraph.evaluate("p => p.childNodes.length"), 1)
        expect(paragraph).to_have_css("font-variant-ligatures", "none")

    def test_an_answer_streams_as_markdown_beside_its_reasoning(self):
        gate = self.gate()
        first, rest = ANSWER[:-12], ANSWER[-12:]
        model = self.model(
            [thought("The user asks about **1042**. "), thought(MARKUP), first, gate, rest], [thought("Brief."), "ok"]
        )
        page = self.visit(f"agents/{self.agent(model, name='support')}")
        self.enter("Message", "Where is **my** order?")
        answer, reasoning = page.locator(".bubble.assistant"), page.locator(".reasoning .markdown")
        expect(answer.locator("pre")).to_contain_text("shop.orders")
        expect(reasoning).to_be_visible()
        expect(reasoning).to_contain_text(MARKUP)
        expect(answer).not_to_contain_text("The user asks")
        expect(answer.get_by_role("link")).to_have_attribute("rel", re.compile("noopener noreferrer"))
        expect(page.locator(".bubble.user")).to_have_text("Where is **my** order?")
        page.locator("input[type=file]").set_input_files([text_file("receipt.txt", "paid")])
        page.locator(".log").evaluate("log => log.scrollTop = 0")
        self.look("chat")
        gate.set()
        expect(reasoning).to_be_hidden()
        self.enter("Message", "thanks")
        expect(reasoning.last).to_have_text("Brief.")
        page.reload()
        expect(answer.first.get_by_role("cell")).to_have_count(6)

    def test_files_come_by_button_drop_and_paste(self):
        model = self.model(["read"])
        page = self.visit(f"agents/{self.agent(model)}")
        with page.expect_file_chooser() as chooser:
            self.button("Attach files").click()
        chooser.value.set_files([text_file("<b>a.txt", "text of a"), text_file("wrong.txt", "text of wrong")])
        page.locator(".chat").evaluate(TRANSFER, ["drop", "b.md"])
        page.get_by_label("Message").evaluate(TRANSFER, ["paste", "c.csv"])
        self.button("Remove wrong.txt").click()
        page.locator("input[type=file]").set_input_files([text_file(f"{number}.txt", "x") for number in range(18)])
        expect(page.get_by_role("alert")).to_contain_text("at most 20 files")
        self.button("Send").click()
        expect(page.locator(".bubble.assistant")).to_have_text("read")
        self.assertEqual(
            re.findall(r"text of ([\w.]+)", str(model.requests[0].contents("user"))), ["a", "b.md", "c.csv"]
        )
        expect(page.locator(".attachments .file")).to_have_count(0)
        page.reload()
        expect(page.locator(".log .file .clip")).to_have_text(["<b>a.txt", "b.md", "c.csv"])


class Pages(PageCase):
    def key(self, role, **fields):
        body = {"name": f"key{next(NUMBERS)}", "role": role, **fields}
        return self.request("POST", "/v1/apikeys", body, status=201)["key"]

    def test_a_session_is_found_read_continued_and_deleted(self):
        model = self.model([Call("lookup", {"order": 1042})], [ANSWER], echo)
        memory = {"episodic": {}, "semantic": {"embeddings": self.embeddings()}}
        agent = self.agent(model, name="helpdesk", memory=memory, tools=[webhook_tool(self.webhook([MARKUP]))])
        name = "ann/<b>1?#%"
        for text in ("Where is my order?", MARKUP):
            self.ask(agent, text, session=name, user="<b>Ann")
        headers = {"Authorization": f"Bearer {self.key('invoker')}"}
        self.sign_in()
        self.page.request.post(
            f"{self.origin}/v1/agents/{agent}/run", data={"input": "mine", "session": "bob"}, headers=headers
        )
        page = self.visit(f"sessions?agent={agent}")
        expect(page.locator("tbody strong")).to_have_text(["mine", "Where is my order?"])
        self.look("sessions")
        page.get_by_role("link", name="bob").click()
        expect(page.locator(".speech p")).to_have_text(["mine", "re: mine"])
        expect(page.get_by_role("link", name="Continue in chat")).to_have_count(0)
        page.go_back()
        self.enter("Search", "ANN")
        page.reload()
        expect(page.locator("tbody strong")).to_have_text(["Where is my order?"])
        page.locator("tbody a").click()
        page.locator("summary", has_text="lookup").click()
        expect(page.locator("details[open]")).to_contain_text(MARKUP)
        self.enter("Search the memory", "where is my order")
        passages = page.locator(".card", has_text="Semantic memory").locator(".item")
        expect(passages.first).to_contain_text(re.compile("Score.*Where is my order"))
        expect(page.locator(".card", has_text="Episodic memory").locator(".item")).to_have_count(2)
        expect(passages).to_have_count(4)
        self.look("session")
        self.assertEqual(len(json.loads(self.downloaded("Download"))["messages"]), 6)
        passages.first.get_by_role("button").click()
        self.confirm("Forget")
        expect(passages).to_have_count(2)
        self.button("Forget episodes").click()
        self.confirm("Forget")
        self.expect_text("No episodes")
        page.get_by_role("link", name="Continue in chat").click()
        expect(page.locator(".chat .bubble.user")).to_have_text(["Where is my order?", MARKUP])
        page.go_back()
        self.button("Delete").click()
        self.confirm("Delete")
        expect(page.locator("h1")).to_have_text("Sessions")
        self.get(f"/v1/agents/{agent}/sessions/{quote(name, safe='')}", status=404)
        self.runs(f"agent={agent}", 1)

    def test_a_version_is_pinned_and_unpinned_by_admins_only(self):
        for number, version in enumerate(("1.4", "2.0")):
            (self.mesh.folder / f"invoice{number}.py").write_text(WORKER.format(version=version))
            self.addCleanup(start_worker(self.mesh, self.nodes, f"invoice{number}.py").process.kill)
        page = self.visit("workers")
        older = page.locator("[data-key='invoice@1.4']")
        older.get_by_role("button", name="Pin").click()
        self.confirm("Pin")
        expect(older).to_contain_text("CurrentPinned")
        self.assertEqual(self.ask("invoice")["version"], "1.4")
        self.look("workers")
        self.button("Unpin").click()
        self.confirm("Unpin")
        expect(older).not_to_contain_text("Current")
        self.enter("Search", "@2.0")
        expect(page.locator("tbody tr")).to_have_count(2)
        self.sign_in(self.key("observer"))
        expect(self.visit("workers").locator("tbody tr")).to_have_count(4)
        expect(self.button("Pin")).to_have_count(0)

    def test_a_schedule_is_made_edited_run_and_deleted(self):
        agent = self.agent(self.model(echo), name="reporter")
        self.request(
            "PUT", "/v1/schedules/tick", {"to": "/meshnode/counter/ticks", "body": {"add": 1}, "every_ms": 3_600_000}
        )
        page = self.visit("schedules")
        self.button("New schedule").click()
        for label, text in {"Name": "tick", "Agent": agent, "When": "at nine", "Input": MARKUP}.items():
            page.get_by_role("dialog").get_by_label(label).first.fill(text)
        self.confirm("Save")
        expect(page.get_by_role("alert")).to_contain_text("is called tick already")
        self.enter("Name", "<b>morning")
        expect(page.get_by_role("alert")).to_contain_text("The cron expression is invalid")
        self.look("schedule-form")
        page.get_by_label("When").fill("0 9 1 1 *")
        self.enter("Time zone", "Europe/Berlin")
        self.expect_text("0 9 1 1 * Europe/Berlin")
        self.expect_text(MARKUP)
        self.look("schedule")
        path = "/v1/schedules/%3Cb%3Emorning"
        self.request("PUT", path, {**self.get(path)["schedule"], "session": "daily"})
        self.expect_text("daily")
        self.button("Edit").click()
        page.get_by_label("When").fill("36h")
        self.confirm("Save")
        self.expect_text("Every 36h")
        self.button("Pause").click()
        expect(page.locator(".stats")).to_contain_text("Paused")
        self.button("Resume").click()
        expect(page.locator(".stats")).to_contain_text("in 1 d")
        self.button("Run now").click()
        self.confirm("Run now")
        self.expect_status("Completed")
        self.assertEqual(self.conversation(agent, "daily")[0], ("user", MARKUP))
        expect(self.visit("schedules").locator("tbody tr")).to_have_count(2)
        self.look("schedules")
        page.get_by_role("link", name="<b>morning").click()
        self.button("Delete").click()
        self.confirm("Delete")
        expect(page.locator("tbody strong")).to_have_text(["tick"])

    def test_documents_are_added_searched_and_removed(self):
        pipeline = self.pipeline("handbook")
        page = self.visit("documents")
        self.expect_text("stored in the mesh")
        self.look("pipelines")
        page.get_by_role("link", name=pipeline).click()
        self.expect_text("No documents yet")
        files = [
            text_file("broken.bin", "\0\1"),
            text_file("<b>returns.md", f"Return a wheel within 14 days. {MARKUP}"),
        ]
        page.locator("input[type=file]").set_input_files(files)
        expect(page.get_by_role("alert")).to_contain_text("broken.bin was not added")
        page.locator(".halves").evaluate(TRANSFER, ["drop", "prices & more.txt"])
        expect(page.locator("tbody .fill")).to_have_text(["<b>returns.md", "prices & more.txt"])
        self.enter("Question", "return a wheel")
        expect(page.locator(".item").first).to_contain_text(MARKUP)
        self.look("documents")
        page.get_by_label("Filter by name").fill("PRICES")
        page.reload()
        expect(page.locator(".item")).to_have_count(2)
        expect(page.locator("tbody tr")).to_have_count(1)
        self.button("Remove prices & more.txt").click()
        self.confirm("Remove")
        expect(page.locator(".item")).to_have_count(1)
        self.button("Remove all").click()
        self.confirm("Remove")
        self.expect_text("No documents yet")

    def test_an_unknown_price_shows_as_unknown(self):
        agent = self.agent(self.model(echo))
        run = self.ask(agent)["id"]
        wait_until("it is counted", lambda: self.get(f"/v1/usage?agent={agent}")["total"]["steps"] == 1)
        for path, count in (f"cost?agent={agent}", 2), (f"runs?agent={agent}", 1), (f"runs/{run}", 1):
            expect(self.visit(path).get_by_text("unknown", exact=True)).to_have_count(count)

    def test_cost_is_charted_by_day_and_hour_and_exported_without_formulas(self):
        models = ["=1+1", "<b>small"]
        agent = f"priced{next(NUMBERS)}"
        for price, model in enumerate(models, 1):
            self.ask(
                self.agent(
                    self.model(echo), name=agent, primary={"model": model, "price": {"input": price * 1e5, "output": 0}}
                )
            )
        wait_until("both are counted", lambda: self.get(f"/v1/usage?agent={agent}")["total"]["steps"] == 2)
        page = self.visit(f"cost?agent={agent}")
        expect(page.locator(".column")).to_have_count(30)
        expect(page.locator(".stats dd").first).to_have_text("3.30")
        page.get_by_label("Group by").select_option("model")
        page.reload()
        expect(page.locator("tbody tr")).to_have_text(["<b>small1182.2067%", "=1+11181.1033%"])
        self.look("cost")
        rows = list(csv.DictReader(self.downloaded("Download CSV").splitlines()))
        self.assertEqual({row["model"]: round(float(row["cost"]), 2) for row in rows}, {"'=1+1": 1.1, "<b>small": 2.2})
        page.locator(".column[href]").last.click()
        expect(page.locator(".column")).to_have_count(24)
        page.locator(".column[href]").last.click()
        expect(page.locator("tbody tr").first).to_contain_text(agent)


if __name__ == "__main__":
    unittest.main()
