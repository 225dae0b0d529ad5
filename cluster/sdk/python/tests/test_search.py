"""`ctx.search`, `search` and `ingest` against the fake node."""

import asyncio
import itertools
from pathlib import Path
from typing import Any

import pytest

from meshnode import AgentMesh, BlockingContext, Context, MeshError, NotFound, Passage
from meshnode.testing import FakeNode, crash_at_every_step

pytestmark = pytest.mark.fake_only("the pipelines are the fake node's")
DOCUMENTS = {"docs": {"orders": "Where the order is going\n\nA-10293 has shipped", "terms": "退款需要五天"}}


async def test_the_client_ingests_and_searches(mesh: AgentMesh, tmp_path: Path) -> None:
    (file := tmp_path / "frogs.md").write_text("Green frogs")
    async with FakeNode(mesh):
        with pytest.raises(NotFound, match="no RAG pipeline 'docs'"):
            await mesh.search("docs", "frogs")
        assert [(await mesh.ingest("docs", file)).changed for _ in range(2)] == [True, False]
        await mesh.ingest("docs", "Red ants\n\nBlue whales", source="a", metadata={"year": 2020})
        best = Passage(content="Blue whales", score=1, source="a", chunk=1, metadata={"year": 2020})
        assert await mesh.search("docs", "whales", top_k=1) == [best]
        with pytest.raises(ValueError, match="top_k"):
            await mesh.search("docs", "whales", top_k=0)
        await mesh.ingest("docs", "Żaba".encode("cp1250"), source="b.txt", metadata={"year": 2021}, encoding="cp1250")
        assert [each.content for each in await mesh.search("docs", "ants", filter={"year": 2021})] == ["Żaba"]
        with pytest.raises(ValueError, match="pass Path"):
            await mesh.ingest("docs", str(file))
        assert (await mesh.ingest("docs", str(file), source="name")).chunks == 1
        assert (await mesh.ingest("docs", "long " * 5000)).chunks == 1
        with pytest.raises(ValueError, match="rag sync"):
            await mesh.ingest("docs", tmp_path)
        with pytest.raises(TypeError, match="source="):
            await mesh.ingest("docs", b"text")
        with pytest.raises(MeshError, match="extractors"):
            await mesh.ingest("docs", b"%PDF", source="a.pdf")


async def test_a_filter_is_obeyed_or_refused(mesh: AgentMesh) -> None:
    @mesh.agent
    async def find(wanted: dict[str, Any], ctx: Context) -> str:
        return "".join(each.source for each in await ctx.search("docs", "frogs", filter=wanted))

    async with FakeNode(mesh):
        for source, value in {"a": 1, "b": True, "c": "1"}.items():
            await mesh.ingest("docs", "Frogs", source=source, metadata={"k": value})
        filters: list[dict[str, Any]] = [{"k": 1}, {"k": [True, "1"]}, {"source": "c"}, {"k": []}, {"other": 1}, {}]
        assert [await mesh.call(find, each) for each in filters] == ["a", "bc", "c", "", "", "abc"]
        with pytest.raises(MeshError, match="the filter's 'k'"):
            await mesh.call(find, {"k": None})


async def test_searches_survive_crashes(mesh: AgentMesh) -> None:
    @mesh.agent
    async def both(text: str, ctx: Context) -> list[str]:
        found = await asyncio.gather(ctx.search("docs", text), ctx.search("docs", "退款"))
        return [each[0].content for each in found]

    trials = await crash_at_every_step(mesh, both, "Where is the order A-10293?", documents=DOCUMENTS)
    assert len(trials) > 4
    assert all(trial.output == ["A-10293 has shipped", "退款需要五天"] for trial in trials)


async def test_another_query_in_a_replay_is_noticed(mesh: AgentMesh) -> None:
    numbers = itertools.count()

    @mesh.agent
    def fickle(text: str, ctx: BlockingContext) -> int:
        return len(ctx.search("docs", f"{text} {next(numbers)}", top_k=2))

    trials = await crash_at_every_step(mesh, fickle, "order", documents=DOCUMENTS)
    assert trials[0].output == 2
    assert any(trial.error and trial.error.code == "diverged" for trial in trials)
