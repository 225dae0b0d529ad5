"""The tools that run the tests: the list of quick tests, and what pytest does with a test that fails or hangs."""

import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from support import PATIENCE, ROOT, wait_until

# isort: split
import quick_tests
from meshlocal import processes_with

CASES = """
import subprocess
from support import MeshCase, NodeCase

class Own(MeshCase):
    def test_fails(self):
        self.mesh.create("own")
        self.fail("on purpose")

class Shared(NodeCase):
    def test_fails_in_part(self):
        with self.subTest(node=self.node):
            self.fail("on purpose")

    def test_passes(self):
        subprocess.Popen(["sleep", "1000"])
"""
HANGS = """
import threading, unittest

class Slow(unittest.TestCase):
    def test_hangs(self):
        threading.Event().wait()

    def test_later(self):
        pass
"""
NOTES = """
import time, unittest

def note(text):
    with open("../../../notes", "a") as file:
        print(text, __name__, file=file)

def setUpModule():
    note("begin")
    unittest.addModuleCleanup(note, "end")

class Noted(unittest.TestCase):
    def test_it(self):
        time.sleep(0.3)  # gives another file the chance to begin
"""


class QuickList(unittest.TestCase):
    def problems(self, selection, guarantees=""):
        return "\n".join(quick_tests.problems(selection, guarantees))

    def test_an_entry_must_exist(self):
        file = "Tests/processes/support/test_harness.py"
        self.assertEqual(self.problems([file, f"{file}::Runner", "Tests/Base/MeshCoreTests"]), "")
        gone = "Tests/processes/support/test_gone.py"
        for entry in f"{file}::Gone", f"{file}::Runner::test_gone", gone, "Tests/GoneTests":
            self.assertIn(f"{entry} does not exist", self.problems([entry]))
        self.assertIn("cannot run", self.problems(["Tests/integration/test_demo.py"]))

    def test_the_list_must_have_what_the_guarantees_name(self):
        for name, entry in {
            "test_an_entry_must_exist": "Tests/processes/support/test_harness.py::QuickList",
            "test_undo.py": "cluster/sdk/python/tests/test_undo.py",
            "ConversationTests": "Tests/Agents/MeshAgentsTests",
        }.items():
            self.assertIn(f"must include {entry}", self.problems([], f"`{name}`"))
            self.assertEqual(self.problems([entry], f"`{name}`"), "")
        self.assertIn("no such test", self.problems([], "`test_gone`"))


class Runner(unittest.TestCase):
    def run_files(self, files, *arguments):
        """Runs these files in a checkout of their own, and returns pytest's result."""
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory(prefix="meshnode-")))
        (directory := self.root / "Tests/processes/area").mkdir(parents=True)
        directory.with_name("support").mkdir()
        (self.root / "scripts").symlink_to(ROOT / "scripts")
        for name in "conftest.py", "pytest.ini", "processes/support/support.py", "processes/support/forming.py":
            shutil.copy(ROOT / "Tests" / name, self.root / "Tests" / name)
        for name, text in files.items():
            (directory / name).write_text(text)
        command = [sys.executable, "-m", "pytest", *arguments, directory]
        environment = {**os.environ, "HARNESS_TEST": str(self.root)}
        return subprocess.run(command, capture_output=True, text=True, env=environment, timeout=3 * PATIENCE)

    def test_a_failure_keeps_its_logs_and_prints_its_command(self):
        result = self.run_files({"test_cases.py": CASES}, "--numprocesses", "1")
        self.assertEqual(result.returncode, 1, result.stdout + result.stderr)
        logs = self.root / ".build/test-logs/test_cases.py"
        kept = sorted((log.parent.parent.name, log.name) for log in logs.rglob("*.log"))
        self.assertEqual(kept, [("test_fails", "own.1.log"), ("test_fails_in_part", "alpha.1.log")])
        commands = [line.split()[-1] for line in result.stdout.splitlines() if " scripts/test " in line]
        self.assertEqual(commands, ["test_cases.py::Own::test_fails", "test_cases.py::Shared::test_fails_in_part"])
        wait_until("no process is left", lambda: not processes_with("HARNESS_TEST", self.root))

    def test_a_test_that_hangs_fails_and_the_next_one_runs(self):
        result = self.run_files({"test_hangs.py": HANGS}, "--override-ini", "timeout=1")
        self.assertIn("FAILED", result.stdout)
        self.assertIn("1 failed, 1 passed", result.stdout)

    def test_a_file_that_needs_the_machine_overlaps_with_no_other(self):
        names = "test_tutorial.py", "test_status.py", "test_one.py", "test_two.py"
        result = self.run_files(dict.fromkeys(names, NOTES), "--numprocesses", "2")
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        notes = (self.root / "notes").read_text().splitlines()
        self.assertEqual(len(notes), 8)
        for name in "test_tutorial", "test_status":
            self.assertEqual(notes[notes.index(f"begin {name}") + 1], f"end {name}")


if __name__ == "__main__":
    unittest.main()
