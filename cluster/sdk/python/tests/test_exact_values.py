"""Typed values come back as they went in: everyday ones exactly, and across deploys and rollbacks."""

import asyncio
import contextlib
import enum
import functools
import gc
import json
import threading
import uuid
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, time, timedelta, timezone, tzinfo
from time import monotonic
from typing import Annotated, Any, Literal
from zoneinfo import ZoneInfo

import pytest
from pydantic import (
    AfterValidator,
    AliasChoices,
    BaseModel,
    ConfigDict,
    Field,
    FutureDatetime,
    PrivateAttr,
    TypeAdapter,
    ValidationError,
    computed_field,
    create_model,
    model_validator,
)
from typing_extensions import TypedDict

from meshnode import Actor, ActorContext, AgentMesh, Context, InvalidInput, InvalidOutput, Mesh, MeshError, method
from meshnode._actors._calls import read_reply
from meshnode._mesh._local import serving_through
from meshnode._run._jobs import follow_jobs
from meshnode._values import _exact, _notes, _results
from meshnode.testing import FakeNode
from turn_support import Frame, Turns

PARIS = ZoneInfo("Europe/Paris")
Trimmed = Annotated[str, AfterValidator(str.strip)]


class Patch(BaseModel):
    name: str | None = None
    city: str | None = None
    tags: list[str] = []


class Line(BaseModel):
    item: str
    count: int = 1


class Cart(BaseModel):
    lines: list[Line] = []
    saved: dict[str, Line] = {}
    first: Line | None = None


class Deposit(BaseModel):
    amount: int


class Withdrawal(BaseModel):
    amount: int


class Subject:
    """An actor of any state, whose turns execute the test's functions."""

    def __init__(self, kind: Any, stored: Frame | None = None, **options: Any) -> None:
        subject = self

        class Thing(Actor[kind]):
            @method
            async def write(self) -> None:
                subject.result = subject.action(self.state)

            @method(readonly=True)
            async def read(self) -> None:
                subject.result = subject.action(self.state)

        self.action: Callable[[Any], Any] = id
        self.result: Any = None
        self.turns = Turns(Thing, stored, **options)

    async def do(self, action: Callable[[Any], Any], name: str = "write") -> Any:
        """What the function returns, or the message of the turn's error."""
        self.action = action
        error = (await self.turns.call(name)).get("error")
        return error["message"] if error else self.result


def assign(**fields: Any) -> Callable[[Any], None]:
    return lambda state: vars(state).update(fields)


async def test_a_state_keeps_zones_limits_and_set_fields_beside_ordinary_json() -> None:
    class Course(BaseModel):
        at: datetime | None = None
        recent: deque[int] = Field(default_factory=lambda: deque(maxlen=2))
        pending: Patch | None = None

    course = Subject(Course)
    await course.do(assign(at=datetime(2027, 3, 24, 9, tzinfo=PARIS), pending=Patch(city=None)))
    for number in range(3):
        await course.do(lambda state: state.recent.append(number))  # noqa: B023
    stored = course.turns.state
    assert (stored["at"], stored["pending"]) == ("2027-03-24T09:00:00+01:00", {"name": None, "city": None, "tags": []})
    state = await Subject(Course, stored).do(lambda state: state)
    assert (state.at + timedelta(weeks=1)).isoformat() == "2027-03-31T09:00:00+02:00"
    assert (list(state.recent), state.pending.model_dump(exclude_unset=True)) == ([1, 2], {"city": None})

    # Other code has changed the fields, and has left the notes as they were.
    state = await Subject(Course, stored | {"at": "2027-03-24T10:00:00+01:00", "pending": {"name": "Ann"}}).do(
        lambda s: s
    )
    assert (getattr(state.at.tzinfo, "key", None), state.pending.name, state.pending.model_fields_set) == (
        None,
        "Ann",
        {"name"},
    )


async def test_a_validator_converts_what_a_turn_assigns_once() -> None:
    class Status(enum.Enum):
        OPEN = "open"

    class Order(BaseModel):
        name: Trimmed = ""
        price: float = 0
        status: Status | None = None
        lines: list[Line] = []
        total: int = 0

        @model_validator(mode="after")
        def add_up(self) -> "Order":
            self.total = sum(line.count for line in self.lines)
            return self

    order = Subject(Order)
    await order.do(assign(name=" Ann ", price=5, status="open", lines=[{"item": "tea", "count": 2}]))
    lines = [{"item": "tea", "count": 2}]
    assert order.turns.state == {"name": "Ann", "price": 5.0, "status": "open", "lines": lines, "total": 2}


class Address(TypedDict):
    city: str


class Traps(BaseModel):
    entries: list[Deposit | Withdrawal] = []
    cents: Annotated[int, AfterValidator(lambda euros: euros * 100)] = 0
    address: Address | None = None
    counts: dict[str, int] = {}
    anything: Any = None
    times: dict[datetime, int] = {}
    _seen: int = 0


