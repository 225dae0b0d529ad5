"""The cost of a call that a framework makes to a model."""

from __future__ import annotations

import importlib
from collections.abc import Mapping
from typing import Any, NamedTuple

from ._current_run import CurrentRun
from ._steps import current_step


class ModelUse(NamedTuple):
    model: str | None
    tokens_in: int
    """It includes the cached tokens and those written to the cache."""
    tokens_out: int
    cached: int = 0
    cache_written: int = 0

    def cost_at(self, price: Mapping[str, Any]) -> float:
        """`price` is for a million tokens, with the fields that it has in an agent's definition."""
        rates = {"cached_input": price.get("input"), "cache_write": price.get("input"), **price}
        counts = {"input": self.tokens_in - self.cached - self.cache_written, "output": self.tokens_out}
        counts |= {"cached_input": self.cached, "cache_write": self.cache_written}
        if rates.keys() != counts.keys() or not all(
            type(each) in (int, float) and each >= 0 for each in rates.values()
        ):
            raise ValueError(
                f"a price has `input` and `output`, and may have `cached_input` and `cache_write`: {price}"
            )
        return float(sum(count * rates[name] for name, count in counts.items())) / 1e6

    def listed_cost(self) -> float | None:
        """None if the package genai-prices is missing, or does not know the model."""
        try:
            prices = importlib.import_module("genai_prices")
            usage = prices.Usage(
                input_tokens=self.tokens_in,
                output_tokens=self.tokens_out,
                cache_read_tokens=self.cached,
                cache_write_tokens=self.cache_written,
            )
            return float(prices.calc_price(usage, self.model).total_price) if self.model else None
        except (ImportError, LookupError, ValueError):
            return None

    def report(self, context: CurrentRun, cost: float | None) -> None:
        """Without a cost, the node fails the step if a budget limits the run's cost."""
        context.report_usage(self.tokens_in, self.tokens_out, cost or 0, self.model)
        if cost is None and (self.tokens_in or self.tokens_out) and (step := current_step.get()) is not None:
            step.is_unpriced = True
