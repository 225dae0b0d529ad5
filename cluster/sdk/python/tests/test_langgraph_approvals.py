"""LangChain's approval middleware. Only the test of the oldest supported LangGraph runs without that package."""

from typing import Any

import pytest
from langchain_core.language_models.fake_chat_models import GenericFakeChatModel
from langchain_core.messages import AIMessage

from meshnode import AgentMesh
from meshnode.langgraph import MeshSaver
from meshnode.testing import FakeNode

agents = pytest.importorskip("langchain.agents")
middleware = pytest.importorskip("langchain.agents.middleware")
EDIT = {"type": "edit", "edited_action": {"name": "refund", "args": {"order": 8}}}


class Model(GenericFakeChatModel):
    def bind_tools(self, *_: Any, **__: Any) -> Any:
        return self


def refund(order: int) -> str:
    """Refunds an order."""
    return f"refunded {order}"


@pytest.mark.parametrize("mode", ["batched", "per_call"])
@pytest.mark.parametrize(("answer", "result"), [(True, "refunded 7"), (False, "too late"), (EDIT, "refunded 8")])
async def test_a_person_decides(mesh: AgentMesh, mode: str, answer: Any, result: str) -> None:
    request = AIMessage("", tool_calls=[{"name": "refund", "args": {"order": 7}, "id": "1"}])
    review = middleware.HumanInTheLoopMiddleware({"refund": True}, interrupt_mode=mode)
    with MeshSaver(mesh, ask=True, end_user=mode == "batched") as saver:
        model = Model(messages=iter([request, AIMessage("done")]))
        graph = agents.create_agent(model, [refund], middleware=[review], checkpointer=saver)

        @mesh.agent
        async def job() -> Any:
            return (await graph.ainvoke({"messages": ["Hi"]}))["messages"][-2].text

        async with FakeNode(mesh):
            run = await mesh.start(job)
            (question,) = (await run.wait()).questions
            assert (question.prompt, question.end_user) == ('Allow refund with {"order": 7}?', mode == "batched")
            is_wrapped = answer is EDIT and mode == "batched"
            await run.resume({"decisions": [answer]} if is_wrapped else answer, comment="too late")
            assert result in await run.result()
