"""One call of a LangGraph in a run: where a replay continues it, its questions, and the record of its end."""

from __future__ import annotations

import ast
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
from types import FrameType
from typing import Any

from langgraph.types import Command, Interrupt, StateSnapshot
from pydantic_core import to_jsonable_python

from .._errors import TooLarge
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
    """Its checkpoints carry its name, and its end is a step. The steps of its nodes have keys below that step's."""

    def __init__(self, context: Context, graph: Any, input: Any, config: Any, options: dict[str, Any]) -> None:
        self._execution, self._context, self._serde = context._execution, context, graph.checkpointer.serde
        self._outer = context._scope()
        self._key = self._outer.key("langgraph")
        self._scope = self._outer.below(self._key)
        self._name = f"{context.run_id}/{self._key}"
        config = config or {}
        preset = (graph.config or {}).get("configurable") or {}
        self.input = input
        self.config: Any = {
            **config,
            "configurable": {"thread_id": preset.get("thread_id", self._name), **(config.get("configurable") or {})},
            "metadata": {**(config.get("metadata") or {}), _MARKER: self._name},
        }
        # The checkpoint of a finished node must be stored before the next node can crash.
        is_given = options.get("durability") or "checkpoint_during" in options
        self.options = options if is_given else {**options, "durability": "sync"}
        self._modes = options.get("stream_mode") or graph.stream_mode
        asks = graph.checkpointer.ask
        self.asks = not context.ephemeral and (not _resumes_itself(context, input) if asks is None else asks)
        self.is_replay = context.attempt > 1
        self.held: list[Any] = []
        """The chunks from the first interrupt on. A caller may stop reading there, so they wait for the record."""
        self._has_ended = self._is_interrupted = False
        self._kept: list[Any] = []

    @property
    def head(self) -> Any:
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

    async def address_answer(self, state: StateSnapshot) -> None:
        """Records which one that is, so that a replay does not give the answer to the node's next interrupt."""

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

    async def recorded(self) -> list[Any] | None:
        """The final chunks if the call has ended in an earlier execution. It raises that call's error."""
        self._execution.skip(self._scope.prefix)
        self._execution.repeatable += (self._scope.prefix,)
        if not self.is_replay or (await self._execution.request("peek", self._key, {}))["type"] != "result":
            return None
        self._has_ended = True
        if (record := await self._step(None)) is None:
            return None
        stored = self._serde.loads_typed((record[0], base64.b64decode(record[1])))
        return [tuple(chunk) if is_tuple else chunk for is_tuple, chunk in stored]

    def continue_from(self, state: StateSnapshot) -> Sequence[Interrupt]:
        """Continues from this state if an earlier execution of this call has left it. Returns what it waits for."""
        if (state.metadata or {}).get(_MARKER) == self._name:
            self.input, self.config = None, self.head
            return state.interrupts if self.asks else ()
        if self._has_ended:
            raise TooLarge(
                f"the output of {self._key} could not be recorded, and its thread has moved on",
                hint="keep a graph's state below 8 MiB, or give each call a thread of its own",
            )
        return ()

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
        self.input, self.config = Command(resume=dict(zip(questions, answers, strict=True))), self.head
        self._is_interrupted = False

    async def end(self, error: Exception | None = None) -> None:
        """Records the final chunks, or records and raises the error."""
        if not self._has_ended:
            self._has_ended = True
            await self._step(error)

    async def _step(self, error: Exception | None) -> Any:
        async def body() -> list[str] | None:
            if error is not None:
                raise error
            try:
                kind, data = self._serde.dumps_typed([(isinstance(chunk, tuple), chunk) for chunk in self._kept])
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


def _resumes_itself(context: Context, input: Any) -> bool:
    """Whether the calling code has `Command(resume=...)`. Such a program relies on getting its interrupts."""
    files = {getattr(getattr(context._execution.handler.function, "__code__", None), "co_filename", "")}
    frame: FrameType | None = sys._getframe()
    while frame is not None and not (module := frame.f_globals.get("__name__", "")).startswith(_CALLERS):
        if not module.startswith(("langgraph", "langchain", "meshnode.")):
            files.add(frame.f_code.co_filename)
        frame = frame.f_back
    return (isinstance(input, Command) and input.resume is not None) or any(map(_has_resume, files))


@functools.lru_cache(maxsize=256)
def _has_resume(file: str) -> bool:
    try:
        tree = ast.parse("".join(linecache.getlines(file)))
    except SyntaxError:
        return False
    return any(
        isinstance(node, ast.Call)
        and ast.unparse(node.func).endswith("Command")
        and any(keyword.arg == "resume" for keyword in node.keywords)
        for node in ast.walk(tree)
    )
