"""Sandboxes on a base whose ignored directories are overlays, and the checks of the settings that came with those.

OVERLAY_SEEDS=FIRST:COUNT tries other seeds. A failure prints its seed and its operations.
"""

import json
import os
import random
import shlex
import unittest
from pathlib import Path

from base_support import WithBases, of_base
from plain_directory import RESERVED, SURVEY, Operations, PlainDirectory, read_archive, read_survey
from sandbox_support import RUN_CODE, processes_with, python, rounds, shell, sleeper
from support import wait_until
from workspace_support import WORKSPACE, Link, WorkspaceCase, of_session, write

OVERLAY = {**RUN_CODE, "config": {"overlay": True}}
EXECUTE = ["python3", "-c", "import json, os, sys; os.execvp('bash', ['bash', '-c', json.load(sys.stdin)['code']])"]
# A file of this size makes a directory at the top large enough.
LARGE = bytes(1 << 20)
PACKAGES = {".gitignore": "node_modules\n", "src/app": "app", "node_modules/large": LARGE, "node_modules/a/b/c": "c"}


class Mismatch(AssertionError):
    """The workspace differs from the plain directory."""


class Search:
    """Two sessions on one base, each with the plain directory that it must equal."""

    def __init__(self, case: WorkspaceCase, seed: int, overlay: bool) -> None:
        self.case, self.seed, self.random, self.log = case, seed, random.Random(seed), []
        self.operations = Operations(self.random)
        # Its changes are dropped if it fails.
        program = {"name": "program", "type": "exec", "command": EXECUTE, "parameters": {"type": "object"}}
        tools = {**RUN_CODE, "config": {"overlay": overlay}}, {**program, "sandbox": {"overlay": overlay}}
        self.agent = case.coder(WORKSPACE, *({**tool, "timeout": 300} for tool in tools))
        base = PlainDirectory(case.mesh.folder)
        base.shell(r"printf '/lib\n/src\n' >.gitignore; mkdir -p tracked {lib,src}/{a,lib}/{src,lib}")
        base.shell("for each in */ */*/ */*/*/; do echo $each >$each/b.txt; done; truncate -s 1M {lib,src}/large")
        self.operations.script(base)
        stored = case.node.request("PUT", f"{of_base(self.agent)}/workspace", base.archive())
        case.assertEqual(stored.status, 200, stored.body)
        self.files = {session: base.copy() for session in ("one", "two")}
        self.turns: dict[str, list[tuple[str, PlainDirectory]]] = {session: [] for session in self.files}
        """The input of each turn, and the files before it."""

    def run(self, crashes: bool) -> None:
        actions = [self.change] * 4 + [self.drop, self.rewind] * 2 + [self.crash] * crashes
        try:
            for action in self.random.sample(actions, len(actions)):
                session = self.random.choice(["one", "one", "two"])
                self.log.append(f"== {action.__name__} in {session}")
                action(session)
            for session in self.files:
                self.turn(session, lambda files: [])
        except Exception as error:
            error.add_note("\n".join([f"OVERLAY_SEEDS={self.seed}:1 repeats these operations:", *self.log]))
            raise

    def script(self, files: PlainDirectory) -> str:
        """Beside the usual operations, it often replaces a directory, as package managers do."""
        lines = [self.operations.script(files)]
        directories = [path for path, found in files.read().items() if found.kind == "d"]
        if directories and self.random.random() < 0.6:
            path = shlex.quote(self.random.choice(directories))
            lines.append(f"rm -rf {path}; mkdir {path} {path}/lib; echo {self.operations.word()} >{path}/lib/a")
            files.shell(lines[-1])
        self.log += lines
        return "\n".join(["set -e; umask 022", *lines])

    def compare(self, what: str, found: dict, expected: dict) -> None:
        paths = sorted(path for path in {*found, *expected} if found.get(path) != expected.get(path))
        if paths:
            lines = [f"{path!a} is {found.get(path)}, and should be {expected.get(path)}" for path in paths]
            raise Mismatch("\n".join([f"{what} differs from the plain directory:", *lines]))

    def turn(self, session, make_calls, meanwhile=lambda: None) -> None:
        """Each turn changes a file, so that a rewind to it restores files. Its last program lists what it sees."""
        files, word = self.files[session], self.operations.word()
        before = files.copy()
        files.write(RESERVED, word.encode())
        text = rounds(write(RESERVED, word), *make_calls(files), shell(SURVEY))
        self.turns[session].append((text, before))
        run = self.case.start(self.agent, text, session=session)
        meanwhile()
        results = json.loads(self.case.wait_run(run)["output"])
        self.compare("what a program sees", read_survey(results[-1]), files.read())
        self.compare("the archive", read_archive(self.case.archive(of_session(self.agent, session))), files.read())
        for result in results:
            if "as planned" not in result:
                self.case.assertNotRegex(result, r"^Error: |\[exit status|\[not kept")

    def tool_call(self, files: PlainDirectory) -> list:
        self.log.append(str(call := list(self.operations.tool_call(files))))
        return call

    def change(self, session: str) -> None:
        self.turn(session, lambda files: [shell(self.script(files)), self.tool_call(files), shell(self.script(files))])

    def drop(self, session: str) -> None:
        ending = "\necho as planned; kill -9 $$"
        self.turn(session, lambda files: [["program", {"code": self.script(files.copy()) + ending}]])

    def crash(self, session: str) -> None:
        command, word = sleeper()

        def restart() -> None:
            wait_until("the program waits", lambda: processes_with(word))
            self.case.node.kill()
            wait_until("the program has ended", lambda: not processes_with(word))
            self.case.restart()
            os.kill(wait_until("it waits again", lambda: processes_with(word))[0], 9)

        self.turn(session, lambda files: [shell(f"{self.script(files)}\n{command} || true")], restart)

    def rewind(self, session: str) -> None:
        while len(turns := self.turns[session]) < 2:
            self.change(session)
        index = self.random.randrange(1, len(turns))
        (text, self.files[session]), self.turns[session] = turns[index], turns[:index]
        self.log.append(f"-- to before turn {index}")
        path = f"/v1/agents/{self.agent}/sessions/{session}"
        message = next(each for each in self.case.get(path)["messages"] if each["content"] == text)
        self.case.assertEqual(
            self.case.request("POST", f"{path}/rewind", {"before": message["id"]})["files"], "restored"
        )
        self.turn(session, lambda files: [])


