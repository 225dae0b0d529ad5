"""One call of a LangGraph in a run: where a replay continues it, its questions, and the record of its end."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import dataclasses
import functools
import json
import linecache
import re
import sys
from collections.abc import Iterator, Sequence
from types import CodeType, FrameType
from typing import Any

from langgraph.checkpoint.base import CheckpointTuple
from langgraph.types import Command, Interrupt
from pydantic_core import to_jsonable_python

from .._errors import MeshError, TooLarge
from .._threads import invoke
from .._values import _results
from ._context import Context
from ._graph_steps import managed_scope
from ._scope import current_scope
from ._steps import run_step

_MARKER = "meshnode_call"
_INTERRUPT = "__interrupt__"
_INTERRUPT_ID = re.compile(r"[0-9a-f]{32}")
_RECORD_BYTES_MAX = 8 << 20
_CALLERS = ("asyncio.", "meshnode._threads", "meshnode._worker")
"""Frames beyond these are not the handler's."""


class GraphCall:
    """Its checkpoints carry its name, and its end is a step. The steps of its nodes have keys below that step's.

    Async methods need the worker's loop. Plain ones that read checkpoints block.
    """

    def __init__(self, context: Context, graph: Any, input: Any, config: Any, options: dict[str, Any]) -> None:
        self._execution, self._context = context._execution, context
        self._graph, self._saver = graph, graph.checkpointer
        self._outer = context._scope()
        self._key = self._outer.key("langgraph")
        self._scope = self._outer.below(self._key)
        self._name = f"{context.run_id}/{self._key}"
        config = config or {}
        configurable = config.get("configurable") or {}
        thread = {**((graph.config or {}).get("configurable") or {}), **configurable}.get("thread_id")
        self._owns_thread, self._thread = thread is None, self._name if thread is None else str(thread)
        self.input = input
        self.config: Any = {
            **config,
            "configurable": {**configurable, "thread_id": self._name if thread is None else thread},
            "metadata": {**(config.get("metadata") or {}), _MARKER: self._name},
        }
        # The checkpoint of a finished node must be stored before the next node can crash.
        is_given = options.get("durability") or "checkpoint_during" in options
        self.options = options if is_given else {**options, "durability": "sync"}
        self._modes = options.get("stream_mode") or graph.stream_mode
        asks = self._saver.ask
        if asks is None:
            asks = self._owns_thread or not _handles_interrupts(context, input)
        self.asks = asks and not context.ephemeral
        self._is_replay = context.attempt > 1
        self.held: list[Any] = []
        """The chunks from the first interrupt on. A caller may stop reading there, so they wait for the record."""
        self._has_ended = self._is_interrupted = False
        self._kept: list[Any] = []

    @property
    def _head(self) -> Any:
        """The configuration of the thread's newest checkpoint."""
        configurable = {name: value for name, value in self.config["configurable"].items() if name != "checkpoint_id"}
        return {**self.config, "configurable": configurable}

    @property
    def may_have_questions(self) -> bool:
        return self.asks and (self._is_interrupted or not (self._shows("values") or self._shows("updates")))

    @property
    def has_bare_answer(self) -> bool:
        """The input answers whichever interrupt is pending."""
        answer = self.input.resume if isinstance(self.input, Command) else None
        is_addressed = isinstance(answer, dict) and all(_INTERRUPT_ID.fullmatch(str(key)) for key in answer)
        return answer is not None and not is_addressed and "checkpoint_id" not in self.config["configurable"]

    async def address_answer(self) -> None:
        """Records which one that is, so that a replay does not give the answer to the node's next interrupt."""
        state = await self._graph.aget_state(self._head)

        async def body() -> list[str]:
            return [each.id for each in state.interrupts]

        ids = await run_step(self._execution, self._scope, self._scope.key("resume"), {"kind": "graph"}, body)
        if ids != await body():
            self.input = None
        elif len(ids) == 1:  # LangGraph would store a bare answer, and use it again.
            self.input = dataclasses.replace(self.input, resume={ids[0]: self.input.resume})

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Around each advance of the graph's stream, since its reader shares the context."""
        scope, managed = current_scope.set(self._scope), managed_scope.set((self._scope, ""))
        try:
            yield
        finally:
            managed_scope.reset(managed)
            current_scope.reset(scope)

    async def begin(self) -> list[Any] | None:
        """The final chunks if the call has ended in an earlier execution. It raises that call's error."""
        self._execution.skip(self._scope.prefix)
        self._execution.repeatable += (self._scope.prefix,)
        self._has_ended, start = await self._peek(self._key) is not None, None
        while (found := await self._peek(key := self._scope.key("start"))) is not None:
            if not found.get("error"):
                start = _results.restore(found["value"], None, key, has_changed=False)
        self._is_replay = start is not None
        # A retry has another run id, and a handler may make up a new thread id in each execution.
        if start is None or start[:2] != [self._context.run_id, self._thread]:
            body = functools.partial(invoke, self._take_over, start)
            if self._has_ended:  # The node takes a new step here for a sign of changed code.
                start = await body()
            else:
                start = await run_step(self._execution, self._scope, key, {"kind": "graph"}, body)
        self._name = self.config["metadata"][_MARKER] = start[2]
        if not self._has_ended:
            return None
        if (record := await self._step(None)) is None:
            return None
        stored = self._saver.serde.loads_typed((record[0], base64.b64decode(record[1])))
        return [tuple(chunk) if is_tuple else chunk for is_tuple, chunk in stored]

    def find_progress(self) -> Sequence[Interrupt]:
        """Continues where an earlier execution of this call has stopped. Returns what it waits for."""
        if not self._is_replay:
            return ()
        position = self._position()
        if self._has_ended and position != self._head:
            raise TooLarge(
                f"the output of {self._key} could not be recorded, and its thread has moved on",
                hint="keep a graph's state below 8 MiB, or give each call a thread of its own",
            )
        if position is None:
            return ()
        self.input, self.config = None, position
        return self._graph.get_state(position).interrupts if self.asks else ()

    def interrupts(self) -> Sequence[Interrupt]:
        return self._graph.get_state(self._position() or self._head).interrupts  # type: ignore[no-any-return]

    def passes(self, chunk: Any) -> bool:
        """Notes a chunk of the graph, and tells whether the caller gets it now."""
        mode, data, is_root = self._parts(chunk)
        interrupts = chunk.get("interrupts") if self.options.get("version") == "v2" else None
        if mode in ("values", "updates") and isinstance(data, dict):
            interrupts = interrupts or data.get(_INTERRUPT)
        if interrupts and self.asks:
            self._is_interrupted = True
            return False
        if is_root and mode == "values":
            self._kept = [each for each in self._kept if self._parts(each)[0] != "values"] + [chunk]
        elif is_root and mode == "updates" and (interrupts or not self._shows("values")):
            self._kept.append(chunk)
        if interrupts or self.held:
            self.held.append(chunk)
        return not self.held

    async def ask(self, interrupts: Sequence[Interrupt]) -> None:
        """Asks all at once. Each question has its key from its interrupt, which a replay finds in the checkpoint."""
        questions = {}
        for each in interrupts:
            value = to_jsonable_python(each.value, fallback=str)
            prompt = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
            token = current_scope.set(self._scope.below(self._scope.key(f"interrupt.{each.id}")))
            try:
                questions[each.id] = self._context.ask_human(prompt, getattr(each, "response_schema", None) or {})
            finally:
                current_scope.reset(token)
        answers = await asyncio.gather(*questions.values())
        self.input = Command(resume=dict(zip(questions, answers, strict=True)))
        self.config = await invoke(self._position) or self._head
        self._is_interrupted = False

    async def end(self, error: Exception | None = None) -> None:
        """Records the final chunks, or records and raises the error."""
        if not self._has_ended:
            self._has_ended = True
            if await self._step(error) is not None and self._owns_thread:
                with contextlib.suppress(MeshError):
                    await self._saver.adelete_thread(self._thread)

    async def _peek(self, key: str) -> dict[str, Any] | None:
        answer = None if self._context.ephemeral else await self._execution.request("peek", key, {})
        return answer if answer and answer["type"] == "result" else None

    def _take_over(self, earlier: list[str] | None) -> list[str]:
        """The run, the thread and the name of the checkpoints. `earlier` are those of the call that this continues."""
        own = [self._context.run_id, self._thread, self._name]
        run, thread, name = earlier or own
        if run != self._context.run_id and not self._has_ended:
            last = self._last_checkpoint(thread, name)
            if last is None or not self._graph.get_state(last.config).next:
                return own  # A fork from inside a call that has finished executes the call again.
        if thread != self._thread:
            newest: dict[str, CheckpointTuple] = {}
            for each in self._saver.list({"configurable": {"thread_id": thread}}, filter={_MARKER: name}):
                newest.setdefault(each.config["configurable"]["checkpoint_ns"], each)
            for namespace, each in newest.items():
                self._copy(each, {"configurable": {"thread_id": self._thread, "checkpoint_ns": namespace}})
        return [*own[:2], name]

    def _copy(self, source: CheckpointTuple, target: Any) -> None:
        stored = self._saver.put(target, source.checkpoint, source.metadata, source.checkpoint["channel_versions"])
        writes: dict[str, list[tuple[str, Any]]] = {}
        for task, channel, value in source.pending_writes or ():
            writes.setdefault(task, []).append((channel, value))
        for task, own in writes.items():
            self._saver.put_writes(stored, own, task)

    def _last_checkpoint(self, thread: str, name: str) -> CheckpointTuple | None:
        place = {"thread_id": thread, "checkpoint_ns": self.config["configurable"].get("checkpoint_ns") or ""}
        found = list(self._saver.list({"configurable": place}, filter={_MARKER: name}, limit=1))
        return found[0] if found else None

    def _position(self) -> Any:
        """The configuration of this call's newest checkpoint, if it has one. Others may have used the thread since."""
        head = self._head
        if (newest := self._saver.get_tuple(head)) is not None and newest.metadata.get(_MARKER) == self._name:
            return head
        if newest is None or (last := self._last_checkpoint(self._thread, self._name)) is None:
            return None
        return {**head, "configurable": {**head["configurable"], **last.config["configurable"]}}

    async def _step(self, error: Exception | None) -> Any:
        async def body() -> list[str] | None:
            if error is not None:
                raise error
            try:
                kind, data = self._saver.serde.dumps_typed([(isinstance(each, tuple), each) for each in self._kept])
            except TypeError:  # A channel that is not checkpointed may hold any object.
                return None
            return [kind, base64.b64encode(data).decode()] if len(data) <= _RECORD_BYTES_MAX else None

        return await run_step(self._execution, self._outer, self._key, {"kind": "graph"}, body)

    def _shows(self, mode: str) -> bool:
        return mode == self._modes if isinstance(self._modes, str) else mode in self._modes

    def _parts(self, chunk: Any) -> tuple[str, Any, bool]:
        """Its mode, its data, and whether it is the graph's own and not a subgraph's."""
        if self.options.get("version") == "v2":
            return chunk["type"], chunk["data"], not chunk["ns"]
        has_namespace = bool(self.options.get("subgraphs"))
        if not isinstance(self._modes, str):
            return chunk[-2], chunk[-1], not (has_namespace and chunk[0])
        return (self._modes, chunk[1], not chunk[0]) if has_namespace else (self._modes, chunk, True)


