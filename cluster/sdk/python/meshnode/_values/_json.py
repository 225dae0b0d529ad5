"""JSON for frames and bodies, and conversion between JSON and annotated types."""

from __future__ import annotations

import contextlib
import functools
import hashlib
import json
import typing
from collections.abc import Callable, Container, Mapping
from typing import Any

from pydantic import TypeAdapter, ValidationError
from pydantic_core import from_json, to_json

from .._errors import InvalidInput, InvalidOutput, TooLarge
from ._core_schema import computed_keys
from ._losses import Loss, find_dropped_field, find_loss

VALUE_BYTES_MAX = 16 << 20
Failure = type[InvalidInput | InvalidOutput]


def encode(value: Any) -> bytes:
    return to_json(value, by_alias=True, inf_nan_mode="null")


decode: Callable[[bytes | str], Any] = from_json


def join(members: Mapping[str, bytes]) -> bytes:
    """The JSON of an object whose values are already encoded. It copies each value only once."""
    parts = [b"{"]
    for key, data in members.items():
        parts += _member_start(key), data, b","
    parts[-1] = b"}" if members else b"{}"
    return b"".join(parts)


@functools.lru_cache(maxsize=4096)
def _member_start(key: str) -> bytes:
    return to_json(key) + b":"


def encode_input(value: Any, what: str) -> bytes:
    """JSON for something that a caller sends, or a typed error."""
    data = encode_lossy(value, what, InvalidInput)
    refuse(loss_in(value, data), what, InvalidInput)
    return data


def encode_result(value: Any, adapter: TypeAdapter[Any] | None, what: str, *, all_fields: bool = False) -> bytes:
    """JSON for something that a function produced, checked against its annotation.

    `all_fields` is for a value that the code gets back. In an output, the contract says which fields callers see.
    """
    return encode_valid(validate(value, adapter, what), adapter, what, all_fields=all_fields)


def encode_valid(value: Any, adapter: TypeAdapter[Any] | None, what: str, *, all_fields: bool = False) -> bytes:
    data = encode_lossy(value, what, InvalidOutput, adapter)
    refuse(loss_in(value, data, adapter, all_fields=all_fields), what, InvalidOutput)
    return data


def encode_and_decode(value: Any, adapter: TypeAdapter[Any] | None, what: str) -> tuple[bytes, Any]:
    """Like `encode_valid`, and also returns the JSON data, which the check has decoded anyway."""
    stored = decode(data := encode_lossy(value, what, InvalidOutput, adapter))
    if type(value) not in _LOSSLESS:
        refuse(_loss_in_data(value, stored, adapter, all_fields=False), what, InvalidOutput)
    return data, stored


def encode_lossy(value: Any, what: str, failure: Failure, adapter: TypeAdapter[Any] | None = None) -> bytes:
    """JSON with asterisks for a secret, and null for NaN."""
    try:
        return limited(encode(value) if adapter is None else adapter.dump_json(value, by_alias=True), what)
    except ValueError as error:
        hint = "encode binary data as base64, or store it as an artifact" if "utf-8" in str(error) else _SERIALISABLE
        raise failure(f"{what} cannot be serialised: {error}", hint=hint) from None


def validate(value: Any, adapter: TypeAdapter[Any] | None, what: str) -> Any:
    try:
        return value if adapter is None else adapter.validate_python(value)
    except ValidationError as error:
        raise InvalidOutput(f"{what} does not match its annotation: {_summary(error)}") from None


def loss_in(
    value: Any, data: bytes, adapter: TypeAdapter[Any] | None = None, *, all_fields: bool = True
) -> Loss | None:
    """The first part of `value` that its JSON has lost."""
    return None if type(value) in _LOSSLESS else _loss_in_data(value, decode(data), adapter, all_fields=all_fields)


def _loss_in_data(value: Any, stored: Any, adapter: TypeAdapter[Any] | None, *, all_fields: bool) -> Loss | None:
    if _equals_data(value, stored):
        return None
    try:
        dumped = (adapter or _ANY).dump_python(value, by_alias=True, warnings=False)
    except (TypeError, ValueError):  # A set of models has no such form.
        dumped = value
    loss = None if _equals_data(dumped, stored) else find_loss(dumped, stored)
    return loss or (find_dropped_field(value, stored) if all_fields else None)


