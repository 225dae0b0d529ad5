"""Runs agents and actors in a test without a daemon, and crashes them at every step boundary.

async with FakeNode(mesh):
    assert await mesh.call("checkout", order) == "shipped"

for trial in await crash_at_every_step(mesh, "checkout", order, effects=charges):
    assert trial.output == "shipped", trial
"""

from ._crashes import Trial, crash_at_every_step
from ._messages import DeadLetter
from ._model import ChatRequest, ToolCall
from ._node import FakeNode
from ._runs import Boundary

__all__ = ["Boundary", "ChatRequest", "DeadLetter", "FakeNode", "ToolCall", "Trial", "crash_at_every_step"]
