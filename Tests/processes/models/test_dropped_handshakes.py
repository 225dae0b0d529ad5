"""A connection that the server closes during the TLS handshake is made again. One with a bad certificate is not."""

import contextlib
import socket
import ssl
import unittest
from collections.abc import Callable
from typing import Any

from agent_support import webhook_tool
from git_server import self_signed
from memory_support import MemoryCase
from service_mocks import Request, Service, completion, mcp
from support import Mesh


class Balancer(Service):
    """Closes the next `drops` connections once it has read the client's first message."""

    def __init__(self, answer: Callable[[Request], Any], tls: ssl.SSLContext, drops: int) -> None:
        self.tls, self.drops, self.connections = tls, drops, 0
        super().__init__(answer)
        self.url = f"https://127.0.0.1:{self.server_port}"

    def finish_request(self, connection: socket.socket, address: Any) -> None:
        self.connections += 1
        if self.drops:
            self.drops -= 1
            connection.recv(65536)
            return
        with contextlib.suppress(OSError), self.tls.wrap_socket(connection, server_side=True) as secure:
            super().finish_request(secure, address)


class DroppedHandshakes(MemoryCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.tls, cls.certificate = self_signed(cls.mesh.folder, "IP:127.0.0.1")
        cls.node = cls.mesh.create("alpha", environment={"SSL_CERT_FILE": str(cls.certificate), "no_proxy": "*"})
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()

    def balancer(self, answer: Callable[[Request], Any], drops: int) -> Balancer:
        return self.enterContext(Balancer(answer, self.tls, drops))

    def test_a_model_is_asked_once_the_server_is_back(self) -> None:
        server = self.balancer(lambda _: completion("hello"), drops=4)
        self.assertEqual(self.ask(self.agent(server))["output"], "hello")
        self.assertEqual((server.connections, len(server.requests)), (5, 1))

    def test_a_server_that_drops_every_connection_is_named_as_the_cause(self) -> None:
        server = self.balancer(lambda _: completion("hello"), drops=99)
        error = self.ask(self.agent(server, primary={"max_retries": 0}), status="failed")["error"]
        self.assertEqual((error["code"], server.connections), ("model_provider_unavailable", 3))
        self.assertIn("closed the connection during the TLS handshake", error["message"])

    def test_an_untrusted_certificate_gets_one_connection(self) -> None:
        (directory := self.mesh.folder / "other").mkdir()
        tls, _ = self_signed(directory, "IP:127.0.0.1")
        server = self.enterContext(Balancer(lambda _: completion("hello"), tls, drops=0))
        error = self.ask(self.agent(server), status="failed")["error"]
        self.assertEqual((error["code"], server.connections), ("model_tls_failed", 1))

    def test_an_embedding_model_is_asked_again(self) -> None:
        server = self.balancer(lambda _: {"data": [{"index": 0, "embedding": [1, 0]}]}, drops=4)
        name = self.pipeline(embeddings={"provider": "openai", "endpoint": server.url, "model": "words"})
        self.ingest(name, "note", "hello")
        self.assertEqual((server.drops, len(server.requests)), (0, 1))

    def test_a_tool_is_called_exactly_once(self) -> None:
        server = self.balancer(lambda _: "Found.", drops=2)
        agent = self.agent_with(webhook_tool(server, parameters={"type": "object"}, once=True))
        self.assertIn("Found.", self.use(agent, "lookup"))
        self.assertEqual(len(server.requests), 1)
        server = self.balancer(mcp, drops=4)
        agent = self.agent_with({"name": "crm", "type": "mcp_http", "url": f"{server.url}/mcp"})
        self.assertEqual(self.use(agent, "look"), '["look", {}]')

    def test_the_command_line_connects_again(self) -> None:
        server = self.balancer(lambda _: {"agents": []}, drops=2)
        result = self.mesh.command("agents", "--node", server.url, "--ca-file", str(self.certificate))
        self.assertEqual(result.returncode, 0, result.stderr)


if __name__ == "__main__":
    unittest.main()
