"""API keys: their commands, ownership, patterns, limits and revocation; and which web pages may use a node."""

import contextlib
import http.client
import json
import os
import subprocess
import time

import openai

from access_support import WEBSOCKET, AccessCase
from agent_support import agent_tool
from scripted import TOKENS_IN, TOKENS_OUT, Call, echo
from serving_support import ENGINE
from support import Mesh

STEP = TOKENS_IN + TOKENS_OUT


class Keys(AccessCase):
    @classmethod
    def flags(cls):
        return ["--cors-origin", "https://App.example:443/", "--public-url", "https://mesh.example"]

    def openai(self, key):
        transport = openai.DefaultHttpxClient(trust_env=False)
        client = openai.OpenAI(base_url=self.url + "/v1", api_key=key, http_client=transport, max_retries=0)
        self.addCleanup(client.close)
        return client

    def chat(self, key, model, **options):
        messages = [{"role": "user", "content": "hello"}]
        return self.openai(key).chat.completions.create(model=model, messages=messages, **options)

    def test_a_key_is_created_listed_replaced_and_revoked(self):
        create = ["apikey", "create", "shop_1", "--agents", "a.*,b", "--tokens-per-day", "50", "--expires", "30d"]
        key = self.succeed(self.node.command(*create)).stdout.strip()
        me = self.fetch(key, "GET", "/v1/whoami").json
        self.assertEqual((me["id"], me["role"], me["agents"]), ("shop_1", "invoker", ["a.*", "b"]))
        self.assertEqual((me["tokens_per_day"], me["tokens_used_today"]), (50, 0))
        self.assertRegex(self.succeed(self.node.command("apikey", "list")).stdout, r"shop_1 +invoker +active +a\.\*,b")
        self.assertNotIn("shop_1", json.dumps(self.get("/v1/definitions?kind=all")))
        stored = b"".join(file.read_bytes() for file in self.node.data.rglob("*") if file.is_file())
        self.assertIn(b"shop_1", stored)
        self.assertNotIn(key[-64:].encode(), stored + self.node.log.read_bytes())

        self.refuse(self.node.command(*create), 1, "exists", "--replace")
        new = self.succeed(self.node.command(*create, "--replace")).stdout.strip()
        self.fetch(key, "GET", "/v1/whoami", status=401)
        client = {"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": new}
        self.succeed(self.mesh.command("agents", environment=client))
        self.refuse(self.mesh.command("apikey", "list", environment=client), 1, "these roles: admin")
        local = {"MESHNODE_DATA": str(self.node.data), "MESHNODE_API_KEY": new}
        self.refuse(self.mesh.command("apikey", "list", environment=local), 2, "MESHNODE_NODE")
        self.succeed(self.node.command("apikey", "revoke", "shop_1"))
        self.refuse(self.mesh.command("agents", environment=client), 1, "was revoked")
        self.refuse(self.node.command("apikey", "revoke", "nobody"), 4, "no API key")

    def test_a_new_secret_keeps_the_settings_that_are_not_named(self):
        limits = "requests_per_minute", "mesh_requests_per_minute", "tokens_per_day", "user_tokens_per_day"
        body = {"name": "leaked", "role": "observer", "agents": ["a.*"], **dict.fromkeys(limits, 50)}
        old = self.request("POST", "/v1/apikeys", body | {"expires_in_seconds": 9000}, status=201)
        replace = "apikey", "create", "leaked", "--replace", "-o", "json"
        new = json.loads(self.succeed(self.node.command(*replace, "--tokens-per-day", "7")).stdout)
        self.assertEqual(new, old | {"tokens_per_day": 7, "key": new["key"], "created": new["created"]})
        self.fetch(old["key"], "GET", "/v1/whoami", status=401)

        brief = json.loads(self.succeed(self.node.command(*replace, "--expires", "1s")).stdout)["key"]
        self.node.wait_until(
            "it expires", lambda: self.fetch(brief, "GET", "/v1/whoami", status=None).status == 401, poll=0.2
        )
        self.refuse(self.node.command(*replace), 1, "has expired", "--expires")

    def test_a_new_key_gets_the_data_of_an_earlier_one_only_if_it_replaces_it(self):
        self.avoid_midnight()
        agent = self.agent(self.model(echo), memory={"episodic": {"scope": "agent"}})

        def data_of(key):
            paths = ("/v1/runs", f"/v1/agents/{agent}/sessions/s", f"/v1/memory/{agent}/episodic")
            found = [b"my pin" in self.fetch(key, "GET", path, status=None).body for path in paths[1:]]
            me, runs = (self.fetch(key, "GET", path).json for path in ("/v1/whoami", paths[0]))
            return me["id"], len(runs["runs"]), found, me["tokens_used_today"]

        def after_revocation(**fields):
            self.request("DELETE", "/v1/apikeys/reused")
            return self.key(name="reused", tokens_per_day=1000, **fields)

        self.run_as(self.key(name="reused", tokens_per_day=1000), agent, "my pin", session="s")
        self.assertEqual(data_of(after_revocation(replace=True)), ("reused", 1, [True, True], STEP))
        second = after_revocation()
        self.assertEqual(data_of(second), ("reused~2", 0, [False, False], 0))
        self.run_as(second, agent, "my pin", session="s")
        self.assertEqual(data_of(after_revocation(replace=True)), ("reused~2", 1, [True, True], STEP))
        self.assertEqual(data_of(after_revocation()), ("reused~3", 0, [False, False], 0))

    def test_the_mcp_command_has_only_the_rights_of_its_key(self):
        allowed, _ = self.agent(self.model(echo), "allowed"), self.agent(self.model(echo), "other")
        client = {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
        file = self.mesh.folder / "mcp.key"
        file.write_text(key := self.key(agents=[allowed]))

        def answer(*flags, **environment):
            command = [self.mesh.binary, "mcp", "--data", self.node.data, *flags]
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
            with subprocess.Popen(command, env={**os.environ, **environment}, **pipes) as bridge:
                for number, (method, params) in enumerate([("initialize", client), ("tools/list", {})]):
                    message = {"jsonrpc": "2.0", "id": number, "method": method, "params": params}
                    print(json.dumps(message), file=bridge.stdin, flush=True)
                    reply = json.loads(bridge.stdout.readline())
            return reply

        for reply in (answer(MESHNODE_API_KEY=key), answer("--token-file", file)):
            self.assertEqual([tool["name"] for tool in reply["result"]["tools"]], [allowed])
        self.assertIn("not valid", answer(MESHNODE_API_KEY="mistyped")["error"]["message"])

    def test_a_rate_limit_can_hold_for_the_whole_mesh(self):
        mesh = Mesh()
        self.addCleanup(mesh.close)
        flags = ("--http", f"{mesh.address}:0")
        first, second = mesh.create("alpha", *flags), mesh.join("beta", *flags)
        mesh.wait_members(2)
        mesh.wait_replicas()
        key = self.succeed(first.command("apikey", "create", "k", "--mesh-requests-per-minute", "1")).stdout.strip()
        second.wait_until("it has the key", lambda: second.request("GET", "/v1/apikeys").json["keys"])

        def is_refused():
            """A count that a loaded mesh has not reached in time is left to the node, so this may take two tries."""
            self.fetch(key, "GET", "/v1/whoami", status=None, node=first)
            return b"whole mesh" in self.fetch(key, "GET", "/v1/whoami", status=None, node=second).body

        second.wait_until("it refuses what the other node has used", is_refused)

    def test_a_bad_key_request_names_its_mistake(self):
        for fields, text in [
            ({"name": "a b"}, "not a valid name"),
            ({"role": "root"}, "observer, invoker, worker or admin"),
            ({"tokens": 5}, "unknown field 'tokens'"),
            ({"agents": []}, "1 to 32 patterns"),
            ({"agents": ["a/b"]}, "not a pattern"),
            ({"role": "admin", "agents": ["a"]}, "cannot be limited"),
            ({"requests_per_minute": 0}, "at least 1"),
            ({"mesh_requests_per_minute": 0}, "at least 1"),
            ({"namespace": ""}, "not a valid name for a namespace"),
            ({"expires_in_seconds": 2**62}, "100 years"),
        ]:
            answer = self.request("POST", "/v1/apikeys", {"name": "bad", "role": "invoker", **fields}, status=400)
            self.assertIn(text, answer["error"]["message"])
        for key in ("mnk_", "mnk__", "mnk_" + "é" * 70, "mnk_../x_" + "0" * 64, "a.b.c"):
            self.fetch(key, "GET", "/v1/whoami", status=401)

    def test_sessions_idempotency_keys_and_memory_of_two_keys_are_separate(self):
        model = self.model(echo)
        memory = {"semantic": {"embeddings": self.embeddings(), "similarity_threshold": 0.1, "scope": "agent"}}
        agent = self.agent(model, memory={**memory, "episodic": {"scope": "agent"}})
        ann, bob, same = self.key(), self.key(), {"headers": {"Idempotency-Key": "1"}, "session": "s"}
        first = self.run_as(ann, agent, "my pin is red", **same)
        second = self.run_as(bob, agent, "what is my pin", **same)
        self.assertEqual((first["owner"], second["owner"]), (self.name_of(ann), self.name_of(bob)))
        self.assertEqual(self.run_as(ann, agent, "my pin is red", **same)["id"], first["id"])
        self.ask(agent, "what is my pin", session="s")
        self.run_as(ann, agent, "what is my pin")
        self.assertEqual(["pin is red" in json.dumps(each.body) for each in model.requests], [True, False, False, True])

        observer, owner = self.key("observer"), f"?owner={self.name_of(ann)}"
        self.fetch(observer, "GET", f"/v1/runs/{first['id']}")
        for path in (f"/v1/agents/{agent}/sessions/s", f"/v1/memory/{agent}/episodic"):
            self.assertIn(b"pin is red", self.fetch(observer, "GET", path + owner).body)
            self.fetch(bob, "GET", path + owner, status=403)
        self.assertEqual(self.runs(f"owner={self.name_of(bob)}", 1), [second["id"]])
        self.assertEqual(self.fetch(bob, "GET", "/v1/runs" + owner).json["runs"], [])
        self.fetch(bob, "GET", f"/v1/agents/{agent}/files", status=403)
        rows = self.node.wait_until("usage is summed", lambda: self.fetch(bob, "GET", "/v1/usage").json["rows"])
        self.assertEqual({row["key"] for row in rows}, {self.name_of(bob)})

    def test_patterns_hide_agents_but_do_not_limit_children(self):
        hidden = self.agent(self.model(echo), "secret.helper")
        caller = self.model([Call("delegate", {"query": "hi"})], echo)
        agent, key = self.agent(caller, "shop.front", tools=[agent_tool(hidden)]), self.key(agents=["sh*.*nt"])
        self.assertEqual([each["name"] for each in self.fetch(key, "GET", "/v1/agents").json["agents"]], [agent])
        self.assertEqual([each.id for each in self.openai(key).models.list()], [agent])
        self.run_as(key, hidden, status=404)
        self.run_as(key, hidden, status=404, headers={"Meshnode-Delivery": "ephemeral"})
        self.assertRaises(openai.NotFoundError, self.chat, key, hidden)
        self.assertNotIn(b"secret.helper", self.fetch(key, "GET", "/v1/models/secret.helpe", status=404).body)
        run = self.run_as(key, agent)
        (child,) = [step["child"] for step in run["steps"] if step["child"]]
        self.assertEqual(self.fetch(key, "GET", f"/v1/runs/{child}").json["owner"], self.name_of(key))
        self.fetch(self.key("observer", agents=["secret.*"]), "GET", f"/v1/runs/{run['id']}", status=404)

    def test_only_an_admin_reaches_system_actors_and_logs(self):
        worker, observer = self.key("worker"), self.key("observer")
        for path in ("/v1/call/meshnode/echo/a", "/v1/send/%6deshnode/echo/a"):
            self.fetch(worker, "POST", path, 1, status=403)
        self.fetch(self.key("admin"), "POST", "/v1/call/meshnode/echo/a", 1)
        self.fetch(self.key("worker", agents=["a"]), "POST", "/v1/send/a", 1, status=403)
        self.fetch(observer, "GET", "/v1/events?type=logs", status=403)
        events = self.fetch(observer, "GET", "/v1/events", headers={"Accept": "application/json"}).json["events"]
        self.assertLessEqual({event["type"] for event in events}, {"membership", "definitions"})

    def test_a_rate_limit_holds_for_its_key(self):
        key = self.key(requests_per_minute=2)
        for _ in range(2):
            self.fetch(key, "GET", "/v1/agents")
        refusal = self.fetch(key, "GET", "/v1/agents", status=429)
        self.assertIn(int(refusal.headers["Retry-After"]), range(1, 31))
        with self.assertRaises(openai.RateLimitError) as caught:
            self.openai(key).models.list()
        self.assertEqual(caught.exception.code, "rate_limit_exceeded")
        self.fetch(self.key(), "GET", "/v1/agents")

    def avoid_midnight(self):
        """Budgets begin again with each UTC day."""
        self.node.wait_until("the day has time left", lambda: time.time() % 86_400 < 86_400 - 20)

    def test_a_budget_counts_all_runs_and_stops_the_one_that_exceeds_it(self):
        self.avoid_midnight()
        agent, key = self.agent(self.model(echo)), self.key(tokens_per_day=2 * STEP + 1)
        repeated = {"Idempotency-Key": "1"}
        first = self.run_as(key, agent, headers=repeated)
        self.assertEqual(self.run_as(key, agent, headers={"Meshnode-Delivery": "ephemeral"})["status"], "completed")
        self.assertEqual(self.fetch(key, "GET", "/v1/whoami").json["tokens_used_today"], 2 * STEP)
        self.assertEqual(self.run_as(key, agent)["error"]["code"], "budget_exceeded")
        self.assertEqual(self.run_as(key, agent, status=429)["error"]["code"], "budget_exceeded")
        self.assertEqual(self.run_as(key, agent, headers=repeated)["id"], first["id"])
        with self.assertRaises(openai.RateLimitError) as caught:
            self.chat(key, agent, stream=True)
        self.assertEqual(caught.exception.code, "insufficient_quota")

    def test_a_budget_and_patterns_hold_for_a_served_model(self):
        self.avoid_midnight()
        model = {"apiVersion": "meshnode/v1", "kind": "Model", "metadata": {"name": "tiny"}}
        self.request("POST", "/v1/definitions", {**model, "spec": {"command": ENGINE}})
        self.assertRaises(openai.NotFoundError, self.chat, self.key(agents=["other"]), "tiny")
        self.assertRaises(openai.PermissionDeniedError, self.chat, self.key("observer"), "tiny")
        key = self.key(tokens_per_day=5)
        self.assertTrue(list(self.chat(key, "tiny", stream=True)))
        self.node.wait_until("it is counted", lambda: self.fetch(key, "GET", "/v1/whoami").json["tokens_used_today"])
        self.assertRaises(openai.RateLimitError, self.chat, key, "tiny", stream=True)

    def test_an_update_changes_the_limits_and_keeps_the_secret_and_open_connections(self):
        self.avoid_midnight()
        gate, key = self.gate(), self.key(tokens_per_day=1, requests_per_minute=1000)
        agent, name = self.agent(self.model(echo, ["a", gate, "b"])), self.name_of(key)
        self.run_as(key, agent)
        self.run_as(key, agent, status=429)
        self.succeed(self.node.command("apikey", "update", name, "--tokens-per-day", "500"))
        with self.opened(
            key, "POST", f"/v1/agents/{agent}/run", {"input": "a"}, {"Accept": "text/event-stream"}
        ) as run:
            self.succeed(self.node.command("apikey", "update", name, "--requests-per-minute", "none"))
            me = self.fetch(key, "GET", "/v1/whoami").json
            self.assertEqual(
                (me["tokens_per_day"], me["requests_per_minute"], me["tokens_used_today"]), (500, None, STEP)
            )
            # A node closes the connections of a key that has ended within a second.
            time.sleep(1.5)
            gate.set()
            self.assertIn(b"event: completed", run.read())
        audit = "/v1/audit?action=apikey.updated"
        self.node.wait_until("both are audited", lambda: json.dumps(self.get(audit)).count(f'"{name}"') == 2)

        for body in {}, {"tokens_per_day": 0}, {"tokens_per_day": "9"}, {"role": "admin"}:
            self.request("PATCH", f"/v1/apikeys/{name}", body, status=400)
        self.refuse(self.node.command("apikey", "update", name), 2, "give a limit")
        self.refuse(self.node.command("apikey", "update", "nobody", "--tokens-per-day", "1"), 4, "no API key")
        self.request("DELETE", f"/v1/apikeys/{name}")
        self.request("PATCH", f"/v1/apikeys/{name}", {"tokens_per_day": 9}, status=409)

    def test_revocation_and_expiry_end_open_connections(self):
        agent = self.agent(self.model(["a", self.gate()]))
        revoked, expiring = self.key("worker"), self.key("observer", expires_in_seconds=3)
        stream = {"Accept": "text/event-stream"}
        with contextlib.ExitStack() as stack:
            events = stack.enter_context(self.opened(expiring, "GET", "/v1/events"))
            run = stack.enter_context(self.opened(revoked, "POST", f"/v1/agents/{agent}/run", {"input": ""}, stream))
            socket = stack.enter_context(self.opened(revoked, "GET", f"/v1/ws/agent/{agent}", headers=WEBSOCKET))
            self.assertEqual((run.status, socket.status), (200, 101))
            self.request("DELETE", f"/v1/apikeys/{self.name_of(revoked)}")
            self.assertRaises(http.client.IncompleteRead, run.read)
            socket.fp.read()
            # On a busy machine the key may have expired before its request.
            with contextlib.suppress(http.client.IncompleteRead):
                events.read()
        self.assertIn(b"has expired", self.fetch(expiring, "GET", "/v1/status", status=401).body)
        self.assertRaises(openai.AuthenticationError, self.chat, revoked, agent)

    def test_a_refusal_has_the_shape_of_its_protocol(self):
        limited = self.key(requests_per_minute=1)
        self.fetch(limited, "GET", "/v1/whoami")
        for key, status in ((None, 401), (self.key("observer"), 403), (limited, 429)):
            for path in ("/mcp", "/a2a/a"):
                answer = self.fetch(key, "POST", path, {}, status).json
                self.assertEqual((answer["jsonrpc"], answer["error"]["code"]), ("2.0", -32000))
            self.assertEqual(self.fetch(key, "POST", "/a2a/a/message:send", {}, status).json["error"]["code"], status)
            self.assertIn("type", self.fetch(key, "POST", "/v1/chat/completions", {}, status).json["error"])

    def test_the_json_rpc_protocols_obey_patterns_and_owners(self):
        agent = self.agent(self.model(echo))
        run, other = self.run_as(self.key(), agent)["id"], self.key(agents=[agent])

        def call(key, path, method, **params):
            body = {"jsonrpc": "2.0", "id": 1, "method": method, "params": params}
            headers = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}
            return self.fetch(key, "POST", path, body, None, headers={**headers, **session})

        session = {}
        self.assertEqual(call(other, f"/a2a/{agent}", "GetTask", id=run).json["error"]["code"], -32001)
        self.assertIn("result", call(self.key("admin"), f"/a2a/{agent}", "GetTask", id=run).json)
        self.agent(self.model(echo))
        client = {"protocolVersion": "2025-11-25", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
        session = {"Mcp-Session-Id": call(other, "/mcp", "initialize", **client).headers["Mcp-Session-Id"]}
        self.assertEqual(len(call(other, "/mcp", "tools/list").json["result"]["tools"]), 1)

    def test_origins_and_cors(self):
        key, allowed = self.key(), {"Origin": "https://app.example"}
        for origin in ("https://other.example", "null", "http://app.example"):
            refusal = self.fetch(key, "GET", "/v1/agents", headers={"Origin": origin}, status=403)
            self.assertNotIn("Access-Control-Allow-Origin", refusal.headers)
        self.fetch(key, "GET", "/v1/ws/agent/a", headers={**WEBSOCKET, "Origin": "https://other.example"}, status=403)
        admin, foreign = (self.node.data / "admin.token").read_text().strip(), {"Origin": "https://other.example"}
        self.assertNotIn("Access-Control-Allow-Origin", self.fetch(admin, "GET", "/v1/status", headers=foreign).headers)
        self.fetch(admin, "GET", "/mcp", headers=foreign, status=403)
        self.fetch(None, "OPTIONS", "/v1/status", headers=foreign, status=403)
        for origin in (self.url, "https://mesh.example"):
            self.fetch(key, "GET", "/v1/agents", headers={"Origin": origin})
        asked = {**allowed, "Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": "authorization"}
        preflight = self.fetch(None, "OPTIONS", "/v1/agents/a/run", headers=asked, status=204).headers
        self.assertEqual(preflight["Access-Control-Allow-Headers"], "authorization")
        refusal = self.fetch(None, "GET", "/v1/agents", headers=allowed, status=401).headers
        for headers in (preflight, refusal):
            self.assertEqual(headers["Access-Control-Allow-Origin"], "https://app.example")

    def test_an_unknown_host_name_is_refused_where_no_token_is_needed(self):
        path, host = "/.well-known/oauth-protected-resource", {"Host": "rebound.example:7950"}
        self.fetch(None, "GET", path, headers=host, status=404)
        self.fetch(None, "GET", "/ui", headers={**host, "User-Agent": "Mozilla/5.0"})
        self.fetch(None, "GET", "/healthz", headers=host)
        self.fetch(self.key(), "GET", "/v1/agents", headers=host)
        self.get("/v1/status", headers=host)
        self.get("/v1/status", headers={**host, "Origin": "http://rebound.example:7950"}, status=403)
