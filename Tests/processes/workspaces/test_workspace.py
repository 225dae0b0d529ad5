"""A workspace after failures, rewinds and retries, with children and callers, behind guardrails, and on two nodes."""

import gzip
import json
import random
import shutil
import unittest

from agent_support import NUMBERS, agent_tool
from document_samples import SCHEMAS, archive, links
from sandbox_support import SandboxCase, cached, processes_with, rounds, shell, sleeper
from scripted import Call
from sdk_support import start_worker
from support import wait_until
from workspace_support import (
    BROKEN,
    REDACTING,
    WORKSPACE,
    Link,
    Working,
    WorkspaceCase,
    attached,
    edit,
    names,
    of_run,
    of_session,
    read,
    write,
)

CALLER = """
from meshnode import AgentMesh, Context

mesh = AgentMesh()

@mesh.agent
async def caller(text: str, ctx: Context) -> str:
    agent, _, rest = text.partition(" ")
    return str(await ctx.call(agent, rest))
"""


def docx(text):
    body = f"<w:body><w:p><w:r><w:t>{text}</w:t></w:r></w:p></w:body>"
    document = f'<w:document xmlns:w="{SCHEMAS}/wordprocessingml/2006/main">{body}</w:document>'
    return archive({"_rels/.rels": links(("officeDocument", "word/document.xml")), "word/document.xml": document})


def delegate(*calls):
    return ["delegate", {"query": rounds(*calls)}]


def warnings(run):
    return json.dumps(run.get("warnings"))


class Repositories(WorkspaceCase):
    @unittest.skipUnless(shutil.which("git") and shutil.which("make"), "NOT TESTED HERE: git or make is missing")
    def test_git_make_and_a_virtual_environment_work_from_call_to_call_and_after_a_restart(self):
        agent = self.coder()
        self.put(agent, {"Makefile": "out: in\n\t@cp in out; echo built\n", "in": "1\n", ".gitignore": "env\nout\n"})
        prepare = """set -e
            python3 -m venv --without-pip env
            echo 'print("mine")' >"$(echo env/lib/*/site-packages)/mine.py"
            printf '#!/state/env/bin/python\\nimport mine\\n' >tool; chmod +x tool; ln -s in link
            git init -q --template=; git add .; git -c user.name=a -c user.email=a@example.com commit -qm one
            make"""
        look = shell("git log --format=%s; git status --short; make -s; ./tool")
        built, said = self.results(agent, shell(prepare), look, session="s")
        self.assertRegex(built, r"^built\n\[written: ")
        self.assertNotIn(".git", built)
        self.assertEqual(said, "one\nmine")
        self.restart()
        said = self.results(agent, look, edit("in", "1", "2"), edit("tool", "mine", "os, mine"), look, session="s")
        written = "[written: 1 file that git ignores, which include_ignored would name]"
        self.assertEqual(said[::3], ["one\nmine", f"one\n M in\n M tool\nbuilt\nmine\n{written}"])

    def test_a_change_that_keeps_size_and_time_is_found(self):
        change = "echo {} >a; touch -d @1000000000.5 a"
        run = self.ask(self.coder(), rounds(*(shell(change.format(number)) for number in range(3)), read("a")))
        self.assertEqual(json.loads(run["output"]), ["[written: a]"] * 3 + ["1\t2"])

    def test_a_growing_file_is_not_stored_again_and_again(self):
        def chunks():
            return {actor["path"] for actor in self.get("/v1/actors?prefix=/meshnode/blob")["actors"]}

        agent, data = self.coder(), random.Random(1).randbytes(3_000_000)
        self.put(agent, {"db": data})
        before = chunks()
        run = self.ask(agent, rounds((shell("echo row >>db"),) * 12), session="s")
        # A whole copy has six chunks.
        self.assertIn(len(chunks() - before), range(12, 3 * 12))
        self.assertEqual(names(run), ["db"])
        self.assertTrue(self.node.request("GET", f"/v1/runs/{run['id']}/files/0").body == data + b"row\n" * 12)

    def test_a_run_lists_the_last_version_of_each_file_that_is_left(self):
        calls = (
            shell("echo 1 | tee a b c"),
            shell("echo 2 >a; rm b; mv c d"),
            shell("mkdir many; cd many; seq 600 | split -l1"),
        )
        self.assertEqual(sorted(names(self.ask(self.coder(), rounds(*calls[:2])))), ["a", "d"])
        run = self.ask(self.coder(), rounds(*calls, write("report", "done")))
        self.assertEqual((len(names(run)), names(run)[-1]), (500, "report"))
        self.assertEqual(len(self.files(of_run(run["id"]))), 603)


