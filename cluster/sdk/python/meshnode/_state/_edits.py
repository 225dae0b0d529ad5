"""What each writer has done to the files, so that a writer which starts over does not append or count twice."""

from __future__ import annotations

import dataclasses
from collections.abc import Collection, Iterator
from typing import Any, NamedTuple

from ._tree import File, Steps

_EDITS_MAX = 1000
"""For each file. The oldest belong to writers that have finished."""


class Writer(set[str]):
    """The paths that a graph's node has changed. Two writers that share a name are executions of one node."""

    def __init__(self, names: Collection[str]) -> None:
        super().__init__()
        self.names = frozenset(names)


class Version(NamedTuple):
    """A file before a change."""

    file: File | None
    data: bytes | None
    """None if nobody has read it."""
    kept: int | None
    """Its size before the run's appends, or None if the run has done more than append."""


@dataclasses.dataclass
class Edit:
    """An append has a `piece`, and any other change has a `before`. One with neither cannot be taken back."""

    names: frozenset[str]
    before: Version | None = None
    piece: bytearray | None = None
    offset: int = 0

    def start_in(self, data: bytearray) -> int:
        """Where the piece is now, or -1. It moves if an earlier piece is taken back."""
        piece = self.piece or b""
        start = data.rfind(piece, 0, self.offset + len(piece))
        return data.find(piece) if start < 0 else start

    def cut_from(self, data: bytearray) -> bool:
        """False if the piece is gone."""
        if (start := self.start_in(data)) >= 0:
            del data[start : start + len(self.piece or b"")]
        return start >= 0


class Edits:
    """Those of one execution. A step keeps what it has written, since it does not execute again."""

    def __init__(self) -> None:
        self._by_path: dict[str, list[Edit]] = {}

    def first_to_replace(self, path: str, steps: Steps) -> Writer | None:
        """The writer of a change other than an append, unless the version before its changes is known."""
        if not steps or not isinstance(writer := steps[-1], Writer) or path.endswith("/"):
            return None
        return None if any(each.before for each in self._latest(path, writer.names)) else writer

    def note_version(self, path: str, names: frozenset[str], before: Version) -> None:
        for each in self._by_path.get(path, ()):
            each.before = None
        self._add(path, Edit(names, before))

    def note_append(self, path: str, steps: Steps, offset: int, piece: bytes) -> None:
        if not steps or not isinstance(writer := steps[-1], Writer):
            return
        last = next(self._latest(path, writer.names), None)
        if last is not None and last.piece is not None and last.offset + len(last.piece) == offset:
            last.piece += piece
        elif piece:
            self._add(path, Edit(writer.names, piece=bytearray(piece), offset=offset))

    def note_other(self, path: str, steps: Steps) -> None:
        """Notes a change, unless a writer makes it outside its steps."""
        around = [each for each in steps if isinstance(each, Writer)]
        if not (around and around[-1] is steps[-1]) and (around or path in self._by_path):
            edit = Edit(around[-1].names if around else frozenset())
            if self._by_path.get(path, [])[-1:] != [edit]:
                self._add(path, edit)

    def take(self, writer: Writer) -> Iterator[tuple[str, Edit]]:
        """Removes the writer's edits, and yields the newest first. A version that others have built on is left out."""
        for path, edits in self._by_path.items():
            is_last = True
            for index in reversed(range(len(edits))):
                edit = edits[index]
                if edit.names & writer.names and (edit.piece or (edit.before and is_last)):
                    yield path, edits.pop(index)
                else:
                    is_last = False

    def summary(self, path: str, writer: Writer, others: Collection[Writer], data: bytearray) -> dict[str, Any]:
        """What `restore` needs beside the file's content, for the writer and for those that may still start over."""
        edits, names = self._by_path.get(path, []), writer.names.union(*(each.names for each in others))
        own = [each for each in edits if each.names & writer.names]
        starts = ((each, each.start_in(data)) for each in edits if each.piece and each.names & names)
        pieces = [[sorted(each.names), start, len(each.piece or b"")] for each, start in starts if start >= 0]
        is_replaced = any(each.before for each in own) and all(each.before or each.piece for each in own)
        return {"pieces": pieces, "is_replaced": is_replaced}

    def restore(self, path: str, names: Collection[str], summary: Any, before: Version, data: bytearray) -> None:
        """A replay has changed the file from `before` to `data`."""
        listed = frozenset(names).union(*(piece[0] for piece in summary["pieces"]))
        self._by_path[path] = [each for each in self._by_path.get(path, ()) if not each.names & listed]
        if summary["is_replaced"]:
            self.note_version(path, frozenset(names), before)
        elif not summary["pieces"]:
            self.note_other(path, ())
        for writer, start, size in summary["pieces"]:
            self._add(path, Edit(frozenset(writer), piece=data[start : start + size], offset=start))

    def _latest(self, path: str, names: frozenset[str]) -> Iterator[Edit]:
        """The writer's own edits since anybody else's, the newest first."""
        for each in reversed(self._by_path.get(path, ())):
            if each.names != names or not (each.before or each.piece):
                return
            yield each

    def _add(self, path: str, edit: Edit) -> None:
        edits = self._by_path.setdefault(path, [])
        edits.append(edit)
        del edits[:-_EDITS_MAX]
