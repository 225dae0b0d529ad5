"""Python's file calls for paths below `/state`. Each takes the view and the path, and then its usual arguments."""

from __future__ import annotations

import contextlib
import errno
import io
import os
import stat as modes
import sys
import zlib
from collections.abc import Iterator
from typing import IO, Any

from ._files import View, failure, view_here


class OpenFile(io.BufferedIOBase):
    """It has no buffer, so a write belongs to the step that makes it."""

    def __init__(self, view: View, path: str, data: bytearray, mode: str) -> None:
        self.name, self.mode = "/state/" + path, mode
        self._files, self._path, self._data = view.files, path, data
        self._position = len(data) if "a" in mode else 0

    def readable(self) -> bool:
        return "r" in self.mode or "+" in self.mode

    def writable(self) -> bool:
        return "r" not in self.mode or "+" in self.mode

    def seekable(self) -> bool:
        return True

    def read(self, size: int | None = -1, /) -> bytes:
        self._check(self.readable(), "readable")
        chunk = bytes(self._data[self._position : None if size is None or size < 0 else self._position + size])
        self._position += len(chunk)
        return chunk

    read1 = read

    def readline(self, size: int | None = -1, /) -> bytes:
        length = (self._data.find(b"\n", self._position) + 1 or len(self._data)) - self._position
        return self.read(max(0, length if size is None or size < 0 else min(size, length)))

    def write(self, data: Any, /) -> int:
        chunk = bytes(memoryview(data))
        with self._files.lock:
            start = len(self._data) if "a" in self.mode else self._position
            self._resize(max(len(self._data), start + len(chunk)))
            self._position = start + len(chunk)
            self._data[start : self._position] = chunk
        return len(chunk)

    def truncate(self, size: int | None = None, /) -> int:
        with self._files.lock:
            self._resize(self._position if size is None else size)
            return len(self._data)

    def seek(self, offset: int, whence: int = 0, /) -> int:
        self._check(True, "")
        if (position := offset + (0, self._position, len(self._data))[whence]) < 0:
            raise failure(errno.EINVAL, self._path)
        self._position = position
        return position

    def _resize(self, size: int) -> None:
        self._check(self.writable(), "writable")
        here, table = view_here(), self._files.table
        # The file may have been renamed or removed since it was opened.
        for path in [self._path] if self._path in table and table[self._path].data is self._data else list(table):
            if table[path].data is self._data:
                self._files.change(path, here if here and here.files is self._files else View(self._files), size)
        self._data.extend(bytes(max(0, size - len(self._data))))
        del self._data[size:]

    def _check(self, is_allowed: bool, what: str) -> None:
        if self.closed:
            raise ValueError("I/O operation on closed file")
        if not is_allowed:
            raise io.UnsupportedOperation(f"not {what}")


class Entry:
    """What `os.scandir` yields."""

    def __init__(self, directory: Any, name: str, status: os.stat_result) -> None:
        self.name: Any = os.fsencode(name) if isinstance(directory, bytes) else name
        self.path, self._status = os.path.join(directory, self.name), status

    def __fspath__(self) -> Any:
        return self.path

    def stat(self, *, follow_symlinks: bool = True) -> os.stat_result:
        return self._status

    def inode(self) -> int:
        return self._status.st_ino

    def is_dir(self, *, follow_symlinks: bool = True) -> bool:
        return modes.S_ISDIR(self._status.st_mode)

    def is_file(self, *, follow_symlinks: bool = True) -> bool:
        return not self.is_dir()

    def is_symlink(self) -> bool:
        return False

    is_junction = is_symlink


class Entries(contextlib.AbstractContextManager["Entries"]):
    def __init__(self, entries: list[Entry]) -> None:
        self._rest = iter(entries)

    def __iter__(self) -> Iterator[Entry]:
        return self

    def __next__(self) -> Entry:
        return next(self._rest)

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._rest = iter(())


