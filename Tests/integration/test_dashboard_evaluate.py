"""The dashboard's Evaluate page in Chromium."""

import json

from agent_support import webhook_tool
from browser_support import BrowserCase, expect
from scripted import Call, echo

MARKUP = "<img src=x onerror=alert(1)>"


def looking_up(order):
    return lambda request: echo(request) if request.contents("tool") else [Call("lookup", {"order": order})]


class Evaluate(BrowserCase):
    def open_file(self, label, name, content):
        self.page.get_by_label(label, exact=True).set_input_files(
            {"name": name, "mimeType": "text/plain", "buffer": content}
        )

    def downloaded(self, button):
        with self.page.expect_download() as download:
            self.button(button).click()
        return download.value.path().read_text(encoding="utf-8-sig")

    def test_a_run_becomes_a_case_that_passes_and_shows_where_a_draft_differs(self):
        hook = self.webhook([f"Shipped on Monday. {MARKUP}"])
        tools, price = [webhook_tool(hook)], {"price": {"input": 3, "output": 15}}
        agent = self.agent(self.model(looking_up(7)), name="support", tools=tools, primary=price)
        page = self.visit(f"runs/{self.ask(agent, 'Where is order 7?')['id']}")
        self.button("Save as case").click()
        self.button("Run cases").click()
        expect(page.locator(".case .badge")).to_have_text("Passed")

        draft = self.definition(agent, self.model(looking_up(8)), tools=tools)
        with page.expect_file_chooser() as chooser:
            page.get_by_label("Run with").select_option(label="A definition in a file…")
        chooser.value.set_files({"name": "support.yaml", "mimeType": "text/plain", "buffer": draft.encode()})
        expect(page.get_by_label("Run with")).to_have_value("support.yaml")
        page.get_by_label("Compare with").select_option(agent)
        self.button("Run cases").click()
        expect(page.locator(".case .badge")).to_have_text(["Failed", "Passed"])
        page.locator(".case .summary").click()
        expect(page.get_by_role("listitem")).to_contain_text('{"order":8} instead of {"order":7}')
        expect(page.locator(".result .value").first).to_contain_text(MARKUP)
        self.check_layout("evaluate-compare")
        self.assertEqual(len(hook.requests), 1)

        page.reload()
        self.assertEqual(json.loads(self.downloaded("Download cases"))["recorded"][0]["arguments"], {"order": 7})
        self.visit("evaluate")
        expect(page.get_by_role("link", name=agent)).to_contain_text("1 case")
        self.check_layout("evaluate-agents")

    def test_cases_of_a_spreadsheet_are_checked_run_edited_and_downloaded(self):
        page = self.visit(f"evaluate/{self.agent(self.model(echo))}")
        expect(page.get_by_text("No cases yet")).to_be_visible()
        self.open_file("File of cases", "cases.csv", b"input;matches\r\na;(\r\n")
        expect(page.get_by_role("alert")).to_contain_text("Line 2: 'matches' has the invalid pattern")
        self.check_layout("evaluate-mistake")

        sheet = f"Input;Contains\r\nGröße;Größe\r\n=1+1;2\r\n{MARKUP};img\r\n"
        self.open_file("File of cases", "cases.csv", sheet.encode("cp1252"))
        expect(page.get_by_role("alert")).to_contain_text("ine 2 is not UTF-8")
        self.open_file("File of cases", "cases.csv", sheet.encode("utf-8-sig"))
        expect(page.locator(".case .title")).to_have_text(["Größe", "=1+1", MARKUP])
        self.button("Run cases").click()
        expect(page.locator(".case .badge")).to_have_text(["Passed", "Failed", "Passed"])
        expect(page.locator(".stats")).to_contain_text("2 of 3")
        self.check_layout("evaluate-results")
        self.assertIn('"fail","the output lacks ""2""","\'=1+1"', self.downloaded("Download results"))

        self.button("Failed").click()
        page.locator(".case .summary").click()
        self.button("Edit").click()
        page.get_by_label("The case, as JSON or YAML").fill("input: '=1+1'\nexpect: {contain: 1}")
        self.button("Save").click()
        expect(page.get_by_role("dialog")).to_contain_text("did you mean 'contains'?")
        self.check_layout("evaluate-edit")
        page.get_by_label("The case, as JSON or YAML").fill("input: '=1+1'\nexpect: {contains: 1}")
        self.button("Save").click()
        self.button("Run cases").click()
        expect(page.locator(".case .badge")).to_have_text(["Passed"] * 3)

    def test_stop_cancels_the_open_runs(self):
        model = self.model([self.gate()])
        agent = self.agent(model)
        page = self.visit(f"evaluate/{agent}")
        self.open_file("File of cases", "cases.csv", b"input\n1\n2\n3\n4\n5\n")
        self.button("Run cases").click()
        expect(page.locator(".case .badge")).to_have_text(["Running"] * 4 + ["Waiting"])
        model.wait_requests(4)
        self.check_layout("evaluate-running")
        self.button("Stop").click()
        expect(page.locator(".case .badge")).to_have_text(["Not run"] * 5)
        self.runs(f"agent={agent}&status=canceled", 8)
