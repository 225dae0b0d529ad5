"""The turns of a subclass of `Actor`: which method a message calls, and how the state is read and written."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from .. import _threads
from .._actors._awaited import checking_awaits
from .._actors._calls import InvalidPath, executing
from .._actors._class import ActorClass
from .._actors._context import ActorContext, given
from .._actors._draft import Draft
from .._actors._migration import migrate
from .._actors._model import VERSION
from .._actors._reads import write_in_read
from .._actors._state import Changes, State
from .._actors._turn import Turn
from .._actors._versions import Versions
from .._errors import InvalidInput, MeshError
from .._notices import warn_once
from .._values import _json
from .._values._annotations import signature_of
from .._values._exact import check_result
from .._values._private import LoadedAttributes, loaded_attributes
from ._turn_errors import Refusal

Action = Callable[[], Awaitable[Any]]
LARGE_FIELD_BYTES = 256 << 10
_SCHEMAS_BYTES_MAX = 48 << 10
"""A node stores the definition of an actor in 64 KiB."""


class TypedTurns:
    """Creating it checks the class."""

    def __init__(self, declared: ActorClass, path: str, version: str | None) -> None:
        self._declared, self._model, self._version = declared, declared.model, version
        self.tables, self._newest = declared.tables, Versions(version, (), ())
        cls, self._name = declared.cls, declared.cls.__name__
        self._has_migrate, self._has_stop_hook = hasattr(cls, "migrate"), hasattr(cls, "on_stopped")
        if not declared.marked:
            other = "a class with only on_receive does not derive from Actor"
            raise TypeError(f"{self._name} has no @method; put it above each method that callers use ({other})")
        if declared.pattern not in (None, path):
            raise ValueError(f"{self._name} already has the path {declared.pattern}; register a subclass at {path}")
        if self._has_migrate and version is None:
            raise TypeError(f'{self._name}.migrate would never run; give @mesh.actor a version, such as version="2"')
        for table in (each for each in self.tables.values() if each.migrate and version is None):
            raise TypeError(f'`migrate` of {table.title} would never run; give @mesh.actor a version, such as "2"')
        if inspect.isfunction(function := inspect.getattr_static(cls, "migrate", None)):
            _check_call(function, 3, f"{self._name}.migrate must take (self, state, from_version)")
        _check_call(cls, 0, f"{self._name}.__init__ must take no arguments; read the path's from self.ctx.params")
        self._model.check()
        signatures = [signature for signature in map(declared.signature, declared.marked) if signature]
        methods = [each.contract() for each in signatures]
        tables = [each.contract() for each in self.tables.values()]
        if len(_json.encode([methods, self._model.schema, tables])) > _SCHEMAS_BYTES_MAX:
            methods = [each.contract(is_short=True) for each in signatures]
        description = inspect.cleandoc(cls.__doc__) if cls.__doc__ else None
        self.contract = given(description=description, methods=methods, state_schema=self._model.schema)
        self.contract |= given(migrates=self._has_migrate, tables=tables or None)
        declared.pattern, declared.version = path, version

    def call_in(self, envelope: Mapping[str, Any], body: Any) -> Mapping[str, Any] | None:
        """The call that a message makes. Other messages go to the hooks."""
        call = envelope.get("callback") if envelope["kind"] in ("reply", "failure") else body
        return call if isinstance(call, dict) and "$method" in call else None

    def reader(self, call: Mapping[str, Any]) -> str | None:
        """The title of the call's method, if that is read-only."""
        name = call["$method"]
        signature = self._declared.signature(name) if name in self._declared.marked else None
        return signature.title if signature and signature.is_readonly else None

    def unknown_method(self, name: object) -> Refusal:
        problem = "takes only calls of its methods" if name is None else f"has no method {name!r:.80}"
        message = f"{self._name} {problem}; its methods are {', '.join(self._declared.marked)}"
        return Refusal("unknown_method", message, details={"methods": self._declared.marked})

    def action(self, instance: Any, call: Mapping[str, Any], kind: str, turn: Turn) -> Action:
        """Executes the call. Only the actor itself can have made a timer or a callback, so these need no mark."""
        name, is_own = call["$method"], kind not in ("ask", "tell")
        signature = self._declared.signature(name) if is_own or name in self._declared.marked else None
        if signature is None and is_own:
            raise AttributeError(f"{self._name} has no method {name!r}, which a timer or a callback calls")
        if signature is None:
            raise self.unknown_method(name)
        exact = call["exact"] if isinstance(call.get("exact"), dict) else {}
        try:
            function = signature.bind(getattr(instance, name), call.get("args", {}), exact.get("args"))
        except InvalidInput as error:
            if is_own:  # Other code has made the call, and may come back.
                raise
            raise Refusal(error.code, error.message, details=error.details) from None

        async def execute() -> Any:
            try:
                with executing(signature.title), checking_awaits():
                    reply = await _threads.invoke_abandonable(function)
            except InvalidPath as error:
                raise Refusal("invalid_input", str(error)) from None
            if is_own:
                return None
            if "reply" not in exact and signature.is_final(reply):
                return reply
            adapter, what = signature.reply_adapter, f"the reply of {signature.title}"
            encoded, data = _json.encode_and_decode(reply := _json.validate(reply, adapter, what), adapter, what)
            if adapter is not None and "reply" in exact:
                turn.reply, turn.reply_note = reply, check_result(reply, encoded, adapter, what)
            return data

        return execute

    def hooks(self, call: Action) -> Action:
        """Executes hooks, which must await the actor's methods as a method must."""

        async def execute() -> Any:
            with checking_awaits():
                return await call()

        return execute

    def versions(self, newer: Sequence[str], compatible: Sequence[str]) -> Versions:
        """From the lists of an `activate` frame."""
        if not newer:
            return self._newest
        return Versions(self._version, newer, [each for each in newer if each not in compatible])

    def newer_state(self, context: ActorContext, versions: Versions) -> MeshError | None:
        """The error of a turn that must wait, since a foreign version has stored the state."""
        if (version := context.state._decoded(VERSION)) not in versions.foreign:
            return None
        return versions.postponement(f"the state of {context.path}", version, "state")

    def warn_of_large_fields(self, written: Mapping[str, bytes]) -> None:
        for key in (key for key, data in written.items() if len(data) > LARGE_FIELD_BYTES):
            warn_once(
                f"the field '{key}' of the state of {self._name} has grown past 256 KiB. Each change rewrites all of "
                "it, and a turn can write at most 1 MiB; keep its items in a Table"
            )

    async def prepare(self, instance: Any, newer_versions: Sequence[str]) -> Changes:
        """Migrates the keys, and stores defaults that another turn would draw differently. Returns these changes."""
        context = instance.ctx
        is_changed = await self._migrate(instance, newer_versions)
        if self._model.may_draw and (draft := self._load(context, newer_versions)).has_drawn_defaults:
            is_changed = self._store(draft, draft.state, context.state, newer_versions)
        return context.state.changes() if is_changed else {}

    async def with_state(self, instance: Any, newer_versions: Sequence[str], turn: Turn, action: Action) -> Any:
        """Gives the instance a state of its own for the action, and then writes what has changed to the keys."""
        if self._has_migrate:
            await self._migrate(instance, newer_versions)
        members = vars(instance)
        context = members["_actor_context"]
        draft = self._load(context, newer_versions, is_read=context._reader is not None)
        members["_actor_state"] = draft.state
        token = loaded_attributes.set(LoadedAttributes(draft.state)) if self._model.has_code else None
        try:
            result = await action()
            if context._reader is None:
                self._store(draft, members["_actor_state"], context._state, newer_versions)
            elif draft.differs_from(members["_actor_state"]):
                raise write_in_read(context._reader, "change the state")
            return result
        finally:
            if token is not None:
                loaded_attributes.reset(token)
            turn.state = members["_actor_state"]
            if not self._has_stop_hook:  # An idle actor keeps its state only as JSON.
                del members["_actor_state"]

    def _store(self, draft: Draft, state: Any, keys: State, newer_versions: Sequence[str]) -> bool:
        has_state = draft.store(state)
        if has_state and self._version is not None and keys._decoded(VERSION) not in (self._version, *newer_versions):
            keys[VERSION] = self._version
        return has_state

    def _load(
        self, context: ActorContext, newer_versions: Sequence[str], *, is_migrated: bool = False, is_read: bool = False
    ) -> Draft:
        try:
            return Draft(self._model, context._state, is_read=is_read)
        except ValueError as error:
            source, fix = "the stored data", "give the class a new `version` with a `migrate` that converts it"
            if is_migrated:
                source, fix = f"what {self._name}.migrate made of the stored data", "correct `migrate`"
            elif (version := context.state._decoded(VERSION)) in newer_versions:
                source, fix = f"the data that the newer version {version} has stored", "deploy that version again"
            repair = f"repair the data with `meshnode state set {context.path} KEY JSON`"
            raise ValueError(f"{source} does not fit the class: {error}; {fix}, or {repair}") from None

    async def _migrate(self, instance: Any, newer_versions: Sequence[str]) -> bool:
        """Converts the keys if they are of an earlier version, and tells whether it has."""
        keys: State = instance.ctx.state
        if not self._has_migrate or not keys or keys._decoded(VERSION) in (self._version, *newer_versions):
            return False
        await migrate(self._declared, instance, self._version, lambda: self._load(instance.ctx, (), is_migrated=True))
        return True


def _check_call(function: Callable[..., Any], arguments: int, problem: str) -> None:
    try:
        signature_of(function).bind(*[None] * arguments)
    except TypeError:
        raise TypeError(problem) from None
