"""The application's backend. It knows who the user is, and gives the page its tokens. No message passes through it."""

import hashlib
import json
import logging
import os
import secrets
import socket
from collections.abc import AsyncIterator
from pathlib import Path

from aiohttp import web
from aiohttp.typedefs import Handler

from meshnode import Mesh, MeshError

AGENT = "notes"
STATIC = Path(__file__).parent / "static"
TOKEN_SECONDS = 15 * 60
LOGIN_SECONDS = 365 * 24 * 3600

mesh = Mesh()
routes = web.RouteTableDef()


def user_of(request: web.Request) -> str:
    """Each browser is a user. Put your application's login here."""
    if not (login := request.cookies.get("login")):
        raise web.HTTPUnauthorized(text="Allow cookies, and reload the page.")
    # Operators and the page see the user's name, so it must not reveal the cookie.
    return hashlib.sha256(login.encode(errors="replace")).hexdigest()[:32]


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


@routes.get("/api/conversations")
async def conversations(request: web.Request) -> web.Response:
    user = user_of(request)
    sessions = mesh.sessions(agent=AGENT, user=user)
    listed = [{"id": each.session.removeprefix(f"{user}."), "title": each.title} async for each in sessions]
    return web.json_response(listed)


@routes.post("/api/conversations/{id:[0-9A-Za-z-]{1,36}}/token")
async def token(request: web.Request) -> web.Response:
    user = user_of(request)
    # The session's name begins with the user's, so nobody gets a token for another user's conversation.
    session = f"{user}.{request.match_info['id']}"
    created = await mesh.create_token(AGENT, session, user=user, expires_in=TOKEN_SECONDS)
    return web.json_response({"url": node_urls(), "agent": AGENT, "session": session, "token": created.token})


@web.middleware
async def hide_errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    try:
        return await handler(request)
    except MeshError as error:
        logging.error("%s %s: %s", request.method, request.path, error)
        raise web.HTTPBadGateway(text="The backend cannot use the mesh. See its log, then reload.") from None


async def connection(_: web.Application) -> AsyncIterator[None]:
    async with mesh:
        yield


def main() -> None:
    app = web.Application(middlewares=[hide_errors])
    app.add_routes([*routes, web.static("/static", STATIC)])
    app.cleanup_ctx.append(connection)
    try:
        listener = socket.create_server(("127.0.0.1", int(os.environ.get("PORT", 3000))))
    except OSError as error:
        raise SystemExit(f"{error.strerror}. Set PORT to a free port, and change the origins in .env.") from None
    print(f"http://127.0.0.1:{listener.getsockname()[1]}", flush=True)
    web.run_app(app, sock=listener, print=None)


if __name__ == "__main__":
    main()
