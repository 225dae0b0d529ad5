"""The fake node's runs: journals, waits and events, in memory."""

from __future__ import annotations

import asyncio
import itertools
import time
import uuid
from collections import defaultdict
from dataclasses import dataclass, field
from datetime import datetime, timezone
from typing import Any, Literal, Protocol

from .._network._connection import Frame
from .._values._inputs import NOTE
from ._model import FakeModel, as_text, is_tool_use
from ._pacing import Pacing
from ._peer import Peer
from ._pipelines import FakePipelines
from ._replay import FakeOrder, version_of
from ._reports import Reports
from ._undo import Undoing, unsettled

Moment = Literal["before", "unrecorded", "after"]
_KINDS = {"call": "agent", "chat": "model", "ask": "question", "receive": "signal"}
_ARRIVALS = itertools.count()
_INHERITED = ("labels", "priority", "user")


@dataclass(frozen=True)
class Boundary:
    """A place to crash: `before` a step, after its function while it is still `unrecorded`, or `after` its record."""

    run: str
    """The agent's name; for a child, followed by the keys that lead to it. Each `continue_as_new` adds a `+`."""
    key: str
    moment: Moment


@dataclass
class Step:
    frame: Frame
    started: str
    ended: str | None = None
    result: Frame | None = None
    is_canceled: bool = False
    received: Frame | None = None
    """The result of a wait whose signal was given back."""
    arrival: int = 0
    """The number of its signal."""
    due: float | None = None
    child: FakeRun | None = None
    chunks: list[Any] = field(default_factory=list)
    call: Frame | None = None
    """The call of a model that it serves."""
    slot: str = ""
    """The key of the first step that has had its effect, which its idempotency key is made of."""
    requests: Frame | None = None
    """The member of `execute`, if it has had an earlier try."""
    failed_requests: list[str] = field(default_factory=list)
    is_marked: bool = False
    """It has read its idempotency key, or has sent a request."""
    is_read: bool = False
    """It calls a read-only method."""

    def follow(self, earlier: Step) -> None:
        """Takes the place of a step of an earlier try."""
        requests = earlier.requests or {"key": earlier.frame["key"], "failed": []}
        self.slot, self.requests = earlier.slot, requests | {"failed": requests["failed"] + earlier.failed_requests}

    @property
    def is_open(self) -> bool:
        return self.result is None and not self.is_canceled

    @property
    def status(self) -> str:
        code = ((self.result or {}).get("error") or {}).get("code")
        if self.is_canceled or code == "child_canceled":
            return "canceled"
        return "failed" if code else "open" if self.is_open else "completed"

    def view(self) -> Frame:
        frame = self.frame
        return {
            **{"key": frame["key"], "kind": frame.get("kind", _KINDS.get(frame["type"], frame["type"]))},
            **{"name": frame.get("name", frame.get("agent")), "node": "fake", "child": self.child and self.child.id},
            **{"started": self.started, "ended": self.ended, "error": (self.result or {}).get("error")},
            **({"call": self.call} if self.call else {}),
        }


class RunHost(Protocol):
    """What a run uses of its `FakeNode`."""

    contracts: dict[str, Frame]
    runs: dict[str, FakeRun]
    sessions: defaultdict[tuple[str, str], list[Frame]]
    files: defaultdict[tuple[str, str | None], dict[str, bytes]]
    executed: list[tuple[str, str]]
    pipelines: FakePipelines
    model: FakeModel
    pacing: Pacing | None
    _grants: bool

    def now(self) -> float: ...
    def passes(self, boundary: Boundary) -> bool: ...
    def _call_actor(self, run: FakeRun, key: str) -> None: ...
    def _is_read(self, frame: Frame) -> bool: ...


def failure(code: str, message: str) -> Frame:
    return {"error": {"code": code, "message": message}}


def context_with(context: Frame | None, start: Frame) -> Frame:
    """The context with the note of this start or continuation, in place of any other."""
    plain = {key: each for key, each in (context or {}).items() if key != NOTE}
    return plain | {NOTE: start["exact"]} if "exact" in start else plain


