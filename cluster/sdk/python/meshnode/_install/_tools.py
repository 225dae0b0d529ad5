"""Finds uv and Poetry, or installs them from the node's index, and installs requirements with pip or uv."""

from __future__ import annotations

import configparser
import contextlib
import importlib.metadata
import os
import shutil
import sys
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from meshnode._install._interpreters import release, satisfies
from meshnode._install._support import SDK, address, attempt, digest, name_of, run

PIP_INSTALL = "-I", "-m", "pip", "install", "--no-input", "--disable-pip-version-check"
REQUIREMENTS = {"uv": "uv>=0.8", "poetry": "poetry>=2.1,<3"}


@contextlib.contextmanager
def exclusive(directory: Path) -> Iterator[None]:
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("w") as lock:
        if sys.platform != "win32":
            os.lockf(lock.fileno(), os.F_LOCK, 0)
        yield


def present(name: str) -> str | None:
    """The node's own, or the one that the packages and the image have beside the directory of the SDKs."""
    return shutil.which(name) or shutil.which(name, path=SDK.parent.parent.parent)


def obtain(name: str, tools: Path) -> str | None:
    # One project's index must not supply the tool of another project.
    indexes = [address(url) for key in ("index-url", "extra-index-url", "find-links") for url in pip_setting(key)]
    program = present(name) or _fetch(name, tools / f"{name}-{digest(indexes, [])}")
    if program and name == "uv" and not shutil.which(name):
        _give_uv_the_settings_of_pip()
    return program


def _fetch(name: str, home: Path) -> str | None:
    environment = home / "venv"
    python, program = environment / "bin/python", environment / "bin" / name
    with exclusive(home):
        if program.exists() and python.exists() and not attempt(program, "--version"):
            return str(program)
        # An earlier try may have left pip there. A program that does not start is damaged, or Python has changed.
        is_usable = not program.exists() and python.exists() and not attempt(python, "-Ic", "import pip")
        failure = None if is_usable else attempt(sys.executable, "-I", "-m", "venv", "--clear", environment)
        failure = failure or attempt(python, *PIP_INSTALL, "--retries=1", REQUIREMENTS[name])
    return None if failure else str(program)


def pip_setting(name: str) -> list[str]:
    files = ["/etc/xdg/pip/pip.conf", "/etc/pip.conf", "~/.pip/pip.conf", "~/.config/pip/pip.conf"]
    named = os.environ.get("PIP_CONFIG_FILE", "")
    filed = "" if named == os.devnull else pip_file_setting(name, [*files, named])
    return os.environ.get("PIP_" + name.upper().replace("-", "_"), filed).split()


def pip_file_setting(name: str, files: list[str]) -> str:
    parser = configparser.ConfigParser(interpolation=None, strict=False)
    with contextlib.suppress(configparser.Error):
        parser.read(map(os.path.expanduser, files))
    keys = [(section, key) for section in ("install", "global") for key in (name, name.replace("-", "_"))]
    return next((parser.get(*key) for key in keys if parser.has_option(*key)), "")


def _give_uv_the_settings_of_pip() -> None:
    """On a node whose operator has not set uv up, it would bypass the index that pip was given."""
    links = [each for each in pip_setting("find-links") if "://" in each or os.path.exists(each)]
    values = {
        "UV_DEFAULT_INDEX": "" if "UV_INDEX_URL" in os.environ else "".join(pip_setting("index-url")),
        "UV_EXTRA_INDEX_URL": " ".join(pip_setting("extra-index-url")),
        "UV_FIND_LINKS": ",".join(links),
        "UV_INSECURE_HOST": " ".join(pip_setting("trusted-host")),
        "SSL_CERT_FILE": " ".join(pip_setting("cert")),
        "MESHNODE_NO_INDEX": "1" if "".join(pip_setting("no-index")).lower() in ("1", "true", "yes", "on") else "",
    }
    for name, value in values.items():
        if value:
            os.environ.setdefault(name, value)


def versions(places: list[str]) -> dict[str, str]:
    """The installed packages, by their normalized names."""
    found = reversed(list(importlib.metadata.distributions(path=places)))
    return {name_of(each.metadata["Name"] or ""): each.version for each in found}


def is_installed(requirement: str, packages: dict[str, str]) -> bool:
    name = name_of(requirement)
    return name in packages and satisfies(release(packages[name]), requirement[len(name) :])


def installer(environment: Path, uv: str | None) -> list[str]:
    python = str(environment / "bin/python")
    if uv is None:
        return [python, *PIP_INSTALL]
    return [uv, "pip", "install", "--python", python, *(["--no-index"] if "MESHNODE_NO_INDEX" in os.environ else [])]


def install(command: list[str], lines: Iterable[str], constraints: Iterable[str] = ()) -> None:
    # Relative paths in the list start at its own directory.
    with tempfile.NamedTemporaryFile(dir=".", suffix=".txt") as wanted, tempfile.NamedTemporaryFile() as pins:
        Path(wanted.name).write_text("\n".join(lines), encoding="utf-8")
        Path(pins.name).write_text("\n".join(constraints), encoding="utf-8")
        run(*command, "--quiet", "-r", wanted.name, "-c", pins.name)
