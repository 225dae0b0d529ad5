"""A worker's `/state` as a child, behind a team's border, and after a run that does not complete."""

import asyncio
import json
import os
import secrets
import unittest
from pathlib import Path
from unittest import mock

from agent_support import API_KEY, NUMBERS, agent_tool
from conversation_support import spawn_typescript
from sandbox_support import rounds
from scripted import Call
from sdk_support import sockets, start_worker
from support import PATIENCE, wait_until
from typescript_support import needs_typescript
from workspace_support import BROKEN, WORKSPACE, WorkspaceCase, edit, names, of_run, of_session, read, tar, write

# isort: split
from meshnode import AgentMesh, Context

AGENTS = Path(__file__).with_name("worker_files_agents.py")


def append(path, text):
    return ["append", {"path": path, "text": text}]


def delegate(text):
    return ["delegate", {"query": text}]


class WorkerCase(WorkspaceCase):
    tools = (WORKSPACE,)
    worker = None

    def setUp(self):
        super().setUp()
        self.session = secrets.token_hex(4)
        if WorkerCase.worker is None:
            WorkerCase.worker = start_worker(self.mesh, self.nodes, AGENTS)

    def replace_worker(self):
        self.worker.process.kill()
        self.worker.process.wait()
        WorkerCase.worker = start_worker(self.mesh, self.nodes, AGENTS)

    def serving(self, function, test, key=None, **options):
        """Calls `test` while a worker in this process serves the function."""

        async def main():
            worker = AgentMesh(self.url, token=key) if key else AgentMesh(data=self.node.data, **options)
            worker.agent(function)
            async with worker:
                await asyncio.to_thread(test)

        asyncio.run(asyncio.wait_for(main(), PATIENCE))


class Secrets(WorkerCase):
    """The node knows `API_KEY`, because the lender's model uses it."""

    original = f"KEY={API_KEY}\n"
    rewrite = (["remove", {"path": ".env"}], append(".env", "KEY=[redacted]\n"))

    def setUp(self):
        super().setUp()
        self.lender = self.coder(primary={"api_key_file": str(self.directory({"key": API_KEY}) / "key")})

    def talk(self, *calls, status="failed", **context):
        self.put("talker", {".env": self.original}, self.session)
        run = self.ask(
            "talker", rounds(*calls), status, session=self.session, context={"lender": self.lender, **context}
        )
        self.assertIn(self.original, self.files(of_session("talker", self.session))[".env"])
        return run

    def test_a_function_cannot_write_the_placeholder_over_a_secret(self):
        for calls, borrows in (self.rewrite, False), ((*self.rewrite, read(".env")), True):
            run = self.talk(*calls, borrows=borrows)
            self.assertIn("/state/.env was not saved", run["error"]["message"])

    def test_a_failed_run_keeps_its_other_files_and_names_that_one(self):
        run = self.talk(append("log", "a"), *self.rewrite, self.cue(BROKEN), borrows=False)
        self.assertIn("/state/.env was not saved", json.dumps(run["warnings"]))
        self.assertEqual(self.files(of_session("talker", self.session))["log"], "a")

    def test_the_placeholder_may_stand_beside_a_secret(self):
        self.talk(append(".env", "# Logs show [redacted].\n"), status="completed")

    def test_an_agents_own_files_keep_their_secrets_too(self):
        async def saver(text: str) -> None:
            Path("/state/.env").write_text(text)

        def test():
            self.ask("saver", self.original)
            self.assertIn("was not saved", self.ask("saver", "KEY=[redacted]", "failed")["error"]["message"])

        self.serving(saver, test)


