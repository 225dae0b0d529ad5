"""What waits for one of the fake node's actors: messages, delayed messages and timers."""

from __future__ import annotations

import math

from .._network._connection import Frame
from ._messages import Message

_SCHEDULE = ("every_ms", "cron")


class Mailbox:
    def __init__(self) -> None:
        self.messages: list[Message] = []
        self.delayed: list[Message] = []
        self.timers: dict[str, tuple[float, Frame]] = {}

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
            if not self._ticks(name):
                arrived.append(Message("timer", timer.get("body"), {"timer": name}, due=due))
        self.messages += sorted(arrived, key=lambda message: message.due)

    def change_timer(self, timer: Frame, now: float) -> None:
        name = timer["name"]
        if not timer.get("replace", True) and (name in self.timers or self._ticks(name)):
            return
        _, old = self.timers.pop(name, (0, {}))
        if not any(field in timer and timer[field] == old.get(field) for field in _SCHEDULE):
            for tick in self._ticks(name):
                self.messages.remove(tick)
        if "at_ms" in timer:
            self.timers[name] = (timer["at_ms"] / 1000, timer)
        elif not timer.get("cancel"):
            delay_ms = timer["after_ms"] if "after_ms" in timer else timer.get("every_ms", math.inf)  # No cron fires.
            self.timers[name] = (now + delay_ms / 1000, timer)

    def _ticks(self, name: str) -> list[Message]:
        return [message for message in self.messages if message.fields.get("timer") == name]