def _equals_data(value: Any, stored: Any) -> bool:
    """The tuples of a list, such as the rows of a table, count as the lists that JSON has for them."""
    if type(value) is list and value and type(value[0]) is tuple:
        value = [[*each] if type(each) is tuple else each for each in value]
    return is_equal(value, stored)


def refuse(loss: Loss | None, what: str, failure: Failure) -> None:
    if loss is not None:
        raise failure(f"{what} cannot be stored as JSON: {loss.pointer or '(root)'}: {loss.cause}", hint=loss.fix)


def is_equal(first: Any, second: Any) -> bool:
    try:
        return bool(first == second)
    except Exception:  # An array with a serializer of its own may refuse the comparison.
        return False


def convert(value: Any, adapter: TypeAdapter[Any] | None, what: str, failure: Failure) -> Any:
    """A JSON value as an instance of the adapter's type."""
    return value if adapter is None else parse(encode(value), adapter, what, failure)


def convert_input(value: Any, adapter: TypeAdapter[Any] | None, what: str) -> Any:
    """Like `convert`, for the input of an agent. Each of its errors also has pydantic's `type`."""
    try:
        return value if adapter is None else adapter.validate_json(encode(value))
    except ValidationError as error:
        pairs = zip(_problems(error), error.errors(), strict=False)
        problems = [{**problem, "type": original["type"]} for problem, original in pairs]
        raise InvalidInput(f"{what} is invalid: {_summary(error)}", details={"errors": problems}) from None


def parse(data: bytes | str, adapter: TypeAdapter[Any] | None, what: str, failure: Failure) -> Any:
    try:
        return from_json(data) if adapter is None else adapter.validator.validate_json(data)
    except ValidationError as error:
        # A model writes its computed fields, although it may forbid them.
        if adapter and (keys := computed_keys(adapter.core_schema)):
            with contextlib.suppress(ValueError):
                return adapter.validate_json(without_forbidden(data, error, keys))
        raise failure(f"{what} is invalid: {_summary(error)}", details={"errors": _problems(error)}) from None


def without_forbidden(whole: bytes | str, error: ValidationError, keys: Container[str] | None = None) -> bytes:
    """The JSON without the keys that a model forbids. Unless `keys` names them, those of a union's members stay."""
    data = decode(whole)
    for *path, key in (each["loc"] for each in error.errors() if each["type"] in _FORBIDDEN):
        owner = data
        for step in path:
            if isinstance(owner, list) and isinstance(step, int):
                owner = owner[step]
            elif isinstance(owner, dict) and (step in owner or step in owner.values()):
                owner = owner.get(step, owner)  # A tag is a step too.
            elif keys is None:
                owner = None
        if isinstance(owner, dict) and (keys is None or key in keys):
            owner.pop(key, None)
    return encode(data)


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


def digest(
    arguments: tuple[Any, ...],
    keywords: Mapping[str, Any],
    others: dict[str, Any] | None = None,
    rewrite: Callable[[str], str] = str,
) -> str:
    """A hash of the arguments that are plain data. The rest count as present only, and are added to `others`."""
    hashed = hashlib.blake2b(digest_size=12)
    for name, value in (*enumerate(arguments), *sorted(keywords.items())):
        try:
            text = repr(value) if type(value) is int else _canonical(value)
        except (TypeError, ValueError, RecursionError):
            text = "?"
            if others is not None:
                others[str(name)] = value
        hashed.update(f"{name}={rewrite(text)}\n".encode())
    return hashed.hexdigest()


_canonical = json.JSONEncoder(sort_keys=True, separators=(",", ":")).encode
_LOSSLESS = (str, int, bool, type(None))
_FORBIDDEN = ("extra_forbidden", "unexpected_keyword_argument")
_SERIALISABLE = "use JSON data, a dataclass or a pydantic model"
_ANY: TypeAdapter[Any] = TypeAdapter(Any)


def limited(data: bytes, what: str) -> bytes:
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
