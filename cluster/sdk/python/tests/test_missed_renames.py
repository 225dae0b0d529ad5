"""A `migrate` that leaves a renamed field's value under its former key is a fault."""

import uuid
from dataclasses import dataclass, field
from typing import Any

import pytest
from pydantic import AliasChoices, BaseModel, Field, model_validator

from meshnode import Actor, method
from turn_support import Frame, Turns


@dataclass
class Line:
    cents: int = 0
    id: uuid.UUID = field(default_factory=uuid.uuid4)


class Purse(BaseModel):
    id: uuid.UUID = Field(default_factory=uuid.uuid4)
    funds: int = 100
    lines: dict[str, list[Line]] = {}


class Aliased(Purse):
    funds: int = Field(100, validation_alias=AliasChoices("funds", "balance"))


class Validated(Purse):
    @model_validator(mode="before")
    @classmethod
    def rename(cls, data: Any) -> Any:
        return {"funds": data["balance"], **data} if "balance" in data else data


class Open(Purse, extra="allow"): ...


def turns_of(kind: Any, stored: Frame) -> Turns:
    class Second(Actor[kind]):
        def migrate(self, state: Frame, from_version: str | None) -> Frame:
            return state

        @method
        async def write(self) -> int:
            return int(self.state.funds)

        @method(readonly=True)
        async def read(self) -> int:
            return int(self.state.funds)

    return Turns(Second, dict(stored), version="2")


@pytest.mark.parametrize(
    ("kind", "stored", "key", "missing"),
    [
        (Purse, {"balance": 7}, "/balance", "/funds"),
        (Purse, {"lines": {"a": [{"cents": 1}, {"price": 2}]}}, "/lines/a/1/price", "/lines/a/1/cents"),
        (Validated, {"balance": 7, "rows": {}}, "/rows", "/lines"),
    ],
)
async def test_an_unread_key_beside_an_empty_field(kind: Any, stored: Frame, key: str, missing: str) -> None:
    for name in ("read", "write"):
        turns = turns_of(kind, stored)
        error = (await turns.call(name))["error"]
        assert all(each in error["message"] for each in (f"the key {key},", missing, "remove the key in `migrate`"))
        assert "final" not in error and turns.state == stored


@pytest.mark.parametrize(
    ("kind", "stored", "funds"),
    [
        (Aliased, {"balance": 7}, 7),
        (Validated, {"balance": 7}, 7),
        (Validated, {"balance": 100}, 100),
        (Open, {"balance": 7}, 100),
        (Purse, {"id": str(uuid.UUID(int=1)), "funds": 7, "lines": {"a": [{}]}, "note": "x"}, 7),
    ],
)
async def test_a_key_that_is_read_or_beside_no_empty_field(kind: Any, stored: Frame, funds: int) -> None:
    assert (await turns_of(kind, stored).call("write"))["reply"] == funds
