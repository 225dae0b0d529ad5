"""The dashboard's sign-in in Chromium, at PyPI's oidc-provider-mock, which is built on Authlib."""

import contextlib
import json
import re
import time
from urllib.parse import parse_qsl, urlsplit

from agent_support import webhook_tool
from browser_support import expect
from deployment_support import conda_program
from login_support import COMPANY, LoginCase, call
from scripted import Call, echo
from support import wait_until

# isort: split
import agent_client
import real_model

PEOPLE = {
    "ann": {"name": "Ann <b>Lee</b>", "email": "ann@shop.example", "groups": ["Staff", "IT"]},
    "sam": {"name": "Sam Ortiz", "email": "sam@shop.example", "groups": ["Staff", "Sales team"]},
    "cfo": {"name": "Carla Fox", "email": "cfo@shop.example", "groups": ["Finance", "IT"]},
    "kim": {"name": "Kim Roy", "email": "kim@shop.example", "groups": ["Staff", "Sales team", "Legal team"]},
    "bob": {"name": "Bob Guest", "groups": ["Choir"]},
}
MAPPING = [
    *("--jwt-subject-claim", "email", "--jwt-role-claim", "groups", "--jwt-namespace-claim", "groups"),
    *("--jwt-role", "Staff=invoker", "--jwt-role", "Finance=approver"),
    *("--jwt-namespace", "IT=*", "--jwt-namespace", "Sales team=sales", "--jwt-namespace", "Legal team=legal"),
]


def install_provider(directory, _):
    # It needs Python 3.12, and fails with Authlib 1.6 and 1.10.
    real_model.run(conda_program("python", "3.12", "python3"), "-m", "venv", directory)
    real_model.run(directory / "bin/pip", "install", "--quiet", "oidc-provider-mock==0.4.8", "authlib==1.8.*")


@contextlib.contextmanager
def serve_provider(port, *flags):
    program = real_model.cached("oidc-provider-mock-0.4.8", install_provider) / "bin/oidc-provider-mock"
    with real_model.server_process([str(program), "--port", str(port), "--require-nonce=true", *flags], port, "/jwks"):
        yield


class MockCase(LoginCase):
    provider_flags = ()
    # How the client authenticates. The provider accepts only this.
    method = "none"

    @classmethod
    def start_provider(cls):
        port, cls.provider = real_model.free_port(), cls.enterClassContext(contextlib.ExitStack())
        cls.issuer = f"http://127.0.0.1:{port}"
        cls.provider.enter_context(serve_provider(port, "--require-registration=true", *cls.provider_flags))
        request = {"redirect_uris": [cls.balancer.url + "/ui/callback"], "token_endpoint_auth_method": cls.method}
        client = json.loads(call(cls.issuer + "/oauth2/clients", "POST", request)[2])
        flags = [*MAPPING, "--oidc-client-id", client["client_id"]]
        if cls.method == "none":
            return flags
        (secret := cls.mesh.folder / "secret").write_text(client["client_secret"])
        return [*flags, "--oidc-secret-file", secret]

    def setUp(self):
        super().setUp()
        # The provider's pages name a style sheet on the internet.
        self.page.route("https://**", lambda route: route.abort())
        for subject, claims in PEOPLE.items():
            call(f"{self.issuer}/users/{subject}", "PUT", claims)

    def authorize(self, subject):
        self.page.locator("#subject-input").fill(subject)
        self.button("Authorize").click()

    def enter(self, subject, fragment=""):
        self.leave(fragment)
        self.authorize(subject)
        expect(self.button("Sign out")).to_be_visible()

    def wait_expired(self):
        """Away from the dashboard, which would renew the token."""
        headers = {"Authorization": "Bearer " + self.stored("token")}
        self.page.goto(self.origin + "/healthz")
        wait_until("the expiry", lambda: call(self.origin + "/v1/whoami", headers=headers)[0] == 401, 120, poll=0.5)


