"""Listing, reading, renaming, rewinding and deleting conversations."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncGenerator
from datetime import datetime
from typing import Any, Literal

from pydantic import BaseModel, ConfigDict, Field

from .._network._http import Transport, segment
from .._values import _json
from .._values._targets import Target, agent_name
from .._values._usage import Usage
from ._bases import Base, BaseInfo
from ._pages import listed
from ._workspaces import Workspace

_DELETE_SECONDS = 300


class SessionEntry(BaseModel):
    """A session in a list."""

    model_config = ConfigDict(extra="allow")

    agent: str
    session: str
    title: str | None = None
    owner: str | None = None
    user: str | None = None
    updated: datetime
    exchanges: int = 0
    open: int = 0
    """How many of its runs have not ended."""
    usage: Usage = Field(default_factory=Usage)


class SessionMessage(BaseModel):
    """A message of a session, with the fields of the HTTP API."""

    model_config = ConfigDict(extra="allow")

    id: str = ""
    role: Literal["system", "user", "assistant", "tool"]
    content: str
    run: str | None = None
    time: datetime | None = None
    tool_calls: list[dict[str, Any]] = Field(default_factory=list)
    tool_call_id: str | None = None
    name: str | None = None
    files: list[dict[str, Any]] = Field(default_factory=list)


class SessionInfo(BaseModel):
    """A session with all its messages."""

    agent: str
    session: str
    title: str | None = None
    user: str | None = None
    messages: list[SessionMessage]
    running: str | None = None
    """The id of the run that holds the session."""
    waiting: list[str] = Field(default_factory=list)


class Rewind(BaseModel):
    """What `rewind_session` has removed."""

    messages: int
    tool_calls: list[dict[str, Any]]
    """Each has `id`, `name`, `arguments` and perhaps `run`. Their effects are not undone."""
    files: str
    """What became of the session's files: "restored" or "unchanged"."""


class BrowserToken(BaseModel):
    """A token with which a web page takes part in one conversation, or reaches some actors."""

    token: str = Field(repr=False)
    expires: datetime


class Sessions:
    """The client's methods for sessions. With `owner`, an admin reaches those of another caller."""

    _transport: Transport

    async def sessions(
        self, *, agent: Target | None = None, user: str | None = None, q: str | None = None, owner: str | None = None
    ) -> AsyncGenerator[SessionEntry]:
        """The sessions that match, the latest first: `async for each in mesh.sessions(user="ann")`.

        `q` is a part of the name or the title.
        """
        query = {"agent": None if agent is None else agent_name(agent), "user": user, "q": q, "owner": owner}
        entries = listed(self._transport, "/v1/sessions", "sessions", query, limit_max=1000)
        async with contextlib.aclosing(entries):
            async for each in entries:
                yield SessionEntry.model_validate(each)

    async def get_session(self, agent: Target, session: str, *, owner: str | None = None) -> SessionInfo:
        """Reads a conversation: `(await mesh.get_session("support", "ann")).messages`."""
        messages, after = [], None
        while True:
            page = await self._transport.get(_path(agent, session), owner=owner, after=after)
            messages += page["messages"]
            if (after := page.get("next")) is None:
                return SessionInfo.model_validate({**page, "messages": messages})

    async def rename_session(
        self, agent: Target, session: str, title: str | None, *, owner: str | None = None
    ) -> str | None:
        """Sets the title, and returns it. None restores the default, which is the start of the first message."""
        body = _json.encode_input({"title": title}, "the title")
        path, query = _path(agent, session), {"owner": owner}
        current: str | None = (await self._transport.change("rename_session", "PATCH", path, body, query=query))[
            "title"
        ]
        return current

    async def rewind_session(
        self,
        agent: Target,
        session: str,
        *,
        before: str,
        last_seen: str | None = None,
        keep_files: bool = False,
        owner: str | None = None,
    ) -> Rewind:
        """Removes a user's message and all after it: `await mesh.rewind_session("support", "ann", before=message.id)`.

        It puts the files back unless `keep_files` is set, and undoes no other effect. Raises `Conflict` while the
        session has an open run, or if `last_seen` is given and is not the id of its last message.
        """
        given = {"last_seen": last_seen, "keep_files": keep_files or None}
        fields = {"before": before} | {name: value for name, value in given.items() if value is not None}
        path, body = _path(agent, session) + "/rewind", _json.encode_input(fields, "the message's id")
        options = {"query": {"owner": owner}, "repeatable": False}
        return Rewind.model_validate(await self._transport.change("rewind_session", "POST", path, body, **options))

    def get_workspace(self, agent: Target, session: str, *, owner: str | None = None) -> Workspace:
        """A handle to a session's files: `await mesh.get_workspace("coder", "s1").put("./repo")`."""
        return Workspace(self._transport, _path(agent, session), {"owner": owner})

    def get_base(self, agent: Target, name: str = "default") -> Base:
        """A handle to files that new workspaces begin with: `await mesh.get_base("coder").put("./repo")`."""
        if not isinstance(name, str) or not name:
            raise TypeError(f"a base's name is a string that is not empty, not {name!r:.80}")
        return Base(self._transport, f"/v1/agents/{segment(agent_name(agent))}/bases/{segment(name)}")

    async def bases(self, agent: Target) -> list[BaseInfo]:
        """An agent's bases, in the order of their names."""
        response = await self._transport.request("GET", f"/v1/agents/{segment(agent_name(agent))}/bases")
        return [BaseInfo.model_validate(each) for each in response.json()["bases"]]

    async def delete_session(self, agent: Target, session: str, *, runs: bool = True, owner: str | None = None) -> None:
        """Deletes a conversation and its files. With `runs`, also its runs and the memories that they made."""
        query = {"runs": "true" if runs else "false", "owner": owner}
        await self._transport.change(
            "delete_session", "DELETE", _path(agent, session), query=query, timeout=_DELETE_SECONDS
        )


def _path(agent: Target, session: str) -> str:
    if not isinstance(session, str) or not session:
        raise TypeError(f"a session's name is a string that is not empty, not {session!r:.80}")
    return f"/v1/agents/{segment(agent_name(agent))}/sessions/{segment(session)}"
