"""Deleted definitions and revoked keys leave room for new ones."""

import json
import unittest
from concurrent.futures import ThreadPoolExecutor

from growth_support import ECHO, GrowthCase


class DeletedNames(GrowthCase):
    def test_more_definitions_than_the_mesh_may_have_at_once(self) -> None:
        head = {"apiVersion": "meshnode/v1", "kind": "Flow", "spec": {"flow": ECHO}}

        def delete(name: str) -> None:
            self.request("DELETE", f"/v1/definitions/{name}?kind=Flow", status=204)

        for start in range(0, 4096 + 256, 256):
            names = [f"preview{number}" for number in range(start, start + 256)]
            body = "\n---\n".join(json.dumps({**head, "metadata": {"name": name}}) for name in names)
            self.succeed(self.node.command("apply", "-f", "-", input=body))
            with ThreadPoolExecutor(4) as pool:
                list(pool.map(delete, names))
        self.restart()
        self.assertEqual(self.run_as(self.key(), self.flow(ECHO))["status"], "completed")
        self.cli("backup", self.mesh.folder / "backup")

    def test_a_revoked_key_leaves_room_for_another(self) -> None:
        keys = [self.key() for _ in range(1024 - len(self.get("/v1/apikeys")["keys"]))]
        self.request("POST", "/v1/apikeys", {"name": "surplus", "role": "invoker"}, status=409)
        self.cli("apikey", "revoke", self.name_of(keys[0]))
        self.fetch(self.key(), "GET", "/v1/whoami")
        self.cli("apikey", "revoke", self.name_of(keys[1]))


if __name__ == "__main__":
    unittest.main()
