"""Tokens and cost, as used and as allowed."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from pydantic import GetCoreSchemaHandler, TypeAdapter
from pydantic_core import core_schema, to_json

OnBusy = Literal["queue", "interrupt", "reject", "steer"]
_OPENAGENTMESH = ("input_tokens", "output_tokens", "total_tokens", "estimated_cost_usd")
_AMOUNTS: TypeAdapter[dict[str, Any]] = TypeAdapter(dict[str, int | float | None])


def _renamed(fields: Any) -> Any:
    if not isinstance(fields, dict) or fields.keys().isdisjoint(_OPENAGENTMESH):
        return fields
    given = _AMOUNTS.validate_python({name: fields[name] for name in _OPENAGENTMESH if name in fields})
    return {**vars(Usage(**given)), **fields}


@dataclass(init=False)
class Usage:
    """Tokens and cost. It also takes OpenAgentMesh's names; any rest of `total_tokens` counts as input."""

    tokens_in: int = 0
    tokens_out: int = 0
    cost: float = 0.0
    model: str | None = None

    def __init__(
        self,
        tokens_in: int = 0,
        tokens_out: int = 0,
        cost: float = 0.0,
        model: str | None = None,
        *,
        input_tokens: int | None = None,
        output_tokens: int | None = None,
        total_tokens: int | None = None,
        estimated_cost_usd: float | None = None,
    ) -> None:
        self.tokens_in, self.tokens_out = input_tokens or tokens_in, output_tokens or tokens_out
        self.cost, self.model = estimated_cost_usd or cost, model
        if total_tokens is not None:
            self.tokens_in = max(self.tokens_in, total_tokens - self.tokens_out)

    @property
    def input_tokens(self) -> int:
        return self.tokens_in

    @property
    def output_tokens(self) -> int:
        return self.tokens_out

    @property
    def total_tokens(self) -> int:
        return self.tokens_in + self.tokens_out

    @property
    def estimated_cost_usd(self) -> float:
        return self.cost

    def model_dump(self, *, exclude_none: bool = False) -> dict[str, Any]:
        """The fields under OpenAgentMesh's names."""
        fields = {name: getattr(self, name) for name in (*_OPENAGENTMESH, "model")}
        return {name: value for name, value in fields.items() if value is not None or not exclude_none}

    def model_dump_json(self, *, exclude_none: bool = False) -> str:
        return to_json(self.model_dump(exclude_none=exclude_none)).decode()

    @classmethod
    def model_validate(cls, fields: Any) -> Usage:
        """Takes either set of names, as a field of a pydantic model does."""
        return TypeAdapter(cls).validate_python(fields)

    @classmethod
    def model_validate_json(cls, text: str | bytes) -> Usage:
        return TypeAdapter(cls).validate_json(text)

    @classmethod
    def __get_pydantic_core_schema__(cls, source: Any, handler: GetCoreSchemaHandler) -> core_schema.CoreSchema:
        """Pydantic does not call `__init__`, and would drop OpenAgentMesh's names."""
        schema = handler(source)
        dataclass_schema: Any = handler.resolve_ref_schema(schema)
        dataclass_schema["schema"] = core_schema.no_info_before_validator_function(_renamed, dataclass_schema["schema"])
        return schema

    def fields(self) -> dict[str, Any]:
        """The `usage` of a frame, if there is any."""
        if not (self.tokens_in or self.tokens_out or self.cost):
            return {}
        return {"usage": {name: value for name, value in vars(self).items() if value is not None}}


@dataclass(frozen=True)
class Budget:
    """A limit for a run and all its children: `await mesh.call("research", topic, budget=Budget(tokens=50_000))`."""

    tokens: int | None = None
    cost: float | None = None
    steps: int | None = None
    """The steps of the run and its descendants. The call of a child is a step too."""
    descendants: int | None = None
    """The child runs at any depth."""

    def __post_init__(self) -> None:
        for name in ("tokens", "steps", "descendants"):
            limit = getattr(self, name)
            if limit is not None and (not isinstance(limit, int) or limit < 0):
                raise ValueError(f"a budget's {name} are a whole number that is not negative, not {limit!r}")
        if self.cost is not None and not 0 <= self.cost < float("inf"):
            raise ValueError(f"a budget's cost is a number that is not negative, not {self.cost!r}")


def run_options(session: str | None, context: dict[str, Any] | None, budget: Budget | None) -> dict[str, Any]:
    """The optional fields that start a run, over HTTP or from another run."""
    if session is not None and not isinstance(session, str):
        raise TypeError(f"a session is a string, not {type(session).__name__}")
    if context is not None and not isinstance(context, dict):
        raise TypeError(f"a context is a dict, not {type(context).__name__}")
    if isinstance(budget, Mapping | int | float | str) and budget:
        raise TypeError(f"a budget is a Budget, such as Budget(steps=100), not {type(budget).__name__}")
    limits = budget and {name: limit for name, limit in vars(budget).items() if limit is not None}
    options = {"session": session, "context": context, "budget": limits}
    return {name: value for name, value in options.items() if value is not None}


def start_options(
    labels: Mapping[str, str] | None,
    priority: int | None,
    user: str | None,
    on_busy: OnBusy | None = None,
    base: str | None = None,
) -> dict[str, Any]:
    """The fields that only a client gives. A child inherits the first three."""
    if labels is not None and not isinstance(labels, Mapping):
        raise TypeError(f"labels are a dict of strings, not {type(labels).__name__}")
    options = {"labels": dict(labels) if labels else None, "priority": priority, "user": user, "on_busy": on_busy}
    options["base"] = base
    return {name: value for name, value in options.items() if value is not None}
