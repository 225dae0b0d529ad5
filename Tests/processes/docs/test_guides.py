"""Runs the files and commands of the guides on one node. Scripted servers stand in for the models."""

import csv
import json
import re
import subprocess

from agent_support import AgentCase
from conversation_support import StrictModel, text_of, tool_names
from memory_support import embed
from scripted import Call, echo
from support import PATIENCE, ROOT, wait_until
from typed_support import guide, prints, shows, type_page
from typescript_support import examples, install, needs_typescript, npm_archive, user_environment

ACCOUNTS = [
    prints("""meshnode call /accounts/ann --method credit --data '{"amount": 30}'""", "30"),
    prints("""meshnode call /accounts/ann --method pay --data '{"to": "bob", "amount": 5}'""", "25"),
    shows("meshnode state /accounts/bob", "balance  5"),
]


class Guides(AgentCase):
    def read(self, page, model=None, expected=()):
        chat = model or self.model(echo)
        for name, server in {"qwen3.5:4b": chat, "gpt-6-luna": chat, "nomic-embed-text": self.webhook(embed)}.items():
            # Under OpenAI's name the messages would have cache breakpoints, which the stand-ins do not read.
            alias = name.replace("gpt-", "scripted-")
            scripted = f'provider: openai_compat, endpoint: "{server.url}/v1", model: "{alias}"'
            page = re.sub(f'provider: (ollama|openai), model: "?{name}"?', scripted, page)
        self.assertNotRegex(page, r"provider: (ollama|openai)\b")
        type_page(self, page, self.node, self.mesh.folder / self._testMethodName, expected)

    def test_agents(self):
        model = self.model([Call("order_status", {"order": 1042})], echo, [Call("refund", {"order": 1042})], echo)
        # The reader has `meshnode dev` apply the file.
        page = "```sh\nmeshnode apply -f support.yaml\n```\n" + guide("agents.md")
        self.read(page, model, [shows("meshnode runs show $run", "input_required")])
        self.assertEqual(model.requests[0].contents("system"), ["You help the customers of Acme."])
        self.assertEqual(model.requests[3].contents("tool"), ['{"status": "lost in the mail"}', "refunded"])

    def test_flows(self):
        expected = [
            shows("meshnode run polish tea", "On tea!!"),
            shows("meshnode runs show $run", "Publish On tea!!?"),
            shows("meshnode runs watch $run", "On tea!!"),
        ]
        self.read(guide("flows.md"), expected=expected)

    def test_memory(self):
        model = self.model(echo)
        self.read(guide("memory.md"), model, [shows('meshnode rag query docs "Can I return a bicycle?"', "returns.md")])
        self.assertIn("within 30 days", model.requests[0].recalled)

    def test_batches(self):
        folder = self.mesh.folder / self._testMethodName
        folder.mkdir()
        (folder / "tickets.csv").write_text("text\nI was charged twice.\nWhere is my invoice?\n")
        self.read(guide("batches.md"), self.model(['{"label": "billing"}']))
        rows = csv.DictReader((folder / "labels.csv").read_text().splitlines())
        self.assertEqual([row["output.label"] for row in rows], ["billing"] * 2)

    def test_debugging(self):
        def reply(request):
            if not request.contents("tool"):
                return [Call("order_status", {"order": 7})]
            return ["Have a voucher." if "voucher" in request.contents("system")[0] else "It is lost."]

        expected = [
            shows('meshnode runs list --agent shop --search "order 7"', "completed"),
            shows("meshnode runs show $run", "lost in the mail"),
            shows("meshnode runs show $run --step 'model#1'", "You help the customers"),
            shows("meshnode eval shop cases.yaml", "0 of 1", status=1),
            shows("meshnode eval better.yaml cases.yaml --against shop", "1 of 1"),
        ]
        self.read(guide("debugging.md"), self.model(reply), expected)
        self.assertIn("It is lost.", (self.mesh.folder / "test_debugging/good.jsonl").read_text())

    def test_actors(self):
        # The reader has `meshnode dev` do this.
        self.read("```sh\nmeshnode worker accounts.py &\n```\n" + guide("actors.md"), expected=ACCOUNTS)
        self.assertRegex(self.succeed(self.node.command("state", "/accounts/ann")).stdout, r"balance +40\n")

    def test_long_task(self):
        """The reports do not fit into the page's context window together."""
        reports = [f"reports/{number:02}.md" for number in range(16)]
        folder, correction = self.mesh.folder / self._testMethodName, "Write the summary in French."
        (folder / "reports").mkdir(parents=True)
        for name in reports:
            (folder / name).write_text(f"{'All went well this week. ' * 8}\n" * 90)
        written = []

        def reply(request):
            """It knows only what the request says, so the correction must outlast the cut."""
            calls = [call["function"] for each in request.body["messages"] for call in each.get("tool_calls") or []]
            last = json.loads(calls[-1]["arguments"])["path"] if calls else None
            is_corrected = any(str(each).startswith(correction) for each in request.contents("user"))
            if last is None and not written:
                wait_until("the reader has steered", lambda: len(self.get("/v1/runs?agent=reviewer")["runs"]) == 2)
            if last is None or (last == "reports" and not (is_corrected or written)):
                return [Call("search", {"path": "reports"})]
            if last == reports[-1]:
                written.append(request)
                return [Call("write", {"path": "summary.md", "content": "Tout va bien." if is_corrected else "Fine."})]
            if last == "summary.md":
                return ["The summary is ready."]
            return [Call("read", {"path": reports[0 if last == "reports" else reports.index(last) + 1]})]

        model = StrictModel([reply], window=64_000)
        self.addCleanup(model.close)
        expected = [
            shows("meshnode runs watch $run", "The summary is ready."),
            shows("meshnode files diff --run $run", "+Tout va bien."),
            prints("cat ../result/summary.md", "Tout va bien."),
            shows("meshnode runs show $run", "cut#"),
            prints('meshnode run summarize "Write a summary of reports/ to summary.md." --session may', "Fine."),
        ]
        # The reader has `meshnode dev` do this.
        start = "```sh\nmeshnode apply -f reviewer.yaml\nmeshnode worker summarize.py &\n```\n"
        self.read(start + guide("long-task.md"), model, expected)
        self.assertEqual((model.flaws, model.refused, len(written)), ([], [], 2))
        for request in written:
            self.assertIn("summary-", text_of(request), "no cut was made")
            self.assertIn("recall", tool_names(request))

    def test_placement(self):
        model = self.model(echo)
        self.read(guide("placement.md"), model)
        self.assertEqual(model.requests, [], "the node lacks the tag")


@needs_typescript
class ActorsInTypeScript(AgentCase):
    """It has a node of its own, since the guide's actor has the same path in both languages."""

    def test_the_account_compiles_and_answers_the_same_commands(self):
        (project := self.mesh.folder / "project").mkdir()
        (project / "package.json").write_text('{"type": "module"}')
        (project / "accounts.ts").write_text(examples(ROOT / "docs/guides/actors.md")["accounts.ts"])
        install(project, user_environment(self.mesh))
        options = ["--noEmit", "--strict", "--skipLibCheck", "--module", "nodenext", "--target", "es2023"]
        command = [*npm_archive.TSC, *options, "accounts.ts", npm_archive.SDK / "types/node.d.ts"]
        self.succeed(subprocess.run(command, cwd=project, capture_output=True, text=True, timeout=3 * PATIENCE))
        start = f"```sh\nPATH={npm_archive.TOOLS}/bin:$PATH\nmeshnode worker accounts.ts &\n```\n"
        type_page(self, start + guide("actors.md"), self.node, project, ACCOUNTS)
