"""Wraps LangGraph's streams and tasks, since a checkpointer can neither change a graph's input nor name its nodes.

The wrappers act only inside a run, and only for a graph whose checkpointer is of the given class.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import functools
import inspect
import re
import sys
from collections.abc import AsyncGenerator, Awaitable, Callable, Generator, Iterator
from typing import Any, NamedTuple

from langchain_core.runnables.config import var_child_runnable_config
from langgraph._internal import _constants
from langgraph.errors import GraphInterrupt
from langgraph.pregel import Pregel, _runner
from langgraph.types import PregelExecutableTask

from .._run._context import Context, current_context
from .._run._execution import Execution
from .._run._jobs import thread_call
from .._run._scope import current_scope, escaped
from .._run._step_options import before_undoable
from .._threads import block, invoke, on_loop, setting
from .._values import _json
from ._calls import GraphCall
from ._notes import GraphNotes
from ._questions import Answers, check_interrupts, limit_interrupts
from ._steps import Managed, managed_scope
from ._tries import TriedNode
from ._undo import Route
from ._usage import Meter, current_meter

_PATCH = "patch:meshnode.langgraph"
"""False in a run whose journal has passed this call without the patch. Its steps keep their keys."""
_END: Any = object()
_Recording = tuple[asyncio.AbstractEventLoop, Callable[[], Awaitable[None]]]
_PRIVATE_NAMES = {
    "CONFIG_KEY_TASK_ID": "__pregel_task_id",
    "CONFIG_KEY_CHECKPOINT_MAP": "checkpoint_map",
    "INTERRUPT": "__interrupt__",
    "RESUME": "__resume__",
}
"""The keys that the adapter looks up in configurations and writes. A renamed one would only seem absent."""


def install(saver: type) -> None:
    """Raises, and changes nothing, if LangGraph's private parts do not have the expected shape."""
    if renamed := [name for name, value in _PRIVATE_NAMES.items() if getattr(_constants, name) != value]:
        raise TypeError(f"{renamed} have other values")
    stream, astream = Pregel.stream, Pregel.astream
    run, arun = vars(_runner)["run_with_retry"], vars(_runner)["arun_with_retry"]
    for each in (run, arun):
        if list(inspect.signature(each).parameters)[:1] != ["task"]:
            raise TypeError(f"{each.__name__} does not take a task")
    if missing := {"id", "name", "path", "config", "writes", "proc", "retry_policy"} - set(
        PregelExecutableTask.__dataclass_fields__
    ):
        raise TypeError(f"a task lacks {sorted(missing)}")
    check_interrupts()

    @functools.wraps(stream)
    def wrapped_stream(self: Any, input: Any, config: Any = None, **options: Any) -> Any:
        managed, outer = managed_scope.get(), current_context.get()
        if managed and outer and asyncio._get_running_loop() is outer._execution.loop:
            return _without_notes(managed, stream(self, input, config, **options))
        if (context := _managing(self, config, saver)) is None:
            return stream(self, input, config, **options)
        return _stream(context, self, functools.partial(stream, self), input, config, options)

    @functools.wraps(astream)
    def wrapped_astream(self: Any, input: Any, config: Any = None, **options: Any) -> Any:
        if (context := _managing(self, config, saver)) is None:
            return astream(self, input, config, **options)
        return _astream(context, self, functools.partial(astream, self), input, config, options)

    def run_task(task: Any, *arguments: Any, **options: Any) -> Any:
        with _scope_of(task) as asking, _watching_files(task) as recorder:
            try:
                result = run(_with_tries(task, *arguments, **options), *arguments, **options)
                if recording := recorder():
                    block(*recording)
                return result
            except GraphInterrupt as interrupt:
                if asking is not None:
                    block(asking.execution.loop, functools.partial(asking.note, interrupt))
                raise
            except Exception:
                if recording := recorder():
                    block(*recording)
                raise
            finally:
                if (meter := current_meter.get()) and meter.unrecorded:
                    block(meter.loop, meter.record)

    async def arun_managed(task: Any, *arguments: Any, **options: Any) -> Any:
        with _scope_of(task) as asking, _watching_files(task) as recorder:
            try:
                result = await arun(_with_tries(task, *arguments, **options), *arguments, **options)
                if recording := recorder():
                    await on_loop(*recording)
                return result
            except GraphInterrupt as interrupt:
                if asking is not None:
                    await on_loop(asking.execution.loop, functools.partial(asking.note, interrupt))
                raise
            except Exception:
                if recording := recorder():
                    await on_loop(*recording)
                raise
            finally:
                if (meter := current_meter.get()) and meter.unrecorded:
                    await on_loop(meter.loop, meter.record)

    def arun_task(*arguments: Any, **options: Any) -> Any:
        # Elsewhere, keys depend on the function that an asyncio task runs.
        return (arun_managed if managed_scope.get() else arun)(*arguments, **options)

    Pregel.stream, Pregel.astream = wrapped_stream, wrapped_astream  # type: ignore[method-assign]
    vars(_runner).update(run_with_retry=run_task, arun_with_retry=arun_task)


