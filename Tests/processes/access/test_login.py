"""The node's part of the dashboard's sign-in. Tests/integration has a browser and real providers."""

import base64
import hashlib
from urllib.parse import parse_qsl, quote, urlsplit

from access_support import AccessCase
from jwt_support import SIGNERS, public_jwk, token
from scripted import Handler, ScriptedServer, Status
from support import wait_until

CLIENT, SECRET = "dash:board", "s3cret+/ &é"


def basic(pair):
    return "Basic " + base64.b64encode(pair.encode()).decode(), None, None


METHODS = {
    "basic": basic(f"{quote(CLIENT)}:{quote(SECRET, safe='')}"),
    "unencoded": basic(f"{CLIENT}:{SECRET}"),
    "post": (None, CLIENT, SECRET),
}


class ProviderHandler(Handler):
    """Answers every form with `server.answer`, if the client authenticates by `server.method`."""

    def do_GET(self):
        if self.path == "/userinfo":
            is_known = self.headers["Authorization"] == "Bearer opaque"
            return self.send_status(self.server.user_info if is_known else Status(401))
        keys = {"keys": [public_jwk(SIGNERS["RS256"], "RS256", "RS256")]}
        return self.send_status(Status(200, keys if self.path == "/keys" else self.server.metadata))

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        offered = (self.headers["Authorization"], form.pop("client_id", None), form.pop("client_secret", None))
        if offered != METHODS[self.server.method]:
            return self.send_status(Status(401, {"error": "invalid_client"}))
        self.server.forms.append((self.path, form))
        return self.send_status(self.server.answer)


def query_of(url):
    return dict(parse_qsl(urlsplit(url).query))


class LoginCase(AccessCase):
    @classmethod
    def flags(cls):
        cls.provider = ScriptedServer(ProviderHandler, [])
        cls.addClassCleanup(cls.provider.close)
        cls.issuer = cls.provider.url + "/tenant/"
        cls.reset()
        (secret := cls.mesh.folder / "secret").write_text(SECRET + "\n")
        return ["--jwt-issuer", cls.issuer, "--oidc-client-id", CLIENT, "--oidc-secret-file", secret]

    @classmethod
    def reset(cls):
        paths = {"authorization": "/authorize?p=1", "token": "/token", "revocation": "/revoke", "end_session": "/end"}
        endpoints = {f"{name}_endpoint": cls.provider.url + path for name, path in paths.items()}
        cls.provider.metadata = {"issuer": cls.issuer, "jwks_uri": cls.provider.url + "/keys", **endpoints}
        cls.provider.method, cls.provider.forms = "basic", []

    def setUp(self):
        self.reset()
        wait_until("the issuer's keys", lambda: self.whoami(self.jwt(exp=1), None).status == 401)

    def jwt(self, **claims):
        return token(**{"iss": self.issuer, "aud": CLIENT, "scope": None, "groups": ["staff"], **claims})

    def whoami(self, key, status=200):
        return self.fetch(key, "GET", "/v1/whoami", status=status)

    def step(self, name, status=200, **body):
        response = self.fetch(None, "POST", f"/v1/login/{name}", body, status)
        self.assertNotIn("Set-Cookie", response.headers)
        if status != 200:
            return "{message}; {hint}".format(**response.json["error"])
        self.assertEqual(response.headers["Cache-Control"], "no-store")
        return response.json

    def sign_in(self, status=200, access_token="opaque", **claims):
        self.attempt = self.step("start")
        identity = self.jwt(**{"nonce": query_of(self.attempt["url"])["nonce"], **claims})
        self.provider.answer = Status(200, {"id_token": identity, "access_token": access_token, "refresh_token": "r"})
        return self.step("token", status, code="a&b=c", verifier=self.attempt["verifier"])


