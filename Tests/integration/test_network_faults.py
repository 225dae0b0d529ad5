"""The network between three nodes breaks in many ways under a mix of runs, and every promise about runs holds.

SEED chooses the faults, and ROUNDS says how often each kind occurs. `scripts/stress chaos` sets both.
"""

import itertools
import os
import random
import subprocess
import sys
import time
import unittest

from fault_support import apply_flows, ended, seconds
from namespaces import Wire, unavailable
from run_load import RunLoad
from support import ROOT, MeshCase, Node, wait_until

# isort: split
from agent_client import list_runs, start_run

SEED, ROUNDS = int(os.environ.get("SEED", "1")), int(os.environ.get("ROUNDS", "1"))
WHY_NOT = unavailable()
PERIOD_SECONDS = 4
# The directions that lose all packets, between the nodes a, b and c. In each case, b and c have a quorum.
CUTS = {"isolated": "ab ba ac ca", "mute": "ab ac", "deaf": "ba ca", "broken link": "ab ba", "one way": "ab"}


@unittest.skipIf(WHY_NOT, f"NOT TESTED HERE: {WHY_NOT}")
class NetworkFaults(MeshCase):
    def setUp(self) -> None:
        wire = Wire(3)
        self.addCleanup(wire.close)
        super().setUp()
        self.nodes = [self.mesh.create("alpha", host=wire.hosts[0])]
        self.nodes += [self.mesh.join("beta", host=wire.hosts[1]), self.mesh.join("gamma", host=wire.hosts[2])]
        self.mesh.wait_replicas()
        self.generator, self.load = random.Random(SEED), RunLoad(self.mesh, self.nodes, SEED)

    def cut(self, nodes: list[Node], directions: str) -> None:
        hosts = {letter: node.host for letter, node in zip("abc", nodes, strict=True)}
        for source, target in directions.split():
            hosts[target].drop(f"ip saddr {hosts[source].address}")

    def heal(self) -> None:
        for node in self.nodes:
            node.host.heal()

    def signal(self, run: str, number: int) -> None:
        # How often a request is repeated depends on timing, and must not change the later faults.
        path, key = f"/v1/runs/{run}/signals/note", f"note{number}"
        response = self.load.request(random.Random(number), "POST", path, {"input": number}, Idempotency_Key=key)
        self.assertEqual(response.status, 202, response.body)

    def disturb(self, kind: str, nodes: list[Node]) -> None:
        if kind == "split":
            self.cut(nodes, "ab ba ac ca bc cb")
            time.sleep(self.generator.choice([3, 8, 14]))
            self.heal()
        elif kind == "flapping":
            for _ in range(5):
                self.cut(nodes, CUTS[self.generator.choice(["isolated", "broken link"])])
                time.sleep(self.generator.uniform(0.3, 4))
                self.heal()
                time.sleep(self.generator.uniform(0.3, 1.5))
        elif kind == "lossy":
            cable = ["ip", "netns", "exec", nodes[0].host.wire, sys.executable, ROOT / "Tests/faults/chaos_cable.py"]
            with nodes[0].host.spliced() as ends, subprocess.Popen([*cable, *ends, str(SEED)], stdin=subprocess.PIPE):
                time.sleep(12)
        else:
            self.cut(nodes, CUTS[kind])

    def test_every_promise_holds(self) -> None:
        kinds, alpha = [*CUTS, "split", "flapping", "lossy"] * ROUNDS, self.nodes[0]
        self.generator.shuffle(kinds)
        apply_flows(self.nodes, tick=[], inbox=[{"all": [[], {"receive": "note"}]}] * len(kinds))
        self.load.other_agents = {"tick", "inbox"}
        inbox, notes = start_run(alpha, "inbox", {"input": []}), []
        plan = {"agent": "tick", "input": 1, "every_ms": PERIOD_SECONDS * 1000, "overlap": "allow"}
        plan["catch_up_ms"] = 3_600_000
        self.assertEqual(self.load.request(random.Random(0), "PUT", "/v1/schedules/tick", plan).status, 200)
        with self.load.running():
            for number, kind in enumerate(kinds):
                nodes = self.generator.sample(self.nodes, 3)
                print(f"seed {SEED}: {kind} {[node.name for node in nodes]}", flush=True)
                self.disturb(kind, nodes)
                self.signal(inbox, number)
                notes = [notes, number]
                # The runs must end while the cut lasts.
                self.load.wait_for_progress()
                self.heal()
                self.mesh.wait_members(3)
        print(f"seed {SEED}: {len(self.load.accepted)} runs", flush=True)
        self.assertEqual([node.name for node in self.nodes if not node.running], [])
        self.assertEqual(ended(alpha, inbox)["output"], notes)
        self.check_due_times(until=time.time())
        self.assertEqual(self.load.broken_promises(), [], f"SEED={SEED} ROUNDS={ROUNDS}")
        self.succeed(alpha.command("partitions", "--verify"))

    def check_due_times(self, until: float) -> None:
        def due() -> list[float]:
            return sorted(seconds(run["labels"]["scheduled_for"]) for run in list_runs(self.nodes[0], "agent=tick"))

        wait_until("the schedule catches up", lambda: due()[-1] > until, poll=1)
        self.nodes[0].request("DELETE", "/v1/schedules/tick")
        self.assertEqual({round(later - earlier, 2) for earlier, later in itertools.pairwise(due())}, {PERIOD_SECONDS})


if __name__ == "__main__":
    unittest.main()
