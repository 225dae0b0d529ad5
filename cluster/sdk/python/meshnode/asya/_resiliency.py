"""Asya's `resiliency` block: which errors are retried, how often, and where the message goes afterwards."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Annotated, Any, Literal

from pydantic import AliasChoices, AliasPath, BaseModel, BeforeValidator, ConfigDict, Field, model_validator
from pydantic.alias_generators import to_camel

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600}
_DURATION_PART = r"(\d+(?:\.\d+)?)(ms|s|m|h)"


def _seconds(value: Any) -> Any:
    if not isinstance(value, str) or value.isdigit():
        return value
    if not re.fullmatch(f"(?:{_DURATION_PART})+", value):
        raise ValueError(f"{value!r} is not a duration; write one like 500ms, 30s or 1h30m")
    return sum(float(number) * _UNITS[unit] for number, unit in re.findall(_DURATION_PART, value))


Seconds = Annotated[float, BeforeValidator(_seconds), Field(ge=0)]


class _Block(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True, extra="forbid")


class Policy(_Block):
    max_attempts: int = Field(default=1, ge=1)
    backoff: Literal["constant", "linear", "exponential"] = "exponential"
    initial_delay: Seconds = 1
    max_interval: Seconds = 300
    max_duration: Seconds | None = None
    jitter: bool = False
    on_exhausted: list[str] = Field(default_factory=list, validation_alias=AliasChoices("onExhausted", "thenRoute"))

    def delay(self, failures: int, chance: float) -> float:
        """The seconds to wait after this many failed attempts. `chance` is a random number from 0 to 1."""
        factor = {"constant": 1, "linear": failures, "exponential": 2 ** min(failures - 1, 64)}[self.backoff]
        delay = min(self.initial_delay * factor, self.max_interval)
        return float(delay * (1 + 0.1 * chance) if self.jitter else delay)

    def is_exhausted(self, failures: int, elapsed: float) -> bool:
        return failures >= self.max_attempts or (self.max_duration is not None and elapsed >= self.max_duration)


class Rule(_Block):
    errors: list[str]
    policy: str


class Resiliency(_Block):
    actor_timeout: Seconds = Field(
        default=300, gt=0, validation_alias=AliasChoices("actorTimeout", AliasPath("timeout", "actor"))
    )
    policies: dict[str, Policy] = Field(default_factory=dict)
    rules: list[Rule] = Field(default_factory=list)

    @model_validator(mode="after")
    def _rules_name_policies(self) -> Resiliency:
        for rule in self.rules:
            if rule.policy not in self.policies:
                raise ValueError(f"a rule names the policy {rule.policy!r}, which is not under `policies`")
        return self

    def policy_for(self, error: dict[str, Any]) -> Policy | None:
        name = next((rule.policy for rule in self.rules if matches(rule.errors, error)), "default")
        return self.policies.get(name)


def matches(patterns: Iterable[str], error: dict[str, Any]) -> bool:
    """Whether a pattern names the error's class or a base: in full if it has a dot, or else by its last part."""
    names = [error.get("type", ""), *error.get("mro", [])]
    return not {*names, *(name.rpartition(".")[2] for name in names)}.isdisjoint(patterns)
