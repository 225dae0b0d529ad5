"""Signed events that start runs, and the webhook that gets a run."""

import asyncio
import base64
import hmac
import json
import time
from urllib.parse import urlencode

from agent_support import AgentCase
from scripted import Status, echo
from sdk_support import with_mesh
from support import Mesh, wait_until

# isort: split
from agent_client import apply
from meshnode import Context, MeshError

# From GitHub's "Validating webhook deliveries".
GITHUB_SECRET = "It's a Secret to Everybody"
GITHUB_SIGNATURE = "sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17"
SECRET = "whsec_" + base64.b64encode(bytes(range(32))).decode().rstrip("=")
SENDERS = ("github", "stripe", "slack", "standard")


def channel(variable="HOOK", **config):
    return {"type": "webhook", "config": {"secret": f"${{{variable}}}", **config}}


def standard(text, key=bytes(range(32))):
    return "v1," + base64.b64encode(hmac.digest(key, text.encode(), "sha256")).decode()


def signed(sender, body, id="1", age=0):
    now = str(int(time.time()) - age)

    def code(prefix):
        return hmac.digest(SECRET.encode(), (prefix + body).encode(), "sha256").hex()

    return {
        "github": {"X-Hub-Signature-256": "sha256=" + code(""), "X-GitHub-Delivery": id, "X-GitHub-Event": "paid"},
        "stripe": {"Stripe-Signature": f"t={now},v1={code('other')},v1={code(now + '.')},v0=00"},
        "slack": {"X-Slack-Request-Timestamp": now, "X-Slack-Signature": "v0=" + code(f"v0:{now}:")},
        "standard": {
            "webhook-id": id,
            "webhook-timestamp": now,
            "webhook-signature": standard("other") + " " + standard(f"{id}.{now}.{body}"),
        },
    }[sender]


