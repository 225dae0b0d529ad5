"""An answer that a node refuses fails one turn, once, and the SDK refuses the same things at the handler's line."""

import asyncio
import contextlib
import json
import logging
import sys
import unittest
import uuid
from datetime import UTC, datetime, timedelta
from unittest import mock

from agent_support import AgentCase
from sdk_support import with_mesh

# isort: split
import aiohttp

from meshnode import ActorContext, HandlerError, MeshError, MeshTimeout, RestartBudget
from meshnode._actors import _context, _state

logging.getLogger("meshnode").setLevel(logging.CRITICAL)

YEAR = timedelta(days=366)
MORE = YEAR + timedelta(milliseconds=1)
DEEP = "[" * 600 + "]" * 600
COMPOSED, DECOMPOSED = "caf\u00e9", "cafe\u0301"


def timer(name="t", **when):
    return lambda ctx: ctx.set_timer(name, **(when or {"after": 3600}))


def send(to="/nobody/a", **options):
    return lambda ctx: ctx.send(to, **options)


def key(name):
    return lambda ctx: ctx.state.update({name: 1})


def crons(*texts):
    return [timer(cron=text) for text in texts]


def timers(count):
    return lambda ctx: [ctx.cancel_timer(str(number)) for number in range(count)]


def sends(count):
    return lambda ctx: [ctx.send("/nobody/a", after=3600) for _ in range(count)]


ACCEPTED = [
    *(timer(after=YEAR), timer(after=-1), timer(every=1), timer(every=YEAR), timers(256)),
    *(timer(at=datetime(1970, 1, 1, tzinfo=UTC)), timer(at=datetime(9999, 1, 1, tzinfo=UTC))),
    *(timer("é" * 64), timer('"\\\x7f'), timer(uuid.UUID(int=1))),
    *crons(
        "@DAILY", " 0  7 * * mon-FRI", "*/60 */60 */24 */31 */12 */7", "0 0 29 2 *", "0 0 30 2 1", "0 0 * * SAT-SUN"
    ),
    *crons("3/4 2-10/2 1,15 jan,DEC 7/2", "007 0 * * 7-0", "0 0 31 2/1 *"),
    *(send("a"), send("/a/ann lee"), send("/a/%2f%FF"), send("/a" * 8), send("/" + "%41" * 128), send("/" + "é" * 21)),
    *(send(("/" + "a" * 127) * 4), send(ref="r" * 64), send(ref=uuid.UUID(int=1)), send(priority="low"), sends(1023)),
    *(send(after=YEAR), send(expires=YEAR), send(expires=0.0001), send(ask=1)),
    *(key(""), key("é" * 512), key('"\\\n\0')),
]
REFUSED = [
    *(timer(after=MORE), timer(every=0.999), timer(every=MORE), timers(257)),
    timer(at=datetime(1969, 12, 31, tzinfo=UTC)),
    *(timer(""), timer("é" * 64 + "e"), timer("a\nb"), timer(7), timer(None), lambda ctx: ctx.cancel_timer("")),
    *crons("", "@never", "@wee\u212aly", "* * * *", "* * * * * * *", "60 * * * *", "* 24 * * *", "* * 0 * *", 7),
    *crons("* * * 13 *", "* * * * 8", "*/0 * * * *", "*/61 * * * *", "* * * * */8", "5-1 * * * *", "1,,2 * * * *"),
    *crons("* * ? * *", "* * L * *", "* * * * 1#2", "*-5 * * * *", "0 0 30 2 *", "0 0 31 4,6 */2", "\u0661 * * * *"),
    *crons("*\t* * * *", "* * * * *\n", "0 7 * * * Europe/Berlin", "TZ=UTC 0 7 * * *", "0," * 124 + "0 * * * *"),
    *(send(""), send("/"), send("/a/"), send("/a//b"), send("/a/100%"), send("/a/%4"), send("/a/%zz"), send("/a" * 9)),
    *(send("/" + "a" * 129), send("/" + "é" * 22), send(("/" + "a" * 128) * 4), send(("/" + "%41" * 128) * 3)),
    *(send("/a/\n"), send(None), send(7), send(ref="r" * 65), send(ref=7), send(ref="\0"), send(priority="urgent")),
    *(send(after=MORE), send(expires=MORE), send(expires=0), sends(1024), key("é" * 512 + "e")),
]

