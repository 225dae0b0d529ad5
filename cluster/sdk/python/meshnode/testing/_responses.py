"""What the fake node's routes have in common."""

from __future__ import annotations

import json

from aiohttp import web


def refusal(kind: type[web.HTTPError], code: str, message: str, accepted: str = "no") -> web.HTTPError:
    error = {"code": code, "message": message, "accepted": accepted}
    return kind(text=json.dumps({"error": error}), content_type="application/json")


def lacking(what: str) -> web.HTTPError:
    return refusal(web.HTTPBadRequest, "unsupported", f"FakeNode does not have {what}; use mesh.local()")


def path_of(request: web.Request) -> str:
    """The actor's path at the end of a route."""
    return "/" + request.rel_url.raw_path.split("/", 3)[3]
