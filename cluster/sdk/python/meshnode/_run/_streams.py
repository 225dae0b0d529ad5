"""`ctx.stream`: the chunks of a child, which a replay reads as the first execution did."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import AsyncGenerator, Callable, Coroutine
from typing import Any

from .._errors import ChunkSequenceError
from .._network._connection import Frame
from .._values import _json
from .._values._chunks import ChunkFilter
from ._execution import Execution
from ._handover import replay_again
from ._positions import READ

# An item is `[step, data]` for a chunk, `[step]` for a reset, or one of these.
_AGAIN, _END = "again", "end"


class ChildStream:
    def __init__(self, execution: Execution, key: str, agent: str, on_reset: Callable[[], object] | None) -> None:
        self._execution, self._key, self._on_reset = execution, key, on_reset
        self._order = execution.order if execution.is_ordered else None
        self._filter = ChunkFilter(agent)
        self._items: asyncio.Queue[Any] = asyncio.Queue()
        self._arrived: list[Any] = []
        self._steps: set[str | None] = set()
        self._is_resumed = False
        """The node sends the chunks from the start, and the function has read some of them from the journal."""
        self._batches = 0

    async def read(self, call: Callable[[bool], Coroutine[Any, Any, Any]]) -> AsyncGenerator[Any]:
        """`call` runs the child, and is told whether to ask for its chunks."""
        order, key, is_complete = self._order, self._key, False
        if order is not None and order.take(READ, key, lambda event: functools.partial(self._put, event.data)):
            self._is_resumed = True
            is_complete = order.has_recorded(key) and _json.decode(order.events[READ, key][-1].data)[-1] == _END
        if not is_complete:
            self._execution.listeners[key] = self._receive
        result = asyncio.create_task(call(not is_complete))
        result.add_done_callback(lambda _: self._items.put_nowait(None))
        try:
            while True:
                if (item := await self._items.get()) is None:
                    output = result.result()
                try:
                    chunks = self._accept(item)
                except ChunkSequenceError:
                    if self._on_reset is None:
                        await self._start_over()
                        raise
                    if asyncio.iscoroutine(done := self._on_reset()):
                        await done
                    chunks = self._filter.start_over()
                for chunk in chunks:
                    yield chunk
                if item is None:
                    break
            # The run may park without a further frame, and outlive its child.
            if order is not None and self._execution.is_waiting:
                order.flush()
            if not self._steps and output not in (None, ""):
                for chunk in output if isinstance(output, list) else [output]:
                    yield chunk
        finally:
            self._execution.listeners.pop(key, None)
            result.cancel()

    def _accept(self, item: Any) -> tuple[Any, ...]:
        if item is None:
            self._filter.finish()
        elif item == _AGAIN or len(item) == 1:
            for step in self._steps if item == _AGAIN else item:
                self._filter.reset(step)
        elif item != _END:
            self._steps.add(item[0])
            return self._filter.accept(*item)
        return ()

    def _receive(self, frame: Frame) -> None:
        kind, step = frame["type"], frame.get("step")
        item = [step, frame.get("data")] if kind == "chunk" else [step] if kind == "reset" else _END
        if self._order is None:
            return self._items.put_nowait(item)
        if not self._arrived:
            self._order.happen(READ, self._key, self._hand_out)
        self._arrived += [_AGAIN, item] if self._is_resumed else [item]
        self._is_resumed = False

    def _hand_out(self) -> None:
        if self._order is not None and self._key in self._execution.listeners:
            # As text, since the function may change a chunk before the note is sent.
            batch, self._arrived = _json.encode(self._arrived).decode(), []
            self._order.record(READ, self._key, [self._key], batch)
            self._put(batch)

    def _put(self, batch: str) -> None:
        self._batches += 1
        for item in _json.decode(batch):
            self._items.put_nowait(item)

    async def _start_over(self) -> None:
        """Has the function replayed without the chunks that the child withdrew, unless something has come of them."""
        unsent = [each for each in self._order.unsent if each["key"] == self._key] if self._order else []
        if unsent and len(unsent) == self._batches:
            await replay_again(self._execution)
