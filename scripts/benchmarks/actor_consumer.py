"""The worker of actor_jetstream.py. For each message it makes a conditional update, replies and acknowledges."""

import asyncio
import collections
import json
import sys
from typing import Any

import nats


async def consume(url: str) -> None:
    client = await nats.connect(url)
    streams = client.jetstream(timeout=30)
    bucket = await streams.key_value("counters")
    known: dict[str, tuple[int, int]] = {}  # like an activation, it keeps the state in memory
    locks = collections.defaultdict[str, asyncio.Lock](asyncio.Lock)

    async def turn(message: Any) -> None:
        async with locks[key := message.subject.split(".")[1]]:
            value, revision = known.get(key, (0, 0))
            value += json.loads(message.data)["add"]
            known[key] = value, await bucket.update(key, b"%d" % value, last=revision)
        if subject := message.headers.get("Answer-To"):
            await client.publish(subject, b'{"value":%d}' % value)
        await message.ack()

    async with asyncio.TaskGroup() as turns:

        async def take(message: Any) -> None:
            turns.create_task(turn(message))

        config = nats.js.api.ConsumerConfig(ack_wait=300)
        await streams.subscribe("work.*", durable="worker", cb=take, manual_ack=True, config=config)
        await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(consume(sys.argv[1]))
