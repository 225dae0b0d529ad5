"""The shared files of a fake node."""

from __future__ import annotations

import errno
import threading
import zlib
from collections import ChainMap

from .._state._system import ASYA_TAG
from .._state._tree import File, failure
from .._state._volume import Listed
from ._runs import RunHost

_lock = threading.Lock()


class FakeVolume:
    """Those of a session are in `node.files[FIRST_AGENT, SESSION]`, and the others in `node.files["", None]`."""

    def __init__(self, node: RunHost, run: str, is_global: bool) -> None:
        first = own = node.runs[run]
        while first.request.get("session") is None and first.parent is not None:
            if ASYA_TAG not in node.contracts[first.parent.agent].get("tags", ()):
                break
            first = first.parent
        session = None if is_global else first.request.get("session")
        self._files = ChainMap(
            node.files["" if session is None else first.agent, session],
            node.files[own.agent, None if is_global else own.request.get("session")],
        )

    def page(self, prefix: str, first: str, limit: int) -> tuple[list[Listed], str | None]:
        with _lock:
            paths = sorted(path for path in self._files if path.startswith(prefix) and path >= first)
            files = [Listed(path, File(len(self._files[path]), 0), self._revision(path)) for path in paths[:limit]]
        return files, paths[limit] if len(paths) > limit else None

    def get(self, path: str) -> tuple[bytes, int]:
        with _lock:
            if path not in self._files:
                raise failure(errno.ENOENT, path)
            return self._files[path], self._revision(path)

    def put(self, path: str, data: bytes, revision: int | None) -> int:
        with _lock:
            self._check(path, revision)
            self._files[path] = data
            return self._revision(path)

    def delete(self, path: str, revision: int | None) -> None:
        with _lock:
            self._check(path, revision)
            for files in self._files.maps:
                files.pop(path, None)

    def _revision(self, path: str) -> int:
        return zlib.crc32(self._files[path]) + 1 if path in self._files else 0

    def _check(self, path: str, revision: int | None) -> None:
        if revision not in (None, self._revision(path)):
            raise failure(errno.EEXIST, path)
