"""Gives the project in the working directory a `.venv` with its dependencies and this SDK.

usage: __main__.py ENVIRONMENTS

A node runs this file before anything is installed, so it imports only the standard library. `.venv` is a link into
ENVIRONMENTS, where projects with the same dependencies share a directory. No index has the SDK, so none is asked.
"""

from __future__ import annotations

import hashlib
import importlib.metadata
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


def with_extras(project: dict[str, Any], extras: Iterable[str]) -> list[str]:
    lines = list(project.get("dependencies", []))
    for extra in extras:
        if extra not in project.get("optional-dependencies", {}):
            sys.exit(f"{project.get('name', 'the project')} has no extra '{extra}'")
        lines += project["optional-dependencies"][extra]
    return lines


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


class Dependencies:
    """What the project in the working directory needs."""

    def __init__(self) -> None:
        settings = read_toml(PYPROJECT)
        if REQUIREMENTS.exists() and not LOCK.exists():
            lines = read_requirements(REQUIREMENTS)
        elif "project" not in settings and ("poetry" in settings.get("tool", {}) or Path("Pipfile").exists()):
            sys.exit("a deploy reads neither Poetry's nor Pipenv's lists; export them to requirements.txt")
        else:
            lines = with_extras(settings.get("project", {}), [])
        self.own = [line for line in lines if not NAMES_SDK.match(line)]
        extras = [name for line in lines if (found := NAMES_SDK.match(line)) for name in names_in(found[1])]
        self.of_sdk = sdk_requirements(extras)
        self.is_plain = not self.own and not extras
        self.sources = set(settings.get("tool", {}).get("uv", {}).get("sources", {})) - {"meshnode"}
        self.locked = [
            package
            for package in read_toml(LOCK).get("package", [])
            if package["name"] != "meshnode" and "." not in package["source"].values()
        ]

    def digest(self) -> str:
        """It covers the wheels and packages among the project's own files."""
        words = [word.removeprefix("file:") for line in self.own for word in re.split(r"[\s=\[;]+", line)]
        words += [place for package in self.locked for place in package["source"].values()]
        local = [Path(word) for word in words if os.path.exists(word) and not word.startswith(("/", ".."))]
        files = [LOCK, Path(".python-version"), Path("uv.toml"), *local]
        return digest([sys.executable, str(sys.version_info[:2]), *self.own, *self.of_sdk], files)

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
        options = [line for line in own if line.startswith("-") and line != "--require-hashes"]
        # If one requirement of an installation has a hash, all must have one.
        has_hashes = any("--hash" in line for line in own)
        for lines in [own, options + self.of_sdk] if has_hashes else [own + self.of_sdk]:
            self._install(installer, lines)

    def _install(self, installer: list[str], lines: list[str]) -> None:
        names = [package["name"] for package in self.locked]
        unique = [each for each in self.locked if names.count(each["name"]) == 1 and "registry" in each["source"]]
        # Relative paths in the list start at its own directory.
        with tempfile.NamedTemporaryFile(dir=".", suffix=".txt") as wanted, tempfile.NamedTemporaryFile() as pins:
            Path(wanted.name).write_text("\n".join(lines), encoding="utf-8")
            Path(pins.name).write_text("".join(f"{each['name']}=={each['version']}\n" for each in unique))
            run(*installer, "--quiet", "-r", wanted.name, "-c", pins.name)


def prepare(environments: Path) -> None:
    dependencies = Dependencies()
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
        prepare(Path(sys.argv[1]))
    except (OSError, UnicodeError) as failure:
        sys.exit(str(failure))