class Comparison(WorkspaceCase):
    def test_sessions_equal_plain_directories(self):
        first, _, count = os.environ.get("OVERLAY_SEEDS", "1:1").partition(":")
        for seed in range(int(first), int(first) + int(count)):
            for overlay in True, False:
                with self.subTest(seed=seed, overlay=overlay):
                    Search(self, seed, overlay).run(crashes=overlay or count != "1")

    def plant(self, bug):
        self.node.environment["MESHLOCAL_PLANTED"] = bug
        self.restart()

    def test_it_finds_a_planted_bug(self):
        if b"MESHLOCAL_PLANTED" not in Path(self.mesh.binary).read_bytes():
            self.skipTest("NOT TESTED HERE: only a debug build plants bugs")
        self.addCleanup(self.plant, "")
        self.plant("clear_directory")
        with self.assertRaises(Mismatch):
            Search(self, 1, overlay=True).run(crashes=False)


class Overlays(WithBases, WorkspaceCase):
    def on_base(self, files, *tools):
        self.put_base(agent := self.coder(*tools or [OVERLAY]), files)
        return agent

    def copies(self, name):
        return list((self.node.data / "workspaces").glob(f"*/*/node_modules/{name}"))

    def test_a_node_has_one_copy_until_the_base_is_gone(self):
        agent = self.on_base({**PACKAGES, "node_modules/only": "once"})
        for session in "one", "two":
            self.assertEqual(self.results(agent, shell("cat node_modules/only"), session=session), ["once"])
        self.assertEqual(len(self.copies("only")), 1)
        self.assertLess(self.node.request("DELETE", of_base(agent)).status, 300)
        self.assertEqual(self.results(agent, shell("cat node_modules/only"), session="two"), ["once"])
        for session in "one", "two":
            self.assertLess(self.node.request("DELETE", f"/v1/agents/{agent}/sessions/{session}?runs=true").status, 300)
        wait_until("the node has removed it", lambda: not self.copies("only"))

    def test_only_directories_in_and_above_an_overlay_need_mv(self):
        nested = {f"web/node_modules/{number}": "" for number in range(1000)}
        agent = self.on_base({**PACKAGES, **nested, "web/src/page": "page", "lib/node_modules/few": ""})
        code = """if True:
            import os
            for path in "src", "lib", "web/src", "node_modules/large", "web", "node_modules/a":
                try: os.rename(path, "new-" + path.replace("/", "-"))
                except OSError as error: print(path, error.strerror)"""
        refused, moved = self.results(
            agent, python(code), shell("mv web app; ls app/node_modules | wc -l"), session="s"
        )
        self.assertRegex(refused, "^web Invalid cross-device link\nnode_modules/a Invalid cross-device link\n")
        self.assertIn("these directories are overlays: node_modules, web/node_modules.", refused)
        self.assertRegex(moved, "^1000\n")
        self.assertEqual({path.split("/")[0] for path in self.files(of_session(agent))} & {"web", "app"}, {"app"})

    def test_what_is_not_kept_does_not_bring_back_the_bases_file(self):
        outside = self.directory({"b/c": "not for the sandbox"})
        agent, look = self.on_base(PACKAGES), shell("ls node_modules")
        code = f"cd node_modules; rm -r large a; mkfifo large; ln -s {outside} a"
        said = self.results(agent, shell(code), look, session="s")
        self.assertIn("not kept: 'node_modules/large'", said[0])
        self.assertEqual(said[1], "a")
        self.assertEqual(self.files(of_session(agent), path="node_modules"), {"a": Link(str(outside))})

    def test_a_failed_call_leaves_the_files_of_a_replaced_directory_in_place(self):
        program = {"name": "program", "type": "exec", "command": EXECUTE, "sandbox": {"overlay": True}}
        agent = self.on_base(PACKAGES, OVERLAY, {**program, "parameters": {"type": "object"}})
        look = shell("ls node_modules; stat -c %z node_modules/own")
        replace = shell("rm -r node_modules; mkdir node_modules; echo 1 >node_modules/own")
        fail = ["program", {"code": "touch node_modules/dropped; exit 3"}]
        _, before, failed, after = self.results(agent, replace, look, fail, look, session="s")
        self.assertIn("status 3", failed)
        self.assertEqual((after, before.split()[0]), (before, "own"))

    def test_scratch_space_may_lie_in_an_overlay_and_is_shared_with_a_tool_without_one(self):
        scratch = {"scratch": ["node_modules/a/cache"]}
        plain = {**RUN_CODE, "name": "plain", "builtin": "run_code", "config": scratch}
        tools = {**RUN_CODE, "config": {**scratch, "overlay": True}}, plain
        agent = self.on_base({**PACKAGES, "node_modules/a/cache/own": "of the base"}, *tools)
        code = "cd node_modules/a; mkdir -p cache; cd cache; echo {} | tee -a /tmp/log >>log; ls; cat log /tmp/log"
        calls = shell(code.format(1)), ["plain", shell(code.format(2))[1]], shell(code.format(3))
        said = self.results(agent, *calls, session="s")
        self.assertEqual(said[2].split("\n[")[0].split(), ["log", *"123123"])
        self.assertEqual(self.files(of_session(agent), path="node_modules/a/cache"), {"own": "of the base"})