@pytest.mark.parametrize(
    ("change", "problem"),
    [
        (assign(entries=[Withdrawal(amount=1)]), "/entries/0: a Withdrawal would come back as a Deposit; annotate it"),
        (assign(cents=5), "/cents: a validator would change it again"),
        (assign(address={"city": "Ulm", "street": "A"}), "/address/street: this key would be lost"),
        (
            assign(counts=defaultdict(int)),
            "/counts: a defaultdict would come back as a dict; annotate it as defaultdict[",
        ),
        (assign(counts=Counter("a")), "annotate it as Counter[KEY], or convert it with dict()"),
        (assign(anything=[date(2027, 1, 5)]), "/anything/0: a date would come back as a str"),
        (assign(times={datetime(2027, 1, 5, tzinfo=PARIS): 1}), "/times: as a key, this time would lose its zone"),
        (lambda state: setattr(state, "_seen", 1), "/_seen: a private attribute is not stored"),
    ],
)
async def test_a_write_that_would_not_read_back_is_refused(change: Any, problem: str) -> None:
    traps = Subject(Traps)
    assert problem in await traps.do(change)
    assert traps.turns.state == {}


async def test_the_subclasses_of_dict_come_back_under_their_own_annotations() -> None:
    class Tally(BaseModel):
        words: Counter[str] = Counter()
        groups: defaultdict[str, list[str]] = Field(default_factory=lambda: defaultdict[str, list[str]](list))
        sums: defaultdict[str, float] = Field(default_factory=lambda: defaultdict(float))
        days: defaultdict[str, Counter[str]] = Field(default_factory=lambda: defaultdict[str, Counter[str]](Counter))
        lines: defaultdict[str, Annotated[Patch, Field(default_factory=Patch)]] = Field(
            default_factory=lambda: defaultdict(Patch)
        )
        recent: OrderedDict[str, int] = OrderedDict()

    def count(key: str, state: Tally) -> None:
        state.words[key] += 1
        state.groups[key].append(key)
        state.sums[key] += 1
        state.days[key][key] += 1
        state.lines[key].tags.append(key)
        state.recent[key] = 1
        state.recent.move_to_end(key)

    tally, expected = Subject(Tally), Tally()
    for key in "aba":
        assert await tally.do(functools.partial(count, key)) is None
        count(key, expected)
    assert await tally.do(lambda state: state) == expected


class Shelf(BaseModel):
    lines: list[Line] = []
    _made: float = PrivateAttr(default_factory=monotonic)
    _booked: set[str] = set()

    def model_post_init(self, _: Any) -> None:
        self._lock = threading.Lock()
        self._by_item = {line.item: line for line in self.lines}


@dataclass
class Scale:
    weights: list[int] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.lock, self.total = threading.Lock(), sum(self.weights)


class Shop(Shelf):
    shelves: list[Shelf] = []
    scale: Scale = Field(default_factory=Scale)


@pytest.mark.parametrize(
    ("change", "lost"),
    [
        (lambda shop: None, None),
        (lambda shop: shop.lines.append(Line(**RICE)), None),
        (
            lambda shop: (assign(count=2)(shop.shelves[0].lines[0]), shop.shelves[0].lines.append(Line(**RICE))),
            None,
        ),
        (lambda shop: shop.shelves.append(shop.shelves[0].model_copy(update={"lines": []})), None),
        (lambda shop: (shop.shelves.append(Shelf()), shop.shelves[1].lines.append(Line(**RICE))), None),
        (lambda shop: shop.scale.weights.append(2), None),
        (assign(scale=Scale([3])), None),
        (lambda shop: shop.shelves[0]._booked.add("a"), "/shelves/0/_booked"),
        (lambda shop: shop.shelves[0]._by_item.clear(), "/shelves/0/_by_item"),
        (lambda shop: setattr(shop, "_made", 1.0), "/_made"),
        (lambda shop: (shop.shelves.append(Shelf()), shop.shelves[1]._booked.add("a")), "/shelves/1/_booked"),
        (lambda shop: setattr(shop.scale, "total", 0), "/scale/total"),
    ],
)
async def test_a_private_attribute_is_a_loss_only_if_the_turn_has_written_it(change: Any, lost: str | None) -> None:
    shop = Subject(Shop, {"shelves": [{"lines": [TEA]}], "scale": {"weights": [1]}, "coupon": "x"})
    problem = await shop.do(lambda state: change(state) and None)
    assert f"{lost}: " in problem if lost else problem is None
    assert (shop.turns.state["coupon"], shop.turns.state["shelves"][0]["lines"][0]["paid"]) == ("x", True)


async def test_a_call_carries_a_model_whose_class_sets_private_attributes() -> None:
    mesh = Mesh()

    @mesh.actor("/shops/{name}", retry=1)
    class Shops(Actor[Shop]):
        @method
        async def add(self, shelf: Shelf) -> Shelf:
            self.state.shelves = self.state.shelves or [shelf]
            self.state.shelves[0].lines.append(Line(item=f"{len(self.state.shelves[0].lines)}"))
            return self.state.shelves[0]

    async with FakeNode(mesh):
        replies = [await mesh.ask(Shops.at("a").add(Shelf())) for _ in range(2)]
    assert [list(each._by_item) for each in replies] == [["0"], ["0", "1"]]


