"""The tools read, write, edit and search, approvals by arguments, and AGENTS.md, on a node without a sandbox."""

import json
import unittest

from agent_support import AgentCase
from git_support import git, needs_git
from sandbox_support import RUN_CODE, rounds, shell
from support import Mesh
from workspace_support import (
    REDACTING,
    WORKSPACE,
    Link,
    Working,
    attached,
    edit,
    names,
    of_session,
    read,
    search,
    write,
)


def setUpModule():
    ToolCase.mesh = mesh = Mesh()
    unittest.addModuleCleanup(mesh.close)
    (empty := mesh.folder / "empty").mkdir()
    ToolCase.node = mesh.create("bare", environment={"PATH": str(empty)})
    ToolCase.nodes = [ToolCase.node]
    mesh.wait_replicas()


class ToolCase(Working, AgentCase):
    tools = (WORKSPACE,)

    @classmethod
    def setUpClass(cls):
        """The module has the node."""

    def use(self, files, *calls):
        """The results of the calls of one reply, in a session with these files."""
        agent = self.coder()
        self.put(agent, files)
        self.workspace = of_session(agent)
        return json.loads(self.ask(agent, rounds(calls), session="s")["output"])

    def check(self, files, *expected):
        """Each pair is a call and its result. Of an error, a pattern follows `Error: `."""
        for (call, wanted), said in zip(expected, self.use(files, *(call for call, _ in expected)), strict=True):
            with self.subTest(str(call)[:200]):
                if wanted.startswith("Error: "):
                    self.assertRegex(said, "(?s)^Error: .*" + wanted.removeprefix("Error: "))
                else:
                    self.assertEqual(said, wanted)


