"""The dashboard's sign-in at Debian's Glewlwyd, which enforces PKCE, issues JWTs as access tokens, and revokes."""

import contextlib
import json
import os
import shutil
import sqlite3
import unittest
from urllib.parse import parse_qsl, urlsplit

from cryptography.hazmat.primitives import serialization

from deployment_support import run
from jwt_support import SIGNERS
from login_support import LoginCase, call
from support import wait_until

# isort: split
import real_model

LIBRARIES = ["libcbor0.8", "libconfig9", "libhoel1.4", "libiddawc1.1", "libldap-2.5-0", "liboath0", "libulfius2.7"]
SCOPE, SCOPES = "meshnode:observer", ["openid", "meshnode:observer"]
# Glewlwyd does not decode the percent-encoding of a client's secret.
PASSWORD = "correct horse"


def unpack(directory, scratch):
    """Installing the package would set up a service and its database."""
    run("apt-get", "update")
    run("apt-get", "install", "--yes", "--no-install-recommends", *LIBRARIES)
    run("apt-get", "download", "glewlwyd", cwd=scratch)
    run("dpkg", "--extract", *scratch.glob("*.deb"), directory)


def configure(root, folder, port):
    with contextlib.closing(sqlite3.connect(folder / "glewlwyd.db")) as database:
        database.executescript((root / "usr/share/dbconfig-common/data/glewlwyd/install/sqlite3").read_text())
    modules = {"user": "user", "client": "client", "user_auth_scheme": "scheme", "plugin": "plugin"}
    settings = {f"{name}_module_path": f"{root}/usr/lib/glewlwyd/{path}" for name, path in modules.items()}
    settings |= {"port": port, "bind_address": "127.0.0.1", "external_url": f"http://127.0.0.1:{port}"}
    settings |= {"api_prefix": "api", "login_url": "login.html", "log_mode": "console", "cookie_secure": 0}
    settings |= {"admin_scope": "g_admin", "profile_scope": "g_profile", "hash_algorithm": "SHA512"}
    lines = [f"{name}={json.dumps(value)}" for name, value in settings.items()]
    file = folder / "glewlwyd.conf"
    file.write_text("\n".join([*lines, f'database={{type="sqlite3"; path="{folder}/glewlwyd.db"}}', ""]))
    return file


def provider_parameters(issuer):
    key, pem = SIGNERS["RS256"], serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    public = key.public_key().public_bytes(pem, serialization.PublicFormat.SubjectPublicKeyInfo)
    parameters = {
        "iss": issuer,
        "jwt-type": "rsa",
        "jwt-key-size": "256",
        "key": private.decode(),
        "cert": public.decode(),
    }
    parameters |= {"access-token-duration": 3600, "refresh-token-duration": 86400, "code-duration": 600}
    parameters |= {"name-claim": "mandatory", "allowed-scope": SCOPES, "refresh-token-one-use": "always"}
    switches = ["auth-type-code-enabled", "auth-type-refresh-enabled", "jwks-show", "pkce-allowed", "pkce-required"]
    switches += ["introspection-revocation-allowed", "introspection-revocation-allow-target-client"]
    return parameters | dict.fromkeys(switches, True)


class Glewlwyd(LoginCase):
    @classmethod
    def start_provider(cls):
        if os.geteuid() != 0 or not shutil.which("apt-get"):
            raise unittest.SkipTest("NOT TESTED HERE: Glewlwyd is installed with apt-get, as root")
        root, port = real_model.cached("glewlwyd", unpack), real_model.free_port()
        command = [f"{root}/usr/bin/glewlwyd", f"--config-file={configure(root, cls.mesh.folder, port)}"]
        cls.enterClassContext(real_model.server_process(command, port, "/config"))
        cls.api = f"http://127.0.0.1:{port}/api"
        cls.issuer = cls.api + "/oidc"
        # The administrator of a new database.
        session = call(cls.api + "/auth/", "POST", {"username": "admin", "password": "password"})[1]["Set-Cookie"]
        client = {"client_id": "dashboard", "confidential": True, "password": PASSWORD, "enabled": True, "scope": []}
        client |= {"redirect_uri": [cls.balancer.url + "/ui/callback"], "authorization_type": ["code", "refresh_token"]}
        plugin = {"module": "oidc", "name": "oidc", "enabled": True, "parameters": provider_parameters(cls.issuer)}
        for path, body in [
            ("scope", {"name": SCOPE, "password_required": True, "scheme": {}}),
            ("user", {"username": "ann", "name": "Ann Lee", "password": PASSWORD, "scope": SCOPES, "enabled": True}),
            ("client", {**client, "token_endpoint_auth_method": ["client_secret_basic"]}),
            ("mod/plugin", plugin),
        ]:
            status, _, answer = call(f"{cls.api}/{path}/", "POST", body, {"Cookie": session.split(";")[0]})
            assert status == 200, (path, status, answer)
        (secret := cls.mesh.folder / "secret").write_text(PASSWORD)
        flags = ["--oidc-client-id", "dashboard", "--oidc-secret-file", secret, "--oidc-scope", " ".join(SCOPES)]
        # An access token's audience is its scopes.
        return [*flags, "--oidc-token", "access", "--jwt-audience", SCOPE]

    def authorization(self):
        """Does what the provider's login page does, and returns the address at which that page goes on."""
        self.page.route(
            self.issuer + "/auth?*", lambda route: route.fulfill(body="", content_type="text/html"), times=1
        )
        self.leave("#/runs")
        self.page.wait_for_url(self.issuer + "/auth?*")
        self.assertTrue(self.page.request.post(self.api + "/auth/", data={"username": "ann", "password": PASSWORD}).ok)
        self.assertTrue(self.page.request.put(self.api + "/auth/grant/dashboard", data={"scope": " ".join(SCOPES)}).ok)
        return self.page.url + "&g_continue"

    def test_signing_in_renewing_and_signing_out(self):
        self.page.goto(self.authorization())
        self.expect_person("Ann Lee", "observer")
        self.assertEqual(self.page.url, self.origin + "/ui#/runs")
        for _ in range(2):
            before = self.stored("token")
            self.skip(minutes=61)
            wait_until("a new token", lambda before=before: self.stored("token") not in (before, None))
        self.expect_person("Ann Lee", "observer")
        body = {name: json.loads(self.stored("login"))[name] for name in ("refresh_token", "verifier", "method")}
        with self.page.expect_response("**/v1/login/end"):
            self.button("Sign out").click()
        self.assertEqual(call(self.origin + "/v1/login/token", "POST", body)[0], 401)

    def test_a_code_for_another_challenge_is_refused(self):
        url = self.authorization()
        self.page.goto(url.replace(dict(parse_qsl(urlsplit(url).query))["code_challenge"], "A" * 43))
        self.expect_signed_out("The identity provider refused: invalid_code")