async def test_a_stored_value_that_each_load_changes_stays_as_it_is_beside_other_writes() -> None:
    traps = Subject(Traps, {"cents": 5})
    assert await traps.do(assign(anything=1)) is None
    assert (traps.turns.state["cents"], traps.turns.state["anything"]) == (5, 1)


async def test_a_type_that_cannot_be_stored_is_refused_at_the_start() -> None:
    class Priced(BaseModel):
        price: int = Field(default=0, serialization_alias="Price")

    class Order(BaseModel):
        lines: dict[str, list[Priced]] = {}

    class Seat(BaseModel):
        held_until: FutureDatetime | None = None

    for kind, problem in (Order, "'price' is written as 'Price'"), (Seat, "'held_until' would become invalid"):
        with pytest.raises(TypeError, match=problem):
            Subject(kind)


@pytest.mark.parametrize("name", ["write", "read"])
@pytest.mark.parametrize("version", [None, "1"])
async def test_a_generated_default_stays_once_a_turn_has_shown_it(name: str, version: str | None) -> None:
    @dataclass
    class Task:
        id: uuid.UUID = field(default_factory=uuid.uuid4)

    class Party(BaseModel):
        day: date = Field(default_factory=date.today)
        tasks: list[Task] = []

    party = Subject(Party, version=version)
    await party.do(id, name)
    assert party.turns.state["day"] and party.turns.state.get("$version") == version
    party = Subject(Party, party.turns.state | {"tasks": [{}]}, version=version)
    shown = await party.do(lambda state: str(state.tasks[0].id), name)
    assert party.turns.state["tasks"] == [{"id": shown}]
    cart = Subject(Cart, version=version)
    await cart.do(id, name)
    assert cart.turns.state == {}


async def test_a_model_gets_the_former_keys_that_it_reads() -> None:
    class Aliased(BaseModel):
        balance: int = Field(default=0, validation_alias=AliasChoices("credit", "balance"))

    class Converted(BaseModel):
        balance: int = 0

        @model_validator(mode="before")
        @classmethod
        def convert(cls, stored: Any) -> Any:
            return {**stored, "balance": stored["credit"]} if "credit" in stored else stored

    for kind, reads in (Aliased, ["balance"]), (Converted, True):
        wallet = Subject(kind, {"credit": 70, "note": "x"})
        await wallet.do(lambda state: setattr(state, "balance", state.balance + 1))
        assert wallet.turns.state == {"balance": 71, "note": "x"}
        assert wallet.turns.activation._definition.contract["state_schema"]["x-reads"] == reads


TEA, JAM = {"item": "tea", "count": 1, "paid": True}, {"item": "jam", "count": 1, "paid": False}
RICE: Frame = {"item": "rice", "count": 1}


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda cart: cart.lines.insert(0, Line(**RICE)), {"lines": [RICE, TEA, JAM]}),
        (lambda cart: cart.lines.reverse(), {"lines": [JAM, TEA]}),
        (lambda cart: setattr(cart.lines[1], "count", 2), {"lines": [TEA, JAM | {"count": 2}]}),
        (lambda cart: setattr(cart, "lines", [cart.lines[1], Line(**RICE)]), {"lines": [JAM, RICE]}),
        (lambda cart: cart.saved.update(a=cart.lines.pop(0)), {"lines": [JAM], "saved": {"a": TEA}}),
        (
            lambda cart: setattr(cart, "lines", [cart.lines[1].model_copy(update={"count": 3}, deep=True)]),
            {"lines": [JAM | {"count": 3}]},
        ),
        (
            lambda cart: setattr(cart, "first", cart.first.model_copy(update={"count": 4})),
            {"first": TEA | {"count": 4}},
        ),
        (lambda cart: setattr(cart, "first", None), {"first": None}),
        (
            lambda cart: vars(cart).update(saved={"a": cart.first}, first=Line(**RICE)),
            {"saved": {"a": TEA}, "first": RICE},
        ),
    ],
)
async def test_unknown_keys_stay_with_their_objects(change: Any, expected: Frame) -> None:
    stored = {"lines": [TEA, JAM], "saved": {}, "first": TEA, "coupon": "x"}
    cart = Subject(Cart, stored)
    assert await cart.do(change) is None
    assert cart.turns.state == stored | expected


@pytest.mark.parametrize(
    ("change", "place"),
    [
        (assign(first=Line(item="tea", count=9)), "/first"),
        (assign(first=Line(item="tea", count=1)), "/first"),
        (assign(saved={"a": Line(**RICE)}), "/saved/a"),
        (lambda cart: cart.lines.__setitem__(0, Line(item="tea", count=2)), "/lines/0"),
        (lambda cart: cart.lines.append(Line(**dict(cart.lines.pop()))), "/lines/1"),
    ],
)
async def test_a_new_object_neither_gets_nor_drops_unknown_keys(change: Any, place: str) -> None:
    cart = Subject(Cart, stored := {"lines": [TEA, JAM], "saved": {"a": TEA}, "first": TEA})
    assert f"replaces the object at {place}, which has keys that this code does not know: paid" in await cart.do(change)
    assert cart.turns.state == stored


