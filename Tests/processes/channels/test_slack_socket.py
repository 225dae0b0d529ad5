"""Slack's Socket Mode, against a stand-in that is itself checked with Slack's client."""

import asyncio
import json
import queue
import re
import ssl
import subprocess
import unittest
from typing import Any

from slack_sdk import WebClient
from slack_sdk.errors import SlackApiError
from slack_sdk.socket_mode import SocketModeClient
from slack_sdk.socket_mode.request import SocketModeRequest
from slack_sdk.socket_mode.response import SocketModeResponse

from agent_support import NUMBERS
from scripted import Status
from sdk_support import with_mesh
from service_mocks import Request, Service
from slack_socket_stand_in import APP_TOKEN, Delivery, Link, SocketSlack
from slack_stand_in import BOT_TOKEN, MENTION, Slack
from slack_support import ANN, BOB, SlackCase
from support import PATIENCE, Mesh, MeshCase, wait_until

# isort: split
from meshnode import MeshError


class StandIn(unittest.TestCase):
    def test_slacks_client_connects_acknowledges_and_follows_a_refresh(self) -> None:
        slack, requests = SocketSlack(), queue.Queue[SocketModeRequest]()
        self.addCleanup(slack.close)
        web = WebClient(base_url=slack.api_url + "/")
        client = SocketModeClient(APP_TOKEN, web_client=web, ping_interval=0.5)
        self.addCleanup(client.close)
        web.proxy = client.proxy = None

        def acknowledge(_: object, request: SocketModeRequest) -> None:
            requests.put(request)
            client.send_socket_mode_response(SocketModeResponse(request.envelope_id))

        client.socket_mode_request_listeners.append(acknowledge)
        client.connect()
        slack.say(ANN, "Grüße " * 2000)
        request = requests.get(timeout=PATIENCE)
        self.assertEqual((request.type, request.payload["event"]["text"]), ("events_api", "Grüße " * 2000))

        first = slack.link()
        first.disconnect("refresh_requested")
        wait_until("the client has changed its connection", lambda: slack.links and first not in slack.links)
        slack.interact({"type": "block_actions"})
        self.assertEqual(requests.get(timeout=PATIENCE).type, "interactive")
        with self.assertRaisesRegex(SlackApiError, "not_allowed_token_type"):
            web.apps_connections_open(app_token=BOT_TOKEN)


