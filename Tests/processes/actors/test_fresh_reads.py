"""A leader that no quorum confirms may have a successor, so it answers no read."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor, wait
from itertools import count

from partition_support import PartitionCase

LEASE = 0.3


class FreshReads(PartitionCase):
    def test_reads_wait_for_a_leader_that_is_confirmed(self) -> None:
        alpha, beta = self.mesh.create("alpha"), self.mesh.join("beta")
        self.mesh.wait_replicas()
        name = next(n for n in count() if self.leader(alpha, f"/meshnode/counter/{n}") is alpha)
        path = f"/meshnode/counter/{name}"
        self.add(alpha, name, 7)
        routes = [f"/v1/state{path}", f"/v1/state?prefix={path}", "/v1/runs", "/v1/sessions"]
        with ThreadPoolExecutor(len(routes)) as pool:
            beta.process.send_signal(signal.SIGSTOP)
            try:
                # Only time ends the lease.
                time.sleep(LEASE + 0.05)
                reads = [pool.submit(alpha.request, "GET", route) for route in routes]
                self.assertEqual([read.result().body for read in wait(reads, timeout=1).done], [])
            finally:
                beta.process.send_signal(signal.SIGCONT)
            self.assertEqual([read.result().status for read in reads], [200] * len(routes))
            self.assertEqual(reads[0].result().json["version"], 1)