class Children(WorkerCase):
    def parent(self, child="reporter"):
        return self.coder(WORKSPACE, {**agent_tool(child), "workspace": True})

    def test_a_function_works_on_its_parents_files_and_on_no_others(self):
        self.ask("reporter", "own")
        parent = self.parent()
        for name, fields in ("ann", {"session": "ann"}), ("bob", {"session": "bob", "user": "bob"}), ("cy", {}):
            run = self.ask(parent, rounds((write(f"{name}.csv", "1"), write("old", "2")), delegate(name)), **fields)
            self.assertEqual(json.loads(json.loads(run["output"])[-1]), [f"{name}.csv", "old"])
            files = self.files(of_session(parent, name) if fields else of_run(run["id"]))
            self.assertEqual(files, {f"{name}.csv": "1", f"{name}.md": "step function"})
            self.assertEqual(sorted(names(run)), [f"{name}.csv", f"{name}.md"])
        self.assertEqual([each["path"] for each in self.get("/v1/agents/reporter/files")["files"]], ["own.md"])

    def test_its_own_tools_and_those_of_an_agent_share_them(self):
        parent = self.parent("talker")
        self.put(parent, {"log": "a"})
        calls = append("log", "b"), edit("log", "ab", "abc"), append("log", "d")
        self.ask(parent, rounds(delegate(rounds(*calls))), session="s", context={"lender": self.coder()})
        self.assertEqual(self.files(of_session(parent)), {"log": "abcd"})

    def test_a_function_that_fails_or_would_continue_changes_nothing(self):
        parent = self.parent()
        failed, continued = self.results(parent, delegate("fail"), delegate("continue"), session="s")
        self.assertRegex(failed, "^Error: .*as planned.*none of its changes")
        self.assertRegex(continued, "^Error: .*workspace, so it cannot continue as a new run")
        self.assertEqual(self.files(of_session(parent)), {})

    def test_a_function_that_has_changed_nothing_continues_with_them(self):
        parent = self.parent()
        self.put(parent, {"a": "1"})
        (seen,) = self.results(parent, delegate("hand-over"), session="s")
        self.assertEqual(json.loads(seen), ["a"])
        self.assertEqual(self.files(of_session(parent)), {"a": "1", "successor.md": "step function"})
        self.assertNotIn("successor", json.dumps(self.get("/v1/agents/reporter/files")))

    def test_a_child_that_is_retried_alone_keeps_them(self):
        parent, broken = self.parent(), self.cue(BROKEN)
        self.put(parent, {"a": "1"})
        run = self.ask(parent, rounds(delegate("fail-once"), broken), "failed", session="s")
        (child,) = (step for step in run["steps"] if step["kind"] == "agent")
        (self.mesh.folder / "fixed-fail-once").touch()
        retried = self.wait_run(self.retry(child["child"]))
        self.assertEqual(retried["output"], ["a"])
        self.assertEqual(self.files(of_run(retried["id"])), {"a": "1", "fail-once.md": "step function"})
        self.assertNotIn("fail-once", json.dumps(self.get("/v1/agents/reporter/files")))

    def test_a_parents_retry_gets_the_changes_of_a_child_that_was_retried_alone(self):
        parent, held = self.parent("talker"), self.cue(self.gate())
        self.put(parent, {"log": "a"})
        text = rounds(delegate(rounds(append("log", "b"), held)))
        run = self.start(parent, text, session="s", context={"lender": self.coder()})
        held.wait()
        (child,) = (step["child"] for step in self.cancel(run)["steps"] if step["kind"] == "agent")
        self.wait_run(child, "canceled")
        self.assertEqual(self.files(of_session(parent)), {"log": "a"})
        held.parts = ["Done."]
        self.wait_run(self.retry(child))
        self.wait_run(self.retry(run))
        self.assertEqual(self.files(of_session(parent)), {"log": "ab"})

    @needs_typescript
    def test_a_typescript_function_reaches_them_through_an_agents_tools(self):
        worker = spawn_typescript(self.mesh, AGENTS.with_suffix(".ts"), MESHNODE_NODE=sockets(self.nodes))
        self.addCleanup(worker.process.kill)
        wait_until("the worker serves", lambda: self.node.request("GET", "/v1/agents/borrower").status == 200)
        parent = self.parent("borrower")
        self.put(parent, {"log": "a"})
        text = rounds(delegate(rounds(edit("log", "a", "ab"))))
        self.ask(parent, text, session="s", context={"lender": self.coder()})
        self.assertEqual(self.files(of_session(parent)), {"log": "ab"})
        (child,) = (step["child"] for step in self.ask(parent, text)["steps"] if step["kind"] == "agent")
        self.assertIn("no chat has used it", json.dumps(self.get(f"/v1/runs/{child}")["warnings"]))

    def check_is_refused(self, function, reason, **options):
        def test():
            (said,) = self.results(self.parent(function.__name__), delegate("text"), session="s")
            self.assertRegex(said, f"^Error: .*{reason}")
            self.assertEqual(self.get(f"/v1/agents/{function.__name__}/files?shared=true")["files"], [])

        self.serving(function, test, **options)

    def test_a_function_with_shared_files_is_refused(self):
        def sharing(text: str) -> int:
            return Path("/state/note").write_text(text)

        for mode in "shared", "global":
            with self.assertLogs("meshnode", "WARNING"):
                self.check_is_refused(sharing, "cannot share its parent's workspace", state=mode)

    def test_the_writes_of_an_older_sdk_are_refused(self):
        def older(text: str) -> int:
            return Path("/state/note").write_text(text)

        with mock.patch("meshnode._state._files.FEATURE", "other"):
            self.check_is_refused(older, "does not show its parent's workspace.*upgrade")


