"""The turns of a subclass of `Actor`: which method a message calls, and how the state is read and written."""

from __future__ import annotations

import copy
import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, NamedTuple

from .. import _threads
from .._actors._awaited import checking_awaits
from .._actors._calls import InvalidPath, executing
from .._actors._class import ActorClass
from .._actors._context import ActorContext, given
from .._actors._model import encode_fields
from .._actors._reads import write_in_read
from .._actors._state import Changes, State
from .._errors import InvalidInput, InvalidOutput, MeshError
from .._notices import log
from .._values import _json
from ._turn_errors import Refusal

Action = Callable[[], Awaitable[Any]]
_VERSION = "$version"


class _Loaded(NamedTuple):
    """The state before an action."""

    fields: dict[str, bytes]
    """The stored JSON of the model's keys."""
    stored: bytes
    """The same as one object."""
    encoded: bytes
    """The JSON of the instance that was made of it. It has the defaults, and lacks what the model does not know."""
    attributes: set[str]
    exists: bool


class TypedTurns:
    """Creating it checks the class."""

    def __init__(self, declared: ActorClass, path: str, version: str | None) -> None:
        self._declared, self._model, self._version = declared, declared.model, version
        cls, self._name = declared.cls, declared.cls.__name__
        self._has_warned_of_rollback = False
        self._has_migrate, self._has_stop_hook = hasattr(cls, "migrate"), hasattr(cls, "on_stopped")
        if not declared.marked:
            other = "a class with only on_receive does not derive from Actor"
            raise TypeError(f"{self._name} has no @method; put it above each method that callers use ({other})")
        if declared.pattern not in (None, path):
            raise ValueError(f"{self._name} already has the path {declared.pattern}; register a subclass at {path}")
        if self._has_migrate and version is None:
            raise TypeError(f'{self._name}.migrate would never run; give @mesh.actor a version, such as version="2"')
        if inspect.isfunction(migrate := inspect.getattr_static(cls, "migrate", None)):
            _check_call(migrate, 3, f"{self._name}.migrate must take (self, state, from_version)")
        _check_call(cls, 0, f"{self._name}.__init__ must take no arguments; read the path's from self.ctx.params")
        self._model.check()
        methods = [signature.contract for signature in map(declared.signature, declared.marked) if signature]
        description = inspect.cleandoc(cls.__doc__) if cls.__doc__ else None
        self.contract = given(description=description, methods=methods, state_schema=self._model.schema)
        declared.pattern = path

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

    def action(self, instance: Any, call: Mapping[str, Any], kind: str) -> Action:
        """Executes the call. Only the actor itself can have made a timer or a callback, so these need no mark."""
        name, is_own = call["$method"], kind not in ("ask", "tell")
        signature = self._declared.signature(name) if is_own or name in self._declared.marked else None
        if signature is None and is_own:
            raise AttributeError(f"{self._name} has no method {name!r}, which a timer or a callback calls")
        if signature is None:
            raise self.unknown_method(name)
        try:
            function = signature.bind(getattr(instance, name), call.get("args", {}))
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
            return _json.decode(_json.encode_result(reply, signature.reply_adapter, f"the reply of {signature.title}"))

        return execute

    async def migrate(self, instance: Any, newer_versions: Sequence[str]) -> Changes:
        """Converts the keys if they are of an earlier version. Returns what has changed, which is not yet committed."""
        if not self._has_migrate:
            return {}
        context = instance.ctx
        keys: State = context.state
        if not keys or _version_in(keys) in (self._version, *newer_versions):
            return {}
        await self._migrate(instance, keys)
        keys[_VERSION] = self._version
        self._load_stored(_json.join(keys._encoded(self._model.keys)), context, (), is_migrated=True)
        return keys.changes()

    async def with_state(self, instance: Any, newer_versions: Sequence[str], action: Action) -> Any:
        """Gives the instance a state of its own for the action, and then writes what has changed to the keys."""
        await self.migrate(instance, newer_versions)
        members = vars(instance)
        context = members["_actor_context"]
        keys: State = context.state
        stored = _json.join(fields := keys._encoded(self._model.keys))
        state = members["_actor_state"] = self._load_stored(stored, context, newer_versions)
        loaded = _Loaded(fields, stored, self._model.encode(state), set(getattr(state, "__dict__", ())), bool(keys))
        try:
            with checking_awaits():
                result = await action()
            if context._reader is None:
                self._store(members["_actor_state"], loaded, keys, newer_versions)
            elif self._has_changed(members["_actor_state"], loaded):
                raise write_in_read(context._reader, "change the state")
            return result
        finally:
            if not self._has_stop_hook:  # An idle actor keeps its state only as JSON.
                del members["_actor_state"]

    def _has_changed(self, state: Any, loaded: _Loaded) -> bool:
        if _new_attributes(state, set(getattr(state, "__dict__", ())) - loaded.attributes):
            return True
        try:
            return self._model.encode(state) != loaded.encoded
        except InvalidOutput:
            return True

    def _store(self, state: Any, loaded: _Loaded, keys: State, newer_versions: Sequence[str]) -> None:
        dump, raw = self._model.dump(state), loaded.fields
        before = raw if loaded.encoded == loaded.stored else encode_fields(_json.decode(loaded.encoded))
        after = dump.fields
        added = (set(getattr(state, "__dict__", ())) - loaded.attributes) | (after.keys() - before.keys())
        for name in _new_attributes(state, added):
            raise AttributeError(f"{type(state).__name__} has no field '{name}', so it would not be stored")
        changed = {key for key, data in after.items() if data != before.get(key)}
        # A hook may also write to `ctx.state`.
        now = keys._encoded(self._model.keys)
        written = set() if now == raw else {key for key in after if now.get(key) != raw.get(key)}
        if both := changed & written:
            problem = f"the turn has changed '{min(both)}' in both self.state and ctx.state"
            raise RuntimeError(f"{problem}; use only one of them")
        version = _version_in(keys)
        if changed or written:
            overrides = {key: now.get(key, before[key]) for key in written}
            again = self._load(_json.join(after | overrides) if overrides else dump.whole)
            self._model.warn_of_changes(dump, again, changed)
            if version in newer_versions:
                self._warn_of_rollback(version)
        if not (changed or loaded.exists or keys):
            return
        for key, data in after.items():
            if key in written or data == raw.get(key):
                continue
            # An unchanged field is written only to add defaults, since other code may have stored more inside it.
            if key in changed or key not in raw or _includes(_json.decode(data), _json.decode(raw[key])):
                keys._put_encoded(key, data)
        if self._version not in (None, version) and version not in newer_versions:
            keys[_VERSION] = self._version

    def _warn_of_rollback(self, newer: str) -> None:
        if not self._has_warned_of_rollback:
            self._has_warned_of_rollback = True
            log.warning(
                "%s has changed a state that its newer version %s has stored; `migrate` will not run again, "
                "so that version sees the change only if it reads the same fields",
                self._name,
                newer,
            )

    def _load_stored(
        self, stored: bytes, context: ActorContext, newer_versions: Sequence[str], *, is_migrated: bool = False
    ) -> Any:
        try:
            return self._load(stored)
        except ValueError as error:
            source, fix = "the stored data", "give the class a new `version` with a `migrate` that converts it"
            if is_migrated:
                source, fix = f"what {self._name}.migrate made of the stored data", "correct `migrate`"
            elif (version := _version_in(context.state)) in newer_versions:
                source, fix = f"the data that the newer version {version} has stored", "deploy that version again"
            repair = f"repair the data with `meshnode state set {context.path} KEY JSON`"
            raise ValueError(f"{source} does not fit the class: {error}; {fix}, or {repair}") from None

    def _load(self, stored: bytes) -> Any:
        try:
            return self._model.parse(stored)
        except MeshError as error:  # A validator may have raised it, and it must not count as a refusal.
            raise ValueError(error.message) from None

    async def _migrate(self, instance: Any, keys: State) -> None:
        old = {key: copy.deepcopy(keys[key]) for key in keys if key != _VERSION}
        try:
            with executing(f"{self._name}.migrate"):
                new = await _threads.invoke_abandonable(instance.migrate, old, keys.get(_VERSION))
        except MeshError as error:  # The message is not to blame, so this must not count as a refusal.
            raise RuntimeError(f"{self._name}.migrate has failed: {error}") from error
        if not isinstance(new, Mapping):
            raise TypeError(f"{self._name}.migrate must return the new state as a dict, not {new!r:.80}")
        keys.clear()
        keys.update(_json.decode(_json.encode_result(dict(new), None, "the migrated state", all_fields=True)))


def _version_in(keys: State) -> Any:
    return _json.decode(keys._encoded([_VERSION])[_VERSION]) if _VERSION in keys else None


def _new_attributes(state: Any, names: set[str]) -> list[str]:
    """Those of the names that the class does not have, as it has a cached property."""
    return sorted(name for name in names if not hasattr(type(state), name)) if names else []


def _includes(new: Any, old: Any) -> bool:
    """Whether this JSON data differs from the old only by further keys."""
    if isinstance(new, dict) and isinstance(old, dict):
        return all(key in new and _includes(new[key], each) for key, each in old.items())
    if isinstance(new, list) and isinstance(old, list):
        return len(new) == len(old) and all(map(_includes, new, old))
    return bool(new == old)


def _check_call(function: Callable[..., Any], arguments: int, problem: str) -> None:
    try:
        inspect.signature(function).bind(*[None] * arguments)
    except TypeError:
        raise TypeError(problem) from None
