"""Run these tests with pytest. FakeNode stands in for the mesh and the model, so they need neither."""

import asyncio
from typing import Any

import desk
import pytest
from desk import Conversation, Inbox, mesh

from meshnode import MeshError
from meshnode.testing import FakeNode

ANN, INBOX = Conversation.at("ann"), Inbox.at("support")


async def token(role: str, name: str, *actors: Any) -> str:
    return (await mesh.create_token(actors=actors, user=f"{role}/{name}", claims={"role": role})).token


def test_only_staff_approve_a_refund_and_it_is_paid_once(monkeypatch: pytest.MonkeyPatch) -> None:
    payments = []
    monkeypatch.setattr(desk, "pay", lambda user, amount, key: payments.append((user, amount)))

    async def check() -> None:
        async with (
            FakeNode(mesh) as node,
            node.client(await token("customer", "ann", ANN)) as ann,
            node.client(await token("staff", "sam", ANN)) as sam,
        ):
            await ann.ask(ANN.request_refund(30))
            with pytest.raises(MeshError, match="only staff"):
                await ann.ask(ANN.decide(1, approve=True))
            node.crash_next_turn(ANN, "decide")
            await sam.ask(ANN.decide(1, approve=True))
            await ann.ask(ANN.request_refund(9000))
            with pytest.raises(MeshError, match="already been decided"):
                await sam.ask(ANN.decide(1, approve=True))
            await node.settle()
            assert payments == [("customer/ann", 30)]
            assert "The refund of $30 was paid." in [each.text for each in (await ann.ask(ANN.page())).messages]

    asyncio.run(check())


def test_a_conversation_waits_in_the_inbox_until_staff_send_their_draft() -> None:
    async def check() -> None:
        async with (
            FakeNode(mesh, replies=["It ships today."]) as node,
            node.client(await token("customer", "ann", ANN)) as ann,
            node.client(await token("staff", "sam", ANN, INBOX)) as sam,
        ):
            await ann.ask(ANN.post("Where is my order?"))
            await node.settle()
            assert await sam.ask(INBOX.customers()) == ["ann"]
            run = await sam.ask(ANN.draft())
            await sam.ask(ANN.post(await sam.get_run(run).result()))
            await node.settle()
            assert await sam.ask(INBOX.customers()) == []
            shown = [(each.by, each.text) for each in (await ann.ask(ANN.page())).messages]
            assert shown == [("customer", "Where is my order?"), ("staff", "It ships today.")]
            for closed in ann.ask(INBOX.customers()), ann.get_run(run).result():
                with pytest.raises(MeshError, match="does not reach"):
                    await closed

    asyncio.run(check())
