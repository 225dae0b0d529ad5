"""A step's arguments as JSON for people. No replay reads it, so it may lose whatever is awkward."""

from __future__ import annotations

import dataclasses
import enum
import math
import re
from collections import deque
from collections.abc import Callable, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from pathlib import PurePath
from typing import Any
from uuid import UUID

from pydantic import BaseModel

from . import _json
from ._annotations import signature_of
from ._attributes import CREDENTIAL

_CHARACTERS_MAX = 1 << 20
_DEPTH_MAX = 32
_CUT = "[cut]"
_URL_PASSWORD = re.compile(r"(://[^\s:/?#@]{0,256}:)[^\s/?#]{1,1024}(?=@)")
_URL_PARAMETER = re.compile(r"([?&]([\w.-]{1,64})=)[^\s&#]+")


def of_call(function: Callable[..., Any], args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Any:
    """By the names of the parameters, or else by their positions. None without arguments."""
    if not args and not kwargs:
        return None
    try:
        named = dict(signature_of(function).bind(*args, **kwargs).arguments)
    except (TypeError, ValueError):
        named = {**{str(index): value for index, value in enumerate(args)}, **kwargs}
    return _Writer(hides_credentials=True).write(named)


def of_model(arguments: Any) -> Any:
    """What a model has written or is given. Text is taken to be the JSON of a tool's arguments."""
    if isinstance(arguments, str):
        try:
            arguments = _json.decode(arguments.strip() or "{}")
        except (ValueError, TypeError, RecursionError):
            return _Writer(hides_credentials=False).write(arguments)
    return _Writer(hides_credentials=False).write(arguments)


class _Writer:
    """It consumes no iterator, and calls no `repr`, which for a client may show a key."""

    def __init__(self, *, hides_credentials: bool) -> None:
        self._hides_credentials, self._room = hides_credentials, _CHARACTERS_MAX

    def write(self, value: Any, depth: int = 0) -> Any:
        self._room -= 8
        try:
            return self._form(value, depth + 1) if self._room > 0 and depth < _DEPTH_MAX else _CUT
        except Exception:  # The step must not fail because an argument cannot be read.
            return f"<{type(value).__name__}>"

    def _form(self, value: Any, depth: int) -> Any:
        if isinstance(value, enum.Enum):
            return self.write(value.value, depth)
        if value is None or isinstance(value, bool):
            return value
        if isinstance(value, int):
            return int(value) if abs(value) < 1 << 63 else self._text(str(value))
        if isinstance(value, float):
            return float(value) if math.isfinite(value) else str(value)
        if isinstance(value, str) and self._hides_credentials and "://" in value:
            return self._text(without_credentials(value))
        if isinstance(value, str | timedelta | Decimal | UUID | PurePath):
            return self._text(str(value))
        if isinstance(value, date | time):
            return value.isoformat()
        if isinstance(value, bytes | bytearray):
            return f"<{len(value)} bytes>"
        if isinstance(value, list | tuple | set | frozenset | deque):
            items = []
            for item in value:
                items.append(self.write(item, depth))
                if self._room <= 0:
                    break
            return items
        if (members := _members(value)) is None:
            return f"<{type(value).__name__}>"
        written = {}
        for key, item in members.items():
            name = key if isinstance(key, str) else _json.encode(self.write(key, depth)).decode().strip('"')
            is_hidden = self._hides_credentials and item is not None and CREDENTIAL.search(name)
            written[self._text(name)] = "[redacted]" if is_hidden else self.write(item, depth)
            if self._room <= 0:
                break
        return written

    def _text(self, text: str) -> str:
        kept = text[: max(64, self._room)]
        self._room -= len(kept)
        return kept.encode(errors="replace").decode() + (_CUT if len(kept) < len(text) else "")


def without_credentials(text: str) -> str:
    """Removes the passwords of the URLs in a text, and the parameters whose names suggest a credential."""
    text = _URL_PASSWORD.sub(r"\1[redacted]", text)
    return _URL_PARAMETER.sub(lambda found: f"{found[1]}[redacted]" if CREDENTIAL.search(found[2]) else found[0], text)


def _members(value: Any) -> Mapping[Any, Any] | None:
    """Without the fields that their class keeps out of logs."""
    if isinstance(value, BaseModel):
        fields = type(value).model_fields
        hidden = {name for name, field in fields.items() if field.exclude or not field.repr}
        return {name: item for name, item in value if name not in hidden}
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {field.name: getattr(value, field.name) for field in dataclasses.fields(value) if field.repr}
    return value if isinstance(value, dict) else None
