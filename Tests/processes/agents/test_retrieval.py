"""Searches that follow a conversation, names of files, filters, encodings, and embedding requests."""

import json
import unittest
from typing import Any
from urllib.parse import urlencode

from agent_support import NUMBERS
from document_case import DocumentCase
from memory_support import MemoryCase, embed
from scripted import Request, Status, echo
from sdk_support import start_worker

# isort: split
from meshnode import SyncClient

# `word_vector` confuses none of them with another word of these tests.
HOTELS = ["Belvedere", "Grand", "Hilltop", "Imperial", "Lido", "Majestic"]
PASTED = "Our team met on Monday to plan next quarter, and everybody agreed that more planning would help. " * 20
WORKER = """
from meshnode import Context, Mesh

mesh = Mesh()

@mesh.agent
async def finder(pipeline: str, ctx: Context) -> list[str]:
    return [each.source for each in await ctx.search(pipeline, "contract", filter=ctx.context["filter"])]
"""


class Conversations(MemoryCase):
    def setUp(self) -> None:
        self.embedder, self.chat = self.webhook(embed), self.model(["See above."])
        self.docs = self.pipeline(embeddings={"provider": "openai_compat", "endpoint": self.embedder.url, "model": "w"})

    def hotels(self, **spec: Any) -> str:
        for number, name in enumerate(HOTELS):
            self.ingest(self.docs, f"a{number}", f"Hotel {name} has {20 + number} rooms.")
            self.ingest(self.docs, f"b{number}", f"Breakfast at {name} starts at {5 + number}.")
        self.ingest(self.docs, "c", "Ferry tickets are sold on board.")
        return self.agent(self.chat, knowledge={"pipeline": self.docs, "top_k": 2}, **spec)

    def recalled(self, agent: str, text: str, **fields: Any) -> str:
        """A run must take one request of each model."""
        before = len(self.embedder.requests), len(self.chat.requests)
        self.ask(agent, text, **fields)
        self.assertEqual((len(self.embedder.requests) - 1, len(self.chat.requests) - 1), before)
        return self.chat.requests[-1].recalled

    def test_a_follow_up_question_finds_its_passage_and_a_new_topic_its_own(self) -> None:
        agent = self.hotels()
        for number, name in enumerate(HOTELS):
            self.recalled(agent, f"How many rooms has {name}?", session=name)
            if number % 2:
                self.recalled(agent, "Thanks!", session=name)
            self.assertIn(f"Breakfast at {name}", self.recalled(agent, "When is breakfast there?", session=name))
        self.assertIn("Ferry tickets", self.recalled(agent, "Where are ferry tickets sold?", session=HOTELS[0]))

        for name in HOTELS[-2:]:
            texts = {"user": f"How many rooms has {name}?", "assistant": "Many."}
            messages = [{"role": role, "content": text} for role, text in texts.items()]
            messages.append({"role": "user", "content": "When is breakfast there?"})
            self.request("POST", "/v1/chat/completions", {"model": agent, "messages": messages})
            self.assertIn(f"Breakfast at {name}", self.chat.requests[-1].recalled)

    def test_a_question_is_found_above_and_below_a_long_text(self) -> None:
        agent = self.hotels()
        for name, form in zip(HOTELS, ["{1}\n{0}", "{1}{0}\n\nThanks,\nAnn", "{0}\n{1}", "{1}{1}{1}{0}"], strict=False):
            with self.subTest(form):
                text = form.format(f"When is breakfast at {name}?", PASTED)
                self.assertIn(f"Breakfast at {name}", self.recalled(agent, text))
        self.assertIn("Ferry tickets", self.recalled(agent, PASTED + "Tell me where ferry tickets are sold."))

    def test_semantic_memory_finds_a_question_below_a_long_text(self) -> None:
        semantic = {"embeddings": self.embeddings(), "similarity_threshold": 0.6, "scope": "agent"}
        agent = self.agent(self.chat, memory={"semantic": semantic})
        self.ask(agent, "my parrot is called Kiwi")
        self.ask(agent, PASTED + "What is my parrot called?")
        self.assertIn("Kiwi", self.chat.requests[-1].recalled)

    def test_the_names_of_files_and_directories_are_searched_in_every_mode(self) -> None:
        sources = [
            f"/srv/{city}/{name}.md" for city in ("oslo", "turin") for name in ("Aurora", "corona_notes", "El-Faro")
        ]
        for mode in "hybrid", "words", "vectors":
            docs = self.pipeline(retrieval={"mode": mode})
            for source in sources:
                self.ingest(docs, source, "Breakfast starts at seven.")
            for query, index in {"Aurora in Turin": 3, "Corona in Oslo": 1, "El Faro in Turin": 5}.items():
                with self.subTest(mode, query=query):
                    best = self.search(docs, f"Breakfast at {query}")[0]
                    self.assertEqual((best["source"], best["content"]), (sources[index], "Breakfast starts at seven."))


