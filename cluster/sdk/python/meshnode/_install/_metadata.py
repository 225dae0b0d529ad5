"""Gives the project's own package its metadata and its commands. Its code runs from the version's directory."""

from __future__ import annotations

import re
import shutil
import tempfile
from pathlib import Path
from typing import Any

from meshnode._install import _tools
from meshnode._install._support import PYPROJECT, attempt, excerpt, name_of, warn

# The node adds it to PYTHONPATH, and its `bin` to PATH.
SITE = Path(".meshnode-site")
READS_METADATA = re.compile(rb"importlib[._]metadata|from importlib import .*metadata|pkg_resources")
COMMAND = """#!/usr/bin/env python3
import sys
sys.path.append({top!r})
import {module} as module
sys.exit(module.{function}())
"""


def write_metadata(project: dict[str, Any], directory: Path, site: Path, commands: Path) -> None:
    """From the table `project` of the pyproject.toml in a directory."""
    info = site / f"{name_of(project['name']).replace('-', '_')}-{project['version']}.dist-info"
    info.mkdir(parents=True)
    people = [each if isinstance(each, dict) else {"name": each} for each in project.get("authors", [])]
    licence = project.get("license")
    fields = {
        "Metadata-Version": ["2.4"],
        "Name": [project["name"]],
        "Version": [project["version"]],
        "Summary": [project.get("description")],
        "Author": [", ".join(each["name"] for each in people if "email" not in each)],
        "Author-email": [", ".join(f"{each.get('name', '')} <{each['email']}>" for each in people if "email" in each)],
        "License": [licence.get("text") if isinstance(licence, dict) else None],
        "License-Expression": [licence if isinstance(licence, str) else None],
        "Keywords": [",".join(project.get("keywords", []))],
        "Classifier": project.get("classifiers", []),
        "Project-URL": [f"{name}, {url}" for name, url in project.get("urls", {}).items()],
        "Requires-Python": [project.get("requires-python")],
        "Requires-Dist": [each for each in project.get("dependencies", []) if "poetry" not in project],
    }
    lines = [f"{name}: {' '.join(value.split())}\n" for name, values in fields.items() for value in values if value]
    (info / "METADATA").write_text("".join(lines), "utf-8")
    packages = [path.parent.name for pattern in ("*", "src/*") for path in directory.glob(pattern + "/__init__.py")]
    (info / "top_level.txt").write_text("".join(name + "\n" for name in sorted(packages)), "utf-8")

    scripts = {name: target for name, target in project.get("scripts", {}).items() if isinstance(target, str)}
    groups = {"console_scripts": scripts, **project.get("entry-points", project.get("plugins", {}))}
    sections = [[f"[{group}]", *map(" = ".join, entries.items()), ""] for group, entries in groups.items()]
    (info / "entry_points.txt").write_text("\n".join(line for section in sections for line in section), "utf-8")
    commands.mkdir(exist_ok=True)
    for name, target in scripts.items():
        module, _, function = target.partition("[")[0].replace(" ", "").partition(":")
        (file := commands / Path(name).name).write_text(
            COMMAND.format(top=str(directory.resolve()), module=module, function=function), "utf-8"
        )
        file.chmod(0o755)


def describe_project(settings: dict[str, Any], python: str) -> None:
    shutil.rmtree(SITE, ignore_errors=True)
    poetry = settings.get("tool", {}).get("poetry", {})
    project = settings.get("project") or poetry | {"poetry": True}
    project = {key: poetry[key] for key in ["version"] if key in poetry and "version" not in project} | project
    is_computed = "project" in settings and bool(settings.get("tool", {}).get("poetry-dynamic-versioning"))
    if "name" in project and "version" in project and not is_computed:
        write_metadata(project, Path(), SITE, SITE / "bin")
    elif ("project" in settings or Path("setup.py").exists()) and _reads_metadata():
        _build(python)


def _reads_metadata() -> bool:
    files = (file for file in Path().rglob("*.py") if not file.parts[0].startswith(".") and file.is_file())
    return any(READS_METADATA.search(file.read_bytes()) for file in files)


def _build(python: str) -> None:
    """Only the build backend knows a dynamic version. That takes seconds, and many need git's history."""
    with tempfile.TemporaryDirectory() as name:
        environment, target = Path(name, "venv"), Path(name, "target")
        uv = _tools.obtain("uv", Path(name)) if _tools.present("uv") else None
        failure = attempt(python, "-I", "-m", "venv", *(["--without-pip"] if uv else []), environment)
        failure = failure or attempt(*_tools.installer(environment, uv), "-q", "--no-deps", "--target", target, ".")
        for info in target.glob("*.dist-info"):
            shutil.copytree(info, SITE / info.name)
    if failure:
        warn(
            f"the project's own package has no metadata, since it does not build: {excerpt(failure)}; "
            f"give it a version in {PYPROJECT}, or set SETUPTOOLS_SCM_PRETEND_VERSION in --env-file"
        )
