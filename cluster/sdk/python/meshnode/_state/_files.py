"""One execution's view of `/state`: the stored files, which are read on demand, and its own changes on top."""

from __future__ import annotations

import asyncio
import base64
import contextvars
import errno
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from .. import _threads
from .._errors import MeshError, NotFound
from .._network._http import Response, Transport, segment
from ._tree import File, OpenFile, Steps, Tree, ancestors, check_name, failure

COUNT_MAX = 500
BYTES_MAX = 16 << 20
_MORE_ROOM = '; AgentMesh(state="shared") has room for more'


@dataclass(frozen=True)
class View:
    """The files that a task or thread sees, with the paths that each step around it has changed."""

    files: Files
    steps: Steps = field(default=())

    @property
    def tree(self) -> Tree:
        return self.files.tree


current_view: contextvars.ContextVar[View | None] = contextvars.ContextVar("meshnode_files")
in_process: dict[str, Callable[[str, str | None], Mapping[str, bytes]]] = {}
"""The files of fake nodes, by socket. Such a node shares the handler's event loop, so it cannot answer a file call."""


def view_here() -> View | None:
    """A thread that a handler has started has no context variables, and carries the view itself."""
    return current_view.get(getattr(threading.current_thread(), "_meshnode_view", None))


def scope_query(run: Mapping[str, Any]) -> dict[str, Any]:
    # An empty owner is the admin token. An older node names no owner.
    return {"session": run.get("session"), "owner": run["owner"] or "" if "owner" in run else None}


def seconds(time: str) -> float:
    return datetime.fromisoformat(time[:-1] + "+00:00").timestamp()


class _OwnFile(OpenFile):
    def __init__(self, files: Files, path: str, data: bytearray, mode: str) -> None:
        super().__init__(files, path, data, mode)
        self._files = files

    def will_change(self, size: int) -> None:
        here, table = view_here(), self._files.table
        # The file may have been renamed or removed since it was opened.
        for path in [self.path] if self.path in table and table[self.path].data is self.data else list(table):
            if table[path].data is self.data:
                self._files.change(path, here.steps if here and here.files is self._files else (), size)


class Files(Tree):
    """The agent's own files. The node stores the changes when the run completes."""

    def __init__(self, transport: Transport, run: Mapping[str, Any]) -> None:
        self.lock = threading.RLock()
        self.is_closed = False
        self.is_off = False
        """File calls go to the system, also if another mesh of this process has patched them."""
        self.transport, self._run = transport, run
        self._table: dict[str, File] | None = None
        self._changed: set[str] = set()
        self._emptied: set[str] = set()
        self._orders: dict[str, int] = {}

    @property
    def tree(self) -> Tree:
        """Where file calls go."""
        return self

    def flush(self, step: set[str] | None = None) -> None:
        """Stores the shared files that the step, or else the run, has left open."""

    def discard(self, step: set[str]) -> None:
        """Drops the changes to the shared files that the step has left open."""

    def check_is_open(self) -> None:
        if self.is_closed:
            raise failure(errno.ESTALE, "", "the run that this thread belongs to has ended")

    def check_may_write(self, path: str) -> None:
        if self._run.get("ephemeral"):
            raise failure(errno.EROFS, path, "an ephemeral run stores nothing")

    @property
    def table(self) -> dict[str, File]:
        self.check_is_open()
        if self._table is None and (stored := in_process.get(self.transport.nodes[0].socket or "")):
            files = stored(self._run["agent"], self._run.get("session"))
            self._table = {path: File(len(data), 0, bytearray(data)) for path, data in files.items()}
        if self._table is None:
            self._table = {
                each["path"]: File(each["size"], seconds(each["modified"])) for each in self._fetch("").json()["files"]
            }
        return self._table

    def is_directory(self, path: str) -> bool:
        return not path or any(each.startswith(path + "/") for each in (*self.table, *self._emptied))

    def lookup(self, path: str) -> File | None:
        return self.table.get(path)

    def children(self, path: str) -> dict[str, File | None]:
        prefix = path + "/" if path else ""
        below = (each[len(prefix) :] for each in (*self.table, *self._emptied) if each.startswith(prefix))
        return {name: self.table.get(prefix + name) for name in {each.partition("/")[0] for each in below} - {""}}

    def open(self, path: str, mode: str, steps: Steps) -> OpenFile:
        exists = path in self.table
        if "x" in mode and exists:
            raise failure(errno.EEXIST, path)
        data = self.read(path) if "r" in mode or ("a" in mode and exists) else self.create(path, steps)
        return _OwnFile(self, path, data, mode)

    def move(self, source: str, target: str, steps: Steps) -> None:
        data = self.read(source)
        # Removed first, so that the file does not count twice against the limits.
        self._drop(source, steps)
        try:
            self.create(target, steps, data)
        except OSError:
            self.create(source, steps, data)
            raise

    def read(self, path: str) -> bytearray:
        file = self.find(path)
        if file.data is None:
            file.data = bytearray(self._fetch(path).body if file.size else b"")
        return file.data

    def create(self, path: str, steps: Steps, data: bytearray | None = None) -> bytearray:
        """Replaces a file. Its directories need not exist."""
        if not path.endswith("/") and self.is_directory(path):
            raise failure(errno.EISDIR, path)
        if any(each in self.table for each in ancestors(path)):
            raise failure(errno.ENOTDIR, path)
        check_name(path)
        if path not in self.table and len(self.table) >= COUNT_MAX:
            raise failure(errno.ENOSPC, path, f"/state has room for {COUNT_MAX} files and directories{_MORE_ROOM}")
        data = bytearray() if data is None else data
        self.change(path, steps, len(data))
        self.table[path] = File(len(data), time.time(), data)
        return data

    def remove(self, path: str, steps: Steps) -> None:
        if not path.endswith("/"):
            self.find(path)
        self._drop(path, steps)

    def _drop(self, path: str, steps: Steps) -> None:
        self.change(path, steps, 0)
        self.table.pop(path, None)
        self._emptied.discard(path)
        # A directory that existed only through its files can still be listed and removed in this execution.
        if parent := path.rstrip("/").rpartition("/")[0]:
            self._emptied.add(parent + "/")

    def change(self, path: str, steps: Steps, size: int) -> None:
        """Notes that a file is about to have this size."""
        self.check_may_write(path)
        table = self.table
        file = table.get(path)
        grows = size > (file.size if file and path in self._changed else 0)
        if (
            grows
            and size + sum(table[each].size for each in self._changed if each in table and each != path) > BYTES_MAX
        ):
            raise failure(errno.EFBIG, path, f"the files that one run writes have at most 16 MiB together{_MORE_ROOM}")
        if file:
            file.size, file.modified = size, time.time()
        for changed in (self._changed, *steps):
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
                    self._drop(path, view.steps)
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
        # Without a session, an end user's runs have files of their own. An older node knows no users.
        has_user = self._run.get("user") is not None and not self._run.get("ephemeral")
        query = {**scope_query(self._run), "run": self._run["run"] if has_user else None}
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
