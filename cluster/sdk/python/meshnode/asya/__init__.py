"""Runs Asya's handlers and flows as durable agents."""

import functools

from .._counterparts import COMPILER_NAMES, missing
from ._drawing import draw
from ._markers import actor, flow, inline, unfold
from ._serving import serve
from ._source import FlowError

__all__ = ["FlowError", "actor", "draw", "flow", "inline", "serve", "unfold"]

# Assigned like this, it does not make type checkers accept every name.
globals()["__getattr__"] = functools.partial(missing, __name__, COMPILER_NAMES)
