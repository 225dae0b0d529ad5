"""A node for tests. It speaks the worker protocol and the agent API, and keeps everything in memory."""

from __future__ import annotations

import asyncio
import contextlib
import json
import math
import re
import tempfile
import time
from collections import defaultdict
from typing import Any, TypeVar, cast
from urllib.parse import quote, unquote_to_bytes

from aiohttp import web

from .._actors._actor import Actor
from .._actors._class import ActorRef
from .._actors._table import Table
from .._mesh._local import serving_through
from .._mesh._mesh import AgentMesh, Mesh
from .._network._address import Address
from .._network._connection import Frame
from .._network._http import MESSAGE_BYTES_MAX
from .._state import _volume
from .._state._files import in_process
from ._actor_calls import call_from_run
from ._actors import FakeActor
from ._api import add_routes
from ._attempts import FakeAttempt
from ._messages import DeadLetter
from ._model import ChatRequest, FakeModel, MCPTools, Replies
from ._pacing import Pacing
from ._peer import Peer
from ._pipelines import FakePipelines, Texts
from ._replay import version_of
from ._responses import lacking
from ._runs import Boundary, FakeRun, failure
from ._store import FakeStore
from ._tables import order
from ._volumes import FakeVolume

S = TypeVar("S")
K = TypeVar("K")
V = TypeVar("V")
_TICK_SECONDS = 0.005
_QUIET_SECONDS = 0.02
_SETTLE_SECONDS = 0.001
_EXPIRED: dict[str, Frame] = {
    "sleep": {"value": None},
    "ask": failure("question_expired", "nobody answered"),
    "receive": failure("signal_timeout", "the signal did not come in time"),
    "actor": {
        "error": {
            "code": "step_timeout",
            "message": "the actor did not reply in time",
            "details": {"outcome": "unknown"},
        }
    },
}


