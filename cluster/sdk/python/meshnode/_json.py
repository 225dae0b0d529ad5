"""JSON for frames and bodies, and conversion between JSON and annotated types."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import json
import typing
from collections.abc import Callable, Mapping
from typing import Any

from pydantic import TypeAdapter, ValidationError
from pydantic_core import from_json, to_json

from ._errors import InvalidInput, InvalidOutput, TooLarge
from ._losses import find_loss

VALUE_BYTES_MAX = 16 << 20


def encode(value: Any) -> bytes:
    return to_json(value, by_alias=True, inf_nan_mode="null")


def decode(data: bytes | str) -> Any:
    return from_json(data)


def encode_input(value: Any, what: str, *, lossless: bool = False) -> bytes:
    """JSON for something that a caller sends, or a typed error. `lossless` refuses what JSON would lose."""
    try:
        data = _limited(encode(value), what)
        return _complete(data, value, _ANY, what, InvalidInput) if lossless else data
    except ValueError as error:
        raise InvalidInput(f"{what} cannot be serialised: {error}", hint=_SERIALISABLE) from None


def encode_result(value: Any, adapter: TypeAdapter[Any] | None, what: str, *, lossless: bool = False) -> bytes:
    """JSON for something that a function produced, checked against its annotation.

    `lossless` is for a value that the code gets back. In other results, a masked secret is what its author wants.
    """
    try:
        if adapter is not None:
            value = adapter.validate_python(value)
        data = _limited(encode(value) if adapter is None else adapter.dump_json(value, by_alias=True), what)
        return _complete(data, value, adapter or _ANY, what, InvalidOutput) if lossless else data
    except ValidationError as error:
        raise InvalidOutput(f"{what} does not match its annotation: {_summary(error)}") from None
    except ValueError as error:
        raise InvalidOutput(f"{what} cannot be serialised: {error}", hint=_SERIALISABLE) from None


def convert(
    value: Any, adapter: TypeAdapter[Any] | None, what: str, failure: type[InvalidInput | InvalidOutput]
) -> Any:
    """A JSON value as an instance of the adapter's type."""
    return value if adapter is None else parse(encode(value), adapter, what, failure)


def parse(
    data: bytes | str, adapter: TypeAdapter[Any] | None, what: str, failure: type[InvalidInput | InvalidOutput]
) -> Any:
    try:
        return from_json(data) if adapter is None else adapter.validate_json(data)
    except ValidationError as error:
        raise failure(f"{what} is invalid: {_summary(error)}", details={"errors": _problems(error)}) from None


def adapter_for(annotation: Any) -> TypeAdapter[Any] | None:
    """None for an annotation that allows everything."""
    if annotation is Any or annotation is object:
        return None
    try:
        hash(annotation)
    except TypeError:
        return TypeAdapter(annotation)
    return _cached_adapter(annotation)


@functools.lru_cache(maxsize=1024)
def _cached_adapter(annotation: Any) -> TypeAdapter[Any]:
    return TypeAdapter(annotation)


def resolve(annotation: Any, function: Callable[..., Any], names: Mapping[str, Any] | None = None) -> Any:
    """Evaluates one annotation of a function, which may be a string."""

    def holder() -> None: ...

    holder.__annotations__ = {"value": annotation}
    while isinstance(function, functools.partial) or hasattr(function, "__wrapped__"):
        function = function.func if isinstance(function, functools.partial) else function.__wrapped__
    scope = getattr(function, "__globals__", None) or getattr(type(function).__call__, "__globals__", {})
    return typing.get_type_hints(holder, scope, dict(names or {}), include_extras=True)["value"]


def digest(arguments: tuple[Any, ...], keywords: Mapping[str, Any]) -> str:
    """A hash of the arguments that are plain data. Others, such as clients and models, count as present only."""
    hashed = hashlib.blake2b(digest_size=12)
    for name, value in (*enumerate(arguments), *sorted(keywords.items())):
        try:
            text = _canonical(value)
        except (TypeError, ValueError, RecursionError):
            text = "?"
        hashed.update(f"{name}={text}\n".encode())
    return hashed.hexdigest()


_canonical = json.JSONEncoder(sort_keys=True, separators=(",", ":")).encode
_SERIALISABLE = "use JSON data, a dataclass or a pydantic model"
_ANY: TypeAdapter[Any] = TypeAdapter(Any)


def _complete(
    data: bytes, value: Any, adapter: TypeAdapter[Any], what: str, failure: type[InvalidInput | InvalidOutput]
) -> bytes:
    """`data`, unless it has lost a part of `value`."""
    try:
        dumped = adapter.dump_python(value, by_alias=True, warnings=False)
    except (TypeError, ValueError):  # A set of models has no such form.
        dumped = value
    stored = decode(data)
    with contextlib.suppress(Exception):  # An array with a serializer of its own may refuse the comparison.
        if dumped == stored:
            return data
    if loss := find_loss(dumped, stored):
        raise failure(f"{what} cannot be stored as JSON: {loss.pointer or '(root)'}: {loss.cause}", hint=loss.fix)
    return data


def _limited(data: bytes, what: str) -> bytes:
    if len(data) > VALUE_BYTES_MAX:
        raise TooLarge(f"{what} has {len(data)} bytes; the limit is 16 MiB", hint="store it as an artifact")
    return data


def _problems(error: ValidationError) -> list[dict[str, str]]:
    return [
        {
            "pointer": "".join("/" + str(part).replace("~", "~0").replace("/", "~1") for part in problem["loc"]),
            "message": problem["msg"],
        }
        for problem in error.errors(include_url=False, include_input=False)[:20]
    ]


def _summary(error: ValidationError) -> str:
    return "; ".join(f"{each['pointer'] or '(root)'}: {each['message']}" for each in _problems(error))
