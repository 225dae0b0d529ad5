"""Bases: which workspaces begin with one, what they cost, and who may make and read them."""

import asyncio
import json
import os
import random
import subprocess
import unittest
from pathlib import Path

from agent_support import agent_tool
from base_support import WithBases, of_base
from sandbox_support import RUN_CODE, rounds, shell
from support import PATIENCE
from workspace_support import BROKEN, WORKSPACE, WorkspaceCase, attached, edit, of_run, of_session, tar, untar, write

# isort: split
from meshnode import AgentMesh


class BaseCase(WithBases, WorkspaceCase):
    def files_command(self, agent, *arguments):
        return self.node.command("files", *arguments, "--agent", agent)


class Beginnings(BaseCase):
    def test_new_workspaces_begin_with_the_default_base_and_keep_it(self):
        agent = self.coder()
        self.ask(agent, rounds(write("own", "1")), session="older")
        self.ask(agent, rounds(), session="later")
        self.put_base(agent, {"a": "one", "lib/b": "b"})
        self.ask(agent, rounds(edit("a", "one", "two")), session="s")
        self.put(agent, {"c": "c"}, "put")
        self.put_base(agent, {"a": "new"})
        for session in "older", "s", "later":
            self.ask(agent, rounds(), session=session)
        self.request("DELETE", of_base(agent), status=204)
        self.assertEqual(self.files(of_session(agent, "older")), {"own": "1"})
        self.assertEqual(self.files(of_session(agent)), {"a": "two", "lib/b": "b"})
        self.assertEqual(self.changes(of_session(agent)), {"a": "modified"})
        self.assertEqual(self.files(of_session(agent, "put")), {"a": "one", "lib/b": "b", "c": "c"})
        self.assertEqual(self.changes(of_session(agent, "put")), {})
        self.assertEqual(self.files(of_session(agent, "later")), {"a": "new"})
        self.request("POST", f"/v1/agents/{agent}/sessions/s/rewind", {"before": "0.0"})
        self.assertEqual(self.files(of_session(agent)), {"a": "one", "lib/b": "b"})

    def test_scratch_space_does_not_keep_a_session_from_its_first_base(self):
        agent = self.coder({**RUN_CODE, "config": {"scratch": []}})
        for session in "s", "put":
            self.ask(agent, rounds(shell("touch /tmp/cache")), session=session)
        self.put_base(agent, {"a": "one"})
        self.ask(agent, rounds(shell("cp a b")), session="s")
        self.put(agent, {"b": "one"}, "put")
        for session in "s", "put":
            self.assertEqual(self.files(of_session(agent, session)), {"a": "one", "b": "one"})

    def test_a_named_base_is_obeyed_or_refused(self):
        agent = self.coder()
        for name, files in {"default": {"a": "1"}, "other": {"b": "2"}, "empty": {}}.items():
            self.put_base(agent, files, name)
            for _ in range(2):
                self.ask(agent, rounds(), session=name, base=name)
            self.assertEqual(self.files(of_session(agent, name)), files)
        self.put(agent, {"c": "3"}, base="other")
        self.assertEqual(self.files(of_session(agent)), {"b": "2", "c": "3"})
        self.put(agent, {}, base="default", status=409)
        for base, session, status in ("default", "s", 409), ("none", "t", 404), ("a/b", "t", 400), (1, None, 400):
            self.post_run(agent, {"input": "", "base": base, "session": session}, status=status)
        self.post_run(agent, {"input": "", "base": "other"}, headers={"Meshnode-Delivery": "ephemeral"}, status=400)
        self.put_base(self.agent(self.obedient), {}, status=400)
        self.put_base("nobody", {}, status=404)
        lines = json.dumps({"base": "other"}) + "\n" + json.dumps({"input": rounds()})
        batch = self.wait_run(self.node.request("POST", f"/v1/agents/{agent}/batch", lines).json["id"])
        self.assertEqual(self.files(of_run(*self.runs(f"parent={batch['id']}", 1))), {"b": "2"})

    def test_a_run_without_a_session_and_its_retry_keep_their_base(self):
        agent, cue = self.coder(), self.cue(BROKEN)
        self.put_base(agent, {"a": "one"})
        run = self.ask(agent, rounds(write("b", "b"), cue), "failed", files=[attached("in.txt", b"in")])["id"]
        self.put_base(agent, {"a": "new"})
        cue.parts = ["done"]
        retry = self.wait_run(self.retry(run))["id"]
        self.assertEqual(self.files(of_run(retry)), {"a": "one", "b": "b", "in.txt": "in"})
        self.assertEqual(self.changes(of_run(retry)), {"b": "added"})

    def test_a_child_has_its_own_base_unless_it_shares_the_workspace(self):
        child = self.coder()
        self.put_base(child, {"a": "child"})
        for shares, expected in (True, "parent"), (False, "child"):
            parent = self.coder(WORKSPACE, {**agent_tool(child), "workspace": shares})
            self.put_base(parent, {"a": "parent"}, "own")
            run = self.ask(parent, rounds(["delegate", {"query": rounds()}]), base="own")
            self.assertEqual(self.files(of_run(*self.runs(f"parent={run['id']}", 1))), {"a": expected})

    def test_a_workers_function_has_its_base_as_its_state(self):
        mesh = AgentMesh(data=self.node.data)

        @mesh.agent
        def appender(text: str) -> str:
            with open("/state/log", "a") as log:
                log.write(text)
            return Path("/state/log").read_text()

        async def main():
            async with mesh:
                base = mesh.get_base("appender", "logs")
                copy = self.directory({".env": "A=1", "a": "1"})
                with self.assertWarnsRegex(UserWarning, r"\.env may hold secrets, and is left out"):
                    self.assertEqual((await base.put(copy)).files, 1)
                with self.assertWarnsRegex(UserWarning, r"can read \.env"):
                    await base.put(copy / ".env")
                await base.put(self.directory({"log": "a"}))
                self.assertEqual(await mesh.call("appender", "b", session="s", base="logs"), "ab")
                self.assertEqual((await mesh.get_base("appender").take("s")).files, 1)
                self.assertEqual(await mesh.call("appender", "c", session="t"), "abc")
                self.assertEqual(await base.read("log"), b"a")
                await base.delete()
                self.assertEqual([each.name for each in await mesh.bases("appender")], ["default"])

        asyncio.run(asyncio.wait_for(main(), PATIENCE))


