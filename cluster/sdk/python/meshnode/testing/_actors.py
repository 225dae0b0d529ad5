"""The fake node's actors: a mailbox, a state and timers for each path, in memory."""

from __future__ import annotations

import asyncio
import uuid
from collections import deque
from typing import Any, Protocol

from .._network._connection import Frame
from ._keys import Accepted, MessageKeys
from ._peer import Peer
from ._runs import failure

_DELIVERIES_MAX = 5


class ActorHost(Protocol):
    """What an actor uses of its `FakeNode`."""

    peers: list[Peer]

    def now(self) -> float: ...
    def actor(self, path: str) -> FakeActor | None: ...


class FakeActor:
    def __init__(self, node: ActorHost, name: str, path: str) -> None:
        self.node, self.name, self.path = node, name, path
        self.state: dict[str, Any] = {}
        self.peer: Peer | None = None
        self.mailbox: deque[tuple[Frame, asyncio.Future[Frame]]] = deque()
        self._timers: dict[str, tuple[float, Frame]] = {}
        self._delayed: list[tuple[float, Frame]] = []
        self.keys = MessageKeys()
        self._arriving: list[tuple[float, Frame, asyncio.Future[Frame]]] = []
        self._ephemeral: set[str] = set()
        self._id = self._crashes = 0
        self._is_in_turn = False

    def post(self, kind: str, body: Any, **fields: Any) -> asyncio.Future[Frame]:
        """Queues a message; the future gets its answer."""
        answer: asyncio.Future[Frame] = asyncio.get_running_loop().create_future()
        message = {"v": 1, "id": uuid.uuid4().hex, "kind": kind, "path": self.path, "sender": "", "body": body}
        self.mailbox.append(({**message, **fields}, answer))
        return answer

    def admit(self, accepted: Accepted, kind: str, body: Any, delay_ms: float, *, is_ephemeral: bool) -> None:
        """Queues a client's message after its delay."""
        message = {"v": 1, "id": accepted.id, "kind": kind, "path": self.path, "sender": "", "body": body}
        self._arriving.append((self.node.now() + delay_ms / 1000, message, accepted.answer))
        if is_ephemeral:
            self._ephemeral.add(accepted.id)

    def post_later(self, delay_ms: float, message: Frame) -> None:
        self._delayed.append((self.node.now() + delay_ms / 1000, message))

    def work(self) -> None:
        """Fires what is due, and starts the next turn."""
        now = self.node.now()
        for name, (due, timer) in list(self._timers.items()):
            if due <= now:
                del self._timers[name]
                self.post("timer", timer.get("body"), timer=name)
                if "every_ms" in timer:
                    self._timers[name] = (now + timer["every_ms"] / 1000, timer)
        for delayed in [each for each in self._delayed if each[0] <= now]:
            self._delayed.remove(delayed)
            self._deliver(delayed[1])
        self.mailbox += [(message, answer) for due, message, answer in self._arriving if due <= now]
        self._arriving = [each for each in self._arriving if each[0] > now]
        if self._is_in_turn:
            return
        if self.peer is not None and self.peer.is_draining:
            self.deactivate()
        if not self.mailbox:
            return
        state = {}
        if self.peer is None:
            self.peer = next((each for each in self.node.peers if each.serves(self.name, "actors")), None)
            if self.peer is None:
                return
            self._id, state = self.peer.add(self), {"state": self.state}
            self.peer.send({"type": "activate", "id": self._id, "actor": self.name, "path": self.path})
        self._is_in_turn = True
        message = self.mailbox[0][0]
        tried = {} if message["id"] in self._ephemeral else {"try": "0"}  # An error is never retried here.
        self.peer.send({"type": "turn", "id": self._id, "message": message, **tried, **state})

    def deactivate(self) -> None:
        if self.peer is not None:
            self.peer.send({"type": "stop", "id": self._id})
        self.interrupt()

    def interrupt(self) -> None:
        if self.peer is not None:
            del self.peer.work[self._id]
        self.peer, self._is_in_turn = None, False

    def receive(self, frame: Frame) -> None:
        if frame["type"] == "answer":
            self._commit(frame)
            return
        self._crashes += self._is_in_turn and "error" in frame
        if self._crashes >= _DELIVERIES_MAX:
            self._commit({"answer": failure("handler_error", f"{self.path} crashed: {frame['error']['message']}")})
        self.interrupt()

    def _commit(self, frame: Frame) -> None:
        answer, self._is_in_turn, self._crashes = frame["answer"], False, 0
        message, waiting = self.mailbox.popleft()
        self._ephemeral.discard(message["id"])
        if not waiting.done():
            waiting.set_result(answer)
        if "error" in answer:
            return
        self.state.update(frame.get("set", {}))
        for key in frame.get("delete", ()):
            self.state.pop(key, None)
        for timer in answer.get("timers", ()):
            self._timers.pop(timer["name"], None)
            if "at_ms" in timer:
                self._timers[timer["name"]] = (timer["at_ms"] / 1000, timer)
            elif (delay := timer.get("after_ms", timer.get("every_ms"))) is not None:
                self._timers[timer["name"]] = (self.node.now() + delay / 1000, timer)
        for message in answer.get("send", ()):
            self.post_later(message.get("after_ms", 0), message)

    def _deliver(self, message: Frame) -> None:
        if (target := self.node.actor(message["to"])) is None:
            return
        answer = target.post("ask" if message.get("ask") else "tell", message.get("body"), sender=self.path)

        def answered(_: object) -> None:
            fields = {"sender": target.path, **({"ref": message["ref"]} if "ref" in message else {})}
            if error := answer.result().get("error"):
                self.post("failure", error["message"], **fields)
            else:
                self.post("reply", answer.result().get("reply"), **fields)

        if message.get("ask"):
            answer.add_done_callback(answered)
