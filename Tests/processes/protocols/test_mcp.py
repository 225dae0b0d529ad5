"""The MCP server with the official client, in both versions of the protocol, over HTTP and over stdio."""

import asyncio
import base64
import contextlib
import functools
import json
import pathlib
import sys
import time
import unittest

import mcp
from mcp.types import ElicitResult, ErrorData

import document_support
from agent_support import webhook_tool
from document_support import PNG
from protocol_support import MALFORMED, ProtocolCase, asynchronous, mcp_client, rpc
from sdk_support import start_worker
from support import PATIENCE, UnixConnection

# isort: split
from scripted import Call, Status, echo

STATELESS, WITH_SESSION = "2026-07-28", "2025-11-25"
MODES = {STATELESS: "auto", WITH_SESSION: "legacy"}
# How long a node keeps the progress of a step that has ended.
LINGER_SECONDS = 3
HELLO = {"input": "hello"}
META = {"io.modelcontextprotocol/protocolVersion": STATELESS, "io.modelcontextprotocol/clientCapabilities": {}}


def each_version(*transports):
    """Runs a test for each version and transport, with a function that connects."""

    def decorate(test):
        @functools.wraps(test)
        def run(self):
            for version in MODES:
                for transport in transports:
                    connect = functools.partial(self.connect, version, transport)
                    with self.subTest(version=version, transport=transport):
                        asynchronous(functools.partial(test, connect=connect))(self)

        return run

    return decorate


def person(*results):
    """An elicitation callback that gives these results in turn, and keeps the forms in `asked`."""

    async def callback(_, params):
        callback.asked.append(params)
        result = results[len(callback.asked) - 1]
        return ElicitResult(action=result) if isinstance(result, str) else ElicitResult(action="accept", content=result)

    callback.asked = []
    return callback