class Tools(ToolCase):
    def test_they_need_no_sandbox_and_the_caller_gets_what_they_write(self):
        calls = shell("true"), read("in.txt"), write("out/a.csv", "1"), edit("out/a.csv", "1", "2")
        run = self.ask(self.coder(RUN_CODE, WORKSPACE), rounds(*calls), files=[attached("in.txt", b"given")])
        refused, *said = json.loads(run["output"])
        self.assertIn("bubblewrap is not installed", refused)
        self.assertEqual(said, ["1\tgiven", "out/a.csv: created, 1 bytes", "out/a.csv: edited at line 1"])
        self.assertEqual(names(run), ["in.txt", "out/a.csv"])
        self.assertEqual(self.node.request("GET", f"/v1/runs/{run['id']}/files/1").body, b"2")

    def test_read(self):
        files = {"src/a.py": "one\ntwo\nthree", "dos": "a\r\nb\r\n", "empty": "", "none": None, "src/l": Link("a.py")}
        files |= {"blob": bytes(range(256)), "old.txt": "Zoë\n".encode("latin-1")}
        note = "\n[the file is not UTF-8, so \ufffd stands for some bytes, which edit keeps; to read them, "
        note += "first convert the file from its real encoding to UTF-8 with a program such as iconv]"
        self.check(
            files,
            (read("src/a.py"), "1\tone\n2\ttwo\n3\tthree"),
            (read("/state/src/../src/./a.py", offset=3), "3\tthree"),
            (read("src/a.py", offset=2, limit=1), "2\ttwo\n[there are 3 lines; read on with the offset 3]"),
            (read("src/a.py", offset=2, limit=2**63 - 1), "2\ttwo\n3\tthree"),
            (read("src/a.py", offset=4), "Error: only 3 lines"),
            (read("dos"), "1\ta\n2\tb"),
            (read("empty"), "[the file is empty]"),
            (read("none"), "[the directory is empty]"),
            (read("src/"), "a.py (13 bytes)\nl -> a.py"),
            (read("A.txt"), "Error: has no A.txt.*src/a.py"),
            (read("dos/a"), "Error: dos is a file"),
            (read("blob"), "Error: blob is binary"),
            (read("old.txt"), "1\tZo\ufffd" + note),
            (["read", {"file_path": "dos"}], "Error: path"),
        )

    def test_a_long_file_is_read_in_parts(self):
        files = {"many": "x\n" * 5000, "wide": "é" * 5000, "full": ("y" * 999 + "\n") * 200}
        many, wide, full = self.use(files, *map(read, files))
        self.assertTrue(many.endswith("2000\tx\n[there are 5000 lines; read on with the offset 2001]"), many[-99:])
        self.assertEqual(wide, f"1\t{'é' * 1000}… [the line has 10000 bytes; read on with the column 2001]")
        self.assertRegex(full[-1100:], r"\n49\ty{999}\n\[there are 200 lines; read on with the offset 50\]$")

    def test_a_long_line_is_read_in_parts(self):
        rest = "… [the line has 60000 bytes; read on with the column 51151]"
        self.check(
            {"a": "first\n" + "€" * 20_000},
            (read("a", offset=2, column=1999), f"2\t{'€' * 16_384}{rest}"),
            (read("a", offset=2, column=51_152), f"2\t{'€' * 2950}"),
            (read("a", offset=2, column=2**63 - 1), "2\t[the line has only 60000 bytes]"),
        )

    def test_write(self):
        self.check(
            {"a": "old", "d/b": "b"},
            (write("a", "néw\r\n"), "a: replaced, 6 bytes"),
            (write("/state/x/y/z", ""), "x/y/z: created, 0 bytes"),
            (write("d", "x"), "Error: is a directory"),
            (write("", "x"), "Error: is a directory"),
            (write("a/b", "x"), "Error: a is a file"),
            (write("a\nb", "x"), "Error: control character"),
            (write("n" * 256, "x"), "Error: too long"),
            (["write", {"path": "a"}], "Error: content"),
        )
        self.assertEqual(self.files(self.workspace), {"a": "néw\r\n", "d/b": "b", "x/y/z": ""})

    def test_edit(self):
        unchanged = {"code": "def f():\n\treturn 1\n", "blob": b"a\0\xff", "old": b"Zo\xeb", "d/x": "x"}
        self.check(
            {**unchanged, "a": "x = 1\ny = 1\nz = 2", "bom": "\ufeffcafe\u0301 caf\u00e9\n"},
            (edit("a", "= 1", "= 3"), "Error: occurs 2 times, at lines 1, 2.*replace_all"),
            (edit("a", "= 1", r"= $0\1", replace_all=True), "a: edited at lines 1, 2"),
            (edit("a", "\nz = 2", ""), "a: edited at line 2"),
            (edit("bom", "caf\u00e9", "tea"), "bom: edited at line 1"),
            (edit("code", "    return 1", "    return 2"), "Error: not in the file.*line 2.*\treturn 1"),
            (edit("code", "2\treturn 1", "x"), "Error: without line numbers"),
            (edit("code", "", "x"), "Error: is empty.*use write"),
            (edit("code", "f", "f"), "Error: the same"),
            (edit("missing", "a", "b"), "Error: has no missing"),
            (edit("blob", "a", "b"), "Error: not text"),
            (edit("old", "Z", "Ż"), "Error: cannot be saved in its encoding"),
            (edit("d", "x", "y"), "Error: is a directory"),
        )
        edited = {"a": "x = $0\\1\ny = $0\\1", "bom": "\ufeffcafe\u0301 tea\n"}
        self.assertEqual(self.files(self.workspace), {**unchanged, **edited})

    def test_edit_keeps_the_line_ends_of_a_file(self):
        files = dict.fromkeys(("across", "added", "exact"), "a\r\nb\r\nc\r\n") | {"mixed": "a\nb\r\nc\r\n"}
        self.use(
            files,
            edit("across", "a\nb", "x\ny"),
            edit("added", "b", "b\nb2"),
            edit("exact", "a\r\nb", "x\r\ny"),
            edit("mixed", "b\nc", "x\ny"),
        )
        wanted = {"across": "x\r\ny\r\nc\r\n", "added": "a\r\nb\r\nb2\r\nc\r\n", "exact": "x\r\ny\r\nc\r\n"}
        self.assertEqual(self.files(self.workspace), {**wanted, "mixed": "a\nx\r\ny\r\n"})

    def test_search(self):
        files = {"a.py": "import os\n\nprint(os)\n", "src/b.py": "Import\r\nend\r\n", "src/x/c.ts": "import é"}
        files |= {".git/config": "import", "blob": b"import\0", "link": Link("a.py")}
        self.check(
            files,
            (search("import"), "a.py:1:import os\nsrc/x/c.ts:1:import é"),
            (search("(?i)^import$"), "src/b.py:1:Import"),
            (search("os", path="a.py"), "a.py:1:import os\na.py:3:print(os)"),
            (search("^$", path="a.py"), "a.py:2:"),
            (search("import", path=".git"), ".git/config:1:import"),
            (search("é$", glob="src/**/*.{ts,js}"), "src/x/c.ts:1:import é"),
            (search("nothing", glob="*.py"), "[no matches in 2 files]"),
            (search(), "a.py\nblob\nlink\nsrc/b.py\nsrc/x/c.ts"),
            (search(path="src", glob="x/?.ts"), "src/x/c.ts"),
            (search(glob="*.go"), "[no files]"),
            (search("print("), "Error: pattern is invalid.*backslash"),
            (search("a", path="lib"), "Error: has no lib"),
        )

    def test_search_says_what_it_leaves_out(self):
        files = {f"d/{number:03}": "hit\n" for number in range(310)}
        files |= {"many": "hit\n" * 30, "slow": "a" * 5000 + "!", "wide": "x" * 9000 + "needle" + "x" * 9000}
        calls = search(path="d"), search("hit", path="d"), search("hit", path="many"), search("needle")
        listed, matched, many, wide, slow = self.use(files, *calls, search("^(a|aa)+$", path="slow"))
        self.assertRegex(listed, r"d/299\n\[310 files in all")
        self.assertIn("there may be more matches", matched)
        self.assertRegex(many, r"many:20:hit\nmany: \[it has more matches\]$")
        self.assertRegex(wide, "^wide:1:…x{1,300}needlex{1,300}…")
        self.assertIn("takes too long", slow)

    def test_search_leaves_out_what_git_ignores_and_can_include_it(self):
        paths = "a.js", "a.log", "keep.log", "node_modules/p/b.js", "node_modules/p/c.js", ".meshnode/outputs/1.txt"
        files = dict.fromkeys(paths, "hit") | {".gitignore": "node_modules/\n*.log\n!keep.log\n"}

        def hits(*paths):
            return "".join(f"{path}:1:hit\n" for path in sorted(paths))

        def note(count, places):
            return f"[left out: {count} file(s) that git ignores ({places}); set include_ignored, or name one in path]"

        everything = note(4, ".meshnode/outputs/, a.log, node_modules/")
        self.check(
            files,
            (search("hit"), hits("a.js", "keep.log") + everything),
            (search(), f".gitignore\na.js\nkeep.log\n{everything}"),
            (search("hit", glob="b.js"), "[no files]\n" + note(1, "node_modules/")),
            (search("hit", glob="a.js"), hits("a.js").strip()),
            (search("hit", include_ignored=True), hits(*paths).strip()),
            (search("hit", path="a.log"), hits("a.log").strip()),
            (search("hit", path="node_modules/p"), hits(*paths[3:5]).strip()),
        )

    @needs_git
    def test_search_keeps_a_file_that_gits_index_names(self):
        top = self.directory({".gitignore": "dist\n", "dist/added.js": "hit", "dist/built.js": "hit"})
        git(top, "init", "-q", "--template=")
        git(top, "add", "--force", "dist/added.js")
        files = {str(path.relative_to(top)): path.read_bytes() for path in top.rglob("*") if path.is_file()}
        self.assertRegex(self.use(files, search("hit"))[0], r"^dist/added.js:1:hit\n\[left out: 1 .*\(dist/built.js\)")

    def test_links_and_paths_lead_nowhere_outside(self):
        outside = self.directory({"file": "not for the model"})
        links = {"in": "d/a", "dir": "/state/d", "new": "d/new", "loop": "loop", "up": "../x", "out": str(outside)}
        files = {"d/a": "1", **{name: Link(target) for name, target in links.items()}}
        paths = "../x", "d/../../x", "up", "out/file", f"{outside}/file", "/statement"
        calls = [call for path in paths for call in (read(path), write(path, "x"), edit(path, "not", "now"))]
        self.check(
            files,
            (edit("in", "1", "2"), "d/a: edited at line 1"),
            (read("dir/a"), "1\t2"),
            (write("new", "3"), "d/new: created, 1 bytes"),
            (read("loop"), "Error: loop of links"),
            (search("model"), "[no matches in 2 files]"),
            *((call, "Error: outside the workspace") for call in [*calls, search("model", path="out")]),
        )
        self.assertEqual(self.files(self.workspace), {**files, "d/a": "2", "d/new": "3"})
        self.assertEqual([path.read_text() for path in outside.iterdir()], ["not for the model"])

    def test_the_calls_of_one_reply_are_made_in_their_order(self):
        edits = [edit("n", f"<{number}>", f"<{number + 1}>") for number in range(12)]
        said = self.use({}, write("n", "<0>"), *edits[:6], read("missing"), *edits[6:], read("n"))
        self.assertEqual(said[-1], "1\t<12>")

    def test_permissions_choose_among_them(self):
        for permissions in {"denied_actions": ["write", "edit"]}, {"allowed_actions": ["read", "search"]}:
            run = self.ask(self.coder(permissions=permissions), rounds(write("a", "1")))
            self.assertRegex(run["output"], "Error: ")
            offered = [tool["function"]["name"] for tool in self.obedient.requests[-1].body["tools"]]
            self.assertEqual((offered, names(run)), (["read", "search"], []))

    def test_mistakes_are_named(self):
        self.assertIn("rename the other tool", self.refusal(tools=[WORKSPACE, {"name": "read", "type": "client"}]))
        self.assertIn("four tools", self.refusal(tools=[{**WORKSPACE, "description": "Files."}]))
        self.assertIn("workspace", self.refusal(tools=[{**RUN_CODE, "workspace": True}]))


