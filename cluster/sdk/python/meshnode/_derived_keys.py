"""Idempotency keys for the requests that a step or a turn sends without one.

A step or a turn that executes again after a crash gets the same keys, and so does a step's next try. So its requests
have their effects once. The keys are a format (docs/reference/worker-protocol.md, "Derived keys").
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import heapq
import os
import re
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from typing import Any

from ._errors import Conflict, MeshError, OutcomeUnknown
from ._values import _json
from ._values._generated import without_generated
from ._values._parts import fingerprint

_REQUESTS_MAX = 100_000
_FAILED_MAX = 1000
_FAILED_KEY_LENGTH = 12
_OTHER_BODY = re.compile("this idempotency key (was used at|belongs to) ")

Origin = Callable[[], Sequence[str]]
"""Gives the texts that name a step or a turn. Most of them send nothing, so it is called on demand."""


class GeneratedBody(bytes):
    """A body with generated fields, which the next try would generate anew."""

    stable: bytes
    """The body without them."""


def marking_generated(body: bytes, value: Any, member: str | None = None) -> bytes:
    """The body is the JSON of `value`, or has that as a member."""
    if fingerprint(value) is not None:
        return body
    whole = _json.decode(body)
    data = whole if member is None else whole[member]
    if (stable := without_generated(value, data)) is data:
        return body
    marked = GeneratedBody(body)
    marked.stable = _json.encode(stable if member is None else whole | {member: stable})
    return marked


class SentRequests:
    """What the tries of one step have learned of their requests."""

    def __init__(self, failed_earlier: Iterable[str] = ()) -> None:
        self.failed_earlier = frozenset(failed_earlier)
        self.failed: list[str] = []
        """The starts of the keys whose requests were refused or have failed. The next try passes over them.

        A run that has failed is listed by its `_mark`, and the next try continues it.
        """
        self.has_any = False

    def note_failure(self, key: str) -> None:
        if len(self.failed) < _FAILED_MAX and key[:_FAILED_KEY_LENGTH] not in self.failed:
            self.failed.append(key[:_FAILED_KEY_LENGTH])


class DerivedKeys:
    """Numbers the identical requests of one call of a step's function or a turn. Its tasks and threads share it."""

    def __init__(self, origin: Origin, sent: SentRequests | None = None) -> None:
        self._origin, self.sent = origin, sent
        self._passed = sent.failed_earlier.union(sent.failed) if sent else frozenset()
        self._process, self._lock = os.getpid(), threading.Lock()
        self._counts: dict[str, int] = {}
        self._returned: dict[str, list[int]] = {}
        self._failed_runs: dict[str, str] = {}
        """For each request, the key under which its run has failed in this try."""
        self.has_ended = False

    @property
    def is_open(self) -> bool:
        """A forked process has a copy of the counts, and would give two requests the same key."""
        return not self.has_ended and self._process == os.getpid()

    def take(self, request: str) -> int | None:
        """The lowest free number, or None if there are too many different requests."""
        with self._lock:
            if self.sent is not None and (failed := self._failed_runs.pop(request, None)):
                self.sent.note_failure(failed)  # The function asks again, so the new run replaces the failed one.
            if returned := self._returned.get(request):
                return heapq.heappop(returned)
            if (number := self._counts.get(request, 0)) == 0 and len(self._counts) >= _REQUESTS_MAX:
                return None
            while self._passed and self.was_listed(self.key(request, number)):
                number += 1
            self._counts[request] = number + 1
            if self.sent is not None:
                self.sent.has_any = True
            return number

    def give_back(self, request: str, number: int) -> None:
        with self._lock:
            heapq.heappush(self._returned.setdefault(request, []), number)

    def was_listed(self, key: str) -> bool:
        """Whether an earlier try has listed the key."""
        return key[:_FAILED_KEY_LENGTH] in self._passed

    def key(self, request: str, number: int) -> str:
        return digest(*self._origin(), request, str(number))

    def note_failure(self, request: str, key: str, *, is_continued: bool) -> None:
        """The next try continues the request's run, or else sends the request under another key."""
        if is_continued:
            self._failed_runs[request] = key
        elif self.sent is not None:
            self.sent.note_failure(key)


current_keys: ContextVar[DerivedKeys | None] = ContextVar("meshnode_keys", default=None)


class deriving:
    """Surrounds a step's function or a turn. Without an origin, the requests in the block get random keys."""

    def __init__(self, origin: Origin | None, sent: SentRequests | None = None) -> None:
        self._keys = DerivedKeys(origin, sent) if origin else None

    def __enter__(self) -> None:
        self._outer = current_keys.get()
        current_keys.set(self._keys)

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        current_keys.set(self._outer)
        if self._keys is not None:
            # A canceled plain `def` runs on in its thread, and the other tasks of a failed step run on too. They send
            # what the next execution will send.
            has_failed = error is not None and self._keys.sent is not None
            self._keys.has_ended = not has_failed and not isinstance(error, asyncio.CancelledError)


