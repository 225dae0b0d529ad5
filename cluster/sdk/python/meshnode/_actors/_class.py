"""What the SDK knows about a subclass of `Actor`, and the references to its actors."""

from __future__ import annotations

import enum
import functools
import inspect
import re
import uuid
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import quote, unquote

from .._values._annotations import annotations_of
from ._limits import check_path
from ._methods import BoundMethod, Method, Signature
from ._model import StateModel
from ._rows import TableSpec
from ._table import Table

HOOKS = ("on_receive", "on_timer", "on_reply", "on_failure", "on_started", "on_stopped", "on_restart")
_RESERVED = ("at", "me", "state", "ctx")
_TABLES_MAX = 64
_UNESCAPED = re.compile("[A-Za-z0-9_.~-]+")


class ActorClass:
    """`names` are the local variables at the declaration, which string annotations may refer to."""

    def __init__(self, cls: type, state_type: Any, pattern: str | None, names: Mapping[str, Any]) -> None:
        self.cls, self.state_type, self.pattern = cls, state_type, pattern
        self.version: str | None = None
        """The one that it was registered with."""
        self._names = {**names, cls.__name__: cls}
        self._members = {name: each for base in reversed(cls.__mro__) for name, each in vars(base).items()}
        self._signatures: dict[str, Signature] = {}
        self.marked = [name for name, each in self._members.items() if isinstance(each, Method)]
        for name, member in list(vars(cls).items()):  # Reading the annotations may add a member.
            _check_member(cls, name, member)

    @functools.cached_property
    def model(self) -> StateModel:
        return StateModel(self.state_type, self.cls.__name__)

    @functools.cached_property
    def tables(self) -> dict[object, TableSpec]:
        """By their declarations."""
        owner, specs = self.cls.__name__, dict[object, TableSpec]()
        for name, member in self._members.items():
            if isinstance(member, Table):
                if member in specs:
                    raise TypeError(f"{owner}.{name} is also {specs[member].title}; give each name a Table of its own")
                specs[member] = member._spec(owner, name)
        if len(specs) > _TABLES_MAX:
            raise TypeError(f"{owner} has {len(specs)} tables, and the limit is {_TABLES_MAX}")
        return specs

    def signature(self, name: object) -> Signature | None:
        """That of a function of the class, with or without a mark. It is read on demand, for forward references."""
        if type(name) is str and name in self._signatures:
            return self._signatures[name]
        if not isinstance(name, str) or name in (*HOOKS, "migrate") or name.startswith("__"):
            return None
        member = self._members.get(name)
        if name not in self._signatures and (isinstance(member, Method) or inspect.isfunction(member)):
            self._signatures[name] = Signature(self.cls, name, member, self._names)
        return self._signatures.get(name)

    def path_of(self, values: tuple[Any, ...], named: Mapping[str, Any]) -> str:
        name = self.cls.__name__
        if self.pattern is None:
            raise self._without_path()
        placeholders = _placeholders(self.pattern)
        if not named and len(values) == len(placeholders):
            return check_path(_template(self.pattern).format(*map(_segment, placeholders, values)))
        if len(values) > len(placeholders) or set(named) != set(placeholders[len(values) :]):
            given = ", ".join([*map(repr, values), *(f"{key}={value!r}" for key, value in named.items())])
            expected = f"{name}.at({', '.join(placeholders)})"
            raise TypeError(f"{name}.at({given:.200}) does not fit the path {self.pattern}; write {expected}")
        return self.path_of((*values, *(named[key] for key in placeholders[len(values) :])), {})

    def pattern_of(self, named: Mapping[str, Any]) -> str:
        """The path with these values, and a `*` for each other placeholder. A value never becomes a wildcard."""
        if self.pattern is None:
            raise self._without_path()
        if unknown := named.keys() - set(placeholders := _placeholders(self.pattern)):
            raise TypeError(f"the path {self.pattern} of {self.cls.__name__} has no placeholder {{{min(unknown)}}}")
        example = self.path_of((), dict.fromkeys(placeholders, 0) | dict(named)).split("/")
        wild = {f"{{{key}}}" for key in placeholders if key not in named}
        return "/".join(
            "*" if part in wild else each for part, each in zip(self.pattern.split("/"), example, strict=True)
        )

    def _without_path(self) -> TypeError:
        name = self.cls.__name__
        declared = f'class {name}(Actor, path="/things/{{id}}")'
        return TypeError(f"{name} has no path; register it with @mesh.actor(PATH), or declare it as `{declared}`")


