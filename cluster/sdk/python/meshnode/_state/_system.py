"""Gives the runs of one worker their files below `/state`."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import logging
import os
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, get_args

from .. import _threads
from .._network._http import Response, Transport
from . import _intercept
from ._files import Files, scope_query
from ._shared import SharedFiles
from ._tree import Tree, failure
from ._volume import NodeVolume, Volume, in_process

StateMode = Literal["auto", "shared", "global", "off"]
STATE_MODES: tuple[StateMode, ...] = get_args(StateMode)
#: Tells the node that the agent is an Asya actor.
ASYA_TAG = "x-asya"
_REQUEST_SECONDS = 300
log = logging.getLogger("meshnode")


def state_mode(given: str | None) -> StateMode:
    mode = given or os.environ.get("MESHNODE_STATE") or "auto"
    if mode not in STATE_MODES:
        raise ValueError(f"{'state' if given else 'MESHNODE_STATE'} is one of {', '.join(STATE_MODES)}, not {mode!r}")
    return mode


class _Sharing(Files):
    """File calls go to the shared files. The own ones remain for a journal from before the agent shared its files."""

    def __init__(self, transport: Transport, run: Mapping[str, Any], find: Callable[[], Volume | None]) -> None:
        super().__init__(transport, run)
        self._find = find
        self._tree: Tree | None = None

    @property
    def tree(self) -> Tree:
        with self.lock:
            if self._tree is None:
                self.check_is_open()
                volume = self._find()
                self._tree = self if volume is None else SharedFiles(volume, self)
            return self._tree

    @property
    def can_join_workspace(self) -> bool:
        return False

    def flush(self, step: set[str] | None = None) -> None:
        if isinstance(self._tree, SharedFiles):
            for file in self._tree.left_open(step):
                self._tree.store(file)

    def discard(self, step: set[str]) -> None:
        if isinstance(self._tree, SharedFiles):
            for file in self._tree.left_open(step):
                self._tree.forget(file)
            self._tree.reads.forget(step)


class FileSystem:
    def __init__(self, transport: Transport, mode: StateMode | None, *, may_share: bool = True) -> None:
        self._transport, self._mode, self._may_share = transport, state_mode(mode), may_share
        self._exits: contextlib.ExitStack | None = None
        # A file call blocks, and may do so on the worker's event loop.
        self._thread, self._requests = _threads.LoopThread("files"), transport.fork()
        self._has_warned = False

    def files(self, run: Mapping[str, Any], tags: Sequence[str]) -> Files:
        """For one execution of an agent with these tags."""
        if self._mode != "off" and self._exits is None:
            self._exits = contextlib.ExitStack()
            self._exits.enter_context(_intercept.installed())
        if self._may_share and (self._mode in ("shared", "global") or (self._mode == "auto" and ASYA_TAG in tags)):
            return _Sharing(self._transport, run, lambda: self._volume(run))
        files = Files(self._transport, run)
        files.is_off = self._mode == "off"
        return files

    def close(self) -> None:
        """Ends the patches, unless another worker needs them."""
        if self._exits is not None:
            self._exits.close()
        self._thread.close(self._disconnect)

    def _volume(self, run: Mapping[str, Any]) -> Volume | None:
        """None if the mesh cannot share files."""
        if run.get("workspace"):
            problem = "an agent with shared files cannot share its parent's workspace; remove 'workspace: true'"
            raise failure(errno.ENOTSUP, "", problem)
        is_global = self._mode == "global"
        if fake := in_process.get(self._transport.nodes[0].socket or ""):
            return fake(run["run"], is_global)
        scope = {} if is_global else {**scope_query(run), "run": None if run.get("ephemeral") else run["run"]}
        volume = NodeVolume(self._request, run["agent"], scope)
        try:
            volume.page("/", "", 1)
        except OSError as error:
            if error.errno not in (errno.EINVAL, errno.EEXIST):
                raise
            if self._mode != "auto":
                raise failure(errno.ENOTSUP, "", f"this mesh cannot share files: {error.strerror}") from error
            if not self._has_warned:
                log.warning("actors have only their own files below /state for now: %s", error.strerror)
            self._has_warned = True
            return None
        return volume

    def _request(self, *arguments: Any, **options: Any) -> Response:
        self._requests.has_connected = True
        return _threads.block(
            self._thread.loop, lambda: self._requests.request(*arguments, **options, timeout=_REQUEST_SECONDS)
        )

    async def _disconnect(self) -> None:
        others = asyncio.all_tasks() - {asyncio.current_task()}
        for task in others:
            task.cancel()
        await asyncio.gather(*others, return_exceptions=True)
        await self._requests.close()
