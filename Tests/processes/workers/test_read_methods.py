"""What makes the calls of methods quick, on a real node: reads, calls that run before they are stored, turns ahead."""

import asyncio
import itertools
import json
import logging
from dataclasses import dataclass, field

from agent_support import AgentCase
from sdk_support import eventually, start_worker, with_mesh
from worker_tap import Tap

# isort: split
from meshnode import Actor, AgentMesh, HandlerError, MeshError, method

logging.getLogger("meshnode").setLevel(logging.CRITICAL)
BURST = range(24)
MIDDLE = 12
DOOMED_WORKER = """
import asyncio
from dataclasses import dataclass, field
from meshnode import Actor, Mesh, method

mesh = Mesh()

@dataclass
class Notes:
    numbers: list[int] = field(default_factory=list)

@mesh.actor("/killed/{id}", name="killed", retry=1)
class Diary(Actor[Notes]):
    @method
    async def note(self, number: int, act: str = "") -> None:
        if act == "hang":
            await asyncio.Event().wait()
        self.state.numbers.append(number)
"""


@dataclass
class Notes:
    numbers: list[int] = field(default_factory=list)


class Diaries:
    """A class whose messages have one attempt, so a message that is charged with a fault becomes a dead letter."""

    def __init__(self, mesh, prefix, **options):
        self.gate, self.failures = asyncio.Event(), 0
        self.seen = []
        """The message id of each try of `note`."""
        outer = self

        @mesh.actor(f"/{prefix}/{{id}}", name=prefix, retry=1, **options)
        class Diary(Actor[Notes]):
            @method
            async def note(self, number: int, act: str = "") -> str:
                outer.seen.append(self.ctx.message_id)
                self.state.numbers.append(number)
                await outer.act(act, self)
                return self.ctx.message_id

            @method(readonly=True)
            async def numbers(self, act: str = "") -> list[int]:
                await outer.act(act, self)
                return self.state.numbers

        self.at = Diary.at

    async def act(self, act, diary):
        match act:
            case "wait":
                await self.gate.wait()
            case "hang":
                await asyncio.Event().wait()
            case "dawdle":
                await asyncio.sleep(0.7)
            case "fail" if self.failures:
                self.failures -= 1
                raise ConnectionError("the database is down")
            case "write":
                diary.state.numbers.clear()
            case "arm":
                diary.ctx.set_timer("late", diary.me.note(-1), after=0)
            case "disarm":
                diary.ctx.cancel_timer("late")
                diary.ctx.set_timer("last", diary.me.note(-2), after=0)


class DiaryCase(AgentCase):
    async def read(self, path):
        return await asyncio.to_thread(self.get, path)

    async def state(self, path):
        records = (await self.read(f"/v1/state{path}"))["records"]
        return {each["key"]: each["value"] for each in records if each["type"] == "state"}

    async def failure(self, awaitable):
        with self.assertRaises(MeshError) as caught:
            await awaitable
        return caught.exception


class ReadsAndCalls(DiaryCase):
    async def applied(self, path):
        partition = (await self.read(f"/v1/explain{path}"))["partition"]
        partitions = (await self.read("/v1/partitions/verify"))["partitions"]
        return next(each["replicas"][0]["applied"] for each in partitions if each["partition"] == partition)

    @with_mesh
    async def test_a_call_is_one_entry_and_a_read_none(self, mesh):
        diary = Diaries(mesh, "counted").at("a")

        async def five_take(entries, call):
            """A call that takes over 100 ms is stored before its turn, so a busy machine may need another round."""
            before = await self.applied(str(diary))
            for _ in range(5):
                await mesh.ask(call())
            return await self.applied(str(diary)) - before == entries

        async with mesh:
            await eventually(lambda: five_take(5, lambda: diary.note(1)))
            await eventually(lambda: five_take(0, diary.numbers))

    @with_mesh
    async def test_a_read_ignores_its_key_and_cannot_write(self, mesh):
        diary = Diaries(mesh, "read").at("a")
        async with mesh:
            self.assertEqual(await mesh.ask(diary.numbers(), idempotency_key="same"), [])
            self.assertEqual(await self.state("/read/a"), {})
            await mesh.ask(diary.note(1), idempotency_key="same")
            error = await self.failure(mesh.ask(diary.numbers("write"), idempotency_key="same"))
            self.assertEqual((type(error), error.code), (MeshError, "read_only"))
            self.assertEqual(await mesh.ask(diary.numbers(), idempotency_key="same"), [1])

    @with_mesh
    async def test_a_read_waits_behind_acknowledged_sends(self, mesh):
        diary = (diaries := Diaries(mesh, "behind")).at("a")
        async with mesh:
            for number in range(4):
                await mesh.tell(diary.note(number, "wait"))
            reading = asyncio.create_task(mesh.ask(diary.numbers()))
            done, _ = await asyncio.wait([reading], timeout=0.3)
            diaries.gate.set()
            self.assertEqual((done, await reading), (set(), [0, 1, 2, 3]))

    @with_mesh
    async def test_a_read_lets_migrate_commit_first(self, old):
        Diaries(old, "migrated", version="1")
        new, versions = AgentMesh(data=self.node.data, drain_timeout=2), []

        @new.actor("/migrated/{id}", name="migrated", version="2")
        class Doubled(Actor[Notes]):
            def migrate(self, state, from_version):
                versions.append(from_version)
                return {"numbers": state["numbers"] * 2}

            @method(readonly=True)
            async def numbers(self) -> list[int]:
                return self.state.numbers

        async with old:
            await old.ask("/migrated/a", {"$method": "note", "args": {"number": 7}})
        async with new:
            for _ in range(2):
                self.assertEqual(await new.ask(Doubled.at("a").numbers()), [7, 7])
                self.assertEqual(await self.state("/migrated/a"), {"numbers": [7, 7], "$version": "2"})
        self.assertEqual(versions, ["1"])

    @with_mesh
    async def test_a_key_names_its_message_and_reaches_the_handler_again_only_after_a_fault(self, mesh):
        diaries = Diaries(mesh, "keyed")

        async def call(key):
            arguments = json.dumps({"number": 1, "act": "fail"}), {"Idempotency-Key": key}
            return await asyncio.to_thread(self.node.request, "POST", "/v1/call/keyed/a?method=note", *arguments)

        async with mesh:
            diaries.failures = 1
            self.assertEqual((await call("one")).json["error"]["code"], "handler_failed")
            responses = [await call(key) for key in ("one", "one", "two")]
            one, _, two = ids = [each.headers["Meshnode-Message-Id"] for each in responses]
            self.assertEqual((ids, [each.json for each in responses]), ([one, one, two],) * 2)
            self.assertEqual(diaries.seen, [one, one, two])
            self.assertNotEqual(one, two)
            self.assertEqual(await mesh.ask(diaries.at("a").numbers()), [1, 1])

    @with_mesh
    async def test_the_fault_of_a_read_reaches_its_caller(self, mesh):
        diary = (diaries := Diaries(mesh, "faulty")).at("a")
        async with mesh:
            diaries.failures = 1
            self.assertIsInstance(await self.failure(mesh.ask(diary.numbers("fail"))), HandlerError)
            self.assertEqual(await mesh.ask(diary.numbers("fail")), [])


