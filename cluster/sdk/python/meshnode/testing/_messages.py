"""The fake node's messages to actors, and what becomes of those that fail."""

from __future__ import annotations

import math
import uuid
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .._errors import MeshError
from .._network._connection import Frame
from .._values import _json

BODY_BYTES_MAX = 1 << 20
"""The limit of a message, of a reply, and of the effects of one turn."""
_STATE_BYTES_MAX = 16 << 20
_STATE_KEYS_MAX = 1024
_CHANGES_MAX = 1024
_EFFECTS = {"send": "its messages", "timers": "its timers", "start": "its runs"}
_RETRY = {"attempts": 10, "first_ms": 100, "max_ms": 300_000, "factor": 3}
_TIMEOUT_MS = 30_000
_RELEASED_DELIVERIES_MAX = 5


@dataclass(eq=False)
class Message:
    kind: str
    body: Any
    fields: Frame = field(default_factory=dict)
    """Further fields of its envelope, such as `sender` and `callback`."""
    id: str = field(default_factory=lambda: uuid.uuid4().hex)
    due: float = 0
    expires: float = math.inf
    on_end: Callable[[Frame], object] = lambda outcome: None
    """Gets the outcome, which has a `reply`, or an `error` with its HTTP `status`."""
    is_awaited: bool = False
    """A client, a run or an untyped `ask` gets its error, so it does not become a dead letter."""
    has_on_error: bool = False
    is_ephemeral: bool = False
    life: int | None = None
    """That of the actor that has asked for this callback."""
    faults: int = 0
    errors: int = 0
    """The faults that were not crashes or timeouts."""

    @property
    def method(self) -> str | None:
        call = self.fields.get("callback", self.body)
        name = call.get("$method") if isinstance(call, dict) else None
        return name if isinstance(name, str) else None


@dataclass(frozen=True)
class DeadLetter:
    """A message that has failed while nobody waited for it."""

    path: str
    kind: str
    """`tell`, `timer`, `reply` or `failure`."""
    method: str | None
    body: Any
    error: MeshError


class Rules:
    """How an actor's contract treats failed turns."""

    def __init__(self, contract: Frame) -> None:
        self.is_typed = "methods" in contract or "retry" in contract
        self.timeout: float = contract.get("timeout_ms", _TIMEOUT_MS if "methods" in contract else math.inf) / 1000
        self.reads = {each["name"] for each in contract.get("methods", ()) if each.get("readonly")}
        self.mailbox_limit: int = contract.get("mailbox_limit", 10_000)
        self.kept_events: int = contract.get("kept_events", 1000)
        self._retry = _RETRY | contract.get("retry", {})

    def pause(self, faults: int) -> float | None:
        """The seconds until the next attempt, or None after the last."""
        if not self.is_typed:
            return 0 if faults < _RELEASED_DELIVERIES_MAX else None
        if faults >= self._retry["attempts"]:
            return None
        pause_ms = self._retry["first_ms"] * self._retry["factor"] ** min(faults - 1, 100)
        return float(min(pause_ms, self._retry["max_ms"]) / 1000)


def exceeded_limit(frame: Frame, state: Frame) -> str | None:
    """Why a node would not commit this `answer` frame to this state."""
    answer, written = frame["answer"], frame.get("set", {})
    after = {key: value for key, value in state.items() if key not in frame.get("delete", ())} | written
    if len(_json.encode(answer.get("reply"))) > BODY_BYTES_MAX:
        return "its reply has more than 1 MiB"
    rows, events = answer.get("rows", ()), [each for each in answer.get("emit", ()) if each.get("keep", True)]
    sizes = {f"the field '{key}'": len(_json.encode(value)) for key, value in written.items()}
    for name, part in [
        *((f"the table '{row['table']}'", row) for row in rows),
        *(("its events", each) for each in answer.get("emit", ())),
        *((name, answer[key]) for key, name in _EFFECTS.items() if key in answer),
    ]:
        sizes[name] = sizes.get(name, 0) + len(_json.encode(part))
    if sum(sizes.values()) > BODY_BYTES_MAX:
        largest = max(sizes, key=sizes.__getitem__)
        return f"it writes more than 1 MiB, of which {sizes[largest]} bytes are for {largest}"
    if len(written) + len(frame.get("delete", ())) + len(rows) + len(events) > _CHANGES_MAX:
        return f"it has more than {_CHANGES_MAX} changes of fields, rows and events"
    if written and (len(after) > _STATE_KEYS_MAX or len(_json.encode(after)) > _STATE_BYTES_MAX):
        return f"its state has more than {_STATE_KEYS_MAX} keys or 16 MiB"
    return None


def handler_failed(error: Frame) -> Frame:
    """What the sender learns of an error that is not a refusal. A crash or a timeout has no code of the handler."""
    details = {**(error.get("details") or {}), "code": error["code"]} if "code" in error else {}
    return {"code": "handler_failed", "message": error["message"], "details": details}


def callback(request: Frame, outcome: Frame, sender: str) -> Message | None:
    """The message for the `on_reply` or `on_error` of a send or a start, if it has the one for this outcome."""
    error = outcome.get("error")
    if (call := request.get("on_error" if error else "on_reply")) is None:
        return None
    fields = {"sender": sender, "callback": call}
    return Message("failure", error, fields) if error else Message("reply", outcome.get("reply"), fields)
