"""What a run without a session has seen below `/state`. Its writes may replace only that."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from ._tree import Steps, parent

#: The base of a file whose content has differed between two executions. No stored file has it.
_CHANGED = "changed"


class Bases:
    """A replay would see newer files than the recorded steps have, so the next step that ends records each read."""

    def __init__(self) -> None:
        self._seen: dict[str, str] = {}
        """A file's digest, or "" if it was missing. Under `/` and its path, a directory's names, joined by `/`."""
        self._recorded: dict[str, Steps] = {}
        """The steps around the one that has recorded an entry. A replay may skip them, so they record it again."""

    def __contains__(self, path: str) -> bool:
        return path in self._seen

    def of(self, path: str) -> str | None:
        """None if the run has not looked at the file."""
        if path in self._seen:
            return self._seen[path]
        # Two runs may create the same directory.
        names = None if path.endswith("/") else self._seen.get("/" + parent(path))
        return None if names is None or path[len(parent(path)) :] in names.split("/") else ""

    def note(self, path: str, base: str) -> None:
        if (known := self._seen.setdefault(path, base)) != base:
            common = set(known.split("/")) & set(base.split("/"))
            self._seen[path] = "/".join(sorted(common)) if path.startswith("/") else _CHANGED

    def note_listing(self, directory: str, names: Iterable[str]) -> None:
        self._seen.setdefault("/" + directory, "/".join(sorted(names)))

    def unrecorded(self, around: Steps) -> dict[str, str]:
        """The entries for the record of a step inside these steps."""
        still_open = set(map(id, around))
        return {
            path: base
            for path, base in self._seen.items()
            if path not in self._recorded or not still_open.issuperset(map(id, self._recorded[path]))
        }

    def note_recorded(self, entries: Mapping[str, str], around: Steps) -> None:
        for path, base in entries.items():
            self.note(path, base)
            self._recorded[path] = around
