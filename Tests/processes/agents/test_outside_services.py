"""MCP servers, embedding models and `models check` against stand-ins that behave as real services do."""

import base64
import json
import os
import re
import subprocess
import sys
import unittest
from collections.abc import Callable
from typing import Any

from agent_support import API_KEY, webhook_tool
from memory_support import MemoryCase
from provider_replies import completion, stream
from scripted import Call, Status
from service_mocks import Request, Service, mcp

LOOKED = '["look", {}]'


class OutsideServices(MemoryCase):
    def server(self, answer: Callable[[Request], Any], name: str = "server", **fields: Any) -> dict[str, Any]:
        self.service = self.enterContext(Service(answer))
        return {"name": name, "type": "mcp_http", "url": f"{self.service.url}/mcp", **fields}

    def offered(self) -> dict[str, Any]:
        tools = self.tool_model.requests[0].body["tools"]
        return {tool["function"]["name"]: tool["function"]["parameters"] for tool in tools}

    def test_odd_schemas_are_shown_in_a_form_that_providers_take(self) -> None:
        text = {"type": "string"}
        forms = [{"properties": {"id": text, name: text}, "required": ["id", name]} for name in ("content", "url")]
        tools = {
            "union": {"anyOf": [forms[0], {"$ref": "#/$defs/link"}], "$defs": {"link": forms[1]}},
            "lists": {"properties": {"a": {"type": ["array", "null"]}, "b": {"type": "any", "required": True}}},
            "odata": {"properties": {"$top": {"type": "integer"}, "_top": text}, "required": ["$top"]},
            "cycle": {"$ref": "#"},
            "deep": json.loads('{"not":' * 100 + "{}" + "}" * 100),
            "none": None,
        }
        agent = self.agent_with(self.server(lambda request: mcp(request, tools)))
        self.assertEqual(self.use(agent, "odata", _top_2=3), '["odata", {"$top": 3}]')
        self.assertIn("the arguments of union are invalid", self.use(agent, "union", id="1"))
        shown = self.offered()
        self.assertEqual(list(shown), list(tools))
        for schema in shown.values():
            self.assertEqual((schema["type"], {"anyOf", "$ref", "not"} & set(schema)), ("object", set()))
        self.assertEqual(shown["union"]["properties"], {"id": text, "content": text, "url": text})
        self.assertEqual(shown["union"]["required"], ["id"])
        self.assertEqual(shown["lists"]["properties"], {"a": {"type": ["array", "null"], "items": {}}, "b": {}})

    def test_a_request_has_128_tools_and_all_can_be_called(self) -> None:
        def server(name: str) -> dict[str, Any]:
            return self.server(lambda request: mcp(request, {f"{name}{number}": {} for number in range(90)}), name)

        agent = self.agent_with(server("a"), server("b"))
        call = json.dumps(["call_other_tool", {"name": "b89", "arguments": {"n": 1}}])
        self.assertEqual(self.ask(agent, call)["output"], 're: ["b89", {"n": 1}]')
        shown = self.offered()
        self.assertEqual((len(shown), len(shown["call_other_tool"]["properties"]["name"]["enum"])), (128, 53))

    def test_the_first_run_after_a_restart_gets_a_new_session(self) -> None:
        def answer(request: Request) -> Status:
            if request.body.get("method") != "initialize" and request.headers["Mcp-Session-Id"] != session:
                return Status(400, "Bad Request: No valid session ID provided")
            return mcp(request, session=session)

        agent = self.agent_with(self.server(answer))
        for session in "first", "second":  # noqa: B007 (`answer` reads it)
            self.assertEqual(self.use(agent, "look"), LOOKED)

    def test_redirects_stay_within_the_server(self) -> None:
        other = self.enterContext(Service(mcp))

        def redirecting(target: str) -> str:
            moved = Status(307, headers={"Location": target})
            return self.agent_with(self.server(lambda request: mcp(request) if request.path == "/mcp/" else moved))

        self.assertEqual(self.use(redirecting("/mcp/"), "look"), LOOKED)
        self.assertIn(
            f"redirects to {other.url}", self.ask(redirecting(other.url), status="failed")["error"]["message"]
        )
        self.assertEqual(other.requests, [])

    def test_a_closed_stream_is_resumed_and_its_call_never_repeated(self) -> None:
        calls, events = [], {"Content-Type": "text/event-stream"}

        def answer(request: Request) -> Status:
            if request.body.get("method") == "tools/call":
                calls.append(mcp(request).body)
                return Status(200, f"id: {len(calls)}\nretry: 10\ndata:\n\n", events)
            if request.headers["Last-Event-ID"] == "1":
                return Status(200, f"data: {json.dumps(calls[0])}\n\n", events)
            return Status(404) if request.method == "GET" else mcp(request, session="one")

        agent = self.agent_with(self.server(answer))
        self.assertEqual(self.use(agent, "look"), LOOKED)
        self.assertIn("HTTP 404", self.use(agent, "look"))
        self.assertEqual(len(calls), 2)

    def test_the_model_gets_structured_content_once_and_a_long_error_whole(self) -> None:
        result: dict[str, Any] = {}
        agent = self.agent_with(self.server(lambda request: mcp(request, result=result)))
        for text, more, expected in [
            ("Found 1.", {"structuredContent": {"a": [1]}}, 'Found 1.\n{"a":[1]}'),
            ('{ "a": [1] }', {"structuredContent": {"a": [1]}}, '{ "a": [1] }'),
            ("x" * 2000 + "!", {"isError": True}, f"Error: look failed: {'x' * 2000}!"),
        ]:
            result = {"content": [{"type": "text", "text": text}], **more}
            self.assertEqual(self.use(agent, "look"), expected)

    def test_oauth_tokens_are_reused_and_renewed(self) -> None:
        grants, valid = [], set()

        def authorize(request: Request) -> Any:
            if request.path == "/realm/.well-known/openid-configuration":
                return {"issuer": f"{issuer.url}/realm", "token_endpoint": f"{issuer.url}/token"}
            if request.path != "/token":
                return Status(404)
            if request.headers["Authorization"] != "Basic " + base64.b64encode(f"a%3Ab:{API_KEY}".encode()).decode():
                return Status(401, {"error": "invalid_client"})
            grants.append(request.body)
            valid.add(f"Bearer token-{len(grants)}")
            return {"access_token": f"token-{len(grants)}", "token_type": "Bearer", "expires_in": 3600}

        def answer(request: Request) -> Status:
            refusal = Status(401, headers={"WWW-Authenticate": 'Bearer error="invalid_token", scope="read write"'})
            return mcp(request) if request.headers["Authorization"] in valid else refusal

        issuer = self.enterContext(Service(authorize))
        oauth = {"client_id": "a:b", "client_secret_env": "MODEL_KEY", "issuer": f"{issuer.url}/realm"}
        entry = self.server(answer, oauth=oauth)
        agent = self.agent_with(entry)
        self.assertEqual(self.use(agent, "look"), LOOKED)
        valid.clear()
        self.assertEqual(self.use(agent, "look"), LOOKED)
        grant = {"grant_type": "client_credentials", "resource": entry["url"]}
        self.assertEqual(grants, [grant, {**grant, "scope": "read write"}])
        stranger = self.agent_with({**entry, "oauth": {**oauth, "client_id": "other"}})
        self.assertIn("HTTP 401 invalid_client", self.ask(stranger, status="failed")["error"]["message"])

    def test_a_tool_gets_the_variables_that_it_names(self) -> None:
        def result(value: str) -> str:
            command = [sys.executable, "-Sc", "import os; print(os.environ['GIVEN'])"]
            tool = {"name": "show", "type": "exec", "command": command, "environment": {"GIVEN": value}}
            return self.use(self.agent_with(tool), "show")

        self.assertEqual(result("${MODEL_KEY} ${UNSET_ONE:-none} $${A} ${b}"), "[redacted] none ${A} ${b}")
        self.assertIn("${UNSET_ONE}, which is not set on this node", result("${UNSET_ONE}"))
        self.assertIn("${MESHNODE_TOKEN}, which is a secret of the mesh", result("${MESHNODE_TOKEN}"))

    def test_a_missing_variable_is_never_sent_as_its_name(self) -> None:
        hook = self.webhook(["sent"])
        tool = webhook_tool(hook, headers={"X-Tenant": "${UNSET_ONE}"})

        def preview(tool: dict) -> str:
            definition = self.definition("a", hook, tools=[tool])
            return self.node.command("apply", "-f", "-", "--dry-run", input=definition).stderr

        self.assertIn("'lookup' needs ${UNSET_ONE}", preview(tool))
        self.assertIn("the header X-Tenant names ${UNSET_ONE}", self.use(self.agent_with(tool), "lookup", order=1))
        run = self.ask(self.agent(self.model([Call("lookup", {"order": 1})], ["sorry"]), tools=[tool]))
        self.assertIn("the header X-Tenant names ${UNSET_ONE}", run["warnings"][0]["message"])
        failed = self.ask(self.agent(hook, primary={"headers": {"X-Tenant": "${UNSET_ONE}"}}), status="failed")
        self.assertIn("${UNSET_ONE}, which is not set", failed["error"]["message"])
        server = {"name": "calc", "type": "mcp_stdio", "command": ["true"], "environment": {"A": "${UNSET_ONE}"}}
        self.assertIn("${UNSET_ONE}", self.ask(self.agent_with(server), status="failed")["error"]["message"])
        self.assertEqual(hook.requests, [])

    def test_headers_get_their_variables_and_an_echo_of_them_is_redacted(self) -> None:
        headers = {"X-Secret": "key=${MODEL_KEY}", "X-Text": "$${UNSET_ONE}"}
        hook = self.webhook(*([Status(status, f"got {API_KEY}")] for status in (200, 403)))
        tool = webhook_tool(hook, headers=headers)
        echo = {"content": [{"type": "text", "text": f"got {API_KEY}"}]}
        agent = self.agent_with(tool, self.server(lambda request: mcp(request, result=echo), headers=headers))
        for name in "lookup", "lookup", "look":
            self.assertIn("got [redacted]", self.use(agent, name, order=1))
        for request in hook.requests[0], self.service.requests[-1]:
            self.assertEqual([request.headers[name] for name in headers], [f"key={API_KEY}", "${UNSET_ONE}"])

    def test_a_server_gets_its_own_names_of_parameters(self) -> None:
        names = ["filter[id]", "page size", "x" * 80, "plain"]
        schema = {"properties": {name: {"type": "integer"} for name in names}, "required": names}
        agent = self.agent_with(self.server(lambda request: mcp(request, {"find": schema})))
        self.assertIn("invalid", self.use(agent, "find"))
        shown = self.offered()["find"]["required"]
        self.assertEqual([bool(re.fullmatch(r"[\w.-]{1,64}", name)) for name in shown], [True] * 4)
        arguments = {name: number for number, name in enumerate(shown)}
        received = json.loads(self.use(agent, "find", **arguments))
        self.assertEqual(received, ["find", {name: number for number, name in enumerate(names)}])

    def test_embeddings_wait_as_long_as_they_are_told(self) -> None:
        vectors = [Status(200, {"data": [{"embedding": [1, 2]}]})]
        server = self.webhook(
            [Status(429, "slow down", {"Retry-After": 1})], vectors, [Status(429, "", {"Retry-After": 900})]
        )
        name = self.pipeline(embeddings={"provider": "openai_compat", "endpoint": server.url, "model": "m"})
        self.ingest(name, "a.md", "text")
        self.assertGreaterEqual(server.requests[1].received - server.requests[0].received, 1)
        self.assertIn("asks to wait for 900", self.ingest(name, "b.md", "text", status=502)["error"]["message"])

    def test_models_check_tries_every_model_and_explains_failures(self) -> None:
        able, mute = self.model([Call("get_weather", {"city": "Paris"})]), self.model(["It is sunny."])
        locked = self.model([Status(401, {"error": {"message": "bad key"}})])
        tools = [webhook_tool(able)]
        for agent in self.agent(able, tools=tools), self.agent(mute):
            self.assertRegex(self.succeed(self.node.command("models", "check", agent)).stdout, "^ok ")
        source = f"""
            x-model: &model {{provider: openai_compat, model: scripted, api_key_env: MODEL_KEY}}
            apiVersion: meshnode/v1
            kind: Agent
            metadata: {{name: checked}}
            spec:
              tools: {json.dumps(tools)}
              model:
                primary: {{<<: *model, endpoint: "{mute.url}"}}
                fallback: {{<<: *model, endpoint: "{locked.url}"}}
        """
        self.succeed(self.node.command("apply", "-f", "-", input=source))
        result = self.node.command("models", "check", "checked")
        self.assertEqual(result.returncode, 1)
        self.assertRegex(result.stdout, "(?s)no valid tool call.*It is sunny.*HTTP 401: bad key.*fix: .*MODEL_KEY")
        self.assertIn("nobody", self.node.command("models", "check", "nobody").stderr)

    def test_models_check_wants_an_answer_and_searches_the_pipelines(self) -> None:
        silent = self.agent(self.model(stream(completion({"content": ""}, finish="length"))))
        self.assertIn("token limit before it answered", self.node.command("models", "check", silent).stdout)
        server = self.webhook([Status(401, {"error": "bad key"})])
        locked = {"provider": "openai_compat", "endpoint": server.url, "model": "m", "api_key_env": "MODEL_KEY"}
        empty, model = self.pipeline(), self.model([Call("get_weather", {"city": "Paris"})])
        result = self.succeed(self.node.command("models", "check", self.agent(model, knowledge={"pipeline": empty})))
        self.assertRegex(result.stdout, f"ok .* searched the RAG pipeline '{empty}'.*\n +warning: .* has no documents")
        tools = [{"name": "docs", "type": "rag", "pipeline": "gone"}]
        agent = self.agent(model, tools=tools, memory={"semantic": {"embeddings": locked}})
        result = self.node.command("models", "check", agent)
        self.assertEqual(result.returncode, 1)
        self.assertRegex(
            result.stdout, "(?s)no RAG pipeline 'gone'.*HTTP 401: bad key.*fix: check the key in .*MODEL_KEY"
        )

    def test_an_unknown_model_has_a_command_that_lists_the_others(self) -> None:
        def answer(request: Request) -> Any:
            if request.method == "POST":
                return Status(int(request.body["model"]), {"error": {"message": "Invalid model"}})
            names = ("Authorization", "x-api-key", "anthropic-version")
            return [request.path, *filter(None, map(request.headers.get, names))]

        def listed(hint: str) -> list[str]:
            environment = {"PATH": os.environ["PATH"], "MODEL_KEY": API_KEY}
            command = hint.partition("by running: ")[2]
            self.assertNotIn(API_KEY, command)
            return json.loads(subprocess.run(["sh", "-c", command], env=environment, capture_output=True).stdout)

        server, bearer = self.enterContext(Service(answer)), f"Bearer {API_KEY}"
        for provider, path, status, expected in [
            ("openai", "", 404, ["/v1/models", bearer]),
            ("openai_compat", "/v1beta/openai", 400, ["/v1beta/openai/models", bearer]),
            ("openai_responses", "/v1", 404, ["/v1/models", bearer]),
            ("anthropic", "", 404, ["/v1/models", API_KEY, "2023-06-01"]),
            ("ollama", "", 404, ["/api/tags", bearer]),
        ]:
            model = {"provider": provider, "endpoint": server.url + path, "model": str(status)}
            model["api_key_env"] = "MODEL_KEY"
            error = self.ask(self.agent(server, primary=model), status="failed")["error"]
            self.assertEqual(listed(error["hint"]), expected)
            if provider in ("openai", "ollama"):
                check = self.node.command("rag", "query", self.pipeline(embeddings=model), "hello")
                self.assertEqual(listed(check.stderr), expected)

    def test_only_openais_default_model_has_changed(self) -> None:
        for provider, expected in {"openai": "gpt-6-luna", "openai_compat": "gpt-4o-mini"}.items():
            model = self.model(["Hello."])
            self.ask(self.agent(model, primary={"provider": provider, "model": None}))
            self.assertEqual(model.requests[0].body["model"], expected)


if __name__ == "__main__":
    unittest.main()
