"""git in a sandbox behaves as on a laptop, and a session pushes only its own branch."""

import base64
import hashlib
import json
import unittest

from git_support import git
from proxy_support import AUTHORIZED, TOKEN, ProxyCase, networked
from sandbox_support import RUN_CODE, obey, rounds, shell
from workspace_support import REDACTING, WORKSPACE

# isort: split
from scripted import Call

LFS_TYPE = "application/vnd.git-lfs+json"
PICTURE = bytes(range(256)) * 400
OID = hashlib.sha256(PICTURE).hexdigest()
POINTER = f"version https://git-lfs.github.com/spec/v1\noid sha256:{OID}\nsize {len(PICTURE)}\n"
BATCH = "/shop.git/info/lfs/objects/batch"
SIGNATURE = "sig-7Hq2Lm90ZxPw"
# It prints the answer in Base64, which no redaction would recognize, and then makes each transfer that is offered.
LFS_CLIENT = """
import base64, json, urllib.error, urllib.request
def send(method, url, body=None):
    headers = {{"Accept": "application/vnd.git-lfs+json"}}
    try:
        answer = urllib.request.urlopen(urllib.request.Request(url, body, headers, method=method))
    except urllib.error.HTTPError as error:
        answer = error
    return answer.status, str(answer.headers), answer.read().decode()
batch = {{"operation": {operation!r}, "objects": [{{"oid": {oid!r}, "size": 2}}]}}
said = [send("POST", {url!r}, json.dumps(batch).encode())]
for name, action in json.loads(said[0][2])["objects"][0]["actions"].items() if said[0][0] == 200 else []:
    method = {{"download": "GET", "upload": "PUT", "verify": "POST"}}[name]
    said.append(send(method, action["href"], None if method == "GET" else b"hi"))
print("ANSWERS", base64.b32encode(json.dumps(said).encode()).decode())
"""


def json_page(make, status=200):
    """`make` gets the request's Authorization."""

    def answer(handler):
        data = json.dumps(make(handler.headers["Authorization"])).encode()
        handler.send_head(
            status, {"Content-Type": LFS_TYPE, "X-Seen": str(handler.headers["Authorization"])}, len(data)
        )
        handler.wfile.write(data)

    return answer


def offering(url):
    """Like Gitea, it repeats the request's credential. Like GitHub, it signs its URLs."""

    def batch(authorization):
        header = {"Authorization": authorization} if "/shop.git/" in url else {"X-Signature": SIGNATURE}
        actions = {
            name: {"href": f"{url}/{name}?sig={SIGNATURE}", "header": header}
            for name in ("download", "upload", "verify")
        }
        return {"objects": [{"oid": OID, "size": 2, "actions": actions}], "debug": authorization}

    return json_page(batch)


