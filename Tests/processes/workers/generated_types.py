"""Random types from pydantic's features, values for them, and a notion of equality that owes nothing to the SDK."""

import dataclasses
import enum
import itertools
import random
import uuid
from collections import defaultdict, deque
from collections.abc import Callable
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple
from zoneinfo import ZoneInfo

from pydantic import (
    AfterValidator,
    AliasChoices,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    PlainSerializer,
    PrivateAttr,
    SecretStr,
    SerializeAsAny,
    StringConstraints,
    create_model,
)
from pydantic.alias_generators import to_camel
from pydantic_core import to_json

ZONES = [ZoneInfo("Europe/Paris"), ZoneInfo("America/New_York"), UTC, timezone(timedelta(hours=2)), None]
# An ordinary hour, one that Paris skips, and one that it has twice.
WALL_TIMES = [datetime(2027, 1, 5, 9, 0, 0, 250), datetime(2027, 3, 28, 2, 30), datetime(2027, 10, 31, 2, 30, fold=1)]
TEXTS = ["", "tea", "Zoë Müller", "7", "2027-01-05", "a\nb"]
_numbers = itertools.count()


class Color(enum.StrEnum):
    RED = "red"
    BLUE = "blue"


class Shape(NamedTuple):
    annotation: Any
    make: Callable[[], Any]
    is_everyday: bool = True
    """Its values must come back. Those of other shapes may also be refused."""


def described(value: Any, *, is_public: bool = False) -> Any:
    """Plain data that is equal only for equal values.

    In a public value, a field with the annotation `Any` is JSON data.
    """

    def inner(part: Any) -> Any:
        return described(part, is_public=is_public)

    kind = type(value).__name__
    if isinstance(value, BaseModel):
        given = sorted(value.model_fields_set)
        untyped = {name for name, field in type(value).model_fields.items() if is_public and field.annotation is Any}
        fields = {name: to_json(part) if name in untyped else inner(part) for name, part in value}
        return kind, fields, given, inner(value.__pydantic_private__)
    if dataclasses.is_dataclass(value):
        return kind, inner(vars(value))
    if isinstance(value, datetime):
        return kind, value.isoformat(), getattr(value.tzinfo, "key", None)
    if isinstance(value, dict):
        return kind, sorted(((inner(key), inner(part)) for key, part in value.items()), key=repr)
    if isinstance(value, set | frozenset):
        return kind, sorted(map(inner, value), key=repr)
    if isinstance(value, list | tuple | deque):
        return kind, [*map(inner, value)], getattr(value, "maxlen", None)
    return kind, repr(value.get_secret_value() if isinstance(value, SecretStr) else value)