def open_file(
    view: View,
    path: str,
    mode: str = "r",
    buffering: int = -1,
    encoding: str | None = None,
    errors: str | None = None,
    newline: str | None = None,
    closefd: bool = True,
    opener: object = None,
) -> IO[Any] | OpenFile:
    kinds = set(mode) & set("rwxa")
    if set(mode) - set("rwxabt+") or len(kinds) != 1 or {"b", "t"} <= set(mode):
        raise ValueError(f"invalid mode: {mode!r}")
    if opener is not None:
        open_descriptor(view, path)
    exists = path in view.files.table
    if "x" in mode and exists:
        raise failure(errno.EEXIST, path)
    data = view.files.read(path) if "r" in mode or ("a" in mode and exists) else view.files.create(path, view)
    file = OpenFile(view, path, data, mode)
    if "b" in mode:
        return file
    text = io.TextIOWrapper(file, encoding or "utf-8", errors, newline, write_through=True)
    text.mode = mode  # type: ignore[misc]
    return text


def open_descriptor(view: View, path: str, *_: object, **__: object) -> None:
    raise failure(errno.ENOTSUP, path, "files below /state have no descriptors; use open()")


def stat(view: View, path: str, **_: object) -> os.stat_result:
    file = None if view.files.is_directory(path) else view.files.find(path)
    mode, size, modified = (
        (modes.S_IFREG | 0o644, file.size, file.modified) if file else (modes.S_IFDIR | 0o755, 0, 0.0)
    )
    times = {f"st_{name}time": modified for name in "amc"} | {
        f"st_{name}time_ns": int(modified * 1e9) for name in "amc"
    }
    inode = zlib.crc32(path.encode(errors="replace"))
    if sys.platform == "win32":
        owner = (0, 0)
    else:
        owner = (os.getuid(), os.getgid())
    return os.stat_result((mode, inode, 0, 1, *owner, size, *[int(modified)] * 3), times)


def access(view: View, path: str, mode: int, **_: object) -> bool:
    return view.files.is_directory(path) or (path in view.files.table and not mode & os.X_OK)


def set_attribute(view: View, path: str, *_: object, **__: object) -> None:
    """Permissions and times are not kept."""
    stat(view, path)


def listxattr(view: View, path: str, **_: object) -> list[str]:
    stat(view, path)
    return []


def listdir(view: View, path: str, given: Any) -> list[Any]:
    return [os.fsencode(name) if isinstance(given, bytes) else name for name in view.files.children(path)]


def scandir(view: View, path: str, given: Any) -> Entries:
    return Entries([Entry(given, name, stat(view, os.path.join(path, name))) for name in view.files.children(path)])


def mkdir(view: View, path: str, mode: int = 0o777, **_: object) -> None:
    if access(view, path, os.F_OK):
        raise failure(errno.EEXIST, path)
    view.files.children(os.path.dirname(path))
    view.files.create(path + "/", view)


def touch(view: View, path: str, mode: int = 0o666, exist_ok: bool = True) -> None:
    if not access(view, path, os.F_OK):
        view.files.create(path, view)
    elif not exist_ok:
        raise failure(errno.EEXIST, path)


def remove(view: View, path: str, **_: object) -> None:
    view.files.find(path)
    view.files.remove(path, view)


def rmdir(view: View, path: str, **_: object) -> None:
    if view.files.children(path) or not path:
        raise failure(errno.ENOTEMPTY if path else errno.EBUSY, path)
    view.files.remove(path + "/", view)


def rmtree(view: View, path: str, ignore_errors: bool = False, *_: object, **__: object) -> None:
    with contextlib.suppress(OSError) if ignore_errors else contextlib.nullcontext():
        for child in (os.path.join(path, name) for name in view.files.children(path)):
            (rmtree if view.files.is_directory(child) else remove)(view, child)
        if path:
            rmdir(view, path)


def rename(view: View, source: str, target: str) -> None:
    files = view.files
    if not files.is_directory(source):
        data = files.read(source)
        if target != source:
            # Removed first, so that the file does not count twice against the limits.
            files.remove(source, view)
            try:
                files.create(target, view, data)
            except OSError:
                files.create(source, view, data)
                raise
    elif not source or target.startswith(source + "/"):
        raise failure(errno.EINVAL, source)
    elif target != source:
        if access(view, target, os.F_OK) and files.children(target):
            raise failure(errno.ENOTEMPTY, target)
        files.create(target + "/", view)
        for name in files.children(source):
            rename(view, f"{source}/{name}", f"{target}/{name}")
        rmdir(view, source)
