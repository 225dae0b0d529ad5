"""A client for scripts without an event loop."""

from __future__ import annotations

import atexit
import contextlib
import functools
import inspect
import os
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping
from typing import Any, Literal, TypeVar, cast, overload

from .._actors._actor import Actor
from .._actors._calls import ActorCall
from .._client._actor_reads import ActorEvent
from .._client._bases import BaseInfo
from .._client._documents import Ingested
from .._client._listening import OnGap
from .._client._operations import AgentVersion, BulkResult
from .._client._retries import RetryPreview
from .._client._runs import Question, Run, RunEvent, RunInfo
from .._client._schedules import ScheduleInfo
from .._client._sessions import BrowserToken, Rewind, SessionEntry, SessionInfo
from .._threads import LoopThread, block, block_iterating, invoke
from .._values._contract import AgentContract, CatalogEntry
from .._values._passages import Passage
from .._values._targets import Target
from ._mesh import AgentMesh

T = TypeVar("T")
A = TypeVar("A", bound=Actor[Any])
_open: weakref.WeakSet[SyncClient] = weakref.WeakSet()
_with_callbacks: set[SyncClient] = set()
"""Kept until they are closed, so that their callbacks are called."""


class SyncClient:
    """The client methods of `AgentMesh`, blocking. It takes the same arguments, and threads may share it.

    with SyncClient() as mesh:
        print(mesh.call("shout", "hello"))
    """

    def __init__(self, *args: Any, **options: Any) -> None:
        self._mesh = AgentMesh(*args, **options)
        self._thread = LoopThread("SyncClient")
        self._finalizer = weakref.finalize(self, _close_dropped, self._thread, self._mesh)
        self._finalizer.atexit = False
        _open.add(self)

    def __enter__(self) -> SyncClient:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._finalizer.detach()
        _with_callbacks.discard(self)
        self._thread.close(self._mesh.close)

    def call(self, name: Target, payload: Any = None, timeout: float | None = 300, **options: Any) -> Any:
        return self._block(lambda: self._mesh.call(name, payload, timeout, **options))

    def stream(self, name: Target, payload: Any = None, timeout: float | None = 300, **options: Any) -> Iterator[Any]:
        return self._iterate(lambda: self._mesh.stream(name, payload, timeout, **options))

    def start(self, name: Target, payload: Any = None, **options: Any) -> SyncRun:
        return SyncRun(self, self._block(lambda: self._mesh.start(name, payload, **options)))

    def send(self, name: Target, payload: Any = None, **options: Any) -> SyncRun:
        _with_callbacks.add(self)
        return SyncRun(self, self._block(lambda: self._mesh.send(name, payload, **options)))

    def get_run(self, id: str) -> SyncRun:
        return SyncRun(self, self._mesh.get_run(id))

    def runs(self, **filters: Any) -> Iterator[RunInfo]:
        return self._iterate(lambda: self._mesh.runs(**filters))

    def cancel_runs(self, **options: Any) -> BulkResult:
        return self._block(lambda: self._mesh.cancel_runs(**options))

    def retry_runs(self, **options: Any) -> BulkResult:
        return self._block(lambda: self._mesh.retry_runs(**options))

    def delete_runs(self, **options: Any) -> BulkResult:
        return self._block(lambda: self._mesh.delete_runs(**options))

    def sessions(self, **filters: Any) -> Iterator[SessionEntry]:
        return self._iterate(lambda: self._mesh.sessions(**filters))

    def get_session(self, agent: Target, session: str, **options: Any) -> SessionInfo:
        return self._block(lambda: self._mesh.get_session(agent, session, **options))

    def create_token(self, agent: Target | None = None, session: str | None = None, **options: Any) -> BrowserToken:
        return self._block(lambda: self._mesh.create_token(agent, session, **options))

    def rename_session(self, agent: Target, session: str, title: str | None, **options: Any) -> str | None:
        return self._block(lambda: self._mesh.rename_session(agent, session, title, **options))

    def rewind_session(self, agent: Target, session: str, *, before: str, **options: Any) -> Rewind:
        return self._block(lambda: self._mesh.rewind_session(agent, session, before=before, **options))

    def get_workspace(self, agent: Target, session: str, **options: Any) -> Any:
        """The methods of `Workspace`."""
        return _Blocking(self, self._mesh.get_workspace(agent, session, **options))

    def get_base(self, agent: Target, name: str = "default") -> Any:
        """The methods of `Base`."""
        return _Blocking(self, self._mesh.get_base(agent, name))

    def bases(self, agent: Target) -> list[BaseInfo]:
        return self._block(lambda: self._mesh.bases(agent))

    def delete_session(self, agent: Target, session: str, **options: Any) -> None:
        self._block(lambda: self._mesh.delete_session(agent, session, **options))

    def versions(self) -> list[AgentVersion]:
        return self._block(self._mesh.versions)

    def pin_version(self, agent: Target, version: str | None) -> list[AgentVersion]:
        return self._block(lambda: self._mesh.pin_version(agent, version))

    def set_schedule(self, name: str, agent: Target, payload: Any = None, **options: Any) -> ScheduleInfo:
        return self._block(lambda: self._mesh.set_schedule(name, agent, payload, **options))

    def get_schedule(self, name: str) -> ScheduleInfo:
        return self._block(lambda: self._mesh.get_schedule(name))

    def schedules(self) -> list[ScheduleInfo]:
        return self._block(self._mesh.schedules)

    def pause_schedule(self, name: str) -> ScheduleInfo:
        return self._block(lambda: self._mesh.pause_schedule(name))

    def resume_schedule(self, name: str) -> ScheduleInfo:
        return self._block(lambda: self._mesh.resume_schedule(name))

    def run_schedule(self, name: str) -> ScheduleInfo:
        return self._block(lambda: self._mesh.run_schedule(name))

    def delete_schedule(self, name: str) -> None:
        self._block(lambda: self._mesh.delete_schedule(name))

    def search(self, pipeline: str, query: str, **options: Any) -> list[Passage]:
        return self._block(lambda: self._mesh.search(pipeline, query, **options))

    def ingest(self, pipeline: str, document: str | bytes | os.PathLike[str], **options: Any) -> Ingested:
        return self._block(lambda: self._mesh.ingest(pipeline, document, **options))

    def contract(self, name: Target) -> AgentContract:
        return self._block(lambda: self._mesh.contract(name))

    def discover(self, channel: str | None = None, **filters: Any) -> list[AgentContract]:
        return self._block(lambda: self._mesh.discover(channel, **filters))

    def catalog(self, channel: str | None = None, **filters: Any) -> list[CatalogEntry]:
        return self._block(lambda: self._mesh.catalog(channel, **filters))

    def workers(self) -> list[dict[str, Any]]:
        return self._block(self._mesh.workers)

    @overload
    def ask(
        self, path: ActorCall[T], *, timeout: float = 30, with_position: Literal[False] = False, **options: Any
    ) -> T: ...
    @overload
    def ask(
        self, path: ActorCall[T], *, timeout: float = 30, with_position: Literal[True], **options: Any
    ) -> tuple[T, str | None]: ...
    @overload
    def ask(self, path: str, message: Any = None, timeout: float = 30, **options: Any) -> Any: ...
    def ask(self, path: str | ActorCall[Any], message: Any = None, timeout: float = 30, **options: Any) -> Any:
        return self._block(lambda: self._mesh.ask(cast(Any, path), message, timeout, **options))

    def tell(self, path: str | ActorCall[Any], message: Any = None, **options: Any) -> str:
        return self._block(lambda: self._mesh.tell(path, message, **options))

    @overload
    def watch(self, actor: type[Actor[T]]) -> Iterator[T]: ...
    @overload
    def watch(self, actor: str) -> Iterator[dict[str, Any]]: ...
    def watch(self, actor: type[Actor[Any]] | str) -> Iterator[Any]:
        return self._iterate(lambda: self._mesh.watch(actor))

    def actors(self, cls: type[A], /, **params: object) -> Iterator[tuple[type[A], Any]]:
        return self._iterate(lambda: self._mesh.actors(cls, **params))

    def exists(self, actor: type[Actor[Any]] | str) -> bool:
        return self._block(lambda: self._mesh.exists(actor))

    def events(
        self, actor: type[Actor[Any]] | str, *, after: str | None = None, on_gap: OnGap | None = None
    ) -> Iterator[ActorEvent]:
        return self._iterate(lambda: self._mesh.events(actor, after=after, on_gap=_in_thread(on_gap)))

    def publish(self, subject: str, payload: Any, **options: Any) -> None:
        self._block(lambda: self._mesh.publish(subject, payload, **options))

    def subscribe(self, *, on_gap: OnGap | None = None, **options: Any) -> Iterator[Any]:
        return self._iterate(lambda: self._mesh.subscribe(on_gap=_in_thread(on_gap), **options))

    @property
    def url(self) -> str:
        return self._mesh.url

    @property
    def kv(self) -> Any:
        """The methods of `KVStore`, except the `cas` blocks."""
        return _Blocking(self, self._mesh.kv)

    @property
    def artifacts(self) -> Any:
        """The methods of `Artifacts`."""
        return _Blocking(self, self._mesh.artifacts)

    def _block(self, start: Callable[[], Awaitable[T]]) -> T:
        return block(self._thread.loop, start)

    def _iterate(self, start: Callable[[], AsyncIterator[T]]) -> Iterator[T]:
        yield from block_iterating(self._thread.loop, start)  # As a generator, it keeps the client open.


