"""A directory and a workspace exchange files, through the command and both SDKs, and neither side loses work."""

import json
import os
import random
import re
import shutil
import subprocess
import unittest
from pathlib import Path
from unittest import mock

from agent_support import API_KEY
from sandbox_support import rounds, shell
from support import PATIENCE, Mesh
from typescript_support import NODE, needs_typescript
from workspace_support import Link, WorkspaceCase, edit, fill, of_session, read, write

# isort: split
from meshnode import Conflict, SyncClient

FIRST_SEED, SEED_COUNT = map(int, os.environ.get("SYNC_SEEDS", "1:1").split(":"))
PLANTED = ("blind_put", "trusted_put")


def contents(top):
    """The files and links below a directory, as `fill` takes them."""
    paths = (path for path in top.rglob("*") if path.is_symlink() or path.is_file())
    return {
        str(path.relative_to(top)): Link(os.readlink(path)) if path.is_symlink() else path.read_text() for path in paths
    }


class SyncCase(WorkspaceCase):
    """Each of the methods `by_…` makes a put or a get, and returns the paths that it names as conflicts."""

    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch.dict(os.environ, XDG_STATE_HOME=str(self.directory())))
        self.client = self.enterContext(SyncClient(data=self.node.data))
        self.begin()

    def begin(self):
        self.name = self.coder()
        self.session, self.workspace = ("--agent", self.name, "--session", "s"), of_session(self.name)

    def command(self, *arguments):
        return self.node.command("files", *arguments, *self.session)

    def by_command(self, action, top, path=None):
        result = self.command(action, top, *(["--path", path] if path else []))
        if result.returncode == 0:
            return []
        named = re.search(r"(?:kept|both sides have changed) \d+ files?[^:\n]*: ([^;\n]*)$", result.stderr, re.M)
        self.assertTrue(result.returncode == 1 and named, result.stderr)
        return named[1].split(", ")

    def by_python(self, action, top, path=None):
        try:
            getattr(self.client.get_workspace(self.name, "s"), action)(top, path=path or "", keep_changes=True)
        except Conflict as error:
            return error.details["paths"]
        return []

    def by_typescript(self, action, top, path=None):
        command = [NODE, Path(__file__).with_name("copy_directory.mjs"), action, self.name, "s", top]
        token = (self.node.data / "admin.token").read_text().strip()
        environment = {**os.environ, "MESH_URL": self.node.addresses["http"], "MESH_TOKEN": token}
        result = subprocess.run(
            command + ([path] if path else []), env=environment, capture_output=True, text=True, timeout=PATIENCE
        )
        return json.loads(self.succeed(result).stdout)

    def turn(self, *calls):
        return self.ask(self.name, rounds(*calls), session="s")["id"]

    def questions(self):
        messages = self.get(self.workspace.removesuffix("/workspace"))["messages"]
        return [message["id"] for message in messages if message["role"] == "user"]

    def rewind(self, before, status=200, **fields):
        route = self.workspace.replace("/workspace", "/rewind")
        return self.request("POST", route, {"before": before, **fields}, status=status)


