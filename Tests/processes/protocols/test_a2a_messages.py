"""What an A2A message can carry, and what comes back: files, metadata, later messages and direct replies."""

import base64
import http.server
import json
import pathlib
import sys
import threading
import unittest

from a2a import types
from a2a.helpers import get_data_parts, get_message_text
from a2a.types import TaskState
from a2a.utils import errors

import document_support
from agent_support import webhook_tool
from document_support import PNG, PNG_URL
from protocol_support import ProtocolCase, a2a_client, a2a_message, a2a_send, asynchronous, each_interface, rpc
from sdk_support import start_worker

# isort: split
from scripted import Call, echo

PHOTO = types.Part(raw=PNG, filename="photo.png", media_type="image/png")
TEXT = {"messageId": "m", "role": "ROLE_USER", "parts": [{"text": "hello"}]}


def with_parts(text, *parts, **fields):
    request = a2a_message(text, **fields)
    request.message.parts.extend(parts)
    return request


def at_once(request):
    request.configuration.return_immediately = True
    return request


class PhotoHandler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.paths.append(self.path)
        self.send_response({"/missing.png": 404, "/moved": 302}.get(self.path, 200))
        self.send_header("Location", f"http://127.0.0.1:{self.server.server_port}/private")
        self.send_header("Content-Length", str(len(PNG)))
        self.end_headers()
        self.wfile.write(PNG)

    def log_message(self, *_):
        pass


