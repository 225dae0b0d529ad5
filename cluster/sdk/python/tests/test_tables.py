"""An actor's tables: their values, their versions, and what a turn may not do with them.

Tests/conformance/actors.yaml has the order of keys, ranges, and the other rules that all SDKs share.
"""

import asyncio
import enum
import threading
import uuid
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import date, datetime
from typing import Annotated, Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import AfterValidator, AliasChoices, BaseModel, Field, SecretStr

from meshnode import Actor, Mesh, MeshError, Table, method
from meshnode._network._connection import Connection
from meshnode._values import _json
from meshnode._worker._worker import Worker
from meshnode.testing import FakeNode
from turn_support import Frame, Turns, Wallet

MOMENT = datetime(2027, 3, 1, 9, tzinfo=ZoneInfo("Europe/Berlin"))


class Note(BaseModel):
    text: str = ""
    tags: list[str] = []
    at: datetime | None = None


class Urgent(Note):
    level: int = 1


@dataclass
class Point:
    x: float


class Script:
    """An actor whose turns execute the test's function with its table, and answer their reads with `stored`."""

    body: Callable[..., Any]
    result: Any = None

    def __init__(self, value: Any = Note, *stored: Frame, migrate: Any = None, **options: Any) -> None:
        script, self.stored = self, list(stored)

        class Notes(Actor[Wallet]):
            rows = Table(int, value, migrate=migrate)

            @method
            async def write(self) -> None:
                script.result = await script.body(self.rows, self.ctx)

            @method(readonly=True)
            async def read(self) -> None:
                await self.write()

        self.turns = Turns(Notes, **options)

    async def run(self, body: Callable[..., Any], name: str = "write") -> Frame:
        self.body = body
        self.turns.begin({"$method": name, "args": {}})
        while (frame := await self.turns.frames.get())["type"] == "read":
            self.turns.activation.receive({"type": "rows", "read": frame["read"], "rows": self.stored})
        answer: Frame = frame["answer"]
        return answer

    async def put(self, value: Any) -> Frame:
        async def body(rows: Any, _: Any) -> None:
            rows.put(1, value)

        return await self.run(body)

    async def get(self) -> Frame:
        return await self.run(lambda rows, _: rows.get(1))


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Note, Note(at=MOMENT)),
        (Point, Point(1e300)),
        (datetime, MOMENT),
        (dict[int, tuple[bytes, set[int]]], {1: (b"a", {2})}),
        (deque[int], deque([1], maxlen=3)),
        (int | None, None),
        (str, "é"),
        (int, 1 << 70),
        (bool, False),
        (list[tuple[int, datetime]], [(1, MOMENT)]),
        (Any, {"big": 1 << 70}),
    ],
)
async def test_a_value_reads_back_as_it_was_put(kind: Any, value: Any) -> None:
    script = Script(kind)
    script.stored = (await script.put(value))["rows"]
    assert "error" not in await script.get()
    assert repr(script.result) == repr(value)
    assert getattr(script.result, "model_fields_set", None) == getattr(value, "model_fields_set", None)


@pytest.mark.parametrize(
    ("kind", "value", "problem"),
    [
        (Note, Urgent(), "this field of Urgent would be lost"),
        (Point, Point(float("nan")), "/value/x"),
        (SecretStr, SecretStr("a"), "secret"),
        (Any, MOMENT, "would come back as a str"),
        (int, "many", "valid integer"),
        (str, "\ud800", "cannot be serialised"),
        (Annotated[int, AfterValidator(lambda n: n + 1)], 1, "change it again"),
    ],
)
async def test_a_value_that_would_not_read_back_is_refused(kind: Any, value: Any, problem: str) -> None:
    answer = await Script(kind).put(value)
    assert answer.keys() == {"id", "error"}
    assert problem in answer["error"]["message"]


@pytest.mark.parametrize(
    ("row", "problem"),
    [({"key": 2, "value": 7}, "the row 2 of Notes.rows does not fit"), ({"key": "2", "value": "b"}, "another type")],
)
async def test_each_text_of_a_list_is_checked_with_its_key(row: Frame, problem: str) -> None:
    answer = await Script(str, {"key": 1, "value": "a"}, row).run(lambda rows, _: rows.list())
    assert problem in answer["error"]["message"]


