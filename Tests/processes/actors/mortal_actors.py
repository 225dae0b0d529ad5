"""The worker of test_actor_lives.py."""

import os
from typing import Any

from pydantic import BaseModel, ConfigDict

from meshnode import Actor, AgentMesh, Context, MeshError, Retry, Table, method

mesh = AgentMesh()
VERSION = os.environ.get("LOG_VERSION", "1")


@mesh.agent
async def drafter(text: str, ctx: Context) -> str:
    if text.startswith("ask"):
        await ctx.ask_human("Send it?", bool)
    return text * 20_000 if "long" in text else text


class Lines(BaseModel):
    lines: list[str] = []


@mesh.actor("/chats/{tenant}/{customer}/{topic}", user="{tenant}:{customer}", retry=Retry(attempts=1))
class Chat(Actor[Lines]):
    pages = Table(int, str)

    @method
    async def post(self, text: str) -> str:
        self.state.lines.append(text)
        self.pages.put(len(self.state.lines), text)
        return text

    @method
    async def remind(self, first: int, count: int, after: float) -> None:
        for number in range(first, first + count):
            self.ctx.set_timer(f"t{number}", self.me.post("tick"), after=after)

    @method
    async def draft(self, text: str, user: str | None = None) -> str:
        return self.ctx.start(drafter, text, user=user, on_reply=self.me.heard(), on_error=self.me.heard())

    @method
    async def relay(self, to: str, text: str, after: float = 0, ends: bool = False) -> None:
        call = Relay.at(to).echo(text)
        self.ctx.send(call, after=after or None, on_reply=self.me.heard(), on_error=self.me.heard())
        if ends:
            self.ctx.destroy()

    @method
    async def postpone(self, text: str) -> None:
        self.ctx.send(self.me.post(text), after=3600, on_error=self.me.heard())

    @method
    async def request(self, to: str) -> None:
        self.ctx.send(Relay.at(to).echo("refuse"), on_reply=self.me.heard())

    async def heard(self) -> None:
        self.state.lines.append("heard")

    @method
    async def close(self, farewell: str | None = None) -> list[str]:
        self.pages.put(0, "void")
        self.ctx.set_timer("void", self.me.post("void"), after=0.01)
        if farewell:
            self.ctx.send(self.me.post(farewell))
        self.ctx.destroy()
        return self.state.lines

    @method
    async def fail(self, text: str) -> None:
        raise RuntimeError(text)

    @method(readonly=True)
    async def read(self) -> list[Any]:
        return [self.state.lines, [text for _, text in await self.pages.list()]]


@mesh.actor("/relays/{id}")
class Relay(Actor[Lines]):
    @method
    async def echo(self, text: str) -> str:
        if text == "refuse":
            raise MeshError("refused", "as asked")
        self.state.lines.append(text)
        return text

    @method
    async def draft(self, text: str, user: str) -> str:
        return self.ctx.start(drafter, text, user=user)

    @method
    async def remind(self, customer: str) -> None:
        self.ctx.send(Chat.at("acme", customer, "main").post("late"), after=3600, on_error=self.me.missed())

    async def missed(self) -> None:
        self.state.lines.append("missed")

    @method(readonly=True)
    async def read(self) -> list[str]:
        return self.state.lines


@mesh.actor("/chats/{id}")
class Lobby(Actor[Lines]):
    """It shares the slots of idempotency keys with `Chat`, but has no user."""

    @method
    async def echo(self, text: str) -> str:
        return text


class Shelves(BaseModel):
    shelves: list[str] = []
    model_config = ConfigDict(extra="allow")


@mesh.actor("/logs/{id}", version=VERSION)
class Log(Actor[Shelves]):
    def migrate(self, state: dict[str, Any], from_version: str | None) -> dict[str, Any]:
        if VERSION == "3":
            return state
        return {name: value.upper() if isinstance(value, str) else value for name, value in state.items()}

    @method
    async def fill(self, name: str, size: int) -> None:
        setattr(self.state, name, "x" * size)
        if name not in self.state.shelves:
            self.state.shelves.append(name)

    @method(readonly=True)
    async def count(self, letter: str) -> int:
        return sum(getattr(self.state, name).count(letter) for name in self.state.shelves)
