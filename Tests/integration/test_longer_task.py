"""A task of 300 tool calls completes in a window of 32,000 tokens, through a killed node and a correction."""

import unittest

from agent_support import AgentCase
from long_task_support import LongTaskTests


class LongerTask(LongTaskTests, AgentCase):
    calls, killed_at, corrected_at = 300, 130, 170


if __name__ == "__main__":
    unittest.main()