@pytest.mark.parametrize(("value", "problem"), [(float("nan"), "/1/1: nan"), (SecretStr("a"), "/1/1: a SecretStr")])
def test_a_loss_in_returned_rows_is_refused(value: Any, problem: str) -> None:
    assert _json.encode_and_decode([(1, "a")], None, "it") == (b'[[1,"a"]]', [[1, "a"]])
    with pytest.raises(MeshError, match=problem):
        _json.encode_and_decode([(1, "a"), (2, value)], None, "it")


async def test_a_value_is_stored_as_its_validator_leaves_it() -> None:
    answer = await Script(Annotated[str, AfterValidator(str.strip)]).put(" a ")
    assert answer["rows"] == [{"table": "rows", "key": 1, "value": "a"}]


async def test_a_change_that_is_not_put_fails_the_turn() -> None:
    async def after_put(rows: Any, _: Any) -> None:
        rows.put(1, note := Note())
        note.tags.append("late")

    async def after_get(rows: Any, _: Any) -> None:
        (await rows.get(1)).text = "changed"

    async def after_list(rows: Any, _: Any) -> None:
        (await rows.list())[0][1].tags.append("changed")

    async def after_reading_it_back(rows: Any, _: Any) -> None:
        rows.put(1, Note())
        await after_get(rows, _)

    script = Script(Note, {"key": 1, "value": {"text": "a"}})
    for body in after_put, after_get, after_list, after_reading_it_back:
        assert "changed the value of the row 1 of Notes.rows" in (await script.run(body))["error"]["message"]
    assert (await script.run(after_get, "read"))["error"]["code"] == "read_only"


async def test_a_change_that_is_put_or_that_ends_with_its_row_is_none() -> None:
    async def body(rows: Any, _: Any) -> None:
        note = await rows.get(1)
        for key in 1, 2:
            note.text = str(key)
            rows.put(key, note)
        (gone := await rows.get(2)).text = "3"
        rows.put(3, gone.model_copy())
        rows.delete(2)

    answer = await Script(Note, {"key": 1, "value": {}}).run(body)
    assert [(row["key"], row.get("value", {}).get("text")) for row in answer["rows"]] == [(1, "1"), (2, None), (3, "3")]


async def test_a_row_is_validated_when_it_is_read() -> None:
    error = (await Script(Note, {"key": 1, "value": {"text": 5}}).get())["error"]
    assert "the row 1 of Notes.rows does not fit" in error["message"]
    assert "final" not in error
    listed = await Script(Note, {"key": "a", "value": {}}).run(lambda rows, _: rows.list())
    assert "the stored key 'a' of another type" in listed["error"]["message"]


async def test_a_row_of_an_earlier_version_is_migrated_each_time_and_not_written_back() -> None:
    def migrate(value: Frame, from_version: str | None) -> Frame:
        return {"text": f"{value['body']} of {from_version}", "at": value.get("when")}

    dated = {
        "value": {"body": "a", "when": MOMENT.isoformat()},
        "exact": {"in": [[{"zone": "Europe/Berlin"}, ["when"]]]},
    }
    stored = [{"key": 1, **dated}, {"key": 2, "value": {"body": "b"}, "version": "1"}]
    script = Script(Note, *stored, {"key": 3, "value": {"text": "c"}, "version": "2"}, migrate=migrate, version="2")
    assert "rows" not in await script.run(lambda rows, _: rows.list())
    assert [note.text for _, note in script.result] == ["a of None", "b of 1", "c"]
    assert repr(script.result[0][1].at) == repr(MOMENT)
    assert (await script.put(Note()))["rows"][0]["version"] == "2"
    forgetful = Script(Note, stored[1], migrate=lambda value, _: value, version="2")
    assert "/body, which no field reads" in (await forgetful.get())["error"]["message"]


