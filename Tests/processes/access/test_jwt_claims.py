"""Roles and namespaces from the claims of companies' identity providers."""

import json

from access_support import AccessCase
from jwt_support import AUDIENCE, ISSUER, SIGNERS, public_jwk, token

AUTH0, LDAP = "https://shop.example/roles", "CN=Mesh Admins,OU=IT"
CLAIMS = ["roles", "groups", "permissions", "realm_access.roles", "resource_access.my.app.roles", AUTH0, "scope"]


class MappedClaims(AccessCase):
    @classmethod
    def flags(cls):
        keys, file = cls.mesh.folder / "keys.json", cls.mesh.folder / "settings.yaml"
        keys.write_text(json.dumps({"keys": [public_jwk(SIGNERS["RS256"], "RS256", "RS256")]}))
        settings = {
            "jwt-issuer": ISSUER,
            "jwt-audiences": [AUDIENCE],
            "jwt-audience-claim": "client_id",
            "jwt-role-claims": CLAIMS,
            "jwt-roles": {"staff": "observer", "api/meshnode:invoker": "invoker", LDAP: "admin"},
            "jwt-namespace-claims": ["org.teams"],
            "jwt-namespaces": {"Sales": "sales", "7": "sales", "Legal": "legal", "IT": "*"},
        }
        file.write_text(json.dumps(settings))
        return ["--config", file, "--jwt-jwks", keys, "--a2a-names", "camel"]

    def whoami(self, field, **claims):
        answer = self.fetch(
            token(**{"scope": None, "org": {"teams": "IT"}, **claims}), "GET", "/v1/whoami", status=None
        )
        return answer.json[field] if answer.status == 200 else answer.status

    def test_only_mapped_values_of_the_named_claims_grant_a_role(self):
        cognito = {"aud": None, "client_id": AUDIENCE, "scope": "api/read api/meshnode:invoker"}
        for claims, expected in [
            ({"roles": ["staff"]}, "observer"),
            ({"permissions": ["other", "staff"]}, "observer"),
            ({"realm_access": {"roles": ["staff"]}}, "observer"),
            ({"resource_access": {"my.app": {"roles": ["staff"]}}}, "observer"),
            ({AUTH0: ["staff"], "scope": "meshnode:admin", "scp": "api/meshnode:invoker"}, "observer"),
            ({"roles": ["staff"], "groups": LDAP}, "admin"),
            ({"groups": "former staff"}, 403),
            ({"groups": ["meshnode:admin"], "roles": {"staff": False}, "realm_access": 1}, 403),
            (cognito, "invoker"),
            ({**cognito, "scope": "other/meshnode:invoker"}, 403),
            ({**cognito, "client_id": "other"}, 401),
            ({**cognito, "aud": "other"}, 401),
        ]:
            self.assertEqual(self.whoami("role", **claims), expected, claims)
        metadata = self.get("/.well-known/oauth-protected-resource")
        self.assertEqual(metadata["scopes_supported"], ["api/meshnode:invoker"])

    def test_a_token_needs_exactly_one_namespace(self):
        for teams, chosen, expected in [
            (["Sales", "Choir"], None, "sales/jwt:ann"),
            (7, None, "sales/jwt:ann"),
            (["Sales", "IT"], None, "jwt:ann"),
            (["IT"], "legal", "legal/jwt:ann"),
            (["Sales", "Legal"], "legal", "legal/jwt:ann"),
            # An observer owns nothing, and so need not choose.
            (["Sales", "Legal"], None, "legal/jwt:ann"),
            (["Sales"], "legal", 403),
            (["sales", "*"], None, 403),
            (None, None, 403),
        ]:
            found = self.whoami("id", roles=["staff"], org={"teams": teams}, meshnode_namespace=chosen)
            self.assertEqual(found, expected, teams)
        self.assertEqual(self.whoami("id", scope="api/meshnode:invoker", org={"teams": ["Sales", "Legal"]}), 403)

    def test_a_service_calls_an_agent_and_gets_only_camel_case(self):
        service = token(scope="api/meshnode:invoker", org={"teams": "IT"})
        body = {"message": {"messageId": "m", "role": "ROLE_USER", "parts": [{"text": "hi"}]}}
        path = f"/a2a/{self.agent(self.model(['hello']))}/message:send"
        task = self.fetch(service, "POST", path, body, headers={"A2A-Version": "1.0"}).json["task"]
        self.assertEqual(set(task["metadata"]["usage"]), {"tokensIn", "tokensOut", "cost"})

    def test_bad_settings_are_refused(self):
        for flags, text in [
            (["--jwt-role", "staff=boss"], "observer|invoker"),
            (["--jwt-role", "a=admin", "--jwt-role", "a=worker"], "mapped twice"),
            (["--jwt-role-claim", "roles"], "--jwt-issuer"),
            (["--jwt-role-claim", "roles,groups"], "one claim"),
            (["--jwt-namespace", "a=b"], "needs --jwt-namespace-claim"),
        ]:
            self.refuse(self.mesh.command("config", *flags), 2, text)
