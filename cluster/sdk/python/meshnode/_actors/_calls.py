"""A call of an actor's method, as a value."""

from __future__ import annotations

import inspect
import re
import sys
import warnings
from collections.abc import Mapping
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, Generic, Protocol, TypeVar, overload

from pydantic import TypeAdapter

from .._derived_keys import GeneratedBody, marking_generated
from .._errors import InvalidInput, InvalidOutput
from .._values import _json
from .._values._losses import Loss
from .._values._notes import Note, note_of, split_reply, with_sent_note
from .._values._outline import is_plain
from .._values._parts import SCALARS, fingerprint
from ._limits import check_path

R = TypeVar("R")
Reply = TypeVar("Reply", covariant=True)
FEATURE = "actor_methods"
METHOD_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]{0,63}")
_USES = "give it to mesh.ask or mesh.tell, in a run to ctx.call or ctx.tell, or in an actor to self.ctx.send"


class ActorCall(Generic[Reply]):
    """A method, its arguments and the actor to execute it. It does nothing until it is sent.

        balance = await mesh.ask(Account.at("ann").credit(5))
        balance = await mesh.ask(ActorCall("/accounts/ann", "credit", {"amount": 5}, returns=int))

    The second form needs no class, so it suits an actor in another language. Its `path` is already percent-encoded.
    """

    _is_used = True

    @overload
    def __init__(
        self: ActorCall[R], path: str, method: str, args: Mapping[str, Any] | None = None, *, returns: type[R]
    ) -> None: ...
    @overload
    def __init__(
        self: ActorCall[Any], path: str, method: str, args: Mapping[str, Any] | None = None, *, returns: Any = Any
    ) -> None: ...
    def __init__(self, path: str, method: str, args: Mapping[str, Any] | None = None, *, returns: Any = Any) -> None:
        if not isinstance(method, str) or not METHOD_NAME.fullmatch(method):
            raise ValueError(f"the name of a method has up to 64 ASCII letters, digits and '_', unlike {method!r}")
        if args is not None and not isinstance(args, dict) and not isinstance(args, Mapping):
            raise TypeError(f"the arguments of {method} are a dict by name, not {args!r:.80}")
        with naming_actor():
            path = check_path(path)
        self.path = path
        """The actor's path."""
        self.method = method
        given = dict(args or {})
        body = _json.encode_lossy(given, what := f"the call of {method}", InvalidInput)
        self.args: dict[str, Any] = _json.decode(body)
        """The arguments by name, as JSON data."""
        self._encoded, self._fingerprint = body, fingerprint(self.args)
        """Those of `args`, until a caller changes that."""
        self._note: Note = {}
        if self._fingerprint is None or self._fingerprint != fingerprint(given):
            _json.refuse(_json.loss_in(given, body), what, InvalidInput)
            body, self._note, self._fingerprint = marking_generated(body, given), note_of(given), None
        self._generated = body if isinstance(body, GeneratedBody) else None
        """The arguments as JSON, if they have generated fields and the method may have an effect."""
        self._loss: Loss | None = None
        """What the arguments would lose. A run refuses them only if its journal does not have the call."""
        self._adapter, self._returns = _json.adapter_for(returns), returns
        self._is_internal = False
        """The method has no `@method`, so only a timer or a callback can call it."""
        self._is_readonly = False
        self._place, self._is_used = _caller(), False
        if (turn := _current_turn.get()) is not None and turn.is_open:
            turn.calls.append(self)
        elif (run := current_run.get()) is not None:
            _made_in[id(self)] = None if run.is_replaying else run

    def __repr__(self) -> str:
        return f"<call of {self.method} on {self.path}>"

    def __bool__(self) -> bool:
        raise self._misused("is not its reply")

    if not TYPE_CHECKING:  # Type checkers refuse the `await` only if they do not see this.

        def __await__(self):
            raise self._misused("cannot be awaited")

    def __del__(self) -> None:
        if id(self) in _made_in:
            if (run := _made_in.pop(id(self))) is not None and not self._is_used:
                run.note_unsent(f"the call of {self.method} at {self._place[0]}:{self._place[1]}")
        elif not self._is_used:
            warnings.warn_explicit(str(self._misused("was never sent")), RuntimeWarning, *self._place)

    def _misused(self, problem: str) -> TypeError:
        self._is_used = True
        file, line = self._place
        return TypeError(f"the call of {self.method} on {self.path} at {file}:{line} {problem}; {_USES}")

    def _exact(self, *, is_reply_typed: bool = False) -> dict[str, Any]:
        """The member `exact` of the message, if it needs one. The worker checks a typed reply, and adds its note."""
        exact: dict[str, Any] = {"args": self._note} if self._note else {}
        if is_reply_typed and not is_plain(self._returns):
            exact["reply"] = True
        return {"exact": exact} if exact else {}

    def _body(self, *, is_reply_typed: bool = False) -> dict[str, Any]:
        self._refuse_loss()
        return {"$method": self.method, "args": self.args, **self._exact(is_reply_typed=is_reply_typed)}

    def _encoded_args(self) -> bytes | None:
        """The body of its request, if that is at hand."""
        if self._fingerprint is not None and self._fingerprint == fingerprint(self.args):
            return self._encoded
        return self._generated

    def _refuse_loss(self) -> None:
        if self._loss is not None:
            _json.refuse(self._loss, f"the call of {self.method}", InvalidInput)

    def _reply(self, value: Any) -> Any:
        if type(value) in SCALARS and self._adapter is None:
            return value
        return read_reply(value, self._adapter, f"the reply of {self.method} on {self.path}")


