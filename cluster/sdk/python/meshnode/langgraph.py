"""A LangGraph checkpointer that keeps its threads in the mesh. It needs `pip install langgraph`."""

from __future__ import annotations

import asyncio
import base64
import builtins
import contextlib
import contextvars
import hashlib
import secrets
import weakref
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Iterable, Iterator, Sequence
from typing import Any, TypeVar

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    get_checkpoint_id,
    get_checkpoint_metadata,
)
from langgraph.checkpoint.serde.base import SerializerProtocol

from ._client._entries import Space
from ._errors import Conflict, NotFound
from ._langgraph._steps import GraphSteps, steps_of
from ._mesh._mesh import AgentMesh
from ._network._http import Transport
from ._recording import current_recorder
from ._run._context import current_context
from ._threads import LoopThread, block, block_iterating, on_loop, setting
from ._values import _json

__all__ = ["MeshSaver"]

T = TypeVar("T")
_CONCURRENCY = 16


class MeshSaver(BaseCheckpointSaver[str]):
    """Stores checkpoints in the mesh, for `invoke` and `ainvoke` alike.

        with MeshSaver(mesh, ask=True) as saver:
            graph = builder.compile(checkpointer=saver)

    Inside a run, a call of the graph continues from its last checkpoint after a crash.

    Below `PREFIX/THREAD/`, the key `c/NAMESPACE/ID` has a checkpoint without its values. The artifacts
    `v/NAMESPACE/...` have one version of a channel each, and `w/NAMESPACE/ID/...` the pending writes. If nodes take
    steps of a run, the artifact `steps` has the prefixes of their keys.
    """

    def __init__(
        self,
        mesh: AgentMesh | None = None,
        *,
        prefix: str = "langgraph",
        serde: SerializerProtocol | None = None,
        ask: bool | None = None,
        end_user: bool = False,
    ) -> None:
        """`mesh` says which nodes to use; by default they are found as `AgentMesh()` finds them.

        `ask` says whether an `interrupt` inside a run becomes a question. By default it does, unless the call names a
        thread and the calling file has a `Command(resume=...)`, `"__interrupt__"` or `.interrupts` of its own.
        With `end_user`, the run's user may answer these questions.
        """
        super().__init__(serde=serde)
        self.ask = ask
        self.end_user = end_user
        self._prefix = prefix + "/"
        # A client and a loop of its own, because LangGraph calls from any thread and any loop.
        self._mesh = AgentMesh()
        if mesh is not None:
            self._mesh._transport = Transport(lambda: mesh._transport.find())
        self._keys, self._artifacts = Space(self._mesh, "kv"), Space(self._mesh, "artifacts")
        self._thread = LoopThread("MeshSaver")
        # By thread, because LangGraph saves the writes of parallel nodes outside the run's context.
        self._steps: weakref.WeakValueDictionary[str, GraphSteps] = weakref.WeakValueDictionary()
        self._saving: weakref.WeakValueDictionary[str, asyncio.Lock] = weakref.WeakValueDictionary()

    def __enter__(self) -> MeshSaver:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self._thread.close(self._mesh.close)

    def get_next_version(self, current: str | int | float | None, channel: None = None) -> str:
        """The random part keeps two forks of a thread from sharing a version."""
        return f"{int(str(current or 0).partition('.')[0]) + 1:032}.{secrets.token_hex(8)}"

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return self._block(lambda: self._get(config))

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return await self._await(lambda: self._get(config))

    def list(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> Iterator[CheckpointTuple]:
        return block_iterating(self._thread.loop, lambda: self._list(config, filter, before, limit))

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        found = self._list(config, filter, before, limit)
        while (each := await self._await(lambda: anext(found, None))) is not None:
            yield each

    def put(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        return self._block(lambda: self._put(config, checkpoint, metadata, new_versions))

    async def aput(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        return await self._await(lambda: self._put(config, checkpoint, metadata, new_versions))

    def put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        self._block(lambda: self._put_writes(config, writes, task_id, task_path))

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        await self._await(lambda: self._put_writes(config, writes, task_id, task_path))

    def delete_thread(self, thread_id: str) -> None:
        self._block(lambda: self._delete(thread_id))

    async def adelete_thread(self, thread_id: str) -> None:
        await self._await(lambda: self._delete(thread_id))

    def _delete_soon(self, thread: str) -> None:
        """Deletes a thread in the background, unless the saver is closed first."""
        with contextlib.suppress(RuntimeError):
            loop = self._thread.loop
            contextvars.Context().run(asyncio.run_coroutine_threadsafe, self._delete(thread), loop)

    def _block(self, start: Callable[[], Awaitable[T]]) -> T:
        with setting(current_recorder, None):  # A replay reads the checkpoints, and does not write them again.
            return block(self._thread.loop, start)

    async def _await(self, start: Callable[[], Awaitable[T]]) -> T:
        with setting(current_recorder, None):
            return await on_loop(self._thread.loop, start)

    async def _put(
        self,
        config: RunnableConfig,
        checkpoint: Checkpoint,
        metadata: CheckpointMetadata,
        new_versions: ChannelVersions,
    ) -> RunnableConfig:
        thread, namespace = _place(config)
        await self._save_steps(thread)
        values = checkpoint["channel_values"]
        # The checkpoint is written last, so a reader never finds one without its values.
        await _each(
            ((name, version) for name, version in new_versions.items() if name in values),
            lambda new: self._artifacts.put(self._value_key(thread, namespace, *new), self._dump(values[new[0]])),
        )
        record = {
            "thread": thread,
            "namespace": namespace,
            "parent": get_checkpoint_id(config),
            "channels": builtins.list(values),
            "checkpoint": self._dump_text({**checkpoint, "channel_values": {}}),
            "metadata": self._dump_text(get_checkpoint_metadata(config, metadata)),
        }
        await self._keys.put(self._key(thread, "c", namespace) + _newest_first(checkpoint["id"]), _json.encode(record))
        return _config(thread, namespace, checkpoint["id"])

    async def _put_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str
    ) -> None:
        thread, namespace = _place(config)
        await self._save_steps(thread)
        prefix = self._key(thread, "w", namespace) + _digest(get_checkpoint_id(config)) + "/" + _digest(task_id)
        # A task's ordinary writes are one artifact, so a crash cannot leave half of them. The first one stays.
        groups: dict[int, builtins.list[Any]] = {}
        for position, (channel, value) in enumerate(writes):
            special = WRITES_IDX_MAP.get(channel, 0)
            write = [task_path, task_id, special or position, channel, self._dump_text(value)]
            if special:
                groups[special] = [write]
            else:
                groups.setdefault(0, []).append(write)
        for special, group in groups.items():
            with contextlib.suppress(Conflict):
                await self._artifacts.put(f"{prefix}/{special}", _json.encode(group), None if special else 0)

    async def _get(self, config: RunnableConfig) -> CheckpointTuple | None:
        thread, namespace = _place(config)
        async with contextlib.aclosing(
            self._list(_config(thread, namespace, get_checkpoint_id(config)), limit=1)
        ) as found:
            newest = await anext(found, None)
        if (context := current_context.get()) is not None:
            if _hook_failure is not None:
                raise RuntimeError(
                    f"with this version of LangGraph a graph would start over after a crash ({_hook_failure!r}); "
                    "run: pip install 'langgraph>=1.2.25,<1.4'"
                )
            steps = self._steps[thread] = steps_of(context)
            if newest is not None:
                stored = []
                with contextlib.suppress(NotFound):
                    stored = _json.decode((await self._artifacts.get(self._steps_key(thread))).value)
                steps.resume(context, stored)
        return newest

    async def _save_steps(self, thread: str) -> None:
        if (steps := self._steps.get(thread)) is not None and steps.prefixes:
            key = self._steps_key(thread)
            async with self._saving.setdefault(thread, asyncio.Lock()):
                if len(prefixes := sorted(steps.prefixes.copy())) > steps.saved.get(key, 0):
                    await self._artifacts.put(key, _json.encode(prefixes))
                    steps.saved[key] = len(prefixes)

    async def _list(
        self,
        config: RunnableConfig | None,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncGenerator[CheckpointTuple]:
        end = get_checkpoint_id(before) if before else None
        wanted = get_checkpoint_id(config) if config else None
        if limit is not None and limit <= 0:
            return
        async for row in self._rows(config, wanted, end, page=min(limit or 100, 100) if not filter else 100):
            id = _id_in(row["key"])
            if id != (wanted or id) or (end and id >= end) or not (entry := await self._keys.load(row)):
                continue
            record = _json.decode(entry.value)
            metadata = self._load_text(record["metadata"])
            if any(metadata.get(name) != value for name, value in (filter or {}).items()):
                continue
            yield await self._assemble(record, metadata)
            if limit is not None and (limit := limit - 1) == 0:
                return

    async def _rows(
        self, config: RunnableConfig | None, wanted: str | None, end: str | None, page: int
    ) -> AsyncGenerator[dict[str, Any]]:
        """Newest first."""
        if config and config["configurable"].get("checkpoint_ns") is not None:
            thread, namespace = _place(config)
            prefix = self._key(thread, "c", namespace)
            start = prefix + _newest_first(end) if end else ""
            async for row in self._keys.rows(prefix + (_newest_first(wanted) if wanted else ""), None, start, page):
                yield row
            return
        prefix = self._prefix + (_digest(_place(config)[0]) + "/" if config else "")
        for row in sorted(
            [row async for row in self._keys.rows(prefix)], key=lambda row: row["key"].rpartition("/")[2]
        ):
            yield row

    async def _assemble(self, record: dict[str, Any], metadata: CheckpointMetadata) -> CheckpointTuple:
        thread, namespace = record["thread"], record["namespace"]
        checkpoint: Checkpoint = self._load_text(record["checkpoint"])
        versions = checkpoint["channel_versions"]
        writes: builtins.list[Any] = []

        async def read_value(name: str) -> None:
            with contextlib.suppress(NotFound):
                entry = await self._artifacts.get(self._value_key(thread, namespace, name, versions[name]))
                checkpoint["channel_values"][name] = self._load(entry.value)

        async def read_writes(row: dict[str, Any]) -> None:
            if entry := await self._artifacts.load(row):
                writes.extend(_json.decode(entry.value))

        await _each((name for name in record["channels"] if name in versions), read_value)
        prefix = self._key(thread, "w", namespace) + _digest(checkpoint["id"]) + "/"
        await _each([row async for row in self._artifacts.rows(prefix)], read_writes)
        return CheckpointTuple(
            _config(thread, namespace, checkpoint["id"]),
            checkpoint,
            metadata,
            _config(thread, namespace, record["parent"]) if record["parent"] else None,
            [(task, channel, self._load_text(value)) for _, task, _, channel, value in sorted(writes)],
        )

    async def _delete(self, thread: str) -> None:
        for space in (self._keys, self._artifacts):
            await _each([row["key"] async for row in space.rows(f"{self._prefix}{_digest(thread)}/")], space.delete)

    def _key(self, thread: str, kind: str, namespace: str) -> str:
        return f"{self._prefix}{_digest(thread)}/{kind}/{_digest(namespace)}/"

    def _steps_key(self, thread: str) -> str:
        return f"{self._prefix}{_digest(thread)}/steps"

    def _value_key(self, thread: str, namespace: str, channel: str, version: object) -> str:
        return f"{self._key(thread, 'v', namespace)}{_digest(channel)}/{_digest(version)}"

    def _dump(self, value: Any) -> bytes:
        kind, data = self.serde.dumps_typed(value)
        return kind.encode() + b"\n" + data

    def _load(self, stored: bytes) -> Any:
        kind, _, data = stored.partition(b"\n")
        return self.serde.loads_typed((kind.decode(), data))

    def _dump_text(self, value: Any) -> str:
        return base64.b64encode(self._dump(value)).decode()

    def _load_text(self, text: str) -> Any:
        return self._load(base64.b64decode(text))


def _install_hooks() -> Exception | None:
    """Outside runs, the checkpointer also serves versions of LangGraph that lack what the hooks need."""
    try:
        from ._langgraph._hooks import install

        install(MeshSaver)
    except (ImportError, KeyError, AttributeError, TypeError) as error:
        return None if getattr(error, "name", None) == "langgraph.pregel" else error  # There are no graphs then.
    return None


_hook_failure = _install_hooks()


async def _each(items: Iterable[T], action: Callable[[T], Awaitable[object]]) -> None:
    pending = list(items)
    for start in range(0, len(pending), _CONCURRENCY):
        await asyncio.gather(*map(action, pending[start : start + _CONCURRENCY]))


def _place(config: RunnableConfig) -> tuple[str, str]:
    return str(config["configurable"]["thread_id"]), config["configurable"].get("checkpoint_ns") or ""


def _config(thread: str, namespace: str, id: str | None) -> RunnableConfig:
    return {"configurable": {"thread_id": thread, "checkpoint_ns": namespace, "checkpoint_id": id}}


def _digest(name: object) -> str:
    """Names may have any length and any character, and keys may not."""
    return hashlib.blake2b(str(name).encode(), digest_size=16).hexdigest()


def _newest_first(id: str) -> str:
    """Sorts in the opposite order of the ids."""
    return bytes(255 - byte for byte in id.encode()).hex() + "~"


def _id_in(key: str) -> str:
    return bytes(255 - byte for byte in bytes.fromhex(key.rpartition("/")[2][:-1])).decode()
