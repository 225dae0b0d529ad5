"""Test cases for memory and tools: scripted embeddings, pipelines, and calls of one tool."""

import json
import os
import random
import re
import zlib
from urllib.parse import quote

from agent_support import NUMBERS, AgentCase
from scripted import Call, Status, echo

FILTER_VALUES = ["7", 7, 1, True, "true", False, 0, "acme", "Acme", "acme ", "", "o'x\"%\\", "é"]


def seeds(variable, count):
    """The first `count` seeds, unless the variable has FIRST:COUNT."""
    first, count = map(int, os.environ.get(variable, f"0:{count}").split(":"))
    return range(first, first + count)


def passes(document, wanted):
    """The meaning of a filter. As JSON, 1 differs from true."""
    listed = {key: values if isinstance(values, list) else [values] for key, values in wanted.items()}
    return all(key in document and json.dumps(document[key]) in map(json.dumps, listed[key]) for key in listed)


def word_vector(text):
    """Texts are similar if they share words."""
    vector = [0.001] * 64
    for word in re.findall(r"[a-z]+", text.lower()):
        vector[zlib.crc32(word.encode()) % 64] += 1
    return vector


def embed(request):
    vectors = [word_vector(text) for text in request.body.get("input") or request.body["inputs"]]
    bodies = {
        "/v1/embeddings": {"data": [{"index": index, "embedding": each} for index, each in enumerate(vectors)][::-1]},
        "/api/embed": {"embeddings": vectors},
        "/embed": vectors,
    }
    return [Status(200, bodies[request.path])]


def call_or_echo(request):
    """A model that makes the call which the user's message spells as JSON, and then repeats the result."""
    message = request.body["messages"][-1]
    return [Call(*json.loads(message["content"]))] if message["role"] == "user" else echo(request)


