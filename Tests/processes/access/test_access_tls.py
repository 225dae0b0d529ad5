"""A node with TLS and JWTs, as the CLI, the Python SDK and OAuth clients reach it."""

import asyncio
import functools
import json
import random
import shutil
import socket
import ssl
import time
from pathlib import Path
from unittest import mock
from urllib.parse import urlsplit

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, rsa

from access_support import AccessCase, write_certificate
from jwt_support import AUDIENCE, ISSUER, SIGNERS, public_jwk, token
from scripted import Handler, ScriptedServer, Status, echo
from sdk_support import eventually
from support import PATIENCE

# isort: split
from meshnode import ActorContext, AgentMesh, BudgetExceeded, ConnectionDenied, ConnectionFailed, MeshError


class JWKSHandler(Handler):
    def do_GET(self):
        self.send_status(Status(200, {"keys": self.server.keys}))


class TLSAndJWT(AccessCase):
    @classmethod
    def flags(cls):
        cls.certificate, cls.private_key = write_certificate(cls.mesh.folder, "node", cls.mesh.address, "node.test")
        cls.ca_file = shutil.copy(cls.certificate, cls.mesh.folder / "ca.crt")
        cls.issuer = ScriptedServer(JWKSHandler, [])
        cls.addClassCleanup(cls.issuer.close)
        cls.issuer.keys = [
            {"kty": "oct", "k": "c2VjcmV0"},
            *(public_jwk(SIGNERS[each], each, each) for each in SIGNERS),
        ]
        tls = ["--tls-cert", cls.certificate, "--tls-key", cls.private_key]
        return [*tls, "--jwt-issuer", ISSUER, "--jwt-audience", AUDIENCE, "--jwt-jwks", cls.issuer.url + "/keys"]

    def sdk(self, key):
        return AgentMesh(self.url, token=key, ca_file=self.ca_file, drain_timeout=1)

    def test_the_cli_needs_the_ca_and_the_scheme(self):
        agent, client = self.agent(self.model(echo)), {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": self.key()}
        ran = self.mesh.command("run", agent, "hi", "--ca-file", self.ca_file, environment=client)
        self.assertIn("re: hi", self.succeed(ran).stdout)
        self.refuse(self.mesh.command("agents", environment=client), 3, "not trusted", "--ca-file")
        self.refuse(self.mesh.command("agents", "--ca-file", self.private_key, environment=client), 2, "no PEM")
        self.refuse(self.mesh.command("agents", "--node", self.url.replace("https", "http")), 3, "https://")
        self.succeed(self.node.command("status", "--node", self.url, "--ca-file", self.ca_file))

    def test_a_worker_keeps_the_files_of_two_keys_apart_and_is_dropped_with_its_key(self):
        key = self.key("worker", agents=["notes"])

        async def main():
            worker = self.sdk(key)

            @worker.agent
            async def notes(text: str) -> str:
                file = Path("/state/notes")
                file.write_text((file.read_text() if file.exists() else "") + text)
                return file.read_text()

            async with worker, self.sdk(self.key()) as ann, self.sdk(token(sub="bob")) as bob:
                calls = [(ann, "a"), (bob, "b"), (ann, "c"), (bob, "d" * 300_000)]
                answers = [await caller.call("notes", text, session="s") for caller, text in calls]
                self.assertEqual(answers, ["a", "b", "ac", "b" + "d" * 300_000])
                self.request("DELETE", f"/v1/apikeys/{self.name_of(key)}")

                async def is_gone():
                    return not self.get("/v1/workers")["workers"]

                await eventually(is_gone)

        asyncio.run(asyncio.wait_for(main(), PATIENCE))

    def test_the_sdk_reports_refusals(self):
        agent = self.agent(self.model(echo))

        async def main():
            for key in (self.key("invoker"), self.key("worker", agents=["other"])):
                worker = self.sdk(key)

                @worker.agent
                async def intruder(text: str) -> str:
                    return text

                with self.assertRaises(ConnectionDenied):
                    async with worker:
                        pass
            async with self.sdk(self.key(tokens_per_day=1)) as mesh:
                for _ in range(2):
                    with self.assertRaises(BudgetExceeded):
                        await mesh.call(agent, "hi")
            with self.assertRaisesRegex(ConnectionFailed, "not trusted"):
                async with AgentMesh(self.url, token=self.key()) as mesh:
                    await mesh.call(agent, "hi")

        asyncio.run(asyncio.wait_for(main(), PATIENCE))

    def test_the_actor_of_a_worker_key_cannot_send_to_a_system_actor(self):
        async def main():
            worker = self.sdk(self.key("worker"))

            @worker.actor("/relay/{key}")
            class Relay:
                async def on_receive(self, path: str, ctx: ActorContext) -> str:
                    if path:
                        ctx.send(path, "")
                    return "sent"

            async with worker:
                self.assertEqual(await worker.ask("/relay/a", "/relay/b"), "sent")
                with self.assertRaisesRegex(MeshError, "only an admin"):
                    await worker.ask("/relay/a", "/meshnode/echo/a")

        asyncio.run(asyncio.wait_for(main(), PATIENCE))

    def test_a_host_name_may_end_with_a_dot(self):
        async def main():
            url = f"https://node.test.:{urlsplit(self.url).port}"
            async with AgentMesh(url, token=self.key("admin"), ca_file=self.ca_file) as mesh:
                return await mesh.ask("/meshnode/echo/dot", "hello")

        resolve = socket.getaddrinfo
        with mock.patch("socket.getaddrinfo", lambda _, *rest: resolve(self.mesh.address, *rest)):
            self.assertEqual(asyncio.run(asyncio.wait_for(main(), PATIENCE)), "hello")

    def test_a_new_certificate_is_served_and_a_broken_one_is_not(self):
        def is_signed_by(ca_file):
            place = urlsplit(self.url)
            with socket.create_connection((place.hostname, place.port), PATIENCE) as plain:
                try:
                    ssl.create_default_context(cafile=ca_file).wrap_socket(
                        plain, server_hostname=place.hostname
                    ).close()
                except ssl.SSLCertVerificationError:
                    return False
            return True

        certificate, key = write_certificate(self.mesh.folder, "renewed", self.mesh.address, "node.test")
        shutil.copy(certificate, self.certificate)
        self.node.wait_until("it says so", lambda: "does not belong to the certificate" in self.node.log.read_text())
        self.assertTrue(is_signed_by(self.ca_file))
        shutil.copy(key, self.private_key)
        self.node.wait_until("the new certificate is served", lambda: is_signed_by(certificate), poll=0.2)
        shutil.copy(certificate, self.ca_file)

    def test_a_hang_up_cancels_an_ephemeral_run(self):
        model = self.model(["a", self.gate()])
        path, headers = f"/v1/agents/{self.agent(model)}/run", {"Meshnode-Delivery": "ephemeral"}
        with self.opened(token(), "POST", path, {"input": ""}, {**headers, "Accept": "text/event-stream"}):
            request = model.wait_requests(1)
        self.wait_hang_up(request)

    def test_bad_settings_are_refused_at_the_start(self):
        other = write_certificate(self.mesh.folder, "other", self.mesh.address)[1]
        for flags, status, text in [
            (["--tls-cert", self.ca_file], 2, "go together"),
            (["--tls-cert", self.ca_file, "--tls-key", other], 1, "does not belong"),
            (["--tls-cert", self.mesh.folder / "missing", "--tls-key", other], 1, "cannot read"),
            (["--jwt-issuer", ISSUER, "--jwt-jwks", "keys.json"], 2, "--jwt-audience"),
            (["--jwt-jwks", "http://login.example/keys"], 2, "https URL"),
            (["--cors-origin", "https://app.example/page"], 2, "HOST[:PORT]"),
        ]:
            self.refuse(self.refused_start(*flags), status, text)

    def test_listeners_follow_the_family_of_the_advertised_address(self):
        for address, host in [("[::1]", "[::]"), ("[127.0.0.1]", "0.0.0.0")]:
            shown = self.succeed(self.mesh.command("config", "--advertise", address, "--http", "0.0.0.0:7950")).stdout
            self.assertIn(f"{host}:7946", shown)
            self.assertIn(f"{host}:7950", shown)

    def test_the_claims_of_a_jwt_make_the_caller(self):
        for algorithm in SIGNERS:
            me = self.fetch(token(algorithm), "GET", "/v1/whoami").json
            self.assertEqual((me["id"], me["role"]), ("jwt:ann", "invoker"))
        limits = {"meshnode_agents": ["a.*"], "meshnode_tokens_per_day": 9, "meshnode_requests_per_minute": 1}
        limited = token(sub="eve", aud=["x", AUDIENCE], scope=None, scp=["meshnode:observer"], **limits)
        me = self.fetch(limited, "GET", "/v1/whoami").json
        self.assertEqual((me["role"], me["agents"], me["tokens_per_day"]), ("observer", ["a.*"], 9))
        self.fetch(limited, "GET", "/v1/whoami", status=429)

    def test_a_jwt_has_a_namespace_or_only_answers(self):
        self.apply_as(None, "Flow", "in-a", {"flow": []}, namespace="a")
        self.apply_as(None, "Flow", "in-b", {"flow": []}, namespace="b")
        admin = token(scope="meshnode:admin", meshnode_namespace="a")
        self.assertEqual([each["name"] for each in self.fetch(admin, "GET", "/v1/agents").json["agents"]], ["in-a"])
        self.fetch(admin, "GET", "/v1/apikeys", status=403)
        for claim in ("", ["a"], 1, "a b"):
            self.fetch(token(meshnode_namespace=claim), "GET", "/v1/agents", status=401)
        approver = token(scope="meshnode:approver")
        self.assertEqual(self.fetch(approver, "GET", "/v1/whoami").json["role"], "approver")
        self.fetch(approver, "GET", "/v1/agents", status=403)

    def test_a_subject_is_another_owner_in_each_namespace(self):
        self.apply_as(None, "Flow", "common", {"flow": {"approval": "Go?"}})
        self.apply_as(None, "Share", "common", {"agents": ["common"], "with": ["x", "y"]})
        ann, session = token(meshnode_namespace="x"), "/v1/agents/common/sessions/s"
        run = self.run_as(ann, "common", status=None, session="s")
        self.assertEqual(run["owner"], "x/jwt:ann")
        self.fetch(ann, "POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        steps = self.wait_run(run["id"], "completed")["steps"]
        self.assertIn('"credential": "jwt:ann"', json.dumps(steps))
        for other in (token(meshnode_namespace="y"), token()):
            self.fetch(other, "GET", session, status=404)
        for namespace, status in [("x", 200), ("y", 403)]:
            self.fetch(self.key("admin", namespace=namespace), "GET", f"{session}?owner=x/jwt:ann", status=status)

    def test_a_bad_jwt_is_refused_with_its_reason(self):
        for bad, reason in [
            (token(exp=time.time() - 60), "has expired"),
            (token(exp=None), "no valid 'exp'"),
            (token(nbf=time.time() + 600), "not valid yet"),
            (token(iss="https://other.example"), "is not from"),
            (token(aud=None, client_id=AUDIENCE), "names no audience"),
            (token(aud="other"), "not for the audience"),
            (token(sub="a\nb"), "printable"),
            (token("ES256", ec.generate_private_key(ec.SECP256R1())), "not signed"),
            (token("HS256", "secret" * 6, kid="RS256"), "not signed"),
            (token("none", kid="RS256"), "not signed"),
            ("..", "malformed"),
        ]:
            refusal = self.fetch(bad, "GET", "/v1/agents", status=401)
            self.assertIn(reason, refusal.json["error"]["message"])
            self.assertIn('error="invalid_token"', refusal.headers["WWW-Authenticate"])
        refusal = self.fetch(token(scope="email", roles=["meshnode:admin"]), "GET", "/v1/agents", status=403)
        self.assertIn('error="insufficient_scope"', refusal.headers["WWW-Authenticate"])

    def test_every_algorithm_accepts_only_its_own_signatures(self):
        signers = {name + bits: SIGNERS["RS256"] for name in ("RS", "PS") for bits in ("256", "384", "512")}
        signers |= {"ES384": ec.generate_private_key(ec.SECP384R1()), "ES512": ec.generate_private_key(ec.SECP521R1())}
        signers |= SIGNERS
        weak = rsa.generate_private_key(65537, 1024)
        added = [{**public_jwk(key, name, "only-" + name), "alg": name} for name, key in signers.items()]
        added += [public_jwk(weak, "RS256", "weak"), {**public_jwk(SIGNERS["ES256"], "ES256", "enc"), "use": "enc"}]
        added += [{**public_jwk(SIGNERS["ES256"], "ES256", "off"), "y": "AQ"}, {"kty": "RSA"}, 7]
        self.addCleanup(setattr, self.issuer, "keys", self.issuer.keys)
        self.issuer.keys = [*self.issuer.keys, *added]

        def status(text):
            return self.fetch(text, "GET", "/v1/whoami", status=None).status

        self.node.wait_until("the keys", lambda: status(token(kid="only-RS256")) == 200, poll=0.2)
        generator = random.Random(1)
        for name, key in signers.items():
            # Half of the numbers in signatures of ES512 begin with a zero byte.
            for _ in range(8 if name.startswith("ES") else 1):
                good = token(name, key, "only-" + name)
                self.assertEqual(status(good), 200, name)
            signed, _, text = good.rpartition(".")
            signature = jwt.utils.base64url_decode(text)
            flipped = bytearray(signature)
            flipped[generator.randrange(len(flipped))] ^= 1 << generator.randrange(8)
            for bad in (flipped, signature[:-1], signature + b"\0", bytes(len(signature)), b""):
                self.assertEqual(status(f"{signed}.{jwt.utils.base64url_encode(bytes(bad)).decode()}"), 401, name)
            other = token(name, key, "only-" + name, sub="eve").rpartition(".")[0]
            self.assertEqual(status(f"{other}.{text}"), 401, name)
        self.assertEqual(status(token("PS256", SIGNERS["RS256"], "only-RS256")), 401)
        for refused in (token("RS256", weak, "weak"), token("ES256", kid="enc"), token("ES256", kid="off")):
            self.assertEqual(status(refused), 401)

    def test_the_issuer_rotates_a_key(self):
        old, new = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
        others = self.issuer.keys
        for key, kid in ((old, "old"), (new, "new")):
            self.issuer.keys = [*others, public_jwk(key, "ES256", kid)]
            ask = functools.partial(self.fetch, token("ES256", key, kid), "GET", "/v1/whoami", status=None)
            self.node.wait_until(kid, lambda ask=ask: ask().status == 200, poll=0.2)
        self.fetch(token("ES256", old, "old"), "GET", "/v1/whoami", status=401)

    def test_a_refusal_leads_to_the_resource_metadata(self):
        for path, resource in (("/v1/agents", ""), ("/mcp", "/mcp")):
            challenge = self.fetch(None, "GET", path, status=401).headers["WWW-Authenticate"]
            location = "/.well-known/oauth-protected-resource" + resource
            self.assertIn(f'resource_metadata="{self.url}{location}"', challenge)
            metadata = json.loads(self.fetch(None, "GET", location).body)
            self.assertEqual((metadata["resource"], metadata["authorization_servers"]), (self.url + resource, [ISSUER]))
