"""The node's side of tables, for actors whose worker is at their leader and for actors whose worker is not."""

import asyncio
import contextlib
import itertools
import json
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path
from zoneinfo import ZoneInfo

from sdk_support import start_worker
from support import PATIENCE, Mesh, MeshCase, wait_until

# isort: split
import aiohttp

TEXTS = ["", "a", "a\0", "ab", "b", "\uffff", "\U00010000"]
NUMBERS = [1 - 2**53, -1, 0, 2, 10, 256]
NAMES = itertools.count()


def selected(rows, after=None, before=None, prefix=None, reverse=False, limit=None):
    def matches(key):
        has_prefix = (
            key[0].startswith(prefix) if isinstance(prefix, str) else key[: len(prefix or [])] == (prefix or [])
        )
        return has_prefix and (not after or key[: len(after)] > after) and (not before or key < before)

    return sorted(([list(key), value] for key, value in rows.items() if matches(list(key))), reverse=reverse)[:limit]


def draw_key(chance):
    return [chance.choice(TEXTS), chance.choice(NUMBERS)]


def draw_query(chance):
    query = {name: draw_key(chance)[: chance.randint(1, 2)] for name in ("after", "before", "prefix")}
    if chance.random() < 0.5:
        query["prefix"] = chance.choice(TEXTS)
    query |= {"reverse": True, "limit": chance.randint(1, 6)}
    return {name: value for name, value in query.items() if chance.random() < 0.4}