async def test_an_error_of_migrate_names_the_table_and_the_row() -> None:
    script = Script(Note, {"key": 7, "value": {}}, migrate=lambda value, _: value["amount"], version="2")
    message = (await script.get())["error"]["message"]
    assert "`migrate` has failed for the row 7 of Notes.rows with from_version=None: KeyError: 'amount'" in message
    assert script.turns.activation._definition.contract["tables"][0]["migrates"] is True


async def test_a_row_gets_no_default_that_each_read_would_draw_anew() -> None:
    @dataclass
    class Stamp:
        day: date = field(default_factory=date.today)

    class Task(BaseModel):
        id: str = Field(default_factory=lambda: uuid.uuid4().hex)
        stamp: Stamp = Field(default_factory=Stamp)
        codes: list[uuid.UUID] = Field(default_factory=lambda: [uuid.uuid4()])
        tags: list[str] = Field(default_factory=lambda: sorted("ba"))

    whole = {"id": "a", "stamp": {"day": "2027-01-01"}, "codes": []}
    for name, pointer in ("id", "/id"), ("stamp", "/stamp/day"), ("codes", "/codes/0"):
        value = {key: each for key, each in whole.items() if key != name}
        for kind, stored, prefix in (Task, value, ""), (list[Task], [whole, value], "/1"):
            message = (await Script(kind, {"key": 1, "value": stored}).get())["error"]["message"]
            assert f"has no {prefix}{pointer}," in message and "`migrate=`" in message
    script = Script(Task, {"key": 1, "value": {}}, migrate=lambda value, _: whole | value, version="2")
    assert "error" not in await script.get()
    assert (script.result.id, script.result.tags) == ("a", ["a", "b"])


async def test_older_code_keeps_what_a_compatible_version_has_stored_and_waits_for_another() -> None:
    async def edit(rows: Any, _: Any) -> None:
        rows.put(1, (await rows.get(1)).model_copy(update={"text": "b"}))

    async def replace(rows: Any, _: Any) -> None:
        rows.put(1, Note(text=(await rows.get(1)).text))

    async def shrug(rows: Any, _: Any) -> None:
        with pytest.raises(MeshError):
            await rows.get(1)

    row = {"key": 1, "value": {"text": "a", "pinned": True}, "version": "2"}
    script = Script(Note, row, version="1", newer=["2"], compatible=["2"])
    [written] = (await script.run(edit))["rows"]
    assert (written["value"], written["version"]) == ({"text": "b", "tags": [], "at": None, "pinned": True}, "2")
    assert "does not know: pinned" in (await script.run(replace))["error"]["message"]
    assert (await Script(Note, row, version="1", newer=["2"]).run(shrug))["error"]["code"] == "newer_state"


async def test_a_former_name_does_not_override_the_new_value() -> None:
    class Renamed(BaseModel):
        text: str = Field("", validation_alias=AliasChoices("body", "text"))

    async def edit(rows: Any, _: Any) -> None:
        (note := await rows.get(1)).text = "new"
        rows.put(1, note)

    answer = await Script(Renamed, {"key": 1, "value": {"body": "old", "other": 1}}).run(edit)
    assert answer["rows"][0]["value"] == {"text": "new", "other": 1}


async def test_a_key_is_checked_at_its_line() -> None:
    async def error_for(key: Any) -> Frame:
        error: Frame = (await Script().run(lambda rows, _: rows.get(key)))["error"]
        return error

    assert (await error_for(1 << 53)).items() >= {"code": "invalid_input", "final": True}.items()
    for key in "1", True, 1.0, (1,), None:
        assert "a key of Notes.rows has the type int" in (await error_for(key))["message"]


async def test_a_read_that_is_not_awaited_fails_the_turn() -> None:
    async def body(rows: Any, _: Any) -> bool:
        return bool(rows.get(1))

    assert f"rows.get() at {__file__}" in (await Script().run(body))["error"]["message"]


