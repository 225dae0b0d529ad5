"""The actors of test_overload.py. They note each turn in a file of the working directory."""

import asyncio
import threading
import time
from pathlib import Path

from pydantic import BaseModel

from meshnode import Actor, Mesh, method

mesh = Mesh()
GATHERED = 300
gathered: list[None] = []
all_gathered, all_threads = asyncio.Event(), threading.Barrier(GATHERED)


class Notes(BaseModel):
    text: str = ""


def note(name: str) -> None:
    with open(name, "a") as file:
        file.write(f"{time.monotonic()}\n")


@mesh.actor("/jobs/{id}", timeout=3, retry=1)
class Job(Actor[Notes]):
    @method
    async def render(self) -> None:
        note("render")
        if Path("slow").exists():
            time.sleep(0.1)

    @method
    async def compute(self) -> None:
        note("compute")
        time.sleep(0.1)

    @method
    async def count(self) -> None:
        note("count")


@mesh.actor("/guests/{id}", timeout=120, retry=1)
class Guest(Actor[Notes]):
    @method
    async def gather(self) -> None:
        gathered.append(None)
        if len(gathered) == GATHERED:
            all_gathered.set()
        await all_gathered.wait()
        note("gather")

    @method
    def meet(self) -> None:
        note("arrive")
        all_threads.wait()
        note("meet")


@mesh.actor("/mailers/{id}", mailbox_limit=3, timeout=300)
class Mailer(Actor[Notes]):
    @method
    async def mail(self) -> None:
        while not Path("mail").exists():
            await asyncio.sleep(0.1)

    @method
    async def remind(self, name: str) -> None:
        self.ctx.set_timer(name, self.me.mail(), after=3600)


@mesh.actor("/shops/{id}", retry=1)
class Shop(Actor[Notes]):
    @method
    async def spread(self, name: str, count: int) -> None:
        kind = Job if hasattr(Job, name) else Guest
        for index in range(count):
            self.ctx.send(getattr(kind.at(f"{name}{index}"), name)())

    @method
    async def announce(self) -> None:
        for _ in range(10):
            self.ctx.send(Mailer.at("main").mail())

    @method
    async def write(self, size: int) -> None:
        self.state.text = "x" * size

    @method(readonly=True)
    async def read(self) -> str:
        return self.state.text
