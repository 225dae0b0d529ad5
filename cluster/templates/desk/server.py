"""The application's backend. It signs people in, and gives each page its tokens. No message passes through it."""

import hashlib
import json
import logging
import os
import secrets
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from aiohttp import web
from desk import Conversation, Inbox

from meshnode import Mesh, MeshError

STATIC = Path(__file__).parent / "static"
STAFF_KEY = os.environ.get("STAFF_KEY") or secrets.token_urlsafe()
TOKEN_SECONDS = int(os.environ.get("TOKEN_SECONDS", 15 * 60))
LOGIN_SECONDS = 365 * 24 * 3600

mesh = Mesh()
routes = web.RouteTableDef()


def sign_in(request: web.Request) -> tuple[str, str]:
    """Returns a role and a name. Each browser is a customer, and STAFF_KEY makes it staff. Put your own login here."""
    if not (login := request.cookies.get("login")):
        raise web.HTTPUnauthorized(text="Allow cookies, and reload the page.")
    key = request.headers.get("Staff-Key", "")
    if key and not secrets.compare_digest(key.encode(errors="replace"), STAFF_KEY.encode()):
        raise web.HTTPForbidden(text="This link for staff is not valid. Open the one that the backend has printed.")
    # The staff sees the name, so it must not reveal the cookie.
    return "staff" if key else "customer", hashlib.sha256(login.encode(errors="replace")).hexdigest()[:32]


def node_urls() -> list[str]:
    """Where a browser reaches the nodes: at the URLs in MESHNODE_NODE, or else at the local node's HTTP address."""
    if not mesh.url.startswith("unix:"):
        return [url.strip() for url in os.environ["MESHNODE_NODE"].split(",")]
    addresses = Path(mesh.url.removeprefix("unix:")).with_name("addresses.json")
    return [json.loads(addresses.read_text())["http"]]


@routes.get("/")
async def page(request: web.Request) -> web.FileResponse:
    response = web.FileResponse(STATIC / "index.html")
    login = request.cookies.get("login") or secrets.token_urlsafe()
    is_secure = request.headers.get("X-Forwarded-Proto") == "https"
    response.set_cookie("login", login, max_age=LOGIN_SECONDS, httponly=True, secure=is_secure, samesite="Lax")
    return response


@routes.post("/api/token")
async def token(request: web.Request) -> web.Response:
    role, name = sign_in(request)
    actors: list[Any] = ["/conversations/*", Inbox.at("support")] if role == "staff" else [Conversation.at(name)]
    # With the role in it, a customer's user never equals that of a member of staff.
    user = f"{role}/{name}"
    try:
        created = await mesh.create_token(actors=actors, user=user, claims={"role": role}, expires_in=TOKEN_SECONDS)
    except MeshError as error:
        logging.error("cannot create a token: %s", error)
        raise web.HTTPBadGateway(text="The backend cannot use the mesh. See its log, then reload.") from None
    return web.json_response({"url": node_urls(), "role": role, "name": name, "token": created.token})


async def connection(_: web.Application) -> AsyncIterator[None]:
    async with mesh:
        yield


def main() -> None:
    app = web.Application()
    app.add_routes([*routes, web.static("/static", STATIC)])
    app.cleanup_ctx.append(connection)
    try:
        listener = socket.create_server(("127.0.0.1", int(os.environ.get("PORT", 3000))))
    except OSError as error:
        raise SystemExit(f"{error.strerror}. Set PORT to a free port, and change the origins in .env.") from None
    origin = f"http://127.0.0.1:{listener.getsockname()[1]}"
    shown = "YOUR_STAFF_KEY" if os.environ.get("STAFF_KEY") else STAFF_KEY  # A lasting key stays out of the log.
    print(f"customer: {origin}/\nstaff: {origin}/#{shown}", flush=True)
    web.run_app(app, sock=listener, print=None)


if __name__ == "__main__":
    main()
