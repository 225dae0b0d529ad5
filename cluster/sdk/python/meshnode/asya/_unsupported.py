"""Names the parts of Asya's manifests, projects and messages that have no effect here."""

from __future__ import annotations

import ast
import os
import re
from collections.abc import Iterator, Mapping
from typing import Any

from .._notices import warn_once
from ._envelope import Envelope, parse_path
from ._environment import secret_variables
from ._source import Source

_OBEYED = {
    "": ("apiVersion", "kind", "metadata", "spec", "resiliency"),
    "metadata": ("name",),
    "spec": ("actor", "handler", "resiliency", "env"),
}
_ADVICE = {
    "spec.scaling": "a `kind: Worker` has `replicas`",
    "spec.replicas": "a `kind: Worker` has `replicas`",
    "spec.nodeSelector": "a `kind: Worker` has `requires`",
    "spec.pythonExecutable": "set MESHNODE_PYTHON",
    "spec.flavors": "copy their `env` and `resiliency` into this manifest",
    "spec.stateProxy": "the mesh stores the files below /state, and no others",
    "spec.workload": "only the `env` of its container asya-runtime is applied",
    "spec.tracing": "the node exports the traces",
    "metadata.namespace": "the worker's API key decides its namespace",
}
_HEADERS = ("first-attempt", "gateway-url", "mesh-status", "resume-task", "resume-timeout")
_TOOL_DECORATORS = ("claude_agent_sdk.tool", "langchain.tools.tool", "langchain_core.tools.tool")


def unused_fields(document: Mapping[str, Any]) -> Iterator[str]:
    """Whatever is not known to be obeyed, so that a field of a later Asya is named too."""
    spec = _section(document, "spec")
    for section, obeyed in _OBEYED.items():
        for name, value in (_section(document, section) if section else document).items():
            if name not in obeyed:
                path = f"{section}.{name}" if section else str(name)
                parts = f" ({', '.join(map(str, value))})" if isinstance(value, dict) and value else ""
                advice = _ADVICE.get(path)
                if path == "spec.secretRefs":
                    advice = f"set {', '.join(secret_variables(value)) or 'them'} in the worker's environment"
                yield f"{path}{parts}: {advice}" if advice else path + parts
    if "resiliency" in spec and "resiliency" in document:
        yield "resiliency: spec.resiliency takes its place"
    timeouts = _section(_section(spec if "resiliency" in spec else document, "resiliency"), "timeout")
    yield from (f"resiliency.timeout.{name}" for name in timeouts if name != "actor")


def check_project(source: Source) -> None:
    """Warns of the compiler rules that Asya would apply to a flow's file."""
    advice = "mark functions with `# asya: actor` or `# asya: inline`, and put retries into a manifest"
    for directory in source.path.resolve().parents:
        for file in sorted(directory.glob(".asya/config*.yaml")):
            text = file.read_text(errors="replace") if os.access(file, os.R_OK) and file.is_file() else ""
            if file.name == "config.compiler.rules.yaml" or re.search(r"(?m)^[^#\n]*\brules:", text):
                warn_once(f"the compiler rules in {file} have no effect; {advice}")
    for function in source.functions.values():
        for decorator in function.decorator_list:
            name = source.qualified(ast.unparse(decorator.func if isinstance(decorator, ast.Call) else decorator))
            if name in _TOOL_DECORATORS:
                problem = f"@{name} stays on {function.name}, and does not make it an actor"
                warn_once(f"{source.path}:{function.lineno}: {problem}; replace it with `# asya: actor`")


def check_input(agent: str, fields: set[str]) -> None:
    """For an input that was taken as the payload."""
    if "payload" in fields and fields & {"route", "headers", "timeout"}:
        others = ", ".join(sorted(fields - set(Envelope.model_fields))[:10])
        warn_once(f"an input of '{agent}' is taken as the payload, since an envelope has no field {others:.200}")


def check_message(envelope: Envelope, *, has_ended: bool = False) -> None:
    if "deadline_at" in envelope.status:
        warn_once("status.deadline_at has no effect; resiliency.actorTimeout limits each handler")
    for name in _HEADERS:
        if f"x-asya-{name}" in envelope.headers:
            warn_once(f"the header x-asya-{name} is passed on, and has no effect")
    if has_ended and not envelope.failed and "x-asya-pause" in envelope.headers:
        warn_once("the header x-asya-pause did not pause a message; put x-pause into its route")


def check_read(path: str, envelope: Envelope) -> None:
    """For a handler's GET. The message keeps its form, since open runs and their handlers rely on it."""
    error, keys = envelope.status.get("error"), parse_path(path)
    if isinstance(error, dict) and keys == ["status", "error", "message"][: len(keys)]:
        kind = str(error.get("type")).rpartition(".")[2]
        if str(error.get("message")).startswith(f"{kind}: "):
            advice = "Asya's text is what follows the first ': '"
            warn_once(f"status.error.message begins with the exception's class, as in 'ValueError: bad'; {advice}")


def _section(document: Mapping[str, Any], name: str) -> Mapping[str, Any]:
    return section if isinstance(section := document.get(name), dict) else {}