class IDTokens(LoginCase):
    @classmethod
    def flags(cls):
        claims = ["--jwt-role-claim", "groups", "--jwt-role", "staff=invoker", "--jwt-subject-claim", "email"]
        return [*super().flags(), *claims, "--oidc-parameter", "audience=https://api.example/?a=b"]

    def test_a_code_becomes_a_token_with_each_method_of_client_authentication(self):
        self.assertEqual(self.fetch(None, "GET", "/v1/login").json, {"issuer": self.issuer})
        for self.provider.method in METHODS:
            login = self.sign_in(name="Ann Lee", email="ann@shop.example")
            self.assertEqual((login["name"], login["method"]), ("Ann Lee", self.provider.method))
            self.assertTrue(0 < login["expires_in"] <= 600, login)
            self.assertEqual(self.whoami(login["token"]).json["id"], "jwt:ann@shop.example")
        verifier, query, callback = self.attempt["verifier"], query_of(self.attempt["url"]), self.url + "/ui/callback"
        challenge = base64.urlsafe_b64encode(hashlib.sha256(verifier.encode()).digest()).decode().rstrip("=")
        self.assertNotEqual(query.pop("nonce"), query_of(self.step("start")["url"])["nonce"])
        expected = {"p": "1", "audience": "https://api.example/?a=b", "response_type": "code", "client_id": CLIENT}
        expected |= {"redirect_uri": callback, "scope": "openid profile email", "state": self.attempt["state"]}
        self.assertEqual(query, {**expected, "code_challenge": challenge, "code_challenge_method": "S256"})
        form = {"grant_type": "authorization_code", "code": "a&b=c", "code_verifier": verifier}
        self.assertEqual(self.provider.forms[-1], ("/token", {**form, "redirect_uri": callback}))
        self.fetch(None, "GET", "/ui/callback?code=c&state=s&session_state=x&authuser=0")

    def test_offline_access_is_asked_for_where_it_is_offered(self):
        self.provider.metadata["scopes_supported"] = ["openid", "offline_access"]
        self.assertEqual(query_of(self.step("start")["url"])["scope"], "openid profile email offline_access")

    def test_an_id_token_is_checked(self):
        for claims, status, text in [
            ({"nonce": "other"}, 401, "another sign-in"),
            ({"nonce": None}, 401, "another sign-in"),
            ({"aud": "other"}, 401, "another client"),
            ({"aud": [CLIENT, "other"], "azp": "other"}, 401, "another client"),
            ({"iss": "https://other.example"}, 401, "is not from"),
            ({"exp": 1}, 401, "expired"),
            ({"key": SIGNERS["ES256"], "algorithm": "ES256"}, 401, "not signed"),
            ({"email": "cfo@shop.example", "email_verified": False}, 401, "not verified"),
            ({"email": "cfo@shop.example", "email_verified": "false"}, 401, "not verified"),
            ({"groups": None, "_claim_names": {"groups": "src1"}}, 403, "there are too many"),
            ({"groups": ["choir"], "name": "Bob"}, 403, "Bob has no access: the JWT grants no role in groups"),
        ]:
            self.assertIn(text, self.sign_in(status, **claims), claims)
        self.whoami(self.jwt(aud="other"), 401)

    def test_the_id_token_in_the_address_for_signing_out_is_no_credential(self):
        login = self.sign_in()
        self.whoami(login["id_token"], 401)
        self.whoami(f"{login['id_token']}~{self.step('start')['verifier']}", 401)
        # The provider renews with the same nonce.
        renewed = self.step("token", refresh_token="r", verifier=self.attempt["verifier"])
        self.assertNotIn("id_token", renewed)
        self.whoami(renewed["token"])

    def test_renewing_and_signing_out(self):
        self.provider.answer = Status(200, {"id_token": self.jwt()})
        # A second try could find the refresh token used up.
        self.assertIn("invalid_client", self.step("token", 401, refresh_token="r", verifier="v", method="post"))
        login = self.step("token", refresh_token="r", verifier="v", method="basic")
        self.assertEqual(self.whoami(login["token"]).json["id"], "jwt:ann")
        query = query_of(self.step("end", refresh_token="r", id_token="i")["url"])
        self.assertEqual((query["id_token_hint"], query["post_logout_redirect_uri"]), ("i", self.url + "/ui"))
        sent = [(path, form.get("refresh_token") or form["token"]) for path, form in self.provider.forms]
        self.assertEqual(sent, [("/token", "r"), ("/revoke", "r")])
        del self.provider.metadata["end_session_endpoint"]
        self.assertEqual(self.step("end"), {"url": None})

    def test_a_renewal_without_an_id_token_keeps_the_sign_in(self):
        for given, kept in ({}, "r"), ({"refresh_token": "next"}, "next"):
            self.provider.answer = Status(200, {"access_token": "opaque", **given})
            renewed = self.step("token", refresh_token="r", verifier="v")
            self.assertEqual(renewed, {"method": "basic", "refresh_token": kept})

    def test_a_providers_faults_are_explained(self):
        for self.provider.answer, status, text in [
            (Status(400, {"error": "invalid_grant", "error_description": "used"}), 401, "refused: invalid_grant: used"),
            (Status(400, {"error": f"bad {SECRET}"}), 401, "bad ***"),
            (Status(502, "<html>"), 503, "failed: HTTP 502"),
        ]:
            self.assertIn(text, self.step("token", status, refresh_token="r", verifier="v"))
        self.provider.answer = Status(200, {"access_token": "opaque"})
        self.assertIn("no ID token", self.step("token", 401, code="c", verifier="v"))
        self.assertIn("'verifier'", self.step("token", 400, code="c"))
        self.provider.metadata["authorization_endpoint"] = "javascript:alert(1)"
        self.assertIn("no https URL", self.step("start", 503))
        self.provider.metadata["issuer"] = self.issuer.rstrip("/")
        self.assertIn("must be exactly", self.step("start", 503))

    def test_another_site_cannot_use_the_sign_in(self):
        for name in "start", "token", "end":
            headers = {"Origin": "https://other.example", "Content-Type": "text/plain"}
            self.fetch(None, "POST", f"/v1/login/{name}", {"refresh_token": "r", "verifier": "v"}, 403, headers=headers)
        self.assertEqual(self.provider.forms, [])

    def test_bad_settings_are_refused(self):
        client = ["--jwt-issuer", self.issuer, "--oidc-client-id", "c"]
        for flags, text in [
            (["--oidc-client-id", "c"], "--jwt-issuer"),
            (["--oidc-scope", "openid"], "need --oidc-client-id"),
            (["--jwt-issuer", "http://login.example", "--oidc-client-id", "c"], "https URL"),
            ([*client, "--oidc-scope", "openid,email"], "lacks openid"),
            ([*client, "--oidc-parameter", "state=1"], "set by the node"),
            ([*client, "--oidc-token", "access"], "--jwt-audience"),
        ]:
            self.refuse(self.mesh.command("config", *flags), 2, text)
        self.refuse(self.refused_start(*client, "--oidc-secret-file", "missing.txt"), 1, "missing.txt")


