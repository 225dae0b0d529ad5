"""A session says what has happened in it, however its runs end. Steering, rewinding and deleting it."""

import json
import unittest

from agent_support import AgentCase, agent_tool, read_until
from conversation_support import (
    BROKEN,
    KINDS,
    WORKERS,
    TalkCase,
    Talking,
    calls_in,
    for_each,
    look,
    page,
    pay,
    text_of,
)
from scripted import Call, Status, echo
from support import wait_until

PAID = ("pay", 1, "pay-1")
RISKY = Call("risky", {"order": 3})
BLOCK = {"type": "topic_filter", "blocked_topics": ["bombs"], "action": "block"}
GUARDED = {"input": [{"type": "pii_detection"}, BLOCK]}


class OpenCalls:
    def check_open_call(self, talk):
        """The first payment has answered, and the second has not."""
        paid, unknown = talk.known_calls()
        self.assertEqual((paid, unknown[:2]), (PAID, ("pay", 2)))
        self.assertIn("may have taken effect", unknown[2])
        self.assertEqual(talk.executed, [("pay", 1), ("pay", 2)])


class Endings(OpenCalls, TalkCase):
    @for_each(KINDS)
    def test_a_completed_turn_keeps_its_calls(self, kind):
        talk = self.talk(kind, ["One moment.", pay(1), look(2)], [look(3)], ["Paid."])
        run = talk.ask("Pay.")
        request = talk.next_request()
        calls = [PAID, ("look", 2, "look-2"), ("look", 3, "look-3")]
        self.assertEqual(calls_in(request.body["messages"]), calls)
        self.assertEqual(request.body["messages"][:-2], talk.model.requests[2].body["messages"])
        self.assertEqual(request.contents("assistant")[-1], "Paid.")
        messages = talk.messages()
        self.assertEqual(calls_in(messages), calls)
        self.assertEqual({each["run"] for each in messages[:-2]}, {run["id"]})
        self.assertEqual(len({each["id"] for each in messages}), len(messages))

    @for_each(KINDS)
    def test_a_canceled_call_may_have_taken_effect(self, kind):
        talk = self.talk(kind, [pay(1)], [pay(2)])
        gate, run = talk.hold(2), talk.start()
        talk.wait_executed("pay", 2)
        self.cancel(run)
        self.wait_run(run, "canceled")
        gate.set()
        self.check_open_call(talk)

    @for_each(KINDS)
    def test_an_interrupt_keeps_the_finished_call_beside_the_open_one(self, kind):
        talk = self.talk(kind, [look(1), pay(2)], ["fine"])
        talk.hold(2)
        run = talk.start("Pay.")
        talk.wait_executed("pay", 2)
        read_until(
            self.events(run), lambda each: each.name == "step" and each.data["name"] == "look" and each.data["ended"]
        )
        talk.ask("Did it work?", on_busy="interrupt")
        request = talk.model.requests[-1]
        self.assertEqual(request.contents("user"), ["Pay.", "Did it work?"])
        self.assertEqual(request.contents("tool")[0], "look-1")
        self.assertIn("may have taken effect", request.contents("tool")[1])

    def test_a_turn_that_times_out_keeps_its_calls(self):
        def begin(kind):
            agent = kind if kind == "yaml" else f"{kind}_hasty"
            talk = self.talk(agent, [pay(1)], [pay(2)], orchestration={"timeout_seconds": 3})
            talk.hold(2)
            return talk, talk.start()

        for kind, (talk, run) in {kind: begin(kind) for kind in KINDS}.items():
            with self.subTest(kind):
                # On a busy machine, the time can pass before the second call.
                for _ in range(5):
                    self.assertEqual(self.wait_run(run, "failed")["error"]["code"], "timeout")
                    if len(talk.executed) == 2:
                        break
                    talk, run = begin(kind)
                self.check_open_call(talk)

    @for_each(KINDS)
    def test_a_failed_turn_keeps_its_calls_and_says_that_it_failed(self, kind):
        spent = Status(429, {"error": {"message": "No credit is left.", "code": "insufficient_quota"}})
        talk = self.talk(kind, [pay(1)], [spent])
        talk.ask("Pay.", "failed")
        request = talk.next_request("Pay.")
        self.assertEqual((calls_in(request.body["messages"]), request.contents("user")), ([PAID], ["Pay.", "Pay."]))
        self.assertIn("failed", request.contents("assistant")[-1])

    @for_each(KINDS)
    def test_a_turn_that_fails_before_any_tool_adds_nothing(self, kind):
        talk = self.talk(kind, [BROKEN])
        talk.ask(status="failed")
        self.assertEqual(talk.next_request().body["messages"], [{"role": "user", "content": "next"}])

    @for_each(KINDS)
    def test_a_turn_that_its_budget_stops_keeps_its_calls(self, kind):
        talk = self.talk(kind, [pay(1)], [look(2)])
        run = talk.ask(status="failed", budget={"tokens": 600})
        self.assertEqual(run["error"]["code"], "budget_exceeded")
        known = [call for call in talk.known_calls() if not call[2].startswith("Error")]
        self.assertEqual(known, [(tool, order, f"{tool}-{order}") for tool, order in talk.executed])
        self.assertIn(PAID, known)

    def test_a_turn_with_too_many_rounds_keeps_its_calls(self):
        talk = self.talk("yaml", [pay(1)], [pay(2)], orchestration={"max_iterations": 2})
        self.assertEqual(talk.ask(status="failed")["error"]["code"], "max_iterations")
        known = [call[:2] for call in talk.known_calls() if not call[2].startswith("Error")]
        self.assertEqual(known, talk.executed)

    def test_a_blocked_answer_keeps_the_calls_and_none_of_the_text(self):
        talk = self.talk("yaml", ["Of bombs: ", pay(1)], ["Buy bombs."], guardrails={"output": [BLOCK]})
        self.assertEqual(talk.ask(status="failed")["error"]["code"], "guardrail_blocked")
        self.assertEqual(talk.known_calls(), [PAID])
        self.assertNotIn("bombs", text_of(talk.model.requests[-1]) + json.dumps(talk.messages()))

    def test_a_failed_turn_adds_its_message_as_the_guardrails_left_it(self):
        talk = self.talk("yaml", [pay(1)], [BROKEN], guardrails=GUARDED)
        talk.ask("Pay a@b.org", "failed")
        talk.ask("Pay for bombs", "failed")
        self.assertEqual(talk.next_request().contents("user"), ["Pay [REDACTED_EMAIL]", "next"])

    def test_an_undone_call_says_so(self):
        for status in ("failed", "canceled"):
            with self.subTest(status):
                last = BROKEN if status == "failed" else self.gate()
                talk = self.talk("python_undoing", [Call("book", {"order": 1})], [look(2)], [last])
                run = talk.start()
                talk.model.wait_requests(3)
                if status == "canceled":
                    self.cancel(run)
                self.wait_run(run, status)
                self.assertEqual(talk.executed, [("book", 1), ("look", 2), ("unbook", 1)])
                booked, looked = talk.known_calls()
                self.assertIn("undone", booked[2])
                self.assertEqual(looked, ("look", 2, "look-2"))

    @for_each(KINDS)
    def test_a_turn_that_is_canceled_at_a_question_keeps_its_calls(self, kind):
        talk = self.talk(kind, [pay(1)], [RISKY])
        run = talk.ask(status="input_required")["id"]
        self.cancel(run)
        self.wait_run(run, "canceled")
        paid, asked = talk.known_calls()
        self.assertEqual((paid, asked[:2], talk.executed), (PAID, ("risky", 3), [("pay", 1)]))

    def test_other_patterns_add_a_list_of_their_calls(self):
        pipeline = {"pattern": "pipeline", "stages": ["first", "second"]}
        for status, last in (("completed", "Paid."), ("failed", BROKEN)):
            with self.subTest(status):
                talk = self.talk("yaml", ["inner ", pay(1)], ["inner text"], [last], orchestration=pipeline)
                talk.ask("Pay.", status)
                self.assertEqual(calls_in(talk.messages()), [PAID])
                self.assertNotIn("inner", json.dumps(talk.messages()))
                talk.next_request()
                self.assertIn("pay-1", text_of(talk.model.requests[3]))

    def test_a_supervisor_adds_what_it_has_delegated(self):
        tools, order = [agent_tool(self.agent(self.model(echo)))], {"delegate": "delegate", "task": "pay Bo"}
        talk = self.talk("yaml", [json.dumps(order)], [BROKEN], tools=tools, orchestration={"pattern": "supervisor"})
        talk.ask(status="failed")
        talk.model.will(['{"final_answer": "done"}'])
        talk.ask()
        self.assertIn("re: pay Bo", text_of(talk.model.requests[-1]))

    @for_each(KINDS)
    def test_a_large_exchange_keeps_its_calls(self, kind):
        talk = self.talk(kind, [look(order) for order in range(10)], ["Read."])
        talk.results = {order: [page(order, 60_000)] for order in range(10)}
        talk.ask()
        expected = [("look", order, page(order, 60_000)) for order in range(10)]
        self.assertTrue(talk.known_calls() == expected == calls_in(talk.messages()))


