"""Declaring and addressing typed actors, and the mistakes that the SDK names before any turn."""

import sys
import types
import uuid
from abc import ABC
from dataclasses import dataclass
from pathlib import Path
from typing import Any, ClassVar, Generic, TypeVar

import pytest
from pydantic import BaseModel, Field

from meshnode import Actor, ActorCall, AgentMesh, InvalidInput, MeshError, Retry, method
from meshnode.__main__ import _combine
from meshnode.testing import FakeNode
from turn_support import Account, Frame, Wallet

T = TypeVar("T")


def test_at_encodes_any_text_as_one_segment() -> None:
    class Seat(Actor, path="/shows/{show}/seats/{number}"): ...

    assert str(Account.at("a/b é%2F@")) == "/accounts/a%2Fb%20%C3%A9%252F%40"
    assert str(Account.at(uuid.UUID(int=1))) == "/accounts/00000000-0000-0000-0000-000000000001"
    assert {str(Seat.at("x", 7)), str(Seat.at("x", number=7)), str(Seat.at(number=7, show="x"))} == {"/shows/x/seats/7"}
    for values, named in ((), {}), (("x",), {}), (("x", 1, 2), {}), (("x",), {"show": "y"}), (("x", 1), {"row": 2}):
        with pytest.raises(TypeError, match=r"write Seat.at\(show, number\)"):
            Seat.at(*values, **named)
    for value, problem in (None, "not None"), ("", "must not be empty"), ("x" * 129, "at most 128 bytes"):
        with pytest.raises((TypeError, ValueError), match=problem):
            Account.at(value)


async def test_a_callers_mistakes_raise_at_its_own_line(mesh: AgentMesh) -> None:
    ann: Any = Account.at("ann")
    with pytest.raises(TypeError, match=r"Account.credit\(\): missing a required argument: 'amount'"):
        ann.credit()
    with pytest.raises(InvalidInput, match="/amount: Input should be a valid integer"):
        ann.credit("much")
    with pytest.raises(AttributeError, match=r"Account\.refund has no @method"):
        ann.refund(1)
    with pytest.raises(AttributeError, match="the methods are credit, day_of"):
        ann.debit(1)
    with pytest.raises(TypeError, match=r"write Account.at\(...\).credit"):
        Account.credit(1)
    with pytest.raises(TypeError, match=r"cannot be awaited; give it to mesh\.ask"):
        await ann.credit(1)
    with pytest.raises(TypeError, match="is not its reply"):
        bool(ann.credit(1))
    with pytest.raises(TypeError, match="takes a call with its arguments"):
        await mesh.ask(ann.credit)
    with pytest.raises(TypeError, match="takes no message beside a call"):
        await mesh.tell(ann.credit(1), 60)
    with pytest.raises(ValueError, match="the name of a method"):
        ActorCall("/accounts/ann", "pay&x=1")
    with pytest.warns(RuntimeWarning, match="credit on /accounts/ann at .* was never sent") as caught:
        ann.credit(1)
    assert caught[0].filename == __file__


