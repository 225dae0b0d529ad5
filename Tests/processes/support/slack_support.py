"""A node whose agents and flows have a channel to a stand-in for Slack."""

from access_support import AccessCase
from agent_support import NUMBERS
from slack_stand_in import BOT_TOKEN, MENTION, SIGNING_SECRET, Slack, buttons, shown
from support import Mesh, wait_until

ANN, BOB, CFO = "U0ANN", "U0BOB", "U0CFO"


class SlackCase(AccessCase):
    stand_in = Slack

    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        environment = {"SLACK_SIGNING_SECRET": SIGNING_SECRET, "SLACK_BOT_TOKEN": BOT_TOKEN, "OTHER": "xoxb-revoked"}
        cls.node = cls.mesh.create("alpha", "--http", f"{cls.mesh.address}:0", environment=environment)
        cls.nodes, cls.url = [cls.node], cls.node.addresses["http"]

    def setUp(self):
        self.slack, self.name = self.stand_in(), f"desk{next(NUMBERS)}"
        self.addCleanup(self.slack.close)
        self.slack.request_url = f"{self.node.addresses['http']}/v1/agents/{self.name}/channels/slack/webhook"

    def channels(self, config=None, **rules):
        return [{"type": "slack", "config": {"api_url": self.slack.api_url, **(config or {})}, **rules}]

    def desk(self, *replies, channels=None, **spec):
        model = self.model(*replies)
        self.agent(model, self.name, channels=channels or self.channels(), **spec)
        return model

    def flow(self, steps, **rules):
        self.apply_as(None, "Flow", self.name, {"flow": steps, "channels": self.channels(**rules)})

    def mention(self, text="hello", user=ANN):
        return self.slack.say(user, f"{MENTION} {text}")

    def started_by(self, message):
        return [run for event in self.slack.events_of(message) for run in self.slack.dispatch(event)["runs"]]

    def only_run(self):
        return self.runs(f"agent={self.name}", 1)[0]

    def closed(self, question):
        wait_until(
            "the question's message is updated", lambda: " by <@" in shown(question) or "outside" in shown(question)
        )
        self.assertEqual(buttons(question), {})
        return shown(question).splitlines()[-1]

    def whispers(self):
        return [(each["user"], shown(each)) for each in self.slack.ephemeral]

    def warnings(self, run):
        return " ".join(each["message"] for each in self.get(f"/v1/runs/{run}").get("warnings", []))
