"""`memory.copy_to` with SQLite. Tests/integration/test_copy_stores.py has PostgreSQL and Redis."""

import asyncio
import select
import socket
import subprocess
import unittest

from access_support import AccessCase
from agent_support import NUMBERS
from copy_support import Copied, SQLite, StoreChecks
from scripted import echo
from support import PATIENCE

# isort: split
from meshnode import AgentMesh, Context


class Copies(StoreChecks, AccessCase):
    store: SQLite

    def setUp(self) -> None:
        self.store = SQLite(self.mesh.folder / f"store{next(NUMBERS)}", "alpha")

    def test_the_comparison_notices_a_wrong_copy(self) -> None:
        copied = Copied(self, self.store)
        for statement in [
            "UPDATE meshnode_messages SET content = 'other' WHERE position = 1",
            "DELETE FROM meshnode_episodes",
            "UPDATE meshnode_messages SET session = 'deleted' WHERE position = 0",
        ]:
            # This also repairs the previous mistake.
            copied.say("hello")
            copied.wait_equal()
            with self.store.connection() as connection:
                connection.execute(statement)
            self.assertRaises(AssertionError, copied.wait_equal, seconds=0)

    def test_a_store_that_never_answers_delays_no_run(self) -> None:
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        silent.settimeout(PATIENCE)
        self.store.copy_to = {"backend": "redis", "connection": {"host": "127.0.0.1", "port": silent.getsockname()[1]}}
        copied = Copied(self, self.store)
        copied.say("one")
        connection = self.enterContext(silent.accept()[0])
        self.assertIn(b"PING", connection.recv(100))
        copied.say("two")
        copied.fetch("", "DELETE", copied.path("ann") + "?runs=false", status=204)
        # The first write still waits.
        self.assertEqual((select.select([connection], [], [], 0)[0], copied.failures()), ([], 0))

    def test_a_failure_is_reported_and_the_copy_follows_after_a_restart(self) -> None:
        copied = Copied(self, self.store)
        self.store.file.parent.rmdir()
        copied.say("hello")
        self.node.wait_until("the failure is counted", copied.failures)
        self.node.wait_until("it is logged", lambda: f"cannot open {self.store.file}" in self.node.log.read_text())
        self.crash(self.node)
        self.store.file.parent.mkdir()
        self.assertEqual(len(copied.wait_equal()), 2)

    def test_a_session_is_copied_from_its_next_run_on_and_until_it_expires(self) -> None:
        copied = Copied(self, self.store)
        self.agent(copied.model, copied.agent)
        copied.say("before")
        self.agent(copied.model, copied.agent, memory={"copy_to": self.store.copy_to})
        self.assertEqual(copied.stored(), {})
        copied.say("after")
        self.assertEqual(len(copied.wait_equal()["messages", "", "ann"]), 4)
        self.agent(copied.model, copied.agent, memory={"copy_to": self.store.copy_to, "conversational": {"ttl": "1s"}})
        copied.say("last")
        self.node.wait_until("the session expires", lambda: not copied.view()["messages"])
        self.assertEqual(copied.wait_equal(), {})

    def test_a_delete_reaches_the_store_after_the_field_and_the_agent_are_gone(self) -> None:
        copied = Copied(self, self.store)
        copied.say("first secret")
        copied.say("second secret", "bob", user="bob")
        copied.wait_equal()
        self.agent(copied.model, copied.agent)
        copied.fetch("", "DELETE", copied.path("ann") + "?runs=false", status=204)
        self.assertEqual(len(copied.wait_equal()), 2)
        self.request("DELETE", f"/v1/definitions/{copied.agent}?kind=agent", status=204)
        self.erase("bob")
        self.node.wait_until("the copy is empty", lambda: not copied.stored())
        self.node.wait_until("no file has the text", lambda: not self.has_text(b"secret"))

    def has_text(self, text: bytes) -> bool:
        # Closing a file in this process would release the locks of its connections.
        return subprocess.run(["grep", "-rqa", text, self.store.file.parent], check=False).returncode == 0

    def test_a_new_file_is_private_and_a_long_reader_blocks_nobody(self) -> None:
        copied = Copied(self, self.store)
        copied.say("a secret")
        copied.wait_equal()
        with self.store.connection() as reader:
            reader.execute("BEGIN")
            reader.execute("SELECT * FROM meshnode_messages").fetchall()
            copied.say("hello")
            copied.wait_equal()
            modes = {each.name: each.stat().st_mode & 0o777 for each in self.store.file.parent.iterdir()}
            self.assertEqual(modes, {"copy.db": 0o600, "copy.db-wal": 0o600, "copy.db-shm": 0o600})
            self.assertEqual(copied.failures(), 0)

            copied.fetch("", "DELETE", copied.path("ann") + "?runs=false", status=204)
            self.assertEqual(copied.wait_equal(), {})
            self.node.wait_until("the reader's old pages are reported", copied.failures)
            self.assertTrue(self.has_text(b"secret"))
            reader.execute("COMMIT")
            self.node.wait_until("no file has the text", lambda: not self.has_text(b"secret"))

    def test_a_file_that_exists_keeps_its_mode_and_its_journal(self) -> None:
        with self.store.connection() as connection:
            connection.execute("CREATE TABLE notes (text)")
        self.store.file.chmod(0o640)
        copied = Copied(self, self.store)
        copied.say("hello")
        copied.wait_equal()
        with self.store.connection() as connection:
            self.assertEqual(connection.execute("PRAGMA journal_mode").fetchone()[0], "delete")
        self.assertEqual(self.store.file.stat().st_mode & 0o777, 0o640)

    def test_a_rewind_reaches_the_episodes_of_a_child(self) -> None:
        copied = Copied(self, self.store)
        copied.sessions.add(("", "inner"))

        async def main() -> None:
            worker = AgentMesh(self.url, token=copied.keys[""], drain_timeout=1)

            @worker.agent
            async def parent(text: str, ctx: Context) -> str:
                return await ctx.call(copied.agent, text, session="inner")

            async with worker:
                await worker.call("parent", "hello", session="outer")

        asyncio.run(asyncio.wait_for(main(), PATIENCE))
        self.assertIn(("episodes", "", "inner"), copied.wait_equal())
        self.request("POST", "/v1/agents/parent/sessions/outer/rewind", {"before": "0.0"})
        self.assertNotIn(("episodes", "", "inner"), copied.wait_equal())

    def test_only_an_admin_of_the_mesh_names_a_store(self) -> None:
        team, model = self.key("admin", namespace="shop"), self.model(echo)
        spec = self.agent_spec(model, memory={"copy_to": self.store.copy_to})
        self.assertIn("copy_to", self.apply_as(team, "Agent", "clerk", spec, status=403)["error"]["message"])
        self.apply_as(None, "Agent", "clerk", spec, namespace="shop")
        self.apply_as(team, "Agent", "clerk", {**spec, "prompts": {"system": "Be brief."}})
        moved = self.agent_spec(model, memory={"copy_to": {**self.store.copy_to, "prefix": "other"}})
        self.apply_as(team, "Agent", "clerk", moved, status=403)

    def test_a_node_that_is_no_member_gets_a_warning(self) -> None:
        for node, is_unknown in ("misspelled", True), (self.store.copy_to["node"], False):
            spec = self.agent_spec(self.model(echo), memory={"copy_to": {**self.store.copy_to, "node": node}})
            self.assertEqual("which is no live member" in str(self.apply_as(None, "Agent", "lost", spec)), is_unknown)

    def test_mistakes_are_refused(self) -> None:
        model, sqlite, server = self.model(echo), self.store.copy_to, {"host": "127.0.0.1"}
        for copy_to, words in [
            ({**sqlite, "backend": "mysql"}, "postgres"),
            ({**sqlite, "path": "copy.db"}, "absolute path"),
            ({"backend": "sqlite", "path": sqlite["path"]}, "must name the node"),
            ({**sqlite, "prefix": 'a"; DROP'}, "not a valid name"),
            ({**sqlite, "table": "notes"}, "table"),
            ({"backend": "postgres", "dsn": "postgresql://ann:pw@127.0.0.1/db"}, "would store a password"),
            ({"backend": "redis"}, "connection"),
            ({"backend": "redis", "connection": {**server, "password": "plain"}}, "${secret:NAME}"),
        ]:
            refusal = self.apply_as(None, "Agent", "bad", self.agent_spec(model, memory={"copy_to": copy_to}), 400)
            self.assertIn(words, str(refusal["error"]))


if __name__ == "__main__":
    unittest.main()
