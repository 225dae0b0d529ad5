"""One call of a LangGraph in a run: where a replay continues it, its questions, and the record of its end."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import dataclasses
import functools
import json
import linecache
import logging
import re
import sys
from collections.abc import Awaitable, Iterator, Sequence
from types import CodeType, FrameType
from typing import Any

from langgraph.checkpoint.base import CheckpointTuple
from langgraph.types import Command, Interrupt
from pydantic_core import to_jsonable_python

from .._derived_keys import current_keys
from .._errors import MeshError, TooLarge
from .._run._context import Context
from .._run._scope import current_scope
from .._run._steps import run_step
from .._threads import invoke, setting
from .._values import _results
from ._approvals import approval_in
from ._notes import GraphNotes
from ._questions import Breakpoint, breakpoints, has_breakpoints
from ._steps import Managed, managed_scope
from ._tries import later_tries
from ._undo import PastSaver, Route

_MARKER = "meshnode_call"
_UNDONE = "meshnode_undone"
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
        self._name = f"{context._identity.id}/{self._key}"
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
        self._has_guessed = asks is None and not self._owns_thread and not context.ephemeral
        if asks is None:
            asks = self._owns_thread or not _handles_interrupts(context, input)
        self.asks = asks and not context.ephemeral
        self._has_breakpoints = self.asks and self._owns_thread and has_breakpoints(graph, options)
        self._passed: set[str] = set()
        """The breakpoints at which a person has let the graph continue."""
        self._notes: GraphNotes | None = None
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
    def _routes(self) -> dict[str, Route]:
        """The nodes that have steps with `undo`, by the prefix of their keys."""
        return self._notes.topics["undo"] if self._notes else {}

    @property
    def may_have_questions(self) -> bool:
        shows_interrupts = self._shows("values") or self._shows("updates")
        return self.asks and (self._is_interrupted or self._has_breakpoints or not shows_interrupts)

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
    def entered(self, allowed: list[str] | None = None) -> Iterator[None]:
        """Around each advance of the graph's stream, since its reader shares the context."""
        managed = Managed(self._scope, self._notes, self.asks, allowed)
        # A replay skips the nodes that have finished, so a step around the graph cannot count their requests.
        with setting(current_scope, self._scope), setting(managed_scope, managed), setting(current_keys, None):
            yield

    async def begin(self, *, is_async: bool) -> list[Any] | None:
        """The final chunks if the call has ended in an earlier execution. It raises that call's error."""
        self._execution.skip(self._scope.prefix)
        self._execution.repeatable += (self._scope.prefix,)
        self._has_ended, start = await self._peek(self._key) is not None, None
        while (found := await self._peek(key := self._scope.key("start"))) is not None:
            if not found.get("error"):
                start = _results.restore(found["value"], None, key, has_changed=False)
        self._is_replay = start is not None
        if not self._context.ephemeral:
            self._notes = GraphNotes(self._execution, self._scope)
            if self._is_replay:
                await self._notes.load()
        if (undo := self._execution.undo) is not None and self._routes:
            if start is not None and undo.missing_below(self._scope.prefix):
                await invoke(self._mark_undone, *start[1:])
            for prefix, route in self._routes.items():
                for number in reversed(later_tries(undo.missing_below(prefix), prefix)):
                    await undo.collect(f"{prefix}try.{number}/", functools.partial(self._revisit, route, is_async))
                await undo.collect(prefix, functools.partial(self._revisit, route, is_async))
            if not self._has_ended and not undo.missing_below(self._scope.prefix):
                await self._execution.suspend()
        # A retry has another run id, and a handler may make up a new thread id in each execution.
        if start is None or start[:2] != [self._context._identity.id, self._thread]:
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
        if self._routes and self._owns_thread:
            await self._delete_thread()
        stored = self._saver.serde.loads_typed((record[0], base64.b64decode(record[1])))
        return [tuple(chunk) if is_tuple else chunk for is_tuple, chunk in stored]

    def find_progress(self) -> Sequence[Interrupt | Breakpoint]:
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
        return [*self._graph.get_state(position).interrupts, *self._breakpoints()] if self.asks else ()

    def interrupts(self) -> Sequence[Interrupt | Breakpoint]:
        state = self._graph.get_state(self._position() or self._head)
        if not (found := [*state.interrupts, *self._breakpoints()]) and state.next and self._owns_thread:
            raise RuntimeError(
                f"a graph inside the node '{state.next[0]}' has stopped at a breakpoint that a replay could not find; "
                "call interrupt() there instead, or add that graph as a node"
            )
        return found

    def passes(self, chunk: Any) -> bool:
        """Notes a chunk of the graph, and tells whether the caller gets it now."""
        mode, data, is_root = self._parts(chunk)
        interrupts = chunk.get("interrupts") if self.options.get("version") == "v2" else None
        if mode in ("values", "updates") and isinstance(data, dict):
            interrupts = interrupts or data.get(_INTERRUPT) or (self.asks and self._owns_thread and _INTERRUPT in data)
        if interrupts and self.asks:
            self._is_interrupted = True
            return False
        if is_root and mode == "values":
            self._kept = [each for each in self._kept if self._parts(each)[0] != "values"] + [chunk]
        elif is_root and mode == "updates" and (interrupts or not self._shows("values")):
            self._kept.append(chunk)
        if interrupts or self.held:
            self._report_guess()
            self.held.append(chunk)
        return not self.held

    async def ask(self, interrupts: Sequence[Interrupt | Breakpoint]) -> None:
        """Asks all at once. Each question has its key from its interrupt, which a replay finds in the checkpoint."""
        self._report_guess()
        questions = {}
        for each in interrupts:
            with setting(current_scope, self._scope.below(self._scope.key(f"interrupt.{each.id}"))):
                questions[each.id] = self._question(each)
        answers = dict(zip(questions, await asyncio.gather(*questions.values()), strict=True))
        for each in interrupts:
            if isinstance(each, Breakpoint):
                if not answers.pop(each.id):
                    raise MeshError("rejected", f"the graph has stopped, since the answer to '{each.value}' was no")
                self._passed.add(each.id)
        self.input = Command(resume=answers) if answers else None
        self.config = await invoke(self._position) or self._head
        self._is_interrupted = False

    def _question(self, interrupt: Interrupt | Breakpoint) -> Awaitable[Any]:
        end_user = self._saver.end_user
        if isinstance(interrupt, Breakpoint):
            return self._context.ask_human(interrupt.value, bool, end_user=end_user)
        value = to_jsonable_python(interrupt.value, fallback=str)
        schema = getattr(interrupt, "response_schema", None) or {}
        # A journal may name no asker, and a replay must repeat its questions word for word.
        is_noted = self._notes and any(id == interrupt.id for _, id in self._notes.topics["asker"].values())
        if is_noted and (approval := approval_in(value, schema)):
            respond, rule = approval.response, self._context._approvers(None, False, end_user)
            return self._context._ask(
                approval.prompt, approval.schema, None, rule, lambda answer: respond(answer.value, answer.comment)
            )
        prompt = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
        return self._context.ask_human(prompt, schema, end_user=end_user)

    def _report_guess(self) -> None:
        if self._has_guessed:
            _warn_of_guess(self._execution.handler.name, self.asks)

    async def end(self, error: Exception | None = None) -> None:
        """Records the final chunks, or records and raises the error."""
        if not self._has_ended:
            self._has_ended = True
            if self._notes is not None:
                await self._notes.files.record_rest()
            if await self._step(error) is not None and self._owns_thread:
                await self._delete_thread()

    async def _delete_thread(self) -> None:
        if self._routes and self._execution.frame.get("parent"):
            return  # The parent may undo this run after it has completed.
        if self._routes:  # An undo needs the checkpoints for as long as the run is open.
            self._execution.cleanups.append(functools.partial(self._saver._delete_soon, self._thread))
        else:
            with contextlib.suppress(MeshError):
                await self._saver.adelete_thread(self._thread)

    def _breakpoints(self) -> list[Breakpoint]:
        found = breakpoints(self._graph, self.options, self._head) if self._has_breakpoints else ()
        return [each for each in found if each.id not in self._passed]

    async def _revisit(self, route: Route, is_async: bool) -> None:
        """Executes one node again. The keys of its steps depend on whether the call is asynchronous."""
        graph = self._graph.copy({"checkpointer": PastSaver(self._saver, route)})
        config = {**self._head, "configurable": {**self._head["configurable"], "thread_id": route["thread"]}}
        with self.entered(route["tasks"]):
            if is_async:
                async for _ in graph.astream(None, config, **self.options):
                    pass
            else:
                await invoke(lambda: list(graph.stream(None, config, **self.options)))

    async def _peek(self, key: str) -> dict[str, Any] | None:
        answer = None if self._context.ephemeral else await self._execution.request("peek", key, {})
        return answer if answer and answer["type"] == "result" else None

    def _take_over(self, earlier: list[str] | None) -> list[str]:
        """The run, the thread and the name of the checkpoints. `earlier` are those of the call that this continues."""
        own = [self._context._identity.id, self._thread, self._name]
        run, thread, name = earlier or own
        if run != self._context._identity.id and not self._has_ended:
            last = self._last_checkpoint(thread, name)
            if last is None or not self._graph.get_state(last.config).next:
                return own  # A fork from inside a call that has finished executes the call again.
            if any(task == _UNDONE for task, _, _ in last.pending_writes or ()):
                return own
        if thread != self._thread:
            newest: dict[str, CheckpointTuple] = {}
            for each in self._saver.list({"configurable": {"thread_id": thread}}, filter={_MARKER: name}):
                newest.setdefault(each.config["configurable"]["checkpoint_ns"], each)
            for namespace, each in newest.items():
                self._copy(each, {"configurable": {"thread_id": self._thread, "checkpoint_ns": namespace}})
        return [*own[:2], name]

    def _mark_undone(self, thread: str, name: str) -> None:
        """A retry must not continue behind nodes whose steps were undone. LangGraph ignores an unknown task's write."""
        if (last := self._last_checkpoint(thread, name)) is not None:
            self._saver.put_writes(last.config, [(_UNDONE, True)], _UNDONE)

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


@functools.lru_cache(maxsize=256)
def _warn_of_guess(agent: str, asks: bool) -> None:
    logging.getLogger("meshnode").warning(
        "meshnode guesses from the source of '%s' that a graph's interrupts should %s; "
        "use MeshSaver(mesh, ask=True) for questions, or ask=False to handle them yourself",
        agent,
        "become questions" if asks else "be returned to it",
    )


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
