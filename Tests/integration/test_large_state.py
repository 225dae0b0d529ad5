"""The sizes that `/state` promises to Asya actors."""

import pathlib

from agent_support import AgentCase
from sdk_support import start_worker
from support import wait_until

HANDLERS = pathlib.Path(__file__).resolve().parents[1] / "processes/support/state_handlers.py"


class LargeState(AgentCase):
    file_count = 100_000

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        start_worker(cls.mesh, [cls.node], HANDLERS)

    def ended(self, session, agent, *others, **payload):
        run = self.start(agent, {"payload": payload, "route": {"next": list(others)}}, session=session)

        def view():
            found = self.get(f"/v1/runs/{run}")
            return found if found["status"] in ("completed", "failed") else None

        return wait_until("the route has ended", view, seconds=600, poll=0.5)

    def test_a_file_of_100_mib(self):
        output = self.ended("large", "write_large", "read_large", bytes=100 << 20)["output"]
        self.assertEqual((output["read"], output["bytes"]), (output["written"], 100 << 20))
        refused = self.ended("large", "write_large", "read_large", bytes=(100 << 20) + 1)
        self.assertIn("at most 100 MiB", refused["error"]["message"])
        self.assertEqual(self.get("/v1/agents/write_large/files?session=large")["files"][0]["size"], 100 << 20)

    def test_100_000_files_which_go_with_their_session(self):
        # In batches, each well within a handler's timeout.
        for first in range(0, self.file_count, 2000):
            readers = ["read_many"] if first + 2000 == self.file_count else []
            run = self.ended("many", "write_many", *readers, first=first, count=first + 2000)
            self.assertIsNone(run["error"])
        self.assertEqual(run["output"], {"root": ["many"], "complete": True, "last": str(self.file_count - 1)})
        self.request("DELETE", "/v1/agents/write_many/sessions/many?runs=false", status=204)
        self.assertEqual(self.get("/v1/agents/write_many/files?session=many"), {"files": []})
