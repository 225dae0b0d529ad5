"""The node's side of a client's connection (docs/reference/connection.md), frame by frame."""

import base64
import contextlib
import json
import random
import sys

from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from access_support import WEBSOCKET, AccessCase, Frames
from support import PATIENCE, wait_until

# Answers once the file that the message names exists.
WAITING = """
import json, os, sys, time
for line in sys.stdin:
    message = json.loads(line)
    while not os.path.exists(message["body"]):
        time.sleep(0.02)
    print(json.dumps({"id": message["id"], "reply": 1}), flush=True)
"""


def post(path, body, **headers):
    return {"method": "POST", "path": path, "body": body, "headers": headers}


class ConnectionCase(AccessCase):
    @contextlib.contextmanager
    def connected(self, key):
        url, headers = "ws" + self.url.removeprefix("http") + "/v1/connect", {"Authorization": f"Bearer {key}"}
        with connect(url, additional_headers=headers, proxy=None, max_size=2 << 20, open_timeout=PATIENCE) as socket:
            yield Frames(socket)

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        program = {"command": [sys.executable, "-c", WAITING], "timeout": "10m"}
        spec = {"path": "/slow/{key}", "handler": {"exec": program}}
        document = {"apiVersion": "meshnode/v1", "kind": "Actor", "metadata": {"name": "slow"}, "spec": spec}
        response = cls.node.request("POST", "/v1/definitions", json.dumps(document))
        assert response.status == 200, response.body


