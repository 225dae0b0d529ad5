"""The stand-in for Slack with Socket Mode turned on, written from docs.slack.dev/apis/events-api/using-socket-mode."""

import json
import ssl
import threading
import uuid
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from websockets.exceptions import ConnectionClosed
from websockets.http11 import Request, Response
from websockets.sync.server import ServerConnection, serve

from slack_stand_in import APP, Message, Refusal, Slack
from support import PATIENCE, wait_until

APP_TOKEN = "xapp-1-A0APP-2-invented"
CONNECTIONS_MAX = 10


@dataclass(eq=False)
class Link:
    """One connection of the app, and the app-level token that has opened it."""

    socket: ServerConnection
    token: str

    def send(self, message: Message) -> None:
        with suppress(ConnectionClosed):
            self.socket.send(json.dumps(message))

    def disconnect(self, reason: str) -> None:
        """Sends only the message. The connection stays open, as it does for some seconds at Slack."""
        self.send({"type": "disconnect", "reason": reason, "debug_info": {"host": "wss-111.slack.com"}})


@dataclass(eq=False)
class Delivery:
    """An event or a click, which may be sent in several envelopes."""

    type: str
    payload: Message
    envelopes: list[str] = field(default_factory=list)
    acknowledged: threading.Event = field(default_factory=threading.Event)

    def wait(self) -> None:
        assert self.acknowledged.wait(PATIENCE), f"not acknowledged: {self.payload}"


class SocketSlack(Slack):
    """Slack sends an event again after seconds or minutes. Here that happens when the test calls `retry`."""

    def __init__(self, tls: ssl.SSLContext | None = None) -> None:
        super().__init__()
        self.app_tokens, self.is_enabled = {APP_TOKEN}, True
        self.links: list[Link] = []
        self.deliveries: list[Delivery] = []
        self.on_acknowledgement: Callable[[Delivery, Link], None] = lambda *_: None
        self._tickets: dict[str, str] = {}
        self._server = serve(self._serve, "127.0.0.1", 0, process_request=self._check_ticket, ssl=tls, close_timeout=1)
        self.socket_address = self._server.socket.getsockname()
        self.socket_origin = f"ws://127.0.0.1:{self.socket_address[1]}"
        threading.Thread(target=self._server.serve_forever, daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        for link in list(self.links):
            link.socket.close()
        super().close()

    def answer(self, method: str, arguments: Message, token: str) -> Message:
        if method != "apps.connections.open":
            return super().answer(method, arguments, token)
        if token not in self.app_tokens:
            raise Refusal("not_allowed_token_type" if token in self.bot_tokens else "invalid_auth")
        ticket = str(uuid.uuid4())
        self._tickets[ticket] = token
        return {"url": f"{self.socket_origin}/link/?ticket={ticket}&app_id={APP}"}

    def _check_ticket(self, socket: ServerConnection, request: Request) -> Response | None:
        return None if self._ticket(request) in self._tickets else socket.respond(401, "invalid ticket")

    @staticmethod
    def _ticket(request: Any) -> str:
        return dict(parse_qsl(urlsplit(request.path).query)).get("ticket", "")

    def _serve(self, socket: ServerConnection) -> None:
        link = Link(socket, self._tickets.pop(self._ticket(socket.request)))
        if not self.is_enabled or len(self.links) >= CONNECTIONS_MAX:
            link.disconnect("too_many_websockets" if self.is_enabled else "link_disabled")
            return
        details = {"connection_info": {"app_id": APP}, "debug_info": {"approximate_connection_time": 3600}}
        link.send({"type": "hello", "num_connections": len(self.links) + 1, **details})
        self.links.append(link)
        with suppress(ConnectionClosed):
            for text in socket:
                assert isinstance(text, str), "Slack takes only text frames"
                envelope = json.loads(text)["envelope_id"]
                (delivery,) = [each for each in self.deliveries if envelope in each.envelopes]
                self.on_acknowledgement(delivery, link)
                delivery.acknowledged.set()
        self.links.remove(link)

    def link(self, besides: Link | None = None) -> Link:
        """The newest connection, once there is one."""
        link: Link = wait_until(
            "the app connects", lambda: next((x for x in self.links[::-1] if x is not besides), None)
        )
        return link

    def send(self, kind: str, payload: Message, link: Link | None = None) -> Delivery:
        """Does not wait for the acknowledgement."""
        delivery = Delivery(kind, payload)
        self.deliveries.append(delivery)
        self.send_again(delivery, link)
        return delivery

    def send_again(self, delivery: Delivery, link: Link | None = None) -> None:
        attempt, envelope = len(delivery.envelopes), str(uuid.uuid4())
        delivery.envelopes.append(envelope)
        is_event = delivery.type == "events_api"
        retry = {"retry_attempt": attempt, "retry_reason": "timeout" if attempt else ""} if is_event else {}
        content = {"type": delivery.type, "payload": delivery.payload, "accepts_response_payload": not is_event}
        (link or self.link()).send({"envelope_id": envelope, **content, **retry})

    def retry(self) -> list[Delivery]:
        """Sends the events that are not acknowledged again, and returns them. Slack never repeats a click."""
        pending = [each for each in self.deliveries if each.type == "events_api" and not each.acknowledged.is_set()]
        for delivery in pending:
            self.send_again(delivery)
        return pending

    def dispatch(self, body: Message, *_: Any, **__: Any) -> None:
        self.send("events_api", body).wait()

    def interact(self, payload: Message) -> None:
        self.send("interactive", payload).wait()
