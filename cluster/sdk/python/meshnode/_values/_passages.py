"""What a search of a RAG pipeline takes and returns."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from pydantic import BaseModel, Field

_RESULTS_MAX = 100

Filter = Mapping[str, str | int | bool | Sequence[str | int | bool]]
"""For each key of the metadata, or `source`, the value that a document must have, or a list of such values."""


class Passage(BaseModel):
    """A part of a document that a search has found."""

    content: str
    score: float
    """The cosine of its vector and the query's. The order of results also depends on their words."""
    source: str
    chunk: int
    """Its position in the document, from 0."""
    metadata: dict[str, Any] = Field(default_factory=dict)


def search_fields(pipeline: str, query: str, top_k: int | None, filter: Filter | None) -> dict[str, Any]:
    if not (isinstance(pipeline, str) and isinstance(query, str)):
        raise TypeError('a search takes the name of a pipeline and a text: search("docs", "refund policy")')
    if top_k is not None and not (type(top_k) is int and 1 <= top_k <= _RESULTS_MAX):
        raise ValueError(f"top_k is an integer from 1 to {_RESULTS_MAX}, not {top_k!r}")
    fields: dict[str, Any] = {"pipeline": pipeline, "query": query, "top_k": top_k}
    if not isinstance(filter, Mapping | None):
        raise TypeError(f'filter is a mapping, as in filter={{"customer": "acme"}}, not {filter!r:.80}')
    for key, given in (filter or {}).items():
        values = list(given) if isinstance(given, list | tuple) else [given]
        if not (isinstance(key, str) and all(isinstance(each, str | int) for each in values)):
            raise TypeError(
                f"the filter's {key!r} is a string, an integer, a bool or a list of them, not {given!r:.80}"
            )
        fields.setdefault("filter", {})[key] = values
    return fields


def passages(results: list[Any]) -> list[Passage]:
    return [Passage.model_validate(each) for each in results]
