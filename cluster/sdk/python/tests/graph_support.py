"""What the tests of LangGraph share."""

import operator
from typing import Annotated, Any, TypedDict

from meshnode.testing import Trial


class Log(TypedDict):
    log: Annotated[list[Any], operator.add]


def check(trials: list[Trial], output: Any) -> None:
    """Only a step that was executed and not recorded may repeat its effect."""
    assert len(trials) > 3
    for trial in trials:
        assert (trial.output, trial.error) == (output, None), trial
        assert len(trial.repeated_effects) <= (trial.crash is not None and trial.crash.moment == "unrecorded"), trial
