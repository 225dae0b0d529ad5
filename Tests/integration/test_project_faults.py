"""Deploys good, incompatible and broken versions and rolls back under load, while nodes and the command are killed.

DEPLOY_SEED chooses the order, the victims and the moments. DEPLOY_ROUNDS shortens it.
With MESHLOCAL_PLANTED=current_callees, the test must fail.
"""

import collections
import concurrent.futures
import http.client
import itertools
import json
import os
import random
import threading
import time
import unittest

from project_support import ProjectCase, shop
from support import PATIENCE, wait_until

SEED = int(os.environ.get("DEPLOY_SEED", "1"))
CHANGES, FAULTS = ("good", "incompatible", "broken", "rollback"), ("none", "node", "command")
ROUNDS = int(os.environ.get("DEPLOY_ROUNDS", len(CHANGES) * len(FAULTS)))


class Faults(ProjectCase):
    node_names = ("alpha", "beta", "gamma")

    def insist(self, method, path, body=None, key=None):
        """Asks the nodes in turn until one succeeds."""
        nodes = itertools.cycle(random.Random(key).sample(self.nodes, 3))
        headers = {"Idempotency-Key": key, "Prefer": "respond-async"} if key else {}

        def ask():
            try:
                response = next(nodes).request(method, path, body and json.dumps(body), headers)
            except (OSError, http.client.HTTPException):
                return None
            self.assertTrue(response.status < 400 or response.status in (429, 503, 504), response.body)
            return response.status < 400 and response

        return wait_until(f"{method} {path}", ask, 2 * PATIENCE, poll=0.1).json

    def current(self):
        """The version that a new run gets."""
        return self.insist("GET", f"/v1/runs/{self.begin('probe')}")["deploy"].removeprefix("shop@")

    def begin(self, kind):
        item = f"{kind}-{next(self.numbers)}"
        run = self.insist("POST", "/v1/agents/order/run", {"input": item}, key=item)["id"]
        self.started[run] = item
        return run

    def load(self, stop):
        for kind in itertools.cycle(["quick", "quick", "wait"]):
            if stop.wait(0.3):
                return
            self.begin(kind)

    def change(self, kind, fault, tag, chance):
        source = ("import a_missing_library\n" if kind == "broken" else "") + shop(tag)
        self.write({"shop.py": source, "notes.txt": str(chance.random())})
        earlier = [each for each in self.insist("GET", "/v1/deploys")["deploys"] if each["deployed"]][1:4]
        words = (
            ["rollback", "shop", chance.choice(earlier)["version"]] if kind == "rollback" else ["deploy", self.project]
        )
        command = self.mesh.spawn(*words, node=chance.choice(self.nodes))
        version = wait_until("the command begins", lambda: command.text().partition("version ")[2][:12])
        self.tags.setdefault(version, None if kind == "broken" else tag)
        time.sleep(chance.uniform(0, 3))
        if fault == "command":
            command.process.kill()
        elif fault == "node":
            victim = chance.choice(self.nodes)
            address = victim.address
            victim.kill()
            time.sleep(chance.uniform(0, 6))
            victim.start("--bind", address)
        status = command.process.wait(2 * PATIENCE)
        print(kind, fault, version, status, flush=True)
        if fault != "command":
            self.assertEqual(status, int(kind == "broken"), command.text())
        if status == 0:
            self.assertEqual(self.current(), version)

    def test_every_run_completes_on_its_version_and_charges_once(self):
        chance, stop = random.Random(SEED), threading.Event()
        self.numbers, self.started = itertools.count(), {}
        self.tags = {self.deploy({"shop.py": shop("first")}): "first"}
        self.assertEqual(len({each["node"] for each in self.get("/v1/workers")["workers"]}), 2)
        self.begin("wait")
        plan = list(itertools.product(CHANGES, FAULTS))
        with concurrent.futures.ThreadPoolExecutor() as pool:
            load, tag = pool.submit(self.load, stop), "first"
            try:
                for number, (kind, fault) in enumerate([("incompatible", "none"), *chance.sample(plan, ROUNDS)]):
                    tag = f"v{number}" if kind == "incompatible" else tag
                    self.change(kind, fault, tag, chance)
            finally:
                stop.set()
            load.result()

        for run, item in self.started.items():
            if item.startswith("wait"):
                self.insist("POST", f"/v1/runs/{run}/signals/go", {"input": "now"}, key=run)

        def is_done():
            deploys = self.insist("GET", "/v1/deploys")["deploys"]
            self.assertEqual([each for each in deploys if each["stalled"]], [])
            return not any(each["open"] for each in deploys)

        wait_until("all runs have ended", is_done, 2 * PATIENCE, poll=1)
        charges = collections.Counter(self.charges.read_text().split())
        for run, item in self.started.items():
            view = self.insist("GET", f"/v1/runs/{run}")
            tag = self.tags[view["deploy"].removeprefix("shop@")]
            self.assertEqual((view["status"], view["output"]), ("completed", [tag, tag]), view)
            self.assertIn(charges[item], (0, 1) if "outcome_unknown" in json.dumps(view["steps"]) else (1,), view)
        print(len(self.started), "runs on", len(self.tags), "versions")

        deployed = [each for each in self.deploys().values() if each["deployed"]]

        def is_tidy():
            workers = [each["workers"] for each in self.deploys().values()]
            directories = {path.name[-12:] for node in self.nodes for path in node.data.glob("deploys/code/*")}
            return workers == [2, 0, 0, 0, 0][: len(deployed)] and directories <= set(self.deploys())

        wait_until("five versions are left, and only the current one runs", is_tidy, 2 * PATIENCE, poll=1)


if __name__ == "__main__":
    unittest.main()
