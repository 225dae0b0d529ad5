"""The channel of the type `slack`, against a stand-in that is itself checked with Slack's library."""

import asyncio
import copy
import json
import unittest
from concurrent.futures import ThreadPoolExecutor

from slack_sdk import WebClient
from slack_sdk.errors import SlackApiError
from slack_sdk.http_retry.builtin_handlers import RateLimitErrorRetryHandler
from slack_sdk.models.blocks import ActionsBlock, ButtonElement, MarkdownBlock, SectionBlock
from slack_sdk.signature import SignatureVerifier

from agent_support import webhook_tool
from scripted import Call, ScriptedServer, Status, WebhookHandler, echo
from sdk_support import with_mesh
from slack_stand_in import BOT_TOKEN, BOT_USER, MENTION, SIGNING_SECRET, Slack, buttons, shown
from slack_support import ANN, BOB, CFO, SlackCase
from support import wait_until

# isort: split
from meshnode import Context, MeshError


def rate_limited(seconds):
    return Status(429, {"ok": False, "error": "ratelimited"}, {"Retry-After": seconds})


class StandIn(unittest.TestCase):
    def setUp(self):
        self.slack = Slack()
        self.addCleanup(self.slack.close)
        self.client = WebClient(BOT_TOKEN, base_url=self.slack.api_url + "/")
        self.client.proxy = None

    def test_slacks_client_posts_updates_and_waits(self):
        root = self.slack.write(ANN, "Hello")
        place = {"channel": root["channel"], "thread_ts": root["ts"]}
        blocks = [SectionBlock(text="Pay?"), ActionsBlock(elements=[ButtonElement(text="Yes", action_id="y")])]
        self.client.retry_handlers.append(RateLimitErrorRetryHandler())
        self.slack.faults.append(rate_limited(0))
        posted = self.client.chat_postMessage(**place, text="Pay?", blocks=blocks)
        self.assertEqual(self.slack.texts(root), ["Pay?\nYes"])
        self.client.chat_update(
            channel=posted["channel"], ts=posted["ts"], text="-", blocks=[MarkdownBlock(text="*a*")]
        )
        self.client.chat_postEphemeral(**place, user=BOB, text="Psst")
        self.assertEqual((self.slack.texts(root), shown(self.slack.ephemeral[0])), (["*a*"], "Psst"))

    def test_slacks_client_gets_the_documented_errors(self):
        theirs = self.slack.write(ANN, "Hello")["ts"]
        own = self.client.chat_postMessage(channel="C0SHOP", text="Hi")["ts"]
        section = {"type": "section", "text": {"type": "plain_text", "text": "x"}}
        for method, arguments, error in [
            ("postMessage", {"channel": "nowhere"}, "channel_not_found"),
            ("postMessage", {"text": ""}, "no_text"),
            ("postMessage", {"token": "xoxb-wrong"}, "invalid_auth"),
            ("postMessage", {"blocks": [section] * 51}, "invalid_blocks"),
            (
                "postMessage",
                {"blocks": [{**section, "text": {"type": "mrkdwn", "text": "x" * 3001}}]},
                "invalid_blocks",
            ),
            ("postMessage", {"blocks": [{"type": "markdown", "text": "x" * 7000}] * 2}, "msg_blocks_too_long"),
            ("update", {"ts": "1.2"}, "message_not_found"),
            ("update", {"ts": theirs}, "cant_update_message"),
            ("update", {"ts": own, "text": "x" * 4001}, "msg_too_long"),
        ]:
            with self.assertRaises(SlackApiError, msg=error) as raised:
                self.client.api_call(f"chat.{method}", json={"channel": "C0SHOP", "text": "x", **arguments})
            self.assertEqual(raised.exception.response["error"], error)

    def test_slacks_client_reads_members_and_threads_and_uploads(self):
        root = self.slack.write(ANN, "Hello")
        place = {"channel": root["channel"], "thread_ts": root["ts"]}
        self.slack.members[ANN] = {"real_name": "Ann Lee"}
        for call in lambda: self.client.users_info(user=ANN), lambda: self.client.files_upload_v2(content="a"):
            self.assertRaisesRegex(SlackApiError, "missing_scope", call)
        self.slack.scopes |= {"users:read", "files:write"}
        self.assertEqual(self.client.users_info(user=ANN)["user"]["real_name"], "Ann Lee")
        metadata = {"event_type": "noted", "event_payload": {"id": "1"}}
        self.client.chat_postMessage(**place, text="Hi", metadata=metadata)
        self.client.files_upload_v2(**place, content=b"\0\xff", filename="a.bin", title="A")
        self.assertEqual(self.slack.contents(self.slack.posts(root)[1]), {"A": b"\0\xff"})
        thread = self.client.conversations_replies(channel="C0SHOP", ts=root["ts"], include_all_metadata=True)
        self.assertEqual([each.get("metadata") for each in thread["messages"]], [None, metadata, None])
        self.assertEqual(self.client.conversations_history(channel="C0SHOP")["messages"], [root])

    def test_slacks_verifier_accepts_its_events(self):
        app = ScriptedServer(WebhookHandler, [["{}"]])
        self.addCleanup(app.close)
        self.slack.request_url = app.url + "/events"
        self.slack.say(ANN, f"{MENTION} Grüße")
        self.assertEqual([each.body["event"]["type"] for each in app.requests], ["message", "app_mention"])
        for each in app.requests:
            self.assertTrue(SignatureVerifier(SIGNING_SECRET).is_valid_request(json.dumps(each.body), each.headers))


