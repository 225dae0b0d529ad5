"""The list of actors pages over all members, and a watch follows one actor through a change of leader."""

import json
from concurrent.futures import ThreadPoolExecutor
from itertools import chain
from typing import Any

from agent_support import AgentCase
from event_support import next_event
from repair_support import listed, post, serve_actors
from support import PATIENCE, Node, UnixConnection, wait_until


class Listing(AgentCase):
    node_names = ("alpha", "beta", "gamma")

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        serve_actors(cls.mesh, [cls.node])

    def pages(self, query: str) -> list[list[str]]:
        pages, after = [], ""
        while after is not None:
            page = self.get(f"/v1/actors?{query}&after={after}")
            self.assertEqual(page["missing"], [])
            pages.append([actor["path"] for actor in page["actors"]])
            after = page.get("next")
        return pages

    def watch(self, node: Node, path: str) -> Any:
        connection = UnixConnection(str(node.data / "api.sock"), PATIENCE)
        self.addCleanup(connection.close)
        connection.request("GET", "/v1/watch" + path)
        return connection.getresponse()

    def test_pages_have_each_actor_once_and_in_order(self) -> None:
        paths = [f"/meshnode/counter/p{number}" for number in range(300)]
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda path: self.request("POST", "/v1/call" + path, {"add": 1}), paths))
        for limit, sizes in (100, [100] * 3), (299, [299, 1]), (300, [300]):
            pages = self.pages(f"prefix=/meshnode/counter/p&limit={limit}")
            self.assertEqual(([len(page) for page in pages], [*chain(*pages)]), (sizes, sorted(paths)))
        self.assertEqual(self.pages("prefix=/meshnode/counter/p"), [sorted(paths)])
        self.assertEqual(listed(self.node, paths[1])["path"], paths[1])
        for query in "limit=0", "limit=10001", "stuck=yes", "after=//", "prefix=/a%25z":
            self.request("GET", "/v1/actors?" + query, status=400)

    def test_a_prefix_is_spelled_like_a_path(self) -> None:
        path = "/accounts/ann%40caf%C3%A9.example"
        post(self.node, "call", path, "credit", amount=1)
        post(self.node, "send", path, "refuse")
        for prefix in "/accounts/ann@café", "/accounts/%61nn%40caf%c3":
            for command in ["actors"], ["state", "export", "--prefix"], ["deadletters", "list"]:
                words = [*command, prefix, "-o", "json"]
                wait_until(
                    f"{words} finds it", lambda words=words: path in self.succeed(self.node.command(*words)).stdout
                )
        self.assertEqual(len(self.request("POST", "/v1/deadletters/purge", {"prefix": "/accounts/ann@"})["done"]), 1)

    def test_z_a_watch_goes_on_after_an_erasure_and_a_change_of_leader(self) -> None:
        """It runs last, because it kills a node."""
        paths = (f"/accounts/w{number}" for number in range(100))
        path = next(path for path in paths if self.get("/v1/explain" + path)["leader"] == "beta")
        stream = self.watch(self.nodes[2], path)

        def wait_for(state: dict[str, Any]) -> int:
            while (event := next_event(stream, "state"))["state"] != state:
                pass
            return event["version"]

        self.assertEqual(wait_for({}), 0)
        command = self.mesh.spawn("state", "watch", path, "-o", "json", node=self.node)
        post(self.node, "call", path, "credit", amount=5)
        self.assertEqual(wait_for({"balance": 5, "note": ""}), 1)
        self.assertEqual(listed(self.node, path)["worker"], self.get("/v1/workers")["workers"][0]["instance"])
        self.request("DELETE", "/v1/state" + path, status=204)
        wait_for({})
        self.nodes[1].kill()
        self.succeed(self.node.command("call", path, "--method", "credit", "--data", '{"amount": 9}'))
        wait_for({"balance": 9, "note": ""})
        self.succeed(self.node.command("state", "set", path, "note", '"checked"'))
        version = wait_for({"balance": 9, "note": "checked"})
        wait_until("the command prints it", lambda: "checked" in command.text())
        self.assertEqual(json.loads(command.text().splitlines()[-1])["version"], version)
