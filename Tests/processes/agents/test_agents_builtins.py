"""Built-in and client tools, permissions, rate limits, channels and Astromesh's WebSocket."""

import asyncio
import contextlib
import datetime
import hashlib
import hmac
import http.client
import json
import sqlite3
import tempfile
from pathlib import Path

import aiohttp

from agent_support import API_KEY
from memory_support import MemoryCase
from scripted import Call, Handler, Request, Status, echo
from support import PATIENCE


def builtin(name, **config):
    return {"name": name, "type": "builtin", "config": config}


def signature(body):
    return "sha256=" + hmac.new(API_KEY.encode(), body, hashlib.sha256).hexdigest()


class PageHandler(Handler):
    def do_GET(self):
        self.send_status(self.server.reply_to(Request(self.path, self.headers, {}))[0])


class BytesHandler(Handler):
    def do_GET(self):
        kind, body = self.server.reply_to(Request(self.path, self.headers, {}))[0]
        self.send_response(200)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Tools(MemoryCase):
    serves_tcp = True

    def directory(self):
        return Path(self.enterContext(tempfile.TemporaryDirectory()))

    def test_permissions_rate_limits_and_client_tools(self):
        show = {"name": "show", "type": "client", "rate_limit": {"max_calls": 2, "window": 600}}
        permissions = {"allowed_actions": ["s*"], "denied_actions": ["*red"]}
        others = [{"name": name, "type": "client"} for name in ["shred", "other"]]
        agent = self.agent_with(show, *others, permissions=permissions)
        run = self.ask(agent, json.dumps(["show", {"card": 7}]))
        self.assertEqual(run["output"], 're: {"ok":true}')
        self.assertEqual([step["arguments"] for step in run["steps"] if step["kind"] == "tool"], [{"card": 7}])
        self.assertEqual([tool["function"]["name"] for tool in self.tool_model.requests[0].body["tools"]], ["show"])
        for name in ["shred", "other"]:
            self.assertIn("permissions do not allow", self.use(agent, name))
        self.assertEqual(self.use(agent, "show"), '{"ok":true}')
        self.assertIn("limited to 2 calls", self.use(agent, "show"))

    def test_computing_builtins(self):
        agent = self.agent_with(*map(builtin, ["datetime_now", "json_transform", "cache_store"]))
        now = json.loads(self.use(agent, "datetime_now"))
        self.assertEqual(datetime.datetime.fromisoformat(now["datetime"]).timestamp(), now["unix"])
        if Path("/usr/share/zoneinfo/Pacific/Marquesas").exists():
            now = json.loads(self.use(agent, "datetime_now", timezone="Pacific/Marquesas"))
            self.assertEqual(datetime.datetime.fromisoformat(now["datetime"]).timestamp(), now["unix"])
            self.assertTrue(now["datetime"].endswith("-09:30"))
        for zone in "Mars/Olympus", "leapseconds":
            self.assertIn("does not know the time zone", self.use(agent, "datetime_now", timezone=zone))
        self.assertEqual(self.use(agent, "json_transform", data=[1, 2], template="{{ data | sum }}"), "3")
        self.use(agent, "cache_store", session="a", action="set", key="k", value=[1])
        values = [self.use(agent, "cache_store", session=session, action="get", key="k") for session in "ab"]
        self.assertEqual(values, ['{"value":[1]}', '{"value":null}'])
        call = {"tool_name": "json_transform", "arguments": {"data": {"a": 1}, "template": "{{ data | tojson }}"}}
        self.assertEqual(self.request("POST", "/v1/tools/execute", call)["result"], {"a": 1})
        self.request("POST", "/v1/tools/execute", {"tool_name": "read_file"}, status=404)
        self.assertEqual(self.get("/v1/tools/builtin")["count"], 16)

    def test_text_summarize_asks_the_model(self):
        model = self.model([Call("text_summarize", {"text": "long", "max_length": 9})], ["short"], echo)
        self.assertEqual(self.ask(self.agent(model, tools=[builtin("text_summarize")]))["output"], "re: short")
        self.assertIn("9 words", model.requests[1].contents("system")[0])

    def test_file_tools_stay_in_their_directory(self):
        outside = self.directory()
        inside = outside / "inside"
        inside.mkdir()
        (outside / "secret").write_text("hidden")
        (inside / "link").symlink_to(outside)
        (inside / "file").symlink_to(outside / "secret")
        agent = self.agent_with(*(builtin(name, directory=str(inside)) for name in ["read_file", "write_file"]))
        self.use(agent, "write_file", path="a/b.txt", content="é")
        self.assertEqual(self.use(agent, "read_file", path=f"{inside}/a/b.txt"), "é")
        for path in ["../secret", f"{outside}/secret", "link/secret", "file", "a"]:
            self.assertRegex(self.use(agent, "read_file", path=path), "^Error: ")
            self.assertRegex(self.use(agent, "write_file", path=path, content="x"), "^Error: ")
        self.assertEqual((outside / "secret").read_text(), "hidden")

    def test_sql_on_sqlite(self):
        file = self.directory() / "shop.db"
        with contextlib.closing(sqlite3.connect(file)) as database:
            database.executescript("CREATE TABLE t (n, s); INSERT INTO t VALUES (1, 'a'), (2.5, NULL)")
        tool = builtin("sql_query", connection_string=str(file))
        agent, hurried = self.agent_with(tool), self.agent_with({**tool, "timeout": 1})
        result = self.use(agent, "sql_query", query="SELECT * FROM t WHERE s = ? OR n > ?", params=["a", 2])
        self.assertEqual(json.loads(result)["rows"], [[1, "a"], [2.5, None]])
        self.assertIn("readonly", self.use(agent, "sql_query", query="DELETE FROM t"))
        self.assertIn("too many attached", self.use(agent, "sql_query", query=f"ATTACH '{file}' AS other"))
        endless = "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) SELECT max(n) FROM r"
        self.assertIn("did not finish within", self.use(hurried, "sql_query", query=endless))

    def test_http_tools_reach_a_private_address_only_if_it_is_allowed(self):
        server = self.webhook(['{"data": 1}'])
        refusing = self.agent_with(builtin("http_request"))
        for host in ["127.0.0.1", "localhost", "2130706433", "[::ffff:127.0.0.1]"]:
            url = f"http://{host}:{server.server_port}/"
            self.assertIn("not a public address", self.use(refusing, "http_request", method="POST", url=url, body={}))
        self.assertEqual(server.requests, [])

        names = ["http_request", "graphql_query", "send_webhook", "web_scrape"]
        agent = self.agent_with(*(builtin(name, allowed_hosts=["localhost"]) for name in names))
        url = f"http://localhost:{server.server_port}/"
        self.assertEqual(
            self.use(agent, "graphql_query", endpoint=url, query="{a}"), '{"code":200,"content":{"data":1}}'
        )
        self.use(agent, "send_webhook", url=url, payload={"b": 2})
        self.assertEqual([each.body for each in server.requests], [{"query": "{a}", "variables": {}}, {"b": 2}])

        html = Status(200, "<style>p<a{}</style><p>Fish &amp; <b>chips</b></p>", {"Content-Type": "text/html"})
        pages = self.serve(PageHandler, [[Status(302, headers={"Location": "/b"})], [html]])
        self.assertEqual(self.use(agent, "web_scrape", url=f"http://localhost:{pages.server_port}/"), "Fish & chips")
        away = self.serve(PageHandler, [[Status(302, headers={"Location": pages.url})]])
        self.assertIn(
            "not a public address", self.use(agent, "web_scrape", url=f"http://localhost:{away.server_port}/")
        )
        self.assertEqual(len(pages.requests), 2)

    def test_a_body_is_read_in_the_encoding_that_is_named(self):
        names = "web_scrape", "http_request"
        agent = self.agent_with(*(builtin(name, allow_localhost=True, max_response_bytes=40) for name in names))
        for tool, kind, body, said in [
            ("web_scrape", "text/html; charset=Shift_JIS", "<meta charset=gbk>営業".encode("shift_jis"), "^営業$"),
            ("web_scrape", "text/html", "<meta charset=windows-1251>Заказ".encode("cp1251"), "^Заказ$"),
            ("web_scrape", "text/plain", ("€" * 20).encode(), "^€{13}$"),
            ("web_scrape", "text/html", b"\nGr\xf6\xdfe", "^Error: .*line 2 is not UTF-8"),
            ("http_request", 'application/json; charset="ISO-8859-1"', b'["\xf6"]', r'"content":\["ö"\]'),
            ("http_request", "image/png", b"\x89PNG\0", '^{"code":200,"error":".*not text'),
        ]:
            with self.subTest(body):
                arguments = {"url": self.serve(BytesHandler, [[(kind, body)]]).url}
                arguments |= {"method": "GET"} if tool == "http_request" else {}
                self.assertRegex(self.use(agent, tool, **arguments), said)

    def test_wikipedia(self):
        site = self.serve(PageHandler, [[Status(200, {"title": "C++", "extract": "A language."})]])
        agent = self.agent_with(builtin("wikipedia", endpoint=site.url, allow_localhost=True))
        self.assertEqual(json.loads(self.use(agent, "wikipedia", topic="C++ x"))["summary"], "A language.")
        self.assertEqual(site.requests[0].path, "/api/rest_v1/page/summary/C%2B%2B_x")

    def unauthenticated(self, method, path, body=b"", signed=None):
        """A request over TCP, where all other routes need the token."""
        address = self.node.addresses["http"].removeprefix("http://")
        with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as connection:
            connection.request(method, path, body, {"X-Hub-Signature-256": signed or signature(body)})
            response = connection.getresponse()
            return response.status, response.read().decode()

    def test_a_signed_webhook(self):
        model, replies = self.model(echo), self.webhook(["{}"])
        channel = {"type": "webhook", "config": {"secret": "${MODEL_KEY}"}, "rate_limit": {"max_calls": 1}}
        agent = self.agent(model, channels=[channel])
        path, body = f"/v1/agents/{agent}/channels/webhook/webhook", b'{"id": "1", "sender": "ann", "text": "hi"}'
        self.assertEqual(self.unauthenticated("POST", path, body, signature(b"other"))[0], 401)
        self.assertEqual(self.unauthenticated("GET", f"/v1/agents/{agent}")[0], 401)
        for _ in range(2):
            self.assertEqual(json.loads(self.unauthenticated("POST", path, body)[1])["output"], "re: hi")
        self.assertEqual(len(model.requests), 1)
        self.assertEqual(self.unauthenticated("POST", path, body.replace(b"1", b"2"))[0], 429)

        agent = self.agent(
            model, channels=[{**channel, "config": {"secret": "${MODEL_KEY}", "reply_url": replies.url}}]
        )
        self.ask(agent, context={"channel": {"type": "webhook", "id": "1", "sender": "eve"}})
        self.unauthenticated("POST", f"/v1/agents/{agent}/channels/webhook/webhook", body)
        reply = replies.wait_requests(1)
        self.assertEqual((reply.body["sender"], reply.body["output"]), ("ann", "re: hi"))
        self.assertEqual(
            reply.headers["X-Hub-Signature-256"], signature(json.dumps(reply.body, separators=",:").encode())
        )

    def test_a_channels_sender_is_its_user(self):
        model = self.model(echo)
        channels = [{"type": "webhook", "config": {"secret": "${MODEL_KEY}"}}]
        agent = self.agent(model, channels=channels, memory={"episodic": {"scope": "agent"}})

        def send(sender, text, **fields):
            body = json.dumps({"id": text, "sender": sender, "text": text, **fields}).encode()
            answer = self.unauthenticated("POST", f"/v1/agents/{agent}/channels/webhook/webhook", body)[1]
            return self.get(f"/v1/runs/{json.loads(answer)['run']}")

        # These are like sessions from before senders were users.
        for sender in ("cat", "dan"):
            self.ask(agent, f"earlier {sender}", session=f"webhook_{sender}")
        self.assertEqual(send("cat", "salary")["user"], "cat")
        self.assertEqual(model.requests[-1].contents("user")[::2], ["earlier cat", "salary"])
        self.assertEqual(send("eve", "hello", session="two")["session"], "webhook_eve:two")
        self.assertEqual(model.requests[-1].recalled, "")
        self.assertEqual([self.erase(sender)["runs"] for sender in ("cat", "dan")], [2, 1])
        self.assertEqual([each["input"] for each in self.get(f"/v1/memory/{agent}/episodic")["episodes"]], ["hello"])

    def test_whatsapp(self):
        api = self.webhook([Status(503)], ["{}"])
        config = dict.fromkeys(["app_secret", "access_token", "verify_token"], "${MODEL_KEY}")
        config |= {"phone_number_id": "77", "api_url": api.url}
        agent = self.agent(self.model(echo), channels=[{"type": "whatsapp", "config": config}])
        path = "/v1/channels/whatsapp/webhook"
        subscribe = f"{path}?hub.mode=subscribe&hub.challenge=42&hub.verify_token="
        self.assertEqual(self.unauthenticated("GET", subscribe + API_KEY), (200, "42"))
        self.assertEqual(self.unauthenticated("GET", subscribe + "wrong")[0], 403)
        message = {"id": "wamid.1", "from": "351", "type": "text", "text": {"body": "hi"}}
        body = json.dumps({"entry": [{"changes": [{"value": {"messages": [message]}}, {"value": {"statuses": []}}]}]})
        [run] = json.loads(self.unauthenticated("POST", path, body.encode())[1])["runs"]
        self.assertEqual(self.wait_run(run)["session"], "wa_351")
        sent = api.requests[1]
        self.assertEqual((sent.path, sent.headers["Authorization"]), ("/77/messages", f"Bearer {API_KEY}"))
        self.assertEqual((sent.body["to"], sent.body["text"]), ("351", {"body": "re: hi"}))
        self.assertEqual(self.conversation(agent, "wa_351")[0], ("user", "hi"))
        # A user with a username has no phone number.
        body = body.replace('"from": "351"', '"from": "", "from_user_id": "US.1349"')
        self.wait_run(json.loads(self.unauthenticated("POST", path, body.encode())[1])["runs"][0])
        self.assertEqual((api.requests[2].body["recipient"], api.requests[2].body.get("to")), ("US.1349", None))

    def test_the_websocket(self):
        model = self.model([Call("datetime_now", {"timezone": "UTC"})], ["Noon."], ["a", self.gate()])
        agent = self.agent(model, tools=[builtin("datetime_now")])

        async def talk():
            async with (
                aiohttp.ClientSession(connector=aiohttp.UnixConnector(str(self.node.data / "api.sock"))) as client,
                client.ws_connect(f"http://node/v1/ws/agent/{agent}?session_id=s") as socket,
            ):
                for text in ["{", '{"query": "Time?"}', '{"query": "Wait"}']:
                    await socket.send_str(text)
                messages = [await socket.receive_json(timeout=PATIENCE) for _ in range(7)]
                await asyncio.to_thread(model.wait_requests, 3)
                return messages

        messages = asyncio.run(talk())
        self.assertEqual(
            [each["type"] for each in messages],
            ["error", "status", "tool_call", "tool_result", "token", "done", "status"],
        )
        self.assertEqual((messages[2]["name"], messages[2]["arguments"]), ("datetime_now", {"timezone": "UTC"}))
        self.assertEqual((messages[5]["answer"], messages[5]["usage"]["tokens_out"]), ("Noon.", 14))
        self.wait_run(messages[6]["run"], "canceled")