class TurnsAhead(DiaryCase):
    """A node sends turns ahead only while they are quick. So each test goes on with a new actor until it has."""

    def setUp(self):
        self.tap = Tap(self.node, self.mesh.folder / f"t{len(list(self.mesh.folder.iterdir()))}")
        self.addCleanup(self.tap.close)
        self.worker = AgentMesh(data=self.tap.data, drain_timeout=2)

    async def burst(self, path, acts):
        """Puts all messages into the mailbox at once."""
        bodies = [{"$method": "note", "args": {"number": each, "act": acts.get(each, "")}} for each in BURST]
        batch = "\n".join(json.dumps(each, separators=(",", ":")) for each in bodies)
        headers = {"Meshnode-Batch": "lines"}
        response = await asyncio.to_thread(self.node.request, "POST", f"/v1/send{path}", batch, headers)
        self.assertEqual(response.status, 202, response.body)

    def first_turn(self, path, number):
        for frame in self.tap.of("node", "turn"):
            if frame["message"]["path"] == path and frame["message"]["body"]["args"].get("number") == number:
                return frame
        return {}

    async def assert_only_lost(self, mesh, path, lost):
        numbers = await mesh.ask(path, {"$method": "numbers", "args": {}})
        self.assertEqual([each for each in numbers if each >= 0], [each for each in BURST if each not in lost])
        letters = (await self.read(f"/v1/deadletters?prefix={path}"))["dead_letters"]
        self.assertEqual(len(letters), len(lost), letters)

    async def check_burst(self, mesh, prefix, acts, lost):
        """Returns the path of an actor that got the message after the last act ahead."""
        for id in itertools.count():
            await self.burst(path := f"/{prefix}/{id:03}", acts)
            await self.assert_only_lost(mesh, path, lost)
            if self.first_turn(path, max(acts) + 1).get("ahead"):
                return path

    @with_mesh
    async def test_a_fault_charges_no_later_message(self, mesh):
        Diaries(self.worker, "failing").failures = 1000
        async with self.worker:
            await self.check_burst(mesh, "failing", {MIDDLE: "fail"}, lost=[MIDDLE])

    @with_mesh
    async def test_a_timeout_charges_no_later_message(self, mesh):
        Diaries(self.worker, "hanging", timeout=2)
        async with self.worker:
            await self.check_burst(mesh, "hanging", {MIDDLE: "hang"}, lost=[MIDDLE])

    @with_mesh
    async def test_the_timeout_of_a_queued_turn_starts_when_it_begins(self, mesh):
        diaries = Diaries(self.worker, "dawdling", timeout=2)
        async with self.worker:
            await self.check_burst(mesh, "dawdling", dict.fromkeys(range(MIDDLE, MIDDLE + 4), "dawdle"), lost=[])
        self.assertEqual(len(diaries.seen), len(set(diaries.seen)))

    @with_mesh
    async def test_a_timer_that_a_turn_ahead_cancels_does_not_fire(self, mesh):
        Diaries(self.worker, "alarms")

        async def ticks():
            return [each for each in (await self.state(path))["numbers"] if each < 0]

        async with self.worker:
            path = await self.check_burst(mesh, "alarms", {MIDDLE: "arm", MIDDLE + 1: "disarm"}, lost=[])
            self.assertEqual(await eventually(ticks), [-2])

    @with_mesh
    async def test_a_killed_worker_charges_no_later_message(self, mesh):
        (source := self.mesh.folder / "doomed.py").write_text(DOOMED_WORKER)
        doomed = await asyncio.to_thread(start_worker, self.mesh, [self.tap], source)

        async def has_reached_the_middle():
            return len((await self.state(path)).get("numbers", ())) == MIDDLE

        for id in itertools.count():
            await self.burst(path := f"/killed/{id:03}", {MIDDLE: "hang"})
            await eventually(has_reached_the_middle)
            if self.first_turn(path, MIDDLE + 1).get("ahead"):
                break
        doomed.process.kill()
        Diaries(mesh, "killed", timeout=2)
        async with mesh:
            await self.assert_only_lost(mesh, path, [MIDDLE])
