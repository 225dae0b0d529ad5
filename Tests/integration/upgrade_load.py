"""Load on a mesh that is being upgraded."""

import http.client
import random
import threading
import time

from support import PATIENCE


def post(nodes, path, body, key):
    """Tries the nodes in turn under one idempotency key until one accepts, as a client does during restarts."""
    deadline = time.monotonic() + PATIENCE
    first = random.Random(key).randrange(len(nodes))
    failure = None
    while time.monotonic() < deadline:
        for node in nodes[first:] + nodes[:first]:
            try:
                response = node.request("POST", path, body, {"Idempotency-Key": key})
            except (OSError, http.client.HTTPException) as error:
                failure = repr(error)
                continue
            if response.status in (200, 202):
                return response
            failure = f"{node.name} answers {response.status} {response.body!r}"
            if response.status not in (429, 503, 504):
                raise AssertionError(failure)
        time.sleep(0.05)
    raise AssertionError(f"no node accepts {path}: {failure}")


class Writer(threading.Thread):
    """Adds 1 to one actor again and again. Every reply must be the number of additions so far."""

    def __init__(self, nodes, verb, actor, one, zero):
        super().__init__(daemon=True)
        self.nodes, self.verb, self.actor, self.one, self.zero = nodes, verb, actor, one, zero
        self.count, self.error = 0, None
        self.stopped = threading.Event()

    def run(self):
        try:
            while not self.stopped.wait(0.02):
                wanted = self.count + 1
                response = post(self.nodes, f"/v1/{self.verb}{self.actor}", self.one, f"add-{wanted}")
                if self.verb == "call" and response.json != {"value": wanted}:
                    raise AssertionError(f"{self.actor} answers {response.body!r} to addition {wanted}")
                self.count = wanted
        except AssertionError as error:
            self.error = error

    def total(self):
        return post(self.nodes, f"/v1/call{self.actor}", self.zero, "total").json["value"]
