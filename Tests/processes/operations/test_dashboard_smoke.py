"""One short visit of the dashboard in Chromium. Tests/integration/test_dashboard*.py have the thorough tests."""

import re
import unittest

from agent_support import webhook_tool
from browser_support import BrowserCase, expect
from scripted import Call, echo


class Dashboard(BrowserCase):
    def test_a_person_chats_approves_a_call_and_reads_the_run(self) -> None:
        hook = self.webhook(["paid"])
        model = self.model([Call("pay", {"order": 7})], echo)
        agent = self.agent(model, tools=[webhook_tool(hook, "pay", requires_approval=True)])
        page = self.page
        self.sign_in()
        expect(page.get_by_role("article", name="alpha")).to_contain_text("Alive")

        self.visit(f"agents/{agent}")
        page.get_by_label("Message").fill("Pay order 7")
        page.keyboard.press("Enter")
        expect(self.button("Approve")).to_be_visible()
        self.assertEqual(hook.requests, [])
        self.button("Approve").click()
        expect(page.locator(".bubble.assistant")).to_have_text("re: paid")

        self.runs(f"agent={agent}&status=completed", 1)
        self.visit("runs")
        expect(page.locator("tbody tr")).to_contain_text(["Pay order 7"])
        page.locator("a.cover").click()
        self.expect_status("Completed")
        expect(page.get_by_role("main")).to_contain_text("re: paid")

        page.get_by_role("button", name="model#0", exact=True).click()
        self.button("model#0/0").click()
        call = page.locator('.details[data-step$="/model#0/0"]')
        expect(call).to_be_in_viewport()
        expect(call).to_contain_text(re.compile("paid.*Called by.*model#0"))


if __name__ == "__main__":
    unittest.main()