class Webhooks(AgentCase):
    @classmethod
    def setUpClass(cls):
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        environment = {"HOOK": SECRET, "GITHUB": GITHUB_SECRET}
        cls.node = cls.mesh.create("alpha", "--push-host", "localhost", environment=environment)
        cls.nodes = [cls.node]

    def flow(self, name, flow, **spec):
        document = {
            "apiVersion": "meshnode/v1",
            "kind": "Flow",
            "metadata": {"name": name},
            "spec": {"flow": flow, **spec},
        }
        apply(self.nodes, name, json.dumps(document))

    def deliver(self, agent, body, headers, status=200):
        response = self.node.request("POST", f"/v1/agents/{agent}/channels/webhook/webhook", body, headers)
        self.assertEqual(response.status, status, response.body)
        return response.json

    def event(self, agent, sender, id, **fields):
        body = json.dumps({"id": id, "event_id": id, "type": "paid", **fields})
        return self.deliver(agent, body, signed(sender, body, id))["runs"][0]

    def github(self, agent, id, name, event, status=200):
        body = json.dumps(event)
        return self.deliver(agent, body, {**signed("github", body, id), "X-GitHub-Event": name}, status)

    def warnings(self, run):
        return [each["message"] for each in self.get(f"/v1/runs/{run}").get("warnings", [])]

    def receiver(self, *replies):
        server = self.webhook(*replies, ["{}"])
        return server, f"http://localhost:{server.url.rpartition(':')[2]}/done"

    def verified(self, request, key=bytes(range(32))):
        body, headers = json.dumps(request.body, separators=",:"), request.headers
        text = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.{body}"
        self.assertEqual(headers["webhook-signature"], standard(text, key))
        self.assertNotIn("secret", str(headers))
        return request.body

    @with_mesh
    async def test_each_delivery_id_starts_one_run_of_a_function(self, mesh):
        @mesh.agent(channels=[channel()])
        async def paid(event: dict, ctx: Context) -> list:
            return [event["tries"], ctx.context["channel"]]

        async with mesh:
            for sender in SENDERS:
                first, again, other = [self.event("paid", sender, id, tries=n) for n, id in enumerate("aab")]
                self.assertEqual(first, again)
                self.assertNotEqual(first, other)
                origin = {"type": "webhook", "sender": sender, "id": "a", "event": "paid"}
                self.assertEqual(await mesh.get_run(first).result(), [0, origin])

    @with_mesh
    async def test_a_functions_secret_must_be_a_variable(self, mesh):
        @mesh.agent(channels=[channel(secret="literal")])
        async def careless(event: dict) -> None: ...

        with self.assertRaisesRegex(MeshError, "environment variable"):
            async with mesh:
                pass

    def test_agents_and_flows_take_events_and_reply_to_the_channel_that_signed(self):
        agent = self.agent(self.model(echo), channels=[channel()])
        self.assertIn('"paid"', self.wait_run(self.event(agent, "stripe", "1"))["output"])
        server, url = self.receiver()
        self.flow("replies", {"map": "input.type"}, channels=[channel("GITHUB"), channel(reply_url=url)])
        self.event("replies", "github", "1")
        self.assertEqual(server.wait_requests(1).body["output"], "paid")

    def test_what_starts_no_run(self):
        self.flow("quiet", {"map": "input"}, channels=[channel(), channel("GITHUB")])
        self.deliver("quiet", "{}", {}, 401)
        for sender in SENDERS:
            self.deliver("quiet", "{ }", signed(sender, "{}"), 401)
            for age in () if sender == "github" else (400, -400):
                self.assertIn("five minutes", str(self.deliver("quiet", "{}", signed(sender, "{}", age=age), 401)))
        headers = {"X-Hub-Signature-256": GITHUB_SIGNATURE, "X-GitHub-Delivery": "1"}
        self.assertIn("neither JSON nor a form", str(self.deliver("quiet", "Hello, World!", headers, 400)))
        body = '{"type": "url_verification", "challenge": "abc"}'
        self.assertEqual(self.deliver("quiet", body, signed("slack", body)), {"challenge": "abc"})
        server, url = self.receiver()
        for fields in [{"webhook": server.url}, {"webhook": 1}, {"webhook": url, "webhook_secret": "not base64"}]:
            self.post_run("quiet", {"input": 1, **fields}, status=400)
        self.post_run("quiet", {"input": 1, "webhook": url}, headers={"Meshnode-Delivery": "ephemeral"}, status=400)
        self.assertEqual(self.get("/v1/runs?agent=quiet")["runs"], [])

    def test_forms_large_events_and_the_headers_of_svix(self):
        self.flow("takes", [], channels=[channel()])
        click = {"type": "block_actions", "actions": [{"value": "a+b & é"}]}
        command = {"command": "/ask", "text": "1 + 1 = 2 & 100%", "empty": "", "trigger_id": "1.2"}
        for sender, fields, expected in [
            ("slack", {"payload": json.dumps(click)}, click),
            ("github", {"payload": json.dumps(click)}, click),
            ("slack", command, command),
            ("standard", [("to", "a"), ("to", "b"), ("to", "c")], {"to": ["a", "b", "c"]}),
        ]:
            body, form = urlencode(fields), {"Content-Type": "application/x-www-form-urlencoded; charset=utf-8"}
            (run,) = self.deliver("takes", body, {**signed(sender, body), **form})["runs"]
            self.assertEqual(self.wait_run(run)["output"], expected)
        self.assertEqual(self.deliver("takes", "ssl_check=1", {**signed("slack", "ssl_check=1"), **form})["runs"], [])
        svix = {name.replace("webhook", "svix"): value for name, value in signed("standard", "[7]", "msg_1").items()}
        self.assertEqual(self.wait_run(self.deliver("takes", "[7]", svix)["runs"][0])["output"], [7])
        self.deliver("takes", "[7]", {**svix, "svix-id": "msg_2"}, 401)
        self.flow("measures", {"map": "input.commits | length"}, channels=[channel()])
        (run,) = self.github("measures", "1", "push", {"commits": ["x" * 1000] * 2000})["runs"]
        self.assertEqual(self.wait_run(run)["output"], 2000)

    def test_a_slack_apps_own_events_start_no_run(self):
        self.flow("listens", [], channels=[channel()])
        outer = {"type": "event_callback", "api_app_id": "A1", "authorizations": [{"user_id": "UBOT", "is_bot": True}]}
        own = {"user": "UBOT", "bot_id": "B1", "app_id": "A1"}
        for number, (event, count) in enumerate(
            [
                (own, 0),
                ({"subtype": "bot_message", "bot_id": "B1", "bot_profile": {"app_id": "A1"}}, 0),
                ({"subtype": "message_changed", "message": own}, 0),
                ({"type": "reaction_added", "user": "UBOT"}, 0),
                ({"user": "UALERTS", "bot_id": "B2", "app_id": "A2"}, 1),
                ({"user": "UANN"}, 1),
            ]
        ):
            body = json.dumps({**outer, "event_id": f"Ev{number}", "event": {"type": "message", **event}})
            self.assertEqual(len(self.deliver("listens", body, signed("slack", body))["runs"]), count, event)

    def test_a_channel_filters_events(self):
        for number, (rules, expected) in enumerate(
            [
                ({}, ["issues opened", "issues closed", "issue_comment opened", "push opened"]),
                (
                    {"events": ["issue*", "ping"], "when": "event.action == 'opened'"},
                    ["ping opened", "issues opened", "issue_comment opened"],
                ),
                ({"when": "channel.event == 'push'"}, ["push opened"]),
            ]
        ):
            self.flow(name := f"filters{number}", [], channels=[{**channel(), **rules}])
            sent = ["ping opened", "issues opened", "issues closed", "issue_comment opened", "push opened"]
            runs = [self.github(name, each, each.split()[0], {"action": each.split()[1]})["runs"] for each in sent]
            self.assertEqual([each for each, started in zip(sent, runs, strict=True) if started], expected)

    def test_a_channel_derives_the_session_the_user_and_labels(self):
        rules = {
            "session": "issue-{{ event.issue }}",
            "user": "{{ event.by }}",
            "labels": {"kind": "{{ channel.event }}", "repo": "{{ event.repo }}"},
        }
        self.flow("derives", {"approval": "Close?"}, channels=[{**channel(), **rules}])
        events = {"issue": 7, "by": "ann", "repo": "r" * 300}, {"issue": 7, "by": "ann"}, {}
        first = self.github("derives", "0", "issues", events[0])["runs"][0]
        self.runs("agent=derives&status=input_required", 1)
        second, bare = (self.github("derives", str(id), "issues", events[id])["runs"][0] for id in (1, 2))
        views = [self.get(f"/v1/runs/{run}") for run in (first, second, bare)]
        places = [(each["session"], each.get("user")) for each in views]
        self.assertEqual(places, [("issue-7", "ann")] * 2 + [(None, None)])
        self.assertEqual((views[0]["labels"]["repo"][:200], views[1]["labels"]), ("r" * 200, {"kind": "issues"}))
        # The second event waits behind the question, where a message would get 409.
        self.assertEqual(views[1]["status"], "pending")
        self.request("POST", f"/v1/runs/{first}/resume", {"input": True})
        wait_until("its turn", lambda: self.get(f"/v1/runs/{second}")["status"] == "input_required")

        self.flow("greets", [], channels=[{**channel(), "when": "event.text != 'spam'", "session": "all", "user": ""}])
        for text, expected in ("spam", {"runs": []}), ("hi", {"output": "hi"}):
            body = json.dumps({"id": text, "sender": "ann", "text": text})
            answer = self.deliver(
                "greets", body, {"X-Hub-Signature-256": signed("github", body)["X-Hub-Signature-256"]}
            )
            self.assertEqual(answer, {**answer, **expected})
        self.assertEqual(self.conversation("greets", "all")[0], ("user", "hi"))

    def test_wrong_rules_are_refused_when_they_are_applied(self):
        for field, value in (
            ("events", []),
            ("when", "action == 1"),
            ("when", "event."),
            ("session", "{{"),
            ("session", "{{ issue.number }}"),
            ("user", "event.sender"),
            ("labels", {"a": "{{ action }}"}),
            ("labels", {"": "a"}),
        ):
            spec = {"flow": [], "channels": [{**channel(), field: value}]}
            document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": "wrong"}, "spec": spec}
            self.assertIn(field, self.request("POST", "/v1/definitions", document, status=400)["error"]["message"])

    def test_a_redelivery_says_that_its_run_has_failed_until_a_retry_succeeds(self):
        agent = self.agent(self.model([Status(401, {"error": {"message": "Wrong key."}})], echo), channels=[channel()])
        (run,) = self.github(agent, "1", "issues", {})["runs"]
        self.wait_run(run, "failed")
        again = self.github(agent, "1", "issues", {})
        self.assertEqual(
            (again["status"], again["runs"], f"runs retry {run}" in again["hint"]), ("failed", [run], True)
        )
        self.wait_run(self.request("POST", f"/v1/runs/{run}/retry", {}, status=202)["id"])
        self.assertEqual(self.github(agent, "1", "issues", {}), {"status": "ok", "runs": [run]})

    def test_a_webhook_is_tried_again_after_any_status_but_410_and_the_run_shows_it(self):
        self.flow("posts", [])
        (deploying, url), (gone, other) = (
            self.receiver([Status(404)], [Status(401)], [Status(302)]),
            self.receiver([Status(410)]),
        )
        late, lost = (self.ask("posts", webhook=each)["id"] for each in (url, other))
        wait_until("both warnings", lambda: len(self.warnings(late)) == 2)
        self.assertRegex("\n".join(self.warnings(late)), "not delivered yet.*HTTP 302\n.*has since been delivered")
        self.assertEqual(
            [each.headers["webhook-id"] for each in deploying.requests],
            [deploying.requests[0].headers["webhook-id"]] * 4,
        )
        self.assertEqual(len(gone.requests), 1)
        self.assertIn("is not tried again: HTTP 410", self.succeed(self.node.command("runs", "show", lost)).stdout)

    def test_a_webhook_gets_the_question_and_the_end(self):
        self.flow("asks", {"approval": "Go on?"})
        server, url = self.receiver([Status(503)])
        run = self.succeed(self.node.command("run", "asks", "hi", "--detach", "--webhook", url)).stdout.strip()
        server.wait_requests(2)
        self.succeed(self.node.command("runs", "resume", run, "--approve"))
        server.wait_requests(3)
        key = hmac.digest((self.node.data / "admin.token").read_bytes().strip(), b"webhook", "sha256")
        statuses = [self.verified(each, key)["status"] for each in server.requests[:3]]
        self.assertEqual(statuses, ["input_required", "input_required", "completed"])
        first, again, end = [each.headers["webhook-id"] for each in server.requests[:3]]
        self.assertEqual(first, again)
        self.assertNotEqual(first, end)

    @with_mesh
    async def test_a_webhook_follows_retries_and_continuations(self, mesh):
        server, url = self.receiver()

        @mesh.agent
        async def counts(n: int, ctx: Context) -> int:
            if not server.requests:
                raise ValueError("not yet")
            return n if n == 2 else await ctx.continue_as_new(n + 1)

        async with mesh:
            run = await mesh.start(counts, 0, webhook=url, webhook_secret=SECRET)
            self.assertEqual((await asyncio.to_thread(server.wait_requests, 1)).body["status"], "failed")
            await run.retry()
            self.assertEqual(self.verified(await asyncio.to_thread(server.wait_requests, 2))["output"], 2)
