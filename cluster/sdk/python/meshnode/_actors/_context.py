"""What a turn of an actor can do."""

from __future__ import annotations

import copy
import dataclasses
import inspect
from collections.abc import Awaitable, Coroutine
from datetime import datetime, timedelta, timezone
from typing import Any, Literal

from .._derived_keys import digest
from .._errors import MeshError, from_actor
from .._values import _json
from .._values._durations import Seconds, milliseconds
from .._values._inputs import input_note, without_context
from .._values._targets import Target, agent_name, input_type
from ._caller import Caller
from ._calls import ActorCall, naming_actor, take_call, take_message
from ._effects import current_effects
from ._limits import check_callback, check_event, check_message, check_recipient, check_start, check_timer
from ._methods import BoundMethod
from ._reads import write_in_read
from ._state import State
from ._timers import TimerInfo, listed
from ._turn import refuse_after_turn

AnyCall = ActorCall[Any] | Awaitable[Any]
"""Type checkers see `self.me.remind()` as the coroutine that `self.remind()` is."""


class ActorContext:
    """The actor and its current message. State, messages and timers commit together when the turn succeeds.

    async def on_receive(self, item: str, ctx: ActorContext) -> int:
        ctx.state.setdefault("items", []).append(item)
        ctx.set_timer("abandoned", after=3600)
        return len(ctx.state["items"])
    """

    def __init__(self, path: str, params: dict[str, str], *, has_methods: bool = False) -> None:
        self.path = path
        """The actor's own path."""
        self.params = params
        """The values of the pattern's placeholders."""
        self._state = State()
        self._envelope: dict[str, Any] = {}
        self._clock_offset = 0.0
        """The seconds by which the clock of a `FakeNode` is ahead."""
        self._outbox: list[dict[str, Any]] = []
        self._timers: list[dict[str, Any]] = []
        self._starts: list[dict[str, Any]] | None = None
        self._run_seed: str | None = None
        self._takes_notes = False
        """Whether the node accepts the note of an input in a start."""
        self._reader: str | None = None
        """The title of the turn's method, if that is read-only."""
        self.is_stopping = False
        self._has_methods = has_methods

    @property
    def state(self) -> State:
        """A mapping of JSON data, which is kept between turns."""
        refuse_after_turn("ctx.state")
        return self._state

    @property
    def envelope(self) -> dict[str, Any]:
        """The message with all its fields, such as `id`, `kind`, `sender`, `ref` and `in_reply_to`."""
        refuse_after_turn("the context's message")
        return self._envelope

    @property
    def outbox(self) -> list[dict[str, Any]]:
        """The messages that this turn sends."""
        refuse_after_turn("ctx.outbox")
        return self._outbox

    @property
    def timers(self) -> list[dict[str, Any]]:
        """This turn's changes of timers."""
        refuse_after_turn("ctx.timers")
        return self._timers

    def now(self) -> datetime:
        """The time in UTC. Unlike `datetime.now`, it follows the clock of a `FakeNode`.

        self.ctx.set_timer("remind", self.me.remind(), at=self.ctx.now() + timedelta(days=1))
        """
        return datetime.now(timezone.utc) + timedelta(seconds=self._clock_offset)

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
    def caller(self) -> Caller:
        """Who has sent the message, as in `self.ctx.caller.user`. A retry sees the same."""
        fields = self.envelope.get("caller") or {}
        names = (each.name for each in dataclasses.fields(Caller))
        return Caller(**{name: copy.deepcopy(fields[name]) for name in names if fields.get(name) is not None})

    @property
    def ref(self) -> str | None:
        """For a reply or failure: the `ref` of the message that caused it."""
        return self.envelope.get("ref")

    @property
    def reply(self) -> Any:
        """In an `on_reply` callback: the actor's reply or the run's output, as JSON data."""
        if self.kind != "reply":
            raise RuntimeError(f"only an on_reply callback has ctx.reply, and this message's kind is '{self.kind}'")
        if run := self.reply_run:
            raise RuntimeError(f"the output of run {run} is too large for ctx.reply; read it from ctx.reply_run")
        return self.envelope.get("body")

    @property
    def reply_run(self) -> str | None:
        """In an `on_reply` callback: the id of the run, if its output is too large for `reply`. Otherwise None.

        output = await mesh.get_run(self.ctx.reply_run).result() if self.ctx.reply_run else self.ctx.reply
        """
        return self.ref if self.kind == "reply" and "callback" in self.envelope else None

    @property
    def error(self) -> MeshError:
        """In an `on_error` callback: why the message or the run has failed, as in `self.ctx.error.code`."""
        if self.kind != "failure":
            raise RuntimeError(f"only an on_error callback has ctx.error, and this message's kind is '{self.kind}'")
        body = self.envelope.get("body")
        return from_actor(body if isinstance(body, dict) else {"code": "handler_error", "message": body})

    def send(
        self,
        to: str | AnyCall,
        body: Any = None,
        *,
        on_reply: AnyCall | None = None,
        on_error: AnyCall | None = None,
        ask: bool = False,
        ref: str | None = None,
        after: Seconds | None = None,
        expires: Seconds | None = None,
        priority: Literal["high", "normal", "low"] | None = None,
    ) -> None:
        """Sends a call, or a body to a path, exactly once if the turn commits.

            self.ctx.send(Account.at(to).credit(amount), on_error=self.me.refund(amount))

        `on_reply` and `on_error` are calls of this actor. One of them gets the outcome in a later turn, as `ctx.reply`
        or `ctx.error`. A class without methods gives `ask` instead, and gets it at its hook `on_reply` or `on_failure`.
        """
        self._allow("send a message")
        callbacks = self._callbacks(on_reply, on_error)
        if isinstance(to, ActorCall | BoundMethod) or inspect.iscoroutine(to):
            call = take_message(to, body, "ctx.send")
            to, body = call.path, call._body()
        with naming_actor():
            check_recipient(to)
        if callbacks and (ask or ref is not None):
            raise ValueError("ctx.send takes either on_reply and on_error, or ask and ref")
        fields = {"ask": bool(ask) or None, "ref": ref, "after_ms": _ms(after), "expires_ms": _ms(expires)}
        message = given(to=to, body=_copy(body, f"the message to {to}"), priority=priority, **fields, **callbacks)
        check_message(message, len(self._outbox) + 1)
        self._outbox.append(message)

    def start(
        self,
        agent: Target,
        input: Any = None,
        *,
        session: str | None = None,
        user: str | None = None,
        on_reply: AnyCall | None = None,
        on_error: AnyCall | None = None,
    ) -> str:
        """Starts a run, exactly once if the turn commits, and returns the run's id.

            self.state.review = self.ctx.start(review, amount, on_reply=self.me.reviewed())

        `on_reply` and `on_error` are as in `send`. The run's user is `user`, or else the actor's, or else the token's.
        """
        self._allow("start a run")
        callbacks = self._callbacks(on_reply, on_error)
        if self._starts is None:
            raise RuntimeError("only a turn can start a run; on_started, on_restart and on_stopped cannot")
        name = agent_name(agent)
        data = without_context(input, input_type(agent), f"the input for '{name}'")
        note = input_note(input, data) if self._takes_notes else None
        start = given(agent=name, input=data, exact=note, session=session, user=user, **callbacks)
        check_start(start, len(self._starts) + 1)
        if user is not None:
            current_effects("ctx.start with a user").require_lives("start a run for a user")
        self._starts.append(start)
        return digest("actor-run", self.path, self._run_seed or self.message_id, str(len(self._starts) - 1))

    def set_timer(
        self,
        name: str,
        body: Any = None,
        *,
        after: Seconds | None = None,
        at: datetime | None = None,
        every: Seconds | None = None,
        cron: str | None = None,
        timezone: str | None = None,
        replace: bool = True,
    ) -> None:
        """Sets a durable timer. `body` is a call of this actor, or data for the hook `on_timer`.

            self.ctx.set_timer("statement", self.me.statement(), after=3600, replace=False)

        It replaces a timer of the same name. With `replace=False`, such a timer stays as it is. `cron` is in UTC,
        unless `timezone` names a zone, such as "Europe/Berlin".
        """
        self._allow("set a timer")
        if isinstance(body, ActorCall | BoundMethod) or inspect.iscoroutine(body) or inspect.ismethod(body):
            body = self._own_call(body, f"the timer '{name}'")
        elif self._has_methods and isinstance(body, dict) and "$method" in body:
            raise ValueError(f"the data of the timer '{name}' cannot have the key '$method'; use self.me for a call")
        if isinstance(at, int | float | str) and at:
            raise TypeError(f"`at` of the timer '{name}' must be a datetime, not {at!r}")
        when = given(after_ms=_ms(after), at_ms=at and round(at.timestamp() * 1000), every_ms=_ms(every), cron=cron)
        if len(when) != 1:
            raise ValueError(f"the timer '{name}' needs exactly one of after, at, every and cron")
        if timezone is not None:
            current_effects("a timer with a timezone").require_lives("set a timer with a time zone")
            when["timezone"] = timezone
        if not replace:
            # A turn's answer has one change for each name.
            earlier = next((timer for timer in self._timers if timer["name"] == name), None)
            if earlier is None:
                when["replace"] = False
            elif not earlier.get("cancel"):
                return
        self._change_timer(name, **given(body=_copy(body, f"the body of the timer '{name}'"), **when))

    def cancel_timer(self, name: str) -> None:
        """Removes the timer, if it is set, and also its tick if that waits in the mailbox."""
        self._allow("cancel a timer")
        self._change_timer(name, cancel=True)

    def list_timers(self) -> Coroutine[Any, Any, list[TimerInfo]]:
        """The timers that are set, by name, with this turn's changes: `await self.ctx.list_timers()`.

        In a plain `def`, it returns the list without `await`.
        """
        effects = current_effects("ctx.list_timers")

        async def read() -> list[TimerInfo]:
            stored = (await effects.read({"timers": True}))["timers"]
            return listed(stored, self._timers, self.now().timestamp())

        result: Coroutine[Any, Any, list[TimerInfo]] = effects.reading(read, "ctx.list_timers()")
        return result

    def emit(self, name: str, data: Any = None, *, keep: bool = True) -> None:
        """Publishes an event if the turn commits. Those who listen with `mesh.events` get it once, and in order.

            self.ctx.emit("message", Message(by=self.ctx.caller.user, text=text))

        An event with `keep=False` is not stored, and may be lost. A read-only method can emit only such events.
        """
        effects = current_effects("ctx.emit", write="keep an event" if keep else None)
        effects.require_lives("emit an event")
        check_event(name)
        event = {"name": name, "data": _copy(data, f"the event '{name}'")}
        effects.events.append(event if keep else event | {"keep": False})

    def destroy(self) -> None:
        """Ends the actor's life with this turn. Its state, rows, events and timers are gone, also those of this turn.

        The turn's reply, messages and runs still leave, but no callback returns. A later message reaches a new actor.
        """
        current_effects("ctx.destroy", write="destroy the actor").destroys = True

    def _change_timer(self, name: str, **fields: Any) -> None:
        timers = [*(timer for timer in self._timers if timer["name"] != name), {"name": name, **fields}]
        check_timer(timers[-1], len(timers))
        self._timers = timers

    def stop(self) -> None:
        """Ends the activation after this turn. The state stays, and the next message starts a new one."""
        refuse_after_turn("ctx.stop")
        self.is_stopping = True

    def _callbacks(self, on_reply: object, on_error: object) -> dict[str, Any]:
        calls = given(on_reply=on_reply, on_error=on_error)
        return {name: self._own_call(call, name) for name, call in calls.items()}

    def _own_call(self, value: object, what: str) -> dict[str, Any]:
        call = take_call(value, what, may_be_internal=True)
        if not self._has_methods:
            raise TypeError(f"{what} can be a call only in a subclass of Actor")
        if call.path != self.path:
            raise ValueError(f"{what} must call this actor, as in self.me.{call.method}(...), and not {call.path}")
        check_callback(call._body(), what)
        return call._body()

    def _allow(self, action: str) -> None:
        refuse_after_turn(f"the context to {action}")
        if self._reader is not None:
            raise write_in_read(self._reader, action)


def given(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def _ms(duration: Seconds | None) -> int | None:
    if isinstance(duration, str):
        raise TypeError(f"a duration is a number of seconds or a timedelta, not {duration!r}")
    return None if duration is None else milliseconds(duration)


def _copy(value: Any, what: str) -> Any:
    return _json.decode(_json.encode_input(value, what))
