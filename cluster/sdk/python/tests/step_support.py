"""What the tests of steps share."""

import asyncio
from collections.abc import Callable
from typing import Any

from meshnode.testing import FakeNode


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.002)


def sent(node: FakeNode, kind: str) -> list[str]:
    return [frame["key"] for sender, frame in node.frames if (sender, frame["type"]) == ("worker", kind)]


async def echo(value: Any) -> Any:
    await asyncio.sleep(0)
    return value
