"""A typed actor keeps an exact count while a deploy migrates its state, and while its machine is killed.

usage: actors.py TESTBED-SCRIPT
"""

import itertools
import json
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from check import DOCKER, IMAGE, NODES, PATIENCE, PROJECT, Failure, Testbed, run, say, wait_until

TALLY = """
import socket
from pydantic import BaseModel
from meshnode import Actor, Mesh, method

mesh = Mesh()

class Count(BaseModel):
    total: int = 0
    migrated_from: list[str | None] = []

@mesh.actor("/tallies/{name}", version="VERSION")
class Tally(Actor[Count]):
    def migrate(self, state: dict, from_version: str | None) -> dict:
        return {**state, "migrated_from": [*state.get("migrated_from", []), from_version]}

    @method
    async def add(self, amount: int) -> dict:
        self.state.total += amount
        return {**self.state.model_dump(), "version": "VERSION", "host": socket.gethostname()}
"""


def deploy(testbed: Testbed, version: str) -> None:
    token = testbed.node(2, "cat", "/data/admin.token").stdout.strip()
    access = ["--env", "MESHNODE_NODE=http://node2:7950", "--env", f"MESHNODE_ADMIN_TOKEN={token}"]
    container = ["--rm", "--interactive", "--name", f"{PROJECT}-user", "--network", f"{PROJECT}_mesh"]
    script = "mkdir /tmp/tallies; cd /tmp/tallies; cat >tallies.py; meshnode deploy"
    command = [DOCKER, "run", *container, *access, "--entrypoint", "sh", IMAGE, "-euc", script]
    run(*command, input=TALLY.replace("VERSION", version), timeout=900)


class Caller:
    """Adds 1 to one actor again and again. Every reply must have the number of additions so far."""

    def __init__(self, testbed: Testbed) -> None:
        self.testbed = testbed
        self.path = f"/tallies/{uuid.uuid4().hex[:8]}"
        self.nodes = itertools.cycle(NODES)
        self.replies: list[Any] = []
        self.stopped = threading.Event()
        self.calling = ThreadPoolExecutor(1).submit(self.keep_adding)

    def add(self, key: str) -> Any:
        words = ["call", self.path, "--method", "add", "--data", '{"amount": 1}', "--idempotency-key", key]
        deadline = time.monotonic() + PATIENCE
        while (done := self.testbed.node(next(self.nodes), "meshnode", *words, allow=range(256))).returncode != 0:
            if time.monotonic() > deadline:
                raise Failure(f"no node answers the call {key}: {done.stderr}")
        return json.loads(done.stdout)

    def keep_adding(self) -> None:
        while not self.stopped.wait(0.1):
            wanted = len(self.replies) + 1
            reply = self.add(f"add-{wanted}")
            if reply["total"] != wanted:
                raise Failure(f"addition {wanted} is answered with {reply}")
            self.replies.append(reply)

    def later_reply(self) -> Any:
        """The reply to a call that begins after this one, once each node has had its turn to take a call."""
        goal = len(self.replies) + len(NODES)
        wait_until("the actor answers", lambda: len(self.replies) > goal or self.calling.done(), 2 * PATIENCE)
        if self.calling.done():
            self.calling.result()
        return self.replies[-1]


def migrate_and_move(testbed: Testbed, caller: Caller) -> None:
    caller.later_reply()
    deploy(testbed, "2")
    wait_until("version 2 answers", lambda: caller.later_reply()["version"] == "2", PATIENCE)
    before = caller.later_reply()["host"]
    testbed("kill", before.removeprefix("node"))
    after = caller.later_reply()["host"]
    if after == before:
        raise Failure(f"{before} was killed, and still answers")
    testbed("heal")
    testbed.wait_agreement()
    caller.later_reply()
    seen = [(reply["version"], reply["migrated_from"]) for reply in caller.replies]
    if (stages := [stage for stage, _ in itertools.groupby(seen)]) != [("1", []), ("2", ["1"])]:
        raise Failure(f"the state was not migrated exactly once; its versions and migrations were {stages}")
    say(f"a typed actor has migrated its state once, moved from {before} to {after}, and counted {len(seen)} calls")


def main() -> None:
    testbed = Testbed(sys.argv[1])
    try:
        testbed.wait_agreement()
        deploy(testbed, "1")
        caller = Caller(testbed)
        try:
            migrate_and_move(testbed, caller)
        finally:
            caller.stopped.set()
        caller.calling.result()
    except Failure as failure:
        sys.exit(f"actors: {failure}\n{testbed.all_logs()}")


if __name__ == "__main__":
    main()
