"""The generated references match the program and the SDK."""

import subprocess
import sys
import unittest

from support import PATIENCE, ROOT, MeshCase


class References(MeshCase):
    def test_they_are_up_to_date(self):
        command = ["env", f"MESHNODE={self.mesh.binary}", sys.executable, ROOT / "scripts/references", "--check"]
        self.succeed(subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE))


if __name__ == "__main__":
    unittest.main()
