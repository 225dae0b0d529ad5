"""A turn's rows, events and reads. Only a turn that has any of them makes this object."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Protocol, TypeVar

from .. import _threads
from .._errors import InvalidOutput, MeshError, from_wire
from ._awaited import must_await
from ._reads import write_in_read
from ._rows import Frame, Rows, TableSpec
from ._turn import current_turn, refuse_after_turn
from ._versions import Versions

T = TypeVar("T")
FEATURE = "actor_tables"
_OPEN_READS_MAX = 64


class Link(Protocol):
    """What the effects use of the activation."""

    def send_read(self, request: Frame) -> int:
        """Returns the number of the read."""


class Effects:
    def __init__(
        self,
        link: Link,
        loop: asyncio.AbstractEventLoop,
        tables: Mapping[object, TableSpec],
        versions: Versions,
        *,
        has_lives: bool,
    ) -> None:
        """`tables` are by their declarations. Without `has_lives`, some node of the mesh would drop these effects."""
        self._link, self._loop, self._specs, self._versions, self._has_lives = link, loop, tables, versions, has_lives
        self.events: list[Frame] = []
        self.destroys = False
        self._tables: dict[object, Rows] = {}
        self._postponement: MeshError | None = None
        self._reads: dict[int, asyncio.Future[Frame]] = {}
        self._slots = asyncio.Semaphore(_OPEN_READS_MAX)
        self._is_closed = False

    def spec(self, table: object) -> TableSpec:
        if (spec := self._specs.get(table)) is None:
            fix = "declare it in the body of the class, and send other actors a message"
            raise RuntimeError(f"a turn can use only the tables of its own class; {fix}")
        return spec

    def rows(self, table: object) -> Rows:
        return self._tables.get(table) or self._tables.setdefault(
            table, Rows(self.spec(table), self._versions, self.read)
        )

    def require_lives(self, action: str) -> None:
        if not self._has_lives:
            problem = f"a turn cannot {action} until every node of the mesh has meshnode 0.8.0 or later"
            self._postponement = MeshError("newer_state", problem, hint="upgrade every node of the mesh")
            raise self._postponement

    @property
    def postponement(self) -> MeshError | None:
        """Why the turn has to wait, even if it has caught the error."""
        found = (rows.postponement for rows in self._tables.values())
        return self._postponement or next(filter(None, found), None)

    def reading(self, start: Callable[[], Awaitable[T]], what: str) -> Any:
        """Something to await. In the thread of a plain `def`, it waits and returns the result."""
        if asyncio._get_running_loop() is None:
            return self.blocking(start)
        return must_await(_threads.on_loop(self._loop, start), what, 3)

    def blocking(self, start: Callable[[], Awaitable[T]]) -> T:
        return _threads.block(self._loop, start)

    async def read(self, request: Frame) -> Frame:
        """The node answers each read, or stops the activation. The end of the connection stops it too."""
        self.require_lives("read its rows or timers")
        await self._slots.acquire()
        try:
            self._refuse_if_closed()
            number = self._link.send_read(request)
        except BaseException:
            self._slots.release()
            raise
        answer = self._reads[number] = self._loop.create_future()
        frame: Frame = await answer
        self._refuse_if_closed()
        if "error" in frame:
            raise from_wire(frame["error"])
        return frame

    def receive(self, frame: Frame) -> None:
        if (answer := self._reads.pop(frame["read"], None)) is not None:
            self._slots.release()
            if not answer.done():
                answer.set_result(frame)

    def close(self) -> None:
        """Ends the reads of the tasks and threads that outlive the turn."""
        self._is_closed = True
        for number in list(self._reads):
            self.receive({"read": number})

    def answer(self, reader: str | None) -> Frame:
        """The members of a successful turn's answer. `reader` is the title of a read-only method."""
        if error := self.postponement:
            raise error
        if self.destroys:
            events = [each for each in self.events if "keep" in each]
            return {"destroy": True, **({"emit": events} if events else {})}
        for row in filter(None, (rows.changed_row() for rows in self._tables.values())):
            if reader is not None:
                raise write_in_read(reader, f"change {row}")
            problem = f"the turn has changed the value of {row} after `get`, `list` or `put`, so it would not be stored"
            raise InvalidOutput(problem, hint="put the value after the change, or change a copy of it")
        written = [row for rows in self._tables.values() for row in rows.pending.values()]
        return {name: each for name, each in (("rows", written), ("emit", self.events)) if each}

    def _refuse_if_closed(self) -> None:
        if self._is_closed:
            refuse_after_turn("a table or the list of timers")
            raise asyncio.CancelledError


def current_effects(what: str, *, write: str | None = None) -> Effects:
    """Those of the current turn. `write` describes the action, if a read-only method must not take it."""
    refuse_after_turn(what)
    if (turn := current_turn.get()) is None or turn.host is None:
        raise RuntimeError(f"{what} works only in a turn of its actor; call one of the actor's methods")
    effects: Effects = turn.host.begin_effects(what)
    if write is not None:
        if turn.is_migrating:
            raise RuntimeError(f"`migrate` converts only the state, so it cannot {write}; do that in a method")
        turn.host.allow(write)
        effects.require_lives(write)
    return effects
