"""The base class of typed actors."""

from __future__ import annotations

import sys
import typing
from types import MethodType
from typing import TYPE_CHECKING, Any, ClassVar, Generic, TypeVar, cast

from ._awaited import watched
from ._calls import naming_actor
from ._class import ActorClass, ActorRef
from ._context import ActorContext
from ._turn import refuse_after_turn

if TYPE_CHECKING:
    import typing_extensions
    from typing_extensions import Self

    S = typing_extensions.TypeVar("S", default=None)
else:
    S = TypeVar("S")


class Actor(Generic[S]):
    """An actor with methods and a typed state. A turn's state, messages, timers and runs commit together.

        class Wallet(BaseModel):
            balance: int = 0

        @mesh.actor("/accounts/{user}")
        class Account(Actor[Wallet]):
            @method
            async def credit(self, amount: int) -> int:
                self.state.balance += amount
                return self.state.balance

        balance = await mesh.ask(Account.at("ann").credit(5))

    The state is a pydantic model or a dataclass whose fields all have defaults. A plain `Actor` has none.
    A `MeshError` that a method raises is a refusal, which is final. Any other exception is a fault, which is retried.

    A class with a `version` may define `migrate(self, state: dict, from_version: str | None) -> dict`. It converts the
    stored keys of an earlier version in the first turn on the new code. Older code then leaves that actor's messages
    waiting, unless the new class has `safe_rollback=True`.

    A caller of an actor that another program serves declares the class without registering it, as
    `class Account(Actor[Wallet], path="/accounts/{user}")`, with methods that only raise `NotImplementedError`.
    """

    _actor_class: ClassVar[ActorClass]
    _actor_context: ActorContext
    _actor_state: S

    def __init_subclass__(cls, path: str | None = None, **options: Any) -> None:
        super().__init_subclass__(**options)
        if path is not None and not (isinstance(path, str) and path.startswith("/")):
            raise ValueError(f"the path of an actor starts with '/', as in /carts/{{user}}; {path!r} does not")
        frame = sys._getframe(1)
        while frame.f_back and frame.f_code.co_name in ("__init_subclass__", "__new__"):
            frame = frame.f_back
        names = {} if frame.f_locals is frame.f_globals else dict(frame.f_locals)
        cls._actor_class = ActorClass(cls, _state_type(cls), path, names)

    @classmethod
    def at(cls, /, *values: object, **named: object) -> type[Self]:
        """The actor with these values for the path's placeholders: `Account.at("ann")` or `Account.at(user="ann")`.

        Each of its methods returns an `ActorCall`, and `str` of it is its path. A value may be any text that is
        not empty and has at most 128 bytes when percent-encoded. In a method, another is the refusal `invalid_input`.
        """
        with naming_actor():
            return cast("type[Self]", ActorRef(cls._actor_class, cls._actor_class.path_of(values, named)))

    @property
    def me(self) -> Self:
        """This actor, for timers and callbacks: `self.ctx.set_timer("remind", self.me.remind(), after=3600)`.

        Its methods return calls and do not execute. Those without `@method` are there too.
        """
        return cast("Self", ActorRef(self._actor_class, self.ctx.path, is_own=True))

    @property
    def state(self) -> S:
        """The state as the last successful turn left it: `self.state.balance += 5`. Assigning replaces all of it."""
        refuse_after_turn("self.state")
        state: S = _of_turn(self, "_actor_state", "self.state")
        return state

    @state.setter
    def state(self, state: S) -> None:
        kind = self._actor_class.state_type
        if kind is None:
            name = type(self).__name__
            raise TypeError(f"{name} has no state; declare it as `class {name}(Actor[Model])`")
        if not isinstance(state, typing.get_origin(kind) or kind):
            raise TypeError(f"the state of {type(self).__name__} is a {kind.__name__}, not {state!r:.80}")
        refuse_after_turn("self.state")
        _of_turn(self, "_actor_state", "self.state")
        self._actor_state = state

    @property
    def ctx(self) -> ActorContext:
        """The current turn: `self.ctx.send(Account.at(to).credit(5))`."""
        context: ActorContext = _of_turn(self, "_actor_context", "self.ctx")
        return context

    if not TYPE_CHECKING:  # Type checkers would accept every attribute.

        def __getattribute__(self, name: str) -> Any:
            member = super().__getattribute__(name)
            return watched(member) if type(member) is MethodType else member

        def __setattr__(self, name: str, value: Any) -> None:
            if name != "state" and name in self._actor_class.model.keys:
                raise AttributeError(f"self.{name} would not be stored; write self.state.{name}")
            super().__setattr__(name, value)


def _of_turn(actor: Actor[Any], attribute: str, name: str) -> Any:
    """It passes by `Actor.__getattribute__`, which is slow."""
    try:
        return object.__getattribute__(actor, attribute)
    except AttributeError:
        raise RuntimeError(
            f"{name} exists only in a turn; use on_started instead of __init__, "
            f"and {type(actor).__name__}.at(...) instead of {type(actor).__name__}()"
        ) from None


def _state_type(cls: type) -> Any:
    """The argument of `Actor`, also through generic base classes. None stands for no state."""
    for base in vars(cls).get("__orig_bases__", cls.__bases__):
        origin, arguments = typing.get_origin(base) or base, typing.get_args(base)
        if isinstance(origin, type) and issubclass(origin, Actor):
            kind = vars(Actor)["__parameters__"][0] if origin is Actor else origin._actor_class.state_type
            if isinstance(kind, TypeVar):
                kind = dict(zip(vars(origin)["__parameters__"], arguments, strict=False)).get(kind)
            if kind not in (None, type(None)):
                return kind
    return None
