"""Which channel takes an event, what the sender is told, and who else reaches a channel's session."""

import base64
import hmac
import json
import time

from access_support import AccessCase
from agent_support import NUMBERS
from scripted import Status, echo
from support import Mesh, wait_until
from workspace_support import WORKSPACE, of_run, tar

KEY = bytes(range(32))
SECRET = "whsec_" + base64.b64encode(KEY).decode()
OTHER = "another secret"


def channel(variable="HOOK", **rules):
    return {"type": "webhook", "config": {"secret": f"${{{variable}}}"}, **rules}


def hub(body):
    return {"X-Hub-Signature-256": "sha256=" + hmac.digest(SECRET.encode(), body.encode(), "sha256").hex()}


def standard(body, id):
    now = str(int(time.time()))
    signature = base64.b64encode(hmac.digest(KEY, f"{id}.{now}.{body}".encode(), "sha256")).decode()
    return {"webhook-id": id, "webhook-timestamp": now, "webhook-signature": f"v1,{signature}"}


class Delivery(AccessCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        environment = {"HOOK": SECRET, "OTHER": OTHER}
        cls.node = cls.mesh.create("alpha", "--http", f"{cls.mesh.address}:0", environment=environment)
        cls.nodes, cls.url = [cls.node], cls.node.addresses["http"]

    def flow(self, *channels, **spec):
        name = f"flow{next(NUMBERS)}"
        self.apply_as(None, "Flow", name, {"flow": [], "channels": channels, **spec})
        return name

    def post(self, agent, body, headers, status=200, type="webhook"):
        path = f"/v1/agents/{agent}/channels/{type}/webhook"
        return self.fetch(None, "POST", path, body.encode(), status, headers=headers).json

    def github(self, agent, name, event, id=None, status=200):
        body = json.dumps(event)
        headers = {**hub(body), "X-GitHub-Event": name, "X-GitHub-Delivery": id or str(next(NUMBERS))}
        return self.post(agent, body, headers, status)

    def output(self, answer):
        (run,) = answer["runs"]
        return self.wait_run(run)["output"]

    def test_each_channel_with_the_secret_is_asked_and_the_answer_has_each_reason(self):
        agent = self.flow(
            channel(events=["issues"], input="first"),
            channel("OTHER", input="never"),
            channel(when="event.action == 'created'", input="third"),
            channel("UNSET"),
        )
        self.assertEqual(self.output(self.github(agent, "issues", {"action": "created"})), "first")
        answer = self.github(agent, "issue_comment", {"action": "created"}, "same")
        self.assertEqual((self.output(answer), set(answer)), ("third", {"status", "runs"}))
        self.assertEqual(self.github(agent, "issue_comment", {"action": "created"}, "same"), answer)
        answer = self.github(agent, "push", {})
        self.assertEqual((answer["status"], answer["runs"]), ("ok", []))
        self.assertRegex(answer["reason"], "1: the event 'push'.*issues; .* 3: .*'created'; .* 4: .*lacks its secret")
        self.assertIn("ping", self.github(self.flow(channel()), "ping", {})["reason"])
        body = json.dumps({"id": "1", "sender": "ann", "text": "Hi", "action": "created"})
        self.assertEqual(self.post(agent, body, hub(body))["output"], "third")

    def test_a_channel_whose_rules_fail_passes_the_event_on(self):
        failing = channel(input="{{ event.n + 1 }}")
        error = self.github(self.flow(failing), "issues", {"n": "one"}, status=400)["error"]
        self.assertEqual(error["hint"], "correct its input")
        answer = self.github(self.flow(failing, channel()), "issues", {"n": "one"})
        self.assertEqual(self.output(answer), {"n": "one"})
        self.assertIn("channel 1: the channel's rules fail", answer["warnings"][0])

    def test_each_channel_has_its_own_rate_limit(self):
        limit = {"max_calls": 1, "window": 600}
        agent = self.flow(channel(events=["a"], rate_limit=limit), channel(rate_limit=limit), channel())
        for name, status in ("a", 200), ("b", 200), ("a", 429), ("b", 429):
            self.github(agent, name, {}, status=status)

    def test_whatsapp_channels_share_an_app(self):
        api = self.webhook(["{}"])
        config = dict.fromkeys(["app_secret", "access_token", "verify_token"], "${HOOK}") | {"api_url": api.url}
        agent = self.flow(*({"type": "whatsapp", "config": {**config, "phone_number_id": each}} for each in "12"))

        def send(number):
            message = {"id": number, "from": "351", "type": "text", "text": {"body": "hi"}}
            value = {"metadata": {"phone_number_id": number}, "messages": [message]}
            body = json.dumps({"entry": [{"changes": [{"value": value}]}]})
            return self.post(agent, body, hub(body), type="whatsapp")

        self.assertEqual(self.output(send("2")), "hi")
        self.assertEqual(api.requests[0].path, "/2/messages")
        self.assertIn("phone number", send("3")["reason"])
        self.post(agent, "{}", {"X-Gitlab-Token": SECRET}, 401, "whatsapp")

    def whatsapp(self, api, **fields):
        config = dict.fromkeys(["app_secret", "access_token", "verify_token"], "${HOOK}")
        return {"type": "whatsapp", "config": {**config, "api_url": api.url, "phone_number_id": "1"}, **fields}

    def write(self, agent, *messages, status=200):
        listed = [{"id": text, "from": sender, "type": "text", "text": {"body": text}} for sender, text in messages]
        body = json.dumps({"entry": [{"changes": [{"value": {"messages": listed}}]}]})
        return self.post(agent, body, hub(body), status, "whatsapp")

    def test_whatsapp_must_deliver_a_message_above_the_rate_limit_again(self):
        api = self.webhook(*[["{}"]] * 3)
        agent = self.flow(self.whatsapp(api, rate_limit={"max_calls": 1, "window": 600}))
        messages = ("351", "first"), ("351", "second"), ("352", "other")
        self.write(agent, *messages, status=429)
        api.wait_requests(2)
        raised = self.whatsapp(api, rate_limit={"max_calls": 2, "window": 600})
        self.apply_as(None, "Flow", agent, {"flow": [], "channels": [raised]})
        for run in self.write(agent, *messages)["runs"]:
            self.wait_run(run)
        self.assertEqual(sorted(each.body["text"]["body"] for each in api.requests), ["first", "other", "second"])

    def test_a_sender_in_whatsapp_hears_of_a_failed_run(self):
        api = self.webhook(["{}"])
        agent = self.agent(self.model([Status(400, "a private cause")]), channels=[self.whatsapp(api)])
        [run] = self.write(agent, ("351", "hi"))["runs"]
        code = self.wait_run(run, "failed")["error"]["code"]
        notice = api.wait_requests(1)
        self.assertEqual(
            notice.body["text"]["body"], f"There is no answer, because the run {run[:12]} has failed with {code}."
        )

    def test_a_reply_url_hears_of_a_failure_a_retry_and_a_cancel(self):
        receiver, model = self.webhook(*[["{}"]] * 3), self.model([Status(400, "a private cause")], echo, [self.gate()])
        hook = {"type": "webhook", "config": {"secret": "${HOOK}", "reply_url": receiver.url}}
        agent = self.agent(model, channels=[hook])

        def send(id):
            body = json.dumps({"id": id, "sender": "ann", "text": "hi"})
            return self.post(agent, body, hub(body))["runs"][0]

        run = send("1")
        code, notice = self.wait_run(run, "failed")["error"]["code"], receiver.wait_requests(1)
        error = {"code": code, "message": f"There is no answer, because the run {run[:12]} has failed with {code}."}
        self.assertEqual(notice.body, {"id": "1", "sender": "ann", "run": run, "error": error})
        self.assertLessEqual(hub(json.dumps(notice.body, separators=",:")).items(), dict(notice.headers).items())
        retry = self.request("POST", f"/v1/runs/{run}/retry", {}, status=202)["id"]
        self.assertEqual(receiver.wait_requests(2).body, {"id": "1", "sender": "ann", "run": retry, "output": "re: hi"})
        self.cancel(send("2"))
        notice = receiver.wait_requests(3)
        self.assertEqual((notice.body["id"], notice.body["error"]["code"]), ("2", "canceled"))

    def test_the_input_is_a_template(self):
        agent = self.flow(channel(input="{{ event.title }}\n{{ event.body or '' }}", labels={"t": "{{ event.title }}"}))
        answer = self.github(agent, "issues", {"title": "é" * 200, "body": "{{ 1 }}"})
        self.assertEqual((self.output(answer), answer.get("warnings")), ("é" * 200 + "\n{{ 1 }}", None))
        answer = self.github(agent, "issues", {"title": "Cart", "body": None})
        self.assertEqual((self.output(answer), len(answer["warnings"])), ("Cart\n", 1))
        self.assertIn("input is empty", self.github(agent, "issues", {})["reason"])
        schema = {"type": "object"}
        agent = self.flow(channel(input="{{ event.issue | tojson }}"), input_schema=schema)
        self.assertEqual(self.output(self.github(agent, "issues", {"issue": {"n": None}})), {"n": None})
        agent = self.flow(channel(input="text"), input_schema=schema)
        self.assertIn("tojson", self.github(agent, "issues", {}, status=400)["error"]["hint"])

    def test_the_base_is_a_template(self):
        agent = self.agent(self.model(echo), tools=[WORKSPACE], channels=[channel(base="{{ event.repo }}")])
        for name in "default", "shop":
            response = self.node.request("PUT", f"/v1/agents/{agent}/bases/{name}/workspace", tar({name: "x"}))
            self.assertEqual(response.status, 200, response.body)
        for event, name, warnings in ({"repo": "shop"}, "shop", 0), ({}, "default", 1):
            answer = self.github(agent, "issues", event)
            self.output(answer)
            self.assertEqual([file["path"] for file in self.get(of_run(answer["runs"][0]))["files"]], [name])
            self.assertEqual(len(answer.get("warnings", [])), warnings)
        self.assertIn("no base 'docs'", str(self.github(agent, "issues", {"repo": "docs"}, status=404)))
        self.assertIn("not a valid name", str(self.github(agent, "issues", {"repo": "a/b"}, status=400)))
        self.assertIn("not a valid name", str(self.github(agent, "issues", {"repo": "(none)"}, status=400)))
        self.assertIn("not a valid name", str(self.run_as(self.key(), agent, status=400, session="a", base="(none)")))
        put = self.node.request("PUT", f"/v1/agents/{agent}/sessions/a/workspace?base=%28none%29", tar({"a": "x"}))
        self.assertEqual((put.status, b"not a valid name" in put.body), (400, True))

    def test_a_session_that_has_begun_with_another_base_takes_events(self):
        hook = channel(base="{{ event.repo }}", session="one")
        agent = self.agent(self.model(echo), tools=[WORKSPACE], channels=[hook])
        for name in "shop", "docs":
            response = self.node.request("PUT", f"/v1/agents/{agent}/bases/{name}/workspace", tar({name: "x"}))
            self.assertEqual(response.status, 200, response.body)
        for name, warnings in ("shop", 0), ("shop", 0), ("docs", 1):
            answer = self.github(agent, "issues", {"repo": name})
            self.output(answer)
            self.assertEqual(len(answer.get("warnings", [])), warnings)
        body = json.dumps({"id": "1", "sender": "ann", "text": "Hi", "repo": "docs"})
        self.assertEqual(self.post(agent, body, hub(body))["output"], self.post(agent, body, hub(body))["output"])

    def test_an_admins_run_for_a_team_is_the_teams_and_the_admin_may_not_approve_it(self):
        team = f"team{next(NUMBERS)}"
        owner, admin = self.key(namespace=team), self.key("admin")
        steps = [{"branch_on": "input == 'pay'", "then": {"approval": "Pay?", "exclude_owner": True}}]
        flow = f"flow{next(NUMBERS)}"
        self.apply_as(None, "Flow", flow, {"flow": steps})
        self.apply_as(None, "Share", flow, {"agents": [flow], "with": [team]})
        self.run_as(owner, flow, session="one")
        path = f"/v1/agents/{flow}/run?owner={self.name_of(owner)}"
        for key in admin, None:
            body = {"input": "pay", "session": "one"}
            run = (
                self.fetch(key, "POST", path, body, None) if key else self.node.request("POST", path, json.dumps(body))
            ).json
            self.assertEqual(run.get("status"), "input_required", run)
            self.fetch(owner, "GET", f"/v1/runs/{run['id']}")
            resume = f"/v1/runs/{run['id']}/resume"
            if key:
                refusal = self.fetch(key, "POST", resume, {"input": True}, 403).json
            else:
                refusal = self.request("POST", resume, {"input": True}, status=403)
            self.assertIn("has started the run", refusal["error"]["message"])
            self.fetch(self.key("approver"), "POST", resume, {"input": True}, None)
            self.wait_run(run["id"])

    def test_wrong_templates_are_refused_when_they_are_applied(self):
        for rule, cause in [
            (channel(input="{{ issue.title }}"), "names 'issue'"),
            (channel(input=" "), "is empty"),
            (channel(base="a/b"), "not a valid name"),
            (channel(base="shop"), "no workspace"),
            ({"type": "slack", "input": "x"}, "input"),
        ]:
            self.assertIn(cause, str(self.apply_as(None, "Flow", "wrong", {"flow": [], "channels": [rule]}, 400)))

    def test_gitlab_sends_a_token_a_signature_or_both(self):
        body, hook = json.dumps({"object_kind": "issue"}), {"X-Gitlab-Event": "Issue Hook"}
        for events in ["issue"], ["Issue Hook"]:
            agent = self.flow(channel(events=events, input="{{ channel.sender }} {{ channel.event }} {{ channel.id }}"))
            token = {**hook, "X-Gitlab-Token": SECRET, "Idempotency-Key": "a"}
            first = self.post(agent, body, token)
            self.assertEqual(self.output(first), "gitlab issue a")
            self.assertEqual(self.post(agent, body, {**hook, **standard(body, "a")}), first)
            self.assertEqual(self.output(self.post(agent, body, {**hook, **standard(body, "b")})), "standard issue b")
        for wrong in "", SECRET[:-1], SECRET + "x":
            self.post(agent, body, {**token, "X-Gitlab-Token": wrong}, 401)
        push = self.post(agent, '{"object_kind": "push"}', {"X-Gitlab-Token": SECRET, "X-Gitlab-Event": "Push Hook"})
        self.assertIn("'push' or 'Push Hook'", push["reason"])

        agent = self.flow(channel("OTHER"))
        self.output(self.post(agent, body, {**hook, **standard(body, "c"), "X-Gitlab-Token": OTHER}))
        older = {"X-Gitlab-Token": OTHER, "X-Gitlab-Event-UUID": "u"}
        one, again, caused = (self.post(agent, each, older)["runs"] for each in ('{"id": "1"}', '{"id": "1"}', "{}"))
        self.assertEqual((one == again, one == caused), (True, False))

    def test_a_person_is_told_of_a_channels_session_and_an_admin_continues_it(self):
        agent = self.agent(self.model(echo), channels=[channel(session="issue-{{ event.n }}", input="Ticket")])
        self.output(self.github(agent, "issues", {"n": 1}))
        admin, invoker = self.key("admin"), self.key()

        def command(key, *arguments):
            return self.mesh.command(*arguments, environment={"MESHNODE_NODE": self.url, "MESHNODE_API_KEY": key})

        def found(key, session):
            return self.fetch(key, "GET", f"/v1/agents/{agent}?session={session}").json.get("channel_session")

        self.assertEqual(found(admin, "issue-1"), {"type": "webhook", "owner": ""})
        self.assertEqual([found(admin, "issue-2"), found(invoker, "mine")], [None, None])
        self.assertEqual([found(invoker, "issue-1"), found(invoker, "issue-2")], [{"type": "webhook"}] * 2)
        self.assertNotIn("channel_session", self.get(f"/v1/agents/{agent}?session=issue-1"))

        self.assertIn("--owner ''", command(admin, "sessions", "show", "issue-1", "--agent", agent).stderr)
        run = ["run", agent, "More", "--session", "issue-1"]
        self.assertIn("only an admin", self.succeed(command(invoker, *run)).stderr)
        self.assertNotIn("warning", self.succeed(command(admin, *run, "--owner", "")).stderr)
        self.assertEqual(
            [text for role, text in self.conversation(agent, "issue-1") if role == "user"], ["Ticket", "More"]
        )
        wait_until("the entry", lambda: self.name_of(admin) in str(self.get("/v1/audit?action=admin.request")))

        path = f"/v1/agents/{agent}/run?owner="
        for key, session, status in (invoker, "issue-1", 403), (admin, "issue-2", 404), (admin, None, 400):
            self.fetch(key, "POST", path, {"input": "x", "session": session}, status)
        poor = self.key("admin", tokens_per_day=1)
        self.fetch(poor, "POST", path, {"input": "x", "session": "issue-1"}, None)
        wait_until(
            "the admin's budget is used up",
            lambda: self.fetch(poor, "POST", path, {"input": "x", "session": "issue-1"}, None).status == 429,
        )
