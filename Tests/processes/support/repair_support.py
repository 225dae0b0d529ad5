"""Helpers for tests that watch and repair the actors of repaired_actors.py."""

import json
from pathlib import Path
from typing import Any

from sdk_support import sockets, spawn_python
from support import Mesh, Node, Spawned, wait_until


def serve_actors(mesh: Mesh, nodes: list[Node], **environment: str) -> Spawned:
    file = Path(__file__).with_name("repaired_actors.py")
    worker = spawn_python(mesh, "-m", "meshnode", "worker", file, **{"MESHNODE_NODE": sockets(nodes), **environment})
    wait_until("the worker is attached", lambda: "serving" in worker.text() or worker.process.poll() is not None)
    assert worker.process.poll() is None, worker.text()
    return worker


def post(node: Node, verb: str, path: str, method: str, **arguments: Any) -> Any:
    """Calls or sends, which must succeed."""
    response = node.request("POST", f"/v1/{verb}{path}?method={method}", json.dumps(arguments))
    assert response.status in (200, 202), response.body
    return response.json


def listed(node: Node, path: str) -> dict[str, Any]:
    """The actor as the list shows it."""
    return next(iter(node.request("GET", f"/v1/actors?prefix={path}&limit=1").json["actors"]), {})


def wait_turns(mesh: Mesh, name: str, count: int) -> None:
    file = mesh.folder / "turns"
    wait_until(
        f"{name} has begun {count} times", lambda: file.exists() and file.read_text().split().count(name) >= count
    )
