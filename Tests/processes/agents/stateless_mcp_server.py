"""A server of the official MCP package that speaks only 2026-07-28. As a program, it uses stdio.

The package also speaks the older revisions, so their handshake is refused in front of it.
"""

import json
import sys
from collections.abc import Awaitable, Callable
from typing import Annotated, Any

from mcp.server import MCPServer
from pydantic import Field

UNSUPPORTED = {"code": -32022, "message": "Unsupported protocol version", "data": {"supported": ["2026-07-28"]}}
server = MCPServer("stateless", log_level="ERROR")


@server.tool()
def locate(
    region: Annotated[str, Field(json_schema_extra={"x-mcp-header": "Region"})],
    floor: Annotated[int, Field(json_schema_extra={"x-mcp-header": "Floor"})] = 0,
) -> str:
    return f"<{region}> {floor}"


@server.tool()
def fail() -> str:
    raise ValueError("out of paper")


def http_app() -> Callable[..., Awaitable[None]]:
    """The package compares each header with the body."""
    inner = server.streamable_http_app()

    async def app(scope: Any, receive: Any, send: Any) -> None:
        if scope["type"] != "http" or (b"mcp-protocol-version", b"2026-07-28") in scope["headers"]:
            return await inner(scope, receive, send)
        await send({"type": "http.response.start", "status": 400, "headers": [(b"content-type", b"application/json")]})
        return await send({"type": "http.response.body", "body": json.dumps({"error": UNSUPPORTED}).encode()})

    return app


if __name__ == "__main__":
    first = json.loads(sys.stdin.buffer.raw.readline())
    print(json.dumps({"jsonrpc": "2.0", "id": first["id"], "error": UNSUPPORTED}), flush=True)
    server.run()