class FakeRun:
    def __init__(
        self, node: RunHost, agent: str, request: Frame, parent: FakeRun | None = None, key: str = "", id: str = ""
    ) -> None:
        self.node, self.agent, self.request, self.parent, self.key = node, agent, request, parent, key
        self.id = id or uuid.uuid4().hex
        self.identity = self.id
        """What the idempotency keys of its steps are made of."""
        self.failed_children: dict[str, FakeRun] = {}
        """Those of the run that it tries again, by their steps' keys."""
        self.label: str = f"{parent.label} > {key}" if parent else agent
        if previous := node.runs.get(request.get("continued_from", "")):
            self.label = f"{previous.label}+"
        self.earlier: FakeRun | None = previous if previous is None or previous.effects else previous.earlier
        """The latest of the runs that it continues which has something to undo."""
        self.undone_by: FakeRun | None = None
        self.exact: Frame = {}
        """The member of `finish` with the note of the output."""
        """The later run that waits for its undo."""
        self.steps: dict[str, Step] = {}
        self.events: list[tuple[str, Frame]] = []
        self.changed = asyncio.Event()
        self.outcome: Frame | None = None
        self.usage: dict[str, Any] = {"tokens_in": 0, "tokens_out": 0, "cost": 0.0}
        self.attempts = 0
        self.code: Frame | None = None
        """The contract of the worker that began it."""
        self.patches: dict[str, bool] = {}
        self.progress: Frame = {}
        self.is_parked = False
        self.peer: Peer | None = None
        self.execution = 0
        self.awaited: set[str] = set()
        self.executing: set[str] = set()
        self.active_at = 0.0
        self.signals: list[tuple[int, str, Any]] = []
        """Those that it has not received yet, each with its number and its name."""
        self.signal_keys: set[tuple[str, str]] = set()
        self.successor: FakeRun | None = None
        self.retried_as: str | None = None
        self.reports = Reports()
        self.undoing: Undoing | None = None
        self.undoes_on_failure: bool = bool(
            node.contracts[agent].get("undo_on_failure") or (parent and parent.undoes_on_failure)
        )
        self.effects: list[str] = []
        """The keys of the completed steps and children that have something to undo, oldest first."""
        self.order = FakeOrder()
        self.is_ordered = False
        self.body: list[Any] = []
        limit = request.get("timeout_ms")
        self.due = limit and node.now() + limit / 1000
        self.delay_end: float = node.now() + (request.pop("delay_ms", None) or 0) / 1000
        node.runs[self.id] = self
        if parent is not None:
            self.request = {**{name: parent.request.get(name) for name in _INHERITED}, **request}
            if request.get("input") == parent.request.get("input"):
                self.request.setdefault("files", parent.request.get("files"))
            parent.steps[key].child = self
            parent.announce(key)
        self.emit("started", None, self.view())

    @property
    def is_idle(self) -> bool:
        """No step executes, but for tools that wait."""
        return all(
            self.steps[key].frame.get("parks") and any(inner.startswith(f"{key}/") for inner in self.awaited)
            for key in self.executing
        )

    def family(self) -> list[FakeRun]:
        return [self, *(run for step in self.steps.values() if step.child for run in step.child.family())]

    def latest(self) -> FakeRun:
        run = self
        while run.successor is not None:
            run = run.successor
        return run

    def questions(self) -> list[Frame]:
        return [
            {"id": f"{run.id}:{key}", "run": run.id, "agent": run.agent, "step": key, "deadline": None}
            | {"prompt": step.frame["prompt"], "schema": step.frame.get("schema")}
            | {name: step.frame[name] for name in ("approvers", "exclude_owner", "end_user") if name in step.frame}
            for run in self.family()
            for key, step in run.steps.items()
            if step.frame["type"] == "ask" and step.is_open and run.outcome is None
        ]

    def view(self) -> Frame:
        questions, contract = self.questions(), self.code or self.node.contracts[self.agent]
        status = "input_required" if questions else "running" if self.attempts else "pending"
        calls = [step.status for step in self.steps.values() if step.frame["type"] == "call"]
        counts = {name: calls.count(name) for name in ("open", "completed", "failed", "canceled")}
        return {
            **self.progress,
            **({"children": {"total": len(calls), **counts}} if calls else {}),
            **{"id": self.id, "agent": self.agent, "status": status, "output": None, "error": None},
            **{"session": self.request.get("session"), "input": self.request.get("input"), "usage": dict(self.usage)},
            **{"attempts": self.attempts, "parent": self.parent and self.parent.id, "questions": questions},
            "question": next(iter(questions), None),
            "steps": [step.view() for step in self.steps.values()],
            **{"labels": self.request.get("labels") or {}, "priority": self.request.get("priority") or 0},
            **{"user": self.request.get("user"), "stalled": None, "forked_from": None},
            **({"retried_as": self.retried_as} if self.retried_as else {}),
            "version": version_of(contract),
            "waiting_for": self._waiting_for(),
            **({"actor": self.request["actor"]} if "actor" in self.request else {}),
            **({"continued_from": self.request["continued_from"]} if "continued_from" in self.request else {}),
            **({"continued_as": self.successor.id} if self.successor else {}),
            **({"latest": self.latest().id} if self.successor and "continued_from" not in self.request else {}),
            **self.reports.view(name for _, name, _ in self.signals if self.outcome and not self.successor),
            **({"undoing": True} if self.undoing and not self.outcome else {}),
            **(self.outcome or {}),
        }

    def _waiting_for(self) -> str | None:
        if self.outcome is not None:
            return None
        if self.peer is None and not self.is_parked:
            return f"a worker of {self.agent}"
        steps = ", ".join(f"step {key}" for key, step in self.steps.items() if step.is_open and key != "body")
        return (steps or f"attempt {self.attempts}") + (" (parked)" if self.is_parked else "")

    def interrupt(self, reason: str = "suspended") -> None:
        """Ends the execution, and ignores whatever it still sends."""
        if self.peer is None:
            return
        self.send("stop", reason=reason)
        del self.peer.work[self.execution]
        self.peer = None
        if reason == "suspended":
            for key in (*self.executing, "body"):
                self.reset(key)
        self.awaited, self.executing = set(), set()

    def stop(self, outcome: Frame, status: str | None = None) -> None:
        """Ends the run from outside, after one more execution if it has steps to undo."""
        if self.outcome is not None or self.undoing:
            return
        self.interrupt("canceled")
        for key in [key for key, step in self.steps.items() if step.is_open and key != "body"]:
            self.cancel(key)
        self.undoing, self.due = Undoing(outcome, status), None
        self._continue_undo()

    def cancel_run(self) -> None:
        """A real node starts a further run to undo one that has failed. Here it opens again."""
        if self.outcome is not None and self.outcome["status"] == "failed" and not self.undoing:
            if failed := [step.child for step in self.steps.values() if step.child and step.status == "failed"]:
                failed[-1].latest().cancel_run()
            if self.effects:
                self.outcome = None
                self.events[:] = [
                    (name, event) for name, event in self.events if (name, event["run"]) != ("failed", self.id)
                ]
        self.stop({}, "canceled")

    def signal(self, name: str, input: Any) -> None:
        self.signals.append((next(_ARRIVALS), name, input))
        self.deliver_signals()

    def end(self, outcome: Frame, status: str | None = None) -> None:
        if self.outcome is not None:
            return
        self.interrupt("canceled")
        if self.undoing:
            self.undoing.problems += [outcome["error"]["message"]] if outcome.get("error") else []
            self._continue_undo()
        elif outcome.get("error") and self.undoes_on_failure:
            self.stop(outcome)
        else:
            self._close(outcome, status)

    def _continue_undo(self) -> None:
        """Goes on with the next child or the next of the run's own steps, once no child is open."""
        assert self.undoing is not None
        children = [step.child for step in self.steps.values() if step.child and self.undoes_on_failure]
        self.is_parked = any(child.outcome is None for child in children)
        if self.is_parked:
            return
        if (key := self.undoing.take(self.effects[::-1], self.steps)) and (child := self.steps[key].child):
            # A real node starts a further run for this. Here the child opens again.
            completed, child.outcome, self.is_parked = child.outcome or {}, None, True
            child.stop(completed, "completed")
        elif not self.undoing.batch:
            if self._awaits_earlier_run():
                return
            failed = [child for child in children if child.undoing and child.undoing.problems]
            self.undoing.problems += [f"the child {child.key} has steps left" for child in failed]
            for key in unsettled(self.steps):
                self.reports.warn(key, f"step {key} was interrupted and not undone; it may have taken effect")
            self._close(self.undoing.conclude(self.steps), self.undoing.status)
            if self.undone_by:
                self.undone_by._continue_undo()
            elif self.parent and self.parent.undoes_on_failure and self.parent.undoing and not self.parent.outcome:
                self.parent._continue_undo()

    def _awaits_earlier_run(self) -> bool:
        """Begins the undo of the run that it continues, or takes over that run's problems once it is undone."""
        if (earlier := self.earlier) is None or self.undoing is None:
            return False
        if not (self.parent and self.parent.undoes_on_failure):
            self.reports.warn(
                None, f"an undo ends at continue_as_new, so run {earlier.id} and those before it were not undone"
            )
            return False
        if earlier.undoing:
            self.undoing.problems += earlier.undoing.problems
            return False
        completed, earlier.outcome, earlier.undone_by, self.is_parked = earlier.outcome or {}, None, self, True
        earlier.stop(completed, "completed")
        return True

    def _close(self, outcome: Frame, status: str | None) -> None:
        if self.undoing and status == "completed":
            self.outcome = self.undoing.outcome
            return
        self.outcome = {"status": status or ("failed" if outcome.get("error") else "completed"), **outcome}
        for step in self.steps.values():
            if step.child is not None:
                step.is_canceled = step.result is None
                step.child.stop({}, "canceled")
        if self.outcome["status"] == "completed" and (session := self.request.get("session")):
            rounds = [step.frame for step in self.steps.values() if {"history", "after"} <= step.frame.keys()]
            self.node.sessions[self.agent, session] += [
                {"role": "user", "content": as_text(self.request.get("input"))},
                *(message for frame in rounds for message in frame["messages"] if is_tool_use(message)),
                {"role": "assistant", "content": as_text(outcome.get("output"))},
            ]
        self.emit(self.outcome["status"], None, self.view())
        if self.parent is not None and self.successor is None:
            if (self.effects or self.earlier) and self.parent.undoes_on_failure and not self.undoing:
                self.parent.effects.append(self.key)
            canceled = failure("child_canceled", f"the run of {self.agent} was canceled")
            result = canceled if status else {"value": outcome.get("output"), **self.exact}
            self.parent.resolve(
                self.key, {"error": outcome["error"]} if outcome.get("error") and not status else result
            )

    def resolve(self, key: str, result: Frame) -> None:
        """Ends a wait."""
        if not self.steps[key].is_open or self.outcome is not None:
            return
        self.steps[key].result, self.is_parked = result, False
        self.announce(key, has_ended=True)
        if key in self.awaited and not self.crashes(key, "after"):
            self.awaited.discard(key)
            self.active_at = time.monotonic()
            self.send("result", key=key, **result)
        elif self.is_ordered:
            self.send("order", keys=[key])

    def timers(self) -> list[tuple[float, str]]:
        return [(step.due, key) for key, step in self.steps.items() if step.due is not None and step.is_open]

    def cancel(self, key: str) -> None:
        self.awaited.discard(key)
        if (step := self.steps.get(key)) is not None and step.is_open:
            step.is_canceled = True
            self.executing.discard(key)
            if step.child is not None:
                step.child.stop({}, "canceled")
            self.announce(key, has_ended=True)
        elif step is not None and step.frame["type"] == "receive" and step.result and "value" in step.result:
            self.signals = sorted([*self.signals, (step.arrival, step.frame["name"], step.result["value"])])
            step.received, step.result, step.is_canceled = step.result, None, True
            self.deliver_signals()

    def deliver_signals(self) -> None:
        for key, step in list(self.steps.items()):
            names = [name for _, name, _ in self.signals]
            if step.frame["type"] == "receive" and step.is_open and step.frame["name"] in names:
                step.arrival, _, value = self.signals.pop(names.index(step.frame["name"]))
                self.resolve(key, {"value": value})

    def crashes(self, key: str, moment: Moment) -> bool:
        crashes = self.node.passes(Boundary(self.label, key, moment))
        if crashes:
            self.interrupt()
        return crashes

    def chunks(self, key: str) -> list[Any]:
        return self.body if key == "body" else self.steps[key].chunks

    def reset(self, key: str) -> None:
        if self.chunks(key):
            self.chunks(key).clear()
            self.emit("reset", key, None)

    def announce(self, key: str, has_ended: bool = False) -> None:
        self.order.note(key, has_ended)
        if has_ended:
            self.steps[key].ended = self.timestamp()
        self.emit("step", key, self.steps[key].view())

    def timestamp(self) -> str:
        now = datetime.fromtimestamp(self.node.now(), timezone.utc)
        return now.isoformat(timespec="milliseconds").replace("+00:00", "Z")

    def emit(self, name: str, step: str | None, data: Any) -> None:
        event = {"run": self.id, "agent": self.agent, "attempt": self.attempts, "step": step, "data": data}
        event.update(parent_run=self.parent and self.parent.id, parent_agent=self.parent and self.parent.agent)
        run: FakeRun | None = self
        while run is not None:
            run.events.append((name, event))
            run.changed.set()
            run.changed = asyncio.Event()
            run = run.parent
        if self.parent is not None and self.key in self.parent.awaited and self.request.get("stream"):
            self.parent._forward(self, name, event)

    def forward_all(self, child: FakeRun) -> None:
        """The chunks that the child has not withdrawn."""
        if previous := self.node.runs.get(child.request.get("continued_from", "")):
            self.forward_all(previous)
        own = [(name, event) for name, event in child.events if event["run"] == child.id]
        resets = {event["step"]: index for index, (name, event) in enumerate(own) if name == "reset"}
        for index, (name, event) in enumerate(own):
            if index > resets.get(event["step"], -1):
                self._forward(child, name, event)

    def _forward(self, child: FakeRun, name: str, event: Frame) -> None:
        if name in ("chunk", "reset") and event["run"] == child.id:
            step = f"{child.id}:{event['step']}" if "continued_from" in child.request else event["step"]
            self.send(name, key=child.key, step=step, **({"data": event["data"]} if name == "chunk" else {}))

    def send(self, kind: str, **fields: Any) -> None:
        if self.peer is not None:
            self.peer.send({"type": kind, "id": self.execution, **fields})
