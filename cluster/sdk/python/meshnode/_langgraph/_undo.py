"""Shows a LangGraph its past, so that one finished node is executed again and names its undo functions."""

from __future__ import annotations

from typing import Any, TypedDict

from langgraph.checkpoint.base import BaseCheckpointSaver, CheckpointTuple

from .._threads import invoke
from ._questions import RESUME


class Route(TypedDict):
    """The way to one execution of a node."""

    thread: str
    checkpoints: dict[str, str]
    """By namespace, the checkpoints from which its graph and the graphs around that have started it."""
    tasks: list[str]
    """The ids of its task and of the tasks around that."""


class PastSaver(BaseCheckpointSaver[str]):
    """The route's checkpoints are the newest, and its tasks have not ended. Nothing is written."""

    def __init__(self, saver: BaseCheckpointSaver[str], route: Route) -> None:
        super().__init__(serde=saver.serde)
        self._saver, self._route = saver, route

    def get_next_version(self, current: Any, channel: None = None) -> str:
        return self._saver.get_next_version(current, channel)

    def get_tuple(self, config: Any) -> CheckpointTuple | None:
        place = config["configurable"]
        id = place.get("checkpoint_id") or self._route["checkpoints"].get(place.get("checkpoint_ns") or "")
        if (found := self._saver.get_tuple({"configurable": {**place, "checkpoint_id": id}})) is None:
            return None
        writes, repeated = found.pending_writes or [], self._route["tasks"]
        return found._replace(pending_writes=[each for each in writes if each[0] not in repeated or each[1] == RESUME])

    async def aget_tuple(self, config: Any) -> Any:
        return await invoke(self.get_tuple, config)

    def put(self, config: Any, *_: Any, **__: Any) -> Any:
        return config

    async def aput(self, config: Any, *_: Any, **__: Any) -> Any:
        return config

    def put_writes(self, *_: Any, **__: Any) -> None:
        pass

    async def aput_writes(self, *_: Any, **__: Any) -> None:
        pass
