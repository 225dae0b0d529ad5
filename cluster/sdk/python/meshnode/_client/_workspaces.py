"""The files that an agent works on."""

from __future__ import annotations

import asyncio
import builtins
import functools
import os
from collections.abc import AsyncIterator, Callable, Iterator, Mapping
from datetime import datetime
from typing import Any, Literal

from pydantic import BaseModel

from .._network._http import Transport
from .._recording import recorded
from . import _archives
from ._comparison import Comparison


class WorkspaceEntry(BaseModel):
    """A file, a directory or a link in a workspace."""

    path: str
    type: Literal["file", "directory", "link"]
    size: int
    mode: str
    """In octal digits, such as "644"."""
    modified: datetime
    target: str | None = None


class FileChange(BaseModel):
    """One file of a diff."""

    path: str
    change: Literal["added", "modified", "deleted"]
    patch: str
    """In the format of `git diff --binary`. For a file of more than 32 MiB, it only says that the file differs."""


class IgnoredChanges(BaseModel):
    """The changed files that a diff has left out, because git ignores them."""

    count: int
    paths: list[str]
    """The first 20 of their paths. If a whole directory is ignored, it is listed once, with a slash."""


class Diff(list[FileChange]):
    """A list of `FileChange`. `git apply` takes its patches, joined in this order.

    diff = await run.workspace().diff()
    patch = "".join(change.patch for change in diff)
    """

    ignored: IgnoredChanges | None = None
    """What it has left out, if anything."""


class StoredFiles:
    """What a workspace and a base have in common."""

    def __init__(self, transport: Transport, parent: str, scope: Mapping[str, str | None]) -> None:
        self._transport, self._route, self._scope = transport, f"{parent}/workspace", scope

    async def get(
        self,
        directory: str | os.PathLike[str],
        *,
        path: str = "",
        keep_changes: bool = False,
        timeout: float | None = 3600,
    ) -> int:
        """Copies the files into a directory, with modes, times and links. Returns how many files.

        It replaces files and links of the same names, but leaves a `.git` that is there as it is. It follows no link
        below the directory.

        With `keep_changes`, it keeps what you have changed since the last such put or get with this directory. If the
        workspace has changed that too, it copies the other files and raises `Conflict` with `details["paths"]`.
        """
        loop, query = asyncio.get_running_loop(), {**self._scope, "path": path or None}
        async with self._transport.transfer(f"{self._route}/archive", query, timeout) as response:

            def read(size: int) -> bytes:
                return asyncio.run_coroutine_threadsafe(response.content.read(size), loop).result()

            if not keep_changes:
                return await asyncio.to_thread(_archives.unpack, read, os.fspath(directory))
            # After the archive has been fixed, so that a rewind in between shows as a conflict.
            versions = await self._versions(path, timeout)
            return await asyncio.to_thread(_unpack_keeping_changes, read, os.fspath(directory), versions)

    async def list(self, path: str = "") -> builtins.list[WorkspaceEntry]:
        """All entries at any depth, in the order of their paths."""
        pages = self._pages("", path, limit=10_000)
        return [WorkspaceEntry.model_validate(each) async for page in pages for each in page["files"]]

    async def read(self, path: str, *, timeout: float | None = 300) -> bytes:
        """One file's content. Raises `NotFound` if there is no such path."""
        query = {**self._scope, "path": path}
        route = f"{self._route}/file"
        return (await self._transport.request("GET", route, query=query, timeout=timeout, is_file=True)).body

    async def _check_put(self, query: Mapping[str, str | None]) -> None:
        # A refusal in the middle of an upload may reach the client only as a closed connection.
        await self._transport.request("PUT", self._route, query={**query, "dry_run": "true"})

    async def _upload(self, pieces: Iterator[bytes], query: Mapping[str, str | None], timeout: float | None) -> Any:
        failures: list[OSError] = []

        async def upload() -> AsyncIterator[bytes]:
            try:
                while piece := await asyncio.to_thread(next, pieces, b""):
                    yield piece
            except OSError as error:
                failures.append(error)
                raise

        try:
            async with self._transport.transfer(self._route, query, timeout, upload()) as response:
                return await response.json()
        finally:
            if failures:  # aiohttp reports it as a failure of the connection.
                raise failures[0] from None

    async def _versions(self, path: str, timeout: float | None) -> dict[str, Any]:
        query = {**self._scope, "path": path or None}
        response = await self._transport.request("GET", f"{self._route}/versions", query=query, timeout=timeout)
        return dict(response.json())

    async def _pages(self, route: str, path: str, **more: str | int | None) -> AsyncIterator[Any]:
        query = {**self._scope, "path": path or None, **more}
        while True:
            page = (await self._transport.request("GET", self._route + route, query=query)).json()
            yield page
            if not page.get("next"):
                return
            query["from"] = page["next"]


