"""A test case for a sandbox's network, whose node trusts the test's servers."""

import json

import git_server
from access_support import AccessCase
from agent_support import NUMBERS
from sandbox_support import RUN_CODE, SandboxCase, python, require_namespaces, shell
from site_server import Site
from support import Mesh

TOKEN = "tk-9fQ2x71LmZ04pRw8"
AUTHORIZED = {"Authorization": "Bearer ${secret:token}"}

# Sends each text on a connection of its own, and prints the statuses with the bodies.
SENDER = """
import http.client, json, socket, ssl
answers = []
for text in {texts!r}:
    connection = socket.create_connection(("localhost", {port}))
    if {is_secure}:
        connection = ssl.create_default_context().wrap_socket(connection, server_hostname="localhost")
    connection.sendall(text.encode())
    response = http.client.HTTPResponse(connection, method=text.split()[0])
    response.begin()
    answers.append([response.status, response.read().decode()[:400]])
    connection.close()
print("ANSWERS", json.dumps(answers))
"""


def networked(*rules, **config):
    return {**RUN_CODE, "timeout": "5m", "config": {"network": list(rules), **config}}


class ProxyCase(SandboxCase, AccessCase):
    @classmethod
    def setUpClass(cls):
        require_namespaces()
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.git = cls.enterClassContext(git_server.GitServer(cls.mesh.folder / "git", tls=True))
        cls.node = cls.create_node({"SSL_CERT_FILE": str(cls.git.certificate)})
        cls.nodes, cls.url = [cls.node], cls.node.addresses["http"]
        cls.mesh.wait_replicas()

    @classmethod
    def create_node(cls, environment, **options):
        return cls.mesh.create("alpha", "--http", f"{cls.mesh.address}:0", environment=environment, **options)

    def site(self, pages=None, is_secure=True):
        return self.enterContext(Site({"*": "ok"} if pages is None else pages, self.git.tls if is_secure else None))

    def sites(self, pages=None):
        return [self.site(pages and dict(pages), is_secure) for is_secure in (False, True)]

    def repository(self, files=None):
        """Returns its name and its URL."""
        # Letters beside several digits must not pass for a credential.
        name = f"team/shop{2000 + next(NUMBERS)}.git"
        return name, self.git.create(name, files or {"README": "hello\n"})

    def store_token(self, *hosts):
        self.request("PUT", "/v1/secrets/token", {"value": TOKEN, "hosts": hosts})

    def sh(self, code, *rules, **config):
        return self.result(shell(code), networked(*rules, **config))

    def send(self, site, texts, *rules):
        """The status and the body of the answer to each request."""
        code = SENDER.format(texts=texts, port=site.server_port, is_secure=site.url.startswith("https"))
        said = self.result(python(code), networked(*rules))
        self.assertIn("ANSWERS ", said)
        return json.JSONDecoder().raw_decode(said.split("ANSWERS ")[1])[0]
