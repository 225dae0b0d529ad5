"""The files that actors share. A file is stored when it is closed, and others see it at once.

A write replaces only the revision that the execution has read, so no update is lost.
"""

from __future__ import annotations

import contextlib
import errno
import itertools
import random
import time
from collections import Counter
from collections.abc import Iterator

from ._files import Files, view_here
from ._tree import File, OpenFile, Steps, Tree, ancestors, check_name, failure, only_appends
from ._volume import Listed, Volume

FILE_BYTES_MAX = 100 << 20
#: How long a change is repeated while others come first.
CONFLICT_SECONDS = 120
_PAGE = 1000
#: After so many writes to a directory, one listing replaces the request with which each write looks for a subdirectory.
_WRITES_BEFORE_LISTING = 8
_jitter = random.Random()


class WriteConflict(FileExistsError):
    """Another run has changed the file since this one read it."""


def pause(conflicts: int) -> float:
    return _jitter.uniform(0, min(0.02 * 2.0 ** min(conflicts, 10), 2))


def _tries(path: str) -> Iterator[None]:
    deadline = time.monotonic() + CONFLICT_SECONDS
    for conflicts in itertools.count():
        yield
        if time.monotonic() > deadline:
            raise failure(errno.EBUSY, path, f"other runs have kept changing the file for {CONFLICT_SECONDS} s")
        time.sleep(pause(conflicts))


class _Reads:
    """The revisions that an execution has read, with 0 where it has found no file.

    A step's own read counts first, so that concurrent steps do not overwrite each other's updates either.
    """

    def __init__(self) -> None:
        self._latest: dict[str, int] = {}
        self._of_steps: dict[int, tuple[set[str], dict[str, int]]] = {}

    def here(self) -> list[dict[str, int]]:
        if (view := view_here()) is None or not view.steps:
            return [self._latest]
        return [self._of_steps.setdefault(id(view.steps[-1]), (view.steps[-1], {}))[1], self._latest]

    def get(self, path: str) -> int | None:
        return next((revision for reads in self.here() if (revision := reads.get(path)) is not None), None)

    def note(self, path: str, revision: int | None) -> None:
        for reads in self.here():
            if revision is None:
                reads.pop(path, None)
            else:
                reads[path] = revision

    def forget(self, step: set[str]) -> None:
        for path in self._of_steps.pop(id(step), (step, {}))[1]:
            self._latest.pop(path, None)


class _SharedFile(OpenFile):
    def __init__(self, tree: SharedFiles, path: str, data: bytearray, mode: str, revision: int | None) -> None:
        super().__init__(tree, path, data, mode)
        self._tree, self._is_abandoned = tree, False
        self.revision = revision
        """What the next store must replace; None for anything."""
        self.stored_size, self.reads = len(data), tree.reads.here()
        self.has_changes = False
        self.only_appends = only_appends(mode)
        self.step: set[str] | None = None

    def will_change(self, size: int) -> None:
        if size > FILE_BYTES_MAX:
            self._tree.forget(self)
            raise failure(errno.EFBIG, self.path, f"a file has at most {FILE_BYTES_MAX >> 20} MiB")
        self.only_appends = self.only_appends and size >= len(self.data)
        view = view_here()
        self._tree.note_change(self, view.steps if view else ())

    def _dealloc_warn(self, source: object) -> None:
        """A text file calls this before the garbage collector closes it, which would swallow an error."""
        self._is_abandoned = True

    def __del__(self) -> None:
        """The run has stored or dropped the changes."""

    def close(self) -> None:
        try:
            if not self.closed and not self._is_abandoned:
                self._tree.store(self)
        finally:
            super().close()


