"""The declaration of a virtual actor, and what one of its turns can do."""

from __future__ import annotations

import inspect
import re
from collections.abc import Awaitable, Callable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal
from urllib.parse import unquote

from pydantic import PydanticUserError

from .._notices import log
from .._values import _json
from .._values._durations import Seconds, milliseconds
from ._foreign_hooks import check_actor
from ._turn_limits import check_key, check_message, check_timer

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


class State(MutableMapping[str, Any]):
    """An actor's keyed state, as JSON data. Changes commit with the turn, also those made inside a list or dict."""

    def __init__(self) -> None:
        self._stored: dict[str, bytes] = {}
        self._current: dict[str, bytes] = {}
        self._open: dict[str, Any] = {}
        self._touched: set[str] = set()

    def __getitem__(self, key: str) -> Any:
        if key not in self._open:
            self._open[key] = _json.decode(self._current[key])
        return self._open[key]

    def __setitem__(self, key: str, value: Any) -> None:
        if not isinstance(key, str):
            raise TypeError(f"a key of the state is a string, not {type(key).__name__}")
        if key not in self._current:
            check_key(key)
            self._current[key] = b"null"
        self._open[key] = value
        self._touched.add(key)

    def __delitem__(self, key: str) -> None:
        del self._current[key]
        self._open.pop(key, None)
        self._touched.add(key)

    def __iter__(self) -> Iterator[str]:
        return iter(self._current)

    def __len__(self) -> int:
        return len(self._current)

    def load(self, state: Mapping[str, Any]) -> None:
        self._stored = {key: _json.encode(value) for key, value in state.items()}
        self._current, self._open, self._touched = dict(self._stored), {}, set()

    def changes(self) -> dict[str, bytes | None]:
        """What differs from the stored state; None stands for a deleted key."""
        for key, value in self._open.items():
            self._current[key] = _json.encode_result(value, None, f"the state '{key}'", all_fields=True)
        keys = self._touched | self._open.keys()
        return {key: self._current.get(key) for key in keys if self._current.get(key) != self._stored.get(key)}

    def settle(self, changes: Mapping[str, bytes | None], *, is_committed: bool) -> None:
        """Forgets everything since the last commit, except for `changes`."""
        keys = self._touched | self._open.keys() | changes.keys()
        for key in keys:
            value = changes[key] if key in changes else self._stored.get(key)
            for values in (self._current, self._stored) if is_committed else (self._current,):
                if value is None:
                    values.pop(key, None)
                else:
                    values[key] = value
        self._open, self._touched = {}, set() if is_committed else set(changes)


class ActorContext:
    """The actor and its current message. State, messages and timers commit together when the turn succeeds.

    async def on_receive(self, item: str, ctx: ActorContext) -> int:
        ctx.state.setdefault("items", []).append(item)
        ctx.set_timer("abandoned", after=3600)
        return len(ctx.state["items"])
    """

    def __init__(self, path: str, params: dict[str, str]) -> None:
        self.path = path
        """The actor's own path."""
        self.params = params
        """The values of the pattern's placeholders."""
        self.state = State()
        """A mapping of JSON data, which is kept between turns."""
        self.envelope: dict[str, Any] = {}
        """The message with all its fields, such as `id`, `kind`, `sender`, `ref` and `in_reply_to`."""
        self.outbox: list[dict[str, Any]] = []
        self.timers: list[dict[str, Any]] = []
        self.is_stopping = False

    @property
    def message_id(self) -> str:
        """The same when a message is delivered again."""
        return str(self.envelope["id"])

    @property
    def kind(self) -> str:
        """`ask`, `tell`, `timer`, `reply` or `failure`."""
        return str(self.envelope["kind"])

    @property
    def sender(self) -> str | None:
        return self.envelope.get("sender") or None

    @property
    def ref(self) -> str | None:
        """For a reply or failure: the `ref` of the message that caused it."""
        return self.envelope.get("ref")

    def send(
        self,
        to: str,
        body: Any = None,
        *,
        ask: bool = False,
        ref: str | None = None,
        after: Seconds | None = None,
        expires: Seconds | None = None,
        priority: Literal["high", "normal", "low"] | None = None,
    ) -> None:
        """Sends a message, exactly once. With `ask`, the answer arrives later at `on_reply` or `on_failure`."""
        fields = {"ask": bool(ask) or None, "ref": ref, "after_ms": _ms(after), "expires_ms": _ms(expires)}
        message = _given(to=to, body=_copy(body, f"the message to {to}"), priority=priority, **fields)
        check_message(message, len(self.outbox) + 1)
        self.outbox.append(message)

    def set_timer(
        self,
        name: str,
        body: Any = None,
        *,
        after: Seconds | None = None,
        at: datetime | None = None,
        every: Seconds | None = None,
        cron: str | None = None,
    ) -> None:
        """Sets or replaces a durable timer, which calls `on_timer`."""
        if isinstance(at, int | float | str) and at:
            raise TypeError(f"`at` of the timer '{name}' must be a datetime, not {at!r}")
        when = _given(after_ms=_ms(after), at_ms=at and round(at.timestamp() * 1000), every_ms=_ms(every), cron=cron)
        if len(when) != 1:
            raise ValueError(f"the timer '{name}' needs exactly one of after, at, every and cron")
        self._change_timer(name, **_given(body=_copy(body, f"the body of the timer '{name}'"), **when))

    def cancel_timer(self, name: str) -> None:
        self._change_timer(name, cancel=True)

    def _change_timer(self, name: str, **fields: Any) -> None:
        timers = [*(timer for timer in self.timers if timer["name"] != name), {"name": name, **fields}]
        check_timer(timers[-1], len(timers))
        self.timers = timers

    def stop(self) -> None:
        """Ends the activation after this turn. The state stays, and the next message starts a new one."""
        self.is_stopping = True