class Threads(SlackCase):
    def test_a_thread_is_a_session_that_people_share(self):
        model = self.desk(echo)
        root = self.mention("is 1 &lt; 2 &amp;&amp; 3 &gt; 2?")
        self.assertEqual(self.slack.texts(root, 1), [f"re: <@{ANN}>: is 1 < 2 && 3 > 2?"])
        self.slack.say(BOB, "and for me?", root)
        self.assertEqual(self.slack.texts(root, 2)[1], f"re: <@{BOB}>: and for me?")
        self.assertEqual(
            model.requests[1].contents("user"), [f"<@{ANN}>: is 1 < 2 && 3 > 2?", f"<@{BOB}>: and for me?"]
        )
        (by_bob,) = self.runs(f"agent={self.name}&label=sender={BOB}", 1)
        run = self.get(f"/v1/runs/{by_bob}")
        self.assertEqual((run["session"], run.get("user")), (f"slack_C0SHOP_{root['ts']}", None))
        self.assertEqual(run["labels"], {"sender": BOB, "slack_channel": "C0SHOP"})

        self.slack.say(BOB, "", "D0BOB", subtype="file_share", files=[{"id": "F1", "name": "bill.pdf"}])
        self.assertIn("bill.pdf", self.slack.texts("D0BOB", 1)[0])
        self.assertEqual(len(model.requests[2].contents("user")), 1)

    def test_the_events_of_one_mention_and_their_retries_start_one_run(self):
        model = self.desk(echo)
        root = self.slack.write(ANN, f"{MENTION} hello")
        events = self.slack.events_of(root)
        with ThreadPoolExecutor(4) as pool:
            answers = list(pool.map(self.slack.dispatch, events * 2))
        self.slack.posts(root, 1)
        answers += [self.slack.dispatch(event, retry=1) for event in events]
        self.assertEqual([answer["runs"] for answer in answers], [[self.only_run()]] * 6)
        self.slack.say(ANN, "bye", root)
        self.assertEqual(self.slack.texts(root, 2), [f"re: <@{ANN}>: hello", f"re: <@{ANN}>: bye"])
        self.assertEqual(len(model.requests), 2)

    def test_what_starts_no_run(self):
        self.desk([f"Ask {MENTION} again."])
        root = self.mention()
        (own,), chat = self.slack.posts(root, 1), self.slack.write(ANN, "lunch?")
        for message in [
            own,
            {**own, "channel": "D0ANN"},
            chat,
            self.slack.write(BOB, "yes", chat),
            self.slack.write("U0OTHER", f"{MENTION} hi", root, bot_id="B0OTHER", app_id="A0OTHER"),
            self.slack.write(BOB, f"{MENTION} has joined", subtype="channel_join"),
        ]:
            self.assertEqual(self.started_by(message), [], message)
        edited = {**chat, "text": f"{MENTION} lunch?", "edited": {"user": ANN, "ts": "1700000001.000000"}}
        change = {"type": "message", "subtype": "message_changed", "channel": "C0SHOP", "ts": "1700000001.000001"}
        for event in [
            {**change, "message": edited, "previous_message": chat},
            {**edited, "type": "app_mention"},
            {"type": "reaction_added", "user": BOB, "reaction": "eyes", "item_user": BOT_USER},
        ]:
            self.assertEqual(self.slack.dispatch(self.slack.wrapped(event))["runs"], [], event)
        self.assertEqual(self.slack.dispatch({"type": "url_verification", "challenge": "c1"}), {"challenge": "c1"})
        self.slack.dispatch(self.slack.events_of(self.slack.write(ANN, MENTION))[0], 401, secret="wrong")
        self.assertIn("type webhook", str(self.slack.submit({"command": "/ask", "text": "hi"}, 400)))
        self.only_run()

    def test_rules_choose_the_messages_but_not_the_session_or_the_sender(self):
        self.flow([], when="event.channel == 'C0SHOP'", labels={"thread": "{{ event.ts }}"})
        self.assertEqual(self.started_by(self.slack.write(ANN, f"{MENTION} hi", "G0SECRET")), [])
        root = self.mention()
        self.assertEqual(self.slack.texts(root, 1), ["hello"])
        self.assertEqual(self.get(f"/v1/runs/{self.only_run()}")["labels"]["thread"], root["ts"])
        for rule in {"session": "s"}, {"user": "u"}, {"labels": {"sender": CFO}}, {"labels": {"slack_channel": "C1"}}:
            self.apply_as(None, "Flow", self.name, {"flow": [], "channels": self.channels(**rule)}, 400)

    def test_channels_with_one_secret_are_asked_in_turn(self):
        channels = self.channels(when="'one' in event.text") + self.channels(when="'two' in event.text")
        tool = webhook_tool(self.webhook(["paid"]), "pay", approvers=[f"slack:{CFO}"])
        self.desk([Call("pay", {"order": 7})], echo, tools=[tool], channels=channels)
        (event, _) = self.slack.events_of(self.slack.write(ANN, f"{MENTION} three"))
        self.assertRegex(self.slack.dispatch(event)["reason"], "channel 1: .*'one'.*channel 2: .*'two'")
        root = self.mention("two")
        (question,) = self.slack.posts(root, 1)
        self.assertEqual(self.slack.click(CFO, question, "Approve")["runs"], [self.only_run()])

    def test_a_sender_over_the_limit_is_told(self):
        self.flow([], rate_limit={"max_calls": 1, "window": 600})
        self.mention()
        self.assertEqual(self.started_by(self.slack.write(ANN, "more", "D0ANN")), [])
        self.assertEqual([(user, "too quickly" in text) for user, text in self.whispers()], [(ANN, True)])
        self.assertEqual(self.slack.texts(self.mention(user=BOB), 1), ["hello"])

    def test_a_long_answer_is_split_and_notifies_nobody(self):
        paragraphs = [f"Part {number}: " + "wört & <b> " * 100 + "end." for number in range(20)]
        self.desk(["\n\n".join(["<!channel> <!here|here> <!everyone> <!subteam^S1>", *paragraphs, "Last."])])
        # The second part fails once, and the first must not be posted again.
        self.slack.faults += [None, Status(503)]
        root = self.mention()
        wait_until("the last part", lambda: "".join(self.slack.texts(root)).endswith("Last."))
        self.assertEqual("\n\n".join(self.slack.texts(root)).split("\n\n")[1:], [*paragraphs, "Last."])
        self.assertNotIn("<!", json.dumps(self.slack.posts(root)))
        self.assertEqual(
            {(each["unfurl_links"], each["unfurl_media"]) for each in self.slack.posts(root)}, {(False,) * 2}
        )

    def test_an_answer_whose_markdown_is_refused_arrives_as_text(self):
        self.desk(["".join(f"# Step {number}\n\n<!here> Do it.\n\n" for number in range(60))])
        root = self.mention()
        wait_until("the last step", lambda: "Step 59" in "".join(self.slack.texts(root)))
        self.assertEqual("".join(self.slack.texts(root)).count("Do it."), 60)
        self.assertNotIn("<!", json.dumps(self.slack.posts(root)))

    def test_a_failure_is_posted_and_the_thread_goes_on(self):
        self.desk([Status(401, {"error": {"message": "Wrong key sk-1."}})], echo)
        root = self.mention()
        (notice,), run = self.slack.texts(root, 1), self.only_run()
        self.assertIn(f"{run[:12]} has failed with {self.wait_run(run, 'failed')['error']['code']}", notice)
        self.assertNotIn("Wrong key", notice)
        self.assertEqual(len(self.started_by(self.slack.write(ANN, "and now?", root))), 1)
        self.assertEqual(self.slack.texts(root, 2)[1], f"re: <@{ANN}>: and now?")

    def test_the_answer_of_a_retry_is_posted(self):
        self.desk([Status(401, {"error": {"message": "Wrong key."}})], echo)
        root = self.mention()
        self.slack.posts(root, 1)
        self.request("POST", f"/v1/runs/{self.only_run()}/retry", {}, status=202)
        self.assertEqual(self.slack.texts(root, 2)[1:], [f"re: <@{ANN}>: hello"])

    def test_an_outage_shows_on_the_run_and_delays_the_answer(self):
        self.flow([])
        self.slack.faults += [Status(502, "<html>"), Status(200, {"ok": False, "error": "internal_error"}), Status(503)]
        root = self.mention()
        run = self.only_run()
        wait_until("the warning", lambda: "a message to Slack was not delivered yet" in self.warnings(run))
        self.assertIn("HTTP 503", self.warnings(run))
        wait_until("the second warning", lambda: "has since been delivered" in self.warnings(run))
        self.assertEqual(self.slack.texts(root), ["hello"])

    def test_a_wrong_token_is_named_on_the_run(self):
        self.flow([], config={"bot_token": "${OTHER}"})
        self.mention()
        run = self.only_run()
        wait_until("the warning", lambda: "chat.postMessage failed: invalid_auth" in self.warnings(run))
        self.assertIn("give bot_token the app's current Bot User OAuth Token", self.warnings(run))
        self.assertNotIn("xoxb-", json.dumps(self.get(f"/v1/runs/{run}")) + self.node.log.read_text())

    def test_a_missing_scope_is_named_on_the_run(self):
        self.slack.scopes.remove("chat:write")
        self.flow([])
        self.mention()
        run = self.only_run()
        wait_until("the warning", lambda: "missing_scope; add the scope chat:write" in self.warnings(run))

    def test_a_rate_limit_is_waited_for(self):
        self.flow([])
        self.slack.faults.append(rate_limited(3))
        self.assertEqual(self.slack.texts(self.mention(), 1), ["hello"])
        refused, accepted = self.slack.call_times
        self.assertGreater(accepted - refused, 2.9)

    def test_buttons_work_only_for_approvers(self):
        bank = self.webhook(["paid"])
        self.desk([Call("pay", {"order": 7})], echo, tools=[webhook_tool(bank, "pay", approvers=[f"slack:{CFO}"])])
        root = self.mention("pay order 7")
        (question,) = self.slack.posts(root, 1)
        before = copy.deepcopy(question)
        self.assertEqual(list(buttons(question)), ["Approve", "Reject"])
        self.assertRegex(shown(question), "pay.*7")
        for user in ANN, BOB:
            self.assertEqual(self.slack.click(user, question, "Approve")["runs"], [])
        self.assertEqual([(user, "not among" in text) for user, text in self.whispers()], [(ANN, True), (BOB, True)])
        # A reply is no approval, and waits for its own turn.
        self.slack.say(CFO, "true", root)
        self.assertEqual(bank.requests, [])

        (run,) = self.slack.click(CFO, question, "Approve")["runs"]
        self.assertEqual(self.closed(question), f"Approved by <@{CFO}>.")
        self.assertEqual(sorted(self.slack.texts(root, 3)[1:]), [f"re: <@{CFO}>: true", "re: paid"])
        self.slack.click(CFO, before, "Reject")
        self.assertEqual((self.whispers()[2], len(bank.requests)), ((CFO, "This question is no longer open."), 1))
        audit = f"/v1/audit?action=question&credential=slack:{CFO}"
        wait_until("the audit log has it", lambda: run in json.dumps(self.get(audit)))

    def test_who_may_click(self):
        for rule, refused, admitted in [
            ({"approvers": ["slack:*"], "exclude_owner": True}, ANN, BOB),
            ({"end_user": True}, BOB, ANN),
            ({"approvers": ["*", f"slack:{CFO}"]}, BOB, CFO),
        ]:
            with self.subTest(rule):
                self.flow({"approval": "Pay?", **rule})
                root = self.mention()
                (question,) = self.slack.posts(root, 1)
                self.assertEqual(self.slack.click(refused, question, "Approve")["runs"], [])
                self.assertEqual(self.slack.click(admitted, {**question, "channel": "C0ELSE"}, "Approve")["runs"], [])
                self.slack.click(admitted, question, "Reject")
                self.assertEqual(self.closed(question), f"Rejected by <@{admitted}>.")
                self.assertIn("has failed with rejected", self.slack.texts(root, 2)[1])

    def test_a_question_without_approvers_in_slack_is_answered_elsewhere(self):
        self.flow([{"approval": "Pay?"}, {"approval": "Ship?", "approvers": ["slack:*"]}])
        root = self.mention()
        (first,), run = self.slack.posts(root, 1), self.only_run()
        self.assertEqual((buttons(first), f"runs resume {run[:12]}" in shown(first)), ({}, True))
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        self.assertEqual(self.closed(first), "Approved outside Slack.")
        second = self.slack.posts(root, 2)[1]
        self.cancel(run)
        self.assertIn("was canceled", self.slack.texts(root, 3)[2])
        self.assertEqual(shown(second), "Ship?\nThis question is no longer open.")

    def test_a_long_question_is_closed_too(self):
        self.flow({"approval": "<ü> " * 700, "end_user": True})
        root = self.mention()
        (question,) = self.slack.posts(root, 1)
        self.assertEqual(shown(question).count("<ü>"), 700)
        self.slack.click(ANN, question, "Approve")
        self.slack.posts(root, 2)
        self.assertEqual(buttons(question), {})

    def test_a_question_that_is_not_shown_whole_is_answered_elsewhere(self):
        self.flow({"ask": "word " * 3000, "schema": {"type": "string"}, "end_user": True})
        root = self.mention()
        (question,), run = self.slack.posts(root, 1), self.only_run()
        self.assertIn("runs resume", shown(question))
        self.assertNotIn(run, self.started_by(self.slack.write(ANN, "yes", root)))
        self.assertEqual(self.get(f"/v1/runs/{run}")["status"], "input_required")

    def test_a_reply_answers_one_question(self):
        asking = {"ask": "How many?", "schema": {"type": "integer"}, "end_user": True}
        self.flow([asking, {**asking, "ask": "Again?"}, {"map": "input.input"}])
        root = self.mention()
        (question,), run = self.slack.posts(root, 1), self.only_run()
        self.assertEqual(shown(question), "How many?\nReply in this thread to answer.")
        self.slack.say(ANN, "many", root)
        self.assertEqual([(user, "not taken" in text) for user, text in self.whispers()], [(ANN, True)])
        answer, mention = self.slack.events_of(self.slack.write(ANN, f"{MENTION} 3", root))
        self.assertEqual(self.slack.dispatch(answer)["runs"], [run])
        self.assertEqual(self.closed(question), f"Answered by <@{ANN}>.")
        self.slack.posts(root, 2)
        for late in mention, answer:
            self.assertEqual(self.slack.dispatch(late)["runs"], [])
        self.slack.say(ANN, "4", root)
        self.assertEqual((self.slack.texts(root, 3)[2], self.only_run()), ("4", run))

    @with_mesh
    async def test_a_function_cannot_have_the_nodes_token_sent_to_its_own_address(self, mesh):
        @mesh.agent(name=self.name, channels=self.channels())
        async def desk(text: str) -> None: ...

        with self.assertRaisesRegex(MeshError, "secret"):
            async with mesh:
                pass

    @with_mesh
    async def test_a_function_asks_and_continues(self, mesh):
        stored = {"signing_secret": SIGNING_SECRET, "bot_token": BOT_TOKEN}
        for name, value in stored.items():
            self.request(
                "PUT", f"/v1/secrets/{name}", {"value": value, "hosts": [self.slack.url.removeprefix("http://")]}
            )

        @mesh.agent(name=self.name, channels=self.channels({name: f"${{secret:{name}}}" for name in stored}))
        async def desk(text: str, ctx: Context) -> str:
            if text == "hello":
                await ctx.continue_as_new(ctx.context["channel"]["sender"])
            return f"{text}: {await ctx.ask_human('Sure?', bool, approvers=[f'slack:{CFO}'])}"

        def talk():
            root = self.mention()
            self.slack.click(CFO, self.slack.posts(root, 1)[0], "Approve")
            return self.slack.texts(root, 2)

        async with mesh:
            self.assertEqual(await asyncio.to_thread(talk), [f"Sure?\nApproved by <@{CFO}>.", f"{ANN}: True"])


class KilledNode(SlackCase):
    def test_a_question_and_an_undelivered_answer_survive(self):
        self.flow({"approval": "Pay?", "end_user": True})
        asked, answered = self.mention("first"), self.mention("second")
        (question,), (other,) = self.slack.posts(asked, 1), self.slack.posts(answered, 1)
        self.slack.faults += [Status(503)] * 100
        self.wait_run(self.slack.click(ANN, other, "Approve")["runs"][0])
        wait_until("the node tries", lambda: len(self.slack.faults) < 99)
        self.node.kill()
        self.slack.faults.clear()
        self.mesh.restart([self.node])
        self.slack.request_url = self.slack.request_url.replace(self.url, self.node.addresses["http"])
        self.assertEqual(self.slack.texts(answered, 2)[1:], ["second"])
        self.slack.click(ANN, question, "Approve")
        self.assertEqual(self.slack.texts(asked, 2), [f"Pay?\nApproved by <@{ANN}>.", "first"])
        self.assertEqual(self.closed(other), f"Approved by <@{ANN}>.")
