"""`Mesh` and `AgentMesh`: they register agents and actors, and serve them."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import functools
import inspect
import logging
import os
import socket
import sys
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, TypeVar, overload

from .. import _processes, _threads
from .._client._input_errors import with_input_errors
from .._client._observe import LogLevel
from .._client._runs import Run
from .._client._subjects import FAILED
from .._counterparts import explaining_nats_options, warn_of_nats_settings
from .._errors import ConnectionFailed, MeshError
from .._run._options import Retry
from .._state._system import StateMode, state_mode
from .._values._contract import AgentSpec
from .._values._durations import Seconds
from .._values._targets import Target, agent_name
from .._waiting import wait_for
from .._worker._actor import ActorDefinition, ActorOptions, Middleware, RestartBudget, StopPolicy
from .._worker._foreign_hooks import check_agent
from .._worker._handler import Condition, Handler, Source
from .._worker._worker import Worker
from ._background import run_in_background
from ._local import LocalNode
from ._logs import LogPublisher
from ._marked_log import mark_log_lines
from ._mcp import Bridge, exclusive_output
from ._sources import Host

F = TypeVar("F", bound=Callable[..., Any])
C = TypeVar("C", bound=type)
M = TypeVar("M", bound="AgentMesh")
log = logging.getLogger("meshnode")
_ATTACH_SECONDS = 30
_TASKS_MAX = 10_000


class AgentMesh(Host):
    """A client of the mesh, and a worker for the agents and actors that are registered with it.

    New code uses `Mesh`, which has the same methods and other defaults.

        mesh = AgentMesh()

        @mesh.agent
        async def shout(text: str) -> str:
            return text.upper()

        mesh.run()  # or: async with mesh

    `url` names one or more nodes, as `http://HOST:PORT`, `https://HOST:PORT` or `unix:PATH`. Without it and `data`, the
    node is found as the command line finds it. `token` is an API key, a JWT or the admin token, and `ca_file` has the
    certificates to trust. `slots` is how many runs this process executes at once. With `keep_types`, a step returns
    the type that its function returned, and `ctx.call(function)` the type of the function's annotation. `state` says
    which files agents find below `/state`: `auto`, `shared`, `global`, or `off`, which leaves `open` and `os` alone.
    `namespace` chooses one for a JWT that grants several; the default is `MESHNODE_NAMESPACE`.
    """

    local = LocalNode()
    """`async with mesh.local():` serves on a real node of its own in a temporary directory, for tests."""
    _infers_background = True
    _types_outputs = False
    _is_strict = False

    @explaining_nats_options
    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        data: str | os.PathLike[str] | None = None,
        token: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        namespace: str | None = None,
        slots: int = 64,
        drain_timeout: float = 30,
        keep_types: bool = False,
        state: StateMode | None = None,
    ) -> None:
        super().__init__(url, data=data, token=token, ca_file=ca_file, namespace=namespace)
        if url is None and data is None and not os.environ.get("MESHNODE_NODE"):
            warn_of_nats_settings()
        if slots < 1:
            raise ValueError(f"slots must be at least 1, not {slots}")
        self.slots, self.drain_timeout = slots, drain_timeout
        self.keep_types = keep_types
        self.state = state_mode(state)
        self.instance_id, self._process = _new_instance_id(), os.getpid()
        self._agents: dict[str, Handler] = {}
        self._actors: dict[str, ActorDefinition] = {}
        self._workers: list[Worker] = []
        self._background: dict[Worker, list[asyncio.Task[None]]] = {}
        self._worker_count = 0
        self._tasks: set[asyncio.Task[Any]] = set()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._logs: LogPublisher | None = None
        self._is_attached = True
        self._failure: asyncio.Future[BaseException] | None = None

    @overload
    def agent(self, spec: F, /) -> F: ...
    @overload
    def agent(
        self,
        spec: AgentSpec | str | None = None,
        *,
        sources: Sequence[Source] = (),
        active_when: Condition | None = None,
        background: bool | None = None,
        **fields: Any,
    ) -> Callable[[F], F]: ...
    def agent(
        self,
        spec: Any = None,
        *,
        sources: Sequence[Source] = (),
        active_when: Condition | None = None,
        background: bool | None = None,
        **fields: Any,
    ) -> Any:
        """Registers a function as an agent. Its signature gives the shape and the schemas.

        `spec` is an `AgentSpec` or a name, and `fields` are those of `AgentSpec`. By default the agent has the
        function's name, and its docstring as the description. With `background`, each worker executes the function
        by itself, and nobody can call it.
        """
        if background is None and not self._infers_background:
            background = False
        names, file = dict(sys._getframe(1).f_locals), sys._getframe(1).f_globals.get("__file__")

        def register(function: F) -> F:
            check_agent(function)
            if isinstance(spec, AgentSpec):
                given = spec.model_dump(exclude={"version", "mcp"} - spec.model_fields_set)
            else:
                name = spec if isinstance(spec, str) else getattr(function, "__name__", type(function).__name__)
                given = {"name": name, "description": inspect.getdoc(function) or ""}
            whole = AgentSpec(**{**given, **fields})
            handler = Handler(
                function, whole, sources, active_when, names, self.keep_types, declared_in=file, background=background
            )
            handler.is_strict = self._is_strict
            self._register(self._agents, handler.name, handler)
            output = Any if handler.streaming else handler.output_type
            is_typed = self._types_outputs and self.keep_types
            with contextlib.suppress(AttributeError):  # A bound method takes no attributes.
                function.agent_name = handler.name  # type: ignore[attr-defined]
                function.agent_input = handler.input_type  # type: ignore[attr-defined]
                function.agent_output = output  # type: ignore[attr-defined]
                function.agent_returns = output if is_typed else None  # type: ignore[attr-defined]
            return function

        return register(spec) if callable(spec) else register

    def actor(
        self,
        path: str,
        *,
        name: str | None = None,
        stop: StopPolicy | None = None,
        restarts: RestartBudget | None = None,
        middleware: Sequence[Middleware] = (),
        mailbox_limit: int | None = None,
        version: str | None = None,
        timeout: Seconds | None = None,
        retry: Retry | int | None = None,
        watchable: bool = False,
        safe_rollback: bool = False,
        user: str | None = None,
        kept_events: int | None = None,
    ) -> Callable[[C], C]:
        """Registers a class as a virtual actor. Each path that matches has an instance, a mailbox and a state.

            @mesh.actor("/carts/{user}", stop=AfterIdle(60))
            class Cart:
                async def on_receive(self, item: str, ctx: ActorContext) -> list[str]:
                    ctx.state.setdefault("items", []).append(item)
                    return ctx.state["items"]

        The class is a subclass of `Actor`, or has the hook `on_receive`. The first middleware is the outermost.

        `timeout` limits a turn, and `retry` says how often a fault is tried. For an `Actor` they are by default 30 s,
        and 10 attempts in about 10 minutes. Other classes have neither by default.
        Actors move to the workers of the newest `version`. With `watchable`, every caller may also `watch` an actor.
        With `safe_rollback`, the version before this one may go on with a state that this one has migrated.

        `user` names the end user whose data the actor holds, as in `user="{customer}"`, so that erasing that user
        removes the actor. `kept_events` is how many events a listener can catch up on, by default 1,000.
        """
        if not isinstance(path, str):
            raise TypeError('an actor needs a path: @mesh.actor("/carts/{user}")')
        names = dict(sys._getframe(1).f_locals)

        def register(cls: C) -> C:
            options = ActorOptions(version, timeout, retry, watchable, safe_rollback, user, kept_events)
            definition = ActorDefinition(cls, path, name, stop, restarts, middleware, mailbox_limit, names, options)
            self._register(self._actors, definition.name, definition)
            return cls

        return register

    async def send(
        self,
        name: Target,
        payload: Any = None,
        *,
        on_reply: Callable[[Any], Any] | None = None,
        on_error: Callable[[MeshError], Any] | None = None,
        timeout: float | None = 300,
        **options: Any,
    ) -> Run:
        """Like `start`. While this process lives, `on_reply` gets the output, or each chunk of a streamer."""
        if options.pop("reply_to", None) is not None:
            raise TypeError("send() has no reply_to; use on_reply, or the run that it returns")
        run = await self.start(name, payload, **options)
        contract = self._contracts[agent_name(name)][1]

        async def deliver() -> None:
            try:
                if on_reply and contract.streaming and contract.kind == "Function":
                    async for chunk in run.stream(timeout):
                        await _threads.invoke(on_reply, chunk)
                else:
                    output = await run.result(timeout)
                    if on_reply:
                        await _threads.invoke(on_reply, output)
            except MeshError as error:
                if on_error is None:
                    raise
                await _threads.invoke(on_error, error)

        if on_reply or on_error:
            self._spawn(deliver())
        return run

    async def __aenter__(self: M) -> M:
        """Serves until the block ends. It fails if the agents cannot be attached."""
        self._open()
        try:
            await self._ready()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Lets the steps and turns in progress end, for up to `drain_timeout`, and disconnects."""
        workers, self._workers, self._loop, self._is_attached = self._workers, [], None, True
        try:
            await asyncio.gather(*(worker.drain(self.drain_timeout) for worker in workers))
            for name in (name for worker in workers if worker.attached.is_set() for name in worker.agents):
                self._note(name, "info", "agent_deregistered", "", f"'{name}' has left {self.instance_id}", {})
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            logs, self._logs = self._logs, None
            if logs is not None:
                await logs.close()
            self._contracts.clear()
            await self._transport.close()

    async def serve(self) -> None:
        """Serves until it is canceled, and then drains. It waits for a node for as long as that takes."""
        failure = self._open()
        try:
            raise await failure
        finally:
            await self.close()

    def run(self) -> None:
        """Serves until SIGTERM or SIGINT, and then drains. A second signal ends the process at once."""
        if _processes.is_imported_by_multiprocessing():
            return
        if asyncio._get_running_loop() is not None:
            raise RuntimeError("a loop is running, as in a notebook; use `async with mesh` or `await mesh.serve()`")
        mark_log_lines()
        if not log.hasHandlers():
            logging.basicConfig(format="%(asctime)s %(levelname)s %(name)s: %(message)s")
            log.setLevel(logging.INFO)

        async def main() -> None:
            serving = asyncio.create_task(self.serve())

            def drain() -> None:
                log.info("draining for up to %g s; signal again to exit at once", self.drain_timeout)
                serving.cancel()

            with _processes.stopping_on_signal(drain), contextlib.suppress(asyncio.CancelledError):
                await serving

        asyncio.run(main())

    async def serve_mcp(self, *, default_mcp: bool = True) -> None:
        """Serves this mesh's agents, and offers all agents as tools to the MCP client on the standard input and output.

        Without `default_mcp`, only agents with `mcp=True` are offered. It returns when the client disconnects.
        """
        with exclusive_output() as output:
            async with contextlib.nullcontext() if self._loop is asyncio.get_running_loop() else self:
                await Bridge(self._transport, output, default_mcp=default_mcp).run()

    def run_mcp(self, *, default_mcp: bool = True) -> None:
        """`serve_mcp` for a script that an MCP client starts."""
        with contextlib.suppress(KeyboardInterrupt):
            asyncio.run(self.serve_mcp(default_mcp=default_mcp))

    def _register(self, registry: dict[str, Any], name: str, definition: Handler | ActorDefinition) -> None:
        if name in registry and not _is_cell_run_again(registry[name], definition):
            raise ValueError(f"'{name}' is already registered; give one of the two another name")
        registry[name] = definition
        if isinstance(definition, Handler):
            definition.note = self._note
        if self._loop is not None:
            self._is_attached = False
            self._loop.call_soon_threadsafe(self._start_worker, context=contextvars.Context())

    def _open(self) -> asyncio.Future[BaseException]:
        if self._loop is not None:
            raise RuntimeError(f"this {type(self).__name__} is already serving")
        if self._process != os.getpid():  # Forks of one process are different workers.
            self.instance_id, self._process = _new_instance_id(), os.getpid()
        self._loop = asyncio.get_running_loop()
        self._failure = self._loop.create_future()
        mark_log_lines()
        self._logs = LogPublisher(self.observe, self._transport)
        self._is_attached, self._background, self._worker_count = False, {}, 0
        self._start_worker()
        return self._failure

    def _start_worker(self) -> None:
        """A connection declares its agents once, so those that are registered later get another."""
        for worker in list(self._workers):
            if worker.agents.items() - self._agents.items() or worker.actors.items() - self._actors.items():
                self._retire(worker)
        agents = {name: each for name, each in self._agents.items() if all(name not in w.agents for w in self._workers)}
        actors = {name: each for name, each in self._actors.items() if all(name not in w.actors for w in self._workers)}
        if self._loop is None or not (agents or actors):
            return
        instance = f"{self.instance_id}-{self._worker_count}" if self._worker_count else self.instance_id
        self._worker_count += 1
        worker = Worker(
            self._transport,
            agents,
            actors,
            instance=instance,
            slots=self.slots,
            on_error=self._report_error,
            state=self.state,
        )
        worker.task.add_done_callback(self._worker_ended)
        self._workers.append(worker)
        tasks = self._background[worker] = [self._spawn(self._announce(worker))]
        for handler in agents.values():
            if handler.sources or handler.active_when or not handler.invocable:
                on_change = functools.partial(self._set_active, worker, handler.name)
                tasks.append(self._spawn(run_in_background(self, handler, worker, on_change)))

    def _retire(self, worker: Worker) -> None:
        """Ends a worker that has a definition which was replaced."""
        self._workers.remove(worker)
        self._contracts.clear()
        for task in self._background.pop(worker):
            task.cancel()
        self._spawn(worker.drain(self.drain_timeout))

    async def _announce(self, worker: Worker) -> None:
        await worker.attached.wait()
        for name in worker.agents:
            self._note(name, "info", "agent_registered", "", f"'{name}' is served by {self.instance_id}", {})

    def _set_active(self, worker: Worker, name: str, is_active: bool) -> None:
        if is_active == (name in worker._inactive):
            self._note(name, "info", "agent_activated" if is_active else "agent_deactivated", "", "", {})
        worker.set_active(name, is_active)

    def _note(self, agent: str, level: LogLevel, event: str, run: str, message: str, data: dict[str, Any]) -> None:
        if self._logs is not None:
            self._logs.note(agent, level, event, run, message, data)

    def _worker_ended(self, task: asyncio.Task[None]) -> None:
        if not task.cancelled() and (error := task.exception()) and self._failure and not self._failure.done():
            log.error("the worker has stopped: %s", error)
            self._failure.set_result(error)

    def _input_type(self, agent: Target) -> Any:
        handler = self._agents.get(agent) if isinstance(agent, str) else None
        return super()._input_type(agent) if handler is None else handler.input_type

    async def _ready(self) -> None:
        if self._is_attached:
            return
        contextvars.Context().run(self._start_worker)
        for worker in list(self._workers):
            for _ in range(_ATTACH_SECONDS * 10):
                with contextlib.suppress(asyncio.TimeoutError):
                    await wait_for(worker.attached.wait(), 0.1)
                    break
                if worker.task.done():
                    worker.task.result()
                if worker.last_error and worker.has_tried_all_nodes and not self._transport.has_connected:
                    raise worker.last_error
            else:
                raise worker.last_error or ConnectionFailed(f"no node accepted the worker in {_ATTACH_SECONDS} s")
        await self._wait_for_listeners()
        self._is_attached = all(worker.attached.is_set() for worker in self._workers)

    def _spawn(self, coroutine: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Runs a task, outside any run, until it ends or the mesh is closed."""

        def ended(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and task.exception():
                log.error("a background task failed", exc_info=task.exception())

        task = contextvars.Context().run(asyncio.create_task, coroutine)
        self._tasks.add(task)
        task.add_done_callback(ended)
        return task

    def _report_error(self, handler: Handler, error: MeshError) -> None:
        """Publishes each failure of a handler, in a run or in the background, on `mesh.errors.NAME`."""

        async def publish() -> None:
            with contextlib.suppress(MeshError):
                await self.publish(f"mesh.errors.{handler.name}", error.to_json(), headers=FAILED)

        with_input_errors(error)
        event = "validation_error" if error.code == "invalid_input" else "request_failed"
        self._note(handler.name, "warn", event, error.request_id, error.message, {"code": error.code})
        if self._loop is not None and len(self._tasks) < _TASKS_MAX:
            self._spawn(publish())


class Mesh(AgentMesh):
    """A client of the mesh, and a worker for its agents and actors.

        mesh = Mesh()

        @mesh.agent
        async def classify(text: str) -> Label: ...

        label = await mesh.call(classify, "Where is my order?")

    Steps keep their types, and an agent that is given as a function returns its annotated type to handlers and clients.
    A function without input is a job to call or schedule, unless it is registered with `background=True`.
    """

    _infers_background = False
    _types_outputs = True
    _is_strict = True

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        *,
        data: str | os.PathLike[str] | None = None,
        token: str | None = None,
        ca_file: str | os.PathLike[str] | None = None,
        namespace: str | None = None,
        slots: int = 64,
        drain_timeout: float = 30,
        keep_types: bool = True,
        state: StateMode | None = None,
    ) -> None:
        super().__init__(
            url,
            data=data,
            token=token,
            ca_file=ca_file,
            namespace=namespace,
            slots=slots,
            drain_timeout=drain_timeout,
            keep_types=keep_types,
            state=state,
        )


def _is_cell_run_again(old: Handler | ActorDefinition, new: Handler | ActorDefinition) -> bool:
    """Whether a notebook or an interactive session has defined the same function or class a second time."""
    first, second = (each.function if isinstance(each, Handler) else each.cls for each in (old, new))
    names = {(getattr(each, "__module__", ""), getattr(each, "__qualname__", "<lambda>")) for each in (first, second)}
    module, name = names.pop()
    is_interactive = module == "__main__" and not hasattr(sys.modules["__main__"], "__file__")
    return is_interactive and not names and name != "<lambda>"


def _new_instance_id() -> str:
    return f"{socket.gethostname()[:40]}-{os.getpid()}-{os.urandom(3).hex()}"