@contextlib.contextmanager
def key_for(
    given: str | None, path: str, body: bytes, *, delay: str = "", durable: bool = True
) -> Iterator[str | None]:
    """Surrounds one request, and yields its derived key. If it derives none, it yields the caller's `given` key."""
    keys = current_keys.get()
    if given not in (None, "") or not durable or keys is None or not keys.is_open:
        yield given
        return
    request = _request(path, delay, body)
    if (number := keys.take(request)) is None:
        yield given
        return
    try:
        yield keys.key(request, number)
    except MeshError as error:
        if isinstance(body, GeneratedBody) and has_other_body(error):
            keys.give_back(request, number)
            raise _regenerated(f"the request to {path}") from None
        # If the code asks again under a new key, a replay could be accepted under this one, and repeat the effect.
        if error._accepted == "no":
            keys.give_back(request, number)
        elif error._has_failed or error._failed_run:
            on_failure(keys.key(request, number), path, body, delay)(error._failed_run)
        raise


@contextlib.contextmanager
def sending_once(what: str, body: bytes, of_node: DerivedKeys | None, *, is_child: bool = False) -> Iterator[None]:
    """Surrounds a context's call of an actor or a child, which a node recognizes in a next try only by equal arguments.

    Its marks reach that try among the failed keys: one for its number, and one for its generated values. A child keeps
    them if it fails, since it may have had effects before. `of_node` serves the tries of a graph's node.
    """
    keys = current_keys.get() or of_node
    if not isinstance(body, GeneratedBody) or keys is None or keys.sent is None or not keys.is_open:
        yield
        return
    if (number := keys.take(request := digest(what, body.stable))) is None:
        yield
        return
    place, values = keys.key(f"sent {request}", number), keys.key(f"sent {digest(what, body)}", 0)
    if keys.was_listed(place) and not keys.was_listed(values):
        keys.give_back(request, number)
        raise _regenerated(what)
    # Half of the list stays free for the requests that fail.
    for mark in (values, place) if len(keys.sent.failed) < _FAILED_MAX // 2 else ():
        keys.sent.note_failure(mark)
    try:
        yield
    except MeshError as error:
        if not is_child and error.code != "outcome_unknown" and error.details.get("outcome") != "unknown":
            keys.give_back(request, number)
            with contextlib.suppress(ValueError):
                keys.sent.failed.remove(place[:_FAILED_KEY_LENGTH])
        raise


def has_other_body(error: MeshError) -> bool:
    """Whether the node has refused a request because its idempotency key belongs to another."""
    return isinstance(error, Conflict) and _OTHER_BODY.search(error.message) is not None


def _regenerated(what: str) -> OutcomeUnknown:
    """The earlier answer would be wrong if the code uses the new values, or means a second effect."""
    problem = f"an earlier try has sent {what} with other generated defaults, such as an id or a time"
    fix = "create the value in an earlier step, or set those fields to the same values in each try"
    return OutcomeUnknown(message=f"{problem}, so it is not sent again", hint=fix)


def on_failure(key: str | None, path: str, body: bytes, delay: str = "") -> Callable[[str], None]:
    """Returns a function to call if the request fails. It takes the id of the run to continue, or an empty text."""
    keys = current_keys.get()

    def note(run: str) -> None:
        if key and keys:
            keys.note_failure(_request(path, delay, body), key, is_continued=bool(run))
        # The step that waits for a run need not be the one that has started it.
        if run and (waiting := current_keys.get()) and waiting.sent:
            waiting.sent.has_any = True
            waiting.sent.note_failure(_mark(run))

    return note


def has_failed_earlier(run: str | None = None) -> bool:
    """Whether an earlier try of the current step has met the failure of this run, or without one, of any request."""
    passed = keys._passed if (keys := current_keys.get()) else frozenset()
    return bool(passed) if run is None else _mark(run) in passed


def _request(path: str, delay: str, body: bytes) -> str:
    return digest(path, delay, stable_part(body))


def stable_part(body: bytes) -> bytes:
    return body.stable if isinstance(body, GeneratedBody) else body


def _mark(run: str) -> str:
    return digest("run", run)[:_FAILED_KEY_LENGTH]


def digest(*parts: str | bytes) -> str:
    """The protocol's `hash`."""
    hashed = hashlib.sha256()
    for part in parts:
        data = part.encode() if isinstance(part, str) else part
        hashed.update(b"%d:" % len(data))
        hashed.update(data)
    return hashed.hexdigest()[:32]
