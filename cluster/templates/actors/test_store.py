"""Run these tests with pytest. FakeNode stands in for the mesh and the model, so they need neither."""

import asyncio

import pytest
import store
from store import Cart, Stock, mesh

from meshnode import MeshError
from meshnode.testing import FakeNode, ToolCall

ANN, BOB, TEA = Cart.at("ann"), Cart.at("bob"), Stock.at("tea")


def test_the_last_item_is_sold_only_once() -> None:
    async def shop() -> None:
        async with FakeNode(mesh) as node:
            await mesh.ask(TEA.restock(1))
            await mesh.ask(ANN.add("tea"))
            await mesh.ask(BOB.add("tea"))
            await node.settle()  # The stock has answered both carts.
            assert await mesh.ask(ANN.check_out()) == {"tea": 1}
            assert node.state(BOB).unavailable == ["tea"]
            with pytest.raises(MeshError, match="the cart is empty"):
                await mesh.ask(BOB.check_out())

    asyncio.run(shop())


def test_only_an_abandoned_cart_gets_a_reminder(monkeypatch: pytest.MonkeyPatch) -> None:
    mails = []
    monkeypatch.setattr(store, "send_mail", lambda user, text: mails.append((user, text)))

    async def shop() -> None:
        async with FakeNode(mesh) as node:
            await mesh.ask(TEA.restock(2))
            await mesh.ask(ANN.add("tea"))
            await mesh.ask(BOB.add("tea"))
            await node.elapse(50 * 60)
            assert mails == []
            await mesh.ask(BOB.check_out())
            await node.elapse(10 * 60)
            assert mails == [("ann", "Your cart still has tea.")]

    asyncio.run(shop())


def test_crashes_neither_lose_nor_repeat_a_reservation() -> None:
    async def shop() -> None:
        async with FakeNode(mesh) as node:
            await mesh.ask(TEA.restock(5))
            node.crash_next_turn(ANN, "add")
            node.crash_next_turn(TEA, "reserve")
            node.crash_next_turn(ANN, "reserved")
            await mesh.ask(ANN.add("tea", 2))
            await node.settle()
            assert (node.state(ANN).items, node.state(TEA).count) == ({"tea": 2}, 3)
            await mesh.ask(ANN.remove("tea"))
            await node.settle()
            assert (node.state(ANN).items, node.state(TEA).count) == ({}, 5)
            assert node.dead_letters == []

    asyncio.run(shop())


def test_the_clerk_fills_the_cart_of_its_session() -> None:
    async def shop() -> None:
        async with FakeNode(mesh, replies=[ToolCall("add", item="tea", count=2), "I have added it."]) as node:
            await mesh.ask(TEA.restock(5))
            assert await mesh.call("clerk", "Two teas, please.", session="ann") == "I have added it."
            await node.settle()
            assert node.state(ANN).items == {"tea": 2}
            assert node.state(BOB).items == {}

    asyncio.run(shop())
