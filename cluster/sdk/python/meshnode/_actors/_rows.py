"""What one turn reads from and writes to one table."""

from __future__ import annotations

import copy
import inspect
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, NamedTuple

from .._errors import MeshError, TooLarge
from .._values import _json
from .._values._notes import note_of
from .._values._parts import SCALARS
from ._row_keys import KeyType, Parts, key_json, key_parts, row_name
from ._row_type import RowType
from ._unknown import UnknownKeys, origin_of
from ._versions import Versions

Frame = dict[str, Any]
Migrate = Callable[[Any, str | None], Any]


class TableSpec(NamedTuple):
    name: str
    title: str
    """With the name of its class."""
    key: KeyType
    value: RowType
    migrate: Migrate | None

    def contract(self) -> Frame:
        declared = {"name": self.name, "key": self.key.contract, "schema": self.value.schema}
        return declared | {"migrates": True} if self.migrate else declared


class _Handed(NamedTuple):
    """Values that the turn's code has, with the array of their JSON at the time when they equalled the rows."""

    rows: Sequence[Frame]
    values: list[Any]
    encoded: bytes | None


class _Foreign(NamedTuple):
    """A row that was read with keys that its type does not know, or with the mark of a newer version."""

    unknown: UnknownKeys | None
    newer_version: str | None


