"""Where `Mesh` differs from `AgentMesh`."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest
from pydantic import BaseModel

from meshnode import AgentMesh, Context, Mesh, SyncClient
from meshnode.testing import FakeNode


class Verdict(BaseModel):
    label: str


@pytest.mark.parametrize(
    ("mesh", "kind"), [(Mesh(), Verdict), (Mesh(keep_types=False), dict), (AgentMesh(keep_types=True), dict)]
)
async def test_a_client_gets_the_type_of_a_function(mesh: AgentMesh, kind: type) -> None:
    @mesh.agent
    async def classify(text: str) -> Verdict:
        return Verdict(label=text)

    async with FakeNode(mesh):
        assert type(await mesh.call(classify, "x")) is kind
        assert type(await (await mesh.start(classify, "x")).result()) is kind
        assert await mesh.call("classify", "x") == await mesh.call(classify, "x", returns=Any) == {"label": "x"}
        with SyncClient(mesh.url) as client:
            assert type(await asyncio.to_thread(client.call, classify, "x")) is kind


async def test_only_a_background_task_starts_by_itself() -> None:
    mesh, has_started = Mesh(), asyncio.Event()
    sent: list[str] = []

    @mesh.agent
    async def job() -> None:
        sent.append("invoices")

    @mesh.agent
    async def count() -> AsyncIterator[int]:
        yield len(sent)

    @mesh.agent(background=True)
    async def watch() -> None:
        has_started.set()

    async with FakeNode(mesh):
        await has_started.wait()
        assert [each async for each in mesh.stream(count)] == [0]
        assert (await mesh.call(job), sent) == (None, ["invoices"])


def test_a_background_task_takes_no_parameter() -> None:
    async def watch(ctx: Context) -> None: ...

    with pytest.raises(TypeError, match="cannot take 'ctx'"):
        Mesh().agent(background=True)(watch)