class Endings(WorkspaceCase):
    def check_kept(self, agent):
        self.assertEqual(self.files(of_session(agent)), {"given": "0", "a": "1\n", "b": "2"})
        self.assertEqual(self.results(agent, shell("cat given a b"), session="s"), ["01\n2"])
        self.assertIn("[written: a]", self.obedient.requests[-1].contents("tool"))

    def begin(self, agent, last):
        text = rounds(shell("echo 1 >a"), write("b", "2"), last)
        return self.start(agent, text, session="s", files=[attached("given", b"0")])

    def test_a_failed_run_keeps_its_files(self):
        run = self.wait_run(self.begin(agent := self.coder(), self.cue(BROKEN)), "failed")
        self.assertEqual(names(run), ["given", "a", "b"])
        self.check_kept(agent)

    def test_an_interrupted_run_keeps_its_files(self):
        run = self.begin(agent := self.coder(), held := self.cue(self.gate()))
        held.wait()
        self.assertEqual(self.results(agent, read("a"), session="s", on_busy="interrupt"), ["1\t1"])
        self.wait_run(run, "canceled")
        self.check_kept(agent)

    def test_a_run_that_times_out_keeps_its_files(self):
        # On a busy machine, a short timeout can pass before the files are written.
        for seconds in 2, 6, 30:
            agent, held = self.coder(orchestration={"timeout_seconds": seconds}), self.cue(self.gate())
            self.assertEqual(self.wait_run(self.begin(agent, held), "failed")["error"]["code"], "timeout")
            if held.reached.is_set():
                break
        # The next run must not time out.
        self.coder(name=agent)
        self.check_kept(agent)

    def test_a_program_that_is_canceled_changes_nothing(self):
        command, word = sleeper()
        run = self.begin(agent := self.coder(), shell(f"rm a; echo 3 >b; touch c; {command}"))
        wait_until("the program runs", lambda: processes_with(word))
        self.cancel(run)
        self.wait_run(run, "canceled")
        self.check_kept(agent)


class Callers(WorkspaceCase):
    def flow(self, *steps):
        self.apply_as(None, "Flow", name := f"flow{next(NUMBERS)}", {"flow": list(steps)})
        return name

    def check_report(self, agent, prefix=""):
        run = self.ask(
            agent, prefix + rounds(shell("echo draft | tee report scratch"), shell("rm scratch; echo well >report"))
        )
        self.assertEqual(names(run), ["report"])
        self.assertEqual(self.node.request("GET", f"/v1/runs/{run['id']}/files/0").body, b"well\n")

    def test_a_flow_has_the_files_of_its_agents(self):
        self.check_report(inner := self.flow({"agent": self.coder()}))
        self.check_report(self.flow({"agent": inner}))

    def test_a_function_has_the_files_of_its_agents(self):
        worker = start_worker(self.mesh, self.nodes, self.directory({"calling.py": CALLER}) / "calling.py")
        self.addCleanup(worker.process.kill)
        self.check_report("caller", self.coder() + " ")
        self.check_report("caller", self.flow({"agent": self.coder()}) + " ")


