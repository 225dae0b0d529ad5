"""A Slack channel of 0.4.0 through a rolling upgrade."""

import json
import os
import pathlib

from slack_stand_in import BOT_TOKEN, SIGNING_SECRET
from slack_support import ANN, SlackCase
from support import Mesh, wait_until

ENVIRONMENT = {"SLACK_SIGNING_SECRET": SIGNING_SECRET, "SLACK_BOT_TOKEN": BOT_TOKEN}


class UpgradeSlack(SlackCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        new, cls.mesh.binary = cls.mesh.binary, str(pathlib.Path(os.environ["MESHNODE_DAA9D75"]).resolve())
        cls.old = cls.mesh.create("alpha", "--http", f"{cls.mesh.address}:0", environment=ENVIRONMENT)
        cls.mesh.binary = new
        cls.node = cls.mesh.join("beta", "--http", f"{cls.mesh.address}:0", environment=ENVIRONMENT)
        cls.nodes = [cls.old, cls.node]
        cls.mesh.wait_replicas()

    def test_threads_keep_their_sessions_and_new_fields_wait_for_all_members(self) -> None:
        model, roots = self.desk(["Noted."]), []
        for node in self.nodes:
            wait_until("the agent is known", lambda node=node: self.name in str(self.get("/v1/agents", node=node)))
            self.slack.request_url = f"{node.addresses['http']}/v1/agents/{self.name}/channels/slack/webhook"
            roots.append(self.slack.say(ANN, f"through {node.name}", "D0ANN"))
            self.slack.posts(roots[-1], 1)
        spec = {"flow": [], "channels": self.channels({"senders": "own_organization"})}
        self.assertIn("every member at this release", json.dumps(self.apply_as(None, "Flow", "new", spec, 409)))

        self.mesh.restart([self.old])
        document = json.dumps({"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "new"}, "spec": spec})
        wait_until("the field is taken", lambda: self.node.request("POST", "/v1/definitions", document).status == 200)
        for count, text in enumerate(["one", "two"], 1):
            self.slack.say(ANN, text, "D0ANN")
            self.slack.posts("D0ANN", count)
        self.assertEqual(model.requests[-1].contents("user"), [f"<@{ANN}>: one", f"<@{ANN}>: two"])
        for root in roots:
            self.slack.say(ANN, "again", root)
            self.slack.posts(root, 2)
            first, second = model.requests[-1].contents("user")
            self.assertEqual((first.removeprefix(f"<@{ANN}>: "), second), (root["text"], f"<@{ANN}>: again"))
