"""What the tests of wrong clocks, broken links and low disks share."""

import json
import struct
import subprocess
from datetime import datetime
from typing import Any

from support import ROOT, Mesh, Node

# isort: split
from agent_client import apply

DAY = 86_400


class WrongClock:
    """The system clock of the nodes that get `environment`. It can be set while they run."""

    def __init__(self, mesh: Mesh, ahead: float = 0, name: str = "") -> None:
        library, self.file = mesh.folder / f"clock{name}.so", mesh.folder / f"clock{name}"
        source = ROOT / "Tests" / "faults" / "chaos_clock.c"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
        self.environment = {"LD_PRELOAD": str(library), "CHAOS_CLOCK": str(self.file)}
        self.file.touch()
        self.set(ahead)

    def set(self, ahead: float) -> None:
        # The nodes have mapped the file, so it must not be truncated.
        with self.file.open("r+b") as file:
            file.write(struct.pack("q", int(ahead * 1e9)))


def flow(name: str, steps: Any) -> dict[str, Any]:
    return {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": {"flow": steps}}


def apply_flows(nodes: list[Node], **flows: Any) -> None:
    apply(nodes, next(iter(flows)), "\n---\n".join(json.dumps(flow(*each)) for each in flows.items()))


def ended(node: Node, run: str) -> Any:
    """Waits for the end of a run, and returns the run."""
    return node.wait_until(
        f"run {run} ends", lambda: (view := node.request("GET", f"/v1/runs/{run}").json).get("ended") and view
    )


def metric(node: Node, series: str) -> float:
    lines = node.request("GET", "/metrics").body.decode().splitlines()
    return next((float(line.split()[-1]) for line in lines if line.startswith(f"{series} ")), 0)


def warns(node: Node, *parts: str) -> bool:
    return any(all(part in text for part in parts) for text in node.status()["node"]["warnings"])


def seconds(time: str) -> float:
    return datetime.fromisoformat(time).timestamp()
