"""Where a LangGraph waits for a person: the interrupts of one node, and breakpoints."""

from __future__ import annotations

import itertools
import re
import sys
import threading
import traceback
from collections.abc import Iterator, Mapping
from types import FrameType
from typing import Any, NamedTuple

from langchain_core.runnables.config import var_child_runnable_config
from langgraph._internal import _constants
from langgraph._internal._scratchpad import PregelScratchpad
from langgraph.types import interrupt
from langgraph.version import __version__

from .._run._jobs import job_name
from .._run._scope import Scope, current_scope
from ._tries import LATER_TRY

RESUME = "__resume__"
_SCRATCHPAD, _SENT = _constants.CONFIG_KEY_SCRATCHPAD, _constants.CONFIG_KEY_RESUME_MAP
_NUMBERS_INTERRUPTS = not __version__ or [int(each) for each in re.findall(r"\d+", __version__)] >= [1, 2, 25]
_NODE_TASK = re.compile(r"^Runnable\w+\.\w+\.\d+/")


def check_interrupts() -> None:
    """Raises unless `interrupt` finds its answer in the way that `Answers` expects."""
    needed = {"interrupt_counter", "resume"}
    if not needed <= set(PregelScratchpad.__dataclass_fields__) & set(interrupt.__code__.co_names):
        raise TypeError("interrupt() does not count its answers in the task's scratchpad")


def limit_interrupts(task: Any) -> None:
    """Older versions give all interrupts of a node one id, so after a crash the second would get the first's answer."""
    if _NUMBERS_INTERRUPTS:
        return
    scratchpad, calls = task.config["configurable"][_SCRATCHPAD], itertools.count()
    next_index = scratchpad.interrupt_counter

    def only_index() -> Any:
        if next(calls):
            raise RuntimeError(
                f"LangGraph {__version__} cannot tell the interrupts of the node '{task.name}' apart; "
                "run: pip install 'langgraph>=1.2.25'"
            )
        return next_index()

    object.__setattr__(scratchpad, "interrupt_counter", only_index)


class Answers:
    """Gives each task or pool job of a node the answers to its own interrupts.

    LangGraph keeps one list of answers for a node, and hands them out in the order in which `interrupt` is called.
    """

    def __init__(self, task: Any, name: str, scope: Scope, askers: Mapping[str, list[str]]) -> None:
        """`askers` has, by an answer's name, who has asked for it and the id of that interrupt."""
        self._task, self._name, self._scope, self._askers = task, name, scope, askers
        scratchpad = task.config["configurable"][_SCRATCHPAD]
        self._given: list[Any] = scratchpad.resume
        self._taken: set[int] = set()
        self._unanswered: dict[FrameType, str] = {}
        self._lock = threading.Lock()
        object.__setattr__(scratchpad, "interrupt_counter", self._next_index)
        # A replay may send the first answer again, which LangGraph then takes for the answer to the next interrupt.
        sent = task.config["configurable"].get(_SENT) or {}
        first, last = askers.get(f"{name}/0"), askers.get(f"{name}/{len(self._given) - 1}")
        if self._given and first and first[1] in sent and not (last and last[1] in sent):
            self._given.pop()

    def asker_of(self, interrupt: BaseException) -> tuple[str, list[str]] | None:
        """The next answer's name, and its entry for `askers`. None for the interrupt of a subgraph."""
        for frame, _ in traceback.walk_tb(interrupt.__traceback__):
            if frame in self._unanswered:
                return f"{self._name}/{len(self._given)}", [self._unanswered[frame], interrupt.args[0][0].id]
        return None

    def close(self) -> None:
        """The node has ended. A tool that runs on gets no answer, since the node's next execution calls it again."""
        with self._lock:
            self._taken.update(range(len(self._given)))
        if self._given:  # LangGraph stores only the answers up to the one that was taken last.
            self._task.writes.append((RESUME, list(self._given)))

    def _asker(self) -> str:
        branch = (current_scope.get() or self._scope).prefix.removeprefix(self._scope.prefix)
        branch = LATER_TRY.sub("", branch)
        if sys.version_info >= (3, 11):  # The node's own task has another number in each try of a `RetryPolicy`.
            branch = _NODE_TASK.sub("", branch)
        metadata = (var_child_runnable_config.get() or {}).get("metadata") or {}
        return f"{branch}{job_name(self._scope)}{metadata.get('lc_tool_call_id') or ''}"

    def _next_index(self) -> int:
        asker = self._asker()
        with self._lock:
            for index in range(len(self._given)):
                # A journal may name no asker.
                if index not in self._taken and self._askers.get(f"{self._name}/{index}", [asker])[0] == asker:
                    break
            else:
                index = len(self._given)
                self._unanswered[sys._getframe(1)] = asker
            self._taken.add(index)
        return index


class Breakpoint(NamedTuple):
    id: str
    """The id of the checkpoint at which the graph has stopped."""
    value: str
    """The question."""


def has_breakpoints(graph: Any, options: Mapping[str, Any]) -> bool:
    inner = (each for _, each in graph.get_subgraphs(recurse=True))
    return any(_stops(graph, options)) or any(any(_stops(each, {})) for each in inner)


def breakpoints(graph: Any, options: Mapping[str, Any], config: Any) -> Iterator[Breakpoint]:
    """Those at the newest checkpoint. It does not say whether a breakpoint or a crash has stopped the graph there."""

    def search(each: Any, options: Mapping[str, Any], state: Any) -> Iterator[Breakpoint]:
        before, after = _stops(each, options)
        ended = graph.get_state(state.parent_config).tasks if after and state.parent_config else ()
        places = [
            f"{word} {', '.join(names)}"
            for word, stops, tasks in (("after", after, ended), ("with", before, state.tasks))
            if (names := sorted({t.name for t in tasks if stops == "*" or t.name in stops} - {"__start__"}))
        ]
        if places:
            yield Breakpoint(state.config["configurable"]["checkpoint_id"], f"Continue {' '.join(places)}?")
        subgraphs = dict(each.get_subgraphs())
        for task in state.tasks:
            if task.name in subgraphs and task.name in state.next and hasattr(task.state, "tasks"):
                yield from search(subgraphs[task.name], {}, task.state)

    if (state := graph.get_state(config, subgraphs=True)).tasks:
        yield from search(graph, options, state)


def _stops(graph: Any, options: Mapping[str, Any]) -> list[Any]:
    return [
        options.get(name) or getattr(graph, f"{name}_nodes", ()) for name in ("interrupt_before", "interrupt_after")
    ]