class Workspace(StoredFiles):
    """The files of a session or a run. `path` limits a method to one file or directory of them.

    await mesh.get_workspace("coder", "s1").put("./repo")
    run = await mesh.start("coder", "Fix the test.", session="s1")
    await run.result()
    await run.workspace().get("./fixed")
    """

    async def put(
        self,
        source: str | os.PathLike[str],
        *,
        path: str = "",
        replace: bool = False,
        keep_changes: bool = False,
        base: str | None = None,
        timeout: float | None = 3600,
    ) -> int:
        """Copies a directory's content, or a file, into the directory `path` of a session. Returns how many files.

        It stores all or none, with modes, times and links. `replace` removes what that directory had before.
        Raises `Conflict` while the session has an open run. A new session begins with `base`, or else with `default`.

        With `keep_changes`, it keeps a file that only the workspace has changed since the last such put or get with
        this directory. If both sides have changed one, it stores nothing and raises `Conflict` with `details["paths"]`.
        """
        if "step" in self._scope:
            raise TypeError("a run's files cannot be changed; use mesh.get_workspace(agent, session)")
        send = functools.partial(self._put, os.fspath(source), path, replace, keep_changes, base, timeout)
        return await recorded(
            "workspace.put", f"{self._route} {self._scope.get('owner')} {path}", os.fsencode(source), send
        )

    async def _put(
        self, source: str, path: str, replace: bool, keep_changes: bool, base: str | None, timeout: float | None
    ) -> int:
        found = await asyncio.to_thread(_archives.members, source)
        query = {**self._scope, "path": path or None, "replace": "true" if replace else None, "base": base}
        await self._check_put(query)
        comparison = None
        if keep_changes:
            versions = await self._versions(path, timeout)
            directory = source if await asyncio.to_thread(os.path.isdir, source) else os.path.dirname(source)
            comparison = await asyncio.to_thread(Comparison, directory, versions)
            found = await asyncio.to_thread(comparison.to_put, found, replaces=replace)
            query["if_revision"] = versions["revision"]
        count = int((await self._upload(_archives.pack(found), query, timeout))["files"])
        if comparison:
            await asyncio.to_thread(comparison.last_copy.save)
        return count

    async def diff(self, path: str = "", *, ignored: bool = False) -> Diff:
        """What the run or the step has changed, or in a session what has changed since the last `put`.

        It leaves out what git ignores, unless `ignored` is set or `path` names that.
        """
        diff = Diff()
        async for page in self._pages("/diff", path, ignored="true" if ignored else None):
            diff.extend(FileChange.model_validate(each) for each in page["changes"])
            if "ignored" in page:
                diff.ignored = IgnoredChanges.model_validate(page["ignored"])
        return diff


def _unpack_keeping_changes(read: Callable[[int], bytes], directory: str, versions: dict[str, Any]) -> int:
    comparison = Comparison(directory, versions)
    comparison.forget_if_emptied()
    try:
        count = _archives.unpack(read, directory, comparison)
    finally:
        comparison.last_copy.save()
    comparison.raise_conflicts("your versions were kept")
    return count
