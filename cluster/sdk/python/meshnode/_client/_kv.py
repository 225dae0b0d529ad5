"""The key-value store."""

from __future__ import annotations

import asyncio
import builtins
import contextlib
import inspect
import random
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from pydantic import BaseModel

from .._errors import CodedError, Conflict
from .._recording import recorded
from ._entries import KVEntry, Space, has_wildcard, to_bytes
from ._listening import Listening

T = TypeVar("T")
M = TypeVar("M", bound=BaseModel)
# A watch remembers so many deleted keys, in case an older change of one arrives late.
_DELETIONS_MAX = 1000
_jitter = random.Random()


class KVKeyExists(CodedError, code="kv_key_exists"):
    """`create` found the key."""

    def __init__(self, message: str = "", *, key: str | None = None, **fields: Any) -> None:
        if key is not None:
            message = message or f"the key {key!r} already exists"
            fields["details"] = {**(fields.get("details") or {}), "key": key}
        super().__init__(message, **fields)

    @property
    def key(self) -> str:
        return str(self.details.get("key", ""))


class UpdateConflict(Conflict, RuntimeError):
    """Every try of `update` lost against another writer."""


@dataclass
class CASEntry(Generic[T]):
    """What `cas` and its relatives lend to their block. Change `value` to write it."""

    key: str
    value: T
    revision: int
    committed: bool = False
    """After the block: the value was unchanged, or has been written."""
    attempted_write: bool = False


