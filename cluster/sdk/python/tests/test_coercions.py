"""The schema that a node checks accepts what pydantic accepts, and still refuses other input."""

import enum
from datetime import datetime
from typing import Annotated, Any, Literal

import jsonschema
import pytest
from pydantic import BaseModel, BeforeValidator, ConfigDict, Field, TypeAdapter, field_validator, model_validator

from meshnode import AgentMesh, InvalidInput
from meshnode._values._coercions import input_schema
from meshnode.testing import FakeNode


class Level(enum.IntEnum):
    LOW = 1


class Query(BaseModel):
    limit: int = Field(default=1, gt=0, description="How many.")
    tags: list[str] = []

    @field_validator("tags", mode="before")
    @classmethod
    def split(cls, value: Any) -> Any:
        return value.split(",") if isinstance(value, str) else value


class Named(BaseModel):
    model_config = ConfigDict(populate_by_name=True, str_strip_whitespace=True)
    user_id: str = Field(alias="userId", max_length=2)


class Exact(BaseModel):
    model_config = ConfigDict(strict=True)
    count: int


class Legacy(BaseModel):
    kind: Literal["legacy"] = "legacy"
    name: str

    @model_validator(mode="before")
    @classmethod
    def rename(cls, value: Any) -> Any:
        return {"name": value["title"]} if "title" in value else value


class Modern(BaseModel):
    kind: Literal["modern"]


@pytest.mark.parametrize(
    ("annotation", "accepted", "refused"),
    [
        (int, [5, "5", " -1_000 ", "5.0", True], ["five", "5.5", 5.5, None, [5]]),
        (float, [1, "1.5e3", ".5", "-inf"], ["", "1,5", {}]),
        (bool, [True, "yes", "OFF", 0], ["maybe", 2]),
        (str, ["5"], [5, True]),
        (datetime, ["2030-01-02T03:04:05", 1_900_000_000], [True]),
        (Level, [1, "1"], [2, "low"]),
        (set[int] | None, [[1, "1", 1], None], [["x"]]),
        (dict[int, float], [{"1": "2"}], [{"1": "x"}]),
        (Annotated[list[str], BeforeValidator(str.split)], ["a b"], []),
        (Query, [{"limit": "5", "tags": "a,b"}], [{"limit": 0}, {"limit": "x"}, "text"]),
        (Named, [{"userId": " ab "}, {"user_id": "ab"}], [{"userId": 1}]),
        (Exact, [{"count": 1}], [{"count": "1"}]),
        (Legacy, [{"title": "a"}], [5]),
        (list[Annotated[Legacy | Modern, Field(discriminator="kind")]], [[{"kind": "modern"}]], [{}]),
    ],
)
def test_the_schema_agrees_with_pydantic(annotation: Any, accepted: list[Any], refused: list[Any]) -> None:
    adapter = TypeAdapter(annotation)
    validator = jsonschema.Draft202012Validator(input_schema(adapter))
    for value in accepted:
        adapter.validate_json(TypeAdapter(Any).dump_json(value))
        validator.validate(value)
    assert [value for value in refused if validator.is_valid(value)] == []


async def test_an_agent_gets_converted_input_and_shows_its_declared_schema(mesh: AgentMesh) -> None:
    @mesh.agent
    async def search(query: Query) -> int:
        return query.limit * len(query.tags)

    async with FakeNode(mesh):
        assert await mesh.call(search, {"limit": "5", "tags": "a,b"}) == 10
        for invalid, pointer in (({"limit": "many"}, "/limit"), ({"limit": "0"}, "/limit"), ({"tags": 1}, "/tags")):
            with pytest.raises(InvalidInput, match=pointer):
                await mesh.call(search, invalid)
        assert (await mesh.contract(search)).input_schema == Query.model_json_schema()
