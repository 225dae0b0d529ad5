"""A2A and MCP with the previous generation of their official clients: `a2a-sdk` 0.3 and `mcp` 1.x."""

import base64
import json
import os
import pathlib
import subprocess
import unittest

from document_support import PNG
from protocol_support import ProtocolCase, token_of
from sdk_support import start_worker
from support import PATIENCE

CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache")
PYTHON = os.environ.get("MESHNODE_OLDER_CLIENTS") or CACHE / "meshnode/older-clients/bin/python3"
HERE = pathlib.Path(__file__).parent
IMAGE = base64.b64encode(PNG).decode()


class OlderClients(ProtocolCase):
    maxDiff = None

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        start_worker(cls.mesh, cls.nodes, HERE / "protocol_agents.py")

    def drive(self, function, *arguments):
        node = [self.node.addresses["http"], token_of(self.node)]
        command = [PYTHON, "-I", HERE / "older_clients.py", function, *node, *arguments]
        environment = {**os.environ, "OTEL_SDK_DISABLED": "true"}
        result = subprocess.run(command, capture_output=True, text=True, env=environment, timeout=3 * PATIENCE)
        self.assertEqual(result.returncode, 0, result.stderr)
        return json.loads(result.stdout)

    def test_a2a_0_3(self):
        # Over HTTP+JSON this client reports only the status.
        for transport, codes in ("JSONRPC", [-32004, -32001, -32002]), ("HTTP+JSON", [400, 404, 400]):
            with self.subTest(transport):
                agent, receiver = self.approving_agent(), self.webhook([""])
                push = f"http://localhost:{receiver.server_port}"
                expected = {
                    "card": agent,
                    "asked": "input-required",
                    "push": push,
                    "streamed": "re: shipped",
                    "history": ["true"],
                    "canceled": "canceled",
                    **dict(zip(["too late", "missing", "canceled again"], codes, strict=True)),
                    "file": base64.b64encode(PNG[::-1]).decode(),
                    "metadata": "gold",
                    "reply": "Hello, Ann",
                }
                self.assertEqual(self.drive("a2a", transport, agent, IMAGE, push), expected)
                self.assertEqual(receiver.wait_requests(1).body["kind"], "task")

    def test_mcp_1(self):
        expected = {
            "version": "2025-11-25",
            "text": "re: shipped",
            "progress": True,
            "asked again": [False, True],
            "image": ["image", IMAGE],
            "missing": -32602,
        }
        self.assertEqual(self.drive("mcp", self.approving_agent(), IMAGE), expected)


if __name__ == "__main__":
    unittest.main()
