"""Parts of the sandbox's supervisor, without a sandbox."""

import os
import runpy
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

SOURCE = Path(__file__).parents[3] / "Sources/Agents/MeshSandbox/Supervisor/sandbox_limits.py"


class DeletedFiles(unittest.TestCase):
    def test_memory_is_checked_while_they_are_counted(self):
        self.enterContext(mock.patch.object(sys, "path", [*sys.path, str(SOURCE.parent)]))
        self.enterContext(mock.patch.object(sys, "dont_write_bytecode", True))
        with mock.patch.dict(os.environ, MESHNODE_SANDBOX='{"memory": 0}'):
            supervisor = runpy.run_path(str(SOURCE))
        file = self.enterContext(tempfile.TemporaryFile())
        file.truncate(1 << 20)
        device = os.fstat(file.fileno()).st_dev
        processes = supervisor["Processes"](os.getpid())
        processes.ids = lambda: [str(os.getpid())] * supervisor["ENTRIES_BETWEEN_CHECKS"]
        self.assertGreaterEqual(processes.deleted_bytes([device], lambda: False), 1 << 20)
        self.assertIsNone(processes.deleted_bytes([device], lambda: True))


class SystemFiles(unittest.TestCase):
    def test_a_file_in_a_closed_directory_is_not_shown(self):
        of_etc = runpy.run_path(str(SOURCE.with_name("sandbox_system.py")))["of_etc"]
        top = Path(self.enterContext(tempfile.TemporaryDirectory(dir="/tmp")))
        (inner := top / "outer/inner").mkdir(parents=True)
        for file in top / "file", inner / "file":
            file.write_text("text")
            file.chmod(0o644)
        (top / "inward").symlink_to(inner / "file")
        (inner / "outward").symlink_to(top / "file")
        paths = [str(path) for path in (top / "file", inner / "file", top / "inward", inner / "outward")]
        for directory in top, inner.parent, inner:
            directory.chmod(0o755)
        self.assertEqual([of_etc(path).content for path in paths], [b"text"] * 4)
        inner.parent.chmod(0o750)
        self.assertEqual([path for path in paths if of_etc(path)], paths[:1])


class Watcher(unittest.TestCase):
    def test_it_kills_a_process_that_has_left_the_group_of_a_killed_supervisor(self):
        first = self.enterContext(subprocess.Popen(["sleep", "60"], start_new_session=True))
        self.addCleanup(first.kill)
        code = f"""if True:
            import os, sandbox_launcher
            sandbox_launcher.end_with_supervisor(os.pidfd_open({first.pid}))
            os.killpg(0, 9)"""
        environment = {**os.environ, "MESHNODE_SANDBOX": '{"memory": 0}', "PYTHONPATH": str(SOURCE.parent)}
        ended = subprocess.run([sys.executable, "-Bc", code], env=environment, start_new_session=True, check=False)
        self.assertEqual((ended.returncode, first.wait(30)), (-signal.SIGKILL, -signal.SIGKILL))


if __name__ == "__main__":
    unittest.main()
