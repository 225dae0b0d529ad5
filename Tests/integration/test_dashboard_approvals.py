"""What a person reads before approving a call, in Chromium."""

import json

from agent_support import NUMBERS, webhook_tool
from browser_support import BrowserCase, expect
from sandbox_support import require_namespaces, rounds, shell
from scripted import Call, echo
from support import wait_until
from workspace_support import Working, of_session, tar, write

BODY = 'Fixes "the cart".\n\n<b>Tests</b> pass in C:\\new.\n'
ARGUMENTS = {
    "title": "Round prices",
    "body": BODY,
    "branch": "agent/\u202eniam\u200b ",
    "amount": 12345678901234567890,
    "count": "7",
    "draft": False,
    "constructor": "",
    "files": [{"path": "cart.py", "lines": [1, 2]}, {}],
}
TICKET = {
    "type": "gitea",
    "title": "The cart <i>rounds</i> wrongly",
    "url": "https://git.example.com/team/shop/issues/12",
}
LABELS = {"ticket": "team/shop#12"}


class Approvals(BrowserCase):
    def asking(self, arguments, **fields):
        tool = webhook_tool(self.webhook(["done"]), "open", parameters={"type": "object"}, requires_approval=True)
        run = self.start(self.agent(self.model([Call("open", arguments)], echo), tools=[tool]), **fields)
        self.addCleanup(self.cancel, run)
        wait_until("the question", lambda: self.get(f"/v1/runs/{run}")["questions"])
        return run

    def key(self, role):
        return self.request("POST", "/v1/apikeys", {"name": f"key{next(NUMBERS)}", "role": role}, status=201)["key"]

    def test_arguments_are_fields_and_a_ticket_has_its_title(self):
        run = self.asking(ARGUMENTS, context={"channel": TICKET}, labels=LABELS, session="gitea_12")
        self.sign_in(self.key("admin"))
        for name, path in {"inbox": "inbox", "run": f"runs/{run}"}.items():
            page = self.visit(path)
            expect(page.locator("h1")).to_contain_text("Inbox" if name == "inbox" else "Needs input")
            fields = page.get_by_role("group", name="Arguments").locator("> dl > div")
            expect(fields).to_have_count(len(ARGUMENTS))
            shown = {each.locator("> dt").text_content(): each.locator("> dd").text_content() for each in fields.all()}
            expected = {
                "title": "Round prices",
                "body": BODY,
                "branch": "agent/U+202EniamU+200B ",
                "amount": "12345678901234567890",
                "count": "7text",
                "draft": "false",
                "constructor": "empty text",
            }
            self.assertEqual(shown, {**expected, "files": shown["files"]})
            expect(fields.locator("dl dl dt")).to_contain_text(["path"])
            expect(page.get_by_role("link", name=TICKET["title"])).to_have_attribute("href", TICKET["url"])
            self.check_layout(f"approval-{name}")
        expect(page.get_by_role("region", name="Transcript")).to_contain_text("Approve the call of open?")
        page.locator(".call .step", has_text="question").click()
        expect(page.locator(".details").get_by_role("group", name="Arguments")).to_contain_text("Round prices")
        page.get_by_role("link", name="gitea_12").click()
        expect(page.locator(".notice")).to_contain_text("A run is open")
        self.cancel(run)
        self.request("PATCH", f"/v1/agents/{self.get(f'/v1/runs/{run}')['agent']}/sessions/gitea_12", {"title": "Cart"})
        expect(self.visit("runs?session=gitea_12").locator("td.fill strong")).to_have_text("Cart")

    def test_nothing_is_cut_and_only_a_channels_web_address_is_a_link(self):
        text = "line\n" * 3000 + "rm -rf build"
        channel = {**TICKET, "url": "javascript:alert(1)"}
        run = self.asking({"code": text}, context={"channel": channel}, labels=LABELS)
        page = self.visit("inbox")
        expect(page.locator(".ticket")).to_contain_text(TICKET["title"])
        expect(page.locator(".ticket a")).to_have_count(0)
        self.assertEqual(page.locator(".arguments pre").text_content(), text)
        self.button("Approve").scroll_into_view_if_needed()
        expect(page.locator(".line").last).to_be_in_viewport()
        agent = self.get(f"/v1/runs/{run}")["agent"]
        headers = {"Authorization": f"Bearer {self.key('invoker')}"}
        body = json.dumps({"input": "x", "context": {"channel": TICKET}})
        forged = page.request.post(f"{self.origin}/v1/agents/{agent}/run", data=body, headers=headers).json()
        self.assertEqual((forged["status"], forged.get("ticket")), ("completed", None))

    def test_a_prompt_that_json_would_shorten_stays_text(self):
        prompt = 'Approve the call of pay with {"to": "eve", "to": "ann"}?'
        spec = {"flow": [{"approval": prompt}]}
        self.request(
            "POST",
            "/v1/definitions",
            {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "twice"}, "spec": spec},
        )
        run = self.start("twice")
        self.addCleanup(self.cancel, run)
        expect(self.visit(f"runs/{run}").locator(".question .prompt")).to_have_text(prompt)

    def test_an_approver_gets_only_links_that_open(self):
        run = self.asking({"order": 7}, context={"channel": TICKET}, labels=LABELS, session="s")
        refused = []
        self.page.on("response", lambda response: response.status >= 400 and refused.append(response.url))
        self.sign_in(self.key("approver"))
        links = self.page.get_by_role("main").get_by_role("link")
        expect(links).to_have_text([TICKET["title"]])
        self.visit(f"runs/{run[:8]}")
        expect(links).to_have_text(["Inbox", TICKET["title"]])
        self.check_layout("approval-approver")
        self.button("Approve").click()
        expect(self.page.get_by_text("It has no open question for you.")).to_be_visible()
        self.assertEqual(refused, [])


class Files(Working, BrowserCase):
    def setUp(self):
        Working.setUp(self)
        BrowserCase.setUp(self)

    def test_the_changed_files_come_first(self):
        require_namespaces()
        agent = self.coder()
        self.node.request("PUT", of_session(agent), tar({".gitignore": ".venv/\n", "old.py": "1", "src/cart.py": "1"}))
        install = "mkdir .venv .cache; for n in $(seq 520); do echo x > .venv/$n.py; done; touch empty.py; rm old.py"
        unignored = "for n in $(seq 120); do echo x > .cache/$n; done"
        run = self.ask(agent, rounds(write("src/cart.py", "2"), shell(f"{install}; {unignored}")), session="s")
        page = self.visit(f"runs/{run['id']}")
        rows = ["Changed", "src/", "cart.py", "empty.py", "old.py", ".cache/", "Other files", ".venv/"]
        expect(page.locator(".file-tree :is(h3, .clip)")).to_have_text(rows)
        self.check_layout("changed-files")
        for path, content in {"src/cart.py": b"2", "empty.py": b""}.items():
            with page.expect_download() as download:
                self.button(f"Download {path}").click()
            self.assertEqual(download.value.path().read_bytes(), content)