# The members of an `answer` frame after its `type` and `id`, and a part of the caller's error.
BAD_FRAMES = [
    ('"answer":{"id":"ID","reply":NaN}', "NaN"),
    ('"answer":{"id":"ID"},"set":{"a":' + DEEP + "}", "deep"),
    ('"answer":{"id":"ID"},"set":{},"set":{}', "repeated key"),
    ('"answer":{"id":"ID"},"set":{"a":1,"\\u0061":2}', "'a' appears twice"),
    ('"answer":{"id":"ID"},"set":{"\\ud800":1}', "surrogate"),
    ('"answer":{"id":"ID"},"set":[]', "'set' is not an object"),
    ('"answer":{"id":"ID"},"delete":[1]', "'delete' is not a list"),
    ('"answer":{"id":"ID"},"set":{"a":"' + "x" * (1 << 20) + '"}', "set a key"),
    ('"answer":{"id":"ID","error":"no"},"error":7', "its error is not"),
    ('"answer":{"id":"ID","timers":[{"name":"t","after_ms":1,"timezone":"UTC"}]},"set":{"a":1}', "'timezone'"),
    ('"answer":{"id":"ID","timers":[{"name":"t","cron":"@daily","timezone":"Mars/Olympus"}]}', "unknown time zone"),
    ('"answer":{"id":"ID","rows":[{"table":"t","key":1,"value":1}]}', "'t', which .* does not declare"),
    ('"answer":{"reply":1}', "the message's 'id'"),
    ('"reply":1', "'answer' is not an object"),
]

# Answers with the text that it gets, and counts its turns in a file.
PROGRAM = """
import json, sys
for line in sys.stdin:
    message = json.loads(line)
    with open(sys.argv[1], "a") as turns:
        turns.write(".")
    print('{"id":"%s",%s}' % (message["id"], message["body"] or '"reply":%d' % message.get("state", 0)), flush=True)
"""