class Rules:
    """What the command and the SDKs have in common. `copy` is one of the methods `by_…`."""

    def project(self, files):
        top = self.directory(files)
        self.assertEqual(self.copy("put", top), [])
        return top

    def test_a_change_on_one_side_is_kept(self):
        top = self.project({"a": "0", "b": "0", "gone/c": "0", "old/d": "0", "tool": "0", "link": Link("a")})
        self.turn(shell("printf 1 >a; rm -r old; chmod 700 tool; printf 1 >new"))
        # Neither the size nor the time shows this edit.
        before = (top / "b").stat()
        (top / "b").write_text("2")
        os.utime(top / "b", ns=(before.st_atime_ns, before.st_mtime_ns))
        shutil.rmtree(top / "gone")
        (top / "link").unlink()
        (top / "link").symlink_to("b")
        both = {"a": "1", "b": "2", "new": "1", "tool": "0", "link": Link("b")}
        for actions in ("get", "put"), ("put", "get"):
            self.assertEqual([self.copy(action, top) for action in actions], [[], []])
            self.assertEqual(contents(top), both | {"old/d": "0"})
            self.assertEqual(self.files(self.workspace), both | {"gone/c": "0"})
        self.assertEqual(((top / "tool").stat().st_mode & 0o777, (top / "gone").exists()), (0o700, False))
        self.get(f"{self.workspace}?path=old", status=404)

    def test_a_change_on_both_sides_is_named(self):
        top = self.project({"a": "0", "b": "0", "c": "0", "d": "0", "same": "0", "link": Link("a"), "e": "0"})
        self.turn(shell("printf 1 | tee a b same new e; rm c; ln -sf b link"))
        (top / "b").unlink()
        (top / "link").unlink()
        fill(top, {"a": "2", "c": "2", "d": "2", "same": "1", "new": "2", "link": Link("c")})
        mine, theirs = contents(top), self.files(self.workspace)
        self.assertEqual(self.copy("put", top), ["a", "c", "link", "new"])
        self.assertEqual(self.files(self.workspace), theirs)
        for _ in range(2):
            self.assertEqual(self.copy("get", top), ["a", "b", "link", "new"])
            self.assertEqual(contents(top), mine | {"e": "1"})

    def test_get_keeps_links_that_it_has_never_copied(self):
        outside = self.directory({"file": "untouched"})
        links = {"d": Link(str(outside)), "f": Link(f"{outside}/file")}
        self.put(self.name, {"d/file": "1", "f": "1", "other": "1"})
        self.assertEqual(self.copy("get", top := self.directory(links)), ["d", "d/file", "f"])
        self.assertEqual((contents(top), contents(outside)), (links | {"other": "1"}, {"file": "untouched"}))

    def test_work_that_a_rewind_has_taken_back_stays_and_can_be_put_again(self):
        top = self.project({"a": "bug\n", "b": "0\n", "c": "0\n"})
        self.turn(edit("a", "bug", "fix"), write("c", "1\n"))
        self.copy("get", top)
        fill(top, {"a": "fix\nmine\n", "b": "mine\n", "new": "mine\n"})
        self.assertEqual(self.copy("put", top), [])
        self.rewind(self.questions()[0])
        self.assertEqual(self.changes(self.workspace), {})
        self.turn(edit("a", "bug", "other fix"))
        mine = contents(top)
        self.assertEqual((self.copy("get", top), contents(top)), (["a", "b", "c"], mine))
        self.assertEqual(self.copy("put", top), ["a"])
        (top / "a").write_text("other fix\n")
        self.assertEqual((self.copy("put", top), self.files(self.workspace)), ([], contents(top)))

    def test_get_follows_a_rewind_that_takes_back_only_the_agents_work(self):
        top = self.project({"a": "0"})
        self.turn(write("a", "1"))
        self.copy("get", top)
        self.rewind(self.questions()[0])
        self.assertEqual((self.copy("get", top), contents(top)), ([], {"a": "0"}))

    def test_each_directory_and_each_path_has_its_own_record(self):
        top = self.project({"a": "0", "src/a": "0"})
        self.turn(write("a", "1"), write("src/a", "1"), write("other/a", "other"))
        self.copy("get", elsewhere := self.directory())
        self.assertEqual((self.copy("put", top), self.files(self.workspace)), ([], contents(elsewhere)))
        self.assertEqual(self.copy("get", top, "other"), ["a"])
        self.assertEqual((self.copy("get", top / "src", "src"), contents(top)), ([], {"a": "0", "src/a": "1"}))
        self.turn(write("src/a", "2"))
        self.assertEqual((self.copy("get", top), contents(top)), ([], self.files(self.workspace)))

    def test_an_emptied_side_gets_everything_again(self):
        self.put(self.name, files := {"a": "0", "d/b": "0"})
        self.copy("get", top := self.directory())
        shutil.rmtree(top)
        self.assertEqual((self.copy("get", top), contents(top)), ([], files))
        self.request("DELETE", self.workspace.removesuffix("/workspace") + "?runs=false", status=204)
        self.assertEqual((self.copy("put", top), self.files(self.workspace)), ([], files))

    def test_files_of_every_size_are_recognized_without_a_record(self):
        noise = random.Random(1)
        files = {f"Zoë {size}": noise.randbytes(size) for size in (0, 128, 65_536, 65_537, (8 << 20) + 1)}
        self.client.get_workspace(self.name, "s").put(top := self.directory(files))
        self.turn(shell('for file in *; do printf 1 >"$file"; done'))
        self.assertEqual([self.copy(action, top) for action in ("put", "get")], [[], []])
        self.assertEqual(contents(top), dict.fromkeys(files, "1"))

    def test_the_index_of_git_is_no_conflict(self):
        top = self.project({".git/index": "0", ".git/refs/main": "0"})
        for text, code, index in (
            ("a", "printf 1 >.git/index", "a"),
            ("b", "printf 2 | tee .git/index .git/refs/main", "2"),
        ):
            self.turn(shell(code))
            (top / ".git/index").write_text(text)
            self.assertEqual((self.copy("put", top), self.files(self.workspace)[".git/index"]), ([], index))


