"""What the parts of the installer share."""

from __future__ import annotations

import hashlib
import importlib
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any

SDK = Path(__file__).resolve().parent.parent
PYPROJECT, REQUIREMENTS, LOCK = Path("pyproject.toml"), Path("requirements.txt"), Path("uv.lock")
# A node may have a mirror of this index.
PYPI = "pypi.org/simple"
# For the person who deploys. The node reads them.
notes: list[str] = []


def warn(text: str) -> None:
    notes.append("warning: " + " ".join(text.split()))


def mismatch(text: str) -> None:
    """The project gets something else than it asks for. That fails a deploy, but no repair or rollback."""
    notes.append("mismatch: " + text)


def excerpt(output: str) -> str:
    """The end of a tool's output, without the values of variables, since other projects may share a note."""
    for name, value in sorted(os.environ.items(), key=lambda pair: -len(pair[1])):
        if len(value) >= 8:
            output = output.replace(value, f"${name}")
    return re.sub(r"://[^/\s]*@", "://", output)[-300:]


def read_toml(file: Path) -> dict[str, Any]:
    if not file.exists():
        return {}
    for name in ("tomllib", "tomli", "pip._vendor.tomli"):
        try:
            return dict(importlib.import_module(name).loads(file.read_text(encoding="utf-8-sig")))
        except ImportError:
            continue
        except ValueError as error:
            sys.exit(f"{file}: {error}")
    sys.exit(f"{sys.executable} cannot read {file.name}; install tomli, or Python 3.11 or later")


def name_of(requirement: str) -> str:
    """Normalized. It is empty for an option, a path or a URL."""
    found = re.match(r"[A-Za-z0-9][\w.-]*(?=$|[\s\[(<>=!~;@])", requirement)
    return re.sub(r"[-_.]+", "-", found[0]).lower() if found else ""


def address(url: str) -> str:
    """An index's URL without its name, its scheme and its credentials."""
    return re.sub(r"^[^/]*//([^/]*@)?", "", os.path.expandvars(url)).rstrip("/")


def private(urls: Iterable[str | None]) -> list[str]:
    return [url for url in urls if url and address(url) != PYPI]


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


def attempt(*command: str | Path, **variables: str) -> str | None:
    """Returns the output of a command that fails."""
    done = subprocess.run(
        command,
        env=os.environ | variables,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
        check=False,
    )
    return (done.stdout.strip() or f"{command[0]} exited with {done.returncode}") if done.returncode else None


def site_packages(environment: Path) -> Path:
    return next(environment.glob("lib/*/site-packages"))


def refuse_outside(file: Path, place: str) -> None:
    if os.path.normpath(place).split("/")[0] == "..":
        sys.exit(
            f"{file} names {place}, which is outside the project, so the nodes do not have it; move it into the "
            "project, put its wheel there, or make both members of a uv workspace"
        )
