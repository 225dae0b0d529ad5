"""The events of actors, their positions, and the gaps of listeners and subscribers."""

import asyncio
import contextlib
import json
import os
import random
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from websockets.sync.client import ClientConnection, unix_connect

from access_support import AccessCase
from meshnode import ActorCall, AgentMesh
from repair_support import listed
from sdk_support import sockets, spawn_python
from support import PATIENCE, Mesh, MeshCase, Node, Spawned, wait_format, wait_until

from meshlocal import UnixConnection  # isort: skip


class Event(NamedTuple):
    kind: str
    position: str | None
    data: Any

    @classmethod
    def parse(cls, text: str) -> "Event":
        fields = dict(line.split(": ", 1) for line in text.split("\n") if line)
        return cls(fields["event"], fields.get("id"), json.loads(fields["data"]))


def serve_rooms(mesh: Mesh, nodes: list[Node], **environment: str) -> Spawned:
    for node in nodes:
        wait_format(node)
    file = Path(__file__).with_name("listened_actors.py")
    worker = spawn_python(mesh, "-m", "meshnode", "worker", file, MESHNODE_NODE=sockets(nodes), **environment)
    wait_until("the worker is attached", lambda: "serving" in worker.text() or worker.process.poll() is not None)
    assert worker.process.poll() is None, worker.text()
    return worker


@contextlib.contextmanager
def stream(node: Node, target: str, headers: dict[str, str] | None = None) -> Iterator[Iterator[Event]]:
    """The events of a response over HTTP, after its `ready`."""

    def events(response: Any) -> Iterator[Event]:
        while text := "".join(iter(lambda: response.readline().decode().removeprefix("\n"), "")):
            if not text.startswith(":"):
                yield Event.parse(text)

    with contextlib.closing(UnixConnection(node.data / "api.sock", PATIENCE)) as connection:
        connection.request("GET", target, headers=headers or {})
        with connection.getresponse() as response:
            assert response.status == 200, response.read()
            found = events(response)
            assert next(found).kind == "ready"
            yield found


def take(events: Iterator[Event], count: int) -> list[Any]:
    """The data of the next events, or the reason of a gap."""
    taken = [next(events) for _ in range(count)]
    return [event.data["reason" if event.kind == "gap" else "data"] for event in taken]


class Frames:
    """Listens over a client's connection."""

    def __init__(self, socket: ClientConnection) -> None:
        self.socket, self.texts, self.ends = socket, dict[int, str](), dict[int, Any]()
        self.unread = set[int]()

    def listen(self, number: int, target: str) -> None:
        self.texts[number] = ""
        self.socket.send(json.dumps({"id": number, "method": "GET", "path": target, "waits": True}))

    def receive(self) -> None:
        for frame in map(json.loads, str(self.socket.recv(PATIENCE)).split("\n")):
            if "text" in frame:
                self.texts[frame["id"]] += frame["text"]
                if frame["id"] not in self.unread:
                    self.socket.send(json.dumps({"id": frame["id"], "read": 1}))
            if "id" in frame and not frame.get("more"):
                self.ends[frame["id"]] = frame

    def events(self, number: int, count: int = 0) -> list[Event]:
        while self.texts[number].count("\n\n") < count:
            assert number not in self.ends, self.ends[number]
            self.receive()
        return [Event.parse(text) for text in self.texts[number].split("\n\n")[:-1]]


