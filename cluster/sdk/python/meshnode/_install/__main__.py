"""Gives the project in the working directory a `.venv` with its dependencies and this SDK.

usage: __main__.py ENVIRONMENTS [--obey-sources [VARIABLE...]]

A node runs this file before anything is installed, so it imports only the standard library. `.venv` is a link into
ENVIRONMENTS, where projects with the same dependencies share a directory. No index has the SDK, so none is asked.

With `--obey-sources`, a package comes from the source that the project names, or the installation fails. Each VARIABLE
is a setting of pip or uv that the project has given. The versions that 0.5.0 has deployed are installed without it.
"""

from __future__ import annotations

import hashlib
import importlib.metadata
import itertools
import json
import os
import re
import shutil
import site
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

SDK = Path(__file__).resolve().parent.parent
PYPROJECT, REQUIREMENTS, LOCK = Path("pyproject.toml"), Path("requirements.txt"), Path("uv.lock")
# By its name, or as the path of its wheel or its source.
NAMES_SDK = re.compile(
    r"(?:meshnode|.*\bmeshnode-\d[^/]*\.whl|.*cluster/sdk/python/?)(?![\w.-])\s*(?:\[(.*?)\])?", re.IGNORECASE
)
# A node may have a mirror of this index.
PYPI = "pypi.org/simple"
GET_UV = "install uv on the node"


def read_toml(file: Path) -> dict[str, Any]:
    if not file.exists():
        return {}
    for name in ("tomllib", "tomli", "pip._vendor.tomli"):
        try:
            return dict(importlib.import_module(name).loads(file.read_text(encoding="utf-8")))
        except ImportError:
            continue
        except ValueError as error:
            sys.exit(f"{file}: {error}")
    sys.exit(f"{sys.executable} cannot read {file.name}; install tomli, or Python 3.11 or later")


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


def name_of(requirement: str) -> str:
    """Normalized. It is empty for an option, a path or a URL."""
    found = re.match(r"[A-Za-z0-9][\w.-]*(?=$|[\s\[(<>=!~;@])", requirement)
    return re.sub(r"[-_.]+", "-", found[0]).lower() if found else ""


def address(url: str) -> str:
    """An index's URL without its name, its scheme and its credentials."""
    return re.sub(r"^[^/]*//([^/]*@)?", "", os.path.expandvars(url)).rstrip("/")


def private(urls: Iterable[str | None]) -> list[str]:
    return [url for url in urls if url and address(url) != PYPI]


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
    data = file.read_bytes()
    text = data.decode("utf-16" if data.startswith(b"\xff\xfe") else "utf-8-sig")
    lines = []
    for raw in re.sub(r"\\\r?\n", " ", text).splitlines():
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


def digest(texts: list[str], paths: Iterable[Path]) -> str:
    result = hashlib.sha256(json.dumps(texts).encode())
    for path in paths:
        for file in [path, *sorted(path.rglob("*"))]:
            if file.is_file() and "__pycache__" not in file.parts:
                result.update(os.fsencode(file) + b"\0" + hashlib.sha256(file.read_bytes()).digest())
    return result.hexdigest()[:32]


def run(*command: str | Path, **variables: str) -> None:
    if status := subprocess.run(command, env=os.environ | variables, stdout=sys.stderr, check=False).returncode:
        sys.exit(status)


def is_installed(requirement: str) -> bool:
    """For a requirement of the SDK, which has the form NAME>=LEAST,<LIMIT."""
    name, least, limit = (re.search(pattern, requirement) for pattern in (r"([\w-]+)", r">=([\d.]+)", r"<([\d.]+)"))
    if not (name and least and limit):
        return False
    try:
        versions = least[1], importlib.metadata.version(name[1]), limit[1]
    except importlib.metadata.PackageNotFoundError:
        return False
    low, actual, high = ([int(number) for number in re.findall(r"\d+", each)] for each in versions)
    return low <= actual < high


def site_packages(environment: Path) -> Path:
    return next(environment.glob("lib/*/site-packages"))


