"""What a retry would do, and how a person settles a step that is in doubt."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from pydantic import BaseModel, ConfigDict, Field


class EarlierStep(BaseModel):
    """A step of an earlier run that an unsettled step could be."""

    step: str
    state: str
    """`completed`, or `unknown` if it may have had its effect."""
    input: Any = None
    result: Any = None


class UnsettledStep(BaseModel):
    """A step that a retry does not execute until a person has settled it. A child's step is `CHILD-STEP/STEP`."""

    step: str
    name: str | None = None
    input: Any = None
    reason: str | None = None
    candidates: list[EarlierStep] = Field(default_factory=list)


class ReplayedFailure(BaseModel):
    """A failed step in the preview of a retry."""

    step: str
    name: str | None = None
    error: str | None = None


class RetryPreview(BaseModel):
    """What a retry would do: `for each in (await run.preview_retry()).unsettled: print(each.step, each.input)`."""

    model_config = ConfigDict(extra="allow")

    repeats: list[str] = Field(default_factory=list)
    """The steps that may have had an effect, and would execute again."""
    repeats_if_changed: list[str] = Field(default_factory=list)
    """Those that would execute again if their input has changed."""
    staying_writes: list[str] = Field(default_factory=list)
    """The steps whose writes to the network stay, although the retry does not keep those steps."""
    complete: bool = True
    """False if the lists may lack steps."""
    unsettled: list[UnsettledStep] = Field(default_factory=list)
    interrupted: list[str] = Field(default_factory=list)
    """The `once` steps that would raise `OutcomeUnknown` unless they are settled."""
    replayed_failures: list[ReplayedFailure] = Field(default_factory=list)
    """The failures that a retry only replays, unless `execute` names them."""
    failed_once: list[ReplayedFailure] = Field(default_factory=list)
    """The `once` steps that have failed with a known outcome. They execute again, unless `results` names them."""


def settlements(execute: Iterable[str], results: Mapping[str, Any] | None) -> dict[str, Any]:
    """The field `settle` of a retry."""
    keys = list(execute)
    if isinstance(execute, str) or not all(isinstance(key, str) for key in (*keys, *(results or ()))):
        raise TypeError('steps are named by their keys, as in execute=["pay#1"] or results={"pay#2": receipt}')
    settle: dict[str, Any] = {key: {"execute": True} for key in keys}
    for key, result in (results or {}).items():
        if key in settle:
            raise ValueError(f"the step '{key}' cannot be in both `execute` and `results`")
        settle[key] = {"result": result}
    return settle