class Storage(BaseCase):
    def test_another_clone_stores_only_the_entries_that_differ_in_more_than_their_times(self):
        agent, files = self.coder(), {f"src/f{number}": str(number % 300) for number in range(600)}
        repository = self.directory(files)
        self.succeed(self.files_command(agent, "put", repository, "--base", "default"))
        first, before = (repository / "src/f0").stat().st_mtime, self.stored_bytes()
        for time, options in (1_000, []), (4_000_000_000, ["--replace"]):
            for path in repository.rglob("*"):
                os.utime(path, (time, time))
            self.succeed(self.files_command(agent, "put", repository, "--session", "s", *options))
        self.assertLess(self.stored_bytes() - before, 10_000)
        (repository / "src/f1").chmod(0o700)
        self.succeed(self.files_command(agent, "put", repository, "--session", "s"))
        self.succeed(self.files_command(agent, "get", copy := self.directory(), "--session", "s"))
        self.assertEqual([(copy / "src" / name).stat().st_mtime for name in ("f0", "f1")], [first, 4_000_000_000])

    def test_the_commands_store_a_repository_once_and_a_backup_has_it(self):
        agent, chance = self.coder(RUN_CODE), random.Random(1)
        files = {f"src/f{number}": chance.randbytes(40_000) for number in range(50)}
        repository = self.directory(files)
        self.succeed(self.files_command(agent, "put", repository, "--base", "default"))
        before = self.stored_bytes()
        self.succeed(self.files_command(agent, "put", repository, "--session", "s"))
        self.ask(agent, rounds(shell("ls src | wc -l >count")), session="warm")
        self.succeed(self.files_command(agent, "base", "default", "--session", "warm"))
        self.succeed(self.files_command(agent, "put", self.directory({"one": "1"}) / "one", "--base", "default"))
        self.assertLess(self.stored_bytes() - before, 100_000)
        self.assertRegex(self.succeed(self.files_command(agent, "base")).stdout, r"default +52 ")
        self.succeed(self.files_command(agent, "get", copy := self.directory(), "--base", "default"))
        self.assertEqual((copy / "count").read_text(), "50\n")
        used = sum(row["bytes"] for row in self.get("/v1/disk")["rows"] if row.get("name") == agent)
        self.assertAlmostEqual(used, 2_000_000, delta=100_000)

        restored = self.mesh.node("restored")
        self.succeed(self.mesh.command("restore", self.backup(), "--no-paused", "--data", restored.data))
        self.addCleanup(restored.start().kill)
        self.post_run(agent, {"input": rounds(), "session": "new"}, node=restored)
        archive = restored.request("GET", f"{of_session(agent, 'new')}/archive").body
        self.assertEqual(untar(archive), {**files, "count": "50\n", "one": "1"})

        self.assertEqual(self.files_command(agent, "base", "default").returncode, 2)
        self.succeed(self.files_command(agent, "base", "default", "--delete"))
        self.assertIn("has no base 'default'", self.files_command(agent, "list", "--base", "default").stderr)


