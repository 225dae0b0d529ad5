"""The callers of actors, API keys with paths, and all that a browser's token for actors reaches."""

import contextlib
import json
import pathlib
import re
import sys
from collections.abc import Iterator
from typing import Any

from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from access_support import AccessCase, Frames
from agent_support import NUMBERS
from scripted import Call
from sdk_support import sockets, spawn_python, start_worker
from support import PATIENCE, Spawned, wait_until

WORKER = pathlib.Path(__file__).with_name("room_actors.py")
PAGE = "https://shop.example"
CONNECTIONS = 16
DOOR = """
import os, pathlib
from pydantic import BaseModel
from meshnode import Actor, Mesh, method
mesh, is_open = Mesh(), os.environ["OPEN"] == "yes"
class Empty(BaseModel):
    pass
@mesh.actor("/doors/{name}", watchable=is_open)
class Door(Actor[Empty]):
    @method(browser=is_open)
    async def knock(self) -> None:
        pathlib.Path(f"knocked-{self.ctx.caller.user}").touch()
"""
KNOCKING = """
import json, pathlib, sys
for message in map(json.loads, sys.stdin):
    pathlib.Path(sys.argv[1]).touch()
    print(json.dumps({"id": message["id"], "reply": None}), flush=True)
"""
READS = ("watch", "events", "exists")
RUN_READS = ["", "/events", "/steps", "/steps/{key}", "/files/{index}"]
RUN_READS += [f"/workspace{end}" for end in ("", "/file", "/archive", "/diff")]
# A token for actors reaches these routes, and those that need no credential.
OPEN = {("GET", f"/v1/runs/{{id}}{end}") for end in RUN_READS} | {
    ("POST", "/v1/runs/{id}/resume"),
    ("POST", "/v1/call/{path}"),
    ("POST", "/v1/send/{path}"),
    ("GET", "/v1/watch/{path}"),
    ("GET", "/v1/events/{path}"),
    ("GET", "/v1/connect"),
}


def shape(path: str) -> str:
    return re.sub(r"\{\w+\}|\*\*", "{}", path)


