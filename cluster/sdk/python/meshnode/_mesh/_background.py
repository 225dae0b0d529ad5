"""What an agent does without being called: publishing, watching, reading its sources, and following its condition."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import time
from collections.abc import Awaitable, Callable

from .._client._subjects import END, FAILED, events_subject
from .._errors import ConnectionFailed, MeshError, from_wire
from .._network._http import backoff
from .._values import _exceptions, _json
from .._waiting import wait_for
from .._worker._handler import Handler
from .._worker._worker import Worker
from ._sources import GATE_CLOSED, Host

log = logging.getLogger("meshnode")


async def run_in_background(mesh: Host, handler: Handler, worker: Worker, on_change: Callable[[bool], None]) -> None:
    """Keeps the agent's tasks running while it is active, unless its worker is on standby."""
    jobs: list[Callable[[], Awaitable[None]]] = [
        functools.partial(each.serve, mesh, handler) for each in handler.sources
    ]
    if not handler.invocable and not handler.sources:
        jobs.append(functools.partial(_publish, mesh, handler) if handler.streaming else handler)
    tasks: list[asyncio.Task[None]] = []
    condition = handler.active_when
    is_active = condition is None or condition.initial
    turn, standby_changed = asyncio.Lock(), asyncio.Event()

    async def stop(reason: str | None = None) -> None:
        for task in tasks:
            task.cancel(reason)
        await asyncio.gather(*tasks, return_exceptions=True)
        tasks.clear()

    async def adjust() -> None:
        async with turn:
            if not is_active or worker.is_on_standby:
                await stop(None if is_active else GATE_CLOSED)
            elif not tasks:
                tasks.extend(asyncio.create_task(_keep_running(mesh, handler, job)) for job in jobs)

    async def follow_condition() -> None:
        """Also on standby, since the open runs depend on it."""
        nonlocal is_active
        if condition is not None:
            async for value in condition.changes(mesh):
                is_active = bool(value)
                on_change(is_active)
                await adjust()

    await worker.attached.wait()
    worker.standby_listeners.append(standby_changed.set)
    following = asyncio.create_task(_keep_running(mesh, handler, follow_condition))
    try:
        while True:
            await adjust()
            await standby_changed.wait()
            standby_changed.clear()
    finally:
        tasks.append(following)
        await stop()


async def _keep_running(mesh: Host, handler: Handler, job: Callable[[], Awaitable[None]]) -> None:
    """Runs a job until it returns, and starts it again after an exception."""
    failures = 0
    while True:
        began = time.monotonic()
        try:
            return await job()
        except Exception as error:
            log.warning("a background task of %s failed, and will be restarted", handler.name, exc_info=error)
            mesh._report_error(handler, from_wire(_exceptions.describe(error), handler.name))
        failures = 1 if time.monotonic() - began > 60 else failures + 1
        await asyncio.sleep(10 * backoff(failures))


async def _publish(mesh: Host, handler: Handler) -> None:
    subject, sequence = events_subject(handler.name), 0
    last, headers = b"", END
    try:
        async with contextlib.aclosing(handler.iterate()) as events:
            async for event in events:
                data = _json.encode_result(event, handler.output_adapter, f"an event of '{handler.name}'")
                ours = {"X-Mesh-Stream-Seq": str(sequence), "X-Mesh-Content-Type": "application/json"}
                try:
                    await mesh.publish(subject, data, headers=ours)
                except ConnectionFailed as error:
                    log.warning("an event of %s was lost: %s", handler.name, error)
                sequence += 1
    except Exception as error:
        last, headers = from_wire(_exceptions.describe(error), handler.name).to_json(), END | FAILED
        raise
    finally:
        with contextlib.suppress(MeshError, asyncio.TimeoutError):
            await wait_for(mesh.publish(subject, last, headers=headers), 2)
