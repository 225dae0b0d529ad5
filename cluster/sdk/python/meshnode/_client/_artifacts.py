"""Large values."""

from __future__ import annotations

import builtins
from dataclasses import dataclass

from ._entries import Space, to_bytes
from ._listening import Listening


@dataclass(frozen=True)
class ArtifactInfo:
    key: str
    size: int
    revision: int


class Artifacts:
    """Values of up to 100 MiB, replicated like all other data: `mesh.artifacts`.

    await mesh.artifacts.put("reports/march.pdf", document)
    document = await mesh.artifacts.get("reports/march.pdf")
    """

    def __init__(self, mesh: Listening) -> None:
        self._space = Space(mesh, "artifacts")

    async def put(self, key: str, data: bytes | str) -> None:
        """Readers get the old value until the new one is complete."""
        await self._space.put(key, to_bytes(data))

    async def get(self, key: str) -> bytes:
        """Raises `NotFound` if there is no such artifact."""
        return (await self._space.get(key)).value

    async def delete(self, key: str) -> None:
        await self._space.delete(key)

    async def list(self, prefix: str = "") -> builtins.list[ArtifactInfo]:
        return [ArtifactInfo(row["key"], row["size"], row["revision"]) async for row in self._space.rows(prefix)]