class Rooms(AccessCase):
    @classmethod
    def flags(cls) -> list[Any]:
        return ["--cors-origin", PAGE, "--max-connections", CONNECTIONS]

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        start_worker(cls.mesh, cls.nodes, WORKER)

    def setUp(self) -> None:
        super().setUp()
        self.name = f"r{next(NUMBERS)}"
        self.room, self.other = f"/rooms/acme/{self.name}", f"/rooms/acme/{self.name}-other"
        self.backend = self.key(paths=["/rooms/acme/*", "/vaults/*", "/doors/*"])

    def token(self, user: str = "ann", actors: list[Any] | None = None, key: str = "", **fields: Any) -> str:
        body = {"actors": actors or [self.room], "user": user, **fields}
        return self.fetch(key or self.backend, "POST", "/v1/tokens", body).json["token"]

    def call(
        self,
        key: str,
        method: str,
        status: int = 200,
        at: str = "",
        headers: Any = None,
        verb: str = "call",
        **args: Any,
    ) -> Any:
        return self.fetch(
            key, "POST", f"/v1/{verb}{at or self.room}?method={method}", args, status, headers=headers
        ).json

    def callers(self, at: str = "", count: int = 0) -> list[Any]:
        def read() -> Any:
            return self.request("POST", f"/v1/call{at or self.room}?method=callers", {})

        wait_until(f"{count} messages have arrived", lambda: len(read()) >= count)
        return read()

    def dead_letters(self, path: str, count: int) -> list[Any]:
        def read() -> Any:
            return self.get(f"/v1/deadletters?prefix={path}")["dead_letters"]

        wait_until(f"{path} has {count} dead letters", lambda: len(read()) >= count)
        return read()

    def begin(self, key: str, agent: str, input: Any = None, at: str = "") -> str:
        run = self.call(key, "begin", at=at, agent=agent, input=input)
        wait_until("the run exists", lambda: self.node.request("GET", f"/v1/runs/{run}").status == 200)
        return run

    def flow(self, steps: Any) -> str:
        name = f"flow{next(NUMBERS)}"
        self.apply_as(None, "Flow", name, {"flow": steps})
        return name

    @contextlib.contextmanager
    def page(self, token: str | None = None, origin: Any = PAGE) -> Iterator[Frames]:
        """A connection as a browser opens it."""
        url = "ws" + self.url.removeprefix("http") + "/v1/connect"
        with connect(url, origin=origin, proxy=None, open_timeout=PATIENCE) as socket:
            frames = Frames(socket)
            if token:
                self.assertIs(self.renew(frames, token)["authorized"], True)
            yield frames

    def renew(self, frames: Frames, token: str) -> Any:
        frames.socket.send(json.dumps({"token": token}))
        return frames.receive()

    def frame(self, method: str, at: str = "") -> dict[str, Any]:
        return {"method": "POST", "path": f"/v1/call{at or self.room}?method={method}", "body": {}}

    def both(self, token: str, frames: Frames, method: str, path: str, text: str = "", headers: Any = None) -> int:
        """The status of a request, which must be the same over HTTP and in a frame."""
        status = self.fetch(token, method, path, text.encode(), None, headers=headers).status
        [answer] = frames.ask({"method": method, "path": path, "text": text, "headers": headers or {}})
        self.assertEqual(answer["status"], status, f"{method} {path} {text}")
        return status

    # Callers

    def test_an_actor_knows_who_calls(self) -> None:
        backend, claims = self.name_of(self.backend), {"role": "é\n", "big": 2**70}
        ann = {"name": backend, "user": "ann", "claims": claims}
        token = self.token(claims=claims)
        posing = {"$method": "post", "args": {}, "caller": {"actor": "/rooms/acme/boss"}}
        self.request("POST", f"/v1/call{self.room}", posing)
        self.call(self.backend, "post", headers={"Meshnode-Sender": "rooms/acme/boss"})
        self.call(self.backend, "post", 400, headers={"Meshnode-Sender": "/rooms/acme/boss"})
        self.call(token, "post")
        with self.page(token) as frames, self.page(self.backend) as own:
            frames.ask(self.frame("post"))
            own.ask(self.frame("post"))
        lines = b'{"$method":"post"}\n{"$method": "post", "args": {}}'
        self.fetch(token, "POST", f"/v1/send{self.room}", lines, 202, headers={"Meshnode-Batch": "lines"})
        self.call(self.backend, "post", 202, verb="send", headers={"Meshnode-Delay-Ms": "1"})
        self.callers(count=8)
        self.call(self.backend, "forward", at=self.other, name=self.name)
        self.callers(count=9)
        run = self.ask("visit", self.name)["id"]
        key = {"name": backend}
        self.assertEqual(self.callers(), [{}, key, ann, ann, key, ann, ann, key, {"actor": self.other}, {"run": run}])

    def test_a_replayed_dead_letter_has_its_caller(self) -> None:
        self.call(self.token(), "post", 202, verb="send", needs=self.name)
        self.call(self.backend, "forward", at=self.other, name=self.name, needs=self.name)
        letters = self.dead_letters(self.room, 2)
        (self.mesh.folder / self.name).touch()
        self.request("POST", "/v1/deadletters/replay", {"ids": [letter["id"] for letter in letters]})
        expected = [{"name": self.name_of(self.backend), "user": "ann"}, {"actor": self.other}]
        self.assertCountEqual(self.callers(count=2), expected)

    def test_a_run_that_a_turn_starts_acts_for_the_caller_who_may_read_it(self) -> None:
        stranger, backend = self.key(paths=["/rooms/acme/*"]), self.name_of(self.backend)
        run, tokens = self.begin(self.backend, "visit", self.name), self.begin(self.token(), "visit", self.name)
        views = [self.wait_run(run), self.wait_run(tokens)]
        self.assertEqual([(each["output"], each.get("owner")) for each in views], [(backend, None), (None, None)])
        self.assertEqual([each.get("user") for each in views], [None, "ann"])
        self.assertEqual(self.fetch(self.backend, "GET", f"/v1/runs/{run}").json["output"], backend)
        self.fetch(stranger, "GET", f"/v1/runs/{run}", status=404)
        for method, end in ("DELETE", ""), ("POST", "/cancel"), ("POST", "/retry"):
            self.fetch(self.backend, method, f"/v1/runs/{run}{end}", status=404)
        tool = {"type": "actor", "path": "/rooms/acme/{owner}", "methods": ["post"]}
        agent = self.agent(self.model([Call("post", {})], ["Done."]), tools=[tool])
        run = self.begin(self.backend, agent, "hi")
        self.assertEqual(self.callers(f"/rooms/acme/{backend}", 1), [{"run": run}])

    # Keys with paths

    def test_a_key_erases_no_runs_of_actors_beyond_its_paths(self) -> None:
        token = self.token("kim", actors=[self.room, self.other])
        runs = [self.begin(token, "visit", self.name, at=room) for room in (self.room, self.other)]
        for run in runs:
            self.wait_run(run)
        erased = self.fetch(self.key(paths=[self.room]), "DELETE", "/v1/users/kim").json
        self.assertEqual([self.node.request("GET", f"/v1/runs/{run}").status for run in runs], [404, 200])
        self.assertEqual((erased["runs"], erased["other_owners"]), (1, [""]))

    def test_a_key_reaches_only_its_paths_and_its_tokens_no_more(self) -> None:
        created = self.node.command("apikey", "create", self.name, "--paths", "/rooms/acme/*", "--agents", "none")
        key = self.succeed(created).stdout.strip()
        self.assertEqual(self.fetch(key, "GET", "/v1/whoami").json["paths"], ["/rooms/acme/*"])
        self.assertIn("/rooms/acme/*", self.succeed(self.node.command("apikey", "list")).stdout)
        key = self.key(name=self.name, replace=True)
        self.call(key, "wipe")
        with self.page(key) as frames:
            for path in "/rooms/evil/a", "/rooms/acme", "/rooms/acme/a/b", "/rooms/acme%2Fa/b", "/meshnode/echo/a":
                for method, verb in ("POST", "call"), ("POST", "send"), *(("GET", each) for each in READS):
                    self.assertEqual(self.both(key, frames, method, f"/v1/{verb}{path}"), 403, path)
        self.fetch(key, "GET", "/v1/kv", status=403)
        self.assertIs(self.fetch(key, "GET", f"/v1/exists{self.room}").json["exists"], True)
        listed = self.fetch(key, "GET", f"/v1/states?pattern={self.room}").json["actors"]
        self.assertEqual([each["path"] for each in listed], [self.room])
        for query in "", "?pattern=/rooms/*/*", "?pattern=/rooms/acme/*&pattern=/vaults/*":
            self.fetch(key, "GET", f"/v1/states{query}", status=403)
        for creator, actors, status in [
            (key, ["/rooms/acme/*", {"path": "/rooms/acme/*"}], 200),
            (key, ["/rooms/*/a"], 403),
            (key, [self.room, "/vaults/a"], 403),
            (self.key(paths=["/rooms/acme/%2A"]), ["/rooms/acme/*"], 403),
            (self.key(), [self.room], 403),
            (self.key("worker", agents=["a"]), [self.room], 403),
            (self.key("worker"), ["/*/*/*"], 200),
            (self.key("admin"), ["/meshnode/echo/a"], 400),
            *((key, [wrong], 400) for wrong in ("/rooms/acme/a*", "/rooms/acme/{name}", "rooms/acme/a", "/a//b", 1)),
            (key, [], 400),
        ]:
            self.fetch(creator, "POST", "/v1/tokens", {"actors": actors, "user": "ann"}, status)
        for wrong in {"user": None}, {"claims": [1]}, {"claims": {"a": "x" * 2048}}, {"agent": "visit"}:
            self.fetch(key, "POST", "/v1/tokens", {"actors": [self.room], "user": "ann"} | wrong, 400)
        for role in "admin", "observer":
            self.request("POST", "/v1/apikeys", {"name": "wrong", "role": role, "paths": ["/a"]}, status=400)
        team = self.token(key=self.key("worker", namespace="red"))
        self.call(team, "post", 404)

    def test_a_worker_with_paths_serves_no_actors(self) -> None:
        url = "ws" + self.url.removeprefix("http") + "/v1/workers/connect"
        headers = {"Authorization": f"Bearer {self.key('worker', paths=['/own/*'])}"}
        with connect(url, additional_headers=headers, proxy=None, open_timeout=PATIENCE) as socket:
            actors = [{"name": "own", "path": "/own/{name}"}]
            socket.send(json.dumps({"type": "hello", "protocol": 1, "instance": "own", "actors": actors}))
            self.assertIn("may not serve actors", socket.recv(PATIENCE))

    # What a token reaches

    def test_a_token_reaches_no_other_route(self) -> None:
        token, opened = self.token(key=self.key("admin")), {(method, shape(path)) for method, path in OPEN}
        served = {(each["method"], shape(each["path"])): each for each in self.get("/v1/routes")["routes"]}
        self.assertEqual({route for route, each in served.items() if each["actor_tokens"]}, opened & served.keys())
        documented = [
            (method.upper(), shape(path))
            for path, item in self.get("/openapi.json")["paths"].items()
            for method in item.keys() - {"parameters"}
        ]
        self.assertGreater(len(documented), 150)
        with self.page(token) as frames:
            for method, path in sorted({*documented, *served}):
                if "%" not in path and served.get((method, path), {"roles": []})["roles"] is not None:
                    # A request that is admitted fails at the unknown parameter.
                    status = self.both(token, frames, method, path.replace("{}", "x") + "?unknown=1")
                    self.assertEqual(status, 400 if (method, path) in opened else 403, f"{method} {path}")

    def test_a_token_reaches_no_other_path(self) -> None:
        star = self.token(actors=[{"path": "/rooms/acme/*"}])
        self.call(star, "post", 403)
        self.call(star, "post", at="/rooms/acme/*")
        everything = self.token(actors=["/*/*/*"], key=self.key("admin"))
        self.call(everything, "post")
        self.fetch(everything, "POST", "/v1/call/meshnode/echo/a", {"$method": "post"}, 403)
        token = self.token(actors=[self.room, "/vaults/own"])
        paths = [self.other, f"{self.room}/a", f"{self.room}/../{self.name}-other", self.room.upper(), "/vaults/other"]
        with self.page(token) as frames:
            for path in paths:
                for verb in "call", "send":
                    self.assertEqual(self.both(token, frames, "POST", f"/v1/{verb}{path}?method=post"), 403, path)
                for verb in READS:
                    self.assertEqual(self.both(token, frames, "GET", f"/v1/{verb}{path}"), 403, path)
            self.assertEqual(self.both(token, frames, "GET", "/v1/watch/vaults/own"), 403)
            frames.send({"method": "GET", "path": "/v1/events/vaults/own", "waits": True})
            self.assertEqual(frames.receive()["status"], 200)
        self.assertEqual(self.callers(self.other), [])

    def test_a_token_reaches_no_other_method_and_chooses_no_delivery(self) -> None:
        bodies = [
            '{"$method":"wipe"}',
            ' { "$method" : "wipe" }',
            '{"$method":"w\\u0069pe"}',
            '{"\\u0024method":"wipe"}',
            '{"$method":"post","$method":"wipe"}',
            '{"$method":"post","\\u0024method":"wipe"}',
            '{"args":{"$method":"post"},"$method":"wipe"}',
            '{"$method":"post","callback":{"$method":"wipe"}}',
            '{"$method":"post"}{"$method":"wipe"}',
            '{"$method":["post"]}',
            '{"$method":"on_started"}',
            "post",
        ]
        batch = {"Meshnode-Batch": "lines"}
        chosen = {"Priority": "high", "Delay-Ms": "1", "Delivery": "ephemeral", "Sender": "boss"}
        table = [(f"/v1/{verb}{self.room}", body, {}, 403) for verb in ("call", "send") for body in bodies]
        table += [(f"/v1/send{self.room}", '{"$method":"post"}\n' + body, batch, 403) for body in bodies]
        table += [(f"/v1/send{self.room}?method=post", "", {f"Meshnode-{k}": v}, 403) for k, v in chosen.items()]
        queries = ("wipe", "w%69pe", "post&method=wipe", "unknown", "Post", "")
        table += [(f"/v1/call{self.room}?method={query}", "{}", {}, 403) for query in queries]
        lenient = ('{},"$method":"wipe"', "\ufeff{}", '{"needs":"",}', "{\0}\0", '{"a":' + "[" * 511 + "]" * 511 + "}")
        table += [(f"/v1/call{self.room}?method=post", body, {}, 400) for body in lenient]
        table += [(f"/v1/send{self.room}", '{"$method":"post","args":{"needs":1}}', {}, 400)]
        token = self.token()
        with self.page(token) as frames:
            for path, body, headers, status in table:
                self.assertEqual(self.both(token, frames, "POST", path, body, headers), status, (path, body, headers))
        self.assertEqual(self.call(token, "callers"), [])

    def test_a_token_gets_no_stored_reply_of_another_caller(self) -> None:
        callers = [self.backend, self.token("ann"), self.token("bob"), self.token("ann", key=self.key("worker"))]
        for first, key in (1, "same"), (5, f"~{'a' * 32}.0.7"):
            for _ in range(2):
                replies = [self.call(caller, "post", headers={"Idempotency-Key": key}) for caller in callers]
                self.assertEqual([each["number"] for each in replies], [*range(first, first + 4)])
            self.assertEqual(self.call(self.token("ann"), "post", headers={"Idempotency-Key": key}), replies[1])
        # A higher number in the same slot makes no other user's key a late copy.
        self.call(callers[1], "post", headers={"Idempotency-Key": f"~{'a' * 32}.0.9"})
        self.assertEqual(self.call(callers[2], "post", headers={"Idempotency-Key": key}), replies[2])

    def test_a_token_sees_a_refusal_but_no_details_of_a_fault(self) -> None:
        token = self.token()
        refusal = self.call(token, "post", 422, needs="nothing")["error"]
        self.assertEqual(refusal, self.call(self.backend, "post", 422, needs="nothing")["error"])
        self.assertIn("marker-fault", str(self.call(self.backend, "fail", 502)))
        fault = {"code": "handler_failed", "message": "the actor could not finish this", "accepted": "yes"}
        fault["hint"] = "the worker's log has the cause"
        self.assertEqual(self.call(token, "fail", 502)["error"], fault)
        with self.page(token) as frames:
            self.assertEqual(frames.ask(self.frame("fail"))[0]["body"]["error"], fault)

    def test_a_page_with_a_bad_token_is_sent_to_its_backend(self) -> None:
        for token in self.token()[:-9], self.token()[2:], "undefined":
            self.assertIn("backend", self.call(token, "post", 401)["error"]["hint"])

    def test_a_refused_origin_is_logged_at_a_limited_rate(self) -> None:
        token = self.token()
        for _ in range(40):
            self.call(token, "post", 403, headers={"Origin": "https://unlisted.example"})
        self.assertIn(self.succeed(self.node.command("logs")).stdout.count("https://unlisted.example"), range(1, 40))

    def test_tokens_share_a_session_under_one_named_user(self) -> None:
        flow, ann, bob = self.flow([{"approval": "Sure?"}]), self.token(), self.token("bob")
        run = self.call(ann, "begin", agent=flow, session="own")
        wait_until("it asks", lambda: self.get(f"/v1/runs/{run}")["questions"])
        self.call(bob, "begin", agent=flow, session="own")
        self.assertIn(
            "name one user for all of them in ctx.start", self.dead_letters("/meshnode/starter", 1)[-1]["reason"]
        )
        for token in ann, bob:
            run = self.call(token, "begin", agent="visit", input=self.name, session="shared", user=self.room)
            wait_until("it ends", lambda run=run: self.get(f"/v1/runs/{run}")["status"] == "completed")

    def test_each_user_has_a_rate(self) -> None:
        first, second, other = (self.token(user, requests_per_minute=4) for user in ("ann", "ann", "bob"))
        batch, line = {"Meshnode-Batch": "lines"}, b'{"$method":"post"}\n'
        self.fetch(first, "POST", f"/v1/send{self.room}", line * 3, 202, headers=batch)
        self.call(second, "post")
        self.call(second, "post", 429)
        self.call(other, "post")
        refusal = self.fetch(self.token("eve"), "POST", f"/v1/send{self.room}", line * 601, 413, headers=batch)
        self.assertIn(b"600 messages", refusal.body)

    def test_each_user_has_a_limit_of_open_requests(self) -> None:
        few = self.token(requests_per_minute=2)
        watch = {"method": "GET", "path": f"/v1/watch{self.room}", "waits": True}
        with self.page(self.token(requests_per_minute=10**6)) as frames:
            statuses: dict[int, int] = {}
            frames.send(*[watch] * 51)
            while len(statuses) < 51:
                if "status" in (frame := frames.receive()):
                    statuses[frame["id"]] = frame["status"]
            self.assertEqual(sorted(statuses.values()), [200] * 50 + [429])
            self.assertIn("2 open requests", self.call(few, "callers", 429)["error"]["message"])
            self.call(self.token("bob", requests_per_minute=2), "callers")
        fewer = self.token(requests_per_minute=49)
        path = f"/v1/call{self.room}?method=callers"
        wait_until("the places are free", lambda: self.fetch(fewer, "POST", path, status=None).status == 200)

    def test_a_token_follows_and_answers_only_the_runs_of_its_actors_for_its_user(self) -> None:
        inner = self.flow([{"approval": "Sure?", "end_user": True}, {"approval": "marker-staff"}])
        flow, token = self.flow([{"agent": inner}]), self.token()
        run = self.begin(token, flow)
        wait_until("it asks the user", lambda: self.get(f"/v1/runs/{run}")["questions"])
        child = self.get(f"/v1/runs/{run}")["steps"][0]["child"]
        others = [
            child,
            self.begin(self.token("bob"), flow),
            self.begin(self.token(actors=[self.other]), flow, at=self.other),
            self.begin(self.backend, flow),
            self.run_as(self.backend, flow, user="ann")["id"],
        ]
        with self.page(token) as frames:
            for other in others:
                for end in RUN_READS:
                    path = f"/v1/runs/{other}" + end.format(key="a", index=0)
                    self.assertEqual(self.both(token, frames, "GET", path), 404, path)
                self.assertEqual(self.both(token, frames, "GET", f"/v1/runs/{other[:12]}"), 404)
                self.assertEqual(self.both(token, frames, "POST", f"/v1/runs/{other}/resume", '{"input":true}'), 404)
        self.fetch(token, "POST", f"/v1/runs/{run}/resume", {"input": True})
        wait_until("it asks the staff", lambda: "marker-staff" in json.dumps(self.get(f"/v1/runs/{run}")["questions"]))
        self.fetch(token, "POST", f"/v1/runs/{run}/resume", {"input": True}, 403)
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        reads = [self.fetch(token, "GET", f"/v1/runs/{run}{end}").body for end in ("/events", "", "/steps")]
        self.assertIn(b"completed", reads[0])
        self.assertNotIn("marker-staff", str(reads))

    def test_a_method_that_is_closed_after_its_message_was_accepted_does_not_run(self) -> None:
        def serve(is_open: str) -> Spawned:
            options = {"MESHNODE_NODE": sockets(self.nodes), "OPEN": is_open}
            worker = spawn_python(self.mesh, "-m", "meshnode", "worker", source, **options)
            wait_until("the worker is attached", lambda: "serving" in worker.text())
            return worker

        def stop(worker: Spawned) -> None:
            worker.process.terminate()
            worker.process.wait(PATIENCE)

        source, door = self.mesh.folder / "door.py", "/doors/a"
        source.write_text(DOOR)
        token = self.token(actors=[door])
        stop(serve("yes"))
        for _ in range(2):
            self.call(token, "knock", 202, at=door, verb="send")
        with self.opened(token, "GET", f"/v1/watch{door}") as watch:
            worker = serve("no")
            self.call(self.backend, "knock", at=door)
            self.assertRegex(watch.read().decode(), r'event: error\ndata: .*"code":"forbidden"')
        letters = self.dead_letters(door, 2)
        self.assertIn("no longer open to browsers", letters[0]["reason"])
        self.call(token, "knock", 403, at=door)
        stop(worker)
        self.succeed(self.node.command("delete", "actor", "door"))
        handler = {"exec": {"command": [sys.executable, "-c", KNOCKING, str(self.mesh.folder / "knocked-program")]}}
        self.apply_as(None, "Actor", "program", {"path": "/doors/{name}", "handler": handler})
        self.request("POST", "/v1/deadletters/replay", {"ids": [letter["id"] for letter in letters]})
        self.dead_letters(door, 2)
        self.assertEqual([file.name for file in self.mesh.folder.glob("knocked-*")], ["knocked-None"])

    # The connection of a page

    def test_a_page_sends_requests_behind_its_token_and_renews_it(self) -> None:
        token = self.token(actors=[self.room, self.other], expires_in=60)
        with self.page() as frames:
            self.assertEqual(frames.ask(self.frame("post"))[0]["status"], 401)
            frames.socket.send(json.dumps({"token": token}) + "\n" + json.dumps({"id": 99} | self.frame("post")))
            # More than the node reads from a stranger.
            frames.send(*[self.frame("callers") | {"body": {}, "headers": {"Padding": "x" * 30_000}}] * 10)
            authorized, *answers = (frames.receive() for _ in range(12))
            self.assertTrue(0 < authorized["expires_in_ms"] <= 60_000, authorized)
            self.assertEqual({answer["status"] for answer in answers}, {200})
            [watch] = frames.send({"method": "GET", "path": f"/v1/watch{self.other}", "waits": True})
            while "event: state" not in frames.receive().get("text", ""):
                pass
            self.assertGreater(self.renew(frames, self.token(actors=["/rooms/acme/*"]))["expires_in_ms"], 60_000)
            self.assertEqual(self.renew(frames, self.token()), {"id": watch, "broken": True})
            self.assertIs(frames.receive()["authorized"], True)
            statuses = [each["status"] for each in frames.ask(self.frame("post"), self.frame("post", self.other))]
            self.assertEqual(statuses, [200, 403])
            self.assertEqual(self.renew(frames, self.token("bob"))["error"]["code"], "forbidden")
            self.assertRaises(ConnectionClosed, frames.receive)

    def test_a_connection_ends_with_its_token_and_without_one(self) -> None:
        with self.assertRaisesRegex(InvalidStatus, "403"), self.page(origin="https://other.example"):
            pass
        with self.page() as frames:
            self.assertEqual(self.renew(frames, self.token()[:-9])["error"]["code"], "unauthenticated")
            self.assertRaises(ConnectionClosed, frames.receive)
        other = self.key("worker")
        with contextlib.ExitStack() as stack:
            expiring, renewed = (stack.enter_context(self.page(self.token(expires_in=5))) for _ in range(2))
            self.renew(renewed, self.token())
            revoked = stack.enter_context(self.page(self.token(key=other)))
            self.request("DELETE", f"/v1/apikeys/{self.name_of(other)}")
            strangers = [stack.enter_context(self.page()) for _ in range(CONNECTIONS // 4)]
            with self.assertRaisesRegex(InvalidStatus, "503"), self.page():
                pass
            for frames in expiring, revoked, *strangers:
                self.assertRaises(ConnectionClosed, frames.receive)
            self.assertEqual(renewed.ask(self.frame("post"))[0]["status"], 200)
