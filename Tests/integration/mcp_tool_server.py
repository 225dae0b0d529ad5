"""An MCP server made with the official package. Arguments: stdio, or sse, streamable-http or json and a port."""

import os
import sys
import time

from mcp.server import MCPServer

server = MCPServer("tools", log_level="ERROR")


@server.tool()
def add(a: int, b: int) -> int:
    """Adds two numbers."""
    return a + b


@server.tool()
def pid() -> int:
    return os.getpid()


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
else:
    server.run(sys.argv[1], port=int(sys.argv[2]))
