"""The worker of test_actor_tokens.py."""

import dataclasses
import pathlib
from typing import Any

from pydantic import BaseModel

from meshnode import Actor, Context, Mesh, MeshError, Retry, method

mesh = Mesh()


class Log(BaseModel):
    callers: list[dict[str, Any]] = []


@mesh.actor("/rooms/{tenant}/{name}", watchable=True, retry=Retry(attempts=1))
class Room(Actor[Log]):
    @method(browser=True)
    async def post(self, needs: str = "") -> dict[str, Any]:
        """Notes its caller. It refuses while the file that it needs is missing."""
        if needs and not pathlib.Path(needs).exists():
            raise MeshError("not_yet", "the room is closed", hint="come back", details={"needs": needs})
        caller = {name: value for name, value in dataclasses.asdict(self.ctx.caller).items() if value}
        self.state.callers.append(caller)
        return {"number": len(self.state.callers), **caller}

    @method(browser=True, readonly=True)
    async def callers(self) -> list[dict[str, Any]]:
        return self.state.callers

    @method
    async def wipe(self) -> None:
        self.state.callers = [{"wiped": True}]

    @method(browser=True)
    async def fail(self) -> None:
        raise ValueError("marker-fault")

    @method(browser=True)
    async def forward(self, name: str, needs: str = "") -> None:
        self.ctx.send(Room.at("acme", name).post(needs))

    @method(browser=True)
    async def begin(self, agent: str, input: Any = None, session: str | None = None, user: str | None = None) -> str:
        return self.ctx.start(agent, input, session=session, user=user)


@mesh.actor("/vaults/{name}")
class Vault(Actor[Log]):
    @method(browser=True)
    async def post(self) -> int:
        return 1


@mesh.agent
async def visit(name: str, ctx: Context) -> str | None:
    await ctx.call(Room.at("acme", name).post())
    return ctx.owner
