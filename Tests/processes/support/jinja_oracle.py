"""The real Jinja2, changed only where the manual says that templates differ from it."""

import functools
import json
import operator
import re
import warnings
from collections.abc import Callable
from typing import Any

import jinja2
from jinja2 import filters

TEXT_METHODS = ("upper", "lower", "strip", "split", "join", "replace", "startswith", "endswith")
MAPPING_METHODS = ("items", "keys", "values", "get")
# Where Jinja fails with these, a template may go on: missing values count as empty, and `unique` takes any items.
TOLERATED = re.compile(
    r"'NoneType' (object is not (iterable|reversible|subscriptable)|is not iterable|has no len)"
    r"|requires string as left operand, not (NoneType|\w*Undefined)|unhashable type: '(list|dict|Given)'"
    r"|argument must be iterable|the inline if-expression"
)


class Given(dict[str, Any]):
    """A mapping of the input. `tojson` keeps its order, and sorts only those that a template writes."""


class Undefined(jinja2.ChainableUndefined):
    """Its members are empty. It still equals the value of an `if` without `else`."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, jinja2.Undefined)

    def __hash__(self) -> int:
        return hash(jinja2.Undefined())


def is_missing(value: Any) -> bool:
    return value is None or isinstance(value, jinja2.Undefined)


def text(value: Any) -> str:
    """The methods of strings also take a number."""
    if not isinstance(value, str | int | float):
        raise TypeError("not a string")
    return str(value)


def spelled(mapping: dict[Any, Any], key: Any) -> Any:
    """An integer and the key that spells it find each other."""
    if isinstance(key, list | dict) or key in mapping:
        return key
    if type(key) is int:
        return str(key)
    return int(key) if isinstance(key, str) and re.fullmatch(r"0|-?[1-9][0-9]*", key) else key


def call(subject: Any, name: str, *arguments: Any) -> Any:
    if name in MAPPING_METHODS:
        mapping = {} if is_missing(subject) else subject
        if name == "get":
            return mapping.get(spelled(mapping, arguments[0]), *arguments[1:])
        return list(getattr(mapping, name)())
    method = getattr("" if is_missing(subject) else text(subject), name)
    if name == "join":
        return method(map(text, arguments[0] if arguments[0] is not None else []))
    if name.endswith("with") and isinstance(arguments[0], list | tuple):
        return method(tuple(map(text, arguments[0])))
    return method(*(None if each is None and name == "split" else text(each) for each in arguments))


def exported(value: Any) -> Any:
    if isinstance(value, list | tuple):
        return [exported(each) for each in value]
    if not isinstance(value, dict):
        return None if is_missing(value) else value
    members = {key if isinstance(key, str) else json.dumps(key): exported(each) for key, each in value.items()}
    return Given(members if isinstance(value, Given) else sorted(members.items()))


def listed(function: Callable[..., Any]) -> Callable[..., Any]:
    """A result is a list, where Jinja has an iterator."""

    @functools.wraps(function)
    def wrapper(*arguments: Any, **named: Any) -> Any:
        result = function(*arguments, **named)
        return result if isinstance(result, str) else list(result)

    return wrapper


class Environment(jinja2.Environment):
    def getattr(self, obj: Any, attribute: str) -> Any:
        if attribute in TEXT_METHODS + MAPPING_METHODS:
            return functools.partial(call, obj, attribute)
        return self.getitem(obj, attribute)

    def getitem(self, obj: Any, argument: Any) -> Any:
        if isinstance(obj, jinja2.Undefined):
            return obj
        return super().getitem(obj, spelled(obj, argument) if isinstance(obj, dict) else argument)


# The optimizer would evaluate constants by other code.
JINJA = Environment(optimized=False, undefined=Undefined)
JINJA.globals["range"] = lambda *bounds: list(range(*bounds))
JINJA.filters.update({name: listed(JINJA.filters[name]) for name in ("map", "unique", "reverse")})
JINJA.filters.update(
    items=lambda value: list(filters.do_items({} if value is None else value)),
    # These take any value as its text, as the other filters of strings do.
    indent=lambda value, *rest, **named: filters.do_indent(str(value), *rest, **named),
    truncate=lambda value, length=255, killwords=False, end="...", leeway=None: filters.do_truncate(
        JINJA, str(value), length, killwords, text(end), leeway
    ),
    # Nothing escapes HTML.
    safe=str,
    tojson=lambda value, indent=None: json.dumps(exported(value), indent=indent, ensure_ascii=False),
    # A missing number takes the default.
    int=lambda value, default=0: filters.do_int(None if is_missing(value) else value, default),
    float=lambda value, default=0.0: filters.do_float(None if is_missing(value) else value, default),
    # As before Python 3.12, which compensates the rounding of a sum.
    sum=lambda items, attribute=None: functools.reduce(
        operator.add, map(filters.make_attrgetter(JINJA, attribute), items), 0
    ),
    # As since Python 3.12, which takes any value for `reverse`.
    sort=lambda items, reverse=False, *rest, **named: filters.do_sort(JINJA, items, bool(reverse), *rest, **named),
    combine=lambda first, second: Given(sorted((exported(first) | exported(second)).items())),
)


def rendered(source: str, variables: dict[str, Any]) -> str | Exception:
    """A syntax error is raised, and any other is returned."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        template = JINJA.from_string(source)
        try:
            return template.render(json.loads(json.dumps(variables), object_pairs_hook=Given))
        except Exception as error:
            return error
