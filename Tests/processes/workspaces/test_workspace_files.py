"""People get at a workspace: its routes and `meshnode files`."""

import gzip
import io
import json
import os
import random
import shutil
import stat
import subprocess
import tarfile
import unittest

from git_support import edited, random_content
from sandbox_support import FILE_LIMITS, rounds, shell
from workspace_support import (
    REDACTING,
    Link,
    WorkspaceCase,
    attached,
    edit,
    fill,
    of_run,
    of_session,
    tar,
    untar,
    write,
)

LONG = "/".join(["a directory with a long name"] * 5)
PROJECT = {
    ".git/HEAD": "ref: refs/heads/main\n",
    "run.sh": "#!/bin/sh\n",
    "empty": "",
    "none": None,
    "data.bin": random.Random(1).randbytes(700_000),
    f"{LONG}/Zoë & co?.txt": "composed",
    f"{LONG}/Zoe\u0308 & co?.txt": "decomposed",
    "link": Link(f"{LONG}/Zoë & co?.txt"),
    "dangling": Link("missing"),
}
ODD_NAMES = ["plain", "with space", "Zoë", 'quo"te', "back\\slash", "-dash", "a b/c d", "b/x", "end ", "#1", 'ü "ö"']
LINES = ["a\n", "b\n", "c\n", "\n", "é\n", "dos\r\n", "-- a/x\n", "++ b/x\n", "@@ -1 +1 @@\n", "\\ No\n", " \n", "\f\r"]


def tree(top, times=True):
    """The content, the mode and the time of everything below a directory."""
    found = {}
    for path in top.rglob("*"):
        status = path.lstat()
        content = Link(os.readlink(path)) if path.is_symlink() else None if path.is_dir() else path.read_bytes()
        found[str(path.relative_to(top))] = content, stat.S_IMODE(status.st_mode), status.st_mtime_ns * times
    return found


def header(name, **fields):
    member = tarfile.TarInfo(name)
    for field, value in fields.items():
        setattr(member, field, value)
    return member.tobuf(tarfile.PAX_FORMAT if member.size >= 8 << 30 else tarfile.USTAR_FORMAT)


class FilesCase(WorkspaceCase):
    def setUp(self):
        super().setUp()
        self.name = self.coder()
        self.workspace, self.session = of_session(self.name), ("--agent", self.name, "--session", "s")

    def command(self, *arguments):
        return self.node.command("files", *arguments)

    def cli(self, *arguments):
        return self.succeed(self.command(*arguments)).stdout

    def project(self):
        top = self.directory(PROJECT)
        (top / "run.sh").chmod(0o750)
        (top / ".git/HEAD").chmod(0o444)
        os.link(top / "run.sh", top / "again.sh")
        os.utime(top / "empty", ns=(0, -1_500_000_000))
        return top


