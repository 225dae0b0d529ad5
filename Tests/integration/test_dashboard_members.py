"""How the dashboard shows a member without replicas."""

from browser_support import BrowserCase, expect
from role_support import FLAG


class Members(BrowserCase):
    def test_a_workstation_holds_no_replicas_and_is_away_when_it_is_off(self):
        self.succeed(self.node.command("settings", "--replicas", "1"))
        node = self.mesh.join("desk", FLAG)
        self.sign_in()
        server, desk = (self.page.get_by_role("article", name=name) for name in ("alpha", "desk"))
        expect(desk).to_contain_text("Holds no replicas")
        expect(server).to_contain_text("Needed for a quorum")
        expect(desk).not_to_contain_text("Needed for a quorum")
        expect(server).not_to_contain_text("Holds no replicas")
        node.kill()
        expect(desk).to_contain_text("Away for")
        expect(self.page.get_by_role("main")).to_contain_text("Healthy")
        self.check_layout("workstation")
        expect(self.page.get_by_role("main")).not_to_contain_text("dead", ignore_case=True)
