"""A Python function as a model sees it and calls it."""

from __future__ import annotations

import functools
import inspect
import re
from collections.abc import Callable
from typing import Annotated, Any

from pydantic import ConfigDict, Field, PydanticUserError, TypeAdapter, create_model
from pydantic_core import PydanticSerializationError, to_json

from .. import _threads
from .._changes._roots import data_of_call
from .._errors import InvalidInput, InvalidOutput
from .._values import _json
from ._blocking import BlockingMethods
from ._methods import Methods

_NAME = re.compile(r"[A-Za-z0-9_-]{1,64}")
_EMPTY = inspect.Parameter.empty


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
            for each in inspect.signature(function).parameters.values()
            if each.name not in bound and each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)
        ]
        try:
            self._arguments = self._read_parameters()
            schema = self._arguments.json_schema()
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

    def _read_parameters(self) -> TypeAdapter[Any]:
        fields: dict[str, Any] = {}
        for index, parameter in enumerate(self._parameters):
            written = parameter.annotation
            annotation = Any if written is _EMPTY else _json.resolve(written, self._function)
            if not _is_context(annotation) and not (written is _EMPTY and parameter.name == "ctx"):
                # With an alias, a parameter may have a name that pydantic reserves.
                default = ... if parameter.default is _EMPTY else parameter.default
                fields[f"field{index}"] = (Annotated[annotation, Field(alias=parameter.name)], default)
        return TypeAdapter(create_model(self.name, __config__=ConfigDict(extra="forbid"), **fields))


def _text_of(value: object) -> str:
    if inspect.isawaitable(value):
        getattr(value, "close", int)()
        raise TypeError("it has a call that was not awaited")
    if type(value).__str__ is object.__str__ and type(value).__repr__ is object.__repr__:
        raise TypeError(f"it has a {type(value).__name__}; return a dict, a dataclass or a model")
    return str(value)


def _is_context(annotation: Any) -> bool:
    return any(kind in getattr(annotation, "__mro__", ()) for kind in (Methods, BlockingMethods))