class Routes(FilesCase):
    def test_a_put_creates_the_session_and_adds_or_replaces(self):
        self.get(self.workspace, status=404)
        self.put(self.name, b"", dry_run="true")
        self.get(self.workspace, status=404)
        self.assertEqual(self.put(self.name, {"a": "1", "d/b": "22", "d/c": "3"}), {"files": 3, "bytes": 4})
        self.assertEqual(self.conversation(self.name, "s"), [])
        self.node.wait_until("it is listed", lambda: self.get(f"/v1/sessions?agent={self.name}")["sessions"], 10)
        for files in {"a/inner": "4"}, {"d": "4"}:
            self.put(self.name, files, status=409)
        self.put(self.name, {"a": "4", "d/b": "5"})
        self.assertEqual(self.files(self.workspace), {"a": "4", "d/b": "5", "d/c": "3"})
        self.put(self.name, {"e": "6"}, path="d", replace="true")
        self.assertEqual(self.files(self.workspace), {"a": "4", "d/e": "6"})
        self.assertEqual([self.files(self.workspace, path=path) for path in ("d/", "d/e")], [{"e": "6"}] * 2)
        self.put(self.name, {"f": "7"}, replace="true")
        self.assertEqual(self.results(self.name, shell("ls; cat f"), session="s"), ["f\n7"])

    def test_a_list_has_pages(self):
        self.put(self.name, {"a": "1", "d": None, "d/l": Link("../a"), "e": ""})
        first = self.get(f"{self.workspace}?limit=3")
        shown = [
            (each["path"], each["type"], each["size"], each["mode"], each.get("target")) for each in first["files"]
        ]
        wanted = [("a", "file", 1, "644", None), ("d", "directory", 0, "755", None), ("d/l", "link", 0, "777", "../a")]
        self.assertEqual((shown, first["next"]), (wanted, "e"))
        self.assertRegex(first["files"][0]["modified"], "^1970-01-01T00:00:00")
        last = self.get(f"{self.workspace}?limit=3&from=e")
        self.assertEqual(([each["path"] for each in last["files"]], last.get("next")), (["e"], None))

    def test_a_run_has_files_and_a_diff_for_each_step(self):
        self.put(self.name, {"a": "0\n", "b": "0\n"})
        calls = edit("a", "0", "1"), (shell("rm b; mkdir .git; touch .git/x"), write("c", "2\n"))
        run = self.ask(self.name, rounds(*calls), session="s")
        workspace = of_run(run["id"])
        first, second, third = (step["key"] for step in run["steps"] if step["kind"] == "tool")
        self.assertEqual(self.files(workspace, step=first), {"a": "1\n", "b": "0\n"})
        self.assertEqual(self.changes(workspace, step=second), {"b": "deleted"})
        self.assertEqual(self.changes(workspace, step=third), {"c": "added"})
        self.assertEqual(self.changes(workspace, step="model#1"), {"b": "deleted", "c": "added"})
        self.assertEqual(self.changes(workspace, step="model#2"), {})
        self.assertEqual(self.changes(workspace, path=".git"), {".git/x": "added"})
        later = self.ask(self.name, rounds(write("d", "3")), session="s")
        whole = {"a": "modified", "b": "deleted", "c": "added"}
        self.assertEqual((self.changes(workspace), self.changes(of_run(later["id"]))), (whole, {"d": "added"}))
        self.assertEqual(self.changes(self.workspace), {**whole, "d": "added"})
        self.assertIn(first, json.dumps(self.get(f"{workspace}?step=other", status=404)))

    def test_the_archives_of_gnu_tar_and_python_come_back_as_they_were(self):
        top = self.project()
        os.utime(top / "empty", (0, 0))
        for path in top.rglob("*"):
            os.utime(path, (0, 1_700_000_000), follow_symlinks=False)
        archives = {}
        for format in "gnu", "posix":
            command = ["tar", f"--format={format}", "-cf", "-", "-C", top, "."]
            archives[format] = subprocess.run(command, capture_output=True, check=True).stdout
        for format in tarfile.GNU_FORMAT, tarfile.PAX_FORMAT:
            with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w", format=format) as archive:
                archive.add(top, ".")
            archives[f"python{format}"] = buffer.getvalue()
        for name, archive in archives.items():
            with self.subTest(name):
                self.put(self.name, archive, name)
                back, target = self.archive(of_session(self.name, name)), self.directory()
                subprocess.run(["tar", "-xpf", "-", "--delay-directory-restore", "-C", target], input=back, check=True)
                self.assertTrue(tree(target) == tree(top))
        self.put(self.name, tar({f"{LONG}/a": "1"}, tarfile.USTAR_FORMAT))
        self.assertEqual(self.files(self.workspace), {f"{LONG}/a": "1"})

    def test_a_refused_put_changes_nothing(self):
        self.put(self.name, {"a": "kept"})
        start, end = header("a"), bytes(1024)
        for body, status, word in [
            (b"", 400, "ends too early"),
            (gzip.compress(tar({"a": PROJECT["data.bin"][:2000]})), 400, "compress"),
            (gzip.compress(tar({"a": "1"})), 400, "compress"),
            (tar({"a": "", "b": "x" * 5000})[:3000], 400, "ends too early"),
            (tar({"a": "", "../b": ""}), 400, "not a path inside"),
            (tar({"a": "", "/b": ""}), 400, "not a path inside"),
            (tar({"a": "", "b\nc": ""}), 400, "control character"),
            (start + header("pipe", type=tarfile.FIFOTYPE) + end, 400, "no plain file"),
            (start + header("b", type=tarfile.LNKTYPE, linkname="missing") + end, 400, "hard link"),
            (start + header("huge", size=(8 << 30) + 1), 413, FILE_LIMITS),
        ]:
            with self.subTest(word):
                self.assertIn(word, json.dumps(self.put(self.name, body, status=status, replace="true")))
        self.assertEqual(self.files(self.workspace), {"a": "kept"})

    def test_a_put_of_too_many_files_changes_nothing(self):
        self.put(self.name, {"a": "kept"})
        # Each member has 100 directories above it.
        said = self.put(self.name, {f"{number}{'/d' * 100}": "" for number in range(5000)}, status=413)
        self.assertIn(FILE_LIMITS, said["error"]["message"])
        self.assertEqual(self.files(self.workspace), {"a": "kept"})

    def test_an_open_run_refuses_a_put_and_shows_its_own_files(self):
        self.put(self.name, {"a": "0"})
        held = self.cue(gate := self.gate(), "done")
        run = self.start(self.name, rounds(write("a", "1"), held), session="s")
        held.wait()
        self.assertIn(run, json.dumps(self.put(self.name, {"a": "2"}, status=409)))
        self.refuse(self.command("put", self.project(), *self.session), 1, "has not ended")
        self.assertEqual((self.files(of_run(run)), self.files(self.workspace)), ({"a": "1"}, {"a": "0"}))
        gate.set()
        self.wait_run(run)
        self.assertEqual(self.files(self.workspace), {"a": "1"})

    def test_mistakes_are_named(self):
        self.put(self.name, {"d/a": "1"})
        plain = self.ask(self.agent(self.model(["hello"])))["id"]
        for path, status, word in [
            (f"{self.workspace}/file?path=d", 400, "directory"),
            (f"{self.workspace}/file", 400, "directory"),
            (f"{self.workspace}/file?path=../a", 400, "not a path inside"),
            *((f"{self.workspace}{route}?path=b", 404, "has no b") for route in ("", "/file", "/archive", "/diff")),
            (f"{self.workspace}?limit=0", 400, "limit"),
            (f"{self.workspace}?step=a", 400, "step"),
            (of_session(self.name, "other"), 404, "other"),
            (of_run(plain), 404, "has not used a workspace"),
        ]:
            self.assertIn(word, json.dumps(self.get(path, status=status)), path)
        self.put("missing", {"a": "1"}, status=404)


