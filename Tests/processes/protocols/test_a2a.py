"""A2A with the official client: both bindings of 1.0 and of 0.3."""

import json
import unittest

from a2a import types
from a2a.helpers import get_data_parts, get_message_text, get_text_parts
from a2a.types import TaskState
from a2a.utils import errors
from google.protobuf.json_format import ParseDict

from protocol_support import (
    MALFORMED,
    ProtocolCase,
    a2a_client,
    a2a_message,
    a2a_send,
    artifact_text,
    asynchronous,
    each_interface,
    read_until_text,
    rpc,
)

# isort: split
from scripted import CUT, Call, Status, echo

TEXT = {"messageId": "m", "role": "ROLE_USER", "parts": [{"text": "hello"}]}


def output_of(task):
    return "".join(get_text_parts(task.artifacts[0].parts))


class OfficialClient(ProtocolCase):
    def test_the_card_has_only_the_fields_of_its_version(self):
        agent = self.agent(self.model(echo), identity={"description": "Helps."})
        path = f"/a2a/{agent}/.well-known/agent-card.json"
        headers = {"Host": "mesh.test", "X-Forwarded-Proto": "https", "A2A-Version": "1.0"}
        response = self.node.request("GET", path, headers=headers)
        card = ParseDict(response.json, types.AgentCard())
        self.assertEqual((card.name, card.skills[0].description), (agent, "Helps."))
        self.assertEqual({each.url for each in card.supported_interfaces}, {f"https://mesh.test/a2a/{agent}"})
        self.assertEqual(card.security_schemes["bearer"].http_auth_security_scheme.scheme, "Bearer")
        both, legacy = (self.get(path + query).keys() for query in ("", "?A2A-Version=0.3"))
        self.assertEqual((both, "supportedInterfaces" in legacy), (legacy | response.json.keys(), False))
        tag = self.node.request("GET", path).headers["ETag"]
        self.assertEqual(self.node.request("GET", path, headers={"If-None-Match": tag}).status, 304)

    @each_interface
    async def test_a_task_is_a_run_and_a_context_is_a_session(self, connect):
        model = self.model(echo)
        async with connect(self.agent(model, identity={"description": "Helps."}), streaming=False) as client:
            request = a2a_message("hello")
            task = (await a2a_send(client, request))[0].task
            self.assertEqual((task.status.state, output_of(task)), (TaskState.TASK_STATE_COMPLETED, "re: hello"))
            self.assertEqual(self.get(f"/v1/runs/{task.id}")["session"], task.context_id)
            self.assertEqual((await a2a_send(client, request))[0].task.id, task.id)
            await a2a_send(client, a2a_message("again", context_id=task.context_id))
            self.assertEqual([each.contents("user") for each in model.requests], [["hello"], ["hello", "again"]])

            card = await client.get_extended_agent_card(types.GetExtendedAgentCardRequest())
            self.assertEqual(card.description, "Helps.")
            found = await client.get_task(types.GetTaskRequest(id=task.id))
            self.assertEqual([get_message_text(message) for message in found.history], ["hello"])
            with self.assertRaises(errors.TaskNotFoundError):
                await client.get_task(types.GetTaskRequest(id="0" * 32))
            with self.assertRaises(errors.TaskNotCancelableError):
                await client.cancel_task(types.CancelTaskRequest(id=task.id))
            with self.assertRaises(errors.UnsupportedOperationError):
                await a2a_send(client, a2a_message("more", task_id=task.id))

    @each_interface
    async def test_a_stream_can_be_left_and_resumed_by_subscribing(self, connect):
        gate = self.gate()
        async with connect(self.agent(self.model(["one ", gate, "two"]))) as client:
            first = client.send_message(a2a_message("hello"))
            task = (await read_until_text(first, "one "))[0].task
            await first.aclose()
            second = client.subscribe(types.SubscribeToTaskRequest(id=task.id))
            events = await read_until_text(second, "one ")
            gate.set()
            events += [event async for event in second]
            with self.assertRaises(errors.UnsupportedOperationError):
                await anext(client.subscribe(types.SubscribeToTaskRequest(id=task.id)))
        self.assertEqual(events[0].task.status.state, TaskState.TASK_STATE_WORKING)
        self.assertEqual((artifact_text(events), events[-2].artifact_update.last_chunk), ("one two", True))
        self.assertEqual(events[-1].status_update.status.state, TaskState.TASK_STATE_COMPLETED)

    @asynchronous
    async def test_withdrawn_text_is_replaced(self):
        gate = self.gate()
        async with a2a_client(self.node, self.agent(self.model(["partial", gate, CUT], ["whole"]))) as client:
            stream = client.send_message(a2a_message("hello"))
            events = await read_until_text(stream, "partial")
            gate.set()
            self.assertEqual(artifact_text(events + [event async for event in stream]), "whole")

    @each_interface
    async def test_cancel_ends_the_stream_and_the_model_call(self, connect):
        model = self.model(["partial", self.gate()])
        async with connect(self.agent(model)) as client:
            stream = client.send_message(a2a_message("hello"))
            task = (await read_until_text(stream, "partial"))[0].task
            canceled = await client.cancel_task(types.CancelTaskRequest(id=task.id))
            last = [event async for event in stream][-1]
        self.assertEqual({canceled.status.state, last.status_update.status.state}, {TaskState.TASK_STATE_CANCELED})
        self.wait_hang_up(model.requests[0])

    @each_interface
    async def test_the_next_message_answers_a_question(self, connect):
        async with connect(self.approving_agent()) as client:
            update = (await a2a_send(client, a2a_message("hello")))[-1].status_update
            self.assertEqual(update.status.state, TaskState.TASK_STATE_INPUT_REQUIRED)
            self.assertIn("Approve the call of lookup", get_message_text(update.status.message))
            with self.assertRaisesRegex(errors.InvalidParamsError, "still open"):
                await a2a_send(client, a2a_message("perhaps", task_id=update.task_id))
            with self.assertRaisesRegex(errors.InvalidParamsError, "another context"):
                await a2a_send(client, a2a_message("yes", task_id=update.task_id, context_id="other"))
            answer = a2a_message("Yes, please.", task_id=update.task_id)
            answer.metadata.update({"question": "Only the message's own metadata names one."})
            events = await a2a_send(client, answer)
        self.assertEqual((events[0].task.id, artifact_text(events)), (update.task_id, "re: shipped"))

    @asynchronous
    async def test_a_subscriber_waits_for_an_answer_that_names_only_the_context(self):
        agent = self.approving_agent(input_schema={"n": {"type": "integer", "required": True}})
        async with a2a_client(self.node, agent) as client:
            update = (await a2a_send(client, a2a_message({"n": 1})))[-1].status_update
            stream = client.subscribe(types.SubscribeToTaskRequest(id=update.task_id))
            self.assertEqual((await anext(stream)).task.status.state, TaskState.TASK_STATE_INPUT_REQUIRED)
            await a2a_send(client, a2a_message("yes", context_id=update.context_id))
            states = [event.status_update.status.state async for event in stream if event.HasField("status_update")]
        self.assertEqual(states, [TaskState.TASK_STATE_WORKING, TaskState.TASK_STATE_COMPLETED])

    @asynchronous
    async def test_structured_values_are_data_parts_and_a_failure_is_a_failed_task(self):
        schema = {"n": {"type": "integer", "required": True}}
        agent = self.agent(self.model(['{"n": 2}'], [Status(400, "broken")]), input_schema=schema, output_schema=schema)
        async with a2a_client(self.node, agent, streaming=False) as client:
            task = (await a2a_send(client, a2a_message({"n": 1})))[0].task
            self.assertEqual(get_data_parts(task.artifacts[0].parts), [{"n": 2}])
            with self.assertRaisesRegex(errors.InvalidParamsError, "breaks the contract"):
                await a2a_send(client, a2a_message("text"))
            status = (await a2a_send(client, a2a_message('{"n": 1}')))[0].task.status
        self.assertEqual(status.state, TaskState.TASK_STATE_FAILED)
        self.assertIn("broken", get_message_text(status.message))

    @asynchronous
    async def test_tasks_are_listed_in_pages_and_only_under_their_agent(self):
        agent = self.agent(self.model(echo))
        for session in "aab":
            run = self.ask(agent, session=session)
        ids = self.runs(f"agent={agent}", 3)
        for binding in ("JSONRPC", "HTTP+JSON"):
            async with a2a_client(self.node, agent, binding) as client:
                first = await client.list_tasks(types.ListTasksRequest(page_size=2))
                rest = await client.list_tasks(
                    types.ListTasksRequest(page_token=first.next_page_token, include_artifacts=True)
                )
                self.assertEqual([task.id for task in [*first.tasks, *rest.tasks]], ids)
                self.assertEqual((len(first.tasks[0].artifacts), output_of(rest.tasks[0])), (0, "re: hello"))
                self.assertEqual(rest.next_page_token, "")
                for fields, count in [
                    ({"contextId": "a"}, 2),
                    ({"status": "TASK_STATE_FAILED"}, 0),
                    ({"statusTimestampAfter": run["ended"]}, 1),
                ]:
                    page = await client.list_tasks(ParseDict(fields, types.ListTasksRequest()))
                    self.assertEqual(len(page.tasks), count, fields)
        self.get(f"/a2a/{self.agent(self.model(echo))}/tasks/{run['id']}", status=404)

    def test_the_task_that_changed_last_is_listed_first(self):
        agent = self.approving_agent()
        old, new = (self.ask(agent, status="input_required")["id"] for _ in "ab")
        self.request("POST", f"/v1/runs/{old}/resume", {"input": True})
        self.wait_run(old)
        first = self.get(f"/a2a/{agent}/tasks?pageSize=1")
        second = self.get(f"/a2a/{agent}/tasks?pageSize=1&pageToken={first['nextPageToken']}")
        pages = [([task["id"] for task in page["tasks"]], page["totalSize"]) for page in (first, second)]
        self.assertEqual((pages, second["nextPageToken"]), ([([old], 2), ([new], 2)], ""))

    @each_interface
    async def test_push_notifications_tell_of_the_question_and_the_end(self, connect):
        receiver = self.webhook([""])
        config = types.TaskPushNotificationConfig(
            id="first",
            url=f"http://localhost:{receiver.server_port}/push",
            token="t0",
            authentication=types.AuthenticationInfo(scheme="Bearer", credentials="secret"),
        )

        def pushed(state):
            tasks = (request.body.get("task", request.body) for request in receiver.requests)
            return next((task for task in tasks if task["status"]["state"].lower().endswith(state)), None)

        async with connect(agent := self.approving_agent(), streaming=False, polling=True) as client:
            request = a2a_message("hello")
            request.configuration.task_push_notification_config.CopyFrom(config)
            task = (await a2a_send(client, request))[0].task
            self.node.wait_until("the question is pushed", lambda: pushed("required"))
            self.request("POST", f"/v1/runs/{task.id}/resume", {"input": True})
            ended = self.node.wait_until("the end is pushed", lambda: pushed("completed"))
            self.assertEqual(ended["artifacts"][0]["parts"][0]["text"], "re: shipped")
            headers = receiver.requests[0].headers
            self.assertEqual((headers["Authorization"], headers["X-A2A-Notification-Token"]), ("Bearer secret", "t0"))

            names = {"task_id": task.id, "id": "first"}
            stored = await client.get_task_push_notification_config(types.GetTaskPushNotificationConfigRequest(**names))
            self.assertEqual((stored.url, stored.authentication.credentials), (config.url, ""))
            # The same receiver, by an address that the node does not allow.
            with self.assertRaisesRegex(errors.InvalidParamsError, "--push-host"):
                await client.create_task_push_notification_config(
                    types.TaskPushNotificationConfig(task_id=task.id, url=receiver.url)
                )
            # This client has neither of the next two operations for HTTP+JSON of 0.3.
            if connect.keywords == {"binding": "HTTP+JSON", "version": "0.3"}:
                path = f"/a2a/{agent}/v1/tasks/{task.id}/pushNotificationConfigs"
                self.assertEqual(self.get(path)["configs"][0]["name"], path.split("/v1/")[1] + "/first")
                self.request("DELETE", f"{path}/first")
                return self.assertEqual(self.get(path), {"configs": []})
            await client.delete_task_push_notification_config(types.DeleteTaskPushNotificationConfigRequest(**names))
            listing = types.ListTaskPushNotificationConfigsRequest(task_id=task.id)
            self.assertEqual(len((await client.list_task_push_notification_configs(listing)).configs), 0)

    def test_a_push_notification_is_repeated_after_a_failure(self):
        agent, receiver = self.agent(self.model(echo)), self.webhook([Status(503)], [""])
        path = f"/a2a/{agent}/tasks/{self.ask(agent)['id']}/pushNotificationConfigs"
        url = f"http://localhost:{receiver.server_port}"
        self.request("POST", path, {"url": url, "token": "a\r\nb: c"}, status=400)
        self.request("POST", path, {"url": url})
        self.assertEqual(receiver.wait_requests(2).body["task"]["status"]["state"], "TASK_STATE_COMPLETED")

    def caller_of(self, agent):
        key = str(self.node.data / "admin.token")
        tool = {"name": "remote", "type": "a2a", "url": f"{self.node.addresses['http']}/a2a/{agent}"}
        return self.agent(self.model([Call("remote", {"query": "go"})], echo), tools=[{**tool, "api_key_file": key}])

    def test_a_remote_agent_is_a_tool_whose_questions_reach_a_person(self):
        run = self.ask(self.caller_of(self.approving_agent()), status="input_required")
        self.assertEqual(run["question"]["schema"], {"type": "boolean"})
        self.request("POST", f"/v1/runs/{run['id']}/resume", {"input": True})
        self.assertEqual(self.wait_run(run["id"])["output"], "re: re: shipped")
        self.assertIn("answered HTTP 404", self.ask(self.caller_of("missing"))["output"])

    def test_canceling_a_run_cancels_its_remote_task(self):
        remote = self.approving_agent()
        self.cancel(self.ask(self.caller_of(remote), status="input_required")["id"])
        self.wait_run(self.runs(f"agent={remote}", 1)[0], "canceled")

    def test_bad_requests_get_the_errors_of_their_binding(self):
        path = f"/a2a/{self.agent(self.model(echo))}"
        for body, code, id in MALFORMED:
            with self.subTest(body[:80]):
                answer = self.post(path, body).json
                self.assertEqual((answer["error"]["code"], answer["id"]), (code, id))
        for body, code in [
            (rpc("SendMessage", {"message": TEXT, "configuration": {"returnImmediately": "soon"}}), -32602),
            (rpc("SendMessage", {"message": {**TEXT, "metadata": []}}), -32602),
            (rpc("GetTask", {"id": "missing"}, id=None), -32001),
            (rpc("SendMesage"), -32601),
            (rpc("SendMessage"), -32602),
            (rpc("SendMessage", {"message": {**TEXT, "parts": []}}), -32602),
            (rpc("SendMessage", {"message": {**TEXT, "parts": [{"raw": "AA=="}]}}), -32005),
            (rpc("SendMessage", {"message": {**TEXT, "contextId": "x" * 5000}}), -32602),
            (rpc("GetTask", {"id": "../x"}), -32001),
            (rpc("ListTasks", {"pageSize": 101}), -32602),
            (rpc("ListTasks", {"pageToken": "x"}), -32602),
        ]:
            with self.subTest(json.dumps(body, default=repr)[:80]):
                self.assertEqual(self.post(path, body).json["error"]["code"], code)
        self.assertEqual(self.post(path, rpc("ListTasks"), {"A2A-Version": "2.0"}).json["error"]["code"], -32009)
        self.assertEqual(self.post(path, b"hello", {"Content-Type": "text/plain"}).json["error"]["code"], -32005)
        self.assertEqual(self.post("/a2a/missing", rpc("SendMessage", {"message": TEXT})).status, 404)
        error = self.post(f"{path}/message:send", b"{").json["error"]
        self.assertEqual((error["code"], error["details"][0]["reason"]), (400, "INVALID_REQUEST"))

        refused = self.post_without_token(path)
        self.assertEqual((refused.status_code, refused.json()["error"]["code"], refused.json()["id"]), (401, -32000, 7))
        for type in "application/json", "application/a2a+json":
            self.assertEqual(
                self.node.request("GET", f"{path}/tasks/x", None, {"Accept": type}).headers["Content-Type"], type
            )
        self.assertEqual(self.post_without_token(f"{path}/message:send").json()["error"]["status"], "UNAUTHENTICATED")


if __name__ == "__main__":
    unittest.main()
