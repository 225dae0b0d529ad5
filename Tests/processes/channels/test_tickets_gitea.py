"""The channel `gitea` on a real Gitea. Tests/integration/test_gitea.py has the slower tests."""

import unittest
from dataclasses import replace

from agent_support import webhook_tool
from gitea_server import needs_gitea
from scripted import Call
from ticket_stories import MainStories
from ticket_support import GiteaCase, code_of


@needs_gitea
class GiteaTickets(MainStories, GiteaCase):
    def test_a_question_notifies_its_approver_and_the_end_the_member_who_has_only_labeled(self):
        tokens = {each: self.forge.users[each].new_token(["write:notification"]) for each in ("ann", "bob")}
        readers = {login: replace(self.forge.users[login], token=token) for login, token in tokens.items()}

        def take_notification(login):
            def unread():
                listed = readers[login].api("GET", "/notifications?status-types=unread")
                return [each for each in listed if each["subject"]["url"].endswith(f"/issues/{number}")]

            self.node.wait_until(f"{login} is notified", unread, poll=0.2)
            readers[login].api("PUT", "/notifications?status-types=unread&to-status=read")

        gate, answer = self.held()
        tool = webhook_tool(self.webhook(["paid"]), approvers=["gitea:bob"])
        self.coder([Call("lookup", {"order": 1})], answer, tools=[tool])
        number = self.eve.open()
        self.settle()
        self.ann.label(number)
        code = code_of(self.shown(number, "/approve"))
        take_notification("bob")
        take_notification("ann")
        self.bob.comment(number, f"/approve {code}")
        self.shown(number, "no longer open")
        gate.set()
        take_notification("ann")
        self.shown(number)

    def test_the_status_names_a_missing_scope_and_an_account_that_cannot_write(self):
        bot = self.forge.users["bot"]
        self.store(bot.new_token(["write:repository", "read:issue"]))
        self.coder()
        self.wait_trouble("lacks the scope write:issue")
        self.store(bot.new_token(["read:repository", "write:issue"]))
        self.wait_trouble("lacks the scope write:repository")
        self.store(bot.new_token(["write:issue"]))
        self.wait_trouble("HTTP 403.*the scopes write:issue and write:repository")

        reader = self.forge.server.user("reader")
        self.forge.server.admin.api("PUT", f"/repos/{self.repository}/collaborators/reader", {"permission": "read"})
        self.store(reader.token)
        self.wait_trouble("cannot write to the repository.*collaborator with write access")
        self.store(bot.token)
        self.wait_healthy()


if __name__ == "__main__":
    unittest.main()
