"""Prints the graph of a flow as Mermaid or DOT."""

from __future__ import annotations

import ast
import json
import re
from pathlib import Path
from typing import Literal

from ._compiler import compile_flow
from ._graph import Branch, Call, Code, Graph, Node, Reraise
from ._source import FlowError, Source

_MERMAID = {"terminal": '(["{}"])', "actor": '[["{}"]]', "code": '["{}"]', "test": '{{"{}"}}', "fork": '[/"{}"/]'}
_DOT = {
    "terminal": "shape=oval",
    "actor": "shape=box, style=bold",
    "code": "shape=box",
    "test": "shape=diamond",
    "fork": "shape=parallelogram",
}
_SHAPES = {Node: "terminal", Reraise: "terminal", Call: "actor", Code: "code", Branch: "test"}


def draw(file: str | Path, name: str | None = None, format: Literal["mermaid", "dot"] = "mermaid") -> str:
    """The graph of the flow `name`, or of the last flow in the file. The file is not executed.

    >>> print(draw("review.py", format="dot"))
    """
    source = Source(Path(file))
    flows = source.marked("flow")
    if not flows:
        raise FlowError(f"{file} has no flow; mark a function with @flow or with the comment `# asya: flow`")
    if name is not None and name not in flows:
        raise FlowError(f"{file} has no flow {name}; it has {', '.join(flows)}")
    picture = _Picture(compile_flow(source, name or flows[-1]))
    return picture.dot() if format == "dot" else picture.mermaid()


class _Picture:
    def __init__(self, graph: Graph) -> None:
        self.name = graph.name
        self.boxes = [("start", "terminal", graph.name)]
        #: From, to, label, and whether an error takes the edge.
        self.edges = [("start", "n0", "", False)]
        ids = {node: f"n{number}" for number, node in enumerate(graph.nodes())}
        for node, box in ids.items():
            if isinstance(node, Call) and node.is_fan_out:
                box = self._fan_out(node, box)
            else:
                self.boxes.append((box, _SHAPES[type(node)], node.label))
            self.edges += [(box, ids[target], label, False) for label, target in node.edges()]
            self.edges += [(box, ids[catch.target], catch.label, True) for catch in node.catches]

    def _fan_out(self, node: Call, fork: str) -> str:
        join = f"{fork}_in"
        self.boxes.append((fork, "fork", node.label))
        for number, actor in enumerate(node.actors):
            self.boxes.append((f"{fork}_{number}", "actor", actor))
            self.edges += [(fork, f"{fork}_{number}", "", False), (f"{fork}_{number}", join, "", False)]
        self.boxes.append((join, "fork", ast.unparse(node.target) if node.target else "fan in"))
        return join

    def mermaid(self) -> str:
        def escaped(text: str) -> str:
            return re.sub(r'["#&<>`]', lambda match: f"#{ord(match[0])};", text).replace("\n", "<br>")

        lines = [box + _MERMAID[shape].format(escaped(label)) for box, shape, label in self.boxes]
        for start, end, label, is_error in self.edges:
            text = f'|"{escaped(label)}"|' if label else ""
            lines.append(f"{start} {'-.->' if is_error else '-->'}{text} {end}")
        return "\n    ".join(["flowchart TD", *lines])

    def dot(self) -> str:
        def quoted(text: str) -> str:
            return json.dumps(text, ensure_ascii=False)

        lines = [f"{box} [{_DOT[shape]}, label={quoted(label)}];" for box, shape, label in self.boxes]
        for start, end, label, is_error in self.edges:
            attributes = f" [label={quoted(label)}{', style=dashed' if is_error else ''}]" if label else ""
            lines.append(f"{start} -> {end}{attributes};")
        return "\n    ".join([f"digraph {quoted(self.name)} {{", *lines]) + "\n}"