@pytest.mark.parametrize(
    ("convert", "expected"),
    [(lambda lines: sorted(lines, key=lambda line: line.item), [JAM, RICE, TEA]), (lambda all: all[-2:], [TEA, RICE])],
)
async def test_unknown_keys_follow_the_items_that_a_validator_moves(convert: Any, expected: list[Frame]) -> None:
    kind = create_model("Kept", lines=(Annotated[list[Line], AfterValidator(convert)], []))
    cart = Subject(kind, {"lines": [JAM, TEA]})
    assert await cart.do(lambda state: state.lines.append(Line(**RICE))) is None
    assert cart.turns.state["lines"] == expected


async def test_a_new_object_drops_the_former_name_of_a_field() -> None:
    class Wallet(BaseModel):
        balance: int = Field(default=0, validation_alias=AliasChoices("balance", "credit"))

    user = Subject(create_model("User", wallet=(Wallet | None, None)), {"wallet": {"credit": 70}})
    assert await user.do(assign(wallet=Wallet(balance=1))) is None
    assert user.turns.state == {"wallet": {"balance": 1}}


async def test_unknown_keys_are_not_forbidden() -> None:
    class Closed(Line):
        model_config = ConfigDict(extra="forbid")

    class Strict(BaseModel):
        model_config = ConfigDict(extra="forbid")
        lines: list[Closed] = []

    cart = Subject(Strict, {"lines": [TEA], "coupon": "x"})
    await cart.do(lambda state: state.lines.append(Closed(item="rice", count=1)))
    assert cart.turns.state == {"lines": [TEA, RICE], "coupon": "x"}


@pytest.mark.parametrize("name", ["write", "read"])
async def test_code_leaves_the_state_of_a_newer_version_alone_unless_that_is_compatible(name: str) -> None:
    stored = {"cents": 1, "$version": "3"}
    cart = Subject(Cart, stored, newer=["2", "3"], compatible=["2"], version="1")
    error = (await cart.turns.call(name))["error"]
    assert (error["code"], "final" in error, cart.result, cart.turns.state) == ("newer_state", False, None, stored)
    cart = Subject(Cart, stored, newer=["2", "3"], compatible=["2", "3"], version="1")
    assert await cart.do(lambda state: state.lines, name) == []
    assert cart.turns.state.items() >= stored.items()


async def test_a_watcher_never_gets_a_state_that_is_not_migrated(mesh: AgentMesh) -> None:
    @mesh.actor("/carts/{user}", version="2", safe_rollback=True)
    class Carts(Actor[Cart]):
        def migrate(self, state: Frame, from_version: str | None) -> Frame:
            return {"lines": [{"item": each} for each in state["lines"]]}

        @method
        async def touch(self) -> None: ...

    assert mesh._actors["carts"].contract.items() >= {"migrates": True, "safe_rollback": True}.items()
    async with FakeNode(mesh) as node:
        node._existing(Carts.at("ann")).state = {"lines": ["tea"], "$version": "1"}
        assert (await anext(mesh.watch(Carts.at("ann")))).lines == [Line(item="tea")]
        await mesh.ask(Carts.at("ann").touch())
        assert (await anext(mesh.watch(Carts.at("ann")))).lines == [Line(item="tea")]
        assert list(await anext(mesh.watch("/carts/ann"))) == ["lines", "saved", "first"]


async def test_a_task_cannot_reach_a_later_turn(caplog: pytest.LogCaptureFixture) -> None:
    go = asyncio.Event()
    tasks: list[asyncio.Task[None]] = []

    async def late(action: Callable[[], Any]) -> None:
        await go.wait()
        action()

    class Trip(Actor[Cart]):
        @method
        async def book(self) -> None:
            ctx, keys, state = self.ctx, self.ctx.state, self.state
            actions: list[Callable[[], Any]] = [lambda: self.state, lambda: self.ctx.send("/a/b")]
            actions += [lambda: ctx.sender, ctx.stop]
            actions += [lambda: ctx.outbox, lambda: ctx.timers, lambda: keys.update(a=1), lambda: list(keys)]
            actions += [lambda: state.lines.append(Line(item="late")), lambda: setattr(state, "first", Line(**RICE))]
            actions += [lambda: (self.ctx.path, self.ctx.params, self.me)]
            tasks.extend(asyncio.create_task(late(each)) for each in actions)
            raise MeshError("sold_out")

        @method
        async def wait(self) -> list[str]:
            go.set()
            return [str(each) for each in await asyncio.gather(*tasks, return_exceptions=True)]

    turns = Turns(Trip)
    await turns.call("book")
    answer = await turns.call("wait")
    assert ["outlived its turn" in each for each in answer["reply"]] == [True] * 8 + [False] * 3
    assert answer["reply"][-1] == "None"
    assert (turns.state, "send" in answer) == ({}, False)
    tasks.clear()
    await asyncio.sleep(0)
    gc.collect()
    for key in "lines", "first":
        assert f"a task has changed '{key}' of /accounts/ann after its turn had ended" in caplog.text