class UserInfo(LoginCase):
    @classmethod
    def flags(cls):
        roles = ["--jwt-role-claim", "groups", "--jwt-role", "staff=invoker", "--jwt-role", "bosses=admin"]
        teams = ["--jwt-namespace-claim", "groups", "--jwt-namespace", "floor=sales", "--jwt-namespace", "law=legal"]
        return [*super().flags(), *roles, *teams]

    def setUp(self):
        super().setUp()
        self.provider.metadata["userinfo_endpoint"] = self.provider.url + "/userinfo"

    def sign_in_with(self, groups, status=200, sub="ann"):
        self.provider.user_info = Status(200, {"sub": sub, "groups": groups})
        return self.sign_in(status, groups=None)

    def test_its_groups_count_only_for_the_token_that_they_came_with(self):
        boss = self.sign_in_with(["bosses", "floor", *(f"group-{number}" for number in range(500))])["token"]
        me = self.whoami(boss).json
        self.assertEqual((me["role"], me["namespace"], len(boss) < 2000), ("admin", "sales", True))
        clerk, _, own = self.sign_in_with(["staff", "floor"])["token"].rpartition("~")
        self.assertEqual(self.whoami(f"{clerk}~{own}").json["role"], "invoker")
        for other in clerk, f"{clerk}~{boss.rpartition('~')[2]}":
            self.whoami(other, 403)
        self.provider.user_info = Status(200, {"sub": "ann", "groups": ["staff", "law"]})
        renewed = self.step("token", refresh_token="r", verifier=self.attempt["verifier"])
        self.assertEqual(self.whoami(renewed["token"]).json["namespace"], "legal")

    def test_it_replaces_no_claim_and_speaks_for_no_other_subject(self):
        self.assertIn("grants no role", self.sign_in_with(["bosses", "floor"], 403, sub="bob"))
        self.provider.user_info = Status(200, {"sub": "ann", "groups": ["bosses", "floor"]})
        self.assertEqual(self.whoami(self.sign_in(groups=["staff", "floor"])["token"]).json["role"], "invoker")
        self.provider.user_info = Status(502)
        self.assertIn("UserInfo failed with HTTP 502", self.sign_in(503, groups=None))

    def test_a_person_in_several_namespaces_signs_in_and_then_chooses(self):
        login = self.sign_in_with(["staff", "floor", "law"])
        self.assertEqual(login["namespaces"], ["legal", "sales"])
        self.whoami(login["token"], 403)
        me = self.fetch(login["token"], "GET", "/v1/whoami", headers={"Meshnode-Namespace": "sales"}).json
        self.assertEqual(me["id"], "sales/jwt:ann")


class AccessTokens(LoginCase):
    @classmethod
    def flags(cls):
        return [*super().flags(), "--oidc-token", "access", "--jwt-audience", "mesh"]

    def test_only_the_access_token_counts(self):
        access = self.jwt(aud="mesh", scope="meshnode:observer")
        login = self.sign_in(access_token=access, name="Ann Lee", scope="meshnode:admin")
        self.assertEqual((login["name"], self.whoami(login["token"]).json["role"]), ("Ann Lee", "observer"))
        self.whoami(f"{login['id_token']}~{self.attempt['verifier']}", 401)
        self.assertIn("another sign-in", self.sign_in(401, access, nonce="other"))
        self.assertIn("--oidc-token id", self.sign_in(401))
        self.provider.answer = Status(200, {"access_token": access})
        self.assertEqual(self.step("token", refresh_token="r", verifier="v")["token"], access + "~v")
