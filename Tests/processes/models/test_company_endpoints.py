"""Tokens, headers and prices of models, against stand-ins for Entra, Auth0, Azure, Vertex and Bedrock."""

import json
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from agent_support import API_KEY, agent_tool
from memory_support import MemoryCase
from scripted import Status, echo
from service_mocks import Request, Service, completion, mcp

VERTEX = "/v1/projects/shop/locations/global/endpoints/openapi"


class CompanyEndpoints(MemoryCase):
    def endpoint(self, directory: str, valid: set[str], refusal: int = 401) -> Service:
        def answer(request: Request) -> Any:
            given = request.headers["Authorization"]
            if given not in {f"Bearer {token}" for token in valid} or request.headers["api-key"]:
                return Status(refusal, {"error": {"message": f"{given} has expired"}})
            vectors = {"data": [{"embedding": [1, 0]} for _ in request.body.get("input", ())]}
            routes = {f"{directory}/chat/completions": completion("Hi."), f"{directory}/embeddings": vectors}
            return routes.get(request.path, Status(404))

        return self.enterContext(Service(answer))

    def failure(self, server: Service, **primary: Any) -> str:
        return json.dumps(self.ask(self.agent(server, primary=primary), status="failed")["error"])

    def test_azure_shares_and_renews_an_entra_token_for_chat_and_embeddings(self) -> None:
        valid, scope = set(), "https://cognitiveservices.azure.com/.default"

        def issue(request: Request) -> Any:
            if len(entra.requests) == 1:
                return Status(503)
            if request.body != {"grant_type": "client_credentials", "scope": scope}:
                return Status(400, {"error": "invalid_scope"})
            valid.add(token := f"entra-{len(entra.requests)}")
            return {"access_token": token, "expires_in": 3599}

        entra, azure = self.enterContext(Service(issue)), self.endpoint("/openai/v1", valid)
        oauth = {"token_url": entra.url, "client_id": "mesh", "client_secret_env": "MODEL_KEY", "scope": scope}
        model = {"provider": "azure", "endpoint": azure.url, "model": "m", "oauth": oauth, "headers": {"X-Team": "a"}}
        agent, pipeline = self.agent(azure, primary=model), self.pipeline(embeddings=model)
        self.ask(agent)
        self.ingest(pipeline, "a", "Tea.")
        self.assertEqual(valid, {"entra-2"})
        valid.clear()
        self.ingest(pipeline, "b", "Milk.")
        valid.clear()
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(self.ask, [agent] * 4))
        self.assertEqual(valid, {"entra-4"})
        self.assertEqual({each.headers["X-Team"] for each in azure.requests}, {"a"})
        self.assertIn("invalid_scope", self.failure(azure, oauth={**oauth, "scope": "other"}))

    def test_an_astromesh_file_may_use_these_names_in_another_way(self) -> None:
        model = {"provider": "openai_compat", "endpoint": self.model(echo).url, "model": "m"}
        model |= {"headers": {"Authorization": "Bearer ${KEY}"}, "token": "KEY"}
        rag = {"embeddings": {**model, "input_type": "query"}, "retrieval": {"mode": "mmr"}}
        for kind, spec in (("Agent", {"model": {"primary": model}}), ("RAGPipeline", rag)):
            document = {"apiVersion": "astromesh/v1", "kind": kind, "metadata": {"name": "foreign"}, "spec": spec}
            done = self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(document)))
            self.assertIn("token is ignored", done.stdout + done.stderr)

    def test_vertex_and_bedrock_take_a_commands_token(self) -> None:
        for directory, refusal, lifetime, sent in (
            (VERTEX, 401, "1h", "112"),
            ("/openai/v1", 403, "1h", "112"),
            (VERTEX, 401, 0, "12"),
        ):
            valid, file = set(), Path(self.enterContext(tempfile.TemporaryDirectory()), "token")
            server = self.endpoint(directory, valid, refusal)
            token = {"command": ["cat", str(file)], "lifetime": lifetime}
            agent = self.agent(server, primary={"endpoint": server.url + directory, "token": token})
            for text in "ya29.abcdef1", "ya29.abcdef2":
                file.write_text(text + "\n")
                valid.add(text)
                self.ask(agent)
                valid.clear()
            self.assertEqual("".join(each.headers["Authorization"][-1] for each in server.requests), sent)
            run = self.ask(agent, status="failed")
            self.assertEqual(run["error"]["code"], "model_authentication_failed")
            self.assertNotIn("ya29", json.dumps(run))

    def test_a_failed_command_is_explained_without_its_token(self) -> None:
        server, secret = self.endpoint("/v1", set()), "a1B2c3D4e5F6g7H8i9J0k1"
        for token, cause in [
            ({"command": ["sh", "-c", f"echo {secret} log in first; exit 3"]}, "log in first"),
            ({"command": ["echo", f'{{"accessToken":"{secret}"}}']}, "did not print one token"),
            ({"command": ["sh", "-c", "echo $MODEL_KEY"], "inherit": ["PATH"]}, "did not print one token"),
            ({"command": ["no-such-program"]}, "cannot be started"),
            ({"command": ["sleep", "60"], "timeout": "50ms"}, "token.timeout"),
        ]:
            error = self.failure(server, token=token, max_retries=0)
            self.assertIn(cause, error)
            self.assertNotIn(secret, error)
        self.assertEqual(server.requests, [])

    def test_keys_and_headers(self) -> None:
        bedrock, key = self.endpoint("/openai/v1", {API_KEY}), {"api_key_env": "MODEL_KEY"}
        self.ask(self.agent(bedrock, primary={"endpoint": f"{bedrock.url}/openai/v1", **key}))
        gateway = self.model(echo)
        self.ask(self.agent(gateway, primary={"api_key_header": "X-A", "headers": {"X-B": "${MODEL_KEY}"}, **key}))
        headers = gateway.requests[0].headers
        self.assertEqual([headers[name] for name in ("X-A", "X-B", "Authorization")], [API_KEY, API_KEY, None])
        for primary, cause in [
            ({"headers": {"Authorization": "Bearer a"}}, "would put a secret"),
            ({"token": {"command": ["true"]}, **key}, "cannot be combined"),
        ]:
            definition = json.loads(self.definition("refused", gateway, primary))
            self.assertIn(cause, self.request("POST", "/v1/definitions", definition, status=400)["error"]["message"])

    def test_each_issuer_gets_its_own_name_for_an_mcp_server(self) -> None:
        def issue(request: Request) -> Any:
            if request.path == "/auth0" and "audience" not in request.body:
                return Status(
                    403, {"error": "access_denied", "error_description": "No audience parameter was provided"}
                )
            return {"access_token": "issued-token"}

        issuer, url = self.enterContext(Service(issue)), self.enterContext(Service(mcp)).url + "/mcp"
        for path, given, sent in [
            ("/oauth2/v2.0/token", {"scope": "api://crm/.default"}, {"scope": "api://crm/.default"}),
            ("/auth0", {}, {"resource": url, "audience": url}),
            ("/auth0", {"audience": "crm"}, {"audience": "crm"}),
            ("/other", {"resource": "urn:crm"}, {"resource": "urn:crm"}),
            ("/other", {"resource": False}, {}),
        ]:
            oauth = {"token_url": issuer.url + path, "client_id": "mesh", "client_secret_env": "MODEL_KEY", **given}
            self.use(self.agent_with({"name": "crm", "type": "mcp_http", "url": url, "oauth": oauth}), "look")
            self.assertEqual(issuer.requests[-1].body, {"grant_type": "client_credentials", **sent})

    def test_a_model_that_refuses_to_stream_is_asked_once(self) -> None:
        def answer(request: Request) -> Any:
            if request.body["stream"] or "stream_options" in request.body:
                return Status(400, {"error": {"message": "Your organization must be verified to stream this model."}})
            text = [{"type": "text", "text": "Hi."}]
            return {
                "/v1/chat/completions": completion("Hi."),
                "/v1/responses": {"status": "completed", "output": [{"type": "message", "content": text}]},
                "/v1/messages": {"type": "message", "content": text},
                "/api/chat": {"message": {"content": "Hi."}, "done": True},
            }[request.path]

        server = self.enterContext(Service(answer))
        for provider in "openai", "openai_responses", "anthropic", "ollama":
            server.requests.clear()
            agent = self.agent(server, primary={"provider": provider})
            configured = self.agent(server, primary={"provider": provider, "parameters": {"stream": False}})
            self.assertEqual([self.ask(each)["output"] for each in (agent, agent, configured)], ["Hi."] * 3)
            self.assertEqual([each.body["stream"] for each in server.requests], [True, False, False, False])

    def test_an_unknown_price_differs_from_a_price_of_zero(self) -> None:
        model = self.model(echo)
        unknown, free = self.agent(model), self.agent(model, primary={"price": {"input": 0, "output": 0}})
        parent = self.agent_with(agent_tool(unknown), primary={"price": {"input": 1000, "output": 1000}})
        runs = [self.ask(free), self.ask(unknown), self.ask(parent, '["delegate", {"query": "Hi"}]')]
        self.assertEqual([run.get("unpriced") for run in runs], [None, True, True])
        self.assertRegex(self.succeed(self.node.command("runs", "show", runs[1]["id"])).stdout, r"cost:? +unknown")
        self.assertRegex(self.succeed(self.node.command("runs", "show", runs[2]["id"])).stdout, r"\d \+ unknown")
        self.assertTrue(self.get(f"/v1/runs?agent={parent}")["runs"][0]["unpriced"])
        self.node.wait_until(
            "the usage is counted",
            lambda: {free, unknown, parent} <= {row["agent"] for row in self.get("/v1/usage")["rows"]},
        )
        report = self.succeed(self.node.command("cost")).stdout
        for line in rf"{free} .* 0\.0000\n", rf"{unknown} .* unknown\n", r"total .*\d \+ unknown":
            self.assertRegex(report, line)


if __name__ == "__main__":
    unittest.main()