class Approvals(ToolCase):
    def asks(self, expression, *calls):
        """Whether each call needs an approval."""
        agent = self.coder({**WORKSPACE, "requires_approval": expression})
        return [self.post_run(agent, {"input": rounds(call)})["status"] == "input_required" for call in calls]

    def test_an_expression_sees_the_arguments_and_the_tool(self):
        calls = write("prod.env", "1"), write("notes", "1"), read("prod.env")
        self.assertEqual(self.asks("tool == 'write' and 'prod' in path", *calls), [True, False, False])
        self.assertEqual(self.asks("arguments.path == 'notes'", *calls), [False, True, False])
        calls = edit("a", "1", "2", replace_all=True), edit("a", "1", "2")
        self.assertEqual(self.asks("replace_all", *calls), [True, False])

    def test_an_expression_that_fails_asks(self):
        self.assertEqual(self.asks("path > 3", read("a")), [True])
        self.assertEqual(self.asks("10 / limit > 5", read("a", limit=0), read("a", limit=5)), [True, False])

    def test_an_argument_that_is_left_out_counts_with_its_default(self):
        agent = self.coder({**RUN_CODE, "requires_approval": "language == 'python'"})
        self.ask(agent, rounds(["run_code", {"code": "print(1)"}]), "input_required")

    def test_a_mistake_in_an_expression_is_refused(self):
        said = self.refusal(tools=[{**RUN_CODE, "requires_approval": "'rm ' in cod"}])
        self.assertRegex(said, "code, .*language.*requires_approval names 'cod'")
        for wrong in "'rm ' in", "", "always", ["code"]:
            self.assertIn("requires_approval", self.refusal(tools=[{**RUN_CODE, "requires_approval": wrong}]))

    def test_later_calls_of_the_reply_wait_for_the_answer(self):
        agent = self.coder({**WORKSPACE, "requires_approval": "tool == 'edit'"})
        for answer, content in (True, "2"), (False, "1"):
            run = self.ask(agent, rounds((write("a", "1"), edit("a", "1", "2"), read("a"))), "input_required")
            self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": answer})
            self.assertEqual(json.loads(self.wait_run(run["id"])["output"])[-1], f"1\t{content}")


