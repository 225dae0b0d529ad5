"""The spans, log lines and metrics of actors' turns, and the latest change that `explain` shows."""

import json
import sys
import time

from agent_support import AgentCase
from otlp_support import Collector
from support import ROOT, Mesh, wait_until
from typescript_support import NODE, needs_typescript

PARENT = "00f067aa0ba902b7"
PYTHON = """
import logging
from dataclasses import dataclass
from meshnode import Actor, Mesh, MeshError, method

mesh = Mesh()

@mesh.agent
async def echo(text: str) -> str:
    return text

@dataclass
class Notes:
    count: int = 0

@mesh.actor("/chats/{id}", retry=1)
class Chat(Actor[Notes]):
    @method
    async def post(self) -> None:
        self.ctx.send(Chat.at("inbox").count(), on_reply=self.me.heard())
        self.ctx.start(echo, "hi")

    async def heard(self) -> None:
        logging.getLogger("desk").warning("heard")

    @method
    async def count(self) -> None:
        self.state.count += 1

    @method
    def talk(self) -> str:
        print("printed")
        logging.getLogger("desk").warning("one\\ntwo")
        return self.ctx.message_id

    @method
    async def refuse(self) -> None:
        raise MeshError("no_funds", "secret words")

    @method
    async def fail(self) -> None:
        raise ValueError("secret words")

mesh.run()
"""
TYPESCRIPT = f"""
import {{ actor, method, serve }} from "{ROOT}/cluster/sdk/typescript/src/worker/index.ts";
const talk = method({{ run: async (_, ctx) => {{ await null; console.warn("one\\ntwo"); return ctx.messageId; }} }});
await serve([actor({{ path: "/rooms/{{id}}", state: {{ type: "object" }}, methods: {{ talk }} }})]);
"""


class Turns(AgentCase):
    @classmethod
    def setUpClass(cls):
        cls.collector = Collector()
        cls.addClassCleanup(cls.collector.close)
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.node = cls.mesh.create("alpha", environment=cls.collector.environment)
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()
        cls.deploy("chat", sys.executable, "chat.py", PYTHON)

    @classmethod
    def deploy(cls, name, program, file, source):
        (path := cls.mesh.folder / file).write_text(source)
        spec = {"command": [str(program), str(path)], "env": {"PYTHONPATH": str(ROOT / "cluster/sdk/python")}}
        document = {"apiVersion": "meshnode/v1", "kind": "Worker", "metadata": {"name": name}, "spec": spec}
        applied = cls.node.command("apply", "-f", "-", input=json.dumps(document))
        assert applied.returncode == 0, applied.stderr
        wait_until(f"{name} is served", lambda: f'"{name}"' in cls.node.request("GET", "/v1/actor-types").body.decode())

    def call(self, path, method, trace=None, status=200, sampled="01", **headers):
        headers |= {"traceparent": f"00-{trace}-{PARENT}-{sampled}"} if trace else {}
        return self.request("POST", f"/v1/call{path}?method={method}", {}, headers, status=status)

    def lines(self, path, count):
        def read():
            output = self.node.command("logs", "--actor", path, "-o", "json").stdout
            found = [each for each in map(json.loads, output.splitlines()) if each["part"] == "serving"]
            return len(found) >= count and found

        return wait_until("the lines arrive", read)

    def test_what_a_turn_causes_are_children_of_its_span(self):
        self.call("/chats/1", "post", trace := "a1" * 16)
        spans = {span.name: span for span in self.collector.trace(trace, 4)}
        turn = spans.pop("turn chat.post")
        self.assertEqual(turn.parent, PARENT)
        self.assertEqual(
            [
                turn.attributes[f"meshnode.{name}"]
                for name in ("actor.type", "actor.path", "actor.method", "turn.outcome")
            ],
            ["chat", "/chats/1", "post", "completed"],
        )
        children = dict.fromkeys(["turn chat.count", "turn chat.heard", "invoke_agent echo"], turn.id)
        self.assertEqual({name: span.parent for name, span in spans.items()}, children)
        [line] = self.lines("/chats/1", 1)
        self.assertEqual(line["fields"]["method"], "heard")
        self.assertEqual(line["fields"]["message_id"], spans["turn chat.heard"].attributes["meshnode.message.id"])

    def test_a_span_and_the_metrics_have_the_outcome(self):
        self.call("/chats/2", "refuse", unsampled := "b0" * 16, 422, sampled="00")
        self.call("/chats/2", "refuse", refused := "b1" * 16, 422)
        self.call("/chats/2", "fail", failed := "b2" * 16, 502)
        self.request("POST", "/v1/call/chats/2", {"$method": "made_up", "args": {}}, status=422)
        for trace, outcome, code, status in (refused, "refused", "no_funds", 0), (failed, "failed", "handler_error", 2):
            [span] = self.collector.trace(trace, 1)
            self.assertEqual((span.attributes["meshnode.turn.outcome"], span.attributes["error.type"]), (outcome, code))
            self.assertEqual(span.proto.status.code, status)
            self.assertNotIn("secret", str(span.proto))
        self.assertNotIn(unsampled, [span.trace for span in self.collector.spans])
        metrics = self.node.request("GET", "/metrics").body.decode()
        self.assertIn('meshnode_turns_total{actor="chat",method="refuse",outcome="refused"} 2\n', metrics)
        self.assertIn('meshnode_turns_total{actor="chat",method="fail",outcome="failed"} 1\n', metrics)
        self.assertIn('meshnode_turn_seconds_count{actor="chat",method="refuse"} 2\n', metrics)
        self.assertNotIn("made_up", metrics)

    def test_a_call_without_a_trace_begins_one(self):
        message = self.call("/chats/3", "talk")
        [span] = self.collector.trace(message, 1)
        self.assertEqual((span.name, span.parent), ("turn chat.talk", ""))

    def check_lines(self, path, expected):
        message = self.call(path, "talk")
        self.call(path + "x", "talk")
        lines = self.lines(path, len(expected))
        self.assertCountEqual([(line["level"], line["message"]) for line in lines], expected)
        for line in lines:
            self.assertLessEqual(
                {"path": path, "method": "talk", "message_id": message}.items(), line["fields"].items()
            )

    def test_the_lines_of_a_python_turn_name_it(self):
        expected = [("info", "printed"), ("warning", "desk: one"), ("warning", "two")]
        self.check_lines("/chats/a%20%3E" + "b" * 110, expected)

    @needs_typescript
    def test_the_lines_of_a_typescript_turn_name_it(self):
        self.deploy("rooms", NODE, "rooms.mts", TYPESCRIPT)
        self.check_lines("/rooms/1", [("warning", "one"), ("warning", "two")])

    def test_explain_shows_the_latest_change(self):
        def change():
            return self.get("/v1/explain/chats/5").get("last_change")

        before = time.time_ns() // 1_000_000
        self.call("/chats/5", "count")
        self.call("/chats/5", "talk")
        self.call("/chats/5", "refuse", status=422)
        self.assertEqual(change()["method"], "count")
        self.assertAlmostEqual(change()["at"], before, delta=60_000)
        self.assertRegex(self.node.command("explain", "/chats/5").stdout, r"\nchanged +\S.* by count")
        self.assertEqual([each["key"] for each in self.get("/v1/state/chats/5")["records"]], ["count"])
        self.succeed(self.node.command("state", "set", "/chats/5", "count", "7"))
        self.assertIsNone(change())

        self.call("/chats/6", "post")
        wait_until(
            "an actor is the caller",
            lambda: "by count, from /chats/6" in self.node.command("explain", "/chats/inbox").stdout,
        )
