"""The control-flow graph of a flow. It is both what a worker executes and what `draw` prints."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from dataclasses import dataclass, field


@dataclass(eq=False, kw_only=True)
class Node:
    """A statement of a flow. A node without a successor ends the flow."""

    #: The name of the payload here. An unfolded function may use another than the flow.
    variable: str = ""
    next: Node | None = None
    #: The `except` clauses around the statement, innermost first.
    catches: tuple[Catch, ...] = ()

    @property
    def label(self) -> str:
        return "end"

    def edges(self) -> Iterator[tuple[str, Node]]:
        if self.next:
            yield "", self.next


@dataclass(frozen=True)
class Catch:
    #: The classes of the clause, or None for every error.
    types: list[ast.expr] | None
    target: Node

    @property
    def label(self) -> str:
        return ", ".join(map(ast.unparse, self.types)) if self.types else "error"


@dataclass(eq=False, kw_only=True)
class Code(Node):
    """Consecutive statements that call no actor."""

    statements: list[ast.stmt]

    @property
    def label(self) -> str:
        return "\n".join(map(ast.unparse, self.statements))


@dataclass(eq=False, kw_only=True)
class Branch(Node):
    """The test of an `if` or a `while`. `next` follows if it is true."""

    test: ast.expr
    otherwise: Node
    is_loop: bool = False
    #: The loops in this loop's body, whose iterations count afresh in each of its own.
    inner_loops: list[Branch] = field(default_factory=list)

    @property
    def label(self) -> str:
        return f"{'while' if self.is_loop else 'if'} {ast.unparse(self.test)}"

    def edges(self) -> Iterator[tuple[str, Node]]:
        if self.next:
            yield "yes", self.next
        if not (isinstance(self.test, ast.Constant) and self.test.value):
            yield "no", self.otherwise


@dataclass(eq=False, kw_only=True)
class Call(Node):
    """A call of one actor, or a fan-out to several."""

    actors: list[str]
    #: Evaluates to a list with `[actor, args, kwargs]` for each call.
    calls: ast.expr
    #: Where the result goes. None means that it replaces the payload.
    target: ast.expr | None
    is_fan_out: bool = False
    #: The only argument is the payload, so `calls` need not be evaluated.
    passes_payload: bool = False
    timeout: ast.expr | None = None

    @property
    def label(self) -> str:
        if not self.is_fan_out:
            return self.actors[0]
        if isinstance(self.calls, ast.ListComp):
            return f"fan out over {ast.unparse(self.calls.generators[0].iter)}"
        return "fan out"


@dataclass(eq=False, kw_only=True)
class Reraise(Node):
    """Raises the error that was caught last."""

    @property
    def label(self) -> str:
        return "raise"


@dataclass
class Graph:
    name: str
    start: Node
    #: For each actor, the expression that names its handler in the flow's file, such as `Model.predict`.
    handlers: dict[str, str] = field(default_factory=dict)

    def nodes(self) -> list[Node]:
        """The nodes that can be reached, in breadth-first order."""
        nodes = [self.start]
        for node in nodes:
            for target in [*(target for _, target in node.edges()), *(catch.target for catch in node.catches)]:
                if target not in nodes:
                    nodes.append(target)
        return nodes
