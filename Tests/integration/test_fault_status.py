"""Injects faults that the manual names, in a seeded order. Within a minute, `status` must name each cause.

MESHNODE_TEST_SEED chooses the order, the victims and the node that is asked. Needs root and loop devices.
"""

import contextlib
import json
import os
import random
import re
import signal
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from fault_support import DAY, WrongClock, apply_flows, flow
from freezable_disk import freezable_node
from support import MeshCase

SEED = int(os.environ.get("MESHNODE_TEST_SEED", "1"))
MINUTE = 60


class FaultsAndStatus(MeshCase):
    def setUp(self):
        super().setUp()
        self.random, self.disks, self.clocks, self.completed = random.Random(SEED), {}, {}, {}
        self.nodes = []
        for name in "alpha", "beta", "gamma":
            self.disks[name], node = freezable_node(self, name, mib=1024)
            self.clocks[name] = WrongClock(self.mesh, name=name)
            node.environment |= {**self.clocks[name].environment, "MESHLOCAL_PARTITIONS": "16"}
            if self.nodes:
                node.start("--join", self.nodes[0].address, "--token-file", self.mesh.token_file)
            else:
                self.mesh.keep_token(node.start())
            node.flags += ["--bind", node.address]
            self.nodes.append(node)
        self.mesh.wait_settled()
        apply_flows(self.nodes, echo={"map": "input"})
        self.agent = "echo"

    # Each fault lasts for its `with` block. It yields what the status must say, and whether work must go on.

    @contextlib.contextmanager
    def killed(self, victims):
        for node in victims:
            node.kill()
        yield [f"{node.name} at .* is dead" for node in victims], len(victims) == 1
        for node in victims:
            node.start()

    @contextlib.contextmanager
    def stopped(self, victims):
        for node in victims:
            node.stop()
        yield [f"{node.name} at .* was stopped" for node in victims], len(victims) == 1
        for node in victims:
            node.start()

    @contextlib.contextmanager
    def paused(self, victims):
        for node in victims:
            node.process.send_signal(signal.SIGSTOP)
        yield [f"{node.name} at .* is dead" for node in victims], len(victims) == 1
        for node in victims:
            node.process.send_signal(signal.SIGCONT)

    @contextlib.contextmanager
    def hung_disks(self, victims):
        for node in victims:
            self.disks[node.name].freeze()
        yield [f"the disk of {node.name} hangs" for node in victims], len(victims) == 1
        for node in victims:
            self.disks[node.name].thaw()

    @contextlib.contextmanager
    def low_disks(self, victims):
        for node in victims:
            disk = self.disks[node.name]
            with (disk.inside / "filler").open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, disk.free - (16 << 20))
        yield [f"on {node.name}, the disk of .* left" for node in victims], len(victims) == 1
        for node in victims:
            self.disks[node.name].empty()

    @contextlib.contextmanager
    def wrong_clocks(self, victims):
        for node in victims:
            self.clocks[node.name].set(400 * DAY)
        yield [f"the clock of {victims[0].name} is .* ahead" if len(victims) == 1 else "has jumped forward"], True
        for node in victims:
            self.clocks[node.name].set(0)

    @contextlib.contextmanager
    def paused_queue(self, victims):
        self.succeed(victims[0].command("queue", "pause", "echo"))
        yield ["the queue of echo is paused"], False
        self.succeed(victims[0].command("queue", "resume", "echo"))

    @contextlib.contextmanager
    def failing_agent(self, victims):
        apply_flows(self.nodes, broken={"fail": "no"})
        self.agent = "broken"
        yield ["runs of broken .* have failed"], False
        self.agent = "echo"

    @contextlib.contextmanager
    def no_fitting_node(self, victims):
        definition = flow("picky", {"map": "input"})
        definition["spec"]["requires"] = 'zone == "moon"'
        self.assertLess(victims[0].request("POST", "/v1/definitions", json.dumps(definition)).status, 300)
        self.agent = "picky"
        yield ["of picky .* waited .* for a node that meets its requirements"], False
        self.agent = "echo"

    def works(self, node):
        """Whether 16 runs complete, which takes most of the partitions."""

        def run(key):
            body = json.dumps({"input": key, "session": key})
            try:
                answer = node.request("POST", f"/v1/agents/{self.agent}/run", body, {"Idempotency-Key": key}, timeout=5)
            except OSError:
                return False
            if answer.status == 200 and answer.json["status"] == "completed":
                self.completed[key] = answer.json["id"]
            return key in self.completed

        with ThreadPoolExecutor(16) as pool:
            return all(list(pool.map(run, [str(uuid.uuid4()) for _ in range(16)])))

    def check(self, fault, count):
        *others, witness = self.random.sample(self.nodes, 3)
        with fault(others[:count]) as (causes, is_survivable):
            deadline, unnamed, works = time.monotonic() + MINUTE, causes, False
            while (unnamed or (is_survivable and not works)) and time.monotonic() < deadline:
                works = self.works(witness)
                warnings = witness.status()["node"]["warnings"]
                unnamed = [cause for cause in causes if not any(re.search(cause, text) for text in warnings)]
                time.sleep(1)  # The load is 16 runs a second at most.
            context = f"seed {SEED}: {fault.__name__} of {count}, seen from {witness.name}: {warnings}"
            self.assertEqual(unnamed, [], context)
            self.assertTrue(works or not is_survivable, context)
        for node in self.nodes:
            node.wait_until(
                f"{node.name} is healthy and works after {fault.__name__} of {count}",
                lambda node=node: node.status()["mesh"]["health"] == "healthy" and self.works(node),
                poll=1,
            )
        self.mesh.wait_replicas()

    def test_status_names_the_cause_and_no_completed_run_is_lost(self):
        machines = [self.killed, self.stopped, self.paused, self.hung_disks, self.low_disks, self.wrong_clocks]
        faults = [(fault, count) for fault in machines for count in (1, 2)]
        faults += [(fault, 1) for fault in (self.paused_queue, self.failing_agent, self.no_fitting_node)]
        self.random.shuffle(faults)
        for fault, count in faults:
            self.check(fault, count)
        for key, run in self.completed.items():
            self.assertEqual(self.nodes[0].request("GET", f"/v1/runs/{run}").json.get("output"), key)
