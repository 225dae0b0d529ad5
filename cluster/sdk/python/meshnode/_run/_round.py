"""Fails a chat for the error of a tool that no model can make up for: a missing secret."""

from __future__ import annotations

from .._errors import MeshError
from ._order import Order


class Round:
    """The calls of one reply. The chat fails only after all have ended, since a retry cannot repeat a canceled one."""

    def __init__(self, order: Order | None, step: str) -> None:
        self.step = step
        """The key of the model's step."""
        self._order = order
        self._failure: MeshError | None = None
        self._ordered_failure: MeshError | None = None

    def note(self, error: Exception, *, is_ordered: bool) -> None:
        """Takes the error of a call."""
        if not isinstance(error, MeshError) or error.code != "secret_unavailable":
            return
        stem, _, number = self.step.rpartition("#")
        # A journal may show that the model got this error. The replay of a chat that went on must go on too.
        if self._is_new(f"{stem}#{int(number) + 1}"):
            self._failure = self._failure or error
            if is_ordered:
                self._ordered_failure = error

    def check_order(self, key: str) -> None:
        """Raises if the call with this key must not begin, because it works on the files of one that is still due."""
        if self._ordered_failure is not None and self._is_new(key):
            raise self._ordered_failure

    def check(self) -> None:
        if self._failure is not None:
            raise self._failure

    def _is_new(self, key: str) -> bool:
        return self._order is None or self._order.is_new(key)
