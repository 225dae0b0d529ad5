"""Clients and workers of a release work with this build. Tests/fixtures has the script that recorded the release."""

import json
import unittest
from collections.abc import Callable
from typing import Any

from fixture_workers import FIXTURES, released_sdk
from released_exchanges import record_exchanges
from released_feature_exchanges import record_feature_exchanges
from released_support import differences
from sdk_support import sockets, spawn_python
from support import PATIENCE, MeshCase, Node


class ReleasedAPI(MeshCase):
    def check_exchanges(self, record: Callable[[Node], dict[str, Any]], *directories: str) -> None:
        current = record(self.mesh.create("alpha"))
        for directory in directories:
            released = json.loads((FIXTURES / directory / "exchanges.json").read_text())
            self.assertEqual(differences(released, current, directory), [])

    def check_sdk(self, release: str, *programs: str) -> None:
        node, sdk = self.mesh.create("alpha"), released_sdk(self.mesh, FIXTURES / release)
        for name in programs:
            program = spawn_python(self.mesh, FIXTURES / name, MESHNODE_NODE=sockets([node]), **sdk)
            self.assertEqual(program.process.wait(2 * PATIENCE), 0, program.text())
            self.assertIn(f"{sdk['PYTHONPATH']}/meshnode/__init__.py", program.text())

    def test_frames_and_answers_keep_every_field_of_both_releases(self) -> None:
        self.check_exchanges(record_exchanges, "67b6fa7", "fb4f305")

    def test_the_features_of_fb4f305_keep_their_fields_and_routes_keep_their_access(self) -> None:
        self.check_exchanges(record_feature_exchanges, "fb4f305/features")

    def test_the_sdk_of_67b6fa7_works(self) -> None:
        self.check_sdk("67b6fa7", "sdk_program.py")

    def test_the_sdk_of_fb4f305_works(self) -> None:
        self.check_sdk("fb4f305", "sdk_program.py", "sdk_feature_program.py")

    def test_the_sdk_of_daa9d75_works(self) -> None:
        self.check_sdk("daa9d75", "sdk_program.py", "sdk_feature_program.py")


if __name__ == "__main__":
    unittest.main()