class SigningIn(MockCase):
    method = "client_secret_basic"

    def callback(self, subject):
        """Begins a sign-in, and returns the provider's redirect without following it."""
        self.leave()
        self.page.wait_for_url(self.issuer + "/**")
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        return call(self.page.url, "POST", f"sub={subject}".encode(), form)[1]["Location"]

    def test_a_person_returns_to_the_page_and_signs_out_at_the_provider(self):
        self.page.goto(self.origin + "/ui")
        expect(self.button(COMPANY)).to_be_focused()
        self.check_layout("login")
        self.enter("ann", "#/runs?status=failed")
        self.expect_person("Ann <b>Lee</b>", "invoker")
        expect(self.page).to_have_url(self.origin + "/ui#/runs?status=failed")
        self.page.reload()
        self.expect_person("Ann <b>Lee</b>", "invoker")
        self.assertEqual(self.page.context.cookies(self.origin), [])
        self.assertNotIn(self.stored("token"), self.page.evaluate("JSON.stringify(localStorage)"))
        self.button("Sign out").click()
        self.page.wait_for_url(self.issuer + "/**")
        hint = dict(parse_qsl(urlsplit(self.page.url).query))["id_token_hint"]
        self.assertEqual(call(self.origin + "/v1/whoami", headers={"Authorization": "Bearer " + hint})[0], 401)
        self.button("End session").click()
        expect(self.button(COMPANY)).to_be_visible()
        self.assertEqual(self.page.evaluate("sessionStorage.length"), 0)

    def test_the_way_back_stays_on_this_site(self):
        for fragment in "#//other.example/", "#https://other.example", "#/\\other.example":
            self.enter("ann", fragment)
            self.assertEqual(self.page.url, f"{self.origin}/ui{fragment}")
            self.page.evaluate("sessionStorage.clear()")
            self.page.goto("about:blank")

    def apply_helpers(self):
        for team in "legal", "sales":
            document = json.loads(self.definition(f"{team}-helper", self.model(echo)))
            document["metadata"]["namespace"] = team
            agent_client.apply(self.nodes, f"{team}-helper", json.dumps(document))

    def test_a_person_in_several_namespaces_chooses_one_for_as_long_as_it_is_granted(self):
        self.apply_helpers()
        self.enter("kim", "#/agents")
        agents, choice = self.page.locator("a.agent h3"), self.page.get_by_label("Namespace")
        expect(agents).to_have_text(["legal-helper"])
        choice.select_option("sales")
        expect(agents).to_have_text(["sales-helper"])
        self.check_layout("login-namespaces")
        self.page.reload()
        self.expect_person("Kim Roy", "invoker in sales")
        call(self.issuer + "/users/kim", "PUT", {**PEOPLE["kim"], "groups": ["Staff", "Legal team"]})
        self.skip(minutes=56)
        self.expect_person("Kim Roy", "invoker in legal")
        expect(choice).to_have_count(0)

    def test_a_group_gives_a_namespace(self):
        self.apply_helpers()
        self.enter("sam", "#/agents")
        self.expect_person("Sam Ortiz", "invoker in sales")
        expect(self.page.get_by_role("main")).to_contain_text("sales-helper")
        expect(self.page.get_by_role("main")).not_to_contain_text("legal-helper")
        self.check_layout("login-namespace")

    def test_an_approval_is_audited_under_the_person(self):
        tool = webhook_tool(self.webhook(["paid"]), "pay", approvers=["jwt:cfo@shop.example"])
        run = self.start(self.agent(self.model([Call("pay", {"order": 7})], echo), tools=[tool]))
        self.enter("cfo")
        expect(self.page.get_by_label("Your name")).to_have_value("Carla Fox")
        self.check_layout("login-inbox")
        self.button("Approve").click()
        [answer] = [step["answer"] for step in self.wait_run(run)["steps"] if "answer" in step]
        self.assertEqual((answer["by"], answer["credential"]), ("Carla Fox", "jwt:cfo@shop.example"))
        path = f"/v1/audit?action=question&subject={run}"
        wait_until("the entry", lambda: self.get(path)["entries"])
        self.assertEqual([entry["credential"] for entry in self.get(path)["entries"]], ["jwt:cfo@shop.example"])

    def test_a_person_without_a_role_can_use_another_account_or_a_key(self):
        self.leave("#/runs")
        self.authorize("bob")
        self.expect_signed_out("Bob Guest has no access: the JWT grants no role in groups")
        self.check_layout("login-no-role")
        self.button("Use another account").click()
        expect(self.page).to_have_url(re.compile("prompt=login"))
        self.button("Deny access").click()
        self.expect_signed_out("The identity provider refused the sign-in")
        expect(self.alert).to_contain_text("access_denied")
        key = self.request("POST", "/v1/apikeys", {"name": "wall", "role": "observer"}, status=201)["key"]
        for node in self.nodes:
            url, headers = node.addresses["http"] + "/v1/whoami", {"Authorization": "Bearer " + key}
            wait_until("the key", lambda url=url, headers=headers: call(url, headers=headers)[0] == 200)
        self.page.get_by_label("Token or API key").fill(key)
        self.page.keyboard.press("Enter")
        self.expect_person("wall", "observer")
        expect(self.page).to_have_url(self.origin + "/ui#/runs")

    def test_a_wrong_state_signs_nobody_in_or_out(self):
        callback = self.callback("ann")
        for wrong in callback.replace("state=", "state=x"), re.sub("state=", "x=", callback):
            self.page.goto(wrong + "&error=x&error_description=Call+this+number")
            self.expect_signed_out("not started in this tab")
            expect(self.alert).not_to_contain_text("number")
            self.page.goto(wrong)
            self.expect_signed_out("not started in this tab")
        self.page.goto(callback)
        self.expect_person("Ann <b>Lee</b>", "invoker")
        self.page.goto(callback)
        self.expect_person("Ann <b>Lee</b>", "invoker")
        self.assertNotIn("code=", self.page.url)

    def test_a_code_works_once_and_only_for_its_own_sign_in(self):
        def with_code(callback, other):
            codes = [dict(parse_qsl(urlsplit(url).query))["code"] for url in (callback, other)]
            return callback.replace(*codes)

        used = self.callback("ann")
        self.page.goto(used)
        expect(self.button("Sign out")).to_be_visible()
        self.page.evaluate("sessionStorage.clear()")
        self.page.goto(used)
        self.expect_signed_out("already over")
        self.page.goto(with_code(self.callback("ann"), used))
        self.expect_signed_out("invalid_grant")
        # This provider ignores PKCE, so only the nonce tells the two apart.
        unused = self.callback("cfo")
        self.page.goto(with_code(self.callback("ann"), unused))
        self.expect_signed_out("belongs to another sign-in")

    def test_a_renewal_brings_a_new_role_and_a_revocation_ends_the_session(self):
        self.enter("ann", "#/agents")
        call(self.issuer + "/users/ann", "PUT", {**PEOPLE["ann"], "groups": ["Staff", "Sales team"]})
        self.skip(minutes=56)
        self.expect_person("Ann <b>Lee</b>", "invoker in sales")
        call(self.issuer + "/users/ann/revoke-tokens", "POST")
        self.skip(minutes=56)
        self.expect_signed_out("Your session has ended")


