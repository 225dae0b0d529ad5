"""The Python journal of test_actor_faults.py. bank_accounts.ts has the same, and journal_audit.py reads both.

The end of an entry says what else its turn does. A turn fails only after it has changed the state.
"""

import asyncio
import zlib

from pydantic import BaseModel

from bank_accounts import MARKERS, VERSION, mesh, raise_once
from meshnode import Actor, MeshError, Retry, method

OPTIONS = {"version": VERSION, "timeout": 3, "retry": Retry(attempts=10, delay=0.05, max_delay=0.2)}


class Entries(BaseModel):
    entries: list[str] = []
    migrations: int = 0


@mesh.actor("/python-journals/{id}", **OPTIONS)
class PythonJournal(Actor[Entries]):
    def migrate(self, state: dict, from_version: str | None) -> dict:
        return {**state, "migrations": state.get("migrations", 0) + 1}

    def note(self, entry: str, message_id: str) -> None:
        with (MARKERS / "sightings").open("a") as file:
            file.write(f"{self.ctx.path} {entry} {message_id}\n")

    def view(self) -> list[int]:
        entries = self.state.entries
        return [len(entries), zlib.crc32(" ".join(entries).encode()), self.state.migrations]

    async def end(self, entry: str) -> list[int]:
        if entry.endswith("-slow"):
            await asyncio.sleep(0.15)  # the node stores the calls that wait for this long
        if entry.endswith("-raise"):
            raise_once(f"{self.ctx.params['id']}.{entry}")
        return self.view()

    async def disarm(self, name: str) -> None:
        await asyncio.sleep(0.02)  # the tick may enter the mailbox meanwhile
        self.ctx.cancel_timer(name)

    @method
    async def append(self, entry: str) -> list[int]:
        self.note(entry, self.ctx.message_id)
        before, (name, _, ending) = self.view(), entry.partition("-")
        self.state.entries.append(entry)
        if ending == "refuse":
            raise MeshError("refused", "the entry is refused", details={"view": before})
        if ending == "arm":
            self.ctx.set_timer(name, self.me.tick(name), after=0.01)
        if ending == "disarm":
            await self.disarm(name)
        return await self.end(entry)

    @method(readonly=True)
    async def read(self, entry: str) -> list[int]:
        self.note(entry, self.ctx.message_id)
        return await self.end(entry)

    async def tick(self, name: str) -> None:
        self.state.entries.append(f"tick:{name}")