class Messages(ProtocolCase):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        start_worker(cls.mesh, cls.nodes, pathlib.Path(__file__).with_name("protocol_agents.py"))

    def send(self, agent, message=None, headers=None, **params):
        body = {"message": {**TEXT, **(message or {})}, **params}
        return self.request("POST", f"/a2a/{agent}/message:send", body, headers)

    @each_interface
    async def test_files_reach_code_and_come_back_from_it(self, connect):
        content = bytes(range(256)) * 5000
        sent = types.Part(raw=content, filename="all.bin", media_type="application/octet-stream")
        async with connect("reverse", streaming=False) as client:
            task = (await a2a_send(client, with_parts("here", sent)))[0].task
        text, file = task.artifacts[0].parts
        self.assertEqual((text.text, file.filename, file.media_type), ("here", "all.bin", "application/octet-stream"))
        self.assertTrue(file.raw == content[::-1])
        link = task.history[0].parts[1].url.removeprefix(self.node.addresses["http"])
        self.assertTrue(self.node.request("GET", link).body == content)

    @asynchronous
    async def test_a_model_gets_a_file_and_the_files_of_its_tools_are_artifacts(self):
        model = self.model([Call("screenshot", {})], ["Seen."])
        camera = {"name": "camera", "type": "mcp_stdio", "command": [sys.executable, document_support.__file__]}
        async with a2a_client(self.node, self.agent(model, tools=[camera])) as client:
            events = await a2a_send(client, with_parts("What is this?", PHOTO))
            task = await client.get_task(types.GetTaskRequest(id=events[0].task.id))
        self.assertIn(PNG_URL, json.dumps(model.requests[0].body))
        for artifact in events[-2].artifact_update.artifact, task.artifacts[1]:
            self.assertEqual((artifact.parts[0].raw, artifact.parts[0].media_type), (PNG, "image/png"))

    @asynchronous
    async def test_a_file_is_fetched_only_from_an_allowed_host(self):
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), PhotoHandler)
        server.paths = []
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        async with a2a_client(self.node, "reverse", streaming=False) as client:

            async def fetch(host, path):
                part = types.Part(url=f"http://{host}:{server.server_port}/{path}")
                return (await a2a_send(client, with_parts("", part)))[0].task.artifacts[0].parts[1]

            for place in ("127.0.0.1", "private"), ("localhost", "moved"):
                with self.assertRaisesRegex(errors.InvalidParamsError, r"parts\[1\].*--file-host"):
                    await fetch(*place)
            self.assertEqual(server.paths, ["/moved"])
            file = await fetch("localhost", "a%20photo.png?v=1")
            self.assertEqual((file.filename, file.media_type, file.raw), ("a photo.png", "image/png", PNG[::-1]))
            with self.assertRaisesRegex(errors.InvalidParamsError, "HTTP 404"):
                await fetch("localhost", "missing.png")

    def test_an_output_stays_data_unless_it_declares_a_file_or_a_message(self):
        image = {"name": "a.png", "media_type": "image/png", "data": base64.urlsafe_b64encode(PNG).decode()}
        raw = {"filename": "a.png", "mediaType": "image/png", "raw": base64.b64encode(PNG).decode()}
        link = {"name": "b.txt", "media_type": "text/plain", "url": "https://files.example/b"}
        others = [{"name": "a", "data": "AAAA"}, {**image, "data": "?"}, {**image, "pages": 1}]
        declared, message = {"type": "file", **image}, {"role": "agent", "parts": [{"text": "Hi"}]}
        for output, parts in [
            (declared, [raw]),
            ({**declared, "data": ""}, [{**raw, "raw": ""}]),
            ({"type": "file", **link}, [{"filename": "b.txt", "mediaType": "text/plain", "url": link["url"]}]),
            ({"a": declared}, [{"data": {"a": {"type": "file", "name": "a.png", "media_type": "image/png"}}}, raw]),
            (image, [{"data": image}, raw]),
            ([{"a": image}], [{"data": [{"a": image}]}, raw]),
            (others, [{"data": others}]),
            (message, [{"data": message}]),
        ]:
            task = self.send("reflect", {"parts": [{"data": output}]})["task"]
            self.assertEqual(task["artifacts"][0]["parts"], parts)

    def test_bad_files_are_refused(self):
        agent = self.agent(self.model(echo))
        for name, part, code in [
            (agent, {"raw": "AAAA", "mediaType": "application/zip"}, -32005),
            ("reverse", {"raw": "AAAA", "mediaType": "application/x-unheard-of"}, -32005),
            (agent, {"raw": "not base64!"}, -32602),
            (agent, {"raw": 5}, -32602),
            (agent, {"text": "both", "data": {}}, -32602),
            (agent, {"raw": "AAAA", "text": "both"}, -32602),
            (agent, {"kind": "file", "file": {"name": "a.txt"}}, -32602),
            (agent, {"url": "ftp://localhost/a.txt"}, -32602),
        ]:
            with self.subTest(part):
                answer = self.post(f"/a2a/{name}", rpc("SendMessage", {"message": {**TEXT, "parts": [part]}}))
                self.assertEqual(answer.json["error"]["code"], code)
        self.runs(f"agent={agent}", 0)

    @each_interface
    async def test_metadata_is_the_context_of_the_run(self, connect):
        request = a2a_message("hello", metadata={"tier": "gold", "snake_case": {"a_b": "c"}, "_conversation": "x"})
        request.metadata.update({"tier": "outer", "region": "north"})
        async with connect("describe", streaming=False) as client:
            task = (await a2a_send(client, request))[0].task
            request.metadata.update({"trace": "of the retry"})
            self.assertEqual((await a2a_send(client, request))[0].task.id, task.id)
        (context,) = get_data_parts(task.artifacts[0].parts)
        details = context.pop("a2a")
        self.assertEqual(context, {"tier": "gold", "snake_case": {"a_b": "c"}, "region": "north"})
        self.assertEqual(details["metadata"], {**context, "_conversation": "x"})
        self.assertEqual({details["message_id"], task.history[0].message_id}, {request.message.message_id})

    def test_a_prompt_reads_metadata_and_a_context_may_be_named_in_other_ways(self):
        model = self.model(echo)
        agent = self.agent(model, prompts={"system": "Serve a {{ tier }} customer."})
        task = self.send(agent, {"metadata": {"tier": "gold", "meshnode/user": "ann"}}, contextId="one")["task"]
        usage = task["metadata"]["usage"]
        self.assertEqual((usage["tokensIn"], usage["tokensOut"]), (usage["tokens_in"], usage["tokens_out"]))
        self.assertEqual(model.requests[0].contents("system"), ["Serve a gold customer."])
        self.assertEqual((task["contextId"], self.get(f"/v1/runs/{task['id']}")["user"]), ("one", "ann"))
        self.assertEqual(self.send("reflect", sessionId="two")["task"]["contextId"], "two")
        self.assertEqual(self.send("reflect", headers={"Meshnode-Session": "three"})["task"]["contextId"], "three")
        body = {"message": {**TEXT, "contextId": "one"}, "contextId": "two"}
        self.request("POST", f"/a2a/{agent}/message:send", body, status=400)

    @each_interface
    async def test_a_message_to_a_working_task_is_its_next_turn(self, connect):
        gate = self.gate()
        model = self.model(["one", gate], ["two"])
        async with connect(agent := self.agent(model), streaming=False, polling=True) as client:
            task = (await a2a_send(client, at_once(a2a_message("first"))))[0].task
            second = at_once(a2a_message("second", task_id=task.id))
            for _ in "ab":
                self.assertEqual((await a2a_send(client, second))[0].task.id, task.id)
        async with connect(agent) as client:
            stream = client.subscribe(types.SubscribeToTaskRequest(id=task.id))
            await anext(stream)
            gate.set()
            updates = [event.status_update async for event in stream if event.HasField("status_update")]
            task = await client.get_task(types.GetTaskRequest(id=task.id))
        self.assertEqual([each.task_id for each in updates if each.status.state == task.status.state], [task.id])
        self.assertEqual((task.status.state, task.artifacts[0].parts[0].text), (TaskState.TASK_STATE_COMPLETED, "two"))
        self.assertEqual([get_message_text(message) for message in task.history], ["first", "one", "second"])
        self.assertEqual([each.contents("user") for each in model.requests], [["first"], ["first", "second"]])
        listed = self.get(f"/a2a/{agent}/tasks")
        self.assertEqual(([each["id"] for each in listed["tasks"]], listed["totalSize"]), ([task.id], 1))

    def test_a_task_with_a_later_turn_is_pushed_and_canceled_as_a_whole(self):
        first, receiver = self.gate(), self.webhook([""])
        model = self.model([first, "one"], [self.gate()])
        agent, options = self.agent(model), {"returnImmediately": True}
        push = {"taskPushNotificationConfig": {"url": f"http://localhost:{receiver.server_port}"}}
        task = self.send(agent, configuration={**options, **push})["task"]["id"]
        for name in "ab":
            self.send(agent, {"messageId": name, "taskId": task}, configuration=options)
        first.set()
        pushed = receiver.wait_requests(1).body["task"]
        self.assertEqual((pushed["id"], pushed["status"]["state"]), (task, "TASK_STATE_WORKING"))
        model.wait_requests(2)
        canceled = self.request("POST", f"/a2a/{agent}/tasks/{task}:cancel")
        self.assertEqual((canceled["id"], canceled["status"]["state"]), (task, "TASK_STATE_CANCELED"))
        self.runs(f"agent={agent}&status=canceled", 2)
        self.node.wait_until(
            "the end is pushed", lambda: receiver.requests[-1].body["task"]["status"] == canceled["status"]
        )
        self.assertEqual({each.body["task"]["id"] for each in receiver.requests}, {task})

    def test_a_repeated_answer_is_no_new_turn(self):
        gate, options = self.gate(), {"returnImmediately": True}
        tool = webhook_tool(self.webhook([gate, "shipped"]), requires_approval=True, end_user=True)
        agent = self.agent(self.model([Call("lookup", {"order": 7})], echo), tools=[tool])
        task = self.send(agent)["task"]["id"]
        for _ in "ab":
            answer = {"messageId": "2", "taskId": task, "parts": [{"text": "yes"}]}
            status = self.send(agent, answer, configuration=options)["task"]["status"]
            self.assertEqual(status["state"], "TASK_STATE_WORKING")
        gate.set()
        self.assertEqual(self.wait_run(task)["output"], "re: shipped")
        self.runs(f"agent={agent}", 1)

    def test_code_that_receives_messages_gets_them_as_signals(self):
        task = self.send("listen", configuration={"returnImmediately": True})["task"]["id"]
        self.node.wait_until(
            "the run receives", lambda: "signal" in (self.get(f"/v1/runs/{task}")["waiting_for"] or "")
        )
        ended = self.send("listen", {"messageId": "2", "taskId": task, "parts": [{"text": "again"}]})["task"]
        self.assertEqual((ended["id"], ended["artifacts"][0]["parts"]), (task, [{"text": "hello, again"}]))

    @each_interface
    async def test_an_agent_replies_with_a_direct_message(self, connect):
        for streaming in True, False:
            async with connect("greet", streaming=streaming) as client:
                (event,) = await a2a_send(client, a2a_message("Ann", context_id="chat"))
            reply = event.message
            self.assertEqual((get_message_text(reply), reply.context_id, reply.task_id), ("Hello, Ann", "chat", ""))
            self.assertEqual(reply.role, types.Role.ROLE_AGENT)
        async with connect("reflect", streaming=False) as client:
            (event,) = await a2a_send(client, a2a_message({"type": "message", "parts": [{"text": "Hi"}]}))
        self.assertEqual(get_message_text(event.message), "Hi")

    def test_fields_have_both_names_of_protojson(self):
        file = {"raw": "-_8", "media_type": "audio/wav", "filename": "a.wav"}
        message = {"message_id": "m", "context_id": "snake", "role": 1, "parts": [{"text": "hi"}, file]}
        body = {"message": message, "configuration": {"history_length": 0, "return_immediately": False}}
        task = self.post("/a2a/reverse/", rpc("SendMessage", body)).json["result"]["task"]
        self.assertEqual((task["contextId"], "history" in task), ("snake", False))
        self.assertEqual(
            task["artifacts"][0]["parts"][1], {"raw": "//s=", "mediaType": "audio/wav", "filename": "a.wav"}
        )
        page = self.get("/a2a/reverse/tasks/?context_id=snake&page_size=1&include_artifacts=true&status=3")
        self.assertEqual([each["artifacts"] for each in page["tasks"]], [task["artifacts"]])

    def test_http_json_of_0_3_has_the_bytes_of_a_file_once_for_other_clients(self):
        file = {"file": {"file_with_bytes": base64.b64encode(b"text").decode(), "name": "a.txt"}}
        body = {"request": {"message_id": "m", "context_id": "old", "role": "ROLE_USER", "content": [file]}}
        task = self.request("POST", "/a2a/reverse/v1/message:send", body)["task"]
        self.assertEqual(base64.b64decode(task["artifacts"][0]["parts"][1]["file"]["fileWithBytes"]), b"txet")
        self.assertEqual(self.get("/a2a/reverse/v1/tasks?contextId=old&includeArtifacts=true")[0]["id"], task["id"])

    def test_the_files_of_a_remote_agent_reach_the_model(self):
        url, key = f"{self.node.addresses['http']}/a2a/reflect", str(self.node.data / "admin.token")
        tool = {"name": "remote", "type": "a2a", "url": url, "api_key_file": key, "parameters": {"type": "object"}}
        file = {"type": "file", "name": "a.png", "media_type": "image/png", "data": base64.b64encode(PNG).decode()}
        model = self.model([Call("remote", file)], ["Seen."])
        run = self.ask(self.agent(model, tools=[tool]))
        self.assertEqual([(each["name"], each["size"]) for each in run["files"]], [("a.png", len(PNG))])
        self.assertIn(PNG_URL, json.dumps(model.requests[1].body))


if __name__ == "__main__":
    unittest.main()
