"""An actor with ACTOR_MIB of rows goes through all that copies or removes a partition. scripts/stress runs it."""

import collections
import contextlib
import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO, Any

from repair_support import post
from sdk_support import start_worker
from support import PATIENCE, MeshCase, Node, wait_until

BENCHMARKS = Path(__file__).parents[3] / "scripts/benchmarks"
sys.path.append(str(BENCHMARKS))
from table_actors import text_of  # noqa: E402

# At least 20.
MEBIBYTES = int(os.environ.get("ACTOR_MIB", "20"))
ROW_BYTES, ROWS_PER_TURN = 1024, 512
ROWS = MEBIBYTES * 1024
GROWTH_MAX_MIB, NEIGHBOUR_SECONDS_MAX = 256, 10
SECONDS = int(PATIENCE + MEBIBYTES)
PATH = "/python-logs/large"


def read_mebibytes(node: Node) -> float:
    return int(Path(f"/proc/{node.process.pid}/io").read_text().split("rchar:")[1].split()[0]) / (1 << 20)


class LargeActor(MeshCase):
    def setUp(self) -> None:
        super().setUp()
        self.began = time.monotonic()
        self.baselines: dict[Node, float] = {}

    def add(self, node: Node) -> Node:
        self.baselines[node] = node.mebibytes("VmRSS")
        return node

    def note(self, what: str) -> None:
        """Checks the peak memory of each node after a stage."""
        growth = {node.name: round(node.mebibytes() - base) for node, base in self.baselines.items() if node.running}
        print(f"{time.monotonic() - self.began:4.0f} s: {what}; the peaks have grown by {growth} MiB", file=sys.stderr)
        self.assertLess(max(growth.values(), default=0), GROWTH_MAX_MIB, what)

    def command(self, node: Node, *arguments: object, output: IO[str] | None = None) -> None:
        """The command's own memory is bounded too."""
        words, environment = [self.mesh.binary, *map(str, arguments)], os.environ | {"MESHNODE_DATA": str(node.data)}
        with subprocess.Popen(words, env=environment, stdout=output or subprocess.DEVNULL) as process:
            timer = threading.Timer(SECONDS, process.kill)
            timer.start()
            _, status, usage = os.wait4(process.pid, 0)
            timer.cancel()
        self.assertEqual(os.waitstatus_to_exitcode(status), 0, words)
        self.assertLess(usage.ru_maxrss / 1024, 2 * GROWTH_MAX_MIB if "restore" in words else GROWTH_MAX_MIB, words)

    @contextlib.contextmanager
    def neighbour_answers(self, node: Node, path: str) -> Iterator[None]:
        done = threading.Event()

        def call() -> float:
            count, slowest = post(node, "call", path, "size"), 0.0
            while not done.wait(0.05):
                began, count = time.monotonic(), count + 1
                self.assertEqual(post(node, "call", path, "append", text="hello"), count)
                slowest = max(slowest, time.monotonic() - began)
            return slowest

        with ThreadPoolExecutor(1) as pool:
            slowest = pool.submit(call)
            try:
                yield
            finally:
                done.set()
        print(f"        the neighbour's slowest call took {slowest.result():.2f} s", file=sys.stderr)
        self.assertLess(slowest.result(), NEIGHBOUR_SECONDS_MAX)

    def explained(self, node: Node, path: str) -> Any:
        return node.request("GET", "/v1/explain" + path).json

    def stored_rows(self, node: Node) -> int:
        report = node.request("GET", "/v1/disk", timeout=SECONDS).json
        return sum(row["count"] for row in report["rows"] if row["kind"] == "rows")

    def check_rows(self, node: Node) -> None:
        with (self.mesh.folder / "export").open("w+") as file:
            self.command(node, "state", "export", PATH, output=file)
            file.seek(0)
            count = 0
            for count, row in enumerate((each for each in map(json.loads, file) if each["type"] == "row"), 1):
                self.assertEqual((row["key"], row["value"]), (count, text_of(count, ROW_BYTES)))
            file.truncate(0)
        self.assertEqual(count, ROWS)

    def check_torn_export(self, node: Node) -> None:
        """An export prints once it holds 16 MiB, and the full pipe then stops it before its last pages."""
        words, environment = [self.mesh.binary, "state", "export", PATH], os.environ | {"MESHNODE_DATA": str(node.data)}
        with subprocess.Popen(words, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            process.stdout.readline()
            self.assertEqual(post(node, "call", PATH, "append", text="last"), ROWS + 1)
            (last,) = collections.deque(process.stdout, maxlen=1)
            self.assertIn(b"has changed while it was read", process.stderr.read())
        self.assertEqual((process.returncode, json.loads(last)["torn"]), (1, True))

    def test_it_moves_is_backed_up_restored_and_destroyed(self) -> None:
        nodes = [self.add(self.mesh.create("alpha")), *(self.add(self.mesh.join(name)) for name in ("beta", "gamma"))]
        self.mesh.wait_settled()
        # Its partition loses its leader, and the new node must take that replica.
        place = self.explained(nodes[0], PATH)
        leaving = next(node for node in nodes if node.name == place["leader"])
        node = next(node for node in nodes if node is not leaving)
        worker = start_worker(self.mesh, [node], BENCHMARKS / "table_actors.py")
        paths = (f"/python-logs/neighbour{number}" for number in range(100_000))
        neighbour = next(path for path in paths if self.explained(node, path)["partition"] == place["partition"])
        backup = self.mesh.folder / "backup"

        with self.neighbour_answers(node, neighbour):
            for _ in range(ROWS // ROWS_PER_TURN):
                post(node, "call", PATH, "fill", count=ROWS_PER_TURN, size=ROW_BYTES)
            self.note(f"{ROWS:,} rows are written")
            self.add(self.mesh.join("delta", seed=node))
            self.command(leaving, "leave", "--timeout", "1h")
            leaving.wait_exit()
            self.mesh.wait_replicas(seconds=SECONDS)
            self.note("it has moved to delta")
            self.command(node, "backup", backup)
            self.note("it is backed up")
        # Replicas are compared at the same entry, so their partition must be quiet.
        before = read_mebibytes(node)
        self.command(node, "partitions", "--verify")
        # A busy partition makes the nodes compare again, but they must read the large one only once.
        self.assertLess(read_mebibytes(node) - before, 3 * MEBIBYTES + 50)
        self.note("its replicas are equal")

        with self.neighbour_answers(node, neighbour):
            self.assertGreaterEqual(self.stored_rows(node), ROWS)
            post(node, "call", PATH, "end")
            self.assertEqual(node.request("GET", "/v1/exists" + PATH).json, {"exists": False})
            self.assertEqual(post(node, "call", PATH, "newest"), [])

            def are_gone() -> bool:
                return bool(self.stored_rows(node) <= post(node, "call", neighbour, "size"))

            wait_until("its rows are removed", are_gone, SECONDS, poll=1 + MEBIBYTES / 100)
            self.note("it is destroyed")

        worker.process.kill()
        for each in self.mesh.nodes:
            if each.running:
                each.kill()
        restored = self.mesh.node("restored")
        self.command(restored, "restore", backup, "--no-paused", "--data", restored.data)
        self.add(restored.start())
        self.check_rows(restored)
        start_worker(self.mesh, [restored], BENCHMARKS / "table_actors.py")
        self.check_torn_export(restored)
        self.note("it is restored")
