"""An actor, and a stand-in for the node that gives its activation turns."""

import asyncio
import json
import threading
from dataclasses import dataclass, field
from datetime import date
from typing import Any, ClassVar

from pydantic import BaseModel, Field, SecretStr

from meshnode import Actor, AgentMesh, method
from meshnode._worker import _activation

Frame = dict[str, Any]


@dataclass
class Loose:
    items: dict[Any, Any] = field(default_factory=dict)
    secret: SecretStr | None = None


class Wallet(BaseModel):
    balance: int = 0
    days: dict[int, date] = Field(default_factory=dict)


class Account(Actor[Wallet], path="/accounts/{user}"):
    @method
    async def credit(self, amount: int, day: date | None = None) -> int:
        self.state.balance += amount
        if day is not None:
            self.state.days[amount] = day
        return self.state.balance

    @method
    def day_of(self, amount: int, /) -> tuple[date, bool]:
        return self.state.days[amount], threading.current_thread() is threading.main_thread()

    async def refund(self, amount: int) -> None:
        self.state.balance += amount if self.ctx.error.code == "forbidden" else 0


class Turns:
    """Takes the place of a connection, and keeps the keys as a node does."""

    _all: ClassVar[list["Turns"]] = []
    """The event loop does not keep the task of an idle activation alive."""
    is_draining = False

    def __init__(self, cls: type, state: Frame | None = None, newer: Any = (), compatible: Any = (), **options: Any):
        has_lives = options.pop("lives", True)
        (mesh := AgentMesh()).actor("/accounts/{user}", name="actor", **options)(cls)
        self.state, self.ended = dict(state or {}), asyncio.Event()
        self.frames: asyncio.Queue[Frame] = asyncio.Queue()
        self._first = {"state": dict(self.state)}
        self._all.append(self)
        frame, connection = {"id": 1, "path": "/accounts/ann", "newer_versions": list(newer)}, self
        frame |= {"compatible_versions": list(compatible), "lives": has_lives}
        self.activation = _activation.Activation(connection, frame, mesh._actors["actor"], lambda _: self.ended.set())  # type: ignore[arg-type]

    def send(self, frame: Frame) -> None:
        self.frames.put_nowait(frame)

    def send_encoded(self, data: bytes) -> None:
        self.send(json.loads(data))

    async def pace(self) -> None:
        await asyncio.sleep(0)

    def begin(self, body: Any, kind: str = "ask", **fields: Any) -> None:
        message = {"id": "m1", "kind": kind, "body": body, **fields}
        self.activation.receive({"type": "turn", "message": message, **self._first})
        self._first = {}

    async def turn(self, body: Any, kind: str = "ask", **fields: Any) -> Frame:
        self.begin(body, kind, **fields)
        frame = await self.frames.get()
        self.state |= frame.get("set", {})
        for key in frame.get("delete", ()):
            self.state.pop(key, None)
        answer: Frame = frame["answer"]
        return answer

    async def call(self, name: str, **args: Any) -> Frame:
        return await self.turn({"$method": name, "args": args})
