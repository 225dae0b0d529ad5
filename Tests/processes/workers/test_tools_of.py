"""`ctx.chat` with `tools_of`, `/state` as a workspace, and the Python client for workspaces."""

import json
import os
import secrets
import tempfile
from pathlib import Path

from agent_support import AgentCase, agent_tool
from document_support import PNG, PNG_URL
from sandbox_support import RUN_CODE, SandboxCase, obey, rounds, shell
from scripted import Status
from sdk_support import start_worker
from support import PATIENCE, ROOT, wait_until

# isort: split
from meshnode import Conflict, InvalidInput, NotFound, SyncClient

AGENTS = ROOT / "Tests/processes/support/tools_of_agents.py"
FILES = {"name": "workspace", "type": "builtin"}
ASKING = {**RUN_CODE, "requires_approval": "'ASK' in code"}


def write(path, content):
    return ["write", {"path": path, "content": content}]


def read(path):
    return ["read", {"path": path}]


def append(text):
    return ["append", {"text": text}]


def add(text):
    return shell(f"printf {text} >>log")


def described(top):
    """Each entry's mode, time, and content or target."""
    found = {}
    for path in top.rglob("*"):
        content = os.readlink(path) if path.is_symlink() else None if path.is_dir() else path.read_bytes()
        found[str(path.relative_to(top))] = (path.lstat().st_mode, path.lstat().st_mtime_ns, content)
    return found


class WorkspaceCase(AgentCase):
    def setUp(self):
        self.client = self.enterContext(SyncClient(data=self.node.data))
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.session = secrets.token_hex(4)

    def tree(self, name, files):
        for path, text in files.items():
            (self.folder / name / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name / path).write_text(text)
        return self.folder / name

    def files(self, agent):
        return self.client.get_workspace(agent, self.session)


