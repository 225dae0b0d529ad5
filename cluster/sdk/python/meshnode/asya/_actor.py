"""Executes one handler for one message. Each attempt is a step, and the wait between two is a durable sleep."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import dataclasses
import inspect
import itertools
import random
import time
import uuid
from collections.abc import AsyncGenerator, Callable, Generator
from datetime import datetime, timezone
from typing import Any

from .. import _threads
from .._errors import HandlerError, InvalidOutput, MeshTimeout, TooLarge
from .._run._context import Context
from .._values import _json
from .._waiting import wait_for
from ._conflicts import until_stored
from ._envelope import Envelope, Metadata
from ._failures import handler_error, status_error
from ._resiliency import Policy, Resiliency
from ._router import CallOptions, Router
from ._unsupported import check_read


class Actor:
    def __init__(self, name: str, handler: Callable[..., Any], resiliency: Resiliency, concurrency: int) -> None:
        self._name, self._handler, self._resiliency = name, handler, resiliency
        self._timeout = resiliency.actor_timeout
        self._turns = asyncio.Semaphore(concurrency)
        if getattr(handler, "__globals__", {}).get("__name__", "").startswith("timeout_decorator"):
            # That decorator relies on a signal, which only the main thread can use.
            self._timeout = inspect.getclosurevars(handler).nonlocals.get("seconds") or self._timeout
            self._handler = vars(handler)["__wrapped__"]

    async def __call__(self, router: Router, envelope: Envelope, options: CallOptions) -> list[Envelope]:
        """The messages that the handler emitted, or the message on its fallback route."""
        ctx, policy, first_started = router.ctx, self._resiliency.policies.get("default", Policy()), None
        for attempt in itertools.count(1):
            status = {"phase": "processing", "actor": self._name, "attempt": attempt}
            current = envelope.replace(status={**envelope.status, **status, "max_attempts": policy.max_attempts})
            try:
                return await ctx.step("handler", self._attempt, ctx, current, options, first_started)
            except HandlerError as error:
                recorded = error.details.pop("retry")
                first_started = first_started or recorded["started"]
                policy = self._resiliency.policy_for(error.details) or Policy()
                envelope = envelope.replace(status={**envelope.status, "error": status_error(error)})
                if policy.is_exhausted(attempt, recorded["ended"] - first_started):
                    if policy.on_exhausted:
                        break
                    raise
            await ctx.sleep(policy.delay(attempt, recorded["chance"]))
        status = {**envelope.status, "reason": "PolicyRouted"}
        return [envelope.sent_to(policy.on_exhausted).replace(status=status)]

    async def _attempt(
        self, ctx: Context, envelope: Envelope, options: CallOptions, first_started: float | None
    ) -> list[Envelope]:
        timeout = options.timeout or self._timeout
        async with self._turns:
            started = time.time()
            times = {"created_at": _rfc3339(first_started or started), "updated_at": _rfc3339(started)}
            message = envelope.replace(status={**envelope.status, **times})
            try:
                return await until_stored(
                    lambda: wait_for(_Invocation(ctx, message).run(self._handler, options), timeout)
                )
            except asyncio.TimeoutError:
                hint = "raise resiliency.actorTimeout"
                raise MeshTimeout(f"the handler of '{self._name}' took more than {timeout:g} s", hint=hint) from None
            except HandlerError as error:
                # Recorded with the error, so that a replay makes the same decision about a retry.
                error.details["retry"] = {"started": started, "ended": time.time(), "chance": random.random()}
                raise


class _Invocation:
    """One call of a handler, and the answers to what it yields."""

    def __init__(self, ctx: Context, envelope: Envelope) -> None:
        self._ctx, self._envelope, self._metadata = ctx, envelope, Metadata(envelope)
        self._frames: list[Envelope] = []

    async def run(self, handler: Callable[..., Any], options: CallOptions) -> list[Envelope]:
        arguments, keywords = copy.deepcopy(options.arguments or ([self._envelope.payload], {}))
        try:
            if inspect.isasyncgenfunction(handler):
                result = handler(*arguments, **keywords)
            else:
                result = await _threads.invoke(handler, *arguments, **keywords)
            if inspect.isasyncgen(result):
                await self._drive_async(result)
            elif inspect.isgenerator(result):
                await _threads.invoke(self._drive, result)
            elif result is not None:
                self._emit(result)
        except (InvalidOutput, TooLarge):
            raise
        except Exception as error:
            raise handler_error(error) from error
        return self._frames

    async def _drive_async(self, generator: AsyncGenerator[Any, Any]) -> None:
        reply = None
        async with contextlib.aclosing(generator):
            with contextlib.suppress(StopAsyncIteration):
                while True:
                    match await generator.asend(reply):
                        case ("FLY", event):
                            await self._ctx.chunk(event)
                            reply = None
                        case command:
                            reply = self._obey(command)

    def _drive(self, generator: Generator[Any, Any, Any]) -> None:
        reply = None
        with contextlib.closing(generator), contextlib.suppress(StopIteration):
            while True:
                match generator.send(reply):
                    case ("FLY", event):
                        self._ctx.blocking.chunk(event)
                        reply = None
                    case command:
                        reply = self._obey(command)

    def _obey(self, command: Any) -> Any:
        match command:
            case None:
                pass
            case ("GET", path):
                check_read(path, self._envelope)
                return self._metadata.get(path)
            case ("SET", path, value):
                self._metadata.set(path, value)
            case ("DEL", path):
                self._metadata.delete(path)
            case _ if isinstance(command, dict) or hasattr(command, "model_dump") or dataclasses.is_dataclass(command):
                self._emit(command)
            case _:
                forms = 'a dict, ("FLY", event), ("GET", path), ("SET", path, value) or ("DEL", path)'
                raise TypeError(f"a handler yields {forms}, not {command!r:.200}")
        return None

    def _emit(self, payload: Any) -> None:
        # Copied now, since the handler may change the payload and emit it again.
        data = _json.encode_result(payload, None, f"the result of '{self._envelope.route.curr}'")
        frame = self._metadata.frame(_json.decode(data))
        self._frames.append(frame.replace(id=str(uuid.uuid4()), parent_id=frame.id) if self._frames else frame)


def _rfc3339(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")
