"""Listings for which the node scans every partition on each page."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Mapping
from typing import Any

from .._network._http import Transport
from .._values import _json

_FIRST_LIMIT, _GROWTH = 50, 4
_PAGE_BYTES = 4 << 20


async def listed(
    transport: Transport, route: str, field: str, query: Mapping[str, Any], *, limit_max: int
) -> AsyncGenerator[Any]:
    """The items of all pages. The first page is small, since the caller may stop early, and the later ones grow."""
    limit, after = _FIRST_LIMIT, None
    while True:
        page = await transport.get(route, **query, after=after, limit=None if after is None else limit)
        items, after = page[field], page.get("next")
        # The caller may change the items that it gets.
        if after is not None and items:
            fitting = _PAGE_BYTES * len(items) // len(_json.encode(items))
            limit = max(_FIRST_LIMIT, min(_GROWTH * limit, limit_max, fitting))
        for item in items:
            yield item
        if after is None:
            return
