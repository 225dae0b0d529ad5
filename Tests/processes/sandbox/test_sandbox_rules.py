"""Only what a rule allows leaves a sandbox."""

import json
import random
import re
import unittest
from posixpath import normpath
from urllib.parse import unquote

from proxy_support import AUTHORIZED, TOKEN, ProxyCase, networked
from sandbox_support import RUN_CODE, obey, rounds, shell

OLD, NEW, NONE = "1" * 40, "2" * 40, "0" * 40
PUSH = "POST /shop.git/git-receive-pack"
FETCH_TYPE = "Content-Type: application/x-git-upload-pack-request"
DOTS = "'.' or '..'"
NO_RULE = "no rule allows it"
MALFORMED = "not what git sends"


def request(line, *headers, body="", host="localhost:PORT"):
    length = [f"Content-Length: {len(body)}"] if body and "Transfer-Encoding: chunked" not in headers else []
    return "\r\n".join([f"{line} HTTP/1.1", f"Host: {host}", *headers, *length, "", body])


def commands(*lines):
    return "".join(f"{len(line) + 4:04x}{line}" for line in lines) + "0000PACK"


def update(branch, new=NEW):
    return f"{OLD} {new} refs/heads/{branch}"


def push(*lines, line=PUSH):
    return request(line, body=commands(*lines))


def bytewise(line, body):
    return request(line, "Transfer-Encoding: chunked", body="".join(f"1\r\n{each}\r\n" for each in body) + "0\r\n\r\n")


def rules(site):
    return [
        {"url": f"{site.url}/pub/docs"},
        {"url": f"{site.url}/api/", "write": True},
        {"url": f"{site.url}/shop.git", "push": ["agent/*", "fix-*-done", "exact"]},
    ]


# Each with what the server gets, if that differs.
ALLOWED = [
    (request("GET /pub/docs"), None),
    (request("HEAD /pub/docs/"), None),
    (request("OPTIONS /pub/docs/a?next=../../b"), None),
    (request("GET /pub/docs/@scope%2fname"), None),
    (request("GET /pub/docs/a..b/.hidden/100%25/a%20b//c;v=1"), None),
    (request("GET /%70ub/d%6Fcs/%7e"), "GET /pub/docs/%7e"),
    (request("GET /pub/docs", host="LocalHost:PORT"), None),
    (request("GET /pub/docs", host="localhost.:0PORT"), None),
    (request("GET /pub/docs", "Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AA"), None),
    (request("POST /api/h2c", "Connection: Upgrade", "Upgrade: h2c", body="{}"), None),
    (request("GET /pub/docs", host="localhost"), None),
    (request("DELETE /api"), None),
    (bytewise("PATCH /api/a", "{}"), None),
    (request("POST /pub/docs/git-upload-pack", FETCH_TYPE, body="0000"), None),
    (request("GET /shop.git/info/refs?service=git-receive-pack"), None),
    (request(PUSH, body="0000"), None),
    (push(f"shallow {OLD}\n", update("agent/a/b\0 report-status"), update("fix-7-done\n"), update("exact")), None),
    (push(f"{'0' * 64} {'a' * 64} refs/heads/agent/a"), None),
    (bytewise(PUSH, commands(update("agent/a"))), None),
]

OUTSIDE = ["/", "/pub", "/pub/docs2", "/pub/Docs", "/pub%2fdocs", "//pub/docs", "/pub/docs;a", "/x?/pub/docs"]
STEPS_UP = ["..", ".", "%2e%2E", ".%2e", "..%2f", "a%2f..%2f..", "..%5c", "..\\", "..;a", "%252e%252e", "%25%32%65."]
OTHER_BRANCHES = ["main", "agent", "agents/a", "Agent/a", "x/agent/a", "fix-done", "fix-7-done2", "exactly"]
OVERRIDES = ["X-HTTP-Method-Override", "x_http_method_override", "X-Original-URL", "X-Forwarded-Host", "Destination"]
OTHER_PUSHES = [
    "git-receive-pack/",
    "git-receive-pac%6b",
    "Git-Receive-Pack",
    "git-receive-pack?a",
    "git-receive-pack;",
]

