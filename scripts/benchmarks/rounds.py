"""Lets systems take turns, so that a noisy machine slows all of them alike, and compares them round by round."""

import argparse
import os
import statistics
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass

from agents import Figure


class Rate(Figure):
    """A figure whose target is a minimum."""

    @property
    def is_missed(self) -> bool:
        return self.target is not None and self.value < self.target


@dataclass(frozen=True)
class Median(Figure):
    """The median of a figure's rounds, with their range."""

    values: Sequence[float] = ()
    is_rate: bool = False
    note: str = ""

    @property
    def is_missed(self) -> bool:
        return (Rate if self.is_rate else Figure)(self.name, self.value, self.unit, self.target).is_missed

    def __str__(self) -> str:
        line = f"{self.name:<88} {self.value:9.2f} {self.unit:<4} ({min(self.values):.2f} to {max(self.values):.2f})"
        if self.target is None:
            return line + self.note
        bound = "at least" if self.is_rate else "at most"
        return f"{line} target {bound} {self.target:g}: {'MISSED' if self.is_missed else 'met'}"


@dataclass(frozen=True)
class System:
    name: str
    measure: Callable[[], Awaitable[list[Figure]]]
    form: str = ""
    """One of several ways to use a peer. Each ratio is to the form with the better median."""

    def __str__(self) -> str:
        return f"{self.name} ({self.form})" if self.form else self.name


def add_options(parser: argparse.ArgumentParser, repeat: int = 5) -> None:
    def rounds(text: str) -> int:
        if int(text) < 1:
            raise argparse.ArgumentTypeError("must be at least 1")
        return int(text)

    def binary(path: str) -> str:
        if not (os.path.isfile(path) and os.access(path, os.X_OK)):
            raise argparse.ArgumentTypeError(f"{os.path.abspath(path)} is not an executable file")
        return path

    parser.add_argument(
        "--repeat", type=rounds, default=repeat, help=f"rounds in which the systems alternate; default: {repeat}"
    )
    parser.add_argument(
        "--against",
        type=binary,
        metavar="BINARY",
        help="compare MESHNODE with this meshnode in alternating pairs, without peers and targets; both use this SDK",
    )


async def alternate(systems: Sequence[System], count: int) -> dict[str, dict[System, list[Figure]]]:
    """The rounds of each figure, by its name and system. Every other round is in reverse order."""
    found: dict[str, dict[System, list[Figure]]] = {}
    for number in range(count):
        for system in systems[:: -1 if number % 2 else 1]:
            print(f"round {number + 1} of {count}: {system}", file=sys.stderr, flush=True)
            for figure in await system.measure():
                found.setdefault(figure.name, {}).setdefault(system, []).append(figure)
    return found


async def compare(
    measure: Callable[[str], Awaitable[list[Figure]]],
    peers: Sequence[System],
    targets: Mapping[tuple[str, str], float],
    options: argparse.Namespace,
) -> list[Figure]:
    """Each figure of each system, and the median of the rounds' ratios of ours to the others.

    `measure` takes a meshnode binary. `targets` has ratios, by the names of a peer and a figure.
    """
    ours = System("meshnode", lambda: measure(os.environ["MESHNODE"]))
    if options.against:
        peers = [System("the other binary", lambda: measure(options.against))]
    lines: list[Figure] = []
    for name, rounds in (await alternate([ours, *peers], options.repeat)).items():
        first = rounds[ours][0]
        is_rate = isinstance(first, Rate)
        values = {system: [figure.value for figure in figures] for system, figures in rounds.items()}
        medians = {system: statistics.median(each) for system, each in values.items()}
        for system, each in values.items():
            target = None if options.against else rounds[system][0].target
            lines.append(Median(f"{name}: {system}", medians[system], first.unit, target, each, is_rate))
        for peer in dict.fromkeys(system.name for system in rounds if system != ours):
            best = (max if is_rate else min)(
                (system for system in rounds if system.name == peer), key=medians.__getitem__
            )
            pairs = list(zip(values[ours], values[best], strict=True))
            ratios = [our / their for our, their in pairs]
            wins = sum(our > their if is_rate else our < their for our, their in pairs)
            note = f" better in {wins} of {len(pairs)} pairs" if options.against else ""
            target = targets.get((peer, name))
            lines.append(Median(f"  ratio to {best}", statistics.median(ratios), "x", target, ratios, is_rate, note))
    return lines