class Revisions(WorkerCase):
    def test_a_put_notices_the_files_that_a_function_has_written(self):
        versions = f"{of_session('reporter', self.session)}/versions"
        for _ in range(2):
            old = self.get(versions)["revision"]
            self.ask("reporter", "own", session=self.session)
            self.put("reporter", {"own.md": "mine"}, self.session, 409, if_revision=old)
        self.put("reporter", {"own.md": "mine"}, self.session, if_revision=self.get(versions)["revision"])


class Redefinitions(WorkerCase):
    def test_an_invoker_reads_no_result_of_a_worker_whose_name_an_agent_has_taken(self):
        key, lender = self.key(), self.coder()

        def peek() -> str:
            """Reads the ledger."""
            return "marzipan"

        async def former(prompt: str, ctx: Context) -> str:
            await ctx.chat(lender, prompt, tools=[peek], history=True)
            return "Done."

        def step(session):
            return f"/v1/runs/{self.run_as(key, 'former', session=session)['id']}/steps/model%230"

        self.serving(former, lambda: self.run_as(key, "former", rounds(["peek", {}]), session="old"))
        self.request("DELETE", "/v1/definitions/former?kind=function", status=204)
        self.apply_as(None, "Agent", "former", self.agent_spec(self.model(["Fine."], ["Fine."])))
        self.assertIn("marzipan", json.dumps(self.get(old := step("old"))))
        self.assertNotIn(b"marzipan", self.fetch(key, "GET", old).body)
        self.assertIn("hello", json.dumps(self.fetch(key, "GET", step("new")).json["input"]))


class Teams(WorkerCase):
    def setUp(self):
        super().setUp()
        self.maker, self.servant = (self.key(role, namespace="tools") for role in ("admin", "worker"))
        self.lawyer = self.key(namespace="legal")
        self.owner = f"owner={self.name_of(self.lawyer)}"

    def share(self, agent):
        self.apply_as(None, "Share", f"share{next(NUMBERS)}", {"agents": [agent], "with": ["legal"]})

    def check_is_closed(self, agent, run):
        files = f"/v1/agents/{agent}/files"
        scopes = "session=s", "session=s&shared=true", f"run={run}", f"run={run}&step=write"
        paths = [f"{files}{name}?{scope}&{self.owner}" for name in ("", "/contract") for scope in scopes]
        for route in "", "/file", "/archive", "/diff":
            paths += [f"{of_session(agent)}{route}?path=contract&{self.owner}", f"{of_run(run)}{route}?path=contract"]
        paths += [f"/v1/runs/{run}{route}" for route in ("", "/files/0", "/events")]
        for key in self.maker, self.servant, self.key("observer", namespace="tools"):
            for path in paths:
                self.assertIn(self.fetch(key, "GET", path, status=None).status, (400, 403, 404), path)
            self.fetch(key, "PUT", f"{files}/planted?session=s&shared=true&{self.owner}", b"text", 403)
            self.fetch(key, "DELETE", f"{files}/contract?session=s&shared=true&{self.owner}", status=403)

    def test_the_team_of_a_shared_agent_never_reaches_its_callers_workspaces(self):
        self.apply_as(self.maker, "Agent", "editor", self.agent_spec(self.obedient, tools=[WORKSPACE]))
        self.share("editor")
        ended = self.run_as(self.lawyer, "editor", rounds(write("contract", "secret")), session="s")["id"]
        self.check_is_closed("editor", ended)
        text = rounds(write("contract", "secret too"), held := self.cue(self.gate()))
        run = self.run_as(self.lawyer, "editor", text, 202, {"Prefer": "respond-async"}, session="s")["id"]
        held.wait()
        self.check_is_closed("editor", run)
        self.assertEqual(self.fetch(self.lawyer, "GET", "/v1/agents/editor/files/contract?session=s").body, b"secret")
        self.cancel(run)

    def test_its_workers_reach_them_only_for_a_run(self):
        def reader(_: str) -> list[str]:
            return [(Path("/state") / name).read_text() for name in os.listdir("/state")]

        def test():
            self.share("reader")
            self.fetch(self.lawyer, "PUT", of_session("reader"), tar({"contract": "secret"}))
            run = self.run_as(self.lawyer, "reader", session="s")
            self.assertEqual(run["output"], ["secret"])
            self.check_is_closed("reader", run["id"])

        for key in self.servant, self.maker:
            self.serving(reader, test, key)