async def test_a_table_is_closed_outside_its_turn() -> None:
    tasks: list[asyncio.Task[Any]] = []
    go = asyncio.Event()

    async def late(action: Callable[[], Any]) -> None:
        await go.wait()
        await action()

    async def body(rows: Any, ctx: Any) -> Any:
        actions = (lambda: rows.put(1, Note()), lambda: rows.get(1), lambda: ctx.emit("late"), ctx.destroy)
        tasks.extend(asyncio.create_task(late(action)) for action in actions)
        tasks.append(asyncio.create_task(rows.list()))
        await asyncio.sleep(0)
        return rows

    script = Script()
    await script.run(body)
    go.set()
    for error in await asyncio.gather(*tasks, return_exceptions=True):
        assert "has outlived its turn" in str(error)
    with pytest.raises(RuntimeError, match="only in a turn"):
        script.result.put(1, Note())
    other = script.result
    assert "only the tables of its own class" in (await Script().run(lambda *_: other.get(1)))["error"]["message"]


async def test_at_most_64_reads_are_open() -> None:
    script = Script()
    script.body = lambda rows, _: asyncio.gather(*map(rows.get, range(70)))
    script.turns.begin({"$method": "write", "args": {}})
    first = [await script.turns.frames.get() for _ in range(64)]
    await asyncio.sleep(0)
    assert script.turns.frames.empty()
    script.turns.activation.receive({"type": "rows", "read": first[0]["read"], "rows": []})
    assert (await script.turns.frames.get())["read"] == 65


async def test_a_turn_that_is_discarded_while_it_reads_has_no_answer() -> None:
    ended = threading.Event()

    class Notes(Actor):
        rows = Table(int, str)

        @method
        def plain(self) -> None:
            try:
                self.rows.blocking.get(1)
            finally:
                ended.set()

        @method
        async def stubborn(self) -> None:
            await asyncio.gather(self.rows.get(1), return_exceptions=True)

    for name in "plain", "stubborn":
        (turns := Turns(Notes)).begin({"$method": name, "args": {}})
        assert (await turns.frames.get())["type"] == "read"
        turns.activation.receive({"type": "stop"})
        assert await turns.frames.get() == {"type": "stopped", "id": 1}
    assert await asyncio.to_thread(ended.wait, 30)


@pytest.mark.parametrize(
    "action",
    [
        lambda ctx: ctx.emit("typing", keep=False),
        lambda ctx: ctx.destroy(),
        lambda ctx: ctx.set_timer("day", cron="@daily", timezone="Asia/Tokyo"),
        lambda ctx: ctx.start("review", user="ann"),
    ],
)
async def test_a_turn_waits_while_an_older_node_would_drop_its_effects(action: Callable[[Any], None]) -> None:
    async def body(_: Any, ctx: Any) -> None:
        action(ctx)

    script = Script(lives=False)
    assert (await script.run(body))["error"]["code"] == "newer_state"
    assert await script.turns.frames.get() == {"type": "stopped", "id": 1}