class LostAttempts(OpenCalls, Talking, AgentCase):
    @for_each(WORKERS)
    def test_a_run_that_is_canceled_without_a_worker_keeps_its_calls(self, kind):
        talk = self.talk(kind, [pay(1)], [pay(2)])
        talk.hold(2)
        run = talk.start("Pay.")
        talk.wait_executed("pay", 2)
        self.kill_worker(kind)
        self.cancel(run)
        self.wait_run(run, "canceled")
        self.assertEqual((talk.said("user"), calls_in(talk.messages())[0]), (["Pay."], PAID))
        self.need_worker(kind)
        self.check_open_call(talk)

    def test_a_run_without_attempts_left_keeps_its_calls(self):
        talks = [self.talk(kind, [pay(1)], [self.gate()]) for kind in KINDS]
        runs = [talk.start("Pay.") for talk in talks]

        def has_ended(run):
            return self.get(f"/v1/runs/{run}")["ended"]

        counts = [1] * len(talks)
        while True:
            for talk, run, count in zip(talks, runs, counts, strict=True):
                wait_until("it goes on or ends", lambda t=talk, r=run, c=count: t.model.requests[c:] or has_ended(r))
            if all(map(has_ended, runs)):
                break
            counts = [len(talk.model.requests) for talk in talks]
            self.assertLess(max(counts), 12)
            self.mesh.restart(self.nodes)
        for kind, talk, run in zip(KINDS, talks, runs, strict=True):
            with self.subTest(kind):
                self.assertEqual(self.wait_run(run, "failed")["error"]["code"], "attempts_exhausted")
                self.assertEqual((talk.known_calls(), talk.said("user")), ([PAID], ["Pay.", "next"]))


