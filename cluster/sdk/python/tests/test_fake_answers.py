"""The answers that the fake node accepts. The package jsonschema gives the right values."""

from typing import Any, Literal

import jsonschema
import pytest
from pydantic import BaseModel, TypeAdapter

from meshnode.testing._schemas import fits


class Line(BaseModel):
    count: int
    size: Literal["small", "large"] = "small"


class Order(BaseModel):
    lines: list[Line]
    note: str | None = None


TYPES = [str, int, float, bool, None, Any, Literal["yes"], int | None, list[int], Line, Order]
VALUES: list[Any] = [
    *("yes", "3", 3, 3.0, 3.5, True, None, [], [1], [1, "2"], {}),
    *({"count": 1}, {"count": "1"}, {"count": 1, "size": "huge"}),
    *({"lines": [{"count": 1}], "note": None}, {"lines": [{}]}, {"lines": [], "note": 1}),
]


@pytest.mark.parametrize("wanted", TYPES, ids=str)
def test_an_answer_must_have_its_types_choices_and_required_fields(wanted: Any) -> None:
    schema = TypeAdapter(wanted).json_schema()
    validator = jsonschema.Draft202012Validator(schema)
    assert [each for each in VALUES if fits(each, schema)] == list(filter(validator.is_valid, VALUES))