class Command(Rules, SyncCase):
    copy = SyncCase.by_command

    def test_what_is_kept_or_replaced_is_named_and_flags_replace_it(self):
        for flag in "--force", "--replace":
            self.succeed(self.command("put", top := self.directory({"a": "0", "b": "0"}), flag))
            self.turn(write("a", "1"))
            self.assertIn("workspace's changes to 1 file: a", self.succeed(self.command("put", top)).stderr)
            self.succeed(self.command("put", top, flag))
            self.assertEqual(self.files(self.workspace), contents(top))
        (top / "b").unlink()
        self.assertIn("your changes to 1 file: b", self.succeed(self.command("get", top)).stderr)
        self.succeed(self.command("get", top, "--force"))
        self.assertEqual(contents(top), {"a": "0", "b": "0"})
        stranger = self.directory({"a": "2"})
        self.assertIn("another version of 1 file: a", self.succeed(self.command("put", stranger)).stderr)

    def test_owners_and_meshes_have_their_own_records(self):
        top, key = self.project({"a": "mine"}), self.key()
        self.put(self.name, {"a": "hers"}, owner=self.name_of(key))
        self.refuse(self.command("get", top, "--owner", self.name_of(key)), 1, "kept 1 file")
        mesh = Mesh()
        self.addCleanup(mesh.close)
        other = mesh.create("other", "--http", f"{mesh.address}:0")
        definition = self.directory({"agent.json": self.definition(self.name, self.obedient)}) / "agent.json"
        self.succeed(other.command("apply", "-f", definition))
        newer = self.directory({"a": "elsewhere"})
        self.succeed(other.command("files", "put", newer, *self.session))
        self.refuse(other.command("files", "get", top, *self.session), 1, "kept 1 file")
        self.assertEqual(contents(top), {"a": "mine"})

    def test_a_run_from_before_a_put_does_not_replace_it(self):
        top = self.project({"a": "0"})
        _, early = self.turn(write("a", "1")), self.turn(write("a", "2"))
        self.succeed(self.node.command("files", "get", top, "--run", early))
        (top / "a").write_text("mine")
        self.assertEqual(self.copy("put", top), [])
        self.refuse(self.node.command("files", "get", top, "--run", early), 1, "kept 1 file")
        self.succeed(self.node.command("files", "get", top, "--run", self.turn(edit("a", "mine", "mine too"))))
        self.assertEqual(contents(top), {"a": "mine too"})

    def test_a_put_is_refused_if_the_files_have_changed_since_the_comparison(self):
        self.put(self.name, {"a": "0"})
        old = self.get(f"{self.workspace}/versions")["revision"]
        self.turn(write("a", "1"))
        self.put(self.name, {"a": "2"}, status=409, if_revision=old)
        self.assertEqual(self.files(self.workspace), {"a": "1"})
        self.put(self.name, {"a": "2"}, if_revision=self.get(f"{self.workspace}/versions")["revision"])


class Python(Rules, SyncCase):
    copy = SyncCase.by_python

    def test_without_the_option_both_directions_replace(self):
        top, workspace = self.project({"a": "0"}), self.client.get_workspace(self.name, "s")
        self.turn(write("a", "1"))
        workspace.put(top)
        (top / "a").write_text("2")
        workspace.get(top)
        self.assertEqual((contents(top), self.files(self.workspace)), ({"a": "0"}, {"a": "0"}))


@needs_typescript
class TypeScript(Rules, SyncCase):
    copy = SyncCase.by_typescript

    def test_all_three_share_one_record(self):
        self.put(self.name, {"src/a": "0"})
        top = self.directory()
        for number, copy in enumerate([self.by_typescript, self.by_command, self.by_python, self.by_typescript], 1):
            self.turn(write("src/a", str(number)))
            self.assertEqual((copy("get", top, "src"), contents(top)), ([], {"a": str(number)}))