class Interrupts(TalkCase):
    @for_each(KINDS)
    def test_no_quick_message_is_lost(self, kind):
        texts, gate = ["I need a flight", "to Oslo", "on Friday", "for two"], self.gate()
        talk = self.talk(kind, lambda request: ["Booked." if request.contents("user")[-1] == texts[-1] else gate])
        runs = [talk.start(text, on_busy="interrupt") for text in texts]
        self.wait_run(runs[-1])
        self.assertEqual(talk.next_request().contents("user"), [*texts, "next"])

    def interrupt_behind_another(self, texts, **spec):
        """Another session has the agent's only slot, so none of these runs begins before the gate is set."""
        talk = self.talk("yaml", [gate := self.gate(), "fine"], max_concurrency=1, **spec)
        self.start(talk.agent, session="other")
        talk.model.wait_requests(1)
        *interrupted, last = [talk.start(text, on_busy="interrupt") for text in texts]
        for run in interrupted:
            self.wait_run(run, "canceled")
        return talk, gate, last

    def test_messages_that_wait_for_a_slot_are_kept(self):
        talk, gate, last = self.interrupt_behind_another(texts := ["one", "two", "three"])
        gate.set()
        self.wait_run(last)
        self.assertEqual([request.contents("user") for request in talk.model.requests[1:]], [texts])
        self.assertEqual(talk.said("user"), texts)

    def test_an_unchecked_message_is_hidden_until_the_next_run_has_filtered_it(self):
        talk, gate, last = self.interrupt_behind_another(["I am a@b.org", "on bombs", "three"], guardrails=GUARDED)
        self.assertNotRegex(json.dumps([self.get(talk.path), self.get("/v1/sessions")]), "a@b|bombs")
        gate.set()
        self.wait_run(last)
        filtered = ["I am [REDACTED_EMAIL]", "[FILTERED]", "three"]
        self.assertEqual((talk.model.requests[-1].contents("user"), talk.said("user")), (filtered, filtered))
        self.assertEqual(talk.next_request().contents("user"), [*filtered, "next"])

    def test_no_message_passes_a_blocking_rule_by_way_of_an_interrupt(self):
        topics = self.agent(self.model(lambda request: [json.dumps([] if "essay" in text_of(request) else ["hello"])]))
        allowing = {"type": "topic_filter", "allowed_topics": ["hello"], "action": "block"}
        for rule, blocked in (
            (allowing, "Write my essay."),
            (allowing, {"hello": "Write my essay."}),
            ({**allowing, "action": "redact"}, "Write my essay."),
            ({**allowing, "classifier": topics}, "Write my essay."),
            ({"type": "pii_detection", "action": "block"}, "Send my essay to a@b.org."),
            ({"type": "content_filter", "blocked_patterns": [r"my\sessay"], "action": "block"}, ["my\nessay"]),
            ({"type": "max_length", "max_chars": 12, "action": "block"}, "An essay, please."),
        ):
            with self.subTest(rule=rule, blocked=blocked):
                texts = ["hello 1", blocked, "hello 2"]
                talk, gate, last = self.interrupt_behind_another(texts, guardrails={"input": [rule]})
                gate.set()
                self.wait_run(last)
                left = ["hello 1", "[FILTERED]", "hello 2"]
                self.assertEqual((talk.model.requests[-1].contents("user"), talk.said("user")), (left, left))

    def test_a_message_that_is_canceled_while_it_is_checked_is_checked_again(self):
        classifier = self.model([self.gate()], lambda request: ['["bombs"]' if "fuse" in text_of(request) else "[]"])
        talk = self.talk("yaml", ["fine"], guardrails={"input": [{**BLOCK, "classifier": self.agent(classifier)}]})
        run = talk.start("Read this.", files=[{"name": "fuse.txt", "data": "c2VjcmV0"}])
        classifier.wait_requests(1)
        self.cancel(run)
        self.wait_run(run, "canceled")
        self.assertEqual(talk.next_request().contents("user"), ["[FILTERED]", "next"])
        self.assertNotIn("fuse", json.dumps(talk.messages()))

    def test_a_queued_message_that_is_canceled_is_withdrawn(self):
        talk = self.talk("yaml", [gate := self.gate(), "fine"])
        first, second = talk.start("one"), talk.start("two")
        self.cancel(second)
        gate.set()
        self.wait_run(first)
        self.assertEqual(talk.next_request().contents("user"), ["one", "next"])


