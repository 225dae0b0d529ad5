"""The counters of scripts/bench actors on three servers of NATS JetStream that sync each write.

A message goes through a work queue to actor_consumer.py. A read gets the key from the bucket, without the queue.
"""

import asyncio
import contextlib
import json
import os
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import nats

from actor_loads import Counters
from meshlocal import PATIENCE, Failure
from peer_servers import nats_cluster, server

CONSUMER = Path(__file__).resolve().with_name("actor_consumer.py")


class Keys(Counters):
    def __init__(self, client: Any, bucket: Any) -> None:
        super().__init__("jetstream")
        self.streams, self.bucket, self.inbox = client.jetstream(timeout=30), bucket, client.new_inbox()
        self.waiting: dict[str, asyncio.Future[int]] = {}

    async def on_reply(self, message: Any) -> None:
        self.waiting.pop(message.subject).set_result(json.loads(message.data)["value"])

    async def publish(self, key: int, headers: dict[str, str]) -> None:
        await self.streams.publish(
            f"work.{key}", b'{"add":1}', headers={"Nats-Msg-Id": os.urandom(16).hex(), **headers}
        )

    async def add(self, key: int) -> int:
        subject = f"{self.inbox}.{os.urandom(8).hex()}"
        reply = self.waiting[subject] = asyncio.get_running_loop().create_future()
        await self.publish(key, {"Answer-To": subject})
        return int(await asyncio.wait_for(reply, PATIENCE))

    async def read(self, key: int) -> int:
        return int((await self.bucket.get(str(key))).value)

    async def send(self, key: int) -> None:
        await self.publish(key, {})

    async def backlog(self) -> float:
        return int((await self.streams.stream_info("work")).state.messages)


async def once_elected(request: Callable[[], Awaitable[Any]]) -> Any:
    """A new cluster refuses or ignores requests until it has a leader."""
    deadline = time.monotonic() + PATIENCE
    while True:
        try:
            return await request()
        except nats.errors.Error as error:
            if time.monotonic() > deadline:
                raise Failure(f"JetStream is not ready after {PATIENCE} s: {error}") from None
            await asyncio.sleep(0.3)


@contextlib.asynccontextmanager
async def jetstream_counters() -> AsyncIterator[Counters]:
    with nats_cluster() as url:
        async with await nats.connect(url) as client:
            setup = client.jetstream(timeout=3)
            queue = {"name": "work", "subjects": ["work.*"], "retention": "workqueue", "num_replicas": 3}
            await once_elected(lambda: setup.add_stream(**queue))
            await once_elected(lambda: setup.create_key_value(bucket="counters", replicas=3))
            keys = Keys(client, await client.jetstream(timeout=30).key_value("counters"))
            await client.subscribe(f"{keys.inbox}.*", cb=keys.on_reply)
            # The queue keeps the first messages until the consumer has subscribed.
            with server([sys.executable, str(CONSUMER), url], lambda: True):
                yield keys
