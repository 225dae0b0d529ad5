"""Keeps a set of agents and actors attached to the mesh."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import time
from collections.abc import Callable, Mapping
from typing import Any

import aiohttp

from .._actors import _calls, _effects
from .._errors import ConnectionDenied, ConnectionFailed, MeshError, from_wire
from .._network._address import Address
from .._network._connection import Connection, Frame, clock
from .._network._http import NETWORK_ERRORS, Transport, backoff, unreachable
from .._run._jobs import follow_jobs
from .._run._loop import prepare_loop
from .._state import _files
from .._state._system import FileSystem, StateMode
from .._waiting import wait_for
from ._activation import Activation
from ._actor import ActorDefinition
from ._blocked_loop import watching_loop
from ._handler import Handler
from ._runner import Runner

PROTOCOL = 1
_SILENCE_SECONDS = 10
_UPGRADE_HINT = (
    "a proxy must pass on the headers Upgrade and Connection; in nginx, set them with proxy_set_header, "
    "and set proxy_http_version 1.1"
)
_NEW_MESH_SECONDS = 5
_CONNECTED = "/readyz?connected=true"
_CONNECTED_PERIOD_SECONDS = 10
_UNREADY_DRAIN_SECONDS = 30
log = logging.getLogger("meshnode")


class Worker:
    """Connects, and connects again to the next node whenever its connection ends."""

    def __init__(
        self,
        transport: Transport,
        agents: Mapping[str, Handler],
        actors: Mapping[str, ActorDefinition],
        *,
        instance: str,
        slots: int,
        on_error: Callable[[Handler, MeshError], None],
        state: StateMode | None = None,
    ) -> None:
        follow_jobs()
        self.file_system = FileSystem(transport, state)
        self.agents, self.actors, self.on_error = agents, actors, on_error
        self.attached = asyncio.Event()
        """Set by the first welcome."""
        self.is_on_standby = False
        """Its code is not the current one, so it runs no background tasks."""
        self.standby_listeners: list[Callable[[], None]] = []
        self.last_error: MeshError | None = None
        self.has_tried_all_nodes = False
        self._transport, self._instance, self._slots = transport, instance, slots
        self._inactive = {name for name, each in agents.items() if each.active_when and not each.active_when.initial}
        self._attachments: set[_Attachment] = set()
        self._lacking_since: float | None = None
        self._outdated: set[str] = set()
        """The nodes whose upgrade it waits for. It offers them nothing, or they would send it work to drop."""
        """When a `welcome` first lacked the feature that this SDK needs, unless a later one had it."""
        self._features = prepare_loop(asyncio.get_running_loop())
        self.task = asyncio.create_task(self._run())
        """Ends only with an error that another attempt cannot fix."""

    def set_active(self, agent: str, is_active: bool) -> None:
        if is_active == (agent in self._inactive):
            self._inactive ^= {agent}
            for attachment in self._attachments:
                attachment.connection.send({"type": "inactive", "agents": sorted(self._inactive)})

    async def drain(self, timeout: float) -> None:
        """Lets the current steps and turns end, and disconnects."""
        self.task.cancel()
        attachments = list(self._attachments)
        try:
            for attachment in attachments:
                attachment.drain()
            if attachments:
                await asyncio.wait([each.task for each in attachments], timeout=timeout)
        finally:
            tasks = [self.task, *(each.task for each in attachments)]
            for task in tasks:
                task.cancel()
            try:
                await asyncio.gather(*tasks, return_exceptions=True)
            finally:
                self.file_system.close()

    async def _run(self) -> None:
        with watching_loop() if self.actors else contextlib.nullcontext():
            await self._stay_attached()

    async def _stay_attached(self) -> None:
        failures = 0
        reported: set[str] = set()
        while True:
            node, began = self._transport.nodes[0], time.monotonic()
            error = await self._attach(node)
            if time.monotonic() - began > 5:
                failures = 0
            if failures == 0:
                reported.clear()
            log.log(logging.DEBUG if error.message in reported else logging.WARNING, "%s; trying again", error)
            reported.add(error.message)
            self.last_error = error
            self._transport.avoid(node)
            failures += 1
            if rounds := failures // len(self._transport.nodes):
                self.has_tried_all_nodes = True
                await asyncio.sleep(backoff(rounds))

    async def _attach(self, node: Address) -> MeshError:
        """Serves through one node, and returns why that ended."""
        try:
            connection = Connection(await self._transport.websocket(node, "/v1/workers/connect"))
        except aiohttp.WSServerHandshakeError as error:
            if error.status not in (401, 403):
                hint = _UPGRADE_HINT if error.status == 400 else ""
                return ConnectionFailed(f"the node at {node} answered {error.status} to a worker", hint=hint)
            reason = "it is missing, unknown, revoked or expired" if error.status == 401 else "its role may not serve"
            hint = "set MESHNODE_API_KEY to a key with the role worker"
            denied = ConnectionDenied(f"the node at {node} refused the token: {reason}", hint=hint)
            if self.attached.is_set():
                return denied
            raise denied from None
        except NETWORK_ERRORS as error:
            return unreachable(node, error)
        hello = self._hello()
        if str(node) in self._outdated:
            hello = {key: hello[key] for key in ("type", "protocol", "instance", "slots")}
            hello |= {"agents": [], "actors": []}
        connection.send(hello)
        attachment = _Attachment(self, node, connection)
        self._attachments.add(attachment)
        attachment.task.add_done_callback(lambda _: self._attachments.discard(attachment))
        return await asyncio.shield(attachment.ending)

    def check_node(self, node: Address, welcome: Frame) -> MeshError | None:
        """Why the worker cannot serve through this node. A new mesh lacks the feature for a moment, so it waits."""
        features = welcome.get("features", ())
        if _calls.FEATURE not in features:
            self._lacking_since = self._lacking_since or time.monotonic()
            if time.monotonic() - self._lacking_since < _NEW_MESH_SECONDS:
                return ConnectionFailed(f"the mesh of the node at {node} has not turned its features on")
            problem = "this SDK needs meshnode 0.7.0 or later"
            return MeshError("unsupported", problem, hint="upgrade every node of the mesh")
        self._lacking_since = None
        unserved = next((each for each in self.actors.values() if each.needs_tables), None)
        if unserved is None or _effects.FEATURE in features:
            if str(node) not in self._outdated:
                return None
            self._outdated.remove(str(node))
            return ConnectionFailed(f"the node at {node} has been upgraded")
        self._outdated.add(str(node))
        need = f"the actor {unserved.path} needs for tables, `user`, `kept_events` or a method for browsers"
        problem = f"the node at {node} is older than meshnode 0.8.0, which {need}"
        return ConnectionFailed(problem, hint="upgrade every node of the mesh")

    async def wait_until_frozen(self, node: Address, connection: Connection) -> None:
        """Returns when the node has stopped responding while its machine keeps the connection, if there is another."""
        while True:
            heard = connection.messages
            if (
                await connection.stays_silent(heard, _SILENCE_SECONDS)
                and len(self._transport.nodes) > 1
                # On a slow link, the pings may only be waiting behind a large message.
                and await self._transport.probe(node, "/healthz") is None
                and await connection.stays_silent(heard, 2)
            ):
                return

    async def wait_until_unavailable(self, node: Address) -> None:
        """Returns when the node fails the check of its connectivity, and another of this worker's nodes passes it."""
        while True:
            await asyncio.sleep(_CONNECTED_PERIOD_SECONDS)
            others = [each for each in self._transport.nodes if each != node]
            if others and await self._transport.probe(node, _CONNECTED) == 503:
                for other in others:
                    if await self._transport.probe(other, _CONNECTED) == 200:
                        return

    async def is_ready(self, node: Address) -> bool:
        """A node that is only cut off passes this check. One that is shutting down fails it."""
        return await self._transport.probe(node, "/readyz") == 200

    def _hello(self) -> Frame:
        hello = {
            "type": "hello",
            "protocol": PROTOCOL,
            "instance": self._instance,
            "slots": self._slots,
            "clock": clock(),
            "features": [
                *self._features,
                _files.FEATURE,
                "text_results",
                _calls.FEATURE,
                *(["standby"] if os.environ.get("MESHNODE_WORKER") else []),
            ],
            "agents": [handler.declaration for handler in self.agents.values()],
            "actors": [actor.contract for actor in self.actors.values()],
            "inactive": sorted(self._inactive),
        }
        origin = {"worker": os.environ.get("MESHNODE_WORKER"), "replica": os.environ.get("MESHNODE_REPLICA")}
        threaded = {actor.name: names for actor in self.actors.values() if (names := actor.plain_functions())}
        return {**hello, **{key: value for key, value in {**origin, "threaded": threaded}.items() if value}}

    def set_standby(self, is_on_standby: bool) -> None:
        self.is_on_standby = is_on_standby
        for listener in self.standby_listeners:
            listener()


