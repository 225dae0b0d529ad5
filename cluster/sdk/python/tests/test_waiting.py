"""The SDK's `wait_for`, which must not drop a cancel on any Python."""

import asyncio
import contextlib
from pathlib import Path

import pytest

import meshnode
from meshnode._waiting import wait_for


@pytest.mark.parametrize("turns", range(8))
@pytest.mark.parametrize("ending", ["result", "error", "timeout"])
async def test_a_cancel_is_raised_in_whichever_turn_it_arrives(ending: str, turns: int) -> None:
    future = asyncio.get_running_loop().create_future()

    async def wait() -> None:
        with contextlib.suppress(OSError, asyncio.TimeoutError):
            await wait_for(future, 1e-9 if ending == "timeout" else 60)

    task = asyncio.create_task(wait())
    await asyncio.sleep(0)
    if ending == "result":
        future.set_result(None)
    elif ending == "error":
        future.set_exception(ConnectionRefusedError())
        future.exception()
    for _ in range(turns):
        await asyncio.sleep(0)
    was_running = task.cancel()
    await asyncio.wait([task])
    assert task.cancelled() == was_running


async def test_it_returns_a_result_and_cancels_what_takes_too_long() -> None:
    assert await wait_for(asyncio.sleep(0, "done"), 60) == "done"
    never = asyncio.get_running_loop().create_future()
    with pytest.raises(asyncio.TimeoutError):
        await wait_for(never, 0.01)
    assert never.cancelled()


async def test_a_cancel_waits_for_the_cleanup() -> None:
    has_begun, log = asyncio.Event(), []

    async def work() -> None:
        try:
            has_begun.set()
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            log.append("cleaned")

    task = asyncio.create_task(wait_for(work(), 60))
    await has_begun.wait()
    task.cancel()
    await asyncio.wait([task])
    assert task.cancelled() and log == ["cleaned"]


def test_no_other_module_calls_the_function_of_asyncio() -> None:
    files = Path(meshnode.__file__).parent.rglob("*.py")
    assert [file.name for file in files if "asyncio.wait_for(" in file.read_text()] == ["_waiting.py"]
