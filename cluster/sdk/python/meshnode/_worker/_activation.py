"""One activation of an actor: its task, its turns and their answers."""

from __future__ import annotations

import asyncio
import contextvars
import logging
import weakref
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from .. import _tracing
from .._actors._effects import Effects
from .._actors._model import VERSION
from .._actors._reads import write_in_read
from .._actors._state import Changes
from .._actors._turn import KeptParts, Turn, current_turn, report_late_writes
from .._actors._versions import DEAD_LETTER_WARNING
from .._derived_keys import deriving
from .._errors import InvalidOutput, MeshError, TooLarge
from .._network._connection import Connection, Frame
from .._notices import warn_once
from .._values import _json
from .._values._notes import join_reply
from .._waiting import wait_for
from ._actor import ActorDefinition, AfterIdle, AfterMessage, OneTime
from ._instance import ActorInstance
from ._turn_errors import described_error, is_refusal, turn_error
from ._typed_turns import LARGE_FIELD_BYTES

log = logging.getLogger("meshnode")
_CANCEL_SECONDS = 2
_IDLE_TASKS_MAX = 1000


class _Staged(NamedTuple):
    """What the start hooks did. It outlasts failed turns and reads, and commits with the first turn that writes."""

    state: Changes
    outbox: Sequence[Frame]
    timers: Sequence[Frame]
    migration: Changes
    """The part of `state` that came before the hooks, which a read commits too."""


_NOTHING_STAGED = _Staged({}, (), (), {})


