"""`status`, `doctor` and the metrics name what is going wrong, and a waiting run names the run in its way."""

import json
import re
import unittest

from access_support import write_certificate
from growth_support import ECHO, WAIT, GrowthCase

AGENT = """
@mesh.agent
async def orphan(text: str) -> str:
    return text
"""


class Warnings(GrowthCase):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        # Its run has to wait for 30 s, which the other tests use.
        process = cls.worker(AGENT).process
        process.kill()
        process.wait()
        cls.orphan = cls().start("orphan")

    def is_warned(self, text: str) -> bool:
        return text in str(self.node.status())

    def check_warning(self, text: str) -> None:
        self.eventually(f"the warning '{text}'", lambda: self.is_warned(text))
        self.assertIn(text, self.node.command("status").stdout)
        findings = json.loads(self.node.command("doctor", "--format", "json").stdout)["findings"]
        self.assertIn(text, str([finding for finding in findings if finding["check"] == "runs"]))

    def metric(self, name: str) -> float:
        found = re.search(rf"^{re.escape(name)} (\S+)", self.node.request("GET", "/metrics").body.decode(), re.M)
        assert found, name
        return float(found[1])

    def test_a_certificate_that_expires_soon(self) -> None:
        certificate, key = write_certificate(self.mesh.folder, "soon", self.mesh.address)
        flags = ["--http", f"{self.mesh.address}:0", "--tls-cert", str(certificate), "--tls-key", str(key)]
        node = self.mesh.node("secure", *flags).start()
        self.addCleanup(node.kill)
        self.assertIn("the TLS certificate expires in", node.command("status").stdout)
        self.assertIn("meshnode_certificate_expiry_seconds ", node.request("GET", "/metrics").body.decode())

    def test_a_paused_queue(self) -> None:
        flow = self.flow(ECHO)
        self.cli("queue", "pause", flow)
        self.check_warning(f"the queue of {flow} is paused")
        self.assertEqual(self.metric("meshnode_queues_paused"), 1)
        self.cli("queue", "resume", flow)
        self.assertFalse(self.is_warned("is paused"))

    def test_a_run_names_the_one_that_holds_its_place(self) -> None:
        for spec, fields in ({"max_concurrency": 1, "hold_slot": True}, {}), ({}, {"session": "ann"}):
            flow = self.flow(WAIT, **spec)
            first = self.start(flow, **fields)
            self.wait_reason(first, "go")
            second = self.start(flow, **fields)
            self.wait_reason(second, first[:12])
            self.assertEqual(self.view(second)["waiting_behind"], [first])
            self.signal(first)
            self.wait_reason(second, "signal")
            self.assertFalse(self.view(second).get("waiting_behind"))

    def test_a_schedule_that_keeps_skipping(self) -> None:
        self.apply_as(None, "Schedule", "often", {"agent": self.flow(WAIT), "input": "x", "every": "1s"})
        self.check_warning("the schedule often has skipped")
        self.assertGreaterEqual(self.metric('meshnode_schedule_skips_total{schedule="often"}'), 3)
        self.request("DELETE", "/v1/definitions/often?kind=Schedule", status=204)
        self.eventually("the warning ends", lambda: not self.is_warned("often"))

    def test_failing_runs(self) -> None:
        flow = self.flow({"fail": "no"})
        for _ in range(5):
            self.assertFalse(self.is_warned(f"of {flow} "))
            self.ask(flow, status="failed")
        self.check_warning(f"5 of the 5 runs of {flow}")

    def test_runs_without_a_worker(self) -> None:
        self.check_warning("1 run of orphan has waited")
        self.worker(AGENT)
        self.wait_run(self.orphan)
        self.eventually("the warning ends", lambda: not self.is_warned("orphan"))

    def test_a_single_node_leads_all_partitions_and_lacks_their_copies(self) -> None:
        count = len(self.get("/v1/partitions")["partitions"])
        self.eventually("all lack copies", lambda: self.metric("meshnode_partitions_underreplicated") == count)
        self.assertEqual(self.metric("meshnode_partitions_leaderless"), 0)


if __name__ == "__main__":
    unittest.main()
