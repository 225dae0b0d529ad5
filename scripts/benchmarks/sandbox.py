"""Measures what a coding agent waits for, beside plain programs. Exits with 1 if a target is missed.

The base is a repository that ignores a directory of packages. A call appends a line to a small file, and is timed from
the model's reply to its next request. Sessions alternate with plain bubblewrap and with `cp -a`.
"""

import argparse
import http.server
import itertools
import json
import random
import shutil
import statistics
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any, ClassVar

from agent_client import apply
from agents import Figure
from meshlocal import Failure, Mesh, Node
from streams import encode_delta, encode_event

COMMAND = "echo x >>note.txt"
BUBBLEWRAP = f"bwrap --unshare-all --ro-bind / / --proc /proc --dev /dev --bind . /mnt --chdir /mnt bash -c '{COMMAND}'"
FILES_PER_DIRECTORY, CALLS, SECONDS_MAX = 10, 10, 1800


class Model(http.server.BaseHTTPRequestHandler):
    """Runs the commands in `left`, and then answers with the last result."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    left: ClassVar[list[str]] = []
    arrivals: ClassVar[list[float]] = []

    def log_message(self, *_: object) -> None:
        pass

    def do_POST(self) -> None:
        last = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["messages"][-1]
        self.arrivals.append(time.perf_counter())
        delta: dict[str, Any] = {"content": last["content"]}
        if self.left:
            function = {"name": "run_code", "arguments": json.dumps({"language": "shell", "code": self.left.pop(0)})}
            call = {"index": 0, "id": f"call{len(self.arrivals)}", "type": "function", "function": function}
            delta = {"tool_calls": [call]}
        reply = encode_delta(delta, "stop" if "content" in delta else "tool_calls") + encode_event("[DONE]")
        head = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
        self.wfile.write(head + reply + b"0\r\n\r\n")


def define(node: Node) -> None:
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Model)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    endpoint = f"http://127.0.0.1:{server.server_port}/v1"
    spec = {
        "model": {"primary": {"provider": "openai_compat", "endpoint": endpoint, "model": "scripted"}},
        "tools": [{"name": "run_code", "type": "builtin", "config": {"overlay": True}}],
        "orchestration": {"max_iterations": 50, "timeout_seconds": SECONDS_MAX},
    }
    definition = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": "bench"}, "spec": spec}
    apply([node], "bench", json.dumps(definition))


def session(node: Node, name: str, base: str | None) -> list[float]:
    """The milliseconds of each call in a new session."""
    check = f"{'test -d packages && ' if base else ''}wc -l <note.txt"
    Model.left[:] = [*(f"{COMMAND} # {number}" for number in range(CALLS)), check]
    Model.arrivals.clear()
    body = json.dumps({"input": "Work.", "session": name, **({"base": base} if base else {})})
    response = node.request("POST", "/v1/agents/bench/run", body, timeout=SECONDS_MAX)
    if response.status != 200 or response.json["output"] != str(CALLS):
        raise Failure(f"the calls in {name} have not changed their file: {response.body[:1000]!r}")
    return [(after - before) * 1000 for before, after in itertools.pairwise(Model.arrivals[:-1])]


def timed(command: str, folder: Path) -> float:
    start = time.perf_counter()
    subprocess.run(command, shell=True, check=True, cwd=folder)
    return (time.perf_counter() - start) * 1000


def mebibytes(path: Path) -> float:
    # A file may vanish meanwhile, which du reports as an error.
    return int(subprocess.run(["du", "-sxk", path], capture_output=True, check=False).stdout.split()[0]) / 1024


def put_base(node: Node, tree: Path, count: int, file_bytes: int) -> float:
    """Returns the seconds of the put. Half of each file's bytes are random."""
    generator = random.Random(1)
    for number in range(count):
        directory = number // FILES_PER_DIRECTORY
        file = tree / "packages" / f"package{directory // 20}" / f"module{directory}" / f"source{number}.py"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(generator.randbytes(file_bytes // 2).hex())
    timed("git init -q . && echo packages >.gitignore", tree)
    start = time.perf_counter()
    put = node.command("files", "put", tree, "--agent", "bench", "--base", tree.name, timeout=SECONDS_MAX)
    if put.returncode != 0:
        raise Failure(f"meshnode files put exited with {put.returncode}: {put.stderr}")
    return time.perf_counter() - start


def measure(mesh: Mesh, count: int, file_bytes: int, sessions: int) -> list[Figure]:
    node = mesh.create("alpha")
    define(node)
    put = put_base(node, mesh.folder / "usual", count, file_bytes)
    # With files of the same size, it would need more than a base may have.
    put_base(node, mesh.folder / "tenfold", count * 10, 256)
    unpacking = session(node, "warm", "usual")[0]
    session(node, "warm-tenfold", "tenfold")
    copies = []
    for _ in range(3):
        copies.append(timed("cp -a usual copy", mesh.folder))
        shutil.rmtree(mesh.folder / "copy")
    timed("sync -f .", mesh.folder)

    bare, times = list[float](), {base: list[list[float]]() for base in (None, "usual", "tenfold")}
    for number, base in itertools.product(range(sessions), times):
        bare += [timed(BUBBLEWRAP, mesh.folder) for _ in range(CALLS)]
        times[base].append(session(node, f"{base}{number}", base))
    before = mebibytes(node.data)
    for number in range(sessions):
        session(node, f"more{number}", "usual")
    share = (mebibytes(node.data) - before) / sessions

    plain, copy = statistics.median(bare), statistics.median(copies)
    empty, usual, tenfold = (statistics.median(call for each in all for call in each[1:]) for all in times.values())
    first = statistics.median(each[0] for each in times["usual"])
    return [
        Figure(f"size of the base with {count} ignored files", mebibytes(mesh.folder / "usual"), "MiB"),
        Figure("meshnode files put", put, "s"),
        Figure("first call on a node that must unpack it", unpacking / 1000, "s"),
        Figure("plain bubblewrap, p50", plain, "ms"),
        Figure("cp -a, p50", copy, "ms"),
        Figure("a call, p50", empty, "ms"),
        Figure("a call on the base, p50", usual, "ms"),
        Figure("a new session's first call, p50", first, "ms"),
        Figure("a call on ten times as many ignored files, p50", tenfold, "ms"),
        Figure("a call, of plain bubblewrap's time", empty / plain, "x", 3),
        Figure("the same on the base", usual / plain, "x", 6),
        Figure("a new session's first call, of cp -a", first / copy, "x", 0.25),
        Figure("a session's share of the node's disk", share, "MiB", 5),
        Figure("a call on ten times as many ignored files, of its time", tenfold / usual, "x", 1.5),
        Figure("peak memory of the node", node.mebibytes(), "MiB"),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/bench sandbox", description=__doc__)
    parser.add_argument("--files", type=int, default=24_000, help="that the base ignores")
    parser.add_argument("--bytes", type=int, default=28_000, help="of each of them")
    parser.add_argument("--sessions", type=int, default=5, help="of each kind")
    options = parser.parse_args()
    if not 100 <= options.files <= 45_000 or min(options.bytes, options.sessions) < 1:
        parser.error("--files must be from 100 to 45000, and --bytes and --sessions at least 1")
    with Mesh() as mesh:
        figures = measure(mesh, options.files, options.bytes, options.sessions)
    print(*figures, sep="\n")
    sys.exit(any(figure.is_missed for figure in figures))


if __name__ == "__main__":
    main()