class Activation(ActorInstance):
    """One task runs all hooks and turns, so that a context that `on_started` has entered can be left in `on_stopped`.

    A worker may have tens of thousands of idle activations. An `asyncio.Queue` or a `deque` would double their size.
    A task would too, and lengthen each garbage collection. So beyond a limit, an idle one without hooks has none.
    """

    _idle_tasks = 0
    _effects: Effects | None = None
    """Those of the turn in progress, if it has any."""
    _read_count = 0

    def __init__(
        self, connection: Connection, frame: Frame, definition: ActorDefinition, on_end: Callable[[int], None]
    ) -> None:
        super().__init__(frame, definition)
        self._connection, self._id, self._on_end = connection, frame["id"], on_end
        self._has_lives: bool = frame.get("lives", False)
        self._is_prepared = False
        """The stored keys need no migration, and have all defaults that vary."""
        self._kept: KeptParts | None = None
        self._turns: list[Frame] = []
        """Those that have not begun. A node sends at most 64 ahead."""
        self._wakeup: asyncio.Future[None] | None = None
        self._is_in_turn = self._is_stopped = self._has_ended = False
        self._has_faulted = False
        """The last turn was a fault, so the node has discarded those that it had sent ahead."""
        self._staged = _NOTHING_STAGED
        self._variables: contextvars.Context | None = None
        """Those of its last task, while it has none."""
        self._begin_task()

    def _begin_task(self) -> None:
        self._task = asyncio.create_task(self._run())
        self._task.add_done_callback(self._ended)

    def receive(self, frame: Frame) -> None:
        if frame["type"] == "turn":
            self._turns.append(frame)
            self._wake()
        elif frame["type"] == "stop":
            self.stop()
        elif frame["type"] == "rows" and self._effects is not None:
            self._effects.receive(frame)

    def begin_effects(self, what: str) -> Effects:
        if (typed := self._definition.typed) is None:
            raise TypeError(f"{what} works only in a subclass of Actor")
        if self._effects is None:
            effects = Effects(self, self._task.get_loop(), typed.tables, self._versions, has_lives=self._has_lives)
            self._effects = self._effects or effects  # Two threads of a turn may get here at once.
        return self._effects

    def allow(self, action: str) -> None:
        self._context._allow(action)
        if self._context._starts is None:
            raise RuntimeError(f"only a turn can {action}; on_started, on_restart and on_stopped cannot")

    def send_read(self, request: Frame) -> int:
        self._read_count += 1
        frame = {"type": "read", "id": self._id, "message": self._context._envelope["id"], "read": self._read_count}
        self._connection.send_encoded(_json.limited(_json.encode(frame | request), f"the turn of {self._context.path}"))
        return self._read_count

    def _end_effects(self, turn: Turn) -> MeshError | None:
        """Returns why the turn has to wait, if it has."""
        effects, self._effects, turn.host = self._effects, None, None
        if effects is None:
            return None
        effects.close()
        return effects.postponement

    def stop(self) -> None:
        if self._is_in_turn and not self._is_stopped:
            self._task.cancel()
            self._task.get_loop().call_later(_CANCEL_SECONDS, self._abandon)
        self._is_stopped = True
        self._wake()

    def _wake(self) -> None:
        if (variables := self._variables) is not None:
            self._variables = None
            if self._is_stopped:
                self._ended(None)
            else:
                variables.run(self._begin_task)
        elif self._wakeup is not None and not self._wakeup.done():
            self._wakeup.set_result(None)

    def _abandon(self) -> None:
        """Ends the activation without its turn, if that has ignored the cancel. Nothing that it does will commit."""
        if self._is_in_turn and not self._task.done():
            log.warning("a turn of %s goes on after it was canceled; let CancelledError pass", self._context.path)
            self._task.cancel()
            self._ended(None)

    async def _run(self) -> None:
        policy = self._definition.stop
        idle = policy.seconds if isinstance(policy, AfterIdle) else None
        try:
            while not self._context.is_stopping:
                if not self._turns and not self._is_stopped:
                    if Activation._idle_tasks >= _IDLE_TASKS_MAX and not self._definition.needs_task:
                        return self._drop_task()
                    self._wakeup = self._task.get_loop().create_future()
                    Activation._idle_tasks += 1
                    try:
                        await (self._wakeup if idle is None else wait_for(self._wakeup, idle))
                    except asyncio.TimeoutError:
                        break
                    finally:
                        Activation._idle_tasks -= 1
                if self._is_stopped:
                    break
                await self._take(self._turns.pop(0))
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            if not self._is_stopped:
                self._crash = error
                log.warning("the actor %s crashed", self._context.path, exc_info=error)
        self._is_in_turn = False
        await self._retire()

    def _drop_task(self) -> None:
        self._task.remove_done_callback(self._ended)
        self._variables, self._wakeup = contextvars.copy_context(), None
        del self._task

    async def _take(self, frame: Frame) -> None:
        is_ahead = frame.get("ahead", False)
        if not is_ahead or not (self._has_faulted or self._connection.is_draining):
            self._has_faulted, self._is_in_turn = False, True
            token = current_turn.set(turn := Turn())
            turn.message = frame["message"]
            turn.host = self
            try:
                with _tracing.continuing(frame["message"].get("traceparent")):
                    await self._turn(frame, turn)
            finally:
                turn.is_open = False
                if self._effects is not None:
                    self._end_effects(turn)
                current_turn.reset(token)
            ended = weakref.ref(turn)
            del turn, token
            if (outlived := ended()) is not None:
                report_late_writes(outlived, self._kept, self._context.path)
            self._is_in_turn = False
        if self._connection.is_draining and self._definition.typed is not None:
            self._context.stop()
        elif self._turns:
            # The answers of quick turns share a write, and other actors still get their turns.
            await self._connection.pace()

    async def _turn(self, frame: Frame, turn: Turn) -> None:
        context, definition, typed = self._context, self._definition, self._definition.typed
        context._envelope = envelope = frame["message"]
        context._clock_offset = frame.get("clock_offset", 0)
        if frame.get("state") is not None:
            if typed is not None and self._staged.state:  # The hooks' changes would overwrite a repair.
                await self._retire()
            context._state.load(frame["state"])
            self._is_prepared = False
        if self._versions.foreign and typed and (newer := typed.newer_state(context, self._versions)):
            return self._postpone(newer)
        if self._instance is None:
            try:
                await self._start(turn)
            except Exception:
                if not (newer := self._end_effects(turn)):
                    raise
                context.stop()
                return self._postpone(newer)
        context._state.settle(self._staged.state, is_committed=False)
        context._outbox, context._timers = list(self._staged.outbox), list(self._staged.timers)
        context._starts, context._run_seed = [], frame.get("run_seed")
        context._takes_notes = frame.get("exact", False)
        call = typed.call_in(envelope, envelope.get("body")) if typed else None
        context._reader = typed.reader(call) if typed and call else None
        try:
            is_for_on_receive = call is None and envelope["kind"] in ("ask", "tell")
            message = self._message(envelope, definition.message_adapter if is_for_on_receive else None)
            # The start hooks derive no keys, since they run before only some deliveries of a message.
            with deriving((lambda: ("turn", context.path, envelope["id"], frame["try"])) if "try" in frame else None):
                if context._reader is None:
                    reply, migration = await self._dispatch(turn, 0, message), None
                else:
                    reply, migration = await self._read(turn, context._reader, message)
            if call is None or definition.middleware:  # A method's reply is JSON data already.
                adapter = definition.reply_adapter if is_for_on_receive else None
                reply = _json.decode(_json.encode_result(reply, adapter, f"the reply of {context.path}"))
            if turn.reply_note:
                reply = join_reply(turn.reply, reply, turn.reply_note)
            self._note_parts(turn, is_checked=True)
            if migration is None:
                self._commit(reply)
            else:
                self._commit_read(reply, migration)
        except Exception as error:
            context._reader = None
            self._note_parts(turn, is_checked=False)
            if self._effects is not None and self._is_stopped:  # The node has discarded the turn.
                return
            if newer := self._end_effects(turn):
                context.stop()
                return self._postpone(newer)
            await self._fail(error)
            return
        finally:
            context._starts = context._run_seed = context._reader = None
        policy = definition.stop
        if isinstance(policy, OneTime) or (isinstance(policy, AfterMessage) and policy.message == message):
            context.stop()

    async def _read(self, turn: Turn, reader: str, message: Any) -> tuple[Any, Changes]:
        """The reply of a read-only method, and the migration or the defaults that have to commit before it."""
        state, typed = self._context._state, self._definition.typed
        assert typed is not None
        migration = self._staged.migration
        if not (migration or self._is_prepared or self._staged.state):
            migration = await typed.prepare(self._instance, self._versions.newer)
        before = state.changes()
        reply = await self._dispatch(turn, 0, message)
        try:
            if state.changes() == before:
                return reply, migration
        except (InvalidOutput, TooLarge):  # Only a new value can be invalid.
            pass
        raise write_in_read(reader, "change the state")

    def _commit(self, reply: Any) -> None:
        context = self._context
        changes = context._state.changes()
        answer = {"reply": reply}
        if context._outbox or context._timers or context._starts:
            effects = {"send": context._outbox, "timers": context._timers, "start": context._starts}
            answer |= {name: each for name, each in effects.items() if each}
        self._answer(answer, changes)
        self._staged = _NOTHING_STAGED

    def _commit_read(self, reply: Any, migration: Changes) -> None:
        if migration and VERSION not in migration:  # A node takes changes from a read only if they name this key.
            migration = {**migration, VERSION: self._context._state._stored.get(VERSION)}
        self._answer({"reply": reply}, migration)
        if self._staged.migration:
            self._staged = self._staged._replace(migration={})

    def _answer(self, answer: Frame, changes: Changes) -> None:
        context = self._context
        if self._effects is not None:
            if self._is_stopped:
                return
            answer |= self._effects.answer(context._reader)
            if self._effects.destroys:
                answer.pop("timers", None)
                changes, context.is_stopping = {}, True
        frame = {"type": "answer", "id": self._id, "answer": {"id": context._envelope["id"], **answer}}
        written = {key: value for key, value in changes.items() if value is not None}
        if len(written) < len(changes):
            frame["delete"] = [key for key in changes if key not in written]
        if VERSION in written and self._definition.typed is not None and context._state._stored:
            is_new_version = written[VERSION] != context._state._stored.get(VERSION)
            if is_new_version and len(changes) > 1 and not context._state._is_converted:
                frame["converted"] = False
        what = f"the turn of {context.path}"
        data = _json.encode_lossy(frame, what, InvalidOutput)
        if written:
            data = _json.limited(b'%b,"set":%b}' % (data[:-1], _json.join(written)), what)
            if len(data) > LARGE_FIELD_BYTES and self._definition.typed is not None:
                self._definition.typed.warn_of_large_fields(written)
        if not self._has_ended:
            self._connection.send_encoded(data)
        context._state.settle(changes, is_committed=True)
        self._is_prepared = True

    def _note_parts(self, turn: Turn, *, is_checked: bool) -> None:
        """Finds the parts of the state that the turn has had, and those that the instance keeps beyond it."""
        keys = self._context._state
        turn.values = keys._open.copy()
        attributes = getattr(self._instance, "__dict__", {})
        if len(attributes) > ("_actor_context" in attributes) or self._kept is not None:
            kept = self._kept = self._kept or KeptParts(self._instance)
            if is_checked:
                kept.check(turn, keys.changes)
            kept.update(attributes, turn)

    def _postpone(self, error: MeshError) -> None:
        name = self._definition.cls.__name__
        if self._has_lives:
            warn_once(f"{name} leaves the messages of some actors waiting; {error.hint}")
        else:
            warn_once(f"{name} cannot process some messages; {error.hint}. {DEAD_LETTER_WARNING}")
            # A node of 0.7.0 drops the hint of a fault.
            error = MeshError(error.code, f"{error.message}. {DEAD_LETTER_WARNING}", hint=error.hint)
        self._send("answer", answer={"id": self._context._envelope["id"], "error": described_error(error)})
        self._has_faulted = True

    async def _fail(self, error: Exception) -> None:
        context = self._context
        self._send("answer", answer={"id": context._envelope["id"], "error": turn_error(error)})
        context._state.settle(self._staged.state, is_committed=False)
        context.is_stopping = False
        if not is_refusal(error):
            self._has_faulted = True
            log.warning("a turn of %s failed", context.path, exc_info=error)
        # A MeshError says nothing about the health of the instance.
        if not isinstance(error, MeshError):
            await self._supervise(error)

    def _send(self, kind: str, **fields: Any) -> None:
        if not self._has_ended:
            self._connection.send({"type": kind, "id": self._id, **fields})

    async def _start(self, turn: Turn) -> None:
        context, typed = self._context, self._definition.typed
        context._outbox, context._timers = [], []
        context._state.settle({}, is_committed=False)
        self._instance = self._definition.cls()
        migration: Changes = {}
        if typed is not None:
            self._instance._actor_context = context
        if typed is not None and self._definition.arities.keys() & {"on_restart", "on_started"}:
            migration = await typed.prepare(self._instance, self._versions.newer)
            await typed.with_state(self._instance, self._versions.newer, turn, typed.hooks(self._call_start_hooks))
        else:
            await self._call_start_hooks()
        self._kept = None
        self._note_parts(turn, is_checked=False)
        # A hook may have set a migrated key back to its stored value, which is a change once a read has committed.
        changes = {**dict.fromkeys(migration), **context._state._encoded(migration), **context._state.changes()}
        staged = _Staged(changes, context._outbox, context._timers, migration)
        self._staged = staged if any(staged) else _NOTHING_STAGED

    def _ended(self, _: object) -> None:
        if not self._has_ended:
            self._send("stopped", **({} if self._crash is None else {"error": described_error(self._crash)}))
            self._has_ended = True
            self._on_end(self._id)