class Access(FilesCase):
    def check_reading(self, key, workspace, status, query=""):
        for route in "", "/file", "/archive", "/diff":
            self.fetch(key, "GET", f"{workspace}{route}?path=a{query}", status=status)
        # A session that the caller does not have yet has no files.
        is_new = status == 404 and "/sessions/" in workspace
        versions = self.fetch(key, "GET", f"{workspace}/versions?path=a{query}", status=None if is_new else status)
        if status != 200:
            self.assertNotIn(b"file:", versions.body)

    def test_a_caller_has_only_its_own_files(self):
        ann, bob, observer = self.key(), self.key(), self.key("observer")
        self.fetch(ann, "PUT", self.workspace, tar({"a": "hers"}))
        run, hers = self.run_as(ann, self.name, rounds(write("b", "1")), session="s")["id"], self.name_of(ann)
        for workspace in self.workspace, of_run(run):
            self.check_reading(ann, workspace, 200)
            self.check_reading(bob, workspace, 404)
            self.check_reading(None, workspace, 401)
        self.check_reading(bob, self.workspace, 403, f"&owner={hers}")
        self.fetch(bob, "PUT", f"{self.workspace}?owner={hers}", tar({"a": "his"}), 403)
        self.fetch(observer, "PUT", self.workspace, tar({"a": "theirs"}), 403)
        self.fetch(self.key(agents=["other"]), "PUT", self.workspace, tar({"a": "theirs"}), 404)
        self.fetch(bob, "PUT", self.workspace, tar({"a": "his"}))
        self.put(self.name, {"c": "an admin's"}, owner=hers)
        wanted = {"a": "hers", "b": "1", "c": "an admin's"}
        self.assertEqual(untar(self.fetch(ann, "GET", f"{self.workspace}/archive").body), wanted)
        self.assertEqual(self.files(self.workspace, owner=hers), wanted)

    def test_a_team_reaches_only_its_own_agents(self):
        red, blue = (self.key("admin", namespace=team) for team in ("red", "blue"))
        self.apply_as(red, "Agent", "reds", self.agent_spec(self.obedient, tools=self.tools, guardrails=REDACTING))
        self.fetch(red, "PUT", of_session("reds"), tar({"a": "1"}))
        run = self.run_as(red, "reds", rounds(shell("cat a; touch b")), session="s")
        self.assertEqual(json.loads(run["output"]), ["1\n[written: b]"])
        self.check_reading(red, of_run(run["id"]), 200)
        self.check_reading(blue, of_run(run["id"]), 404)
        self.check_reading(blue, of_session("reds"), 404)
        self.check_reading(blue, of_session("reds"), 403, f"&owner={self.name_of(red)}")
        self.fetch(blue, "PUT", of_session("reds"), tar({"a": "2"}), 404)

    def test_only_an_admin_puts_files_past_input_guardrails(self):
        workspace, body = of_session(self.coder(guardrails=REDACTING)), tar({"a": "zoe@example.com"})
        for query in "", "?dry_run=true":
            self.assertIn(b"input guardrails", self.fetch(self.key(), "PUT", workspace + query, body, 403).body)
        self.fetch(self.key("admin"), "PUT", workspace, body)

    def test_output_guardrails_conceal_the_workings_from_a_caller(self):
        agent, key = self.coder(guardrails={"output": [{"type": "pii_detection"}]}), self.key()
        run = self.run_as(key, agent, rounds(write("a", "draft"), write("a", "final")), session="s")["id"]
        self.check_reading(key, of_run(run), 403)
        self.fetch(key, "GET", f"{of_session(agent)}/diff", status=403)
        self.assertEqual(self.fetch(key, "GET", f"{of_session(agent)}/file?path=a").body, b"final")
        self.assertEqual(self.files(of_run(run), step="model#0"), {"a": "draft"})

    def test_a_concealed_step_cannot_be_read_as_a_workers_files(self):
        agent, held = self.coder(guardrails={"output": [{"type": "pii_detection"}]}), self.cue(self.gate())
        text = rounds(write("a", "draft"), write("a", "final"), held)
        key = self.key()
        run = self.run_as(key, agent, text, 202, {"Prefer": "respond-async"}, session="s")["id"]
        held.wait()
        path = f"/v1/agents/{agent}/files/a?session=s&run={run}&step=model%230"
        self.assertEqual(self.node.request("GET", f"{path}&owner={self.name_of(key)}").body, b"draft")
        self.assertIn(self.fetch(key, "GET", path, status=None).status, (403, 404))
        self.cancel(run)


