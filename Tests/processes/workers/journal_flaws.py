"""A journal that acts as it would on a node with a bug. The name of a journal selects its bug."""

import uuid
import zlib

from bank_accounts import mesh
from journal_actors import OPTIONS, PythonJournal
from meshnode import method

first_views: dict[str, list[int]] = {}


@mesh.actor("/flawed-journals/{id}", **OPTIONS)
class FlawedJournal(PythonJournal):
    def has(self, flaw: str) -> bool:
        return self.ctx.params["id"] == flaw

    def note(self, entry: str, message_id: str) -> None:
        super().note(entry, uuid.uuid4().hex if self.has("id") and entry.endswith("-raise") else message_id)

    async def disarm(self, name: str) -> None:
        await super().disarm(name)
        if self.has("tick"):
            await self.tick(name)

    @method(readonly=True)
    async def read(self, entry: str) -> list[int]:
        view = await super().read(entry)
        if self.has("stale"):
            return first_views.setdefault(self.ctx.path, view)
        if self.has("uncommitted") and entry == "j2":  # it sees a turn that is then lost
            return [view[0] + 1, zlib.crc32(" ".join([*self.state.entries, "lost"]).encode()), view[2]]
        return view
