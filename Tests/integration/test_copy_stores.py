"""`memory.copy_to` with real PostgreSQL and Redis servers, and with SQLite on one of three nodes."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile
import unittest
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import unquote

from access_support import AccessCase
from copy_search import Search
from copy_support import KINDS, Copied, Rows, SQLite, grouped
from postgres_support import install_postgres
from scripted import Call
from support import wait_until

# isort: split
import real_model

PASSWORD = "Pw-of-the-store-77"


class Server:
    """A store's process. An outage ends it, and starts it again with its data."""

    command: list[Any]
    client: list[Any]
    probe: str
    stop_signal = signal.SIGTERM

    def __init__(self) -> None:
        self.port = real_model.free_port()
        self.connection = {"host": "127.0.0.1", "port": self.port, "user": "test", "password": "${secret:store}"}

    def ask(self, *arguments: str, check: bool = True) -> str:
        environment = {**os.environ, "PGPASSWORD": PASSWORD, "PGCLIENTENCODING": "UTF8", "REDISCLI_AUTH": PASSWORD}
        return subprocess.run(
            [*self.client, *arguments], env=environment, capture_output=True, check=check
        ).stdout.decode()

    def start(self) -> None:
        self.process = subprocess.Popen(self.command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_until("the store answers", lambda: self.ask(self.probe, check=False).strip().isdigit(), poll=0.1)

    def stop(self) -> None:
        self.process.send_signal(self.stop_signal)
        self.process.wait()

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        self.stop()
        try:
            yield
        finally:
            self.start()


class Postgres(Server):
    has_nul, probe, stop_signal = False, "SELECT 1", signal.SIGINT

    def __init__(self, directory: Path) -> None:
        super().__init__()
        programs, data = real_model.cached("pgvector-0.8.1", install_postgres) / "bin", directory / "data"
        (directory / "password").write_text(PASSWORD)
        # PostgreSQL refuses to run as root.
        user = ["unshare", "--user", "--map-user=1000", "--map-group=1000"] if os.geteuid() == 0 else []
        flags = f"--no-sync --encoding=UTF8 --username=test --auth=scram-sha-256 --pwfile={directory}/password".split()
        subprocess.run([*user, programs / "initdb", *flags, data], check=True, capture_output=True)
        address = ["-h", "127.0.0.1", "-p", str(self.port)]
        self.command = [*user, programs / "postgres", "-D", data, "-k", data, *address]
        self.client = [programs / "psql", *address, "-U", "test", "-d", "postgres", "-XAtc"]
        self.copy_to = {"backend": "postgres", "connection": {**self.connection, "database": "postgres"}}

    def rows(self, agent: str, prefix: str = "meshnode") -> Rows:
        rows: Rows = {}
        if self.ask(f"""SELECT to_regclass('"{prefix}_messages"')""").strip():
            for kind in KINDS:
                table = self.ask(f"""SELECT coalesce(json_agg(t), '[]') FROM "{prefix}_{kind}" t""")
                rows |= grouped(kind, agent, json.loads(table))
        return rows

    def inserts(self) -> int:
        self.ask("""
            CREATE TABLE IF NOT EXISTS inserts ();
            CREATE OR REPLACE FUNCTION counting() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO inserts DEFAULT VALUES; RETURN new; END';
            CREATE OR REPLACE TRIGGER counting BEFORE INSERT ON meshnode_messages
            FOR EACH ROW EXECUTE FUNCTION counting()""")
        return int(self.ask("SELECT count(*) FROM inserts"))

    def lose_first_message(self, agent: str) -> None:
        self.ask(f"DELETE FROM meshnode_messages WHERE agent = '{agent}' AND position = 0")

    def add_writer(self) -> str:
        self.inserts()
        self.ask(f"""
            CREATE ROLE writer LOGIN PASSWORD '{PASSWORD}';
            GRANT INSERT, DELETE, SELECT (agent, owner, session) ON meshnode_messages, meshnode_episodes TO writer;
            GRANT INSERT ON inserts TO writer""")
        return "writer"


class Redis(Server):
    has_nul, probe = True, "DBSIZE"
    LISTS = """local lists = {}
        for _, key in ipairs(redis.call('KEYS', ARGV[1])) do lists[key] = redis.call('LRANGE', key, 0, -1) end
        return cjson.encode(lists)"""

    def __init__(self, directory: Path) -> None:
        super().__init__()
        program = Path(real_model.from_conda("redis-server", "8.8.0", "redis-server", build="*"))
        self.directory = directory
        users = ["user default off", f"user test on >{PASSWORD} ~* +@all"]
        settings = ["bind 127.0.0.1", f"port {self.port}", f"dir {directory}", "appendonly yes", *users]
        (directory / "redis.conf").write_text("\n".join(settings))
        self.command = [program, directory / "redis.conf"]
        self.client = [program.with_name("redis-cli"), *f"-h 127.0.0.1 -p {self.port} --user test -n 3 --raw".split()]
        self.copy_to = {"backend": "redis", "connection": {**self.connection, "database": 3}}

    def rows(self, agent: str, prefix: str = "meshnode") -> Rows:
        rows: Rows = {}
        for key, items in json.loads(self.ask("EVAL", self.LISTS, "0", f"{prefix}:*:{agent}:*")).items():
            _, kind, _, owner, session = key.split(":", 4)
            rows[kind, unquote(owner), session] = [json.loads(item) for item in items]
        return rows

    def inserts(self) -> int:
        """The append-only file has each command. Only the row of a message has a role."""
        return sum(each.read_bytes().count(b'"role":') for each in self.directory.glob("appendonlydir/*.incr.aof"))

    def lose_first_message(self, agent: str) -> None:
        self.ask("LPOP", f"meshnode:messages:{agent}::ann")

    def add_writer(self) -> str:
        self.ask("ACL", "SETUSER", "writer", "on", f">{PASSWORD}", "~*", "+@all", "-@read")
        return "writer"


class ServerChecks(Search):
    kind: type[Postgres | Redis]
    store: Postgres | Redis

    def setUp(self) -> None:
        if not shutil.which("micromamba"):
            self.skipTest("NOT TESTED HERE: the server is installed with micromamba, which is not in PATH")
        self.store = self.kind(Path(self.enterContext(tempfile.TemporaryDirectory())))
        self.store.start()
        self.addCleanup(self.store.stop)
        self.set_password(PASSWORD)

    def set_password(self, password: str) -> None:
        self.request("PUT", "/v1/secrets/store", {"value": password, "hosts": [f"127.0.0.1:{self.store.port}"]})

    def test_a_wrong_password_is_reported_and_not_shown(self) -> None:
        self.set_password("Pw-that-is-wrong")
        copied = Copied(self, self.store)
        copied.say("hello")

        def reported() -> list[str]:
            return [line for line in self.node.log.read_text().splitlines() if copied.agent in line and "copy" in line]

        self.assertIn("password", self.node.wait_until("the failure is logged", reported)[0])
        self.assertNotIn("Pw-", self.node.log.read_text())
        self.set_password(PASSWORD)
        self.assertEqual(len(copied.wait_equal()), 2)

    def test_a_long_session(self) -> None:
        copied = Copied(self, self.store)
        # One statement inserts 100 rows.
        copied.model.replies = [[Call("lookup", {"order": order}) for order in range(52)]] * 2 + [["x" * 100_000]]
        copied.say("hello")
        self.assertEqual(len(copied.wait_equal()["messages", "", "ann"]), 108)
        before = self.store.inserts()
        copied.say("again")
        self.assertEqual((len(copied.wait_equal()["messages", "", "ann"]), self.store.inserts() - before), (110, 2))

    def test_a_user_that_may_not_read_the_rows_replaces_them(self) -> None:
        copied = Copied(self, self.store)
        copied.say("one")
        copied.wait_equal()
        self.store.copy_to["connection"]["user"] = self.store.add_writer()
        self.agent(copied.model, copied.agent, memory={**copied.memory, "copy_to": self.store.copy_to})
        before = self.store.inserts()
        copied.say("two")
        copied.wait_equal()
        self.assertEqual((self.store.inserts() - before, copied.failures()), (4, 0))

    def test_many_sessions_begin_at_once_in_an_empty_store(self) -> None:
        copied = Copied(self, self.store)
        copied.sessions = {("", f"s{number}") for number in range(12)}
        for run in [self.start(copied.agent, session=session) for _, session in copied.sessions]:
            self.wait_run(run)
        self.assertEqual((len(copied.wait_equal()), copied.failures()), (24, 0))


class InPostgres(ServerChecks, AccessCase):
    kind = Postgres


class InRedis(ServerChecks, AccessCase):
    kind = Redis


class OnOneOfThreeNodes(Search, AccessCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.nodes += [cls.mesh.join(name) for name in ("beta", "gamma")]
        cls.mesh.wait_members(3)
        cls.mesh.wait_replicas()
        cls.store = SQLite(cls.mesh.folder / "store", "gamma")

    def test_only_the_named_node_writes_the_file(self) -> None:
        copied, gamma = Copied(self, self.store), self.nodes[2]
        address = gamma.address
        gamma.kill()
        self.mesh.wait_members(2)
        for number in range(6):
            copied.say("hello", f"s{number}")
        self.assertEqual(copied.stored(), {})
        gamma.start("--bind", address)
        self.mesh.wait_members(3)
        self.mesh.wait_replicas()
        self.assertEqual(len(copied.wait_equal()), 12)

        # The nodes share a disk here, so only a failure shows which of them writes.
        self.agent(copied.model, copied.agent)
        away = self.store.file.parent.rename(self.mesh.folder / "away")
        for _, session in copied.sessions:
            copied.fetch("", "DELETE", copied.path(session) + "?runs=false", status=204)
        gamma.wait_until("it tries to delete them", lambda: copied.failures(gamma) >= 6)
        away.rename(self.store.file.parent)
        self.assertEqual((copied.wait_equal(), copied.failures(*self.nodes[:2])), ({}, 0))


if __name__ == "__main__":
    unittest.main()
