"""Tells whether a step that has raised an exception may still have had its effect.

It knows the exceptions of libraries by their names, so it imports none of them.
"""

from __future__ import annotations

import errno
import re
import traceback

from .._errors import MeshError

_TIMEOUT = re.compile(r"Time(d)?[Oo]ut|DeadlineExceeded")
_LOST = re.compile(
    r"\.(Connection(Reset|Aborted|Closed)Error|BrokenPipeError|IncompleteRead(Error)?|SSLEOFError"
    r"|ServerDisconnectedError|ClientPayloadError|ChunkedEncodingError|RemoteProtocolError|SMTPServerDisconnected)$"
    r"|^(httpx|httpcore)\d*\.(Read|Write)Error$|^urllib3\.ProtocolError$"
)
_LOST_NUMBERS = (errno.ECONNRESET, errno.ECONNABORTED, errno.EPIPE, errno.ETIMEDOUT)
# With these a gateway says that it has lost the server behind it, which may have got the request.
_GATEWAY_STATUSES = (502, 504, 520, 524)
_UNCONNECTED = re.compile(
    r"\.(ConnectionRefusedError|gaierror|ConnectError|ConnectTimeout(Error)?|PoolTimeout|ClientConnectorError)$"
    r"|^aiohttp\.ConnectionTimeoutError$"
)
# The standard library has no such classes, so the traceback shows that it was still connecting.
_CONNECTING = {
    ("socket", "create_connection"),
    ("http.client", "connect"),
    ("asyncio.base_events", "create_connection"),
    ("asyncio.selector_events", "sock_connect"),
}


def is_unknown(error: BaseException, handled: BaseException | None = None) -> bool:
    """Whether the error is a timeout or the loss of a connection, or follows from one.

    `handled` is the exception that the step's caller was handling. It is the context of the step's own exceptions.
    """
    seen = {id(handled)} - {id(error)}
    pending: list[object] = [error]
    while pending:
        chain = _wrapped(pending.pop(), seen)
        if not any(map(_is_unconnected, chain)):
            if any(map(_is_interruption, chain)):
                return True
            pending += (member for each in chain for member in _members(each))
        pending += (each.__context__ for each in chain if not each.__suppress_context__)
    return False


def _wrapped(error: object, seen: set[int]) -> list[BaseException]:
    """The error and those that it wraps. They all describe one failure."""
    chain, pending = [], [error]
    while pending:
        if isinstance(each := pending.pop(), BaseException) and id(each) not in seen:
            seen.add(id(each))
            chain.append(each)
            pending += (each.__cause__, vars(each).get("reason"), *each.args)
    return chain


def _members(error: BaseException) -> tuple[BaseException, ...]:
    is_group = any(kind.__name__ == "BaseExceptionGroup" for kind in type(error).__mro__)
    return getattr(error, "exceptions", ()) if is_group else ()


def _is_interruption(error: BaseException) -> bool:
    if isinstance(error, MeshError):  # A signal or an answer that has not come leaves nothing in doubt.
        return error.code in ("step_timeout", "timeout")
    if isinstance(error, OSError) and error.errno in _LOST_NUMBERS:
        return True
    return _has_gateway_status(error) or any(_TIMEOUT.search(name) or _LOST.search(name) for name in _names(error))


def _has_gateway_status(error: BaseException) -> bool:
    """It reads no property, since that would run a stranger's code."""
    for holder in error, vars(error).get("response"):
        fields = getattr(holder, "__dict__", {})
        statuses = (fields.get(name) for name in ("status", "status_code", "code"))
        if any(isinstance(status, int) and status in _GATEWAY_STATUSES for status in statuses):
            return True
    return False


def _is_unconnected(error: BaseException) -> bool:
    frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
    is_connecting = any((each.f_globals.get("__name__"), each.f_code.co_name) in _CONNECTING for each in frames)
    return is_connecting or any(map(_UNCONNECTED.search, _names(error)))


def _names(error: BaseException) -> list[str]:
    """Its classes, each with its top-level package."""
    return [f"{kind.__module__.partition('.')[0]}.{kind.__name__}" for kind in type(error).__mro__]