class Filters(DocumentCase):
    def setUp(self) -> None:
        self.docs = self.pipeline()
        for source in "ann-2025", "ann-2026", "bob-2026":
            customer, year = source.split("-")
            self.ingest(self.docs, source, f"contract {source}", metadata={"customer": customer, "year": int(year)})

    def found(self, agent: str, tool: str, arguments: dict[str, Any], **fields: Any) -> list[str]:
        output = self.ask(agent, json.dumps([tool, {"query": "contract", **arguments}]), **fields)["output"]
        return sorted(each["source"] for each in json.loads(output.removeprefix("re: ")))

    def test_generated_filters_find_exactly_their_documents(self) -> None:
        self.check_filters({})

    def test_a_filter_that_cannot_be_obeyed_is_refused(self) -> None:
        wrong = ["ann", {"year": {"$gt": 1}}, {"customer": None}, {"year": 1.5}, {"a.b": 1}, {"meshnode_user": "a"}]
        wrong.append({"a": list(range(6)), "b": list(range(6))})
        bodies = [{"filter": each} for each in wrong]
        for body in bodies + [{name: {"customer": "ann"}} for name in ("filters", "where", "metadata")]:
            with self.subTest(body):
                self.request("POST", "/v1/rag/query", {"pipeline": self.docs, "query": "a", **body}, status=400)
        for each in [*wrong, {"customer": "{{ user"}, {}, None]:
            definition = self.definition("refused", self.model(echo), knowledge={"pipeline": self.docs, "filter": each})
            error = self.request("POST", "/v1/definitions", json.loads(definition), status=400)["error"]
            self.assertIn("knowledge.filter", error["message"])

    def test_knowledge_is_limited_to_the_runs_user_or_context(self) -> None:
        model = self.model(["Yes."])
        by_user, by_context = (
            self.agent(model, knowledge={"pipeline": self.docs, "filter": {"customer": template, "year": 2026}})
            for template in ("{{ user }}", "{{ account }}")
        )
        for agent, text, fields, sources in [
            (by_user, "contract bob", {"user": "ann"}, ["ann-2026"]),
            (by_user, "contract", {"user": "ann", "context": {"user": "bob"}}, ["ann-2026"]),
            (by_user, "contract", {"user": "cat"}, []),
            (by_context, {"query": "contract", "account": "ann"}, {"context": {"account": "bob"}}, ["bob-2026"]),
            (by_context, "contract", {"context": {"account": "{{ 'bob' }}"}}, []),
        ]:
            with self.subTest(text, **fields):
                run = self.ask(agent, text, **fields)
                self.assertEqual([each["source"] for each in run.get("sources") or []], sources)
                self.assertEqual(model.requests[-1].recalled.count("contract "), len(sources))
        asked = len(model.requests)
        for agent, text, fields in [
            (by_user, "contract", {"context": {"user": "bob"}}),
            (by_context, {"query": "contract", "account": "bob"}, {}),
        ]:
            self.assertIn("has no value", self.ask(agent, text, status="failed", **fields)["error"]["message"])
        self.assertEqual(len(model.requests), asked)

    def test_tools_keep_to_their_own_filter_and_that_of_knowledge(self) -> None:
        parameters = {"query": {"type": "string"}, "filter": {"type": "object"}}
        recent = {"name": "recent", "type": "rag", "pipeline": self.docs, "filter": {"year": 2026}}
        free = {"name": "free", "type": "rag", "pipeline": self.docs, "parameters": parameters}
        self.assertEqual(self.found(self.agent_with(recent), "recent", {}), ["ann-2026", "bob-2026"])
        builtins = [{"name": name, "type": "builtin"} for name in ("rag_query", "rag_ingest")]
        knowledge = {"pipeline": self.docs, "filter": {"customer": "{{ user }}"}}
        agent = self.agent_with(recent, free, *builtins, knowledge=knowledge)
        for tool, arguments, sources in [
            ("recent", {}, ["ann-2026"]),
            ("rag_query", {}, ["ann-2025", "ann-2026"]),
            ("free", {"filter": {"year": 2025}}, ["ann-2025"]),
            ("free", {"filter": {"customer": "bob"}}, []),
        ]:
            self.assertEqual(self.found(agent, tool, arguments, user="ann"), sources)

        for user in "cat", "dan":
            call = ["rag_ingest", {"document": "contract draft", "metadata": {"customer": "bob"}}]
            self.ask(agent, json.dumps(call), user=user)
        counts = [len(self.found(agent, "rag_query", {}, user=user)) for user in ("bob", "cat", "dan")]
        self.assertEqual(counts, [1, 1, 1])

    def test_a_document_that_a_model_adds_must_have_one_of_the_filters_values(self) -> None:
        config = {"pipeline": self.docs, "filter": {"year": [2027, 2028]}}
        agent = self.agent_with({"name": "rag_ingest", "type": "builtin", "config": config})
        for metadata in {}, {"year": 2026}:
            self.assertRegex(self.use(agent, "rag_ingest", document="draft", metadata=metadata), "^Error.*year")
        self.use(agent, "rag_ingest", document="draft", metadata={"year": 2028})
        found = [each["metadata"] for each in self.search(self.docs, "draft") if each["content"] == "draft"]
        self.assertEqual(found, [{"year": 2028}])

    def test_an_astromesh_file_with_another_kind_of_filter_loads_and_finds_nothing(self) -> None:
        model, knowledge = self.model(["Yes."]), {"pipeline": self.docs, "filter": {"year": {"$gt": 2025}}}
        definition = self.definition("foreign", model, knowledge=knowledge).replace("meshnode/v1", "astromesh/v1")
        self.assertIn("every search fail", self.succeed(self.node.command("apply", "-f", "-", input=definition)).stderr)
        self.ask("foreign", "contract", status="failed")
        self.assertEqual(model.requests, [])

    def test_the_command_line_and_the_sdk_give_files_metadata_and_search_by_it(self) -> None:
        root = self.directory({"kb/a.md": b"contract a", "b.md": b"contract b"})
        self.rag(root, "sync", self.docs, "kb", "--metadata", "customer=cat")
        self.rag(root, "sync", self.docs, "kb", "--metadata", "customer=dan")
        (root / "kb/a.md").write_text("contract a, changed")
        self.rag(root, "sync", self.docs, "kb")
        for customers, sources in ((["cat"], []), (["bob", "dan"], ["bob-2026", "kb/a.md"])):
            flags = [f"--filter=customer={each}" for each in customers]
            results = json.loads(self.rag(root, "query", self.docs, "contract", *flags, "-o", "json").stdout)["results"]
            self.assertEqual(sorted(each["source"] for each in results), sources)
        with SyncClient(data=self.node.data) as client:
            client.ingest(self.docs, root / "b.md", source="b", metadata={"year": 2025, "a": "b&c+d"})
            found = client.search(self.docs, "contract", filter={"year": 2025, "a": "b&c+d"})
        self.assertEqual([each.source for each in found], ["b"])

        (self.mesh.folder / "finder.py").write_text(WORKER)
        start_worker(self.mesh, self.nodes, "finder.py")
        for delivery in "durable", "ephemeral":
            body = {"input": self.docs, "context": {"filter": {"customer": ["bob", "eve"]}}}
            run = self.post_run("finder", body, headers={"Meshnode-Delivery": delivery})
            self.assertEqual(run["output"], ["bob-2026"], run)


