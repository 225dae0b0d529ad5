"""`@method`, and what a method's signature says about its calls."""

from __future__ import annotations

import functools
import inspect
from collections.abc import Callable, Coroutine, Mapping
from typing import Annotated, Any, Concatenate, Generic, ParamSpec, Protocol, TypeVar, overload

from pydantic import ConfigDict, Field, PydanticUserError, TypeAdapter, create_model

from .._errors import InvalidInput
from .._values import _json
from .._values._annotations import signature_of
from .._values._coercions import DECLARED, input_schema
from .._values._exact import loss_of_argument
from .._values._losses import Loss
from .._values._notes import Note, with_sent_note
from .._values._parts import fingerprint
from ._awaited import watched
from ._calls import METHOD_NAME, ActorCall, current_run

P = ParamSpec("P")
R = TypeVar("R")
Returned = TypeVar("Returned")
_EMPTY = inspect.Parameter.empty


class Method(Generic[P, R, Returned]):
    """A marked function. On an instance it is an ordinary method.

    For type checkers `at` returns the class, so access through the class has the type that it has through `at`.
    """

    def __init__(self, function: Callable[..., Any], is_readonly: bool, is_for_browsers: bool = False) -> None:
        self.function, self.is_readonly, self.__doc__ = function, is_readonly, function.__doc__
        self.is_for_browsers = is_for_browsers

    @overload
    def __get__(self, instance: None, owner: type, /) -> Callable[P, ActorCall[R]]: ...
    @overload
    def __get__(self, instance: object, owner: type | None = None, /) -> Callable[P, Returned]: ...
    def __get__(self, instance: object, owner: type | None = None, /) -> Any:
        return self if instance is None else watched(self.function.__get__(instance, owner))

    def __call__(self, *_: object, **__: object) -> None:
        owner, _dot, name = self.function.__qualname__.rpartition("<locals>.")[2].rpartition(".")
        raise TypeError(f"a call needs an actor: write {owner}.at(...).{name}(...)")


class Marker(Protocol):
    """What `method(readonly=True)` returns."""

    @overload
    def __call__(
        self, function: Callable[Concatenate[Any, P], Coroutine[Any, Any, R]], /
    ) -> Method[P, R, Coroutine[Any, Any, R]]: ...
    @overload
    def __call__(self, function: Callable[Concatenate[Any, P], R], /) -> Method[P, R, R]: ...


@overload
def method(
    function: Callable[Concatenate[Any, P], Coroutine[Any, Any, R]], /
) -> Method[P, R, Coroutine[Any, Any, R]]: ...
@overload
def method(function: Callable[Concatenate[Any, P], R], /) -> Method[P, R, R]: ...
@overload
def method(*, readonly: bool = False, browser: bool = False) -> Marker: ...
def method(function: Callable[..., Any] | None = None, /, *, readonly: bool = False, browser: bool = False) -> Any:
    """Lets clients, runs and other actors call this method of an `Actor`. A plain `def` runs in a thread.

        @method
        async def credit(self, amount: int) -> int:
            self.state.balance += amount
            return self.state.balance

    The arguments and the reply travel as JSON, and are checked against the annotations. The docstring describes the
    method to operators and models. A method that only timers and callbacks call needs no mark.

    A call of a method with `@method(readonly=True)` stores nothing, so it is faster. If such a method changes the
    state or a row, sends a message, sets a timer, starts a run, keeps an event or destroys the actor, its caller gets
    the refusal `read_only`.

    A token from `mesh.create_token(actors=...)` reaches only the methods with `browser=True`.
    """
    for name, value in ("readonly", readonly), ("browser", browser):
        if not isinstance(value, bool):
            raise TypeError(f"{name} of @method is True or False, not {value!r}")
    if function is None:
        return functools.partial(method, readonly=readonly, browser=browser)
    if not inspect.isfunction(function):
        raise TypeError(f"@method goes directly above a `def` or `async def` that takes self, not above {function!r}")
    return Method(function, readonly, browser)