def _in_thread(on_gap: OnGap | None) -> OnGap | None:
    """Outside the client's event loop, a callback may use the client."""
    return None if on_gap is None else functools.partial(invoke, on_gap)


def _close_dropped(thread: LoopThread, mesh: AgentMesh) -> None:
    """In a thread, since the garbage collector may run on the client's own loop."""
    with contextlib.suppress(RuntimeError):  # The interpreter is exiting.
        threading.Thread(target=thread.close, args=(mesh.close,), daemon=True).start()


@atexit.register
def _close_all() -> None:
    for client in list(_open):
        client.close()


class _Blocking:
    def __init__(self, client: SyncClient, target: object) -> None:
        self._client, self._target = client, target

    def __getattr__(self, name: str) -> Callable[..., Any]:
        method = getattr(self._target, name)
        if inspect.isasyncgenfunction(method):
            return lambda *args, **options: self._client._iterate(lambda: method(*args, **options))
        if inspect.iscoroutinefunction(method):
            return lambda *args, **options: self._client._block(lambda: method(*args, **options))
        raise AttributeError(f"{name} has no blocking form; use update(), or put() with a revision")


class SyncRun:
    """The methods of `Run`, blocking."""

    def __init__(self, client: SyncClient, run: Run) -> None:
        self._client, self._run, self.id = client, run, run.id
        self.discards: list[str] = run.discards

    def get(self, *, follow: bool = False) -> RunInfo:
        return self._client._block(lambda: self._run.get(follow=follow))

    def workspace(self, step: str | None = None) -> Any:
        """The methods of `Workspace`."""
        return _Blocking(self._client, self._run.workspace(step))

    def step(self, key: str, *, follow: bool = False) -> dict[str, Any]:
        return self._client._block(lambda: self._run.step(key, follow=follow))

    def questions(self) -> list[Question]:
        return self._client._block(self._run.questions)

    def wait(self, timeout: float | None = None) -> RunInfo:
        return self._client._block(lambda: self._run.wait(timeout))

    def result(self, timeout: float | None = None) -> Any:
        return self._client._block(lambda: self._run.result(timeout))

    def events(
        self, *, after: str | None = None, timeout: float | None = None, follow: bool = False
    ) -> Iterator[RunEvent]:
        return self._client._iterate(lambda: self._run.events(after=after, timeout=timeout, follow=follow))

    def stream(self, timeout: float | None = None) -> Iterator[Any]:
        return self._client._iterate(lambda: self._run.stream(timeout))

    def resume(self, input: Any, **options: Any) -> RunInfo:
        return self._client._block(lambda: self._run.resume(input, **options))

    def signal(self, name: str, input: Any = None, *, idempotency_key: str | None = None) -> None:
        self._client._block(lambda: self._run.signal(name, input, idempotency_key=idempotency_key))

    def preview_retry(
        self, *, from_step: str | None = None, accept_changes: bool = False, follow: bool = False
    ) -> RetryPreview:
        return self._client._block(
            lambda: self._run.preview_retry(from_step=from_step, accept_changes=accept_changes, follow=follow)
        )

    def retry(
        self,
        *,
        from_step: str | None = None,
        accept_changes: bool = False,
        execute: Iterable[str] = (),
        results: Mapping[str, Any] | None = None,
        match_by_input: bool = False,
        follow: bool = False,
    ) -> SyncRun:
        retried = self._client._block(
            lambda: self._run.retry(
                from_step=from_step,
                accept_changes=accept_changes,
                execute=execute,
                results=results,
                match_by_input=match_by_input,
                follow=follow,
            )
        )
        return SyncRun(self._client, retried)

    def cancel(self) -> RunInfo:
        return self._client._block(self._run.cancel)

    def delete(self, *, follow: bool = False) -> None:
        self._client._block(lambda: self._run.delete(follow=follow))
