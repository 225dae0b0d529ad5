"""What an agent's own files and the shared files have in common."""

from __future__ import annotations

import abc
import contextlib
import errno
import io
import os
from dataclasses import dataclass
from typing import Any

_PATH_BYTES_MAX = 255
#: The paths that each step around a file call has changed, the innermost last.
Steps = tuple[set[str], ...]


def failure(code: int, path: str, reason: str | None = None) -> OSError:
    return OSError(code, reason or os.strerror(code), f"/state/{path}".rstrip("/"))


@dataclass
class File:
    size: int
    modified: float
    data: bytearray | None = None
    """None until it is read."""


class Tree(abc.ABC):
    """Paths are relative to `/state`. A directory from `mkdir` is an empty file whose path ends with `/`."""

    lock: contextlib.AbstractContextManager[Any]
    is_flat = False
    """As in Asya, directories only group files: a missing one lists as empty, and `makedirs` may be repeated."""

    @abc.abstractmethod
    def lookup(self, path: str) -> File | None: ...

    @abc.abstractmethod
    def is_directory(self, path: str) -> bool: ...

    @abc.abstractmethod
    def children(self, path: str) -> dict[str, File | None]:
        """By name, with None for a directory."""

    @abc.abstractmethod
    def open(self, path: str, mode: str, steps: Steps) -> OpenFile: ...

    @abc.abstractmethod
    def remove(self, path: str, steps: Steps) -> None: ...

    @abc.abstractmethod
    def move(self, source: str, target: str, steps: Steps) -> None:
        """Renames a file."""

    def find(self, path: str) -> File:
        if (file := self.lookup(path)) is None:
            raise self.missing(path)
        return file

    def missing(self, path: str) -> OSError:
        return failure(errno.EISDIR if self.is_directory(path) else errno.ENOENT, path)


def check_name(path: str) -> None:
    if not path.isprintable():
        raise failure(errno.EINVAL, path, "a name must be printable text")
    if len(path.encode()) > _PATH_BYTES_MAX:
        raise failure(errno.ENAMETOOLONG, path)


def only_appends(mode: str) -> bool:
    """The writes of a file with this mode merge with those of other runs."""
    return "a" in mode and "+" not in mode


def parent(path: str) -> str:
    return path[: path.rfind("/", 0, -1) + 1]


def ancestors(path: str) -> list[str]:
    return [path[:end] for end, letter in enumerate(path) if letter == "/"]


class OpenFile(io.BufferedIOBase):
    """It has no buffer, so a write belongs to the step that makes it."""

    def __init__(self, tree: Tree, path: str, data: bytearray, mode: str) -> None:
        self.name, self.mode = "/state/" + path, mode
        self.path, self.data = path, data
        self._lock = tree.lock
        self._position = len(data) if "a" in mode else 0

    def will_change(self, size: int) -> None:
        """Called before the file changes, with its next size."""

    def readable(self) -> bool:
        return "r" in self.mode or "+" in self.mode

    def writable(self) -> bool:
        return "r" not in self.mode or "+" in self.mode

    def seekable(self) -> bool:
        return True

    def read(self, size: int | None = -1, /) -> bytes:
        self._check(self.readable(), "readable")
        chunk = bytes(self.data[self._position : None if size is None or size < 0 else self._position + size])
        self._position += len(chunk)
        return chunk

    read1 = read

    def readline(self, size: int | None = -1, /) -> bytes:
        length = (self.data.find(b"\n", self._position) + 1 or len(self.data)) - self._position
        return self.read(max(0, length if size is None or size < 0 else min(size, length)))

    def write(self, data: Any, /) -> int:
        chunk = bytes(memoryview(data))
        with self._lock:
            start = len(self.data) if "a" in self.mode else self._position
            self._resize(max(len(self.data), start + len(chunk)))
            self._position = start + len(chunk)
            self.data[start : self._position] = chunk
        return len(chunk)

    def truncate(self, size: int | None = None, /) -> int:
        with self._lock:
            self._resize(self._position if size is None else size)
            return len(self.data)

    def seek(self, offset: int, whence: int = 0, /) -> int:
        self._check(True, "")
        if (position := offset + (0, self._position, len(self.data))[whence]) < 0:
            raise failure(errno.EINVAL, self.path)
        self._position = position
        return position

    def _resize(self, size: int) -> None:
        self._check(self.writable(), "writable")
        self.will_change(size)
        self.data.extend(bytes(max(0, size - len(self.data))))
        del self.data[size:]

    def _check(self, is_allowed: bool, what: str) -> None:
        if self.closed:
            raise ValueError("I/O operation on closed file")
        if not is_allowed:
            raise io.UnsupportedOperation(f"not {what}")
