"""Clients fill and empty a small disk while its node is killed. Needs root.

A seed fixes the sizes, the deletions and the places of the kills, but not the timing. DISK_SEED chooses another.
"""

import base64
import http.client
import json
import os
import random
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from disks import MIB, small_node, times_down, unavailable, wait_back
from support import MeshCase

WHY_NOT = unavailable()
SEED = int(os.environ.get("DISK_SEED", "1"))
DISK_MIB = 480
# A debug build obeys these. A release build keeps large values for two minutes after their deletion.
QUICK = {"MESHLOCAL_PARTITIONS": "16", "MESHLOCAL_BLOB_GRACE": "3"}
PATIENCE = 240


def content(name, size):
    return random.Random(name).randbytes(size)


class Clients:
    """Knows what was acknowledged. Each request is repeated until it has a definite answer."""

    def __init__(self, node, seed, crowded=None):
        """`crowded` is a node whose disk another program fills."""
        self.crowded = crowded
        self.node, self.random = node, random.Random(seed)
        self.stored, self.deleted, self.count = {}, set(), 0
        self.restarting = threading.Lock()

    @property
    def live(self):
        return sum(self.stored.values())

    def kill(self):
        with self.restarting:
            self.check_running()
            self.node.kill()
            self.node.start()

    def check_running(self):
        for node in self.node.mesh.nodes:
            assert node.running, f"{node.name} has ended: {node.tail()}\n{(node.data / 'db/LOG').read_text()[-1500:]}"
            assert "damaged" not in node.log.read_text(), f"{node.name} is damaged: {node.tail()}"
            assert node is self.crowded or not times_down(node), f"{node.name} has filled its disk: {node.tail()}"

    def request(self, method, name, body=None):
        def answer():
            with self.restarting:
                self.check_running()
            try:
                response = self.node.request(method, f"/v1/artifacts/{name}", body)
            except (OSError, http.client.HTTPException):
                # A node that refuses an upload may close the connection before it has read the body.
                return self.refusal() if body else None
            return response if response.status < 500 else None

        return self.node.wait_until(f"{method} {name} is answered", answer, PATIENCE, poll=0.2)

    def refusal(self):
        try:
            response = self.node.request("PUT", "/v1/kv/probe", b"1")
        except (OSError, http.client.HTTPException):
            return None
        return response if response.status == 429 else None

    def put(self, name, size):
        response = self.request("PUT", name, content(name, size))
        assert response.status in (200, 429), response.body
        if response.status == 200:
            self.stored[name] = size
        return response.status == 200

    def delete(self, name):
        response = self.request("DELETE", name)
        assert response.status in (204, 404), f"a deletion was refused: {response.body}"
        del self.stored[name]
        self.deleted.add(name)

    def together(self, jobs, kills):
        """Four jobs run at a time, and the kills fall among them."""
        for _ in range(kills):
            jobs.insert(self.random.randrange(len(jobs)), (self.kill,))
        with ThreadPoolExecutor(4) as pool:
            return list(pool.map(lambda job: job[0](*job[1:]), jobs))

    def put_some(self, kills=0):
        """Returns whether any was taken."""
        sizes = [self.random.randrange(1, self.random.choice([8_000, MIB, 3 * MIB])) for _ in range(24)]
        self.count += 1
        return any(self.together([(self.put, f"{self.count}-{n}", size) for n, size in enumerate(sizes)], kills))

    def fill(self, least, kill_chance):
        """Writes until so much is stored, and then until the node refuses more."""
        progress = time.monotonic()
        while (taken := self.put_some(self.random.random() < kill_chance)) or self.live < least:
            if taken:
                progress = time.monotonic()
            else:
                assert time.monotonic() < progress + 120, f"the node takes only {self.live // MIB} MiB"
                time.sleep(2)

    def delete_share(self, share, kills):
        names = self.random.sample(sorted(self.stored), int(len(self.stored) * share))
        self.together([(self.delete, name) for name in names], kills)

    def verify(self):
        for name, size in self.stored.items():
            is_whole = self.request("GET", name).body == content(name, size)
            assert is_whole, f"{name} was acknowledged, and is lost"
        for name in self.deleted:
            assert self.request("GET", name).status == 404, f"{name} was deleted, and is back"


