"""A push configuration that 67b6fa7 has stored in clear text is still delivered after an upgrade."""

import os
import pathlib
import unittest

from protocol_support import ProtocolCase
from support import Mesh


class UpgradePush(ProtocolCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        cls.new, cls.mesh.binary = cls.mesh.binary, str(pathlib.Path(os.environ["MESHNODE_67B6FA7"]).resolve())
        cls.node = cls.mesh.create("alpha", "--push-host", "localhost")
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()

    def test_the_stored_credentials_are_sent(self) -> None:
        agent, receiver = self.approving_agent(), self.webhook([""])
        run = self.ask(agent, status="input_required")["id"]
        config = {"url": f"http://localhost:{receiver.server_port}", "token": "from-before"}
        self.request("POST", f"/a2a/{agent}/tasks/{run}/pushNotificationConfigs", config)
        receiver.wait_requests(1)
        self.node.stop()
        self.mesh.binary = self.new
        self.node.start()
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        self.node.wait_until("the end is pushed", lambda: "COMPLETED" in str(receiver.requests[-1].body))
        self.assertEqual(receiver.requests[-1].headers["X-A2A-Notification-Token"], "from-before")


if __name__ == "__main__":
    unittest.main()