class Signature:
    """The arguments and the reply of one function of an actor's class."""

    def __init__(self, owner: type, name: str, member: Any, names: Mapping[str, Any]) -> None:
        self.name, self.title = name, f"{owner.__name__}.{name}"
        self.is_marked = isinstance(member, Method)
        self.is_readonly = self.is_marked and member.is_readonly
        self._is_for_browsers = self.is_marked and member.is_for_browsers
        function = member.function if self.is_marked else member
        self.description = inspect.getdoc(function) or ""
        whole = signature_of(function)
        self._parameters = list(whole.parameters.values())[1:]
        self._signature = whole.replace(parameters=self._parameters)
        self._positional = [each.name for each in self._parameters if each.kind is not each.KEYWORD_ONLY]
        self._positional_only = [each.name for each in self._parameters if each.kind is each.POSITIONAL_ONLY]
        if not METHOD_NAME.fullmatch(name):
            raise TypeError(f"the name of {self.title} must have at most 64 ASCII letters, digits and '_'")
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{self.title} is a generator; return a list, or let callers use mesh.watch")
        if not whole.parameters or any(
            each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD) for each in self._parameters
        ):
            raise TypeError(f"{self.title} must take self, and name each further argument, without *args or **kwargs")

        def resolved(written: Any) -> Any:
            return Any if written is _EMPTY else _json.resolve(written, function, names)

        try:
            # With an alias, a parameter may have a name that pydantic reserves.
            fields: dict[str, Any] = {
                f"field{index}": (
                    Annotated[resolved(each.annotation), Field(alias=each.name)],
                    ... if each.default is _EMPTY else each.default,
                )
                for index, each in enumerate(self._parameters)
            }
            model = create_model(name, __config__=ConfigDict(extra="forbid"), **fields)
            self._arguments: TypeAdapter[Any] = TypeAdapter(model)
            self.input_schema = self._arguments.json_schema()
            self._annotations = {each.name: resolved(each.annotation) for each in self._parameters}
            # Nobody gets the result of a timer or a callback.
            self.returns = resolved(whole.return_annotation) if self.is_marked else Any
            self.reply_adapter = _json.adapter_for(self.returns)
            self._output_schema = self.reply_adapter.json_schema(mode="serialization") if self.reply_adapter else {}
        except (PydanticUserError, NameError) as error:
            reason = str(error).splitlines()[0]
            raise TypeError(f"{self.title} has an annotation that is not for JSON: {reason}") from error

    def contract(self, *, is_short: bool = False) -> dict[str, Any]:
        """A short one leaves the whole check of the arguments to the worker."""
        checked = {"type": "object", DECLARED: self.input_schema} if is_short else input_schema(self._arguments)
        schemas = {"input_schema": checked, "output_schema": self._output_schema}
        marks = {"readonly": self.is_readonly, "browser": self._is_for_browsers}
        mark = {name: True for name, is_set in marks.items() if is_set}
        return {"name": self.name, "description": self.description, **schemas, **mark}

    def named(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> dict[str, Any]:
        """A caller's arguments by name. The defaults are left to the code that executes the call."""
        if not kwargs and len(args) == len(self._parameters) == len(self._positional):
            return dict(zip(self._positional, args, strict=True))
        try:
            return dict(self._signature.bind(*args, **kwargs).arguments)
        except TypeError as error:
            raise TypeError(f"{self.title}(): {error}") from None

    def convert(self, args: Any, note: Note | None = None) -> dict[str, Any]:
        """The JSON arguments of a call in their types, with the defaults. It raises `InvalidInput`."""
        if not self._parameters and args == {} and not note:
            return {}
        model = _json.convert(args, self._arguments, f"the call of {self.name}", InvalidInput)
        converted: dict[str, Any] = dict(zip(self._annotations, vars(model).values(), strict=True))
        return with_sent_note(converted, note, f"the call of {self.name}", InvalidInput) if note else converted

    def loss_in(self, given: Mapping[str, Any], converted: Mapping[str, Any]) -> Loss | None:
        """What a caller's arguments have lost once the method has them."""
        for name, value in given.items():
            if (data := fingerprint(value)) is not None and data == fingerprint(converted[name]):
                continue
            adapter = _json.adapter_for(self._annotations[name])
            if adapter and (loss := loss_of_argument(value, functools.partial(converted.get, name), adapter)):
                return loss.below(name)
        return None

    def is_final(self, reply: Any) -> bool:
        """Whether the reply fits the annotation and is its own JSON data, as a small scalar is. It needs no check."""
        if (kind := type(reply)) is not self.returns and self.reply_adapter is not None:
            return False
        if kind is int:
            return bool(reply.bit_length() < 64)
        return kind is bool or reply is None or (kind is str and len(reply) < 4096 and reply.isascii())

    def bind(self, function: Callable[..., Any], args: Any, note: Note | None) -> Callable[[], Any]:
        """The function with the JSON arguments of a call, converted to their types. It raises `InvalidInput`."""
        keywords = self.convert(args, note)
        positional = list(map(keywords.pop, self._positional_only)) if self._positional_only else ()
        return functools.partial(function, *positional, **keywords)


class BoundMethod:
    """`Account.at("ann").pay`: it makes calls, and it can be a model's tool."""

    def __init__(self, path: str, signature: Signature) -> None:
        self.path, self.signature = path, signature

    def __call__(self, /, *args: Any, **kwargs: Any) -> ActorCall[Any]:
        return self.with_arguments(self.signature.named(args, kwargs))

    def with_arguments(self, args: Mapping[str, Any]) -> ActorCall[Any]:
        call: ActorCall[Any] = ActorCall(self.path, self.signature.name, args, returns=self.signature.returns)
        call._is_internal, call._is_used = not self.signature.is_marked, True
        call._is_readonly = self.signature.is_readonly
        if self.signature.is_readonly:
            call._generated = None
        # A wrong argument raises at the caller's own line.
        call._loss = self.signature.loss_in(args, self.signature.convert(call.args, call._note))
        if (run := current_run.get()) is None or not run.is_replayable:
            call._refuse_loss()
        call._is_used = False
        return call

    def __repr__(self) -> str:
        return f"<method {self.signature.name} of {self.path}>"