class KVStore:
    """Values of up to 1 MiB, shared by the whole mesh: `mesh.kv`.

        await mesh.kv.put("plan.42.status", "open")
        await mesh.kv.update("visits", lambda count: str(int(count) + 1))

    Reading a missing key raises `NotFound`. In a pattern, `*` matches one dotted token and a final `>` the rest.
    A pattern without wildcards that ends in `.` or `/` is a prefix.
    """

    def __init__(self, mesh: Listening) -> None:
        self._mesh, self._space = mesh, Space(mesh, "kv")

    async def put(self, key: str, value: BaseModel | bytes | str, *, revision: int | None = None) -> int:
        """Returns the new revision. With `revision`, it raises `Conflict` unless the key has that one."""
        return await self._space.put(key, to_bytes(value), revision)

    async def create(self, key: str, value: BaseModel | bytes | str) -> int:
        """Like `put`, but raises `KVKeyExists` if the key exists."""
        try:
            return await self.put(key, value, revision=0)
        except Conflict:
            raise KVKeyExists(key=key) from None

    async def get(self, key: str) -> str:
        return (await self.entry(key)).value.decode()

    async def entry(self, key: str) -> KVEntry[bytes]:
        """The value as bytes, with its revision."""
        return await self._space.get(key)

    async def delete(self, key: str, *, revision: int | None = None) -> None:
        await self._space.delete(key, revision)

    async def list(self, prefix: str = ">") -> builtins.list[KVEntry[bytes]]:
        """The entries that match a pattern, ordered by key."""
        return [entry async for entry in self.scan(prefix)]

    async def scan(self, pattern: str = ">", *, start: str = "") -> AsyncGenerator[KVEntry[bytes]]:
        """Like `list`, one page at a time, from the key `start`."""
        query = _selection(pattern)
        async for row in self._space.rows(query.get("prefix", ""), query.get("match"), start):
            if entry := await self._space.load(row):
                yield entry

    async def watch(self, key: str) -> AsyncGenerator[str]:
        """The current values of a key or pattern, and then each new one."""
        async with contextlib.aclosing(self.changes(key)) as entries:
            async for entry in entries:
                if entry.operation == "PUT":
                    yield entry.value.decode()

    async def changes(self, pattern: str = ">", *, replay: bool = True) -> AsyncGenerator[KVEntry[bytes]]:
        """Like `watch`, with keys, revisions and deletions. Without `replay`, it leaves out the current entries.

        After a lost connection, or if the caller is far behind, it yields only the latest state of what has changed.
        """
        async with contextlib.aclosing(self._follow(pattern, replay)) as entries:
            async for entry in entries:
                if entry is not None:
                    yield entry

    async def update(self, key: str, fn: Callable[[str], str | Awaitable[str]], max_retries: int = 10) -> None:
        """Replaces a value by `fn(value)`, and starts over if another writer came in between."""
        for tries in range(max_retries):
            async with self.try_cas(key) as entry:
                result = fn(entry.value)
                entry.value = await result if inspect.isawaitable(result) else result
            if entry.committed:
                return
            await asyncio.sleep(_jitter.uniform(0, min(1, 0.01 * 2.0 ** min(tries, 10))))
        raise UpdateConflict(f"CAS update failed after {max_retries} retries for key {key!r}", hint="raise max_retries")

    def cas(self, key: str) -> AbstractAsyncContextManager[CASEntry[str]]:
        """Writes a changed value when the block ends, or raises `Conflict` if the key has changed meanwhile.

        async with mesh.kv.cas("plan") as entry:
            entry.value += "\\nreview"
        """
        return self._exchange(key, bytes.decode, raises=True)

    def try_cas(self, key: str) -> AbstractAsyncContextManager[CASEntry[str]]:
        """Like `cas`, but a conflict only leaves `committed` false."""
        return self._exchange(key, bytes.decode, raises=False)

    async def put_model(self, key: str, model: BaseModel) -> int:
        return await self.put(key, model)

    async def get_model(self, key: str, model_cls: type[M]) -> M:
        return model_cls.model_validate_json((await self.entry(key)).value)

    async def list_models(self, prefix: str, model_cls: type[M]) -> builtins.list[KVEntry[M]]:
        parse = model_cls.model_validate_json
        return [KVEntry(each.key, parse(each.value), each.revision) async for each in self.scan(prefix)]

    def cas_model(self, key: str, model_cls: type[M]) -> AbstractAsyncContextManager[CASEntry[M]]:
        return self._exchange(key, model_cls.model_validate_json, raises=True)

    def try_cas_model(self, key: str, model_cls: type[M]) -> AbstractAsyncContextManager[CASEntry[M]]:
        return self._exchange(key, model_cls.model_validate_json, raises=False)

    @contextlib.asynccontextmanager
    async def _exchange(self, key: str, parse: Callable[[bytes], Any], raises: bool) -> AsyncIterator[CASEntry[Any]]:
        async def read() -> tuple[bytes, int]:
            stored = await self.entry(key)
            return stored.value, stored.revision

        # With the same value, a replay asks for the same write.
        value, revision = await recorded("kv.read", key, None, read, is_effect=False)
        entry = CASEntry(key, parse(value), revision)
        before = to_bytes(entry.value)
        yield entry
        if (after := to_bytes(entry.value)) != before:
            entry.attempted_write = True
            try:
                entry.revision = await self.put(key, after, revision=revision)
            except Conflict:
                if raises:
                    raise
                return
        entry.committed = True

    async def _follow(self, pattern: str, replay: bool) -> AsyncGenerator[KVEntry[bytes] | None]:
        """`changes`, with None after the current entries."""
        watch = _Revisions()
        snapshot: dict[str, dict[str, Any]] | None = None
        is_first = True
        async with contextlib.aclosing(self._mesh._listen("/v1/kv", watch="true", **_selection(pattern))) as events:
            async for event in events:
                rows = [event.data]
                if event.name == "start":
                    snapshot = {}
                    continue
                if snapshot is not None and event.name == "ready":
                    rows, snapshot = watch.changes_to(snapshot), None
                elif snapshot is not None:
                    snapshot[event.data["key"]] = event.data
                    continue
                for row in rows:
                    if not watch.advance(row) or (is_first and not replay):
                        continue
                    if "size" not in row:
                        yield KVEntry(row["key"], b"", row["revision"], "DELETE")
                    elif entry := await self._space.load(row):
                        watch.advance({**row, "revision": entry.revision})
                        yield entry
                if is_first:
                    is_first = False
                    yield None


class _Revisions:
    """What a watch has seen. It drops repeats, and finds what changed while there was no connection."""

    def __init__(self) -> None:
        self._latest: dict[str, int] = {}
        self._present: set[str] = set()
        self._deleted: deque[str] = deque()

    def changes_to(self, snapshot: dict[str, dict[str, Any]]) -> list[dict[str, Any]]:
        gone = [{"key": key, "revision": self._latest[key] + 1} for key in sorted(self._present - snapshot.keys())]
        return gone + sorted(snapshot.values(), key=lambda row: row["revision"])

    def advance(self, row: dict[str, Any]) -> bool:
        """Whether the row is news."""
        key, was_present = row["key"], row["key"] in self._present
        if row["revision"] <= self._latest.get(key, 0):
            return False
        self._latest[key] = row["revision"]
        if "size" in row:
            self._present.add(key)
            return True
        self._present.discard(key)
        self._deleted.append(key)
        if len(self._deleted) > _DELETIONS_MAX and (oldest := self._deleted.popleft()) not in self._present:
            self._latest.pop(oldest, None)
        return was_present


def _selection(pattern: str) -> dict[str, str]:
    is_prefix = not pattern or (pattern.endswith((".", "/")) and not has_wildcard(pattern))
    return {"prefix" if is_prefix else "match": pattern}
