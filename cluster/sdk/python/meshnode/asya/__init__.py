"""Runs Asya's handlers and flows as durable agents."""

from ._drawing import draw
from ._markers import actor, flow, inline, unfold
from ._serving import serve
from ._source import FlowError

__all__ = ["FlowError", "actor", "draw", "flow", "inline", "serve", "unfold"]
