"""Sends Python's file calls to the run's files if their path is below `/state`, and all others to the system.

The wrappers are in place from the first run until the last worker has ended. Outside a run they change nothing.
"""

from __future__ import annotations

import contextlib
import errno
import functools
import os
import pkgutil
import posixpath
import threading
from collections.abc import Callable, Iterator
from typing import Any

from .. import _patches
from . import _file_calls as calls
from ._files import View, current_view, view_here
from ._tree import failure

_ROOT = "/state"
_OS_CALLS: dict[str, Callable[..., Any]] = {
    "stat": calls.stat,
    "lstat": calls.stat,
    "access": calls.access,
    "listdir": calls.listdir,
    "scandir": calls.scandir,
    "mkdir": calls.mkdir,
    "makedirs": calls.makedirs,
    "rmdir": calls.rmdir,
    "remove": calls.remove,
    "unlink": calls.remove,
    "rename": calls.rename,
    "replace": calls.rename,
    "chmod": calls.set_attribute,
    "utime": calls.set_attribute,
    "listxattr": calls.listxattr,
    "open": calls.open_descriptor,
}
_OTHER_CALLS: dict[str, Callable[..., Any]] = {
    "builtins:open": calls.open_file,
    "io:open": calls.open_file,
    "shutil:rmtree": calls.rmtree,
    "pathlib:Path.touch": calls.touch,
}


def _below_root(path: object) -> str | None:
    if not isinstance(path, str | bytes | os.PathLike):
        return None
    if not (text := os.fsdecode(path).replace(os.sep, "/")).startswith(_ROOT):
        return None
    text = posixpath.normpath(text)
    return text[len(_ROOT) + 1 :] if text == _ROOT or text.startswith(_ROOT + "/") else None


class _Wrapper:
    """An object and not a function, so that it does not become a method when a class keeps it, just like a builtin."""

    def __init__(self, name: str, real: Callable[..., Any], ours: Callable[..., Any]) -> None:
        functools.update_wrapper(self, real)
        self._name, self._real, self._ours = name, real, ours

    def __reduce__(self) -> tuple[Any, ...]:
        return pkgutil.resolve_name, (self._name,)

    def __call__(self, /, *args: Any, **options: Any) -> Any:
        if (view := view_here()) is None or view.files.is_off:
            return self._real(*args, **options)
        rest = dict(options)
        given = [*args, *(rest.pop(name) for name in ("file", "path", "name", "src", "dst") if name in rest)]
        paths = [_below_root(each) for each in given[: 2 if self._ours is calls.rename else 1]]
        if all(path is None for path in paths):
            return self._real(*args, **options)
        if None in paths:
            raise failure(errno.EXDEV, paths[0] or paths[1] or "")
        if self._ours in (calls.listdir, calls.scandir):
            given.append(os.fspath(given[0]))
        with view.tree.lock:
            return self._ours(view, *paths, *given[len(paths) :], **({} if len(paths) == 2 else rest))


class _Users:
    """Several meshes of a process may need the wrappers at once."""

    def __init__(self) -> None:
        self.lock, self.count = threading.Lock(), 0
        self.undo = contextlib.ExitStack()


_users = _Users()


@contextlib.contextmanager
def installed() -> Iterator[None]:
    with _users.lock:
        if not _users.count:
            _patches.wrap_files(_wrapper, _OS_CALLS, _users.undo)
            _patches.wrap_threads(_submitting_with_view, _starting_with_view, _users.undo)
        _users.count += 1
    try:
        yield
    finally:
        with _users.lock:
            _users.count -= 1
            if not _users.count:
                _users.undo.close()


def _wrapper(name: str, real: Callable[..., Any]) -> _Wrapper:
    return _Wrapper(name, real, _OTHER_CALLS.get(name) or _OS_CALLS[name.removeprefix("os:")])


def _starting_with_view(start: Callable[[Any], None]) -> Callable[[Any], None]:
    @functools.wraps(start)
    def start_with_view(thread: Any) -> None:
        if (view := view_here()) is not None:
            thread._meshnode_view = view
        start(thread)

    return start_with_view


def _submitting_with_view(submit: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(submit)
    def submit_with_view(pool: Any, function: Any, /, *args: Any, **options: Any) -> Any:
        if (view := view_here()) is None:
            return submit(pool, function, *args, **options)
        # The view goes with the job. A thread that the pool starts now will serve other runs too.
        return within(None, submit, pool, within, view, function, *args, **options)

    return submit_with_view


def within(view: View | None, function: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
    token = current_view.set(view)
    try:
        return function(*args, **options)
    finally:
        current_view.reset(token)
