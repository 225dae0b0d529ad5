"""What an annotation says about the classes of a value, outside of its models and dataclasses."""

from __future__ import annotations

import functools
import types
import typing
from collections.abc import Iterator, Sequence
from typing import Any, Literal, NamedTuple

from pydantic import TypeAdapter

from ._parts import SCALARS


class Outline(NamedTuple):
    takes_json: bool = False
    """A part of it names no class, so JSON data will do there."""
    has_union: bool = False
    has_sequence: bool = False
    """It has a `Sequence`, for which a list is as good as a tuple."""
    records: frozenset[type] = frozenset()


@functools.lru_cache(maxsize=1024)
def outline_of(adapter: TypeAdapter[Any]) -> Outline:
    schema: Any = adapter.core_schema
    nodes = list(_nodes(schema))
    kinds = [each.get("type") for each in nodes]
    return Outline(
        takes_json="any" in kinds,
        has_union="union" in kinds,
        has_sequence=any(each.get("cls") in (Sequence, typing.Sequence) for each in nodes),
        records=frozenset(each["cls"] for each in nodes if _is_record(each)),
    )


def is_plain(annotation: Any) -> bool:
    """Whether it describes only JSON data, which reads back as it is."""
    if annotation is Any or (type(annotation) is type and annotation in SCALARS):
        return True
    origin, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if origin is dict and arguments:
        return arguments[0] is str and is_plain(arguments[1])
    is_data = origin in (None, Any, object, list, dict, typing.Union, types.UnionType, *SCALARS)
    return origin is Literal or (is_data and all(map(is_plain, arguments)))


def _nodes(schema: Any) -> Iterator[dict[str, Any]]:
    if isinstance(schema, list | tuple):
        for each in schema:
            yield from _nodes(each)
    elif isinstance(schema, dict):
        yield schema
        for keyword in () if _is_record(schema) else schema.keys() - {"metadata", "serialization", "default"}:
            yield from _nodes(schema[keyword])


def _is_record(node: dict[str, Any]) -> bool:
    return node.get("type") in ("model", "dataclass")