class MemoryCase(AgentCase):
    def embeddings(self, provider="openai_compat"):
        return {"provider": provider, "endpoint": self.webhook(embed).url, "model": "words"}

    def pipeline(self, name=None, **spec):
        name = name or f"docs_{next(NUMBERS)}"
        spec = {"embeddings": self.embeddings(), **spec}
        document = {"apiVersion": "meshnode/v1", "kind": "RAGPipeline", "metadata": {"name": name}, "spec": spec}
        self.request("POST", "/v1/definitions", document)
        for node in self.nodes:
            node.wait_until(name, lambda node=node: node.request("GET", f"/v1/rag/pipelines/{name}").status == 200)
        return name

    def ingest(self, pipeline, source, document, status=200, **fields):
        body = {"pipeline": pipeline, "source": source, "document": document, **fields}
        return self.request("POST", "/v1/rag/ingest", body, status=status)

    def search(self, pipeline, query, node=None, **fields):
        body = {"pipeline": pipeline, "query": query, **fields}
        return self.request("POST", "/v1/rag/query", body, node=node)["results"]

    def erase(self, user, **options):
        return self.request("DELETE", f"/v1/users/{quote(user, safe='')}", **options)

    def agent_with(self, *tools, **spec):
        self.tool_model = self.model(call_or_echo)
        return self.agent(self.tool_model, tools=tools, **spec)

    def use(self, agent, tool, session=None, **arguments):
        """What the model gets as the result of one call."""
        return self.ask(agent, json.dumps([tool, arguments]), session=session)["output"].removeprefix("re: ")

    def check_filters(self, store):
        """Compares generated filters with `passes`, while documents change. FILTER_SEEDS=FIRST:COUNT tries others."""
        for seed in seeds("FILTER_SEEDS", 3):
            draw, documents = random.Random(seed), {}
            retrieval = {} if store else {"mode": ("hybrid", "words", "vectors")[seed % 3]}
            name = self.pipeline(vector_store=store, retrieval=retrieval)
            values = {key: draw.sample(FILTER_VALUES, 3) for key in ("customer", "year", "is-open", "tags")}
            values["source"] = [f"d{number}" for number in range(12)]
            for turn in range(50):
                if turn < 12 or draw.random() < 0.2:
                    metadata = {key: draw.choice(each) for key, each in values.items() if draw.random() < 0.8}
                    if draw.random() < 0.3:
                        metadata["tags"] = draw.choice([values["tags"], {"a": values["tags"][0]}, None, 7.5])
                    source = values["source"][turn % 12]
                    self.ingest(name, source, "contract" + " frog" * draw.randrange(4), metadata=metadata)
                    documents[source] = {**metadata, "source": source}
                    continue
                wanted = {}
                for key in draw.sample(list(values), draw.choice([0, 1, 1, 1, 2, 2, 3])):
                    pool = values[key] if draw.random() < 0.8 else FILTER_VALUES
                    wanted[key] = draw.choices(pool, k=draw.randrange(4)) if draw.random() < 0.5 else draw.choice(pool)
                expected = sorted(source for source, document in documents.items() if passes(document, wanted))
                everything, best = (
                    sorted(each["source"] for each in self.search(name, "contract frog", filter=wanted, top_k=limit))
                    for limit in (100, 2)
                )
                note = f"FILTER_SEEDS={seed}:1 {wanted} among {documents}"
                self.assertEqual(everything, expected, note)
                self.assertLessEqual(set(best), set(expected), note)
                # Qdrant also matches a list that contains the value, and the node drops those after the limit.
                if not (store.get("backend") == "qdrant" and "tags" in wanted):
                    self.assertEqual(len(best), min(2, len(expected)), note)
            self.request("DELETE", f"/v1/rag/pipelines/{name}/documents", status=204)

    def check_vector_store(self, store):
        """What every backend must do, for a pipeline and for semantic memory in one collection."""
        name = self.pipeline(vector_store=store, chunking={"chunk_size": 24, "overlap": 0})
        self.assertEqual(self.search(name, "anything"), [])
        text = "red apples grow here\n\nblue whales swim deep"
        self.assertEqual(self.ingest(name, "a.md", text, metadata={"year": 2020})["chunks"], 2)
        self.ingest(name, "b.md", "green frogs jump")
        # An external store has the document's name in each vector.
        best = self.search(name, ("a " if store else "") + "blue whales swim deep")[0]
        self.assertAlmostEqual(best.pop("score"), 1, places=3)
        expected = {"content": "blue whales swim deep", "source": "a.md", "chunk": 1, "metadata": {"year": 2020}}
        self.assertEqual(best, expected)
        self.assertFalse(self.ingest(name, "a.md", text, metadata={"year": 2020})["changed"])
        listed = self.get(f"/v1/rag/pipelines/{name}/documents")["documents"]
        self.assertEqual([each["source"] for each in listed], ["a.md", "b.md"])
        self.ingest(name, "a.md", "red pears")
        self.assertEqual([each["content"] for each in self.search(name, "red")], ["red pears", "green frogs jump"])
        self.request("DELETE", f"/v1/rag/pipelines/{name}/documents?source=a.md", status=204)

        model = self.model(["Noted."])
        semantic = {**store, "embeddings": self.embeddings(), "similarity_threshold": 0.4}
        agent = self.agent(model, memory={"semantic": semantic})
        self.ask(agent, "my frogs are green", session="first")
        self.ask(agent, "are my frogs green", session="second")
        self.assertEqual(model.requests[1].recalled, "")
        self.agent(model, name=agent, memory={"semantic": {**semantic, "scope": "agent"}})
        self.ask(agent, "are my frogs green", session="third")
        self.assertIn("\n- User: my frogs are green", model.requests[2].recalled)
        ann, bob = f"ann{next(NUMBERS)}", f"bob{next(NUMBERS)}"
        for user in (ann, bob):
            self.ask(agent, f"green frogs of {user}", user=user)
            self.assertEqual(model.requests[-1].recalled, "")
        self.erase(ann)
        found = [self.get(f"/v1/memory/{agent}/semantic?query=frogs&user={user}")["results"] for user in (ann, bob)]
        self.assertEqual([[each["metadata"] for each in results] for results in found], [[], [{}, {}]])
        self.request("DELETE", f"/v1/memory/{agent}/semantic", status=204)
        self.assertEqual(self.get(f"/v1/memory/{agent}/semantic?query=frogs")["results"], [])
        self.assertEqual([each["source"] for each in self.search(name, "red")], ["b.md"])

        spec = {"vector_store": store, "embeddings": {**self.embeddings(), "model": "other"}}
        self.pipeline(name, **spec)
        error = self.request("POST", "/v1/rag/query", {"pipeline": name, "query": "frogs"}, status=502)["error"]
        self.assertIn("holds vectors of 'words'", error["message"])
        self.assertIn(f"meshnode rag remove {name} --all", error["hint"])
        self.ingest(name, "b.md", "green frogs jump")
        self.assertEqual([each["source"] for each in self.search(name, "frogs")], ["b.md"])
        self.assertEqual([self.ingest(name, "b.md", "")["changed"] for _ in range(2)], [True, False])
