"""The templates of the dashboard's builder in Chromium."""

import os
import re
from pathlib import Path

from browser_support import BrowserCase, expect
from sandbox_support import require_namespaces
from scripted import Call, echo
from template_support import TEMPLATES, YAML_NAMES


def serve_template_from_disk(route):
    _, name, file = route.request.url.rpartition("/")[2].split("-", 2)
    route.fulfill(body=(TEMPLATES / name / file).read_text())


class BuilderTemplates(BrowserCase):
    def setUp(self):
        super().setUp()
        if os.environ.get("DASHBOARD_FROM_DISK"):
            self.page.route("**/ui/template-*", serve_template_from_disk)

    def open(self, title):
        self.visit("builder").get_by_role("link", name=title).click()
        expect(self.page.locator("h1")).to_contain_text(title)

    def try_with(self, title, *replies):
        """Gives the template a scripted model, and sends the draft a message."""
        self.open(title)
        self.button("YAML").click()
        editor = self.page.get_by_label("YAML", exact=True)
        expect(editor).to_have_value(re.compile("provider: ollama"))
        scripted = f'provider: openai_compat, endpoint: "{self.model(*replies).url}/v1"'
        editor.fill(re.sub(r'provider: ollama, endpoint: ".*?"', scripted, editor.input_value()))
        self.page.locator(".composer textarea").fill("Go.")
        self.page.keyboard.press("Enter")

    def test_every_template_opens_without_an_error(self):
        links = self.visit("builder").locator("section", has_text="Templates").get_by_role("link")
        expect(links).to_have_count(len(YAML_NAMES))
        self.check_layout("builder-templates")
        offered = {link.get_attribute("href").partition("new=")[2]: link.inner_text() for link in links.all()}
        self.assertEqual(sorted(offered), YAML_NAMES)
        for name, title in offered.items():
            self.open(title)
            expect(self.page.get_by_label("About this template")).to_contain_text(f"--template {name}")
            expect(self.button("Apply")).to_be_enabled()

    def test_the_support_agent_asks_before_a_large_refund(self):
        self.try_with("Support with an approval", [Call("refund", {"order": 1, "amount": 450})], echo)
        self.button("Approve").click()
        expect(self.page.locator(".bubble.assistant").last).to_contain_text("re: Refunded.")

    def test_the_analyst_runs_code(self):
        require_namespaces()
        self.try_with("An analyst", [Call("run_code", {"code": "print(6 * 7)"})], echo)
        expect(self.page.locator(".bubble.assistant").last).to_contain_text("re: 42")

    def test_the_pipeline_for_documents_can_be_downloaded(self):
        self.open("Answers from documents")
        with self.page.expect_download() as download:
            self.button("Download pipeline.yaml").click()
        self.assertEqual(Path(download.value.path()).read_text(), (TEMPLATES / "documents/pipeline.yaml").read_text())
        self.check_layout("builder-template")
        self.page.get_by_role("link", name="Documents", exact=True).click()
        expect(self.page.locator("h1")).to_have_text("Documents")
