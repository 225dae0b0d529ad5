"""The clients of a journal: they plan bursts of writes and reads, submit them, and record each attempt."""

import contextlib
import http.client
import itertools
import json
import random
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path

from bank_clients import DEADLINE, Bank
from journal_audit import Attempt, JournalAudit, Kind, Operation, View
from support import PATIENCE, Failure, Node, UnixConnection, wait_until

KINDS: list[Kind] = ["call"] * 5 + ["read"] * 3 + ["send"] * 2
ENDINGS = [""] * 14 + ["-raise", "-raise", "-refuse", "-refuse", "-arm", "-slow"]
ATTEMPT_SECONDS = 5


class Journal:
    def __init__(self, nodes: list[Node], path: str, markers: Path) -> None:
        self.nodes, self.path, self.markers = nodes, path, markers
        self.admin = Bank(nodes, [])
        self.operations: list[Operation] = []
        self.numbers = itertools.count(1)

    def new(self, kind: Kind, ending: str = "") -> Operation:
        """All reads have the same key, which they must ignore."""
        name = f"j{next(self.numbers)}{ending}"
        return Operation(name, kind, key="read" if kind == "read" else name)

    def plan(self, chance: random.Random, count: int) -> list[Operation]:
        """The operations of one client. Most timers are canceled at about the time when they are due."""
        burst = []
        for _ in range(count):
            kind, ending = chance.choice(KINDS), chance.choice(ENDINGS)
            burst.append(each := self.new(kind, "" if kind == "read" and ending in ("-refuse", "-arm") else ending))
            if kind != "send" and chance.random() < 0.25:
                each.deadline_ms = round(2 ** chance.uniform(1, 8))
            if kind != "read" and chance.random() < 0.2:
                each.key = None
            each.is_repeated = chance.random() < 0.2
            if each.name.endswith("-arm") and chance.random() < 0.8:
                name = each.name.replace("-arm", "-disarm")
                burst.append(Operation(name, chance.choice(["call", "send"]), key=name))
        return burst

    def submit(self, burst: list[Operation], chance: random.Random, nodes: list[Node] | None = None) -> None:
        """A write with a key goes from node to node until it has a final answer, unless the first declines it."""
        for each in burst:
            route = itertools.cycle(chance.sample(nodes or self.nodes, len(nodes or self.nodes)))
            may_retry, deadline = each.kind != "read" and each.key, time.monotonic() + 2 * PATIENCE
            while not each.attempts or (may_retry and not each.is_declined and len(each.answers) <= each.is_repeated):
                if time.monotonic() > deadline:
                    raise Failure(f"no node answers for {self.path}: {each}")
                with contextlib.suppress(ConnectionRefusedError, FileNotFoundError):  # the node is down
                    self.attempt(each, next(route))
                if not each.answers:
                    time.sleep(0.05)

    def attempt(self, operation: Operation, node: Node, on_sent: Callable[[], None] = lambda: None) -> None:
        route = "send" if operation.kind == "send" else "call"
        target = f"/v1/{route}{self.path}?method={'read' if operation.kind == 'read' else 'append'}"
        headers = {"Idempotency-Key": operation.key} if operation.key else {}
        if operation.deadline_ms and not operation.attempts:
            headers["Meshnode-Deadline-Ms"] = str(operation.deadline_ms)
        elif route == "call":
            headers |= DEADLINE
        with contextlib.closing(UnixConnection(node.data / "api.sock", ATTEMPT_SECONDS)) as connection:
            connection.connect()
            if not operation.attempts:
                operation.began = time.monotonic()
                self.operations.append(operation)
            try:
                connection.request("POST", target, json.dumps({"entry": operation.name}), headers)
                on_sent()
                operation.attempts.append(read_attempt(node, connection.getresponse()))
            except (OSError, http.client.HTTPException) as error:
                operation.attempts.append(Attempt(node.name, 0, repr(error)))
        if operation.answers:
            operation.ended = min(operation.ended, time.monotonic())

    def complete(self, kind: Kind, nodes: list[Node] | None = None) -> None:
        """Submits new operations until one has a final answer."""

        def is_answered() -> bool:
            self.submit([operation := self.new(kind)], random.Random(operation.name), nodes)
            return bool(operation.answers)

        wait_until(f"{self.path} answers a {kind}", is_answered)

    def leader(self) -> Node:
        def listed() -> list[str]:
            return [each["node"] for each in self.admin.request("GET", f"/v1/actors?prefix={self.path}").json["actors"]]

        names = wait_until(f"{self.path} has a leader", listed)
        return next(node for node in self.nodes if node.name == names[0])

    def audit(self) -> JournalAudit:
        """Waits until the journal has no messages and timers, and reports those that remain at the deadline."""
        self.complete("read")
        pages = []

        def is_idle() -> bool:
            with contextlib.suppress(Failure):
                pages.append(self.admin.pages(f"/v1/state{self.path}", "records"))
                return all(each["type"] == "state" for each in pages[-1])
            return False

        with contextlib.suppress(Failure):
            wait_until(f"{self.path} is idle", is_idle, poll=0.2)
        records = pages[-1] if pages else self.admin.pages(f"/v1/state{self.path}", "records")
        state = {each["key"]: each["value"] for each in records if each["type"] == "state"}
        waiting = [each for each in records if each["type"] != "state"]
        entries, migrations = state.get("entries", []), state.get("migrations", 0)
        return JournalAudit(self.path, self.operations, entries, migrations, self.sightings(), waiting)

    def sightings(self) -> dict[str, list[str]]:
        found = defaultdict(list)
        for path, name, message_id in map(str.split, (self.markers / "sightings").read_text().splitlines()):
            if path == self.path:
                found[name].append(message_id)
        return found


def read_attempt(node: Node, response: http.client.HTTPResponse) -> Attempt:
    body, message_id = json.loads(response.read()), response.getheader("Meshnode-Message-Id")
    if response.status < 300:
        view = View(*body) if response.status == 200 else None
        return Attempt(node.name, response.status, "", "yes", message_id, view)
    error = body["error"]
    view = View(*error["details"]["view"]) if error["code"] == "refused" else None
    text = f"{error['code']}: {error['message']}"
    return Attempt(node.name, response.status, text, error.get("accepted"), message_id, view)
