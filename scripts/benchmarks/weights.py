"""Measures a copy of weights between two nodes, beside curl from a file server. Exits with 1 if a target is missed.

Both read the same cached file and write to the same disk, over loopback. The nodes also encrypt the bytes, verify them
and wait for the disk. Meanwhile a client calls actors, whose messages share the nodes' connection with the copy.
"""

import argparse
import hashlib
import json
import random
import shutil
import socket
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from agents import Figure
from meshlocal import Failure, Mesh, Node

TIME_TARGET, MEMORY_TARGET_MIB = 1.5, 64
SECONDS_MAX = 600
ACTORS = 16
CACHED = "models/hub/bench/weights/main/model.gguf"
ENGINE = Path(__file__).resolve().parents[2] / "Tests/processes/support/fake_engine.py"


def cache_weights(path: Path, mebibytes: int) -> None:
    """Random bytes, because real weights hardly compress."""
    path.parent.mkdir(parents=True)
    generator, digest = random.Random(1), hashlib.sha256()
    with path.open("wb") as file:
        for _ in range(mebibytes):
            block = generator.randbytes(1 << 20)
            digest.update(block)
            file.write(block)
    Path(f"{path}.sha256").write_text(digest.hexdigest())
    subprocess.run(["sync", path], check=True)


def time_curl(source: Path, target: Path) -> tuple[float, float]:
    """The seconds until curl ends, and until its file is on the disk."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("Content-Length", str(source.stat().st_size))
            self.end_headers()
            with source.open("rb") as file:
                self.connection.sendfile(file)

        def log_message(self, *_: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/"
        began = time.monotonic()
        subprocess.run(["curl", "-sSf", "--noproxy", "*", "-o", target, url], check=True, timeout=SECONDS_MAX)
        ended = time.monotonic()
        subprocess.run(["sync", target], check=True)
        synced = time.monotonic()
        server.shutdown()
    target.unlink()
    return ended - began, synced - began


def call_actors(node: Node, is_done: Callable[[], bool]) -> list[float]:
    """The milliseconds of each call, at no more than 100 calls a second."""
    times: list[float] = []
    while len(times) < 2 or not is_done():
        began = time.monotonic()
        response = node.request("POST", f"/v1/call/meshnode/counter/{len(times) % ACTORS}", '{"add":1}')
        if response.status != 200:
            raise Failure(f"a call has failed: {response.body!r}")
        times.append((time.monotonic() - began) * 1000)
        time.sleep(0.01)
    return times


def time_copy(node: Node, hub: str) -> tuple[float, list[float]]:
    """The seconds from the first byte to the verified file, and the times of the calls meanwhile."""
    target = node.data / CACHED
    spec = {
        "command": [sys.executable, str(ENGINE), "{port}"],
        "source": "hf://bench/weights/model.gguf",
        "env": {"HF_ENDPOINT": hub},
        "requires": f'name == "{node.name}"',
    }
    model = {"apiVersion": "meshnode/v1", "kind": "Model", "metadata": {"name": "bench"}, "spec": spec}
    if (applied := node.command("apply", "-f", "-", input=json.dumps(model))).returncode != 0:
        raise Failure(applied.stderr)
    node.wait_until("the copy begins", lambda: target.parent.exists(), poll=0.002)
    deadline = time.monotonic() + SECONDS_MAX
    calls = call_actors(node, lambda: target.exists() or time.monotonic() > deadline)
    # The directory is made just before the first byte is asked for, and the rename is the file's last change.
    return target.stat().st_ctime - target.parents[1].stat().st_mtime, calls


def latencies(name: str, times: list[float]) -> list[Figure]:
    return [
        Figure(f"actor call {name}, p50", statistics.median(times), "ms"),
        Figure(f"actor call {name}, p99", statistics.quantiles(times, n=100, method="inclusive")[98], "ms"),
    ]


def measure(mesh: Mesh, mebibytes: int, hub: str) -> list[Figure]:
    sender, receiver = mesh.create("alpha"), mesh.join("beta")
    mesh.wait_settled()
    cache_weights(sender.data / CACHED, mebibytes)
    curl, curl_synced = time_curl(sender.data / CACHED, mesh.folder / "curl.out")
    idle_until = time.monotonic() + 3
    idle = call_actors(receiver, lambda: time.monotonic() > idle_until)
    before = {node: node.mebibytes("VmRSS") for node in mesh.nodes}
    for node in mesh.nodes:
        # This resets the peak.
        Path(f"/proc/{node.process.pid}/clear_refs").write_text("5")
    copy, calls = time_copy(receiver, hub)
    return [
        Figure(f"copy of {mebibytes} MiB between nodes", copy, "s"),
        Figure("curl", curl, "s"),
        Figure("curl and sync", curl_synced, "s"),
        Figure("the copy per curl's time", copy / curl, "x", TIME_TARGET),
        Figure("the copy per the time of curl and sync", copy / curl_synced, "x"),
        Figure("added to the sender's peak memory", sender.mebibytes() - before[sender], "MiB", MEMORY_TARGET_MIB),
        Figure(
            "added to the receiver's peak memory", receiver.mebibytes() - before[receiver], "MiB", MEMORY_TARGET_MIB
        ),
        *latencies("before the copy", idle),
        *latencies("during the copy", calls),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench weights", description=__doc__)
    parser.add_argument("--mebibytes", type=int, default=2048, help="the size of the file")
    options = parser.parse_args()
    if options.mebibytes < 1:
        parser.error("--mebibytes must be at least 1")
    with Mesh() as mesh, socket.socket() as hub:
        if shutil.disk_usage(mesh.folder).free < 3 * options.mebibytes << 20:
            sys.exit(f"{mesh.folder.parent} needs room for three times the file; set TMPDIR")
        # The hub refuses connections, so the file can only come from the other node.
        hub.bind(("127.0.0.1", 0))
        figures = measure(mesh, options.mebibytes, f"http://127.0.0.1:{hub.getsockname()[1]}")
    print(*figures, sep="\n")
    sys.exit(any(figure.is_missed for figure in figures))


if __name__ == "__main__":
    main()
