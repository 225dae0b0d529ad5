"""What a run costs a mesh of meshlocal, by the metrics of all its nodes."""

import time
from collections.abc import Callable
from dataclasses import astuple, dataclass

from meshlocal import Node

QUIET_SECONDS, SYNC_SECONDS = 0.5, 3


@dataclass(frozen=True)
class Cost:
    turns: float
    fsyncs: float
    bytes_sent: float
    """From node to node, without gossip."""

    def __sub__(self, other: "Cost") -> "Cost":
        return Cost(*(left - right for left, right in zip(astuple(self), astuple(other), strict=True)))

    def __truediv__(self, count: int) -> "Cost":
        return Cost(*(value / count for value in astuple(self)))

    def __str__(self) -> str:
        return f"{self.turns:.2f} turns, {self.fsyncs:.1f} fsyncs, {self.bytes_sent:,.0f} bytes sent"


def total(nodes: list[Node]) -> Cost:
    lines = [line for node in nodes for line in node.request("GET", "/metrics").body.decode().splitlines()]

    def summed(metric: str) -> float:
        values = [float(line.split()[1]) for line in lines if line.startswith(f"meshnode_{metric} ")]
        if len(values) != len(nodes):
            raise LookupError(f"{len(values)} of {len(nodes)} nodes report meshnode_{metric}")
        return sum(values)

    metrics = "messages_processed_total", "storage_commit_seconds_count", "stream_bytes_sent_total"
    return Cost(*map(summed, metrics))


def metric_sum(nodes: list[Node], *series: str) -> float:
    """Over the nodes, each of which must report all of these. One that begins with a minus is subtracted."""
    pages = [node.request("GET", "/metrics").body.decode().splitlines() for node in nodes]
    values = [dict(line.rsplit(" ", 1) for line in page if line.startswith("meshnode_")) for page in pages]
    return sum(
        (-1 if name.startswith("-") else 1) * float(found["meshnode_" + name.removeprefix("-")])
        for found in values
        for name in series
    )


def round_trips(nodes: list[Node]) -> float:
    """At least as many as runs have waited for so far.

    A turn takes one for its commit unless it is deferred. A message to another leader, an offer of a run and a batch
    of frames for a worker on another node take one each.
    """
    services = [f'service_requests_total{{service="{name}"}}' for name in ("run-executor", "worker-pipes")]
    return metric_sum(nodes, "messages_processed_total", "-turns_deferred_total", "messages_forwarded_total", *services)


def quiet_total(nodes: list[Node]) -> Cost:
    """The total once turns and fsyncs have stopped, so that it includes what a run causes after its answer.

    Replicas may go on syncing for their own reasons, so it waits only a few seconds for the fsyncs.
    """
    deadline = time.monotonic() + SYNC_SECONDS

    def unchanged() -> Cost | None:
        before = total(nodes)
        time.sleep(QUIET_SECONDS)
        after = total(nodes)
        is_synced = after.fsyncs == before.fsyncs or time.monotonic() > deadline
        return after if after.turns == before.turns and is_synced else None

    found: Cost = nodes[0].wait_until("the mesh is quiet", unchanged)
    return found


def average_cost(nodes: list[Node], run: Callable[[], object], count: int, idle_bytes_per_second: float = 0) -> Cost:
    """Of `count` runs in a row, after one that warms up."""
    run()
    before, began = quiet_total(nodes), time.monotonic()
    for _ in range(count):
        run()
    spent = quiet_total(nodes) - before
    return (spent - Cost(0, 0, idle_bytes_per_second * (time.monotonic() - began))) / count


def wait_leaders_spread(nodes: list[Node], share: float | None = None) -> None:
    """A new mesh begins with all leaders on its first node. Waits until they are spread and have stopped moving.

    Each node must then lead at least `share` of an even part.
    """
    least = share or (0.87 if len(nodes) <= 3 else 0.5)
    previous: list[str] = []

    def are_spread() -> bool:
        nonlocal previous
        partitions = nodes[0].request("GET", "/v1/partitions").json["partitions"]
        leaders = [
            each["node"] for partition in partitions for each in partition["replicas"] if each["role"] == "leader"
        ]
        have_moved, previous = leaders != previous, leaders
        return not have_moved and all(
            leaders.count(node.name) >= least * len(partitions) / len(nodes) for node in nodes
        )

    nodes[0].wait_until("the leaders are spread", are_spread, poll=2)