class Indexes:
    """The indexes that a project names. pip, uv and Poetry each read only their own settings."""

    def __init__(self, tools: dict[str, Any], lines: list[str], variables: list[str]) -> None:
        self.given = {name: os.environ[name] for name in variables if os.environ.get(name)}
        options = [re.match(r"(-i|--index-url|--extra-index-url|-f|--find-links)[\s=]*(\S+)", line) for line in lines]
        self.listed = private(found[2] for found in options if found)
        self.listed_default = private(found[2] for found in options if found and found[1] in ("-i", "--index-url"))

        uv = read_toml(Path("uv.toml")) or tools.get("uv", {})
        entries, tables = [each for each in uv.get("index", []) if not each.get("explicit")], (uv.get("pip", {}), uv)
        defaults = [each.get("url") for each in entries if each.get("default")]
        self.uv_default = private(defaults + [table.get("index-url") for table in tables])
        further = [url for table in tables for key in ("extra-index-url", "find-links") for url in table.get(key, [])]
        self.uv_further = private([each.get("url") for each in entries if not each.get("default")] + further)

        poetry = tools.get("poetry", {})
        used = {entry.get("source") for _, entry in poetry_entries(poetry)}
        others = [
            each for each in poetry.get("source", []) if each.get("priority") != "explicit" or each["name"] in used
        ]
        others += tools.get("pdm", {}).get("source", []) + tools.get("rye", {}).get("sources", [])
        self.foreign = private(each.get("url") for each in others + read_toml(Path("Pipfile")).get("source", []))

    def _variables(self, *names: str) -> list[str]:
        return [url for name in names for url in self.given.get(name, "").split()]

    def addresses(self) -> list[str]:
        given = self._variables(*(name for name in self.given if name.endswith(("INDEX", "INDEX_URL", "FIND_LINKS"))))
        return [address(url) for url in given + self.listed + self.uv_default + self.uv_further + self.foreign]

    def configure_uv(self, *, is_locked: bool) -> None:
        for name, separator in ("EXTRA_INDEX_URL", " "), ("FIND_LINKS", ","):
            if f"PIP_{name}" in self.given and f"UV_{name}" not in self.given:
                os.environ[f"UV_{name}"] = separator.join(self._variables(f"PIP_{name}"))
        if is_locked:
            return
        defaults = self._variables("UV_DEFAULT_INDEX", "UV_INDEX_URL") + self.listed_default + self.uv_default
        if wanted := defaults + self._variables("PIP_INDEX_URL"):
            self._set_default(wanted[0], "UV_DEFAULT_INDEX", "UV_INDEX_URL")
        known = self.listed + self.uv_default + self.uv_further + self._variables(*self.given)
        self._require(self.foreign, known, "name it with --index-url in a requirements.txt")

    def configure_pip(self, *, is_locked: bool) -> None:
        if is_locked:
            return
        defaults = self._variables("PIP_INDEX_URL", "UV_DEFAULT_INDEX", "UV_INDEX_URL") + self.uv_default
        if defaults:
            self._set_default(defaults[0], "PIP_INDEX_URL")
        known = self.listed + self._variables("PIP_EXTRA_INDEX_URL", "PIP_FIND_LINKS")
        known.append(os.environ.get("PIP_INDEX_URL", ""))
        further = self.uv_further + private(self._variables("UV_INDEX", "UV_EXTRA_INDEX_URL", "UV_FIND_LINKS"))
        self._require(further, known, f"deploy a uv.lock that is up to date, or {GET_UV}")
        self._require(self.foreign, known, "name it with --index-url in a requirements.txt")

    def _set_default(self, url: str, *names: str) -> None:
        """The node's variables would win over the project's files. They stay if they add credentials to the URL."""
        values = [os.environ.pop(name, "") for name in names] + [self.given.get("PIP_INDEX_URL", "")]
        same = [value for value in values if "@" in value and address(value) == address(url)]
        if same or url not in self.listed_default + self.uv_default or names[0].startswith("PIP"):
            os.environ[names[0]] = (same or [url])[0]
        print(f"the project's default index is {address(url)}", file=sys.stderr)

    @staticmethod
    def _require(urls: list[str], known: list[str], fix: str) -> None:
        if unread := sorted({address(url) for url in urls} - {address(url) for url in known}):
            sys.exit(
                f"the project names the index {unread[0]} in a setting that this node's installer does not read, "
                f"and another index may have other packages of the same names; {fix}"
            )


def poetry_entries(poetry: dict[str, Any]) -> list[tuple[str, dict[str, Any]]]:
    """The dependencies that have more than a version, by name."""
    lists = {name: each if isinstance(each, list) else [each] for name, each in poetry.get("dependencies", {}).items()}
    return [(name_of(name), entry) for name, entries in lists.items() for entry in entries if isinstance(entry, dict)]