class _Attachment:
    """The work that one connection has brought."""

    def __init__(self, worker: Worker, node: Address, connection: Connection) -> None:
        self._worker, self._node, self.connection = worker, node, connection
        self._work: dict[int, Runner | Activation] = {}
        self._is_idle, self._is_draining = asyncio.Event(), asyncio.Event()
        self._is_idle.set()
        loop = asyncio.get_running_loop()
        self.ending: asyncio.Future[MeshError] = loop.create_future()
        """Why the worker needs another connection. This one may still have work to finish."""
        self._welcome_timer = loop.call_later(30, self._give_up)
        self.task = asyncio.create_task(self._run())

    def drain(self) -> None:
        self.connection.send({"type": "drain"})
        self.connection.is_draining = True
        self._is_draining.set()

    async def _run(self) -> None:
        jobs = self._read, self._wait_until_drained, self._leave_frozen_node, self._leave_unavailable_node
        tasks = [asyncio.create_task(job()) for job in jobs]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            if (error := done.pop().exception()) is not None:
                log.error("the connection to %s failed", self._node, exc_info=error)
        finally:
            self._welcome_timer.cancel()
            for task in tasks:
                task.cancel()
            for work in list(self._work.values()):
                work.stop()
            self._end(ConnectionFailed(f"the connection to {self._node} was closed"))
            await self.connection.close()
            with contextlib.suppress(asyncio.TimeoutError):
                await wait_for(self._is_idle.wait(), 2)

    async def _wait_until_drained(self) -> None:
        await self._is_draining.wait()
        # The node may have sent work before it saw the drain.
        await asyncio.sleep(0.05)
        await self._is_idle.wait()

    async def _leave_frozen_node(self) -> None:
        await self._worker.wait_until_frozen(self._node, self.connection)
        self._end(ConnectionFailed(f"the node at {self._node} has stopped responding"))

    async def _leave_unavailable_node(self) -> None:
        await self._worker.wait_until_unavailable(self._node)
        is_cut_off = await self._worker.is_ready(self._node)
        if self._is_draining.is_set():
            await self._wait_until_drained()
        elif is_cut_off:
            self._end(ConnectionFailed(f"the node at {self._node} is cut off from its mesh"))
        else:
            # A node that is shutting down still records results, and may send its own `drain` only seconds later.
            self._end(ConnectionFailed(f"the node at {self._node} is not ready"))
            self.drain()
            await asyncio.sleep(_UNREADY_DRAIN_SECONDS)

    async def _read(self) -> None:
        async for frame in self.connection.frames():
            kind = frame["type"]
            if (work := self._work.get(frame.get("id", -1))) is not None:
                work.receive(frame)
            elif kind == "run":
                handler = self._worker.agents[frame["agent"]]
                files = self._worker.file_system.files(frame, handler.spec.tags)
                self._begin(frame, Runner(self.connection, frame, handler, files, self._ended, self._worker.on_error))
            elif kind == "activate":
                self._begin(frame, Activation(self.connection, frame, self._worker.actors[frame["actor"]], self._ended))
            elif kind == "welcome":
                self._welcome_timer.cancel()
                if refusal := self._worker.check_node(self._node, frame):
                    self._end(refusal, is_final=refusal.code == "unsupported")
                    return
                self._worker.set_standby(frame.get("standby", False))
                self._worker.attached.set()
                names = ", ".join([*self._worker.agents, *(each.path for each in self._worker.actors.values())])
                log.info("serving %s through the node %s", names, frame.get("node"))
            elif kind == "standby":
                self._worker.set_standby(frame["standby"])
            elif kind == "drain":
                self.connection.is_draining = True
                self._is_draining.set()
                self._end(ConnectionFailed(f"the node at {self._node} is going away"))
            elif kind == "error":
                self._end(from_wire(frame["error"]), is_final=not frame.get("retry"))
                return

    def _begin(self, frame: Frame, work: Any) -> None:
        self._work[frame["id"]] = work
        self._is_idle.clear()

    def _ended(self, id: int) -> None:
        del self._work[id]
        if not self._work:
            self._is_idle.set()

    def _give_up(self) -> None:
        self._end(ConnectionFailed(f"the node at {self._node} sent no welcome within 30 s"))
        self.task.cancel()

    def _end(self, reason: MeshError, is_final: bool = False) -> None:
        if not self.ending.done():
            (self.ending.set_exception if is_final else self.ending.set_result)(reason)