def _managing(graph: Any, config: Any, saver: type) -> Context | None:
    """None for a subgraph, which its parent continues."""
    context = current_context.get()
    if context is None or current_scope.get() is None or not isinstance(graph.checkpointer, saver):
        return None
    configs = (config, var_child_runnable_config.get())
    is_nested = any("__pregel_task_id" in ((each or {}).get("configurable") or {}) for each in configs)
    return None if is_nested or managed_scope.get() else context


async def _astream(
    context: Context, graph: Any, start: Callable[..., Any], input: Any, config: Any, options: dict[str, Any]
) -> AsyncGenerator[Any]:
    loop = context._execution.loop
    if not await on_loop(loop, functools.partial(_is_new, context, context._scope().prefix)):
        async with contextlib.aclosing(start(input, config, **options)) as chunks:
            async for chunk in chunks:
                yield chunk
        return
    call = GraphCall(context, graph, input, config, options)
    if (recorded := await on_loop(loop, lambda: call.begin(is_async=True))) is not None:
        for chunk in recorded:
            yield chunk
        return
    interrupts = await invoke(call.find_progress)
    if call.has_bare_answer:
        await on_loop(loop, call.address_answer)
    try:
        while True:
            if interrupts:
                await on_loop(loop, functools.partial(call.ask, interrupts))
            async with contextlib.aclosing(start(call.input, call.config, **call.options)) as chunks:
                while True:
                    with call.entered():
                        chunk = await anext(chunks, _END)
                    if chunk is _END:
                        break
                    if call.passes(chunk):
                        yield chunk
            if not call.may_have_questions or not (interrupts := await invoke(call.interrupts)):
                break
    except Exception as error:
        await on_loop(loop, functools.partial(call.end, error))
        raise
    await on_loop(loop, call.end)
    for chunk in call.held:
        yield chunk


def _stream(
    context: Context, graph: Any, start: Callable[..., Any], input: Any, config: Any, options: dict[str, Any]
) -> Generator[Any]:
    loop = context._execution.loop
    # Called on the loop's own thread, nothing can be recorded. The graph still continues from its checkpoint.
    records = asyncio._get_running_loop() is not loop
    if records and not block(loop, functools.partial(_is_new, context, context._scope().prefix)):
        yield from start(input, config, **options)
        return
    with thread_call("graph", input):
        call = GraphCall(context, graph, input, config, options)
    if records and (recorded := block(loop, lambda: call.begin(is_async=False))) is not None:
        yield from recorded
        return
    interrupts = call.find_progress()
    if records and call.has_bare_answer:
        block(loop, call.address_answer)
    try:
        while True:
            if interrupts and not records:
                raise TypeError("the graph has a question, which `invoke` cannot ask in an `async def`; use `ainvoke`")
            if interrupts:
                block(loop, functools.partial(call.ask, interrupts))
            with contextlib.closing(start(call.input, call.config, **call.options)) as chunks:
                while True:
                    with call.entered():
                        chunk = next(chunks, _END)
                    if chunk is _END:
                        break
                    if call.passes(chunk):
                        yield chunk
            if not call.may_have_questions or not (interrupts := call.interrupts()):
                break
    except Exception as error:
        if records:
            block(loop, functools.partial(call.end, error))
        raise
    if records:
        block(loop, call.end)
    yield from call.held