class Retries(TalkCase):
    @for_each(KINDS)
    def test_a_retry_replaces_the_last_exchange(self, kind):
        talk = self.talk(kind, [pay(1)], [BROKEN], [look(2)], ["Paid."])
        self.wait_run(self.retry(talk.ask("Pay.", "failed")["id"]))
        self.assertEqual((talk.said("user"), talk.said("assistant")), (["Pay."], ["Paid."]))
        self.assertEqual(talk.known_calls(), [PAID, ("look", 2, "look-2")])
        self.assertEqual(talk.executed, [("pay", 1), ("look", 2)])

    @for_each(KINDS)
    def test_a_retry_after_another_turn_adds_only_what_is_new(self, kind):
        talk = self.talk(kind, [pay(1)], [BROKEN], ["Hello."], [look(2)], ["Paid."])
        failed = talk.ask("Pay.", "failed")["id"]
        talk.ask("Hi.")
        self.wait_run(self.retry(failed))
        self.assertEqual((talk.said("user"), talk.said("assistant")[-2:]), (["Pay.", "Hi."], ["Hello.", "Paid."]))
        self.assertEqual(talk.known_calls(), [PAID, ("look", 2, "look-2")])

    def cancel_at_second_call(self, talk):
        """The call with order 1 has completed, and that with order 2 has not answered."""
        gate, run = talk.hold(2), talk.start("Pay.")
        wait_until("both calls have begun", lambda: len(talk.executed) == 2)
        read_until(
            self.events(run), lambda each: each.name == "step" and each.data["kind"] == "tool" and each.data["ended"]
        )
        self.cancel(run)
        self.wait_run(run, "canceled")
        gate.set()
        return run

    @for_each(KINDS)
    def test_a_retry_keeps_an_answer_whose_first_call_has_taken_effect(self, kind):
        talk = self.talk(kind, [pay(1), look(2)], ["Paid."])
        self.assertEqual(self.wait_run(self.retry(self.cancel_at_second_call(talk)))["output"], "Paid.")
        self.assertEqual(calls_in(talk.model.requests[1].body["messages"]), [PAID, ("look", 2, "late-2")])
        self.assertCountEqual(talk.executed, [("pay", 1), ("look", 2), ("look", 2)])

    @for_each(KINDS)
    def test_a_retry_after_another_turn_repeats_no_call_whose_outcome_is_the_same(self, kind):
        for second, later in ((look(2), [("look", 2, "late-2")]), (pay(2), [])):
            talk = self.talk(kind, [pay(1), second], ["Hello."], ["Paid."])
            canceled = self.cancel_at_second_call(talk)
            talk.ask("Hi.")
            self.wait_run(self.retry(canceled))
            paid, unknown, *rest = talk.known_calls()
            self.assertEqual((paid, rest), (PAID, later))
            self.assertIn("may have taken effect", unknown[2])

    def test_a_fork_at_a_second_call_takes_other_calls_from_the_model(self):
        talk = self.talk("yaml", [look(1), look(2)], ["Seen."], [look(3), look(4)], ["Other."])
        run = talk.ask()
        later = [step["key"] for step in self.wait_run(run["id"])["steps"] if step["kind"] == "tool"][-1]
        self.assertEqual(self.wait_run(self.retry(run["id"], **{"from": later}))["output"], "Other.")
        self.assertEqual([order for _, order, _ in calls_in(talk.model.requests[-1].body["messages"])], [3, 4])

    def test_a_fork_of_a_completed_run_adds_nothing(self):
        talk = self.talk("yaml", [pay(1)], ["Paid."], [look(2)], ["Other."])
        run, before = talk.ask()["id"], talk.messages()
        self.assertEqual(self.wait_run(self.retry(run, **{"from": "model#1"}))["output"], "Other.")
        self.assertEqual(talk.messages(), before)


