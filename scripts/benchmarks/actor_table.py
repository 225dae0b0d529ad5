"""The table of scripts/bench actors: a row for each figure, and a column for each system."""

import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from actor_nodes import LANGUAGES


@dataclass(frozen=True)
class Row:
    name: str
    values: Mapping[str, Sequence[float]]
    """The rounds of each system. A cell shows their median."""
    digits: int = 2
    at_least: float | None = None
    at_most: float | None = None

    def missed(self) -> list[str]:
        """The targets apply to classes with methods."""
        medians = {name: self.median(name) for name in LANGUAGES if name in self.values}
        return [
            name
            for name, value in medians.items()
            if (self.at_least is not None and value < self.at_least)
            or (self.at_most is not None and value > self.at_most)
        ]

    def median(self, system: str) -> float:
        return round(statistics.median(self.values[system]), self.digits)

    def cell(self, system: str) -> str:
        if not (values := self.values.get(system)):
            return ""
        has_range = self.at_least is not None and len(values) > 1
        spread = f" ({min(values):.2f}-{max(values):.2f})" if has_range else ""
        return f"{self.median(system):,.{self.digits}f}{spread}"

    def verdict(self) -> str:
        if (self.at_least is None and self.at_most is None) or not self.values.keys() & LANGUAGES:
            return ""
        target = f"at most {self.at_most:g}" if self.at_least is None else f"at least {self.at_least:g}"
        return f"{target}: MISSED by {' and '.join(self.missed())}" if self.missed() else f"{target}: met"


def render(rows: Sequence[Row], systems: Sequence[str]) -> str:
    lines = [["", *systems, "target"]]
    lines += ([row.name, *map(row.cell, systems), row.verdict()] for row in rows if row.values)
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    return "\n".join(
        "  ".join([name.ljust(widths[0]), *map(str.rjust, cells, widths[1:]), verdict]).rstrip()
        for name, *cells, verdict in lines
    )
