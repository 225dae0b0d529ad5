"""`python -m meshnode worker TARGET...`: serves the agents and actors of files and modules.

`python -m meshnode draw FILE`: prints the graph of a flow.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import sys
from pathlib import Path
from types import ModuleType
from typing import Any

from . import asya
from ._errors import MeshError
from ._mesh import _check
from ._mesh._mesh import AgentMesh
from ._state._system import STATE_MODES
from ._worker._loading import UsageError, import_module, load_file, split_target
from .asya._markers import markers_provided
from .asya._serving import Service


def main(arguments: list[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m meshnode")
    commands = parser.add_subparsers(dest="command", required=True)
    worker = commands.add_parser("worker", help="serve agents and actors until SIGTERM or SIGINT")
    worker.add_argument(
        "targets",
        nargs="+",
        metavar="TARGET",
        help="FILE.py or MODULE[:ATTRIBUTE] that holds a Mesh, or MODULE:FUNCTION for an Asya handler",
    )
    worker.add_argument("--slots", type=int, help="how many runs to execute at once")
    worker.add_argument("--state", choices=STATE_MODES, help="the files below /state; off leaves open and os alone")
    worker.add_argument(
        "--check",
        action="store_true",
        help="replay the open runs against this code without executing a step; exit with 1 if some would stall",
    )
    group = worker.add_argument_group("Asya handlers and flows")
    group.add_argument("--name", help="the agent's name; by default that of the manifest or the function")
    group.add_argument(
        "--manifest", action="append", default=[], metavar="FILE", help="AsyncActor manifests, or a `resiliency` block"
    )
    group.add_argument("--concurrency", type=int, default=1, help="messages per handler at once (default: 1)")
    group.add_argument("--flow-only", action="store_true", help="leave the actors of a flow to other workers")
    draw = commands.add_parser("draw", help="print the graph of a @flow function, without executing its file")
    draw.add_argument("target", metavar="FILE[:FLOW]", help="by default the last flow in the file")
    draw.add_argument("--format", choices=["mermaid", "dot"], default="mermaid")
    options = parser.parse_args(arguments)
    if options.command == "draw":
        return _draw(options)
    if options.name and len(options.targets) > 1:
        parser.error("--name takes one target")
    if options.slots is not None and options.slots < 1:
        parser.error("--slots must be at least 1")
    try:
        mesh = _combine(
            options.targets,
            name=options.name,
            manifests=options.manifest,
            concurrency=options.concurrency,
            flow_only=options.flow_only,
        )
        mesh.slots, mesh.state = options.slots or mesh.slots, options.state or mesh.state
        if options.check:
            return 1 if asyncio.run(_check.report(mesh)) else 0
        mesh.run()
    except (UsageError, MeshError) as error:
        print(f"meshnode worker: {error}", file=sys.stderr)
        return 2 if isinstance(error, UsageError) or options.check else 1
    return 0


def _draw(options: argparse.Namespace) -> int:
    file, _, name = split_target(options.target)
    try:
        print(asya.draw(file, name or None, options.format))
    except UsageError as error:
        print(f"meshnode draw: {error}", file=sys.stderr)
        return 2
    return 0


def _combine(targets: list[str], **asya_options: Any) -> AgentMesh:
    """One mesh that serves everything in the targets."""
    sys.path.insert(0, os.getcwd())
    meshes: list[AgentMesh] = []
    others = []
    service = Service(targets, **asya_options)
    # A file may end with `mesh.run()`, which must not keep the other targets from loading.
    run, run_mcp = AgentMesh.run, AgentMesh.run_mcp
    AgentMesh.run = AgentMesh.run_mcp = lambda self, **_: None  # type: ignore[method-assign]
    try:
        for target in targets:
            with markers_provided():
                found = _meshes(target)
            meshes += [mesh for mesh in dict.fromkeys(found) if mesh not in meshes]
            if not found:
                others.append(target)
    finally:
        AgentMesh.run, AgentMesh.run_mcp = run, run_mcp  # type: ignore[method-assign]
    first = meshes[0] if meshes else AgentMesh()
    for mesh in meshes[1:]:
        # Its handlers may use it as a client.
        mesh._transport = first._transport
        for own, added in ((first._agents, mesh._agents), (first._actors, mesh._actors)):
            for name, definition in added.items():
                if name in own:
                    raise UsageError(f"two targets define '{name}'; rename one of them")
                first._register(own, name, definition)
    service.register(first, others)
    if not meshes:
        # A run that would only wait for its handler's turn is better left to another worker.
        first.slots = asya_options["concurrency"] * len(first._agents)
    if not first._agents and not first._actors:
        raise UsageError(f"{', '.join(targets)}: no agent or actor is registered; use @mesh.agent or @mesh.actor")
    return first


def _meshes(target: str) -> list[AgentMesh]:
    location, _, attribute = split_target(target)
    module = (
        load_file(Path(location)) if location.endswith(".py") else import_module(location, may_be_handler=not attribute)
    )
    if module is None:
        return []
    values = [getattr(module, attribute, None)] if attribute else vars(module).values()
    if (meshes := [value for value in values if isinstance(value, AgentMesh)]) or attribute:
        return meshes
    # `import shop`, and then `@shop.mesh.agent`.
    imported = [value for each in values if isinstance(each, ModuleType) for value in vars(each).values()]
    return [mesh for mesh in imported if issubclass(type(mesh), AgentMesh) and module.__name__ in _modules_of(mesh)]


def _modules_of(mesh: AgentMesh) -> set[str]:
    """Those that define its agents and actors."""
    defined = [*(each.function for each in mesh._agents.values()), *(each.cls for each in mesh._actors.values())]
    return {getattr(each, "__module__", "") for each in defined}


if __name__ == "__main__":
    # A signal mask survives exec. With SIGTERM and SIGINT blocked, the worker could not be stopped.
    if sys.platform != "win32":
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
    sys.exit(main())
