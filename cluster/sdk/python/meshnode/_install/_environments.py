"""Chooses how a project is installed, and keeps the environments that versions share."""

from __future__ import annotations

import codecs
import os
import shutil
from pathlib import Path
from typing import Any

from meshnode._install import _interpreters, _tools
from meshnode._install._lists import declared, read_requirements, split_sdk
from meshnode._install._locked import LockedDependencies
from meshnode._install._locks import POETRY_LOCK, PoetryLock, UvLock
from meshnode._install._metadata import describe_project
from meshnode._install._support import (
    LOCK,
    PYPROJECT,
    REQUIREMENTS,
    SDK,
    digest,
    name_of,
    notes,
    read_toml,
    run,
    site_packages,
    warn,
)
from meshnode._install._unlocked import Dependencies

# The root of the project's uv workspace, as far as the project needs it.
WORKSPACE = Path(".meshnode-workspace")
# The node reads these two. Inventory.swift describes the format of the second.
NOTES, INVENTORY = ".meshnode-notes", ".meshnode-inventory"
FOREIGN_LOCKS = "Pipfile.lock", "pdm.lock", "pylock.toml", "requirements.lock", "pixi.lock"


def find_lock(settings: dict[str, Any]) -> UvLock | PoetryLock | None:
    for root in Path(), WORKSPACE:
        if (root / LOCK).exists():
            return UvLock(root, settings)
    if POETRY_LOCK.exists() and PYPROJECT.exists():
        lock = PoetryLock(settings, declared(settings))
        listed = split_sdk(read_requirements(REQUIREMENTS))[0] if REQUIREMENTS.exists() else []
        names = {name_of(line) for line in listed} - {""}
        if not (further := names - {each["name"] for each in lock.selected(lambda _: True)}):
            return lock
        warn(f"{POETRY_LOCK} is not obeyed, since {REQUIREMENTS} also has {min(further)}; remove one of the files")
    for name in filter(os.path.exists, FOREIGN_LOCKS):
        warn(f"{name} is not obeyed; deploy a uv.lock or a poetry.lock, or export it to {REQUIREMENTS}")
    return None


def plan(variables: list[str]) -> Dependencies | LockedDependencies:
    # Poetry and pip do not read a file that begins with a byte order mark.
    for file in filter(Path.exists, (PYPROJECT, LOCK, POETRY_LOCK)):
        if (data := file.read_bytes()).startswith(codecs.BOM_UTF8):
            file.write_bytes(data.removeprefix(codecs.BOM_UTF8))
    settings = read_toml(PYPROJECT)
    lock = find_lock(settings)
    uv = _tools.present("uv") if isinstance(lock, UvLock) else None
    python = _interpreters.choose(settings, lock.root if lock else Path(), uv)
    if lock:
        return LockedDependencies(lock, settings, variables, python)
    dependencies = Dependencies(variables, python)
    if not dependencies.own:
        notes.append(f"no Python packages are installed, since neither {REQUIREMENTS} nor {PYPROJECT} lists any")
    return dependencies


def write_inventory(environment: Path) -> None:
    lines = []
    for parent, directories, files in os.walk(environment):
        directories[:] = [name for name in directories if name != "__pycache__"]
        for path in (os.path.join(parent, name) for name in files if name != INVENTORY):
            # A package may rewrite its other files.
            size = os.lstat(path).st_size if path.endswith((".py", ".so", ".pth", "pyvenv.cfg")) else "-"
            lines.append(os.fsencode(f"{size} {path[len(str(environment)) + 1 :]}"))
    (environment / INVENTORY).write_bytes(b"".join(line + b"\n" for line in lines if b"\n" not in line))


def is_intact(environment: Path) -> bool:
    try:
        for line in (environment / INVENTORY).read_bytes().splitlines():
            size, _, path = line.partition(b" ")
            if size not in (b"-", b"%d" % os.lstat(os.fsencode(environment) + b"/" + path).st_size):
                return False
    except OSError:
        return False
    return True


def prepare(environments: Path, variables: list[str] | None) -> None:
    dependencies = Dependencies(None) if variables is None else plan(variables)
    home = environments / f"python-{dependencies.digest()}"
    environment, mark, sdk = home / "venv", home / "installed", digest([], [SDK])
    said, count = home / "notes", len(notes)
    with _tools.exclusive(home):
        marked = mark.read_text() if mark.exists() else None
        # 0.5.0 wrote no inventory.
        is_older = marked not in (None, sdk) and not (environment / INVENTORY).exists()
        if not (marked and (environment / "bin/python").exists() and (is_older or is_intact(environment))):
            marked = None
            mark.unlink(missing_ok=True)
            shutil.rmtree(environment, ignore_errors=True)
            dependencies.install(environment, environments.parent / "tools")
            said.write_text("\n".join(notes[count:]), "utf-8")
        # An upgrade of the node replaces the SDK, and leaves the other packages as they are.
        if marked != sdk:
            copy = site_packages(environment) / "meshnode"
            shutil.rmtree(copy, ignore_errors=True)
            for file in SDK.rglob("*.py"):
                target = copy / file.relative_to(SDK)
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(file, target)
            write_inventory(environment)
            # After a power cut, the mark must not vouch for empty files.
            run("sync", "-f", home)
            mark.write_text(sdk)
        notes[count:] = said.read_text("utf-8").splitlines() if said.exists() else []
    Path(".venv").unlink(missing_ok=True)
    Path(".venv").symlink_to(environment)
    if variables is not None:
        describe_project(read_toml(PYPROJECT), dependencies.python.path)
        version = ".".join(map(str, dependencies.python.version[:2]))
        lines = [line + f" (Python {version})" * (" installs " in line[:16]) for line in notes]
        Path(NOTES).write_text("".join(line + "\n" for line in lines), "utf-8")
