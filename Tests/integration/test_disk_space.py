"""The space of a backlog comes back once it is consumed."""

import base64
import random
import subprocess

from support import MeshCase


class DiskSpace(MeshCase):
    def test_disk_space_comes_back_after_a_backlog_is_consumed(self):
        node = self.mesh.create("alpha")
        marker = self.mesh.folder / "go"
        program = f"""
import json, os, sys, time
while not os.path.exists({str(marker)!r}):
    time.sleep(0.1)
for line in sys.stdin:
    print(json.dumps({{"id": json.loads(line)["id"]}}), flush=True)
"""
        self.apply(node, "slow", "/slow/{key}", ["python3", "-c", program], timeout="10m")
        noise = random.Random(1)
        for _ in range(48):
            body = base64.b64encode(noise.randbytes(768_000))
            self.assertEqual(node.request("POST", "/v1/send/slow/a", body).status, 202)
        # A restart writes everything to table files.
        self.assertEqual(node.stop(), 0)
        node.start()

        def table_mebibytes():
            sizes = subprocess.run(["find", node.data, "-name", "*.sst", "-printf", "%s\n"], capture_output=True)
            return sum(map(int, sizes.stdout.split())) >> 20

        self.assertGreater(table_mebibytes(), 40)
        marker.touch()
        node.wait_until("the tables shrink", lambda: table_mebibytes() < 10, poll=0.5)
        self.assertEqual(node.stop(), 0)
        self.succeed(self.mesh.command("data", "verify", "--data", node.data))