class Settings(WorkspaceCase):
    def test_mistakes_are_named(self):
        registry = {"image": "registry.example.com/ci:7"}
        for config, word in [
            ({"overlay": "yes"}, "overlay"),
            ({"shared_memory": "64MiB"}, "shared_memory"),
            *(({"image": name}, "is not the name of an image") for name in ("", "-x", "docker://a/b", "A/b", "a@1")),
            *(({"image": name}, "is not the name of an image") for name in ("oci:/a", "docker-archive:a.tar", "a:")),
            ({"image_auth": "${secret:registry}"}, "no use without an image"),
            ({"image": "docker-archive:/a.tar", "image_auth": "${secret:registry}"}, "no use for an archive"),
            ({**registry, "image_auth": "ann:password"}, "would put a secret into the definition"),
        ]:
            with self.subTest(config):
                self.assertIn(word, self.refusal(tools=[{**RUN_CODE, "config": config}]))
        server = {"name": "server", "type": "mcp_stdio", "command": ["true"], "sandbox": registry}
        self.assertIn("cannot have image or overlay", self.refusal(tools=[server]))

    def test_the_description_names_shared_memory_while_it_is_off(self):
        for is_on in False, True:
            self.ask(self.coder({**RUN_CODE, "config": {"shared_memory": is_on}}), rounds())
            (tool,) = self.obedient.requests[-1].body["tools"]
            self.assertEqual("shared_memory" in tool["function"]["description"], not is_on)

    def test_a_program_reads_paths_in_a_directory_that_is_a_link_on_the_node(self):
        tool = {**RUN_CODE, "config": {"read": ["/bin", "/lib/os-release"]}}
        self.assertEqual(self.result(shell("/bin/grep -c ^ID= /lib/os-release"), tool), "1")


if __name__ == "__main__":
    unittest.main()
