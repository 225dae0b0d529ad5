"""Finding runs, changing many at once, and the versions of agents."""

from __future__ import annotations

import contextlib
import functools
from collections.abc import AsyncGenerator, Callable, Mapping
from datetime import date, datetime
from typing import TYPE_CHECKING, Any, TypedDict

from pydantic import BaseModel, Field

from .._errors import from_wire
from .._network._http import Transport, segment
from .._recording import recorded
from .._values import _json
from .._values._targets import Target, agent_name
from ._pages import listed
from ._runs import RunInfo

if TYPE_CHECKING:
    from typing_extensions import Unpack

Progress = Callable[[int, int], object]
"""Gets the number of runs that are done, and the number of all."""


class RunFilters(TypedDict, total=False):
    """A run must match all that are given."""

    agent: Target | None
    session: str | None
    status: str | None
    owner: str | None
    labels: Mapping[str, str] | None
    version: str | None
    user: str | None
    since: datetime | date | str | None
    until: datetime | date | str | None
    stalled: bool
    parent: str | None
    """The id of a run, or "none" for top-level runs."""
    namespace: str | None
    q: str | None
    """Words of the input, the output or the error."""


class BulkResult(BaseModel):
    """What `cancel_runs`, `retry_runs` or `delete_runs` has done, or would do."""

    count: int
    failed: int = 0
    errors: list[dict[str, Any]] = Field(default_factory=list)
    """The first 20 failures, each with `run` and `error`."""
    undoing: int = 0
    """Canceled runs that still undo their steps."""
    discarding: int = 0
    """Retries that have discarded completed steps."""
    discards: dict[str, list[str]] = Field(default_factory=dict)
    """The keys of those steps for the first 20 retries, by the new run's id."""
    preview: dict[str, Any] | None = None
    """What the retries of a dry run would execute again: `repeats`, `repeats_if_changed` and `complete`."""
    unsettled: list[str] = Field(default_factory=list)
    """In a dry run of retries, up to 100 runs that have steps to settle."""


class AgentVersion(BaseModel):
    """A version of an agent that has workers or open runs."""

    agent: str
    version: str | None = None
    given: bool = False
    """False for a digest of the source."""
    workers: int = 0
    open: int = 0
    stalled: int = 0
    current: bool = False
    """Whether it gets new runs."""
    pinned: bool = False


class Operations:
    """The operator's part of the client."""

    _transport: Transport

    async def runs(self, *, brief: bool = False, **filters: Unpack[RunFilters]) -> AsyncGenerator[RunInfo]:
        """The runs that match, the newest first: `async for run in mesh.runs(labels={"batch": "7"})`.

        With `brief` the node need not read their journals: the runs have no steps, and their input, output and error
        message are cut to 200 characters.
        """
        query = _query(filters) | ({"brief": "true"} if brief else {})
        async with contextlib.aclosing(listed(self._transport, "/v1/runs", "runs", query, limit_max=500)) as runs:
            async for run in runs:
                yield RunInfo.model_validate(run)

    async def cancel_runs(
        self, *, dry_run: bool = False, progress: Progress | None = None, **filters: Unpack[RunFilters]
    ) -> BulkResult:
        """Cancels the open runs that match: `await mesh.cancel_runs(agent="import", status="pending")`."""
        return await self._bulk("cancel", _query(filters), dry_run, progress)

    async def retry_runs(
        self,
        *,
        accept_changes: bool = False,
        dry_run: bool = False,
        progress: Progress | None = None,
        **filters: Unpack[RunFilters],
    ) -> BulkResult:
        """Retries the runs that match, as `Run.retry` does: `await mesh.retry_runs(status="failed", q="503")`."""
        query = {**_query(filters), "accept_changes": "true" if accept_changes else None}
        return await self._bulk("retry", query, dry_run, progress)

    async def delete_runs(
        self, *, dry_run: bool = False, progress: Progress | None = None, **filters: Unpack[RunFilters]
    ) -> BulkResult:
        """Deletes the runs that match: `await mesh.delete_runs(user="ann")`."""
        return await self._bulk("delete", _query(filters), dry_run, progress)

    async def versions(self) -> list[AgentVersion]:
        """The versions of all agents. One without open runs can be retired."""
        await self._ready()
        return _versions(await self._transport.get("/v1/versions"))

    async def pin_version(self, agent: Target, version: str | None) -> list[AgentVersion]:
        """Sends new runs to this given version while it is attached: `await mesh.pin_version("order", "1")`.

        None ends that. It returns the agent's versions.
        """
        await self._ready()
        path = f"/v1/agents/{segment(agent_name(agent))}/version"
        return _versions(await self._transport.change("pin_version", "PUT", path, _json.encode({"version": version})))

    async def _ready(self) -> None:
        """Waits until the mesh knows what this process has registered."""

    async def _bulk(self, verb: str, query: dict[str, Any], dry_run: bool, progress: Progress | None) -> BulkResult:
        send = functools.partial(self._send_bulk, verb, query, dry_run, progress)
        return BulkResult.model_validate(
            await (send() if dry_run else recorded(f"{verb}_runs", "", _json.encode(query), send))
        )

    async def _send_bulk(self, verb: str, query: dict[str, Any], dry_run: bool, progress: Progress | None) -> Any:
        query = {**query, "dry_run": "true" if dry_run else None}
        # Repeated, it would also take the runs that have come to match since, such as retries that failed again.
        events = self._transport.events(f"/v1/runs/{verb}", b"{}", query=query, repeatable=dry_run)
        async with contextlib.aclosing(events):
            while (event := await anext(events)).name != "done":
                if event.name == "error":
                    raise from_wire(event.data.get("error", event.data))
                if event.name == "progress" and progress is not None:
                    progress(event.data["done"], event.data["total"])
        return event.data


def _versions(answer: dict[str, Any]) -> list[AgentVersion]:
    return [AgentVersion.model_validate(each) for each in answer["versions"]]


def _query(filters: Mapping[str, Any]) -> dict[str, Any]:
    query: dict[str, Any] = {}
    for name, value in filters.items():
        if name not in RunFilters.__annotations__:
            raise TypeError(f"'{name}' is no filter of runs; use {', '.join(RunFilters.__annotations__)}")
        if value is None:
            continue
        if name == "labels":
            if not isinstance(value, Mapping):
                raise TypeError(f"labels are a dict of strings, not {type(value).__name__}")
            if value:
                query["label"] = [f"{label}={text}" for label, text in value.items()]
        elif name == "stalled":
            query[name] = "true" if value else "false"
        elif isinstance(value, date):
            query[name] = (value.astimezone() if isinstance(value, datetime) else value).isoformat()
        else:
            query[name] = agent_name(value) if name == "agent" and callable(value) else value
    return query