class SharedFiles(Tree):
    is_flat = True

    def __init__(self, volume: Volume, execution: Files) -> None:
        # Threads do not wait for each other's requests.
        self.lock = contextlib.nullcontext()
        self._stored, self._execution = volume, execution
        self.reads = _Reads()
        self._unstored: dict[str, _SharedFile] = {}
        self._parents: set[str] = set()
        """Paths that were no files."""
        self._emptied: set[str] = set()
        self._writes: Counter[str] = Counter()
        self._subdirectories: dict[str, set[str]] = {}

    @property
    def _volume(self) -> Volume:
        self._execution.check_is_open()
        return self._stored

    def lookup(self, path: str) -> File | None:
        if (file := self._unstored.get(path)) is not None:
            return File(len(file.data), time.time())
        if (found := self._listed(path)) is None:
            self.reads.note(path, 0)
        elif self.reads.get(path) == 0:
            self.reads.note(path, None)
        return found.file if found else None

    def is_directory(self, path: str) -> bool:
        if not path or any(each.startswith(path + "/") for each in (*self._unstored, *self._emptied)):
            return True
        return self._first(path + "/") is not None

    def children(self, path: str) -> dict[str, File | None]:
        prefix, found = path + "/" if path else "", dict[str, File | None]()

        def add(path: str, file: File | None) -> None:
            name, slash, _ = path[len(prefix) :].partition("/")
            if name and path.startswith(prefix):
                found[name] = None if slash else file

        first: str | None = ""
        while first is not None:
            files, first = self._volume.page(prefix, first, _PAGE)
            for each in files:
                add(each.path, each.file)
            name, slash, _ = (first or "")[len(prefix) :].partition("/")
            if slash and name in found:
                # The rest of that directory is skipped: "0" follows "/".
                first = f"{prefix}{name}0"
        for directory in tuple(self._emptied):
            add(directory, None)
        for file in tuple(self._unstored.values()):
            add(file.path, File(len(file.data), time.time()))
        return found

    def open(self, path: str, mode: str, steps: Steps) -> OpenFile:
        self._store_path(path)
        if "r" in mode:
            data, read = self._get(path)
            self.reads.note(path, read)
            if data is None:
                raise self.missing(path)
            return _SharedFile(self, path, bytearray(data), mode, read)
        self._check_place(path)
        if "x" in mode and self._listed(path):
            raise failure(errno.EEXIST, path)
        if "x" in mode and self.reads.get(path):
            self.reads.note(path, 0)
        data, revision = self._get(path) if "a" in mode else (None, 0 if "x" in mode else self.reads.get(path))
        file = _SharedFile(self, path, bytearray(data or b""), mode, revision)
        if data is None:
            self.note_change(file, steps)
        return file

    def remove(self, path: str, steps: Steps) -> None:
        """Of several runs that remove one file, only one succeeds."""
        self._execution.check_may_write(path)
        self._store_path(path)
        for _ in _tries(path):
            if (found := self._listed(path)) is None:
                if path.endswith("/"):
                    break
                raise self.missing(path)
            with contextlib.suppress(FileExistsError):
                self._volume.delete(path, found.revision)
                break
        self.reads.note(path, None)
        self._emptied.discard(path)
        # A directory that existed only through its files can still be listed and removed in this execution.
        if parent := path.rstrip("/").rpartition("/")[0]:
            self._emptied.add(parent + "/")

    def move(self, source: str, target: str, steps: Steps) -> None:
        with self.open(source, "r", steps) as old:
            data = old.data
        with self.open(target, "w", steps) as new:
            new.data = data
        self.remove(source, steps)

    def note_change(self, file: _SharedFile, steps: Steps) -> None:
        self._execution.check_may_write(file.path)
        if self._unstored.get(file.path) is not file:
            self._store_path(file.path)
        file.has_changes, file.step = True, steps[-1] if steps else None
        self._unstored[file.path] = file

    def forget(self, file: _SharedFile) -> None:
        file.has_changes = False
        if self._unstored.get(file.path) is file:
            self._unstored.pop(file.path, None)

    def left_open(self, step: set[str] | None) -> list[_SharedFile]:
        return [file for file in tuple(self._unstored.values()) if step is None or file.step is step]

    def store(self, file: _SharedFile) -> None:
        if not file.has_changes:
            return
        self.forget(file)
        for _ in _tries(file.path):
            try:
                revision = self._volume.put(file.path, bytes(file.data), file.revision)
                break
            except FileExistsError:
                if "x" in file.mode and file.revision == 0:
                    raise failure(errno.EEXIST, file.path) from None
                if not file.only_appends:
                    reason = "another run has changed the file since this one read it"
                    raise WriteConflict(errno.EEXIST, reason, file.name) from None
            # What was appended goes after what the others have appended.
            current, file.revision = self._get(file.path)
            file.data[: file.stored_size], file.stored_size = current or b"", len(current or b"")
        if file.revision is not None:
            for reads in file.reads:
                if reads.get(file.path) == file.revision:
                    reads[file.path] = revision
            file.revision = revision
        file.stored_size = len(file.data)

    def _store_path(self, path: str) -> None:
        if (file := self._unstored.get(path)) is not None:
            self.store(file)

    def _check_place(self, path: str) -> None:
        check_name(path)
        if not path.endswith("/") and self._may_be_directory(path) and self.is_directory(path):
            raise failure(errno.EISDIR, path)
        for parent in ancestors(path):
            if parent not in self._parents and (parent in self._unstored or self._listed(parent)):
                raise failure(errno.ENOTDIR, path)
            self._parents.add(parent)

    def _may_be_directory(self, path: str) -> bool:
        prefix = path[: path.rfind("/") + 1]
        self._writes[prefix] += 1
        if self._writes[prefix] == _WRITES_BEFORE_LISTING:
            files, more = self._volume.page(prefix, "", _PAGE)
            if more is None:
                self._subdirectories[prefix] = {parent for each in files for parent in ancestors(each.path)}
        known = self._subdirectories.get(prefix)
        return known is None or path in known or path in self._parents

    def _get(self, path: str) -> tuple[bytes | None, int]:
        with contextlib.suppress(FileNotFoundError):
            if path and _is_valid(path):
                return self._volume.get(path)
        return None, 0

    def _listed(self, path: str) -> Listed | None:
        found = self._first(path) if path else None
        return found if found and found.path == path else None

    def _first(self, prefix: str) -> Listed | None:
        first: str | None = "" if _is_valid(prefix.rstrip("/")) else None
        while first is not None:
            files, first = self._volume.page(prefix, first, 1)
            if files:
                return files[0]
        return None


def _is_valid(path: str) -> bool:
    try:
        check_name(path)
    except OSError:
        return False
    return True