class Commands(FilesCase):
    def test_a_directory_comes_back_as_it_was_also_through_the_sandbox(self):
        top, target = self.project(), self.directory() / "new/place"
        self.assertIn("put 9 files", self.cli("put", top, *self.session))
        self.results(self.name, shell("cp -a . /tmp/copy; mv /tmp/copy ."), session="s")
        self.assertIn("wrote 9 files", self.cli("get", target, *self.session, "--path", "copy"))
        self.assertTrue(tree(target) == tree(top))
        listed = self.cli("list", *self.session)
        self.assertRegex(listed, r"(?s)\.git/\n.*dangling -> missing\n.*\n750 [^\n]* run.sh\n")
        self.assertNotIn("HEAD", listed)
        self.assertIn(".git/HEAD", self.cli("list", *self.session, "--path", ".git"))

    def test_one_file_is_put_and_a_pipe_is_left_out(self):
        top = self.directory({"a": "1", "b": "2", "latest": Link("b")})
        os.mkfifo(top / "pipe")
        self.assertIn(
            "pipe is a socket, a pipe or a device", self.succeed(self.command("put", top, *self.session)).stderr
        )
        self.cli("put", top / "a", *self.session, "--replace")
        self.cli("put", top / "latest", *self.session, "--path", "in")
        self.assertEqual(self.files(self.workspace), {"a": "1", "in/latest": "2"})

    def test_get_never_writes_outside_its_directory(self):
        outside = self.directory({"file": "untouched"})
        target = self.directory({"d": Link(str(outside)), "f": Link(f"{outside}/file"), "mine": "kept"})
        os.link(outside / "file", target / "hard")
        before = tree(outside)
        self.put(self.name, {"d/file": "1", "d/new": "1", "f": "1", "hard": "1", "late": Link(str(outside))})
        self.cli("get", target, *self.session, "--force")
        self.put(self.name, {"late/file": "1"}, replace="true")
        self.cli("get", target, *self.session)
        self.assertEqual(tree(outside), before)
        files = {path: content for path, (content, _, _) in tree(target).items() if content}
        self.assertEqual(files, dict.fromkeys(("d/file", "d/new", "f", "hard", "late/file"), b"1") | {"mine": b"kept"})

    def test_get_leaves_a_repository_and_newer_files_as_they_are(self):
        self.put(self.name, {".git/config": "theirs", ".git/hooks/pre-commit": "theirs", "a": "theirs", "b": "same"})
        target = self.directory({".git/config": "mine", "a": "mine", "b": "same"})
        for name in "a", "b":
            os.utime(target / name, (4e9, 4e9))

        def files():
            return {path: content for path, (content, _, _) in tree(target).items() if content}

        refused = self.command("get", target, *self.session)
        self.assertEqual(refused.returncode, 1)
        self.assertRegex(refused.stderr, r"(?s)your .git is left.*kept 1 file .*: a\b.*--force")
        self.assertEqual(files(), {".git/config": b"mine", "a": b"mine", "b": b"same"})
        self.cli("get", target, *self.session, "--force")
        self.assertEqual(files(), {".git/config": b"mine", "a": b"theirs", "b": b"same"})

    def test_get_keeps_an_edit_although_the_agent_has_changed_the_file_later(self):
        def revise(text):
            self.results(self.name, shell(f"printf {text} | tee a >b"), session=self.session[-1])

        source, result = self.directory({"a": "0", "b": "0"}), self.directory({})
        self.cli("put", source, *self.session)
        for text in "1", "2":
            revise(text)
            self.cli("get", result, *self.session)
        for target in source, result:
            (target / "a").write_text("mine")
        revise("3")
        for target in source, result:
            for options in (), (), ("--path", "a"):
                self.refuse(self.command("get", f"{target}/", *self.session, *options), 1, "kept 1 file")
                self.assertEqual([(target / name).read_text() for name in "ab"], ["mine", "3"])
            self.cli("get", target, *self.session, "--force")
            self.assertEqual((target / "a").read_text(), "3")

    def test_get_replaces_exactly_the_files_that_are_unchanged_since_a_copy(self):
        names, chance = ["a", "b", "src/c", "src/d"], random.Random(1)
        mine, theirs, copied = dict.fromkeys(names, "first"), dict.fromkeys(names, "other"), {}
        top, actions = self.directory(mine), []
        self.put(self.name, theirs)
        for number in range(70):
            action = chance.choice(["edit", "revise", "revise", "put", "put elsewhere", "get", "get"])
            name, part = chance.choice(names), chance.choice(["", "src", "a"])
            covered = [each for each in names if each.startswith(part)]
            actions.append((action, name, part))
            if action == "edit":
                mine[name] = "m" * (number + 1)
                (top / name).write_text(mine[name])
            elif action == "revise":
                theirs[name] = f"theirs {number}"
                self.cli("put", self.directory({name: theirs[name]}), *self.session)
            elif action == "put elsewhere":
                self.cli("put", top, *self.session[:-1], "elsewhere")
            elif action == "put":
                self.cli("put", top / part, *self.session, "--force", *(["--path", part] if part == "src" else []))
                for each in covered:
                    theirs[each] = copied[each] = mine[each]
            else:
                kept = {each for each in covered if mine[each] not in (copied.get(each), theirs[each])}
                conflicts = {each for each in kept if theirs[each] != copied.get(each)}
                for each in set(covered) - kept:
                    mine[each] = copied[each] = theirs[each]
                target = top / part if part == "src" else top
                result = self.command("get", target, *self.session, *(["--path", part] if part else []))
                self.assertEqual({each: (top / each).read_text() for each in names}, mine, actions)
                self.assertEqual(result.returncode, 1 if conflicts else 0, actions)

    def test_get_never_replaces_a_file_with_an_older_one(self):
        for options in (), ("--path", "backup"):
            top = self.directory({"a": "mine"})
            self.cli("put", top, *self.session, *options)
            self.put(self.name, {"a": "from 1970"}, replace="true")
            self.refuse(self.command("get", top, *self.session), 1, "kept 1 file")
            self.assertEqual((top / "a").read_text(), "mine")

    def test_a_put_hides_no_change_of_a_run_from_the_diff(self):
        self.put(self.name, {"a": "1\n"})
        self.results(self.name, shell("echo 2 >a"), session=self.session[-1])
        self.put(self.name, {"notes": "mine\n"})
        result = self.succeed(self.command("diff", *self.session))
        self.assertEqual(result.stdout, "diff --git a/a b/a\n--- a/a\n+++ b/a\n@@ -1,1 +1,1 @@\n-1\n+2\n")

    def test_run_names_what_it_wrote(self):
        given = self.directory({"given.txt": "1"}) / "given.txt"
        text = rounds(write("draft", "1"), shell("mv draft report.md; echo 1 >a.csv"))
        result = self.succeed(self.node.command("run", self.name, text, "--file", given))
        self.assertRegex(result.stderr, r"\[run \w+ wrote: a.csv, report.md\]")
        run = result.stderr.split("[run ")[1].split()[0]
        self.cli("get", target := self.directory(), "--run", run, "--step", "write")
        self.assertEqual(sorted(tree(target)), ["draft", "given.txt"])
        self.assertNotIn("wrote", self.succeed(self.node.command("run", self.name, rounds())).stderr)
        text = rounds(shell("echo '*.o' >.gitignore; for n in $(seq 25); do echo 1 >$n.o; done; echo 1 >main.c"))
        said = self.succeed(self.node.command("run", self.name, text)).stderr
        self.assertIn("wrote: .gitignore, main.c; 25 files that git ignores]", said)

    def test_mistakes_are_named(self):
        self.put(self.name, {"a": "1"})
        top = self.directory({"a/b": "1", "odd/x\ny": "", "large/one": "", "large/two": ""})
        for path in (top / "large").iterdir():
            os.truncate(path, 5 << 30)
        for arguments, status, word in [
            (("put", top / "missing", *self.session), 2, "no file or directory"),
            (("put", top / "odd", *self.session), 2, "rename it"),
            (("put", top / "large", *self.session), 2, FILE_LIMITS),
            (("put", top / "a", *self.session, "--path", "/state"), 1, "relative"),
            (("put", top / "a", "--agent", "missing", "--session", "s"), 4, "missing"),
            (("get", top / "a/b", *self.session), 1, "cannot create the directory"),
            (("get", top, *self.session), 1, "only one of the two has a directory at a"),
            (("get", top / "new", *self.session, "--path", "b"), 4, "has no b"),
            (("list", "--session", "s"), 2, "--agent and --session"),
            (("list", *self.session, "--step", "a"), 2, "--run"),
            (("diff", "--run", "unknown"), 4, "unknown"),
        ]:
            with self.subTest(word):
                self.refuse(self.command(*arguments), status, word)
        self.assertEqual((self.files(self.workspace), (top / "new").exists()), ({"a": "1"}, False))