async def test_a_thread_cannot_reach_a_later_turn() -> None:
    go, jobs = threading.Event(), []

    class Trip(Actor[Cart]):
        @method
        async def book(self) -> None:
            await asyncio.get_running_loop().run_in_executor(None, lambda: self.state)
            jobs.append(asyncio.get_running_loop().run_in_executor(None, lambda: go.wait(60) and self.state))

        @method
        async def wait(self) -> None:
            go.set()
            await jobs[0]

    follow_jobs()
    turns = Turns(Trip)
    assert "error" not in await turns.call("book")
    assert "outlived its turn" in (await turns.call("wait"))["error"]["message"]


async def test_a_write_to_a_part_that_an_earlier_turn_had_is_a_fault() -> None:
    class Typed(Actor[Cart]):
        @method
        async def keep(self) -> None:
            self.cache = {"line": self.state.lines[0]}

        @method
        async def add(self) -> None:
            self.cache["line"].count += 1

    class Untyped:
        async def on_started(self, ctx: ActorContext) -> None:
            self.goods = ctx.state.setdefault("goods", [])

        async def on_receive(self, item: str, ctx: ActorContext) -> None:
            self.goods.append(item)
            if item != "lost":
                ctx.state["goods"] = self.goods if item == "same" else list(self.goods)

    turns = Turns(Typed, {"lines": [RICE]})
    assert "error" not in await turns.call("keep")
    assert "a part of the state 'lines' that the actor kept" in (await turns.call("add"))["error"]["message"]
    turns = Turns(Untyped)
    assert ["error" in await turns.turn(item) for item in ("same", "copy", "lost")] == [False, False, True]
    assert turns.state == {"goods": ["same", "copy"]}


@dataclass
class Helper:
    lines: list[Line]


@pytest.mark.parametrize(
    ("keep", "change"),
    [
        (lambda cart: cart, lambda cart: setattr(cart, "first", Line(**RICE))),
        (lambda cart: cart.lines.append, lambda append: append(Line(**RICE))),
        (lambda cart: lambda: cart.lines.clear(), lambda clear: clear()),
        (lambda cart: functools.partial(list.clear, cart.lines), lambda clear: clear()),
        (lambda cart: Helper(cart.lines), lambda helper: helper.lines.clear()),
        (lambda cart: type("Plain", (), {"__init__": Helper.__init__})(cart.lines), lambda plain: plain.lines.clear()),
    ],
)
async def test_a_write_through_any_kept_object_is_a_fault(keep: Any, change: Any) -> None:
    class Keeper(Actor[Cart]):
        async def on_started(self) -> None:
            self.kept = keep(self.state)

        @method
        async def write(self, is_stale: bool) -> None:
            change(self.kept) if is_stale else self.state.lines.append(Line(**RICE))

    turns = Turns(Keeper, {"lines": [RICE]})
    assert "error" not in await turns.call("write", is_stale=False)
    assert "that the actor kept from an earlier turn" in (await turns.call("write", is_stale=True))["error"]["message"]


async def test_a_partial_update_stays_partial() -> None:
    mesh, seen = Mesh(), []

    @mesh.actor("/profiles/{user}")
    class Profile(Actor):
        @method
        async def update(self, patch: Patch, at: datetime | None = None) -> Patch:
            seen.append((patch.model_dump(exclude_unset=True), patch.tags, at and at.tzinfo))
            return patch

        @method
        async def forward(self, patch: Patch) -> None:
            self.ctx.set_timer("update", self.me.update(patch), after=1)
            self.ctx.start(update, patch)

    @mesh.agent
    async def update(patch: Patch, ctx: Context) -> None:
        await ctx.call(Profile.at("ann").update(patch, datetime.now(PARIS)))

    patch = Patch(city=None)
    async with FakeNode(mesh) as node:
        await mesh.call(update, patch)
        await mesh.call("update", patch)
        await mesh.ask(Profile.at("ann").forward(patch))
        await node.elapse(1)
        patch.tags.append("new")
        assert (await mesh.ask(Profile.at("ann").update(patch))).model_fields_set == {"city"}
    city = {"city": None}
    assert seen == [(city, [], PARIS)] * 3 + [(city, [], None), (city, ["new"], None)]


class Meeting(Patch):
    at: datetime


async def test_an_input_and_a_reply_are_exact_in_a_run_also_by_name() -> None:
    mesh, seen = Mesh(), []
    given = Meeting(at=datetime(2027, 3, 24, 9, tzinfo=PARIS), city=None)

    @mesh.actor("/rooms/{name}")
    class Room(Actor):
        @method
        async def booked(self) -> Meeting:
            return given

    @mesh.agent
    async def child(meeting: Meeting, ctx: Context) -> None:
        seen.append((meeting.at.tzinfo, meeting.model_fields_set, ctx.context))

    @mesh.agent
    async def parent(ctx: Context) -> None:
        reply = await ctx.call(Room.at("a").booked())
        await ctx.ask_human("Go?")
        await ctx.call(child, reply, context={"a": 1})
        await ctx.call("child", reply, context={"a": 1})

    async with FakeNode(mesh) as node:
        await (run := await mesh.start(parent)).wait()
        node.crash()
        await run.resume("yes")
        await run.result()
        async with serving_through(caller := Mesh(), node.socket):
            await caller.call("child", given, context={"a": 1})
        assert seen == [(PARIS, {"at", "city"}, {"a": 1})] * 3

        # A context that a run has passed on has the note of another input.
        context = next(each for each in node.runs.values() if each.agent == "child").request["context"]
        await mesh.call("child", {"at": "2027-03-24T10:00:00+01:00", "name": "Ann"}, context=context)
        assert (getattr(seen[-1][0], "key", None), seen[-1][1]) == (None, {"at", "name"})


