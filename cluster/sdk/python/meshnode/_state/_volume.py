"""The shared files as a node keeps them: contents by path, each with a revision. That of a missing file is 0."""

from __future__ import annotations

import errno
import uuid
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple, Protocol

from .._errors import ConnectionDenied, MeshError, NotFound
from .._network._http import Response, segment
from ._files import seconds
from ._tree import File, failure

_ERRNOS = {"too_large": errno.EFBIG, "invalid_argument": errno.EINVAL, "conflict": errno.EEXIST}


class Listed(NamedTuple):
    path: str
    file: File
    revision: int


class Volume(Protocol):
    """`put` and `delete` raise `FileExistsError` if a revision is given and the file has another."""

    def page(self, prefix: str, first: str, limit: int) -> tuple[list[Listed], str | None]:
        """Files in the order of their paths, and `first` of the next page."""

    def get(self, path: str) -> tuple[bytes, int]: ...
    def put(self, path: str, data: bytes, revision: int | None) -> int: ...
    def delete(self, path: str, revision: int | None) -> None: ...


in_process: dict[str, Callable[[str, bool], Volume]] = {}
"""For the socket of each fake node: the volume of a run, or with True the one that ignores sessions."""


class NodeVolume:
    def __init__(self, request: Callable[..., Response], agent: str, scope: Mapping[str, Any]) -> None:
        self._request, self._route, self._scope = request, f"/v1/agents/{segment(agent)}/files", scope

    def page(self, prefix: str, first: str, limit: int) -> tuple[list[Listed], str | None]:
        page = self._send("GET", "", {"prefix": prefix, "from": first, "limit": limit}).json()
        files = [
            Listed(each["path"], File(each["size"], seconds(each["modified"])), each["revision"])
            for each in page["files"]
        ]
        return files, page.get("next")

    def get(self, path: str) -> tuple[bytes, int]:
        response = self._send("GET", path, {})
        return response.body, int(response.headers["Meshnode-Revision"])

    def put(self, path: str, data: bytes, revision: int | None) -> int:
        return int(self._send("PUT", path, {"revision": revision}, data).json()["revision"])

    def delete(self, path: str, revision: int | None) -> None:
        self._send("DELETE", path, {"revision": revision})

    def _send(self, method: str, path: str, query: Mapping[str, Any], body: bytes | None = None) -> Response:
        route = f"{self._route}/{segment(path)}" if path else self._route
        writing = {"Content-Type": "application/octet-stream", "Idempotency-Key": uuid.uuid4().hex}
        query = {**self._scope, "shared": "true", **query}
        try:
            return self._request(method, route, body, query=query, headers=None if method == "GET" else writing)
        except NotFound as error:
            raise failure(errno.ENOENT, path) from error
        except MeshError as error:
            code = errno.EACCES if isinstance(error, ConnectionDenied) else _ERRNOS.get(error.code, errno.EIO)
            raise failure(code, path, str(error)) from error
