"""`python -m meshnode worker TARGET...`: serves the agents and actors of files and modules."""

from __future__ import annotations

import argparse
import importlib
import importlib.util
import os
import sys
from pathlib import Path
from types import ModuleType

from ._errors import MeshError
from ._mesh import AgentMesh


class _UsageError(Exception):
    pass


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m meshnode")
    commands = parser.add_subparsers(dest="command", required=True)
    worker = commands.add_parser("worker", help="serve agents and actors until SIGTERM or SIGINT")
    worker.add_argument(
        "targets",
        nargs="+",
        metavar="TARGET",
        help="FILE.py or MODULE[:ATTRIBUTE] that holds an AgentMesh, or MODULE:FUNCTION for an Asya handler",
    )
    worker.add_argument("--slots", type=int, help="how many runs to execute at once")
    options = parser.parse_args(arguments)
    if options.slots is not None and options.slots < 1:
        parser.error("--slots must be at least 1")
    try:
        mesh = _combine(options.targets)
        mesh.slots = options.slots or mesh.slots
        mesh.run()
    except (_UsageError, MeshError) as error:
        print(f"meshnode worker: {error}", file=sys.stderr)
        return 2 if isinstance(error, _UsageError) else 1
    return 0


def _combine(targets: list[str]) -> AgentMesh:
    """One mesh that serves everything in the targets."""
    sys.path.insert(0, os.getcwd())
    meshes: list[AgentMesh] = []
    others = []
    # A file may end with `mesh.run()`, which must not keep the other targets from loading.
    run, AgentMesh.run = AgentMesh.run, lambda self: None  # type: ignore[method-assign]
    try:
        for target in targets:
            found = _meshes(target)
            meshes += [mesh for mesh in dict.fromkeys(found) if mesh not in meshes]
            if not found:
                others.append(target)
    finally:
        AgentMesh.run = run  # type: ignore[method-assign]
    first = meshes[0] if meshes else AgentMesh()
    for mesh in meshes[1:]:
        # Its handlers may use it as a client.
        mesh._transport = first._transport
        for own, added in ((first._agents, mesh._agents), (first._actors, mesh._actors)):
            for name, definition in added.items():
                if name in own:
                    raise _UsageError(f"two targets define '{name}'; rename one of them")
                first._register(own, name, definition)
    for target in others:
        importlib.import_module("meshnode.asya").serve(first, target)
    if not first._agents and not first._actors:
        raise _UsageError(f"{', '.join(targets)}: no agent or actor is registered; use @mesh.agent or @mesh.actor")
    return first


def _meshes(target: str) -> list[AgentMesh]:
    location, _, attribute = target.partition(":")
    module = _load_file(Path(location)) if location.endswith(".py") else _import(location, may_be_handler=not attribute)
    if module is None:
        return []
    values = [getattr(module, attribute, None)] if attribute else vars(module).values()
    return [value for value in values if isinstance(value, AgentMesh)]


def _import(name: str, may_be_handler: bool) -> ModuleType | None:
    if not all(part.isidentifier() for part in name.split(".")):
        raise _UsageError(f"'{name}' is neither a FILE.py nor the name of a module")
    try:
        return importlib.import_module(name)
    except ModuleNotFoundError as error:
        if not f"{name}.".startswith(f"{error.name}."):
            raise
        if may_be_handler and "." in (error.name or ""):
            return None  # Asya writes a handler as module.function.
        raise _UsageError(f"there is no module '{error.name}' in {os.getcwd()} or on PYTHONPATH") from None


def _load_file(path: Path) -> ModuleType:
    if not path.is_file():
        raise _UsageError(f"there is no file {path}")
    path, name = path.resolve(), path.stem
    sys.path.insert(0, str(path.parent))
    while (loaded := sys.modules.get(name)) is not None:
        if Path(getattr(loaded, "__file__", None) or "").resolve() == path:
            return loaded
        name += "_"
    spec = importlib.util.spec_from_file_location(name, path)
    assert spec is not None and spec.loader is not None
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


if __name__ == "__main__":
    sys.exit(main())