def locked_file(package: dict[str, Any], tags: list[str]) -> str:
    """A constraint with the URL and the hash of the file that suits these tags best. pip applies it only if needed."""

    def rank(file: dict[str, Any]) -> int:
        name = file.get("url", file.get("path", "")).partition("#")[0].removesuffix(".whl")
        own = {"-".join(tag) for tag in itertools.product(*(part.split(".") for part in name.split("-")[-3:]))}
        return next((index for index, tag in enumerate(tags) if tag in own), len(tags))

    # A source archive comes before the wheels that do not suit.
    files = ([package["sdist"]] if "sdist" in package else []) + package.get("wheels", [])
    if not files:
        sys.exit(f"{LOCK} has no file of {package['name']}; run 'uv lock'")
    file = min(files, key=rank)
    url = file.get("url") or Path(package["source"]["registry"], file["path"]).resolve().as_uri()
    fragment = "#" + file["hash"].replace(":", "=") if "hash" in file else ""
    markers = " or ".join(f"({marker})" for marker in package.get("resolution-markers", []))
    return f"{package['name']} @ {url}{fragment}" + (f" ; {markers}" if markers else "")


class Dependencies:
    """What the project in the working directory needs."""

    def __init__(self, variables: list[str] | None) -> None:
        """Without `variables`, only uv obeys the sources that the project names."""
        settings = read_toml(PYPROJECT)
        self.tools = settings.get("tool", {})
        if REQUIREMENTS.exists() and not LOCK.exists():
            lines = read_requirements(REQUIREMENTS)
        elif "project" not in settings and ("poetry" in self.tools or Path("Pipfile").exists()):
            sys.exit("a deploy reads neither Poetry's nor Pipenv's lists; export them to requirements.txt")
        else:
            lines = with_extras(settings.get("project", {}), [])
        self.own = [line for line in lines if not NAMES_SDK.match(line)]
        extras = [name for line in lines if (found := NAMES_SDK.match(line)) for name in names_in(found[1])]
        self.of_sdk = sdk_requirements(extras)
        self.is_plain = not self.own and not extras
        wheels = {name_of(found[1]) for line in self.own if (found := re.search(r"([^/-]+)-[^/]*\.whl", line))}
        sources = map(name_of, self.tools.get("uv", {}).get("sources", {}))
        self.sources = set(sources) - wheels - {"meshnode"}
        self.locked = [
            package
            for package in read_toml(LOCK).get("package", [])
            if package["name"] != "meshnode" and "." not in package["source"].values()
        ]
        self.indexes = None if variables is None or not self.own else Indexes(self.tools, self.own, variables)
        self.private = [each for each in self.locked if self.indexes and private([each["source"].get("registry")])]

    def digest(self) -> str:
        """It covers the wheels and packages among the project's own files."""
        words = [word.removeprefix("file:") for line in self.own for word in re.split(r"[\s=\[;]+", line)]
        words += [place for package in self.locked for place in package["source"].values()]
        local = [Path(word) for word in words if os.path.exists(word) and not word.startswith(("/", ".."))]
        files = [LOCK, Path(".python-version"), Path("uv.toml"), *local]
        sources = [each["name"] for each in self.private] + (self.indexes.addresses() if self.indexes else [])
        sources += self._elsewhere() if self.indexes else []
        return digest([sys.executable, str(sys.version_info[:2]), *self.own, *self.of_sdk, *sources], files)

    def _elsewhere(self) -> list[str]:
        """The packages that come from a path or a URL, although no requirement says so."""
        if LOCK.exists():
            names = {package["name"] for package in self.locked if "registry" not in package["source"]}
            return sorted(names - {name_of(line) for line in self.own if "@" in line})
        entries = poetry_entries(self.tools.get("poetry", {}))
        names = {name for name, entry in entries if entry.keys() & {"git", "path", "url"}}
        return sorted(names & {name_of(line) for line in self.own if "@" not in line})

    def _obey_sources(self, indexes: Indexes, *, has_uv: bool) -> None:
        if (elsewhere := self._elsewhere()) and not (has_uv and LOCK.exists()):
            file, fix = (LOCK, GET_UV) if LOCK.exists() else (PYPROJECT, "list its path or URL in a requirements.txt")
            sys.exit(f"{file} takes {elsewhere[0]} from no index, but the node would ask one; {fix}")
        if has_uv:
            indexes.configure_uv(is_locked=LOCK.exists())
        else:
            unlocked = set(map(name_of, self.own)) - {package["name"] for package in self.locked}
            indexes.configure_pip(is_locked=not unlocked)

    def install(self, environment: Path) -> None:
        python, uv = environment / "bin/python", shutil.which("uv")
        if self.sources and not (uv and LOCK.exists()):
            # An index may have another package of that name.
            sys.exit(f"tool.uv.sources names {min(self.sources)}, which needs a uv.lock, and uv on the node")
        if self.is_plain and not self.locked and all(map(is_installed, self.of_sdk)):
            run(sys.executable, "-I", "-m", "venv", "--without-pip", environment)
            places = [*site.getsitepackages(), site.getusersitepackages(), *sys.path[1:]]
            (site_packages(environment) / "node.pth").write_text("\n".join(places))
            return
        if self.indexes:
            self._obey_sources(self.indexes, has_uv=bool(uv))
        own = self.own
        if uv and LOCK.exists():
            without = "--no-dev", "--no-editable", "--no-install-project", "--no-install-package", "meshnode"
            run(uv, "sync", "--quiet", "--frozen", *without, UV_PROJECT_ENVIRONMENT=str(environment))
            own = []
        elif uv:
            run(uv, "venv", "--quiet", "--no-project", "--python", sys.executable, environment)
        else:
            run(sys.executable, "-I", "-m", "venv", environment)
        pip = [str(python), "-I", "-m", "pip", "install", "--no-input", "--disable-pip-version-check"]
        installer = [uv, "pip", "install", "--python", str(python)] if uv else pip
        pins = self._pins(None if uv else python)
        options = [line for line in own if line.startswith("-") and line != "--require-hashes"]
        # If one requirement of an installation has a hash, all must have one.
        has_hashes = any("--hash" in line for line in own)
        for lines in [own, options + self.of_sdk] if has_hashes else [own + self.of_sdk]:
            self._install(installer, lines, pins)

    def _pins(self, python_with_pip: Path | None) -> list[str]:
        names = [package["name"] for package in self.locked]
        unique = [each for each in self.locked if names.count(each["name"]) == 1 and "registry" in each["source"]]
        pins = [f"{each['name']}=={each['version']}" for each in unique]
        if python_with_pip and self.private:
            script = "from pip._vendor.packaging import tags; print(*tags.sys_tags())"
            tags = subprocess.check_output([python_with_pip, "-I", "-c", script], text=True).split()
            pins += [locked_file(package, tags) for package in self.private]
        return pins

    def _install(self, installer: list[str], lines: list[str], constraints: list[str]) -> None:
        # Relative paths in the list start at its own directory.
        with tempfile.NamedTemporaryFile(dir=".", suffix=".txt") as wanted, tempfile.NamedTemporaryFile() as pins:
            Path(wanted.name).write_text("\n".join(lines), encoding="utf-8")
            Path(pins.name).write_text("\n".join(constraints), encoding="utf-8")
            run(*installer, "--quiet", "-r", wanted.name, "-c", pins.name)


