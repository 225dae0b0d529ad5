"""The network writes, refusals and reads on a run's page, in Chromium."""

from agent_support import agent_tool
from browser_support import BrowserCase, expect
from sandbox_support import obey, require_namespaces, rounds
from write_support import Command, Target


class Network(BrowserCase):
    def setUp(self):
        require_namespaces()
        super().setUp()
        self.target, model = self.enterContext(Target()), self.model(obey)
        child = self.agent(model, tools=[self.target.tool()])
        self.name = self.agent(model, tools=[self.target.tool(), agent_tool(child)])
        self.card = self.page.get_by_role("region", name="Network")

    def test_each_write_of_a_run_and_its_child_has_its_outcome(self):
        first = Command(self.target, "GET", "POST", "GET", "PUT", then=f"curl -s {self.target.url}/admin")
        second = Command(self.target, "DELETE")
        second.hold(0)
        run = self.start(self.name, rounds(["delegate", {"query": rounds(first.call)}], second.call))
        self.visit(f"runs/{run}")
        outcomes = ["Answered with 201", "Answered with 503", "Refused"]
        expect(self.card.locator(".badge")).to_have_text([*outcomes, "No answer yet"])
        expect(self.card.locator("li")).to_contain_text([f"POST {first.urls[1]}", "PUT", "/admin", second.urls[0]])
        expect(self.card).to_contain_text("2 reads from 127.0.0.1")

        self.cancel(run)
        expect(self.card.locator(".badge")).to_have_text([*outcomes, "Outcome unknown"])
        self.check_layout("run-network")
        self.card.get_by_role("button").first.click()
        expect(self.page.locator(".details")).to_contain_text(first.last_line)
        self.button("Fork").click()
        self.page.get_by_role("dialog").locator("select").select_option("model#0")
        expect(self.page.get_by_role("dialog")).to_contain_text("The network writes of these steps stay in effect")

    def test_the_write_of_a_canceled_child_is_listed(self):
        command = Command(self.target, "POST")
        hold = command.hold(0)
        run = self.start(self.name, rounds(["delegate", {"query": rounds(command.call)}]))
        hold.wait()
        self.cancel(run)
        self.visit(f"runs/{run}")
        expect(self.card.locator(".badge")).to_have_text(["Outcome unknown"])
