"""The suite that pydantic-ai ships for durable engines, run against the test kit's node."""

from collections.abc import AsyncIterator
from typing import Any

import pytest
from pydantic_ai import Agent
from pydantic_ai.durable_exec.conformance import DurableEngineSuite, EngineRun

from meshnode import AgentMesh
from meshnode.pydantic_ai import MeshDurability
from meshnode.testing import FakeNode
from meshnode.testing._runs import FakeRun


class Engine:
    name = "meshnode"

    def __init__(self, mesh: AgentMesh) -> None:
        self.mesh, self.node = mesh, FakeNode(mesh)
        self.output: str | BaseException = ""

        @mesh.agent
        async def case(prompt: str) -> None:
            try:
                self.output = (await self.agent.run(prompt)).output
            except Exception as error:
                self.output = error

    def durability(self) -> MeshDurability:
        return MeshDurability(stream=False)  # Not all of the suite's models can stream.

    async def run(self, agent: Agent[None, str], prompt: str) -> EngineRun:
        self.agent = agent
        return await self.finish(FakeRun(self.node, "case", {"input": prompt}))

    async def recover(self, run: EngineRun, *, after: int | None = None) -> EngineRun:
        original = self.node.runs[run.id]
        recovered = FakeRun(self.node, "case", original.request)
        recovered.steps = dict(list(original.steps.items())[:after])
        return await self.finish(recovered)

    async def finish(self, run: FakeRun) -> EngineRun:
        await self.mesh.get_run(run.id).result(timeout=30)
        steps = [
            (step.frame.get("name", key), "error" in step.result) for key, step in run.steps.items() if step.result
        ]
        units, failed = ([name for name, has_failed in steps if has_failed == wanted] for wanted in (False, True))
        return EngineRun(run.id, self.output, units=units, failed=failed)


class TestConformance(DurableEngineSuite):
    @pytest.fixture
    def anyio_backend(self) -> str:
        return "asyncio"

    @pytest.fixture
    async def engine(self, mesh: AgentMesh) -> AsyncIterator[Any]:
        engine = Engine(mesh)
        async with engine.node:
            yield engine
