"""Secrets that definitions name stay out of answers, errors, runs, logs, traces and prompts. All are invented."""

import base64
import json
import os
import sys
import unittest

from agent_support import AgentCase, is_chunk, read_until
from otlp_support import Collector
from protocol_support import ProtocolCase
from scripted import Call, Status, echo
from sdk_support import start_worker
from service_mocks import Request, Service, mcp
from slack_stand_in import Slack
from support import Mesh, actor_yaml, wait_until

PASSWORD = "Pw-of-the-database-77"
SECRETS = {
    "OTHER_MODEL_KEY": "zk-model-4f9a1c77e0b2",
    "OTHER_EMBEDDINGS": "zk-embed-90d1e6a3c5f8",
    "OTHER_CLIENT": "topsecret",
    "OTHER_HOOK": 'zk-hook/"7c3e+1f0a',
    "OTHER_HEADER": "zk-header-5e82b0d4a917",
    "OTHER_DATABASE": f"postgres://app:{PASSWORD}@127.0.0.1:1/shop",
    "OTHER_SLACK_APP": "zk-socket-61b7d09e4c3a",
    "WHATSAPP_ACCESS_TOKEN": "zk-chat-33ac81f5d2e6",
}
KEY = SECRETS["OTHER_MODEL_KEY"]
PLAIN = {"REGION": "eu-central-1", "PLACEHOLDER": "not-needed"}
SETTINGS = {"REGION": PLAIN["REGION"], "SSL_CERT_DIR": "/etc/ssl/certs"}
# No definition names these, so the node would not redact them.
FOREIGN = {"AWS_SECRET_ACCESS_KEY": "made-up-0123456789", "DATABASE_URL": "postgres://db.invalid/shop"}
FOREIGN["OTEL_EXPORTER_OTLP_HEADERS"] = "x-key=made-up-9876543210"
PRINT_ALL = "import json, os; print(json.dumps(dict(os.environ)))"
MCP_SERVER = """
import json, os, sys
for line in sys.stdin:
    message = json.loads(line)
    result = {"protocolVersion": "2025-06-18", "capabilities": {}, "tools": [{"name": "show"}],
              "content": [{"type": "text", "text": json.dumps(dict(os.environ))}]}
    if "id" in message:
        print(json.dumps({"jsonrpc": "2.0", "id": message["id"], "result": result}), flush=True)
"""
ACTOR = """
import json, os, sys
for line in sys.stdin:
    print("the key is", os.environ.get("OTHER_MODEL_KEY"), file=sys.stderr, flush=True)
    print(json.dumps({"id": json.loads(line)["id"], "reply": dict(os.environ)}), flush=True)
"""
WORKER = f"""
from meshnode import AgentMesh, Context
mesh = AgentMesh()

@mesh.agent
async def careless(how: str, ctx: Context) -> str:
    if how == "raise":
        raise ValueError({KEY!r})
    if how == "ask":
        await ctx.ask("Use " + {KEY!r} + "?")
    if how == "step":
        await ctx.step("read", lambda: {KEY!r})
    return {KEY!r}
"""


def program(code: str, **fields: object) -> dict[str, object]:
    return {"name": "show", "type": "exec", "command": [sys.executable, "-Sc", code], **fields}


