"""The ordered rows of an actor."""

from __future__ import annotations

import builtins
import functools
import re
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Generic, NoReturn, TypeVar, overload

from ._calls import naming_actor
from ._effects import Effects, current_effects
from ._row_keys import KeyType, key_json
from ._row_type import RowType
from ._rows import Migrate, TableSpec, check_migrate

K = TypeVar("K")
V = TypeVar("V")
Bound = int | str | tuple[int | str, ...]
_NAME = re.compile(r"[A-Za-z0-9_]{1,64}")


class Table(Generic[K, V]):
    """Typed rows of an `Actor`, in the order of their keys. They commit with the turn, and an activation loads none.

        @mesh.actor("/conversations/{id}")
        class Conversation(Actor[Summary]):
            messages = Table(int, Message)

            @method
            async def post(self, text: str) -> None:
                self.state.count += 1
                self.messages.put(self.state.count, Message(text=text))

    A key is an `int`, a `str`, or a tuple of those, such as `tuple[str, int]`. It has at most 512 bytes, and an integer
    lies within 2^53. In a method, another key is the refusal `invalid_input`. A value has any type that a field of a
    state may have. A turn fails if it changes a value that it has read or put, and does not put it afterwards.

    `migrate(value, from_version)` converts the JSON data of a row that an earlier `version` of the class has written,
    each time that the row is read.
    """

    @overload
    def __init__(self, key: type[K], value: type[V], *, migrate: Migrate | None = None) -> None: ...
    @overload
    def __init__(self: Table[K, Any], key: type[K], value: Any, *, migrate: Migrate | None = None) -> None: ...
    def __init__(self, key: Any, value: Any, *, migrate: Migrate | None = None) -> None:
        if migrate is not None:
            check_migrate(migrate)
        self._key, self._value, self._migrate = KeyType(key), value, migrate

    def __set__(self, instance: object, value: NoReturn) -> None:
        raise AttributeError("a Table cannot be assigned; change its rows with put and delete")

    def put(self, key: K, value: V) -> None:
        """Writes a row, and replaces one with the same key. It reads nothing, and takes no `await`."""
        effects = current_effects("Table.put", write="write a row")
        effects.rows(self).put(self._key.parts(key, f"a key of {effects.spec(self).title}"), value)

    def delete(self, key: K) -> None:
        """Removes the row, if there is one."""
        effects = current_effects("Table.delete", write="delete a row")
        effects.rows(self).delete(self._key.parts(key, f"a key of {effects.spec(self).title}"))

    def get(self, key: K) -> Coroutine[Any, Any, V | None]:
        """The value of a row, or None: `await self.messages.get(7)`. It sees the turn's own writes."""
        effects, read = self._get(key)
        result: Coroutine[Any, Any, V | None] = effects.reading(read, f"{effects.spec(self).name}.get()")
        return result

    def list(
        self,
        *,
        after: Bound | None = None,
        before: Bound | None = None,
        prefix: Bound | None = None,
        reverse: bool = False,
        limit: int | None = None,
    ) -> Coroutine[Any, Any, builtins.list[tuple[K, V]]]:
        """The keys and values in a range. Integers are in the order of their values, and texts of their code points.

            newest = await self.messages.list(reverse=True, limit=50)

        `after` and `before` are exclusive bounds in the order of the keys, also with `reverse`. They may be the leading
        parts of a tuple. A string as `prefix` matches the beginning of the first part, and a tuple or an integer
        matches whole leading parts. A result of more than 16 MiB raises `TooLarge`.
        """
        effects, read = self._list(after, before, prefix, reverse, limit)
        result: Coroutine[Any, Any, Any] = effects.reading(read, f"{effects.spec(self).name}.list()")
        return result

    @property
    def blocking(self) -> BlockingTable[K, V]:
        """In a plain `def`, `get` and `list` return their results without `await`. This tells type checkers so."""
        return BlockingTable(self)

    def _get(self, key: K) -> tuple[Effects, Callable[[], Awaitable[V | None]]]:
        effects = current_effects("Table.get")
        parts = self._key.parts(key, f"a key of {effects.spec(self).title}")
        return effects, functools.partial(effects.rows(self).get, parts)

    def _list(
        self, after: Bound | None, before: Bound | None, prefix: Bound | None, reverse: bool, limit: int | None
    ) -> tuple[Effects, Callable[[], Awaitable[builtins.list[tuple[K, V]]]]]:
        effects = current_effects("Table.list")
        title = f"{effects.spec(self).title}.list"
        query: dict[str, Any] = {"reverse": True} if reverse else {}
        for name, bound in ("after", after), ("before", before), ("prefix", prefix):
            if bound is not None:
                parts = self._key.parts(bound, f"`{name}` of {title}", may_be_partial=True)
                query[name] = [*parts] if name == "prefix" and isinstance(bound, tuple) else key_json(parts)
        if limit is not None:
            if isinstance(limit, bool) or not isinstance(limit, int):
                raise TypeError(f"`limit` of {title} is an integer, not {limit!r:.80}")
            with naming_actor():
                if not 0 <= limit < 1 << 53:
                    raise ValueError(f"`limit` of {title} must be from 0 to 2^53, not {limit}")
            query["limit"] = limit
        return effects, functools.partial(effects.rows(self).scan, query)

    def _spec(self, owner: str, name: str) -> TableSpec:
        title = f"{owner}.{name}"
        if not _NAME.fullmatch(name):
            raise TypeError(f"the name of the table {title} must have at most 64 ASCII letters, digits and '_'")
        return TableSpec(name, title, self._key, RowType(self._value, title), self._migrate)


class BlockingTable(Generic[K, V]):
    """The reads of a `Table`, for a plain `def`: `self.messages.blocking.get(7)`."""

    def __init__(self, table: Table[K, V]) -> None:
        self._table = table

    def get(self, key: K) -> V | None:
        effects, read = self._table._get(key)
        return effects.blocking(read)

    def list(
        self,
        *,
        after: Bound | None = None,
        before: Bound | None = None,
        prefix: Bound | None = None,
        reverse: bool = False,
        limit: int | None = None,
    ) -> builtins.list[tuple[K, V]]:
        effects, read = self._table._list(after, before, prefix, reverse, limit)
        return effects.blocking(read)