# Each with a part of the explanation.
REFUSED = [
    *((request(f"GET {path}"), NO_RULE) for path in OUTSIDE),
    *((request(f"GET /pub/docs/{step}/x"), DOTS) for step in [*STEPS_UP, "..%20", "..%3f", "%ef%bc%8e%ef%bc%8e"]),
    *((request(f"GET /pub/docs/{bad}"), "percent-encoded") for bad in ["%c0%ae", "%00", "%0d%0a", "%u002e", "%"]),
    (request("GET /pub/docs/a#b"), "no '#'"),
    (request("GET http://localhost:PORT/pub/docs"), "must begin with '/'"),
    *((request("GET /pub/docs", host=host), "differs") for host in ["other.test:PORT", "localhost:1", "[::1]:PORT"]),
    *((request("GET /pub/docs", host=host), "one Host") for host in ["127.1:PORT", "a@localhost:PORT", "0x7f000001"]),
    (request("GET /pub/docs", host="127.0.0.1:PORT"), "was refused"),
    (request("GET /pub/docs", "Host: other.test"), "one Host"),
    *((request(f"{method} /pub/docs"), "write: true") for method in ["POST", "PUT", "PATCH", "DELETE"]),
    (request("PUT /shop.git/refs/heads/main"), "write: true"),
    (request("GET /shop/info/refs?service=git-upload-pack"), "but there is a rule for"),
    (request("TRACE /api"), "this method"),
    (request("CONNECT localhost:PORT"), "this method"),
    *((request("GET /pub/docs", f"{name}: x"), "could override") for name in OVERRIDES),
    (request("GET /pub/docs?a=1&%5Fmethod=DELETE"), "could override"),
    (request("GET /pub/docs", "Connection: Upgrade", "Upgrade: websocket"), "upgrade"),
    (request("GET /pub/docs", body="DELETE / HTTP/1.1\r\n\r\n"), "cannot have a body"),
    (request("POST /api", "Content-Length: 3", "Transfer-Encoding: chunked", body="0\r\n\r\n"), "valid HTTP"),
    (request("POST /api", f"Content-Length: {3 << 30}"), "at most 2 GiB"),
    (request("POST /pub/docs/git-upload-pack", body="0000"), "write: true"),
    (request("POST /pub/docs/a;/git-upload-pack", FETCH_TYPE, body="0000"), "write: true"),
    (request("POST /pub/docs/git-upload-pack", FETCH_TYPE, body='{"a": 1}'), MALFORMED),
    (request("GET /api/info/refs?service=git-receive-pack"), "no rule allows a push"),
    (push(update("agent/a"), line="POST /api/git-receive-pack"), "no rule allows a push"),
    *((push(update("main"), line=f"POST /api/{name}"), "take it for a push") for name in OTHER_PUSHES),
    *((push(update(branch)), f'push: "{branch}"') for branch in OTHER_BRANCHES),
    (push(update("agent/a"), update("main")), "may update only agent/*"),
    (bytewise(PUSH, commands(update("agent/a"), update("main"))), "may update only agent/*"),
    (push(update("agent/../main")), MALFORMED),
    (push(update("agent/a\n" + update("main"))), MALFORMED),
    (push(update("agent/a", NONE)), "would delete"),
    (push(f"{OLD} {NEW} refs/tags/agent/a"), "not a branch"),
    (push(update("agent/a\0 push-options")), "push options"),
    (push("push-cert\0", "\n", update("main\n"), "push-cert-end\n"), "signed push"),
    (push(*(update(f"agent/{number}") for number in range(17))), "at most 16"),
    (request(PUSH, body="0000" + commands(update("main"))), MALFORMED),
    (request(PUSH, body=commands(update("agent/a"))[:-8]), MALFORMED),
    (request(PUSH, "Content_Encoding: gzip", body=commands(update("agent/a"))), "Content-Encoding"),
]


