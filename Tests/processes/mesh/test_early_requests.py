"""Requests that arrive just after `start` wait until the node knows its mesh, so a client needs no second try."""

import asyncio
import json
import unittest
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import aiohttp

from api_support import document, need
from support import PATIENCE, MeshCase, Node

ECHO = {"flow": []}


async def attach(node: Node) -> dict[str, Any]:
    """The first frame that a worker with a typed actor gets. An SDK would start too slowly, and would try again."""
    actor = {"name": "cart", "path": "/carts/{user}", "methods": [{"name": "add"}]}
    hello = {"type": "hello", "protocol": 1, "instance": "early", "slots": 1, "features": ["actor_methods"]}
    async with (
        aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(node.data / "api.sock"))) as session,
        session.ws_connect("http://localhost/v1/workers/connect") as socket,
    ):
        await socket.send_json({**hello, "agents": [{"name": "job"}], "actors": [actor]})
        return json.loads((await socket.receive_str(timeout=PATIENCE)).split("\n")[0])


class EarlyRequests(MeshCase):
    def check_requests(self, node: Node, number: int, agent: str | None) -> None:
        """Sends each request once, and all at the same time. `agent` is one that the mesh already has."""

        def run(name: str) -> Any:
            return need(node, "POST", f"/v1/agents/{name}/run", {"input": number})["output"]

        def apply_and_run() -> Any:
            need(node, "POST", "/v1/definitions", document("Flow", f"echo-{number}", ECHO))
            return run(f"echo-{number}")

        with ThreadPoolExecutor(5) as pool:
            runs = [pool.submit(apply_and_run), *([pool.submit(run, agent)] if agent else [])]
            put = pool.submit(need, node, "PUT", "/v1/kv/starts", b"one more")
            call = pool.submit(need, node, "POST", "/v1/call/meshnode/counter/starts", {"add": 1})
            welcome = pool.submit(asyncio.run, attach(node)).result()
        self.assertEqual({each.result() for each in runs}, {number})
        self.assertEqual((put.result(), call.result()), ({"revision": number}, {"value": number}))
        self.assertIn("actor_methods", welcome.get("features", []), welcome)

    def test_a_new_mesh_a_restarted_node_and_a_joiner_answer_at_once(self) -> None:
        alpha = self.mesh.node("alpha")
        self.check_requests(alpha.start(), 1, None)
        self.mesh.keep_token(alpha)
        alpha.kill()
        self.check_requests(alpha.start(), 2, "echo-1")
        self.check_requests(self.mesh.join("beta"), 3, "echo-2")


if __name__ == "__main__":
    unittest.main()