def read_reply(value: Any, adapter: TypeAdapter[Any] | None, what: str) -> Any:
    """The reply of a method, which may have come with its note."""
    value, note = split_reply(value)
    return with_sent_note(_json.convert(value, adapter, what, InvalidOutput), note, what, InvalidOutput)


def take_call(given: object, what: str, *, may_be_internal: bool = False) -> ActorCall[Any]:
    """The call that a caller has given to `what`, which now counts as sent."""
    if inspect.iscoroutine(given):
        given.close()
        name = given.__name__
        raise TypeError(f"{what} got a coroutine; write self.me.{name}(...), or CLASS.at(...).{name}(...)")
    if not isinstance(given, ActorCall):
        raise TypeError(f'{what} takes a call with its arguments, such as Account.at("ann").pay(5), not {given!r:.80}')
    given._is_used = True
    if given._is_internal and not may_be_internal:
        raise TypeError(f"{what} needs @method on {given.method}; without it, only a timer or a callback can call it")
    return given


def take_message(to: object, message: Any, what: str) -> ActorCall[Any]:
    """Like `take_call`, where a call stands for both a path and a message."""
    call = take_call(to, what)
    if message is not None:
        raise TypeError(f"{what} takes no message beside a call; give the arguments to {call.method}(...)")
    return call


class _Run(Protocol):
    @property
    def is_replayable(self) -> bool: ...
    @property
    def is_replaying(self) -> bool: ...
    def note_unsent(self, call: str) -> None: ...


current_run: ContextVar[_Run | None] = ContextVar("meshnode_run_calls", default=None)
_made_in: dict[int, _Run | None] = {}
"""The run of each call by the call's id, or None in a replay. As an attribute, it would be copied with the call."""


class executing:
    """Surrounds a method. A call that it makes and does not send fails the turn, since its effect would be lost."""

    __slots__ = ("_token", "calls", "is_open", "method")

    def __init__(self, method: str) -> None:
        self.method, self.is_open = method, True
        self.calls: list[ActorCall[Any]] = []

    def __enter__(self) -> None:
        self._token = _current_turn.set(self)

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        try:
            for call in self.calls if error is None else ():
                if not call._is_used:
                    raise call._misused("was never sent")
        finally:
            _current_turn.reset(self._token)
            for call in self.calls:
                call._is_used = True
            self.is_open, self.calls = False, []


_current_turn: ContextVar[executing | None] = ContextVar("meshnode_turn", default=None)


class InvalidPath(ValueError):
    """A method has named an actor or a row that cannot exist. It is a refusal, since an argument is the usual cause."""


class naming_actor:
    """Surrounds the making of a path. Each call passes through here, and a class costs less than a generator."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        if isinstance(error, ValueError) and _current_turn.get() is not None:
            raise InvalidPath(str(error)) from None


def refuse_in_method() -> None:
    """A client's request is no part of a turn, so it would outlast a failed one, and a wait could deadlock."""
    if (turn := _current_turn.get()) is not None and turn.is_open:
        raise RuntimeError(
            f"{turn.method} cannot use mesh.ask, tell, start or call, since they do not commit with its turn; "
            "use self.ctx.send for an actor and self.ctx.start for an agent, with on_reply for the result"
        )


def _caller() -> tuple[str, int]:
    frame = sys._getframe(1)
    while frame.f_back and frame.f_globals.get("__package__") == __package__:
        frame = frame.f_back
    return frame.f_code.co_filename, frame.f_lineno
