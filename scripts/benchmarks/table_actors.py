"""The Python worker of scripts/bench tables and of the test of a large actor. table_actors.ts has the same actors."""

import base64
import random

from pydantic import BaseModel

from meshnode import Actor, Mesh, Table, method

mesh = Mesh()


class Count(BaseModel):
    count: int = 0


@mesh.actor("/python-logs/{key}")
class PythonLog(Actor[Count]):
    entries = Table(int, str)

    @method
    async def append(self, text: str) -> int:
        self.state.count += 1
        self.entries.put(self.state.count, text)
        return self.state.count

    @method
    async def fill(self, count: int, size: int) -> int:
        """Appends rows of `size` characters, which do not compress."""
        for _ in range(count):
            self.state.count += 1
            self.entries.put(self.state.count, text_of(self.state.count, size))
        return self.state.count

    @method(readonly=True)
    async def newest(self) -> list[tuple[int, str]]:
        return await self.entries.list(reverse=True, limit=50)

    @method(readonly=True)
    async def size(self) -> int:
        return self.state.count

    @method
    async def end(self) -> None:
        self.ctx.destroy()


@mesh.actor("/python-smalls/{key}")
class PythonSmall(Actor[Count]):
    @method(readonly=True)
    async def size(self) -> int:
        return self.state.count


def text_of(key: int, size: int) -> str:
    return base64.b64encode(random.Random(key).randbytes(size * 3 // 4)).decode()


if __name__ == "__main__":
    mesh.run()
