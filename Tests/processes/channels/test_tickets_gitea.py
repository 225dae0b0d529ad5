"""The channel `gitea` on a real Gitea. Tests/integration/test_gitea.py has the slower tests."""

import unittest

from gitea_server import needs_gitea
from ticket_stories import MainStories
from ticket_support import GiteaCase


@needs_gitea
class GiteaTickets(MainStories, GiteaCase):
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
