"""The SDK's own tests, with a real node in place of each `FakeNode`."""

import subprocess
import sys
import unittest
from pathlib import Path

TESTS = Path(__file__).parents[2] / "cluster/sdk/python/tests"


class RealNode(unittest.TestCase):
    def test_the_fake_node_agrees_with_a_real_one(self) -> None:
        command = [sys.executable, "-m", "pytest", "--quiet", "--real-node", str(TESTS)]
        self.assertEqual(subprocess.run(command, timeout=1800, check=False).returncode, 0)
