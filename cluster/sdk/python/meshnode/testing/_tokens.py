"""The fake node's tokens for actors, and what they reach."""

from __future__ import annotations

import secrets
from dataclasses import dataclass
from datetime import datetime, timezone

from aiohttp import web
from aiohttp.typedefs import Handler

from .._network._connection import Frame
from .._values import _json
from ._actors import ActorHost
from ._responses import lacking, path_of, refusal

_PREFIX = "fake-token-"
_CLAIMS_BYTES_MAX = 2 << 10
_SECONDS_MAX = 86_400
_CHOICES = ("Meshnode-Delay-Ms", "Meshnode-Delivery", "Meshnode-Priority", "Meshnode-Sender")


@dataclass(frozen=True)
class Token:
    actors: list[str | Frame]
    caller: Frame
    expires: float

    def reaches(self, path: str) -> bool:
        return any(matches(each, path) if isinstance(each, str) else each["path"] == path for each in self.actors)


def matches(pattern: str, path: str) -> bool:
    parts, segments = pattern.split("/"), path.split("/")
    return len(parts) == len(segments) and all(part in ("*", each) for part, each in zip(parts, segments, strict=True))


class FakeTokens:
    """Any other credential is an admin's."""

    def __init__(self, node: ActorHost) -> None:
        self._node = node
        self._tokens: dict[str, Token] = {}

    async def create(self, request: web.Request) -> web.Response:
        body = await request.json()
        if "actors" not in body:
            raise lacking("tokens for sessions")
        if problem := _problem(body):
            raise refusal(web.HTTPBadRequest, "invalid_argument", problem)
        caller = {name: body[name] for name in ("user", "claims") if name in body}
        token = Token(body["actors"], caller, self._node.now() + body["expires_in"])
        self._tokens[text := _PREFIX + secrets.token_hex(16)] = token
        return web.json_response({"token": text, "expires": str(datetime.fromtimestamp(token.expires, timezone.utc))})

    def of(self, request: web.Request) -> Token | None:
        if not (text := request.headers.get("Authorization", "").removeprefix("Bearer ")).startswith(_PREFIX):
            return None
        if (token := self._tokens.get(text)) is None or token.expires <= self._node.now():
            raise refusal(web.HTTPUnauthorized, "unauthenticated", "the token is unknown or has expired")
        return token

    async def admit(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if (token := self.of(request)) is not None and not await self._allows(token, request):
            problem = f"this token does not reach {request.method} {request.path_qs}"
            raise refusal(web.HTTPForbidden, "forbidden", f"{problem}; a method needs browser=True")
        return await handler(request)

    async def _allows(self, token: Token, request: web.Request) -> bool:
        if (route := request.path.split("/")[2]) == "connect":  # Its 404 makes a client use HTTP.
            return True
        if route == "runs" and (run := self._node.runs.get(request.match_info.get("id", ""))) is not None:
            is_own = run.request.get("user") == token.caller["user"] and token.reaches(run.request.get("actor", ""))
            if request.path.endswith("/resume"):
                return is_own and all(question.get("end_user") for question in run.latest().questions())
            return is_own and request.method == "GET"
        if "path" not in request.match_info or route == "agents" or not token.reaches(path := path_of(request)):
            return False
        if (actor := self._node.actor(path)) is None or route in ("events", "exists"):
            return True
        if route == "watch":
            return bool(actor.contract.get("watchable"))
        body = None if "method" in request.query or not request.body_exists else await request.json()
        name = body.get("$method") if isinstance(body, dict) else request.query.get("method")
        is_open = any(each["name"] == name and each.get("browser") for each in actor.contract.get("methods", ()))
        return is_open and not any(header in request.headers for header in _CHOICES)


def _problem(body: Frame) -> str | None:
    patterns = [each for each in body["actors"] if isinstance(each, str)]
    for pattern in patterns:
        first, *segments = pattern.split("/")
        if first or not segments or not all(each == "*" or (each and "*" not in each) for each in segments):
            return f"{pattern!r} is not a pattern of paths; it begins with '/', and a * stands for a whole segment"
    if not body["actors"] or not body.get("user"):
        return "a token for actors needs at least one of them, and a user"
    if len(_json.encode(body.get("claims", {}))) > _CLAIMS_BYTES_MAX:
        return "the claims of a token have at most 2 KiB"
    return None if 1 <= body["expires_in"] <= _SECONDS_MAX else "a token lasts from 1 second to a day"
