"""Long commands in the sandbox: timeouts, long output, the list of written files, and a host that forbids /proc."""

import json
import os
import re
import types
import unittest

from agent_support import API_KEY
from sandbox_support import RUN_CODE, STOPPED, TOO_MUCH_OUTPUT, SandboxCase, obey, python, rounds, shell
from workspace_support import WORKSPACE, WorkspaceCase, names, of_session, read, search

OUTPUTS = ".meshnode/outputs"


def with_arguments(call, **arguments):
    return [call[0], {**call[1], **arguments}]


def saved(result):
    return re.search(r"\[the whole output is in (.*)\]$", result)[1].split(", ")


def description(model):
    tools = (tool["function"] for tool in model.requests[-1].body["tools"])
    return next(tool["description"] for tool in tools if tool["name"] == "run_code")


class Timeouts(WorkspaceCase):
    def test_the_model_is_told_the_limits(self):
        self.results(self.coder({**RUN_CODE, "timeout": "2m", "config": {"memory": "1GiB", "processes": 9}}))
        told = description(self.obedient)
        for words in "120 seconds", "1024 MiB of memory", "9 processes", "64 MiB", "lasts for only one call":
            self.assertIn(words, told)
        self.assertNotIn("/proc", told)

    def test_a_call_that_times_out_keeps_its_files_and_its_output(self):
        agent = self.coder({**RUN_CODE, "timeout": 600})
        slow = with_arguments(shell("echo 1 >part; echo so far; sleep 100"), timeout=2)
        stopped, left = self.results(agent, slow, shell("cat part"), session="s")
        self.assertRegex(stopped, r"^so far\n\[written: part\]\n\[timed out: .* within 2 seconds; .* up to 600 seconds")
        self.assertEqual(left, "1")
        self.assertEqual(self.files(of_session(agent)), {"part": "1\n"})

    def test_a_call_gets_no_more_time_than_its_tool_has(self):
        calls = (with_arguments(shell("sleep 100"), timeout=seconds) for seconds in (1e300, 0, "long"))
        cut, zero, text = self.results(self.coder({**RUN_CODE, "timeout": 0.5}), *calls)
        self.assertIn("within 0.5 seconds; no call of this tool may take longer", cut)
        self.assertIn("'timeout' must be above 0", zero)
        self.assertRegex(text, "invalid.*timeout")

    def test_an_exec_tool_that_times_out_changes_no_file(self):
        command = ["sh", "-c", "touch made; sleep 100"]
        slow = {"name": "slow", "type": "exec", "command": command, "sandbox": True, "timeout": 1}
        stopped, left = self.results(self.coder(RUN_CODE, slow), ["slow", {}], shell("ls"))
        self.assertIn(f"{STOPPED}, and dropped its changes", stopped)
        self.assertEqual(left, "[no output]")


class Output(WorkspaceCase):
    def test_a_long_output_is_saved_and_stays_out_of_diffs(self):
        agent = self.coder()
        run = self.ask(agent, rounds(shell("git init -q; echo x >kept; seq 100000")), session="s")
        (said,) = json.loads(run["output"])
        self.assertRegex(said, r"(?s)^1\n2\n.*\[truncated: 539743 bytes are left out\].*\n100000\n\[written: kept\]")
        (path,) = saved(said)
        calls = read(path, offset=50_000, limit=1), search("^50000$", path=path), shell("git status --short")
        lines, found, status = self.results(agent, *calls, session="s")
        self.assertTrue(lines.startswith("50000\t50000\n"), lines)
        self.assertEqual(found, f"{path}:50000:50000")
        self.assertEqual(status, "?? kept")
        self.assertEqual(names(run), ["kept"])
        self.assertEqual(self.changes(of_session(agent)), {"kept": "added"})

    def test_a_very_long_output_has_parts_that_can_be_searched_and_no_secret(self):
        # The secret lies across the end of the first MiB.
        code = f"""if True:
            print("x" * ((1 << 20) - 10) + {API_KEY[::-1]!r}[::-1])
            for number in range(8_000): print(number, "y" * 1000)"""
        agent = self.coder(primary={"api_key_file": str(self.directory({"key": API_KEY}) / "key")})
        (said,) = self.results(agent, python(code), session="s")
        first, second = saved(said)
        check = shell(
            f"head -1 {first} | tail -c 12; cat {first} {second} | wc -l; head -1 {second} | tr -cd y | wc -c"
        )
        facts, found = self.results(agent, check, search("^7000 ", path=first), session="s")
        self.assertEqual(facts.split(), ["x[redacted]", "8001", "1000"])
        self.assertIn(f"{first}:7002:7000 y", found)

    def test_the_oldest_outputs_are_removed(self):
        agent = self.coder()
        self.put(agent, {f"{OUTPUTS}/{number}.log": "old" for number in range(40)})
        (said,) = self.results(agent, shell("seq 20000"), session="s")
        logs = [name for name in self.files(of_session(agent)) if name.endswith(".log")]
        self.assertEqual(len(logs), 32)
        self.assertIn(saved(said)[0], logs)

    def test_an_output_replaces_no_file_of_the_user(self):
        said, left = self.results(self.coder(), shell("echo mine >.meshnode; seq 20000"), shell("cat .meshnode"))
        self.assertRegex(said, r"\n20000\n.*\n\[the whole output is not saved")
        self.assertEqual(left, "mine")

    def test_the_long_output_of_an_exec_tool_is_saved(self):
        agent = self.coder(WORKSPACE, {"name": "count", "type": "exec", "command": ["seq", "30000"], "sandbox": True})
        (said,) = self.results(agent, ["count", {}], session="s")
        self.assertEqual(self.results(agent, read(saved(said)[0], offset=30_000), session="s"), ["30000\t30000"])

    def test_too_much_output_restores_the_files(self):
        stopped, left = self.results(self.coder(), shell(f"touch made; {TOO_MUCH_OUTPUT}; sleep 25"), shell("ls -A"))
        self.assertIn("printed more than 64 MiB", stopped)
        self.assertEqual(left, "[no output]")

    def test_written_files_that_git_ignores_are_counted(self):
        build = "git init -q; echo '*.o' >.gitignore; touch a.c a.o b.o kept.o; git add -f kept.o"
        again = with_arguments(shell("echo 1 >a.o"), include_ignored=True)
        first, second = self.results(self.coder(), shell(build), again)
        wanted = "[written: .gitignore, a.c, kept.o; 2 files that git ignores, which include_ignored would name]"
        self.assertEqual(first, wanted)
        self.assertEqual(second, "[written: a.o]")


@unittest.skipUnless(os.geteuid() == 0, "NOT TESTED HERE: covering a part of /proc needs root")
class WithoutProc(SandboxCase):
    def test_the_sandbox_works_and_says_what_it_lacks(self):
        # Docker covers this file, among others.
        prefix = ["unshare", "--mount", "sh", "-c", 'mount --bind /dev/null /proc/keys && exec "$@"', "sh"]
        node = self.mesh.node("covered", host=types.SimpleNamespace(prefix=prefix, address=self.mesh.address)).start()
        self.addCleanup(node.kill)
        self.node, self.nodes = node, [node]
        model = self.model(obey)
        said = self.results(self.agent(model, tools=[RUN_CODE]), shell("test -e /proc || hostname >/dev/stderr"))
        self.assertEqual(said, ["sandbox"])
        self.assertIn("no /proc", description(model))
        findings = [found for found in self.get("/v1/doctor")["findings"] if found["check"] == "sandbox"]
        self.assertRegex(json.dumps(findings), "/proc")


if __name__ == "__main__":
    unittest.main()