class SocketMode(SlackCase):
    stand_in = SocketSlack

    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(self.node.command, "delete", f"agent/{self.name}")
        self.store(self.name, APP_TOKEN)

    def store(self, name: str, value: str, key: Any = None) -> None:
        body = {"value": value, "hosts": [self.slack.url.removeprefix("http://")]}
        if key:
            self.fetch(key, "PUT", f"/v1/secrets/{name}", body)
        else:
            self.request("PUT", f"/v1/secrets/{name}", body)

    def channels(self, config: dict[str, str] | None = None, **rules: Any) -> Any:
        return super().channels({"app_token": f"${{secret:{self.name}}}", **(config or {})}, **rules)

    def troubles(self) -> str:
        return "\n".join(each for each in self.node.status()["node"]["warnings"] if self.name in each)

    def send(self, text: str, link: Link | None = None) -> Delivery:
        (event,) = self.slack.events_of(self.slack.write(ANN, text, "D0ANN"))
        delivery: Delivery = self.slack.send("events_api", event, link)
        return delivery

    def test_messages_and_buttons_need_no_public_address(self) -> None:
        self.flow({"approval": "Pay?", "end_user": True})
        root = self.mention()
        (question,) = self.slack.posts(root, 1)
        self.slack.click(BOB, question, "Approve")
        self.assertEqual([(user, "not among" in text) for user, text in self.whispers()], [(BOB, True)])
        self.slack.click(ANN, question, "Approve")
        self.assertEqual(self.slack.texts(root, 2), [f"Pay?\nApproved by <@{ANN}>.", "hello"])
        self.only_run()
        # Without signing_secret, the channel takes no request, although the node has SLACK_SIGNING_SECRET.
        self.slack.submit({"payload": "{}"}, 401)

    def test_an_event_is_acknowledged_once_its_run_is_stored_and_in_order(self) -> None:
        self.flow([])
        stored = []

        def count(*_: object) -> None:
            stored.append(len(self.get(f"/v1/runs?agent={self.name}")["runs"]))

        self.slack.on_acknowledgement = count
        texts = [f"message {number}" for number in range(10)]
        for delivery in [self.send(text) for text in texts]:
            delivery.wait()
        self.assertTrue(all(count > place for place, count in enumerate(stored)), stored)
        self.assertCountEqual(self.slack.texts("D0ANN", 10), texts)
        self.assertEqual([text for role, text in self.conversation(self.name, "slack_D0ANN") if role == "user"], texts)

    def test_a_slow_conversation_delays_no_other(self) -> None:
        self.flow([])
        self.slack.link()
        gate, call = self.gate(), self.slack.call

        def slow_for_ann(method: str, arguments: Any, token: str) -> Any:
            if method == "users.info" and arguments["user"] == ANN:
                gate.wait()
            return call(method, arguments, token)

        self.slack.call = slow_for_ann
        # Each of them waits for its sender's name until that request times out.
        slow = [self.send(f"message {number}") for number in range(25)]
        events = [self.slack.events_of(self.slack.write(BOB, "hello", f"D0BOB{number}"))[0] for number in range(24)]
        for delivery in [self.slack.send("events_api", event) for event in events]:
            delivery.wait()
        self.assertFalse(slow[-1].acknowledged.is_set())
        gate.set()
        slow[-1].wait()

    def test_an_event_that_is_not_taken_is_not_acknowledged(self) -> None:
        spec = {"flow": [], "channels": self.channels(), "input_schema": {"type": "string", "maxLength": 5}}
        self.apply_as(None, "Flow", self.name, spec)
        refused = self.send("too long")
        self.send("short").wait()
        self.assertFalse(refused.acknowledged.is_set())
        self.assertIn("the input breaks the contract", self.node.log.read_text())
        link = self.slack.link()
        self.flow([])
        self.assertEqual(self.slack.retry(), [refused])
        refused.wait()
        self.assertCountEqual(self.slack.texts("D0ANN", 2), ["short", "too long"])
        self.assertEqual(self.slack.links, [link])

    def test_a_new_connection_opens_while_the_old_one_still_works(self) -> None:
        self.flow([])
        for reason in "warning", "refresh_requested":
            old = self.slack.link()
            old.disconnect(reason)
            old.disconnect("refresh_requested")
            new = self.slack.link(besides=old)
            self.send(f"old {reason}", old).wait()
            self.send(f"new {reason}", new).wait()
            old.socket.close()
            wait_until("one connection is left", lambda new=new: self.slack.links == [new])
        self.assertEqual(len(set(self.slack.texts("D0ANN", 4))), 4)

    def test_nonsense_is_skipped_and_a_broken_connection_is_replaced(self) -> None:
        self.flow([])
        link = self.slack.link()
        for text in "not JSON", "[]", json.dumps({"type": "unknown"}):
            link.socket.send(text)
        self.assertTrue(link.socket.ping().wait(PATIENCE))
        self.send("first", link).wait()
        link.socket.close_socket()
        self.send("second", self.slack.link(besides=link)).wait()

    def test_the_status_says_why_there_is_no_connection(self) -> None:
        self.store(self.name, BOT_TOKEN)
        self.flow([])
        wait_until("the warning", lambda: "not_allowed_token_type" in self.troubles())
        self.assertIn("connections:write", self.troubles())
        self.store(self.name, APP_TOKEN)
        link = self.slack.link()
        wait_until("no warning", lambda: not self.troubles())

        self.slack.is_enabled = False
        link.disconnect("link_disabled")
        link.socket.close()
        wait_until("the warning", lambda: "Socket Mode is turned off" in self.troubles())
        self.slack.is_enabled = True
        self.send("again", self.slack.link(besides=link)).wait()
        wait_until("no warning", lambda: not self.troubles())
        self.assertNotRegex(self.node.log.read_text(), "xapp-|xoxb-|ticket=")

    def test_an_app_has_one_connection_which_ends_with_its_channel(self) -> None:
        self.flow([])
        link, other = self.slack.link(), f"{self.name}-copy"
        self.apply_as(None, "Flow", other, {"flow": [], "channels": self.channels()})
        wait_until("the warning", lambda: f"{other} is not connected" in self.troubles())
        self.assertEqual(self.slack.links, [link])
        for name in other, self.name:
            self.apply_as(None, "Flow", name, {"flow": []})
        wait_until("the connection and the warning are gone", lambda: not self.slack.links and not self.troubles())

    def test_bad_settings_are_refused(self) -> None:
        for config, cause in [
            ({"app_token": APP_TOKEN}, "app_token must name an environment variable or a stored secret"),
            ({"replies": "mention"}, "mentions"),
            ({"senders": "own"}, "senders"),
        ]:
            error = self.apply_as(None, "Flow", self.name, {"flow": [], "channels": self.channels(config)}, 400)
            self.assertIn(cause, json.dumps(error))
            self.assertNotIn(APP_TOKEN, json.dumps(error))

    def test_an_ignored_app_token_leaves_the_signing_secret_to_the_admin(self) -> None:
        def document(config: dict[str, str]) -> Any:
            primary = {"provider": "openai_compat", "endpoint": f"{model.url}/v1", "model": "m"}
            spec = {"model": {"primary": primary}, "channels": self.channels({"app_token": APP_TOKEN, **config})}
            return {"apiVersion": "astromesh/v1", "kind": "Agent", "metadata": {"name": self.name}, "spec": spec}

        model = self.model(["Noted."])
        team = self.key("admin", namespace=f"team{next(NUMBERS)}")
        self.store("bot", BOT_TOKEN, team)
        own = document({"bot_token": "${secret:bot}"})
        self.assertIn(b"without config.signing_secret", self.fetch(team, "POST", "/v1/definitions", own, 403).body)
        self.request("POST", "/v1/definitions", document({}))
        root = self.slack.write(ANN, f"{MENTION} hello")
        Slack.dispatch(self.slack, self.slack.events_of(root)[0])
        self.assertEqual(self.slack.texts(root, 1), ["Noted."])

    def test_a_team_uses_only_its_own_tokens_and_owns_the_runs(self) -> None:
        team = self.key("admin", namespace=f"team{next(NUMBERS)}")
        self.store("app", APP_TOKEN, team)
        self.store("bot", BOT_TOKEN, team)
        config = {"app_token": "${secret:app}", "bot_token": "${secret:bot}", "replies": "mentions"}
        for change in {"app_token": "${OTHER}"}, {"app_token": None}, {"bot_token": None}:
            self.apply_as(team, "Flow", self.name, {"flow": [], "channels": self.channels({**config, **change})}, 403)
        self.apply_as(team, "Flow", self.name, {"flow": [], "channels": self.channels(config)})
        self.assertEqual(self.slack.texts(self.mention(), 1), ["hello"])
        self.assertIn("node:channels", self.fetch(team, "GET", f"/v1/runs/{self.only_run()}").json["owner"])

    @with_mesh
    async def test_a_function_is_connected(self, mesh: Any) -> None:
        self.store("bot", BOT_TOKEN)

        @mesh.agent(name=self.name, channels=self.channels({"bot_token": "${secret:bot}"}))
        async def desk(text: str) -> str:
            return text.upper()

        async with mesh:
            self.assertEqual(await asyncio.to_thread(lambda: self.slack.texts(self.mention(), 1)), ["HELLO"])

    @with_mesh
    async def test_a_function_cannot_name_a_variable_as_its_app_token(self, mesh: Any) -> None:
        self.store("bot", BOT_TOKEN)

        @mesh.agent(name=self.name, channels=self.channels({"bot_token": "${secret:bot}", "app_token": "${OTHER}"}))
        async def desk(text: str) -> None: ...

        with self.assertRaisesRegex(MeshError, "stored secrets"):
            async with mesh:
                pass


