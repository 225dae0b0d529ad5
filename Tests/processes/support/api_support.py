"""Requests to a node's HTTP API, with JSON bodies."""

import contextlib
import http.client
import json
from typing import Any
from urllib.parse import quote, urlsplit

from support import PATIENCE, Failure, Node


def document(kind: str, name: str, spec: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def send(
    node: Node, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None, key: str | None = None
) -> tuple[int, Any]:
    """The status and the body, which is JSON or else text. A request with an API key goes over TCP."""
    content = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    if key is None:
        response = node.request(method, path, content, headers)
        status, kind, data = response.status, response.headers.get("Content-Type", ""), response.body
    else:
        place = urlsplit(node.addresses["http"]).netloc
        with contextlib.closing(http.client.HTTPConnection(place, timeout=PATIENCE)) as connection:
            connection.request(method, path, content, {"Authorization": f"Bearer {key}", **(headers or {})})
            opened = connection.getresponse()
            status, kind, data = opened.status, opened.headers.get("Content-Type", ""), opened.read()
    return status, json.loads(data) if "json" in kind and data else data.decode()


def need(node: Node, method: str, path: str, body: Any = None, **options: Any) -> Any:
    """The body of a response that must be a success."""
    status, answer = send(node, method, path, body, **options)
    if status >= 300:
        raise Failure(f"{method} {path} answered {status}: {answer}")
    return answer


def download(node: Node, path: str) -> bytes:
    response = node.request("GET", path)
    if response.status != 200:
        raise Failure(f"GET {path} answered {response.status}: {response.body!r}")
    return response.body


def stored_files(node: Node, agent: str, session: str | None) -> dict[str, str]:
    """The content of each file and empty directory that the store API lists."""
    root, query = f"/v1/agents/{agent}/files", f"?session={session}" if session else ""
    paths = [file["path"] for file in need(node, "GET", root + query)["files"]]
    return {
        path: "" if path.endswith("/") else download(node, f"{root}/{quote(path)}{query}").decode("latin-1")
        for path in paths
    }
