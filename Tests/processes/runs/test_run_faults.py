"""Nodes and workers are killed and frozen under a mix of runs, and every promise about runs holds.

SEED chooses the faults, and ROUNDS says how often each kind occurs. `scripts/stress chaos` sets both.
"""

import contextlib
import os
import random
import signal
import subprocess
import time
import unittest
from collections.abc import Iterator

from run_load import RunLoad
from support import MeshCase

SEED, ROUNDS = int(os.environ.get("SEED", "1")), int(os.environ.get("ROUNDS", "1"))


class RunFaults(MeshCase):
    def kill_worker(self, number: int) -> None:
        self.load.workers[number].process.kill()
        self.load.workers[number] = self.load.start_worker(self.nodes[number])

    def freeze_worker(self, number: int) -> None:
        """Its runs wait for it, because it keeps its connection."""
        with self.frozen(self.load.workers[number].process):
            time.sleep(self.generator.uniform(1, 3))

    def kill_node(self, number: int) -> None:
        node, address = self.nodes[number], self.nodes[number].address
        node.kill()
        if self.generator.random() < 0.5:
            self.load.wait_for_progress()
        node.start("--bind", address)

    def freeze_node(self, number: int) -> None:
        """It thaws when its runs have completed elsewhere."""
        with self.frozen(self.nodes[number].process):
            self.load.wait_for_progress()

    @contextlib.contextmanager
    def frozen(self, process: subprocess.Popen[bytes]) -> Iterator[None]:
        process.send_signal(signal.SIGSTOP)
        self.load.freezes.append(time.monotonic())
        try:
            yield
        finally:
            process.send_signal(signal.SIGCONT)

    def test_every_promise_holds(self) -> None:
        self.nodes = [self.mesh.create("alpha"), self.mesh.join("beta"), self.mesh.join("gamma")]
        self.mesh.wait_replicas()
        self.generator, self.load = random.Random(SEED), RunLoad(self.mesh, self.nodes, SEED)
        faults = [self.kill_worker, self.freeze_worker, self.kill_node, self.freeze_node] * ROUNDS
        self.generator.shuffle(faults)
        with self.load.running():
            for fault in faults:
                number = self.generator.randrange(len(self.nodes))
                time.sleep(self.generator.uniform(0, 0.5))
                print(f"seed {SEED}: {fault.__name__} {self.nodes[number].name}", flush=True)
                fault(number)
                self.mesh.wait_members(len(self.nodes))
                self.load.wait_for_progress()
        print(f"seed {SEED}: {len(self.load.accepted)} runs", flush=True)
        self.assertEqual([node.name for node in self.nodes if not node.running], [])
        self.assertEqual(self.load.broken_promises(), [], f"SEED={SEED} ROUNDS={ROUNDS}")


if __name__ == "__main__":
    unittest.main()
