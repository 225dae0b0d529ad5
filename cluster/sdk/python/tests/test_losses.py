"""Values that JSON would lose."""

import math
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import date
from typing import Any

import pytest
from pydantic import BaseModel, Field, Secret, SecretBytes, SecretStr, field_serializer

from meshnode import ActorContext, AgentMesh, Context, HandlerError, InvalidInput, InvalidOutput
from meshnode._mesh._local import serving_through
from meshnode._values import _json
from meshnode.testing import FakeNode

SECRET = SecretStr("abc123")


class Login(BaseModel):
    token: SecretStr = Field(alias="Token")


class Revealed(BaseModel):
    token: SecretStr

    @field_serializer("token", when_used="json")
    def reveal(self, token: SecretStr) -> str:
        return token.get_secret_value()


@dataclass
class Score:
    value: float | None


class Cached(BaseModel):
    hits: int = Field(default=0, exclude=True)


class Animal(BaseModel):
    name: str


class Dog(Animal):
    tricks: int = 0


class Home(BaseModel):
    pet: Animal


class Renamed(BaseModel):
    size: int = Field(default=0, serialization_alias="Size")


@pytest.mark.parametrize(
    ("value", "returns", "problem"),
    [
        (Login(Token=SECRET), Login, "/Token: a SecretStr would be masked"),
        ([Login(Token=SECRET)], Any, "/0/Token: a SecretStr would be masked"),
        ({1: SecretBytes(b"abc123")}, Any, "/1: a SecretBytes would be masked"),
        ({Secret[int](123)}, Any, "/0: a Secret would be masked"),
        (Score(math.nan), Score, "/value: nan would become null"),
        ((1.5, -math.inf), Any, "/1: -inf would become null"),
        ({1: "a", "1": "b"}, Any, "two keys would become the same string"),
        ([Cached(hits=2)], list[Cached], "/0/hits: this excluded field of Cached would be lost"),
        (Home(pet=Dog(name="Rex")), Any, "/pet/tricks: this field of Dog would be lost"),
        (b"\xff", bytes, "encode binary data as base64"),
    ],
)
async def test_a_value_that_json_would_lose_is_refused(mesh: AgentMesh, value: Any, returns: Any, problem: str) -> None:
    @mesh.agent
    async def result(ctx: Context) -> None:
        await ctx.step("load", lambda: value, returns=returns)

    @mesh.agent
    async def parent(_: Any, ctx: Context) -> None:
        await ctx.call("result", value)

    async with FakeNode(mesh):
        for failure, arguments in (
            (InvalidOutput, ["result"]),
            (InvalidInput, ["parent"]),
            (InvalidInput, ["parent", value]),
        ):
            with pytest.raises(failure, match=problem) as raised:
                await mesh.call(*arguments)
            assert "abc123" not in str(raised.value)


async def test_harmless_conversions_and_the_fields_of_an_output_stay(mesh: AgentMesh) -> None:
    seen: list[Any] = []

    @mesh.agent
    async def sign_in(ctx: Context) -> list[Animal | Cached]:
        seen.append(await ctx.step("own", lambda: Revealed(token=SECRET), returns=Revealed))
        seen.append(await ctx.step("plain", lambda: {1: (b"x", {2}, date(2030, 1, 2), "**********", None)}))
        seen.append(await ctx.step("lazy", lambda: {"items": (number for number in (1, 2))}))
        seen.append(await ctx.step("unset", Cached, returns=Cached))
        return [Dog(name="Rex"), Cached(hits=1)]

    async with FakeNode(mesh):
        assert await mesh.call("sign_in") == [{"name": "Rex"}, {}]
    assert seen == [
        Revealed(token=SECRET),
        {"1": ["x", [2], "2030-01-02", "**********", None]},
        {"items": [1, 2]},
        Cached(),
    ]


async def test_an_annotation_must_restore_a_result(mesh: AgentMesh) -> None:
    @mesh.agent
    async def subclass(ctx: Context) -> None:
        await ctx.step("load", lambda: Dog(name="Rex"), returns=Animal)

    @mesh.agent
    async def renamed(ctx: Context) -> int:
        result = await ctx.step("load", lambda: Renamed(size=2), returns=Renamed)
        await ctx.sleep(60)
        return result.size

    async with FakeNode(mesh, park_after=0):
        with pytest.raises(InvalidOutput, match=r"/tricks: this field of Dog.*keep_types=True"):
            await mesh.call(subclass)
        assert await mesh.call(renamed) == 2


@pytest.mark.parametrize("value", [Login(Token=SECRET), Score(math.nan)])
async def test_outputs_chunks_messages_and_state_refuse_a_loss(mesh: AgentMesh, value: Any) -> None:
    @mesh.agent
    async def output() -> Any:
        return value

    @mesh.agent
    async def chunks(_: None) -> AsyncIterator[Any]:
        yield value

    @mesh.actor("/keepers/{key}")
    class Keeper:
        async def on_receive(self, where: str, ctx: ActorContext) -> Any:
            if where == "state":
                ctx.state["kept"] = value
            elif where == "message":
                ctx.send("/keepers/b", value)
            elif where == "timer":
                ctx.set_timer("later", value, after=60)
            else:
                return value

    async with FakeNode(mesh):
        for name in ("output", "chunks"):
            with pytest.raises(InvalidOutput, match="cannot be stored as JSON"):
                await (await mesh.start(name)).result()
        for where in ("state", "message", "timer", "reply"):
            with pytest.raises(HandlerError, match=f"{where} .*cannot be stored as JSON"):
                await mesh.ask("/keepers/a", where)
        for send in (mesh.tell("/keepers/a", value), mesh.publish("kept", value)):
            with pytest.raises(InvalidInput, match="cannot be stored as JSON"):
                await send


async def test_a_run_continues_whose_children_got_a_lossy_input(mesh: AgentMesh, monkeypatch: Any) -> None:
    @mesh.agent
    async def child(given: list[Any], ctx: Context) -> Any:
        return await ctx.ask_human("Go?") if given[0] == "open" else given[1]

    @mesh.agent
    async def parent(ctx: Context) -> list[Any]:
        results = [await ctx.call(child, [name, math.nan]) for name in ("ended", "open")]
        with pytest.raises(InvalidInput, match="nan would become null"):
            await ctx.call(child, ["new", math.nan])
        return results

    async with FakeNode() as node:
        with monkeypatch.context() as earlier_sdk:
            earlier_sdk.setattr(_json, "loss_in", lambda *_, **__: None)
            async with serving_through(mesh, node.socket):
                run = await mesh.start(parent)
                await run.wait()
        async with serving_through(mesh, node.socket):
            await run.resume("yes")
            assert await run.result() == [None, "yes"]
