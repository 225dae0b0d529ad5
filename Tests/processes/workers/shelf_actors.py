"""The shelf of test_actor_faults.py. It keeps its entries in its state and in a table; shelf_clients.py compares them.

The end of an entry says what else its turn does. A turn fails only after it has written its row.
"""

from pydantic import BaseModel

from bank_accounts import mesh, raise_once
from journal_actors import OPTIONS
from meshnode import Actor, MeshError, Table, method


class Entries(BaseModel):
    entries: list[str] = []


@mesh.actor("/shelves/{id}", **OPTIONS)
class Shelf(Actor[Entries]):
    rows = Table(str, int)

    @method
    async def put(self, entry: str) -> list[list[str]] | None:
        self.rows.put(entry, len(self.state.entries))
        self.state.entries.append(entry)
        if entry.endswith("-refuse"):
            raise MeshError("refused", "the entry is refused")
        if entry.endswith("-raise"):
            raise_once(f"{self.ctx.params['id']}.{entry}")
        if entry.endswith("-destroy"):
            self.ctx.destroy()
        return await self.look(entry) if entry.endswith("-read") else None

    @method(readonly=True)
    async def look(self, entry: str) -> list[list[str]]:
        rows = sorted(await self.rows.list(), key=lambda row: row[1])
        return [self.state.entries, [name for name, _ in rows]]
