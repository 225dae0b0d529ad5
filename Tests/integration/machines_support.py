"""A test case for the procedures of docs/guides/operating.md."""

import json
import os
import shutil
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

from support import Failure, MeshCase, wait_until

KEYS = range(20)
# Counts its messages, and passes each one on to a counter, which is nearly always in another partition.
RELAY = """
import json, sys
for line in sys.stdin:
    message = json.loads(line)
    count = (message.get("state") or 0) + message["body"]
    send = [{"to": "/meshnode/counter" + message["path"].replace("y/", "y-"), "body": {"add": message["body"]}}]
    print(json.dumps({"id": message["id"], "reply": {"value": count}, "state": count, "send": send}), flush=True)
"""


def call(node, path, body, key=None):
    """The `value` of the reply. Retries while a partition has no leader, so a write needs an idempotency key."""

    def answered():
        response = node.request("POST", f"/v1/call{path}", json.dumps(body), {"Idempotency-Key": key} if key else {})
        if response.status not in (200, 429, 503, 504):
            raise AssertionError(f"{path} answers {response.status} {response.body!r}")
        return response.status == 200 and response.json

    return node.wait_until(f"{path} answers", answered, poll=0.1)["value"]


class Load(threading.Thread):
    """Calls `step` with 1, 2, 3 and so on, until it is stopped. `done` is the last number that was acknowledged."""

    def __init__(self, step):
        super().__init__(daemon=True)
        self.step, self.done, self.error, self.stopped = step, 0, None, threading.Event()
        self.start()

    def run(self):
        try:
            while not self.stopped.wait(0.01):
                self.step(self.done + 1)
                self.done += 1
        except Exception as error:
            self.error = error

    def stop(self):
        self.stopped.set()
        self.join()
        if self.error:
            raise self.error


class MachineCase(MeshCase):
    def three(self):
        nodes = [self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.wait_replicated(nodes[0])
        return nodes

    def wait_replicated(self, node):
        def ask():
            return node.request("GET", "/readyz?replicated=true")

        try:
            node.wait_until("the mesh is replicated", lambda: ask().status == 200, poll=0.3)
        except Failure as failure:
            lacking = node.command("partitions", "--lacking").stdout[:2000]
            raise Failure(f"{failure}\n{ask().body!r}\n{lacking}") from None

    def wait_down(self, node, *others):
        for other in others:
            node.wait_until(
                f"{other.name} is down", lambda o=other: node.state_of(o.name) in ("dead", "left"), poll=0.2
            )

    def wait_warning(self, node, text):
        def find():
            return next((warning for warning in node.status()["node"]["warnings"] if text in warning), None)

        return node.wait_until(f"{node.name} warns '{text}'", find, poll=0.2)

    def wait_shut_out(self, node, reason):
        def refuses():
            response = node.request("GET", "/readyz")
            return response.status == 503 and reason in response.body.decode()

        node.wait_until(f"{node.name} says that it is shut out", refuses, poll=0.2)

    def reinstall(self, node, seed):
        """Starts a stopped node with an empty directory, under the same name and address."""
        address = node.address
        shutil.rmtree(node.data)
        node.start("--bind", address, "--join", seed.address, "--token-file", self.mesh.token_file)

    def freeze(self, node):
        """Returns once every thread has stopped, which the signal alone does not wait for."""
        node.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, node.process.pid, os.WSTOPPED)

    def copy(self, node, target):
        shutil.copytree(node.data, target, ignore=shutil.ignore_patterns("*.sock"))

    def each_key(self, function):
        with ThreadPoolExecutor(len(KEYS)) as pool:
            return list(pool.map(function, KEYS))

    def add(self, node, round):
        """Adds 1 to every counter, and returns their values."""
        return self.each_key(lambda key: call(node, f"/meshnode/counter/{key}", {"add": 1}, f"round-{round}"))

    def read(self, node):
        return self.each_key(lambda key: call(node, f"/meshnode/counter/{key}", {"read": True}))

    def apply_relay(self, node):
        self.apply(node, "relay", "/relay/{key}", [sys.executable, "-c", RELAY])

    def relayed(self, node, key):
        return call(node, f"/meshnode/counter/relay-{key}", {"read": True})

    def wait_relayed(self, node, key, count):
        wait_until(f"relay {key} has delivered {count}", lambda: self.relayed(node, key) >= count, poll=0.1)
        self.assertEqual(self.relayed(node, key), count)
