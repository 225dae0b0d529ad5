"""Scratch space: what lasts from call to call, when it is empty, when it goes, and where a session's runs execute."""

import json
import os
import tempfile
import unittest

from sandbox_support import RUN_CODE, STOPPED, TOO_MUCH_OUTPUT, SandboxCase, processes_with, rounds, shell, sleeper
from support import wait_until
from workspace_support import WORKSPACE, Working, WorkspaceCase, of_session, write

EMPTY = "started empty: what earlier calls left there is gone"
FILL = shell("mkdir -p target; echo 1 >target/built; echo 2 >/tmp/log; echo 3 >~/.cache")
LOOK = shell("cat target/built /tmp/log ~/.cache 2>/dev/null; true")
FILLED = "1\n2\n3"


def with_scratch(*paths, **config):
    return {**RUN_CODE, "timeout": 600, "config": {"scratch": list(paths), **config}}


def holding(node, name):
    return list((node.data / "workspaces").glob(f"*/scratch/tmp/{name}"))


class Scratch(WorkspaceCase):
    tools = (with_scratch("target"), WORKSPACE)

    def test_it_lasts_in_its_session_and_is_not_among_the_files(self):
        agent = self.coder()
        self.assertEqual(self.results(agent, FILL, LOOK, session="s"), ["[no output]", FILLED])
        self.assertEqual(self.results(agent, LOOK, session="s"), [FILLED])
        self.results(agent, write("a", "edited"), session="s")
        self.put(agent, {"b": "put"})
        self.assertEqual(self.results(agent, LOOK, session="s"), [FILLED])
        self.assertEqual(self.files(of_session(agent)), {"a": "edited", "b": "put"})
        self.assertEqual(self.results(agent, LOOK, session="other"), ["[no output]"])
        self.assertIn("scratch space for builds and caches: /tmp, target.", json.dumps(self.obedient.requests[-1].body))

    def test_a_file_that_is_put_with_an_old_time_is_newer_than_the_last_build(self):
        agent = self.coder()
        build = shell("mkdir -p target; for f in a b; do [ target/$f -nt $f ] || cp -v $f target; done; cat target/*")
        self.put(agent, {"a": "1", "b": "2"})
        self.results(agent, build, session="s")
        self.put(agent, {"a": "3", "b": "2"})
        self.assertEqual(self.results(agent, build, build, session="s"), ["'a' -> 'target/a'\n32", "32"])

    def test_git_adds_none_of_it(self):
        agent = self.coder(with_scratch("target", 'a "[b]/out [1]'))
        code = """add() { git init -q; mkdir -p "$@"; for d; do touch "$d/f"; done; git add -A; git ls-files; }
            add target src/target; mkdir 'a "[b]'; cd 'a "[b]'; add 'out [1]' target"""
        self.assertEqual(self.results(agent, shell(code))[0].split("\n[")[0], "src/target/f\ntarget/f")

    def test_the_file_tools_say_that_they_cannot_use_tmp(self):
        (said,) = self.results(self.coder(), write("/tmp/try.py", "print(1)"))
        self.assertIn("only programs can use /tmp", said)

    def test_write_says_that_programs_do_not_see_a_file_there(self):
        inside, beside = self.results(self.coder(), write("target/a", "1"), write("targets", "1"))
        self.assertIn("[target is scratch space, so programs do not see this file", inside)
        self.assertEqual(beside, "targets: created, 1 bytes")

    def test_a_program_may_remove_rename_and_close_its_paths(self):
        agent = self.coder(with_scratch("app/build"))
        calls = [
            "mkdir -p app/build; echo 1 >app/build/a; chmod 0 app/build app",
            "mv app/build/a kept; rm -r app/build && mkdir new && echo 2 >new/b && mv new app/build",
            "cat app/build/b; rm -r app; ln -s /tmp app; mkdir /tmp/build",
            "rm app; mkdir app; ls app; ls /tmp",
        ]
        said = self.results(agent, *map(shell, calls), session="s")
        self.assertEqual(said, ["[no output]", "[written: kept]", "2\n[written: app]", "build"])
        self.assertEqual(self.files(of_session(agent)), {"kept": "1\n"})

    def test_what_the_workspace_has_at_such_a_path_stays_and_the_model_is_told(self):
        agent = self.coder()
        self.put(agent, {"target/mine": "put"})
        _, said = self.results(agent, FILL, shell("ls target; rm -r target"), session="s")
        self.assertRegex(said, r"^built\n\[target is scratch space, so programs neither see nor change")
        self.assertEqual(self.files(of_session(agent)), {"target/mine": "put"})

    def test_it_has_its_own_limit_and_needs_no_memory(self):
        agent = self.coder(with_scratch("target", memory="32MiB"))
        large = "head -c 80M /dev/zero >/tmp/a; mkdir target; truncate -s 1500M target/a target/b; sleep 2.5; echo fits"
        fits, stopped = self.results(agent, shell(large), shell("truncate -s 1500M /tmp/b /tmp/c"))
        self.assertEqual(fits, "fits")
        self.assertRegex(stopped, f"{STOPPED}.*scratch space had more than 5 GiB")

    def test_a_timeout_keeps_it_and_another_limit_empties_it(self):
        slow = ["run_code", {**shell(FILL[1]["code"] + "; sleep 100")[1], "timeout": 2}]
        said = self.results(self.coder(), slow, LOOK, shell(f"{TOO_MUCH_OUTPUT}; sleep 25"), LOOK, LOOK)
        self.assertEqual(said[1], FILLED)
        self.assertEqual(said[3:], [f"[the scratch space (/tmp, target) {EMPTY}]", "[no output]"])

    def test_a_rewind_empties_it(self):
        agent = self.coder()
        self.results(agent, shell("touch a"), session="s")
        self.results(agent, FILL, session="s")
        session = f"/v1/agents/{agent}/sessions/s"
        last = [message for message in self.get(session)["messages"] if message["role"] == "user"][-1]
        self.request("POST", f"{session}/rewind", {"before": last["id"]})
        self.assertRegex(self.results(agent, LOOK, session="s")[0], rf"^\[the scratch space .* {EMPTY}\]$")

    def test_a_call_that_is_repeated_after_a_crash_finds_nothing_of_its_first_try(self):
        command, word = sleeper()
        again = shell(f"ls /tmp; touch /tmp/tried; {command} || true")
        run = self.start(self.coder(), rounds(FILL, again))
        wait_until("the program runs", lambda: processes_with(word))
        first = set(processes_with(word))
        self.restart()
        os.kill(min(wait_until("it runs again", lambda: set(processes_with(word)) - first)), 9)
        said = json.loads(self.wait_run(run)["output"])[1]
        self.assertIn(EMPTY, said)
        self.assertNotRegex(said, "tried|log")

    def test_a_child_that_shares_the_workspace_shares_it(self):
        child = self.coder()
        agent = self.coder(*self.tools, {"name": "ask", "type": "agent", "agent": child, "workspace": True})
        more = ["ask", {"query": rounds(shell("echo 4 >>~/.cache"))}]
        self.assertEqual(self.results(agent, FILL, more, LOOK, session="s")[2], FILLED + "\n4")

    def test_it_goes_with_its_session_and_not_before(self):
        agent = self.coder()
        for session in "kept", "deleted":
            self.results(agent, shell(f"touch /tmp/{session}"), session=session)
        self.assertTrue(holding(self.node, "deleted"))
        self.assertLess(self.node.request("DELETE", f"/v1/agents/{agent}/sessions/deleted?runs=false").status, 300)
        wait_until("the node has removed it", lambda: not holding(self.node, "deleted"))
        self.assertEqual(self.results(agent, shell("ls /tmp"), session="kept"), ["kept"])

    def test_a_link_in_it_does_not_redirect_a_mount(self):
        shown = self.enterContext(tempfile.TemporaryDirectory(dir="/tmp"))
        os.chmod(shown, 0o755)
        os.mkdir(f"{shown}/inner")
        agent = self.coder(with_scratch(read=[f"{shown}/inner"]))
        swap = shell(f"mv {shown} /tmp/moved && ln -s /state {shown}")
        said = self.results(agent, swap, shell(f"ls /state; stat -c %F {shown} {shown}/inner"))
        self.assertEqual(said, ["[no output]", "directory\ndirectory"])

    def test_a_team_may_set_it(self):
        key = self.key("admin", namespace="blue")
        self.apply_as(
            key, "Agent", "builder", self.agent_spec(self.obedient, tools=[with_scratch("target", overlay=True)])
        )
        self.assertEqual(json.loads(self.run_as(key, "builder", rounds(FILL, LOOK))["output"])[1], FILLED)
        spec = self.agent_spec(self.obedient, tools=[with_scratch("target", memory="1GiB")])
        self.apply_as(key, "Agent", "builder", spec, status=403)

    def test_mistakes_are_named(self):
        server = {"name": "server", "type": "mcp_stdio", "command": ["cat"], "sandbox": {"scratch": []}}
        for tool, words in [
            *((with_scratch(path), "no path below the workspace") for path in ("/var", "../a", ".", "*.o", "~/.m2")),
            *((with_scratch(path), "must stay in the workspace") for path in (".git/objects", ".meshnode")),
            (with_scratch("a", "a/b"), "overlap"),
            ({**RUN_CODE, "config": {"scratch": "target"}}, "scratch"),
            (server, "a server has no workspace"),
        ]:
            self.assertIn(words, self.refusal(tools=[tool]))


class Placement(Working, SandboxCase):
    node_names = ("alpha", "beta", "gamma")

    def test_a_sessions_runs_go_to_the_node_that_has_its_scratch_space(self):
        ask = {"name": "ask", "type": "exec", "command": ["true"], "requires_approval": True}
        agent = self.coder(with_scratch(), ask)
        count = shell("echo >>/tmp/runs; wc -l </tmp/runs")
        counts = []
        for node in self.nodes:
            # The run is placed twice, since it gives up its node while it waits.
            run = self.post_run(agent, {"input": rounds(count, ["ask", {}], count), "session": "s"}, node=node)
            self.assertEqual(run["status"], "input_required")
            self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": True}, node=node)
            counts += json.loads(self.wait_run(run["id"])["output"])[::2]
        self.assertEqual(counts, ["1", "2", "3", "4", "5", "6"])
        self.assertEqual(sum(len(holding(node, "runs")) for node in self.nodes), 1)


if __name__ == "__main__":
    unittest.main()
