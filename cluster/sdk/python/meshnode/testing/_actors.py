"""The fake node's actors: their turns, and what a turn commits."""

from __future__ import annotations

import asyncio
import math
import re
import time
from collections import defaultdict
from typing import Any, Protocol

from .._actors._class import params_of
from .._derived_keys import digest
from .._errors import from_actor
from .._network._connection import Frame
from ._events import FakeEvents
from ._keys import MessageKeys
from ._mailboxes import Mailbox
from ._messages import DeadLetter, Message, Rules, callback, exceeded_limit, handler_failed
from ._peer import Peer
from ._runs import FakeRun, RunHost, context_with, failure
from ._tables import FakeTables


class ActorHost(RunHost, Protocol):
    """What an actor uses of its `FakeNode`."""

    peers: list[Peer]
    dead_letters: list[DeadLetter]
    actors: dict[str, FakeActor]
    _actor_contracts: dict[str, Frame]
    _actor_versions: defaultdict[str, dict[str, bool]]

    def actor(self, path: str) -> FakeActor | None: ...
    def work(self) -> None: ...


class FakeActor:
    def __init__(self, node: ActorHost, name: str, path: str) -> None:
        self.node, self.name, self.path = node, name, path
        self.state: dict[str, Any] = {}
        self.version = 0
        self.changed = asyncio.Event()
        self.peer: Peer | None = None
        self.mailbox = Mailbox()
        self.tables, self.events = FakeTables(), FakeEvents()
        self.keys = MessageKeys()
        self.crashes: list[str | None] = []
        """The methods whose next turns crash before they commit. None stands for any."""
        self.current: Message | None = None
        """The message of the turn in progress."""
        self._id = 0
        self._turn_ends = 0.0
        self._retry_at = 0.0
        """When the first message has its next attempt, or 0 if it does not wait for one."""
        self._started: list[tuple[FakeRun, Frame, int]] = []
        """Each with its request, and the life that has made that."""

    @property
    def contract(self) -> Frame:
        return self.node._actor_contracts[self.name]

    @property
    def rules(self) -> Rules:
        return Rules(self.contract)

    @property
    def exists(self) -> bool:
        return bool(self.state or self.tables or self.mailbox.timers)

    @property
    def is_busy(self) -> bool:
        """A turn is in progress, or can begin now."""
        can_begin = not self._retry_at and any(peer.serves(self.name, "actors") for peer in self.node.peers)
        return self.current is not None or (bool(self.mailbox.messages) and can_begin)

    @property
    def keeps_someone_waiting(self) -> bool:
        """A caller waits for the next attempt of its message, or of one before it."""
        return bool(self._retry_at) and any(message.is_awaited for message in self.mailbox.messages)

    def due_times(self) -> list[float]:
        """When something happens next, unless a turn is in progress."""
        waits = [self._retry_at] if self._retry_at else []
        return [*self.mailbox.due_times(), *waits, *(message.expires for message in self.mailbox.messages)]

    def post(self, message: Message) -> None:
        if message.life in (None, self.events.life):
            self.mailbox.post(message, self.node.now())
        elif message.kind == "failure":
            letter = DeadLetter(self.path, message.kind, message.method, message.body, from_actor(message.body))
            self.node.dead_letters.append(letter)

    def work(self) -> None:
        """Fires what is due, and starts the next turn."""
        now = self.node.now()
        self.mailbox.fire(now)
        self._hear_runs()
        for message in [each for each in self.mailbox.messages if each.expires <= now and each is not self.current]:
            self.keys.free(message.id)
            # A client would repeat the call after a node's 504, since its own clock has not moved.
            self._refuse(message, {"code": "deadline_exceeded", "message": f"the message to {self.path} expired"}, 408)
        if self.current is not None and self._turn_ends <= now:
            message = self.current
            self.deactivate()
            self._fault(message, {"message": f"a turn of {self.path} exceeded its timeout"})
        if self.current is not None:
            return
        if self.peer is not None and self.peer.is_draining:
            self.deactivate()
        if self._retry_at <= now:
            self._retry_at = 0
        if self.mailbox.messages and not self._retry_at:
            self._begin(self.mailbox.messages[0])

    def deactivate(self) -> None:
        if self.peer is not None:
            self.peer.send({"type": "stop", "id": self._id})
        self.interrupt()

    def interrupt(self) -> None:
        if self.peer is not None:
            del self.peer.work[self._id]
        self.peer = self.current = None

    def receive(self, frame: Frame) -> None:
        if frame["type"] == "read" and self.peer is not None:
            found = {"timers": self.mailbox.listed()} if frame.get("timers") else self.tables.read(frame)
            return self.peer.send({"type": "rows", "id": self._id, "read": frame["read"], **found})
        message, self.current = self.current, None
        if message is None or frame["type"] != "answer":
            self.interrupt()
            if message is not None and "error" in frame:
                self._fault(message, {"message": f"{self.path} crashed: {frame['error']['message']}"})
        elif planned := [method for method in self.crashes if method in (None, message.method)]:
            self.crashes.remove(planned[0])
            self.deactivate()
        elif problem := exceeded_limit(frame, self.state):
            self.deactivate()
            self._give_up(message, {"message": f"a turn of {self.path} is too large: {problem}"})
        elif (error := frame["answer"].get("error")) is None:
            self._commit(message, frame)
        elif not self.rules.is_typed:
            self._give_up(message, error)
        elif error.get("final"):
            self._refuse(message, {name: value for name, value in error.items() if name != "final"}, 422)
        else:
            message.errors += 1
            self._fault(message, error)

    def _begin(self, message: Message) -> None:
        state = {}
        if self.peer is None:
            self.peer = next((each for each in self.node.peers if each.serves(self.name, "actors")), None)
            if self.peer is None:
                return
            self._id, state = self.peer.add(self), {"state": self.state}
            self.peer.send({"type": "activate", "id": self._id, "actor": self.name, "path": self.path, "lives": True})
        self.current, self._turn_ends = message, self.node.now() + self.rules.timeout
        envelope = {"v": 1, "id": message.id, "kind": message.kind, "path": self.path, "sender": ""}
        envelope |= {"body": message.body, **message.fields}
        clock = {"clock_offset": self.node.now() - time.time()}
        tried = {} if message.is_ephemeral else {"try": str(message.errors)}
        self.peer.send({"type": "turn", "id": self._id, "message": envelope, "exact": True, **tried, **state, **clock})

    def _fault(self, message: Message, error: Frame) -> None:
        message.faults += 1
        pause = None if message.is_ephemeral else self.rules.pause(message.faults)
        if pause is not None and not (message.is_awaited and self.node.now() + pause > message.expires):
            self._retry_at = pause and self.node.now() + pause
            return
        if self.rules.is_typed and message.is_awaited:
            self.keys.free(message.id)
        self._give_up(message, error)

    def _give_up(self, message: Message, error: Frame) -> None:
        self._end(message, {"error": handler_failed(error), "status": 502}, is_buried=not message.is_awaited)

    def _refuse(self, message: Message, error: Frame, status: int) -> None:
        is_heard = message.is_awaited or message.has_on_error
        self._end(message, {"error": error, "status": status}, is_buried=not is_heard)

    def _end(self, message: Message, outcome: Frame, is_buried: bool = False) -> None:
        if message is self.mailbox.messages[0]:
            self._retry_at = 0
        self.mailbox.messages.remove(message)
        if is_buried and not message.is_ephemeral:
            letter = DeadLetter(self.path, message.kind, message.method, message.body, from_actor(outcome["error"]))
            self.node.dead_letters.append(letter)
        message.on_end(outcome)

    def _commit(self, message: Message, frame: Frame) -> None:
        answer = frame["answer"]
        self.state.update(frame.get("set", {}))
        for key in frame.get("delete", ()):
            self.state.pop(key, None)
        if frame.get("set") or frame.get("delete"):
            self._note_change()
        self.tables.commit(answer.get("rows", ()))
        self.events.publish(answer.get("emit", ()), self.rules.kept_events)
        self._end(message, {"reply": answer.get("reply"), "position": self.events.position})
        for timer in answer.get("timers", ()):
            self.mailbox.change_timer(timer, self.node.now())
        for send in answer.get("send", ()):
            self._send(send)
        for index, start in enumerate(answer.get("start", ())):
            self._start(start, digest("actor-run", self.path, message.id, str(index)), message)
        if answer.get("destroy"):
            self._end_life()

    def _note_change(self) -> None:
        self.version += 1
        self.changed.set()
        self.changed = asyncio.Event()

    def _end_life(self) -> None:
        self.deactivate()
        self.state, self.tables = {}, FakeTables()
        self.events.end_life()
        self.mailbox.end_life()
        for waiting in [each for each in self.mailbox.messages if each.life is not None]:
            self.mailbox.messages.remove(waiting)
            self.post(waiting)
        self._note_change()

    def _send(self, send: Frame) -> None:
        if (target := self.node.actor(send["to"])) is None:
            return
        life = self.events.life

        def ended(outcome: Frame) -> None:
            fields = {"sender": target.path, **({"ref": send["ref"]} if "ref" in send else {})}
            if not send.get("ask"):
                self._call_back(send, outcome, target.path, life)
            elif error := outcome.get("error"):
                self.post(Message("failure", error["message"], fields))
            else:
                self.post(Message("reply", outcome["reply"], fields))

        origin = {"sender": self.path, "caller": {"actor": self.path}}
        message = Message("ask" if send.get("ask") else "tell", send.get("body"), origin, on_end=ended)
        message.due = self.node.now() + send.get("after_ms", 0) / 1000
        message.expires = message.due + send.get("expires_ms", math.inf) / 1000
        message.is_awaited, message.has_on_error = bool(send.get("ask")), "on_error" in send
        target.post(message)

    def _start(self, start: Frame, id: str, message: Message) -> None:
        if start["agent"] in self.node.contracts:
            request = {"input": start.get("input"), "session": start.get("session"), "actor": self.path}
            request["context"] = context_with(None, start)
            params = params_of(self.contract["path"], self.path)
            own = re.sub("{(.*?)}", lambda hole: params[hole[1]], self.contract.get("user", ""))
            request["user"] = start.get("user") or own or message.fields.get("caller", {}).get("user")
            self._started.append((FakeRun(self.node, start["agent"], request, id=id), start, self.events.life))
            return
        refusal = failure("not_found", f"there is no agent '{start['agent']}'")
        refusal["error"]["details"] = {"run": id}
        if "on_error" not in start:
            self.node.dead_letters.append(DeadLetter(self.path, "tell", None, start, from_actor(refusal["error"])))
        self._call_back(start, refusal, "", self.events.life)

    def _hear_runs(self) -> None:
        for run, start, life in list(self._started):
            if (outcome := run.latest().outcome) is not None:
                self._started.remove((run, start, life))
                if outcome["status"] == "canceled":
                    outcome = failure("canceled", f"run {run.id} was canceled")
                if error := outcome.get("error"):
                    error = {**error, "details": {**error.get("details", {}), "run": run.id}}
                self._call_back(start, {"reply": outcome.get("output"), "error": error}, "", life)

    def _call_back(self, request: Frame, outcome: Frame, sender: str, life: int) -> None:
        if (message := callback(request, outcome, sender)) is not None:
            message.life = life
            self.post(message)
