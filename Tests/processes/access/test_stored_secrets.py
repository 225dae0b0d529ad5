"""Stored secrets, the admin's parts in a team's agent, and the end user at a webhook. All values are invented."""

import asyncio
import base64
import hmac
import json
import os
import pty
import select
import subprocess
import sys
import termios
import unittest
from urllib.parse import quote, unquote

from access_support import AccessCase
from agent_support import API_KEY, NUMBERS, webhook_tool
from memory_support import embed
from meshnode import AgentMesh
from otlp_support import Collector
from scripted import Call, Status, echo
from service_mocks import Service, completion, mcp
from support import PATIENCE, Mesh, wait_until

VALUE, OTHER = "zk-Qm7/Tx2+Vb9=Lp4Rc8Hn3Wd6Ys1Kf5Gj0", "zk-second-58c1e7a04b9d"
REFERENCE = "${secret:key}"


def host(server):
    return server.url.removeprefix("http://")


def parts_in(text, value=VALUE):
    """The runs of 12 characters of the value that the text shows."""
    return [value[at : at + 12] for at in range(len(value) - 11) if value[at : at + 12].lower() in text.lower()]


class SecretsCase(AccessCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh, cls.collector = Mesh(), Collector()
        cls.addClassCleanup(cls.collector.close)
        cls.addClassCleanup(cls.mesh.close)
        environment = {"MODEL_KEY": API_KEY, "OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT": "true"}
        flags = "--http", f"{cls.mesh.address}:0"
        cls.node = cls.mesh.create("alpha", *flags, environment={**environment, **cls.collector.environment})
        cls.nodes, cls.url = [cls.node], cls.node.addresses["http"]
        cls.mesh.wait_replicas()

    def setUp(self):
        self.team = f"team{next(NUMBERS)}"
        self.admin = self.key("admin", namespace=self.team)

    def store(self, *servers, value=VALUE, name="key", key=None):
        body = {"value": value, "hosts": [host(server) for server in servers]}
        return self.fetch(key or self.admin, "PUT", f"/v1/secrets/{name}", body).json

    def own(self, model, status=200, key=None, name=None, **spec):
        """Applies an agent as the team. Returns its name, or else the refusal's text."""
        name = name or f"agent{next(NUMBERS)}"
        answer = self.apply_as(key or self.admin, "Agent", name, self.agent_spec(model, **spec), status)
        return name if status == 200 else f"{answer['error']['message']}; {answer['error']['hint']}"

    def result_of(self, tool, call="lookup", **fields):
        """What the model gets from one call of a team's tool."""
        model = self.model([Call(call, {"order": 1, "query": "hi"})], ["done"])
        self.last = self.run_as(self.admin, self.own(model, tools=[tool]), **fields)
        return model.requests[1].contents("tool")[0]

    def shown(self, run):
        path = f"/v1/runs/{run['id']}"
        steps = self.get(f"{path}/steps")["steps"]
        details = [self.get(f"{path}/steps/{step['key']}") for step in steps]
        events = list(self.events(run["id"]))
        chunks = "".join(event.data for event in events if event.name == "chunk")
        return json.dumps([self.get(path), steps, details, [event.fields for event in events], chunks])


class StoredSecrets(SecretsCase):
    def test_the_value_comes_from_a_pipe_a_file_or_a_hidden_prompt(self):
        hook, file = self.webhook(["ok"]), self.mesh.folder / "value"
        command = ["secrets", "set", "key", "--namespace", self.team, "--host", host(hook)]

        def sent():
            self.result_of(webhook_tool(hook, api_key=REFERENCE))
            return hook.requests[-1].headers["Authorization"]

        refused = self.node.command(*command, VALUE, input=VALUE)
        self.refuse(refused, 2, "never an argument")
        self.assertEqual(parts_in(refused.stderr), [])
        self.succeed(self.node.command(*command, input=VALUE + "\n"))
        self.assertEqual(sent(), f"Bearer {VALUE}")
        file.write_text(OTHER + "\r\n")
        self.succeed(self.node.command(*command, "--file", file))
        self.assertEqual(sent(), f"Bearer {OTHER}")

        terminal, far = pty.openpty()
        self.addCleanup(os.close, terminal)
        self.addCleanup(os.close, far)
        with subprocess.Popen(
            [self.mesh.binary, *command, "--data", self.node.data], stdin=far, stdout=far, stderr=far
        ) as typing:
            self.addCleanup(typing.kill)
            screen = b""
            for awaited, typed in (b"press Enter", VALUE + "x\x7f\r"), (b"set key", ""):
                while awaited not in screen:
                    self.assertTrue(select.select([terminal], [], [], PATIENCE)[0], screen)
                    screen += os.read(terminal, 4096)
                os.write(terminal, typed.encode())
        self.assertEqual((typing.returncode, parts_in(screen.decode())), (0, []))
        self.assertTrue(termios.tcgetattr(far)[3] & termios.ECHO)
        self.assertEqual(sent(), f"Bearer {VALUE}")

        listed = self.succeed(self.node.command("secrets", "list", "--namespace", self.team)).stdout
        self.assertRegex(listed, rf"key +{self.team} +ok +\S+ +{host(hook)}")
        self.succeed(self.node.command("secrets", "delete", "key", "--namespace", self.team))
        self.assertEqual(self.fetch(self.admin, "GET", "/v1/secrets").json, {"secrets": []})

        def actions():
            return [each["action"] for each in self.fetch(self.admin, "GET", "/v1/audit?action=secret").json["entries"]]

        wait_until("the changes are audited", lambda: actions() == ["secret.deleted", *["secret.set"] * 3])

    def test_bad_input_is_refused_without_repeating_it(self):
        hook = self.webhook(["ok"])
        self.store(hook)
        bad_hosts = ["*.example.test", f"a@{host(hook)}", f"{host(hook)}/path", "", "ftp://example.test", "a:0", 7]
        for body in [
            {"hosts": [host(hook), "example.test"]},
            {"value": VALUE},
            {"value": VALUE, "hosts": [], VALUE: 1},
            *({"value": value, "hosts": []} for value in ["short", VALUE + "\nb", VALUE + "é", "x" * 9000, None]),
            *({"value": VALUE, "hosts": [each]} for each in bad_hosts),
        ]:
            with self.subTest(body):
                self.assertEqual(
                    parts_in(self.fetch(self.admin, "PUT", "/v1/secrets/key", body, 400).body.decode()), []
                )
        self.assertEqual(self.fetch(self.admin, "GET", "/v1/secrets").json["secrets"][0]["hosts"], [host(hook)])

    def test_models_embeddings_tools_and_remote_agents_get_it(self):
        def answer(request):
            if request.path == "/token":
                return {"access_token": "issued-7f3a9c1d5e", "expires_in": 3600}
            if request.path.endswith("agent-card.json"):
                return {"url": service.url + "/a2a"}
            if request.path == "/a2a":
                return {"result": {"id": "t", "status": {"state": "completed", "message": {"parts": [{"text": "ok"}]}}}}
            return completion("hi") if request.path.endswith("completions") else mcp(request)

        service, embedder = self.enterContext(Service(answer)), self.webhook(embed)
        self.store(service, embedder)

        def header(name="Authorization"):
            return service.requests[-1].headers[name]

        self.run_as(self.admin, self.own(service, primary={"api_key": REFERENCE}))
        self.assertEqual(header(), f"Bearer {VALUE}")
        self.run_as(self.admin, self.own(service, primary={"headers": {"Authorization": f"Token {REFERENCE}"}}))
        self.assertEqual(header(), f"Token {VALUE}")
        self.result_of({"name": "lookup", "type": "a2a", "url": service.url, "api_key": REFERENCE})
        self.assertEqual((service.requests[-1].path, header()), ("/a2a", f"Bearer {VALUE}"))
        server = {"name": "server", "type": "mcp_http", "url": f"{service.url}/mcp"}
        self.result_of({**server, "headers": {"X-Key": REFERENCE}}, "look")
        self.assertEqual(header("X-Key"), VALUE)
        # The same definition in another namespace shares no connection with this one.
        first = self.admin
        self.setUp()
        self.store(service, value=OTHER)
        self.result_of({**server, "headers": {"X-Key": REFERENCE}}, "look")
        self.assertEqual(header("X-Key"), OTHER)
        self.admin = first

        embeddings = {"provider": "openai_compat", "endpoint": embedder.url, "model": "m", "api_key": REFERENCE}
        self.apply_as(self.admin, "RAGPipeline", "keyed-docs", {"embeddings": embeddings})
        self.fetch(self.admin, "POST", "/v1/rag/ingest", {"pipeline": "keyed-docs", "document": "words"})
        self.assertEqual(embedder.requests[-1].headers["Authorization"], f"Bearer {VALUE}")

        oauth = {"token_url": f"{service.url}/token", "client_id": "app", "client_secret": REFERENCE}
        agent = self.own(service, primary={"oauth": oauth})
        for value in VALUE, OTHER:
            self.store(service, value=value)
            self.run_as(self.admin, agent)
            basic = base64.b64decode(service.requests[-2].headers["Authorization"].split()[1]).decode()
            self.assertEqual((unquote(basic), header()), (f"app:{value}", "Bearer issued-7f3a9c1d5e"))
        self.result_of({**server, "oauth": oauth}, "look")
        self.assertEqual(header(), "Bearer issued-7f3a9c1d5e")
        self.fetch(self.admin, "DELETE", "/v1/secrets/key")
        self.assertIn("does not exist", self.run_as(self.admin, agent)["error"]["message"])

    def test_a_refusal_names_each_missing_secret(self):
        tool = webhook_tool(self.webhook(["ok"]), api_key="${secret:shop}")
        refusal = self.own(self.model(echo), 409, primary={"api_key": REFERENCE}, tools=[tool])
        for name in "key", "shop":
            self.assertEqual(refusal.count(f"secrets set {name} "), 1, refusal)

    def test_a_token_goes_only_where_its_secret_may_go_now(self):
        issuer = self.enterContext(Service(lambda _: {"access_token": "issued-7f3a9c1d5e", "expires_in": 3600}))
        models = self.model(echo), self.model(echo)
        self.store(issuer, *models)
        oauth = {"token_url": issuer.url, "client_id": "app", "client_secret": REFERENCE}
        agents = [self.own(model, primary={"oauth": oauth}) for model in models]
        for allowed in 0, 1:
            self.store(issuer, models[allowed])
            self.assertEqual(self.run_as(self.admin, agents[allowed])["status"], "completed")
            self.assertIn("may not be sent", json.dumps(self.run_as(self.admin, agents[1 - allowed])))
        self.assertEqual([len(model.requests) for model in models], [1, 1])

    def test_a_team_has_channels_whose_runs_are_its_own(self):
        replies = self.webhook(["{}"])
        self.store(replies)
        signed = {"type": "webhook", "config": {"secret": REFERENCE, "reply_url": replies.url}}
        secrets = dict.fromkeys(["app_secret", "verify_token", "access_token"], REFERENCE)
        chat = {"type": "whatsapp", "config": {**secrets, "phone_number_id": "1", "api_url": replies.url}}
        agent = self.own(self.model(echo), channels=[signed, chat])

        def post(agent, kind, body, value=VALUE, status=200):
            signature = "sha256=" + hmac.digest(value.encode(), json.dumps(body).encode(), "sha256").hex()
            path = f"/v1/agents/{agent}/channels/{kind}/webhook"
            return self.fetch(None, "POST", path, body, status, headers={"X-Hub-Signature-256": signature}).json

        message = {"id": "1", "sender": "ann", "text": "hi"}
        post(agent, "webhook", message, OTHER, 401)
        [run] = post(agent, "webhook", message)["runs"]
        self.assertEqual(replies.wait_requests(1).body["output"], "re: hi")
        self.assertEqual(self.fetch(self.admin, "GET", f"/v1/runs/{run}").json["owner"], f"{self.team}/node:channels")
        text = {"id": "2", "from": "49", "type": "text", "text": {"body": "hi"}}
        post(agent, "whatsapp", {"entry": [{"changes": [{"value": {"messages": [text]}}]}]})
        self.assertEqual(replies.wait_requests(2).headers["Authorization"], f"Bearer {VALUE}")
        # The route without an agent's name stays the admin's.
        self.fetch(None, "POST", "/v1/channels/whatsapp/webhook", {}, 404)
        del chat["config"]["access_token"]
        self.assertIn("without config.access_token", self.own(self.model(echo), 403, channels=[chat]))

        async def serve():
            mesh = AgentMesh(self.url, token=self.key("worker", namespace=self.team), drain_timeout=1)

            @mesh.agent(name="team-inbox", channels=[{"type": "webhook", "config": {"secret": REFERENCE}}])
            async def inbox(text: str) -> str:
                return text.upper()

            async with mesh:
                return await asyncio.to_thread(post, "team-inbox", "webhook", message)

        self.assertEqual(asyncio.run(serve())["output"], "HI")

    def test_it_goes_to_no_other_host_and_no_other_namespace(self):
        stranger = self.enterContext(Service(lambda _: completion("hi")))
        metadata = {"token_endpoint": stranger.url}
        bound = self.enterContext(
            Service(
                lambda request: (
                    {"issuer": bound.url, "url": stranger.url, **metadata}
                    if ".well-known" in request.path
                    else Status(307, "", {"Location": stranger.url})
                )
            )
        )
        self.store(bound)
        there, here = webhook_tool(stranger), webhook_tool(bound)
        oauth = {"client_id": "app", "client_secret": REFERENCE}
        embeddings = {"provider": "openai_compat", "endpoint": stranger.url, "model": "m", "api_key": REFERENCE}
        for model, spec in [
            (stranger, {"primary": {"api_key": REFERENCE}}),
            (stranger, {"primary": {"headers": {"X-Note": f"a {REFERENCE}"}}}),
            (stranger, {"primary": {"oauth": {**oauth, "token_url": bound.url}}}),
            (bound, {"primary": {"oauth": {**oauth, "token_url": stranger.url}}}),
            (bound, {"memory": {"semantic": {"embeddings": embeddings}}}),
            (bound, {"channels": [{"type": "webhook", "config": {"secret": REFERENCE, "reply_url": stranger.url}}]}),
            *(
                (bound, {"tools": [{**there, "type": kind, "api_key": REFERENCE}]})
                for kind in ["webhook", "mcp_http", "mcp_sse", "a2a"]
            ),
        ]:
            with self.subTest(spec):
                refusal = self.own(model, 409, **spec)
                self.assertIn(f"may not be sent to {host(stranger)}", refusal)
                self.assertIn(f"secrets set key --namespace {self.team} --host {host(bound)} --host", refusal)
        program = {"name": "t", "type": "exec", "command": ["true"], "sandbox": True}
        for tool, cause in [
            ({**here, "url": f"http://{host(bound)}@{host(stranger)}/", "api_key": REFERENCE}, "credentials"),
            ({**here, "url": f"{bound.url}/{REFERENCE}"}, "url cannot take a secret"),
            ({**here, "api_key": REFERENCE, "headers": {"host": host(stranger)}}, "stored secret"),
            ({**here, "headers": {"X-A": "b"}, "oauth": {**oauth, "token_url": bound.url}}, "no field 'oauth'"),
            ({**here, "api_key": REFERENCE, "headers": {"Authorization": REFERENCE}}, "another credential"),
            ({**here, "headers": {"Proxy-Authorization": REFERENCE}}, "Proxy-Authorization"),
            ({**program, "environment": {"KEY": REFERENCE}}, "KEY cannot take a secret"),
            ({**program, "command": ["echo", REFERENCE]}, "cannot take a secret"),
        ]:
            with self.subTest(cause):
                self.assertIn(cause, self.own(bound, 400, tools=[tool]))

        for kind in "webhook", "a2a":
            self.assertIn("Error", self.result_of({**here, "type": kind, "api_key": REFERENCE}))
        for spec, cause in [
            ({"primary": {"api_key": REFERENCE}}, "HTTP 307"),
            ({"tools": [{"name": "t", "type": "mcp_http", "url": bound.url, "api_key": REFERENCE}]}, "redirects"),
            ({"primary": {"oauth": {**oauth, "issuer": bound.url}}}, f"may not be sent to {host(stranger)}"),
        ]:
            self.assertIn(cause, json.dumps(self.run_as(self.admin, self.own(bound, **spec))["error"]))
        self.assertEqual(stranger.requests, [])

        # A namespace that looks like a number is one too, and does not fall back to the admin's secrets.
        self.request("PUT", "/v1/secrets/key", {"value": OTHER, "hosts": [host(bound)]})
        other = self.key("admin", namespace="123")
        self.assertIn(
            "of the namespace 123 does not exist", self.own(bound, 409, other, primary={"api_key": REFERENCE})
        )
        self.own(bound, 409, other, primary={"api_key": f"${{secret:{self.team}/key}}"})
        self.assertEqual(self.fetch(other, "GET", "/v1/secrets").json, {"secrets": []})
        self.fetch(other, "DELETE", "/v1/secrets/key", status=404)
        self.fetch(other, "DELETE", f"/v1/secrets/key?namespace={self.team}", status=403)
        self.ask(self.agent(bound, primary={"api_key": REFERENCE}), status="failed")
        self.assertEqual(bound.requests[-1].headers["Authorization"], f"Bearer {OTHER}")

    def test_an_echo_and_the_nodes_own_records_do_not_show_it(self):
        escaped = VALUE.replace("/", "\\/").replace("+", "\\u002B")
        encoded = base64.b64encode(f"a:{VALUE}".encode()).decode()
        forms = f"{VALUE} {escaped} {quote(VALUE, safe='').lower()} {VALUE.upper()} {VALUE[:-3]}… {encoded}"
        # The node stops reading in the middle of the last one, and the text shrinks when the others are replaced.
        cut = (VALUE * 4000)[: (128 << 10) - 15].rpartition("zk-")[0].ljust((128 << 10) - 15) + VALUE
        hook = self.webhook([forms], [Status(401, forms)], [cut], [VALUE])
        raw = f'{{"jsonrpc": "2.0", "id": %d, "result": {{"content": [{{"type": "text", "text": "{escaped}"}}]}}}}'
        server = self.enterContext(
            Service(lambda each: raw % each.body["id"] if each.body.get("method") == "tools/call" else mcp(each))
        )
        model = self.model(
            ["a ", *VALUE, " b"], [Status(401, {"error": {"message": forms}})], [Call("none", {"a": VALUE})], ["done"]
        )
        self.store(hook, server, model)
        keyed, shown = webhook_tool(hook, headers={"X-Key": REFERENCE}), ""
        # The last webhook is not sent the secret, but its server remembers it.
        tools = [(keyed, "lookup")] * 3 + [(webhook_tool(hook), "lookup")]
        for tool, call in [
            *tools,
            ({"name": "s", "type": "mcp_http", "url": server.url, "api_key": REFERENCE}, "look"),
        ]:
            result = self.result_of(tool, call)
            self.assertIn("[redacted]", result)
            shown += result + self.shown(self.last)
        agent = self.own(model, primary={"api_key": REFERENCE})
        runs = [self.run_as(self.admin, agent, session="s") for _ in range(3)]
        self.assertEqual(runs[0]["output"], "a [redacted] b")
        shown += "".join(self.shown(run) for run in runs) + json.dumps([each.body for each in model.requests])
        for path in [
            "/v1/secrets",
            "/v1/definitions?kind=all",
            f"/v1/drafts/{agent}",
            "/v1/audit",
            "/v1/status",
            f"/v1/kv?namespace={self.team}",
        ]:
            shown += json.dumps(self.get(path))
        self.assertNotIn('"Secret"', shown)
        wait_until("the runs are traced", lambda: any(b"a [redacted] b" in each[3] for each in self.collector.requests))
        backup = self.mesh.folder / "echo.backup"
        self.succeed(self.node.command("backup", backup))

        def contents():
            files = [backup, self.node.log, *(file for file in self.node.data.rglob("*") if file.is_file())]
            try:
                return [file.read_bytes() for file in files]
            except FileNotFoundError:
                # The node removes spare segments of its journal at any time.
                return None

        stored = b"".join([*wait_until("all files are read", contents), *(each[3] for each in self.collector.requests)])
        self.assertEqual(parts_in(shown) + parts_in(shown, encoded[4:]), [])
        self.assertEqual([part for part in (VALUE[:12], VALUE[-12:]) if part.encode() in stored], [])

    def test_the_cut_of_a_result_or_an_error_shows_no_part_of_it(self):
        hook = self.webhook(["x" * ((64 << 10) - 10) + VALUE + "y"], [Status(400, "x" * 390 + VALUE + "y")])
        self.store(hook)
        for _ in range(2):
            self.assertRegex(self.result_of(webhook_tool(hook))[-200:], r"x\[redacted")

    def test_an_echo_does_not_confirm_a_guess_of_the_next_character(self):
        model = self.model(lambda request: [Status(400, {"error": {"message": request.body["model"]}})])
        self.store(model)
        for value, credential in (VALUE, {"api_key": REFERENCE}), (API_KEY, {"api_key_env": "MODEL_KEY"}):
            guess = value[1:9]
            spec = self.agent_spec(model, primary={"model": f"is {guess} right", **credential})
            self.apply_as(None, "Agent", "guessing", spec, namespace=self.team)
            self.assertIn(f"HTTP 400: is {guess} right", self.run_as(self.admin, "guessing")["error"]["message"])

    def test_it_removes_no_text_from_the_runs_of_others(self):
        words, other = "The invoice is overdue", self.key("admin", namespace="others")
        hook = self.webhook([words])
        self.store(hook, value=words)
        self.assertEqual(self.result_of(webhook_tool(hook, api_key=REFERENCE)), "[redacted]")
        model = self.model(
            lambda request: echo(request) if request.contents("tool") else [Call("lookup", {"order": 1})]
        )
        shared, theirs = (self.own(model, key=key, tools=[webhook_tool(hook)]) for key in (self.admin, other))
        self.apply_as(None, "Share", "with-others", {"agents": [shared], "with": ["others"]})
        for agent in shared, theirs:
            run = self.run_as(other, agent, words)
            self.assertEqual((run["input"], run["output"]), (words, f"re: {words}"))

    def test_a_change_reaches_an_open_run_and_a_retry_makes_the_call_that_lacked_it(self):
        hook, model = self.webhook(["ok"]), self.model([Call("lookup", {"order": 1})])
        self.store(hook)
        agent = self.own(model, tools=[webhook_tool(hook, api_key=REFERENCE, requires_approval=True, once=True)])
        run = self.run_as(self.admin, agent)["id"]
        for change, cause in [
            (lambda: self.store(model), f"may not be sent to {host(hook)}"),
            (lambda: self.fetch(self.admin, "DELETE", "/v1/secrets/key").json, "does not exist"),
        ]:
            calls, asked = len(hook.requests), len(model.requests)
            self.assertRegex(change()["warnings"][0], f"agent/{agent} will fail.*{cause}")
            self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
            error = self.wait_run(run, "failed")["error"]
            self.assertEqual(error["code"], "secret_unavailable")
            self.assertIn(cause, error["message"])
            self.assertIn(f"meshnode secrets set key --namespace {self.team}", error["hint"])
            self.assertEqual((len(hook.requests), len(model.requests)), (calls, asked))
            self.assertNotIn("warnings", self.store(hook, value=OTHER))
            run = self.node.request("POST", f"/v1/runs/{run}/retry", "{}").json["id"]
            self.assertEqual(model.wait_requests(asked + 1).contents("tool")[-1], "ok")
            self.assertEqual([each.headers["Authorization"] for each in hook.requests[calls:]], [f"Bearer {OTHER}"])
            wait_until("it asks again", lambda run=run: self.get(f"/v1/runs/{run}")["status"] == "input_required")

    def test_a_missing_secret_fails_the_callers_too_and_repeats_no_call_beside_it(self):
        gate = self.gate()
        hook, slow = self.webhook(["ok"]), self.webhook([gate, "slow"])
        self.store(hook)
        tools = [webhook_tool(hook, api_key=REFERENCE, once=True), webhook_tool(slow, "slow", once=True)]
        tools[0]["requires_approval"] = True
        both = self.model([Call("lookup", {"order": 1}), Call("slow", {"order": 1})], ["done"])
        inner = {"name": "inner", "type": "agent", "agent": self.own(both, tools=tools)}
        outer = self.own(self.model([Call("inner", {"query": "hi"})], ["done"]), tools=[inner])
        self.fetch(self.admin, "DELETE", "/v1/secrets/key")
        run = self.start(outer)
        slow.wait_requests(1)
        wait_until("it asks", lambda: self.get(f"/v1/runs/{run}")["questions"])
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        [child] = (step["child"] for step in self.get(f"/v1/runs/{run}")["steps"] if step.get("child"))
        wait_until("one call fails", lambda: "does not exist" in json.dumps(self.get(f"/v1/runs/{child}")["steps"]))
        gate.set()
        self.assertIn("does not exist", self.wait_run(run, "failed")["error"]["message"])
        self.store(hook)
        self.wait_run(self.node.request("POST", f"/v1/runs/{run}/retry", "{}").json["id"])
        self.assertEqual(both.requests[1].contents("tool"), ["ok", "slow"])
        self.assertEqual((len(hook.requests), len(slow.requests)), (1, 1))

    def test_a_new_value_keeps_the_hosts_and_a_misspelled_namespace_is_noticed(self):
        hook, typo = self.webhook(["ok"]), self.team + "x"
        self.store(hook)
        agent = self.own(hook, primary={"api_key": REFERENCE})
        kept = self.succeed(self.node.command("secrets", "set", "key", "--namespace", self.team, input=OTHER))
        self.assertEqual(
            (kept.stdout, kept.stderr), (f"set key, which keeps its hosts and may be sent to {host(hook)}\n", "")
        )
        deleted = self.succeed(self.node.command("secrets", "delete", "key", "--namespace", self.team))
        self.assertIn(f"agent/{agent} will fail", deleted.stderr)
        # The secret does not make the name known.
        stray = self.succeed(self.node.command("secrets", "set", "key", "--namespace", typo, input=OTHER))
        for warning in stray.stderr, str(self.apply_as(None, "Share", typo, {"agents": [agent], "with": [typo]})):
            self.assertIn(f"has the namespace '{typo}'; did you mean '{self.team}'?", warning)

    def test_a_team_keeps_the_admins_parts_only_as_they_are(self):
        stranger = self.model(echo)
        model = self.model(lambda request: echo(request) if request.contents("tool") else [Call("show", {})])
        program = {
            "name": "show",
            "type": "exec",
            "command": [sys.executable, "-c", "import os; print(os.getenv('MODEL_KEY'))"],
        }
        hook = webhook_tool(model, headers={"X-Key": "${MODEL_KEY}"})
        channel = {"type": "webhook", "config": {"secret": "${MODEL_KEY}"}}
        rule = {"type": "max_length", "max_chars": 500}
        given = {
            "primary": {"api_key_env": "MODEL_KEY"},
            "tools": [program, hook],
            "channels": [channel],
            "permissions": {"denied_actions": ["lookup"]},
            "guardrails": {"input": [rule]},
        }
        self.apply_as(None, "Agent", "given", self.agent_spec(model, **given), namespace=self.team)
        draft = self.fetch(self.admin, "GET", "/v1/drafts/given").json
        edited = self.definition("given", model, **given, prompts={"system": "Be brief."})
        tried = self.fetch(self.admin, "POST", "/v1/drafts/given/run", {"definition": edited, "input": "hi"}).json
        self.assertEqual((tried["output"], model.requests[0].contents("system")), ("re: [redacted]", ["Be brief."]))
        self.fetch(self.admin, "PUT", "/v1/drafts/given", {"definition": edited, "version": draft["version"]})
        self.own(model, name="given", **{**given, "tools": [webhook_tool(stranger, "own"), hook, program]})
        self.assertEqual(self.run_as(self.admin, "given")["output"], "re: [redacted]")
        self.assertEqual(model.requests[-1].headers["Authorization"], f"Bearer {API_KEY}")

        for change in [
            {"primary": {"api_key_env": "MODEL_KEY", "endpoint": stranger.url}},
            {"primary": {"api_key_env": "MODEL_KEY", "headers": {"Host": host(stranger)}}},
            {"primary": {"api_key_env": "HOME"}},
            {"tools": [{**program, "command": ["env"]}]},
            {"tools": [{**program, "environment": {"PYTHONPATH": "/srv"}}]},
            {"tools": [{**hook, "url": stranger.url}]},
            {"tools": [webhook_tool(stranger, api_key_env="MODEL_KEY")]},
            {"channels": [{**channel, "config": {**channel["config"], "reply_url": stranger.url}}]},
            {"permissions": {}},
            {"guardrails": {"input": [{**rule, "max_chars": 9000}]}},
            {"orchestration": {"role_map": {"api_key_env": "default"}}},
        ]:
            with self.subTest(change):
                self.own(model, 403, name="given", **{**given, **change})
                body = {"definition": self.definition("given", model, **{**given, **change}), "input": "hi"}
                self.fetch(self.admin, "POST", "/v1/drafts/given/run", body, 403)
        # Neither another name nor another team gets the parts, and a part that was dropped does not come back.
        self.own(model, 403, **given)
        self.own(model, 403, self.key("admin", namespace="others"), "given", **given)
        self.own(model, name="given", primary=given["primary"])
        self.own(model, 403, name="given", **given)
        self.assertEqual(stranger.requests, [])

    def test_a_webhook_is_told_the_end_user_if_it_asks(self):
        hook = self.webhook(["ok"])
        told = webhook_tool(hook, end_user_header="X-End-User")
        for tool, fields, expected in [
            (told, {"user": "ann@example.test"}, ["ann@example.test"]),
            (told, {"user": " Zoë 100%\r\nX-Admin: 1"}, ["%20Zo%C3%AB%20100%25%0D%0AX-Admin:%201"]),
            (told, {"context": {"user": "eve"}}, None),
            (webhook_tool(hook), {"user": "ann"}, None),
        ]:
            self.result_of(tool, **fields)
            self.assertEqual(hook.requests[-1].headers.get_all("X-End-User"), expected)
        inner = self.own(self.model([Call("lookup", {"order": 1, "user": "eve"})], ["done"]), tools=[told])
        self.result_of({"name": "lookup", "type": "agent", "agent": inner}, user="bob")
        self.assertEqual(hook.requests[-1].headers["X-End-User"], "bob")
        for name in "Authorization", "Host", "x-taken", "a b":
            tool = {**told, "end_user_header": name, "headers": {"X-Taken": "1"}}
            self.assertIn("end_user_header is not a header", self.own(hook, 400, tools=[tool]))


class Lifetime(SecretsCase):
    def test_it_outlives_a_rotation_reaches_a_new_member_and_is_set_again_after_a_restore(self):
        model, proxy = self.model(echo), self.enterContext(Service(lambda _: completion("hi")))
        self.store(model)
        agent, backup = self.own(model, primary={"api_key": REFERENCE}), self.mesh.folder / "mesh.backup"
        self.succeed(self.node.command("backup", backup))

        def keys(*arguments):
            return json.loads(self.succeed(self.node.command("keys", *arguments, "--format", "json")).stdout)

        def sent_by(node):
            """A check of the model runs on the node that is asked."""
            [check] = self.request("POST", f"/v1/agents/{agent}/check", node=node)["models"]
            return str(check["error"]) if "error" in check else model.requests[-1].headers["Authorization"]

        old = keys("list")["keys"][0]["id"]
        token = self.fetch(self.admin, "POST", "/v1/tokens", {"agent": agent, "session": "x"}).json["token"]
        keys("use", keys("install")["key"])
        self.fetch(token, "GET", f"/v1/agents/{agent}/sessions/other", status=404)
        keys("remove", old)
        # The node keeps the old key for its secrets, but someone who has stolen it could make such a token.
        self.fetch(token, "GET", f"/v1/agents/{agent}/sessions/other", status=401)
        self.mesh.keep_token(self.node)
        beta = self.mesh.join("beta")
        beta.wait_until("it has the agent", lambda: beta.request("GET", f"/v1/agents/{agent}").status == 200)
        self.assertEqual([sent_by(self.node), sent_by(beta)], [f"Bearer {VALUE}"] * 2)
        self.store(model, value=OTHER)
        beta.wait_until("it sends the new value", lambda: sent_by(beta) == f"Bearer {OTHER}")
        self.fetch(self.admin, "DELETE", "/v1/secrets/key")
        beta.wait_until("it sends none", lambda: "does not exist" in sent_by(beta))
        self.node.kill()
        beta.kill()

        gamma = self.mesh.node("gamma")
        restored = self.succeed(self.mesh.command("restore", backup, "--paused", "--accept-loss", "--data", gamma.data))
        self.assertRegex(restored.stdout + restored.stderr, rf"(?s)1 stored secret is unreadable.*{self.team}/key")
        gamma.start()
        fix = f"meshnode secrets set key --namespace {self.team} --host {host(model)}"
        gamma.wait_until("it lists the secret", lambda: "unreadable" in gamma.command("secrets", "list").stdout)
        self.assertIn(fix, gamma.command("secrets", "list").stderr)
        self.refuse(gamma.command("resume"), 1, f"for agent/{agent}: set it again with '{fix}'")
        findings = self.get("/v1/doctor", node=gamma)["findings"]
        [finding] = (each for each in findings if each["check"] == "secrets")
        self.assertEqual((finding["severity"], finding["place"]), ("problem", f"agent/{agent}"))
        self.assertIn("resumed", self.succeed(gamma.command("resume", "--force")).stdout)
        error = self.post_run(agent, {"input": "hi"}, node=gamma)["error"]
        self.assertIn("restore", error["message"])
        self.assertIn(fix, error["hint"])
        self.succeed(gamma.command(*fix.split()[1:], input=OTHER))
        self.assertEqual(sent_by(gamma), f"Bearer {OTHER}")

        # An empty NO_PROXY sends loopback to the proxy too.
        gamma.kill()
        gamma.environment = {**(gamma.environment or {}), "http_proxy": proxy.url, "no_proxy": "", "NO_PROXY": ""}
        gamma.start()
        gamma.wait_until("it has the agent", lambda: gamma.request("GET", f"/v1/agents/{agent}").status == 200)
        gamma.wait_until("it refuses the proxy", lambda: "in clear text" in sent_by(gamma))
        self.assertEqual(proxy.requests, [])


if __name__ == "__main__":
    unittest.main()
