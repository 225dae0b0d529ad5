"""Starts runs and reads their events, over the API socket of a node of meshlocal."""

import contextlib
import http.client
import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from meshlocal import PATIENCE, Failure, Node, UnixConnection

FINAL_EVENTS = ("completed", "failed", "canceled")
CONNECTIONS_PER_NODE = 3


@dataclass(frozen=True)
class Event:
    name: str
    id: str | None
    fields: dict[str, Any]

    @property
    def data(self) -> Any:
        return self.fields.get("data")

    def ends(self, run: str) -> bool:
        return self.name in FINAL_EVENTS and self.fields["run"] == run


class EventStream:
    """One request whose response is a stream of server-sent events. Iterate over it, then close it."""

    def __init__(
        self, node: Node, path: str, body: Any = None, headers: dict[str, str] | None = None, timeout: float = PATIENCE
    ) -> None:
        self.connection = UnixConnection(node.data / "api.sock", timeout)
        method, content = ("GET", None) if body is None else ("POST", json.dumps(body))
        headers = {"Accept": "text/event-stream", "Content-Type": "application/json", **(headers or {})}
        self.connection.request(method, path, content, headers)
        self.response = self.connection.getresponse()
        if self.response.status != 200:
            reason = self.response.read()
            self.close()
            raise Failure(f"{node.name} answered {self.response.status} to {path}: {reason!r}")

    def __iter__(self) -> Iterator[Event]:
        fields: dict[str, str] = {}
        while (line := self.response.readline()).endswith(b"\n"):
            name, _, value = line.decode().rstrip("\r\n").partition(":")
            if name:
                fields[name] = value.removeprefix(" ")
            elif not line.strip():
                if "data" in fields:
                    yield Event(fields["event"], fields.get("id"), json.loads(fields["data"]))
                fields = {}

    def close(self) -> None:
        self.response.close()
        self.connection.close()


def start_run(node: Node, agent: str, body: dict[str, Any]) -> str:
    """Starts a run and returns its id without waiting for it."""
    headers = {"Prefer": "respond-async", "Content-Type": "application/json"}
    response = node.request("POST", f"/v1/agents/{agent}/run", json.dumps(body), headers)
    if response.status != 202:
        raise Failure(f"{node.name} answered {response.status} to a run of {agent}: {response.body!r}")
    return str(response.json["id"])


def follow(nodes: list[Node], run: str, timeout: float = PATIENCE) -> Iterator[Event]:
    """All events of a run. When the stream breaks off, it resumes at the next node that is running."""
    headers: dict[str, str] = {}
    reasons = []
    for node in nodes * CONNECTIONS_PER_NODE:
        if not node.running:
            continue
        try:
            with contextlib.closing(EventStream(node, f"/v1/runs/{run}/events", None, headers, timeout)) as stream:
                for event in stream:
                    if event.id:
                        headers["Last-Event-ID"] = event.id
                    yield event
                    if event.ends(run):
                        return
            reasons.append(f"{node.name} ended the stream")
        except (OSError, http.client.HTTPException, Failure) as error:
            reasons.append(f"{node.name}: {error}")
    logs = [node.tail() for node in nodes]
    raise Failure("\n".join([f"cannot read the events of run {run} to their end", *reasons, *logs]))


def streamed_text(events: Iterable[Event], run: str) -> dict[str, str]:
    """The text of each step of a run, as a reader that obeys `reset` has it."""
    text: dict[str, str] = {}
    for event in events:
        if event.fields["run"] != run:
            continue
        if event.name == "chunk":
            text[event.fields["step"]] = text.get(event.fields["step"], "") + event.data
        elif event.name == "reset":
            text.pop(event.fields["step"], None)
    return text


def apply(nodes: list[Node], agent: str, definitions: str) -> None:
    """Applies definitions at the first node, and waits until every node knows `agent`."""
    result = nodes[0].command("apply", "-f", "-", input=definitions)
    if result.returncode != 0:
        raise Failure(f"meshnode apply exited with {result.returncode}: {result.stderr}")
    for node in nodes:
        node.wait_until(
            f"{node.name} knows {agent}", lambda node=node: node.request("GET", f"/v1/agents/{agent}").status == 200
        )


def list_runs(node: Node, query: str = "", limit: int = 200) -> list[dict[str, Any]]:
    """All runs that match, from every page."""
    runs: list[dict[str, Any]] = []
    after = ""
    while True:
        path = "&".join(filter(None, [f"/v1/runs?limit={limit}", query, after]))
        response = node.request("GET", path)
        if response.status != 200 or len(response.json["runs"]) > limit:
            raise Failure(f"{node.name} answered {response.status} to {path}: {response.body[:1000]!r}")
        runs += response.json["runs"]
        if response.json["next"] is None:
            return runs
        after = f"after={quote(str(response.json['next']), safe='')}"