class Tables(MeshCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.alpha, cls.beta = cls.mesh.create("alpha"), cls.mesh.join("beta")
        cls.mesh.wait_settled()
        start_worker(cls.mesh, [cls.beta], Path(__file__).with_name("book_actors.py"))

    def setUp(self):
        """Replaces MeshCase's mesh for each test."""

    def led_by(self, node, kind="books"):
        paths = (f"/{kind}/{number}" for number in NAMES)
        return next(path for path in paths if node.request("GET", f"/v1/explain{path}").json.get("leader") == node.name)

    def books(self):
        return [self.led_by(self.alpha), self.led_by(self.beta)]

    def ask(self, path, method, **arguments):
        headers = {"Meshnode-Deadline-Ms": str(PATIENCE * 1000)}
        return self.beta.request("POST", f"/v1/call{path}?method={method}", json.dumps(arguments), headers)

    def call(self, path, method, **arguments):
        response = self.ask(path, method, **arguments)
        self.assertEqual(response.status, 200, response.body)
        return response.json

    def test_an_import_refuses_a_key_of_another_type(self):
        self.beta.wait_until("the gate is open", lambda: self.beta.request("GET", "/v1/exists/books/x").status == 200)
        rows = {"/books/wrong": "1", "/books/right": 1, "/nothing/a": 1}
        pieces = [
            {"path": path, "records": [{"type": "row", "table": "pages", "key": key, "value": "a"}]}
            for path, key in rows.items()
        ]
        refused = self.beta.request("POST", "/v1/import", json.dumps(pieces)).json["refused"]
        self.assertEqual([each["index"] for each in refused], [0, 2])
        self.assertIn("does not have the table's type, integer", refused[0]["reason"])

    def test_lists_agree_with_a_model(self):
        chance = random.Random(1)
        for path in self.books():
            rows = {}
            for number in range(15):
                writes = [
                    [draw_key(chance), chance.choice([number, number, None])] for _ in range(chance.randrange(12))
                ]
                rows = {k: v for k, v in (rows | {tuple(key): value for key, value in writes}).items() if v is not None}
                queries = [draw_query(chance) for _ in range(10)]
                found = self.call(path, "edit", writes=writes, queries=queries)
                self.assertEqual(found, [selected(rows, **query) for query in queries], queries)

    def test_a_list_spans_pages_also_if_the_turn_has_deleted_one(self):
        for path in self.books():
            for key in range(7):
                self.call(path, "fill", first=key, count=1, size=300_000)
            self.assertEqual(self.call(path, "trim", keys=[], reverse=True), [6, 5, 4, 3, 2])
            self.assertEqual(self.call(path, "trim", keys=[0, 1, 2], reverse=False), [3, 4, 5, 6])
            self.assertEqual([self.call(path, "size", key=key) for key in (2, 3)], [0, 300_000])

    def test_a_read_sees_the_turns_that_ran_just_before(self):
        for path in self.books():
            with ThreadPoolExecutor(16) as pool:
                counts = pool.map(self.call, [path] * 64, ["count"] * 64)
                self.assertEqual(sorted(counts), list(range(1, 65)))

    def test_an_oversized_turn_fails_and_names_its_cause(self):
        turns = [
            ("note", {"transcript": 1 << 20, "summary": 0}, "'transcript'"),
            ("note", {"transcript": 500_000, "summary": 600_000}, "'summary'"),
            ("fill", {"first": 0, "count": 3, "size": 400_000}, "pages"),
        ]
        for path, (method, arguments, name) in itertools.product(self.books(), turns):
            response = self.ask(path, method, **arguments)
            self.assertIn(response.status, (422, 502), response.body)
            self.assertIn(name, response.json["error"]["message"])
            self.assertRegex(response.json["error"]["hint"], "table|turn")
            self.assertEqual(self.call(path, "size", key=0), 0)

    def test_the_wait_for_a_leader_is_no_timeout_and_no_attempt(self):
        path, marker = self.led_by(self.alpha, "waiters"), self.mesh.folder / "read"
        with ThreadPoolExecutor(1) as pool:
            call = pool.submit(self.call, path, "read", marker=str(marker))
            wait_until("the turn has begun", marker.with_suffix(".begun").exists, poll=0.01)
            self.alpha.process.send_signal(signal.SIGSTOP)
            try:
                marker.with_suffix(".go").touch()
                time.sleep(2.2)  # the actor's timeout is 2 s
            finally:
                self.alpha.process.send_signal(signal.SIGCONT)
            call.result()
        self.mesh.wait_settled()

    def test_a_cron_timer_keeps_its_time_zone(self):
        def timer(path):
            [found] = [r for r in self.beta.request("GET", f"/v1/state{path}").json["records"] if r["type"] == "timer"]
            return found

        daily, often = self.books()
        self.call(daily, "plan", cron="0 9 * * *", timezone="Asia/Kathmandu")
        self.assertEqual((timer(daily)["cron"], timer(daily)["timezone"]), ("0 9 * * *", "Asia/Kathmandu"))
        due = datetime.fromtimestamp(timer(daily)["due_ms"] / 1000, ZoneInfo("Asia/Kathmandu"))
        self.assertEqual((due.hour, due.minute), (9, 0))
        # The leader computes the later times. In UTC the next one would be hours away.
        hour = datetime.now(ZoneInfo("Asia/Kathmandu")).hour
        self.call(often, "plan", cron=f"* * {hour},{(hour + 1) % 24} * * *", timezone="Asia/Kathmandu")
        wait_until("it has ticked twice", lambda: len(self.call(often, "trim", keys=[], reverse=False)) > 1)

    @contextlib.asynccontextmanager
    async def raw_worker(self, *tables):
        methods = [{"name": "write"}, {"name": "peek", "readonly": True}]
        actor = {"name": "raw", "path": "/raw/{id}", "methods": methods, "tables": tables, "retry": {"attempts": 1}}
        connector = aiohttp.UnixConnector(str(self.beta.data / "api.sock"))
        async with (
            aiohttp.ClientSession(connector=connector) as session,
            session.ws_connect("http://node/v1/workers/connect") as socket,
        ):
            await socket.send_json({"type": "hello", "protocol": 1, "instance": f"raw{next(NAMES)}", "actors": [actor]})
            yield socket, await socket.receive_json()

    async def serve(self, socket):
        """A call's arguments have the members of a read, or of the answer."""
        async for message in socket:
            for frame in map(json.loads, message.data.splitlines()):
                head = {"type": "answer", "id": frame["id"]}
                if frame["type"] == "stop":
                    await socket.send_json(head | {"type": "stopped"})
                elif frame["type"] == "turn":
                    turn, arguments = frame["message"]["id"], frame["message"]["body"]["args"]
                    if "read" in arguments:
                        await socket.send_json(head | {"type": "read", "message": turn, "read": 1} | arguments["read"])
                    else:
                        await socket.send_json(head | {"answer": {"id": turn} | arguments})
                elif frame["type"] == "rows":
                    await socket.send_json(head | {"answer": {"id": turn, "reply": frame}})

    def check_frames(self, path):
        row = {"table": "t", "key": 1, "value": None}
        for method, answer, error in [
            ("write", {"rows": [row | {"table": "$events"}]}, "does not declare"),
            ("write", {"rows": [row | {"key": "1"}]}, "the table's type, integer"),
            ("write", {"rows": [row | {"key": 2**53}]}, "within 2\\^53"),
            ("write", {"rows": [row | {"delete": True}]}, "either a 'value' or 'delete'"),
            ("write", {"rows": [row, row]}, "appears twice"),
            ("write", {"rows": [row], "error": {"code": "a", "message": "b"}}, "a failed turn cannot change"),
            ("write", {"rows": [row | {"key": key} for key in range(1025)]}, "the table 't'.* 1025"),
            ("peek", {"rows": [row]}, "read-only method"),
        ]:
            self.assertRegex(self.ask(path, method, **answer).json["error"]["message"], error)
        self.call(path, "write", rows=[row | {"key": 2, "version": "7", "exact": {"a": 1}}])
        stored = {"key": 2, "value": None, "version": "7", "exact": {"a": 1}}
        self.assertEqual(self.call(path, "peek", read={"table": "t", "list": {}})["rows"], [stored])
        for read, error in [
            ({"table": "$events", "key": 1}, "does not declare"),
            ({"table": "t", "list": {"prefix": "a"}}, "the table's type"),
            ({"table": "t", "list": {"from": 1}}, "unknown member 'from'"),
            ({"table": "t", "key": 1, "message": "0" * 32}, "running turn"),
        ]:
            self.assertIn(error, self.call(path, "peek", read=read)["error"]["message"])
        timers = [{"name": "a", "every_ms": 3_600_000}, {"name": "b", "cron": "@yearly", "timezone": "Europe/Berlin"}]
        self.call(path, "write", timers=timers, send=[{"to": path, "after_ms": 3_600_000}])
        listed = self.call(path, "peek", read={"timers": True})["timers"]
        self.assertTrue(all(each.pop("due_ms") > time.time() * 1000 for each in listed))
        self.assertEqual(listed, timers)

    def test_the_node_checks_declarations_writes_and_reads(self):
        table = {"name": "t", "key": "integer"}

        async def refusal(*tables):
            async with self.raw_worker(*tables) as (_, frame):
                return frame.get("error", {}).get("message")

        async def main():
            self.assertIn("needs a name", await refusal(table | {"name": "$events"}))
            self.assertIn("must be integer, string", await refusal(table | {"key": "float"}))
            self.assertIn("the same name", await refusal(table, table))
            async with self.raw_worker(table) as (socket, welcome):
                self.assertIn("actor_tables", welcome["features"])
                worker = asyncio.create_task(self.serve(socket))
                await asyncio.to_thread(self.check_frames, self.led_by(self.alpha, "raw"))
                worker.cancel()
            types = {each["name"]: each for each in self.beta.request("GET", "/v1/actor-types").json["types"]}
            self.assertEqual(types["raw"]["tables"], [table])
            # The rows outlast code without the table.
            self.assertIsNone(await refusal())
            self.assertIn("has keys of the type integer", await refusal(table | {"key": "string"}))

        asyncio.run(main())