class Encodings(DocumentCase):
    TEXTS = (("windows-1250", "Zażółć gęślą jaźń"), ("shift_jis", "Order of 山田"), ("koi8-r", "Заказ не пришёл " * 4))

    def put(self, docs: str, content: bytes, status: int = 200, source: str = "a.txt", **query: str) -> dict[str, Any]:
        path = f"/v1/rag/pipelines/{docs}/documents?{urlencode({'source': source, **query})}"
        response = self.node.request("PUT", path, content)
        self.assertEqual(response.status, status, response.body)
        return response.json

    def test_a_document_is_read_in_the_named_encoding_unless_it_has_a_byte_order_mark(self) -> None:
        docs = self.pipeline()
        for encoding, text in (*self.TEXTS, ("iso-2022-jp", "山田")):
            for saved in encoding, "utf-8-sig", "utf-16":
                with self.subTest(encoding, saved=saved):
                    self.assertFalse(self.put(docs, text.encode(saved), encoding=encoding).get("warnings"))
                    self.assertEqual(self.stored(docs), {"a.txt": text.strip()})
        self.assertIn("not known", self.put(docs, b"a", 400, encoding="klingon")["error"]["message"])
        self.assertIn("line 2 is not", self.put(docs, b"a\nb\x81", 400, encoding="gbk")["error"]["message"])
        for content in "a\nGröße".encode("cp1252"), b"a\nb\0":
            error = self.put(docs, content, 400)["error"]
            self.assertRegex(f"{error['message']}; {error['hint']}", "^line 2 is not .*UTF-8; .*parameter encoding")

    def test_a_page_is_read_as_browsers_read_it(self) -> None:
        docs = self.pipeline()
        labels = [("iso-8859-1", "cp1252", "5 €"), ("shift_jis", "cp932", "①髙~"), ("gb2312", "gbk", "镕")]
        labels += [("ks_c_5601-1987", "cp949", "똠"), ("euc-kr", "cp949", "똠"), ("iso-8859-9", "cp1254", "“ğ”")]
        labels += [("utf-16", "utf-8", "é"), ("none", "utf-8", "é")]
        pages = {f"<meta charset={label}><p>{text}".encode(codec): text for label, codec, text in labels}
        pages |= {
            page.encode(): text
            for page, text in {
                "<!-- <meta charset=gbk> --><script charset=gbk></script>é &leq; &half; &checkmark;": "é ≤ ½ ✓",
                "<del>20</del><ins>15</ins>, <b hidden>9</b>40, <i style='display: none'>9</i>7": "~~20~~15, 40, 7",
                "<table><tr><td rowspan=2>a<td colspan=2>b<td>c<tr><td>1<td>2<td>3": "a | b | | c\n| 1 | 2 | 3",
                "<head><script src='a.js'/></head><body>XHTML</body>": "XHTML",
                "<span>" * 20_000 + "deep": "deep",
            }.items()
        }
        for page, text in pages.items():
            with self.subTest(text):
                self.put(docs, page, source="a.html")
                self.assertEqual(self.stored(docs), {"a.html": text})

    def test_a_page_that_defeats_the_parser_does_not_stop_the_node(self) -> None:
        docs = self.pipeline()
        path = f"/v1/rag/pipelines/{docs}/documents?source=a.html"
        # Version 0.10 of libgumbo aborts on it, and later ones read it.
        self.assertIn(self.node.request("PUT", path, b"<table><svg><select><title><select><td>").status, (200, 400))
        self.assertIn("CPU time", self.put(docs, b"<div>" * 200_000, 413, source="a.html")["error"]["message"])
        self.assertEqual(self.put(docs, b"<p>Fine", source="a.html")["chunks"], 1)

    def test_commands_refuse_other_text_until_they_get_its_encoding(self) -> None:
        encoding, text = self.TEXTS[0]
        files = {"rows.csv": f"input\n{text}\n".encode(encoding), "kb/b.txt": f"\n{text}".encode(encoding)}
        root = self.directory(files | {"kb/a.txt": "Größe".encode()})
        model, docs = self.model(["Yes."]), self.pipeline()
        agent = self.agent(model)

        def asked() -> list[Any]:
            return [request.contents("user") for request in model.requests]

        for command, read, texts in [
            (["run", agent, "--each", root / "rows.csv"], asked, [text]),
            (["run", agent, "--each", root / "kb"], asked, [text, "Größe"]),
            (["eval", agent, root / "rows.csv"], asked, [text]),
            (["rag", "sync", docs, root / "kb"], lambda: self.stored(docs), [text, "Größe"]),
        ]:
            with self.subTest(command):
                model.requests.clear()
                result = self.node.command(*command)
                self.assertNotEqual(result.returncode, 0)
                self.assertRegex(result.stderr, "line 2 is not UTF-8; .* with --encoding")
                self.succeed(self.node.command(*command, "--encoding", encoding))
                for each in texts:
                    self.assertIn(each, str(read()))
        self.refuse(self.node.command("eval", agent, root / "rows.csv", "--encoding", "klingon"), 2, "klingon")

        attach = "run", agent, "Look", "--file", root / "kb/b.txt"
        self.assertIn("b.txt: line 2 is not UTF-8", self.node.command(*attach).stderr)
        self.succeed(self.node.command(*attach, "--encoding", encoding))
        self.assertIn(text, str(model.requests[-1].body))
        self.assertIn(
            "line 2 is not UTF-8", self.use(self.agent_with(self.read_file(root)), "read_file", path="rows.csv")
        )

        refused, named = (
            self.node.request("POST", f"/v1/cases?name=a.csv{query}", files["rows.csv"]).json
            for query in ("", f"&encoding={encoding}")
        )
        self.assertIn("parameter encoding", refused["error"]["message"])
        self.assertEqual(named["cases"][0]["input"], text)


