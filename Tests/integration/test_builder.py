"""The dashboard's builder in Chromium."""

from agent_support import NUMBERS
from browser_support import BrowserCase, expect
from scripted import echo
from sdk_support import sockets, spawn_python
from support import ROOT, wait_until

MARKUP = '<img src="x"><b>bold</b>'
SECRET = "tok9Zq81xWv5Rk20pLm7"
AGENT = """\
# Answers questions about orders.
apiVersion: meshnode/v1
kind: Agent
metadata: {name: NAME, version: 1.0, labels: {reviewed: no}}
spec:
  prompts:
    system: |
      You help the customers of our shop.
      Be brief.
  model:
    primary:
      endpoint: URL/v1
      model: small  # the cheap one
      temperature: 1.0
  tools:
    - name: order_status
      type: webhook
      url: URL/orders
      headers: {X-Token: SECRET, X-Region: "${REGION:-eu}"}
  permissions: {denied_actions: [recall]}
"""
FLOW = """\
apiVersion: meshnode/v1
kind: Flow
metadata: {name: NAME}
spec:
  flow:
    - all: {text: [], size: {map: input | length}}
    - branch_on: size > 20
      then:
        - approval: Send this long text?
    - loop: {map: "{done: input}"}
"""


class Builder(BrowserCase):
    def apply(self, text):
        self.assertEqual(self.node.request("POST", "/v1/definitions", text).status, 200)

    def open(self, template=AGENT, query=""):
        """Applies a definition, opens it, and returns its name and its text."""
        name, self.server = f"support-{next(NUMBERS)}", self.model(echo)
        text = template.replace("NAME", name).replace("URL", self.server.url).replace("SECRET", SECRET)
        self.apply(text)
        self.visit(f"builder/{name}{query}")
        expect(self.field("Name").first).to_have_value(name)
        return name, text

    def field(self, label):
        return self.page.get_by_label(label, exact=True)

    def source(self, name):
        return self.get(f"/v1/definitions/{name}?kind=all")["source"]

    def confirm(self, verb="Apply now"):
        self.button("Apply").click()
        self.button(verb).click()
        self.expect_status("Applied")

    def say(self, text):
        self.page.locator(".composer textarea").fill(text)
        self.page.keyboard.press("Enter")
        expect(self.page.locator(".bubble.assistant").last).to_contain_text(text)

    def test_the_form_changes_only_its_fields_and_the_draft_is_tried_before_it_is_applied(self):
        name, text = self.open(query="?run=0123abcd")
        page = self.page
        expect(self.button("Apply")).to_be_disabled()
        expect(self.field("Temperature")).to_have_value("1.0")
        expect(page.get_by_role("group", name="More in the YAML")).to_contain_text("spec.permissions")
        self.field("System prompt").fill(f"Say: no\n  {MARKUP}\n")
        self.field("Model name").fill("")
        self.field("Model name").press_sequentially("no", delay=250)
        self.field("Temperature").fill("0.50")
        self.say("Where is my order?")
        self.assertEqual(self.server.requests[0].body["model"], "no")
        self.assertIn(MARKUP, self.server.requests[0].contents("system")[0])
        self.assertEqual(self.source(name), text)
        self.check_layout("builder-form")

        wanted = text.replace("You help the customers of our shop.\n      Be brief.", f"Say: no\n        {MARKUP}")
        wanted = wanted.replace("small", '"no"').replace("ture: 1.0", "ture: 0.50")
        self.button("Changes").click()
        self.button("YAML").click()
        expect(page.locator(".beside ins").first).to_be_visible()
        self.assertNotIn(SECRET, page.content() + self.field("YAML").input_value())
        self.assertNotIn(SECRET, page.evaluate("JSON.stringify([localStorage, sessionStorage])"))
        expect(page.locator("main img, main b")).to_have_count(0)
        self.check_layout("builder-yaml")
        with page.expect_download() as download:
            self.button("Download").click()
        self.assertEqual(
            (download.value.suggested_filename, download.value.path().read_text()), (f"{name}.yaml", wanted)
        )
        self.button("Apply").click()
        expect(page.get_by_role("dialog")).to_contain_text("0.50")
        self.check_layout("builder-review")
        self.button("Apply now").click()
        self.expect_status("Applied")
        self.assertEqual(self.source(name), wanted)
        expect(page.get_by_role("link", name="Back to the run")).to_have_attribute("href", "#/runs/0123abcd")

    def test_a_question_of_a_flow_or_a_tool_is_given_to_the_end_user(self):
        for template, label in (FLOW, "End user may answer"), (AGENT, "End user may approve"):
            name, _ = self.open(template)
            self.field(label).last.select_option("true")
            self.confirm()
            self.assertIn("end_user: true", self.source(name))

    def test_errors_show_at_their_field_and_their_line(self):
        self.open()
        page = self.page
        self.field("Rounds of tool calls").fill("many")
        expect(self.field("Rounds of tool calls")).to_have_attribute("aria-invalid", "true")
        expect(page.locator(".field .remark")).to_contain_text("max_iterations")
        expect(self.button("Apply")).to_be_disabled()
        self.check_layout("builder-error")
        self.field("Rounds of tool calls").fill("")
        self.button("YAML").click()
        self.expect_status("Applied")

        text = self.field("YAML").input_value()
        self.field("YAML").fill(text.replace("temperature", "temprature"))
        expect(page.locator(".lines .marked.bad")).to_contain_text("temprature")
        page.get_by_role("button", name="Line 14").click()
        self.assertEqual(self.field("YAML").evaluate("area => area.selectionStart"), text.index("temperature"))
        self.check_layout("builder-yaml-error")
        self.field("YAML").fill(text + "a: [")
        self.button("Form").click()
        expect(page.get_by_text("The form cannot show this text")).to_be_visible()

    def test_a_draft_outlasts_navigation_and_reload_until_it_is_discarded(self):
        name, text = self.open()
        page = self.page
        self.field("Description").first.fill("Kept")
        page.reload()
        expect(self.field("Description").first).to_have_value("Kept")
        self.visit("builder")
        expect(page.get_by_role("row", name=name)).to_contain_text("Unsaved")
        self.check_layout("builder-start")
        page.get_by_role("link", name=name, exact=True).click()
        expect(self.field("Description").first).to_have_value("Kept")
        self.button("Discard").click()
        page.get_by_role("dialog").get_by_role("button", name="Discard").click()
        self.expect_status("Applied")
        page.reload()
        expect(self.field("Description").first).to_have_value("")
        self.assertEqual(self.source(name), text)

    def test_a_change_by_someone_else_is_shown_before_it_is_overwritten(self):
        name, text = self.open()
        self.field("Model name").fill("mine")
        self.button("Apply").click()
        expect(self.button("Apply now")).to_be_visible()
        self.apply(theirs := text.replace("Be brief.", "Be thorough."))
        self.button("Apply now").click()
        expect(self.page.get_by_text("was changed meanwhile")).to_be_visible()
        self.assertEqual(self.source(name), theirs)
        self.button("Apply").click()
        expect(self.page.get_by_role("dialog")).to_contain_text("was changed after you began this draft")
        expect(self.page.get_by_role("dialog").locator("del").first).to_have_text("thorough")
        self.button("Overwrite").click()
        self.expect_status("Applied")
        self.assertEqual(self.source(name), text.replace("small", "mine"))

    def test_a_new_agent_with_a_tool(self):
        page, model = self.visit("agents"), self.model(echo)
        page.get_by_role("link", name="New agent").click()
        self.field("Name").fill("brand-new")
        self.field("Endpoint").fill(f"{model.url}/v1")
        for tool in ("Client", "Built-in"):
            self.field("Add tool").select_option(tool)
        self.button("Move tool 2 up").click()
        page.get_by_role("group", name="Tool 2").get_by_label("Name").fill("confetti")
        self.field("Add input rule").select_option("Topics")
        self.button("Add topic").click()
        self.field("Topic 1").fill("gambling")
        self.confirm()
        expect(page).to_have_url(f"{self.origin}/ui#/builder/brand-new")
        self.assertEqual(self.get("/v1/agents/brand-new")["tools"], ["datetime_now", "confetti"])
        self.assertEqual(self.ask("brand-new")["output"], "re: hello")
        self.visit("builder?new=Agent")
        expect(self.field("Name")).to_have_value("my-agent")

    def test_a_flow_beside_its_live_graph(self):
        name, text = self.open(FLOW)
        page = self.page
        graph = page.get_by_role("group", name="Graph of the flow")
        expect(graph).to_contain_text("Send this long text?")
        self.field("Add step").last.select_option("Call an agent")
        expect(page.locator(".beside .stale")).to_be_visible()
        self.field("Agent").fill("translator")
        expect(graph).to_contain_text("translator")
        expect(page.locator(".field .remark.warn")).to_contain_text("does not exist")
        self.check_layout("builder-flow")
        self.button("YAML").click()
        expect(self.field("YAML")).to_have_value(text + "    - agent: translator\n")
        self.field("YAML").fill(text + "    - map: input.text\n")
        expect(graph).not_to_contain_text("translator")
        self.button("Try it").click()
        self.say("short")
        self.confirm()
        self.assertEqual(self.ask(name, "hi")["output"], "hi")

    def test_what_cannot_be_applied_says_why(self):
        name, text = self.open()
        self.assertEqual(self.node.request("POST", "/v1/definitions?watched=true", text).status, 200)
        self.page.reload()
        self.field("Model name").fill("other")
        expect(self.page.get_by_role("alert")).to_contain_text("comes from a watched directory")
        expect(self.button("Apply")).to_be_disabled()
        expect(self.button("Download")).to_be_enabled()
        self.button("Changes").click()
        self.check_layout("builder-directory")
        saved = text.replace("small", "other")
        self.assertEqual(self.node.request("POST", "/v1/definitions?watched=true", saved).status, 200)
        self.expect_status("Applied")

        command = "-m", "meshnode", "worker", f"{ROOT}/Tests/processes/support/operating_agents.py:drifting"
        worker = spawn_python(self.mesh, *command, MESHNODE_NODE=sockets(self.nodes), STEP="first")
        self.addCleanup(worker.process.terminate)
        wait_until("the worker is attached", lambda: "serving" in worker.text())
        self.visit("builder/drift")
        expect(self.page.get_by_text("is code that a worker runs")).to_be_visible()

        key = self.request("POST", "/v1/apikeys", {"name": "caller", "role": "invoker"}, status=201)["key"]
        self.page.goto("about:blank")
        self.sign_in(key)
        self.visit(f"builder/{name}")
        expect(self.page.get_by_text("Your key may not apply definitions")).to_be_visible()
