"""Reads an agent's shape and contract from its function."""

from __future__ import annotations

import collections.abc
import contextlib
import functools
import inspect
import typing
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping, Sequence
from typing import Any, Literal, Protocol

from pydantic import PydanticUserError, TypeAdapter

from .. import _threads
from .._client._entries import KVEntry
from .._client._subjects import MeshMessage
from .._run._context import BlockingContext, Context
from .._run._stalls import Ending
from .._values import _json
from .._values._annotations import signature_of
from .._values._coercions import input_schema
from .._values._contract import AgentSpec
from .._values._core_schema import excluded_field
from . import _code
from ._reports import Note, Observed

Shape = Literal["responder", "streamer", "trigger", "publisher", "watcher"]
_ADAPTERS = ("meshnode.pydantic_ai", "meshnode.openai_agents")
_EMPTY = inspect.Parameter.empty


class Condition(Protocol):
    """Decides whether a worker serves an agent: `@mesh.agent(active_when=...)`."""

    @property
    def initial(self) -> bool: ...

    def changes(self, mesh: Any) -> AsyncIterator[bool]: ...


class Source(Protocol):
    """Feeds a handler, with `await handler(value)`, while its agent is active: `@mesh.agent(sources=[...])`."""

    async def serve(self, mesh: Any, handler: Handler) -> None: ...


