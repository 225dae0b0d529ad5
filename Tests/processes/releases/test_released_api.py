"""Clients and workers of the last release work with this build. make_typed_directories.py recorded that release."""

import json
import unittest
from collections.abc import Callable
from typing import Any

from fixture_workers import FIXTURES, LAST_RELEASE, released_sdk
from released_actor_exchanges import record_actor_exchanges
from released_exchanges import record_exchanges
from released_feature_exchanges import record_feature_exchanges
from released_support import differences
from sdk_support import sockets, spawn_python
from support import PATIENCE, MeshCase, Node


class ReleasedAPI(MeshCase):
    def check_exchanges(self, record: Callable[[Node], dict[str, Any]], file: str) -> None:
        node = self.mesh.create("alpha")
        self.mesh.wait_replicas()
        self.assertEqual(differences(json.loads((LAST_RELEASE / file).read_text()), record(node)), [])

    def test_frames_and_answers_keep_every_field(self) -> None:
        self.check_exchanges(record_exchanges, "exchanges.json")

    def test_the_further_features_keep_their_fields_and_routes_keep_their_access(self) -> None:
        self.check_exchanges(record_feature_exchanges, "features/exchanges.json")

    def test_typed_actors_and_the_options_of_workers_keep_their_fields(self) -> None:
        self.check_exchanges(record_actor_exchanges, "typed/exchanges.json")

    def test_the_sdk_works(self) -> None:
        node, sdk = self.mesh.create("alpha"), released_sdk(self.mesh, LAST_RELEASE)
        for name in "sdk_program.py", "sdk_feature_program.py":
            program = spawn_python(self.mesh, FIXTURES / name, MESHNODE_NODE=sockets([node]), **sdk)
            self.assertEqual(program.process.wait(2 * PATIENCE), 0, program.text())
            self.assertIn(f"{sdk['PYTHONPATH']}/meshnode/__init__.py", program.text())


if __name__ == "__main__":
    unittest.main()