class Rewinds(SyncCase):
    def test_a_rewind_can_keep_the_files(self):
        ways = [
            lambda before: self.rewind(before, keep_files=True)["files"],
            lambda before: self.client.rewind_session(self.name, "s", before=before, keep_files=True).files,
            lambda before: (
                self.succeed(
                    self.node.command(
                        "sessions", "rewind", "s", "--agent", self.name, "--before", before, "--keep-files"
                    )
                ).stdout
            ),
        ]
        self.turn()
        for number, rewind in enumerate(ways):
            self.turn(write("a", str(number)))
            self.assertIn("unchanged", rewind(self.questions()[1]))
            self.assertEqual((len(self.questions()), self.files(self.workspace)), (1, {"a": str(number)}))
        self.turn(write("a", "last"))
        for fields in {"keep_files": "yes"}, {"keep_files": None}, {"keepFiles": True}:
            self.assertIn("keep_files", json.dumps(self.rewind(self.questions()[1], 400, **fields)))
        self.assertEqual(self.rewind(self.questions()[1], keep_files=False)["files"], "restored")

    def test_a_put_is_taken_back_also_if_its_turn_was_rewound_with_the_files_kept(self):
        self.by_command("put", top := self.directory({"a": "0"}))
        self.turn(write("b", "1"))
        self.by_command("put", fill(top, {"a": "mine"}))
        self.turn(edit("a", "mine", "mine and more"))
        self.rewind(self.questions()[1], keep_files=True)
        self.rewind(self.questions()[0])
        self.assertEqual((self.by_command("get", top), self.changes(self.workspace)), (["a"], {}))

    def test_the_diff_keeps_the_changes_of_the_turns_that_stay(self):
        self.put(self.name, {"a": "0", "b": "0"})
        self.turn(write("a", "1"), shell("rm b"))
        self.turn(write("a", "0"), write("b", "0"))
        self.put(self.name, {"c": "mine"})
        self.rewind(self.questions()[1])
        self.assertEqual(self.changes(self.workspace), {"a": "modified", "b": "deleted"})


class Secrets(SyncCase):
    """The node knows `API_KEY`, because the agent's model uses it."""

    def begin(self):
        self.disk = self.directory({".env": f"KEY={API_KEY}\n"})
        writer = {"name": "write_file", "type": "builtin", "config": {"directory": str(self.disk)}}
        key = self.directory({"key": API_KEY}) / "key"
        self.name = self.coder(*self.tools, writer, primary={"api_key_file": str(key)})
        self.workspace = of_session(self.name)
        self.put(self.name, contents(self.disk))

    def test_no_tool_writes_the_placeholder_over_a_secret(self):
        text, original = "KEY=[redacted]\nDEBUG=1\n", contents(self.disk)
        self.assertEqual(self.results(self.name, read(".env"), session="s"), ["1\tKEY=[redacted]"])
        for call in [
            write(".env", text),
            shell(f"touch other; printf '{text}' >.env"),
            shell(f"printf '{text}' >new; mv new .env"),
            ["write_file", {"path": ".env", "content": text}],
        ]:
            with self.subTest(call):
                self.assertRegex(self.results(self.name, call, session="s")[0], r"^Error: .*\.env has a secret")
                self.assertEqual((self.files(self.workspace), contents(self.disk)), (original, original))
        (said,) = self.results(self.name, edit(".env", "KEY=[redacted]", text), session="s")
        self.assertIn("stands for a secret", said)
        said = self.results(self.name, shell("mv .env old"), write(".env", text), session="s")
        self.assertIn(".env has a secret", said[-1])

    def test_other_writes_are_allowed(self):
        calls = (
            edit(".env", "KEY=", "# Logs show [redacted].\nKEY="),
            write("a", "[redacted]"),
            write("a", "[redacted]!"),
        )
        self.turn(*calls)
        self.assertEqual(
            self.files(self.workspace), {".env": f"# Logs show [redacted].\nKEY={API_KEY}\n", "a": "[redacted]!"}
        )
        self.turn(shell("sed -i /KEY/d .env"))
        self.assertEqual(self.files(self.workspace)[".env"], "# Logs show [redacted].\n")


class Loss(AssertionError):
    """An edit has vanished, or has not arrived, without a message."""