async def test_an_output_is_exact_for_a_parent_and_a_client() -> None:
    mesh = Mesh()
    seen: list[Meeting] = []

    @mesh.agent
    async def book(room: str) -> Meeting:
        return Meeting(at=datetime.now(PARIS), city=None)

    @mesh.agent
    async def parent(ctx: Context) -> None:
        seen.append(await ctx.call(book, "a"))
        await ctx.ask_human("Go?")

    async with FakeNode(mesh) as node:
        await (run := await mesh.start(parent)).wait()
        node.crash()
        await run.resume("yes")
        await run.result()
        assert len(seen) >= 2
        seen += [await mesh.call(book, "a"), await (await mesh.start(book, "a")).result()]
        assert (await mesh.call("book", "a")).keys() == Meeting.model_fields.keys()
    assert all((each.at.tzinfo, each.model_fields_set) == (PARIS, {"at", "city"}) for each in seen)


@pytest.mark.parametrize("extra", ["forbid", "allow", "ignore"])
async def test_an_output_may_have_computed_fields(extra: Any) -> None:
    mesh = Mesh()

    class Bill(BaseModel, extra=extra):
        net: int

        @computed_field(alias="Gross")
        def gross(self) -> int:
            return self.net * 2

    @mesh.agent
    async def bill() -> list[Bill | Line]:
        return [Bill(net=1)]

    async with FakeNode(mesh):
        assert await mesh.call(bill) == [Bill(net=1)]
        assert await mesh.call("bill") == [{"net": 1, "Gross": 2}]


def test_an_output_with_an_excluded_field_is_refused_at_the_start() -> None:
    class User(BaseModel):
        password: str = Field(default="", exclude=True)

    async def users() -> list[User]:
        return []

    with pytest.raises(TypeError, match="output of 'users' would lose its excluded field 'password'; remove exclude"):
        Mesh().agent(users)
    AgentMesh().agent(users)


async def test_an_input_is_exact_from_an_actor_and_in_a_successor() -> None:
    mesh, seen = Mesh(), {}
    at = datetime(2027, 3, 24, 9, tzinfo=PARIS)

    @mesh.actor("/rooms/{name}")
    class Room(Actor):
        @method
        async def book(self) -> None:
            self.ctx.start("meet", Meeting(at=at, city="first"))

    @mesh.agent
    async def meet(meeting: Meeting, ctx: Context) -> None:
        seen[meeting.city] = (meeting.at.tzinfo, meeting.model_fields_set, ctx.context)
        if meeting.city == "first":
            await ctx.continue_as_new(Meeting(at=at, city="second", tags=[]))

    async with FakeNode(mesh) as node:
        await mesh.ask(Room.at("a").book())
        await node.elapse(1)
    assert seen == {"first": (PARIS, {"at", "city"}, {}), "second": (PARIS, {"at", "city", "tags"}, {})}


async def test_a_model_inside_json_data_keeps_all_its_fields() -> None:
    mesh, seen = Mesh(), []

    @mesh.agent
    async def take(data: dict[str, Any]) -> None:
        seen.append(data)

    @mesh.actor("/desks/{name}")
    class Desk(Actor):
        @method
        async def forward(self) -> None:
            self.ctx.start(take, {"line": Line(item="rice")})

    async with FakeNode(mesh) as node:
        await mesh.call(take, {"line": Line(item="rice")})
        await mesh.ask(Desk.at("a").forward())
        await node.settle()
    assert seen == [{"line": RICE}] * 2


@pytest.mark.parametrize(
    ("kind", "value", "problem"),
    [
        (list[int] | tuple[int, ...], (1,), "a tuple would come back as a list"),
        (dict[int | str, int], {1: 1}, "an int would come back as a str"),
        (str | bytes, b"a", "a bytes would come back as a str"),
        (uuid.UUID | str, str(uuid.UUID(int=1)), "a str would come back as a UUID"),
        (dict[str, Any] | Line, Line(item="tea"), "a Line would come back as a dict"),
        (Sequence[Deposit | Withdrawal], (Withdrawal(amount=1),), "a Withdrawal would come back as a Deposit"),
        (Sequence[int], (1,), None),
        (Iterable[Line], [Line(item="tea")], None),
        (Line | None, {"item": "tea"}, None),
        (Line | Deposit, {"amount": 1}, None),
    ],
)
async def test_an_argument_is_refused_only_if_it_would_change(kind: Any, value: Any, problem: str | None) -> None:
    mesh = Mesh()

    @mesh.actor("/desks/{name}")
    class Desk(Actor):
        @method
        async def take(self, value: kind) -> None: ...

    @mesh.agent
    async def take(value: kind) -> None: ...

    async with FakeNode(mesh):
        for send in lambda: mesh.ask(Desk.at("a").take(value)), lambda: mesh.call(take, value):
            with pytest.raises(InvalidInput, match=problem) if problem else contextlib.nullcontext():
                await send()