class OfficialClient(ProtocolCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        start_worker(
            cls.mesh, cls.nodes, *map(pathlib.Path(__file__).with_name, ["mcp_agents.py", "protocol_agents.py"])
        )

    @contextlib.asynccontextmanager
    async def connect(self, version, transport, **options):
        if transport == "http":
            connection = mcp_client(self.node, MODES[version], **options)
        else:
            server = mcp.StdioServerParameters(
                command=str(self.mesh.binary), args=["mcp", "--data", str(self.node.data)]
            )
            connection = mcp.Client(server, mode=MODES[version], **options)
        async with connection as client:
            self.assertEqual(client.protocol_version, version)
            yield client

    @each_version("http")
    async def test_agents_are_tools_with_their_schemas_unless_they_opt_out(self, connect):
        schema = {"n": {"type": "integer", "required": True}}
        typed = self.agent(self.model(['{"n": 2}'], [Status(400, "broken")]), input_schema=schema, output_schema=schema)
        hidden = self.agent(self.model(echo), mcp=False)
        async with connect() as client:
            tools = {tool.title or tool.name: tool for tool in (await client.list_tools()).tools}
            self.assertEqual(tools.keys() & {hidden, "private"}, set())
            self.assertEqual(tools[typed].input_schema["required"], ["n"])
            self.assertEqual(tools["count"].description, "Counts addresses.")
            self.assertEqual(tools["count"].input_schema["properties"]["input"]["type"], "array")
            self.assertIn("Address", tools["count"].input_schema["$defs"])

            counted = await client.call_tool("count", {"input": [{"city": "Oslo"}]})
            self.assertEqual((counted.structured_content, counted.content[0].text), ({"result": 1}, "1"))
            self.assertEqual((await client.call_tool(typed, {"n": 1})).structured_content, {"n": 2})
            for name, arguments, text in [
                (typed, {"n": 1}, "broken"),
                (typed, {}, "contract"),
                ("count", {}, "missing"),
            ]:
                result = await client.call_tool(name, arguments)
                self.assertTrue(result.is_error)
                self.assertIn(text, result.content[0].text)
            with self.assertRaisesRegex(mcp.MCPError, "there is no tool"):
                await client.call_tool(hidden, HELLO)

    @each_version("http", "stdio")
    async def test_text_streams_as_progress_and_a_call_can_be_canceled(self, connect):
        gate, seen = self.gate(), []
        model = self.model(["one ", gate, "two"], ["partial", self.gate()])
        agent, is_partial = self.agent(model), asyncio.Event()

        async def on_progress(progress, _, message):
            seen.append((progress, message))
            {"one ": gate, "partial": is_partial}.get(message, asyncio.Event()).set()

        async with connect() as client:
            result = await client.call_tool(agent, HELLO, progress_callback=on_progress)
            self.assertEqual((result.content[0].text, model.requests[0].hung_up), ("one two", None))
            self.assertEqual([progress for progress, _ in seen], list(range(1, len(seen) + 1)))
            call = asyncio.create_task(client.call_tool(agent, HELLO, progress_callback=on_progress))
            await is_partial.wait()
            call.cancel()
            await asyncio.to_thread(self.runs, f"agent={agent}&status=canceled", 1)
        self.wait_hang_up(model.requests[1])

    @each_version("http")
    async def test_an_agent_that_ends_at_once_sends_all_its_progress(self, connect):
        async def call(asks):
            seen = []

            async def on_progress(_, __, message):
                seen.append(message)

            async with connect(elicitation_callback=person({"city": "Oslo"})) as client:
                began = time.monotonic()
                result = await client.call_tool("hasty", {"input": asks}, progress_callback=on_progress)
                seconds = time.monotonic() - began
                # The client runs each callback in a task of its own, which a round trip lets finish.
                await client.call_tool("count", {"input": []})
            self.assertEqual(result.content[0].text, "done")
            return [message for message in seen if not message.startswith("hasty")], seconds

        for asks in (False, True, False):
            # Only a call that a busy machine has stalled for so long may lose progress, and is repeated.
            for _ in range(3):
                messages, seconds = await call(asks)
                if messages == list("abc") or seconds < LINGER_SECONDS:
                    break
            self.assertEqual(messages, list("abc"))

    @each_version("http", "stdio")
    async def test_questions_are_elicited_as_forms_until_the_answer_is_valid(self, connect):
        callback = person({"city": "Oslo"}, {"answer": 5}, {}, {"answer": "[1, 2]"})
        async with connect(elicitation_callback=callback) as client:
            self.assertEqual((await client.call_tool("interview")).content[0].text, "Oslo 3")
        self.assertIn("the answer is invalid", callback.asked[2].message)
        self.assertIn("lacks 'answer'", callback.asked[3].message)
        fields = [
            {name: field["type"] for name, field in form.requested_schema["properties"].items()}
            for form in callback.asked[:2]
        ]
        self.assertEqual(fields, [{"city": "string", "floor": "integer"}, {"answer": "string"}])

    @each_version("http")
    async def test_a_person_approves_declines_or_dismisses(self, connect):
        agent = self.approving_agent()
        async with connect(elicitation_callback=person({"answer": True}, "decline", "cancel")) as client:
            for text in ["re: shipped", "rejected the call", "was canceled"]:
                self.assertIn(text, (await client.call_tool(agent, HELLO)).content[0].text)

    @asynchronous
    async def test_a_client_that_cannot_answer_leaves_the_run_open(self):
        async def broken(*_):
            return ErrorData(code=-32603, message="no window")

        agent = self.approving_agent()
        for callback in person(*[{"answer": 5}] * 3), broken:
            async with self.connect(WITH_SESSION, "http", elicitation_callback=callback) as client:
                self.assertIn("meshnode runs resume", (await client.call_tool(agent, HELLO)).content[0].text)
        self.runs(f"agent={agent}&status=input_required", 2)

    def test_malformed_input_responses_change_nothing_and_each_question_has_its_own_state(self):
        def call(**params):
            meta = {**META, "io.modelcontextprotocol/clientCapabilities": {"elicitation": {}}}
            headers = {"MCP-Protocol-Version": STATELESS, "Mcp-Method": "tools/call", "Mcp-Name": "interview"}
            return self.post("/mcp", rpc("tools/call", {"_meta": meta, "name": "interview", **params}), headers).json

        asked = call()["result"]
        state, (question,) = asked["requestState"], asked["inputRequests"]
        for response in 12345, None, [], {}, {"action": "shrug"}, {"action": "accept", "content": "Oslo"}:
            again = call(requestState=state, inputResponses={question: response})["result"]
            self.assertIn("malformed", again["inputRequests"][question]["params"]["message"])
        for params in {"requestState": state, "inputResponses": [1]}, {"requestState": state + "0"}:
            self.assertEqual(call(**params)["error"]["code"], -32602)
        answer = {question: {"action": "accept", "content": {"city": "Oslo"}}}
        self.assertNotEqual(call(requestState=state, inputResponses=answer)["result"]["requestState"], state)

    @each_version("http")
    async def test_a_question_for_another_caller_is_not_elicited(self, connect):
        for rule, text in ({"approvers": ["finance"]}, "needs input from finance"), ({}, "needs input: Approve"):
            tool = webhook_tool(self.webhook(["shipped"]), requires_approval=True, **rule)
            agent, callback = self.agent(self.model([Call("lookup", {"order": 7})]), tools=[tool]), person()
            async with connect(elicitation_callback=callback) as client:
                self.assertIn(text, (await client.call_tool(agent, HELLO)).content[0].text)
            self.runs(f"agent={agent}&status=input_required", 1)

    @each_version("http")
    async def test_choices_are_selects(self, connect):
        callback = person({"sizes": ["s", "m"], "color": "red", "day": "2027-01-02"}, {"answer": ["b"]})
        async with connect(elicitation_callback=callback) as client:
            self.assertEqual((await client.call_tool("order")).content[0].text, "s+m red 2 b")
        order, letters = (form.requested_schema["properties"] for form in callback.asked)
        self.assertEqual(
            (order["sizes"]["items"], order["sizes"]["minItems"]), ({"type": "string", "enum": ["s", "m"]}, 1)
        )
        self.assertEqual((order["color"]["enum"], order["day"]["format"]), (["red", "blue"], "date"))
        self.assertEqual(
            letters["answer"]["items"], {"anyOf": [{"const": "a", "title": "Alpha"}, {"const": "b", "title": "Beta"}]}
        )

    @asynchronous
    async def test_tools_have_portable_names_that_do_not_collide(self):
        names = ["shop.orders", "a.b_c", "a_b.c", "a_b_c", "x." + "y" * 59 + "_z", "x_" + "y" * 59 + ".z"]
        for name in names:
            self.agent(self.model([name]), name)
        async with self.connect(STATELESS, "http") as client:
            listed = {tool.title or tool.name: tool.name for tool in (await client.list_tools()).tools}
            self.assertEqual((listed["shop.orders"], listed["a_b_c"]), ("shop_orders", "a_b_c"))
            for name in names:
                self.assertRegex(listed[name], r"^[a-zA-Z0-9_-]{1,64}$")
                for spelling in listed[name], name:
                    self.assertEqual((await client.call_tool(spelling, HELLO)).content[0].text, name)

    @each_version("http")
    async def test_files_of_the_output_and_images_of_tools_are_content(self, connect):
        data = base64.b64encode(PNG).decode()
        types = "image/png", "audio/wav", "application/pdf"
        files = [{"type": "file", "media_type": type, "data": data} for type in types]
        link = {"type": "file", "media_type": "text/plain", "url": "https://files.example/a"}
        camera = {"name": "camera", "type": "mcp_stdio", "command": [sys.executable, document_support.__file__]}
        agent = self.agent(self.model([Call("screenshot", {})], ["Seen."]), tools=[camera])
        async with connect() as client:
            content = (await client.call_tool("reflect", {"input": ["Here.", *files, link]})).content
            value = {"media_type": "image/png", "data": data}
            plain = await client.call_tool("reflect", {"input": value})
            text, image = (await client.call_tool(agent, HELLO, meta={"session_id": "s", "meshnode/user": "u"})).content
        self.assertEqual([each.type for each in content], ["text", "image", "audio", "resource", "resource_link"])
        self.assertEqual({content[1].data, content[2].data, content[3].resource.blob, image.data}, {data})
        self.assertEqual((plain.structured_content, json.loads(plain.content[0].text)), (value, value))
        self.assertEqual((plain.content[1].data, content[3].resource.uri.split("/")[-1]), (data, "output.pdf"))
        self.assertEqual((text.text, image.mime_type), ("Seen.", "image/png"))
        self.runs(f"agent={agent}&session=s&user=u", 1)

    @asynchronous
    async def test_without_elicitation_the_run_stays_open_and_is_named(self):
        agent = self.approving_agent()
        async with self.connect(WITH_SESSION, "http") as client:
            self.assertIn("meshnode runs resume", (await client.call_tool(agent, HELLO)).content[0].text)
        async with self.connect(STATELESS, "http") as client:
            with self.assertRaises(mcp.MCPError) as raised:
                await client.call_tool(agent, HELLO)
        self.assertEqual(raised.exception.code, -32021)
        self.assertIn(raised.exception.error.data["run"], self.runs(f"agent={agent}&status=input_required", 2))

    def test_the_oldest_version_gets_only_content_that_it_knows(self):
        start = self.post("/mcp", rpc("initialize", {"protocolVersion": "2024-11-05"}))
        self.assertEqual(start.json["result"]["protocolVersion"], "2024-11-05")
        files = [{"media_type": "audio/wav", "data": "AAAA"}, {"media_type": "text/plain", "url": "https://a.example"}]
        call = rpc(
            "tools/call", {"name": "reflect", "arguments": {"input": [{"type": "file", **each} for each in files]}}
        )
        result = self.post("/mcp", call, {"Mcp-Session-Id": start.headers["Mcp-Session-Id"]}).json["result"]
        self.assertEqual([each["type"] for each in result["content"]], ["resource", "text"])

    @asynchronous
    async def test_arguments_are_compared_with_their_headers(self):
        fields = {"zone": {"type": "string", "x-mcp-header": "Zone"}, "n": {"type": "integer", "x-mcp-header": "N"}}
        agent = self.agent(self.model(echo), input_schema={"type": "object", "properties": fields})
        headers = {"MCP-Protocol-Version": STATELESS, "Mcp-Method": "tools/call", "Mcp-Name": agent}
        for arguments, mirrored, code in [
            ({"zone": "é", "n": 7}, {"Mcp-Param-Zone": "=?base64?w6k=?=", "mcp-param-n": "7.0"}, None),
            ({"zone": "a"}, {"Mcp-Param-Zone": "b"}, -32020),
            ({}, {"Mcp-Param-Zone": "b"}, -32020),
            ({"zone": "a"}, {}, -32020),
        ]:
            call = rpc("tools/call", {"_meta": META, "name": agent, "arguments": arguments})
            self.assertEqual(self.post("/mcp", call, headers | mirrored).json.get("error", {}).get("code"), code)
        async with self.connect(STATELESS, "stdio") as client:
            self.assertFalse((await client.call_tool(agent, {"zone": "a"})).is_error)

    def session(self):
        response = self.post("/mcp", rpc("initialize", {"protocolVersion": "1999-01-01", "capabilities": {}}))
        self.assertEqual(response.json["result"]["protocolVersion"], WITH_SESSION)
        return {"Mcp-Session-Id": response.headers["Mcp-Session-Id"]}

    def test_a_call_in_a_session_survives_a_disconnect_and_is_resumed(self):
        gate, session = self.gate(), {**self.session(), "Accept": "application/json, text/event-stream"}
        call = rpc("tools/call", {"name": self.agent(self.model([gate, "done"])), "arguments": HELLO}, id="c")
        with contextlib.closing(UnixConnection(self.node.data / "api.sock", PATIENCE)) as connection:
            connection.request("POST", "/mcp", json.dumps(call), session)
            with connection.getresponse() as response:
                event = next(line for line in response if line.startswith(b"id: "))[4:].strip()
        gate.set()
        resumed = self.node.request("GET", "/mcp", None, {**session, "Last-Event-ID": event})
        message = json.loads(resumed.body.split(b"data: ")[-1])
        self.assertEqual((message["id"], message["result"]["content"][0]["text"]), ("c", "done"))
        call["params"]["arguments"] = {"input": "other"}
        self.assertIn("has used the id", self.post("/mcp", call, session).json["error"]["message"])

    def test_bad_requests_get_errors_of_json_rpc(self):
        for body, code, id in MALFORMED:
            with self.subTest(body[:80]):
                answer = self.post("/mcp/", body).json
                self.assertEqual((answer["error"]["code"], answer["id"]), (code, id))
        session, listing = self.session(), rpc("tools/list", {"_meta": META})
        headers = {"MCP-Protocol-Version": STATELESS, "Mcp-Method": "tools/list"}
        future = {**META, "io.modelcontextprotocol/protocolVersion": "2099-01-01"}
        forged = rpc("tools/call", {"_meta": META, "name": "interview", "requestState": "a.b"})
        for body, sent, expected in [
            (rpc("tools/list"), {}, (400, -32600)),
            (rpc("tools/list"), {"Mcp-Session-Id": session["Mcp-Session-Id"] + "0"}, (404, -32600)),
            (rpc("tools/list"), {**session, "MCP-Protocol-Version": "x"}, (400, -32022)),
            (rpc("prompts/list"), session, (200, -32601)),
            ({"jsonrpc": "2.0", "id": "a.b.c", "result": {}}, session, (400, -32600)),
            (rpc("tools/list"), headers, (400, -32602)),
            (listing, {**headers, "Mcp-Method": "tools/call"}, (400, -32020)),
            (rpc("tools/list", {"_meta": future}), {**headers, "MCP-Protocol-Version": "2099-01-01"}, (400, -32022)),
            (rpc("tools/list", {"_meta": future}), headers, (400, -32020)),
            (listing, {**headers, "MCP-Protocol-Version": "2099-01-01"}, (400, -32020)),
            (rpc("tools/list", {"_meta": META, "cursor": "x"}), headers, (400, -32602)),
            ({**listing, "method": "initialize"}, {**headers, "Mcp-Method": "initialize"}, (404, -32601)),
            ({**listing, "method": "ping"}, {**headers, "Mcp-Method": "ping"}, (404, -32601)),
            (forged, {**headers, "Mcp-Method": "tools/call", "Mcp-Name": "interview"}, (400, -32602)),
        ]:
            with self.subTest(body=body, headers=sent):
                response = self.post("/mcp", body, sent)
                self.assertEqual((response.status, response.json["error"]["code"]), expected)
        self.assertEqual([self.node.request(method, "/mcp").status for method in ("GET", "DELETE")], [405, 405])
        refused = self.post_without_token("/mcp")
        self.assertEqual((refused.status_code, refused.json()["error"]["code"], refused.json()["id"]), (401, -32000, 7))

    def test_stdio_answers_bad_lines_and_reports_a_missing_node(self):
        listing = json.dumps(rpc("tools/list", {"_meta": META}))
        lines = self.succeed(self.node.command("mcp", input=f"{{\n{'x' * (2 << 20)}\n")).stdout.splitlines()
        self.assertEqual([json.loads(line)["error"]["code"] for line in lines], [-32700, -32600])
        self.node.wait_until("a request is answered", lambda: "count" in self.node.command("mcp", input=listing).stdout)
        start = json.dumps(rpc("initialize"))
        result = self.mesh.command("mcp", "--data", self.mesh.folder / "nowhere", input=start)
        self.assertIn("no node", result.stdout + result.stderr)


if __name__ == "__main__":
    unittest.main()