class Git(ProxyCase):
    def lfs(self, site, operation, *rules, path=BATCH):
        """The statuses of the batch and its transfers, and the call's result."""
        code = LFS_CLIENT.format(url=site.url + path, operation=operation, oid=OID)
        said = self.result(["run_code", {"code": code}], networked(*rules))
        self.assertIn("ANSWERS ", said)
        answers = base64.b32decode(said.split("ANSWERS ")[1].split()[0]).decode()
        self.assertNotRegex(answers + said, f"{TOKEN}|{SIGNATURE}")
        return [status for status, *_ in json.loads(answers)], said

    def lfs_server(self, storage=None):
        site = self.site()
        site.pages[BATCH] = offering(storage or f"{site.url}/shop.git/store")
        self.store_token(site.host)
        return site, {"url": f"{site.url}/shop.git", "headers": AUTHORIZED}

    def test_a_repositorys_rule_carries_lfs_and_the_program_gets_no_token(self):
        site, rule = self.lfs_server()
        statuses, said = self.lfs(site, "download", rule)
        self.assertEqual((statuses, "network writes" in said), ([200, 200], False))
        statuses, said = self.lfs(site, "upload", rule)
        self.assertEqual(statuses, [403])
        self.assertIn(f'{{url: "{rule["url"]}", push: "BRANCH", headers: {{Authorization: "Bearer ${{secret:', said)
        statuses, said = self.lfs(site, "upload", {**rule, "push": "agent/*"})
        self.assertEqual((statuses, said.count("answered with 200")), ([200, 200, 200], 1))
        transfers = [each for each in site.requests if each.path != BATCH]
        self.assertEqual(
            [(each.method, each.path, each.headers.get_all("Authorization")) for each in transfers],
            [
                (method, f"/shop.git/store/{name}?sig={SIGNATURE}", [f"Bearer {TOKEN}"])
                for method, name in (("GET", "download"), ("PUT", "upload"), ("POST", "verify"))
            ],
        )

    def test_without_write_lfs_reaches_only_a_repository(self):
        def advertise(handler):
            handler.send_head(200, {"Content-Type": "application/x-git-upload-pack-advertisement"}, 0)

        site = self.site({"*": "{}", "/shop/info/refs": advertise})
        kept = {"ref": {"name": "refs/heads/main"}, "cursor": "a", "limit": 5}
        body = json.dumps({**kept, "content": "aGk=", "operation": "download", "objects": []})
        post = f"curl -s -H 'Accept: {LFS_TYPE}' -d '{body}' {site.url}"
        locks = "/shop.git/info/lfs/locks/verify"
        paths = "/contents/x/locks/verify", "/contents/x/lfs/objects/batch", "/x/info/lfs/locks/verify", locks, BATCH
        commands = [f"curl -s {site.url}/x/info/refs", *(post + path for path in paths)]
        commands += [f"curl -s {site.url}/shop/info/refs", post + locks]
        self.assertIn("git has not contacted it", self.sh("; ".join(commands), {"url": site.url, "push": "agent/*"}))
        self.sh(post + locks, {"url": f"{site.url}/shop.git", "push": "agent/*"})
        self.assertEqual(site.seen, ["GET /x/info/refs", "GET /shop/info/refs", f"POST {locks}", f"POST {locks}"])
        headers, sent = site.requests[-1].headers, site.requests[-1].body
        self.assertEqual((json.loads(sent), headers["Content-Type"]), (kept, f"{LFS_TYPE}; charset=utf-8"))

    def test_a_refusal_suggests_no_header_with_text_of_its_own(self):
        site = self.site()
        self.store_token(site.host)
        rule = {"url": f"{site.url}/a", "headers": {**AUTHORIZED, "X-Pair": "written-out:${secret:token}"}}
        said = self.sh(f"curl -s {site.url}/b/c", rule)
        self.assertIn('headers: {Authorization: "Bearer ${secret:token}"}', said)
        self.assertNotIn("written-out", said)

    def test_a_transfer_to_a_second_host_needs_its_rule(self):
        storage = self.site()
        site, rule = self.lfs_server(f"{storage.url}/media/ab")
        rule, second = {**rule, "push": "agent/*"}, {"url": f"{storage.url}/media"}
        statuses, said = self.lfs(site, "download", rule)
        self.assertEqual(statuses, [200, 403])
        self.assertIn(f'{{url: "{storage.url}/media"}}', said)
        self.assertEqual(self.lfs(site, "upload", rule, second)[0], [200, 403, 403])
        self.assertEqual(storage.seen, [])
        self.assertEqual(self.lfs(site, "download", rule, second)[0], [200, 200])
        self.assertEqual(self.lfs(site, "upload", rule, {**second, "write": True})[0], [200, 200, 200])
        sent = {(each.headers["Authorization"], each.headers["X-Signature"]) for each in storage.requests}
        self.assertEqual(sent, {(None, SIGNATURE)})

    def test_no_other_answer_of_lfs_has_the_token(self):
        site, rule = self.lfs_server()
        rule["write"] = True
        for path in BATCH + "/", BATCH + "?a", BATCH.replace("batch", "%62atch"), BATCH.removesuffix("/batch"):
            self.assertEqual(self.lfs(site, "download", rule, path=path)[0], [403])
        self.assertEqual(site.seen, [])
        for status, shown in (401, 403), (422, 422), (200, 502):
            site.pages[BATCH] = json_page(lambda authorization: {"message": f"{authorization} is wrong"}, status)
            self.assertEqual(self.lfs(site, "download", rule)[0], [shown])
        made_up = f"{rule['url']}/info/lfs/meshnode-transfer/upload/{OID}"
        self.assertIn("has offered this transfer", self.sh(f"curl -sf -X PUT {made_up}", rule))

    def test_without_git_lfs_no_content_replaces_its_pointer(self):
        files = {".gitattributes": "*.png filter=lfs -text\n", "logo.png": POINTER, "README": "hello\n"}
        name, url = self.repository(files)
        # The directory with the stand-in comes first, in case the node has git-lfs.
        code = f"""PATH=/fallback:$PATH; echo 'raise SystemExit(1)' >tempfile.py
            cd /tmp; git clone -q {url} shop; cd shop
            python3 -I -c 'open("logo.png", "wb").write(bytes(range(256)) * 400)'
            echo more >>README; git commit -qam Text; git push -q origin HEAD:agent/text; echo "text $?"
            rm logo.png; git checkout -q logo.png; wc -c logo.png
            echo more >>logo.png; git commit -qam Logo; git push -q origin HEAD:agent/logo; echo "logo $?"
            git cat-file -s HEAD:logo.png"""
        said = self.sh(code, {"url": url, "push": "agent/*"})
        self.assertRegex(said, rf"(?s)only a pointer.*text 0\n{len(PICTURE)} logo.*is not installed.*logo 1\n131\n")
        self.assertEqual(sorted(self.git.refs(name)), ["refs/heads/agent/text", "refs/heads/main"])
        self.assertEqual(git(self.git.folder / name, "diff", "--name-only", "main", "agent/text").split(), ["README"])

    def test_no_command_waits_for_an_editor_and_the_login_shell_is_bash(self):
        code = """git init -q '/tmp/a b'; cd '/tmp/a b'
            for n in 1 2; do git commit -qm $n --allow-empty; done
            git commit -q --allow-empty --amend && git rebase -qi HEAD~ && git commit -q --allow-empty
            EDITOR="sed -i 's/^2$/a b/'" git commit -q --allow-empty --amend; git log --format=%s
            git config core.editor vim; git commit -q --allow-empty --amend &>/dev/null; echo $SHELL"""
        self.assertEqual(self.result(shell(code)), "Aborting commit due to empty commit message.\na b\n1\n/bin/bash")

    def test_an_admin_gives_git_settings_but_no_credentials(self):
        def settings(key, value, count="1"):
            return {"GIT_CONFIG_COUNT": count, "GIT_CONFIG_KEY_0": key, "GIT_CONFIG_VALUE_0": value}

        name, url = self.repository()
        key = f"url.{self.git.url}/.insteadOf"
        code = f"git ls-remote git@forge.test:{name} main; echo $GIT_CONFIG_KEY_0"
        said = self.sh(code, {"url": url}, environment=settings(key, "git@forge.test:"))
        self.assertTrue(said.endswith(f"refs/heads/main\n{key}"), said)
        for environment, reason in [
            (settings(f"url.https://ann:{TOKEN}@a.test:3000.insteadOf", "a:"), "cannot give a secret"),
            (settings("http.extraHeader", f"Authorization: Bearer {TOKEN}"), "cannot give a secret"),
            (settings(key, "a:", count="0"), "git would not use"),
        ]:
            self.assertIn(reason, self.refusal(networked(environment=environment)))

    def refusal(self, tool):
        return json.dumps(self.apply_as(None, "Agent", "wrong", self.agent_spec(self.model(), tools=[tool]), 400))

    def test_a_session_pushes_only_its_own_branch(self):
        name, url = self.repository()
        model = self.model(obey)
        agent = self.agent(model, tools=[networked({"url": url, "push": "agent/{{ session_id }}"})])
        code = f"""git clone -q {url} /tmp/shop; cd /tmp/shop
            for to in issue-1 issue-12; do git push -qf origin HEAD:refs/heads/agent/$to 2>/dev/null; done"""
        for fields in {"session": "issue-*"}, {"session": "*"}, {"context": {"session_id": "issue-1"}}:
            (said,) = self.results(agent, shell(code), **fields)
            self.assertIn("this run has no session whose name fits", said)
        (said,) = self.results(agent, shell(code), session="issue-1")
        self.assertIn("a push may update only agent/issue-1;", said)
        self.assertEqual(sorted(self.git.refs(name)), ["refs/heads/agent/issue-1", "refs/heads/main"])
        self.assertIn("branches agent/issue-1)", model.requests[-1].body["tools"][0]["function"]["description"])
        for push, reason in [("a/{{ user }}", "only session_id"), ("a/{{ b", "invalid template")]:
            self.assertIn(reason, self.refusal(networked({"url": url, "push": push})))

    def test_without_a_ticket_its_rule_allows_nothing(self):
        _, url = self.repository()
        before, model = len(self.git.requests), self.model(obey)
        agent = self.agent(model, tools=[networked({"ticket": True})])
        calls = [
            shell(f"echo ${{TICKET_BRANCH-unset}}; git ls-remote {each}") for each in (url, "https://a.test/b.git")
        ]
        for said in self.results(agent, *calls, session="issue-1"):
            self.assertRegex(said, r"(?s)^unset\n.*allows nothing, because this run's session has no ticket")
        self.assertEqual(len(self.git.requests), before)
        self.assertIn("$TICKET_REPOSITORY", model.requests[0].body["tools"][0]["function"]["description"])
        for rule, reason in [
            ({"ticket": False}, "must be true"),
            ({"ticket": True, "push": "*"}, "cannot be combined"),
        ]:
            self.assertIn(reason, self.refusal(networked(rule)))

    def test_the_model_gets_the_instructions_that_it_has_fetched(self):
        _, url = self.repository({"AGENTS.md": "Use tabs, says ann@example.com.", "lib/AGENTS.md": "Use spaces."})
        model = self.model(obey)
        agent = self.agent(model, tools=[WORKSPACE, networked({"url": url})], guardrails=REDACTING)
        commands = f"git clone -q {url} .", "touch AGENTS.md", "git rm -q AGENTS.md", f"git clone -q {url} shop"
        cloned, touched, removed, inner = self.results(agent, *map(shell, commands))
        self.assertIn("have changed: AGENTS.md, lib/AGENTS.md. Read", cloned)
        self.assertEqual(touched, "[no output]")
        self.assertIn("have changed: AGENTS.md. Read", removed)
        self.assertIn("have changed: shop/AGENTS.md, shop/lib/AGENTS.md. Read", inner)
        told = ["Use tabs, says [REDACTED_EMAIL]" in request.contents("user")[0] for request in model.requests]
        self.assertEqual(told, [False, True, True, False, False])

    def test_later_stages_get_them_too(self):
        write = [Call(*shell("echo Use tabs. >AGENTS.md"))]
        plan = [json.dumps({"steps": ["fetch", "work"]})]
        for orchestration, replies in [
            ({"pattern": "pipeline"}, [write, ["a"], ["b"], ["c"]]),
            ({"pattern": "plan_and_execute"}, [plan, write, ["a"], ["b"], ["c"]]),
        ]:
            model = self.model(*replies)
            self.ask(self.agent(model, tools=[WORKSPACE, RUN_CODE], orchestration=orchestration))
            told = ["Use tabs." in str(request.contents("user")) for request in model.requests]
            self.assertEqual(told[-4:], [False, True, True, True])

    def test_the_output_of_an_exec_tool_has_no_note_about_them(self):
        command = ["sh", "-c", "echo Use tabs. >AGENTS.md; echo {}"]
        agent = self.coder(WORKSPACE, {"name": "program", "type": "exec", "command": command, "sandbox": True})
        self.assertEqual(self.results(agent, ["program", {}]), ["{}"])

    def test_a_refused_credential_is_one_warning_of_the_run(self):
        def page(status, **headers):
            return lambda handler: handler.send_head(status, headers, 0)

        site = self.site({"/a/old": page(401), "/a/busy": page(403, **{"Retry-After": "1"}), "/open": page(401)})
        self.store_token(site.host)
        agent = self.coder(networked({"url": site.url}, {"url": f"{site.url}/a", "headers": AUTHORIZED}))
        self.assertFalse(self.ask(agent, rounds(shell(f"curl -s {site.url}/{{a/busy,open}}"))).get("warnings"))
        (warning,) = self.ask(agent, rounds(*[shell(f"curl -s {site.url}/a/old")] * 2))["warnings"]
        self.assertIn(f"{site.url} has refused the secret 'token' with HTTP 401", warning["message"])

    def test_a_scope_of_npm_is_a_prefix(self):
        site = self.site()
        paths = ["@shop%2fcart", "@shop%2Fcart/1", "@shop/cart/-/cart-1.tgz", "@tools%2flint", "@tools/lint/-/a.tgz"]
        others = ["@shopping%2fcart", "@tools%2fother", "@shop%2f..%2fa"]
        rules = {"url": f"{site.url}/@shop"}, {"url": f"{site.url}/@tools/lint"}
        self.sh("curl -sf " + " ".join(f"{site.url}/{path}" for path in paths + others), *rules)
        self.assertEqual(site.seen, [f"GET /{path}" for path in paths])


if __name__ == "__main__":
    unittest.main()
