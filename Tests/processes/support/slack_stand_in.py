"""A Slack workspace with one app, written from docs.slack.dev: the Web API, the Events API and button clicks.

It refuses what the documentation refuses. Slack's own library validates the blocks, and signs the requests to the app.
"""

import http.client
import itertools
import json
import re
import time
from collections.abc import Callable, Sequence
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

from slack_sdk.errors import SlackObjectFormationError
from slack_sdk.models.blocks import Block
from slack_sdk.signature import SignatureVerifier

from scripted import Handler, ScriptedServer, Status
from support import PATIENCE, wait_until

SIGNING_SECRET, BOT_TOKEN = "5f1c0d9e7a3b4c62a1b2c3d4e5f60718", "xoxb-1-2-invented"
TEAM, APP, BOT, BOT_USER = "T0TEAM", "A0APP", "B0BOT", "U0BOT"
SHARED_CHANNEL = "C0SHARED"
MENTION = f"<@{BOT_USER}>"
CHANNEL_TYPES = {"C": "channel", "G": "group", "D": "im"}
BLOCKS_MAX, MARKDOWN_CHARACTERS_MAX, UPDATE_CHARACTERS_MAX, TEXT_CHARACTERS_MAX = 50, 12_000, 4_000, 40_000
NUMBERS = itertools.count(1)
HISTORY_SCOPES = {"C": "channels:history", "G": "groups:history", "D": "im:history"}
BASIC_SCOPES = frozenset({"app_mentions:read", "chat:write", *HISTORY_SCOPES.values()})
# These methods ignore a body of JSON.
FORM_METHODS = {"users.info", "conversations.history", "conversations.replies", "files.getUploadURLExternal"}

Message = dict[str, Any]


class Refusal(Exception):
    """An error that the Web API reports with the status 200."""


def timestamp() -> str:
    """A message's `ts` is unique, and is also the time that `oldest` is compared with."""
    return f"{int(time.time())}.{next(NUMBERS):06}"


def checked_blocks(given: str | list[Message] | None) -> list[Message]:
    blocks: list[Message] = json.loads(given) if isinstance(given, str) else given or []
    markdown = "\n".join(each["text"] for each in blocks if each["type"] == "markdown")
    # Slack translates markdown into blocks, of which each heading or divider is one.
    if len(blocks) + len(re.findall(r"^(#+ |---$)", markdown, re.MULTILINE)) > BLOCKS_MAX:
        raise Refusal("invalid_blocks")
    if len(markdown) > MARKDOWN_CHARACTERS_MAX:
        raise Refusal("msg_blocks_too_long")
    for block in blocks:
        try:
            # The library drops the fields that it does not know.
            if (parsed := Block.parse(block)) is None or parsed.to_dict() != block:
                raise Refusal("invalid_blocks")
        except (SlackObjectFormationError, TypeError) as error:
            raise Refusal("invalid_blocks") from error
    return blocks


def shown(message: Message) -> str:
    """What a person reads. Beside blocks, `text` is only for notifications."""
    parts = []
    for block in message.get("blocks") or []:
        for each in block.get("elements", [block]):
            parts.append(each["text"] if isinstance(each["text"], str) else each["text"]["text"])
    return "\n".join(parts) or message["text"].replace("&lt;", "<").replace("&gt;", ">").replace("&amp;", "&")


def buttons(message: Message) -> dict[str, Message]:
    actions = [block for block in message.get("blocks") or [] if block["type"] == "actions"]
    return {each["text"]["text"]: each for block in actions for each in block["elements"]}


class APIHandler(Handler):
    server: "Slack"

    def do_POST(self) -> None:
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers["Content-Length"] or 0))
        if url.path.startswith("/upload/"):
            return self.send_status(self.server.upload(url.path.removeprefix("/upload/"), body))
        method, arguments = url.path.removeprefix("/api/"), dict(parse_qsl(url.query))
        if not self.headers.get("Content-Type", "").startswith("application/json"):
            arguments.update(parse_qsl(body.decode()))
        elif body and method not in FORM_METHODS:
            arguments.update(json.loads(body))
        token = self.headers.get("Authorization", "").removeprefix("Bearer ")
        status = self.server.call(method, arguments, token)
        return self.send_status(self.server.before_response(method, token) or status)

    do_GET = do_POST


