"""JSON that names the types of a value's parts, so that a replay rebuilds the value without an annotation.

JSON data stands for itself. Anything else is `{"$": FORM, "class": NAME, "value": ...}`.
"""

from __future__ import annotations

import base64
import contextlib
import dataclasses
import enum
import functools
import importlib
import math
import sys
import types
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Mapping
from datetime import datetime, time
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

from pydantic import BaseModel, Secret, SecretBytes, SecretStr

from . import _json
from ._losses import SECRET_FIX, Loss
from ._notes import note_of, zone_name

_SCALARS = frozenset({str, int, bool, type(None)})
_COLLECTIONS = (tuple, set, frozenset)
_MAPPINGS = (dict, OrderedDict, Counter)
_CONVERT_FIX = "return JSON data, a dataclass or a pydantic model with the parts that you need"


class Unpackable(Exception):
    def __init__(self, cause: str, fix: str = _CONVERT_FIX) -> None:
        self.loss = Loss("", cause, fix)


class Packer:
    """Refuses a value that `Unpacker` would not rebuild as it was."""

    def pack(self, value: Any) -> Any:
        kind = type(value)
        if kind in _SCALARS or (kind is float and math.isfinite(value)):
            return value
        if kind is list:
            return [self.part(index, item) for index, item in enumerate(value)]
        if kind is dict and "$" not in value and all(type(key) is str for key in value):
            return self.parts(value)
        if issubclass(kind, SecretStr | SecretBytes | Secret):
            raise Unpackable(f"a {kind.__name__} would be stored in clear text", SECRET_FIX)
        form, packed = self.form(value)
        return {"$": form, "class": self.name(kind), "value": packed}

    def part(self, name: object, value: Any) -> Any:
        try:
            return self.pack(value)
        except Unpackable as error:
            error.loss = error.loss.below(name)
            raise

    def parts(self, values: Mapping[str, Any]) -> dict[str, Any]:
        return {name: self.part(name, value) for name, value in values.items()}

    def name(self, kind: type) -> Any:
        """A parametrized model is a list of its origin and its arguments, as far as those have names."""
        generic = getattr(kind, "__pydantic_generic_metadata__", {})
        if generic.get("origin"):
            with contextlib.suppress(Unpackable):
                return [self.name(each) for each in (generic["origin"], *generic["args"])]
            return self.name(generic["origin"])
        with contextlib.suppress(LookupError, AttributeError):
            name = f"{_module_name(kind.__module__)}:{kind.__qualname__}"
            if find_class(name) is kind:
                return name
        raise Unpackable(f"a replay could not import {kind!r}", "define the class at the top level of a module")

    def form(self, value: Any) -> tuple[str, Any]:
        kind = type(value)
        if isinstance(value, enum.Enum):
            return "call", [self.pack(value.value)]
        if isinstance(value, BaseModel):
            extra, private = self.pack(value.__pydantic_extra__), self.pack(value.__pydantic_private__)
            return "model", [self.parts(vars_of(value)), sorted(value.model_fields_set), extra, private]
        if dataclasses.is_dataclass(kind) or kind is types.SimpleNamespace:
            return "object", self.parts(attributes_of(value))
        if kind in (float, complex):
            return "call", [repr(value)]
        if kind in (bytes, bytearray):
            return "bytes", base64.b64encode(value).decode()
        if kind in _COLLECTIONS:
            return "call", [self.pack(list(value))]
        if kind is deque:
            return "call", [self.pack(list(value)), value.maxlen]
        if isinstance(value, tuple) and hasattr(kind, "_make"):
            return "named", self.pack(list(value))
        if kind in _MAPPINGS or kind is defaultdict:
            factory = getattr(value, "default_factory", None)
            pairs = [[self.part(key, key), self.part(key, item)] for key, item in value.items()]
            return "mapping", [pairs, factory and self.name(factory)]
        if kind in (datetime, time) and note_of(value):
            if (zone := zone_name(value)) and kind is datetime and not isinstance(value.tzinfo, ZoneInfo):
                value = value.astimezone(ZoneInfo(zone))  # pytz has no `fold`.
            return "zoned", [value.replace(tzinfo=None).isoformat(), zone, value.fold]
        with contextlib.suppress(Exception):  # Dates, decimals, UUIDs, paths, URLs and the like.
            if (adapter := _json.adapter_for(kind)) and isinstance(
                text := adapter.dump_python(value, mode="json"), str
            ):
                restored = adapter.validate_python(text)
                if type(restored) is kind and restored == value:
                    return "text", text
        return self.other(value)

    def other(self, value: Any) -> tuple[str, Any]:
        raise Unpackable(f"a {type(value).__name__} has no JSON form")