class Interleaving:
    """Every edit adds a line of its own to a file. So the lines show what any step has lost."""

    NAMES = ("a", "b", "src/c", "src/d")

    def __init__(self, case, seed, copies):
        self.case, self.seed, self.copies, self.chance = case, seed, copies, random.Random(seed)
        self.log, self.rewound = [], set()
        case.begin()
        self.top = case.directory(dict.fromkeys(self.NAMES[:3], "first\n"))
        copies[0]("put", self.top)

    def run(self, steps=60):
        actions = [self.edit, self.turn, self.put, self.get] * 2 + [self.rewind]
        for _ in range(steps):
            action = self.chance.choice(actions)
            self.log.append(action.__name__)
            action()

    def check(self, holds, what):
        if not holds:
            raise Loss(f"seed {self.seed}: {what}, after {self.log}")

    def sides(self):
        """The pairs of a path and a line, in the directory and in the workspace."""
        both = contents(self.top), self.case.files(self.case.workspace)
        return [{(name, line) for name, text in files.items() for line in text.splitlines()} for files in both]

    def edit(self):
        with open(self.top / self.chance.choice(self.NAMES), "a") as file:
            file.write(f"user {len(self.log)}\n")

    def turn(self):
        name = self.chance.choice(self.NAMES)
        self.case.turn(write(name, self.case.files(self.case.workspace).get(name, "") + f"agent {len(self.log)}\n"))

    def rewind(self):
        if not (questions := self.case.questions()):
            return
        keeps, (_, before) = self.chance.random() < 0.25, self.sides()
        self.case.rewind(self.chance.choice(questions[-3:]), **({"keep_files": True} if keeps else {}))
        removed = before - self.sides()[1]
        self.check(not (keeps and removed), f"a rewind that keeps the files has removed {removed}")
        self.rewound |= removed
        patches = "".join(each["patch"] for each in self.case.get(f"{self.case.workspace}/diff")["changes"])
        self.check("\n-user" not in patches, f"the diff removes the user's work: {patches}")

    def put(self):
        mine, theirs = self.sides()
        conflicts = self.chance.choice(self.copies)("put", self.top)
        now = self.sides()[1]
        self.check(theirs <= now, f"a put has removed {theirs - now}")
        missing = {each for each in mine - now if each[1].startswith("user")}
        self.check(conflicts or not missing, f"a put has left out {missing}")
        self.resolve(conflicts, mine, theirs)

    def get(self):
        mine, theirs = self.sides()
        conflicts = self.chance.choice(self.copies)("get", self.top)
        now = self.sides()[0]
        lost = {each for each in mine - now if each[1].startswith("user") or each not in self.rewound}
        self.check(not lost, f"a get has removed {lost}")
        missing = {each for each in theirs - now if each[0] not in conflicts}
        self.check(not missing, f"a get has left out {missing}")
        self.resolve(conflicts, mine, theirs)

    def resolve(self, conflicts, mine, theirs):
        """Checks that each conflict is one. The user merges some of them."""
        for name in conflicts:
            own, other = ({each for each in side if each[0] == name} for side in (mine - theirs, theirs - mine))
            is_rewound = any(each[0] == name for each in self.rewound)
            self.check((own and other) or is_rewound, f"only one side has changed {name}")
            if self.chance.random() < 0.7:
                (self.top / name).write_text(
                    "".join(f"{line}\n" for path, line in sorted(mine | theirs) if path == name)
                )
                self.case.succeed(self.case.command("put", self.top / name, "--path", os.path.dirname(name), "--force"))


class Search(SyncCase):
    def search(self, *copies):
        for seed in range(FIRST_SEED, FIRST_SEED + SEED_COUNT):
            Interleaving(self, seed, copies).run()

    def test_the_command_loses_no_edit(self):
        self.search(self.by_command)

    @needs_typescript
    def test_the_sdks_lose_no_edit(self):
        self.search(self.by_python, self.by_typescript)

    def test_the_search_finds_planted_bugs(self):
        if b"MESHLOCAL_PLANTED" not in Path(self.mesh.binary).read_bytes():
            self.skipTest("NOT TESTED HERE: only a debug build plants bugs")
        for bug in PLANTED:
            planted = mock.patch.dict(os.environ, MESHLOCAL_PLANTED=bug)
            with self.subTest(bug), planted, self.assertRaisesRegex(Loss, "has removed"):
                self.search(self.by_command)


if __name__ == "__main__":
    unittest.main()