class ActorRef:
    """One actor, whose attributes are its methods. Its own names are hidden, so that they take none of theirs."""

    def __init__(self, declared: ActorClass, path: str, *, is_own: bool = False) -> None:
        self.__parts = declared, path, is_own

    def __getattr__(self, name: str) -> BoundMethod:
        if name.startswith(("__", "_ActorRef__")):
            raise AttributeError(name)
        declared, path, is_own = self.__parts
        title = f"{declared.cls.__name__}.{name}"
        if (signature := declared.signature(name)) is None:
            advice = "; read the state with a method or with mesh.watch" if name == "state" else ""
            raise AttributeError(f"{title} is not a method; the methods are {', '.join(declared.marked)}{advice}")
        if not signature.is_marked and not is_own:
            raise AttributeError(f"{title} has no @method, so only its own actor can call it, through self.me")
        return BoundMethod(path, signature)

    def __call__(self) -> None:
        """Type checkers take a reference for a class."""
        raise TypeError(f"{self!r} is not callable; call one of its methods")

    def __str__(self) -> str:
        return self.__parts[1]

    def __repr__(self) -> str:
        return f"<{self.__parts[0].cls.__name__} at {self}>"

    @staticmethod
    def _class_of(ref: ActorRef) -> ActorClass:
        return ref.__parts[0]


def params_of(pattern: str, path: str) -> dict[str, str]:
    pairs = zip(pattern.split("/"), path.split("/"), strict=False)
    return {part[1:-1]: unquote(value) for part, value in pairs if part.startswith("{")}


@functools.cache
def _placeholders(pattern: str) -> Sequence[str]:
    return re.findall(r"(?<=/)\{([^/]*)\}(?=/|$)", pattern)


@functools.cache
def _template(pattern: str) -> str:
    """For `str.format`, with the placeholders' values in their order."""
    holes = {f"{{{key}}}" for key in _placeholders(pattern)}
    return "/".join("{}" if part in holes else re.sub("([{}])", r"\1\1", part) for part in pattern.split("/"))


def _segment(placeholder: str, value: Any) -> str:
    if type(value) is int or (type(value) is str and _UNESCAPED.fullmatch(value)):
        return str(value)
    value = value.value if isinstance(value, enum.Enum) else value
    if isinstance(value, bool) or not isinstance(value, str | int | uuid.UUID):
        raise TypeError(f"{{{placeholder}}} of a path is a string, an integer or a UUID, not {value!r:.80}")
    if value == "":
        raise ValueError(f"{{{placeholder}}} of a path must not be empty")
    return quote(str(value), safe="")


def _check_member(cls: type, name: str, member: Any) -> None:
    title = f"{cls.__name__}.{name}"
    if name in _RESERVED:
        advice = f"declare the state as `class {cls.__name__}(Actor[Model])`" if name == "state" else "rename it"
        raise TypeError(f"{title} would hide the `{name}` that every Actor has; {advice}")
    if isinstance(member, Method) and name in (*HOOKS, "migrate"):
        raise TypeError(f"{title} is a hook, which takes no @method")
    if isinstance(member, staticmethod | classmethod) and isinstance(member.__func__, Method):
        raise TypeError(f"{title} has @method, so it takes self, and cannot be a static method or a class method")
    is_shared = isinstance(member, list | dict | set | bytearray) and not (name.isupper() or name.startswith("__"))
    if is_shared and "ClassVar" not in str(annotations_of(cls).get(name)):
        raise TypeError(
            f"{title} would be shared by all actors in a worker, and never stored; "
            "make it a field of the state, or annotate it with ClassVar if it is meant to be shared"
        )
