"""One execution's view of `/state`: the stored files, which are read on demand, and its own changes on top."""

from __future__ import annotations

import asyncio
import base64
import contextvars
import errno
import os
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from .. import _threads
from .._errors import MeshError, NotFound
from .._network._http import Response, Transport, segment

COUNT_MAX = 500
BYTES_MAX = 16 << 20
_PATH_BYTES_MAX = 255


def failure(code: int, path: str, reason: str | None = None) -> OSError:
    return OSError(code, reason or os.strerror(code), f"/state/{path}".rstrip("/"))


@dataclass
class File:
    size: int
    modified: float
    data: bytearray | None = None
    """None until it is read."""


@dataclass(frozen=True)
class View:
    """The files that a task or thread sees, with the paths that each step around it has changed."""

    files: Files
    steps: tuple[set[str], ...] = field(default=())


current_view: contextvars.ContextVar[View | None] = contextvars.ContextVar("meshnode_files")
in_process: dict[str, Callable[[str, str | None], Mapping[str, bytes]]] = {}
"""The files of fake nodes, by socket. Such a node shares the handler's event loop, so it cannot answer a file call."""


def view_here() -> View | None:
    """A thread that a handler has started has no context variables, and carries the view itself."""
    return current_view.get(getattr(threading.current_thread(), "_meshnode_view", None))


class Files:
    """Paths are relative to `/state`. A directory from `mkdir` is an empty file whose path ends with `/`."""

    def __init__(self, transport: Transport, run: Mapping[str, Any]) -> None:
        self.lock = threading.RLock()
        self.is_closed = False
        self.transport, self._run = transport, run
        self._table: dict[str, File] | None = None
        self._changed: set[str] = set()
        self._emptied: set[str] = set()
        self._orders: dict[str, int] = {}

    @property
    def table(self) -> dict[str, File]:
        if self.is_closed:
            raise failure(errno.ESTALE, "", "the run that this thread belongs to has ended")
        if self._table is None and (stored := in_process.get(self.transport.nodes[0].socket or "")):
            files = stored(self._run["agent"], self._run.get("session"))
            self._table = {path: File(len(data), 0, bytearray(data)) for path, data in files.items()}
        if self._table is None:
            self._table = {
                each["path"]: File(each["size"], datetime.fromisoformat(each["modified"][:-1] + "+00:00").timestamp())
                for each in self._fetch("").json()["files"]
            }
        return self._table

    def is_directory(self, path: str) -> bool:
        return not path or any(each.startswith(path + "/") for each in (*self.table, *self._emptied))

    def children(self, path: str) -> list[str]:
        if not self.is_directory(path):
            raise failure(errno.ENOTDIR if path in self.table else errno.ENOENT, path)
        prefix = path + "/" if path else ""
        below = (each[len(prefix) :] for each in (*self.table, *self._emptied) if each.startswith(prefix))
        return sorted({each.partition("/")[0] for each in below} - {""})

    def find(self, path: str) -> File:
        if path not in self.table:
            raise failure(errno.EISDIR if self.is_directory(path) else errno.ENOENT, path)
        return self.table[path]

    def read(self, path: str) -> bytearray:
        file = self.find(path)
        if file.data is None:
            file.data = bytearray(self._fetch(path).body if file.size else b"")
        return file.data

    def create(self, path: str, view: View, data: bytearray | None = None) -> bytearray:
        """Replaces a file. Its directories need not exist."""
        if not path.endswith("/") and self.is_directory(path):
            raise failure(errno.EISDIR, path)
        if any(path[:end] in self.table for end, letter in enumerate(path) if letter == "/"):
            raise failure(errno.ENOTDIR, path)
        if not path.isprintable():
            raise failure(errno.EINVAL, path, "a name must be printable text")
        if len(path.encode()) > _PATH_BYTES_MAX:
            raise failure(errno.ENAMETOOLONG, path)
        if path not in self.table and len(self.table) >= COUNT_MAX:
            raise failure(errno.ENOSPC, path, f"/state has room for {COUNT_MAX} files and directories")
        data = bytearray() if data is None else data
        self.change(path, view, len(data))
        self.table[path] = File(len(data), time.time(), data)
        return data

    def remove(self, path: str, view: View) -> None:
        self.change(path, view, 0)
        self.table.pop(path, None)
        self._emptied.discard(path)
        # A directory that existed only through its files can still be listed and removed in this execution.
        if parent := path.rstrip("/").rpartition("/")[0]:
            self._emptied.add(parent + "/")

    def change(self, path: str, view: View, size: int) -> None:
        """Notes that a file is about to have this size."""
        if self._run.get("ephemeral"):
            raise failure(errno.EROFS, path, "an ephemeral run stores nothing")
        table = self.table
        file = table.get(path)
        grows = size > (file.size if file and path in self._changed else 0)
        if (
            grows
            and size + sum(table[each].size for each in self._changed if each in table and each != path) > BYTES_MAX
        ):
            raise failure(errno.EFBIG, path, "the files that one run writes have at most 16 MiB together")
        if file:
            file.size, file.modified = size, time.time()
        for changed in (self._changed, *view.steps):
            changed.add(path)

    def step_fields(self, changed: set[str]) -> dict[str, Any]:
        """For the `end` frame of a step."""
        if not changed:
            return {}
        with self.lock:
            for path in changed:
                self._orders[path] = self._orders.get(path, 0) + 1
            return {"files": {path: {**self._write(path), "order": self._orders[path]} for path in changed}}

    def finish_fields(self) -> dict[str, Any]:
        if not self._changed:
            return {}
        with self.lock:
            return {"files": {path: self._write(path) for path in self._changed}}

    def replay(self, writes: Mapping[str, Mapping[str, Any]], view: View) -> None:
        """Applies what a recorded step wrote, except where a step that ended after it was replayed first."""
        with self.lock:
            for path, write in writes.items():
                for changed in (self._changed, *view.steps):
                    changed.add(path)
                if write["order"] < self._orders.get(path, 0):
                    continue
                self._orders[path] = write["order"]
                if write.get("data") is None:
                    self.remove(path, view)
                    continue
                # In place, because the handler may have the file open.
                file = self.table.setdefault(path, File(0, 0))
                file.data = bytearray() if file.data is None else file.data
                file.data[:] = base64.b64decode(write["data"])
                file.size, file.modified = len(file.data), time.time()

    def _write(self, path: str) -> dict[str, str]:
        file = (self._table or {}).get(path)
        return {} if file is None else {"data": base64.b64encode(file.data or b"").decode()}

    def _fetch(self, path: str) -> Response:
        """Blocks, like a real file call. The caller may be on the event loop, so a thread makes the request."""
        route = f"/v1/agents/{segment(self._run['agent'])}/files" + (f"/{segment(path)}" if path else "")
        # An empty owner is the admin token. An older node names no owner.
        owner = self._run["owner"] or "" if "owner" in self._run else None
        query = {"session": self._run.get("session"), "owner": owner}
        transport = self.transport.fork()

        async def get() -> Response:
            try:
                return await transport.request("GET", route, query=query, timeout=120)
            finally:
                await transport.close()

        try:
            return _threads.outside_run(lambda: asyncio.run(get()))
        except MeshError as error:
            raise failure(errno.ENOENT if isinstance(error, NotFound) else errno.EIO, path, str(error)) from error
