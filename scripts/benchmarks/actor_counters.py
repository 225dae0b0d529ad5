"""The Python worker of scripts/bench actors. actor_counters.ts has the same actors."""

from pydantic import BaseModel

from meshnode import Actor, Mesh, method

mesh = Mesh()


class Count(BaseModel):
    value: int = 0


class Items(BaseModel):
    items: list[str] = []


@mesh.actor("/python-counters/{key}")
class PythonCounter(Actor[Count]):
    @method
    async def add(self, amount: int) -> int:
        self.state.value += amount
        return self.state.value

    @method(readonly=True)
    async def read(self) -> int:
        return self.state.value


@mesh.actor("/python-lists/{key}")
class PythonList(Actor[Items]):
    @method
    async def extend(self, items: list[str]) -> int:
        self.state.items.extend(items)
        return len(self.state.items)


if __name__ == "__main__":
    mesh.run()
