"""A test case with a page in Debian's Chromium. scripts/setup installs Chromium and Playwright."""

import base64
import itertools
import os
import re
import shutil
import unittest

from playwright.sync_api import expect, sync_playwright

from agent_support import AgentCase
from support import PATIENCE, ROOT

FILES = ROOT / "Sources/MeshGateway/Dashboard/Files"
LAPTOP, PHONE = {"width": 1360, "height": 850}, {"width": 390, "height": 800}
# The browser resolves no name, so it reaches nothing but loopback.
FLAGS = ["--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*", "--disable-gpu"]
BARS = "".join(
    f'<rect x="{60 + 140 * index}" y="{280 - height}" width="100" height="{height}" fill="#2f62d9"/>'
    f'<text x="{100 + 140 * index}" y="304">Q{index + 1}</text>'
    for index, height in enumerate([120, 180, 150, 240])
)
# Like many that models write, it has no size. If the browser ran its script, the test would fail with that error.
CHART = (
    f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 640 320" font-family="sans-serif">{BARS}'
    '<script>throw new Error("a script has run")</script></svg>'
)
PIXEL = base64.b64decode(
    "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
)

expect.set_options(timeout=PATIENCE * 1000)


def chromium():
    if program := shutil.which("chromium"):
        return program
    # CI must run every check.
    error = AssertionError if os.environ.get("CI") else unittest.SkipTest
    raise error("the dashboard is tested in Chromium, which scripts/setup installs on Debian")


def expect_image(parent, name):
    """The browser has decoded it, and has given it room."""
    image = parent.get_by_role("img", name=name, exact=True)
    expect(image).to_be_visible()
    expect(image).not_to_have_js_property("naturalWidth", 0)


def token_of(node):
    return (node.data / "admin.token").read_text().strip()


def serve_from_disk(route):
    name = route.request.url.rsplit("/ui/", 1)[1]
    route.fulfill(path=FILES / name)


def serve_index_from_disk(route):
    """With the node's headers, so that its policy holds."""
    route.fulfill(response=route.fetch(), body=(FILES / "index.html").read_text())


class Browser:
    """Adds a page to a test case. A test fails if the page throws, breaks its policy, or asks another origin.

    With DASHBOARD_FROM_DISK=1 the page gets the scripts and styles of this checkout, so an edit needs no build.
    """

    @classmethod
    def setUpClass(cls):
        program = chromium()
        super().setUpClass()
        playwright = cls.enterClassContext(sync_playwright())
        cls.browser = cls.enterClassContext(playwright.chromium.launch(executable_path=program, args=FLAGS))

    def setUp(self):
        super().setUp()
        self.origin, self.token = self.node.addresses["http"], token_of(self.node)
        self.page = self.enterContext(self.browser.new_context(viewport=LAPTOP)).new_page()
        self.page.set_default_timeout(PATIENCE * 1000)
        faults = []
        self.page.on("pageerror", lambda error: faults.append(error.stack or error.message))
        self.page.on("console", lambda line: "Content Security Policy" in line.text and faults.append(line.text))
        self.page.on("request", lambda sent: self.is_allowed(sent) or faults.append(sent.url))
        self.addCleanup(lambda: self.assertEqual(faults, []))
        if os.environ.get("DASHBOARD_FROM_DISK"):
            self.page.route("**/ui/*.*", serve_from_disk)
            self.page.route(re.compile(r"/ui(/callback\?.*)?$"), serve_index_from_disk)

    def is_allowed(self, request):
        return request.url.startswith(self.origin + "/")

    def sign_in(self, token=None):
        self.page.goto(f"{self.origin}/ui#token={token or self.token}")
        expect(self.button("Sign out")).to_be_visible()

    def move_to(self, node):
        """Closes the page, so that the next visit goes to this node."""
        self.page.goto("about:blank")
        self.origin, self.token = node.addresses["http"], token_of(node)

    def visit(self, path):
        if self.page.url == "about:blank":
            self.sign_in()
        self.page.goto(f"{self.origin}/ui#/{path}")
        return self.page

    def button(self, name):
        return self.page.get_by_role("button", name=name, exact=True)

    def check_layout(self, name):
        """The page must fit a laptop and a phone. SCREENSHOTS names a directory for its pictures in both themes."""
        for size, theme in itertools.product([PHONE, LAPTOP], ["dark", "light"]):
            self.page.set_viewport_size(size)
            self.page.emulate_media(color_scheme=theme)
            if directory := os.environ.get("SCREENSHOTS"):
                self.page.evaluate("scrollTo(0, 0)")
                self.page.screenshot(path=f"{directory}/{name}-{size['width']}-{theme}.png", full_page=True)
            self.assertLessEqual(self.page.evaluate("document.documentElement.scrollWidth"), size["width"], name)

    def expect_status(self, status):
        """Of the run whose page is open."""
        expect(self.page.locator("h1 .badge")).to_have_text(status)


class BrowserCase(Browser, AgentCase):
    serves_tcp = True