class Endings(WorkerCase):
    def begin(self, *calls, agent="talker", **context):
        return self.start(agent, rounds(*calls), session=self.session, context={"lender": self.coder(), **context})

    def kept(self):
        return self.files(of_session("talker", self.session))

    def test_a_failed_run_keeps_the_files_of_its_tools_and_a_retry_repeats_none(self):
        for borrows in True, False:
            self.session, broken = secrets.token_hex(4), self.cue(BROKEN)
            self.wait_run(self.begin(append("log", "a"), append("old", "1"), borrows=borrows))
            large = "x" * 100_000
            calls = append("log", "b"), ["remove", {"path": "old"}], append("large", large), append("log", "c")
            self.wait_run(run := self.begin(*calls, broken, borrows=borrows), "failed")
            self.assertEqual(self.kept(), {"log": "abc", "large": large})
            broken.parts = ["Done."]
            self.wait_run(self.retry(run))
            self.assertEqual(self.kept(), {"log": "abc", "large": large})

    def test_a_rewind_to_a_steering_message_keeps_what_the_tools_have_written_before_it(self):
        gate = self.gate()
        held = self.cue(gate, Call(*append("log", "b")))
        run = self.begin(append("log", "a"), held, steer=True)
        held.wait()
        self.start("talker", steering := rounds(append("log", "c")), session=self.session, on_busy="steer")
        gate.set()
        self.wait_run(run)
        self.assertEqual(self.kept(), {"log": "abc"})
        path = f"/v1/agents/talker/sessions/{self.session}"
        (message,) = [each for each in self.get(path)["messages"] if each["content"] == steering]
        self.assertEqual(self.request("POST", f"{path}/rewind", {"before": message["id"]})["files"], "restored")
        self.assertEqual(self.kept(), {"log": "ab"})

    def test_a_write_that_the_workspace_has_got_does_not_replace_a_later_one(self):
        calls = append("log", "a"), edit("log", "a", "ab"), append("new", "1"), self.cue(BROKEN)
        self.wait_run(self.begin(*calls), "failed")
        self.assertEqual(self.kept(), {"log": "ab", "new": "1"})

    def test_a_run_that_is_canceled_or_interrupted_keeps_them(self):
        run = self.begin(append("log", "a"), held := self.cue(self.gate()))
        held.wait()
        self.cancel(run)
        self.assertEqual(self.kept(), {"log": "a"})
        self.begin(append("log", "b"), held := self.cue(self.gate()))
        held.wait()
        context = {"lender": self.coder()}
        self.ask("talker", rounds(append("log", "c")), session=self.session, context=context, on_busy="interrupt")
        self.assertEqual(self.kept(), {"log": "abc"})

    def test_a_run_that_is_canceled_without_a_worker_keeps_them(self):
        run = self.begin(append("log", "a"), held := self.cue(self.gate()))
        held.wait()
        self.worker.process.kill()
        WorkerCase.worker = None
        self.cancel(run)
        self.assertEqual(self.kept(), {"log": "a"})

    def test_a_retry_after_a_later_turn_loses_none_of_its_changes(self):
        broken = self.cue(BROKEN)
        self.wait_run(run := self.begin(append("log", "a"), broken), "failed")
        self.wait_run(self.begin(append("log", "b")))
        broken.parts = ["Done."]
        self.wait_run(self.retry(run))
        self.assertEqual(self.kept(), {"log": "ab"})

    def test_a_rewind_takes_them_back(self):
        for text in "ab":
            self.wait_run(self.begin(append("log", text), borrows=False))
        session = f"/v1/agents/talker/sessions/{self.session}"
        *_, last = (message["id"] for message in self.get(session)["messages"] if message["role"] == "user")
        self.assertEqual(self.request("POST", f"{session}/rewind", {"before": last})["files"], "restored")
        self.assertEqual(self.kept(), {"log": "a"})

    def test_without_history_a_canceled_run_keeps_neither_calls_nor_files(self):
        run = self.begin(append("log", "a"), held := self.cue(self.gate()), borrows=False, history=False)
        held.wait()
        self.cancel(run)
        self.assertEqual([role for role, _ in self.conversation("talker", self.session)], ["user", "assistant"])
        self.assertEqual(self.kept(), {})

    def test_a_replay_keeps_a_write_that_a_step_beside_the_chat_has_held_back(self):
        first, second = self.gate(), self.gate()
        reading, answering = self.cue(first, Call(*read("task"))), self.cue(second, "Done.")
        run = self.begin(reading, answering, agent="racer")
        wait_until("the step has written", (self.mesh.folder / f"wrote-{self.session}").exists)
        first.set()
        answering.wait()
        self.worker.process.kill()
        self.worker.process.wait()
        answering.reached.clear()
        self.replace_worker()
        answering.wait()
        (self.mesh.folder / f"go-{self.session}").touch()
        second.set()
        self.assertEqual(self.wait_run(run)["output"], "function step")
        self.assertEqual(self.files(of_session("racer", self.session)), {"log": "function step", "task": "text"})


if __name__ == "__main__":
    unittest.main()
