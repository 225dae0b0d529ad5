"""The servers of scripts/bench listeners: a worker's actor, or with `plain` an aiohttp server.

That one stores nothing. Both number the messages of a room from 1.
"""

import asyncio
import json
import sys

from aiohttp import web
from pydantic import BaseModel

from meshnode import Actor, AgentMesh, method

TEXT = "A message of a chat has about as many characters as this one."
mesh = AgentMesh()


class Count(BaseModel):
    posts: int = 0


@mesh.actor("/rooms/{name}", kept_events=100_000)
class Room(Actor[Count]):
    @method
    async def post(self) -> int:
        self.state.posts += 1
        self.ctx.emit("message", {"number": self.state.posts, "text": TEXT})
        return self.state.posts


async def serve_plain() -> None:
    """Prints its port. It has one room."""
    sockets, count, sending = list[web.WebSocketResponse](), Count(), asyncio.Lock()

    async def connect(request: web.Request) -> web.WebSocketResponse:
        socket = web.WebSocketResponse(compress=False)
        await socket.prepare(request)
        sockets.append(socket)
        await socket.send_str("{}")
        async for _ in socket:
            pass
        sockets.remove(socket)
        return socket

    async def post(_: web.Request) -> web.Response:
        async with sending:
            count.posts += 1
            text = json.dumps({"name": "message", "data": {"number": count.posts, "text": TEXT}})
            for socket in sockets:
                await socket.send_str(text)
            return web.json_response(count.posts)

    application = web.Application()
    application.add_routes([web.get("/v1/connect", connect), web.post("/post", post)])
    runner = web.AppRunner(application, access_log=None)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, backlog=4096).start()
    print("serving", runner.addresses[0][1], flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    if sys.argv[1:] == ["plain"]:
        asyncio.run(serve_plain())
    else:
        mesh.run()
