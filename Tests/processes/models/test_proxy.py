"""A node behind a proxy on loopback, which alone knows the names that end in .test."""

import base64
import json
import ssl
import subprocess
import unittest
from typing import Any

from memory_support import MemoryCase
from scripted import Status
from service_mocks import Request, Service, completion, mcp
from support import Mesh

CREDENTIALS = "Basic " + base64.b64encode(b"ann:p@ss").decode()


class BehindAProxy(MemoryCase):
    """NO_PROXY is empty, so requests to loopback take the proxy too."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        key, certificate = cls.mesh.folder / "key.pem", cls.mesh.folder / "certificate.pem"
        flags = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=api.test"
        # The proxy's address must not make the certificate valid for other names.
        names = ["-addext", "subjectAltName=DNS:api.test,DNS:localhost,IP:127.0.0.1"]
        subprocess.run(
            ["openssl", *flags.split(), *names, "-keyout", key, "-out", certificate], check=True, capture_output=True
        )
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, key)
        cls.secure = cls.enterClassContext(Service(cls.api, tls))
        cls.proxy = cls.enterClassContext(Service(cls.forward))
        url = cls.proxy.url.replace("//", "//ann:p%40ss@")
        variables = {"https_proxy": url, "http_proxy": url, "no_proxy": "", "NO_PROXY": ""}
        cls.node = cls.mesh.create("alpha", environment={**variables, "SSL_CERT_FILE": str(certificate)})
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()

    @staticmethod
    def api(request: Request) -> Any:
        if request.path.endswith("/mcp"):
            return mcp(request)
        if "messages" not in request.body:
            return {"data": [{"embedding": [1, 2]}]}
        last = request.body["messages"][-1]
        if last["role"] == "tool" or "tools" not in request.body:
            return completion(last["content"])
        name, arguments = json.loads(last["content"])
        call = {"id": "1", "type": "function", "function": {"name": name, "arguments": json.dumps(arguments)}}
        return {"choices": [{"message": {"tool_calls": [call]}, "finish_reason": "tool_calls"}]}

    @classmethod
    def forward(cls, request: Request) -> Any:
        """Like Squid, it allows few ports for CONNECT, and wants the whole URL in other requests."""
        if request.headers["Proxy-Authorization"] != CREDENTIALS:
            return Status(407)
        if request.method == "CONNECT":
            return cls.secure if request.path.endswith((":443", f":{cls.secure.server_port}")) else Status(403)
        return cls.api(request) if request.path.startswith("http://api.test/") else Status(400)

    def agent_at(self, endpoint: str, *tools: dict[str, Any]) -> str:
        return self.agent(self.proxy, primary={"endpoint": endpoint, "max_retries": 0}, tools=tools)

    def test_models_tools_and_embeddings_take_the_proxy(self) -> None:
        for url in "https://api.test", "http://api.test":
            agent = self.agent_at(url, {"name": "server", "type": "mcp_http", "url": f"{url}/mcp"})
            self.assertEqual(self.use(agent, "look"), '["look", {}]')
            pipeline = self.pipeline(embeddings={"provider": "openai_compat", "endpoint": url, "model": "m"})
            self.assertEqual(self.ingest(pipeline, "a.md", "text")["chunks"], 1)
        self.assertEqual({request.headers["Proxy-Authorization"] for request in self.secure.requests}, {None})

    def test_failures_name_their_cause(self) -> None:
        message = self.ask(self.agent_at("https://api.test:444"), status="failed")["error"]["message"]
        self.assertIn(f"the proxy 127.0.0.1:{self.proxy.server_port} of https_proxy did not connect", message)
        self.assertEqual(
            self.ask(self.agent_at("https://other.test"), status="failed")["error"]["code"], "model_tls_failed"
        )

    def test_the_tunnel_of_a_guarded_request_goes_to_the_checked_address(self) -> None:
        def fetch(url: str, **config: Any) -> str:
            agent = self.agent_at("http://api.test", {"name": "http_request", "type": "builtin", "config": config})
            return self.use(agent, "http_request", method="GET", url=url)

        def tunnels() -> list[str]:
            return [request.path for request in self.proxy.requests if request.path.endswith(f":{port}")]

        port = self.secure.server_port
        self.assertIn("not a public address", fetch(f"https://localhost:{port}/"))
        self.assertEqual(tunnels(), [])
        self.assertIn("embedding", fetch(f"https://localhost:{port}/", allow_localhost=True))
        self.assertEqual(tunnels(), [f"127.0.0.1:{port}"])
        self.assertIn("embedding", fetch("https://api.test/", allowed_hosts=["api.test"]))


if __name__ == "__main__":
    unittest.main()
