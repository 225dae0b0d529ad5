"""A test case for API keys, and certificates for tests of TLS."""

import contextlib
import datetime
import http.client
import ipaddress
import itertools
import json
import ssl
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from agent_support import NUMBERS
from memory_support import MemoryCase
from support import PATIENCE, Mesh

from meshlocal import Response  # isort: skip

WEBSOCKET = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
}


def write_certificate(folder, name, address, *hosts):
    """Writes NAME.crt, which is self-signed and so its own CA file, and NAME.key."""
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, name)])
    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(subject, subject, key.public_key(), 1, now - day, now + day)
    names = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address(address)), *map(x509.DNSName, hosts)])
    certificate, pem = builder.add_extension(names, False).sign(key, hashes.SHA256()), serialization.Encoding.PEM
    paths = folder / f"{name}.crt", folder / f"{name}.key"
    paths[0].write_bytes(certificate.public_bytes(pem))
    paths[1].write_bytes(key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
    return paths


class Frames:
    """The frames of a WebSocket to /v1/connect."""

    def __init__(self, socket):
        self.socket, self.ids, self.unread = socket, itertools.count(1), []
        self.limits = self.receive()

    def send(self, *frames):
        """Sends one message, and returns the ids of its frames."""
        frames = [{"id": next(self.ids), **frame} for frame in frames]
        self.socket.send("\n".join(json.dumps(frame, separators=(",", ":")) for frame in frames))
        return [frame["id"] for frame in frames]

    def receive(self):
        if not self.unread:
            self.unread = [json.loads(line) for line in self.socket.recv(PATIENCE).split("\n")]
        return self.unread.pop(0)

    def ask(self, *frames):
        """The responses, which must each have one frame, in the order of the requests."""
        ids = self.send(*frames)
        answers = {frame["id"]: frame for frame in (self.receive() for _ in ids)}
        return [answers[number] for number in ids]


class AccessCase(MemoryCase):
    """One node with a TCP listener. `request` and `get` use the Unix socket, and `fetch` uses TCP."""

    ca_file = None

    @classmethod
    def flags(cls):
        return []

    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.node = cls.mesh.create("alpha", "--http", f"{cls.mesh.address}:0", *map(str, cls.flags()))
        cls.nodes, cls.url = [cls.node], cls.node.addresses["http"]
        cls.mesh.wait_replicas()

    def key(self, role="invoker", **fields):
        """The secret of a new key."""
        body = {"name": f"key{next(NUMBERS)}", "role": role, **fields}
        return self.request("POST", "/v1/apikeys", body, status=201)["key"]

    def name_of(self, key):
        return key.removeprefix("mnk_").rpartition("_")[0]

    @contextlib.contextmanager
    def opened(self, key, method, path, body=None, headers=None, node=None):
        """A response whose body has not been read."""
        place = urlsplit(node.addresses["http"] if node else self.url).netloc
        if self.ca_file:
            context = ssl.create_default_context(cafile=self.ca_file)
            connection = http.client.HTTPSConnection(place, timeout=PATIENCE, context=context)
        else:
            connection = http.client.HTTPConnection(place, timeout=PATIENCE)
        with contextlib.closing(connection):
            headers = {**({"Authorization": f"Bearer {key}"} if key else {}), **(headers or {})}
            content = body if body is None or isinstance(body, bytes) else json.dumps(body)
            connection.request(method, path, content, headers)
            with connection.getresponse() as response:
                yield response

    def fetch(self, key, method, path, body=None, status=200, **options):
        """A whole response, which must have this status unless that is None."""
        with self.opened(key, method, path, body, **options) as opened:
            response = Response(opened.status, opened.headers, opened.read())
        if status is not None:
            self.assertEqual(response.status, status, f"{method} {path}: {response.body[:1000]}")
        return response

    def run_as(self, key, agent, text="hello", status=200, headers=None, **fields):
        body = {"input": text, **fields}
        return self.fetch(key, "POST", f"/v1/agents/{agent}/run", body, status, headers=headers).json

    def agent_spec(self, model, **spec):
        return json.loads(self.definition("unused", model, **spec))["spec"]

    def apply_as(self, key, kind, name, spec, status=200, **metadata):
        """Applies one definition; without a key, as the node's admin."""
        document = {"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": name, **metadata}, "spec": spec}
        if key is None:
            return self.request("POST", "/v1/definitions", document, status=status)
        return self.fetch(key, "POST", "/v1/definitions", document, status).json