class Inputs(WorkspaceCase):
    def given(self, *files, **spec):
        """The run, its files, and what the model is told."""
        run = self.ask(self.coder(**spec), rounds(shell("true")), files=list(files))
        return run, self.files(of_run(run["id"])), json.dumps(self.obedient.requests[-1].contents("user"))

    def test_a_file_that_the_model_does_not_get_is_not_called_gone(self):
        table, agent = b"customer number 000000000001,96\n" * 4200, self.coder()
        for files in [attached("sales.csv", table), attached("a/b.bin", b"\0\1")], []:
            self.assertEqual(self.results(agent, shell("ls"), files=files, session="s"), ["a_b.bin\nsales.csv"])
            told = json.dumps(self.obedient.requests[-1].body["messages"])
            self.assertRegex(told, "sales.csv (is in|was put into) the workspace")
            self.assertNotIn("no longer", told)

    def test_a_file_of_the_input_replaces_a_file_but_no_directory(self):
        self.put(agent := self.coder(), {"src/a": "kept", "notes": "old"})
        self.ask(agent, rounds(read("notes")), session="s", files=[attached("src", b"1"), attached("notes", b"new")])
        files = self.files(of_session(agent))
        self.assertEqual((files.get("src/a"), files["notes"]), ("kept", "new"))

    def test_a_redacted_text_keeps_its_form_and_all_are_told(self):
        text = 'name,mail\r\nZoë,"{}"\r\n'
        for encoding in "utf-8", "utf-8-sig":
            with self.subTest(encoding):
                given = attached("a.csv", text.format("zoe@example.com").encode(encoding))
                run, _, told = self.given(given, guardrails=REDACTING)
                kept = self.node.request("GET", f"{of_run(run['id'])}/file?path=a.csv").body
                self.assertEqual(kept, text.format("[REDACTED_EMAIL]").encode(encoding))
                for said in warnings(run), told:
                    self.assertIn("input guardrail has redacted parts of a.csv", said)
                self.assertNotIn("zoe@", told)

    def test_the_markup_of_a_page_in_another_encoding_is_redacted(self):
        page = '<meta charset="iso-8859-1"><a href="mailto:{}">Zoë</a>'
        given = attached("a.html", page.format("zoe@example.com").encode("latin-1"))
        run, _, _ = self.given(given, guardrails=REDACTING)
        kept = self.node.request("GET", f"{of_run(run['id'])}/file?path=a.html").body
        self.assertEqual(kept, page.format("[REDACTED_EMAIL]").encode("latin-1"))

    def test_a_text_that_the_guardrails_cannot_read_is_refused(self):
        files = [attached("a.csv", "name\nZoë\n".encode("latin-1"))]
        run = self.ask(self.coder(guardrails=REDACTING), rounds(), "failed", files=files)
        self.assertIn("line 2 is not UTF-8", run["error"]["message"])

    def test_a_document_with_a_match_is_replaced_by_its_text(self):
        for name, data in ("a.docx", docx("Ask zoe@example.com")), ("a.csv", "Ask zoe@example.com".encode("utf-16")):
            with self.subTest(name):
                run, files, told = self.given(attached(name, data), guardrails=REDACTING)
                self.assertEqual(
                    {path: text.strip() for path, text in files.items()}, {f"{name}.txt": "Ask [REDACTED_EMAIL]"}
                )
                for said in warnings(run), told:
                    self.assertIn(f"input guardrail has left only the redacted text of {name}", said)
                self.assertIn(f"as {name}.txt", told)

    def test_the_tool_read_gives_the_text_of_a_document(self):
        said = self.results(self.coder(), read("a.docx"), files=[attached("a.docx", docx("Net prices"))])
        self.assertEqual(said, ["[the text that a.docx contains, which edit cannot change]\n1\tNet prices"])

    def test_other_files_keep_their_bytes(self):
        files = {
            "clean.docx": docx("Nothing to hide"),
            "clean.csv": "Zoë,1\r\n".encode("utf-16"),
            "a.gz": gzip.compress(b"zoe@example.com", 0),
            "a.sqlite": b"SQLite format 3\0\xff zoe@example.com \0",
        }
        run, kept, told = self.given(*(attached(*file) for file in files.items()), guardrails=REDACTING)
        self.assertEqual(kept, files)
        self.assertNotIn("guardrail has", warnings(run) + told)

    def test_a_blocked_file_does_not_reach_the_session(self):
        agent = self.coder(guardrails={"input": [{"type": "pii_detection", "action": "block"}]})
        self.results(agent, write("a", "1"), session="s")
        self.ask(agent, rounds(), "failed", session="s", files=[attached("b.txt", b"zoe@example.com")])
        self.assertEqual(self.files(of_session(agent)), {"a": "1"})


