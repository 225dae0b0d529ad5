"""Registers handlers and flows as agents."""

from __future__ import annotations

import functools
import inspect
import os
from collections.abc import Awaitable, Callable, Iterator, Sequence
from pathlib import Path
from types import ModuleType
from typing import Any

from pydantic import ValidationError

from .._errors import InvalidInput
from .._mesh._mesh import AgentMesh
from .._notices import log
from .._run._context import Context
from .._state._system import ASYA_TAG
from .._values import _json
from .._values._annotations import signature_of
from .._values._contract import AgentSpec
from .._worker._handler import Handler
from .._worker._loading import UsageError, import_module, load_file, split_target
from ._actor import Actor
from ._compiler import actor_name, compile_flow
from ._envelope import Envelope
from ._environment import warn_of_unread_variables
from ._failures import raise_first_failure
from ._flow import Flow
from ._manifest import Manifest
from ._manifests import Manifests
from ._markers import markers_provided
from ._names import check_calls, find_source, resolve
from ._router import CONTEXT_KEY, FRAMES_KEY, CallOptions, Router, or_aborted
from ._source import Source
from ._unsupported import check_input, check_message, check_project

Process = Callable[[Router, Envelope, CallOptions], Awaitable[list[Envelope]]]
Target = str | Callable[..., Any]


def serve(
    mesh: AgentMesh,
    target: str | Callable[..., Any],
    *,
    name: str | None = None,
    manifests: Sequence[str | os.PathLike[str]] = (),
    concurrency: int = 1,
    flow_only: bool = False,
) -> None:
    """Registers an Asya handler, a flow with the handlers that it calls, or every flow and `@actor` of a module.

        serve(mesh, "scoring:Model.predict", name="scorer", manifests=["scorer.yaml"])
        mesh.run()

    `concurrency` is how many messages each handler processes at once. With `flow_only`, other workers serve the
    actors of a flow. The `env` of a handler's manifest is added to the environment of this process.
    """
    service = Service([target], name=name, manifests=manifests, concurrency=concurrency, flow_only=flow_only)
    service.register(mesh, [target])


class Service:
    """The Asya targets of one worker. Create it before their import, at which a module may read its variables."""

    def __init__(
        self,
        targets: Sequence[Target],
        *,
        name: str | None,
        manifests: Sequence[str | os.PathLike[str]],
        concurrency: int,
        flow_only: bool,
    ) -> None:
        self._name, self._concurrency, self._flow_only = name, concurrency, flow_only
        self._manifests = Manifests([Path(path) for path in manifests])
        if manifests:
            self._manifests.prepare(dict(pair for target in targets for pair in self._expected(target)))

    def register(self, mesh: AgentMesh, targets: Sequence[Target]) -> None:
        if targets and self._concurrency < 1:
            raise UsageError(f"the concurrency must be at least 1, not {self._concurrency}")
        registry = _Registry(mesh, self._manifests, self._concurrency, self._flow_only)
        for target in targets:
            self._add(registry, target)
        self._manifests.warn_of_unused()
        if targets:
            warn_of_unread_variables()
        elif self._name or self._flow_only or self._concurrency != 1:
            log.warning("--name, --concurrency and --flow-only have no effect, since no target is an Asya handler")

    def _add(self, registry: _Registry, target: Target) -> None:
        if not isinstance(target, str):
            registry.add_target(self._name, target.__name__, target, None)
            return
        module, attribute = _locate(target)
        if attribute:
            if (found := resolve(vars(module), attribute)) is None:
                raise UsageError(f"{module.__name__} has no function or method {attribute}")
            registry.add_target(self._name, actor_name(attribute), *found)
        elif self._name is not None:
            raise UsageError(f"a name is for one handler; write {target}:FUNCTION")
        elif (module.__file__ or "").endswith(".py"):
            for function in self._marked(Source(Path(module.__file__ or ""))):
                registry.add(actor_name(function), getattr(module, function), None)

    def _marked(self, source: Source) -> list[str]:
        return source.marked("flow") + ([] if self._flow_only else source.marked("actor"))

    def _expected(self, target: Target) -> Iterator[tuple[str, Manifest | None]]:
        """The actors that a target will have and their manifests, as far as its source shows them."""
        source, attribute = find_source(target) if isinstance(target, str) else (_flow_source(target), target.__name__)
        flows = source.marked("flow") if source else []
        if attribute and attribute not in flows:
            default = actor_name(attribute)
            yield self._name or default, self._manifests.of_target(self._name, default)
        elif source:
            for function in [attribute] if attribute else self._marked(source):
                if function not in flows:
                    yield actor_name(function), self._manifests.of_actor(actor_name(function))
                elif not self._flow_only:
                    for actor, handler in compile_flow(source, function).handlers.items():
                        if source.binds(handler):
                            yield actor, self._manifests.of_actor(actor)