@pytest.mark.parametrize(("lives", "stored_by"), [(False, "1"), (False, "2"), (True, "2")])
async def test_a_postponed_turn_warns_of_dead_letters_until_the_upgrade(
    lives: bool, stored_by: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Bell(Actor[None]):
        @method
        async def ring(self) -> None:
            self.ctx.emit("rung")

    logged: list[str] = []
    monkeypatch.setattr("meshnode._worker._activation.warn_once", logged.append)
    turns = Turns(Bell, {"$version": stored_by}, newer=["2"], version="1", lives=lives)
    error = (await turns.turn({"$method": "ring", "args": {}}))["error"]
    assert error["code"] == "newer_state"
    [warning] = logged
    assert ("waiting" in warning) == lives
    for text in warning, error["message"]:
        assert ("meshnode deadletters replay" in text) != lives


async def test_a_worker_with_tables_waits_for_the_upgrade_of_a_node_and_offers_it_nothing(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    @(mesh := Mesh()).actor("/needy/{id}")
    class Needy(Actor[Wallet]):
        rows = Table(int, str)

        @method
        async def read(self) -> str | None:
            return await self.rows.get(1)

    offers: list[int] = []
    send, check_node = Connection.send, Worker.check_node

    def noting(connection: Connection, frame: Frame, *rest: Any, **options: Any) -> Any:
        if frame["type"] == "hello":
            offers.append(len(frame["actors"]))
        return send(connection, frame, *rest, **options)

    def as_older(worker: Worker, node: Any, welcome: Frame) -> MeshError | None:
        return check_node(worker, node, {"features": ["actor_methods"]} if len(offers) <= 2 else welcome)

    monkeypatch.setattr("meshnode._worker._worker._NEW_MESH_SECONDS", 0)
    monkeypatch.setattr(Connection, "send", noting)
    monkeypatch.setattr(Worker, "check_node", as_older)
    async with FakeNode(mesh):
        assert await mesh.ask(Needy.at("a").read()) is None
    assert offers == [1, 0, 0, 1]
    assert "older than meshnode 0.8.0, which the actor /needy/{id} needs" in caplog.text


@pytest.mark.parametrize("use", [lambda rows: rows.get(1).text, lambda rows: [*rows.list()]])
async def test_the_use_of_a_read_that_was_not_awaited_names_the_fix(use: Callable[[Any], Any]) -> None:
    async def body(rows: Any, _: Any) -> None:
        use(rows)

    assert "was not awaited, so it did nothing; put `await`" in (await Script().run(body))["error"]["message"]


async def test_hooks_and_migrations_cannot_write() -> None:
    class Notes(Actor[Wallet]):
        rows = Table(int, str)

        def migrate(self, state: Frame, from_version: str | None) -> Frame:
            self.rows.put(1, "a")
            return state

        @method
        async def touch(self) -> None: ...

    class Eager(Notes):
        async def on_started(self) -> None:
            self.rows.put(1, "a")

    assert "cannot write a row" in (await Turns(Notes, {"balance": 1}, version="2").call("touch"))["error"]["message"]
    (turns := Turns(Eager, version="2")).begin({"$method": "touch", "args": {}})
    assert "only a turn can write a row" in (await turns.frames.get())["error"]["message"]


async def test_a_plain_def_reads_and_the_fake_node_shows_the_rows() -> None:
    mesh = Mesh()

    class Room(str, enum.Enum):
        HALL = "hall"

    @mesh.actor("/boards/{id}")
    class Board(Actor):
        notes = Table(tuple[str, int], Note)

        @method
        def pin(self, number: int) -> list[Any]:
            self.notes.put((Room.HALL, number), Note(text=str(number)))
            found: Any = self.notes.get(("hall", 10))
            return [found and found.text, len(self.notes.blocking.list(prefix=("hall",))), self.ctx.list_timers()]

    async with FakeNode(mesh) as node:
        assert [await mesh.ask(Board.at(1).pin(number)) for number in (10, 9)] == [["10", 1, []], ["10", 2, []]]
        rows = node.rows(Board.at(1), Board.notes)
        assert list(rows.items()) == [(("hall", 9), Note(text="9")), (("hall", 10), Note(text="10"))]


def test_a_wrong_declaration_is_refused() -> None:
    class Hidden(BaseModel):
        text: str = Field("", exclude=True)

    def register(rows: Any, **options: Any) -> None:
        members = {"rows": rows, "touch": method(lambda self: None)}
        Mesh().actor("/notes/{id}", **options)(type("Notes", (Actor,), members))

    for key in float, tuple[int], tuple[int, ...], list[int]:
        with pytest.raises(TypeError, match="the key of a Table"):
            Table(key, str)
    cases: list[tuple[Any, Frame, str]] = [
        (Table(int, Hidden), {}, "excluded field 'text'"),
        (Table(int, threading.Event), {}, "not for JSON"),
        (Table(int, str, migrate=lambda value, _: value), {}, "would never run"),
        (None, {"user": "{customer}"}, "only placeholders"),
        (None, {"user": "{id"}, "only placeholders"),
        (None, {"kept_events": 0}, "from 1 to 100000"),
    ]
    for rows, options, problem in cases:
        with pytest.raises((TypeError, ValueError), match=problem):
            register(rows, **options)
    with pytest.raises(TypeError, match="has a Table"):
        Mesh().actor("/notes/{id}")(type("Notes", (), {"rows": Table(int, str), "on_receive": print}))