@unittest.skipIf(WHY_NOT, f"NOT TESTED HERE: {WHY_NOT}")
class SmallDisks(MeshCase):
    def setUp(self):
        self.enterContext(mock.patch.dict(os.environ, QUICK))
        super().setUp()

    def wait_freed(self, clients, disk, share, kills):
        live, free = clients.live, disk.free
        clients.delete_share(share, kills)

        def wait_for(part):
            wanted = free + part * (live - clients.live)

            def is_back():
                return clients.check_running() or disk.free >= wanted

            clients.node.wait_until(f"{wanted // MIB} MiB are free", is_back, PATIENCE)

        if kills:
            wait_for(0.2)
            clients.kill()
        wait_for(0.8)
        print(f"{live // MIB} MiB stored and {free // MIB} free, then {clients.live // MIB} and {disk.free // MIB}")

    def search(self, bug=""):
        disk, node = small_node(self, "alpha", DISK_MIB)
        node.environment["MESHLOCAL_PLANTED"] = bug
        clients = Clients(node.start(), SEED)
        for share, kills in (0.5, 0), (0.9, 2):
            clients.fill(0.85 * DISK_MIB * MIB, kill_chance=0.12)
            self.wait_freed(clients, disk, share, kills)
            clients.verify()
        self.assertEqual(node.stop(), 0)
        self.succeed(self.mesh.command("data", "verify", "--data", node.data))
        print(node.starts - 1, "kills")

    def test_filling_and_emptying_loses_nothing(self):
        self.search()

    def test_the_search_finds_a_journal_that_is_released_too_early(self):
        self.assertRaisesRegex(AssertionError, "is lost|is damaged", self.search, "early_release")

    def test_the_search_finds_compactions_that_outgrow_the_reserve(self):
        self.assertRaisesRegex(AssertionError, "takes only|has filled", self.search, "whole_compactions")

    def test_space_comes_back_with_less_room_than_the_remaining_data_takes(self):
        disk, alpha = small_node(self, "alpha", 160)
        alpha.start()

        def value(number):
            return base64.b64encode(random.Random(number).randbytes(45 << 10)).decode()

        def call(number, body):
            return alpha.request("POST", f"/v1/call/meshnode/register/{number}", json.dumps(body))

        for number in range(850):
            alpha.wait_until("it is stored", lambda number=number: call(number, {"write": value(number)}).status == 200)
        alpha.wait_until("only the 50 MiB of values are left", lambda: disk.free > 92 * MIB)
        disk.fill(until=20 * MIB)
        for number in range(0, 850, 2):
            self.assertLess(alpha.request("DELETE", f"/v1/state/meshnode/register/{number}").status, 300)
        alpha.wait_until("the space is back", lambda: disk.free > 42 * MIB)
        alpha.wait_until("the node takes data", lambda: call("new", {"write": 1}).status == 200)
        for number in range(0, 850, 17):
            self.assertEqual(call(number, {"read": True}).json["value"], value(number) if number % 2 else None)

    def three_nodes(self):
        disk, alpha = small_node(self, "alpha", 120)
        beta, gamma = self.mesh.create("beta"), self.mesh.node("gamma")
        for node in alpha, gamma:
            node.start("--join", beta.address, "--token-file", self.mesh.token_file)
        self.mesh.wait_replicas([alpha, beta, gamma], seconds=PATIENCE)
        return disk, alpha, beta, gamma

    def test_a_follower_outlasts_a_file_that_fills_its_disk(self):
        disk, alpha, beta, gamma = self.three_nodes()
        self.mesh.token_file.unlink()
        clients = Clients(beta, SEED, crowded=alpha)

        def write():
            clients.count += 1
            return clients.put(str(clients.count), clients.random.randrange(MIB // 2))

        for free in 0, clients.random.randrange(8 * MIB), clients.random.randrange(8 * MIB):
            before = times_down(alpha)
            disk.fill(until=free)
            alpha.wait_until("it is down", lambda before=before: write() and times_down(alpha) > before, poll=0.3)
            beta.wait_until("the mesh goes on", write)
            clients.delete_share(0.5, kills=0)
            disk.empty()
            wait_back(alpha)
            self.mesh.wait_members(3)
            self.mesh.wait_replicas()
        gamma.kill()
        self.mesh.nodes.remove(gamma)
        clients.node = alpha
        alpha.wait_until("it is part of a quorum", write)
        clients.verify()
        self.assertEqual(alpha.stop(), 0)
        self.succeed(self.mesh.command("data", "verify", "--data", alpha.data))

    def test_leaders_with_room_do_not_fill_a_follower(self):
        disk, alpha, beta, gamma = self.three_nodes()
        clients = Clients(beta, SEED)

        def refusal():
            return getattr(clients.refusal(), "body", b"")

        def wait_halted(reason):
            beta.wait_until("the refusal names the member", lambda: b"member alpha is full" in refusal())
            alpha.wait_until("status says why", lambda: reason in str(alpha.status()["node"]["warnings"]))

        # Another program's file halts the mesh only once a quorum needs the member.
        disk.fill(until=10 * MIB)
        alpha.wait_until("it is low", lambda: "rejected; free" in str(alpha.status()["node"]["warnings"]))
        gamma.kill()
        wait_halted("a quorum needs this node")
        gamma.start()
        beta.wait_until("the mesh goes on", lambda: clients.put("small", 100))
        disk.empty()

        # The mesh's own data halts it in any case. Half of this small reserve lasts only for slow writes.
        def is_full():
            clients.count += 1
            return not clients.put(str(clients.count), MIB) and b"member alpha is full" in refusal()

        beta.wait_until("the mesh refuses data", is_full, PATIENCE, poll=0.5)
        # Faster writes leave less. The journal then has the only space that the node can gain.
        disk.fill(until=8 * MIB)
        clients.delete_share(0.9, kills=0)
        alpha.wait_until("the space is back", lambda: disk.free > 60 * MIB, PATIENCE)
        beta.wait_until("the mesh takes data again", lambda: clients.put("last", MIB))
        clients.verify()


if __name__ == "__main__":
    unittest.main()
