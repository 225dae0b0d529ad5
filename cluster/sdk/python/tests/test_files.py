"""Files below /state."""

import asyncio
import errno
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from file_calls import exercise
from meshnode import AgentMesh, Context, HandlerError
from meshnode.testing import FakeNode, crash_at_every_step


async def test_calls_behave_as_on_a_disk(mesh: AgentMesh, tmp_path: Path) -> None:
    seen = []

    @mesh.agent
    def both(_: int) -> None:
        seen.extend([exercise(tmp_path), exercise(Path("/state"))])

    async with FakeNode(mesh) as node:
        await mesh.call("both", 0)
    assert seen[0] == seen[1]
    assert node.files["both", None] == {"c/": b"", "c/note.txt": "één\ntwo\nthree\n".encode()}


async def test_each_session_has_its_files_and_a_failed_run_changes_none(mesh: AgentMesh) -> None:
    @mesh.agent
    async def remember(word: str) -> list[str]:
        path = Path("/state/memory/words.json")
        words = [*(json.loads(path.read_text()) if path.exists() else []), word]
        path.write_text(json.dumps(words))
        assert word != "fail"
        return words

    async with FakeNode(mesh):
        await mesh.call("remember", "a", session="ann")
        with pytest.raises(HandlerError):
            await mesh.call("remember", "fail", session="ann")
        assert await mesh.call("remember", "b", session="bob") == ["b"]
        assert await mesh.call("remember", "c", session="ann") == ["a", "c"]
        with pytest.raises(HandlerError, match="ephemeral run stores nothing"):
            await mesh.call("remember", "d", delivery="ephemeral")
    assert not os.path.exists("/state/memory/words.json")


async def test_the_writes_of_steps_happen_once_across_crashes(mesh: AgentMesh) -> None:
    def append(letter: str) -> None:
        with open("/state/log", "a") as log:
            log.write(letter)

    @mesh.agent
    async def letters(ctx: Context) -> str:
        async def nested() -> None:
            await ctx.step("inner", append, "c")
            append("d")

        with open("/state/log", "a") as log:
            log.write("a")
            await ctx.step("first", append, "b")
            await ctx.step("outer", nested)
            log.write("e")
        return Path("/state/log").read_text()

    trials = await crash_at_every_step(mesh, "letters")
    assert len(trials) > 6
    assert {trial.output for trial in trials} == {"abcde"}


async def test_threads_see_the_files_of_the_run_that_uses_them(mesh: AgentMesh) -> None:
    pool = ThreadPoolExecutor(1)

    @mesh.agent
    async def threads(name: str) -> list[str]:
        thread = threading.Thread(target=Path(f"/state/{name}-thread").touch)
        thread.start()
        await asyncio.to_thread(thread.join)
        await asyncio.get_running_loop().run_in_executor(pool, Path(f"/state/{name}-pool").touch)
        return await asyncio.to_thread(os.listdir, "/state")

    with pool:
        async with FakeNode(mesh):
            for name in ("ann", "bob"):
                assert await mesh.call("threads", name, session=name) == [f"{name}-pool", f"{name}-thread"]
        assert not pool.submit(os.path.exists, "/state/ann-pool").result()


async def test_limits_are_errors_of_the_call_that_exceeds_them(mesh: AgentMesh) -> None:
    @mesh.agent
    def greedy(_: int) -> list[str]:
        codes = []
        for call in (
            lambda: Path("/state/large").write_bytes(bytes((16 << 20) + 1)),
            lambda: Path("/state", "n" * 256).touch(),
            lambda: os.open("/state/large", os.O_RDONLY),
            lambda: [Path(f"/state/{number}").write_text("") for number in range(500)],
        ):
            with pytest.raises(OSError) as raised:
                call()
            codes.append(errno.errorcode[raised.value.errno or 0])
        return codes

    async with FakeNode(mesh):
        assert await mesh.call("greedy", 0) == ["EFBIG", "ENAMETOOLONG", errno.errorcode[errno.ENOTSUP], "ENOSPC"]