class ZoneFile(tzinfo):
    """It has its name where a zone of dateutil has it."""

    _filename = "/usr/share/zoneinfo/Europe/Paris"

    def utcoffset(self, moment: datetime | None) -> timedelta | None:
        return PARIS.utcoffset(moment)

    def dst(self, moment: datetime | None) -> timedelta | None:
        return PARIS.dst(moment)

    def tzname(self, moment: datetime | None) -> str | None:
        return PARIS.tzname(moment)


@pytest.mark.parametrize(
    ("value", "zone"),
    [
        (time(9, tzinfo=PARIS), PARIS),
        (datetime(2027, 10, 31, 2, 30, fold=1), None),
        (datetime(2027, 1, 5, tzinfo=ZoneFile()), PARIS),
    ],
)
async def test_other_times_keep_their_zones_and_folds(value: Any, zone: ZoneInfo | None) -> None:
    kind: Any = type(value) | None
    clock = Subject(create_model("Clock", at=(kind, None)))
    await clock.do(assign(at=value))
    results = [_results.record(value, TypeAdapter(type(value)), "it", keep)[1] for keep in (False, True)]
    for read in await clock.do(lambda state: state.at), *results:
        assert (read.isoformat(), read.tzinfo, read.fold) == (value.isoformat(), zone, value.fold)


def test_an_annotated_step_does_not_depend_on_the_name_of_its_class() -> None:
    class Renamed(Line): ...

    recorded, _ = _results.record(Line(item="tea"), TypeAdapter(Line), "it", False)
    restored = _results.restore(recorded, TypeAdapter(Renamed), "it")
    assert (type(restored), restored.model_fields_set) == (Renamed, {"item"})


@pytest.mark.parametrize(
    ("kind", "value"),
    [(Patch, Patch(name="Ann")), (list[Patch], [Patch(name="Ann")]), (dict[str, Patch], {"a": Patch(name="Ann")})],
)
def test_a_worker_that_knows_no_notes_reads_the_record_of_a_step_and_of_a_reply(kind: Any, value: Any) -> None:
    adapter = TypeAdapter(kind)
    plain = adapter.dump_json(value).decode()
    recorded, _ = _results.record(value, adapter, "it", False)
    assert isinstance(recorded, str) and recorded.rstrip() == plain
    reply = _notes.join_reply(value, json.loads(plain), _notes.note_of(value))
    assert adapter.validate_json(recorded) == adapter.validate_python(reply) == value
    assert _results.restore(plain, adapter, "it") == value
    for read in _results.restore(recorded, adapter, "it"), read_reply(reply, adapter, "it"):
        assert (read, _notes.note_of(read)) == (value, _notes.note_of(value))


def test_a_worker_that_knows_no_notes_does_not_take_one_for_a_field() -> None:
    class Open(Patch, extra="allow"): ...

    reply = _notes.join_reply(value := Open(name="Ann"), value.model_dump(), _notes.note_of(value))
    with pytest.raises(ValidationError):
        Open.model_validate(reply)
    assert read_reply(reply, TypeAdapter(Open), "it").model_dump(exclude_unset=True) == {"name": "Ann"}


@pytest.mark.parametrize("note", [5, {"in": 5}, {"in": [[{"zone": "No/Where"}, ["at"]]]}])
async def test_an_invalid_note_is_a_refusal(note: Any) -> None:
    class Clock(Actor):
        @method
        async def set(self, at: datetime) -> None: ...

    call = {"$method": "set", "args": {"at": "2027-01-05T09:00:00Z"}, "exact": {"args": note}}
    error = (await Turns(Clock).turn(call))["error"]
    assert (error["code"], error["final"]) == ("invalid_input", True)


async def test_a_key_that_a_request_has_used_without_notes_still_names_it() -> None:
    mesh, seen = Mesh(), []

    @mesh.actor("/profiles/{user}")
    class Profile(Actor):
        @method
        async def update(self, patch: Patch) -> None:
            seen.append("actor")

    @mesh.agent
    async def update(patch: Patch, ctx: Context) -> None:
        seen.append("run")

    async with FakeNode(mesh):
        for patch in Patch(name="Ann", city=None, tags=[]), Patch(name="Ann"):
            await mesh.ask(Profile.at("ann").update(patch), idempotency_key="a")
            await mesh.call(update, patch, idempotency_key="b")
            _ = [chunk async for chunk in mesh.stream(update, patch, idempotency_key="c")]
    assert seen == ["actor", "run", "run"]


