"""Conversational, semantic and episodic memory, and RAG, with scripted models and embeddings."""

import json
import math
import tempfile
from pathlib import Path

from memory_support import MemoryCase, embed
from scripted import Handler, Request, Status, echo
from support import wait_until

INDEX_TYPES = {str: "keyword", int: "integer", bool: "bool"}


class QdrantHandler(Handler):
    """The routes of Qdrant's documented REST API that the mesh uses, for one collection in strict mode."""

    def answer(self):
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        self.server.requests.append(Request(self.path, self.headers, body))
        route = (self.command, self.path.removeprefix("/collections/notes"))
        if route == ("PUT", "") and body["vectors"] == {"size": 64, "distance": "Cosine"}:
            self.server.points, self.server.indexed = {}, {}
        elif not hasattr(self.server, "points"):
            return self.send_status(Status(404, {"status": {"error": "Collection `notes` doesn't exist!"}}))
        points, result = self.server.points, True
        conditions = [each for listed in body.get("filter", {}).values() for each in listed]
        needed = {(each["key"], INDEX_TYPES[type(each["match"]["value"])]) for each in conditions}
        if missing := needed - self.server.indexed.items():
            error = f'Bad request: Index required but not found for "{min(missing)[0]}"'
            return self.send_status(Status(400, {"status": {"error": error}}))
        if route == ("PUT", "/index?wait=true"):
            self.server.indexed[body["field_name"]] = body["field_schema"]
        elif route == ("PUT", "/points?wait=true"):
            points.update({point["id"]: point for point in body["points"]})
        elif route == ("POST", "/points/delete?wait=true"):
            for point in self.matching(body["filter"]):
                del points[point["id"]]
        elif route == ("POST", "/points/scroll"):
            result = {"points": self.matching(body["filter"]), "next_page_offset": None}
        elif route == ("POST", "/points/query"):
            found = [
                {**point, "score": math.fsum(a * b for a, b in zip(point["vector"], body["query"], strict=True))}
                for point in self.matching(body["filter"])
            ]
            result = {"points": sorted(found, key=lambda point: -point["score"])[: body["limit"]]}
        return self.send_status(Status(200, {"status": "ok", "result": result}))

    def matching(self, conditions):
        def has(stored, wanted):
            return json.dumps(wanted) in map(json.dumps, stored if isinstance(stored, list) else [stored])

        def holds(point, kind):
            return [has(point["payload"].get(each["key"]), each["match"]["value"]) for each in conditions.get(kind, [])]

        return [
            each
            for each in self.server.points.values()
            if all(holds(each, "must")) and not any(holds(each, "must_not"))
        ]

    do_GET = do_POST = do_PUT = answer