class Children(WorkspaceCase):
    def parent(self, child=None, shares=True):
        return self.coder(*self.tools, {**agent_tool(child or self.coder()), "workspace": shares})

    def test_a_child_works_on_its_parents_files_only_if_it_shares_them(self):
        calls = shell("echo 1 | tee a b"), delegate(shell("ls; rm -f b; echo 2 >>a; ln -s a c")), shell("ls; cat a")
        run = self.ask(agent := self.parent(), rounds(*calls), session="s")
        self.assertEqual(json.loads(run["output"])[1:], [json.dumps(["a\nb\n[written: a, c]"]), "a\nc\n1\n2"])
        self.assertEqual((names(run), self.files(of_session(agent))), (["a"], {"a": "1\n2\n", "c": Link("a")}))
        self.assertEqual(self.results(self.parent(shares=False), *calls)[1:], ['["[written: a, c]"]', "a\nb\n1"])

    def test_a_grandchild_shares_them_through_an_agent_without_tools_for_files(self):
        middle = self.coder({**agent_tool(self.coder()), "workspace": True})
        agent = self.coder({**agent_tool(middle), "workspace": True})
        self.ask(agent, rounds(delegate(delegate(edit("a", "1", "2")))), session="s", files=[attached("a", b"1")])
        self.assertEqual(self.files(of_session(agent)), {"a": "2"})

    def test_a_child_sees_the_earlier_calls_of_its_reply(self):
        said = self.results(self.parent(), (write("a", "1"), delegate(edit("a", "1", "2")), read("a")))
        self.assertEqual(said[-1], "1\t2")

    def test_parallel_children_are_merged_and_a_conflict_keeps_both_versions(self):
        agent = self.parent(child := self.coder())
        self.put(agent, dict.fromkeys(("both", "same", "removed", "d/old"), "0"))
        first, second = self.gate(), self.gate()
        cues = self.cue(first, "one"), self.cue(second, "two")
        one = delegate(shell("printf 1 | tee both same removed one d/new"), cues[0])
        two = delegate(shell("printf 2 | tee both two; printf 1 >same; rm -r removed d"), cues[1])
        run = self.start(agent, rounds((one, two)), session="s")
        for cue in cues:
            cue.wait()
        first.set()
        wait_until("the first is merged", lambda: "one" in self.files(of_run(run)))
        second.set()
        said = json.loads(self.wait_run(run)["output"])
        self.assertEqual(said[0], "one")
        self.assertRegex(
            said[1], rf"^two\n\[conflict: both .* in both.from-{child}\]\n\[conflict: removed .*not applied\]$"
        )
        wanted = dict.fromkeys(("both", "same", "removed", "one", "d/new"), "1")
        self.assertEqual(self.files(of_session(agent)), {**wanted, "two": "2", f"both.from-{child}": "2"})

    def test_a_child_that_fails_or_is_canceled_changes_nothing(self):
        agent, held = self.parent(), self.cue(self.gate())
        said = self.results(agent, write("a", "1"), delegate(write("a", "2"), self.cue(BROKEN)), read("a"), session="s")
        self.assertRegex(said[1], "^Error: .*none of its changes to files were applied")
        self.assertEqual(said[2], "1\t1")
        run = self.start(agent, rounds(delegate(write("a", "3"), held)), session="s")
        held.wait()
        self.cancel(run)
        self.wait_run(run, "canceled")
        self.assertEqual(self.files(of_session(agent)), {"a": "1"})

    def test_a_flow_or_an_agent_of_another_namespace_cannot_share_them(self):
        self.apply_as(None, "Agent", "foreign", self.agent_spec(self.obedient, tools=[WORKSPACE]), namespace="other")
        self.apply_as(None, "Flow", "flowing", {"flow": [{"agent": self.coder()}]})
        for child, reason in ("foreign", "another namespace"), ("flowing", "is a flow"):
            said = self.results(self.parent(child), write("a", "1"), delegate(read("a")))
            self.assertRegex(said[1], f"^Error: .*{reason}.*cannot share")


