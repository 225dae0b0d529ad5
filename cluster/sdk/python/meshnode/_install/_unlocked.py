"""Installs a list of requirements, without a lock."""

from __future__ import annotations

import os
import re
import shutil
import site
import sys
from pathlib import Path

from meshnode._install import _tools
from meshnode._install._indexes import Indexes, poetry_entries
from meshnode._install._interpreters import OWN, Python
from meshnode._install._lists import declared, read_requirements, sdk_requirements, split_sdk
from meshnode._install._support import (
    PYPROJECT,
    REQUIREMENTS,
    digest,
    name_of,
    notes,
    read_toml,
    refuse_outside,
    run,
    site_packages,
)


class Dependencies:
    """What the project in the working directory needs."""

    def __init__(self, variables: list[str], python: Python = OWN) -> None:
        settings = read_toml(PYPROJECT)
        self.python, self.tools = python, settings.get("tool", {})
        self.file = REQUIREMENTS if REQUIREMENTS.exists() else PYPROJECT
        if self.file == REQUIREMENTS:
            lines = read_requirements(REQUIREMENTS)
        elif "project" not in settings and "poetry" in self.tools:
            sys.exit("a deploy reads Poetry's list only with its lock; run 'poetry lock', and deploy poetry.lock")
        elif "project" not in settings and Path("Pipfile").exists():
            sys.exit("a deploy does not read Pipenv's list; export it to requirements.txt")
        else:
            lines = declared(settings)
        self.own, extras = split_sdk(lines)
        self.of_sdk = sdk_requirements(extras)
        self.is_plain = not self.own and not extras
        wheels = {name_of(found[1]) for line in self.own if (found := re.search(r"([^/-]+)-[^/]*\.whl", line))}
        sources = map(name_of, self.tools.get("uv", {}).get("sources", {}))
        self.sources = set(sources) - wheels - {"meshnode"}
        self.indexes = Indexes(self.tools, self.own, variables) if self.own else None

    def _words(self) -> list[str]:
        return [word.removeprefix("file:") for line in self.own for word in re.split(r"[\s=\[;]+", line)]

    def digest(self) -> str:
        """It covers the wheels and packages among the project's own files."""
        local = [Path(word) for word in self._words() if os.path.exists(word) and not word.startswith(("/", ".."))]
        files = [Path(".python-version"), Path("uv.toml"), *local]
        sources = [str(self.file), *self.indexes.addresses(), *self._elsewhere()] if self.indexes else []
        # Otherwise a project that makes this index its default one would keep the packages of another index.
        sources += ["extra index"] if self.indexes and "PIP_EXTRA_INDEX_URL" in self.indexes.given else []
        return digest([self.python.path, str(self.python.version[:2]), *self.own, *self.of_sdk, *sources], files)

    def _elsewhere(self) -> list[str]:
        """The packages that come from a path or a URL, although no requirement says so."""
        entries = poetry_entries(self.tools.get("poetry", {}))
        names = {name for name, entry in entries if entry.keys() & {"git", "path", "url"}}
        return sorted((names | self.sources) & {name_of(line) for line in self.own if "@" not in line})

    def _obey_sources(self, indexes: Indexes, tools: Path) -> str | None:
        """Returns uv if it is to install."""
        for word in self._words():
            refuse_outside(self.file, word)
        if elsewhere := self._elsewhere():
            sys.exit(
                f"{PYPROJECT} takes {elsewhere[0]} from no index, but the node would ask one; "
                "deploy a poetry.lock, or list its path or URL in a requirements.txt"
            )
        uv = _tools.obtain("uv", tools) if indexes.only_for_uv() else shutil.which("uv")
        if uv:
            indexes.configure_uv()
        else:
            indexes.configure_pip()
        return uv

    def install(self, environment: Path, tools: Path) -> None:
        uv = shutil.which("uv")
        if self.sources:
            # An index may have another package of that name.
            sys.exit(
                f"tool.uv.sources names {min(self.sources)}, which needs a uv.lock and uv; "
                "run 'uv lock', and deploy that file"
            )
        places = [*site.getsitepackages(), site.getusersitepackages(), *sys.path[1:]]
        if self.is_plain and self.python == OWN:
            packages = _tools.versions(places)
            if all(_tools.is_installed(line, packages) for line in self.of_sdk):
                run(sys.executable, "-I", "-m", "venv", "--without-pip", environment)
                (site_packages(environment) / "node.pth").write_text("\n".join(places))
                return
        if self.indexes:
            uv = self._obey_sources(self.indexes, tools)
            notes.append(f"{'uv' if uv else 'pip'} installs {self.file}, without a lock")
        if uv:
            run(uv, "venv", "--quiet", "--no-project", "--python", self.python.path, environment)
        else:
            run(self.python.path, "-I", "-m", "venv", environment)
        pins: list[str] = []
        options = [line for line in self.own if line.startswith("-") and line != "--require-hashes"]
        # If one requirement of an installation has a hash, all must have one.
        has_hashes = any("--hash" in line for line in self.own)
        for lines in [self.own, options + self.of_sdk] if has_hashes else [self.own + self.of_sdk]:
            _tools.install(_tools.installer(environment, uv), lines, pins)
            if has_hashes and self.indexes:
                installed = _tools.versions([str(site_packages(environment))])
                pins = [f"{name}=={version}" for name, version in installed.items()]