class Unpacker:
    """Raises `LookupError` for a class that no longer exists."""

    def unpack(self, packed: Any) -> Any:
        if type(packed) is list:
            return [self.unpack(item) for item in packed]
        if type(packed) is not dict:
            return packed
        return self.build(packed["$"], packed["class"], packed["value"]) if "$" in packed else self.parts(packed)

    def parts(self, packed: Mapping[str, Any]) -> dict[str, Any]:
        return {name: self.unpack(value) for name, value in packed.items()}

    def build(self, form: str, name: Any, value: Any) -> Any:
        kind = find_class(name)
        if form == "call" and (issubclass(kind, enum.Enum) or kind in (float, complex, deque, *_COLLECTIONS)):
            return kind(*self.unpack(value))
        if form == "bytes" and kind in (bytes, bytearray):
            return kind(base64.b64decode(value))
        if form == "named":
            return kind._make(self.unpack(value))
        if form == "mapping" and kind is defaultdict:
            return defaultdict(value[1] and find_class(value[1]), self.unpack(value[0]))
        if form == "mapping" and issubclass(kind, Mapping):
            return kind(dict(self.unpack(value[0])))
        if form == "zoned" and kind in (datetime, time):
            return kind.fromisoformat(value[0]).replace(tzinfo=value[1] and ZoneInfo(value[1]), fold=value[2])
        if form == "text" and (adapter := _json.adapter_for(kind)):
            return adapter.validate_python(value)
        if form == "model":
            return _model(kind, self.parts(value[0]), set(value[1]), self.unpack(value[2]), self.unpack(value[3]))
        if form == "object":
            return _instance(kind, self.parts(value))
        raise LookupError(f"{name} is no longer the kind of class that was recorded")


def class_name(kind: type) -> Any:
    """Like `Packer.name`, and also for a class that cannot be imported."""
    with contextlib.suppress(Unpackable):
        return Packer().name(kind)
    return f"{_module_name(kind.__module__)}:{kind.__qualname__}"


def add_defaults(value: Any) -> None:
    """For the fields that the class of a rebuilt model or dataclass has gained."""
    if isinstance(value, BaseModel):
        for name, field in type(value).model_fields.items():
            if name not in vars(value) and not field.is_required():
                vars(value)[name] = field.get_default(call_default_factory=True, **_with_data(field, vars(value)))
    elif dataclasses.is_dataclass(value):
        for each in dataclasses.fields(value):
            if each.default_factory is not dataclasses.MISSING and each.name not in attributes_of(value):
                object.__setattr__(value, each.name, each.default_factory())


def find_class(name: str | list[Any]) -> Any:
    if isinstance(name, list):
        origin, *arguments = map(find_class, name)
        return origin[tuple(arguments)]
    module, _, path = name.partition(":")
    try:
        if module == _module_name("__main__"):
            module = "__main__"
        # The step may have imported the module, and a replay does not execute the step.
        found: Any = sys.modules.get(module) or importlib.import_module(module)
        found = functools.reduce(getattr, path.split("."), found)
    except (ImportError, AttributeError):
        found = None
    if not isinstance(found, type):
        raise LookupError(f"there is no class {name}")
    return found


def vars_of(value: Any) -> dict[str, Any]:
    """The instance's dictionary, without what its class computes again."""
    kind: type = type(value)
    computed = _computed_names(kind)
    return {name: item for name, item in getattr(value, "__dict__", {}).items() if name not in computed}


@functools.lru_cache(maxsize=1024)
def _computed_names(kind: type) -> set[str]:
    members = (each for base in kind.__mro__ for each in vars(base).items())
    return {"__orig_class__", *(name for name, member in members if type(member) is functools.cached_property)}


def attributes_of(value: Any) -> dict[str, Any]:
    """`vars_of`, and the slots that are set."""
    slots = [
        name
        for base in type(value).__mro__
        for name, member in vars(base).items()
        if isinstance(member, types.MemberDescriptorType) and not name.startswith("__")
    ]
    return {**{name: getattr(value, name) for name in slots if hasattr(value, name)}, **vars_of(value)}


def _module_name(module: str) -> str:
    """`python app.py` and `meshnode worker app.py` may execute the same run, so both call the module `app`."""
    main = sys.modules.get("__main__")
    if module != "__main__" or not (file := getattr(main, "__file__", None)):
        return module
    return getattr(getattr(main, "__spec__", None), "name", None) or Path(file).stem


def _model(kind: type[BaseModel], fields: dict[str, Any], given: set[str], extra: Any, private: Any) -> BaseModel:
    """Without validation, which could change the value a second time. A field that was added since has its default."""
    model = kind.__new__(kind)
    state = {"__dict__": fields, "__pydantic_fields_set__": given}
    if not kind.__pydantic_root_model__:
        state.update(__pydantic_extra__=extra)
    for name, part in {**state, "__pydantic_private__": private}.items():
        object.__setattr__(model, name, part)
    add_defaults(model)
    return model


def _with_data(field: Any, fields: dict[str, Any]) -> dict[str, Any]:
    return {"validated_data": fields} if getattr(field, "default_factory_takes_validated_data", False) else {}


def _instance(kind: Any, attributes: dict[str, Any]) -> Any:
    if kind is types.SimpleNamespace:
        return kind(**attributes)
    instance = object.__new__(kind)
    for name, value in attributes.items():
        object.__setattr__(instance, name, value)
    add_defaults(instance)
    return instance
