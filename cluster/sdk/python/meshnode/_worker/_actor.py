"""The declaration of a virtual actor."""

from __future__ import annotations

import inspect
import re
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from pydantic import PydanticUserError

from .. import _threads
from .._actors._actor import Actor
from .._actors._class import HOOKS, params_of
from .._actors._context import ActorContext as ActorContext
from .._actors._context import given
from .._actors._methods import Method
from .._actors._table import Table
from .._notices import log
from .._run._options import Retry
from .._values import _json
from .._values._annotations import signature_of
from .._values._durations import Seconds, milliseconds
from ._foreign_hooks import check_actor
from ._typed_turns import TypedTurns

_DAY_MS = 86_400_000
_KEPT_EVENTS_MAX = 100_000
Directive = Literal["resume", "restart", "stop"]
Middleware = Callable[["ActorContext", Any, Callable[[Any], Awaitable[Any]]], Awaitable[Any]]
"""`async def timed(ctx, message, next)`: returns the reply, usually that of `await next(message)`."""


@dataclass(frozen=True)
class OneTime:
    """A stop policy: the activation ends after one successful turn."""


@dataclass(frozen=True)
class AfterMessage:
    """A stop policy: the activation ends after it has handled a message equal to this one."""

    message: Any


@dataclass(frozen=True)
class AfterIdle:
    """A stop policy: the activation ends after this many seconds without a message."""

    seconds: float


StopPolicy = OneTime | AfterMessage | AfterIdle


@dataclass(frozen=True)
class RestartBudget:
    """What follows an exception in a turn, once the caller has its error.

    `decide` chooses between keeping the instance, replacing it, and ending the activation. With more than
    `max_restarts` in `within_seconds` the activation ends as crashed.
    """

    max_restarts: int = 3
    within_seconds: float = 60
    decide: Callable[[Exception], Directive] | None = None


@dataclass(frozen=True)
class ActorOptions:
    """The options of `@mesh.actor` that the node enforces."""

    version: str | None = None
    timeout: Seconds | None = None
    retry: Retry | int | None = None
    watchable: bool = False
    safe_rollback: bool = False
    user: str | None = None
    kept_events: int | None = None

    def contract(self) -> dict[str, Any]:
        if self.version is not None and not (isinstance(self.version, str) and self.version):
            raise TypeError(f'the version of an actor is a string, such as "2", not {self.version!r}')
        timeout = None if self.timeout is None else milliseconds(self.timeout)
        if timeout is not None and not 1 <= timeout <= _DAY_MS:
            raise ValueError(f"the timeout of an actor is above 0 and at most 24 hours, not {self.timeout!r}")
        if self.safe_rollback and self.version is None:
            raise TypeError('safe_rollback is about a version; give @mesh.actor one, such as version="2"')
        flags = {"watchable": self.watchable or None, "safe_rollback": self.safe_rollback or None}
        return given(version=self.version, timeout_ms=timeout, retry=self._retry(), **flags)

    def life(self, path: str) -> dict[str, Any]:
        """The options that only an actor with methods has."""
        if (user := self.user) is not None:
            if not isinstance(user, str) or not user:
                raise TypeError(f'the user of an actor is a template, such as "{{customer}}", not {user!r}')
            names = re.findall(r"\{([^{}]*)\}", user)
            if re.search("[{}]", re.sub(r"\{[^{}]*\}", "", user)) or any(
                f"{{{n}}}" not in path.split("/") for n in names
            ):
                raise ValueError(f"user={user!r} must name only placeholders of the path {path}")
        if (count := self.kept_events) is not None and not (type(count) is int and 1 <= count <= _KEPT_EVENTS_MAX):
            raise ValueError(f"kept_events is a number from 1 to {_KEPT_EVENTS_MAX}, not {count!r}")
        return given(user=user, kept_events=count)

    def _retry(self) -> dict[str, Any] | None:
        if (retry := self.retry) is None:
            return None
        if isinstance(retry, bool) or not isinstance(retry, Retry | int):
            raise TypeError(f"retry is a Retry or a number of attempts, not {retry!r}")
        if isinstance(retry, int):
            return {"attempts": Retry(retry).attempts}
        if retry.on is not Exception:
            raise ValueError(
                "an actor retries every fault, so its Retry takes no `on`; a MeshError ends a turn for good"
            )
        if retry.backoff > 10:
            raise ValueError(f"the backoff of an actor's Retry is at most 10, not {retry.backoff!r}")
        longest = max(1, milliseconds(retry.max_delay or 0))
        first = min(max(1, milliseconds(retry.delay)), longest)
        return {"attempts": retry.attempts, "first_ms": first, "max_ms": longest, "factor": retry.backoff}