class Slack(ScriptedServer):
    """`request_url` is the app's. `faults` answer the next calls of `chat.*`, where None lets one pass."""

    def __init__(self) -> None:
        super().__init__(APIHandler, [])
        self.api_url, self.request_url = self.url + "/api", ""
        self.messages: list[Message] = []
        self.ephemeral: list[Message] = []
        self.faults: list[Status | None] = []
        self.call_times: list[float] = []
        self.scopes, self.bot_tokens = set(BASIC_SCOPES), {BOT_TOKEN}
        self.members: dict[str, Message] = {}
        self.files: dict[str, Message] = {}
        self.upload_faults: list[Status] = []
        # Gets the method and the token of a call that has had its effect, and may replace the response.
        self.before_response: Callable[[str, str], Status | None] = lambda *_: None

    def call(self, method: str, arguments: Message, token: str) -> Status:
        with self.lock:
            if method.startswith("chat."):
                self.call_times.append(time.monotonic())
                if self.faults and (fault := self.faults.pop(0)):
                    return fault
            try:
                return Status(200, {"ok": True, **self.answer(method, arguments, token)})
            except Refusal as refusal:
                return Status(200, {"ok": False, "error": str(refusal)})

    def answer(self, method: str, arguments: Message, token: str) -> Message:
        history = HISTORY_SCOPES.get(arguments.get("channel", "")[:1], "channels:history")
        methods = {
            "chat.postMessage": ("chat:write", self._post),
            "chat.update": ("chat:write", self._update),
            "chat.postEphemeral": ("chat:write", self._whisper),
            "users.info": ("users:read", self._member),
            "conversations.history": (history, self._history),
            "conversations.replies": (history, self._replies),
            "files.getUploadURLExternal": ("files:write", self._begin_upload),
            "files.completeUploadExternal": ("files:write", self._complete_upload),
        }
        if token not in self.bot_tokens:
            raise Refusal("invalid_auth" if token else "not_authed")
        if method not in methods:
            raise Refusal("unknown_method")
        scope, handle = methods[method]
        if scope not in self.scopes:
            raise Refusal("missing_scope")
        if not method.startswith("chat."):
            return handle(arguments)
        if arguments.get("channel", "")[:1] not in CHANNEL_TYPES:
            raise Refusal("channel_not_found")
        content = {"text": arguments.get("text", ""), "blocks": checked_blocks(arguments.get("blocks"))}
        if not any(content.values()):
            raise Refusal("no_text")
        return handle({**arguments, **content})

    def _member(self, arguments: Message) -> Message:
        if arguments.get("user") not in self.members:
            raise Refusal("user_not_found")
        return {"user": {"id": arguments["user"], "team_id": TEAM, **self.members[arguments["user"]]}}

    def _history(self, arguments: Message) -> Message:
        return self._page([each for each in reversed(self.messages) if "thread_ts" not in each], arguments)

    def _replies(self, arguments: Message) -> Message:
        thread = [each for each in self.messages if arguments.get("ts", "") in (each["ts"], each.get("thread_ts"))]
        if not thread:
            raise Refusal("thread_not_found")
        return self._page(thread, arguments)

    def _page(self, messages: list[Message], arguments: Message) -> Message:
        oldest, limit = float(arguments.get("oldest", 0)), int(arguments.get("limit", 100))
        found = [each for each in messages if each["channel"] == arguments["channel"] and float(each["ts"]) > oldest]
        hidden = () if arguments.get("include_all_metadata") in ("true", "1") else ("metadata",)
        page = [{name: value for name, value in each.items() if name not in hidden} for each in found[:limit]]
        return {"messages": page, "has_more": len(found) > limit}

    def _begin_upload(self, arguments: Message) -> Message:
        if not arguments.get("filename") or int(arguments.get("length", 0)) <= 0:
            raise Refusal("invalid_arguments")
        file = f"F{next(NUMBERS)}"
        self.files[file] = {"id": file, "name": arguments["filename"], "size": int(arguments["length"])}
        return {"file_id": file, "upload_url": f"{self.url}/upload/{file}"}

    def upload(self, file: str, content: bytes) -> Status:
        with self.lock:
            if self.upload_faults:
                return self.upload_faults.pop(0)
            if self.files.get(file, {}).get("size") != len(content):
                return Status(400, "Bad Request")
            self.files[file]["content"] = content
            return Status(200, f"OK - {len(content)}")

    def _complete_upload(self, arguments: Message) -> Message:
        given = json.loads(arguments["files"]) if isinstance(arguments["files"], str) else arguments["files"]
        files = [self.files.get(each["id"], {}) for each in given]
        # An upload can be completed only once.
        if not all("content" in each and "title" not in each for each in files):
            raise Refusal("file_not_found")
        for file, each in zip(files, given, strict=True):
            file["title"] = each.get("title", file["name"])
        shared = [{name: file[name] for name in ("id", "name", "title")} for file in files]
        if "channel_id" in arguments:
            thread = {"thread_ts": arguments["thread_ts"]} if "thread_ts" in arguments else {}
            self._store({"channel": arguments["channel_id"], "user": BOT_USER, "text": "", "files": shared, **thread})
        return {"files": shared}

    def _post(self, arguments: Message) -> Message:
        content = {**arguments, "text": arguments["text"][:TEXT_CHARACTERS_MAX]}
        message = self._store({**content, "user": BOT_USER, "bot_id": BOT, "app_id": APP})
        return {"channel": message["channel"], "ts": message["ts"], "message": message}

    def _update(self, arguments: Message) -> Message:
        place = arguments["channel"], arguments.get("ts")
        message = next((each for each in self.messages if (each["channel"], each["ts"]) == place), None)
        if message is None or message["user"] != BOT_USER:
            raise Refusal("cant_update_message" if message else "message_not_found")
        if len(arguments["text"]) > UPDATE_CHARACTERS_MAX:
            raise Refusal("msg_too_long")
        message.update(text=arguments["text"], blocks=arguments["blocks"])
        return {"channel": message["channel"], "ts": message["ts"], "text": message["text"]}

    def _whisper(self, arguments: Message) -> Message:
        if not arguments.get("user"):
            raise Refusal("user_not_in_channel")
        # In a thread, it is shown only if that has replies.
        if arguments.get("thread_ts") in (None, *(each.get("thread_ts") for each in self.messages)):
            self.ephemeral.append(arguments)
        return {"message_ts": timestamp()}

    def _store(self, fields: Message) -> Message:
        self.messages.append({"type": "message", "ts": timestamp(), **fields})
        return self.messages[-1]

    def write(self, user: str, text: str, to: Message | str = "C0SHOP", **fields: Any) -> Message:
        """Stores a person's message, in a channel or in the thread of a message, and sends no event yet."""
        place = {"channel": to} if isinstance(to, str) else {"channel": to["channel"], "thread_ts": to["ts"]}
        with self.lock:
            return self._store({"user": user, "text": text, **place, **fields})

    def events_of(self, message: Message) -> list[Message]:
        """A mention outside a direct message is a second event, with an id of its own."""
        kind = CHANNEL_TYPES[message["channel"][0]]
        event = {**message, "event_ts": message["ts"]}
        mentions = [{**event, "type": "app_mention"}] if MENTION in message["text"] and kind != "im" else []
        return [self.wrapped(each) for each in [{**event, "channel_type": kind}, *mentions]]

    def wrapped(self, event: Message) -> Message:
        installation = {"team_id": TEAM, "user_id": BOT_USER, "is_bot": True, "is_enterprise_install": False}
        outer = {"type": "event_callback", "team_id": TEAM, "api_app_id": APP, "authorizations": [installation]}
        outer["is_ext_shared_channel"] = event.get("channel") == SHARED_CHANNEL
        return {**outer, "event_id": f"Ev{next(NUMBERS)}", "event_time": int(time.time()), "event": event}

    def say(self, user: str, text: str, to: Message | str = "C0SHOP", **fields: Any) -> Message:
        message = self.write(user, text, to, **fields)
        for event in self.events_of(message):
            self.dispatch(event)
        return message

    def click(self, user: str, message: Message, title: str, team: str = TEAM) -> Any:
        channel, now = message["channel"], f"{time.time():.6f}"
        container = {"type": "message", "message_ts": message["ts"], "channel_id": channel, "is_ephemeral": False}
        payload = {
            "type": "block_actions",
            "api_app_id": APP,
            "team": {"id": TEAM, "domain": "shop"},
            "user": {"id": user, "username": user.lower(), "team_id": team},
            "channel": {"id": channel, "name": "shop"},
            "container": container,
            "message": message,
            "trigger_id": f"{next(NUMBERS)}.1.a",
            "actions": [{**buttons(message)[title], "block_id": "b1", "action_ts": now}],
        }
        return self.interact(payload)

    def interact(self, payload: Message) -> Any:
        return self.submit({"payload": json.dumps(payload)})

    def submit(self, form: dict[str, str], status: int = 200) -> Any:
        return self._send(urlencode(form), {"Content-Type": "application/x-www-form-urlencoded"}, status)

    def dispatch(self, body: Message, status: int = 200, retry: int = 0, secret: str = SIGNING_SECRET) -> Any:
        again = {"X-Slack-Retry-Num": str(retry), "X-Slack-Retry-Reason": "http_timeout"} if retry else {}
        return self._send(json.dumps(body), {"Content-Type": "application/json", **again}, status, secret)

    def _send(self, body: str, headers: dict[str, str], status: int, secret: str = SIGNING_SECRET) -> Any:
        now, url = str(int(time.time())), urlsplit(self.request_url)
        signature = SignatureVerifier(secret).generate_signature(timestamp=now, body=body) or ""
        connection = http.client.HTTPConnection(url.netloc, timeout=PATIENCE)
        try:
            signed = {"X-Slack-Request-Timestamp": now, "X-Slack-Signature": signature}
            connection.request("POST", url.path, body.encode(), {**headers, **signed})
            response = connection.getresponse()
            answer = json.load(response)
        finally:
            connection.close()
        assert response.status == status, (response.status, answer)
        return answer

    def posts(self, root: Message | str, count: int = 0) -> Sequence[Message]:
        """The app's messages in a thread, or in a channel outside its threads, once there are at least `count`."""
        place = (root, None) if isinstance(root, str) else (root["channel"], root["ts"])

        def found() -> list[Message]:
            own = [each for each in self.messages if each["user"] == BOT_USER]
            return [each for each in own if (each["channel"], each.get("thread_ts")) == place]

        wait_until(f"the app has posted {count} messages", lambda: len(found()) >= count)
        return found()

    def texts(self, root: Message | str, count: int = 0) -> list[str]:
        return [shown(each) for each in self.posts(root, count)]

    def contents(self, message: Message) -> dict[str, bytes]:
        """Those of its files, by their titles."""
        return {each["title"]: self.files[each["id"]]["content"] for each in message["files"]}
