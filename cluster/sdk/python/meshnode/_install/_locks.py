"""Reads the locks of uv and Poetry: how their tools install them, and what pip needs to do the same."""

from __future__ import annotations

import itertools
import os
import re
import sys
import urllib.parse
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

from meshnode._install._indexes import poetry_entries
from meshnode._install._origins import agrees, listed, named_sources
from meshnode._install._support import LOCK, PYPROJECT, address, attempt, name_of, private, read_toml

Package = dict[str, Any]
Holds = Callable[[str], bool]
POETRY_LOCK = Path("poetry.lock")


class Pin(NamedTuple):
    """One package as pip takes it."""

    requirement: str
    hashes: list[str]
    index_url: str = ""


class Edge(NamedTuple):
    name: str
    marker: str
    extras: list[str]
    # What tells apart the packages of that name.
    fields: dict[str, Any]


def reachable(
    roots: list[Edge], packages: list[Package], edges: Callable[[Package, str], list[Edge]], holds: Holds
) -> list[Package]:
    """`edges` gives the dependencies of one of a package's extras, or its own for the empty text."""
    pending, seen = list(roots), set()
    while pending:
        edge = pending.pop()
        if edge.marker and not holds(edge.marker):
            continue
        for index, package in enumerate(packages):
            if package["name"] == edge.name and all(package.get(key) == edge.fields[key] for key in edge.fields):
                for extra in {"", *edge.extras}:
                    if (index, extra) not in seen:
                        seen.add((index, extra))
                        pending += edges(package, extra)
    return [each for index, each in enumerate(packages) if (index, "") in seen and each["name"] != "meshnode"]


def git_pin(name: str, url: str, commit: str, subdirectory: str | None) -> Pin:
    url = url if "://" in url else "ssh://" + url.replace(":", "/", 1)
    # The pip of Debian 12 takes no URL without a host.
    url = url.replace("file:///", "file://localhost/", 1)
    return Pin(f"{name} @ git+{url}@{commit}" + (f"#subdirectory={subdirectory}" if subdirectory else ""), [])


def requirements_of(package: Package) -> list[dict[str, Any]]:
    """What a package of uv's lock required when the lock was made, without its extras."""
    entries = package.get("metadata", {}).get("requires-dist", package.get("dependencies", []))
    return [each for each in entries if "extra ==" not in each.get("marker", "")]


