"""Values that JSON would lose."""

import math
from dataclasses import dataclass
from datetime import date
from typing import Any

import pytest
from pydantic import BaseModel, Field, Secret, SecretBytes, SecretStr, field_serializer

from meshnode import AgentMesh, Context, InvalidInput, InvalidOutput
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


async def test_harmless_conversions_and_masked_outputs_stay(mesh: AgentMesh) -> None:
    seen: list[Any] = []

    @mesh.agent
    async def sign_in(ctx: Context) -> Login:
        seen.append(await ctx.step("own", lambda: Revealed(token=SECRET), returns=Revealed))
        seen.append(await ctx.step("plain", lambda: {1: (b"x", {2}, date(2030, 1, 2), "**********", None)}))
        seen.append(await ctx.step("lazy", lambda: {"items": (number for number in (1, 2))}))
        return Login(Token=SECRET)

    async with FakeNode(mesh):
        assert await mesh.call("sign_in") == {"Token": "**********"}
    assert seen == [Revealed(token=SECRET), {"1": ["x", [2], "2030-01-02", "**********", None]}, {"items": [1, 2]}]
