"""Asya's message, and the paths by which a handler reads and changes it."""

from __future__ import annotations

import copy
import json
import re
from typing import Any

from pydantic import BaseModel, ConfigDict, Field, field_validator

_SEGMENT = re.compile(
    r"""\.(?P<name>[\w-]+)
    | \[(?P<quoted>"(?:[^"\\]|\\.)*")\]
    | \[(?P<index>-?\d+)\]
    | \[(?P<start>-?\d+)?:(?P<stop>-?\d+)?\]""",
    re.VERBOSE,
)
_ACCESS = {
    "GET": [".id", ".parent_id", ".route", ".headers", ".status"],
    "SET": [".route.next", ".headers", ".status"],
    "DEL": [".route.next", ".headers"],
}
# The fields of `status` that start afresh at each actor.
_PER_ACTOR = ("phase", "reason", "actor", "attempt", "max_attempts", "created_at", "updated_at", "error")


class Route(BaseModel):
    model_config = ConfigDict(extra="forbid")

    prev: list[str] = Field(default_factory=list)
    curr: str = ""
    next: list[str] = Field(default_factory=list)

    def advanced(self) -> Route:
        return Route(prev=[*self.prev, self.curr], curr=self.next[0] if self.next else "", next=self.next[1:])


class Envelope(BaseModel):
    model_config = ConfigDict(extra="forbid")

    id: str = ""
    parent_id: str | None = None
    route: Route = Field(default_factory=Route)
    headers: dict[str, Any] = Field(default_factory=dict)
    status: dict[str, Any] = Field(default_factory=dict)
    payload: Any = None

    @field_validator("route", mode="before")
    @classmethod
    def _list_is_next(cls, route: Any) -> Any:
        return {"next": route} if isinstance(route, list) else route

    @property
    def failed(self) -> bool:
        return self.status.get("phase") == "failed"

    @property
    def aborted(self) -> bool:
        """Whether its last handler returned nothing."""
        return self.status.get("reason") == "Aborted"

    def replace(self, **fields: Any) -> Envelope:
        return self.model_copy(update=fields)

    def sent_to(self, actors: list[str]) -> Envelope:
        """The message after it has left the current actor, with `actors` as the rest of its route."""
        return self.replace(route=self.route.model_copy(update={"next": actors}).advanced())

    def ended(self, **status: Any) -> Envelope:
        return self.sent_to([]).replace(status={"actor": self.route.curr, **status})

    def without_header(self, name: str) -> Envelope:
        return self.replace(headers={key: value for key, value in self.headers.items() if key != name})

    def json_header(self, name: str) -> Any:
        """A structured header, which handlers write either as an object or as a string of JSON."""
        value = self.headers.get(name)
        return json.loads(value) if isinstance(value, str) else value


def parse_path(path: object) -> list[str | int | slice]:
    """Splits a path such as `.headers["a.b"]` or `.route.next[:0]` into its keys."""
    if not isinstance(path, str) or not path.startswith("."):
        raise ValueError(f"{path!r} is not a path; write one like '.route.next'")
    keys: list[str | int | slice] = []
    position = 0
    while position < len(path):
        match = _SEGMENT.match(path, position)
        if match is None:
            raise ValueError(f"the path {path!r} is malformed at {path[position:]!r}")
        if match["name"]:
            keys.append(match["name"])
        elif match["quoted"]:
            keys.append(json.loads(match["quoted"]))
        elif match["index"]:
            keys.append(int(match["index"]))
        else:
            keys.append(slice(*(int(bound) if bound else None for bound in (match["start"], match["stop"]))))
        position = match.end()
    return keys


class Metadata:
    """A message without its payload, as one execution of a handler sees it through GET, SET and DEL."""

    def __init__(self, envelope: Envelope) -> None:
        self._fields = envelope.model_dump(exclude={"payload"})

    def get(self, path: object) -> Any:
        """A copy of the value, or None if there is none."""
        value: Any = self._fields
        for key in self._keys("GET", path):
            try:
                value = value[key]
            except (LookupError, TypeError):
                return None
        return copy.deepcopy(value)

    def set(self, path: object, value: Any) -> None:
        *parents, last = self._keys("SET", path)
        if isinstance(last, slice) and not isinstance(value, list):
            raise TypeError(f"SET {path} takes a list, not {type(value).__name__}")
        container: Any = self._fields
        for key in parents:
            container = container.setdefault(key, {}) if isinstance(container, dict) else container[key]
        container[last] = copy.deepcopy(value)

    def delete(self, path: object) -> None:
        *parents, last = self._keys("DEL", path)
        container: Any = self._fields
        try:
            for key in parents:
                container = container[key]
            del container[last]
        except LookupError:
            pass

    def frame(self, payload: Any) -> Envelope:
        """The message that carries `payload` to the next actor."""
        envelope = Envelope.model_validate(copy.deepcopy(self._fields))
        status = {name: value for name, value in envelope.status.items() if name not in _PER_ACTOR}
        return envelope.replace(payload=payload, route=envelope.route.advanced(), status=status)

    @staticmethod
    def _keys(verb: str, path: object) -> list[str | int | slice]:
        keys = parse_path(path)
        if not any(keys[: len(prefix)] == prefix for prefix in map(parse_path, _ACCESS[verb])):
            raise PermissionError(f"{verb} {path} is not allowed; {verb} reaches {', '.join(_ACCESS[verb])}")
        if any(isinstance(key, slice) for key in (keys[:-1] if verb == "SET" else keys)):
            raise ValueError(f"{verb} {path}: a slice can only end the path of a SET")
        return keys


def set_at_pointer(document: Any, pointer: str, value: Any) -> None:
    """Writes `value` at a JSON Pointer, and creates the objects on the way."""
    *parents, last = (key.replace("~1", "/").replace("~0", "~") for key in pointer.removeprefix("/").split("/"))
    for key in parents:
        document = document[int(key)] if isinstance(document, list) else document.setdefault(key, {})
    document[int(last) if isinstance(document, list) else last] = value
