"""A task that outgrows a window of 32,000 tokens completes, through a killed node and a correction.

Tests/integration/test_longer_task.py does the same with 300 tool calls.
"""

import unittest

from agent_support import AgentCase
from long_task_support import LongTaskTests


class LongTask(LongTaskTests, AgentCase):
    pass


if __name__ == "__main__":
    unittest.main()
