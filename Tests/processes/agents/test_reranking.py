"""A RAG pipeline reranks through the /rerank API, and a reranker that fails makes the search fail."""

import json
import unittest
from typing import Any

from access_support import AccessCase
from agent_support import NUMBERS
from scripted import Request, Status

COLORS = ["red", "green", "blue", "brown", "black", "white", "grey", "pink"]


def scored(request: Request) -> list[dict[str, Any]]:
    """In the order of the documents. A later color gets a higher score."""
    ranks = [COLORS.index(text.split()[-2]) for text in request.body["documents"]]
    return [{"index": index, "relevance_score": rank / 10} for index, rank in enumerate(ranks)]


def best(request: Request) -> list[dict[str, Any]]:
    return sorted(scored(request), key=lambda each: -each["relevance_score"])[: request.body["top_n"]]


def cohere(request: Request) -> list[Status]:
    return [Status(200, {"id": "07734bd2", "results": best(request), "meta": {"billed_units": {"search_units": 1}}})]


def jina(request: Request) -> list[Status]:
    """vLLM answers in the same way."""
    results = [{**each, "document": {"text": request.body["documents"][each["index"]]}} for each in best(request)]
    return [Status(200, {"model": request.body["model"], "usage": {"total_tokens": 500}, "results": results})]


def llamacpp(request: Request) -> list[Status]:
    """Its scores are logits, and older versions neither sort them nor obey `top_n`."""
    results = [{**each, "relevance_score": each["relevance_score"] * 10 - 9} for each in scored(request)]
    return [Status(200, {"object": "list", "results": results})]