class Guidance(ToolCase):
    def messages(self, files, *tools, status="completed", **spec):
        """The roles and texts of the messages that the model gets before the input."""
        agent = self.coder(*tools, **spec)
        self.put(agent, files)
        self.run_ = self.ask(agent, rounds(), status, session="s")
        messages = self.obedient.requests[-1].body["messages"][:-1] if self.obedient.requests else []
        return [(message["role"], message["content"]) for message in messages]

    def test_it_is_a_message_of_the_user_and_names_the_inner_ones(self):
        files = {"AGENTS.md": "Use tabs.", "lib/AGENTS.md": "Use spaces."}
        files |= {".gitignore": "node_modules\n", "node_modules/p/AGENTS.md": "Use spaces."}
        system, (role, text) = self.messages(files, prompts={"system": "Be brief."})
        self.assertEqual((system, role), (("system", "Be brief."), "user"))
        self.assertRegex(text, "(?s)AGENTS.md:\n\nUse tabs.*lib/AGENTS.md$")
        self.assertNotIn("Use spaces", text)

    def test_which_file_counts(self):
        for files, wanted in [
            ({"AGENTS.md": "Use tabs.", "AGENTS.override.md": "Use spaces."}, ["Use spaces."]),
            ({"AGENTS.md": "Use tabs.", "AGENTS.override.md": ""}, ["Use tabs."]),
            ({"AGENTS.md": Link("notes/rules"), "notes/rules": "Use tabs."}, ["Use tabs."]),
            ({"AGENTS.md": Link("../rules"), "AGENTS.override.md/a": "Use tabs."}, []),
            ({"AGENTS.md": "Use tabs. " * 4000}, ["[The file goes on; read the rest if you need it.]"]),
        ]:
            texts = [text.splitlines()[-1] for role, text in self.messages(files) if role == "user"]
            self.assertEqual(texts, wanted)
        self.assertNotIn("tabs", str(self.messages({"AGENTS.md": "Use tabs."}, RUN_CODE)))

    def test_a_change_counts_from_the_next_run_and_the_conversation_keeps_no_copy(self):
        agent = self.coder()
        self.put(agent, {"AGENTS.md": "Use tabs."})
        self.ask(agent, rounds(edit("AGENTS.md", "tabs", "spaces")), session="s")
        self.assertIn("Use tabs.", self.obedient.requests[-1].contents("user")[0])
        self.ask(agent, rounds(), session="s")
        self.assertIn("Use spaces.", self.obedient.requests[-1].contents("user")[0])
        self.assertNotIn("Use tabs.", json.dumps(self.obedient.requests[-1].body))
        self.assertNotIn("Use ", str(self.conversation(agent, "s")))

    def test_the_input_guardrails_block_and_redact_it(self):
        no_poker = {"input": [{"type": "topic_filter", "blocked_topics": ["poker"], "action": "block"}]}
        self.assertEqual(self.messages({"AGENTS.md": "Play poker."}, status="failed", guardrails=no_poker), [])
        self.assertEqual(self.run_["error"]["code"], "guardrail_blocked")
        self.assertIn("AGENTS.md", self.run_["error"]["message"])
        _, text = self.messages({"AGENTS.md": "Ask ann@example.com."}, guardrails=REDACTING)[-1]
        self.assertRegex(text, r"(?s)Ask \[REDACTED_EMAIL\].*guardrail has redacted")


if __name__ == "__main__":
    unittest.main()
