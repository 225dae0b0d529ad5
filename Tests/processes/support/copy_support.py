"""Checks that every store of `memory.copy_to` must pass, and the store that needs no server."""

import contextlib
import json
import sqlite3
from collections.abc import Iterator
from datetime import datetime
from pathlib import Path
from typing import Any, Protocol
from urllib.parse import quote

from access_support import AccessCase
from agent_support import NUMBERS, webhook_tool
from scripted import Call, Request, Status, echo
from support import PATIENCE, Failure, Node, wait_until

Row = dict[str, Any]
# The rows of one agent, by kind, owner and session.
Rows = dict[tuple[str, str, str], list[Row]]

KINDS = ("messages", "episodes")
TEXTS = ("hello", "nul \0 here", '\'); DROP TABLE x; -- "a" \\ \\u0000 $1 ?2 %s', "\r\n*1\r\n$4\r\n-ERR", "😀 é 漢 a:b")
SESSIONS = ("ann", "a:b", "it's 😀 %3A")


class Store(Protocol):
    copy_to: dict[str, Any]
    has_nul: bool

    def rows(self, agent: str, prefix: str = "meshnode") -> Rows: ...

    def outage(self) -> contextlib.AbstractContextManager[None]: ...

    def inserts(self) -> int:
        """How many messages were written. It may begin to count at its first call."""

    def lose_first_message(self, agent: str) -> None: ...


def grouped(kind: str, agent: str, table: list[Row]) -> Rows:
    rows: Rows = {}
    for row in sorted(table, key=lambda row: row["position"]):
        if row.pop("agent") == agent:
            rows.setdefault((kind, row.pop("owner"), row.pop("session")), []).append(row)
    return rows


class SQLite:
    has_nul = False

    def __init__(self, directory: Path, node: str) -> None:
        directory.mkdir()
        self.file = directory / "copy.db"
        self.copy_to = {"backend": "sqlite", "path": str(self.file), "node": node}

    @contextlib.contextmanager
    def connection(self) -> Iterator[sqlite3.Connection]:
        with contextlib.closing(sqlite3.connect(self.file, PATIENCE, isolation_level=None)) as connection:
            connection.row_factory = sqlite3.Row
            yield connection

    def rows(self, agent: str, prefix: str = "meshnode") -> Rows:
        rows: Rows = {}
        if not self.file.exists():
            return rows
        with self.connection() as connection:
            tables = {row["name"] for row in connection.execute("SELECT name FROM sqlite_master")}
            for kind, column in zip(KINDS, ("tool_calls", "tools"), strict=True):
                name = f"{prefix}_{kind}"
                table = connection.execute(f'SELECT * FROM "{name}"') if name in tables else []
                rows |= grouped(kind, agent, [{**row, column: json.loads(row[column] or "null")} for row in table])
        return rows

    def inserts(self) -> int:
        with self.connection() as connection:
            connection.executescript("""
                CREATE TABLE IF NOT EXISTS inserts (position);
                CREATE TRIGGER IF NOT EXISTS counting BEFORE INSERT ON meshnode_messages
                BEGIN INSERT INTO inserts VALUES (new.position); END""")
            return connection.execute("SELECT count(*) FROM inserts").fetchone()[0]

    def lose_first_message(self, agent: str) -> None:
        with self.connection() as connection:
            connection.execute("DELETE FROM meshnode_messages WHERE agent = ? AND position = 0", [agent])

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        """Another program holds the lock."""
        with self.connection() as connection:
            connection.execute("BEGIN EXCLUSIVE")
            yield


def reply(request: Request) -> list[Any]:
    """The first word of the user's message says whether the model calls a tool, and whether it then fails."""
    verb, _, text = request.contents("user")[-1].partition(" ")
    if verb in ("look", "break") and request.body["messages"][-1]["role"] == "user":
        return [Call("lookup", {"order": 1, "note": text})]
    return [Status(400, {"error": {"message": "as planned"}})] if verb in ("break", "fail") else echo(request)


def without_nul(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: without_nul(each) for key, each in value.items()}
    if isinstance(value, list):
        return [without_nul(each) for each in value]
    return value.replace("\0", "\ufffd") if isinstance(value, str) else value


def with_times(rows: Rows) -> Rows:
    return {key: [{**row, "time": datetime.fromisoformat(row["time"])} for row in each] for key, each in rows.items()}


