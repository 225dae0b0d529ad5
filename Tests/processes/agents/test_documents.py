"""Documents for RAG and read_file, the files of runs, and what `apply` says about references."""

import base64
import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import document_samples
import document_support
from document_case import DocumentCase
from document_support import PNG, PNG_URL, docx, pdf
from scripted import Call
from support import PATIENCE

# isort: split
from meshnode import InputFile, SyncClient


class Documents(DocumentCase):
    def test_a_directory_as_people_have_it(self) -> None:
        good = {
            "kb/a.PDF": (pdf("Seven years."), "Seven years."),
            "kb/b.docx": (docx("Größe &amp; Maß"), "Größe & Maß"),
            "kb/c.html": (b"<meta charset=latin1><script>x()</script><p>caf\xe9 &euro;", "café €"),
            "kb/d.csv": ("Art;Maß\r\nHut;groß\r\n".encode("utf-8-sig"), "Art;Maß\nHut;groß"),
            "kb/e.txt": ("Öffnet um neun.\r\n".encode("utf-16"), "Öffnet um neun."),
        }
        others = {"kb/logo.png": PNG, "kb/~$b.docx": b"\0", "kb/broken.docx": b"PK", "kb/scan.pdf": pdf("")}
        others["kb/logo.svg"] = b"<svg/>"
        name, root = self.pipeline(), self.directory({path: each[0] for path, each in good.items()} | others)
        result = self.rag(root, "ingest", name, "kb", "-o", "json", status=1)
        report = json.loads(result.stdout)
        self.assertEqual(
            (report["skipped"], report["failed"]), (["kb/logo.png", "kb/logo.svg"], ["kb/broken.docx", "kb/scan.pdf"])
        )
        self.assertIn("[9/9] kb/scan.pdf: failed: it has no text", result.stderr)
        self.assertEqual(self.stored(name), {path: each[1] for path, each in good.items()})

    def test_documents_keep_their_meaning(self) -> None:
        samples, name = document_samples.samples(), self.pipeline(chunking={"chunk_size": 4000})
        root = self.directory({path: each.content for path, each in samples.items()})
        result = self.rag(root, "ingest", name, *samples, "-o", "json")
        warnings = {each["source"]: each.get("warnings", []) for each in json.loads(result.stdout)["documents"]}
        stored = self.stored(name)
        for path, sample in samples.items():
            with self.subTest(path):
                self.assertEqual(list(filter(None, stored[path].splitlines())), sample.lines)
                self.assertEqual(warnings[path], [f"left out: {sample.omitted}"] if sample.omitted else [])
                self.assertIn(sample.omitted, result.stderr)

    def test_each_passage_of_a_sheet_has_its_name_and_header(self) -> None:
        name = self.pipeline()
        self.rag(
            self.directory({"a.xlsx": document_samples.workbook(60, North="visible", South="visible")}),
            "ingest",
            name,
            ".",
        )
        passages = [each["content"].splitlines() for each in self.search(name, "anything", top_k=100)]
        self.assertEqual({tuple(each[:2]) for each in passages}, {("North", "Order | Due"), ("South", "Order | Due")})
        self.assertCountEqual(
            [row for each in passages for row in each[2:]], [f"{n} | 2024-03-01" for n in range(60)] * 2
        )

    def test_a_model_is_told_what_a_file_lacks(self) -> None:
        root, note = self.directory({"offer": document_samples.mail()}), "[left out: the attachment logo.png]"
        self.assertIn(note, self.use(self.agent_with(self.read_file(root)), "read_file", path="offer"))
        model = self.model(["Seen."])
        self.succeed(self.node.command("run", self.agent(model), "Look", "--file", root / "offer"))
        self.assertIn(note, json.dumps(model.requests[0].body))

    def test_a_file_is_one_document_however_it_is_named(self) -> None:
        name, root = self.pipeline(), self.directory({"it/README.md": b"it", "hr/README.md": b"hr"})
        (root / "link").symlink_to("it")
        self.rag(root / "it", "ingest", name, ".")
        self.assertIn("stored as", self.rag(root / "hr", "ingest", name, ".").stderr)
        self.assertIn("unchanged", self.rag(root, "ingest", name, "hr/../link//README.md").stderr)
        self.assertEqual(self.stored(name), {"./README.md": "it", f"{root}/hr/README.md": "hr"})
        self.assertIn("may mean", self.rag(root / "hr", "remove", name, "./README.md", status=2).stderr)
        self.rag(root, "remove", name, "link/README.md")
        self.rag(root, "remove", name, "link/README.md", status=4)
        self.rag(root, "remove", name, "hr/")
        self.assertEqual(self.stored(name), {})

    def test_ingest_from_a_new_checkout_replaces_the_documents(self) -> None:
        name, root = self.pipeline(), self.directory({"one/kb/a.md": b"old", "two/kb/a.md": b"new"})
        self.rag(root / "one", "ingest", name, "kb")
        shutil.rmtree(root / "one")
        self.assertIn("replaces the document of", self.rag(root / "two", "ingest", name, "kb").stderr)
        self.assertEqual(self.stored(name), {"kb/a.md": "new"})

    def test_sync_takes_over_documents_without_a_path(self) -> None:
        name, root = self.pipeline(), self.directory({"kb/a.md": b"new", "kb/b.md": b"b"})
        for source in ["kb/a.md", "./kb/a.md", "kb/deleted.md", "faq"]:
            self.ingest(name, source, "old")
        self.assertIn("replaces the document", self.rag(root, "sync", name, "kb").stderr)
        self.assertEqual(self.stored(name), {"kb/a.md": "new", "kb/b.md": "b", "faq": "old"})
        (root / "kb/b.md").unlink()
        summary = self.rag(root, "sync", name, ".").stdout
        self.assertEqual(summary, "0 ingested, 1 unchanged, 1 removed, 0 skipped, 0 failed.\n")
        rows = json.loads(self.rag(root, "list", name, "-o", "json").stdout)["documents"]
        self.assertEqual(
            [(row["source"], row["path"]) for row in rows], [("faq", None), ("kb/a.md", f"{root}/kb/a.md")]
        )
        page = self.get(f"/v1/rag/pipelines/{name}/documents?limit=1")
        self.assertEqual((len(page["documents"]), page["next"]), (1, "faq"))

    def test_sync_removes_only_the_deleted_files_of_its_directory(self) -> None:
        files = dict.fromkeys(["kb/a.md", "kb/old/b.md", "kb/old/c.md", "kb2/d.md"], b"text")
        name, root = self.pipeline(), self.directory(files)
        self.rag(root, "ingest", name, "kb", "kb2")
        foreign = f"/v1/rag/pipelines/{name}/documents?source=kb/e.md&path=/elsewhere/kb/e.md"
        self.assertEqual(self.node.request("PUT", foreign, b"theirs").status, 200)
        (root / "kb/e.md").write_text("ours")
        shutil.rmtree(root / "kb/old")
        shutil.rmtree(root / "kb2")
        report = json.loads(self.rag(root, "sync", name, "kb", "-o", "json").stdout)
        self.assertEqual(report["removed"], ["kb/old/b.md", "kb/old/c.md"])
        kept = {"kb/a.md": "text", "kb2/d.md": "text", "kb/e.md": "theirs", f"{root}/kb/e.md": "ours"}
        self.assertEqual(self.stored(name), kept)

    def test_sync_says_what_it_leaves_out_and_what_it_keeps(self) -> None:
        files = {"b.md": b"new", "b.md~": b"old", "empty.md": b"", "p.pdf": pdf("Seven years.")}
        name, root = self.pipeline(), self.directory(files)
        (root / "a.md").symlink_to("b.md")
        self.assertRegex(
            self.rag(root, "sync", name, ".").stderr, "(?s)a.md: skipped: .*link.*b.md~: skipped: .*backup"
        )
        (root / "p.pdf").write_bytes(b"%PDF-1.4 broken")
        result = self.rag(root, "sync", name, ".", status=1)
        self.assertEqual(result.stdout, "0 ingested, 2 unchanged, 0 removed, 2 skipped, 1 failed.\n")
        self.assertRegex(result.stderr, "p.pdf: failed: .*keeps its earlier version")
        (root / "b.md").write_bytes(b"")
        self.assertIn("b.md: empty; its passages were removed", self.rag(root, "ingest", name, "b.md").stderr)
        self.assertEqual(self.stored(name), {"./p.pdf": "Seven years."})

    def test_mistakes_on_the_command_line_are_named(self) -> None:
        name, _, root = self.pipeline(), self.pipeline(), self.directory({"empty.txt": b""})
        for expected, arguments in {
            "there is no directory gone": ["sync", name, "gone"],
            "empty.txt is not a directory": ["sync", name, "empty.txt"],
            "name one first": ["query", "Why?"],
            "give a pipeline, and then": ["remove", "a.md"],
        }.items():
            self.assertIn(expected, self.rag(root, *arguments, status=2).stderr)
        self.assertIn("has no documents", self.rag(root, "query", name, "Why?").stderr)
        agent = self.agent(self.model(["ok"]), knowledge={"pipeline": name})
        self.assertIn("has no documents", self.succeed(self.node.command("run", agent, "Why?")).stderr)
        self.assertIn(
            "'empty.txt' is empty", self.node.command("run", agent, "hi", "--file", root / "empty.txt").stderr
        )

    def test_a_run_lists_its_sources(self) -> None:
        name, root = self.pipeline(retrieval={"top_k": 1}), self.directory({"a.pdf": pdf("Seven years.")})
        self.ingest(name, "frogs.md", "green frogs")
        self.ingest(name, "whales.md", "blue whales")
        model = self.model([Call("docs", {"query": "whales"}), Call("read_file", {"path": "a.pdf"})], ["Done."])
        tools = [{"name": "docs", "type": "rag"}, self.read_file(root)]
        run = self.ask(self.agent(model, tools=tools, knowledge={"pipeline": name}), "frogs")
        self.assertEqual(model.requests[1].contents("tool")[1].strip(), "Seven years.")
        found = [(each["source"], each.get("pipeline"), each.get("chunks")) for each in run["sources"]]
        self.assertEqual(found[0], ("frogs.md", name, [0]))
        self.assertCountEqual(found[1:], [("whales.md", name, [0]), ("a.pdf", None, None)])

    def test_read_file_continues_a_table_with_its_header(self) -> None:
        rows = [f"{number},{'x' * 100}" for number in range(700)]
        agent = self.agent_with(self.read_file(self.directory({"t.csv": "\n".join(["n,text", *rows]).encode()})))
        *first, note = self.use(agent, "read_file", path="t.csv").splitlines()
        offset = int(re.findall(r"continue with offset (\d+)", note)[0])
        second = self.use(agent, "read_file", path="t.csv", offset=offset).splitlines()
        self.assertEqual((first[0], second[0], first[1:] + second[1:]), ("n,text", "n,text", rows))

    def images(self, request: Any) -> list[str]:
        parts = [
            part for each in request.body["messages"] if isinstance(each["content"], list) for part in each["content"]
        ]
        return [part["image_url"]["url"] for part in parts if part["type"] == "image_url"]

    def test_files_reach_the_model_from_the_command_line_and_the_sdk(self) -> None:
        model, root = self.model(["Seen."]), self.directory({"photo": PNG, "leave.docx": docx("28 days")})
        agent = self.agent(model)
        files = ["--file", str(root / "photo"), "--file", str(root / "leave.docx")]
        run = json.loads(
            self.succeed(self.node.command("run", agent, "Look", *files, "--session", "s", "--json")).stdout
        )
        self.assertEqual(run["files"][0], {"name": "photo", "media_type": "image/png", "size": len(PNG), "step": None})
        self.assertEqual(self.node.request("GET", f"/v1/runs/{run['id']}/files/0").body, PNG)
        self.assertIn("28 days", json.dumps(model.requests[0].body))
        self.assertNotIn(PNG_URL[-40:], json.dumps(self.get(f"/v1/agents/{agent}/sessions/s")))
        with SyncClient(data=self.node.data) as client:
            client.call(agent, "And these?", session="s", files=[root / "photo", InputFile("copy.png", PNG)])
        self.assertEqual([self.images(each) for each in model.requests], [[PNG_URL], [PNG_URL] * 3])

    def test_a_text_file_is_read_in_the_charset_of_its_media_type(self) -> None:
        model, data = self.model(["Seen."]), base64.b64encode("Dvořák".encode("cp1250")).decode()
        files = [
            {"data": data, "media_type": "text/csv; charset=windows-1250"},
            {"data": f"data:text/plain;charset=windows-1250;base64,{data}"},
        ]
        self.ask(self.agent(model), files=files)
        self.assertEqual(json.dumps(model.requests[0].body, ensure_ascii=False).count("Dvořák"), 2)

    def test_the_content_of_an_image_decides_its_type(self) -> None:
        model = self.model(["Seen."])
        images = {"png": PNG, "jpeg": b"\xff\xd8\xff\xe0", "gif": b"GIF89a", "webp": b"RIFF\0\0\0\0WEBPVP8 "}
        encoded = {f"image/{kind}": base64.b64encode(content).decode() for kind, content in images.items()}
        labels: list[dict[str, str]] = [{}, {"name": "a.png"}, {"media_type": "image/png"}]
        self.ask(self.agent(model), files=[{"data": data, **label} for label in labels for data in encoded.values()])
        self.assertEqual(
            self.images(model.requests[0]), [f"data:{kind};base64,{data}" for kind, data in encoded.items()] * 3
        )

    def test_bad_files_are_refused(self) -> None:
        agent, key = self.agent(self.model(["Seen."])), {"Idempotency-Key": "k"}
        for expected, files in [
            ("must be a list", "a.png"),
            ("files[0] is invalid", [{"path": "a.png"}]),
            ("not base64", [{"data": "/tmp/a.png"}]),
            ("not a media type", [{"data": PNG_URL, "media_type": "png"}]),
        ]:
            self.assertIn(expected, self.post_run(agent, {"input": "", "files": files}, status=400)["error"]["message"])
        self.post_run(agent, {"input": "", "files": [{"data": PNG_URL}] * 21}, status=413)
        for content, status in [(b"one", 200), (b"one", 200), (b"two", 409)]:
            files = [{"name": "a.txt", "data": base64.b64encode(content).decode()}]
            self.post_run(agent, {"input": "", "files": files}, headers=key, status=status)

    def test_tools_return_images(self) -> None:
        model = self.model([Call("screenshot", {}), Call("read_file", {"path": "a.png"})], ["Seen."])
        camera = {"name": "camera", "type": "mcp_stdio", "command": [sys.executable, document_support.__file__]}
        run = self.ask(self.agent(model, tools=[camera, self.read_file(self.directory({"a.png": PNG}))]))
        files = [(each["name"], each["step"]) for each in run["files"]]
        self.assertCountEqual(files, [("image-1.png", "model#0/0"), ("a.png", "model#0/1")])
        self.assertEqual(self.images(model.requests[1]), [PNG_URL] * 2)

    def test_images_on_the_openai_route(self) -> None:
        model = self.model(["Seen."])
        inline, remote = ({"type": "image_url", "image_url": {"url": url}} for url in [PNG_URL, model.url])
        messages = [{"role": "user", "content": [inline, remote]}, {"role": "assistant", "content": "Yes."}]
        body = {"model": self.agent(model), "messages": [*messages, {"role": "user", "content": [inline]}]}
        self.request("POST", "/v1/chat/completions", body)
        self.assertEqual(self.images(model.requests[0]), [PNG_URL] * 2)
        refusal = self.request("POST", "/v1/chat/completions", {**body, "messages": messages[:1]}, status=400)
        self.assertIn("fetches no URLs", refusal["error"]["message"])

    def test_apply_warns_about_what_cannot_work(self) -> None:
        model, pipeline = self.model(["ok"]), self.pipeline()

        def warnings(**spec: Any) -> str:
            answer = self.request(
                "POST", "/v1/definitions?dry_run=true", json.loads(self.definition("a", model, **spec))
            )
            return "\n".join(answer["definitions"][0].get("warnings", []))

        rag, program = {"name": "t", "type": "rag"}, {"name": "u", "type": "exec", "command": ["cat"]}
        self.assertEqual(warnings(tools=[rag, program], knowledge={"pipeline": pipeline}), "")
        cases: dict[str, dict[str, Any]] = {
            "'t' has no pipeline": {"tools": [rag]},
            "'t' uses the RAG pipeline 'gone'": {"tools": [{**rag, "pipeline": "gone"}]},
            "spec.knowledge uses the RAG pipeline 'gone'": {"knowledge": {"pipeline": "gone"}},
            "function 't'": {"tools": [{"name": "t", "type": "function"}]},
            "runs 'no-such-program'": {"tools": [{**program, "command": ["no-such-program"]}]},
            "model 'gone'": {"memory": {"semantic": {"embeddings": {"provider": "mesh", "model": "gone"}}}},
            "variable UNSET_KEY is missing": {"primary": {"api_key_env": "UNSET_KEY"}},
            "allows 'v'": {"tools": [program], "permissions": {"allowed_actions": ["v"]}},
        }
        for expected, spec in cases.items():
            self.assertIn(expected, warnings(**spec))

    def test_doctor_checks_the_extractors(self) -> None:
        command = [
            self.mesh.binary,
            "doctor",
            "--data",
            str(self.directory({})),
            "--bind",
            f"{self.mesh.address}:0",
            "-o",
            "json",
        ]
        anydoc = re.findall("ARG ANYDOC=(.*)", (Path(__file__).parents[3] / "cluster/Dockerfile").read_text())[0]
        bare = subprocess.run(command, env={"PATH": "/nowhere"}, capture_output=True, timeout=PATIENCE, check=False)
        found = [each for each in json.loads(bare.stdout)["findings"] if each["check"] == "documents"]
        self.assertCountEqual([each["mend"].split()[-1] for each in found], ["poppler-utils", "python3", anydoc])
        found = [each for each in self.get("/v1/doctor")["findings"] if each["check"] == "documents"]
        self.assertEqual([each["severity"] for each in found], ["fine"] * 3)
