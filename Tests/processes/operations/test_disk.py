"""Disks that run full, for real: a small file system in a mount namespace of the node's own. And memory, as the kernel tells of it."""
import concurrent.futures
import contextlib
import http.client
import pathlib
import re
import shutil
import subprocess
import time
import unittest

from disks import MIB, small_node, times_down, unavailable, wait_back
from support import ROOT, MeshCase

WHY_NOT = unavailable()


class SlowDisk(MeshCase):
    def test_a_write_that_took_long_is_told_of(self):
        library, marker = self.mesh.folder / "slow.so", self.mesh.folder / "slow"
        source = ROOT / "Tests/faults/slow_commits.c"
        subprocess.run(["cc", "-shared", "-fPIC", f'-DSLOWER_WHILE="{marker}"', "-o", library, source], check=True)
        alpha = self.mesh.create("alpha", environment={"LD_PRELOAD": str(library)})
        self.mesh.wait_settled()
        marker.touch()
        self.assertEqual(alpha.request("POST", "/v1/send/meshnode/counter/a", b'{"add":1}').status, 202)
        marker.unlink()
        alpha.wait_until("the log tells of it", lambda: "a slow write delayed messages" in alpha.log.read_text())
        self.assertEqual(alpha.stop(), 0)


class FullDisk(MeshCase):
    def setUp(self):
        if WHY_NOT:
            self.skipTest(f"NOT TESTED HERE: {WHY_NOT}")
        super().setUp()

    def start(self, mib):
        disk, alpha = small_node(self, "alpha", mib)
        return disk, alpha.start()

    def send(self, node, path, body=b"1"):
        return node.request("POST", f"/v1/send{path}", body)

    def test_a_nearly_full_disk_refuses_messages_and_takes_them_again_when_there_is_room(self):
        disk, alpha = self.start(mib=120)
        self.assertEqual(self.send(alpha, "/meshnode/counter/a", b'{"add":1}').status, 202)
        disk.fill(until=20 * MIB)
        alpha.wait_until(
            "status warns of the disk",
            lambda: any("new messages are rejected" in text for text in alpha.status()["node"]["warnings"]))
        refused = self.send(alpha, "/meshnode/counter/a", b'{"add":1}')
        self.assertEqual(refused.status, 429, refused.body)
        self.assertIn("disk of this node is full", refused.json["error"]["message"])
        self.assertEqual(refused.json["error"]["accepted"], "no")
        # What needs no disk goes on, and so does the node.
        headers = {"Meshnode-Delivery": "ephemeral"}
        self.assertEqual(alpha.request("POST", "/v1/call/meshnode/echo/a", b"7", headers).body, b"7")
        self.assertEqual(alpha.request("GET", "/readyz").status, 200)
        self.assertIn("the disk is nearly full", alpha.log.read_text())
        disk.empty()
        full = lambda: any("new messages are rejected" in text for text in alpha.status()["node"]["warnings"])
        alpha.wait_until("the warning goes", lambda: not full())
        reply = alpha.request("POST", "/v1/call/meshnode/counter/a", b'{"add":1}')
        self.assertEqual((reply.status, reply.json), (200, {"value": 2}), reply.body)
        self.assertEqual(alpha.stop(), 0)

    def test_a_disk_that_is_full_for_a_moment_is_survived(self):
        disk, alpha = self.start(mib=120)
        self.assertEqual(alpha.request("POST", "/v1/call/meshnode/counter/a", b'{"add":1}').status, 200)
        disk.fill(until=0)
        # A deletion is never refused, so the node must write: to the journal, and a new watermark file.
        with concurrent.futures.ThreadPoolExecutor(1) as threads:
            deletion = threads.submit(alpha.request, "DELETE", "/v1/state/meshnode/counter/a")
            time.sleep(1)
            disk.empty()
            self.assertLess(deletion.result().status, 300)
        self.assertEqual(alpha.stop(), 0)

    def test_without_memory_no_message_is_taken_until_there_is_some(self):
        disk, alpha = self.start(mib=120)
        told = self.mesh.folder / "meminfo"
        real = pathlib.Path("/proc/meminfo").read_text()

        def leave(mib):
            # In one write of the same length: the node reads it meanwhile.
            text = re.sub(r"(MemAvailable:) *\d+", lambda match: f"{match[1]}{mib << 10:16}", real)
            with open(told, "r+b" if told.exists() else "wb", buffering=0) as file:
                file.write(text.encode())

        leave(mib=100_000)
        self.assertEqual(disk.command("mount", "--bind", told, "/proc/meminfo").returncode, 0)
        warned = lambda: any("of memory left" in text for text in alpha.status()["node"]["warnings"])
        self.assertEqual(self.send(alpha, "/meshnode/counter/a", b'{"add":1}').status, 202)
        leave(mib=1)
        alpha.wait_until("status warns of the memory", warned)
        for headers in ({}, {"Meshnode-Delivery": "ephemeral"}):
            refused = alpha.request("POST", "/v1/call/meshnode/echo/a", b"7", headers)
            self.assertEqual(refused.status, 429, refused.body)
            self.assertIn("memory of this node is full", refused.json["error"]["message"])
        self.assertEqual(alpha.request("GET", "/readyz").status, 200)
        leave(mib=100_000)
        alpha.wait_until("the warning goes", lambda: not warned())
        reply = alpha.request("POST", "/v1/call/meshnode/counter/a", b'{"add":1}')
        self.assertEqual((reply.status, reply.json), (200, {"value": 2}), reply.body)
        self.assertEqual(alpha.stop(), 0)

    def test_a_node_with_a_nearly_full_disk_hands_over_what_it_leads_and_nobody_is_refused(self):
        disk, alpha = self.start(mib=200)
        self.mesh.keep_token(alpha)
        nodes = [alpha, self.mesh.join("beta"), self.mesh.join("gamma")]
        self.mesh.wait_members(3)
        self.mesh.wait_replicas(nodes)
        # None stands for a partition in the middle of a handover, which may still fall back to alpha.
        leaders = lambda: {
            next((replica["node"] for replica in partition["replicas"] if replica["role"] == "leader"), None)
            for partition in nodes[1].request("GET", "/v1/partitions").json["partitions"]}
        self.assertIn("alpha", leaders())
        disk.fill(until=20 * MIB)
        alpha.wait_until("the others lead everything", lambda: leaders() == {"beta", "gamma"})
        # On a busy machine alpha can win an election, and then refuses until it has handed over again.
        alpha.wait_until("every node accepts every message", lambda: all(
            self.send(node, f"/meshnode/counter/{number}", b'{"add":1}').status == 202
            for number in range(40) for node in nodes))
        # It has its replicas all the same.
        self.mesh.wait_replicas(nodes)

    def test_a_node_waits_out_a_full_disk_and_loses_nothing(self):
        disk, alpha = self.start(mib=120)
        name = pathlib.Path(f"/proc/{alpha.process.pid}/comm")
        named = name.read_text()

        def overflow(times):
            def is_down():
                # A deletion is never refused, so the journal grows.
                with contextlib.suppress(OSError, http.client.HTTPException):
                    alpha.request("DELETE", "/v1/kv/none")
                return times_down(alpha) >= times

            disk.fill(until=0)
            alpha.wait_until("it is down", is_down)
            alpha.wait_until("it waits", lambda: "its disk is full" in alpha.command("status").stderr)

        self.assertEqual(self.send(alpha, "/meshnode/counter/a", b'{"add":1}').status, 202)
        overflow(times=1)
        disk.empty()
        wait_back(alpha)
        reply = alpha.request("POST", "/v1/call/meshnode/counter/a", b'{"add":1}')
        self.assertEqual((reply.status, reply.json), (200, {"value": 2}), reply.body)
        self.assertEqual(name.read_text(), named)
        overflow(times=2)
        alpha.wait_until("it says so", lambda: alpha.log.read_text().count("waiting for free disk space") == 2)
        self.assertEqual(alpha.stop(), 0)


if __name__ == "__main__":
    unittest.main()
