"""Tells data from clients and secrets, and reads and writes one level of it."""

from __future__ import annotations

import dataclasses
import enum
import functools
import operator
import re
import sys
import types
import zlib
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any

from pydantic import BaseModel

from .._values._attributes import CREDENTIAL
from . import _buffers

Content = list[Any] | dict[Any, Any]
"""A shallow copy. The members of a set and the attributes of an object are keys."""
ABSENT: Any = object()
SCALARS = frozenset({str, int, float, bool, bytes, type(None)})
_SEQUENCES = (list, tuple, deque, bytearray)
_RESOURCE_METHODS = ("__enter__", "__aenter__", "__del__", "aclose")
_NEUTRAL_MODULES = ("abc", "typing", "typing_extensions", "collections", "collections.abc", "argparse")
_PRINTABLE_MODULES = ("datetime", "decimal", "uuid", "pathlib")
_KEY = re.compile(r"(private|access|signing|encryption|subscription).?key$|(^|[-_])(auth|jwt|bearer|passphrase)$", re.I)
_NO_CREDENTIAL = re.compile(r"(page|next|continuation|sync).?token|secretar|authorized", re.I)


@functools.lru_cache(maxsize=4096)
def reader_of(kind: type, package: str) -> Callable[[Any], Content] | None:
    """None unless instances are data with parts. `package` is the handler's, which is no library wherever it lies."""
    if issubclass(kind, enum.Enum) or _buffers.has_buffer(kind):
        return None
    is_resource = any(hasattr(kind, name) for name in _RESOURCE_METHODS)
    if is_resource and (not has_fields(kind) or is_library(kind.__module__, package)):
        return None
    if issubclass(kind, _SEQUENCES):
        return list
    if issubclass(kind, dict):
        return dict
    if issubclass(kind, set):
        return dict.fromkeys
    bases = [each for each in kind.__mro__[:-1] if each is not types.SimpleNamespace]
    is_foreign = any(each.__module__ not in _NEUTRAL_MODULES and is_library(each.__module__, package) for each in bases)
    if kind is object or (is_foreign and not has_fields(kind)):
        return None
    members = {name: member for base in reversed(bases) for name, member in vars(base).items()}
    slots = [name for name, member in members.items() if isinstance(member, types.MemberDescriptorType)]
    derived = [name for name, member in members.items() if isinstance(member, functools.cached_property)]
    return functools.partial(_attributes, slots, [*derived, "__orig_class__"])


def has_fields(kind: type) -> bool:
    return dataclasses.is_dataclass(kind) or issubclass(kind, BaseModel)


def is_library(module: str, package: str) -> bool:
    top, file = module.partition(".")[0], getattr(sys.modules.get(module), "__file__", None) or ""
    return top == "meshnode" or (top != package and (top in sys.stdlib_module_names or "-packages" in file))


def is_secret(name: object, value: object) -> bool:
    name = name.decode("latin-1") if isinstance(name, bytes) else name
    return isinstance(name, str) and not isinstance(value, int | float | None) and _names_credential(name)


def entries(content: Content) -> Iterable[tuple[Any, Any]]:
    return content.items() if isinstance(content, dict) else enumerate(content)


def is_same(old: Any, new: Any) -> bool:
    """Compares two contents by identity, since `==` would descend, and takes 1 for True."""
    if len(old) != len(new):
        return False
    if type(old) is dict and not all(map(operator.is_, old.values(), new.values())):
        return False
    return all(map(operator.is_, old, new))


def is_printable(value: Any) -> bool:
    """Whether its `repr` shows all of it, and is equal in every process."""
    kind = type(value)
    return kind in SCALARS or isinstance(value, enum.Enum) or kind.__module__.startswith(_PRINTABLE_MODULES)


def mark(value: Any, package: str, depth: int = 3) -> int:
    """A checksum by which another process recognizes an item."""
    kind: type = type(value)
    shown: object = kind.__name__
    if is_printable(value):
        shown = value
    elif depth and (read := reader_of(kind, package)):
        parts = (each for each in entries(read(value)) if not is_secret(*each))
        shown = sorted((mark(key, package, 0), mark(item, package, depth - 1)) for key, item in parts)
    return zlib.crc32(ascii(shown).encode())


def get(target: Any, key: Any) -> Any:
    if _buffers.is_buffer(type(target)):
        return _buffers.get(target, key)
    if isinstance(target, set):
        return None if key in target else ABSENT
    if _is_slot(target, key):
        return getattr(target, key, ABSENT)
    return (target if isinstance(target, dict) else vars(target)).get(key, ABSENT)


def put(target: Any, key: Any, value: Any) -> None:
    """Bypasses validators and properties, whose effects are part of the record."""
    if value is ABSENT and get(target, key) is ABSENT:
        return
    if _buffers.is_buffer(type(target)):
        if value is not ABSENT:
            _buffers.put(target, key, value)
    elif isinstance(target, set):
        (target.discard if value is ABSENT else target.add)(key)
    elif not _is_slot(target, key):
        mapping = target if isinstance(target, dict) else vars(target)
        if value is ABSENT:
            del mapping[key]
        else:
            mapping[key] = value
    elif value is ABSENT:
        object.__delattr__(target, key)
    else:
        object.__setattr__(target, key, value)


def splice(target: Any, index: int, count: int, items: list[Any]) -> None:
    if isinstance(target, deque):
        whole = list(target)
        whole[index : index + count] = items
        target.clear()
        target.extend(whole)
    else:
        target[index : index + count] = items


def _is_slot(target: Any, key: Any) -> bool:
    return not isinstance(target, dict) and isinstance(getattr(type(target), key, None), types.MemberDescriptorType)


@functools.lru_cache(maxsize=4096)
def _names_credential(name: str) -> bool:
    return bool(CREDENTIAL.search(_NO_CREDENTIAL.sub("", name)) or _KEY.search(name))


def _attributes(slots: list[str], derived: list[str], value: Any) -> Content:
    # A type may have a dictionary, and hide it.
    content = dict(getattr(value, "__dict__", ())) if type(value).__dictoffset__ else {}
    for name in slots:
        if (item := getattr(value, name, ABSENT)) is not ABSENT:
            content[name] = item
    for name in derived:
        content.pop(name, None)
    return content