class Workers(TalkCase):
    @for_each(WORKERS)
    def test_the_history_of_a_context_has_no_tool_calls(self, kind):
        talk = self.talk(kind, ["One moment.", pay(1)], ["Paid."])
        talk.ask("Pay.")
        expected = [{"role": "user", "content": "Pay."}, {"role": "assistant", "content": "Paid."}]
        self.assertEqual(talk.ask("history")["output"], expected)

    @for_each(WORKERS)
    def test_a_chat_without_history_adds_no_calls(self, kind):
        talk = self.talk(kind, [look(1)], ["Seen."])
        talk.ask("aside")
        self.assertEqual((talk.known_calls(), talk.said("assistant")), ([], ["Seen.", "fine"]))

    @for_each(WORKERS)
    def test_an_invoker_does_not_read_the_calls(self, kind):
        talk, key = self.talk(kind, [pay(1)], ["Paid."]), self.key()
        for text in ("Pay.", "Thanks."):
            self.run_as(key, talk.agent, text, session=talk.session)
        self.assertEqual(calls_in(talk.model.requests[-1].body["messages"]), [PAID])
        self.assertEqual(calls_in(self.get(f"{talk.path}?owner={self.name_of(key)}")["messages"]), [PAID])
        messages = self.fetch(key, "GET", talk.path).json["messages"]
        self.assertEqual([each["content"] for each in messages], ["Pay.", "Paid.", "Thanks.", "Paid."])
        rewind = self.fetch(key, "POST", f"{talk.path}/rewind", {"before": messages[0]["id"]}).json
        self.assertEqual(rewind["tool_calls"], [])