class ActorDefinition:
    """A class that is registered as an actor."""

    def __init__(
        self,
        cls: type,
        path: str,
        name: str | None,
        stop: StopPolicy | None,
        restarts: RestartBudget | None,
        middleware: Sequence[Middleware],
        mailbox_limit: int | None,
        names: Mapping[str, Any],
        options: ActorOptions,
    ) -> None:
        if not path.startswith("/"):
            raise ValueError(f"the path of an actor starts with '/', as in /carts/{{user}}; {path!r} does not")
        self.cls, self.path, self.stop, self.middleware = cls, path, stop, tuple(middleware)
        self.name = name or re.sub(r"(?<=[a-z0-9])(?=[A-Z])|_", "-", cls.__name__).strip("-").lower()
        added, life = options.contract(), options.life(path)
        self.typed = TypedTurns(cls._actor_class, path, options.version) if issubclass(cls, Actor) else None
        receive = getattr(cls, "on_receive", None)
        if self.typed is not None:
            added |= self.typed.contract | life
        elif typed_part := _typed_part(cls) or next(iter(life), None):
            raise TypeError(f"{cls.__name__} has {typed_part}, so declare it as `class {cls.__name__}(Actor[Model])`")
        elif not callable(receive):
            other = "or the base class Actor and a @method"
            raise TypeError(f"the actor {cls.__name__} needs a method on_receive(self, message, ctx), {other}")
        self.contract = given(name=self.name, path=path, mailbox_limit=mailbox_limit) | added
        is_for_browsers = any(each.get("browser") for each in added.get("methods", ()))
        self.needs_tables = bool(life) or "tables" in added or is_for_browsers
        """Whether only a node with the feature `actor_tables` can serve it."""
        self.has_deadline = self.typed is not None or options.timeout is not None
        # Where the node counts the attempts, a crash of the activation would count against the next message too.
        is_retried = self.typed is not None or options.retry is not None
        self.restarts = restarts or (RestartBudget(sys.maxsize) if is_retried else RestartBudget())
        check_actor(cls, self.restarts, self.middleware)
        if not isinstance(stop, StopPolicy | None):
            policies = "meshnode's OneTime(), AfterMessage(...) or AfterIdle(...)"
            log.warning("stop=%r of %s has no effect; give %s", stop, cls.__name__, policies)
        self.arities = {
            hook: len(signature_of(getattr(cls, hook)).parameters) - 1 for hook in HOOKS if hasattr(cls, hook)
        }
        """How many arguments each of the class's hooks takes. A hook may leave out those at the end."""
        has_lifetime = bool(self.arities.keys() & {"on_started", "on_restart", "on_stopped"})
        self.needs_task = has_lifetime or isinstance(stop, AfterIdle)
        """An activation has something to do or to hold between its turns."""
        self.message_adapter, self.reply_adapter = self._adapters(receive, names) if receive else (None, None)

    def _adapters(self, receive: Callable[..., Any], names: Mapping[str, Any]) -> tuple[Any, ...]:
        signature = signature_of(receive)
        message = [*signature.parameters.values(), None][1]
        try:
            return tuple(
                None if written is signature.empty else _json.adapter_for(_json.resolve(written, receive, names))
                for written in (message.annotation if message else signature.empty, signature.return_annotation)
            )
        except (PydanticUserError, NameError) as error:
            reason = str(error).splitlines()[0]
            title = f"{self.cls.__name__}.on_receive"
            raise TypeError(f"{title} has an annotation that is not for JSON: {reason}") from error

    def plain_functions(self) -> list[str]:
        """The names of the functions that would run in a thread as a method, a timer or a hook."""
        bases = [base for base in reversed(self.cls.__mro__) if base not in Actor.__mro__]
        members = {name: each for base in bases for name, each in vars(base).items() if not name.startswith("__")}
        functions = {name: each.function if isinstance(each, Method) else each for name, each in members.items()}
        return [name for name, each in functions.items() if inspect.isfunction(each) and not _threads.is_async(each)]

    def params(self, path: str) -> dict[str, str]:
        return params_of(self.path, path)


def _typed_part(cls: type) -> str | None:
    """What the class has that only a subclass of `Actor` can use."""
    members = [each for base in cls.__mro__ for each in vars(base).values()]
    kinds = (Method, "a @method"), (Table, "a Table")
    return next((name for kind, name in kinds if any(isinstance(each, kind) for each in members)), None)
