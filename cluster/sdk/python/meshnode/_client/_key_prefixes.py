"""What nodes suggest as the start of the client's own idempotency keys, which saves round trips between them."""

from collections.abc import Mapping
from urllib.parse import quote

_LENGTH_MAX = 96  # A key has at most 128 characters, of which 32 are random.


class KeyPrefixes:
    def __init__(self) -> None:
        self._latest: dict[str, tuple[str, str | None]] = {}

    def note(self, agent: str, headers: Mapping[str, str]) -> None:
        self._latest[agent] = headers.get("Meshnode-Key-Prefix", ""), headers.get("Meshnode-Session-Key-Prefix")

    def of(self, agent: str, session: str | None) -> str:
        plain, of_sessions = self._latest.get(agent, ("", None))
        if of_sessions is None or not isinstance(session, str):
            return plain
        prefix = f"{of_sessions}{quote(session, safe='', errors='replace')}/"
        return prefix if len(prefix) <= _LENGTH_MAX else plain
