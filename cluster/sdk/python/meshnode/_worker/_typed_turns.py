"""The turns of a subclass of `Actor`: which method a message calls, and how the state is read and written."""

from __future__ import annotations

import copy
import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any

from .. import _threads
from .._actors._awaited import checking_awaits
from .._actors._calls import InvalidPath, executing
from .._actors._class import ActorClass
from .._actors._context import given
from .._actors._state import State
from .._errors import InvalidInput, MeshError
from .._notices import log
from .._values import _json
from ._turn_errors import Refusal

Action = Callable[[], Awaitable[Any]]
_VERSION = "$version"


class TypedTurns:
    """Creating it checks the class."""

    def __init__(self, declared: ActorClass, path: str, version: str | None) -> None:
        self._declared, self._model, self._version = declared, declared.model, version
        cls, self._name = declared.cls, declared.cls.__name__
        self._has_warned_of_rollback = False
        if not declared.marked:
            other = "a class with only on_receive does not derive from Actor"
            raise TypeError(f"{self._name} has no @method; put it above each method that callers use ({other})")
        if declared.pattern not in (None, path):
            raise ValueError(f"{self._name} already has the path {declared.pattern}; register a subclass at {path}")
        if hasattr(cls, "migrate") and version is None:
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

    async def with_state(self, instance: Any, newer_versions: Sequence[str], action: Action) -> Any:
        """Gives the instance a state of its own for the action, and then writes what has changed to the keys."""
        keys: State = instance.ctx.state
        is_stored, is_from_newer = len(keys) > 0, keys.get(_VERSION) in newer_versions
        if is_stored and keys.get(_VERSION) != self._version and not is_from_newer and hasattr(instance, "migrate"):
            await self._migrate(instance, keys)
            source, fix = f"what {self._name}.migrate made of the stored data", "correct `migrate`"
        else:
            source, fix = "the stored data", "give the class a new `version` with a `migrate` that converts it"
        try:
            state = instance._actor_state = self._load(keys)
        except ValueError as error:
            repair = f"repair the data with `meshnode state set {instance.ctx.path} KEY JSON`"
            raise ValueError(f"{source} does not fit the class: {error}; {fix}, or {repair}") from None
        before, attributes = self._model.dump(state), set(getattr(state, "__dict__", ()))
        # A hook may also write to `ctx.state`.
        raw = {key: _json.encode(keys[key]) for key in self._model.keys if key in keys}
        with checking_awaits():
            result = await action()

        state = instance._actor_state
        after = self._model.dump(state)
        added = (set(getattr(state, "__dict__", ())) - attributes) | (after.keys() - before.keys())
        for name in (name for name in sorted(added) if not hasattr(type(state), name)):
            raise AttributeError(f"{type(state).__name__} has no field '{name}', so it would not be stored")
        changed = {key for key in after if _json.encode(after[key]) != _json.encode(before[key])}
        written = {key for key in after if (_json.encode(keys[key]) if key in keys else None) != raw.get(key)}
        for key in sorted(changed & written):
            raise RuntimeError(f"the turn has changed '{key}' in both self.state and ctx.state; use only one of them")
        if changed or written:
            again = self._load(after | {key: keys.get(key, before[key]) for key in written})
            self._model.warn_of_changes(state, again, changed)
            if is_from_newer:
                self._warn_of_rollback(keys[_VERSION])
        if changed or is_stored or len(keys) > 0:
            # An unchanged field is written only to add defaults, since other code may have stored more inside it.
            kept = written | {key for key in raw.keys() - changed - written if not _includes(after.get(key), keys[key])}
            keys.update({key: value for key, value in after.items() if key not in kept})
            if self._version is not None and not is_from_newer:
                keys[_VERSION] = self._version
        return result

    def _warn_of_rollback(self, newer: str) -> None:
        if not self._has_warned_of_rollback:
            self._has_warned_of_rollback = True
            log.warning(
                "%s has changed a state that its newer version %s has stored; `migrate` will not run again, "
                "so that version sees the change only if it reads the same fields",
                self._name,
                newer,
            )

    def _load(self, keys: Mapping[str, Any]) -> Any:
        try:
            return self._model.load(keys)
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
