"""The search of ticket_search.py. TICKET_SEEDS=FIRST:COUNT, TICKET_STEPS and TICKET_NODES choose a longer one."""

import os
import unittest

from gitea_server import needs_gitea
from memory_support import seeds
from ticket_search import SearchCase

STEPS = int(os.environ.get("TICKET_STEPS", 14))


@needs_gitea
class TicketFaults(SearchCase):
    def test_no_message_is_lost_or_repeated(self):
        for seed in seeds("TICKET_SEEDS", 1):
            with self.subTest(seed=seed):
                self.assertEqual(self.search(seed, STEPS), [], f"TICKET_SEEDS={seed}:1")


if __name__ == "__main__":
    unittest.main()