class Handler:
    """A function that is registered as an agent."""

    def __init__(
        self,
        function: Callable[..., Any],
        spec: AgentSpec,
        sources: Sequence[Source] = (),
        active_when: Condition | None = None,
        names: Mapping[str, Any] | None = None,
        keep_types: bool = False,
        *,
        origin: Callable[..., Any] | None = None,
        declared_in: str | None = None,
        background: bool | None = None,
    ) -> None:
        """`names` are the local variables at the declaration, which string annotations may refer to.

        `origin` is the user's function if `function` only adapts it, and `declared_in` the file of the declaration.
        If `background` is None, the signature decides whether it is a background task.
        """
        self.function, self.spec, self.name = function, spec, spec.name
        self.has_triggers = spec.schedule is not None or bool(spec.channels)
        if background is None and self.has_triggers:
            background = False
        self.keep_types = keep_types
        self.is_strict = False
        """It belongs to a `Mesh`, and so keeps no behaviour for the sake of earlier releases."""
        self.records_steps, self.records_arguments = spec.record_steps, spec.record_arguments
        self.note: Note = lambda *_: None
        """Takes the log events of its runs."""
        self._source = functools.cache(functools.partial(_code.source_digest, origin or function, declared_in))
        # A file may change after it was imported. In a notebook, helpers may be defined after the agent.
        if _code.has_file(origin or function):
            self._source()
        self.sources, self.active_when = tuple(sources), active_when
        self.package = (getattr(function, "__module__", None) or "").partition(".")[0]
        self.is_async = _threads.is_async(function)
        self.streaming = any(
            inspect.isasyncgenfunction(each) or inspect.isgeneratorfunction(each)
            for each in (function, type(function).__call__)
        )
        self.input_type: Any = Any
        self._input: inspect.Parameter | None = None
        self._context: inspect.Parameter | None = None
        self._signature = signature_of(function)
        try:
            self._read_parameters(names)
            returned = self._signature.return_annotation
            self.output_type = Any if returned is _EMPTY else _json.resolve(returned, function, names)
            self.shape = self._shape(background, returns_nothing=returned is _EMPTY or self.output_type is type(None))
            if self.streaming:
                self.output_type = _element_type(self.output_type)
            self._input_adapter = _json.adapter_for(self.input_type)
            self.output_adapter = _json.adapter_for(self.output_type)
            """The adapter of the result, or of each chunk or event."""
            self.contract = self._contract()
        except (PydanticUserError, NameError) as error:
            reason = str(error).splitlines()[0]
            raise TypeError(f"the agent '{self.name}' has an annotation without a JSON Schema: {reason}") from error
        self.has_text_chunks = self.contract.get("chunk_schema", {"type": "string"}).get("type") == "string"
        has_typed_output = keep_types and self.invocable and not self.streaming
        if has_typed_output and self.output_adapter and (name := excluded_field(self.output_adapter.core_schema)):
            fix = "remove exclude=True, or return a model without the field, or model_dump() with the annotation dict"
            raise TypeError(f"the output of '{self.name}' would lose its excluded field '{name}'; {fix}")
        if self.has_triggers and not self.invocable:
            raise TypeError(f"the background task '{self.name}' has no runs, so it takes no schedule or channels")
        if spec.timezone is not None and spec.schedule is None:
            raise ValueError(f"the agent '{self.name}' has a timezone without a schedule")
        if spec.schedule is not None and self._input is not None and self._input.default is _EMPTY:
            raise TypeError(f"a schedule starts '{self.name}' without input; give '{self._input.name}' a default")

    @property
    def declaration(self) -> dict[str, Any]:
        """The agent's element of `hello`."""
        return {**self.contract, "source": self._source(), "default_version": "0.1.0"}

    @property
    def invocable(self) -> bool:
        return self.shape not in ("publisher", "watcher")

    @property
    def needs_run(self) -> bool:
        """A source starts a run of this agent, instead of calling its function."""
        return self.streaming or self._context is not None

    def parse_input(self, value: Any) -> Any:
        """The function's argument for a JSON value, or `InvalidInput`."""
        if self._input is not None and value is None and self._input.default is not _EMPTY:
            return self._input.default
        return _json.convert_input(value, self._input_adapter, f"the input of '{self.name}'")

    async def __call__(self, value: Any = None, context: Context | None = None, ending: Ending | None = None) -> Any:
        """Calls a function that is no generator, with an argument that already has its type."""
        arguments, keywords = self._arguments(value, context)
        with contextlib.nullcontext() if context is None else Observed(context, self.note):
            if ending is not None and self.is_async:
                ending.watch(started := self.function(*arguments, **keywords))
                return await started
            return await _threads.invoke(self.function, *arguments, **keywords)

    def iterate(
        self, value: Any = None, context: Context | None = None, ending: Ending | None = None
    ) -> AsyncGenerator[Any]:
        arguments, keywords = self._arguments(value, context)
        generator = self.function(*arguments, **keywords)
        if ending is not None:
            ending.watch(generator)
        chunks: AsyncGenerator[Any] = generator if self.is_async else _threads.iterate_in_thread(generator)
        return chunks if context is None else self._observing(chunks, context)

    async def _observing(self, chunks: AsyncGenerator[Any], context: Context) -> AsyncGenerator[Any]:
        with Observed(context, self.note):
            async with contextlib.aclosing(chunks):
                async for chunk in chunks:
                    yield chunk

    def _arguments(self, value: Any, context: Context | None) -> tuple[list[Any], dict[str, Any]]:
        arguments, keywords = [], {}
        for parameter in self._signature.parameters.values():
            if parameter is self._input:
                given = value
            elif parameter is self._context:
                given = context if self.is_async or context is None else context.blocking
            else:
                continue
            if parameter.kind is parameter.POSITIONAL_ONLY:
                arguments.append(given)
            else:
                keywords[parameter.name] = given
        return arguments, keywords

    def _read_parameters(self, names: Mapping[str, Any] | None) -> None:
        for parameter in self._signature.parameters.values():
            if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                continue
            written = parameter.annotation
            annotation = Any if written is _EMPTY else _json.resolve(written, self.function, names)
            if annotation in (Context, BlockingContext) or (written is _EMPTY and parameter.name == "ctx"):
                self._context = parameter
            elif self._input is None:
                self._input, self.input_type = parameter, annotation
            elif parameter.default is _EMPTY:
                raise TypeError(
                    f"the agent '{self.name}' has two inputs, '{self._input.name}' and '{parameter.name}'; "
                    "put them into one pydantic model or dataclass"
                )

    def _shape(self, background: bool | None, returns_nothing: bool) -> Shape:
        if self.sources and envelope_of(self.input_type) and not self.needs_run:
            return "watcher"
        if background and (parameter := self._input or self._context):
            raise TypeError(
                f"the background task '{self.name}' has no caller and no run, so it cannot take '{parameter.name}'; "
                "remove the parameter, or background=True"
            )
        if self._input is not None:
            return "streamer" if self.streaming else "responder"
        if background is None:
            # Only a run has a context, so a function that takes one is never a background task.
            background = not self._context and (self.streaming or returns_nothing)
        if self.streaming:
            return "publisher" if background else "streamer"
        return "watcher" if background else "trigger"

    def _contract(self) -> dict[str, Any]:
        durations = ("timeout", "run_retention", "session_retention")
        special = {*durations, "mcp", "hold_slot", "undo_on_failure", "record_steps", "record_arguments"}
        contract = self.spec.model_dump(exclude=special, exclude_none=True)
        contract.update(streaming=self.streaming, invocable=self.invocable)
        if "version" not in self.spec.model_fields_set:
            del contract["version"]  # The default is not a given version.
        if self.spec.undo_on_failure:
            contract["undo_on_failure"] = True
        if self.spec.hold_slot:
            contract["hold_slot"] = True
        if not self.records_steps:
            contract["record_steps"] = False
        if "mcp" in self.spec.model_fields_set:
            contract["mcp"] = self.spec.mcp
        for name in durations:
            if (seconds := getattr(self.spec, name)) is not None:
                contract[f"{name}_ms"] = max(1, round(seconds * 1000))
        if self._input is not None:
            is_optional = self._input.default is not _EMPTY and self._input_adapter is not None
            adapter = _json.adapter_for(self.input_type | None) if is_optional else self._input_adapter
            contract["input_schema"] = input_schema(adapter)
        if self.streaming:
            contract["chunk_schema"] = _output_schema(self.output_adapter)
        elif self.output_adapter is not None and self.invocable:
            contract["output_schema"] = _output_schema(self.output_adapter)
        if not self.streaming and self.invocable and (self._context or _uses_adapter(self.function)):
            contract["chunk_schema"] = {"type": "string"}  # Its steps may stream, so callers may use `stream`.
        return contract


def _uses_adapter(function: Callable[..., Any]) -> bool:
    """Whether its module has imported an adapter that streams without being given a context."""
    members = list(getattr(function, "__globals__", {}).values())
    return any(isinstance(each, type) and each.__module__ in _ADAPTERS for each in members)


def envelope_of(annotation: Any) -> Any:
    """`KVEntry` or `MeshMessage` if a handler asks for one of them, and otherwise None."""
    origin = typing.get_origin(annotation) or annotation
    return origin if origin in (KVEntry, MeshMessage) else None


def _output_schema(adapter: TypeAdapter[Any] | None) -> dict[str, Any]:
    return {} if adapter is None else adapter.json_schema(mode="serialization")


def _element_type(annotation: Any) -> Any:
    """`T` for `AsyncIterator[T]` and its relatives. OpenAgentMesh annotates a generator with `T` itself."""
    abc = collections.abc
    iterators = (abc.AsyncIterator, abc.AsyncIterable, abc.AsyncGenerator, abc.Iterator, abc.Iterable, abc.Generator)
    if (typing.get_origin(annotation) or annotation) in iterators:
        return next(iter(typing.get_args(annotation)), Any)
    return annotation
