"""The fake node's keys and artifacts, as far as a LangGraph checkpointer needs them."""

from __future__ import annotations

import base64
import itertools
from collections.abc import Callable

from aiohttp import web

from ._runs import failure

_INLINE_BYTES_MAX = 1 << 16


class FakeStore:
    def __init__(self, app: web.Application, unsupported: Callable[[str], web.HTTPError]) -> None:
        self.entries: dict[tuple[str, str], tuple[bytes, int]] = {}
        """Each value with its revision, by space and key."""
        self._revisions = itertools.count(1)
        self._unsupported = unsupported
        app.router.add_get("/v1/{space:kv|artifacts}", self._list)
        app.router.add_route("*", "/v1/{space:kv|artifacts}/{key:.+}", self._entry)

    async def _list(self, request: web.Request) -> web.Response:
        if others := sorted(request.query.keys() - {"prefix", "from", "limit"}):
            raise self._unsupported(f"the parameter '{others[0]}' of the store")
        if request.headers.get("Accept") == "text/event-stream":
            raise self._unsupported("watches")
        prefix, start = request.query.get("prefix", ""), request.query.get("from", "")
        rows = [
            {"key": key, "revision": revision, "size": len(value)}
            | ({"base64": base64.b64encode(value).decode()} if len(value) <= _INLINE_BYTES_MAX else {})
            for (space, key), (value, revision) in sorted(self.entries.items())
            if space == request.match_info["space"] and key.startswith(prefix) and key >= start
        ]
        limit = int(request.query.get("limit", 1000))
        return web.json_response({"entries": rows[:limit], "next": rows[limit]["key"] if rows[limit:] else None})

    async def _entry(self, request: web.Request) -> web.Response:
        body, place = await request.read(), (request.match_info["space"], request.match_info["key"])
        value, revision = self.entries.get(place, (b"", 0))
        if request.method == "GET":
            if not revision:
                return web.json_response(failure("not_found", f"there is no key '{place[1]}'"), status=404)
            return web.Response(body=value, headers={"Meshnode-Revision": str(revision)})
        if int(request.query.get("revision", revision)) != revision:
            return web.json_response(failure("conflict", f"'{place[1]}' has the revision {revision}"), status=409)
        revision = next(self._revisions)
        if request.method == "DELETE":
            self.entries.pop(place, None)
        else:
            self.entries[place] = (body, revision)
        return web.json_response({"key": place[1], "revision": revision})
