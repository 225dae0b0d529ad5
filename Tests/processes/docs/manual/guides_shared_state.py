import asyncio
from pathlib import Path

ENDLESS = ["mesh.kv.watch", "mesh.subscribe"]
document, order = b"%PDF", {"id": 7}


async def check():
    while printed() != "open\n" or order != {"id": 8}:
        await mesh.publish("orders.us.created", {"id": 8})
        await asyncio.sleep(0.05)
    assert (await mesh.kv.get("visits"), document) == ("1", b"%PDF")
    assert [await mesh.call("remember", fact, session="s") for fact in "ab"] == ["a\n", "a\nb\n"]