class ToolsOf(WorkspaceCase, SandboxCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.worker = start_worker(cls.mesh, cls.nodes, AGENTS)

    def replace_worker(self):
        self.worker.process.kill()
        self.worker.process.wait()
        type(self).worker = start_worker(self.mesh, self.nodes, AGENTS)

    def begin(self, agent, payload, lender, **options):
        return self.client.start(agent, payload, context={"lender": lender}, **{"session": self.session, **options})

    def borrow(self, lender, *calls, **options):
        return json.loads(self.begin("borrow", rounds(*calls), lender, **options).result(PATIENCE))

    @property
    def read_log(self):
        return self.mesh.folder / f"reads-{self.session}"

    def reads(self):
        return [tuple(json.loads(line)) for line in self.read_log.read_text().splitlines()]

    def test_the_calls_of_a_reply_run_in_order_without_a_session(self):
        calls = write("n", "1"), shell("sleep 0.2; printf 2 >>n"), shell("printf 3 >>n"), read("n"), read("missing")
        *_, text, missing = self.borrow(self.coder(FILES, RUN_CODE), calls, session=None)
        self.assertIn("123", text)
        self.assertRegex(missing, "^Error: .*missing")

    def test_read_shows_an_image_to_the_workers_model(self):
        model = self.model(obey)
        lender = self.agent(model, tools=[FILES])
        (top := self.folder / "shots").mkdir()
        (top / "bug.png").write_bytes(PNG)
        self.files("borrow").put(top)
        self.assertEqual(self.borrow(lender, read("bug.png")), ["[file: bug.png, image/png]"])
        self.assertIn(PNG_URL, json.dumps(model.requests[-1].body))

    def test_the_next_turn_has_the_calls_and_the_files(self):
        model = self.model(obey)
        lender = self.agent(model, tools=[FILES])
        self.borrow(lender, write("note", "kept"))
        self.assertIn("kept", self.borrow(lender, read("note"))[0])
        messages = model.requests[2].body["messages"]
        self.assertEqual(" ".join(each["role"] for each in messages), "system user assistant tool assistant user")
        self.assertEqual(messages[2]["tool_calls"][0]["function"]["name"], "write")

    def test_an_approval_is_granted_or_rejected_after_its_worker_was_killed(self):
        calls = add("1"), shell("printf 2 >>log # ASK"), shell("printf 3 >>log # ASK"), shell("cat log")
        run = self.begin("borrow", rounds(calls), self.coder(ASKING))
        (question,) = run.wait(PATIENCE).questions
        self.assertIn("printf 2", question.prompt)
        self.replace_worker()
        run.resume(True)
        (question,) = run.wait(PATIENCE).questions
        self.assertIn("printf 3", question.prompt)
        run.resume(False, by="ann", comment="too many")
        *_, rejected, text = json.loads(run.result(PATIENCE))
        self.assertRegex(rejected, "^Error: .*ann rejected the call of run_code: too many")
        self.assertEqual(text, "12")

    def test_an_approval_sees_where_a_path_leads(self):
        lender = self.coder(RUN_CODE, {**FILES, "requires_approval": "path.startswith('config/')"})
        calls = write("./notes", "1"), shell("ln -s config settings"), write("/state/settings/a", "1")
        run = self.begin("borrow", rounds(*calls), lender)
        (question,) = run.wait(PATIENCE).questions
        self.assertIn("settings/a", question.prompt)
        self.replace_worker()
        run.resume(True)
        self.assertEqual(json.loads(run.result(PATIENCE))[-1], "config/a: created, 1 bytes")

    def test_the_workers_tools_and_the_nodes_share_their_files(self):
        results = self.borrow(self.coder(), append("a"), add("1"), append("b"), shell("cat log"), append("c"))
        self.assertEqual(results[2:], ["a1b", "a1b", "a1bc"])
        self.assertEqual(self.files("borrow").read("log"), b"a1bc")

    def test_a_failed_chat_leaves_the_worker_its_files(self):
        run = self.begin("give_up", rounds(add("1"), add("2")), self.coder())
        self.assertEqual(run.result(PATIENCE), "max_iterations 1")

    def test_a_replay_reads_the_same_and_writes_nothing_twice(self):
        # The first kill is inside the step around a chat, and the second after that step.
        gates = self.gate(), self.gate()
        model = self.model(obey, [gates[0]], obey, obey, obey, [gates[1]], obey)
        prompts = [rounds(add("1"), add("2")), rounds(add("3"), append("x"), add("4"))]
        run = self.begin("journal", prompts, self.agent(model, tools=[RUN_CODE]))
        for count in 2, 6:
            model.wait_requests(count)
            self.replace_worker()
        self.assertEqual(run.result(PATIENCE), "abc12de3x4f")
        start, between = ("start", ""), ("between", "abc12d")
        self.assertEqual(self.reads(), [start, start, between, start, between, ("end", "abc12de3x4f")])
        self.assertEqual(self.files("journal").read("log"), b"abc12de3x4f")

    def test_a_step_beside_a_chat_writes_once(self):
        model = self.model(obey, [self.gate()], obey)
        run = self.begin("beside", rounds(shell("cat own >copy")), self.agent(model, tools=[RUN_CODE]))
        wait_until("the step has written", self.read_log.exists)
        run.signal("chat")
        model.wait_requests(2)
        self.replace_worker()
        model.wait_requests(3)
        run.signal("go")
        self.assertEqual(run.result(PATIENCE), "s")
        self.assertEqual([self.files("beside").read(path) for path in ("log", "copy")], [b"s", b"own"])

    def test_a_retry_reads_what_the_failed_run_did_and_writes_nothing_twice(self):
        model = self.model(obey, obey, obey, [Status(400, "broken")], obey)
        prompts = [rounds(add("1")), rounds(add("2"), add("3"))]
        failed = self.begin("journal", prompts, self.agent(model, tools=[RUN_CODE]))
        self.assertEqual(failed.wait(PATIENCE).status, "failed")
        self.assertEqual(self.files("journal").read("log"), b"abc1de2")
        self.assertEqual(failed.retry().result(PATIENCE), "abc1de23f")
        self.assertEqual(self.files("journal").read("log"), b"abc1de23f")
        self.assertEqual(self.reads(), [("start", ""), ("between", "abc1d")] * 2 + [("end", "abc1de23f")])

    def test_the_model_gets_skills_and_guidance(self):
        skill = "---\nname: greet\ndescription: Greets in Frisian.\n---\nRun hello.sh.\n"
        skills = self.tree("skills", {"greet/SKILL.md": skill, "greet/hello.sh": "echo Goeie"})
        model = self.model(obey)
        lender = self.agent(model, tools=[FILES, RUN_CODE], skills=str(skills))
        self.files("borrow").put(self.tree("repo", {"AGENTS.md": "Indent with tabs."}))
        loaded, said = self.borrow(lender, ["skill", {"name": "greet"}], shell("sh /skills/greet/hello.sh"))
        self.assertIn("Run hello.sh.", loaded)
        self.assertEqual(said, "Goeie")
        (system,) = model.requests[0].contents("system")
        self.assertRegex(system, "(?s)^Be brief.*Greets in Frisian")
        self.assertIn("Indent with tabs.", "".join(model.requests[0].contents("user")))

    def test_a_child_shares_the_workspace(self):
        lender = self.coder({**agent_tool(self.coder()), "name": "helper", "workspace": True})
        call = ["helper", {"query": rounds(add("1"))}]
        self.assertEqual(self.borrow(lender, append("a"), call, append("b"))[2], "a1b")

    def test_a_large_workspace_limits_only_what_the_function_writes(self):
        files = {f"d{directory}/f{file}": "text" for directory in range(11) for file in range(100)}
        self.files("crowd").put(self.tree("many", files))
        seen = self.client.call("crowd", "", session=self.session)
        self.assertEqual(seen, [1100, "text", 500, "ENOSPC", "text"])
        left = {each.path for each in self.files("crowd").list() if each.type == "file"}
        self.assertEqual(left, {path for path in files if path[:3] != "d0/"} | {f"new/{n}" for n in range(500)})


class Client(WorkspaceCase):
    def setUp(self):
        super().setUp()
        self.coder = self.agent(self.model(obey), tools=[{**FILES, "requires_approval": "path == 'ask'"}])
        self.workspace = self.files(self.coder)

    def test_get_leaves_a_repository_as_it_is(self):
        self.workspace.put(self.tree("theirs", {".git/HEAD": "theirs", ".git/hooks/pre-commit": "x", "a": "theirs"}))
        mine = self.tree("mine", {".git/HEAD": "mine", "a": "mine"})
        before = described(mine / ".git")
        self.assertEqual(self.workspace.get(mine), 1)
        self.assertEqual((described(mine / ".git"), (mine / "a").read_text()), (before, "theirs"))

    def test_a_directory_comes_back_as_it_was_put(self):
        top = self.tree("repo", {".git/HEAD": "main", "bin/run": "#!/bin/sh", "empty": "", "é " + "n" * 200: "long"})
        (top / "bin/run").chmod(0o750)
        (top / "large").write_bytes(bytes(range(256)) * 10_000)
        (top / "nothing").mkdir(0o700)
        (top / "link").symlink_to("bin")
        os.utime(top / "empty", ns=(0, 1_234_567_890_123_456_789))
        self.assertEqual(self.workspace.put(top), 6)
        self.assertEqual(self.workspace.get(self.folder / "copy"), 6)
        self.assertEqual(described(self.folder / "copy"), described(top))
        entries = {each.path: each for each in self.workspace.list()}
        self.assertEqual(entries.keys(), described(top).keys())
        self.assertEqual((entries["link"].target, entries["bin/run"].mode), ("bin", "750"))

        self.assertEqual(self.workspace.put(top / ".git/HEAD", path="bin", replace=True), 1)
        self.workspace.get(self.folder / "part", path="bin")
        self.assertEqual(described(self.folder / "part"), described(top / ".git"))

    def test_get_follows_no_link_of_the_target(self):
        outside = self.tree("outside", {"file": "safe", "hard": "safe"})
        before, target = described(outside), self.folder / "target"
        target.mkdir()
        (target / "directory").symlink_to(outside)
        (target / "file").symlink_to(outside / "file")
        (target / "hard").hardlink_to(outside / "hard")
        top = self.tree("repo", {"directory/file": "new", "file": "new", "hard": "new"})
        self.workspace.put(top)
        self.workspace.get(target)
        self.assertEqual((described(outside), described(target)), (before, described(top)))

    def test_a_run_and_its_steps_have_files_and_diffs(self):
        self.workspace.put(self.tree("repo", {"a": "old\n"}))
        run = self.client.start(self.coder, rounds(write("a", "new\n"), write("b", "more\n")), session=self.session)
        run.result(PATIENCE)
        first, second = (step["key"] for step in run.get().steps if step["name"] == "write")
        for files in self.workspace, run.workspace():
            self.assertEqual([(each.path, each.change) for each in files.diff()], [("a", "modified"), ("b", "added")])
        self.assertIn("-old\n+new\n", run.workspace(first).diff()[0].patch)
        self.assertEqual(run.workspace(first).get(self.folder / "then"), 1)
        self.assertEqual(run.workspace(second).read("b"), b"more\n")
        with self.assertRaises(NotFound):
            run.workspace(first).read("b")
        with self.assertRaisesRegex(TypeError, "cannot be changed"):
            run.workspace().put(self.folder)

    def test_mistakes_are_named_and_store_nothing(self):
        top = self.tree("repo", {"a": "text"})
        with self.assertRaises(FileNotFoundError):
            self.workspace.put(top / "missing")
        with self.assertRaisesRegex(InvalidInput, "cannot have the path"):
            self.workspace.put(self.tree("odd", {"a\nb": ""}))
        with self.assertRaises(NotFound):
            self.workspace.get(self.folder / "copy")
        self.assertFalse((self.folder / "copy").exists())
        run = self.client.start(self.coder, rounds(write("ask", "")), session=self.session)
        self.assertTrue(run.wait(PATIENCE).questions)
        with self.assertRaises(Conflict):
            self.workspace.put(top)
        self.assertEqual(self.workspace.list(), [])