class WithoutVariables(MeshCase):
    mesh: Mesh

    def test_apply_warns_of_a_token_that_was_left_out(self) -> None:
        node = self.mesh.create("alpha", environment={"SLACK_BOT_TOKEN": "", "SLACK_SIGNING_SECRET": ""})
        self.mesh.wait_replicas()
        self.addCleanup((slack := SocketSlack()).close)
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "desk"}}
        for given, expected in [
            (["app_token"], ["no bot_token"]),
            (["bot_token"], ["neither app_token"]),
            (["app_token", "bot_token"], []),
            (["signing_secret", "bot_token"], []),
        ]:
            config = {"api_url": slack.api_url, **dict.fromkeys(given, "${UNSET_TOKEN}")}
            body = json.dumps({**flow, "spec": {"flow": [], "channels": [{"type": "slack", "config": config}]}})
            response = node.request("POST", "/v1/definitions", body)
            self.assertEqual(response.status, 200)
            self.assertEqual(re.findall("no bot_token|neither app_token", str(response.json)), expected)


class BehindAProxy(MeshCase):
    """Only the proxy on loopback knows the names that end in .test."""

    mesh: Mesh

    def test_the_connection_takes_the_proxy_and_checks_the_certificate(self) -> None:
        key, certificate = self.mesh.folder / "key.pem", self.mesh.folder / "certificate.pem"
        flags = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=wss.test"
        # The proxy's address must not make the certificate valid for other names.
        files = ["-addext", "subjectAltName=DNS:wss.test,IP:127.0.0.1", "-keyout", str(key), "-out", str(certificate)]
        subprocess.run(["openssl", *flags.split(), *files], check=True, capture_output=True)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, key)
        slack = SocketSlack(tls)
        self.addCleanup(slack.close)
        target = Service.__new__(Service)
        target.server_address = slack.socket_address

        def forward(request: Request) -> Any:
            if request.headers["Proxy-Authorization"] != "Basic YW5uOnBAc3M=":
                return Status(407)
            return target if (request.method, request.path[-4:]) == ("CONNECT", ":443") else Status(403)

        proxy = self.enterContext(Service(forward))
        network = {"https_proxy": proxy.url.replace("//", "//ann:p%40ss@"), "no_proxy": "127.0.0.1"}
        tokens = {"APP_TOKEN": APP_TOKEN, "SLACK_BOT_TOKEN": BOT_TOKEN}
        node = self.mesh.create("alpha", environment={**network, **tokens, "SSL_CERT_FILE": str(certificate)})
        self.mesh.wait_replicas()
        channel = {"type": "slack", "config": {"api_url": slack.api_url, "app_token": "${APP_TOKEN}"}}
        flow = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "desk"}}
        slack.socket_origin = "wss://wss.test:444"
        body = json.dumps({**flow, "spec": {"flow": [], "channels": [channel]}})
        self.assertEqual(node.request("POST", "/v1/definitions", body).status, 200)

        node.wait_until(
            "the proxy's refusal", lambda: "of https_proxy did not connect" in str(node.status()["node"]["warnings"])
        )
        slack.socket_origin = "wss://other.test"
        node.wait_until("the wrong name's refusal", lambda: "TLS" in str(node.status()["node"]["warnings"]))
        self.assertEqual(slack.links, [])
        slack.socket_origin = "wss://wss.test"
        self.assertEqual(slack.texts(slack.say(ANN, f"{MENTION} hello"), 1), ["hello"])
        self.assertEqual(proxy.requests[-1].path, "wss.test:443")