class Reranking(AccessCase):
    def reranked(self, *replies: Any, retrieval: Any = None, path: str = "", **fields: Any) -> str:
        """Applies this test's pipeline with a new reranker. The first call also gives it its documents."""
        self.server, is_new = self.webhook(*replies), not hasattr(self, "docs")
        reranking = {"endpoint": self.server.url + path, "model": "ranker", **fields}
        self.docs = self.pipeline(None if is_new else self.docs, reranking=reranking, retrieval=retrieval)
        for color in COLORS if is_new else []:
            self.ingest(self.docs, f"{color}.md", f"{color} frogs", metadata={"is_dark": color.startswith("b")})
        return self.docs

    def colors(self, pipeline: str, **fields: Any) -> list[str]:
        return [each["content"].split()[0] for each in self.search(pipeline, "red frogs", **fields)]

    def warnings(self, reranking: Any, version: str = "astromesh/v1", **spec: Any) -> list[str]:
        spec = {"embeddings": self.embeddings(), "reranking": reranking, **spec}
        document = {"apiVersion": version, "kind": "RAGPipeline", "metadata": {"name": self.docs}, "spec": spec}
        return self.request("POST", "/v1/definitions", document)["definitions"][0].get("warnings") or []

    def test_each_providers_answer_decides_the_order(self) -> None:
        for provider, reply, given, path in [
            ("cohere", cohere, "", "/v2/rerank"),
            ("jina", jina, "/v1/", "/v1/rerank"),
            ("vllm", jina, "/rerank", "/rerank"),
            ("llamacpp", llamacpp, "", "/v1/rerank"),
        ]:
            with self.subTest(provider):
                docs = self.reranked(reply, provider=provider, path=given)
                self.assertEqual(self.colors(docs), COLORS[:2:-1])
                (request,) = self.server.requests
                self.assertEqual(sorted(request.body.pop("documents")), sorted(f"{c}\n{c} frogs" for c in COLORS))
                self.assertEqual(request.body, {"model": "ranker", "query": "red frogs", "top_n": 5})
                self.assertEqual((request.path, request.headers["Authorization"]), (path, None))

    def test_limits_and_filters_apply_before_the_reranker(self) -> None:
        docs = self.reranked(cohere, top_k=1, retrieval={"top_k": 3})
        self.assertEqual(self.colors(docs, filter={"is_dark": True}), ["black"])
        self.assertEqual([len(self.colors(docs, top_k=limit)) for limit in (None, 2, 7)], [1, 2, 7])
        self.assertEqual(self.colors(docs, filter={"is_dark": "never"}), [])
        self.assertEqual([len(each.body["documents"]) for each in self.server.requests], [3, 3, 3, 7])

    def test_a_failing_or_malformed_reranker_fails_the_search(self) -> None:
        one = {"index": 0, "relevance_score": 1}
        seconds = [one, {"index": 8, "relevance_score": 1}, {"index": -1, "relevance_score": 1}, {"index": 1}]
        bodies = ["<html>", {"data": []}, {"results": [one]}, *({"results": [one, each]} for each in seconds)]
        for reply, cause in [
            (Status(401, {"message": "invalid api token"}), "reranking.api_key_env"),
            (Status(500, {"error": "out of memory"}), "out of memory"),
            (self.gate(), "raise reranking.timeout"),
            *((Status(200, body), "did not return an index") for body in bodies),
        ]:
            with self.subTest(reply):
                docs = self.reranked([reply], top_k=2, max_retries=0, timeout=0.2 if "timeout" in cause else 60)
                error = self.request("POST", "/v1/rag/query", {"pipeline": docs, "query": "frogs"}, status=502)["error"]
                self.assertEqual(error["code"], "reranking_failed")
                self.assertIn(cause, json.dumps(error))
        model = self.model(["unused"])
        agent = self.agent(model, knowledge={"pipeline": docs})
        run = self.ask(agent, "frogs", status="failed")
        self.assertEqual((run["error"]["code"], model.requests), ("reranking_failed", []))
        self.assertIn("the reranker 'ranker'", self.node.command("models", "check", agent).stdout)

    def test_a_passing_failure_is_retried_and_the_cost_is_counted(self) -> None:
        docs = self.reranked([Status(503)], jina, model="priced", price={"input": 1000, "request": 0.25}, top_k=1)
        self.assertEqual(self.colors(docs), ["pink"])

        def counted() -> Any:
            total = self.get("/v1/usage?since=1h&model=priced")["total"]
            return total["tokens_in"] and (total["tokens_in"], total["cost"])

        self.assertEqual(self.node.wait_until("the request is counted", counted, poll=0.2), (500, 0.75))

    def test_knowledge_is_reranked_for_each_search_and_not_again_in_a_retry(self) -> None:
        model = self.model(["In ponds."], [Status(400, {"error": "refused"})], ["Flies."])
        agent = self.agent(model, knowledge={"pipeline": self.reranked(cohere, top_k=1)})
        self.ask(agent, "Where do red frogs live?", session="s")
        run = self.ask(agent, "What do they eat?", session="s", status="failed")
        retry = self.request("POST", f"/v1/runs/{run['id']}/retry", {}, status=202)
        self.assertEqual(self.wait_run(retry["id"])["output"], "Flies.")
        self.assertTrue(model.requests[-1].recalled.endswith("[pink.md]\npink frogs"))
        queries = [each.body["query"] for each in self.server.requests]
        self.assertEqual(queries[1:], ["Where do red frogs live?\nIn ponds.\nWhat do they eat?", "What do they eat?"])

    def test_an_astromesh_file_reranks_only_once_it_names_a_server(self) -> None:
        docs = self.reranked(cohere)
        section = {"enabled": True, "provider": "cross_encoder", "model": "ranker", "top_k": 2}
        (warning,) = self.warnings({**section, "api_key": "literal"})
        self.assertIn("is ignored with all its fields (api_key, enabled, model, provider, top_k)", warning)
        self.assertEqual(self.colors(docs)[0], "red")
        section["endpoint"] = self.server.url
        self.assertIn("is ignored: spec.reranking.top_k must be", self.warnings({**section, "top_k": 0})[0])
        for version in "astromesh/v1", "meshnode/v1":
            for off in {**section, "enabled": False}, {"enabled": False, "model": ""}, {}, False:
                self.assertEqual(self.warnings(off, version), [])
                self.assertEqual(self.colors(docs)[0], "red")
        self.assertEqual(self.server.requests, [])
        (warning,) = self.warnings({**section, "device": "cpu"}, retrieval={"top_k": 20})
        self.assertIn("spec.reranking.device is not supported", warning)
        self.assertEqual(self.colors(docs), ["pink", "grey"])
        self.assertIn("only changes the order of 2 passages", self.warnings(section, retrieval={"top_k": 2})[0])

    def test_a_mistake_in_the_definition_is_refused(self) -> None:
        for reranking, cause in [
            ({"model": "m"}, "spec.reranking.endpoint is missing"),
            ({"provider": "mesh"}, "model"),
            ({"provider": "mesh", "model": "m", "topk": 3}, "did you mean 'top_k'?"),
            ({"provider": "mesh", "model": "m", "price": {"request": -1}}, "must be from 0"),
        ]:
            spec = {"embeddings": self.embeddings(), "reranking": reranking}
            self.assertIn(cause, json.dumps(self.apply_as(None, "RAGPipeline", "refused", spec, 400)))

    def test_a_team_uses_only_its_own_secrets_and_what_an_admin_gave_it(self) -> None:
        team, server, stranger = f"team{next(NUMBERS)}", self.webhook(cohere), self.webhook(cohere)
        key, embeddings, value = self.key("admin", namespace=team), self.embeddings(), "zk-58c1e7a04b9d-rerank"
        self.fetch(key, "PUT", "/v1/secrets/key", {"value": value, "hosts": [server.url.removeprefix("http://")]})

        def apply(caller: str | None, status: int, **fields: Any) -> str:
            spec = {"embeddings": embeddings, "reranking": {"endpoint": server.url, "model": "m", **fields}}
            return json.dumps(self.apply_as(caller, "RAGPipeline", team, spec, status, namespace=team))

        self.assertIn("reranking.api_key_env", apply(key, 403, api_key_env="HOME"))
        self.assertIn("reranking.token", apply(key, 403, token={"command": ["true"]}))
        served = {"embeddings": embeddings, "reranking": {"provider": "mesh", "model": "m"}}
        self.assertIn("the served model 'm'", json.dumps(self.apply_as(key, "RAGPipeline", team, served, 403)))
        self.assertIn("may not be sent to", apply(key, 409, api_key="${secret:key}", endpoint=stranger.url))
        apply(key, 200, api_key="${secret:key}")
        self.fetch(key, "POST", "/v1/rag/ingest", {"pipeline": team, "document": "red frogs"})
        self.fetch(key, "POST", "/v1/rag/query", {"pipeline": team, "query": "frogs"})
        self.assertEqual(server.requests[0].headers["Authorization"], f"Bearer {value}")
        for caller in None, key:
            apply(caller, 200, api_key_env="RERANK_KEY")
        apply(key, 403, api_key_env="RERANK_KEY", endpoint=stranger.url)


if __name__ == "__main__":
    unittest.main()
