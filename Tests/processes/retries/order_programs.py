"""Generates programs that pay, mail and ask for approvals in steps, children and continuations, and then ship."""

import random
from collections.abc import Iterator
from typing import Any

# It has a `kind`, a unique `item`, the `name` of its step or agent, and the `blocks` of operations inside it.
Operation = dict[str, Any]

NAMES_MAX = 8
# After this many operations, the further ones have no blocks.
NESTED_MAX = 12
# Each seed uses only some of these, so that the others do not hide a fault.
FEATURES = ("mail", "ask", "step", "both", "catch", "continue", "once steps", "keys", "losses", "shared names")


class Generator:
    def __init__(self, draw: random.Random) -> None:
        self.draw = draw
        self.features = {feature for feature in FEATURES if draw.random() < 0.6}
        self.count = 0

    def order(self, depth: int) -> list[Operation]:
        """It begins and ends with steps that a fork can name."""
        return [self.new("need"), *self.block(depth, "run", is_caught=False), self.new("need"), self.new("ship")]

    def new(self, kind: str, *blocks: list[Operation], **fields: Any) -> Operation:
        number, self.count = self.count, self.count + 1
        is_shared = "shared names" in self.features and kind in ("pay", "mail", "call")
        name = kind if is_shared else f"{kind}{number}"
        if kind == "call":
            name = self.draw.choice(["keeping", "keeping", "undoing"]) + str(0 if is_shared else number % NAMES_MAX)
        return {"kind": kind, "item": f"item{number}", "name": name, "blocks": list(blocks), **fields}

    def block(self, depth: int, place: str, is_caught: bool) -> list[Operation]:
        """Only a `run` can continue as a new one, and a step inside a `step` cannot have an undo function."""
        kinds = ["need", *self.some("mail", "ask")] + ["pay"] * (0 if place == "step" else 3)
        if depth and self.count < NESTED_MAX:
            kinds += ["call"] * (6 if place == "step" else 3) + self.some("step", "step", "step", "both", "catch")
        count = self.draw.randint(1, 2 if place == "step" else 3)
        block = [self.operation(self.draw.choice(kinds), depth, place, is_caught) for _ in range(count)]
        while place == "run" and "continue" in self.features and self.draw.random() < 0.35:
            block.insert(self.draw.randint(1, len(block)), self.new("continue"))
        return block

    def operation(self, kind: str, depth: int, place: str, is_caught: bool) -> Operation:
        inner = "step" if place == "step" else "task"
        match kind:
            case "pay":
                loss = self.draw.choice(["request", "answer"]) if self.uses("losses", 0.2) and not is_caught else None
                return self.new(kind, once=not self.uses("keys", 0.4), loss=loss)
            case "call":
                return self.new(kind, self.block(depth - 1, "run", is_caught))
            case "step":
                return self.new(
                    kind, self.block(max(depth - 1, 1), "step", is_caught), once=self.uses("once steps", 0.4)
                )
            case "both":
                return self.new(kind, *(self.block(depth - 1, inner, is_caught) for _ in range(2)))
            case "catch":
                return self.new(kind, self.block(depth - 1, inner, is_caught=True))
        return self.new(kind)

    def some(self, *kinds: str) -> list[str]:
        return [kind for kind in kinds if kind in self.features]

    def uses(self, feature: str, chance: float) -> bool:
        return feature in self.features and self.draw.random() < chance


def walk(block: list[Operation], enters_catch: bool = True) -> Iterator[Operation]:
    for operation in block:
        yield operation
        if enters_catch or operation["kind"] != "catch":
            for inner in operation["blocks"]:
                yield from walk(inner, enters_catch)


def guards(block: list[Operation], asked: frozenset[str] = frozenset()) -> Iterator[tuple[str, frozenset[str]]]:
    """Each item, with the questions whose approval the program needs to reach it."""
    for operation in block:
        yield operation["item"], asked
        for inner in operation["blocks"]:
            yield from guards(inner, asked)
        asked |= {each["item"] for each in walk([operation], enters_catch=False) if each["kind"] == "ask"}


def outline(block: list[Operation]) -> str:
    """The program in one line, for the report of a failure."""

    def describe(operation: Operation) -> str:
        marks = [operation["item"], operation["name"], operation.get("once") and "once", operation.get("loss")]
        marks += [f"{name}={operation[name]}" for name in ("tries", "way", "times", "undo_loss") if name in operation]
        return ":".join(filter(None, marks)) + "".join(f"({outline(inner)})" for inner in operation["blocks"])

    return " ".join(map(describe, block))
