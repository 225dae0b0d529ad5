"""Records what an exception carries, such as an HTTP response. Parts without a JSON form are left out."""

from __future__ import annotations

import contextlib
import re
import types
from collections.abc import Callable, Mapping
from typing import Any, NoReturn

from multidict import CIMultiDict, CIMultiDictProxy

from .._errors import InvalidOutput
from . import _json
from ._typed import Packer, Unpackable, Unpacker, attributes_of

_BYTES_MAX = 256 << 10
_PARTS_MAX = 10_000
_DEPTH_MAX = 6
_HINT = "catch the exception inside the step's function, and return or raise the data that you need"
CREDENTIAL = re.compile(r"authoriz|(^|_)auth$|api.?key|token$|secret|passw|credential|cookie|userinfo|dsn", re.I)


class Unrecorded:
    """Stands for a part that was left out. Any use of it raises an error with the fix."""

    def __init__(self, name: str, whole: str = "a step's exception", hint: str = _HINT) -> None:
        self._name, self._whole, self._hint = name, whole, hint

    def __repr__(self) -> str:
        return f"<unrecorded {self._name}>"

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        self._refuse()

    def _refuse(self, *_: object) -> NoReturn:
        raise InvalidOutput(
            f"'{self._name}' of {self._whole} was not recorded, so a replay cannot use it",
            hint=self._hint,
        )

    __bool__ = __call__ = __eq__ = __getitem__ = __iter__ = __len__ = __str__ = _refuse
    __hash__ = object.__hash__


class AttributePacker(Packer):
    """Also takes objects of any Python class, without what looks like a credential in them."""

    def __init__(self, record: Callable[[Exception], Any]) -> None:
        self._record = record
        self._parts_left = self._depth = 0

    def attribute(self, name: str, value: Any) -> Any:
        self._parts_left = _PARTS_MAX
        with contextlib.suppress(ValueError):
            if len(_json.encode(packed := self.part(name, value))) <= _BYTES_MAX and self._parts_left >= 0:
                return packed
        return _left_out(name)

    def part(self, name: object, value: Any) -> Any:
        self._parts_left -= 1
        is_credential = self._depth and isinstance(name, str) and CREDENTIAL.search(name) and value is not None
        if self._parts_left >= 0 and not is_credential:
            with contextlib.suppress(Exception):
                return self.pack(value)
        return _left_out(name)

    def name(self, kind: type) -> Any:
        """None for a class that is local to a function. Its instances come back as namespaces."""
        with contextlib.suppress(Unpackable):
            return super().name(CIMultiDict if kind is CIMultiDictProxy else kind)  # The headers of aiohttp.
        return None

    def form(self, value: Any) -> tuple[str, Any]:
        if isinstance(value, Exception):
            return "exception", self._record(value)
        if type(value).__module__ in ("builtins", "collections"):
            return super().form(value)
        if self._depth >= _DEPTH_MAX:
            return super().other(value)
        self._depth += 1
        try:
            return self._request(value) if _is_request(value) else super().form(value)
        finally:
            self._depth -= 1

    def other(self, value: Any) -> tuple[str, Any]:
        kind = type(value)
        # The copy of an object with a finalizer would release something that it does not own.
        if hasattr(kind, "__del__"):
            return super().other(value)
        if isinstance(value, Mapping):
            pairs = ((str(key) if isinstance(key, str) else key, item) for key, item in value.items())
            return "mapping", [[[self.pack(key), self.part(key, item)] for key, item in pairs], None]
        object.__new__(kind)  # Fails for a class whose state is not in its attributes.
        return "object", self.parts(attributes_of(value))

    def _request(self, request: Any) -> tuple[str, Any]:
        """Its headers and its body may hold credentials under any name."""
        kept = {name: getattr(request, name) for name in ("method", "url", "real_url") if hasattr(request, name)}
        return "object", {
            **{name: _left_out(name) for name in (*attributes_of(request), "headers")},
            **self.parts(kept),
        }


class AttributeUnpacker(Unpacker):
    def __init__(self, rebuild: Callable[[Any], Exception]) -> None:
        self._rebuild = rebuild

    def build(self, form: str, name: Any, value: Any) -> Any:
        if form == "unrecorded":
            return Unrecorded(value)
        if form == "exception":
            return self._rebuild(value)
        if form == "mapping":
            value = [[pair for pair in value[0] if not is_left_out(pair[1]) or name == "builtins:dict"], value[1]]
        with contextlib.suppress(Exception):
            return super().build(form, name, value)
        if form == "mapping":
            return dict(self.unpack(value[0]))
        if form in ("object", "model"):
            return types.SimpleNamespace(**self.parts(value if form == "object" else value[0]))
        return Unrecorded(name or "a value of a local class")


def is_left_out(packed: Any) -> bool:
    return isinstance(packed, dict) and packed.get("$") == "unrecorded"


def _is_request(value: Any) -> bool:
    is_response = hasattr(value, "status") or hasattr(value, "status_code")
    return not is_response and all(hasattr(value, name) for name in ("method", "url", "headers"))


def _left_out(name: object) -> dict[str, Any]:
    return {"$": "unrecorded", "class": None, "value": str(name)}