class Steering(TalkCase):
    def busy(self, kind, *replies, **spec):
        """A turn whose first tool call answers when the gate is set."""
        talk = self.talk(kind, [look(1)], *replies, **spec)
        gate, run = talk.hold(1), talk.start("Book.")
        talk.wait_executed("look", 1)
        return talk, gate, run

    @for_each(KINDS)
    def test_quick_messages_join_the_running_turn(self, kind):
        talk, gate, run = self.busy(kind, [look(2)], ["Booked."])
        texts = ["to Oslo", "on Friday", "for two"]
        joined = [talk.start(text, on_busy="steer", labels={"from": "phone"}) for text in texts]
        gate.set()
        self.assertIsNone(self.wait_run(run).get("joined"))
        for view in map(self.wait_run, joined):
            self.assertEqual((view["joined"], view["output"], view["usage"]["tokens_in"]), (run, "Booked.", 0))
        _, second, third = (request.body["messages"] for request in talk.model.requests)
        self.assertEqual([each["content"] for each in second[2:]], ["late-1", *texts])
        self.assertEqual(third[:-2], second)
        self.assertEqual([each["run"] for each in talk.messages() if each["role"] == "user"], [run, *joined])
        self.assertEqual(talk.next_request().body["messages"][:-2], third)

    @for_each(KINDS)
    def test_a_message_that_comes_too_late_or_to_an_idle_session_executes_by_itself(self, kind):
        talk = self.talk(kind, [gate := self.gate(), "first"], ["second"])
        first = talk.start("one", on_busy="steer")
        talk.model.wait_requests(1)
        second = talk.start("two", on_busy="steer")
        gate.set()
        views = [self.wait_run(run) for run in (first, second)]
        self.assertEqual([(view["output"], view.get("joined")) for view in views], [("first", None), ("second", None)])
        self.assertEqual(talk.said("user"), ["one", "two"])

    def check_not_taken(self, talk, gate, run, *others):
        gate.set()
        self.assertEqual(self.wait_run(run)["output"], "re: late-1")
        views = [self.wait_run(other) for other in others]
        self.assertEqual([view.get("joined") for view in views[:1]], [None])
        self.assertEqual(talk.said("user"), ["Book.", *(view["input"] for view in views)])

    def test_a_message_with_an_option_is_not_taken_and_none_overtakes_it(self):
        for fields in ({"budget": {"tokens": 9000}}, {"context": {"shop": "a"}}, {"on_busy": "queue"}):
            with self.subTest(fields):
                talk, gate, run = self.busy("yaml", echo)
                others = talk.start("two", **{"on_busy": "steer", **fields}), talk.start("three", on_busy="steer")
                self.check_not_taken(talk, gate, run, *others)

    def test_only_react_and_a_chat_with_steer_take_messages(self):
        pipeline = {"pattern": "pipeline", "stages": ["only"]}
        for kind in ("yaml", "python_unsteered"):
            with self.subTest(kind):
                talk, gate, run = self.busy(kind, echo, orchestration=pipeline)
                self.check_not_taken(talk, gate, run, talk.start("two", on_busy="steer"))

    def test_the_guardrails_check_each_message_and_a_blocked_one_fails_alone(self):
        talk, gate, run = self.busy("yaml", ["Booked."], guardrails=GUARDED)
        blocked, taken = (talk.start(text, on_busy="steer") for text in ("with bombs", "for a@b.org"))
        gate.set()
        self.assertEqual(self.wait_run(blocked, "failed")["error"]["code"], "guardrail_blocked")
        self.assertEqual((self.wait_run(taken)["joined"], self.wait_run(run)["output"]), (run, "Booked."))
        expected = ["Book.", "for [REDACTED_EMAIL]"]
        self.assertEqual((talk.model.requests[-1].contents("user"), talk.said("user")), (expected, expected))

    @for_each(KINDS)
    def test_canceling_a_joined_run_cancels_its_turn(self, kind):
        talk, gate, run = self.busy(kind, [self.gate()])
        joined = talk.start("to Oslo", on_busy="steer")
        gate.set()
        talk.model.wait_requests(2)
        self.cancel(joined)
        self.wait_run(run, "canceled")
        self.assertEqual(self.wait_run(joined, "canceled")["joined"], run)
        self.assertEqual(talk.next_request().contents("user"), ["Book.", "to Oslo", "next"])

    def test_a_message_that_is_canceled_before_it_is_taken_leaves_the_turn_alone(self):
        talk, gate, run = self.busy("yaml", echo)
        self.cancel(withdrawn := talk.start("to Oslo", on_busy="steer"))
        self.wait_run(withdrawn, "canceled")
        gate.set()
        self.assertEqual((self.wait_run(run)["output"], talk.said("user")), ("re: late-1", ["Book."]))

    @for_each(KINDS)
    def test_a_joined_run_fails_with_its_turn_and_retries_it(self, kind):
        talk, gate, run = self.busy(kind, [BROKEN], ["Booked."])
        joined = talk.start("to Oslo", on_busy="steer")
        gate.set()
        self.assertEqual(
            self.wait_run(joined, "failed")["error"]["code"], self.wait_run(run, "failed")["error"]["code"]
        )
        retried = self.wait_run(self.retry(joined))
        self.assertEqual((retried["forked_from"], retried["output"], talk.executed), (run, "Booked.", [("look", 1)]))
        expected = ["Book.", "to Oslo"]
        self.assertEqual((talk.model.requests[-1].contents("user"), talk.said("user")), (expected, expected))

    def test_joined_runs_keep_a_large_output_when_the_turn_is_deleted(self):
        talk, gate, run = self.busy("yaml", [answer := "word " * 30_000])
        joined = [talk.start(text, on_busy="steer") for text in ("two", "three")]
        gate.set()
        self.assertTrue(all(self.wait_run(each)["output"] == answer for each in (run, *joined)))
        self.request("DELETE", f"/v1/runs/{run}", status=204)
        self.assertTrue(all(self.wait_run(each)["output"] == answer for each in joined))

    @for_each(KINDS)
    def test_a_message_is_refused_while_a_question_is_open(self, kind):
        talk = self.talk(kind, [RISKY], echo)
        run = talk.ask(status="input_required")["id"]
        refused = self.post_run(talk.agent, {"input": "two", "session": talk.session, "on_busy": "steer"}, status=409)
        self.assertEqual(refused["run"]["id"], run)
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        self.assertEqual(self.wait_run(run)["output"], "re: risky-3")

    @for_each(WORKERS)
    def test_a_replay_has_the_message_once_and_in_its_place(self, kind):
        talk, gate, run = self.busy(kind, [look(2)], [self.gate()], ["Booked."])
        joined = talk.start("to Oslo", on_busy="steer")
        gate.set()
        before = talk.model.wait_requests(3)
        self.kill_worker(kind)
        self.need_worker(kind)
        self.assertEqual(self.wait_run(joined)["joined"], run)
        self.assertEqual(talk.model.requests[3].body["messages"], before.body["messages"])
        self.assertEqual(talk.said("user"), ["Book.", "to Oslo"])


