"""The slower tests of the channel `gitea` on a real Gitea, and the planted bugs of the seeded search."""

import unittest

from gitea_server import needs_gitea
from support import wait_until
from ticket_search import SearchCase
from ticket_stories import FurtherStories
from ticket_support import GiteaCase, branch_of, last_message

PLANTED = {
    "unsought_mark": "has 2 comments",
    "assumed_post": "has 0 comments",
    "edited_end": "an edit has brought",
    "dropped_change": "has never reached the model",
}


@needs_gitea
class GiteaTickets(FurtherStories, GiteaCase):
    def test_the_label_of_an_organization_is_known_once_an_issue_has_it(self):
        label = self.forge.server.admin.api("POST", "/orgs/team/labels", {"name": "ours", "color": "336699"})
        self.coder(config={"label": "ours"})
        self.wait_trouble("has no label 'ours'")
        number = self.ann.api("POST", "/issues", {"title": "Fix the cart", "labels": [label["id"]]})["number"]
        self.shown(number)
        self.wait_healthy()

    def test_a_timeline_of_several_pages_is_read_whole(self):
        number = self.ann.open()
        for index in range(52):
            self.ann.comment(number, f"Note {index}.")
        model = self.coder()
        self.ann.label(number)
        self.assertEqual(last_message(model.wait_requests(1)).count("Note "), 52)

    def test_a_closed_pull_request_is_heard_without_its_branch_and_a_merge_closes_the_issue(self):
        gate, reply = self.held()
        model, number, pull, _ = self.proposed(reply)
        self.ann.edit(pull, state="closed")
        self.ann.api("DELETE", f"/branches/{branch_of(number)}")
        wait_until("only polls are left", lambda: all(each.is_poll for each in self.proxy.requests[-3:]))
        self.ann.comment(pull, "Take another approach.")
        model.wait_requests(2)
        self.forge.commit(self.repository, branch_of(number), "other.py")
        gate.set()
        self.shown(pull, "The pull request is #")

        (second,) = self.ann.pulls(number)
        self.ann.edit(second["number"], title="Fix the cart")
        wait_until("it can be merged", lambda: self.ann.api("GET", f"/pulls/{second['number']}")["mergeable"], poll=0.2)
        self.ann.api("POST", f"/pulls/{second['number']}/merge", {"Do": "merge"})
        wait_until("the issue is closed", lambda: self.ann.api("GET", f"/issues/{number}")["state"] == "closed")
        self.ann.comment(second["number"], "Thanks.")
        self.assert_quiet(second["number"], 0)


@needs_gitea
class PlantedBugs(SearchCase):
    def test_the_search_finds_the_planted_bugs(self):
        for bug, finding in PLANTED.items():
            with self.subTest(bug):
                self.assertIn(finding, "\n".join(self.search(0, 0, bug)))


if __name__ == "__main__":
    unittest.main()
