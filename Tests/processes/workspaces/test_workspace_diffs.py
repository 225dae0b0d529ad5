"""What a diff leaves out, and when it fails. test_workspace_files.py applies diffs of every kind of change."""

import json
import os
import random
import shutil
import subprocess
import unittest
from urllib.parse import quote

from git_support import git, needs_git, not_ignored, random_repository
from sandbox_support import shell
from workspace_support import WorkspaceCase, attached, fill, of_session, write

# isort: split
from meshnode import SyncClient

FIRST_SEED, SEED_COUNT = map(int, os.environ.get("IGNORE_SEEDS", "1:40").split(":"))


class DiffCase(WorkspaceCase):
    def setUp(self):
        super().setUp()
        self.name = self.coder()
        self.workspace = of_session(self.name)

    def command(self, *arguments):
        return self.node.command("files", *arguments, "--agent", self.name, "--session", "s")

    def turn(self, *calls, **fields):
        return self.results(self.name, *calls, session="s", **fields)

    def become(self, top):
        """A run makes the workspace a copy of the directory."""
        archive = subprocess.run(["tar", "-czf", "-", "-C", top, "."], capture_output=True, check=True).stdout
        code = shell("mv new.tgz /tmp; find . -mindepth 1 -delete; tar -xpzf /tmp/new.tgz")
        self.turn(code, files=[attached("new.tgz", archive)])

    def paths(self, *arguments):
        output = self.succeed(self.command("diff", "-o", "json", *arguments)).stdout
        return {change["path"] for change in json.loads(output)["changes"]}


class Ignored(DiffCase):
    def build(self):
        self.put(self.name, {".gitignore": "build/\n*.log\n", "main": "1\n"})
        written = "main", "build/a", "build/deep/b", "x.log", ".git/HEAD", ".meshnode/outputs/1.txt"
        self.turn(tuple(write(path, "2\n") for path in written))

    def test_a_diff_names_what_it_leaves_out_and_can_include_it(self):
        self.build()
        result = self.succeed(self.command("diff"))
        self.assertEqual(result.stdout, "diff --git a/main b/main\n--- a/main\n+++ b/main\n@@ -1,1 +1,1 @@\n-1\n+2\n")
        self.assertIn("3 changed files that git ignores: build/, x.log; --ignored includes them", result.stderr)
        self.assertEqual(self.paths("--ignored"), {"main", "build/a", "build/deep/b", "x.log"})
        self.assertEqual(self.paths("--path", "build/deep"), {"build/deep/b"})
        self.assertEqual(self.paths("--path", "x.log"), {"x.log"})
        self.refuse(self.command("diff", "--path", ".meshnode/outputs"), 1, "saved output")

    def test_the_python_sdk_does_the_same(self):
        self.build()
        workspace = self.enterContext(SyncClient(data=self.node.data)).get_workspace(self.name, "s")
        usual, whole = workspace.diff(), workspace.diff(ignored=True)
        self.assertEqual([change.path for change in usual], ["main"])
        self.assertEqual((usual.ignored.count, usual.ignored.paths), (3, ["build/", "x.log"]))
        self.assertEqual((len(whole), whole.ignored), (4, None))

    def test_a_new_pattern_hides_only_new_files(self):
        self.put(self.name, {"gen/changed": "1\n", "gen/removed": "1\n"})
        self.turn(shell("echo gen >.gitignore; echo 2 >gen/changed; rm gen/removed; touch gen/new"))
        self.assertEqual(self.paths(), {".gitignore", "gen/changed", "gen/removed"})

    def test_too_many_patterns_ignore_nothing(self):
        self.put(self.name, {"many/.gitignore": "x\n" * 5001, "large/.gitignore": "x\n#" + "-" * (1 << 20)})
        self.turn((write("many/x", "1"), write("large/x", "1")))
        self.assertEqual(self.paths(), {"many/x", "large/x"})

    def test_no_pattern_takes_exponential_time(self):
        self.put(self.name, {".gitignore": "*a" * 100 + "b*\n" + "**/a/" * 50 + "b/*\n"})
        self.turn(write(path := "a/" * 100 + "a" * 200, "1"))
        self.assertEqual(self.paths(), {path})


