"""What a node accepts in the answer of a turn. A check here raises at the handler's own line."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import quote, unquote_to_bytes
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from .._values import _json
from ._cron import check_cron

_DELAY_MS_MAX = 366 * 86_400_000
_MESSAGES_MAX = 1023
_TIMERS_MAX = 256
_STARTS_MAX = 256
_CALLBACK_BYTES_MAX = 64 << 10
_KEY_BYTES_MAX = 1024
_ROW_KEY_BYTES_MAX = 512
_SURROGATE = re.compile("[\ud800-\udfff]")
_PATH_WITHOUT_ESCAPES = re.compile(r"(/[A-Za-z0-9_.~-]{1,128}){1,8}")
_CONTROL = re.compile("[\x00-\x1f]")


def check_key(key: str) -> None:
    _check_size(key, "a key of the state", _KEY_BYTES_MAX)


def check_row_key(parts: Sequence[int | str], what: str) -> None:
    size = 0
    for part in parts:
        if isinstance(part, str):
            size += _check_size(part, what, _ROW_KEY_BYTES_MAX)
        elif abs(part) < 1 << 53:
            size += 8
        else:
            raise ValueError(f"{what} must lie within 2^53; use a string for a larger number")
    if size > _ROW_KEY_BYTES_MAX:
        raise ValueError(f"{what} has {size} bytes, and the limit is {_ROW_KEY_BYTES_MAX}: {parts!r:.80}")


def check_event(name: Any) -> None:
    if not _text(name, "the name of an event", 128):
        raise ValueError("the name of an event must not be empty")


def check_recipient(to: Any) -> None:
    _canonical(_text(to, "the path of a message", 1024))


def check_message(message: Mapping[str, Any], position: int) -> None:
    """`position` counts the turn's messages from 1."""
    what = f"the message to {message['to']}"
    if position > _MESSAGES_MAX:
        raise ValueError(f"a turn can send at most {_MESSAGES_MAX} messages; send the rest from a timer's turn")
    _text(message.get("ref", ""), f"the ref of {what}", 64)
    if _text(message.get("priority", "normal"), f"the priority of {what}", 16) not in ("high", "normal", "low"):
        raise ValueError(f"the priority of {what} must be 'high', 'normal' or 'low', not {message['priority']!r}")
    if message.get("after_ms", 0) > _DELAY_MS_MAX:
        raise ValueError(f"`after` of {what} must be at most 366 days; for a later time, set a timer with `at`")
    if not 1 <= message.get("expires_ms", 1) <= _DELAY_MS_MAX:
        raise ValueError(f"`expires` of {what} must be above 0, and at most 366 days")


def check_timer(timer: Mapping[str, Any], position: int) -> None:
    """`position` counts the turn's changes of timers from 1."""
    if not (name := _text(timer.get("name"), "the name of a timer", 128)):
        raise ValueError("the name of a timer must not be empty")
    what = f"the timer {name!r}"
    if position > _TIMERS_MAX:
        raise ValueError(f"a turn can set or cancel at most {_TIMERS_MAX} timers; change the rest in another turn")
    if timer.get("after_ms", 0) > _DELAY_MS_MAX:
        raise ValueError(f"`after` of {what} must be at most 366 days; use `at` for a later time")
    if timer.get("at_ms", 0) < 0:
        raise ValueError(f"`at` of {what} must not be before 1970")
    if not 1000 <= timer.get("every_ms", 1000) <= _DELAY_MS_MAX:
        raise ValueError(f"`every` of {what} must be from 1 second to 366 days")
    if "cron" in timer:
        cron = _text(timer["cron"], f"`cron` of {what}", 255)
        try:
            check_cron(cron)
        except ValueError as error:
            raise ValueError(f"`cron` of {what} is invalid: {error}") from None
    if "timezone" in timer:
        if "cron" not in timer:
            raise ValueError(f"{what} has a timezone without cron")
        try:
            ZoneInfo(zone := _text(timer["timezone"], f"`timezone` of {what}", 64))
        except (ZoneInfoNotFoundError, IsADirectoryError):
            fix = "give a name such as 'Europe/Berlin', and install tzdata if this machine has no zones"
            raise ValueError(f"`timezone` of {what} is unknown: {zone!r}; {fix}") from None


def check_start(start: Mapping[str, Any], position: int) -> None:
    """`position` counts the turn's runs from 1."""
    if position > _STARTS_MAX:
        raise ValueError(f"a turn can start at most {_STARTS_MAX} runs; start the rest from a timer's turn")
    if not isinstance(session := start.get("session", "none"), str) or not session:
        raise TypeError(f"a session is a string that is not empty, not {session!r:.80}")
    if not _text(start.get("user", "none"), "the user of a run", 256):
        raise ValueError("the user of a run must not be empty")


def check_callback(call: Mapping[str, Any], what: str) -> None:
    if (size := len(_json.encode(call))) > _CALLBACK_BYTES_MAX:
        raise ValueError(f"the call for {what} has {size} bytes, and the limit is 64 KiB; keep its data in the state")


def check_path(path: str) -> str:
    """The path as a node spells it."""
    if not isinstance(path, str) or not path.startswith("/"):
        raise ValueError(f"the path of an actor starts with '/'; {path!r} does not")
    return _canonical(path)


def _canonical(path: str) -> str:
    if type(path) is str and len(path) <= 512 and _PATH_WITHOUT_ESCAPES.fullmatch(path):
        return path
    segments = [quote(unquote_to_bytes(each), safe="") for each in path.removeprefix("/").split("/")]
    if re.search("%(?![0-9A-Fa-f]{2})", path):
        problem = "it has a % without two hexadecimal digits; encode each id with urllib.parse.quote(id, safe='')"
    elif not all(segments):
        problem = "it has an empty segment"
    elif len(segments) > 8:
        problem = "it has more than 8 segments"
    elif max(map(len, segments)) > 128 or sum(len(each) + 1 for each in segments) > 512:
        problem = "percent-encoded, a segment has at most 128 bytes, and a path 512; use a digest of a long id"
    else:
        return "/" + "/".join(segments)
    raise ValueError(f"{path!r:.600} is not the path of an actor: {problem}")


def _text(value: Any, what: str, bytes_max: int) -> str:
    """The string that the node would get. A UUID or the member of an enum becomes one."""
    text = value if isinstance(value, str) else _json.decode(_json.encode_input(value, what))
    if not isinstance(text, str):
        raise TypeError(f"{what} is a string, not {type(value).__name__}")
    _check_size(text, what, bytes_max)
    if _CONTROL.search(text):
        raise ValueError(f"{what} must not have control characters, and {text!r} does")
    return text


def _check_size(text: str, what: str, bytes_max: int) -> int:
    if _SURROGATE.search(text):
        raise ValueError(f"{what} must be valid Unicode, and {text[:80]!r} has half of a surrogate pair")
    if (size := len(text.encode())) > bytes_max:
        raise ValueError(f"{what} has {size} bytes, and the limit is {bytes_max}: {text[:80]!r}")
    return size
