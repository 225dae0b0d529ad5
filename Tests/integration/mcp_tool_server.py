"""An MCP server made with the official package. Arguments: stdio, or sse, streamable-http or json and a port.

With resumable and a port, it keeps its events. With oauth, a port and an issuer, it takes that issuer's tokens.
"""

import asyncio
import os
import sys
import time

from mcp.server import MCPServer
from mcp.server.auth.provider import AccessToken
from mcp.server.auth.settings import AuthSettings
from mcp.server.mcpserver import Context
from mcp.server.streamable_http import EventMessage, EventStore


class Events(EventStore):
    def __init__(self) -> None:
        self.events = []

    async def store_event(self, stream_id, message):
        self.events.append((stream_id, message))
        return str(len(self.events))

    async def replay_events_after(self, last_event_id, send_callback):
        stream = self.events[int(last_event_id) - 1][0]
        for number, (other, message) in enumerate(self.events, 1):
            if number > int(last_event_id) and other == stream and message:
                await send_callback(EventMessage(message, str(number)))
        return stream


class Verifier:
    """A token is its resource and its scope, joined by a bar."""

    async def verify_token(self, token: str) -> AccessToken:
        resource, _, scope = token.partition("|")
        return AccessToken(token=token, client_id="mesh", scopes=[scope], resource=resource)


security = {}
if sys.argv[1] == "oauth":
    url = f"http://127.0.0.1:{sys.argv[2]}/mcp"
    settings = AuthSettings(
        issuer_url=sys.argv[3], resource_server_url=url, required_scopes=["tools"], validate_token_resource=True
    )
    security = {"auth": settings, "token_verifier": Verifier()}
server = MCPServer("tools", log_level="ERROR", **security)


@server.tool()
def add(a: int, b: int) -> int:
    """Adds two numbers."""
    return a + b


@server.tool()
def pid() -> int:
    return os.getpid()


@server.tool()
def primes() -> list[int]:
    return [2, 3, 5]


@server.tool()
async def pause(context: Context) -> str:
    await context.close_sse_stream()
    await asyncio.sleep(0.3)
    return "resumed"


@server.tool()
def fail() -> str:
    raise ValueError("out of paper")


@server.tool()
async def hang() -> None:
    """Blocks the server's event loop."""
    time.sleep(600)


@server.tool()
def die() -> None:
    os._exit(3)


@server.tool(structured_output=False)
def flood() -> str:
    return "x" * 50_000_000


if sys.argv[1] == "stdio":
    server.run()
elif sys.argv[1] == "json":
    server.run("streamable-http", port=int(sys.argv[2]), json_response=True)
elif sys.argv[1] == "resumable":
    server.run("streamable-http", port=int(sys.argv[2]), event_store=Events(), retry_interval=100)
elif sys.argv[1] == "oauth":
    server.run("streamable-http", port=int(sys.argv[2]))
else:
    server.run(sys.argv[1], port=int(sys.argv[2]))