def test_a_wrong_class_is_refused_where_it_is_declared(mesh: AgentMesh) -> None:
    def declare(state: Any = Wallet, base: Any = Actor, options: Any = None, **members: Any) -> None:
        class Base(base if state is None else base[state]): ...  # type: ignore[misc]

        members = members or {"get": method(lambda self: 1)}
        mesh.actor("/things/{id}", name=uuid.uuid4().hex, **options or {})(type("Thing", (Base,), members))

    @dataclass
    class Required:
        owner: str

    class Hidden(BaseModel):
        token: str = Field(default="", exclude=True)

    get = method(lambda self: 1)
    mistakes: dict[str, Frame] = {
        "Thing has no @method": {"get": lambda self: 1},
        r"declare it as `class Thing\(Actor": {"state": None, "base": object},
        "Thing.items would be shared": {"get": get, "items": []},
        "Thing.ctx would hide": {"get": get, "ctx": 1},
        "needs valid defaults, since a new actor starts with them: owner": {"state": Required},
        "'token' of the state of Thing would not read back": {"state": Hidden},
        "a pydantic model or a dataclass": {"state": dict[str, int]},
        "is a hook": {"on_timer": get},
        r"without \*args": {"get": method(lambda self, *keys: 1)},
        "migrate would never run": {"get": get, "migrate": lambda self, state, version: state},
        "migrate must take": {"get": get, "migrate": lambda state, version: state, "options": {"version": "2"}},
        "__init__ must take no arguments": {"get": get, "__init__": lambda self, user: None},
        "version of an actor is a string": {"options": {"version": 2}},
        "at most 24 hours": {"options": {"timeout": 0}},
        "at least 1 attempt": {"options": {"retry": 0}},
        "takes no `on`": {"options": {"retry": Retry(on=OSError)}},
    }
    for problem, arguments in mistakes.items():
        with pytest.raises((TypeError, ValueError), match=problem):
            declare(**arguments)
    declare(get=get, LIMITS={"a": 1})
    with pytest.raises(ValueError, match="already has the path /accounts"):
        mesh.actor("/other/{user}")(Account)


def test_the_contract_has_what_the_signatures_say(mesh: AgentMesh) -> None:
    class Stateful(Actor[T], ABC, Generic[T]):
        cache: ClassVar[dict[str, int]] = {}

    @dataclass
    class Line:
        count: int = 1

    @mesh.actor("/carts/{user}", version="2", timeout=1.5, retry=Retry(4, 1, max_delay=9), watchable=True)
    class Cart(Stateful[Line]):
        """A cart."""

        @method
        async def add(self, line: "Line", json: int = Field(default=2, gt=0)) -> "Line":
            """Adds a line."""
            return line

    contract = mesh._actors["cart"].contract
    (add,) = contract["methods"]
    assert (contract["description"], contract["version"], contract["timeout_ms"]) == ("A cart.", "2", 1500)
    assert contract["retry"] == {"attempts": 4, "first_ms": 1000, "max_ms": 9000, "factor": 2}
    assert (contract["watchable"], list(contract["state_schema"]["properties"])) == (True, ["count"])
    assert (add["name"], add["description"], add["output_schema"]["title"]) == ("add", "Adds a line.", "Line")
    assert add["input_schema"]["required"] == ["line"]
    assert add["input_schema"]["x-declared"]["properties"]["json"]["exclusiveMinimum"] == 0


@pytest.mark.fake_only("it stands for an older node")
async def test_a_node_without_the_feature_is_named_as_too_old(mesh: AgentMesh, monkeypatch: pytest.MonkeyPatch) -> None:
    mesh.actor("/accounts/{user}")(Account)
    monkeypatch.setattr("meshnode._worker._worker._calls", types.SimpleNamespace(FEATURE="a_later_feature"))
    monkeypatch.setattr("meshnode._worker._worker._NEW_MESH_SECONDS", 0.05)
    with pytest.raises(MeshError, match=r"this SDK needs meshnode 0\.7\.0 or later"):
        async with FakeNode(mesh):
            pass


def test_the_worker_finds_actors_on_an_imported_mesh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "path", list(sys.path))
    (tmp_path / "actors_app.py").write_text("from meshnode import Mesh\nmesh = Mesh()")
    (tmp_path / "only_actors.py").write_text(
        "import actors_app, meshnode\n"
        "@actors_app.mesh.actor('/pings/{id}')\n"
        "class Ping(meshnode.Actor):\n"
        "    @meshnode.method\n"
        "    async def ping(self): ..."
    )
    mesh = _combine([str(tmp_path / "only_actors.py")], name=None, manifests=[], concurrency=1, flow_only=False)
    assert list(mesh._actors) == ["ping"]
