"""The actors in cluster/examples."""

import asyncio
import importlib
from pathlib import Path
from typing import Any

import pytest

from meshnode import MeshError
from meshnode.testing import FakeNode

EXAMPLES = Path(__file__).parents[3] / "examples"


@pytest.fixture(autouse=True)
def importable(monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("rate-limiter", "tickets", "bank"):
        monkeypatch.syspath_prepend(EXAMPLES / name)


def example(name: str) -> Any:
    return importlib.import_module(name)


async def test_a_bucket_empties_and_a_timer_refills_it_until_it_is_full() -> None:
    limiter = example("limiter")
    mesh, ann = limiter.mesh, limiter.Limiter.at("ann")
    async with FakeNode(mesh) as node:
        assert [await mesh.ask(ann.take()) for _ in range(9)] == [0] * 9
        await node.elapse(30)
        assert [await mesh.ask(ann.take()) for _ in range(2)] == [0, 60]
        assert await mesh.ask(limiter.Limiter.at("bob").take()) == 0
        await node.elapse(30)  # The later token has not put the refill off.
        assert [await mesh.ask(ann.take()) for _ in range(6)] == [0] * 5 + [60]
        await node.elapse(3600)
        assert (node.state(ann).tokens, node.actors[str(ann)].mailbox.timers) == (10, {})


async def test_one_of_two_users_gets_a_ticket_and_a_declined_payment_keeps_the_cart() -> None:
    tickets = example("tickets")
    mesh = tickets.mesh

    async def add(user: str, ticket: str) -> bool:
        return bool(await mesh.call("add_ticket", {"user": user, "ticket": ticket}))

    async with FakeNode(mesh):
        won = await asyncio.gather(add("ann", "1"), add("bob", "1"))
        assert sorted(won) == [False, True]
        assert [await mesh.call("check_out", user) for user in ("ann", "bob")] == list(won)
        assert [await add("eve", ticket) for ticket in "1234"] == [False, True, True, True]
        assert not await mesh.call("check_out", "eve")
        assert await mesh.ask(tickets.Cart.at("eve").take_all()) == ["2", "3", "4"]


async def test_a_held_ticket_expires_and_a_sold_one_does_not() -> None:
    mesh = example("tickets").mesh
    async with FakeNode(mesh) as node:
        assert await mesh.call("add_ticket", {"user": "ann", "ticket": "sold"})
        node.crash_next_turn("/carts/ann")
        assert await mesh.call("check_out", "ann")
        assert await mesh.call("add_ticket", {"user": "ann", "ticket": "held"})
        await node.elapse(15 * 60)
        assert not await mesh.call("check_out", "ann")
        assert await mesh.call("add_ticket", {"user": "bob", "ticket": "held"})
        assert not await mesh.call("add_ticket", {"user": "bob", "ticket": "sold"})
        assert node.dead_letters == []


async def test_transfers_in_both_directions_conserve_the_money_through_crashes() -> None:
    bank = example("bank")
    mesh, ann, bob = bank.mesh, bank.Account.at("ann"), bank.Account.at("bob")
    async with FakeNode(mesh) as node:
        with pytest.raises(MeshError, match="ann has only 1000") as refusal:
            await mesh.ask(ann.transfer("bob", 1001))
        assert refusal.value.code == "no_funds"
        for account in (ann, bob):
            node.crash_next_turn(account, "transfer")
            node.crash_next_turn(account, "deposit")
        await asyncio.gather(*map(mesh.ask, [ann.transfer("bob", 30), bob.transfer("ann", 10)] * 5))
        await node.settle()
        assert [await mesh.ask(each.balance()) for each in (ann, bob)] == [900, 1100]
