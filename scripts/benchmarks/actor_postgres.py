"""The counters of scripts/bench actors as rows of PostgreSQL, with two standbys of which one must confirm a commit."""

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterator

import asyncpg

from actor_loads import CALLERS, HOT, Counters, Load, apply_load
from meshlocal import PATIENCE
from peer_servers import postgres

CONNECTIONS = (2, 4, 8, 16, 32, CALLERS)


class Rows(Counters):
    def __init__(self) -> None:
        super().__init__("postgres")
        # The pool of asyncpg would add a round trip to each query.
        self.idle: list[asyncpg.Connection] = []
        self.room = asyncio.Semaphore(CALLERS)
        self.best: dict[Load, int] = {}

    async def tune(self, load: Load) -> None:
        """More connections than it can use make PostgreSQL slower, so each load gets its own best number."""
        if load.callers > 1 and load not in self.best:
            rates = {}
            for count in CONNECTIONS:
                self.room = asyncio.Semaphore(count)
                speed = await apply_load(self, load, 1)
                rates[count] = speed.calls / speed.seconds
            self.best[load] = max(rates, key=lambda count: rates[count])
            print(f"postgres is fastest with {self.best[load]} connections: {load.label}", file=sys.stderr)
        self.room = asyncio.Semaphore(self.best.get(load, 1))

    async def query(self, text: str, key: int) -> int:
        async with self.room:
            connection = self.idle.pop()
            try:
                return int(await connection.fetchval(text, key))
            finally:
                self.idle.append(connection)

    async def add(self, key: int) -> int:
        return await self.query("UPDATE counters SET value = value + 1 WHERE key = $1 RETURNING value", key)

    async def read(self, key: int) -> int:
        return await self.query("SELECT value FROM counters WHERE key = $1", key)


@contextlib.asynccontextmanager
async def postgres_counters() -> AsyncIterator[Counters]:
    with postgres(3, ()) as url, contextlib.ExitStack() as stack:
        rows = Rows()
        for _ in range(CALLERS):
            rows.idle.append(await asyncpg.connect(url, command_timeout=PATIENCE))
            stack.callback(rows.idle[-1].terminate)
        await rows.idle[0].execute("CREATE TABLE counters (key int PRIMARY KEY, value bigint)")
        await rows.idle[0].execute(f"INSERT INTO counters SELECT generate_series(0, {HOT}), 0")
        yield rows