class UvLock:
    tool = "uv"

    def __init__(self, root: Path, settings: dict[str, Any]) -> None:
        self.root, self.file = root, root / LOCK
        self.packages: list[Package] = read_toml(self.file).get("package", [])
        name = name_of(settings.get("project", {}).get("name", ""))
        # A project that was renamed after its lock is still the one at the top.
        own = [each for each in self.packages if each["name"] == name and "registry" not in each["source"]]
        self.own: Package = next(iter(own + [each for each in self.packages if "." in each["source"].values()]), {})
        tables = [each.get("tool", {}).get("uv", {}) for each in (read_toml(root / PYPROJECT), settings)]
        self.sources = {name_of(key): each for table in tables for key, each in table.get("sources", {}).items()}
        self.indexes = [each for table in tables for each in table.get("index", [])]
        self.overridden = {name_of(line) for table in tables for line in table.get("override-dependencies", [])}
        self.members = set(read_toml(self.file).get("manifest", {}).get("members", []))

    def contents(self) -> list[Package]:
        """A new version of the project changes none of its dependencies."""
        return [each | {"version": ""} if each is self.own else each for each in self.packages]

    def _listed(self) -> list[dict[str, Any]]:
        return requirements_of(self.own)

    def names(self) -> set[str]:
        """The project's direct dependencies."""
        return {each["name"] for each in self._listed()}

    def has_source_of(self, line: str) -> bool:
        """Whether it takes a requirement from the source that the project names."""
        name = name_of(line)
        packages = [each for each in self.packages if each["name"] == name]
        if name in self.members and name not in self.sources:
            return name in self.names()
        entries = listed(self.sources.get(name))
        if any(each.get("workspace") for each in entries):
            return name in self.names() and any(map(self.place, packages))
        if name not in self.names():
            return not entries
        locked = [each["source"] for each in packages] + [each for each in self._listed() if each["name"] == name]
        return name in self.overridden or agrees(named_sources(line, entries, self.indexes), locked)

    def has_extras_of(self, line: str) -> bool:
        entries = [each for each in self._listed() if each["name"] == name_of(line)]
        extras = {name_of(extra) for each in entries for extra in each.get("extras", each.get("extra", []))}
        return extras.issuperset(map(name_of, _edge(line).extras))

    def unused_indexes(self) -> set[str]:
        """Those that the project asks for every package, and that serve none of the lock."""
        asked = private(each.get("url") for each in self.indexes if not each.get("explicit"))
        used = [each["source"]["registry"] for each in self.packages if "registry" in each["source"]]
        return {address(url) for url in asked if "://" in url and used} - set(map(address, used))

    def selected(self, holds: Holds) -> list[Package]:
        def edges(package: Package, extra: str) -> list[Edge]:
            entries = package.get("optional-dependencies", {}).get(extra) if extra else package.get("dependencies")
            return [
                Edge(
                    each["name"],
                    each.get("marker", ""),
                    each.get("extra", []),
                    {key: each[key] for key in ("version", "source") if key in each},
                )
                for each in entries or []
            ]

        # The root of a workspace may be no package.
        tops = [self.own] if self.own else [each for each in self.packages if each["name"] in self.members]
        roots = [Edge(each["name"], "", [], {"source": each["source"]}) for each in tops]
        found = reachable(roots, self.packages, edges, holds)
        return [each for each in found if each is not self.own and "virtual" not in each["source"]]

    def place(self, package: Package) -> str | None:
        """The path of a package that comes from a file or a directory, relative to the lock."""
        place = str(next(iter(package["source"].values())))
        return None if "://" in place else place

    def sync(self, uv: str, environment: Path, python: str) -> str | None:
        own = ["--no-install-project"]
        if self.root != Path():
            own = ["--package", self.own.get("name", ""), "--no-install-package", self.own.get("name", "")]
        options = "--frozen", "--no-dev", "--no-editable", "--no-install-package", "meshnode", "--python", python
        command = [uv, "sync", "--quiet", "--directory", str(self.root), *options, *own]
        return attempt(*command, UV_PROJECT_ENVIRONMENT=str(environment))

    def pin(self, package: Package, tags: list[str]) -> Pin:
        name, source = package["name"], package["source"]
        files = ([package["sdist"]] if "sdist" in package else []) + package.get("wheels", [])
        hashes = [file["hash"] for file in files if "hash" in file]
        if "git" in source:
            url = urllib.parse.urlsplit(source["git"])
            subdirectory = dict(urllib.parse.parse_qsl(url.query)).get("subdirectory")
            return git_pin(name, re.split(r"[?#]", source["git"])[0], url.fragment, subdirectory)
        if "url" in source:
            fragment = f"#subdirectory={source['subdirectory']}" if "subdirectory" in source else ""
            return Pin(f"{name} @ {source['url']}{fragment}", hashes)
        if "registry" not in source:
            return Pin(f"{name} @ {(self.root / str(self.place(package))).resolve().as_uri()}", hashes)
        if hashes and not private([source["registry"]]):
            return Pin(f"{name}=={package['version']}", hashes)
        if not files:
            sys.exit(f"{LOCK} has no file of {name}; run 'uv lock'")
        # A source archive comes before the wheels that do not suit.
        file = min(files, key=lambda file: _rank(file.get("url") or file["path"], tags))
        place = file.get("url") or (self.root / source["registry"] / file["path"]).resolve().as_uri()
        return Pin(f"{name} @ {place}", [file["hash"]] if "hash" in file else [])


def _rank(file: str, tags: list[str]) -> int:
    name = file.partition("#")[0].removesuffix(".whl")
    own = {"-".join(tag) for tag in itertools.product(*(part.split(".") for part in name.split("-")[-3:]))}
    return next((index for index, tag in enumerate(tags) if tag in own), len(tags))


