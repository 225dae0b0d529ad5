"""What waits for one of the fake node's actors: messages, delayed messages and timers."""

from __future__ import annotations

import time

from .._actors._timers import first_due
from .._network._connection import Frame
from ._messages import Message

_SCHEDULE = ("every_ms", "cron", "timezone")
_REPEATS_MAX = 20


class Mailbox:
    def __init__(self) -> None:
        self.messages: list[Message] = []
        self.delayed: list[Message] = []
        self.timers: dict[str, tuple[float, Frame]] = {}
        self.spinning: str | None = None
        """A timer that is set again and again by the real clock, so that it is always due."""
        self._overdue: dict[str, tuple[float, int]] = {}
        """The time of each timer that was due when it was set, and how often in a row it had that time."""

    def due_times(self) -> list[float]:
        return [*(due for due, _ in self.timers.values()), *(message.due for message in self.delayed)]

    def post(self, message: Message, now: float) -> None:
        self.fire(now)
        (self.delayed if message.due > now else self.messages).append(message)

    def fire(self, now: float) -> None:
        """Queues what is due, the earliest first."""
        arrived = [message for message in self.delayed if message.due <= now]
        self.delayed = [message for message in self.delayed if message.due > now]
        for name, (due, timer) in list(self.timers.items()):
            if due > now:
                continue
            del self.timers[name]
            if every := timer.get("every_ms", 0) / 1000:
                self.timers[name] = (due + every * ((now - due) // every + 1), timer)
            elif "cron" in timer:
                self.timers[name] = (first_due(timer, now), timer)
            if not self._ticks(name):
                arrived.append(Message("timer", timer.get("body"), {"timer": name}, due=due))
        self.messages += sorted(arrived, key=lambda message: message.due)

    def change_timer(self, timer: Frame, now: float) -> None:
        name = timer["name"]
        if not timer.get("replace", True) and (name in self.timers or self._ticks(name)):
            return
        _, old = self.timers.pop(name, (0, {}))
        schedule = [timer.get(field) for field in _SCHEDULE]
        if not any(schedule) or schedule != [old.get(field) for field in _SCHEDULE]:
            for tick in self._ticks(name):
                self.messages.remove(tick)
        if "at_ms" in timer:
            self._set_dated(name, timer["at_ms"] / 1000, timer, now)
        elif not timer.get("cancel"):
            self.timers[name] = (first_due(timer, now), timer)

    def listed(self) -> list[Frame]:
        """The timers, as a `rows` frame has them."""
        return [
            {"name": name, "due_ms": round(due * 1000), **{each: timer[each] for each in _SCHEDULE if each in timer}}
            for name, (due, timer) in self.timers.items()
        ]

    def end_life(self) -> None:
        """Removes the timers with their ticks. Other messages reach the next life."""
        self.timers.clear()
        self.messages = [message for message in self.messages if message.kind != "timer"]

    def _set_dated(self, name: str, due: float, timer: Frame, now: float) -> None:
        last, count = self._overdue.pop(name, (0, 0))
        if time.time() < due <= now:
            self._overdue[name] = (due, count + 1 if due - last < 1 else 1)
        if self._overdue.get(name, (0, 0))[1] >= _REPEATS_MAX:
            self.spinning = name
        else:
            self.timers[name] = (due, timer)

    def _ticks(self, name: str) -> list[Message]:
        return [message for message in self.messages if message.fields.get("timer") == name]
