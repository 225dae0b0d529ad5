"""The workers of the bank, under a supervisor that starts each one again when it exits."""

import os
import signal
import subprocess
import threading
from dataclasses import dataclass
from pathlib import Path

from conversation_support import spawn_typescript
from sdk_support import sockets, spawn_python
from support import MARK, Mesh, Spawned, wait_until

HERE = Path(__file__).parent
PYTHON_FILES = ["bank_accounts.py", "journal_actors.py", "shelf_actors.py"]
SWIFT_WORKER = os.environ.get("MESHNODE_TEST_SWIFT_WORKER", "")


@dataclass
class Replica:
    language: str
    node: int
    """The node that it tries first."""
    version: str
    worker: Spawned


class Workers:
    def __init__(self, mesh: Mesh, languages: list[str], replicas: int, *python_files: str) -> None:
        self.mesh = mesh
        self.python_files = [HERE / name for name in (*PYTHON_FILES, *python_files)]
        self.markers = mesh.folder / "markers"
        self.markers.mkdir()
        self.lock, self.stopped = threading.Lock(), threading.Event()
        self.retired: list[Spawned] = []
        self.replicas = [
            Replica(language, node, "1", self.spawn(language, node, "1"))
            for replica in range(replicas)
            for node, language in enumerate(languages, replica)
        ]
        self.supervisor = threading.Thread(target=self.supervise, daemon=True)
        self.wait_serving()
        self.supervisor.start()

    def spawn(self, language: str, node: int, version: str) -> Spawned:
        first = node % len(self.mesh.nodes)
        nodes = sockets(self.mesh.nodes[first:] + self.mesh.nodes[:first])
        environment = {"MESHNODE_NODE": nodes, "BANK_VERSION": version, "BANK_MARKERS": str(self.markers)}
        if language == "python":
            return spawn_python(self.mesh, "-m", "meshnode", "worker", *self.python_files, **environment)
        if language == "typescript":
            worker = spawn_typescript(self.mesh, HERE / "bank_accounts.ts", **environment)
            # The logs of a failed test are saved by their names.
            worker.output = worker.output.rename(self.mesh.folder / f"typescript.{len(self.mesh.spawned) - 1}")
            return worker
        environment |= {MARK: str(self.mesh.folder)}
        with (output := self.mesh.folder / f"swift.{len(self.mesh.spawned)}").open("wb") as file:
            process = subprocess.Popen(
                [SWIFT_WORKER], stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=os.environ | environment
            )
        self.mesh.spawned.append(Spawned(process, output))
        return self.mesh.spawned[-1]

    def supervise(self) -> None:
        while not self.stopped.wait(0.1):
            with self.lock:
                for each in self.replicas:
                    if each.worker.process.poll() is not None:
                        each.worker = self.spawn(each.language, each.node, each.version)

    def stop_supervising(self) -> None:
        self.stopped.set()
        self.supervisor.join()

    def wait_serving(self) -> None:
        wait_until("every worker is attached", lambda: all("serving" in each.worker.text() for each in self.replicas))

    def upgrade(self, replicas: list[Replica], version: str) -> None:
        """Starts their successors, and drains the old workers when those serve."""
        self.wait_serving()
        with self.lock:
            old = [each.worker for each in replicas]
            for each in replicas:
                each.version, each.worker = version, self.spawn(each.language, each.node, version)
        self.wait_serving()
        for worker in old:
            worker.process.terminate()
        self.retired += old

    def wait_retired(self) -> None:
        wait_until("the old workers have drained", lambda: all(e.process.poll() is not None for e in self.retired))

    def crashes(self) -> list[Spawned]:
        """The workers that have failed by themselves, unless a transfer asked for each of these exits."""
        failed = [each for each in self.mesh.spawned if each.process.poll() not in (None, 0, -signal.SIGKILL)]
        return failed if len(failed) > len(list(self.markers.glob("*-exit"))) else []