class ActorDefinition:
    """A class that is registered as an actor."""

    def __init__(
        self,
        cls: type,
        path: str,
        name: str | None,
        stop: StopPolicy | None,
        restarts: RestartBudget,
        middleware: Sequence[Middleware],
        mailbox_limit: int | None,
        names: Mapping[str, Any],
    ) -> None:
        if not path.startswith("/"):
            raise ValueError(f"the path of an actor starts with '/', as in /carts/{{user}}; {path!r} does not")
        self.cls, self.path, self.stop, self.restarts, self.middleware = cls, path, stop, restarts, tuple(middleware)
        self.name = name or re.sub(r"(?<=[a-z0-9])(?=[A-Z])|_", "-", cls.__name__).strip("-").lower()
        self.contract = _given(name=self.name, path=path, mailbox_limit=mailbox_limit)
        if not callable(receive := getattr(cls, "on_receive", None)):
            raise TypeError(f"the actor {cls.__name__} needs a method on_receive(self, message, ctx)")
        check_actor(cls, restarts, self.middleware)
        if not isinstance(stop, StopPolicy | None):
            policies = "meshnode's OneTime(), AfterMessage(...) or AfterIdle(...)"
            log.warning("stop=%r of %s has no effect; give %s", stop, cls.__name__, policies)
        hooks = ("on_receive", "on_timer", "on_reply", "on_failure", "on_started", "on_stopped", "on_restart")
        self.arities = {
            hook: len(inspect.signature(getattr(cls, hook)).parameters) - 1 for hook in hooks if hasattr(cls, hook)
        }
        """How many arguments each of the class's hooks takes. A hook may leave out those at the end."""
        signature = inspect.signature(receive)
        message = [*signature.parameters.values(), None][1]
        try:
            self.message_adapter, self.reply_adapter = (
                None if written is signature.empty else _json.adapter_for(_json.resolve(written, receive, names))
                for written in (message.annotation if message else signature.empty, signature.return_annotation)
            )
        except (PydanticUserError, NameError) as error:
            reason = str(error).splitlines()[0]
            raise TypeError(f"{cls.__name__}.on_receive has an annotation that is not for JSON: {reason}") from error

    def params(self, path: str) -> dict[str, str]:
        pairs = zip(self.path.split("/"), path.split("/"), strict=False)
        return {part[1:-1]: unquote(value) for part, value in pairs if part.startswith("{")}


def _given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _ms(duration: Seconds | None) -> int | None:
    if isinstance(duration, str):
        raise TypeError(f"a duration is a number of seconds or a timedelta, not {duration!r}")
    return None if duration is None else milliseconds(duration)


def _copy(value: Any, what: str) -> Any:
    return _json.decode(_json.encode_input(value, what))