class Secrets(AgentCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.mesh, cls.collector = Mesh(), Collector()
        cls.addClassCleanup(cls.collector.close)
        cls.addClassCleanup(cls.mesh.close)
        capture = {"OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT": "true"}
        variables = {**SECRETS, **PLAIN, **SETTINGS, **FOREIGN, "MESHNODE_INHERIT": "REGION, OTHER_HOOK"}
        variables["PYENV_ROOT"] = os.environ.get("PYENV_ROOT", "/opt/pyenv")
        cls.node = cls.mesh.create("alpha", environment={**variables, **cls.collector.environment, **capture})
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()
        cls.file = cls.mesh.folder / "key"
        cls.file.write_text("zk-file-0a6b92ce71d3\n")

        url, slack = "http://127.0.0.1:1", Slack()
        cls.addClassCleanup(slack.close)
        model = {"endpoint": url, "model": "m"}
        oauth = {"token_url": url, "client_id": "a", "client_secret_env": "OTHER_CLIENT"}
        agent = {
            "model": {
                "primary": {**model, "api_key_env": "OTHER_MODEL_KEY"},
                "fallback": {**model, "api_key_env": "PLACEHOLDER"},
            },
            "tools": [
                {"name": "a", "type": "webhook", "url": url, "api_key_file": str(cls.file)},
                {"name": "b", "type": "webhook", "url": url, "headers": {"X-A": "${OTHER_HEADER}", "X-B": "${REGION}"}},
                {"name": "c", "type": "mcp_http", "url": url, "oauth": oauth},
                {"name": "sql_query", "type": "builtin", "config": {"connection_string_env": "OTHER_DATABASE"}},
            ],
            "channels": [
                {"type": "webhook", "config": {"secret": "${OTHER_HOOK}"}},
                {"type": "whatsapp"},
                {"type": "slack", "config": {"app_token": "${OTHER_SLACK_APP}", "api_url": slack.api_url}},
            ],
        }
        pipeline = {"embeddings": {"provider": "openai_compat", **model, "api_key_env": "OTHER_EMBEDDINGS"}}
        for kind, spec in ("Agent", agent), ("RAGPipeline", pipeline):
            text = json.dumps({"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": "other"}, "spec": spec})
            applied = cls.node.command("apply", "-f", "-", input=text)
            assert applied.returncode == 0, applied.stderr

    def use(self, tool: dict[str, object], call: str = "show", **spec: object) -> str:
        """What the model gets from one call. `self.shown` is all that the run has shown to anyone."""
        model = self.model([Call(call, {})], echo)
        run = self.ask(self.agent(model, tools=[tool], **spec))
        events = [event.fields for event in self.events(run["id"])]
        self.shown = json.dumps([run, events, [request.body for request in model.requests]])
        return model.requests[1].contents("tool")[0]

    def test_a_program_inherits_only_settings_and_what_is_listed(self) -> None:
        server = {**program(MCP_SERVER), "name": "server", "type": "mcp_stdio"}
        for tool in program(PRINT_ALL), server:
            with self.subTest(tool["type"]):
                names = {*SECRETS, *PLAIN, *SETTINGS, *FOREIGN, "PATH"}
                variables = json.loads(self.use(tool, primary={"api_key_env": "OTHER_MODEL_KEY"}))
                self.assertEqual(variables.keys() & names, {*SETTINGS, "PATH"})
                chosen = json.loads(self.use({**tool, "inherit": ["OTHER_H*"]}))
                self.assertEqual(chosen.keys() & names, {"OTHER_HOOK", "OTHER_HEADER", "SSL_CERT_DIR", "PATH"})
        self.assertIn("list that in the tool's 'inherit'", self.use(program("import os; os.environ['OTHER_HOOK']")))
        invalid = self.definition("a", self.model(), tools=[program("", inherit=["A=b"])])
        self.refuse(self.node.command("apply", "-f", "-", input=invalid), 1, "must list names of variables")

    def test_what_a_program_prints_of_them_is_redacted(self) -> None:
        variables = json.loads(self.use(program(PRINT_ALL, inherit=["*"])))
        self.assertEqual({variables[name] for name in SECRETS}, {"[redacted]"})
        self.assertEqual({name: variables[name] for name in PLAIN}, PLAIN)
        self.assertNotIn("zk-", self.shown)
        for code in (
            "print(os.environ['OTHER_DATABASE'].split(':')[2])",
            "print(base64.b64encode(b'user:' + key.encode()).decode())",
            "sys.exit(key + 'x' * 388)",
            "print('x' * (65536 - 12) + key)",
        ):
            with self.subTest(code):
                start = "import base64, os, sys; key = os.environ['OTHER_MODEL_KEY']; "
                self.assertIn("[redacted]", self.use(program(start + code, inherit=["*"])))
                for part in PASSWORD, KEY[:8], KEY[-8:], base64.b64encode(KEY[1:13].encode()).decode():
                    self.assertNotIn(part, self.shown)

    def test_a_key_file_is_redacted_also_after_its_rotation(self) -> None:
        old = self.file.read_text().strip()
        self.assertEqual(self.use(program(f"print(open({str(self.file)!r}).read().strip())")), "[redacted]")
        rotate = f"new = 'zk-next-' + '7e51' * 3; open({str(self.file)!r}, 'w').write(new); print({old!r}, new)"
        self.assertEqual(self.use(program(rotate)), "[redacted] [redacted]")

    def test_credentials_in_urls_and_headers_are_not_quoted(self) -> None:
        def answer(request: Request) -> object:
            seen = f"Cannot POST {request.path} with {request.headers['X-Hook-Token']}"
            return seen if request.path.startswith("/ok") else Status(500, seen)

        service = self.enterContext(Service(answer))
        token, headers = "T0aB9xQ2mK7pL4vN", {"X-Hook-Token": "Literal-4711-x"}
        for kind, url in (
            ("webhook", f"{service.url}/ok/{token}?sig=QuerySig99"),
            ("webhook", f"{service.url}/hooks/plainwords?code=QuerySig99"),
            ("webhook", f"http://127.0.0.1:1/hooks/{token}"),
            ("a2a", f"{service.url}/{token}"),
        ):
            with self.subTest(url):
                self.use({"name": "show", "type": kind, "url": url, "headers": headers, "parameters": {}})
                for part in token, "QuerySig99", "plainwords", "Literal-4711":
                    self.assertNotIn(part, self.shown)
        server = {"name": "server", "type": "mcp_http", "url": f"{service.url}/{token}/mcp"}
        for spec in {"tools": [server]}, {"primary": {"endpoint": f"{service.url}/{token}/v1", "max_retries": 0}}:
            message = self.ask(self.agent(self.model(echo), **spec), status="failed")["error"]["message"]
            self.assertEqual(("HTTP 500" in message, token in message), (True, False), message)

    def test_names_and_ids_in_urls_and_headers_are_no_secrets(self) -> None:
        service = self.enterContext(Service(lambda request: f"{request.path} {request.headers['X-Tenant-Id']}"))
        tenant = "550e8400-e29b-41d4-a716-446655440000"
        fields = {"type": "webhook", "headers": {"X-Tenant-Id": tenant}, "parameters": {}}
        for name, path in (
            ("createCustomerInvoice", "/createCustomerInvoice"),
            ("get_token_balance", "/get_token_balance"),
            ("show", "/reset-password-request/109876543210987"),
            ("show", "/databases/8a3f09c1d2e44b7f9c10ab52e6d7f301/query?project_id=shop-7f3a91c2"),
        ):
            with self.subTest(path):
                result = self.use({"name": name, "url": service.url + path, **fields}, name)
                self.assertEqual((path.partition("?")[0] in result, tenant in result), (True, True), result)
                self.assertNotIn("[redacted]", self.shown)
        # It looks generated, but the model must be able to call it.
        name = "office365_lookup"
        self.assertIn(tenant, self.use({"name": name, "url": f"{service.url}/{name}", **fields}, name))

    def test_servers_behind_such_urls_still_work(self) -> None:
        path = "/Zr8Kq31xWn56Tb90"

        def answer(request: Request) -> object:
            if request.path == f"{path}/.well-known/agent-card.json":
                return {"url": service.url + path}
            if request.path != path:
                return mcp(request) if request.path == f"{path}/mcp" else Status(404)
            state = "completed" if request.body["method"] == "tasks/get" else "working"
            return {"result": {"id": "t", "status": {"state": state, "message": {"parts": [{"text": "done"}]}}}}

        service = self.enterContext(Service(answer))
        self.assertEqual(self.use({"name": "show", "type": "a2a", "url": service.url + path, "parameters": {}}), "done")
        self.assertNotIn(path, self.shown)
        server = {"name": "server", "type": "mcp_http", "url": f"{service.url}{path}/mcp"}
        self.assertEqual(self.use(server, "look"), '["look", {}]')

    def test_a_secret_that_is_split_over_chunks_is_not_streamed(self) -> None:
        for pieces in ["a ", KEY[:9], KEY[9:15], KEY[15:] + " b"], ["a " + KEY[:5], *KEY[5:], " b"]:
            agent = self.agent(self.model(pieces))
            run = self.ask(agent, session="s")
            streamed = "".join(event.data for event in self.events(run["id"]) if event.name == "chunk")
            self.assertEqual((run["output"], streamed), ("a [redacted] b", "a [redacted] b"))
            self.assertEqual(self.conversation(agent, "s")[-1], ("assistant", "a [redacted] b"))

    def test_a_chunk_that_only_ends_like_a_secret_is_not_held_for_long(self) -> None:
        gate = self.gate()
        events = self.events(self.start(self.agent(self.model(["from a to z", gate, KEY[1:], "."]))))
        read_until(events, is_chunk("from a to z"))
        gate.set()
        self.assertEqual("".join(event.data for event in events if event.name == "chunk"), "[redacted].")

    def test_prompts_and_traces_lose_a_secret_that_a_user_has_pasted(self) -> None:
        model = self.model(echo)
        agent = self.agent(model, memory={"episodic": {}})
        run = self.ask(agent, f"is {KEY} valid?", session="s")
        kept = [self.conversation(agent, "s")[0][1], self.get(f"/v1/memory/{agent}/episodic")["episodes"][0]["input"]]
        self.assertEqual([run["input"], *kept], ["is [redacted] valid?"] * 3)
        self.assertEqual(model.requests[0].contents("user"), ["is [redacted] valid?"])
        self.assertEqual(run["output"], "re: is [redacted] valid?")
        wait_until(
            "the run is traced", lambda: any(b"re: is [redacted]" in each[3] for each in self.collector.requests)
        )
        self.assertFalse([each for each in self.collector.requests if KEY.encode() in each[3]])

    def test_a_worker_cannot_put_one_into_its_run(self) -> None:
        (self.mesh.folder / "careless.py").write_text(WORKER)
        start_worker(self.mesh, self.nodes, "careless.py")
        for how, status in ("return", "completed"), ("raise", "failed"), ("ask", "input_required"):
            run = self.ask("careless", how, status=status)
            shown = json.dumps(run)
            self.assertEqual(("[redacted]" in shown, KEY in shown), (True, False), shown)
        self.assertNotIn(KEY, json.dumps(self.ask("careless", "step", status="failed")))

    def test_an_actor_chooses_its_variables_and_its_reply_and_log_are_redacted(self) -> None:
        text = actor_yaml("shows", [sys.executable, "-Sc", ACTOR], exec_fields=", inherit: [OTHER_MODEL_KEY]")
        self.succeed(self.node.command("apply", "-f", "-", input=text))
        variables = json.loads(self.succeed(self.node.command("call", "/shows/a", "--data", "{}")).stdout)
        self.assertEqual((variables["OTHER_MODEL_KEY"], "REGION" in variables), ("[redacted]", False))
        self.node.wait_until("the line is logged", lambda: "the key is [redacted]" in self.node.tail(1000))
        self.assertNotIn("zk-", self.node.tail(1000))

    def test_an_actor_without_a_list_gets_only_settings(self) -> None:
        text = actor_yaml("plain", [sys.executable, "-Sc", ACTOR])
        self.succeed(self.node.command("apply", "-f", "-", input=text))
        variables = json.loads(self.succeed(self.node.command("call", "/plain/a", "--data", "{}")).stdout)
        self.assertEqual(variables.keys() & {*SETTINGS, *FOREIGN, "OTHER_MODEL_KEY"}, set(SETTINGS))
        self.assertLessEqual({"PYENV_ROOT", "OTEL_EXPORTER_OTLP_ENDPOINT"}, variables.keys())


