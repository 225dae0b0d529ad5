"""The files below /state that actors share, and the patches of `open` and `os`."""

import asyncio
import builtins
import concurrent.futures
import io
import os
import shutil
import threading
from pathlib import Path
from typing import Any

import pytest

from file_calls import exercise
from meshnode import AgentMesh, Context, HandlerError, asya
from meshnode.testing import FakeNode


async def test_calls_behave_as_on_a_disk(mesh: AgentMesh, tmp_path: Path) -> None:
    seen = []

    def both(_: dict[str, Any]) -> None:
        seen.extend([exercise(tmp_path), exercise(Path("/state"))])

    asya.serve(mesh, both)
    async with FakeNode(mesh):
        await mesh.call("both", {})
    # As in Asya, a directory needs no parent.
    disk, shared = seen
    assert [pair for pair in zip(disk, shared, strict=True) if pair[0] != pair[1]] == [
        (FileNotFoundError, "None"),
        (disk[-1], repr(["c", "no"])),
    ]


async def test_directories_need_not_be_made(mesh: AgentMesh) -> None:
    def prepare(_: dict[str, Any]) -> list[str]:
        names = os.listdir("/state/cache")
        os.makedirs("/state/cache/deep")
        return names

    asya.serve(mesh, prepare)
    async with FakeNode(mesh):
        assert [await mesh.call("prepare", {}) for _ in range(2)] == [[], ["deep"]]


async def test_no_file_replaces_a_directory_among_many_writes(mesh: AgentMesh) -> None:
    def fill(payload: dict[str, Any]) -> list[str]:
        refused = []
        for name in payload["names"]:
            try:
                Path("/state/many", name).write_text("")
            except IsADirectoryError:
                refused.append(name)
        return refused

    asya.serve(mesh, fill)
    async with FakeNode(mesh):
        await mesh.call("fill", {"names": ["old/file"]})
        names = [*map(str, range(20)), "new/file", "old", "new"]
        assert await mesh.call("fill", {"names": names}) == ["old", "new"]


def _replace(text: str) -> None:
    temporary = Path(f"/state/{threading.get_ident()}")
    temporary.write_text(text)
    temporary.replace("/state/count")


def _rewrite(text: str) -> None:
    Path("/state/count").write_text(text)


@pytest.mark.parametrize(
    "write",
    [
        _rewrite,
        _replace,
        lambda text: open("/state/count", "w").write(text),  # noqa: SIM115
        lambda text: open("/state/count", "wb").write(text.encode()),  # noqa: SIM115
    ],
)
async def test_a_handler_that_has_read_an_old_file_is_called_again(mesh: AgentMesh, write: Any) -> None:
    both_have_read, calls = threading.Barrier(2), []

    def count(_: dict[str, Any]) -> int:
        total = int(Path("/state/count").read_text()) + 1 if os.path.exists("/state/count") else 1
        calls.append(total)
        if len(calls) <= 2:
            both_have_read.wait(30)
        write(str(total))
        return total

    asya.serve(mesh, count, concurrency=2)
    async with FakeNode(mesh):
        assert sorted(await asyncio.gather(mesh.call("count", {}), mesh.call("count", {}))) == [1, 2]
        assert await mesh.call("count", {}) == 3


async def test_a_file_that_is_open_for_reading_and_appending_conflicts_too(mesh: AgentMesh) -> None:
    both_have_read, calls = threading.Barrier(2), []

    def grow(_: dict[str, Any]) -> str:
        with open("/state/text", "a+") as file:
            file.seek(0)
            calls.append(text := file.read())
            if len(calls) <= 2:
                both_have_read.wait(30)
            file.write(str(len(text)))
        return text

    asya.serve(mesh, grow, concurrency=2)
    async with FakeNode(mesh):
        await asyncio.gather(mesh.call("grow", {}), mesh.call("grow", {}))
        assert await mesh.call("grow", {}) == "01"


async def test_of_two_open_exclusive_files_the_first_to_close_wins(mesh: AgentMesh) -> None:
    both_are_open = threading.Barrier(2)

    def claim(_: dict[str, Any]) -> str:
        with open("/state/claim", "x"):
            both_are_open.wait(30)
        return "won"

    asya.serve(mesh, claim, concurrency=2)
    async with FakeNode(mesh):
        results = await asyncio.gather(mesh.call("claim", {}), mesh.call("claim", {}), return_exceptions=True)
    [lost] = [each for each in results if each != "won"]
    assert isinstance(lost, HandlerError)
    assert lost.details["type"] == "FileExistsError"


async def test_other_agents_can_share_and_their_concurrent_steps_conflict() -> None:
    mesh, both_have_read = AgentMesh(state="global"), threading.Barrier(2)

    def add() -> bool:
        text = Path("/state/text").read_text()
        both_have_read.wait(30)
        try:
            Path("/state/text").write_text(text + "b")
        except FileExistsError:
            return False
        return True

    @mesh.agent
    def first(_: int) -> None:
        open("/state/text", "wb").write(b"a")  # noqa: SIM115

    @mesh.agent
    async def second(ctx: Context) -> list[Any]:
        added = await asyncio.gather(ctx.step("one", add), ctx.step("two", add))
        return [*sorted(added), Path("/state/text").read_text()]

    async with FakeNode(mesh):
        await mesh.call("first", 0, session="ann")
        assert await mesh.call("second", session="bob") == [False, True, "ab"]


def _patchable() -> list[Any]:
    pool = concurrent.futures.ThreadPoolExecutor
    functions = [builtins.open, io.open, os.stat, os.makedirs, shutil.rmtree, Path.touch, threading.Thread.start]
    return [*functions, pool.submit, set(os.supports_fd)]


def _probing(mesh: AgentMesh) -> AgentMesh:
    @mesh.agent
    async def probe(ctx: Context) -> bool:
        """Whether file calls reach the mesh."""
        return await ctx.step("stat", lambda: os.path.exists("/state") and os.stat("/state").st_dev == 0)

    return mesh


async def test_the_patches_end_with_the_last_mesh_that_needs_them() -> None:
    originals, (one, two) = _patchable(), (_probing(AgentMesh()), _probing(AgentMesh()))
    async with FakeNode(one):
        async with FakeNode(two):
            assert [await one.call("probe"), await two.call("probe")] == [True, True]
        assert await one.call("probe")
    assert _patchable() == originals
    async with FakeNode(two):
        assert await two.call("probe")
    assert _patchable() == originals


async def test_a_worker_can_turn_the_patches_off(monkeypatch: pytest.MonkeyPatch) -> None:
    originals, off, on = _patchable(), _probing(AgentMesh(state="off")), _probing(AgentMesh())
    async with FakeNode(off):
        assert not await off.call("probe")
        assert _patchable() == originals
        async with FakeNode(on):
            assert [await on.call("probe"), await off.call("probe")] == [True, False]
    monkeypatch.setenv("MESHNODE_STATE", "off")
    assert AgentMesh().state == "off"
    monkeypatch.setenv("MESHNODE_STATE", "no")
    with pytest.raises(ValueError, match="MESHNODE_STATE is one of auto, shared, global, off"):
        AgentMesh()