class Memory(MemoryCase):
    def test_the_mesh_as_vector_store(self):
        self.check_vector_store({})

    def test_qdrant_as_vector_store(self):
        server = self.serve(QdrantHandler, [])
        self.check_vector_store(
            {"backend": "qdrant", "url": server.url, "collection": "notes", "api_key_env": "MODEL_KEY"}
        )
        self.assertTrue(all(request.headers["api-key"] for request in server.requests))
        self.request("PUT", "/v1/secrets/store", {"value": "zk-store-41d7c09e", "hosts": [server.url]})
        store = {"backend": "qdrant", "url": server.url, "collection": "notes", "api_key": "${secret:store}"}
        self.ingest(self.pipeline(vector_store=store), "a", "words")
        self.assertEqual(server.requests[-1].headers["api-key"], "zk-store-41d7c09e")

    def test_filters_in_qdrant(self):
        self.check_filters({"backend": "qdrant", "url": self.serve(QdrantHandler, []).url, "collection": "notes"})

    def test_a_repeated_erasure_finishes_what_a_failing_store_has_left(self):
        server = self.serve(QdrantHandler, [])
        semantic = {"backend": "qdrant", "url": server.url, "collection": "notes", "embeddings": self.embeddings()}
        model = self.model(["Noted."])
        agent = self.agent(model, memory={"semantic": semantic})
        self.ask(agent, "passport", session="s", user="cat")
        self.agent(model, name=agent, memory={"semantic": {**semantic, "url": self.webhook([Status(500)]).url}})
        self.assertEqual(self.erase("cat", status=502)["error"]["code"], "store_failed")
        self.assertEqual((self.get("/v1/runs?user=cat")["runs"], len(server.points)), ([], 2))
        self.agent(model, name=agent, memory={"semantic": semantic})
        self.assertEqual((self.erase("cat")["sessions"], server.points), (1, {}))

        self.ask(agent, "passport", user="cat")
        self.agent(model, name=agent)
        self.assertIn("no longer names the external store", self.erase("cat")["warnings"][0])

    def test_a_summary_replaces_older_turns(self):
        def reply(request):
            summarizes = any(text.startswith("Summarize") for text in request.contents("system"))
            lines = request.contents("user")[0].partition("\n</conversation>")[0].splitlines()[1:]
            return ["S(" + "|".join(lines) + ")"] if summarizes else ["ok"]

        model = self.model(reply)
        agent = self.agent(
            model, memory={"conversational": {"strategy": "summary", "keep_turns": 2, "summarize_after": 4}}
        )
        for number in range(6):
            self.ask(agent, f"q{number}", session="s")
        first = "S(user: q0|assistant: ok|user: q1|assistant: ok)"
        self.assertEqual(len(model.requests), 8)
        self.assertEqual(model.requests[5].contents("user"), ["q2", "q3", "q4"])
        self.assertIn(first, model.requests[5].contents("system")[0])
        self.assertEqual(model.requests[7].contents("user"), ["q4", "q5"])
        self.assertIn(
            f"S(Summary so far: {first}|user: q2|assistant: ok|user: q3|", model.requests[7].contents("system")[0]
        )
        history = self.get(f"/v1/memory/{agent}/history/s?limit=2")["history"]
        self.assertEqual(history, [{"role": "user", "content": "q5"}, {"role": "assistant", "content": "ok"}])

    def test_a_token_budget_keeps_the_last_whole_exchanges(self):
        model = self.model(["ok"])
        agent = self.agent(model, memory={"conversational": {"strategy": "token_budget", "max_tokens": 25}})
        for letter in "abcd":
            self.ask(agent, letter * 40, session="s")
        self.assertEqual([text[0] for text in model.requests[-1].contents("user")], ["b", "c", "d"])

    def test_a_session_expires_with_its_episodes(self):
        agent = self.agent(self.model(echo), memory={"conversational": {"ttl": "300ms"}, "episodic": {}})
        self.ask(agent, session="s")
        wait_until("the session ends", lambda: self.node.request("GET", f"/v1/agents/{agent}/sessions/s").status == 404)
        wait_until("its episodes end", lambda: not self.get(f"/v1/memory/{agent}/episodic?session=s")["episodes"])
        wait_until("the agent's log has none", lambda: not self.get(f"/v1/memory/{agent}/episodic")["episodes"])

    def test_episodes_for_all_sessions_outlast_an_expired_one(self):
        model = self.model(["Noted."])
        agent = self.agent(model, memory={"conversational": {"ttl": "300ms"}, "episodic": {"scope": "agent"}})
        self.ask(agent, "first", session="s")
        wait_until("its own copy ends", lambda: not self.get(f"/v1/memory/{agent}/episodic?session=s")["episodes"])
        self.ask(agent, "second", session="t")
        self.assertIn("completed: first", model.requests[1].recalled)

    def test_episodes_are_recalled_and_can_be_queried(self):
        model = self.model(["one"], [Status(400, "no")], ["three"])
        agent = self.agent(model, memory={"episodic": {}})
        self.ask(agent, "first", session="a")
        self.ask(agent, "second", session="b", status="failed")
        self.ask(agent, "third", session="a")
        self.assertRegex(model.requests[2].recalled, r"completed: first -> one$")

        def inputs(query):
            return [each["input"] for each in self.get(f"/v1/memory/{agent}/episodic?{query}")["episodes"]]

        self.assertEqual(inputs(""), ["third", "second", "first"])
        self.assertEqual(
            [inputs("type=failed"), inputs("text=ONE&session=a"), inputs("since=2999")], [["second"], ["first"], []]
        )
        self.assertEqual(inputs(f"before={self.get(f'/v1/memory/{agent}/episodic?limit=2')['next']}"), ["first"])

    def test_a_session_scope_hides_other_sessions(self):
        model = self.model(["ok"])
        semantic = {"embeddings": self.embeddings("ollama"), "scope": "session"}
        prompts = {"system": "{{ memory.semantic | map(attribute='content') | join }}."}
        agent = self.agent(model, memory={"semantic": semantic}, prompts=prompts)
        for session in "aba":
            self.ask(agent, "my pin is very secret", session=session)
        systems = [request.contents("system")[0] for request in model.requests]
        self.assertEqual(systems, [".", ".", "User: my pin is very secret."])

    def test_a_failing_embedding_model_is_named(self):
        embeddings = {"provider": "openai_compat", "endpoint": self.webhook(["[]"]).url, "model": "broken"}
        agent = self.agent(self.model(echo), memory={"semantic": {"embeddings": embeddings}})
        error = self.ask(agent, session="s", status="failed")["error"]
        self.assertEqual(error["code"], "embedding_failed")
        self.assertIn("'broken'", error["message"])

    def test_rag_from_files_to_a_tool_and_a_prompt(self):
        name = self.pipeline(embeddings=self.embeddings("hf"), retrieval={"top_k": 1})
        directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (directory / "sub").mkdir()
        (directory / "sub/whales.md").write_text("Blue whales swim deep.")
        (directory / "frogs.md").write_text("Green frogs jump.")
        (directory / "image.png").write_bytes(b"\x89PNG\0\0")
        first = self.node.command("rag", "ingest", name, str(directory))
        self.assertEqual((first.returncode, first.stdout), (0, "Ingested 2 of 3 files, with 2 chunks.\n"), first.stderr)
        self.assertIn("image.png: skipped: it is not text", first.stderr)
        self.assertEqual(self.node.command("rag", "ingest", name, str(directory)).stderr.count("unchanged"), 2)
        self.assertEqual(self.node.command("rag", "ingest", name, str(directory / "image.png")).returncode, 1)
        self.assertIn("sub/whales.md, chunk 0", self.node.command("rag", "query", name, "whales").stdout)
        self.assertIn("not text", self.ingest(name, "x", "a\0b", status=400)["error"]["message"])

        agent = self.agent_with({"name": "docs", "type": "rag", "pipeline": name}, knowledge={"pipeline": name})
        self.assertEqual(json.loads(self.use(agent, "docs", query="green frogs"))[0]["source"], f"{directory}/frogs.md")
        self.assertIn("frogs.md]\nGreen frogs jump.", self.tool_model.requests[0].recalled)
        self.assertEqual(self.node.command("rag", "remove", name, "--all").returncode, 0)
        self.assertEqual(self.search(name, "whales"), [])

    def test_words_find_what_the_model_cannot_see(self):
        def blind(request):
            vectors = [[1, 0] if "where" in text else [0.8, 0.6] for text in request.body["input"]]
            return [Status(200, {"embeddings": vectors})]

        spec = {"embeddings": {"endpoint": self.webhook(blind).url}}
        spec["chunking"] = {"strategy": "fixed", "chunk_size": 32, "overlap": 0}
        name = self.pipeline(**spec)
        wanted = {
            "A-10293": "see /orders/A-10293.pdf",
            "b10293": "B\u201110293",
            "\uff23-10293": "订单C-10293已发货",
            "1.2.30": "version 1.2.30",
            "max_turns": "set max_turns",
            "退款政策": "我们的退款政策是三十天",
            "คืนเงิน": "นโยบายการคืนเงินของเรา",
            "환불": "환불은 언제나",
            "MÜLLER": "Mu\u0308ller",
        }
        others = [f"where order A-{n} is" for n in range(300)] + ["version 30.2.1", "turns max"]
        for source, texts in {"others": others, "wanted": wanted.values()}.items():
            self.ingest(name, source, "".join(text.ljust(32) for text in texts))

        def found(query):
            return {each["content"]: round(each["score"], 3) for each in self.search(name, query)}

        for query, text in wanted.items():
            self.assertEqual(next(iter(found(query))), text)
            self.assertEqual(found(f"where is {query}?").get(text), 0.8, query)
        for retrieval in ({"mode": "vectors"}, {"similarity_threshold": 0.9}):
            self.pipeline(name, **spec, retrieval=retrieval)
            self.assertEqual(list(found("where is A-10293?").values()), [1] * 5)
        self.pipeline(name, **spec, retrieval={"mode": "words"})
        self.ingest(name, "wanted", "D-10293")
        self.assertEqual([list(found("10293")), list(found("?"))], [["D-10293"], []])

    def test_queries_and_documents_are_embedded_differently(self):
        server = self.webhook(embed)
        embeddings = {"provider": "openai_compat", "endpoint": server.url, "model": "words"}
        name = self.pipeline(embeddings=embeddings)
        self.ingest(name, "a", "frogs")
        embeddings["prefix"] = {"query": "q: ", "document": "d: "}
        embeddings["input_type"] = {"query": "query", "document": "passage"}
        self.pipeline(name, embeddings=embeddings)
        self.ingest(name, "a", "frogs")
        self.assertEqual(self.search(name, "toads")[0]["content"], "frogs")
        sent = [(*each.body["input"], each.body.get("input_type")) for each in server.requests]
        self.assertEqual(sent, [("frogs", None), ("d: frogs", "passage"), ("q: toads", "query")])
        store = {"backend": "qdrant", "url": server.url}
        for field, spec in {
            "input_type": {"embeddings": {**embeddings, "provider": "ollama"}},
            "mode": {"embeddings": embeddings, "vector_store": store, "retrieval": {"mode": "hybrid"}},
        }.items():
            document = {"apiVersion": "meshnode/v1", "metadata": {"name": "no"}, "spec": spec}
            refusal = self.request("POST", "/v1/rag/pipelines", document, status=400)
            self.assertIn(field, refusal["error"]["message"])

    def test_a_pipeline_is_created_replaced_and_deleted_over_rest(self):
        path = "/v1/rag/pipelines/manual"
        document = {"metadata": {"name": "manual"}, "spec": {"embeddings": self.embeddings()}}
        self.request("PUT", path, document, status=404)
        self.request("POST", "/v1/rag/pipelines", {**document, "kind": "Agent"}, status=400)
        self.assertEqual(self.request("POST", "/v1/rag/pipelines", document, status=201)["status"], "created")
        self.request("POST", "/v1/rag/pipelines", document, status=409)
        document["spec"]["retrieval"] = {"top_k": 2}
        self.request("PUT", path, {**document, "metadata": {"name": "other"}}, status=400)
        self.request("PUT", path, document)
        self.assertEqual(self.request("GET", path)["spec"]["retrieval"], {"top_k": 2})
        self.request("DELETE", path)
        self.request("GET", path, status=404)

    def test_vectors_survive_a_crash(self):
        name = self.pipeline()
        self.ingest(name, "a", "old words")
        self.ingest(name, "a", "new words")
        self.mesh.restart([self.node])
        self.assertEqual([each["content"] for each in self.search(name, "words")], ["new words"])
