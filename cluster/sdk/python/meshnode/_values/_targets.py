"""How callers name an agent."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

Target = str | Callable[..., Any]
"""An agent's name, or a function that was registered as one."""


def agent_name(agent: Target) -> str:
    name = agent if isinstance(agent, str) else getattr(agent, "agent_name", None)
    if not isinstance(name, str) or not name:
        raise TypeError(f"{agent!r} is neither the name of an agent nor a function with @mesh.agent")
    return name


def output_type(agent: Target) -> Any:
    """The type that clients get from a function of a `Mesh`. None stands for JSON data."""
    return getattr(agent, "agent_returns", None)


def input_type(agent: Target) -> Any:
    """The annotation of a registered function's input. An agent's name stands for any JSON data."""
    return getattr(agent, "agent_input", Any)
