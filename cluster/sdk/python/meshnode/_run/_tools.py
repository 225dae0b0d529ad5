"""A Python function as a model sees it and calls it."""

from __future__ import annotations

import copy
import functools
import inspect
import re
from collections.abc import Callable
from typing import Annotated, Any, NamedTuple

from pydantic import ConfigDict, Field, PydanticUserError, TypeAdapter, create_model
from pydantic_core import PydanticSerializationError, to_json

from .. import _threads
from .._actors._methods import BoundMethod
from .._changes._roots import data_of_call
from .._errors import InvalidInput, InvalidOutput
from .._values import _json
from .._values._annotations import signature_of
from ._blocking import BlockingMethods
from ._methods import Methods

_NAME = re.compile(r"[A-Za-z0-9_-]{1,64}")
_EMPTY = inspect.Parameter.empty
_OBJECT = TypeAdapter(dict[str, Any])
_PLAIN_DEFAULTS = (type(...), type(None), bool, int, float, str)


def tool_for(function: Callable[..., Any]) -> Tool | ActorTool:
    return ActorTool(function) if isinstance(function, BoundMethod) else Tool(function)


class ActorTool:
    """A method of the actor that the code has chosen. The model gives only the arguments."""

    data = None

    def __init__(self, method: BoundMethod) -> None:
        self._method, signature = method, method.signature
        self.name = signature.name
        schema = copy.deepcopy(signature.input_schema)
        self.description = {"name": self.name, "description": signature.description, "parameters": schema}

    async def call(self, arguments: str, context: Methods, _: BlockingMethods) -> str:
        """The reply as text. The call is a step inside the tool's step, so it has its effect once."""
        given = _json.parse(arguments.strip() or "{}", _OBJECT, f"the call of {self.name}", InvalidInput)
        reply = await context._call_actor(self._method.with_arguments(given), returns=Any)
        return reply if isinstance(reply, str) else _json.encode(reply).decode()


class Tool:
    """Its name, docstring and annotations are the function's. The model does not see a context or bound arguments."""

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = inner = function
        self.data = data_of_call(function)
        bound: set[str] = set()
        while isinstance(inner, functools.partial):
            bound.update(inner.keywords)
            inner = inner.func
        self.name: str = getattr(function, "__name__", None) or getattr(inner, "__name__", "")
        if not callable(function) or not _NAME.fullmatch(self.name):
            raise TypeError(f"a tool is a function whose name has up to 64 letters, digits and '_', not {function!r}")
        if inspect.isgeneratorfunction(inner) or inspect.isasyncgenfunction(inner):
            raise TypeError(f"the tool '{self.name}' is a generator; return its result, and stream with ctx.chunk")
        self._parameters = [
            each
            for each in signature_of(function).parameters.values()
            if each.name not in bound and each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)
        ]
        try:
            self._arguments, schema = _arguments_of(self.name, self._read_parameters())
        except (PydanticUserError, NameError) as error:
            reason = str(error).splitlines()[0]
            raise TypeError(
                f"the tool '{self.name}' has a parameter without a schema; bind it with functools.partial: {reason}"
            ) from error
        self.description = {"name": self.name, "description": inspect.getdoc(inner) or "", "parameters": schema}

    async def call(self, arguments: str, context: Methods, blocking: BlockingMethods) -> str:
        """The result as text. `arguments` is what the model has written."""
        given = _json.parse(arguments.strip() or "{}", self._arguments, f"the call of {self.name}", InvalidInput)
        own = context if _threads.is_async(self._function) else blocking
        positional, keywords = [], {}
        for index, parameter in enumerate(self._parameters):
            value = getattr(given, f"field{index}", own)
            if parameter.kind is parameter.POSITIONAL_ONLY:
                positional.append(value)
            else:
                keywords[parameter.name] = value
        result = await _threads.invoke(self._function, *positional, **keywords)
        try:
            return result if isinstance(result, str) else to_json(result, by_alias=True, fallback=_text_of).decode()
        except PydanticSerializationError as error:
            raise InvalidOutput(
                f"the tool '{self.name}' has run, but its result is neither text nor JSON: {error}"
            ) from None

    def _read_parameters(self) -> tuple[_Argument, ...]:
        arguments = []
        for index, parameter in enumerate(self._parameters):
            written = parameter.annotation
            annotation = Any if written is _EMPTY else _json.resolve(written, self._function)
            if not _is_context(annotation) and not (written is _EMPTY and parameter.name == "ctx"):
                default = ... if parameter.default is _EMPTY else parameter.default
                arguments.append(_Argument(f"field{index}", parameter.name, annotation, default))
        return tuple(arguments)


class _Argument(NamedTuple):
    field: str
    name: str
    annotation: Any
    default: Any


def _arguments_of(tool: str, arguments: tuple[_Argument, ...]) -> tuple[TypeAdapter[Any], dict[str, Any]]:
    """Their validator and their schema. Building those would take a millisecond for each tool of each chat."""
    if any(type(each.default) not in _PLAIN_DEFAULTS for each in arguments):
        return _build(tool, arguments)
    try:
        hash(arguments)
    except TypeError:
        return _build(tool, arguments)
    adapter, schema = _build_once(tool, arguments, repr(arguments))
    return adapter, copy.deepcopy(schema)


@functools.lru_cache(maxsize=256)
def _build_once(tool: str, arguments: tuple[_Argument, ...], _text: str) -> tuple[TypeAdapter[Any], dict[str, Any]]:
    """The text tells apart what compares as equal, such as the defaults 1 and True."""
    return _build(tool, arguments)


def _build(tool: str, arguments: tuple[_Argument, ...]) -> tuple[TypeAdapter[Any], dict[str, Any]]:
    # With an alias, a parameter may have a name that pydantic reserves.
    fields: dict[str, Any] = {
        field: (Annotated[annotation, Field(alias=name)], default) for field, name, annotation, default in arguments
    }
    adapter: TypeAdapter[Any] = TypeAdapter(create_model(tool, __config__=ConfigDict(extra="forbid"), **fields))
    return adapter, adapter.json_schema()


def _text_of(value: object) -> str:
    if inspect.isawaitable(value):
        getattr(value, "close", int)()
        raise TypeError("it has a call that was not awaited")
    if type(value).__str__ is object.__str__ and type(value).__repr__ is object.__repr__:
        raise TypeError(f"it has a {type(value).__name__}; return a dict, a dataclass or a model")
    return str(value)


def _is_context(annotation: Any) -> bool:
    return any(kind in getattr(annotation, "__mro__", ()) for kind in (Methods, BlockingMethods))
