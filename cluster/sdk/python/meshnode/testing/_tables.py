"""The rows of one of the fake node's actors."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any

from .._actors._row_keys import Parts, key_parts
from .._network._connection import Frame
from .._values import _json

_PAGE_BYTES = 1 << 20


class FakeTables:
    def __init__(self) -> None:
        self.rows: defaultdict[str, dict[Parts, Frame]] = defaultdict(dict)
        """By table and key, in no order. Each has its `key` and its `value`."""

    def __bool__(self) -> bool:
        return any(self.rows.values())

    def commit(self, writes: Iterable[Frame]) -> None:
        for write in writes:
            _apply(write, self.rows[write["table"]])

    def read(self, request: Frame) -> Frame:
        """The members of the `rows` frame that answers a `read`."""
        rows = self.rows[request["table"]]
        if "key" in request:
            return {"rows": [rows[key]] if (key := key_parts(request["key"])) in rows else []}
        rows, query = dict(rows), request["list"]
        for write in request.get("pending", ()):
            _apply(write, rows)
        keys = sorted((key for key in rows if _is_in_range(key, query)), key=order, reverse=query.get("reverse", False))
        page: list[Frame] = []
        size = 0
        for key in keys[: query.get("limit")]:
            if size >= _PAGE_BYTES:
                return {"rows": page, "more": True}
            page.append(rows[key])
            size += len(_json.encode(rows[key]))
        return {"rows": page}


def order(key: Parts) -> list[tuple[bool, Any]]:
    """Integers come before texts."""
    return [(isinstance(part, str), part) for part in key]


def _apply(write: Frame, rows: dict[Parts, Frame]) -> None:
    if write.get("delete"):
        rows.pop(key_parts(write["key"]), None)
    else:
        rows[key_parts(write["key"])] = {name: each for name, each in write.items() if name != "table"}


def _is_in_range(key: Parts, query: Mapping[str, Any]) -> bool:
    after, before, prefix = (key_parts(query[name]) if name in query else () for name in ("after", "before", "prefix"))
    if (after and order(key[: len(after)]) <= order(after)) or (before and order(key) >= order(before)):
        return False
    if isinstance(query.get("prefix"), str):
        return isinstance(key[0], str) and key[0].startswith(query["prefix"])
    return key[: len(prefix)] == prefix