def _handles_interrupts(context: Context, input: Any) -> bool:
    """Whether the calling code looks for interrupts or resumes them. Such a program relies on getting them.

    Only the code can tell: the call is the same as one that expects a question, and its result comes too late.
    """
    codes = {getattr(context._execution.handler.function, "__code__", None)}
    frame: FrameType | None = sys._getframe()
    while frame is not None and not (module := frame.f_globals.get("__name__", "")).startswith(_CALLERS):
        if not module.startswith(("langgraph", "langchain", "meshnode.")):
            codes.add(frame.f_code)
        frame = frame.f_back
    if isinstance(input, Command) and input.resume is not None:
        return True
    return any(
        _mentions_interrupts(code) or _file_mentions_interrupts(code.co_filename) for code in filter(None, codes)
    )


@functools.lru_cache(maxsize=256)
def _file_mentions_interrupts(file: str) -> bool:
    try:
        return _mentions_interrupts(compile("".join(linecache.getlines(file)), file, "exec", dont_inherit=True))
    except SyntaxError:
        return False


def _mentions_interrupts(code: CodeType) -> bool:
    names = {*code.co_names, *code.co_varnames, *code.co_freevars}
    return "interrupts" in code.co_names or any(
        each == _INTERRUPT
        or (isinstance(each, tuple) and "resume" in each and "Command" in names)
        or (isinstance(each, CodeType) and _mentions_interrupts(each))
        for each in code.co_consts
    )
