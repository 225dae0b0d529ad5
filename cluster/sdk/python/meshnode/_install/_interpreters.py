"""Chooses among the node's Pythons the one that a project asks for."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from meshnode._install._support import attempt, digest, excerpt, mismatch, warn

Version = tuple[int, ...]
OLDEST = (3, 10)
PROBE_SECONDS, RETRY_SECONDS = 60, 3600


class Python(NamedTuple):
    path: str
    version: Version


OWN = Python(sys.executable, sys.version_info[:3])


def release(text: str) -> Version:
    found = re.search(r"\d+(\.\d+)*", text)
    return tuple(map(int, found[0].split("."))) if found else ()


def satisfies(version: Version, specifier: str) -> bool:
    """In the syntax of PEP 440 or of Poetry. Only the numbers of a release count."""
    return any(
        all(_holds(version, *clause) for clause in re.findall(r"([<>=!~^]*)\s*(\d[\w.*+]*)", choice))
        for choice in re.split(r"\|+", specifier)
    )


def _holds(version: Version, operator: str, text: str) -> bool:
    bound = release(text)
    left, right = ((*each, 0, 0, 0, 0)[:5] for each in (version, bound))
    first_used = next((index for index, number in enumerate(bound) if number), len(bound) - 1)
    if fixed := {"~=": len(bound) - 1, "~": min(len(bound), 2), "^": first_used + 1}.get(operator):
        return left >= right and left[:fixed] == right[:fixed]
    is_equal = left[: len(bound)] == bound if text.endswith("*") else left == right
    results = {">=": left >= right, ">": left > right, "<=": left <= right, "<": left < right, "!=": not is_equal}
    return results.get(operator, is_equal)


def installed(*, needs_pip: bool) -> Iterator[Python]:
    """Those in PATH, and those that pyenv and uv have installed. Debian has `ensurepip` in a separate package."""
    places = [Path(each) for each in os.get_exec_path()]
    home = Path(os.path.expanduser("~"))
    stores = [Path(os.environ.get("PYENV_ROOT", home / ".pyenv"), "versions"), home / ".local/share/uv/python"]
    stores += [Path(each) for each in [os.environ.get("UV_PYTHON_INSTALL_DIR")] if each]
    places += [each for store in stores if os.access(store, os.R_OK) for each in sorted(store.glob("*/bin"))]
    paths = (path for place in places if os.access(place, os.R_OK) for path in sorted(place.glob("python3.*")))
    for path in dict.fromkeys(os.path.realpath(path) for path in paths if re.fullmatch(r"python3\.\d\d", path.name)):
        script = "import sys; print(sys.version.split()[0], sys.executable)" + "; import ensurepip" * needs_pip
        try:
            answer = subprocess.check_output(
                [path, "-ISc", script], cwd="/", text=True, stderr=subprocess.DEVNULL, timeout=PROBE_SECONDS
            )
        except (OSError, subprocess.SubprocessError):
            continue
        version, _, executable = answer.strip().partition(" ")
        yield Python(executable, release(version))


def _download(uv: str, request: str, tools: Path) -> bool:
    """Only with the operator's own uv or consent. A node without a route to the download tries once in an hour."""
    failed = tools / f"python-{digest([request], [])}.failed"
    is_allowed = os.environ.get("UV_PYTHON_DOWNLOADS", "automatic" if shutil.which("uv") else "") == "automatic"
    if not is_allowed or (failed.exists() and time.time() - failed.stat().st_mtime < RETRY_SECONDS):
        return False
    if failure := attempt(uv, "python", "install", "--no-bin", request):
        tools.mkdir(parents=True, exist_ok=True)
        failed.touch()
        warn(f"uv could not download Python {request}: {excerpt(failure)}")
    return not failure


def choose(settings: dict[str, Any], root: Path, uv: str | None, tools: Path) -> Python:
    """With `uv`, a Python that the node lacks may be downloaded."""
    poetry = settings.get("tool", {}).get("poetry", {}).get("dependencies", {})
    required = str(settings.get("project", {}).get("requires-python") or poetry.get("python", ""))
    files = [file for file in (Path(".python-version"), root / ".python-version") if file.is_file()]
    words = re.sub(r"#.*", "", files[0].read_text("utf-8-sig")).split() if files else []
    found = re.fullmatch(r"(?:c?python[@-]?)?(3(\.\d+){0,2})(-.*)?", words[0]) if words else None
    pinned = release(found[1]) if found else ()

    def rank(python: Python) -> tuple[bool, bool, bool]:
        version = python.version
        return satisfies(version, required), version[:2][: len(pinned)] == pinned[:2], version[: len(pinned)] == pinned

    def best() -> Python:
        others = [each for each in installed(needs_pip=not uv) if each.version >= OLDEST]
        return max([OWN, *sorted(others, key=lambda each: each.version, reverse=True)], key=rank)

    python = OWN if all(rank(OWN)) else best()
    if uv and not all(rank(python)[:2]) and _download(uv, (words or [required])[0], tools):
        python = best()
    if not all(rank(python)) or (words and not found):
        asked = f".python-version asks for {words[0]}" if rank(python)[0] else f"the project requires Python {required}"
        # Any other word is the name of an environment on the developer's machine, such as `system`.
        is_other_build = bool(words and not found and re.match(r"pypy|graalpy|(c?python[@-]?)?[<>=~]*\d", words[0]))
        report = warn if all(rank(python)[:2]) and not is_other_build else mismatch
        report(
            f"{asked}, but it gets Python {'.'.join(map(str, python.version))}; "
            "install that version with its module venv on the node, as python3.N in the daemon's PATH, "
            "or change what the project asks for"
        )
    return python
