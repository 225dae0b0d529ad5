"""Actors that emit events. The data of a room's nth kept event is n."""

import os

from pydantic import BaseModel

from meshnode import Actor, AgentMesh, MeshError, method

mesh = AgentMesh()


class Count(BaseModel):
    posts: int = 0


@mesh.actor("/rooms/{name}", kept_events=int(os.environ.get("KEPT_EVENTS", "5000")))
class Room(Actor[Count]):
    @method
    async def post(self, count: int = 1, name: str = "post") -> int:
        for _ in range(count):
            self.state.posts += 1
            self.ctx.emit(name, self.state.posts)
        return self.state.posts

    @method
    async def shout(self, text: str, times: int) -> str:
        self.ctx.emit("shout", text * times)
        return text * 5000

    @method
    async def mix(self) -> None:
        self.ctx.emit("typing", "before", keep=False)
        await self.post()
        self.ctx.emit("typing", "after", keep=False)

    @method
    async def refuse(self) -> None:
        await self.mix()
        raise MeshError("conflict", "refused")

    @method
    async def close(self) -> None:
        await self.post()
        self.ctx.emit("typing", "bye", keep=False)
        self.ctx.destroy()

    @method(readonly=True)
    async def posts(self) -> int:
        return self.state.posts

    @method(readonly=True)
    async def typing(self) -> None:
        self.ctx.emit("typing", "ann", keep=False)
