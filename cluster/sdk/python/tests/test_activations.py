"""What an activation does with its task, its threads and the event loop."""

import asyncio
import contextlib
import contextvars
import subprocess
import sys
import time
from pathlib import Path
from unittest.mock import Mock

import pytest
from pydantic import BaseModel

import meshnode
from meshnode import Actor, MeshError, method
from meshnode._worker import _activation
from meshnode._worker._blocked_loop import watching_loop
from turn_support import Account, Turns


async def test_a_turn_that_ignores_its_cancel_does_not_keep_the_activation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_activation, "_CANCEL_SECONDS", 0.01)
    began, released = asyncio.Event(), asyncio.Event()

    class Stubborn(Actor):
        @method
        async def hang(self) -> None:
            began.set()
            while not released.is_set():
                with contextlib.suppress(asyncio.CancelledError):
                    await released.wait()

    turns = Turns(Stubborn)
    turns.begin({"$method": "hang"})
    await began.wait()
    turns.activation.stop()
    await turns.ended.wait()
    released.set()
    await turns.activation._task
    assert [turns.frames.get_nowait()["type"] for _ in range(turns.frames.qsize())] == ["stopped"]


def test_a_hung_thread_does_not_keep_the_process() -> None:
    program = (
        "import asyncio, threading; from meshnode._threads import invoke_abandonable as invoke\n"
        "async def main(): await asyncio.wait([asyncio.create_task(invoke(threading.Event().wait))], timeout=0.01)\n"
        "asyncio.run(main())"
    )
    subprocess.run([sys.executable, "-c", program], cwd=Path(meshnode.__file__).parents[1], timeout=60, check=True)


async def test_the_line_that_blocks_the_loop_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    def block() -> None:
        end = time.monotonic() + 30
        while "blocked the event loop" not in caplog.text and time.monotonic() < end:
            time.sleep(0.02)

    with watching_loop():
        line = block() or sys._getframe().f_lineno  # type: ignore[func-returns-value]
    assert f"{__file__}:{line} has blocked the event loop" in caplog.text


async def test_many_short_calls_that_delay_the_loop_are_not_blamed(caplog: pytest.LogCaptureFixture) -> None:
    async def short() -> None:
        time.sleep(0.01)

    with watching_loop():
        await asyncio.gather(*(short() for _ in range(160)))
    assert "blocked the event loop" not in caplog.text


async def test_an_idle_actor_among_many_has_no_task_and_loses_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_activation, "_IDLE_TASKS_MAX", 0)
    seen = contextvars.ContextVar("seen", default=0)

    class Counting(Account):
        cached = 0

        @method
        async def count(self) -> int:
            self.cached += 10
            seen.set(seen.get() + 1)
            return self.cached + seen.get()

    before, turns = asyncio.all_tasks(), Turns(Counting)
    assert [(await turns.call("count"))["reply"] for _ in range(2)] == [11, 22]
    assert asyncio.all_tasks() == before
    turns.activation.stop()
    assert turns.ended.is_set() and turns.frames.get_nowait()["type"] == "stopped"


async def test_a_turn_starts_from_the_state_that_the_one_before_has_read_back(monkeypatch: pytest.MonkeyPatch) -> None:
    class Rows(BaseModel):
        rows: list[int] = []

    class Table(Actor[Rows]):
        @method
        async def add(self, fails: bool = False) -> list[int]:
            self.state.rows.append(len(self.state.rows))
            if fails:
                raise MeshError("refused", "it fails")
            return self.state.rows

    turns, model = Turns(Table), Table._actor_class.model
    await turns.call("add")
    await turns.call("add")
    monkeypatch.setattr(model, "parse", parse := Mock(wraps=model.parse))
    assert (await turns.call("add"))["reply"] == [0, 1, 2] and parse.call_count == 1
    await turns.call("add", fails=True)
    assert (await turns.call("add"))["reply"] == [0, 1, 2, 3]


async def test_a_turn_is_the_parent_of_the_users_spans() -> None:
    trace = pytest.importorskip("opentelemetry.trace")

    class Traced(Actor):
        @method
        def span(self) -> int:
            return int(trace.get_current_span().get_span_context().span_id)

    answer = await Turns(Traced).turn({"$method": "span"}, traceparent=f"00-{'a' * 32}-{7:016x}-01")
    assert answer["reply"] == 7


async def test_a_scalar_reply_is_converted_to_its_annotation_or_refused() -> None:
    class Scalars(Actor):
        @method
        async def number(self, value: object) -> int:
            return value  # type: ignore[return-value]

    turns = Turns(Scalars)
    replies = [(await turns.call("number", value=value))["reply"] for value in (7, True, "8", 2**70)]
    assert repr(replies) == repr([7, 1, 8, 2**70])
    assert "does not match its annotation" in (await turns.call("number", value=None))["error"]["message"]
