"""Step keys for threads that run beside each other.

Each call from such a thread has the scope `thread.JOB@COUNT.CHECKSUMS/`. A job is numbered by its submission. But a
replay may submit in another order, or its jobs may share a queue of work. So the checksums describe the call, and a
call takes the recorded scope that fits it best.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
import re
import zlib
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from typing import Any, NamedTuple

from .._changes._data import mark
from .._changes._roots import captured_by, data_of_call
from ._order import Order
from ._scope import Scope

THREAD_SCOPE = re.compile(r"(?<![^/])thread\.([^/@#]+)@(\d+)\.([0-9a-f]{8})([0-9a-f]{8})([0-9a-f]{8})/")
_NAME_MAX = 40
_STRANGER = "other"
_POLL_SECONDS = 0.02
# How long a replay must stand still before a call takes a scope, for each rank by which that fits worse.
_POLLS_PER_RANK = 5
# If a job that may want the scope is still busy. The watchdog waits a little longer.
_POLLS_MAX = 350
_OWN_RANKS, _ONLY_NAME = (0, 2, 4), 5


class Claim(NamedTuple):
    job: str
    number: str
    name: str
    """This and the next two are checksums."""
    given: str
    job_given: str

    def __str__(self) -> str:
        return f"thread.{self.job}@{self.number}.{self.name}{self.given}{self.job_given}/"

    def rank(self, other: Claim) -> int:
        """How well a recorded call with the same name fits. 0 is the best."""
        is_own = (self.job, self.number) == (other.job, other.number)
        if self.given != other.given:
            return 4 if is_own else _ONLY_NAME
        return (0 if self.job_given == other.job_given else 2) + (not is_own)


class Job:
    def __init__(self, keys: ThreadKeys, name: str, given: str) -> None:
        self.keys, self.name, self._given = keys, name, given

    def claim(self, name: str, given: Iterable[Any]) -> Claim:
        number = self.keys.count(self, name)
        return Claim(self.name, str(number), self.keys.checksum([name]), self.keys.checksum(given), self._given)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        self.keys.busy.add(self)
        try:
            yield
        finally:
            self.keys.busy.discard(self)

    @contextlib.contextmanager
    def calling(self) -> Iterator[None]:
        was_busy = self in self.keys.busy
        self.keys.busy.discard(self)
        try:
            yield
        finally:
            if was_busy:
                self.keys.busy.add(self)


class ThreadKeys:
    """Those of one execution."""

    def __init__(self, order: Order, recorded: Iterable[str], package: str, on_job_end: Callable[[], None]) -> None:
        self._on_job_end = on_job_end
        self.loop, self._order, self._package = asyncio.get_running_loop(), order, package
        self.busy: set[Job] = set()
        """The jobs that are between two calls."""
        self._counts: dict[object, Iterator[int]] = {}
        self._submitted = {_STRANGER}
        self._free: defaultdict[tuple[str, str], dict[Claim, None]] = defaultdict(dict)
        self._used: set[str] = set()
        for key in recorded:
            for found in THREAD_SCOPE.finditer(key) if "@" in key else ():
                self._free[key[: found.start()], found[3]][Claim(*found.groups())] = None
                self._used.add(key[: found.end()])
        self._totals = defaultdict(int, {place: len(claims) for place, claims in self._free.items()})
        self._given: dict[str, tuple[Scope, list[Claim]]] = {}
        self._taken = 0
        self._proven: set[int] = set()
        """The ranks that this replay has had to accept."""

    @functools.cached_property
    def stranger(self) -> Job:
        """Stands for all threads that the run has not started. Several of them may ask for it at once."""
        job: Job = vars(self).setdefault("stranger", Job(self, _STRANGER, "0" * 8))
        return job

    def note_end(self, _: object) -> None:
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            self.loop.call_soon_threadsafe(self._on_job_end)

    def count(self, *what: object) -> int:
        return next(self._counts.setdefault(what, itertools.count()))

    def checksum(self, values: Iterable[Any]) -> str:
        parts = [_parts_of(each) if callable(each) else each for each in values]
        return f"{mark(parts, self._package, depth=5):08x}"

    def job(self, scope: Scope, outer: Job | None, function: Any, arguments: tuple[Any, ...]) -> Job:
        """Jobs are counted by function, so that those of a library shift no other's number."""
        name = re.sub(r"\W", "", str(getattr(function, "__name__", type(function).__name__)), flags=re.ASCII)
        name = f"{outer.name}.{name}" if outer else name
        if len(name) > _NAME_MAX:
            name = f"{zlib.crc32(name.encode()):08x}{name[8 - _NAME_MAX :]}"
        self._submitted.add(name := f"{name}.{self.count(scope, name)}")
        return Job(self, name, self.checksum(arguments))

    async def prefix_for(self, scope: Scope, claim: Claim) -> str:
        outer = scope.prefix
        earlier, given = self._given.setdefault(outer, (scope, []))
        if earlier is not scope:  # A graph has started a node over, which takes the same steps again.
            for each in given:
                self._free[outer, each.name][each] = None
                self._totals[outer, each.name] = len(self._free[outer, each.name])
            self._given[outer] = (scope, given := [])
        if (recorded := await self._recorded(outer, claim)) is not None:
            del self._free[outer, claim.name][recorded]
            claim, self._taken = recorded, self._taken + 1
        while recorded is None and f"{outer}{claim}" in self._used:
            claim = claim._replace(number=str(int(claim.number) + 1))
        self._used.add(prefix := f"{outer}{claim}")
        given.append(claim)
        return prefix

    async def _recorded(self, outer: str, claim: Claim) -> Claim | None:
        """Waiting costs nothing, since a new call could not begin before the end of the replay."""
        free, progress, polls = self._free[outer, claim.name], (-1, -1), 0
        while free and claim not in free:
            rank = claim.rank(best := min(free, key=claim.rank))
            if rank == _ONLY_NAME and self._totals[outer, claim.name] > 1:
                return None
            is_only = rank in _OWN_RANKS or sum(claim.rank(each) == rank for each in free) == 1
            if rank in self._proven and is_only and rank != _ONLY_NAME:
                return best
            polls = polls + 1 if progress == (progress := (self._taken, self._order.handed_out)) else 0
            if polls >= _POLLS_PER_RANK * (1 if rank in self._proven else rank) and self._is_stuck(best):
                self._proven.add(rank)
                return best
            if polls >= _POLLS_MAX:
                self._proven.add(rank)
                return None if rank == _ONLY_NAME else best
            await asyncio.sleep(_POLL_SECONDS)
        return claim if free else None

    def _is_stuck(self, recorded: Claim) -> bool:
        """Whether the job that has made this call will not come to it by itself."""
        if recorded.job not in self._submitted or self._order.unanswered:
            return False
        missing = self._order.missing()
        found = list(THREAD_SCOPE.finditer(missing.key)) if missing else []
        jobs = {recorded.job, *(each[1] for each in found)}
        return (missing is None or bool(found)) and not any(each.name in jobs for each in list(self.busy))


def has_racing_threads(recorded: Iterable[str]) -> bool:
    """Whether these keys come from more than one job. Each call gets its own result, but nothing orders the jobs."""
    jobs = [found[1] for key in recorded if "@" in key for found in THREAD_SCOPE.finditer(key)]
    return len(set(jobs)) > 1 or jobs.count(_STRANGER) > 1


def _parts_of(function: Any) -> list[Any]:
    bound = [getattr(function, name, None) for name in ("args", "keywords")]
    return [*captured_by(function), data_of_call(function), *bound]


current_keys: ContextVar[ThreadKeys | None] = ContextVar("meshnode_thread_keys", default=None)
"""None in a run whose journal has no exact order, and in an ephemeral one."""
