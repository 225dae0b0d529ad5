"""A mesh of 67b6fa7 refuses namespaces until its last member is upgraded, and then keeps to them on every node."""

import os
import pathlib
import unittest

from access_support import AccessCase
from event_support import next_event
from support import Mesh


class UpgradeNamespaces(AccessCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.new, cls.mesh.binary = cls.mesh.binary, str(pathlib.Path(os.environ["MESHNODE_67B6FA7"]).resolve())
        flags = ("--http", f"{cls.mesh.address}:0")
        cls.node = cls.mesh.create("alpha", *flags)
        cls.nodes = [cls.node, cls.mesh.join("beta", *flags)]
        cls.url = cls.node.addresses["http"]
        cls.mesh.wait_members(2)
        cls.mesh.wait_replicas()

    def upgrade(self, node) -> None:
        node.stop()
        self.mesh.binary = self.new
        node.start()
        self.mesh.wait_members(2)
        self.mesh.wait_replicas()

    def test_namespaces_wait_for_the_last_member(self) -> None:
        first, second = self.nodes
        self.apply_as(None, "Flow", "inner", {"flow": {"map": "'inner'"}}, namespace="b")
        self.apply_as(None, "Flow", "outer", {"flow": ["inner"]}, namespace="a")
        released = self.key()

        def output(key, agent, node, status=200):
            return self.fetch(key, "POST", f"/v1/agents/{agent}/run", {"input": 1}, status, node=node).json

        def check_released_key() -> None:
            for node in self.nodes:
                self.assertEqual(output(released, "outer", node)["output"], "inner")

        self.upgrade(first)
        check_released_key()
        request = {"name": "team", "role": "admin", "namespace": "a"}
        self.assertIn("every member", self.request("POST", "/v1/apikeys", request, status=409)["error"]["message"])

        self.upgrade(second)
        first.wait_until("it knows", lambda: first.request("GET", "/v1/kv?namespace=a").status == 200)
        a, b = (self.key("admin", namespace=each) for each in "ab")
        second.wait_until(
            "it has the keys", lambda: self.fetch(b, "GET", "/v1/kv", None, None, node=second).status == 200
        )
        check_released_key()
        self.fetch(a, "PUT", "/v1/kv/plan", "a", node=first)
        for node in self.nodes:
            run = output(a, "outer", node)
            self.assertIn("there is no agent 'inner'", run["error"]["message"])
            self.fetch(b, "GET", f"/v1/runs/{run['id']}", status=404, node=node)
            for key, status in [(a, 200), (b, 404), (released, 403)]:
                self.fetch(key, "GET", "/v1/kv/plan", status=status, node=node)
        with self.opened(a, "GET", "/v1/subjects/news", node=second) as news:
            next_event(news, "ready")
            for key, text in [(b, "b"), (a, "a")]:
                self.fetch(key, "POST", "/v1/subjects/news", text, status=204, node=first)
            self.assertEqual(next_event(news, "message")["text"], '"a"')


if __name__ == "__main__":
    unittest.main()
