"""Run this with pytest. It needs neither a mesh nor a model."""

import asyncio

from agent import mesh

from meshnode.testing import FakeNode, ToolCall


def test_the_model_is_told_where_the_order_is() -> None:
    async def ask() -> None:
        async with FakeNode(mesh, replies=[ToolCall("order_status", order=7), "It is on its way."]) as node:
            assert await mesh.call("<agent>", "Where is order 7?") == "It is on its way."
            assert "Order 7 left the warehouse" in str(node.chats[-1])

    asyncio.run(ask())