class ActorAnswers(AgentCase):
    @with_mesh
    async def test_the_sdk_and_the_node_refuse_the_same(self, mesh):
        actions, turns = ACCEPTED + REFUSED, []

        @mesh.actor("/rows/{key}", restarts=RestartBudget(decide=lambda error: "resume"))
        class Row:
            async def on_receive(self, row: int, ctx: ActorContext) -> None:
                turns.append(row)
                actions[row](ctx)

            async def on_timer(self) -> None: ...

        async def check(path, error):
            for row in range(len(actions)):
                refusal = (
                    contextlib.nullcontext() if row < len(ACCEPTED) else self.assertRaisesRegex(HandlerError, error)
                )
                with self.subTest(path=path, row=row - len(ACCEPTED)), refusal:
                    await mesh.ask(path, row)

        async with mesh:
            await check("/rows/checked", "^handler_error: (Value|Type)Error")
            checks = dict.fromkeys(("check_recipient", "check_message", "check_timer"), mock.DEFAULT)
            with mock.patch.multiple(_context, **checks), mock.patch.object(_state, "check_key"):
                await check("/rows/unchecked", "^the handler's answer was refused|^a turn of")
        self.assertEqual(turns, 2 * list(range(len(actions))))

    @with_mesh
    async def test_a_failed_turn_runs_once_and_leaves_nothing_behind(self, mesh):
        def throw(error):
            raise error

        failures = [
            (lambda ctx: throw(MeshTimeout("slow")), "^timeout: slow"),
            (lambda ctx: throw(MeshError("crashed", "car")), "^crashed: car"),
            (lambda ctx: throw(MeshError("host_lost", "party")), "^host_lost: party"),
            (lambda ctx: throw(MeshError("odd", "deep", details={"a": json.loads(DEEP)})), "^odd: deep"),
            (lambda ctx: throw(MeshError("odd", "hint", hint=7)), "^odd: hint"),
            (lambda ctx: ctx.timers.append({"name": "t"}), "needs one of"),
            (lambda ctx: ctx.send("/nobody/a", "x" * (1 << 20)), "sent /nobody/a a message of"),
            (lambda ctx: ctx.state.update(dict.fromkeys(map(str, range(1025)))), "in one turn"),
            (lambda ctx: ctx.state.update(a="x" * (17 << 20)), "16 MiB"),
            (lambda ctx: ctx.state.update(a=json.loads(DEEP)), "cannot be serialised"),
            (lambda ctx: ctx.state.update(a=float("nan")), "nan"),
            *((action, "surrogate") for action in (key("\ud800"), timer("\ud800"), send("/a/\ud800"))),
        ]
        turns = []

        @mesh.actor("/failing/{key}", restarts=RestartBudget(decide=lambda error: "resume"))
        class Failing:
            async def on_started(self, ctx: ActorContext) -> None:
                ctx.state["started"] = True

            async def on_receive(self, row: int | None, ctx: ActorContext) -> list[str]:
                if row is not None:
                    turns.append(row)
                    ctx.state["dirty"] = True
                    failures[row][0](ctx)
                return list(ctx.state)

        async with mesh:
            for row, (_, error) in enumerate(failures):
                with self.subTest(error=error):
                    with self.assertRaisesRegex(HandlerError, error):
                        await mesh.ask(f"/failing/{row}", row)
                    self.assertEqual(await mesh.ask(f"/failing/{row}", None), ["started"])
        self.assertEqual(turns, list(range(len(failures))))

    @with_mesh
    async def test_state_and_messages_reach_the_worker_as_they_were_written(self, mesh):
        nested = json.loads("[" * 200 + "]" * 200)

        @mesh.actor("/exact/{key}")
        class Exact:
            async def on_receive(self, action, ctx: ActorContext) -> list:
                ctx.stop()
                if action == "write":
                    ctx.state.update({COMPOSED: 1, DECOMPOSED: 2, "nested": nested})
                if action == "delete":
                    del ctx.state[DECOMPOSED]
                return [ctx.state.get(COMPOSED), ctx.state.get(DECOMPOSED), ctx.state["nested"] == nested]

        async with mesh:
            for action, second in ("write", 2), ("read", 2), ("delete", None), ("read", None):
                self.assertEqual(await mesh.ask("/exact/a", action), [1, second, True])
            for body in '"\\ud800"', "[" * 500 + "]" * 500, "9" * 5000:
                reply = await asyncio.to_thread(self.node.request, "POST", "/v1/call/exact/a", body)
                self.assertEqual(reply.json, [1, None, True])

    @with_mesh
    async def test_a_bad_frame_does_not_end_the_connection(self, mesh):
        hello = {"type": "hello", "protocol": 1, "instance": "raw", "actors": [{"name": "raw", "path": "/raw/{key}"}]}
        turns = []

        async def serve(socket):
            async for message in socket:
                for frame in map(json.loads, message.data.splitlines()):
                    if frame["type"] == "stop":
                        await socket.send_str(f'{{"type":"stopped","id":{frame["id"]},"error":NaN}}')
                    elif frame["type"] == "turn":
                        turns.append(row := frame["message"]["body"])
                        good = '"answer":{"id":"ID","reply":' + json.dumps(frame.get("state")) + "}"
                        members = (good if row is None else BAD_FRAMES[row][0]).replace("ID", frame["message"]["id"])
                        await socket.send_str(f'{{{members},"type":"answer","id":{frame["id"]}}}')

        connector = aiohttp.UnixConnector(str(self.node.data / "api.sock"))
        async with (
            mesh,
            aiohttp.ClientSession(connector=connector) as session,
            session.ws_connect("http://node/v1/workers/connect") as socket,
        ):
            await socket.send_json(hello)
            self.assertEqual((await socket.receive_json())["type"], "welcome")
            worker = asyncio.create_task(serve(socket))
            for row, (_, error) in enumerate(BAD_FRAMES):
                with self.subTest(error=error), self.assertRaisesRegex(HandlerError, error):
                    await mesh.ask("/raw/a", row)
            self.assertEqual(await mesh.ask("/raw/a", None), {})
            self.assertFalse(worker.done())
            worker.cancel()
        self.assertEqual(turns, [*range(len(BAD_FRAMES)), None])

    @with_mesh
    async def test_frames_wait_for_a_slow_reader_and_small_ones_do_not_pass_large_ones(self, mesh):
        """The turns exceed the connection's queue. A `stopped` that passed its answer would repeat the turn."""
        hello = {"type": "hello", "protocol": 1, "instance": "lag", "actors": [{"name": "lag", "path": "/lag/{key}"}]}
        turns, stopped = [], set()

        async def serve(socket):
            async for message in socket:
                for frame in map(json.loads, message.data.splitlines()):
                    # The next turn may cross the `stopped`. The node then gives it to a new activation.
                    if frame["type"] == "turn" and frame["id"] not in stopped:
                        stopped.add(frame["id"])
                        turns.append(number := frame["message"]["body"][0])
                        answer = {"id": frame["message"]["id"], "reply": "x" * (100_000 if number % 2 else 1)}
                        await socket.send_json({"type": "answer", "id": frame["id"], "answer": answer})
                        await socket.send_json({"type": "stopped", "id": frame["id"]})

        connector = aiohttp.UnixConnector(str(self.node.data / "api.sock"))
        async with (
            mesh,
            aiohttp.ClientSession(connector=connector) as session,
            session.ws_connect("http://node/v1/workers/connect") as socket,
        ):
            await socket.send_json(hello)
            self.assertEqual((await socket.receive_json())["type"], "welcome")
            for key in range(24):
                await mesh.tell(f"/lag/{key}", [key, "x" * 500_000])
            worker = asyncio.create_task(serve(socket))
            replies = await asyncio.gather(*(mesh.ask(f"/lag/{key}", [24 + key]) for key in range(24)))
            worker.cancel()
        self.assertEqual([len(reply) for reply in replies], [1, 100_000] * 12)
        self.assertEqual(sorted(turns), list(range(48)))

    @with_mesh
    async def test_a_program_runs_a_refused_turn_once(self, mesh):
        turns, definition = self.mesh.folder / "turns", self.mesh.folder / "program.json"
        handler = {"exec": {"command": [sys.executable, "-c", PROGRAM, str(turns)]}}
        spec = {"path": "/program/{key}", "handler": handler, "retry": [{"errors": ["crashed"], "backoff": "never"}]}
        head = {"apiVersion": "meshnode/v1", "kind": "Actor", "metadata": {"name": "program"}}
        definition.write_text(json.dumps({**head, "spec": spec}))
        self.succeed(self.node.command("apply", "-f", definition))
        failures = [
            ('"state":NaN', "not a valid JSON"),
            ('"state":2,"timers":[{"name":"t","every_ms":1}]', "every_ms"),
            ('"error":{"code":"timeout","message":"slow"}', "^timeout: slow$"),
            ('"error":{"code":"crashed","message":"car"}', "tried 1 times"),
        ]
        async with mesh:
            await mesh.ask("/program/a", '"state":1')
            for members, error in failures:
                with self.subTest(error=error), self.assertRaisesRegex(HandlerError, error):
                    await mesh.ask("/program/a", members)
            self.assertEqual(await mesh.ask("/program/a", None), 1)
        self.assertEqual(len(turns.read_text()), len(failures) + 2)


if __name__ == "__main__":
    unittest.main()