class _Agent(Handler):
    """The agent of one handler or flow."""

    def __init__(self, name: str, origin: Callable[..., Any], process: Process) -> None:
        self.origin, self._process = origin, process
        try:
            spec = AgentSpec(name=name, description=inspect.getdoc(origin) or "", tags=[ASYA_TAG])
        except ValidationError as error:
            raise UsageError(f"'{name}' cannot name an agent: {error.errors()[0]['msg']}") from None
        super().__init__(self._run, spec, origin=origin)

    def _contract(self) -> dict[str, Any]:
        # FLY events are objects, where the chunks of other agents are text.
        return {**super()._contract(), "chunk_schema": {}}

    async def _run(self, input: Any, ctx: Context) -> Any:
        router = Router(ctx)
        # The metadata of an A2A message becomes the context too.
        if "a2a" not in ctx.context and (hop := ctx.context.get(CONTEXT_KEY)):
            envelope = Envelope.model_validate({**hop["envelope"], "payload": input})
            check_message(envelope)
            return {FRAMES_KEY: await self._process(router, envelope, CallOptions.model_validate(hop["options"]))}
        envelope = self._first_message(input, ctx)
        check_message(envelope)
        results = await router.finish(or_aborted(envelope, await self._process(router, envelope, CallOptions())))
        for result in results:
            check_message(result, has_ended=True)
        raise_first_failure(results)
        return next((result for result in results if result.id == envelope.id), results[0]).payload

    def _first_message(self, input: Any, ctx: Context) -> Envelope:
        input, a2a = _split_a2a(input)
        envelope = Envelope(payload=input)
        fields = set(input) if isinstance(input, dict) else set()
        if "payload" in fields and fields & {"route", "headers"} and fields <= set(Envelope.model_fields):
            envelope = _json.convert(input, _json.adapter_for(Envelope), "the envelope", InvalidInput)
        else:
            check_input(self.name, fields)
        if envelope.route.curr not in ("", self.name):
            raise InvalidInput(f"/route/curr is '{envelope.route.curr}', but the message was sent to '{self.name}'")
        if a2a is not None and isinstance(envelope.payload, dict):
            task = {"id": ctx.run_id, "context_id": ctx.session, **a2a["task"]}
            headers = {"x-asya-a2a-task-id": task["id"], "x-asya-a2a-context-id": task["context_id"]}
            payload = {**envelope.payload, "a2a": {**a2a, "task": task}}
            envelope = envelope.replace(payload=payload, headers={**envelope.headers, **headers})
        return envelope.replace(
            id=envelope.id or ctx.run_id, route=envelope.route.model_copy(update={"curr": self.name})
        )


def _split_a2a(input: Any) -> tuple[Any, dict[str, Any] | None]:
    """The input without the member that the A2A server adds before the task has an id, and that member."""
    match input:
        case {"a2a": {"task": {"history": list()} as task} as a2a, **rest} if "id" not in task:
            return rest, a2a
    return input, None


class _Registry:
    def __init__(self, mesh: AgentMesh, manifests: Manifests, concurrency: int, flow_only: bool) -> None:
        self._mesh, self._manifests, self._concurrency, self._flow_only = mesh, manifests, concurrency, flow_only

    def add_target(self, name: str | None, default: str, function: Callable[..., Any], owner: type | None) -> None:
        """Adds what the user named. Its manifest may give it its name."""
        if _flow_source(function):
            self.add(name or default, function, owner)
            return
        manifest = self._manifests.of_target(name, default)
        if manifest is None and self._manifests.are_given:
            raise UsageError(f"no manifest has the handler or the name '{name or default}'")
        if manifest and manifest.handler and actor_name(manifest.handler) != default:
            log.warning("%s: spec.handler has no effect, since the target is %s", manifest.place, default)
        self.add(name or (manifest and manifest.name) or default, function, owner, manifest)

    def add(
        self, name: str, function: Callable[..., Any], owner: type | None, manifest: Manifest | None = None
    ) -> None:
        if existing := self._mesh._agents.get(name):
            if function is (existing.origin if isinstance(existing, _Agent) else existing.function):
                return
            raise UsageError(f"two functions would be the agent '{name}'; rename one of them")
        if source := _flow_source(function):
            self._add_flow(name, function, source)
            return
        manifest = manifest or self._manifests.of_actor(name)
        if manifest is not None:
            self._manifests.use(manifest, name)
        resiliency = (manifest or Manifest()).resiliency
        handler = function if owner is None else getattr(_instance(owner), function.__name__)
        actor = Actor(name, handler, resiliency, self._concurrency)
        self._mesh._register(self._mesh._agents, name, _Agent(name, function, actor))

    def _add_flow(self, name: str, function: Callable[..., Any], source: Source) -> None:
        graph, names = compile_flow(source, function.__name__), inspect.unwrap(function).__globals__
        check_project(source)
        check_calls(source, function.__name__, names)
        self._mesh._register(self._mesh._agents, name, _Agent(name, function, Flow(graph, names, str(source.path))))
        for actor, handler in graph.handlers.items():
            if found := None if self._flow_only else resolve(names, handler):
                self.add(actor, *found)


def _locate(target: str) -> tuple[ModuleType, str]:
    """The module and the attribute in `module:attribute`, `file.py:attribute` or Asya's `module.attribute`."""
    location, colon, attribute = split_target(target)
    with markers_provided():
        if location.endswith(".py"):
            return load_file(Path(location)), attribute
        while (module := import_module(location, may_be_handler=not colon)) is None:
            location, _, last = location.rpartition(".")
            attribute = f"{last}.{attribute}" if attribute else last
    return module, attribute


@functools.cache
def _instance(owner: type) -> Any:
    try:
        signature_of(owner).bind()
    except TypeError as error:
        raise UsageError(f"every parameter of {owner.__name__}() needs a default: {error}") from None
    return owner()


def _flow_source(function: Callable[..., Any]) -> Source | None:
    """The file of a function that is marked as a flow."""
    original = inspect.unwrap(function)
    if not inspect.isfunction(original) or not (path := Path(original.__code__.co_filename)).is_file():
        return None
    source = Source(path)
    definition = source.functions.get(original.__qualname__)
    return source if definition and source.marker(definition) == "flow" else None