class History(WorkspaceCase):
    def rewind(self, agent, text):
        session = f"/v1/agents/{agent}/sessions/s"
        (before,) = (message["id"] for message in self.get(session)["messages"] if message["content"] == text)
        return self.request("POST", f"{session}/rewind", {"before": before})["files"]

    def test_a_rewind_brings_back_the_files_of_that_time(self):
        agent = self.coder()
        self.put(agent, {"a": "0"})
        turns = rounds(write("a", "1")), rounds(), rounds(shell("rm a; mkdir a; touch a/b")), rounds(shell("ls"))
        for text in turns:
            self.ask(agent, text, session="s", files=[attached("given", b"x")] if text == turns[2] else [])
        self.assertEqual(self.rewind(agent, turns[3]), "unchanged")
        self.assertEqual(self.files(of_session(agent)), {"a/b": "", "given": "x"})
        self.assertEqual(self.rewind(agent, turns[1]), "restored")
        self.assertEqual(self.results(agent, shell("ls; cat a"), session="s"), ["a\n1"])
        self.assertEqual(self.rewind(agent, turns[0]), "restored")
        self.assertEqual((self.files(of_session(agent)), self.changes(of_session(agent))), ({"a": "0"}, {}))

    def test_a_rewind_to_the_start_leaves_no_files(self):
        self.ask(agent := self.coder(), text := rounds(write("a", "1")), session="s")
        self.assertEqual(self.rewind(agent, text), "restored")
        self.assertEqual(self.results(agent, shell("ls"), session="s"), ["[no output]"])

    def test_a_rewind_says_so_if_the_earlier_files_went_with_their_runs(self):
        agent = self.coder()
        turns = rounds(shell("printf 0 >swept")), rounds(write("swept", "1"))
        runs = [self.ask(agent, text, session="s")["id"] for text in turns]
        (first,) = (state for state in cached(self.node) if (state / "swept").exists())
        for run in runs:
            self.request("DELETE", f"/v1/runs/{run}", status=204)
        wait_until("the first version is released, and so leaves the cache", lambda: not first.exists())
        self.assertEqual(self.rewind(agent, turns[1]), "unchanged")
        self.assertEqual(self.results(agent, shell("cat swept"), session="s"), ["1"])

    def test_a_rewind_to_a_steering_message_keeps_the_earlier_steps_of_its_turn(self):
        agent, gate = self.coder(), self.gate()
        held = self.cue(gate, Call(*write("b", "before")))
        run = self.start(agent, rounds(write("a", "before"), held), session="s")
        held.wait()
        self.start(agent, steering := rounds(write("a", "after"), write("c", "after")), session="s", on_busy="steer")
        gate.set()
        self.wait_run(run)
        files = self.files(of_session(agent))
        self.assertEqual((files["a"], files["c"]), ("after", "after"))
        self.assertEqual(self.rewind(agent, steering), "restored")
        self.assertEqual(self.files(of_session(agent)), {"a": "before", "b": "before"})

    def test_a_rewind_to_a_message_that_has_steered_a_retry_keeps_the_files_of_the_turns_between(self):
        agent, gate, broken = self.coder(), self.gate(), self.cue(BROKEN)
        held = self.cue(gate, Call(*write("c", "before")))
        run = self.ask(agent, rounds(write("a", "first"), broken, held), "failed", session="s")
        self.ask(agent, rounds(write("b", "between")), session="s")
        broken.parts = [Call(*read("a"))]
        retry = self.retry(run["id"])
        held.wait()
        self.start(agent, steering := rounds(write("a", "after"), write("d", "after")), session="s", on_busy="steer")
        gate.set()
        self.wait_run(retry)
        self.assertEqual(self.files(of_session(agent)), {"a": "after", "b": "between", "c": "before", "d": "after"})
        self.assertEqual(self.rewind(agent, steering), "restored")
        self.assertEqual(self.files(of_session(agent)), {"a": "first", "b": "between", "c": "before"})

    def test_a_fork_has_the_files_of_its_step_and_leaves_the_session_alone(self):
        for fields in {"session": "s"}, {}:
            agent, fix = self.coder(), self.cue(Call(*shell("echo first >>a; touch b")))
            run = self.ask(agent, rounds(shell("echo start >a"), fix), **fields)["id"]
            fix.parts = [Call(*shell("echo second >>a"))]
            fork = self.wait_run(self.retry(run, **{"from": "model#1"}))["id"]
            for workspace in [of_run(run)] + [of_session(agent)] * len(fields):
                self.assertEqual(self.files(workspace), {"a": "start\nfirst\n", "b": ""})
            self.request("DELETE", f"/v1/runs/{run}", status=204)
            self.assertEqual(self.files(of_run(fork)), {"a": "start\nsecond\n"})

    def test_a_retry_goes_on_with_its_files_and_repeats_no_change(self):
        agent, broken = self.coder(), self.cue(BROKEN)
        run = self.ask(agent, text := rounds(shell("echo 1 >>a"), broken), "failed", session="s")
        broken.parts = [Call(*shell("echo 2 >>a"))]
        self.wait_run(self.retry(run["id"]))
        self.assertEqual(self.files(of_session(agent)), {"a": "1\n2\n"})
        self.assertEqual(self.rewind(agent, text), "restored")
        self.assertEqual(self.results(agent, shell("ls"), session="s"), ["[no output]"])

    def test_a_retry_after_later_turns_loses_none_of_their_changes(self):
        agent, broken = self.coder(), self.cue(BROKEN)
        run = self.ask(agent, rounds(shell("printf 1 | tee own theirs both"), broken), "failed", session="s")
        self.results(agent, shell("printf later | tee theirs both new"), session="s")
        broken.parts = [Call(*shell("ls; printf retry | tee own both >/dev/null"))]
        retried = self.wait_run(self.retry(run["id"]))
        self.assertEqual(json.loads(retried["output"])[-1], "both\nown\ntheirs\n[written: both, own]")
        self.assertIn("both.from-retry", warnings(retried))
        wanted = dict.fromkeys(("theirs", "both", "new"), "later") | dict.fromkeys(("own", "both.from-retry"), "retry")
        self.assertEqual(self.files(of_session(agent)), wanted)