async def test_a_run_refuses_only_new_calls_that_would_change_a_value(monkeypatch: pytest.MonkeyPatch) -> None:
    mesh = Mesh()

    @mesh.actor("/ledgers/{user}")
    class Ledger(Actor):
        @method
        async def book(self, entry: Deposit | Withdrawal) -> None: ...

    @mesh.agent
    async def child(entry: Deposit | Withdrawal) -> None: ...

    @mesh.agent
    async def parent(ctx: Context) -> Deposit | Withdrawal:
        entry = Withdrawal(amount=1)
        await ctx.call(Ledger.at("ann").book(entry))
        await ctx.call(child, entry)
        await ctx.ask_human("Go?")
        with pytest.raises(InvalidInput, match="/entry: a Withdrawal would come back as a Deposit"):
            await ctx.call(Ledger.at("ann").book(entry))
        with pytest.raises(InvalidInput, match="a Withdrawal would come back as a Deposit"):
            await ctx.call(child, entry)
        return entry

    async with FakeNode() as node:
        with monkeypatch.context() as unchecked:
            unchecked.setattr(_exact._Comparison, "of", lambda *_, **__: None)
            async with serving_through(mesh, node.socket):
                await (run := await mesh.start(parent)).wait()
        async with serving_through(mesh, node.socket):
            await run.resume("yes")
            with pytest.raises(InvalidOutput, match=r"the output of 'parent'.*a Withdrawal would come back"):
                await run.result()


async def test_an_annotated_step_keeps_its_zone_and_its_set_fields_in_a_replay(mesh: AgentMesh) -> None:
    class Local(Patch):
        at: datetime

    @mesh.agent
    async def plan(ctx: Context) -> list[Any]:
        at = await ctx.step("at", lambda: datetime.now(PARIS), returns=datetime)
        local = await ctx.step("local", lambda: Local(at=at), returns=Local)
        await ctx.ask_human("Go?")
        return [str(at.tzinfo), str(local.at.tzinfo), *local.model_fields_set]

    async with FakeNode(mesh) as node:
        await (run := await mesh.start(plan)).wait()
        node.crash()
        await run.resume("yes")
        assert await run.result() == ["Europe/Paris", "Europe/Paris", "at"]


async def test_the_worker_matches_the_pattern_of_an_answer_and_asks_again(mesh: AgentMesh) -> None:
    @mesh.agent
    async def where(ctx: Context) -> Any:
        return await ctx.ask_human("Where?", Annotated[str, Field(pattern=r"^\w+$")])

    async with FakeNode(mesh) as node:
        await (run := await mesh.start(where)).wait()
        with pytest.raises(InvalidInput):
            await run.resume(5)
        await run.resume("New York")
        await node.settle()
        node.crash()
        (question,) = await run.questions()
        assert question.prompt.startswith("Where?\n\nThe last answer was invalid: String should match pattern")
        await run.resume("Köln")
        assert await run.result() == "Köln"


Clock = Literal["cron", "context", "real"]


class Reminder(Actor, path="/reminders/{user}"):
    @method
    async def plan(self, clock: Clock) -> None:
        if clock == "cron":
            self.ctx.set_timer("next", self.me.note(clock), cron="30 7 13 * FRI")
        else:
            now = self.ctx.now() if clock == "context" else datetime.now(timezone.utc)
            self.ctx.set_timer("next", self.me.note(clock), at=now + timedelta(days=1))

    async def note(self, clock: Clock) -> None:
        self.ctx.state.setdefault("times", []).append(self.ctx.now().isoformat())
        if clock != "cron":
            await self.plan(clock)


@pytest.mark.fake_only("it moves the clock")
async def test_the_fake_clock_reaches_cron_and_dated_timers(mesh: AgentMesh) -> None:
    mesh.actor("/reminders/{user}")(Reminder)
    async with FakeNode(mesh) as node:
        node.advance(datetime(2100, 1, 2, tzinfo=timezone.utc).timestamp() - node.now())
        await mesh.ask(Reminder.at("cron").plan("cron"))
        await mesh.ask(Reminder.at("dated").plan("context"))
        await node.elapse(14.5 * 86400)
        times = [each[:16] for each in node.actors["/reminders/cron"].state["times"]]
        assert times == ["2100-01-08T07:30", "2100-01-13T07:30", "2100-01-15T07:30"]
        assert len(node.actors["/reminders/dated"].state["times"]) == 14
        await mesh.ask(Reminder.at("real").plan("real"))
        with pytest.raises(AssertionError, match=r"by the real clock.*ctx\.now"):
            await node.elapse(86400)


async def test_the_fake_node_refuses_what_a_node_refuses(mesh: AgentMesh) -> None:
    @mesh.actor("/notes/{user}", retry=1)
    class Notes(Actor[Patch]):
        @method
        async def fill(self, size: int, text: str = "") -> None:
            self.state.name = "x" * size

    @mesh.agent
    async def count(number: Annotated[int, Field(gt=0)]) -> None: ...

    async with FakeNode(mesh):
        with pytest.raises(InvalidInput, match="breaks the contract"):
            await mesh.start(count, 0)
        with pytest.raises(MeshError) as refusal:
            await mesh.tell(Notes.at("ann").fill(0, "x" * (1 << 20)))
        assert refusal.value.code == "too_large"
        with pytest.raises(MeshError) as refusal:
            await mesh.ask(Notes.at("ann").fill(1 << 20))
        assert refusal.value.code == "handler_error"
