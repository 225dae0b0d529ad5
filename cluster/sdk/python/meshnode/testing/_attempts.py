"""One execution of a fake run: the answers to its worker's frames."""

from __future__ import annotations

import asyncio
import base64
import mimetypes
import re
import time
from collections.abc import Callable

from .._network._connection import Frame, clock
from .._run._positions import outer_keys
from ._commits import commit
from ._further_tries import continue_child
from ._model import as_step, is_tool_use
from ._peer import Peer
from ._replay import differs, first_unasked, version_of
from ._runs import FakeRun, Step, context_with, failure
from ._tries import EarlierTries

_ANSWERED = ("step", "call", "chat", "mcp", "search", "sleep", "ask", "receive", "actor")
_CATCH_UP_SECONDS = 2


def _describe(file: Frame) -> Frame:
    media_type = file.get("media_type") or mimetypes.guess_type(file["name"])[0] or "application/octet-stream"
    return {"name": file["name"], "media_type": media_type, "size": len(base64.b64decode(file["data"]))}


class FakeAttempt:
    def __init__(self, run: FakeRun) -> None:
        self.run = run
        self._asked: set[str] = set()
        self._skipped: list[str] = []
        self._barriers = 0
        self._tries = EarlierTries(run.steps)
        self._is_other_code = False
        self._dialogs: dict[str, list[Frame]] = {}
        """All messages of a chat up to each of its frames, by the frame's key."""

    def begin(self, peer: Peer) -> None:
        run = self.run
        run.attempts += 1
        run.code = run.code or peer.contract(run.agent)
        self._is_other_code = version_of(run.code) != version_of(peer.contract(run.agent))
        run.peer, run.execution, run.active_at = peer, peer.add(self), time.monotonic()
        names = ("session", "context", "labels", "user")
        given = {name: run.request[name] for name in names if run.request.get(name) is not None}
        root = run
        while root.parent is not None:
            root = root.parent
        if "actor" in root.request:
            given["actor"], given["actor_owner"] = root.request["actor"], None
        given["conversation"] = given["derives_keys"] = True
        given["keeps_answers"] = "kept_answers" in peer.hello.get("features", ())
        given["diagnostics"], run.reports.difference = True, None
        if files := run.request.get("files"):
            given["files"] = [_describe(file) for file in files]
        if run.undoing:
            given["undo"] = run.undoing.batch
        run.is_ordered = "order" in peer.hello.get("features", ()) and not run.request.get("ephemeral")
        if run.is_ordered:
            given["order"] = run.order.recorded(run.steps, executes_steps=not run.undoing)
            given["order"]["verify"] = run.node.pacing is not None
        if run.is_ordered and run.node._grants and not run.undoing:
            given["grant"] = {"seed": run.identity, "ask": ["undo"], "open_max": 250}
            given |= self._term()
        parent = {"parent": run.parent.id} if run.parent else {}
        fields = {"agent": run.agent, "run": run.id, "attempt": run.attempts, "input": run.request.get("input")}
        run.send("run", **fields, **given, **parent, ephemeral=run.request.get("ephemeral", False))
        for events in run.order.notes:
            run.send("note", events=events)

    def _term(self) -> Frame:
        run = self.run
        is_granted = run.node._grants and first_unasked(run.steps, self._asked, self._skipped) is None
        return {"until": clock() + 250, "after": self._barriers} if is_granted else {}

    def interrupt(self) -> None:
        self.run.interrupt()

    def receive(self, frame: Frame) -> None:
        run = self.run
        kind, key = frame["type"], frame.get("key", "")
        run.active_at = time.monotonic()
        run.reports.receive(frame)
        self._barriers += kind in ("note", "cancel")
        if kind == "described":
            self._diverge(run.reports.reason(frame))
        elif run.reports.difference and kind in ("finish", "stopped"):
            self._diverge(run.reports.reason(run.reports.difference[1]))
        elif run.reports.difference:
            pass  # The run begins nothing more.
        elif kind in _ANSWERED:
            self._request(key, frame)
        elif kind == "patch":
            self._patch(key, may_wait=True)
        elif kind == "file":
            run.send("result", key=key, value=run.request["files"][frame["index"]]["data"])
        elif kind == "note":
            run.order.notes.append(frame["events"])
        elif kind == "skip":
            self._skipped.append(key)
        elif kind == "again":
            self._tries.begin(key)
        elif kind == "stall":
            self._diverge(frame["reason"])
        elif kind == "end":
            if frame.get("unpriced") and "error" not in frame and self._limits_cost():
                problem = f"budget.cost cannot count the model '{frame['usage'].get('model')}', which has no price"
                kept = {name: value for name, value in frame.items() if name != "value"}
                if self._record(key, kept | failure("invalid_argument", problem)):
                    run.send("result", key=key, **run.steps[key].result or {})
            elif self._record(key, frame):
                run.send("recorded", key=key, **self._term())
        elif kind == "peek":
            result = run.steps[key].result if key in run.steps else None
            run.send("result" if result else "absent", key=key, **result or {})
        elif kind == "history":
            run.send("result", key=key, value=self._history(frame["count"], with_tools=False))
        elif kind == "cancel":
            run.cancel(key)
        elif kind in ("chunk", "progress"):
            if key == "body" and key not in run.steps:
                run.steps[key] = Step({"type": "body", "key": key}, run.timestamp())
                run.announce(key)
            if kind == "chunk":
                run.chunks(key).append(frame["data"])
            else:
                run.progress = {"progress": frame["data"]}
            run.emit(kind, key, frame["data"])
        elif kind == "reset":
            run.reset(key)
        elif kind == "finish":
            self._finish(frame)
        elif kind == "stopped":
            run.interrupt()

    def _request(self, key: str, frame: Frame) -> None:
        run = self.run
        frame = as_step(frame)
        known = run.steps.get(key)
        self._asked.add(key)
        if known:
            self._tries.note(known)
        if frame["type"] == "chat":
            self._dialogs[key] = (self._dialogs[frame["after"]] if "after" in frame else []) + frame["messages"]
        if known and not differs(known.frame, frame):
            run.reports.compare(known.frame, frame)
        if known and differs(known.frame, frame):
            run.reports.difference = (known.frame, frame)
            run.send("describe", key=key, input=False)
        elif known and (result := known.result or (known.received if run.is_ordered else None)) is not None:
            if known.child is not None and frame.get("stream") and run.is_ordered:
                run.forward_all(known.child)
            run.send("result", key=key, **result, replayed=True, **self._term())
        elif known and known.is_canceled:
            run.send("canceled", key=key)
        elif run.undoing and not key.startswith("undo:"):
            pass  # The handler of a stopped run begins nothing new.
        elif not run.crashes(key, "before"):
            step = run.steps.setdefault(key, Step(frame, run.timestamp(), call=self._call_of(frame)))
            if not known and self._is_decided_by_earlier_try(key, step):
                return
            if frame["type"] in ("chat", "mcp", "search"):
                return self._execute(key, lambda: self._answer(key, frame), is_new=not known)
            if frame.get("begun"):
                return self._execute(key, lambda: None, is_new=True)
            if frame["type"] == "step" and not (known and frame.get("once")):
                if run.peer is not None and run.peer.is_draining:
                    if not known:
                        del run.steps[key]
                    run.awaited.add(key)
                    return
                given: Frame = {"key": key, "idempotency_key": f"{run.identity}:{step.slot}"}
                if step.requests:
                    given["requests"] = {"run": run.id, **step.requests}
                return self._execute(key, lambda: run.send("execute", **given), is_new=not known)
            run.awaited.add(key)
            if frame["type"] == "step":
                run.resolve(key, failure("outcome_unknown", f"the step '{key}' was interrupted"))
            elif not known:
                self._start_wait(key, step)
            elif step.child is not None and frame.get("stream"):
                run.forward_all(step.child)

    def _is_decided_by_earlier_try(self, key: str, step: Step) -> bool:
        """Ends a new step that must not execute."""
        run = self.run
        step.is_read = step.frame["type"] == "actor" and run.node._is_read(step.frame)
        found = self._tries.place(step)
        self._tries.note(step)
        if found is None or found[0] == "again":
            return False
        verdict, earlier = found
        problem = f"the step '{key}' may have taken effect as '{earlier.frame['key']}', in an earlier try"
        run.awaited.add(key)
        run.announce(key)
        run.resolve(key, earlier.result or {} if verdict == "kept" else failure("outcome_unknown", problem))
        return True

    def _call_of(self, frame: Frame) -> Frame | None:
        """The call that the frame names, or else that of the nearest step around it."""
        outer = [step.call for key in outer_keys(frame["key"]) if (step := self.run.steps.get(key)) and step.call]
        return frame.get("serves") or (outer[-1] | {"part": True} if outer else None)

    def _patch(self, key: str, may_wait: bool) -> None:
        """False if older code has passed this place, so that recorded steps lie ahead."""
        run = self.run
        if run.peer is None or run.peer.work.get(run.execution) is not self:
            return
        is_open = self._is_other_code and key not in run.patches
        ahead = first_unasked(run.steps, self._asked, self._skipped) if is_open else None
        if may_wait and ahead and "/" in ahead:  # Another branch may only be behind.
            asyncio.get_running_loop().call_later(_CATCH_UP_SECONDS, self._patch, key, False)
        else:
            run.send("result", key=key, value=run.patches.setdefault(key, ahead is None and not run.undoing))

    def _history(self, count: int, with_tools: bool) -> list[Frame]:
        messages = self.run.node.sessions.get((self.run.agent, self.run.request.get("session", "")), [])
        starts = [index for index, message in enumerate(messages) if message["role"] == "user"]
        kept = messages[starts[-count:][0] :] if count and starts else []
        return [message for message in kept if with_tools or not is_tool_use(message)]

    def _execute(self, key: str, action: Callable[[], None], is_new: bool) -> None:
        run = self.run

        def start() -> None:
            if key in executing and executing is run.executing and run.peer is not None:
                run.active_at = time.monotonic()
                run.node.executed.append((run.label, key))
                action()

        (executing := run.executing).add(key)
        if is_new:
            run.announce(key)
        if run.node.pacing is None:
            return start()
        run.node.pacing.hold(run, key, start)

    def _answer(self, key: str, frame: Frame) -> None:
        run = self.run
        if frame["type"] == "search":
            outcome = run.node.pipelines.search(frame)
        else:
            whole = frame | {"messages": self._dialogs.get(key)}
            outcome = run.node.model.answer(run.id, whole, self._history(frame.get("history", 0), with_tools=True))
        for word in re.findall(r"\S+\s*|\s+", outcome.get("value", {}).get("text", "")) if frame.get("stream") else ():
            self.receive({"type": "chunk", "key": key, "data": word})
        if self._record(key, outcome | {"type": "end"}):
            run.send("result", key=key, **run.steps[key].result or {})

    def _diverge(self, reason: str) -> None:
        """A real node stalls the run until the code is fixed. A test is better off with an error."""
        self.run.reports.differences.append(reason)
        self.run.end(failure("diverged", f"{reason}, so a real run would stall"))

    def _start_wait(self, key: str, step: Step) -> None:
        run = self.run
        frame = step.frame
        if frame["type"] == "call" and frame["agent"] in run.node.contracts:
            child = FakeRun(run.node, frame["agent"], frame, run, key)
            tries = [run.steps[each].child for each in frame.get("earlier_tries", ()) if each in run.steps]
            if earlier := run.failed_children.get(key) or next(filter(None, reversed(tries)), None):
                continue_child(child, earlier.latest())
            if run.node.pacing is not None:
                child.is_parked = True
                run.node.pacing.hold(run, key, lambda: setattr(child, "is_parked", False))
            return
        run.announce(key)
        if frame["type"] == "call":
            run.resolve(key, failure("not_found", f"there is no agent '{frame['agent']}'"))
            return
        if (delay := frame.get("ms", frame.get("timeout_ms"))) is not None:
            step.due = run.node.now() + delay / 1000
        if frame["type"] == "actor":
            run.node._call_actor(run, key)
        if frame["type"] == "ask":
            run.emit("input_required", key, next(each for each in run.questions() if each["step"] == key))
        run.deliver_signals()

    def _record(self, key: str, frame: Frame) -> bool:
        """False if the execution ends here."""
        run = self.run
        if run.crashes(key, "unrecorded"):
            return False
        run.steps[key].result = {name: frame[name] for name in ("value", "error", "files", "changes") if name in frame}
        run.steps[key].failed_requests = frame.get("failed_requests", [])
        run.steps[key].is_marked = "keyed" in frame or "failed_requests" in frame
        if run.steps[key].frame.get("undo") and "error" not in frame:
            run.effects.append(key)
        run.announce(key, has_ended=True)
        run.executing.discard(key)
        return self._charge(frame) and not run.crashes(key, "after")

    def _finish(self, frame: Frame) -> None:
        run = self.run
        assert run.peer is not None
        is_verified = run.node.pacing and run.is_ordered and run.steps.keys() - {"body"} and not run.undoing
        if is_verified and run.reports.note_ending(frame, run.body):
            return run.interrupt()
        del run.peer.work[run.execution]
        run.peer, contract = None, run.node.contracts[run.agent]
        if "body" in run.steps:
            run.announce("body", has_ended=True)
        if self._charge(frame):
            stored = run.node.files[run.agent, run.request.get("session")]
            if (path := commit(frame.get("files", {}), stored)) is not None:
                return run.end(failure("conflict", f"another run has changed /state/{path} since this one read it"))
        if not run.undoing and (key := first_unasked(run.steps, self._asked, self._skipped)):
            place = f" at {frame['location']}" if "location" in frame else ""
            self._diverge(f"the handler ended without the recorded step '{key}'{place}")
        elif "continue" in frame and run.outcome is None:
            request = {**run.request, "input": frame["continue"].get("input"), "continued_from": run.id}
            request["files"], request["context"] = None, context_with(request.get("context"), frame["continue"])
            run.successor = FakeRun(run.node, run.agent, request, run.parent, run.key)
            run.successor.signals, run.successor.signal_keys = run.signals, run.signal_keys
            run.end({"output": None})
        elif error := frame.get("error"):
            run.end({"error": {**error, "details": {**error.get("details", {}), "node": "fake"}}})
        elif "output" in frame or not contract.get("streaming"):
            run.exact = {"exact": frame["exact"]} if "exact" in frame else {}
            run.end({"output": frame.get("output")})
        else:
            is_text = contract.get("chunk_schema", {"type": "string"}).get("type") == "string"
            run.end({"output": "".join(run.body) if is_text else run.body})

    def _limits_cost(self) -> bool:
        payer: FakeRun | None = self.run
        while payer is not None and (payer.request.get("budget") or {}).get("cost") is None:
            payer = payer.parent
        return payer is not None

    def _charge(self, frame: Frame) -> bool:
        """Adds the frame's usage to this run and its ancestors. False if that exceeds a budget."""
        payer: FakeRun | None = self.run
        while payer is not None:
            for name in payer.usage:
                payer.usage[name] += frame.get("usage", {}).get(name, 0)
            used = {"tokens": payer.usage["tokens_in"] + payer.usage["tokens_out"], "cost": payer.usage["cost"]}
            if any(used[name] > limit for name, limit in (payer.request.get("budget") or {}).items()):
                payer.stop(failure("budget_exceeded", f"the run has used {used}"))
            payer = payer.parent
        return self.run.outcome is None and (self.run.peer is not None or frame["type"] == "finish")
