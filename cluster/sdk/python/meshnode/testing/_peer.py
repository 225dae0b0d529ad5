"""A worker, as the fake node sees it."""

from __future__ import annotations

import asyncio
import itertools
import json
from collections.abc import Callable
from typing import Protocol

from aiohttp import web

from .._network._connection import Frame


class Work(Protocol):
    """A run or an actor that is placed on a worker."""

    def receive(self, frame: Frame) -> None: ...
    def interrupt(self) -> None: ...


class Peer:
    """A worker's connection."""

    def __init__(self, note: Callable[[Frame], None], socket: web.WebSocketResponse, hello: Frame) -> None:
        self._note, self.socket, self.hello = note, socket, hello
        self.inactive: list[str] = hello.get("inactive", [])
        self.is_draining = False
        self.work: dict[int, Work] = {}
        self.outbox: asyncio.Queue[str] = asyncio.Queue()
        self._ids = itertools.count(1)

    def serves(self, name: str, kind: str = "agents") -> bool:
        is_listed = any(each["name"] == name for each in self.hello.get(kind, ()))
        return is_listed and not self.is_draining and name not in self.inactive

    def contract(self, agent: str) -> Frame:
        contract: Frame = next(each for each in self.hello["agents"] if each["name"] == agent)
        return contract

    def add(self, work: Work) -> int:
        self.work[id := next(self._ids)] = work
        return id

    def send(self, frame: Frame) -> None:
        self._note(frame)
        self.outbox.put_nowait(json.dumps(frame))
