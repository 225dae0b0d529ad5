"""Python's file calls for paths below `/state`. Each takes the view and the path, and then its usual arguments."""

from __future__ import annotations

import contextlib
import errno
import io
import os
import posixpath
import stat as modes
import sys
import zlib
from collections.abc import Iterator
from typing import IO, Any

from ._files import View
from ._tree import File, OpenFile, ancestors, failure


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
    file = view.tree.open(path, mode, view.steps)
    if "b" in mode:
        return file
    text = io.TextIOWrapper(file, encoding or "utf-8", errors, newline, write_through=True)
    text.mode = mode  # type: ignore[misc]
    return text


def open_descriptor(view: View, path: str, *_: object, **__: object) -> None:
    raise failure(errno.ENOTSUP, path, "files below /state have no descriptors; use open()")


def stat(view: View, path: str, **_: object) -> os.stat_result:
    if (file := view.tree.lookup(path)) is None and not view.tree.is_directory(path):
        raise failure(errno.ENOENT, path)
    return _status(path, file)


def _status(path: str, file: File | None) -> os.stat_result:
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
    return not mode & os.X_OK if view.tree.lookup(path) else view.tree.is_directory(path)


def set_attribute(view: View, path: str, *_: object, **__: object) -> None:
    """Permissions and times are not kept."""
    stat(view, path)


def listxattr(view: View, path: str, **_: object) -> list[str]:
    stat(view, path)
    return []


def _children(view: View, path: str) -> dict[str, File | None]:
    if not (children := view.tree.children(path)) and not view.tree.is_directory(path):
        raise failure(errno.ENOTDIR if view.tree.lookup(path) else errno.ENOENT, path)
    return dict(sorted(children.items()))


def listdir(view: View, path: str, given: Any) -> list[Any]:
    with contextlib.suppress(FileNotFoundError) if view.tree.is_flat else contextlib.nullcontext():
        return [os.fsencode(name) if isinstance(given, bytes) else name for name in _children(view, path)]
    return []


def scandir(view: View, path: str, given: Any) -> Entries:
    children = _children(view, path).items()
    return Entries([Entry(given, name, _status(posixpath.join(path, name), file)) for name, file in children])


def mkdir(view: View, path: str, mode: int = 0o777, **_: object) -> None:
    if access(view, path, os.F_OK):
        raise failure(errno.EEXIST, path)
    if not view.tree.is_directory(parent := posixpath.dirname(path)):
        if view.tree.lookup(parent):
            raise failure(errno.ENOTDIR, parent)
        if not view.tree.is_flat:
            raise failure(errno.ENOENT, parent)
    _create(view, path + "/")


def makedirs(view: View, path: str, mode: int = 0o777, exist_ok: bool = False) -> None:
    if view.tree.is_directory(path) and (exist_ok or view.tree.is_flat):
        return
    if access(view, path, os.F_OK):
        raise failure(errno.EEXIST, path)
    for each in (*ancestors(path), path):
        if not view.tree.is_directory(each):
            _create(view, each + "/")


def _create(view: View, path: str, mode: str = "w") -> None:
    view.tree.open(path, mode, view.steps).close()


def touch(view: View, path: str, mode: int = 0o666, exist_ok: bool = True) -> None:
    with contextlib.suppress(FileExistsError, IsADirectoryError) if exist_ok else contextlib.nullcontext():
        _create(view, path, "x")


def remove(view: View, path: str, **_: object) -> None:
    view.tree.remove(path, view.steps)


def rmdir(view: View, path: str, **_: object) -> None:
    if _children(view, path) or not path:
        raise failure(errno.ENOTEMPTY if path else errno.EBUSY, path)
    view.tree.remove(path + "/", view.steps)


def rmtree(view: View, path: str, ignore_errors: bool = False, *_: object, **__: object) -> None:
    with contextlib.suppress(OSError) if ignore_errors else contextlib.nullcontext():
        for name, file in _children(view, path).items():
            (rmtree if file is None else remove)(view, posixpath.join(path, name))
        if path:
            rmdir(view, path)


def rename(view: View, source: str, target: str) -> None:
    if not view.tree.is_directory(source):
        if target == source:
            view.tree.find(source)
        else:
            view.tree.move(source, target, view.steps)
    elif not source or target.startswith(source + "/"):
        raise failure(errno.EINVAL, source)
    elif target != source:
        if access(view, target, os.F_OK) and _children(view, target):
            raise failure(errno.ENOTEMPTY, target)
        _create(view, target + "/")
        for name in _children(view, source):
            rename(view, f"{source}/{name}", f"{target}/{name}")
        rmdir(view, source)
