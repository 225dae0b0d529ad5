"""Tells whether a lock has a package from the source that the project names. A stale lock may have another."""

from __future__ import annotations

import os
import re
import urllib.parse
from collections.abc import Iterable
from typing import Any

from meshnode._install._support import PYPI, address

Table = dict[str, Any]


def _parts(source: str) -> list[str]:
    """A URL or a path with its git reference and its parameters, each in one spelling."""
    text = re.sub(r"^[^/@]*@(?=[^/]*:)", "", address(urllib.parse.unquote(source)))
    return [part.lower().replace(":", "/").rstrip("/").removesuffix(".git") for part in re.split(r"[?&#=@]", text)]


def _marks(source: str) -> set[str]:
    """What a lock must have. It may spell a path relative to another directory, so only the last name counts."""
    parts = _parts(re.split(r"[?#]", source)[0])
    is_path = source.removeprefix("git+").startswith("file:") or ":" not in source
    return {os.path.basename(parts[0]), *parts[1:]} - {"", ".", ".."} if is_path else set(parts)


def named_sources(line: str, entries: list[Table], indexes: list[Table]) -> list[set[str]]:
    """The marks of each source that a requirement allows. `entries` are its settings for uv or Poetry."""
    urls = {each.get("name", "").lower(): each.get("url", PYPI) for each in indexes}
    choices = []
    for entry in entries:
        index = urls.get(str(entry.get("index", entry.get("source"))).lower())
        places = [entry[key] for key in ("git", "url", "path") if key in entry] + [index] * bool(index)
        marks = {mark for place in places if address(place) != PYPI for mark in _marks(place)}
        references = [entry[key] for key in ("rev", "tag", "branch") if key in entry]
        # Such an entry does not apply to the project's own dependencies.
        if not entry.keys() & {"extra", "group"}:
            choices.append(marks.union(*map(_parts, references)))
    if not any(choices) and (found := re.match(r"[^@;]*@\s*([^\s;]+)", line)):
        return [_marks(found[1])]
    return choices


def agrees(choices: list[set[str]], locked: Iterable[Table]) -> bool:
    """`locked` are the lock's tables that say where the package comes from."""
    parts = {part for table in locked for value in table.values() if isinstance(value, str) for part in _parts(value)}
    parts |= {os.path.basename(part) for part in parts}
    return not choices or any(marks <= parts for marks in choices)


def listed(entries: object) -> list[Table]:
    """Both tools take a table, a list of tables or, in Poetry's case, a version."""
    return [each for each in (entries if isinstance(entries, list) else [entries]) if isinstance(each, dict)]
