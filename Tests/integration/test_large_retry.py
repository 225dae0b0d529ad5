"""A retry of more failed children than a run may have open."""

import unittest

from batch_support import BatchCase


class LargeRetry(BatchCase):
    def test_any_parent_retries_more_than_250_children(self):
        run = self.ask("many", 251, "failed")["id"]
        self.write("many")
        self.assertEqual(self.wait_run(self.retry(run))["output"], 252)
        self.assertEqual(len(self.notes("many")), 252)


if __name__ == "__main__":
    unittest.main()
