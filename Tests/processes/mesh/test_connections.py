"""Many waiting calls, the connection limit, and callers that hang up."""

import os
import socket
import sys

from support import PATIENCE, MeshCase

# Answers once the file `release` exists.
PROGRAM = """
import json, os, sys, time
for line in sys.stdin:
    while not os.path.exists("release"):
        time.sleep(0.02)
    print(json.dumps({"id": json.loads(line)["id"], "reply": 1}), flush=True)
"""
CALL = b"POST /v1/call/slow/a HTTP/1.1\r\nHost: x\r\nMeshnode-Deadline-Ms: 600000\r\nContent-Length: 1\r\n\r\n1"
STREAM = b"GET /v1/events HTTP/1.1\r\nHost: x\r\n\r\n"
WORKER = (
    b"GET /v1/workers/connect HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
    b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
)


class Connections(MeshCase):
    def start(self, *flags):
        node = self.mesh.create("alpha", *flags)
        self.apply(node, "slow", "/slow/{key}", [sys.executable, "-c", PROGRAM], timeout="10m")
        return node

    def connect(self, node, request):
        connection = socket.socket(socket.AF_UNIX)
        self.addCleanup(connection.close)
        connection.connect(str(node.data / "api.sock"))
        connection.settimeout(PATIENCE)
        connection.sendall(request)
        return connection

    def status_line(self, connection):
        with connection.makefile("rb") as response:
            return response.readline().strip()

    def assert_healthy(self, node):
        for path in ("/healthz", "/readyz"):
            self.assertEqual(node.request("GET", path).status, 200, path)

    def test_health_checks_skip_the_router_and_keep_their_place_in_a_connection(self):
        node = self.start()
        # The router, where a check would wait behind other requests, times what it answers.
        self.assert_healthy(node)
        metrics = node.request("GET", "/metrics").body.decode()
        self.assertIn('meshnode_http_request_seconds_count{route="readyz"}', metrics)
        self.assertNotIn('meshnode_http_request_seconds_count{route="healthz"}', metrics)
        check, other = (b"GET %s HTTP/1.1\r\nHost: x\r\n\r\n" % path for path in (b"/healthz", b"/readyz"))
        last = b"GET /healthz HTTP/1.0\r\n\r\n"
        for requests in [last], [check, check, last], [check, other, check, other, last]:
            with self.connect(node, b"".join(requests)).makefile("rb") as responses:
                bodies = [line for line in responses if not line.endswith(b"\r\n")]
            self.assertEqual(bodies, [b"ready\n" if each == other else b"ok\n" for each in requests])
        self.assertEqual(node.request("GET", "/healthz", headers={"Origin": "http://other.example"}).status, 403)

    def test_health_checks_answer_while_hundreds_of_calls_and_streams_wait(self):
        node = self.start()
        calls = [self.connect(node, CALL) for _ in range(300)]
        streams = [self.connect(node, STREAM) for _ in range(100)]
        self.assertEqual({self.status_line(stream) for stream in streams}, {b"HTTP/1.1 200 OK"})
        node.wait_until("all calls wait", lambda: node.status()["node"]["mailbox_depth"] >= len(calls))
        self.assert_healthy(node)
        (self.mesh.workdir / "release").touch()
        self.assertEqual({self.status_line(call) for call in calls}, {b"HTTP/1.1 200 OK"})

    def test_at_the_limit_only_health_checks_and_workers_get_in_until_a_caller_hangs_up(self):
        node = self.start("--max-connections", "4")
        streams = []

        def fill():
            stream = self.connect(node, STREAM)
            if self.status_line(stream) == b"HTTP/1.1 200 OK":
                streams.append(stream)
            else:
                stream.close()
            return len(streams) == 4

        node.wait_until("four streams are open", fill)
        refused = node.request("GET", "/v1/status")
        self.assertEqual((refused.status, refused.headers["Retry-After"]), (503, "1"))
        self.assertIn("--max-connections", refused.json["error"]["hint"])
        self.assertEqual(self.status_line(self.connect(node, WORKER)), b"HTTP/1.1 101 Switching Protocols")
        self.assert_healthy(node)
        streams.pop().close()
        node.wait_until("the slot is free", lambda: node.request("GET", "/v1/status").status == 200)

    def test_callers_that_hang_up_leave_no_connection_behind(self):
        node = self.start("--http", f"{self.mesh.address}:0")
        host, port = node.addresses["http"].removeprefix("http://").rsplit(":", 1)
        token = (node.data / "admin.token").read_text().strip()
        request = CALL.replace(b"Host: x", f"Host: x\r\nAuthorization: Bearer {token}".encode())

        def open_files():
            return len(os.listdir(f"/proc/{node.process.pid}/fd"))

        callers = [socket.create_connection((host, int(port)), PATIENCE) for _ in range(100)]
        for caller in callers:
            self.addCleanup(caller.close)
            caller.sendall(request)
        node.wait_until("all calls wait", lambda: node.status()["node"]["mailbox_depth"] >= len(callers))
        before = open_files()
        for caller in callers:
            caller.close()
        counted = b'route="call",status="499"} 100'
        node.wait_until("the calls are cancelled", lambda: counted in node.request("GET", "/metrics").body)
        node.wait_until("the connections are closed", lambda: open_files() <= before - 90)

    def test_a_limit_that_is_no_count_is_refused(self):
        self.refuse(self.refused_start("--max-connections", "0"), 2, "--max-connections", "from 1 to")
