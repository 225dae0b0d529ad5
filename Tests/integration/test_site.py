"""Builds the manual with scripts/site, and reads it in Chromium. SCREENSHOTS names a directory for pictures of it."""

import functools
import http.server
import itertools
import os
import re
import shutil
import subprocess
import tempfile
import threading
import unittest
from pathlib import Path

from browser_support import FLAGS, LAPTOP, PHONE, chromium, expect, sync_playwright
from support import ROOT

SITE = ".build/manual/site"
ICON = "Sources/MeshGateway/Dashboard/Files/icon.svg"
ONE, TWO = (f"docs/{name}.md" for name in ("one", "two"))
INDEX = "# Manual\n\nA summary.\n\n## Start\n\n| page | content |\n|---|---|\n| [One](one.md) | the first |\n"


def build(root: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run([root / "scripts/site"], capture_output=True, text=True, check=False)


class QuietHandler(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        pass


class SmallManual(unittest.TestCase):
    def build(self, files: dict[str, str]) -> subprocess.CompletedProcess[str]:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory()))
        shutil.copytree(ROOT / "scripts/manual", self.root / "scripts/manual")
        copies = {name: (ROOT / name).read_text() for name in ("scripts/site", "scripts/common.sh", ICON)}
        for name, text in {**copies, "docs/README.md": INDEX, **files}.items():
            (self.root / name).parent.mkdir(parents=True, exist_ok=True)
            (self.root / name).write_text(text)
        (self.root / "scripts/site").chmod(0o755)
        subprocess.run(["git", "init", "--quiet"], cwd=self.root, check=True)
        return build(self.root)

    def test_a_mistake_fails_the_build_and_is_named(self) -> None:
        mistakes = {
            "gone.md": {ONE: "# One\n\n[a](gone.md)"},
            "gone.py": {ONE: "# One\n\n[a](../gone.py)"},
            "#gone": {ONE: "# One\n\n[a](README.md#gone)"},
            "two.md": {ONE: "# One\n\n[a](two.md)", TWO: "# Two"},
        }
        for name, files in mistakes.items():
            with self.subTest(name):
                result = self.build(files)
                self.assertEqual(result.returncode, 1)
                self.assertIn(name, result.stderr)

    def test_a_linked_example_is_in_the_site_with_its_files(self) -> None:
        page = "# One\n\n[a](../example/README.md), but not `[b](gone.md)`:\n- outer\n  - inner\n"
        example = {"example/README.md": "# Example\n\n[back](../docs/one.md)", "example/.env": "KEY=value"}
        result = self.build({ONE: page, **example})
        self.assertEqual(result.returncode, 0, result.stderr)
        site = self.root / SITE
        self.assertRegex((site / "one.html").read_text(), r'(?s)href="source/example/index.html".*outer\s*<ul>')
        self.assertRegex((site / "source/example/index.html").read_text(), r'(?s)one.html">back.*href="_env.html"')
        self.assertIn("KEY=value", (site / "source/example/_env.html").read_text())


class Manual(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        program, result = chromium(), build(ROOT)
        assert result.returncode == 0, result.stderr
        handler = functools.partial(QuietHandler, directory=ROOT / SITE)
        server = cls.enterClassContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cls.addClassCleanup(server.shutdown)
        cls.origin = f"http://127.0.0.1:{server.server_port}/"
        playwright = cls.enterClassContext(sync_playwright())
        cls.browser = cls.enterClassContext(playwright.chromium.launch(executable_path=program, args=FLAGS))

    def open(self, size: dict[str, int], theme: str = "light"):
        """The test fails if the page throws, lacks a file, or asks another host."""
        page = self.enterContext(self.browser.new_context(viewport=size, color_scheme=theme)).new_page()
        faults = []
        page.on("pageerror", lambda error: faults.append(error.message))
        page.on("request", lambda sent: sent.url.startswith((self.origin, "data:", "blob:")) or faults.append(sent.url))
        page.on("response", lambda answer: answer.status < 400 or faults.append(answer.url))
        self.addCleanup(lambda: self.assertEqual(faults, []))
        return page

    def test_pages_fit_a_laptop_and_a_phone_in_both_themes(self) -> None:
        for size, (theme, scheme) in itertools.product([LAPTOP, PHONE], [("light", "default"), ("dark", "slate")]):
            page = self.open(size, theme)
            for name in ("index", "guides/concepts", "guides/long-task", "guides/guarantees"):
                page.goto(f"{self.origin}{name}.html")
                expect(page.locator("body")).to_have_attribute("data-md-color-scheme", scheme)
                self.assertLessEqual(page.evaluate("document.documentElement.scrollWidth"), size["width"], name)
                if directory := os.environ.get("SCREENSHOTS"):
                    picture = f"{directory}/site-{Path(name).name}-{size['width']}-{theme}.png"
                    page.screenshot(path=picture, full_page=True)

    def test_the_search_leads_to_a_page(self) -> None:
        page = self.open(LAPTOP)
        page.goto(self.origin)
        page.get_by_role("button", name="Search").first.click()
        page.keyboard.type("outgrows the model")
        page.locator("a[href*='long-task.html'][href*='#when-the-conversation']").first.click()
        expect(page.get_by_role("heading", level=1)).to_contain_text("A long task")

    def test_llms_txt_links_to_the_markdown_of_every_page(self) -> None:
        linked = re.findall(r"\]\((.*?)\)", (ROOT / SITE / "llms.txt").read_text())
        pages = {str(page.relative_to(ROOT / "docs")) for page in (ROOT / "docs").rglob("*.md")}
        self.assertCountEqual(linked, pages - {"README.md"})
        for name in linked:
            self.assertRegex((ROOT / SITE / name).read_text(), r"(?m)^# ", name)


if __name__ == "__main__":
    unittest.main()