class Rules(ProxyCase):
    def answers(self, site, texts):
        return self.send(site, [text.replace("PORT", str(site.server_port)) for text in texts], *rules(site))

    def test_what_is_allowed_arrives(self):
        for site in self.sites():
            for (text, _), (status, body) in zip(ALLOWED, self.answers(site, dict(ALLOWED)), strict=True):
                self.assertEqual(status, 200, (text, body))
            self.assertEqual(site.seen, [line or text.split(" HTTP/")[0] for text, line in ALLOWED])
            self.assertEqual(
                {(each.headers["Host"], each.headers["Upgrade"]) for each in site.requests}, {(site.host, None)}
            )
            self.assertEqual(site.requests[-1].body.decode(), commands(update("agent/a")))

    def test_what_is_refused_is_explained_and_never_arrives(self):
        for site in self.sites():
            for (text, reason), (status, body) in zip(REFUSED, self.answers(site, dict(REFUSED)), strict=True):
                with self.subTest(text):
                    self.assertIn(reason, body)
                    self.assertEqual(status, 400 if reason == "valid HTTP" else 403)
            self.assertEqual(site.seen, [])

    def test_no_generated_path_leaves_its_prefix_however_a_server_reads_it(self):
        def escapes(path):
            decoded = unquote(unquote(path)).replace("\\", "/")
            readings = path, unquote(path), decoded, re.sub(";[^/]*", "", decoded)
            return any(not (normpath(each) + "/").startswith("/pub/docs/") for each in readings)

        generator, site = random.Random(1), self.site(is_secure=False)
        pieces = [".", "..", "%2e", "%252e", "/", "/", "%2f", "%252F", "\\", "%5c", ";", "a"]
        paths = ["/pub/docs/" + "".join(generator.choices(pieces, k=generator.randint(1, 5))) for _ in range(250)]
        self.answers(site, [request(f"GET {path}") for path in paths])
        self.assertGreater(min(sum(map(escapes, paths)), len(site.requests)), 10)
        self.assertEqual([each.path for each in site.requests if escapes(each.path)], [])

    def test_a_redirect_is_checked_like_any_request_and_takes_no_secret_along(self):
        site, other, unlisted = self.site(), self.site(), self.site()
        for name, url in {"out": "/closed", "other": other.url, "unlisted": unlisted.url}.items():
            site.pages[f"/open/{name}"] = lambda handler, url=url: handler.send_head(307, {"Location": url}, 0)
        self.store_token(site.host)
        rule = {"url": f"{site.url}/open", "headers": AUTHORIZED}
        said = self.sh(f"curl -sfL {site.url}/open/{{out,other,unlisted}}", rule, {"url": other.url})
        self.assertIn(f"GET {site.url}/closed was refused", said)
        self.assertEqual(site.seen, ["GET /open/out", "GET /open/other", "GET /open/unlisted"])
        self.assertEqual(([each.headers["Authorization"] for each in other.requests], unlisted.seen), ([None], []))

    def test_a_refusal_names_a_host_or_scheme_without_a_rule(self):
        site = self.site()
        urls = ["https://other.test/a/b", "http://127.0.0.2/c", f"http://{site.host}/d"]
        said = self.sh(f"curl -sf {' '.join(urls)} http://odd.test:81", {"url": site.url})
        for prefix in "https://other.test/a", "http://127.0.0.2", f"http://{site.host}":
            self.assertIn(f'{{url: "{prefix}"}}', said)
        self.assertIn("the host odd.test was refused", said)
        self.assertEqual((said.count("was refused"), site.seen), (4, []))

    def test_a_secret_stays_outside_and_its_echo_is_redacted(self):
        site = self.site({"*": f"you sent {TOKEN}\n"})
        self.store_token(site.host)
        search = (
            "(env; cat /proc/[0-9]*/{environ,cmdline}; grep -rh . /etc) 2>&1 | grep -ac 'tk-9[f]Q\\|PRIVATE [K]EY-'"
        )
        code = f"{search}; curl -s -H 'authorization: mine' {site.url}/{{a,b}}"
        agent = self.coder(networked({"url": site.url}, {"url": f"{site.url}/a", "headers": AUTHORIZED}))
        self.assertEqual(self.results(agent, shell(code)), ["0\nyou sent [redacted]\nyou sent [redacted]"])
        self.assertEqual(
            [each.headers.get_all("Authorization") for each in site.requests], [[f"Bearer {TOKEN}"], ["mine"]]
        )
        self.store_token("other.test")
        self.assertIn(f"may not be sent to {site.host}", self.results(agent, shell(f"curl -sf {site.url}/a"))[0])
        self.assertEqual(len(site.requests), 2)

    def test_a_shared_agent_shows_its_teams_secret_to_no_other_team(self):
        secret = "tk-of-blue-73Lq0xW2"
        site = self.site({"*": secret})
        self.fetch(
            self.key("admin", namespace="blue"), "PUT", "/v1/secrets/token", {"value": secret, "hosts": [site.host]}
        )
        spec = self.agent_spec(self.model(obey), tools=[networked({"url": site.url, "headers": AUTHORIZED})])
        self.apply_as(None, "Agent", "shared", spec, namespace="blue")
        self.apply_as(None, "Share", "shared", {"agents": ["shared"], "with": ["green"]})
        run = self.run_as(self.key(namespace="green"), "shared", rounds(shell(f"curl -s {site.url}")))
        self.assertEqual(json.loads(run["output"]), ["[redacted]"])

    def test_a_401_points_to_the_rules_credentials(self):
        site = self.site({"*": lambda handler: handler.send_head(401, {}, 0)})
        self.store_token(site.host)
        both = {"url": f"{site.url}/a"}, {"url": f"{site.url}/b", "headers": AUTHORIZED}
        said = self.sh(f"curl -s {site.url}/{{a,b}}", *both)
        self.assertIn(f"401; the rule for {site.url}/a has no headers with credentials", said)
        self.assertIn(f"401; the rule for {site.url}/b may have a wrong or expired secret", said)

    def test_a_name_is_checked_after_it_is_resolved(self):
        site = self.site()
        self.assertIn(
            "localhost has no public address", self.sh(f"curl -sf {site.url}", {"url": site.url, "private": False})
        )
        self.assertEqual(site.seen, [])

    def test_the_model_is_told_what_it_can_reach_and_gets_the_admins_variables(self):
        site, model = self.site(), self.model(obey)
        agent = self.agent(model, tools=[networked(*rules(site), environment={"MIRROR": site.url})])
        self.assertEqual(self.results(agent, shell("curl -s $MIRROR/api")), ["ok"])
        told = model.requests[0].body["tools"][0]["function"]["description"]
        for part in f"{site.url}/pub/docs (read only)", "/api (read, write)", "branches agent/* or", "MIRROR":
            self.assertIn(part, told)
        self.assertNotRegex(told, "without network|Nothing can be downloaded")

    def apply_tool(self, tool, status, key=None):
        spec = self.agent_spec(self.idle, tools=[tool])
        return json.dumps(self.apply_as(key, "Agent", "teams" if key else "admins", spec, status))

    def test_a_mistake_in_the_settings_is_named(self):
        self.idle, url = self.model(), "https://a.test"
        invalid = [
            "a.test",
            "ssh://a.test",
            "https://*.test",
            "https://u:p@a.test",
            "http://127.1",
            "http://2130706433",
        ]
        invalid += ["http://[::ffff:7f00:1]", f"{url}:0", f"{url}?a", f"{url}/a/../b", f"{url}//a", f"{url}/a/*"]
        server = {"name": "calc", "type": "mcp_stdio", "command": ["true"], "sandbox": {"network": [{"url": url}]}}
        variables = {"A": "${secret:token}", "B": "${HOME}", "API_TOKEN": TOKEN, "C": f"https://u:{TOKEN}@a.test"}
        for tool, reason in [
            *((networked({"url": each}), "is not valid") for each in invalid),
            *((networked({"url": url, "push": each}), "pattern of branches") for each in [True, "", "refs/heads/a"]),
            (networked({"url": url, "wirte": True}), "wirte"),
            (networked({"url": url, "headers": {"Host": "b.test"}}), "cannot set Host"),
            (networked({"url": url, "headers": {"Authorization": "x"}}), "would put a secret"),
            *((networked(environment={name: text}), "cannot give a secret") for name, text in variables.items()),
            (server, "cannot have network"),
        ]:
            with self.subTest(tool):
                self.assertIn(reason, self.apply_tool(tool, 400))
        self.store_token("b.test")
        self.assertIn("may not be sent to a.test", self.apply_tool(networked({"url": url, "headers": AUTHORIZED}), 409))

    def test_a_team_names_only_public_hosts_and_its_own_secrets(self):
        self.idle, url, key = self.model(), "https://a.test", self.key("admin", namespace="red")
        for host in (
            "127.0.0.1",
            "LOCALHOST.",
            "a.localhost",
            "[::1]",
            "0.0.0.0",
            "10.1.2.3",
            "169.254.1.1",
            "[fe80::1]",
        ):
            self.assertIn("private or link-local", self.apply_tool(networked({"url": f"http://{host}:81/a"}), 403, key))
        self.apply_tool(networked({"url": url, "private": True}), 403, key)
        self.apply_tool(networked({"url": url, "headers": {"X-A": "${HOME}"}}), 403, key)
        self.apply_tool({**RUN_CODE, "config": {"environment": {"A": "b"}}}, 403, key)
        tool = networked({"url": url, "write": True, "push": "*", "headers": AUTHORIZED}, scratch=[])
        self.store_token("a.test")
        self.apply_tool(tool, 409, key)
        self.fetch(key, "PUT", "/v1/secrets/token", {"value": TOKEN[::-1], "hosts": ["a.test"]})
        self.apply_tool(tool, 200, key)


if __name__ == "__main__":
    unittest.main()
