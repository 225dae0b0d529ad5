import asyncio
from pathlib import Path

from pydantic import BaseModel

from meshnode import KVEntry

ENDLESS = ["mesh.kv.watch", "mesh.subscribe"]
document, order = b"%PDF", {"id": 7}


class Task(BaseModel):
    title: str


async def check():
    while printed() != "open\n" or order != {"id": 8}:
        await mesh.publish("orders.us.created", {"id": 8})
        await asyncio.sleep(0.05)
    assert (await mesh.kv.get("visits"), document) == ("1", b"%PDF")
    assert [await mesh.call("remember", fact, session="s") for fact in "ab"] == ["a\n", "a\nb\n"]
    assert not (await mesh.contract("triage")).invocable