class Renewing(MockCase):
    provider_flags, method = ("--token-max-age=20",), "client_secret_post"

    def test_a_token_that_the_node_refuses_is_renewed_once(self):
        # The page's clock stands still, so only the node knows of the expiry.
        self.page.clock.set_fixed_time(time.time())
        self.enter("ann")
        self.wait_expired()
        renewals = []
        self.page.on("request", lambda sent: sent.url.endswith("/login/token") and renewals.append(sent))
        statuses = self.page.evaluate("""async () => {
          const [{ send }] = await Promise.all([import("/ui/api.js"), import("/ui/login.js")]);
          return Promise.all([1, 2, 3].map(async () => (await send("/v1/agents")).status));
        }""")
        self.assertEqual((statuses, len(renewals)), ([200] * 3, 1))
        self.page.goto(self.origin + "/ui")
        self.expect_person("Ann <b>Lee</b>", "invoker")

    def test_a_renewal_without_a_token_is_not_repeated_and_the_old_token_lasts(self):
        self.page.clock.set_fixed_time(time.time())
        self.enter("ann")
        token, renewals = self.stored("token"), []

        def answer(route):
            renewals.append(route.request)
            route.fulfill(json={"method": self.method, "refresh_token": "rotated"})

        self.page.route("**/v1/login/token", answer)
        self.skip(minutes=1)
        self.page.wait_for_function("() => JSON.parse(sessionStorage.login).refresh_token === 'rotated'")
        self.assertEqual(self.stored("token"), token)
        self.wait_expired()
        self.page.goto(self.origin + "/ui")
        self.expect_signed_out("Your session has ended")
        self.assertEqual(len(renewals), 1)


class WithoutRefreshTokens(MockCase):
    provider_flags = ("--token-max-age=20", "--no-refresh-token=true")

    def test_after_the_expiry_a_person_signs_in_again_to_the_same_page(self):
        self.enter("ann")
        self.wait_expired()
        self.page.goto(self.origin + "/ui#/sessions")
        self.expect_signed_out("The JWT has expired")
        self.check_layout("login-expired")
        self.button(COMPANY).click()
        self.authorize("ann")
        expect(self.page.get_by_role("heading", name="Sessions", exact=True)).to_be_visible()


class Outage(MockCase):
    def test_an_outage_is_explained_and_signs_nobody_out(self):
        self.enter("ann", "#/agents")
        self.provider.close()
        self.skip(minutes=61)
        expect(self.alert).to_contain_text("The identity provider does not answer")
        self.button("Sign out").click()
        self.expect_signed_out("You are signed out here, but not at the identity provider")
        self.button(COMPANY).click()
        expect(self.alert).not_to_contain_text("signed out here")
        self.expect_signed_out("The identity provider does not answer: connection refused")
        self.check_layout("login-outage")