@unittest.skipUnless(shutil.which("git"), "NOT TESTED HERE: git is missing")
class Diffs(FilesCase):
    def check_applies(self, old, new):
        """A run turns one directory into the other, and so does its diff."""
        self.cli("put", old, *self.session)
        archive = subprocess.run(["tar", "-cf", "-", "-C", new, "."], capture_output=True, check=True).stdout
        code = shell("mv new.tar /tmp; find . -mindepth 1 -delete; tar -xpf /tmp/new.tar")
        self.results(self.name, code, session="s", files=[attached("new.tar", archive)])
        command = [self.mesh.binary, "files", "diff", *self.session, "--data", self.node.data]
        patch = subprocess.run(command, capture_output=True, check=True).stdout
        environment = {**os.environ, "GIT_CEILING_DIRECTORIES": str(old.parent), "GIT_CONFIG_GLOBAL": os.devnull}
        command = ["git", "apply", "--whitespace=nowarn"]
        applied = subprocess.run(command, input=patch, cwd=old, env=environment, capture_output=True, umask=0o022)
        self.assertEqual((applied.returncode, applied.stderr.decode()), (0, ""))
        self.assertEqual(tree(old, times=False), tree(new, times=False))

    def test_git_applies_the_diff_of_random_edits(self):
        noise, old, new = random.Random(73), {}, {}
        # More than one page of changes.
        for number in range(1200):
            lines = noise.choices(LINES, k=noise.choice((0, 1, 3, 12, 40)))
            name = f"{number % 7}/{number}{noise.choice(ODD_NAMES).replace('/', '')}"
            for side in old, new:
                side[name] = "".join(lines) + noise.choice(("", "", "last"))
                for _ in range(noise.randint(1, 4)):
                    start = noise.randint(0, len(lines))
                    lines[start : start + noise.randint(0, 3)] = noise.choices(LINES, k=noise.randint(0, 3))
        self.check_applies(self.directory(old), self.directory(new))
        self.assertIn("next", self.get(f"{self.workspace}/diff"))

    def test_git_applies_the_diff_of_binary_and_large_files(self):
        chance, old, new = random.Random(89), {}, {}
        for number in range(300):
            before = old[str(number)] = random_content(chance)
            new[str(number)] = edited(before, chance) if chance.random() < 0.7 else random_content(chance)
        old["lock"] = "".join(chance.choices(LINES, k=300_000)).encode()
        new["lock"] = edited(edited(old["lock"], chance), chance)
        old["removed"], new["added"] = chance.randbytes(1_100_000), chance.randbytes(1_100_000)
        old["many lines"], new["many lines"] = "\n" * 600_000, "a" + "\n" * 600_000 + "b"
        self.check_applies(self.directory(old), self.directory(new))
        (lock,) = self.get(f"{self.workspace}/diff?path=lock")["changes"]
        self.assertLess(len(lock["patch"]), 3000)
        self.assertIn("\n@@ ", lock["patch"])

    def test_git_applies_the_diff_of_every_kind_of_change(self):
        kinds = {"none": {}, "empty": {"": ""}, "text": {"": "1\n"}, "tool": {"": "2\n"}, "script": {"": "1\n"}}
        kinds |= {"link": {"": Link("x")}, "other": {"": Link("y z")}, "directory": {"/inner": "1\n"}}
        kinds |= {"binary": {"": b"\0\1"}, "latin": {"": b"\xe9\n"}}
        old, new = self.directory(), self.directory()
        pairs = [(before, after) for before in kinds for after in kinds]
        for number, (before, after) in enumerate(pairs):
            for name in [*ODD_NAMES, 'mark"\u0301 \u0301x']:
                for top, kind in (old, before), (new, after):
                    fill(top, {f"{name}{number}{name[-1]}{rest}": content for rest, content in kinds[kind].items()})
                    if kind in ("tool", "script"):
                        (top / f"{name}{number}{name[-1]}").chmod(0o755)
        numbers = [f"{number}\n" for number in range(3000)]
        fill(old, {"long": "".join(numbers)}), fill(new, {"long": "".join(reversed(numbers))})
        self.check_applies(old, new)

    def test_a_brief_diff_only_names_a_binary_file(self):
        self.put(self.name, {"a": b"\0", "b": "1\n"})
        self.assertIn("[no changes]", self.succeed(self.command("diff", *self.session)).stderr)
        self.results(self.name, shell("echo 1 >>a; touch b"), session="s")
        (change,) = self.get(f"{self.workspace}/diff?brief=true")["changes"]
        self.assertEqual(change["patch"], "diff --git a/a b/a\nBinary files a/a and b/a differ\n")


if __name__ == "__main__":
    unittest.main()