class Copied:
    """An agent with a copy. Its owners are the admin token, whose name is empty, and a key."""

    def __init__(self, case: AccessCase, store: Store, prefix: str | None = None, **memory: Any) -> None:
        self.case, self.store, self.prefix = case, store, prefix or "meshnode"
        key = case.key()
        self.keys = {"": (case.node.data / "admin.token").read_text().strip(), case.name_of(key): key}
        self.model, self.tools = case.model(reply), [webhook_tool(case.webhook([f"shipped {TEXTS[1]}"]))]
        self.memory = {"episodic": {"recall": 0}, **memory}
        copy_to = {**store.copy_to, **({"prefix": prefix} if prefix else {})}
        self.agent = case.agent(self.model, tools=self.tools, memory={**self.memory, "copy_to": copy_to})
        self.sessions: set[tuple[str, str]] = set()

    def fetch(self, owner: str, method: str, path: str, body: Any = None, status: int | None = 200) -> Any:
        return self.case.fetch(self.keys[owner], method, path, body, status)

    def path(self, session: str) -> str:
        return f"/v1/agents/{self.agent}/sessions/{quote(session, safe='')}"

    def episodes_path(self, session: str) -> str:
        return f"/v1/memory/{self.agent}/episodic?session={quote(session, safe='')}"

    def say(self, text: str, session: str = "ann", owner: str = "", user: str | None = None) -> None:
        self.sessions.add((owner, session))
        run = self.case.run_as(self.keys[owner], self.agent, text, session=session, user=user)
        self.case.assertEqual(run["status"], "failed" if text.startswith(("fail", "break")) else "completed", run)

    def view(self, session: str = "ann", owner: str = "") -> Row:
        response = self.fetch(owner, "GET", self.path(session), status=None)
        self.case.assertIn(response.status, (200, 404), response.body)
        return response.json if response.status == 200 else {"messages": []}

    def rewind(self, before: str, session: str = "ann", owner: str = "") -> None:
        self.fetch(owner, "POST", f"{self.path(session)}/rewind", {"before": before})

    def shown(self) -> Rows:
        """The rows that the store must have, according to the API."""
        rows: Rows = {}
        for owner, session in self.sessions:
            view = self.view(session, owner)
            rows["messages", owner, session] = [
                {
                    name: each.get(name)
                    for name in ("id", "run", "time", "role", "content", "tool_calls", "tool_call_id")
                }
                | {"position": position, "end_user": view.get("user"), "tool_name": each.get("name")}
                for position, each in enumerate(view["messages"])
            ]
            episodes = self.fetch(owner, "GET", f"{self.episodes_path(session)}&limit=1000").json["episodes"]
            rows["episodes", owner, session] = [
                {name: each[name] for name in ("run", "time", "type", "input", "output", "tools")}
                | {"position": position, "end_user": each.get("user")}
                for position, each in enumerate(reversed(episodes))
            ]
        return with_times(
            {key: each if self.store.has_nul else without_nul(each) for key, each in rows.items() if each}
        )

    def stored(self) -> Rows:
        return with_times(self.store.rows(self.agent, self.prefix))

    def wait_equal(self, seconds: float = PATIENCE) -> Rows:
        shown = self.shown()
        with contextlib.suppress(Failure):
            wait_until("the copy is up to date", lambda: self.stored() == shown, seconds, poll=0.05)
        self.case.assertEqual(self.stored(), shown)
        return shown

    def failures(self, *nodes: Node) -> float:
        lines = [
            line
            for node in nodes or self.case.nodes
            for line in node.request("GET", "/metrics").body.decode().split("\n")
        ]
        name = f'meshnode_session_copy_failures_total{{agent="{self.agent}"}}'
        return sum(float(line.split()[1]) for line in lines if line.startswith(name))


class StoreChecks:
    """For an AccessCase that has a `store`."""

    store: Store

    def test_the_copy_follows_each_change(self) -> None:
        copied = Copied(self, self.store)
        owner, session = list(copied.keys)[1], SESSIONS[2]
        self.ask(copied.agent, "without a session")
        for text in TEXTS:
            copied.say(f"say {text}")
        copied.say(f"look {TEXTS[1]}", session, owner, user="zoë")
        rows = copied.wait_equal()
        self.assertEqual([len(rows[kind, "", "ann"]) for kind in KINDS], [10, 5])
        _, call, result, _ = rows["messages", owner, session]
        self.assertEqual(json.loads(call["tool_calls"][0]["arguments"])["note"], TEXTS[1])
        self.assertEqual((result["tool_name"], result["end_user"]), ("lookup", "zoë"))

        copied.rewind(rows["messages", "", "ann"][4]["id"])
        self.assertEqual([len(copied.wait_equal()[kind, "", "ann"]) for kind in KINDS], [4, 2])
        copied.fetch("", "DELETE", copied.episodes_path("ann"), status=204)
        self.assertEqual(len(copied.wait_equal()), 3)
        copied.fetch(owner, "DELETE", "/v1/users/" + quote("zoë"))
        self.assertEqual(list(copied.wait_equal()), [("messages", "", "ann")])
        copied.fetch("", "DELETE", copied.path("ann") + "?runs=false", status=204)
        self.assertEqual((copied.wait_equal(), copied.failures()), ({}, 0))

    def test_a_turn_writes_only_its_own_rows(self) -> None:
        copied = Copied(self, self.store)
        copied.say(f"look {TEXTS[1]}")
        copied.wait_equal()
        before = self.store.inserts()
        for text in TEXTS:
            copied.say(f"look {text}")
            rows = copied.wait_equal()
        copied.rewind(rows["messages", "", "ann"][8]["id"])
        copied.wait_equal()
        copied.say("hello")
        copied.wait_equal()
        self.assertEqual(self.store.inserts() - before, 4 * len(TEXTS) + 2)

    def test_a_store_that_has_lost_rows_gets_them_with_the_next_turn(self) -> None:
        copied = Copied(self, self.store)
        for _ in range(2):
            copied.say("hello")
            copied.wait_equal()
            self.store.lose_first_message(copied.agent)
        copied.say("hello")
        self.assertEqual(len(copied.wait_equal()["messages", "", "ann"]), 6)

    def test_a_prefix_names_other_tables(self) -> None:
        copied = Copied(self, self.store, prefix=f"Shop_{next(NUMBERS)}")
        copied.say("hello")
        self.assertEqual((len(copied.wait_equal()), self.store.rows(copied.agent)), (2, {}))

    def crash(self, node: Node) -> None:
        self.mesh.restart([node])
        self.mesh.wait_members(len(self.nodes))
        self.mesh.wait_replicas()
        type(self).url = self.node.addresses["http"]
