"""Reads annotations that may name what is not defined yet, or only for type checkers, as Python 3.14 allows."""

import inspect
import sys
from collections.abc import Callable
from typing import Any

_OPTIONS: dict[str, Any] = {}

if sys.version_info >= (3, 14):
    from annotationlib import Format, get_annotations

    _OPTIONS["annotation_format"] = Format.FORWARDREF

    def annotations_of(owner: Any) -> dict[str, Any]:
        return get_annotations(owner, format=Format.FORWARDREF)

else:

    def annotations_of(owner: Any) -> dict[str, Any]:
        return inspect.get_annotations(owner)


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    return inspect.signature(function, **_OPTIONS)
