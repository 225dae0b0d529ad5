"""The example page for AG-UI, in a browser."""

import unittest

from browser_support import Browser, expect
from chat_support import ChatCase
from support import ROOT

# isort: split
from scripted import Call


class ExamplePage(Browser, ChatCase):
    def test_an_approval_a_tool_of_the_page_and_a_lost_connection(self):
        agent, _, hook = self.approving([Call("set_background", {"color": "rgb(1, 2, 3)"})], ["<b>Done.</b>"])
        page = self.page
        page.route("**/example", lambda route: route.fulfill(path=ROOT / "cluster/examples/agui/index.html"))
        # The node gets the first request, and the page never gets its response.
        page.route("**/agui/*", lambda route: (route.fetch(), route.abort()), times=1)
        page.on("dialog", lambda dialog: dialog.accept())
        page.goto(f"{self.origin}/example")
        for label, text in [("URL", f"{self.origin}/agui/{agent}"), ("API key", self.token), ("Message", "hi")]:
            page.get_by_label(label).fill(text)
        self.button("Send").click()
        calls = ['lookup({"order": 7})', "shipped", 'set_background({"color":"rgb(1, 2, 3)"})', "done"]
        expect(page.locator("#log p")).to_have_text(["hi", "Looking.", *calls, "<b>Done.</b>"])
        expect(page.locator("body")).to_have_css("background-color", "rgb(1, 2, 3)")
        self.assertEqual(len(hook.requests), 1)

    def test_an_invalid_answer_is_asked_for_again(self):
        spec = {"flow": [{"ask": "Age?", "schema": {"type": "integer"}}, {"map": "input.input"}]}
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "age"}, "spec": spec}
        self.request("POST", "/v1/definitions", flow)
        page, answers = self.page, iter(["old", "7"])
        page.route("**/example", lambda route: route.fulfill(path=ROOT / "cluster/examples/agui/index.html"))
        page.on("dialog", lambda dialog: dialog.accept(next(answers)))
        page.goto(f"{self.origin}/example")
        for label, text in [("URL", f"{self.origin}/agui/age"), ("API key", self.token), ("Message", "hi")]:
            page.get_by_label(label).fill(text)
        self.button("Send").click()
        expect(page.locator("#log p")).to_have_text(["hi", "7"])


if __name__ == "__main__":
    unittest.main()