class PoetryLock:
    tool, root, file = "poetry", Path(), POETRY_LOCK

    def __init__(self, settings: dict[str, Any], lines: list[str]) -> None:
        packages = read_toml(self.file).get("package", [])
        self.packages: list[Package] = [each | {"name": name_of(each["name"])} for each in packages]
        self.settings = settings.get("tool", {}).get("poetry", {})
        self.roots = [_edge(line) for line in lines] or list(self._edges(self.settings, ""))

    def contents(self) -> list[Package]:
        return [*self.packages, self.settings.get("dependencies", {}), {"sources": self.settings.get("source")}]

    def names(self) -> set[str]:
        return {edge.name for edge in self.roots} & {each["name"] for each in self.selected(lambda _: True)}

    def has_source_of(self, line: str) -> bool:
        name = name_of(line)
        entries = [entry for key, entry in poetry_entries(self.settings) if key == name]
        locked = [each.get("source", {}) for each in self.packages if each["name"] == name]
        if not locked and (not entries or any(each.keys() & {"markers", "python"} for each in entries)):
            return True
        named = {address(each.get("url", "")) for each in self.settings.get("source", [])}
        is_gone = named and any(each.get("type") == "legacy" and address(each["url"]) not in named for each in locked)
        return not is_gone and agrees(named_sources(line, entries, self.settings.get("source", [])), locked)

    def unused_indexes(self) -> set[str]:
        sources = self.settings.get("source", [])
        asked = private(each.get("url") for each in sources if each.get("priority", "primary") == "primary")
        used = [each.get("source", {}).get("url", "") for each in self.packages]
        return {address(url) for url in asked if used} - set(map(address, used))

    def selected(self, holds: Holds) -> list[Package]:
        if not all("groups" in each for each in self.packages):
            # Before Poetry 2, a lock has markers only on the edges between its packages.
            return reachable(self.roots, self.packages, lambda *both: list(self._edges(*both)), holds)
        main = [each for each in self.packages if "main" in each["groups"] and each["name"] != "meshnode"]
        markers = [each.get("markers", "") for each in main]
        markers = [each.get("main", "") if isinstance(each, dict) else each for each in markers]
        return [each for each, marker in zip(main, markers, strict=True) if not marker or holds(marker)]

    @staticmethod
    def _edges(package: Package, extra: str) -> Iterator[Edge]:
        optional = {name_of(line) for line in package.get("extras", {}).get(extra, [])}
        for name, entries in package.get("dependencies", {}).items():
            for entry in entries if isinstance(entries, list) else [entries]:
                fields = entry if isinstance(entry, dict) else {}
                if name != "python" and (name_of(name) in optional if extra else not fields.get("optional")):
                    marker = re.sub(r"""extra == ["'][^"']*["']""", "os_name != ''", fields.get("markers", ""))
                    yield Edge(name_of(name), marker, fields.get("extras", []), {})

    def place(self, package: Package) -> str | None:
        source = package.get("source", {})
        return str(source["url"]) if source.get("type") in ("file", "directory") else None

    def sync(self, poetry: str, environment: Path, python: str) -> str | None:
        if failure := attempt(python, "-I", "-m", "venv", environment):
            return failure
        # Poetry has no option to leave out the SDK, and an editable package would point into one version's directory.
        original = self.file.read_text("utf-8")
        changed = re.sub(r'(?ms)(^name = "meshnode"$.*?^groups = )[^\n]*', r"\1[]", original, count=1)
        self.file.write_text(changed.replace("\ndevelop = true\n", "\ndevelop = false\n"), "utf-8")
        settings = {"POETRY_INSTALLER_RE_RESOLVE": "false", "POETRY_KEYRING_ENABLED": "false"}
        settings |= {"VIRTUAL_ENV": str(environment), "POETRY_CACHE_DIR": os.environ.get("PIP_CACHE_DIR", ".cache")}
        # Where conda's base environment is active, Poetry would ignore VIRTUAL_ENV and install elsewhere.
        settings["CONDA_DEFAULT_ENV"] = ""
        try:
            return attempt(poetry, "install", "--only=main", "--no-root", "--no-interaction", "--no-ansi", **settings)
        finally:
            self.file.write_text(original, "utf-8")

    def pin(self, package: Package, tags: list[str]) -> Pin:
        name, source = package["name"], package.get("source", {})
        hashes = [file["hash"] for file in package.get("files", [])]
        if source.get("type") == "git":
            return git_pin(name, source["url"], source["resolved_reference"], source.get("subdirectory"))
        if place := self.place(package):
            return Pin(f"{name} @ {Path(place).resolve().as_uri()}", hashes)
        if source.get("type") == "url":
            return Pin(f"{name} @ {source['url']}", hashes)
        return Pin(f"{name}=={package['version']}", hashes, source.get("url", ""))


def _edge(requirement: str) -> Edge:
    stem, _, marker = requirement.partition(";")
    extras = re.findall(r"[\w.-]+", stem.partition("@")[0].partition("[")[2].partition("]")[0])
    return Edge(name_of(requirement), marker.strip(), extras, {})
