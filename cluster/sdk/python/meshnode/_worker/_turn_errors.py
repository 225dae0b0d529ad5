"""Tells a refusal from a fault, and describes either to the node."""

from __future__ import annotations

import traceback
from typing import Any

from .._actors._awaited import await_hint
from .._actors._reads import WriteInRead
from .._errors import InvalidInput, InvalidOutput, MeshError
from .._notices import log
from .._values import _exceptions, _json

_DETAILS_BYTES_MAX = 16 << 10
_PACKAGE = __name__.partition(".")[0]


class Refusal(MeshError):
    """The SDK refuses a message on behalf of the class, since another attempt could not succeed."""


def is_refusal(error: BaseException) -> bool:
    """Whether the handler's own code has made this MeshError. One that the SDK raised first is a fault."""
    if isinstance(error, Refusal | WriteInRead):
        return True
    if not isinstance(error, MeshError):
        return False
    *_, (origin, _line) = traceback.walk_tb(error.__traceback__)
    return str(origin.f_globals.get("__name__")).partition(".")[0] != _PACKAGE


def turn_error(error: Exception) -> dict[str, Any]:
    """The `error` of an answer. Callers get its details, so the traceback stays in the worker's log."""
    if not isinstance(error, MeshError):
        described = _exceptions.describe(error)
        if hint := await_hint(error):
            described["hint"] = hint
        return described | {"details": {"type": described["details"]["type"]}}
    # The constructor of a subclass may have set only some attributes.
    bare = MeshError(error.code, getattr(error, "message", "") or "", hint=_text(getattr(error, "hint", None)))
    described = _exceptions.describe(bare)
    details = _sendable(getattr(error, "details", None) or {})
    if is_refusal(error):
        return described | {"details": details, "final": True}
    if isinstance(error, InvalidInput | InvalidOutput) and error.hint:  # A node replaces the hint of a fault.
        described["message"] += f"; {error.hint}"
    return described | {"details": {name: each for name, each in details.items() if name not in ("traceback", "mro")}}


def described_error(error: BaseException) -> dict[str, Any]:
    """The protocol's `error`, without details or a hint that a frame cannot carry."""
    if not isinstance(error, MeshError):
        return _exceptions.describe(error)
    try:
        described = _exceptions.describe(error)
        _json.encode_lossy({"answer": {"error": described}}, "the error", InvalidOutput)
    except Exception as cause:
        log.warning("the details of a %s were not sent: %s", type(error).__name__, cause)
        return _exceptions.describe(MeshError(error.code, getattr(error, "message", "")))
    return described


def _text(hint: object) -> str | None:
    return None if hint is None else str(hint)


def _sendable(details: Any) -> dict[str, Any]:
    try:
        data = _json.encode(dict(details))
        decoded: dict[str, Any] = _json.decode(data)
    except (TypeError, ValueError):
        return {"note": "the details were dropped, since they are not a JSON object"}
    if len(data) > _DETAILS_BYTES_MAX:
        return {"note": f"the details were dropped, since they have {len(data)} bytes, and the limit is 16 KiB"}
    return decoded
