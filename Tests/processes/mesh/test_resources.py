"""Descriptors and processes: running short makes work wait, and never ends the daemon."""

import os
import pathlib
import subprocess
import types
import unittest

from support import MeshCase

# Takes a moment, and notes the message's id in the file that it is given.
PROGRAM = r"""while read -r line; do
  id=${line#*\"id\":\"}; id=${id%%\"*}; sleep "$1"; echo "$id" >> "$0"
  printf '{"id":"%s"}\n' "$id"
done"""


class Resources(MeshCase):
    def start(self, *prefix):
        return self.mesh.create("alpha", host=types.SimpleNamespace(prefix=prefix, address=self.mesh.address))

    def process_sessions(self, node, count, seconds):
        done = self.mesh.folder / "done"
        done.touch()
        self.apply(node, "session", "/session/{key}", ["sh", "-c", PROGRAM, str(done), seconds])
        for key in range(count):
            self.assertEqual(node.request("POST", f"/v1/send/session/{key}", "1").status, 202)
        node.wait_until("all are processed", lambda: not node.running or len(set(done.read_text().split())) == count)
        self.assertTrue(node.running, node.tail())
        self.assertEqual(node.request("GET", "/v1/deadletters").json["dead_letters"], [])

    def test_300_busy_actors_wait_their_turn_under_a_limit_of_1024_files(self):
        self.process_sessions(self.start("prlimit", "--nofile=1024:1024"), 300, "1")

    def test_actors_wait_when_something_else_has_taken_the_descriptors(self):
        node = self.start("prlimit", "--nofile=1024:1024")
        limit = len(os.listdir(f"/proc/{node.process.pid}/fd")) + 64
        subprocess.run(["prlimit", f"--pid={node.process.pid}", f"--nofile={limit}:{limit}"], check=True)
        self.process_sessions(node, 30, "0.2")

    @unittest.skipUnless(subprocess.run(["unshare", "-pf", "true"], capture_output=True).returncode == 0, "needs root")
    def test_as_process_1_it_reaps_orphans_and_passes_signals_on(self):
        node = self.start("unshare", "--pid", "--fork", "--mount-proc", "--kill-child")
        self.apply(node, "parent", "/parent/{key}", ["sh", "-c", "(true &); " + PROGRAM, "/dev/null", "0.2"])
        self.assertEqual(node.request("POST", "/v1/call/parent/a", "1").status, 200)

        def children(pid):
            stats = subprocess.run("cat /proc/[0-9]*/stat", shell=True, capture_output=True, text=True).stdout
            return [line.split()[0] for line in stats.splitlines() if line.rsplit(")", 1)[1].split()[1] == str(pid)]

        init = int(children(node.process.pid)[0])
        node.wait_until("only the daemon is left", lambda: len(children(init)) == 1)
        os.kill(init, 15)
        self.assertEqual(node.wait_exit(), 0)

    def test_the_systemd_unit_outlives_a_handler_that_is_killed_for_memory(self):
        unit = pathlib.Path(__file__).parents[3] / "cluster/systemd/meshnode.service"
        self.assertIn("OOMPolicy=continue", unit.read_text().splitlines())
