"""Actors for the tests of listing, exporting and importing. Their rows come from imports."""

from pydantic import BaseModel

from meshnode import Actor, AgentMesh, method

mesh = AgentMesh()


class Summary(BaseModel):
    count: int = 0
    text: str = ""


@mesh.actor("/desks/{tenant}/{customer}", name="desk", version="2", watchable=True)
class Desk(Actor[Summary]):
    def migrate(self, state: dict[str, object], from_version: str | None) -> dict[str, object]:
        return state

    @method
    async def add(self) -> int:
        self.state.count += 1
        return self.state.count

    @method
    async def remind(self) -> None:
        self.ctx.set_timer("once", self.me.add(), after=7200)
        self.ctx.set_timer("often", self.me.add(), every=3600)
        self.ctx.set_timer("yearly", self.me.add(), cron="@yearly")


@mesh.actor("/vaults/{name}", name="vault")
class Vault(Actor[Summary]):
    @method
    async def add(self) -> int:
        self.state.count += 1
        return self.state.count