class TwoNodes(Working, SandboxCase):
    node_names = ("alpha", "beta")

    def spread(self, **fields):
        """The agent of a session whose runs add to a file, on one node after the other."""
        agent = f"moving{next(NUMBERS)}"
        for count, node in enumerate([*self.nodes, self.node], 1):
            self.coder(name=agent, requires=f'name == "{node.name}"')
            said = self.results(agent, shell("echo line >>log; wc -l <log"), session="s", **fields)
            self.assertEqual(said, [f"{count}\n[written: log]"])
        return agent

    def counts(self):
        """How many workspaces each node has unpacked, and how many own stored bytes."""
        stores = self.get("/v1/actors?prefix=/meshnode/snapshots")["actors"]
        return [sum((state / "log").exists() for state in cached(node)) for node in self.nodes], len(stores)

    def test_erasure_and_deletion_empty_every_cache_and_release_the_storage(self):
        erased, deleted = self.spread(user="ann"), self.spread()
        self.assertEqual(self.counts(), ([2, 2], 2))
        self.request("DELETE", "/v1/users/ann")
        wait_until("one is left on each node", lambda: self.counts()[0] == [1, 1])
        self.get(of_session(erased), status=404)
        self.assertEqual(self.files(of_session(deleted)), {"log": "line\n" * 3})
        self.request("DELETE", f"/v1/agents/{deleted}/sessions/s?runs=true", status=204)
        wait_until("none is left", lambda: self.counts() == ([0, 0], 0) and not any(map(cached, self.nodes)))


if __name__ == "__main__":
    unittest.main()