class Shapes:
    def __init__(self, seed: int) -> None:
        self.chance = random.Random(seed)

    def any(self, depth: int) -> Shape:
        if depth == 0:
            return self.leaf()
        kinds = [self.leaf, self.container, self.container, self.model, self.model, self.union, self.dataclass]
        return self.chance.choice(kinds)(depth - 1)

    def leaf(self, _: int = 0) -> Shape:
        def of(annotation: Any, values: list[Any], is_everyday: bool = True) -> Shape:
            return Shape(annotation, lambda: self.chance.choice(values), is_everyday)

        times = [wall.replace(tzinfo=zone) for wall in WALL_TIMES for zone in ZONES]
        as_text = PlainSerializer(lambda number: f"#{number}"), BeforeValidator(lambda each: str(each).lstrip("#"))
        everyday = [
            of(int, [0, -1, 2**70]),
            of(float, [0.1, -0.0, 1e300, 2.0]),
            of(bool, [True, False]),
            of(str, TEXTS),
            of(Decimal, [Decimal("1.10"), Decimal("-0.001")]),
            of(uuid.UUID, [uuid.UUID(int=7)]),
            of(date, [date(2027, 1, 5)]),
            of(timedelta, [timedelta(days=-1, microseconds=3)]),
            of(Color, list(Color)),
            *[of(datetime, times)] * 4,
            of(Annotated[str, AfterValidator(str.strip)], ["Ann", ""]),
            of(Annotated[str, StringConstraints(pattern=r"^[\w ]+$")], ["Zoë Müller", "Köln"]),
            of(Annotated[(int, *as_text)], [5]),
        ]
        others = [
            of(bytes, [b"abc", b"\xff"], False),
            of(float, [1.5, float("nan")], False),
            of(SecretStr, [SecretStr("x")], False),
            of(Annotated[float, PlainSerializer(lambda number: round(number, 1))], [0.5, 0.25], False),
            of(date | str, ["2027-01-05", date(2027, 1, 5)], False),
            of(Color | str, ["red", Color.RED], False),
            of(list[int] | tuple[int, ...], [[1], (1,)], False),
        ]
        return self.chance.choice(others if self.chance.random() < 0.12 else everyday)

    def container(self, depth: int) -> Shape:
        item, chance = self.any(depth), self.chance

        def items() -> list[Any]:
            return [item.make() for _ in range(chance.randint(0, 3))]

        kind = item.annotation
        annotation, make = chance.choice(
            [
                (list[kind], items),
                (tuple[kind, ...], lambda: tuple(items())),
                (tuple[kind, int], lambda: (item.make(), 1)),
                (deque[kind], lambda: deque(items(), chance.choice([None, 3]))),
                (dict[str, kind], lambda: dict(zip(TEXTS, items(), strict=False))),
                (dict[int, kind], lambda: dict(zip([9, 2, 5], items(), strict=False))),
                (frozenset[datetime], lambda: frozenset(wall.replace(tzinfo=ZONES[1]) for wall in WALL_TIMES[:2])),
                (set[str], lambda: set(chance.sample(TEXTS, 3))),
            ]
        )
        return Shape(annotation, make, item.is_everyday)

    def dataclass(self, depth: int) -> Shape:
        field = self.any(depth)
        kind = dataclasses.make_dataclass(f"Data{next(_numbers)}", [("part", field.annotation)], frozen=depth == 1)
        return Shape(kind, lambda: kind(field.make()), field.is_everyday)

    def model(self, depth: int, **more: Any) -> Shape:
        """Each of its fields has one feature, and a value sets only some of those that have defaults."""
        chance, fields, makers, is_everyday = self.chance, dict(more), {}, True
        for name in (f"field_{index}" for index in range(chance.randint(1, 3))):
            shape, declaration, is_optional = self._field(name, depth)
            fields[name], makers[name] = (shape.annotation, declaration), (shape.make, is_optional)
            is_everyday &= shape.is_everyday
        options = chance.choice([{}, {}, {"extra": "forbid"}, {"alias_generator": to_camel}, {"frozen": True}])
        config = ConfigDict(populate_by_name=True, **options)
        kind = create_model(f"Model{next(_numbers)}", __config__=config, **fields)

        def make() -> BaseModel:
            chosen = [name for name, (_, is_optional) in makers.items() if not is_optional or chance.random() < 0.5]
            value = kind(**{name: makers[name][0]() for name in chosen})
            for name in makers.keys() - set(chosen):
                if getattr(value, name) == [] and chance.random() < 0.5:
                    getattr(value, name).append(3)
            return value

        return Shape(kind, make, is_everyday)

    def _field(self, name: str, depth: int) -> tuple[Shape, Any, bool]:
        shape, chance = self.any(depth), self.chance
        optional = shape._replace(annotation=shape.annotation | None)
        if chance.random() < 0.85:
            return chance.choice(
                [
                    (shape, ..., False),
                    (optional, None, True),
                    (optional, Field(None, alias=f"{name}_alias"), True),
                    (
                        optional,
                        Field(None, validation_alias=AliasChoices("former", name), serialization_alias=name),
                        True,
                    ),
                    (Shape(uuid.UUID, uuid.uuid4), Field(default_factory=uuid.uuid4), True),
                    (Shape(list[int], lambda: [1]), Field(default_factory=list), True),
                ]
            )
        anything = [1, "a", (1,), {1: 2}, date(2027, 1, 5), Color.RED, [{"a": None}]]
        shape, declaration = chance.choice(
            [
                (optional, Field(None, serialization_alias="other")),
                (optional, Field(None, exclude=True)),
                (Shape(Annotated[int, AfterValidator(lambda number: number * 100)], lambda: chance.randint(0, 1)), 0),
                (Shape(Any, lambda: chance.choice(anything)), None),
                (Shape(Any, lambda: defaultdict(int)), None),
            ]
        )
        return shape._replace(is_everyday=False), declaration, True

    def union(self, depth: int) -> Shape:
        chance, feature = self.chance, self.chance.choice(["tagged", "tagged", "twins", "subclass", "any", "private"])
        if feature == "tagged":
            members = [self.model(depth, kind=(Literal[tag], tag)) for tag in "ab"]
            union = Annotated[members[0].annotation | members[1].annotation, Field(discriminator="kind")]
            return Shape(union, lambda: chance.choice(members).make(), all(each.is_everyday for each in members))
        base = create_model(f"Base{next(_numbers)}", amount=(int, ...))
        if feature == "twins":
            other = create_model(f"Twin{next(_numbers)}", amount=(int, ...))
            return Shape(base | other, lambda: chance.choice([base, other])(amount=1), False)
        if feature == "private":
            members = {"__module__": __name__, "_seen": PrivateAttr(default=0)}
            kind = type(f"Private{next(_numbers)}", (base,), members)

            def make() -> BaseModel:
                (value := kind(amount=1))._seen = chance.randint(0, 1)
                return value

            return Shape(kind, make, False)
        further = chance.choice([{}, {"note": (str, "")}])
        derived = create_model(f"Derived{next(_numbers)}", __base__=base, **further)
        annotation = base if feature == "subclass" else SerializeAsAny[base]
        return Shape(annotation, lambda: chance.choice([base, derived])(amount=1), False)


def generate(seed: int) -> tuple[Shape, Any]:
    """A model with one field of a random type, and a value of it."""
    inner = Shapes(seed).any(3)
    kind = create_model(f"Case{seed}", value=(inner.annotation | None, None))
    return Shape(kind, inner.make, inner.is_everyday), kind(value=inner.make())