class Requests(ConnectionCase):
    def test_a_frame_is_answered_as_the_same_request_over_http(self):
        requests = [
            ("POST", "/v1/call/meshnode/echo/a", {"text": "é\n\u2028", "n": 1.0}, {}),
            ("POST", "/v1/call/meshnode/echo/a%2Fb", 1, {"Meshnode-Priority": "high"}),
            ("POST", "/v1/call/meshnode/echo/a", 1, {"Meshnode-Priority": "top"}),
            ("POST", "/v1/call/meshnode/echo/a", 1, {"Meshnode-Delay-Ms": "5"}),
            ("POST", "/v1/call/meshnode/echo/a", 1, {"Content-Encoding": "gzip"}),
            ("POST", "/v1/call/meshnode/echo/a?colour=red", 1, {}),
            ("POST", "/v1/call/meshnode/counter/a", {"subtract": 1}, {}),
            ("POST", "/v1/call/meshnode/run/a", 1, {}),
            ("POST", "/v1/call/nowhere/a", 1, {}),
            ("POST", "/v1/call/nowhere/a?method=add", {}, {}),
            ("POST", "/v1/call/", 1, {}),
            ("POST", "/v1/call/a//b", 1, {}),
            ("POST", "/v1/call/" + "a" * 5000, 1, {}),
            ("POST", "/v1/send/slow/a", 1, {"Idempotency-Key": "k" * 200}),
            ("PUT", "/v1/send/slow/a", 1, {}),
            ("GET", "/v1/agents", None, {}),
            ("GET", "/v1/apikeys/nobody", None, {}),
            ("GET", "/v1/workers/connect", None, {}),
        ]
        keys = [self.key(role) for role in ("admin", "worker", "invoker", "approver")]
        for key in [*keys, self.key("worker", agents=["a"])]:
            with self.connected(key) as frames:
                answers = frames.ask(
                    *(
                        {"method": method, "path": path, "headers": headers} | ({} if body is None else {"body": body})
                        for method, path, body, headers in requests
                    )
                )
            for (method, path, body, headers), answer in zip(requests, answers, strict=True):
                headers = {"Content-Type": "application/json", **headers}
                expected = self.fetch(key, method, path, body, status=None, headers=headers)
                self.assertEqual((answer["status"], answer["body"]), (expected.status, expected.json), path[:60])

    def test_the_calls_of_one_message_each_have_their_effect_once(self):
        calls = [
            post(f"/v1/call/meshnode/counter/batch{n % 7}", {"add": 1}, **{"Idempotency-Key": f"k{n}"})
            for n in range(210)
        ]
        with self.connected(self.key("admin")) as frames:
            first, again = frames.ask(*calls), frames.ask(*calls)
        self.assertEqual([answer["body"] for answer in first], [answer["body"] for answer in again])
        self.assertEqual(sorted(answer["body"]["value"] for answer in first), sorted([*range(1, 31)] * 7))
        self.assertEqual(len({answer["headers"]["meshnode-message-id"] for answer in first}), len(calls))

    def test_bodies_keep_their_bytes_and_a_large_one_waits_for_its_reader(self):
        echo = {"method": "POST", "path": "/v1/call/meshnode/echo/a"}
        key, data = self.key("admin"), random.Random(1).randbytes(1_500_000)
        self.fetch(key, "PUT", "/v1/artifacts/large", data, status=None)
        with self.connected(key) as frames:
            binary, lines = frames.ask(echo | {"base64": "/wAK"}, echo | {"text": " [1,\n2]"})
            self.assertEqual((binary["base64"], lines["text"]), ("/wAK", " [1,\n2]"))
            [large] = frames.send({"method": "GET", "path": "/v1/artifacts/large"})
            parts = [frames.receive() for _ in range(17)]
            self.assertEqual(frames.ask(echo | {"body": 7})[0]["body"], 7)
            frames.send({"id": large, "read": 16})
            while parts[-1].get("more"):
                parts.append(frames.receive())
                frames.send({"id": large, "read": 1})
        self.assertEqual(b"".join(base64.b64decode(part.get("base64", "")) for part in parts), data)

    def test_each_frame_counts_against_the_rate_and_a_revoked_key_ends_the_connection(self):
        for limit in "requests_per_minute", "mesh_requests_per_minute":
            key = self.key("admin", **{limit: 4})
            with self.connected(key) as frames:
                statuses = [frames.ask(post("/v1/call/meshnode/echo/a", 1))[0]["status"] for _ in range(5)]
            self.assertEqual(statuses, [200] * 4 + [429], limit)
        key = self.key("admin")
        with self.connected(key) as frames, self.assertRaises(ConnectionClosed):
            self.request("DELETE", f"/v1/apikeys/{self.name_of(key)}")
            while True:
                self.assertEqual(frames.ask(post("/v1/call/meshnode/echo/a", 1))[0]["status"], 401)
        with self.assertRaises(InvalidStatus), self.connected(key):
            pass

    def test_a_full_window_refuses_and_a_cancel_makes_room(self):
        marker = self.mesh.folder / "window"
        self.addCleanup(marker.touch)
        call = {"method": "POST", "path": "/v1/call/slow/window", "body": str(marker)}
        # White space makes a call take 16 places.
        wide = {"method": "POST", "path": call["path"], "text": json.dumps(str(marker)) + " " * (15 << 14)}
        # The first calls must still be open when the last has arrived.
        wide["headers"] = {"Meshnode-Deadline-Ms": str(2 * PATIENCE * 1000)}
        echo = post("/v1/call/meshnode/echo/a", 1)
        with self.connected(self.key("admin")) as frames:
            ids = [frames.send(wide)[0] for _ in range(frames.limits["window"] // 16)]
            refused, waiting = frames.ask(echo, echo | {"waits": True})
            self.assertEqual((refused["status"], refused["body"]["error"]["accepted"]), (429, "no"))
            self.assertEqual(waiting["status"], 200)
            frames.send({"id": ids[0], "cancel": True})
            self.assertEqual(frames.ask(echo)[0]["status"], 200)

    def test_a_refused_upgrade_closes_its_connection(self):
        response = self.fetch("wrong", "GET", "/v1/connect", status=401, headers=WEBSOCKET)
        self.assertEqual(response.headers["Connection"], "close")

    def test_a_wrong_frame_is_refused_with_its_cause(self):
        get = {"method": "GET", "path": "/v1/whoami"}
        wrong = {
            "no member 'bdy'": get | {"bdy": 1},
            "needs a 'method'": {"path": "/v1/whoami"},
            "at most one": get | {"body": 1, "text": "1"},
            "percent-encoded": get | {"path": "/v1/kv/ä"},
            "must be base64": get | {"base64": "*"},
            "not valid in HTTP": get | {"headers": {"Idempotency-Key": "a\nb"}},
            "cannot have the header authorization": get | {"headers": {"authorization": "Bearer other"}},
            "send it over HTTP": get | {"text": "a" * 300_000},
        }
        with self.connected(self.key()) as frames:
            for cause, answer in zip(wrong, frames.ask(*wrong.values()), strict=True):
                self.assertIn(cause, json.dumps(answer["body"]["error"]))
            frames.socket.send("[]")
            self.assertIn("'id'", frames.receive()["error"]["message"])
            self.assertRaises(ConnectionClosed, frames.receive)


class Stopping(ConnectionCase):
    def test_a_stopping_node_ends_streams_and_answers_open_calls(self):
        with self.connected(self.key("admin")) as frames:
            stream = {"method": "GET", "path": "/v1/events", "waits": True}
            events, call = frames.send(stream, post("/v1/call/slow/stop", str(self.mesh.folder / "never")))
            self.assertEqual(frames.receive()["headers"]["content-type"], "text/event-stream")
            wait_until("the call is stored", lambda: self.get("/v1/actors?prefix=/slow/stop")["actors"])
            self.node.process.terminate()
            last = {}
            with self.assertRaises(ConnectionClosed):
                while frame := frames.receive():
                    last[frame["id"]] = frame
                    if frame.get("more"):
                        with contextlib.suppress(ConnectionClosed):
                            frames.send({"id": frame["id"], "read": 1})
        self.assertNotIn("more", last[events])
        self.assertEqual((last[call]["status"], last[call]["body"]["error"]["accepted"]), (503, "yes"))
