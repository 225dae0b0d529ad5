"""One execution's view of `/state`: the stored files, which are read on demand, and its own changes on top."""

from __future__ import annotations

import asyncio
import base64
import contextvars
import errno
import json
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from .. import _threads
from .._derived_keys import digest
from .._errors import MeshError, NotFound
from .._network._http import Response, Transport, segment
from ._bases import Bases
from ._edits import Edits, Version, Writer
from ._tree import File, OpenFile, Steps, Tree, ancestors, check_name, failure, only_appends, parent

#: Tells the node that the worker follows `workspace` in a `run` frame, and takes the list of applied writes.
FEATURE = "workspace"
COUNT_MAX = 500
BYTES_MAX = 16 << 20
_PAGE_ENTRIES = 50_000
_MORE_ROOM = '; AgentMesh(state="shared") has room for more'
#: Among a step's writes, this is no file. It tells a replay what the chats inside the step gave to the workspace.
_WORKSPACE = "/"
#: With this order, that entry has the run's `Bases` instead. The SDK of 0.7.0 passes over it as outdated.
_BASES_ORDER = -1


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
    # An empty owner is the admin token.
    return {"session": run.get("session"), "owner": run["owner"] or "" if "owner" in run else None}


def seconds(time: str) -> float:
    return datetime.fromisoformat(time[:-1] + "+00:00").timestamp()


class _OwnFile(OpenFile):
    def __init__(self, files: Files, path: str, data: bytearray, mode: str) -> None:
        super().__init__(files, path, data, mode)
        self._files = files

    def path_in(self, table: Mapping[str, File]) -> str | None:
        """The file may have been renamed or removed since it was opened."""
        if self.path in table and table[self.path].data is self.data:
            return self.path
        return next((path for path, file in table.items() if file.data is self.data), None)

    @property
    def _steps(self) -> Steps:
        return here.steps if (here := view_here()) and here.files is self._files else ()

    def will_change(self, size: int) -> None:
        if (path := self.path_in(self._files.table)) is not None:
            kept = len(self.data) if only_appends(self.mode) and size >= len(self.data) else None
            self._files.change(path, self._steps, size, kept)

    def write(self, data: Any, /) -> int:
        with self._lock:
            offset, count = len(self.data), super().write(data)
            if only_appends(self.mode) and (path := self.path_in(self._files.table)) is not None:
                self._files.edits.note_append(path, self._steps, offset, bytes(self.data[offset:]))
            return count


class _Table(dict[str, File]):
    """Files by path. `put` and `drop` keep an index of the directories, since a workspace has up to 500,000 paths."""

    def __init__(self, files: Mapping[str, File]) -> None:
        super().__init__(files)
        self.directories: dict[str, set[str]] = {"": set()}
        """The names in each. A directory's path and its name end with `/`."""
        for path in files:
            self._index(path)

    def put(self, path: str, file: File) -> None:
        self[path] = file
        self._index(path)

    def drop(self, path: str) -> None:
        """A directory that existed only through its files stays, so that it can be listed and removed."""
        self.pop(path, None)
        if not self.directories.get(path):
            self._index(path)
            self.directories.pop(path, None)
            directory = parent(path)
            self.directories[directory].remove(path[len(directory) :])

    def _index(self, path: str) -> None:
        if path.endswith("/"):
            self.directories.setdefault(path, set())
        while path:
            directory = parent(path)
            if (name := path[len(directory) :]) in (names := self.directories.setdefault(directory, set())):
                return
            names.add(name)
            path = directory


def _mark(content: object) -> dict[str, str]:
    return {"data": base64.b64encode(json.dumps(content).encode()).decode()}


def _bases_in(writes: Mapping[str, Mapping[str, Any]]) -> dict[str, str]:
    mark = writes.get(_WORKSPACE, {})
    return dict(json.loads(base64.b64decode(mark["data"]))) if mark.get("order") == _BASES_ORDER else {}