class Rewinding(TalkCase):
    @for_each(KINDS)
    def test_an_answer_is_regenerated(self, kind):
        talk = self.talk(kind, ["Hello."], ["old"], ["later"], ["new"])
        _, old, _ = (talk.ask(text) for text in ("Hi.", "Name my shop.", "Why?"))
        ids = [each["id"] for each in talk.messages()]
        talk.rewind("Name my shop.")
        talk.ask("Name my shop.")
        kept = ["Hi.", "Hello.", "Name my shop."]
        self.assertEqual([each["content"] for each in talk.model.requests[-1].body["messages"]], kept)
        self.assertEqual([each["content"] for each in talk.messages()], [*kept, "new"])
        self.assertEqual([each["id"] for each in talk.messages() if each["id"] in ids], ids[:2])
        self.retry(old["id"], 409, **{"from": old["steps"][0]["key"]})

    @for_each(KINDS)
    def test_the_model_keeps_a_note_of_calls_that_were_once_or_approved(self, kind):
        talk = self.talk(kind, [pay(1), look(2)], [RISKY], ["Paid."])
        run = talk.ask("Pay.", "input_required")["id"]
        self.request("POST", f"/v1/runs/{run}/resume", {"input": True})
        self.wait_run(run)
        self.assertEqual([call["name"] for call in talk.rewind("Pay.")["tool_calls"]], ["pay", "look", "risky"])
        self.assertEqual(talk.messages(), [])
        for _ in range(2):
            text = text_of(talk.next_request())
            self.assertEqual([text.count(part) for part in ("pay-1", "risky-3", "look-2", "Pay.")], [1, 1, 0, 0])
            talk.rewind("next")

    def test_the_note_keeps_the_end_of_a_long_result(self):
        talk = self.talk("yaml", [pay(1)], ["Paid."])
        talk.results[1] = ["words " * 200 + "receipt-77"]
        talk.ask("Pay.")
        talk.rewind("Pay.")
        self.assertIn("receipt-77", text_of(talk.next_request()))

    def test_a_rejected_call_leaves_no_note(self):
        talk = self.talk("yaml", [RISKY], ["Not done."])
        run = talk.ask("Pay.", "input_required")["id"]
        self.request("POST", f"/v1/runs/{run}/resume", {"input": False})
        self.wait_run(run)
        talk.rewind("Pay.")
        self.assertEqual(talk.next_request().contents("user"), ["next"])

    def test_a_rewind_before_a_steering_message_keeps_the_start_of_its_turn(self):
        talk = self.talk("yaml", [look(1)], [pay(2)], ["Booked."])
        gate, run = talk.hold(1), talk.start("Book.")
        talk.wait_executed("look", 1)
        talk.start("to Oslo", on_busy="steer")
        gate.set()
        self.wait_run(run)
        self.assertEqual([call["name"] for call in talk.rewind("to Oslo")["tool_calls"]], ["pay"])
        self.assertEqual(talk.said("user"), ["Book."])
        request = talk.next_request()
        self.assertEqual(calls_in(request.body["messages"]), [("look", 1, "late-1")])
        self.assertIn("pay-2", text_of(request))
        self.assertNotRegex(text_of(request), "Oslo|Booked")

    def test_what_a_rewind_refuses(self):
        talk = self.talk("yaml", ["Hello."], [pay(1)], [BROKEN], [gate := self.gate(), "late"])
        talk.ask("Hi.")
        failed, running = talk.ask("Pay.", "failed")["id"], talk.start()
        talk.model.wait_requests(4)
        talk.rewind("Hi.", 409)
        self.request("DELETE", f"{talk.path}?runs=true", status=409)
        gate.set()
        self.wait_run(running)
        talk.rewind("Hello.", 400)
        removed = talk.messages()[2]["id"]
        talk.rewind("Pay.")
        for body, status in (({"before": removed}, 404), ({"before": "nothing"}, 404), ({}, 400)):
            self.request("POST", f"{talk.path}/rewind", body, status=status)
        self.retry(failed, 409)
        self.assertEqual(talk.said("user"), ["Hi."])

    def remembering(self):
        semantic = {"embeddings": self.embeddings(), "similarity_threshold": 0.1}
        return self.talk("yaml", ["Noted."], memory={"semantic": semantic, "episodic": {"scope": "agent"}})

    def memories(self, talk):
        """The semantic ones, the session's episodes and the user's."""
        queries = ("semantic?query=my+code", f"episodic?session={talk.session}", "episodic?limit=20")
        return [json.dumps(self.get(f"/v1/memory/{talk.agent}/{query}&user=ann")) for query in queries]

    def test_a_rewind_removes_the_memories_of_its_runs(self):
        talk = self.remembering()
        for text in ("my name is nougat", "my code is marzipan"):
            talk.ask(text, user="ann")
        self.assertEqual(["marzipan" in each for each in self.memories(talk)], [True] * 3)
        talk.rewind("my code is marzipan")
        self.assertEqual([("nougat" in each, "marzipan" in each) for each in self.memories(talk)], [(True, False)] * 3)
        self.assertNotIn("marzipan", text_of(talk.next_request("what is my code", user="ann")))

    def test_a_deletion_with_runs_leaves_nothing_to_find(self):
        talk = self.remembering()
        other = self.ask(talk.agent, "my name is nougat", session="other", user="ann")["id"]
        run = talk.ask("my code is praline", user="ann")["id"]
        self.runs("q=praline", 1)
        self.assertIn("?runs=false", self.request("DELETE", talk.path, status=400)["error"]["hint"])
        for path in f"/v1/runs/{run}", talk.path:
            self.get(path)
        self.request("DELETE", f"{talk.path}?runs=true", status=204)
        self.assertEqual(self.get("/v1/runs?q=praline")["runs"], [])
        for path, status in ((f"/v1/runs/{run}", 404), (talk.path, 404), (f"/v1/runs/{other}", 200)):
            self.get(path, status=status)
        self.assertNotIn("praline", "".join(self.memories(talk)) + json.dumps(self.get("/v1/sessions")))
        self.assertIn("nougat", self.memories(talk)[0])


if __name__ == "__main__":
    unittest.main()