def _without_notes(managed: Managed, chunks: Any) -> Generator[Any]:
    """For a subgraph that an `async def` node calls with `invoke`. It blocks the loop, so nothing can be recorded."""
    with contextlib.closing(chunks):
        while True:
            with setting(managed_scope, managed._replace(notes=None)):
                chunk = next(chunks, _END)
            if chunk is _END:
                return
            yield chunk


async def _is_new(context: Context, prefix: str) -> bool:
    """In a run without the patch, keys come from LangGraph's tasks, which differ after a checkpoint."""
    if not (is_new := await context._patched(_PATCH)):
        for task in ("arun_with_retry.", "RunnableCallable.", "RunnableSeq."):
            context._execution.skip(prefix + task)
    return is_new


@contextlib.contextmanager
def _watching_files(task: Any) -> Iterator[Callable[[], _Recording | None]]:
    """Surrounds a node. The yielded function tells whether a step must record its files, and how."""
    managed, context = managed_scope.get(), current_context.get()
    # Shared files are stored at once.
    if not (managed and managed.notes and context and context._execution.files.tree is context._execution.files):
        yield lambda: None
        return
    files, loop = managed.notes.files, context._execution.loop
    # Another call of the graph continues the task under its id. Without a checkpoint, only its place stays the same.
    with files.watching((task.id, context._scope().prefix)) as changed:
        yield lambda: (loop, functools.partial(files.record, changed)) if files.needs_record(changed) else None


def _with_tries(task: Any, retry_policy: Any = None, *_: Any, **__: Any) -> Any:
    """Call it in the task's scope. `retry_policy` is that of the whole graph."""
    context, scope, managed = current_context.get(), current_scope.get(), managed_scope.get()
    if not (task.retry_policy or retry_policy) or managed is None or context is None or scope is None:
        return task
    return dataclasses.replace(task, proc=TriedNode(task.proc, context._execution, scope, managed.notes))


class _Asking(NamedTuple):
    """A node whose interrupts become questions."""

    execution: Execution
    answers: Answers
    notes: GraphNotes

    async def note(self, interrupt: GraphInterrupt) -> None:
        self.answers.close()
        if asker := self.answers.asker_of(interrupt):
            await self.notes.add("asker", *asker)


@contextlib.contextmanager
def _scope_of(task: Any) -> Iterator[_Asking | None]:
    """Names a node's steps by its place in the graph, which is the same wherever an execution has begun."""
    managed, context = managed_scope.get(), current_context.get()
    if managed is None or context is None:
        yield None
        return
    if context._execution.is_stopped:  # A thread cannot be canceled, and another execution may have the graph by now.
        raise asyncio.CancelledError
    if managed.allowed is not None and task.id not in managed.allowed:
        raise GraphInterrupt
    metadata = task.config.get("metadata") or {}
    namespace = re.sub(r":[^|]*", "", metadata.get("langgraph_checkpoint_ns", ""))
    place = _json.digest((managed.node, namespace, task.path), {})[:8]
    name = f"{escaped(task.name[:40])}.{metadata.get('langgraph_step')}.{place}"
    own, tasks = managed.call.below(managed.call.prefix + name), (*managed.tasks, task.id)
    asking = record_route = own.tries = None
    if (notes := managed.notes) is not None:
        given = task.config["configurable"]
        route = Route(thread=str(given.get("thread_id")), checkpoints=dict(given["checkpoint_map"]), tasks=list(tasks))
        record_route = functools.partial(notes.add, "undo", own.prefix, route)
        if managed.asks:
            asking = _Asking(context._execution, Answers(task, name, own, notes.topics["asker"]), notes)
    limit_interrupts(task)
    with (
        setting(current_scope, own),
        setting(managed_scope, managed._replace(node=name, tasks=tasks)),
        setting(before_undoable, record_route),
        setting(current_meter, Meter(context, own, takes_steps=notes is not None)),
        # On Python 3.10, LangGraph gives the nodes of `ainvoke` no configuration, and `interrupt` needs that.
        setting(var_child_runnable_config, task.config) if sys.version_info < (3, 11) else contextlib.nullcontext(),
    ):
        yield asking
        if asking is not None:
            asking.answers.close()
