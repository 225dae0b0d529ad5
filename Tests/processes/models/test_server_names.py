"""A certificate for an IP address is not valid for the names that resolve to that address."""

from agent_support import AgentCase
from git_server import self_signed
from service_mocks import Service, completion
from support import Mesh


class CertificateOfAnAddress(AgentCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.tls, cls.certificate = self_signed(cls.mesh.folder, "DNS:other.test,IP:127.0.0.1")
        cls.node = cls.mesh.create("alpha", environment={"SSL_CERT_FILE": str(cls.certificate), "no_proxy": "*"})
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()

    def setUp(self):
        super().setUp()
        self.server = self.enterContext(Service(lambda _: completion("hello"), self.tls))

    def url_of(self, host):
        return f"https://{host}:{self.server.server_port}"

    def test_a_model_is_called_only_by_the_address(self):
        def agent_at(host):
            return self.agent(self.server, primary={"endpoint": self.url_of(host), "max_retries": 0})

        error = self.ask(agent_at("localhost"), status="failed")["error"]
        self.assertEqual(error["code"], "model_tls_failed")
        self.assertIn("certificate is for another host", error["message"])
        self.assertEqual(self.server.requests, [])
        self.ask(agent_at("127.0.0.1"))
        self.assertEqual(len(self.server.requests), 1)

    def test_the_command_line_sends_its_request_only_by_the_address(self):
        def agents_at(host):
            return self.mesh.command("agents", "--node", self.url_of(host), "--ca-file", str(self.certificate))

        self.refuse(agents_at("localhost"), 3, "not trusted")
        self.assertEqual(self.server.requests, [])
        agents_at("127.0.0.1")
        self.assertNotEqual(self.server.requests, [])
