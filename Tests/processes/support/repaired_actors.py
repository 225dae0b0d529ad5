"""Actors for the tests of watches and repairs. Each line of the file `turns` is a turn that has begun."""

import asyncio
import os
from pathlib import Path

from pydantic import BaseModel

from meshnode import Actor, AgentMesh, MeshError, Retry, method

mesh = AgentMesh()
ROOT = os.environ.get("ACTOR_ROOT", "")


class Wallet(BaseModel):
    balance: int = 0
    note: str = ""


def begin(what: str) -> int:
    """Notes a turn, and returns how often it has begun."""
    with Path("turns").open("a") as file:
        print(what, file=file)
    return Path("turns").read_text().splitlines().count(what)


@mesh.actor(
    ROOT + "/accounts/{user}",
    name=ROOT[1:] + "account",
    version="1",
    timeout=600,
    retry=Retry(attempts=10, delay=300),
    watchable=True,
)
class Account(Actor[Wallet]):
    """Holds money."""

    @method
    async def credit(self, amount: int) -> int:
        self.state.balance += amount
        return self.state.balance

    @method
    async def hang(self, name: str, times: int) -> int:
        """Credits 1, and the first `times` turns never end."""
        self.state.balance += 1
        if begin(name) <= times:
            await asyncio.Event().wait()
        return self.state.balance

    @method
    async def fail(self, name: str, times: int) -> None:
        if begin(name) <= times:
            raise ConnectionError("the database is down")
        self.state.balance += 1

    @method
    async def refuse(self) -> None:
        raise MeshError("overloaded", "the balance is too low", hint="pay in first", details={"missing": 5})

    @method
    async def pay(self, to: str, name: str) -> None:
        self.ctx.send(Account.at(to).fail(name, 1), on_error=self.me.credit(7))


@mesh.actor(ROOT + "/vaults/{user}", name=ROOT[1:] + "vault")
class Vault(Actor[Wallet]):
    @method
    async def credit(self, amount: int) -> None:
        self.state.balance += amount

    if os.environ.get("NEWER_VAULT"):

        @method
        async def seal(self) -> None:
            self.state.note = "sealed"