class Listeners(AccessCase):
    """The tests share one node."""

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.worker = serve_rooms(cls.mesh, cls.nodes)

    def setUp(self) -> None:
        self.path = "/rooms/" + self._testMethodName[5:45]

    def call(self, method: str, key: str | None = None, **arguments: Any) -> str:
        """Returns the position of the reply."""
        headers = {"Idempotency-Key": key} if key else {}
        response = self.node.request("POST", f"/v1/call{self.path}?method={method}", json.dumps(arguments), headers)
        self.assertEqual(response.status, 200, response.body)
        return str(response.headers["Meshnode-Position"])

    def listen(self, after: str | None = None) -> Iterator[Event]:
        return self.enterContext(stream(self.node, f"/v1/events{self.path}" + (f"?after={after}" if after else "")))

    def connect(self) -> Frames:
        socket = unix_connect(str(self.node.data / "api.sock"), "ws://node/v1/connect", max_size=None, max_queue=None)
        return Frames(self.enterContext(socket))

    def test_a_listener_goes_on_from_the_position_of_a_reply_or_an_event(self) -> None:
        empty, live = self.call("posts"), self.listen()
        first, third = self.call("post"), self.call("post", count=2)
        events = [next(live) for _ in range(3)]
        self.assertEqual([event.data for event in events], [{"name": "post", "data": n} for n in (1, 2, 3)])
        self.assertEqual([events[0].position, events[2].position, self.call("posts")], [first, third, third])
        now, resumed = self.listen(), self.listen(events[1].position)
        self.call("post")
        self.assertEqual([take(now, 1), take(resumed, 2), take(self.listen(empty), 4)], [[4], [3, 4], [1, 2, 3, 4]])
        with stream(self.node, f"/v1/events{self.path}?after={empty}", {"Last-Event-ID": third}) as reconnected:
            self.assertEqual(take(reconnected, 1), [4])

    def test_a_repeated_reply_has_the_position_of_its_own_turn(self) -> None:
        def calls() -> list[str]:
            quiet, slot = self.call("post", "quiet", count=0), f"~{'a' * 32}.0.1"
            return [
                quiet,
                self.call("post", "key"),
                self.call("post", slot),
                self.call("shout", "long", text="a", times=1),
            ]

        first = calls()
        self.call("post")
        self.assertEqual((calls(), len(set(first))), (first, 4))
        frames = self.connect()
        request = {"method": "POST", "path": f"/v1/call{self.path}?method=post", "headers": {"Idempotency-Key": "key"}}
        frames.socket.send(json.dumps({"id": 1, "body": {}, **request}))
        while not frames.ends:
            frames.receive()
        self.assertEqual(frames.ends[1]["headers"]["meshnode-position"], first[1])

    def test_events_that_are_not_kept_leave_with_a_reply_and_are_not_stored(self) -> None:
        start, live = self.call("posts"), self.listen()
        self.call("typing")
        self.assertEqual(next(live), Event("event", None, {"name": "typing", "data": "ann"}))
        self.assertEqual(self.node.request("POST", f"/v1/call{self.path}?method=refuse").status, 422)
        self.call("mix")
        version = self.node.request("GET", "/v1/state" + self.path).headers["ETag"]
        self.call("typing")
        self.assertEqual(self.node.request("GET", "/v1/state" + self.path).headers["ETag"], version)
        self.call("post")
        self.assertEqual(take(live, 5), ["before", 1, "after", "ann", 2])
        self.assertEqual(take(self.listen(start), 2), [1, 2])

    def test_a_listener_does_not_activate_its_actor(self) -> None:
        self.listen()
        self.assertEqual(listed(self.node, self.path), {})

    def test_only_the_newest_events_are_kept_also_when_their_number_shrinks(self) -> None:
        positions = [self.call("post") for _ in range(9)]
        for kept in "3", "5000":
            self.worker.process.terminate()
            self.worker.process.wait(PATIENCE)
            type(self).worker = serve_rooms(self.mesh, self.nodes, KEPT_EVENTS=kept)
            if kept == "3":
                live, positions = self.listen(), [*positions, self.call("post")]
                self.assertEqual(take(self.listen(positions[6]), 3), [8, 9, 10])
                late = self.listen(positions[5])
                self.assertEqual(next(late), Event("gap", positions[9], {"reason": "trimmed"}))
                self.call("post", count=5)
                self.assertEqual([take(late, 5), take(live, 6)], [[11, 12, 13, 14, 15], [10, 11, 12, 13, 14, 15]])

    def test_the_end_of_a_life_is_a_gap_for_every_earlier_position(self) -> None:
        unborn, live = self.call("posts"), self.listen()
        first = self.call("post")
        self.assertEqual(take(live, 1), [1])
        closed = self.call("close")
        self.assertEqual(sorted(take(live, 2)), ["bye", "new_life"])
        self.assertEqual([take(self.listen(each), 1) for each in (unborn, first)], [["new_life"]] * 2)
        self.call("post", count=2)
        self.assertEqual([take(self.listen(each), 1) for each in (unborn, first)], [["new_life"]] * 2)
        self.assertEqual([take(live, 2), take(self.listen(closed), 2)], [[1, 2]] * 2)
        self.assertEqual(self.node.request("DELETE", "/v1/state" + self.path).status // 100, 2)
        self.assertEqual(take(live, 1), ["new_life"])

    def test_a_restore_is_a_gap_although_the_numbers_come_again(self) -> None:
        self.call("post")
        backup, restored = self.mesh.folder / "backup", self.mesh.node("restored")
        self.succeed(self.node.command("backup", backup))
        lost = self.call("post")
        self.succeed(self.mesh.command("restore", backup, "--no-paused", "--data", restored.data))
        self.addCleanup(restored.start().stop)
        self.addCleanup(serve_rooms(self.mesh, [restored]).process.kill)
        self.assertEqual(restored.request("POST", f"/v1/call{self.path}?method=post", '{"count":2}').json, 3)
        with stream(restored, f"/v1/events{self.path}?after={lost}") as events:
            restored.request("POST", f"/v1/call{self.path}?method=post")
            self.assertEqual(take(events, 2), ["restored", 4])

    def test_wrong_positions_paths_and_roles_are_refused(self) -> None:
        position = self.call("post")
        changed = position.replace("-1-", "-2-")
        targets = [f"{self.path}?after={each}" for each in ("", "1", changed)] + [f"/rooms/other?after={position}"]
        self.assertEqual([self.node.request("GET", "/v1/events" + each).status for each in targets], [400] * 4)
        for path in "/nobody", "/meshnode/counter/a":
            self.assertEqual(self.node.request("GET", "/v1/events" + path).status, 404)
        self.fetch(self.key("observer"), "GET", "/v1/events" + self.path, status=403)
        with self.opened(self.key("worker"), "GET", "/v1/events" + self.path) as response:
            self.assertEqual(response.status, 200)

    def test_listeners_catch_up_in_pages_while_the_actor_goes_on(self) -> None:
        positions = [self.call("post", count=count) for count in (0, 1000, 1000, 100)]
        frames = self.connect()
        for number, position in enumerate(positions, 1):
            frames.listen(number, f"/v1/events{self.path}?after={position}")
            self.call("post")
        for number, start in enumerate((0, 1000, 2000, 2100), 1):
            events = frames.events(number, 2105 - start)
            self.assertEqual([event.data["data"] for event in events[1:]], list(range(start + 1, 2105)))

    def test_a_slow_listener_is_disconnected_and_resumes(self) -> None:
        frames, text = self.connect(), 'é"\\\n😀'
        frames.unread.add(1)
        for number in 1, 2:
            frames.listen(number, f"/v1/events{self.path}")
            start = frames.events(number, 1)[0].position
        for count in range(2, 9):
            self.call("shout", text=text, times=70_000)
            frames.events(2, count)
        while 1 not in frames.ends:
            frames.receive()
        self.assertEqual(frames.ends, {1: {"id": 1, "broken": True}})
        frames.listen(3, f"/v1/events{self.path}?after={frames.events(1)[-1].position}")
        expected = frames.events(2)
        self.assertTrue(frames.events(1) + frames.events(3, 9 - len(frames.events(1)))[1:] == expected)
        self.assertTrue(take(self.listen(start), 1) == [text * 70_000] == [expected[-1].data["data"]])


class ListenersUnderFaults(MeshCase):
    def test_listeners_miss_nothing_while_nodes_are_killed_and_subscribers_learn_of_gaps(self) -> None:
        """LISTENER_SEEDS=FIRST:COUNT gives it other seeds."""
        nodes = [self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.mesh.wait_replicas()
        serve_rooms(self.mesh, nodes)
        first, count = map(int, os.environ.get("LISTENER_SEEDS", "1:1").split(":"))
        for seed in range(first, first + count):
            with self.subTest(seed=seed):
                asyncio.run(asyncio.wait_for(self.post_and_kill(nodes, seed), 6 * PATIENCE))
        with stream(nodes[0], "/v1/subjects/news") as events:
            nodes[0].process.send_signal(signal.SIGSTOP)
            try:
                nodes[1].wait_until("alpha is dead", lambda: nodes[1].state_of("alpha") == "dead", poll=0.2)
                self.assertEqual(nodes[1].request("POST", "/v1/subjects/news", "lost").status, 204)
            finally:
                nodes[0].process.send_signal(signal.SIGCONT)
            self.assertEqual(next(events), Event("gap", None, {"reason": "unreachable"}))

    async def post_and_kill(self, nodes: list[Node], seed: int) -> None:
        chance, rooms = random.Random(seed), [f"/rooms/{seed}-{number}" for number in range(6)]
        posts, seen = dict.fromkeys(rooms, 0), dict[tuple[int, str], list[int]]()

        async def listen(client: AgentMesh, room: str, after: str, numbers: list[int]) -> None:
            async for event in client.events(room, after=after):
                numbers.append(event.data)
                if event.name == "last":
                    return

        async def post(client: AgentMesh, room: str, name: str = "post") -> None:
            call = ActorCall(room, "post", {"count": 1 if name == "last" else chance.randint(1, 3), "name": name})
            posts[room] = await client.ask(call, timeout=2 * PATIENCE)

        async def post_until(done: asyncio.Future[None], client: AgentMesh, room: str) -> None:
            while not done.done():
                await post(client, room)
                await asyncio.sleep(chance.uniform(0, 0.3))
            await post(client, room, "last")

        def wait_progress() -> None:
            before = dict(posts)
            wait_until("all rooms go on", lambda: all(posts[each] > before[each] + 3 for each in rooms), 2 * PATIENCE)

        def kill_two() -> None:
            for node in random.Random(seed).sample(nodes, 2):
                address = node.address
                wait_progress()
                node.kill()
                wait_progress()
                node.start("--bind", address)

        async with contextlib.AsyncExitStack() as stack:
            # Each client begins at another node.
            clients = [await stack.enter_async_context(AgentMesh(sockets(nodes[n:] + nodes[:n]))) for n in range(3)]
            tasks = []
            for room in rooms:
                _, start = await clients[0].ask(ActorCall(room, "posts", {}), with_position=True)
                tasks += [listen(each, room, start, seen.setdefault((n, room), [])) for n, each in enumerate(clients)]
            faults = asyncio.ensure_future(asyncio.to_thread(kill_two))
            await asyncio.gather(faults, *tasks, *(post_until(faults, chance.choice(clients), room) for room in rooms))
        self.assertEqual(seen, {(n, room): list(range(1, posts[room] + 1)) for n, room in seen})