class FakeNode:
    """Serves a mesh for the duration of a block, so that its client methods work without a daemon.

        async with FakeNode(mesh) as node:
            run = await mesh.start("reminder", "ann")

    `replies` answer `ctx.chat`, whichever model it names: `replies=[ToolCall("lookup", order=7), "It has shipped."]`.
    `mcp` has plain functions that stand for agents' tools, also for `tools_of`: `mcp={"support": [lookup]}`.
    `documents` fill RAG pipelines, as `ingest` does: `documents={"docs": {"a.md": text}}`. A search compares the words
    of their paragraphs.

    With `skip_sleeps`, the clock jumps to the end of the next `ctx.sleep` whenever all runs wait and no question is
    open. It also jumps to an actor's next attempt if a caller waits for that. Other timers need `elapse` or `advance`.

    Unlike a real node, it does not queue a session's runs, limit concurrency or rates, pause an actor that sends to a
    full mailbox, or order messages by priority, and a run whose code has diverged fails instead of stalling. Its
    sessions keep only the runs that completed, and it never shortens a conversation. It refuses what operates runs:
    a retry with options, bulk changes, versions, schedules, bases, `on_busy`, `worker --check` and the methods for
    sessions. Its tokens have no rate limit. Its retry of a failed run matches steps only by their keys.
    """

    def __init__(
        self,
        mesh: AgentMesh | None = None,
        *,
        replies: Replies = (),
        mcp: MCPTools | None = None,
        documents: Texts | None = None,
        skip_sleeps: bool = True,
        park_after: float = 2,
        crash_at: Boundary | None = None,
    ) -> None:
        self._mesh, self._skips_sleeps, self._park_after = mesh, skip_sleeps, park_after
        self._replies, self._mcp = replies, mcp or {}
        self.socket = ""
        """The path of its Unix socket."""
        self.app = web.Application(client_max_size=MESSAGE_BYTES_MAX)
        """Takes further routes until the node is entered."""
        self._store = FakeStore(self.app, lacking)
        self.pipelines = FakePipelines(self.app, documents or {}, lacking)
        self.contracts: dict[str, Frame] = {}
        self.peers: list[Peer] = []
        self._patterns: dict[str, str] = {}
        self._actor_contracts: dict[str, Frame] = {}
        self._actor_versions: defaultdict[str, dict[str, bool]] = defaultdict(dict)
        """The versions of each type, oldest first, and whether each has had a `migrate`."""
        self._offset = 0.0
        self._exits = contextlib.AsyncExitStack()
        self.runs: dict[str, FakeRun] = {}
        self.reset(crash_at)

    def reset(self, crash_at: Boundary | None = None) -> None:
        """Forgets all runs, data and used replies. The next run that passes `crash_at` crashes there, once."""
        for run in list(self.runs.values()):
            run.end({}, "canceled")
        for actor in [work for peer in self.peers for work in peer.work.values() if isinstance(work, FakeActor)]:
            actor.deactivate()
        self.runs = {}
        self.keys: dict[tuple[str, str], FakeRun] = {}
        self.sessions: defaultdict[tuple[str, str], list[Frame]] = defaultdict(list)
        self.files: defaultdict[tuple[str, str | None], dict[str, bytes]] = defaultdict(dict)
        """The files below `/state`, by agent and session. The shared ones of runs without a session have no agent."""
        self.actors: dict[str, FakeActor] = {}
        self.dead_letters: list[DeadLetter] = []
        """The messages that have failed while nobody waited for them, in order."""
        self.frames: list[tuple[str, Frame]] = []
        """All frames so far, each with its sender: `worker` or `node`."""
        self.executed: list[tuple[str, str]] = []
        """The run and the key of each execution of a step's function."""
        self.published: list[tuple[str, bytes]] = []
        """The subject and payload of each published message. Nothing can subscribe to them here."""
        self.boundaries: dict[Boundary, None] = {}
        """The boundaries that runs have passed, in order."""
        self.model = FakeModel(self._replies, self._mcp)
        self.pipelines.reset()
        self._store.entries.clear()
        self._crash_at = crash_at
        self.pacing: Pacing | None = None
        self._grants = False  # For the SDK's own tests: a worker that does not ask passes no boundary before a step.

    @property
    def chats(self) -> list[ChatRequest]:
        """The requests that `ctx.chat` has sent to a model."""
        return self.model.requests

    async def __aenter__(self) -> FakeNode:
        async with contextlib.AsyncExitStack() as exits:
            self.socket = exits.enter_context(tempfile.TemporaryDirectory(prefix="meshnode-")) + "/api.sock"
            self.app.router.add_get("/v1/workers/connect", self._connect)
            add_routes(self)
            in_process[self.socket] = lambda agent, session: self.files[agent, session]
            exits.callback(in_process.pop, self.socket)
            _volume.in_process[self.socket] = lambda run, is_global: FakeVolume(self, run, is_global)
            exits.callback(_volume.in_process.pop, self.socket)
            runner = web.AppRunner(self.app, access_log=None, shutdown_timeout=0.1, handler_cancellation=True)
            await runner.setup()
            exits.push_async_callback(runner.cleanup)
            await web.UnixSite(runner, self.socket).start()
            exits.callback(asyncio.create_task(self._tick()).cancel)
            if self._mesh is not None:
                await exits.enter_async_context(serving_through(self._mesh, self.socket))
                exits.callback(self.crash)
            self._exits = exits.pop_all()
        return self

    async def __aexit__(self, *_: object) -> None:
        for peer in self.peers:
            peer.is_draining = True
        await self._exits.aclose()

    def now(self) -> float:
        return time.time() + self._offset

    def advance(self, seconds: float) -> None:
        """Moves the clock of sleeps, timeouts, questions, actors' timers and `ctx.now()` in an actor."""
        self._offset += seconds
        self.work()

    async def settle(self, timeout: float = 60) -> None:
        """Waits until actors and runs have done all that they can do without the clock or the test."""
        deadline = time.monotonic() + timeout
        while True:
            self.work()
            for actor in (each for each in self.actors.values() if each.mailbox.spinning):
                problem = f"{actor.path} sets the timer '{actor.mailbox.spinning}' by the real clock, which is behind"
                raise AssertionError(f"{problem} that of the test; take the time from ctx.now()")
            busy = [path for path, actor in self.actors.items() if actor.is_busy]
            busy += [run.label for run in self.runs.values() if self._is_busy(run)]
            if not busy:
                return
            if time.monotonic() > deadline:
                raise AssertionError(f"still busy after {timeout:g} s: {', '.join(busy[:10])}")
            await asyncio.sleep(_SETTLE_SECONDS)

    async def elapse(self, seconds: float) -> None:
        """Like `advance`, but stops at each timer, delayed message and retry on the way, and settles there.

        await mesh.ask(Cart.at("ann").add("tea"))
        await node.elapse(3600)  # The reminder has fired, and whatever it sent has been processed.
        """
        offset = self._offset + seconds
        await self.settle()
        while (due := self._next_due() - time.time()) <= offset:
            self._offset = max(self._offset, due)
            await self.settle()
        self._offset = max(self._offset, offset)
        await self.settle()

    def crash_next_turn(self, actor: str | type[Actor[Any]], method: str | None = None) -> None:
        """Crashes the actor's next turn, or the next of one method, after its code has run and before it commits.

        The turn then runs again in a new activation, as it does after the death of a worker.
        """
        self._existing(actor).crashes.append(method)

    def state(self, actor: type[Actor[S]]) -> S:
        """What an actor has committed: `node.state(Account.at("ann")).balance`."""
        return cast(S, ActorRef._class_of(cast(ActorRef, actor)).model.load(self._existing(actor).state))

    def rows(self, actor: type[Actor[Any]], table: Table[K, V]) -> dict[K, V]:
        """The committed rows of a table, in order: `node.rows(Conversation.at("ann"), Conversation.messages)`."""
        spec = ActorRef._class_of(cast(ActorRef, actor)).tables[table]
        rows = self._existing(actor).tables.rows[spec.name]
        values = {key: spec.value.load(rows[key]["value"], rows[key].get("exact")) for key in sorted(rows, key=order)}
        return {cast(K, key if spec.key.is_tuple else key[0]): value for key, value in values.items()}

    def client(self, token: str) -> Mesh:
        """A client with a browser's rights: `async with node.client((await mesh.create_token(...)).token) as page:`."""
        client = Mesh(f"unix:{self.socket}")
        client._transport.find = lambda: [Address(socket=self.socket, token=token)]
        return client

    def crash(self) -> None:
        """Interrupts all runs that are executing, so that they are replayed."""
        for run in self.runs.values():
            run.interrupt()

    async def disconnect(self) -> None:
        """Closes the connections of all workers."""
        for peer in list(self.peers):
            await peer.socket.close()

    def passes(self, boundary: Boundary) -> bool:
        """Notes a boundary, and tells whether to crash there."""
        self.boundaries[boundary] = None
        if boundary != self._crash_at:
            return False
        self._crash_at = None
        return True

    def actor(self, path: str) -> FakeActor | None:
        """The actor at a path. Its `state` has the stored keys, which a test can assign before the first message."""
        path = _canonical(path)
        for pattern, name in self._patterns.items():
            if path not in self.actors and re.fullmatch(pattern, path):
                self.actors[path] = FakeActor(self, name, path)
        return self.actors.get(path)

    def work(self) -> None:
        """Fires timers, parks what only waits, and starts what can run."""
        for run in [run for run in self.runs.values() if run.outcome is None]:
            for key in [key for due, key in sorted(run.timers()) if due <= self.now()]:
                run.resolve(key, _EXPIRED[run.steps[key].frame["type"]])
            if run.due and run.due <= self.now() and not run.questions():
                run.stop(failure("timeout", f"the run of '{run.agent}' exceeded its timeout"))
            if run.peer is not None and run.awaited and run.is_idle:
                if run.peer.is_draining:
                    run.interrupt()
                elif time.monotonic() - run.active_at > self._park_after:
                    run.interrupt()
                    run.is_parked = True
            if run.outcome is None and run.peer is None and not run.is_parked and run.delay_end <= self.now():
                self._place(run)
        for actor in list(self.actors.values()):
            actor.work()

    def _existing(self, path: object) -> FakeActor:
        if (actor := self.actor(str(path))) is None:
            raise ValueError(f"no actor has the path {path}")
        return actor

    def _is_read(self, frame: Frame) -> bool:
        actor = self.actor(frame["path"])
        return actor is not None and frame.get("wait", True) and frame.get("method") in actor.rules.reads

    def _call_actor(self, run: FakeRun, key: str) -> None:
        call_from_run(self, run, key)

    def _is_busy(self, run: FakeRun) -> bool:
        can_begin = run.peer is not None or any(peer.serves(run.agent) for peer in self.peers)
        return run.outcome is None and can_begin and not _only_waits(run)

    def _next_due(self) -> float:
        runs = [run for run in self.runs.values() if run.outcome is None]
        times = [due for actor in self.actors.values() for due in actor.due_times()]
        times += [due for run in runs for due, _ in run.timers()]
        times += [due for run in runs for due in (run.delay_end, run.due) if due and due > self.now()]
        return min(times, default=math.inf)

    def _place(self, run: FakeRun) -> None:
        peers = [peer for peer in self.peers if peer.serves(run.agent)]
        if run.code is not None:
            own = [peer for peer in peers if version_of(peer.contract(run.agent)) == version_of(run.code)]
            if peers and not own and run.code.get("on_new_version") == "wait":
                return
            peers = own or peers
        if peers:
            if not run.attempts and (limit := self.contracts[run.agent].get("timeout_ms")):
                run.due = min(run.due or float("inf"), self.now() + limit / 1000)
            FakeAttempt(run).begin(min(peers, key=lambda peer: len(peer.work)))
        elif run.request.get("ephemeral") or any(run.agent in peer.inactive for peer in self.peers):
            run.end(failure("not_available", f"no worker serves '{run.agent}' at the moment"))

    async def _tick(self) -> None:
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            runs = [run for run in self.runs.values() if run.outcome is None]
            # A jump of the clock would end these turns at their timeout.
            is_quiet = not any(actor.is_busy and actor.rules.timeout < math.inf for actor in self.actors.values())
            is_quiet = is_quiet and self._skips_sleeps and all(map(_only_waits, runs))
            if self.pacing is not None and self.pacing.held:
                self.pacing.tick([run for run in runs if run.peer is not None])
            elif is_quiet and any(actor.keeps_someone_waiting for actor in self.actors.values()):
                self._offset += max(0, self._next_due() - self.now())
            elif is_quiet and not any(run.questions() for run in runs):
                sleeps = [due for run in runs for due, key in run.timers() if run.steps[key].frame["type"] == "sleep"]
                timers = [due for run in runs for due, _ in run.timers()]
                sleeps += [run.delay_end for run in runs if run.delay_end > self.now()]
                if sleeps:
                    self._offset += max(0, min(*timers, *sleeps, *(run.due or sleeps[0] for run in runs)) - self.now())
            self.work()

    async def _connect(self, request: web.Request) -> web.WebSocketResponse:
        socket = web.WebSocketResponse(max_msg_size=MESSAGE_BYTES_MAX)
        await socket.prepare(request)
        peer: Peer | None = None

        async def write(outbox: asyncio.Queue[str]) -> None:
            with contextlib.suppress(ConnectionError):
                while True:
                    await socket.send_str(await outbox.get())

        with contextlib.ExitStack() as exits:
            async for message in socket:
                for frame in map(json.loads, message.data.split("\n")):
                    self.frames.append(("worker", frame))
                    if peer is None:
                        peer = self._welcome(socket, frame)
                        exits.callback(self._detach, peer)
                        exits.callback(asyncio.create_task(write(peer.outbox)).cancel)
                    elif frame["type"] == "inactive":
                        peer.inactive = frame["agents"]
                    elif frame["type"] == "drain":
                        peer.is_draining = True
                    elif (work := peer.work.get(frame["id"])) is not None:
                        work.receive(frame)
                self.work()
        return socket

    def _welcome(self, socket: web.WebSocketResponse, hello: Frame) -> Peer:
        peer = Peer(lambda frame: self.frames.append(("node", frame)), socket, hello)
        self.peers.append(peer)
        self.contracts.update({agent["name"]: agent for agent in hello.get("agents", ())})
        for actor in hello.get("actors", ()):
            parts = (
                "[^/]+" if part.startswith("{") else re.escape(_canonical(part)) for part in actor["path"].split("/")
            )
            self._patterns["/".join(parts)] = actor["name"]
            self._actor_contracts[actor["name"]] = actor
            if "version" in actor:
                migrates = self._actor_versions[actor["name"]]
                migrates[actor["version"]] = migrates.get(actor["version"]) or actor.get("migrates", False)
        peer.send(
            {
                "type": "welcome",
                "protocol": 1,
                "node": "fake",
                "features": [
                    "deploys",
                    "chat",
                    "chat_options",
                    "approvers",
                    "search",
                    "undo_on_failure",
                    "flow_control",
                    "triggers",
                    "end_user",
                    "actor_methods",
                    "actor_tables",
                ],
            }
        )
        return peer

    def _detach(self, peer: Peer) -> None:
        self.peers.remove(peer)
        for work in list(peer.work.values()):
            work.interrupt()
            if isinstance(work, FakeAttempt) and work.run.request.get("ephemeral"):
                work.run.end(failure("agent_died", f"the worker of '{work.run.agent}' died"))


def _canonical(path: str) -> str:
    return "/".join(quote(unquote_to_bytes(segment), safe="") for segment in path.split("/"))


def _only_waits(run: FakeRun) -> bool:
    if run.delay_end > run.node.now():
        return True
    return run.is_parked or (bool(run.awaited) and run.is_idle and time.monotonic() - run.active_at > _QUIET_SECONDS)
