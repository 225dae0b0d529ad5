"""Clients and workers of a release work with this build. Tests/fixtures has the script that recorded the release."""

import json
import unittest

from released_exchanges import record_exchanges
from released_support import FIXTURES, differences, released_sdk
from sdk_support import sockets, spawn_python
from support import PATIENCE, MeshCase

RELEASE = FIXTURES / "67b6fa7"


class ReleasedAPI(MeshCase):
    def test_frames_and_answers_keep_every_field_of_67b6fa7(self) -> None:
        released = json.loads((RELEASE / "exchanges.json").read_text())
        self.assertEqual(differences(released, record_exchanges(self.mesh.create("alpha"))), [])

    def test_the_sdk_of_67b6fa7_works(self) -> None:
        node, sdk = self.mesh.create("alpha"), released_sdk(self.mesh, RELEASE)
        program = spawn_python(self.mesh, FIXTURES / "sdk_program.py", MESHNODE_NODE=sockets([node]), **sdk)
        self.assertEqual(program.process.wait(2 * PATIENCE), 0, program.text())
        self.assertIn(f"{sdk['PYTHONPATH']}/meshnode/__init__.py", program.text())


if __name__ == "__main__":
    unittest.main()
