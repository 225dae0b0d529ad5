"""Reads a project's lists of requirements."""

from __future__ import annotations

import importlib.metadata
import os
import re
import sys
from pathlib import Path
from typing import Any

from meshnode._install._support import PYPROJECT, SDK, name_of, read_toml, refuse_outside

# By its name, or as the path of its wheel or its source.
NAMES_SDK = re.compile(
    r"(?:meshnode|.*\bmeshnode-\d[^/]*\.whl|.*cluster/sdk/python/?)(?![\w.-])\s*(?:\[(.*?)\])?", re.IGNORECASE
)


def with_extras(project: dict[str, Any], extras: list[str]) -> list[str]:
    lines = list(project.get("dependencies", []))
    for extra in extras:
        if extra not in project.get("optional-dependencies", {}):
            sys.exit(f"{project.get('name', 'the project')} has no extra '{extra}'")
        lines += project["optional-dependencies"][extra]
    # An extra may name further extras of the project, and an index may have another package of the project's name.
    own = [line for line in lines if "[" in line and name_of(line) == name_of(project.get("name", ""))]
    further = {name for line in own for name in names_in(line.partition("[")[2].partition("]")[0])} - set(extras)
    return with_extras(project, [*extras, *sorted(further)]) if further else [each for each in lines if each not in own]


def sdk_requirements(extras: list[str]) -> list[str]:
    project = read_toml(SDK.parent / PYPROJECT).get("project", {})
    if project.get("name") == "meshnode":
        return with_extras(project, extras)
    pairs = (line.partition(";") for line in importlib.metadata.requires("meshnode") or [])
    return [line for line, _, marker in pairs if not marker or any(f'"{extra}"' in marker for extra in extras)]


def names_in(extras: str | None) -> list[str]:
    return re.findall(r"[\w.-]+", extras or "")


def read_requirements(file: Path, above: tuple[Path, ...] = ()) -> list[str]:
    """Its lines and those of the files that it includes. The project itself runs from its directory."""
    if file.resolve() in above:
        sys.exit(f"{file} includes itself")
    if above and not file.exists():
        refuse_outside(Path(above[-1].name), str(file))
    data = file.read_bytes()
    text = data.decode("utf-16" if data.startswith(b"\xff\xfe") else "utf-8-sig")
    lines = []
    # A backslash does not continue a line that is a comment.
    for raw in re.sub(r"\\\r?\n", " ", re.sub(r"(?m)^[ \t]*#.*", "", text)).splitlines():
        # An editable package would point into one version's directory.
        line = re.sub(r"(^|\s)#.*|^\s*(-e|--editable)[\s=]+", "", raw).strip()
        if found := re.fullmatch(r"(?:-r|--requirement)[\s=]*([^:]+)", line):
            lines += read_requirements(file.parent / found[1], (*above, file.resolve()))
        elif found := re.fullmatch(r"(?:-c|--constraint)[\s=]*([^:]+)", line):
            lines.append(f"-c {file.parent / found[1]}")
        elif (found := re.fullmatch(r"\./?(?:\[(.*)\])?", line)) and "project" in read_toml(PYPROJECT):
            lines += with_extras(read_toml(PYPROJECT)["project"], names_in(found[1]))
        elif line:
            lines.append(line)
    return lines


def index_options(lines: list[str]) -> list[tuple[str, str]]:
    """Each `-i`, `-f` and `--extra-index-url` with its value, in order, also from the files with constraints.

    pip ignores them after a requirement, and accepts the start of a long name.
    """
    found, pending, seen = [], list(lines), set()
    while pending:
        line = pending.pop(0)
        if line.startswith("-c ") and os.path.isfile(line[3:]):
            file = Path(line[3:])
            pending[:0] = [] if file.resolve() in seen else read_requirements(file)
            seen.add(file.resolve())
        elif line.startswith("-"):
            for name, value in re.findall(r"(?<!\S)(-[if]|--(?:ind|pyp|fin|ext)[a-z-]*)[\s=]*(\S+)", line):
                short = "-f" if name.startswith(("-f", "--f")) else "-i"
                found.append(("--extra-index-url" if name.startswith("--e") else short, value.strip("\"'")))
    return found


def declared(settings: dict[str, Any]) -> list[str]:
    """The dependencies of pyproject.toml. setuptools can take them from files."""
    project = settings.get("project", {})
    dynamic = settings.get("tool", {}).get("setuptools", {}).get("dynamic", {})
    files = dynamic.get("dependencies", {}).get("file", []) if "dependencies" in project.get("dynamic", []) else []
    paths = map(Path, [files] if isinstance(files, str) else files)
    return with_extras(project, []) + [line for path in paths for line in read_requirements(path)]


def split_sdk(lines: list[str]) -> tuple[list[str], list[str]]:
    """The lines that do not name the SDK, and the extras that the others ask of it."""
    extras = [name for line in lines if (found := NAMES_SDK.match(line)) for name in names_in(found[1])]
    return [line for line in lines if not NAMES_SDK.match(line)], extras
