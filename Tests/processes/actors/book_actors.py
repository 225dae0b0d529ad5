"""The worker of test_tables.py."""

import asyncio
from pathlib import Path
from typing import Any

from pydantic import BaseModel

from meshnode import Actor, AgentMesh, Retry, Table, method

mesh = AgentMesh()


class Notes(BaseModel):
    transcript: str = ""
    summary: str = ""


@mesh.actor("/books/{id}", retry=Retry(attempts=1))
class Book(Actor[Notes]):
    pairs = Table(tuple[str, int], int)
    pages = Table(int, str)

    @method
    async def edit(self, writes: list[Any], queries: list[Any]) -> list[Any]:
        for key, value in writes:
            if value is None:
                self.pairs.delete(tuple(key))
            else:
                self.pairs.put(tuple(key), value)
        options = [{name: tuple(v) if isinstance(v, list) else v for name, v in each.items()} for each in queries]
        return list(await asyncio.gather(*(self.pairs.list(**each) for each in options)))

    @method
    async def fill(self, first: int, count: int, size: int) -> None:
        for key in range(first, first + count):
            self.pages.put(key, "x" * size)

    @method
    async def trim(self, keys: list[int], reverse: bool) -> list[int]:
        for key in keys:
            self.pages.delete(key)
        return [key for key, _ in await self.pages.list(reverse=reverse, limit=5)]

    @method(readonly=True)
    async def size(self, key: int) -> int:
        return len(await self.pages.get(key) or "")

    @method
    async def count(self) -> int:
        """Each call depends on the row of the call before it."""
        newest = await self.pages.list(reverse=True, limit=1)
        key = newest[0][0] + 1 if newest else 1
        self.pages.put(key, "")
        return key

    @method
    async def note(self, transcript: int, summary: int) -> None:
        self.state.transcript, self.state.summary = "x" * transcript, "x" * summary

    @method
    async def plan(self, cron: str, timezone: str) -> None:
        self.ctx.set_timer("daily", self.me.tick(), cron=cron, timezone=timezone)

    async def tick(self) -> None:
        await self.count()


@mesh.actor("/waiters/{id}", timeout=2, retry=Retry(attempts=1))
class Waiter(Actor[Notes]):
    pages = Table(int, str)

    @method
    async def read(self, marker: str) -> None:
        Path(marker + ".begun").touch()
        while not Path(marker + ".go").exists():
            await asyncio.sleep(0.01)
        await self.pages.get(1)
