"""The routes that the key-value store and the artifacts have in common."""

from __future__ import annotations

import base64
import uuid
from collections.abc import AsyncGenerator, Mapping
from dataclasses import dataclass
from typing import Any, Generic, Literal, TypeVar

from pydantic import BaseModel

from .._errors import InvalidInput, NotFound, TooLarge
from .._network._http import segment
from .._values import _json
from ._listening import Listening

T = TypeVar("T")
_BYTES_MAX = {"kv": 1 << 20, "artifacts": 100 << 20}
_SECONDS = {"kv": 30, "artifacts": 300}


@dataclass
class KVEntry(Generic[T]):
    """A key with its value. As a handler's annotation, `KVEntry[Plan]` gets each change with a parsed value."""

    key: str
    value: T
    revision: int
    operation: Literal["PUT", "DELETE"] = "PUT"


class Space:
    """One set of keys. Rows are entries as the node lists them."""

    def __init__(self, mesh: Listening, name: Literal["kv", "artifacts"]) -> None:
        self._mesh, self._name = mesh, name

    async def get(self, key: str) -> KVEntry[bytes]:
        path, is_file = self._path(key), self._name == "artifacts"
        response = await self._mesh._transport.request("GET", path, timeout=_SECONDS[self._name], is_file=is_file)
        return KVEntry(key, response.body, int(response.headers["Meshnode-Revision"]))

    async def put(self, key: str, value: bytes, revision: int | None = None) -> int:
        if len(value) > (limit := _BYTES_MAX[self._name]):
            hint = "store it as an artifact" if self._name == "kv" else "split it into several artifacts"
            raise TooLarge(f"the value of {key!r} has {len(value)} bytes; the limit is {limit >> 20} MiB", hint=hint)
        return int((await self._write("PUT", key, value, revision))["revision"])

    async def delete(self, key: str, revision: int | None = None) -> None:
        await self._write("DELETE", key, None, revision)

    async def rows(
        self, prefix: str = "", match: str | None = None, start: str = "", page: int = 1000
    ) -> AsyncGenerator[dict[str, Any]]:
        position: str | None = start
        while position is not None:
            query = {"prefix": prefix, "match": match, "from": position, "limit": page}
            listing = await self._mesh._transport.get(f"/v1/{self._name}", **query)
            for row in listing["entries"]:
                yield row
            position = listing["next"]

    async def load(self, row: Mapping[str, Any]) -> KVEntry[bytes] | None:
        """A large value is not in its row. It is read now, and may be newer or gone."""
        if (value := content_of(row)) is not None:
            return KVEntry(row["key"], value, row["revision"])
        try:
            return await self.get(row["key"])
        except NotFound:
            return None

    async def _write(self, method: str, key: str, value: bytes | None, revision: int | None) -> Any:
        await self._mesh._settle()
        return await self._mesh._transport.change(
            f"{self._name}.{method.lower()}",
            method,
            self._path(key),
            value,
            query={"revision": revision},
            headers={"Idempotency-Key": uuid.uuid4().hex, "Content-Type": "application/octet-stream"},
            timeout=_SECONDS[self._name],
        )

    def _path(self, key: str) -> str:
        if not isinstance(key, str) or not key:
            raise ValueError(f"a key is a string that is not empty, not {key!r}")
        return f"/v1/{self._name}/{segment(key)}"


def content_of(row: Mapping[str, Any]) -> bytes | None:
    """The bytes of an entry or a message."""
    if "text" in row:
        return str(row["text"]).encode()
    return base64.b64decode(row["base64"]) if "base64" in row else None


def to_bytes(value: BaseModel | bytes | str) -> bytes:
    if isinstance(value, BaseModel):
        data = value.model_dump_json(by_alias=True).encode()
        _json.refuse(_json.loss_in(value, data, all_fields=False), f"the {type(value).__name__}", InvalidInput)
        return data
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    raise TypeError(f"a value is a str, bytes or a pydantic model, not {type(value).__name__}; try json.dumps()")


def has_wildcard(name: str) -> bool:
    return not {"*", ">"}.isdisjoint(name.split("."))