class Files(Tree):
    """The agent's own files. The node stores the changes when the run completes, or when a chat's tools need them."""

    def __init__(self, transport: Transport, run: Mapping[str, Any]) -> None:
        self.lock = threading.RLock()
        self.is_closed = False
        self.is_off = False
        """File calls go to the system, also if another mesh of this process has patched them."""
        self.may_have_ended = "undo" in run
        """The execution may be the replay of a run that is no longer open."""
        self.is_lent = bool(run.get("workspace"))
        """The files are the workspace of the run's parent, and not the agent's own."""
        self.transport, self._run = transport, run
        self._table: _Table | None = None
        self._changed: dict[str, Steps] = {}
        """The writes that the node has not applied, each with the steps around it that are not recorded yet."""
        self._orders: dict[str, int] = {}
        self._bases = Bases()
        self.edits = Edits()
        self._kept: dict[str, int | None] = {}
        """For each changed file, its size before the run's appends, or None if the run has done more than append."""
        self._step: str | None = None
        """The stored files are the run's workspace after this step, in every execution."""
        self._table_step: str | None = None
        self._is_workspace = False
        self._open: weakref.WeakSet[_OwnFile] | None = None
        """Created on demand, since most runs open no file."""

    @property
    def tree(self) -> Tree:
        """Where file calls go."""
        return self

    @property
    def can_join_workspace(self) -> bool:
        has_workspace = self.is_lent or self._run.get("session") is not None
        return has_workspace and not self.is_off and not self._run.get("ephemeral")

    @property
    def _may_overlap(self) -> bool:
        """Other runs may change the files meanwhile."""
        return not self.is_lent and self._run.get("session") is None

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
    def table(self) -> _Table:
        self.check_is_open()
        if self._table is None and (stored := in_process.get(self.transport.nodes[0].socket or "")):
            files = stored(self._run["agent"], self._run.get("session"))
            self._table = _Table({path: File(len(data), 0, bytearray(data)) for path, data in files.items()})
        if self._table is None or self._table_step != self._step:
            self._table, self._table_step = self._load(), self._step
        return self._table

    def _load(self) -> _Table:
        """The stored files, with the writes that the node has not applied."""
        pages = [self._fetch("").json()]
        while pages[-1].get("next"):
            pages.append(self._fetch("", pages[-1]["next"]).json())
        listed = (each for page in pages for each in page["files"])
        table = _Table({each["path"]: File(each["size"], seconds(each["modified"])) for each in listed})
        self._is_workspace = self.is_lent or self._step is not None or len(table) > COUNT_MAX
        for path in sorted(self._changed, reverse=True):
            if self._table and path in self._table:
                table.put(path, self._table[path])
            else:
                table.drop(path)
        return table

    def is_directory(self, path: str) -> bool:
        return not path or path + "/" in self.table.directories

    def lookup(self, path: str) -> File | None:
        if (file := self.table.get(path)) is None:
            self._note_read(path, None)
        return file

    def _note_read(self, path: str, data: bytearray | None) -> None:
        if self._may_overlap and path not in self._changed and path not in self._bases:
            self._bases.note(path, "" if data is None else digest(bytes(data)))

    def children(self, path: str) -> dict[str, File | None]:
        prefix = path + "/" if path else ""
        names = [name.rstrip("/") for name in self.table.directories.get(prefix, ())]
        if self._may_overlap:
            own = (each[len(prefix) :].rstrip("/") for each in self._changed if parent(each) == prefix)
            self._bases.note_listing(prefix, {*names, *own})
        return {name: self.table.get(prefix + name) for name in names}

    def open(self, path: str, mode: str, steps: Steps) -> OpenFile:
        exists = path in self.table
        if "x" in mode and exists:
            raise failure(errno.EEXIST, path)
        if not exists and "w" not in mode:
            self._note_read(path, None)
        if "r" in mode or ("a" in mode and exists):
            data = self.read(path)
        else:
            data = self.create(path, steps, kept=0 if only_appends(mode) else None)
        self._open = self._open or weakref.WeakSet()
        self._open.add(file := _OwnFile(self, path, data, mode))
        return file

    def move(self, source: str, target: str, steps: Steps) -> None:
        data, file = self.read(source), self.find(source)
        unchanged = [each for each in steps if source not in each]
        writers = self._changed.get(source)
        # Removed first, so that the file does not count twice against the limits.
        self._drop(source, steps)
        try:
            self.create(target, steps, data)
        except OSError:
            # Without a write, since a file of a workspace may be larger than a run may write.
            self.table.put(source, file)
            file.size = len(data)
            for changed in unchanged:
                changed.remove(source)
            if writers is None:
                del self._changed[source]
            else:
                self._changed[source] = writers
            raise

    def read(self, path: str) -> bytearray:
        file = self.find(path)
        if file.data is None:
            file.data = bytearray(self._fetch(path).body if file.size else b"")
        self._note_read(path, file.data)
        return file.data

    def create(self, path: str, steps: Steps, data: bytearray | None = None, kept: int | None = None) -> bytearray:
        """Replaces a file. Its directories need not exist."""
        if not path.endswith("/") and self.is_directory(path):
            raise failure(errno.EISDIR, path)
        if any(each in self.table for each in ancestors(path)):
            raise failure(errno.ENOTDIR, path)
        check_name(path)
        if path not in self.table and len(self.table) >= COUNT_MAX:
            if not self._is_workspace:
                raise failure(errno.ENOSPC, path, f"/state has room for {COUNT_MAX} files and directories{_MORE_ROOM}")
            if len(self._changed.keys() & self.table.keys()) >= COUNT_MAX:
                raise failure(errno.ENOSPC, path, f"a function writes at most {COUNT_MAX} files and directories")
        data = bytearray() if data is None else data
        self.change(path, steps, len(data), kept)
        self.table.put(path, File(len(data), time.time(), data))
        return data

    def remove(self, path: str, steps: Steps) -> None:
        if not path.endswith("/"):
            self.find(path)
        self._drop(path, steps)

    def _drop(self, path: str, steps: Steps) -> None:
        self.change(path, steps, 0)
        self.table.drop(path)

    def change(self, path: str, steps: Steps, size: int, kept: int | None = None) -> None:
        """Notes that a file is about to have this size. For an append, `kept` is its present size."""
        self.check_may_write(path)
        table = self.table
        file = table.get(path)
        grows = size > (file.size if file and path in self._changed else 0)
        if (
            grows
            and size + sum(table[each].size for each in self._changed if each in table and each != path) > BYTES_MAX
        ):
            raise failure(errno.EFBIG, path, f"the files that one run writes have at most 16 MiB together{_MORE_ROOM}")
        if (kept is None or file is None) and (writer := self.edits.first_to_replace(path, steps)) is not None:
            self.edits.note_version(path, writer.names, self.version_of(path))
        self.edits.note_other(path, steps)
        if file:
            file.size, file.modified = size, time.time()
        self._note_change(path, steps, None if kept is None else self._kept.get(path, kept))

    def _note_change(self, path: str, steps: Steps, kept: int | None) -> None:
        self._changed[path], self._kept[path] = steps, kept
        for changed in steps:
            changed.add(path)

    def version_of(self, path: str) -> Version:
        file = self.table.get(path)
        data = None if file is None or file.data is None else bytes(file.data)
        return Version(file, data, self._kept.get(path, file.size if file else 0))

    def take_back(self, writer: Writer, steps: Steps) -> None:
        """Undoes the edits of the writer's earlier executions."""
        with self.lock:
            for path, edit in self.edits.take(writer):
                if (before := edit.before) is None:
                    if path not in self.table or not edit.cut_from(data := self.read(path)):
                        continue
                    kept = self._kept.get(path) if path in self._changed else None
                    self.table[path].size = len(data)
                    self._note_change(path, steps, kept if kept is not None and kept <= len(data) else None)
                    continue
                self._note_change(path, steps, before.kept)
                if before.file is None:
                    self.table.drop(path)
                    continue
                self.table.put(path, file := before.file)
                file.data = bytearray() if file.data is None else file.data
                file.data[:] = self._fetch(path).body if before.data is None else before.data
                file.size = len(file.data)

    def note_recorded(self, step: set[str], fields: Mapping[str, Any], around: Steps) -> None:
        """The node has the step's `step_fields`."""
        with self.lock:
            self._bases.note_recorded(_bases_in(fields.get("files", {})), around)
            for path in step & self._changed.keys():
                self._changed[path] = tuple(each for each in self._changed[path] if each is not step)

    def has_unrecorded_reads(self, view: View) -> bool:
        with self.lock:
            return bool(self._bases.unrecorded(view.steps))

    def pending(self, view: View) -> dict[str, dict[str, str]]:
        """The writes that a chat can give to the workspace. Those of a step beside it wait until that is recorded."""
        around = set(map(id, view.steps))
        with self.lock:
            return {path: self._write(path) for path, by in self._changed.items() if around.issuperset(map(id, by))}

    def follow_workspace(self, key: str, writes: Mapping[str, Mapping[str, str]], view: View) -> None:
        """The step with this key has applied the writes."""
        with self.lock:
            self._follow(key, [path for path, write in writes.items() if self._write(path) == write], view)

    def _follow(self, key: str, applied: Iterable[str], view: View) -> None:
        for path in (_WORKSPACE, *applied):
            self._changed.pop(path, None)
            for changed in view.steps:
                changed.add(path)
        if key == self._step:
            return
        old: dict[str, File] = self._table or {}
        self._step = key
        # A file that the function has left open gets its new content in place.
        for file in list(self._open or ()):
            if not file.closed and (name := file.path_in(old)) is not None and name in self.table:
                file.data[:] = self.read(name)
                self.table[name].data = file.data

    def step_fields(self, changed: set[str], around: Steps) -> dict[str, Any]:
        """For the `end` frame of a step."""
        with self.lock:
            writes = {path: self._write(path) for path in changed if path in self._changed}
            if applied := sorted(changed - writes.keys()):
                writes[_WORKSPACE] = _mark([self._step, applied])
            for path in writes:
                self._orders[path] = self._orders.get(path, 0) + 1
            files = {path: {**each, **self._basis(path), "order": self._orders[path]} for path, each in writes.items()}
            if bases := self._bases.unrecorded(around):
                files[_WORKSPACE] = {**_mark(bases), "order": _BASES_ORDER}
            return {"files": files} if files else {}

    def finish_fields(self) -> dict[str, Any]:
        if not self._changed:
            return {}
        with self.lock:
            return {"files": {path: {**self._write(path), **self._basis(path)} for path in self._changed}}

    def replay(self, writes: Mapping[str, Mapping[str, Any]], view: View, *, is_step: bool = True) -> None:
        """Applies what a recorded step wrote, except where a step that ended after it was replayed first."""
        with self.lock:
            self._bases.note_recorded(_bases_in(writes), view.steps)
            if (mark := writes.get(_WORKSPACE)) and mark["order"] >= self._orders.get(_WORKSPACE, 0):
                self._orders[_WORKSPACE] = mark["order"]
                key, applied = json.loads(base64.b64decode(mark["data"]))
                self._follow(key, applied, view)
            # A directory is removed after its content.
            for path in sorted(writes.keys() - {_WORKSPACE}, reverse=True):
                write = writes[path]
                for changed in view.steps:
                    changed.add(path)
                if write["order"] < self._orders.get(path, 0):
                    continue
                self._orders[path] = write["order"]
                if is_step:
                    self.edits.note_other(path, (*view.steps, set()))
                if "base" in write:
                    self._bases.note(path, write["base"])
                if write.get("data") is None:
                    self.check_may_write(path)
                    self._note_change(path, view.steps, None)
                    self.table.drop(path)
                    continue
                # In place, because the handler may have the file open.
                self.table.put(path, file := self.table.get(path) or File(0, 0))
                file.data = bytearray() if file.data is None else file.data
                file.data[:] = base64.b64decode(write["data"])
                file.size, file.modified = len(file.data), time.time()
                self._changed[path] = view.steps
                self._kept[path] = file.size - write["appended"] if "appended" in write else None

    def _write(self, path: str) -> dict[str, str]:
        file = None if self._table is None else self._table.get(path)
        return {} if file is None else {"data": base64.b64encode(file.data or b"").decode()}

    def _basis(self, path: str) -> dict[str, str | int]:
        """What the node needs to merge the write with those of overlapping runs, or to refuse it."""
        basis: dict[str, str | int] = {} if (base := self._bases.of(path)) is None else {"base": base}
        file = None if self._table is None else self._table.get(path)
        if self._may_overlap and file is not None and (kept := self._kept.get(path)) is not None:
            basis["appended"] = len(file.data or b"") - kept
        return basis

    def _fetch(self, path: str, first: str | None = None) -> Response:
        """Blocks, like a real file call. The caller may be on the event loop, so a thread makes the request."""
        route = f"/v1/agents/{segment(self._run['agent'])}/files" + (f"/{segment(path)}" if path else "")
        # Without a session, an end user's runs have files of their own.
        has_user = self._run.get("user") is not None and not self._run.get("ephemeral")
        # A retry begins with the files that the first run began with, whatever that one has given to the session.
        is_retry = self.can_join_workspace and self._run.get("earlier") and self._run.get("conversation")
        names_run = has_user or self.is_lent or self._step or (is_retry and not self.may_have_ended)
        run = self._run["run"] if names_run else None
        query = {**scope_query(self._run), "run": run, "step": self._step, "from": first}
        # Only a node with workspaces has a second page, and an older one would refuse this limit.
        query["limit"] = None if first is None else _PAGE_ENTRIES
        transport = self.transport.fork()

        async def get() -> Response:
            try:
                return await transport.request("GET", route, query=query, timeout=120, is_file=True)
            finally:
                await transport.close()

        try:
            return _threads.outside_run(lambda: asyncio.run(get()))
        except MeshError as error:
            raise failure(errno.ENOENT if isinstance(error, NotFound) else errno.EIO, path, str(error)) from error