def prepare(environments: Path, variables: list[str] | None) -> None:
    dependencies = Dependencies(variables)
    home = environments / f"python-{dependencies.digest()}"
    environment, mark, sdk = home / "venv", home / "installed", digest([], [SDK])
    home.mkdir(parents=True, exist_ok=True)
    with (home / "lock").open("w") as lock:
        if sys.platform != "win32":
            os.lockf(lock.fileno(), os.F_LOCK, 0)
        if not mark.exists() or not (environment / "bin/python").exists():
            mark.unlink(missing_ok=True)
            shutil.rmtree(environment, ignore_errors=True)
            dependencies.install(environment)
        # An upgrade of the node replaces the SDK, and leaves the other packages as they are.
        if not mark.exists() or mark.read_text() != sdk:
            copy = site_packages(environment) / "meshnode"
            shutil.rmtree(copy, ignore_errors=True)
            for file in SDK.rglob("*.py"):
                target = copy / file.relative_to(SDK)
                target.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(file, target)
            # After a power cut, the mark must not vouch for empty files.
            run("sync", "-f", home)
            mark.write_text(sdk)
    Path(".venv").symlink_to(environment)


if __name__ == "__main__":
    try:
        prepare(Path(sys.argv[1]), sys.argv[3:] if sys.argv[2:3] == ["--obey-sources"] else None)
    except (OSError, UnicodeError) as failure:
        sys.exit(str(failure))
