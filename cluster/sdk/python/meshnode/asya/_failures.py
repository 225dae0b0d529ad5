"""Converts between the mesh's errors and Asya's `status.error`."""

from __future__ import annotations

from typing import Any

from .._errors import HandlerError, MeshError, MeshTimeout, from_wire
from .._values import _exceptions
from ._envelope import Envelope


def handler_error(error: Exception) -> HandlerError:
    """Keeps the names of the exception's classes, so that a replay matches the same rules without the classes."""
    if type(error).__module__ == "tenacity" and isinstance(error.__cause__, Exception):
        error = error.__cause__  # Rules and `except` clauses mean the error of the last try.
    described = _exceptions.describe(error)
    return HandlerError(described["message"], details=described["details"])


def status_error(error: MeshError) -> dict[str, Any]:
    kind, bases = error.details.get("type", type(error).__name__), error.details.get("mro", ["Exception"])
    if isinstance(error, MeshTimeout):
        kind, bases = "TimeoutError", ["asyncio.exceptions.TimeoutError", "Exception"]
    origin: dict[str, Any] = {name: error.details[name] for name in ("traceback", "node") if name in error.details}
    return {"code": error.code, "message": error.message, "hint": error.hint, "type": kind, "mro": bases, **origin}


def failed(envelope: Envelope, error: MeshError) -> Envelope:
    return envelope.ended(phase="failed", error=status_error(error))


def raise_first_failure(envelopes: list[Envelope]) -> None:
    for envelope in envelopes:
        if envelope.failed:
            error = envelope.status["error"]
            details = {name: error[name] for name in ("type", "mro", "traceback", "node") if name in error}
            raise from_wire({**error, "details": {**details, "actor": envelope.status.get("actor")}})
