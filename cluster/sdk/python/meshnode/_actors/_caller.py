"""Who has sent a message."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Caller:
    """Who has sent the current message. Only the node sets it. A field that does not apply is None.

    if self.ctx.caller.claims.get("role") != "staff":
        raise MeshError("forbidden", f"{self.ctx.caller.user} may not refund")
    """

    name: str | None = None
    """The name of the credential."""
    user: str | None = None
    """The `user` of a token from `mesh.create_token`."""
    claims: dict[str, Any] = field(default_factory=dict)
    """The `claims` of such a token."""
    actor: str | None = None
    """The path of the actor that has sent it."""
    run: str | None = None
    """The id of the run that has sent it."""
