"""A worker for the tests of A2A's messages and of files in outputs."""

import base64
from typing import Any

from meshnode import AgentMesh, Context

mesh = AgentMesh()


@mesh.agent
async def reflect(value: Any, ctx: Context) -> Any:
    """Returns its input."""
    return value


@mesh.agent
async def describe(text: str, ctx: Context) -> dict[str, Any]:
    """Returns its context."""
    return dict(ctx.context)


@mesh.agent
async def reverse(text: str, ctx: Context) -> Any:
    """Returns its text, and its files with their bytes reversed."""
    return [text] + [
        {
            "type": "file",
            "name": file.name,
            "media_type": file.media_type,
            "data": base64.b64encode((await file.read())[::-1]).decode(),
        }
        for file in ctx.files
    ]


@mesh.agent
async def listen(text: str, ctx: Context) -> str:
    return f"{text}, {await ctx.receive('message', str)}"


@mesh.agent(labels={"a2a-reply": "message"})
async def greet(name: str) -> str:
    return f"Hello, {name}"
