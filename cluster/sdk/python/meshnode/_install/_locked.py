"""Installs a lock with its own tool, or else the same packages with pip."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from meshnode._install import _tools
from meshnode._install._indexes import Indexes
from meshnode._install._interpreters import Python, release, satisfies
from meshnode._install._lists import declared, sdk_requirements, split_sdk
from meshnode._install._locks import Package, PoetryLock, UvLock, requirements_of
from meshnode._install._metadata import write_metadata
from meshnode._install._support import (
    PYPROJECT,
    address,
    digest,
    excerpt,
    mismatch,
    name_of,
    notes,
    read_toml,
    refuse_outside,
    run,
    site_packages,
    warn,
)

# Runs in the environment, whose Python may be another than this one.
DESCRIBE = """
import json, sys
from pip._vendor.packaging import markers, tags
true = [each for each in json.load(sys.stdin) if markers.Marker(each).evaluate({"extra": ""})]
print(json.dumps([true, [str(tag) for tag in tags.sys_tags()]]))
"""


class LockedDependencies:
    def __init__(
        self, lock: UvLock | PoetryLock, settings: dict[str, Any], variables: list[str], python: Python
    ) -> None:
        self.lock, self.settings, self.variables, self.python = lock, settings, variables, python
        self.own, extras = split_sdk(declared(settings))
        self.of_sdk = sdk_requirements(extras)
        self.possible = lock.selected(lambda _: True)
        self.places = [place for package in self.possible if (place := lock.place(package))]
        # Also if the lock is installed already, since the project may name another source now.
        self.missing = self._missing()
        if isinstance(lock, UvLock):
            self._check_siblings(lock)

    def digest(self) -> str:
        given = [address(os.environ[name]) for name in self.variables if "INDEX" in name and name in os.environ]
        named = json.dumps([self.lock.contents(), self.settings.get("tool", {}).get("uv"), given], default=str)
        texts = [self.python.path, os.path.realpath(self.python.path), str(self.python.version[:2]), named]
        local = [self.lock.root / place for place in ["uv.toml", *self.places] if not place.startswith(("/", ".."))]
        return digest([*texts, self.settings.get("project", {}).get("name", ""), *self.own, *self.of_sdk], local)

    def install(self, environment: Path, tools: Path) -> None:
        lock, name = self.lock, self.lock.file.name
        for place in self.places:
            refuse_outside(Path(name), place)
        tool = _tools.obtain(lock.tool, tools)
        failure = lock.sync(tool, environment, self.python.path) if tool else None
        subject = name if lock.root == Path() else f"the workspace's {name}"
        if tool and not failure:
            notes.append(f"{lock.tool} installs {subject}")
        else:
            try:
                self._install_with_pip(environment)
            except SystemExit as end:
                reason = f"{lock.tool} says:\n{failure}" if failure else f"the node could not get {lock.tool}"
                sys.exit(f"{subject} cannot be installed; {reason}" + f"\n{end}" * isinstance(end.code, str))
            notes.append(f"pip installs {subject}, with its versions and hashes")
            if failure:
                warn(f"pip has replaced {lock.tool}, which says: {excerpt(failure)}")
        self._complete(environment, self.missing, tool if lock.tool == "uv" and not failure else None)

    def _missing(self) -> list[str]:
        """The requirements that the project has gained since its lock was made."""
        lock, fix = self.lock, f"run '{self.lock.tool} lock'"
        names = {name_of(line) for line in self.own}
        if isinstance(lock, PoetryLock):
            names |= {edge.name for edge in lock.roots} - {"meshnode"}
        gained = names - lock.names()
        if isinstance(lock, UvLock):
            gained |= {name_of(line) for line in self.own if not lock.has_extras_of(line)}
        unknown = gained - {name_of(line) for line in self.own if lock.root == Path() or not self._has_outer_index()}
        if unbound := {name_of(line) for line in self.own or names if not lock.has_source_of(line)} | unknown:
            sys.exit(f"{lock.file.name} does not have {min(unbound)} from the source that the project names; {fix}")
        for index in sorted(lock.unused_indexes()):
            warn(
                f"{lock.file.name} has no package from the project's index {index}; "
                f"if that has one of them, delete the lock and {fix}"
            )
        differing = gained | (lock.names() - names - {"meshnode"} if self.own else set())
        differing |= {name_of(line) for line in self.own if self._has_other_version(line)}
        if differing:
            mismatch(f"{lock.file.name} does not match {PYPROJECT} in {', '.join(sorted(differing))}; {fix}")
        return [line for line in self.own if name_of(line) in gained]

    def _has_other_version(self, line: str) -> bool:
        versions = [each["version"] for each in self.possible if each["name"] == name_of(line) and "version" in each]
        specifier = re.sub(r"^[\w.-]+\s*(\[.*?\])?|[;@].*", "", line)
        return bool(versions) and ";" not in line and not any(satisfies(release(each), specifier) for each in versions)

    def _check_siblings(self, lock: UvLock) -> None:
        """What a sibling has gained may come from a source of its own, so no index is asked for it."""
        for package in self.possible:
            place = package["source"].get("editable") or package["source"].get("directory")
            if not place or place.startswith(("/", "..")):
                continue
            lines, _ = split_sdk(read_toml(lock.root / place / PYPROJECT).get("project", {}).get("dependencies", []))
            differing = {name_of(line) for line in lines} - {each["name"] for each in requirements_of(package)}
            differing |= {name_of(line) for line in lines if self._has_other_version(line)} - lock.overridden
            if names := ", ".join(sorted(differing - {package["name"]})):
                mismatch(
                    f"{lock.file.name} does not match {place}/{PYPROJECT} in {names}, "
                    "and the node installs only what the lock has; run 'uv lock'"
                )

    def _has_outer_index(self) -> bool:
        root = self.lock.root
        settings = read_toml(root / "uv.toml") or read_toml(root / PYPROJECT).get("tool", {}).get("uv", {})
        return any("index" in key or key == "find-links" for key in settings)

    def _complete(self, environment: Path, missing: list[str], uv: str | None) -> None:
        """Adds what the lock lacks, and changes none of its packages."""
        installed = _tools.versions([str(site_packages(environment))])
        if missing:
            indexes = Indexes(self.settings.get("tool", {}), missing, self.variables)
            (indexes.configure_uv if uv else indexes.configure_pip)()
        if lines := missing + [line for line in self.of_sdk if not _tools.is_installed(line, installed)]:
            pins = [f"{name}=={version}" for name, version in installed.items() if name not in ("pip", "setuptools")]
            _tools.install(_tools.installer(environment, uv), lines, pins)

    def _install_with_pip(self, environment: Path) -> None:
        run(self.python.path, "-I", "-m", "venv", "--clear", environment)
        markers: list[str] = []

        def collect(marker: str) -> bool:
            markers.append(marker)
            return True

        self.lock.selected(collect)
        command = [str(environment / "bin/python"), "-Ic", DESCRIBE]
        true, tags = json.loads(subprocess.check_output(command, input=json.dumps(markers), text=True))
        packages = self.lock.selected(set(true).__contains__)
        if len({each["name"] for each in packages}) < len(packages):
            sys.exit(f"only {self.lock.tool} can choose among its versions of one package; install that on the node")
        # If one requirement of an installation has a hash, all must have one.
        groups: dict[tuple[str, bool], list[str]] = {}
        for package in packages:
            if not self._copy(package, environment):
                pin = self.lock.pin(package, tags)
                line = pin.requirement + "".join(f" --hash={each}" for each in pin.hashes)
                groups.setdefault((pin.index_url, bool(pin.hashes)), []).append(line)
        given = os.environ.get("PIP_INDEX_URL", "")
        for (index, _), lines in groups.items():
            # That variable may add credentials.
            options = [f"--index-url {given if address(given) == address(index) else index}"] if index else []
            _tools.install([*_tools.installer(environment, None), "--no-deps"], options + lines)

    def _copy(self, package: Package, environment: Path) -> bool:
        """Does the work of uv's own build backend, since an index without uv lacks that too. It builds nothing."""
        place = self.lock.place(package)
        if not place or not (directory := self.lock.root / place).is_dir():
            return False
        settings = read_toml(directory / PYPROJECT)
        backend = settings.get("tool", {}).get("uv", {}).get("build-backend")
        module = directory / "src" / package["name"].replace("-", "_")
        if settings.get("build-system", {}).get("build-backend") != "uv_build" or backend or not module.is_dir():
            return False
        shutil.copytree(module, site_packages(environment) / module.name)
        write_metadata(settings["project"], directory, site_packages(environment), environment / "bin")
        return True
