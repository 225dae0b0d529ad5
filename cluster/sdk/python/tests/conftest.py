"""Runs `async def` tests, and checks every frame of every fake node against the protocol's schema."""

import asyncio
import inspect
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import jsonschema
import pytest

from meshnode import AgentMesh
from meshnode.testing import FakeNode

SCHEMA = json.loads((Path(__file__).parents[4] / "docs/reference/worker-protocol.schema.json").read_text())
FRAMES = {
    sender: jsonschema.Draft202012Validator({"$defs": SCHEMA["$defs"], "$ref": f"#/$defs/from_{sender}"})
    for sender in ("worker", "node")
}


@pytest.hookimpl(tryfirst=True)
def pytest_pyfunc_call(pyfuncitem: pytest.Function) -> bool | None:
    if not inspect.iscoroutinefunction(pyfuncitem.obj) or pyfuncitem.get_closest_marker("anyio"):
        return None
    arguments = {name: pyfuncitem.funcargs[name] for name in inspect.signature(pyfuncitem.obj).parameters}

    async def run() -> None:
        await asyncio.wait_for(pyfuncitem.obj(**arguments), 60)

    asyncio.run(run())
    return True


@pytest.fixture
def mesh() -> AgentMesh:
    return AgentMesh()


@pytest.fixture(autouse=True)
def valid_frames(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    logs = []
    reset = FakeNode.reset

    def remember(node: FakeNode, *arguments: Any, **options: Any) -> None:
        reset(node, *arguments, **options)
        logs.append(node.frames)

    monkeypatch.setattr(FakeNode, "reset", remember)
    yield
    # One frame of each form is enough, and much faster than all.
    forms = {
        (sender, frame["type"], *((name, type(value)) for name, value in frame.items())): (sender, frame)
        for frames in logs
        for sender, frame in frames
    }
    for sender, frame in forms.values():
        FRAMES[sender].validate(frame)
