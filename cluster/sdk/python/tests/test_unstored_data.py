"""Data that cannot be stored is a fault, and no run or turn goes on without it."""

from collections.abc import Callable
from typing import Any

import pytest

from meshnode import ActorContext, Context, Mesh, MeshError
from meshnode.testing import FakeNode

CHANGES: dict[str, Callable[[Any], object]] = {
    "attribute": lambda state: setattr(state, "total", 5),
    "integer key": lambda state: state.update({7: "tea"}),
    "nested integer key": lambda state: state.setdefault("items", {}).update({7: "tea"}),
}


@pytest.mark.parametrize("change", CHANGES)
async def test_a_write_to_an_untyped_state_that_would_be_lost_fails_its_turn(change: str) -> None:
    mesh = Mesh()

    @mesh.actor("/carts/{user}")
    class Cart:
        async def on_receive(self, name: str | None, ctx: ActorContext) -> dict[str, Any]:
            if name is not None:
                ctx.state["changed"] = True
                CHANGES[name](ctx.state)
            return dict(ctx.state)

    async with FakeNode(mesh):
        with pytest.raises(MeshError, match=r"not stored|key"):
            await mesh.ask("/carts/ann", change)
        assert await mesh.ask("/carts/ann") == {}


async def test_a_replay_does_not_go_on_without_a_secret_that_a_step_has_put_into_its_argument() -> None:
    mesh = Mesh()

    @mesh.agent
    async def order(ctx: Context) -> bool:
        settings: dict[str, str] = {}
        await ctx.step("log in", lambda given: given.update(api_key="hunter2"), settings)
        await ctx.ask_human("Go on?", bool)
        return "api_key" in settings

    async with FakeNode(mesh) as node:
        await (run := await mesh.start(order)).wait()
        node.runs[run.id].interrupt()
        with pytest.raises(MeshError, match=r"cannot be recorded \('api_key'\).*would stall"):
            await run.result()
