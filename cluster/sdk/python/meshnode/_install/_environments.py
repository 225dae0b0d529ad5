"""Chooses how a project is installed, and keeps the environments that versions share."""

from __future__ import annotations

import codecs
import os
import re
import shutil
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from meshnode._install import _interpreters, _tools
from meshnode._install._lists import declared
from meshnode._install._locked import LockedDependencies
from meshnode._install._locks import POETRY_LOCK, PoetryLock, UvLock
from meshnode._install._metadata import describe_project
from meshnode._install._support import (
    LOCK,
    PYPROJECT,
    REQUIREMENTS,
    SDK,
    attempt,
    digest,
    mismatch,
    name_of,
    notes,
    read_toml,
    run,
    site_packages,
)
from meshnode._install._unlocked import Dependencies

# The root of the project's uv workspace, as far as the project needs it.
WORKSPACE = Path(".meshnode-workspace")
# The node reads these two. Inventory.swift describes the format of the second.
NOTES, INVENTORY = ".meshnode-notes", ".meshnode-inventory"
# Beside a complete environment, with the digest of its SDK.
MARK = "installed"
FOREIGN_LOCKS = "Pipfile.lock", "pdm.lock", "pylock.toml", "requirements.lock", "pixi.lock"


def find_lock(settings: dict[str, Any]) -> UvLock | PoetryLock | None:
    for root in Path(), WORKSPACE:
        if (root / LOCK).exists():
            lock = UvLock(root, settings)
            # It is often an export of the lock.
            if further := _listed().keys() - {each["name"] for each in lock.packages}:
                mismatch(f"{REQUIREMENTS} is not used beside {LOCK}, which lacks {min(further)}; run 'uv add' for it")
            return lock
    if POETRY_LOCK.exists() and PYPROJECT.exists():
        if not REQUIREMENTS.exists():
            return PoetryLock(settings, declared(settings))
        locked = {(name_of(each["name"]), each["version"]) for each in read_toml(POETRY_LOCK).get("package", [])}
        if not _listed() or not locked.issuperset(_listed().items()):
            mismatch(f"{POETRY_LOCK} is not obeyed beside {REQUIREMENTS}; remove that file, or export the lock to it")
    # A list of exact versions is taken for the lock's export.
    for name in () if _listed() and all(_listed().values()) else filter(os.path.exists, FOREIGN_LOCKS):
        mismatch(f"{name} is not obeyed; deploy a uv.lock or a poetry.lock, or export it to {REQUIREMENTS}")
    return None


def _listed() -> dict[str, str]:
    """The packages that `requirements.txt` takes from an index, each with its exact version or an empty text."""
    text = REQUIREMENTS.read_text("utf-8-sig", "replace") if REQUIREMENTS.exists() else ""
    found = (
        re.match(r"([\w.-]+)\s*(?:\[.*?\])?\s*(?:(@)|===?\s*([\w.!+]+)(?![\w.!+*]))?", line)
        for line in text.splitlines()
    )
    listed = {name_of(each.string): each[3] or "" for each in found if each and not each[2]}
    return {name: version for name, version in listed.items() if name not in ("", "meshnode")}


def plan(variables: list[str], tools: Path) -> Dependencies | LockedDependencies:
    # Poetry and pip do not read a file that begins with a byte order mark.
    for file in filter(Path.exists, (PYPROJECT, LOCK, POETRY_LOCK)):
        if (data := file.read_bytes()).startswith(codecs.BOM_UTF8):
            file.write_bytes(data.removeprefix(codecs.BOM_UTF8))
    settings = read_toml(PYPROJECT)
    lock = find_lock(settings)
    uv = _tools.present("uv") if isinstance(lock, UvLock) else None
    python = _interpreters.choose(settings, lock.root if lock else Path(), uv, tools)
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


def replace(environment: Path, install: Callable[[Path], None]) -> None:
    """Workers may still run in a damaged environment, so it stays until another is complete."""
    for other in environment.parent.glob("venv-*"):
        if other.resolve() != environment.resolve():
            shutil.rmtree(other, ignore_errors=True)
    # An environment cannot be moved, so the usual name becomes a link.
    old, new = environment.resolve(), Path(tempfile.mkdtemp(prefix="venv-", dir=environment.parent))
    install(new)
    if environment.is_symlink():
        environment.unlink()
    elif environment.exists():
        old = environment.rename(f"{new}-old")
    environment.symlink_to(new.name)
    shutil.rmtree(old, ignore_errors=True)


def update_sdk(home: Path) -> None:
    """An upgrade of the node replaces the SDK, and leaves the other packages as they are."""
    environment, mark, sdk = home / "venv", home / MARK, digest([], [SDK])
    if mark.exists() and mark.read_text() == sdk:
        return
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


def is_installed(home: Path) -> bool:
    environment, mark = home / "venv", home / MARK
    marked = mark.read_text() if mark.exists() else None
    if not (marked and (environment / "bin/python").exists()):
        return False
    # An environment with another SDK may never have had an inventory.
    return is_intact(environment) or (not (environment / INVENTORY).exists() and marked != digest([], [SDK]))


def keep() -> bool:
    """Gives the project's `.venv` this SDK. Returns False if that environment is missing or does not work."""
    link = Path(".venv")
    if not (link.is_symlink() and link.exists()):
        return False
    home = link.readlink().parent
    with _tools.exclusive(home):
        if not is_installed(home):
            return False
        update_sdk(home)
    # The node may have another Python by now, or the SDK other requirements.
    return attempt(link / "bin/python", "-I", "-c", "import meshnode") is None


def prepare(environments: Path, variables: list[str]) -> None:
    tools = environments.parent / "tools"
    dependencies = plan(variables, tools)
    home = environments / f"python-{dependencies.digest()}"
    environment, said, count = home / "venv", home / "notes", len(notes)
    with _tools.exclusive(home):
        if not is_installed(home):
            (home / MARK).unlink(missing_ok=True)
            if environment.is_symlink() or (environment / INVENTORY).exists():
                replace(environment, lambda place: dependencies.install(place, tools))
            else:
                shutil.rmtree(environment, ignore_errors=True)
                dependencies.install(environment, tools)
            said.write_text("\n".join(notes[count:]), "utf-8")
        update_sdk(home)
        notes[count:] = said.read_text("utf-8").splitlines() if said.exists() else []
    Path(".venv").unlink(missing_ok=True)
    Path(".venv").symlink_to(environment)
    describe_project(read_toml(PYPROJECT), dependencies.python.path)
    version = ".".join(map(str, dependencies.python.version[:2]))
    lines = [line + f" (Python {version})" * (" installs " in line[:16]) for line in notes]
    Path(NOTES).write_text("".join(line + "\n" for line in lines), "utf-8")
