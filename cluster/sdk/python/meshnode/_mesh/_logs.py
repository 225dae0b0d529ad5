"""Publishes a worker's log events. It never holds up a run, and an idle worker sends no request."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import logging
from collections import deque
from datetime import datetime, timezone
from typing import Any

from .._client._observe import LogEvent, LogLevel, Observe
from .._errors import ConnectionFailed, MeshError, MeshTimeout
from .._network._http import Transport, segment
from .._waiting import wait_for

log = logging.getLogger("meshnode")
_QUEUED_MAX = 10_000
_MESSAGE_MAX = 4000
_REQUEST_SECONDS = 5
_FLUSH_SECONDS = 1
_PAUSE_SECONDS = 0.2


class LogPublisher:
    def __init__(self, observe: Observe, transport: Transport) -> None:
        self._observe, self._transport = observe, transport
        self._queue: deque[tuple[datetime, LogLevel, str, str, str, str, dict[str, Any]]] = deque(maxlen=_QUEUED_MAX)
        self._task: asyncio.Task[None] | None = None
        self._is_refused = False
        observe._expiry = 0

    def note(self, agent: str, level: LogLevel, event: str, run: str, message: str, data: dict[str, Any]) -> None:
        if self._is_refused or (self._observe._is_fresh and not self._observe._allows(agent, level)):
            return
        self._queue.append((datetime.now(timezone.utc), level, agent, event, run, message[:_MESSAGE_MAX], data))
        if self._task is None or self._task.done():
            self._task = contextvars.Context().run(asyncio.create_task, self._publish())

    async def close(self) -> None:
        self._is_refused = True
        if self._task is not None:
            with contextlib.suppress(asyncio.TimeoutError):
                await wait_for(self._task, _FLUSH_SECONDS)

    async def _publish(self) -> None:
        try:
            while self._queue:
                if not self._observe._is_fresh or not self._observe._levels:
                    known = len(self._queue)
                    await self._observe._refresh()
                    if not self._observe._levels:  # Nobody has asked for events.
                        for _ in range(known):
                            self._queue.popleft()
                        await asyncio.sleep(_PAUSE_SECONDS if len(self._queue) > 10 else 0)
                        continue
                time, level, agent, name, run, message, data = self._queue.popleft()
                if self._observe._allows(agent, level):
                    fields = {"level": level, "agent": agent, "event": name, "request_id": run, "message": message}
                    body = LogEvent(timestamp=time.isoformat(), data=data, **fields).model_dump_json().encode()
                    path = f"/v1/subjects/{segment(f'mesh.logs.{agent}')}"
                    await self._transport.request("POST", path, body, timeout=_REQUEST_SECONDS, repeatable=False)
        except (MeshError, ValueError) as error:
            log.debug("%d log events are dropped: %s", len(self._queue), error)
            self._queue.clear()
            # A key without access to the store would be refused again, as would any worker of a `FakeNode`.
            if isinstance(error, MeshError) and not isinstance(error, ConnectionFailed | MeshTimeout):
                self._is_refused = error.code != "unavailable"