@needs_git
class LikeGit(DiffCase):
    def repository(self, top, files, *tracked):
        git(fill(top, files), "init", "-q", "--template=")
        git(top, "add", "--force", *tracked)
        return top

    def test_random_repositories(self):
        top, expected, count = self.directory(), set(), 0
        for seed in range(FIRST_SEED, FIRST_SEED + SEED_COUNT):
            count += len(random_repository(top / f"seed {seed}", random.Random(seed)))
            expected |= {f"seed {seed}/{path}" for path in not_ignored(top / f"seed {seed}")}
        self.become(top)
        self.assertEqual(self.paths(), expected)
        self.assertEqual(self.get(f"{self.workspace}/diff")["ignored"]["count"], count - len(expected))

    def test_a_nested_repository_has_its_own_rules_unless_all_of_it_is_ignored(self):
        files = {".gitignore": "*.in\n", "kept.in": "", "other.in": "", "a.out": ""}
        top = self.repository(self.directory(), {".gitignore": "*.out\ndeps/\n", "a.out": ""}, ".gitignore")
        for name in "nested", "deps/fetched", "deps/module":
            self.repository(top / name, files, "kept.in")
        (top / ".git/modules").mkdir()
        (top / "deps/module/.git").rename(top / ".git/modules/module")
        (top / "deps/module/.git").write_text("gitdir: ../../.git/modules/module\n")
        git(top, "update-index", "--add", "--cacheinfo", f"160000,{'1' * 40},deps/module")
        self.become(top)
        inner = {f"{name}/{path}" for name in ("nested", "deps/module") for path in (".gitignore", "kept.in", "a.out")}
        self.assertEqual(self.paths(), {".gitignore", *inner})

    def test_a_sparse_index_names_all_below_its_directories(self):
        top = self.repository(self.directory(), {".gitignore": "*.o\n", "in/a": "", "out/a.o": ""}, ".")
        git(top, "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-qm", "first")
        git(top, "sparse-checkout", "set", "--cone", "--sparse-index", "in")
        self.assertIn("out/\n", git(top, "ls-files", "--sparse"))
        self.become(fill(top, {"out/a.o": "", "in/b.o": ""}))
        self.assertEqual(self.paths(), {".gitignore", "in/a", "out/a.o"})

    def test_nothing_is_ignored_where_the_index_cannot_be_read(self):
        top = self.directory()
        whole = self.repository(top / "whole", {".gitignore": "*\n", "a": "", "b": ""}, "a")
        index = (whole / ".git/index").read_bytes()
        damaged = {
            "empty": b"",
            "short": index[:-25],
            "version": index[:7] + b"\5" + index[8:],
            "count": index[:8] + b"\xff" * 4 + index[12:],
            "extension": index[:-20] + b"next\0\0\0\0" + index[-20:],
            "shared": index[:-20] + b"link\0\0\0\x14" + b"\1" * 20 + index[-20:],
        }
        for name, content in damaged.items():
            fill(shutil.copytree(whole, top / name), {".git/index": content})
        fill(top / "worktree", {".git": "gitdir: /elsewhere/.git/worktrees/w\n", ".gitignore": "*\n", "a": "", "b": ""})
        self.become(top)
        expected = {f"{name}/{path}" for name in (*damaged, "worktree") for path in (".gitignore", "a", "b")}
        self.assertEqual(self.paths(), {"whole/a", *expected})

    def test_a_file_that_leaves_the_index_stays_in_the_diff(self):
        top = self.repository(
            self.directory(), {".gitignore": "*.o\n", "a.o": "1", "b.o": "1", "c.o": "1"}, "a.o", "b.o"
        )
        self.succeed(self.command("put", top))
        git(top, "rm", "-qf", "a.o")
        git(top, "rm", "-q", "--cached", "b.o")
        self.become(fill(top, {"b.o": "2", "c.o": "2"}))
        self.assertEqual(self.changes(self.workspace), {"a.o": "deleted", "b.o": "modified"})

    def test_an_ignored_file_is_removed_where_it_is_in_the_way(self):
        top = self.directory({".gitignore": "build/\nout\n!out/\n", "build/a": "1\n", "out": "1\n"})
        self.succeed(self.command("put", top))
        self.turn(shell("rm -r build out; mkdir out; echo 2 >build; echo 2 >out/a"))
        git(top, "apply", stdin=self.succeed(self.command("diff")).stdout.encode())
        self.assertEqual([(top / name).read_text() for name in ("build", "out/a")], ["2\n", "2\n"])


class Whole(DiffCase):
    def test_the_command_prints_no_patch_if_a_file_is_too_large(self):
        self.turn(shell(f"echo 1 >a; truncate -s {(32 << 20) + 1} huge"))
        result = self.command("diff")
        self.refuse(result, 1, "huge")
        self.assertEqual(result.stdout, "")
        self.assertEqual(self.paths("--path", "a"), {"a"})

    @needs_git
    def test_permissions_that_git_does_not_record_spoil_no_other_patch(self):
        top = self.directory({"a": "1\n", "b": "1\n"})
        self.succeed(self.command("put", top))
        self.turn(shell("chmod 600 a; echo 2 >b"))
        result = self.succeed(self.command("diff"))
        self.assertIn("a has other permissions", result.stderr)
        git(top, "apply", stdin=result.stdout.encode())
        self.assertEqual((top / "b").read_text(), "2\n")

    def test_the_pages_belong_to_one_diff(self):
        self.turn(shell("touch $(seq 1001)"))
        second = f"{self.workspace}/diff?from={quote(self.get(f'{self.workspace}/diff')['next'])}"
        self.assertEqual([change["path"] for change in self.get(second)["changes"]], ["999"])
        self.turn(write("1", "changed"))
        self.request("GET", second, status=409)


if __name__ == "__main__":
    unittest.main()
