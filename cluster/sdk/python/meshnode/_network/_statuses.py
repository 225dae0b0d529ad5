"""What the status of a failed request means."""

from __future__ import annotations

from .._errors import MeshError, from_actor, from_wire
from .._values import _json
from ._address import Address


class Busy(Exception):
    """Another node, or a later attempt, may succeed."""

    def __init__(self, error: MeshError, was_refused: bool) -> None:
        self.error, self.was_refused = error, was_refused


def failure(node: Address, status: int, content: bytes) -> MeshError | Busy:
    try:
        problem = dict(_json.decode(content)["error"])
    except (ValueError, KeyError, TypeError):
        problem = {"code": "mesh_error", "message": f"{node} answered {status}: {content[:200]!r}"}
        if status == 413:
            problem["hint"] = "a proxy limits the size of a request; in nginx, raise client_max_body_size"
    accepted = problem.get("accepted")
    if status == 401 and node.awaits_token:
        return Busy(from_wire(problem), was_refused=True)
    is_busy = status == 429 and accepted != "yes" and problem.get("code") != "budget_exceeded"
    # A proxy answers 502 for a node that has died.
    is_down = status in (503, 504) or (status == 502 and not accepted)
    if is_busy or is_down:
        return Busy(from_wire(problem), was_refused=accepted == "no")
    if status == 422 and accepted == "yes":
        error = from_actor(problem)
        error._is_refusal = True
    else:
        error = from_wire(problem)
    error._accepted, error._has_failed = accepted, accepted == "yes" and status in (422, 429, 502)
    return error
