"""Under load and with parked runs, version 2 is deployed, rolled back and deployed again, on three nodes."""

import collections
import itertools
import threading
import unittest

from engine_support import EngineCase
from support import wait_until

# Neither version can replay the other's journal, and each notes its effects.
ORDERS = """
@mesh.agent(version=VERSION)
async def order(name: str, ctx: Context) -> str:
    await ctx.step(f"pay.v{VERSION}", note, f"order.{name}.pay")
    if name.startswith("parked"):
        await ctx.ask_human(f"Ship {name} with version {VERSION}?", bool)
    await ctx.step(f"ship.v{VERSION}", note, f"order.{name}.ship")
    return VERSION
"""


class Deploys(EngineCase):
    node_names = ("alpha", "beta", "gamma")

    def deploy(self, version, node):
        worker = self.worker(f"VERSION = {version!r}\n{ORDERS}", self.nodes[node])
        self.addCleanup(self.end, worker)
        return worker

    def retire(self, worker):
        worker.process.terminate()
        worker.process.wait()

    def park(self, version):
        wait_until("the contract is there", lambda: self.get("/v1/agents/order")["version"] == version)
        runs = [self.start("order", f"parked{next(self.numbers)}") for _ in range(8)]
        wait_until("they have parked", lambda: all("parked" in self.view(run)["waiting_for"] for run in runs))
        self.assertEqual({self.view(run)["version"] for run in runs}, {version})
        return runs

    def approve(self, runs):
        for run in runs:
            self.request("POST", f"/v1/runs/{run}/resume", {"input": True})

    def complete(self, runs, version):
        self.assertEqual({self.wait_run(run)["output"] for run in runs}, {version})

    def test_every_run_completes_on_fitting_code(self):
        self.numbers, load, stop = itertools.count(), [], threading.Event()

        def send():
            while not stop.wait(0.1):
                load.append(self.start("order", f"load{next(self.numbers)}"))

        first = self.deploy("1", 0)
        sender = threading.Thread(target=send)
        sender.start()
        try:
            old = self.park("1")
            second = self.deploy("2", 1)
            new = self.park("2")
            self.approve(old[:4])
            self.complete(old[:4], "1")

            self.retire(second)
            self.approve(new)
            wait_until("they have stalled", lambda: all(self.view(run)["stalled"] for run in new))
            old += self.park("1")

            self.deploy("2", 2)
            self.complete(new, "2")
            self.approve(old[4:])
            self.complete(old, "1")
            self.retire(first)
        finally:
            stop.set()
            sender.join()
        # The last runs of version 1 may have been interrupted by its retirement.
        self.deploy("1", 1)
        self.assertEqual({self.wait_run(run)["output"] for run in load}, {"1", "2"})
        effects = collections.Counter(self.notes("order"))
        self.assertEqual((len(effects), set(effects.values())), (2 * len(load + old + new), {1}))


if __name__ == "__main__":
    unittest.main()