class Rows:
    def __init__(self, spec: TableSpec, versions: Versions, read: Callable[[Frame], Awaitable[Frame]]) -> None:
        self._spec, self._versions, self._read = spec, versions, read
        self.pending: dict[Parts, Frame] = {}
        """The turn's writes, as the answer has them."""
        self.postponement: MeshError | None = None
        """Why the turn has to wait for newer code, even if it has caught the error."""
        self._handed: list[_Handed] = []
        self._replaced_at: dict[Parts | int, int] = {}
        """The length of `_handed` when a key was last written, or the object with an id was."""
        self._foreign: dict[Parts | int, _Foreign] = {}
        """By the key, and by the id of the value."""

    def put(self, key: Parts, value: Any) -> None:
        data, note = self._spec.value.store(value)
        row = {"table": self._spec.name, "key": key_json(key), "value": data}
        version = self._versions.own
        if foreign := self._foreign.get(origin_of(value)) or self._foreign.get(key):
            row["value"], version = self._with_unknown(value, data, foreign), foreign.newer_version or version
        if version is not None:
            row["version"] = version
        if note:
            row["exact"] = note
        self.pending[key] = row
        self._replaced_at[key] = len(self._handed)
        if type(value) not in SCALARS:
            self._replaced_at[id(value)] = len(self._handed)
            self._handed.append(_Handed([row], [value], self._spec.value.encode_all([value])))

    def delete(self, key: Parts) -> None:
        self.pending[key] = {"table": self._spec.name, "key": key_json(key), "delete": True}
        self._replaced_at[key] = len(self._handed)
        self._foreign.pop(key, None)

    async def get(self, key: Parts) -> Any:
        if key not in self.pending:
            rows = (await self._read({"table": self._spec.name, "key": key_json(key)}))["rows"]
        if (own := self.pending.get(key)) is not None:  # Another task of the turn may have written it meanwhile.
            rows = [] if "delete" in own else [own]
        return self._values(rows)[0] if rows else None

    async def scan(self, query: Frame) -> list[tuple[Any, Any]]:
        """`query` is the `list` of a `read` frame."""
        request = {"table": self._spec.name, "list": query, "pending": list(self.pending.values())}
        rows: list[Frame] = []
        size = 0
        while query.get("limit") != 0:
            page = await self._read(request)
            rows += page["rows"]
            if size or page.get("more"):
                size += len(_json.encode(page["rows"]))
            if size > _json.VALUE_BYTES_MAX:
                problem = f"{self._spec.title}.list would return more than 16 MiB"
                raise TooLarge(problem, hint="give it a lower `limit`, and read on with `after` or `before`")
            if not page.get("more"):
                break
            query["before" if query.get("reverse") else "after"] = rows[-1]["key"]
            if "limit" in query:
                query["limit"] -= len(page["rows"])
        keys = self._spec.key.read_all([row["key"] for row in rows], self._spec.title)
        return list(zip(keys, self._values(rows), strict=True))

    def changed_row(self) -> str | None:
        """A row whose value the turn has changed in place, and has not put afterwards."""
        encode = self._spec.value.encode_all
        for position, (rows, values, encoded) in enumerate(self._handed):
            if encoded is None or encode(values) == encoded:
                continue
            for row, value, data in zip(rows, values, _json.decode(encoded), strict=True):
                if any(self._replaced_at.get(each, 0) > position for each in (key_parts(row["key"]), id(value))):
                    continue
                if (now := encode([value])) is None or _json.encode(_json.decode(now)) != _json.encode([data]):
                    return row_name(self._spec.title, row)
        return None

    def _values(self, rows: list[Frame]) -> list[Any]:
        kind, versions = self._spec.value, self._versions
        others = {row.get("version") for row in rows} - {versions.own}
        for row in (row for row in rows if row.get("version") in versions.foreign) if others else ():
            self.postponement = versions.postponement(row_name(self._spec.title, row), row["version"], "row")
            raise self.postponement
        if others and self._spec.migrate is not None:
            rows = [self._migrated(row, self._spec.migrate) for row in rows]
        stored = _json.encode([row["value"] for row in rows])
        if (values := kind.load_all(rows, stored)) is None:
            values = [self._load(row, "the stored data") for row in rows]
        has_newer = not others.isdisjoint(versions.newer)
        if kind.bare and not has_newer:  # Such a value has no defaults and no unknown keys.
            return values
        encoded = kind.encode_all(values)
        if encoded is not None and (encoded != stored or has_newer):
            for row, value, known in zip(rows, values, _json.decode(encoded), strict=True):
                self._refuse_drawn_default(row, known)
                self._note_foreign(row, value, known)
        self._handed.append(_Handed(rows, values, encoded))
        return values

    def _load(self, row: Frame, source: str) -> Any:
        try:
            return self._spec.value.load(row["value"], row.get("exact"))
        except ValueError as error:
            fix = "give the class a new `version`, and the Table a `migrate` that converts it"
            if row.get("version") in self._versions.newer:
                fix = f"deploy version {row['version']} again"
            raise ValueError(f"{source} of {row_name(self._spec.title, row)} does not fit: {error}; {fix}") from None

    def _migrated(self, row: Frame, migrate: Migrate) -> Frame:
        if (version := row.get("version")) in (self._versions.own, *self._versions.newer):
            return row
        what = f"`migrate` of {self._spec.title}"
        try:
            value = migrate(copy.deepcopy(row["value"]), version)
        except Exception as error:  # The message is not to blame, so a MeshError must not count as a refusal.
            place = f"{row_name(self._spec.title, row)} with from_version={version!r}"
            raise RuntimeError(f"`migrate` has failed for {place}: {type(error).__name__}: {error}") from error
        if value is None and row["value"] is not None:
            raise TypeError(f"{what} must return the new value, not None")
        data = _json.decode(_json.encode_result(value, None, f"the result of {what}", all_fields=True))
        migrated = {"key": row["key"], "value": data}
        if note := note_of(value) or _kept_note(row, data):
            migrated["exact"] = note
        self._load(migrated, f"what `migrate` made for from_version={version!r}")
        if problem := self._spec.value.missed_rename(data):
            fix = "move the value to its field, or remove the key in `migrate`"
            raise ValueError(f"what {what} has returned for from_version={version!r} has {problem}; {fix}")
        return migrated

    def _refuse_drawn_default(self, row: Frame, known: Any) -> None:
        """A state stores such a default with its next turn, but a read does not write a row."""
        if pointer := self._spec.value.drawn_default(row["value"], known):
            problem = f"{row_name(self._spec.title, row)} has no {pointer}, and each read would generate another one"
            fix = "make the default constant, or give the class a new `version` and the Table a `migrate=` that sets it"
            raise ValueError(f"{problem}; {fix}")

    def _note_foreign(self, row: Frame, value: Any, known: Any) -> None:
        unknown = None
        if known != row["value"]:
            unknown = UnknownKeys({"value": value}, {"value": known}, row, self._spec.value.what)
        version = row["version"] if row.get("version") in self._versions.newer else None
        if (foreign := _Foreign(unknown if unknown and unknown.names else None, version)) != (None, None):
            self._foreign[key_parts(row["key"])] = foreign
            if type(value) not in SCALARS:
                self._foreign[id(value)] = foreign

    def _with_unknown(self, value: Any, data: Any, foreign: _Foreign) -> Any:
        """The data with the unknown keys, except for those that the type reads as former names of its fields."""
        if (unknown := foreign.unknown) is None:
            return data
        # A new object replaces the row, unless it would drop what a newer version has stored.
        place, kind = "value" if foreign.newer_version or origin_of(value) in self._foreign else "new", self._spec.value

        def restored(names: set[str]) -> Any:
            unknown.restore({place: value}, whole := {place: copy.deepcopy(data)}, names)
            return whole[place]

        def read(each: Any) -> bytes | None:
            try:
                return kind.encode_all([kind.load(each, None)])
            except ValueError:
                return None

        return restored({name for name in unknown.names if read(restored({name})) == read(data)})


def _kept_note(row: Mapping[str, Any], data: Any) -> Any:
    """What still holds of a row's note once `migrate` has made this data. A field keeps its note under a new key."""
    old, note = row["value"], row.get("exact")
    if not note or data == old:
        return note
    if not (isinstance(old, dict) and isinstance(data, dict)):
        return None
    groups = []
    for inner, names in note.get("in", ()):
        moved = [old[name] for name in names if name in old and name not in data]
        kept = [key for key, each in data.items() if (key in names if key in old else each in moved)]
        groups.append([inner, [key for key in kept if key not in old or old[key] == data[key]]])
    return {"in": groups}


def check_migrate(migrate: Any) -> None:
    try:
        inspect.signature(migrate).bind(None, None)
        is_valid = not inspect.iscoroutinefunction(migrate)
    except (TypeError, ValueError):
        is_valid = False
    if not is_valid:
        raise TypeError("`migrate` of a Table is a plain `def` that takes (value, from_version)")
