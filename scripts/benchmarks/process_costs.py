"""What a process costs: CPU time, memory and bytes on disk."""

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from meshlocal import Failure, Mesh, Node


@dataclass(frozen=True)
class CommandCost:
    seconds: float
    cpu_seconds: float
    peak_mebibytes: float


def cpu_seconds(processes: Iterable[int]) -> float:
    """Their sum, from the clocks that `clock_getcpuclockid` names. /proc counts only in steps of 10 ms."""
    return sum(time.clock_gettime(~process << 3 | 2) for process in processes)


def reset_peak_memory(node: Node) -> None:
    Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")


def written_bytes(node: Node) -> int:
    """What the node has caused to be written to its disk."""
    fields = dict(line.split(": ") for line in Path(f"/proc/{node.process.pid}/io").read_text().splitlines())
    return int(fields["write_bytes"])


def command_cost(node: Node, *arguments: object) -> CommandCost:
    """Runs a command against the node. The cost is that of the command's own process."""
    words, began = [str(argument) for argument in arguments], time.monotonic()
    environment = {**os.environ, "MESHNODE_DATA": str(node.data)}
    with tempfile.TemporaryFile("w+") as log:
        process = subprocess.Popen([node.mesh.binary, *words], env=environment, stdout=log, stderr=log)
        try:
            _, status, usage = os.wait4(process.pid, 0)
            process.returncode = os.waitstatus_to_exitcode(status)
        finally:
            process.kill()
        if process.returncode != 0:
            log.seek(0)
            raise Failure(f"meshnode {' '.join(words)} exited with {process.returncode}: {log.read()[-500:]}")
    return CommandCost(time.monotonic() - began, usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)


def stored_groups(mesh: Mesh, data: Path) -> list[dict[str, Any]]:
    """What `meshnode data verify` reports of each group in a stopped node's directory. Its sizes are uncompressed."""
    result = mesh.command("data", "verify", "--data", data, "--format", "json", timeout=1200)
    if result.returncode != 0:
        raise Failure(f"meshnode data verify exited with {result.returncode}: {result.stderr or result.stdout[-500:]}")
    return list(json.loads(result.stdout)["groups"])
