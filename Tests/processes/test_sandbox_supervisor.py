"""Parts of the sandbox's supervisor, without a sandbox."""

import os
import runpy
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

SOURCE = Path(__file__).parents[2] / "Sources/MeshSandbox/Supervisor/sandbox_limits.py"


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


if __name__ == "__main__":
    unittest.main()
