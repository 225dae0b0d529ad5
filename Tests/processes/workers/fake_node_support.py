"""The Python SDK's FakeNode on a thread of its own, for tests that are written for a node of meshlocal."""

import asyncio
import threading
from pathlib import Path

from support import PATIENCE

# isort: split
from meshlocal import Node
from meshnode.testing import FakeNode


class ThreadedFakeNode:
    name, running = "fake", True
    request = Node.request

    def __init__(self, **options):
        self.fake, self._loop = FakeNode(**options), asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._await(self.fake.__aenter__())
        self.data = Path(self.fake.socket).parent

    def close(self):
        self._await(self.fake.__aexit__())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def tail(self):
        return "\n".join(f"    {sender}| {frame}" for sender, frame in self.fake.frames[-15:])

    def _await(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(PATIENCE)
