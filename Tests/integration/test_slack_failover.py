"""Slack's Socket Mode when nodes die, leave or are restored, and when the network goes silent."""

import json
import threading

from slack_socket_stand_in import Delivery, Link, SocketSlack
from slack_stand_in import MENTION, Message
from support import PATIENCE, Failure, MeshCase, wait_until


class SocketCase(MeshCase):
    """Each node has tokens of its own, which tell the stand-in who calls."""

    names: tuple[str, ...]

    def setUp(self) -> None:
        super().setUp()
        self.slack = SocketSlack()
        self.addCleanup(self.slack.close)
        # With the scope, a node asks about each new sender.
        self.slack.scopes.add("users:read")
        self.roots: list[Message] = []
        self.by_token = {}
        for name in self.names:
            tokens = {"APP_TOKEN": f"xapp-1-of-{name}", "SLACK_BOT_TOKEN": f"xoxb-1-of-{name}"}
            self.slack.app_tokens.add(tokens["APP_TOKEN"])
            self.slack.bot_tokens.add(tokens["SLACK_BOT_TOKEN"])
            node = (self.mesh.join if self.mesh.nodes else self.mesh.create)(name, environment=tokens)
            self.by_token.update(dict.fromkeys(tokens.values(), node))
        self.mesh.wait_settled()
        channel = {"type": "slack", "config": {"api_url": self.slack.api_url, "app_token": "${APP_TOKEN}"}}
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "desk"}}
        body = json.dumps({**flow, "spec": {"flow": [], "channels": [channel]}})
        self.assertEqual(self.mesh.nodes[0].request("POST", "/v1/definitions", body).status, 200)

    def only_link(self) -> Link:
        (link,) = wait_until("one connection", lambda: list(self.slack.links) if len(self.slack.links) == 1 else None)
        return link

    def send(self, count: int, link: Link) -> list[Delivery]:
        """Sends both events of so many mentions."""
        roots = [self.slack.write(f"U{len(self.roots) + each}", f"{MENTION} number {each}") for each in range(count)]
        self.roots += roots
        return [self.slack.send("events_api", event, link) for root in roots for event in self.slack.events_of(root)]


class Failover(SocketCase):
    names = ("alpha", "beta", "gamma")

    def recover(self) -> None:
        """The other two nodes must answer everything before the killed one returns."""
        (killed,) = [node for node in self.mesh.nodes if not node.running]
        wait_until("the connection moves", lambda: any(self.by_token[x.token].running for x in self.slack.links))
        wait_until("the old one is gone", lambda: all(self.by_token[x.token].running for x in self.slack.links))
        # An event that is acknowledged is never sent again, so its answer shows that it was durable.
        wait_until("all events are acknowledged", lambda: not self.slack.retry(), poll=3)
        for root in self.roots:
            self.slack.posts(root, 1)
        self.mesh.restart([killed])
        self.mesh.wait_settled()

    def kill_at_acknowledgement(self, number: int) -> None:
        link, killed, seen = self.only_link(), threading.Event(), []

        def kill(delivery: Delivery, _: Link) -> None:
            seen.append(delivery)
            if len(seen) == number:
                self.by_token[link.token].kill()
                killed.set()

        self.slack.on_acknowledgement = kill
        self.send(10, link)
        self.assertTrue(killed.wait(PATIENCE))

    def kill_before_acknowledgement(self) -> None:
        """The node asks for the sender's name before it stores a run."""
        link = self.only_link()
        self.kill_at_call("users.info", link)
        self.assertFalse(any(each.acknowledged.is_set() for each in self.slack.deliveries[-2:]))

    def kill_at_call(self, fatal: str, link: Link) -> None:
        """Kills the node that calls the method, after the call has had its effect."""
        killed = threading.Event()

        def kill(method: str, token: str) -> None:
            if method == fatal and not killed.is_set():
                self.by_token[token].kill()
                killed.set()

        self.slack.before_response = kill
        self.send(1, link)
        self.assertTrue(killed.wait(PATIENCE))

    def test_no_acknowledged_event_is_lost_and_none_is_answered_twice(self) -> None:
        for kill in [
            self.kill_before_acknowledgement,
            lambda: self.kill_at_call("chat.postMessage", self.only_link()),
            lambda: self.kill_at_acknowledgement(1),
            lambda: self.kill_at_acknowledgement(11),
        ]:
            kill()
            self.recover()

        # Slack also repeats an event whose acknowledgement has come too late.
        link = self.only_link()
        for delivery in self.slack.deliveries:
            delivery.acknowledged.clear()
            self.slack.send_again(delivery, link)
            delivery.wait()
        self.send(1, link)
        self.slack.posts(self.roots[-1], 1)
        for root in self.roots:
            self.assertEqual(self.slack.texts(root), [root["text"].removeprefix(f"{MENTION} ")])
        self.assertEqual(len(self.mesh.nodes[0].request("GET", "/v1/runs?agent=desk").json["runs"]), len(self.roots))

    def test_the_connection_moves_when_its_node_is_drained_or_stops(self) -> None:
        first = self.only_link()
        drained = self.by_token[first.token]
        self.succeed(drained.command("drain", drained.name))
        wait_until("the drained node lets go", lambda: first not in self.slack.links)
        second = self.only_link()
        self.assertNotEqual(second.token, first.token)
        self.send(5, second)
        self.assertEqual(self.by_token[second.token].stop(), 0)
        self.slack.link(besides=second)
        wait_until("all events are acknowledged", lambda: not self.slack.retry(), poll=3)
        self.assertEqual({len(self.slack.posts(root, 1)) for root in self.roots}, {1})


class OneNode(SocketCase):
    names = ("alpha",)

    def test_a_silent_connection_is_replaced(self) -> None:
        link = self.only_link()
        # With this lock, the server neither sends nor answers a ping.
        with link.socket.protocol_mutex:
            wait_until("a second connection", lambda: len(self.slack.links) == 2, seconds=30 + PATIENCE)
        for delivery in self.send(1, self.slack.link(besides=link)):
            delivery.wait()

    def test_a_restored_copy_connects_only_when_it_is_resumed(self) -> None:
        (original,), backup = self.mesh.nodes, self.mesh.folder / "backup"
        self.succeed(original.command("backup", backup))
        original.kill()
        wait_until("the connection ends", lambda: not self.slack.links)
        copy = self.mesh.node("copy", environment=original.environment)
        self.succeed(self.mesh.command("restore", backup, "--paused", "--data", copy.data))
        copy.start()
        self.mesh.wait_replicas()
        with self.assertRaises(Failure):
            wait_until("a connection", lambda: self.slack.links, seconds=3)
        self.succeed(copy.command("resume"))
        for delivery in self.send(1, self.only_link()):
            delivery.wait()
