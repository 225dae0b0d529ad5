"""How many bytes travel between the nodes for the files of a workspace, and what they do to a slow link."""

import base64
import random
import subprocess
import unittest
from pathlib import Path

from namespaces import unavailable
from sandbox_support import SandboxCase, rounds, shell
from scripted import Call
from workspace_support import Working, read, search

SIZE = 8_000_000


class Counting(Working):
    def setUp(self):
        super().setUp()
        chance = random.Random(1)
        self.texts = {f"f{number}.txt": base64.encodebytes(chance.randbytes(148_000)) for number in range(40)}

    def sent(self):
        lines = [line for node in self.nodes for line in node.request("GET", "/metrics").body.decode().splitlines()]
        return sum(float(line.split()[-1]) for line in lines if line.startswith("meshnode_stream_bytes_sent_total"))

    def assert_fetches_nothing(self, agent, *first):
        cue = self.cue(gate := self.gate(), Call(*read("f1.txt", limit=1)))
        line = self.texts["f7.txt"].decode().splitlines()[-2]
        run = self.start(agent, rounds(*first, cue, search(rf"\Q{line}\E"), search("no.such.word")), session="s")
        cue.wait()
        before = self.sent()
        gate.set()
        self.assertIn(line, self.wait_run(run)["output"])
        self.assertLess(self.sent() - before, SIZE / 8)


class AllReplicas(Counting, SandboxCase):
    node_names = ("alpha", "beta", "gamma")

    def test_a_put_sends_three_times_its_size_and_a_search_nothing(self):
        agent = self.coder()
        before = self.sent()
        self.put(agent, self.texts)
        self.assertLess(self.sent() - before, 3.1 * SIZE)
        self.assert_fetches_nothing(agent)


class NoReplicas(Counting, SandboxCase):
    def test_a_search_reads_what_the_node_has_unpacked(self):
        self.nodes.append(self.mesh.join("desk", "--no-replicas", "--tag", "pool=desk"))
        agent = self.coder(requires='label("pool") == "desk"')
        self.put(agent, self.texts)
        self.assert_fetches_nothing(agent, shell("true"))


class SlowLink(unittest.TestCase):
    def test_puts_and_runs_complete_when_a_chunk_takes_longer_than_an_election_timeout(self):
        if reason := unavailable():
            self.skipTest(reason)
        bench = Path(__file__).resolve().parents[2] / "scripts/bench"
        command = ["env", "-u", "MESHLOCAL_PARTITIONS", bench, "slow_link", "--megabits", "4", "--megabytes", "8"]
        result = subprocess.run(command, capture_output=True, text=True, timeout=1500, check=False)
        # It has figures only if every put and every run has succeeded.
        self.assertIn("time for the puts", result.stdout, result.stderr)


if __name__ == "__main__":
    unittest.main()