class Privacy(BaseCase):
    def test_it_warns_of_credentials_without_quoting_them(self):
        agent = self.coder()
        harmless = {".env.example": "A=", ".git/config": "url = ssh://git@example.com/a\nurl = https://example.com/@a"}
        self.assertEqual(self.put_base(agent, harmless)["warnings"], [])
        self.succeed(self.files_command(agent, "put", self.directory(harmless), "--base", "b"))
        for path, text, status in (
            ("app/.env.local", "A=hunter2", 0),
            (".git/config", "\turl = https://ann:hunter2@example.com/a.git", 1),
            (".git/modules/lib/config", "\textraHeader = Authorization: basic hunter2", 1),
        ):
            result = self.files_command(agent, "put", self.directory({path: text, "a": "1"}), "--base", "b")
            self.assertEqual(result.returncode, status, result.stderr)
            for said in result.stderr, str(self.put_base(agent, {path: text})["warnings"]):
                self.assertIn(path, said)
                self.assertNotIn("hunter2", said)

    def test_an_env_file_is_put_only_if_git_tracks_it_or_the_command_names_it(self):
        agent, copy = self.coder(), self.directory({"app/.env": "A=1", "app/.env.test": "A=2", "app/prod.env": "A=3"})
        for command in ("init", "-q"), ("add", "app/.env.test"):
            subprocess.run(["git", "-C", copy, *command], check=True)
        for target in ("--session", "s"), ("--base", "default"):
            self.succeed(self.files_command(agent, "put", copy / "app", *target))
        self.assertEqual([self.files(of_session(agent)), self.base_files(agent)], 2 * [{".env.test": "A=2"}])
        self.succeed(self.files_command(agent, "put", copy / "app/.env", "--base", "default"))
        self.assertEqual(self.base_files(agent), {".env": "A=1", ".env.test": "A=2"})

    def test_an_end_users_files_enter_no_base_and_their_erasure_leaves_it(self):
        agent = self.coder()
        self.put_base(agent, {"a": "1"})
        self.ask(agent, rounds(write("diary", "private")), session="s", user="ann")
        self.assertIn("end user", str(self.request("POST", of_base(agent), {"session": "s"}, status=409)))
        self.request("DELETE", "/v1/users/ann")
        self.request("POST", of_base(agent), {"session": "s"}, status=404)
        self.assertEqual(self.base_files(agent), {"a": "1"})

    def test_a_team_reaches_the_bases_of_a_shared_agent_only_to_read_them(self):
        owner, guest = (self.key("admin", namespace=name) for name in ("red", "blue"))
        self.apply_as(None, "Agent", "red-coder", self.agent_spec(self.obedient, tools=[WORKSPACE]), namespace="red")
        base = of_base("red-coder")
        self.fetch(owner, "PUT", f"{base}/workspace", tar({"a": "1"}))
        self.fetch(guest, "GET", f"{base}/workspace/file?path=a", status=404)
        self.apply_as(None, "Share", "coder", {"agents": ["red-coder"], "with": ["blue"]})
        self.assertEqual(self.fetch(guest, "GET", f"{base}/workspace/file?path=a").body, b"1")
        self.fetch(guest, "DELETE", base, status=404)
        self.run_as(guest, "red-coder", rounds(), session="s")
        refusal = self.request("POST", f"{base}?owner={self.name_of(guest)}", {"session": "s"}, status=409)
        self.assertIn("namespace blue", str(refusal))


if __name__ == "__main__":
    unittest.main()
