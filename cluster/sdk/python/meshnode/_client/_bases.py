"""The files that an agent's new workspaces begin with."""

from __future__ import annotations

import asyncio
import os
import warnings
from datetime import datetime
from typing import Any

from pydantic import BaseModel

from .._network._http import Transport
from .._recording import recorded
from .._values import _json
from . import _archives
from ._workspaces import StoredFiles


class BaseInfo(BaseModel):
    """A base of an agent."""

    name: str
    files: int
    bytes: int
    modified: datetime
    warnings: list[str] = []
    """After `put` and `take`, the files that may hold credentials. They are also issued as Python warnings."""


class Base(StoredFiles):
    """Files that are stored once, and that new workspaces begin with. Every caller of the agent can read them.

    await mesh.get_base("coder").put("./repo")
    await mesh.call("coder", "Fix the test.", session="s1")
    """

    def __init__(self, transport: Transport, route: str) -> None:
        super().__init__(transport, route, {})
        self._base = route

    async def put(self, source: str | os.PathLike[str], *, path: str = "", timeout: float | None = 3600) -> BaseInfo:
        """A directory's content replaces what the base has at `path`. A single file is added there."""

        async def send() -> Any:
            found = await asyncio.to_thread(_archives.members, os.fspath(source))
            is_directory = await asyncio.to_thread(os.path.isdir, source)
            query = {"path": path or None, "replace": "true" if is_directory else "false"}
            await self._check_put(query)
            return await self._upload(_archives.pack(found), query, timeout)

        return _stored(await recorded("base.put", f"{self._base} {path}", os.fsencode(source), send))

    async def take(self, session: str, *, owner: str | None = None, timeout: float | None = 3600) -> BaseInfo:
        """Makes a session's files the base. Raises `Conflict` if the session has an end user or an open run."""
        body = _json.encode_input({"session": session}, "the session's name")
        answer = await self._transport.change(
            "base.take", "POST", self._base, body, query={"owner": owner}, timeout=timeout, repeatable=False
        )
        return _stored(answer)

    async def delete(self) -> None:
        """Deletes the base. Sessions that have begun with it keep their files."""
        await self._transport.change("base.delete", "DELETE", self._base)


def _stored(answer: Any) -> BaseInfo:
    base = BaseInfo.model_validate(answer)
    for warning in base.warnings:
        warnings.warn(warning, stacklevel=3)
    return base
