"""Gives the worker's process the variables of its handlers' manifests."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from typing import Any

from .._notices import log, warn_once

_OBEYED = ("ASYA_MAX_LOOP_ITERATIONS", "ASYA_PAUSE_METADATA", "ASYA_RESUME_MERGE_MODE")
_READ_AT_START = re.compile(r"PYTHON[A-Z]+|LD_PRELOAD|LD_LIBRARY_PATH|TZ|LANG|LC_[A-Z]+")
_REFERENCE = re.compile(r"\$\$|\$\(([^)]+)\)")


def variables_of(place: str, entries: Sequence[Any]) -> dict[str, str]:
    """The variables of a container's `env` that can be set here. No warning has a value, which may be a secret."""
    variables: dict[str, str] = {}

    def expand(match: re.Match[str]) -> str:
        if match[1] is None:
            return "$"
        return os.environ.get(match[1], variables.get(match[1], match[0]))

    for number, entry in enumerate(entries, 1):
        name = entry.get("name") if isinstance(entry, dict) else None
        if not isinstance(name, str) or not re.fullmatch(r"[^=\0]+", name):
            log.warning("%s: entry %d of env has no effect, since it has no valid `name`", place, number)
            continue
        if name == "ASYA_HANDLER":
            log.warning("%s: env ASYA_HANDLER has no effect, since the worker's target names the handler", place)
            continue
        value, others = entry.get("value", ""), sorted(map(str, entry.keys() - {"name", "value"}))
        if others:
            problem = f"its {others[0]} has no effect"
        elif type(value) not in (str, int) or "\0" in str(value):
            problem = "its value is not a string in quotes"
        elif _READ_AT_START.fullmatch(name):
            problem = "a process reads it only as it starts"
        else:
            variables[name] = _REFERENCE.sub(expand, str(value))
            continue
        if os.environ.get(name) is None:
            log.warning("%s: env %s is not set, since %s; set it in the worker's environment", place, name, problem)
        elif not others and os.environ[name] != value:
            log.warning("%s: env %s keeps the value that it has in the worker's environment", place, name)
    return variables


def export(wanted: dict[str, dict[str, str]]) -> None:
    """Sets the variables that each actor wants. All handlers of a worker share its environment."""
    for name in dict.fromkeys(name for variables in wanted.values() for name in variables):
        values = {actor: variables[name] for actor, variables in wanted.items() if name in variables}
        owners, value = ", ".join(values), next(iter(values.values()))
        apart = "serve them in separate workers"
        if len(set(values.values())) > 1:
            log.warning("env %s is not applied, since its value differs between %s; %s", name, owners, apart)
        elif os.environ.setdefault(name, value) != value:
            log.warning("env %s of %s keeps the value that it has in the worker's environment", name, owners)
        elif others := ", ".join(actor for actor in wanted if actor not in values):
            log.warning("env %s of %s also reaches %s; if it must not, %s", name, owners, others, apart)


def secret_variables(references: Any) -> Iterator[str]:
    """The names that `secretRefs` would set."""
    for reference in references if isinstance(references, list) else ():
        match reference:
            case {"keys": list(keys)}:
                yield from (str(key["envVar"]) for key in keys if isinstance(key, dict) and "envVar" in key)


def warn_of_unread_variables() -> None:
    if unread := sorted(name for name in os.environ if name.startswith("ASYA_") and name not in _OBEYED):
        warn_once(f"meshnode does not read {', '.join(unread)}; of Asya's variables it reads {', '.join(_OBEYED)}")
