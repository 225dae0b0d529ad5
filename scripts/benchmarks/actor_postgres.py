"""The counters of scripts/bench actors as rows of PostgreSQL, with two standbys of which one must confirm a commit."""

import contextlib
from collections.abc import AsyncIterator

import asyncpg

from actor_loads import CALLERS, HOT, Counters
from meshlocal import PATIENCE
from peer_servers import postgres


class Rows(Counters):
    def __init__(self) -> None:
        super().__init__("postgres")
        # The pool of asyncpg would add a round trip to each query.
        self.idle: list[asyncpg.Connection] = []

    async def query(self, text: str, key: int) -> int:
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