class EmbeddingRequests(MemoryCase):
    def limited(self, answer: Any, **fields: Any) -> tuple[Any, str]:
        server = self.webhook(answer)
        model = {"provider": "openai_compat", "endpoint": server.url, "model": f"limited{next(NUMBERS)}", **fields}
        return server, self.pipeline(embeddings=model, chunking={"chunk_size": 16, "overlap": 0})

    def test_requests_shrink_to_what_the_service_takes(self) -> None:
        words = [f"passage {a}{b}x" for a in "abcd" for b in "abcdefghij"]
        for limit, refusal, sizes in [
            (25, Status(400, {"error": {"message": "input must have at most 25 items"}}), [32, 25, 15, 25, 15]),
            (8, Status(413, {"error": "batch size 32 > maximum allowed batch size 8"}), [32, *[8] * 10]),
            (20, Status(422, {"detail": "too many inputs"}), [32, 16, 16, 8, 16, 16, 8]),
            (1, Status(400, "one at a time"), [32, 16, 8, 4, 2, *[1] * 80]),
        ]:
            with self.subTest(refusal):

                def answer(request: Request, limit: int = limit, refusal: Status = refusal) -> list[Status]:
                    return embed(request) if len(request.body["input"]) <= limit else [refusal]

                server, docs = self.limited(answer)
                for source in "a", "b":
                    self.assertEqual(self.ingest(docs, source, "\n\n".join(words))["chunks"], 40)
                self.assertEqual([len(each.body["input"]) for each in server.requests], sizes)
                [best] = self.search(docs, words[-3], top_k=1)
                self.assertEqual((best["content"], round(best["score"], 3)), (words[-3], 1))

    def test_a_text_that_is_refused_alone_fails_and_shrinks_no_later_request(self) -> None:
        refusal = [Status(400, {"error": {"message": "no poison, please"}})]
        server, docs = self.limited(lambda request: refusal if "poison" in str(request.body) else embed(request))
        good = "first passage\n\nsecond passage\n\nthird passage"
        self.assertIn("no poison", self.ingest(docs, "a", good + "\n\npure poison", status=502)["error"]["message"])
        self.assertEqual(self.get(f"/v1/rag/pipelines/{docs}/documents")["documents"], [])
        self.ingest(docs, "a", good)
        self.assertEqual(len(server.requests[-1].body["input"]), 3)

    def test_embeddings_are_in_the_cost_and_not_in_a_runs_usage(self) -> None:
        def answer(request: Request) -> list[Status]:
            return [Status(200, {**embed(request)[0].body, "usage": {"prompt_tokens": 1000}})]

        server, docs = self.limited(answer, price={"input": 250})
        self.ingest(docs, "a", "tea")
        agent = self.agent(self.model(["Yes."]), knowledge={"pipeline": docs})
        self.assertLess(self.ask(agent)["usage"]["tokens_in"], 1000)
        model = server.requests[0].body["model"]

        def rows() -> dict[str, tuple[int, float]]:
            found = self.get("/v1/usage?by=agent,model")["rows"]
            return {row["agent"]: (row["tokens_in"], row["cost"]) for row in found if row.get("model") == model}

        self.node.wait_until("both are counted", lambda: len(rows()) == 2)
        self.assertEqual(rows(), {"": (1000, 0.25), agent: (1000, 0.25)})
        self.assertIn(model, self.succeed(self.node.command("cost", "--by", "model")).stdout)


if __name__ == "__main__":
    unittest.main()