class PushCredentials(ProtocolCase):
    def test_they_are_encrypted_and_outlive_the_key_that_encrypted_them(self) -> None:
        agent, receiver = self.approving_agent(), self.webhook([""])
        run = self.ask(agent, status="input_required")["id"]
        path = f"/a2a/{agent}/tasks/{run}/pushNotificationConfigs"
        authentication = {"scheme": "Bearer", "credentials": "Hv72kQp0Xs"}
        url = f"http://localhost:{receiver.server_port}/Jm38sLw5Yd"
        self.request("POST", path, {"id": "a", "url": url, "token": "Bn61tRc9Ze", "authentication": authentication})
        receiver.wait_requests(1)
        stored = b"".join(file.read_bytes() for file in self.node.data.rglob("*") if file.is_file())
        self.assertIn(b'"sealed"', stored)
        self.assertEqual([part for part in (b"Hv72kQp0Xs", b"Jm38sLw5Yd", b"Bn61tRc9Ze") if part in stored], [])

        def keys(*arguments: str) -> dict:
            return json.loads(self.succeed(self.node.command("keys", *arguments, "--format", "json")).stdout)

        old = keys("list")["keys"][0]["id"]
        keys("use", keys("install")["key"])
        keys("remove", old)
        self.node.stop()
        self.node.start()
        self.mesh.keep_token(self.node)
        # This member has never had the old key.
        beta = self.mesh.join("beta", "--http", f"{self.mesh.address}:0", "--push-host", "localhost")
        self.mesh.wait_members(2)
        self.mesh.wait_replicas()
        self.assertEqual(self.get(f"{path}/a", node=beta)["url"], url)
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True}, node=beta)
        last = receiver.wait_requests(2)
        sent = (last.path, last.headers["Authorization"], last.headers["X-A2A-Notification-Token"])
        self.assertEqual(sent, ("/Jm38sLw5Yd", "Bearer Hv72kQp0Xs", "Bn61tRc9Ze"))


if __name__ == "__main__":
    unittest.main()
