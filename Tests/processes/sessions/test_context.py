"""Requests stay within the model's context, `recall` finds what they leave out, and caches can reuse them."""

import itertools
import json
import re
import unittest
from urllib.parse import quote

from conversation_support import (
    BROKEN,
    KINDS,
    WORKERS,
    TalkCase,
    calls_in,
    for_each,
    look,
    page,
    pay,
    text_of,
    tokens,
    tool_names,
)
from scripted import Call, Status, echo

WINDOW = 4000
ROUNDS = 16
GIVEN = {"context_tokens": WINDOW}


def recall(**arguments):
    return Call("recall", arguments)


def extends(later, earlier):
    return later.body["messages"][: len(earlier.body["messages"])] == earlier.body["messages"]


def breaks(requests):
    """How many requests do not begin with the one before."""
    return sum(not extends(later, earlier) for earlier, later in itertools.pairwise(requests))


class ContextCase(TalkCase):
    def reader(self, kind, *replies, primary=GIVEN, **spec):
        """Its model pays, reads pages that fill its window twice, and then gives these replies."""
        reads = [[look(order)] for order in range(1, ROUNDS + 1)]
        talk = self.talk(kind, [pay(0)], *reads, *replies, window=WINDOW, primary=primary, **spec)
        talk.results = {order: [page(order)] for order in range(1, 100)}
        return talk


class Cuts(ContextCase):
    @for_each(KINDS)
    def test_a_given_window_is_never_exceeded(self, kind):
        talk = self.reader(kind, ["Read."])
        self.assertEqual(talk.ask("Read the report.")["output"], "Read.")
        model, last = talk.model, talk.model.requests[-1]
        self.assertEqual((model.refused, len(talk.executed)), ([], ROUNDS + 1))
        self.assertIn(breaks(model.requests), range(2, 7))
        self.assertEqual(breaks(model.requests), len(model.summaries))
        self.assertGreater(max(tokens(request.headers) for request in model.requests), WINDOW * 0.6)
        for request in model.requests:
            self.assertIn("Read the report.", request.contents("user"))
        self.assertEqual(calls_in(last.body["messages"])[-1], ("look", ROUNDS, page(ROUNDS)))
        self.assertIn(f"summary-{len(model.summaries)}", text_of(last))
        self.assertIn("pay-0", text_of(last))
        self.assertIn("summary-1", text_of(model.summaries[1]))
        self.assertEqual([tool_names(request) for request in model.summaries], [[]] * len(model.summaries))
        kept = [call for call in calls_in(talk.messages()) if call[0] == "look"]
        self.assertTrue(kept == [("look", order, page(order)) for order in range(1, ROUNDS + 1)])

    @for_each(KINDS)
    def test_a_window_is_learned_from_a_refusal_and_remembered(self, kind):
        talk = self.reader(kind, ["Read."], primary=None)
        talk.ask()
        self.assertIn(refused := len(talk.model.refused), (1, 2))
        talk.model.will(*[[look(order)] for order in range(20, 28)], ["Read."])
        talk.ask()
        self.assertEqual(len(talk.model.refused), refused)

    def test_413_and_a_limit_of_tokens_are_overflows_too(self):
        message = f"Request too large for scripted on tokens per min (TPM): Limit {WINDOW}, Requested {WINDOW + 300}."
        limited = Status(429, {"error": {"message": message, "type": "tokens", "code": "rate_limit_exceeded"}})
        for refusal in (Status(413, "<h1>Request Entity Too Large</h1>"), limited):
            with self.subTest(refusal.code):
                talk = self.reader("yaml", ["Read."], primary={"wait": "0s"})
                talk.model.overflow = refusal
                talk.ask()
                self.assertIn(len(talk.model.refused), (1, 2))

    def test_long_arguments_are_cut_too(self):
        edits = [[look(order, note="x" * 1500)] for order in range(24)]
        talk = self.talk("yaml", *edits, ["Done."], window=WINDOW)
        self.assertEqual((talk.ask()["output"], len(talk.executed)), ("Done.", 24))

    @for_each(KINDS)
    def test_the_next_turn_has_the_cut_and_the_question_and_answer_of_a_long_one(self, kind):
        talk = self.reader(kind, ["The total is 4711."])
        talk.ask("Sum the sales, in cents.")
        count = len(talk.model.summaries)
        request = talk.next_request()
        self.assertIn("Sum the sales, in cents.", request.contents("user"))
        self.assertIn("The total is 4711.", request.contents("assistant"))
        self.assertIn("pay-0", text_of(request))
        self.assertLessEqual(len(talk.model.summaries), count + 1)
        self.assertIn(f"summary-{len(talk.model.summaries)}", text_of(request))

    def test_a_cut_keeps_the_system_prompt_and_a_steering_message(self):
        talk = self.reader("yaml", ["Read."], prompts={"system": "Be brief."})
        gate, run = talk.hold(1), talk.start("Read.")
        talk.wait_executed("look", 1)
        talk.start("Only the totals.", on_busy="steer")
        gate.set()
        self.wait_run(run)
        last = talk.model.requests[-1]
        self.assertEqual(last.body["messages"][0], {"role": "system", "content": "Be brief."})
        task, correction = last.contents("user")[-2:]
        self.assertEqual(task, "Read.")
        self.assertRegex(correction, r"^Only the totals\.\n\n\[This message is not new")
        fresh = next(request for request in talk.model.requests if "Only the totals." in text_of(request))
        self.assertEqual(fresh.contents("user")[-1], "Only the totals.")
        self.assertEqual(breaks(talk.model.requests), len(talk.model.summaries))
        for request in talk.model.summaries:
            self.assertRegex(text_of(request), r"working on: Read\..*added: Only the totals\..*Done:.*Learned:.*Left:")

    def test_a_summary_grows_with_the_window(self):
        words = []
        for window in (WINDOW, 10 * WINDOW):
            reads = [[look(order)] for order in range(10)]
            talk = self.talk("yaml", *reads, ["Read."], primary={"context_tokens": window})
            talk.results = {order: [page(order, window * 2 // 5)] for order in range(10)}
            talk.ask()
            words.append(int(re.search(r"at most (\d+) words", text_of(talk.model.summaries[0]))[1]))
        self.assertGreater(words[1], 8 * words[0])

    @for_each(KINDS)
    def test_a_retry_computes_no_cut_again(self, kind):
        talk = self.reader(kind, [BROKEN], ["Read."])
        failed, count = talk.ask(status="failed"), len(talk.model.summaries)
        self.wait_run(self.retry(failed["id"]))
        self.assertEqual(len(talk.model.summaries), count)
        self.assertEqual(talk.model.requests[-1].body["messages"], talk.model.requests[-2].body["messages"])

    def test_a_run_goes_on_without_summaries(self):
        for name, reply in (("failing", BROKEN), ("empty", " ")):
            with self.subTest(name):
                talk = self.reader("yaml", [recall(query="code of 1 is")], echo)
                talk.model.summarize = lambda _, model=talk.model, reply=reply: [
                    reply if model.summaries[1:] else "first"
                ]
                self.assertIn("K7919Z", talk.ask()["output"])
                self.assertGreater(len(talk.model.summaries), 1)
                self.assertRegex(text_of(talk.model.requests[-1]), "first.*pay-0")

    def test_a_message_that_cannot_fit_fails_alone(self):
        talk = self.talk("yaml", ["Noted."], window=WINDOW)
        talk.ask("I am Ann.")
        self.assertEqual(talk.ask("word " * WINDOW, "failed")["error"]["code"], "model_context_length")
        self.assertLessEqual(len(talk.model.refused), 3)
        self.assertEqual(talk.next_request().contents("user"), ["I am Ann.", "next"])

    def test_a_rewind_removes_the_summaries_of_what_it_removes(self):
        talk = self.reader("yaml", ["Read."])
        script = talk.model.replies
        talk.next_request("I am Ann.")
        talk.model.will(*script)
        talk.ask("Read.")
        talk.rewind("Read.")
        request = talk.next_request()
        self.assertIn("I am Ann.", request.contents("user"))
        self.assertNotRegex(text_of(request), "summary-|page ")

    @for_each(WORKERS)
    def test_an_invoker_reads_no_result_of_a_worker_in_a_cut_or_a_recall(self, kind):
        talk, key = self.reader(kind, [recall(query="code of 1 is")], ["Read."]), self.key()
        run = self.run_as(key, talk.agent, session=talk.session)
        steps = [step["key"] for step in run["steps"] if step["kind"] in ("cut", "recall")]
        self.assertGreater(len(steps), 2)
        paths = [talk.path, *(f"/v1/runs/{run['id']}/steps/{quote(step, safe='')}" for step in steps)]
        for path in paths:
            self.assertNotRegex(self.fetch(key, "GET", path).body.decode(), "lorem|pay-0|summary-")


class Recall(ContextCase):
    @for_each(KINDS)
    def test_it_finds_a_result_that_was_cut_also_in_a_later_turn(self, kind):
        talk = self.reader(kind, [recall(query="code of 1 is"), look(100)], ["Read."])
        talk.ask()
        first, *_, last = talk.model.requests
        self.assertEqual(tool_names(last), [*tool_names(first), "recall"])
        found, other = last.contents("tool")[-2:]
        self.assertIn("lorem ipsum the code of 1 is K7919Z lorem ipsum", found)
        self.assertEqual(other, "look-100")
        talk.model.will([recall(query="code of 2 is")], echo)
        self.assertIn("K15838Z", talk.ask()["output"])
        self.assertNotIn("recall", [tool for tool, _ in talk.executed])

    @for_each(KINDS)
    def test_it_searches_and_reads_a_result_that_is_too_large(self, kind):
        whole = page(1, 40_000)

        def read_match(request):
            id, offset = re.search(r"id (\S+), offset (\d+)", request.contents("tool")[-1]).groups()
            return [recall(id=id, offset=int(offset))]

        def read_end(request):
            id = next(each["tool_call_id"] for each in request.body["messages"] if each["role"] == "tool")
            return [recall(id=id, offset=len(whole) - 30)]

        replies = [look(1)], [recall(query="CODE of 1")], read_match, read_end, ["Read."]
        talk = self.talk(kind, *replies, window=WINDOW, primary=GIVEN)
        talk.results[1] = [whole]
        talk.ask()
        shown, found, read, end = (request.contents("tool")[-1] for request in talk.model.requests[1:])
        self.assertRegex(shown, r"(?s)^page 1: .*recall")
        self.assertEqual(["K7919Z" in text for text in (shown, found, read)], [False, True, True])
        self.assertIn(read[:500], whole)
        self.assertTrue(end.startswith(whole[-30:]), end)
        self.assertEqual(talk.model.refused, [])

    def test_wrong_arguments_go_back_to_the_model(self):
        wrong = [recall(), recall(id="nothing"), recall(id="c0", offset=-1), Call("recall", "[1]")]
        talk = self.talk("yaml", [look(1)], [*wrong, recall(query="zebra")], ["Read."], primary=GIVEN)
        talk.results[1] = [page(1, 40_000)]
        talk.ask()
        results = talk.model.requests[-1].contents("tool")[1:]
        self.assertEqual([result.startswith("Error") for result in results], [True] * 4 + [False], results)

    def test_it_is_offered_only_if_it_is_permitted(self):
        for permissions, expected in (
            ({"denied_actions": ["recall"]}, ["pay", "look", "risky"]),
            ({"allowed_actions": ["look"]}, ["look"]),
            ({"allowed_actions": ["look", "recall"]}, ["look", "recall"]),
        ):
            with self.subTest(permissions):
                replies = [look(1)], [recall(query="code of 1")], echo
                talk = self.talk("yaml", *replies, primary=GIVEN, permissions=permissions)
                talk.results[1] = [page(1, 40_000)]
                self.assertEqual("K7919Z" in talk.ask()["output"], "recall" in expected)
                self.assertEqual(tool_names(talk.model.requests[1]), expected)
                self.assertEqual("recall" in text_of(talk.model.requests[1]), "recall" in expected)

    def test_an_agents_own_tool_keeps_the_name(self):
        hook = self.webhook([page(1, 40_000)], ["its own"])
        tools = [{"name": "recall", "type": "webhook", "url": hook.url}]
        talk = self.talk("yaml", [recall(query="a")], [recall(query="code")], echo, primary=GIVEN, tools=tools)
        self.assertEqual((talk.ask()["output"], tool_names(talk.model.requests[-1])), ("re: its own", ["recall"]))

    def test_a_session_without_tools_is_cut_and_gets_none(self):
        talk = self.talk("yaml", ["word " * 400], window=WINDOW, primary=GIVEN, tools=[])
        for number in range(10):
            talk.ask(f"Question {number}")
        last = talk.model.requests[-1]
        self.assertEqual((tool_names(last), talk.model.refused), ([], []))
        self.assertIn("summary-", text_of(last))
        self.assertNotIn("recall", text_of(last))

    def test_it_finds_nothing_that_the_model_could_not_have_seen(self):
        memory, rules = {"conversational": {"max_turns": 4}}, {"input": [{"type": "pii_detection"}]}
        talk = self.talk("yaml", ["Noted."], primary=GIVEN, memory=memory, guardrails=rules)
        self.ask(talk.agent, "secret of another", session="other")
        for text in ("secret beyond the window", "hello", "secret a@b.org", "secret that is rewound"):
            talk.ask(text)
        talk.rewind("secret that is rewound")
        talk.results[1] = [page(1, 40_000).replace("code", "secret")]
        talk.model.will([look(1)], [recall(query="secret"), recall(query="a@b"), recall(id="0.0")], ["Read."])
        talk.ask()
        self.assertIn("K7919Z", text_of(talk.model.requests[-1]))
        self.assertNotRegex(text_of(talk.model.requests[-1]), "another|beyond|b.org|rewound")


class Strategies(ContextCase):
    def test_an_empty_summary_erases_nothing(self):
        talk = self.talk("yaml", ["Noted."], memory={"conversational": {"strategy": "summary"}})

        def summarize(request):
            # An empty answer is requested twice.
            if len(talk.model.summaries) in (2, 3):
                return [""]
            return ["No peanuts." if "peanuts" in text_of(request) else "They talked."]

        talk.model.summarize = summarize
        for text in ["I am allergic to peanuts.", *(f"Question {number}" for number in range(15))]:
            talk.ask(text)
        self.assertGreater(len(talk.model.summaries), 3)
        self.assertEqual(["peanuts" in text_of(request) for request in talk.model.requests], [True] * 16)

    def test_the_request_for_a_summary_fits(self):
        def reply(request):
            return ["The answer."] if request.body["messages"][-1]["role"] == "tool" else [look(1), look(2)]

        talk = self.talk("yaml", reply, window=WINDOW, memory={"conversational": {"strategy": "summary"}})
        talk.results = {order: [page(order, 3000)] for order in (1, 2)}
        for number in range(10):
            talk.ask(f"Question {number}")
        self.assertLessEqual(len(talk.model.refused), 3)
        self.assertIn("summary-", text_of(talk.model.requests[-1]))

    @for_each(("yaml", "python"))
    def test_the_default_window_moves_in_blocks(self, kind):
        least = 25 if kind == "yaml" else 50
        talk = self.talk(kind, ["Noted."])
        for number in range(least * 8 // 5 + 2):
            talk.ask(f"Question {number}")
        requests = talk.model.requests
        self.assertEqual((breaks(requests), talk.model.summaries), (1, []))
        self.assertNotIn("Question 0", requests[-1].contents("user"))
        for number, request in enumerate(requests):
            self.assertIn(f"Question {max(0, number - least)}", request.contents("user"))

    def test_recall_finds_what_has_left_the_default_window(self):
        """The node has never learned the size of this model's context."""
        talk = self.talk("yaml", [look(1)], ["Noted."])
        talk.results[1] = [page(1)]
        while not talk.model.requests or "recall" not in tool_names(talk.model.requests[-1]):
            self.assertLess(len(talk.model.requests), 50)
            talk.ask()
        talk.model.will([recall(query="code of 1 is")], echo)
        self.assertIn("K7919Z", talk.ask()["output"])

    def test_max_turns_is_exact(self):
        talk = self.talk("yaml", ["Noted."], memory={"conversational": {"max_turns": 4}})
        for number in range(6):
            expected = [str(each) for each in range(max(0, number - 2), number + 1)]
            self.assertEqual(talk.next_request(str(number)).contents("user"), expected)


class Effects(ContextCase):
    def test_no_window_hides_one(self):
        for memory in (
            {"max_turns": 2},
            {"strategy": "token_budget", "max_tokens": 20},
            {"strategy": "token_budget", "max_tokens": 20, "max_turns": 4},
            {"strategy": "summary", "keep_turns": 1, "summarize_after": 2},
        ):
            with self.subTest(memory):
                replies = [pay(1), look(2)], [BROKEN], [pay(3)], ["Paid."]
                talk = self.talk("yaml", *replies, memory={"conversational": memory})
                talk.results = {order: [f"receipt-{order} " + "item " * 2000] for order in (1, 3)}
                talk.ask(status="failed")
                talk.ask()
                for _ in range(5):
                    text = text_of(talk.next_request())
                    self.assertEqual([text.count(f"receipt-{order}") for order in (1, 3)], [1, 1])
                self.assertEqual("look-2" in text, memory.get("strategy") == "summary")

    def test_a_workers_window_hides_none(self):
        talk = self.talk("python_forgetful", [pay(1)], ["Paid."])
        talk.ask("Pay.")
        *_, last = (talk.next_request() for _ in range(4))
        self.assertNotIn("Pay.", last.contents("user"))
        self.assertEqual(text_of(last).count("pay-1"), 1)

    def test_a_window_keeps_what_a_failed_sub_agent_has_done(self):
        child = self.talk("yaml", [pay(1)], [BROKEN])
        tools = [{"name": "delegate", "type": "agent", "agent": child.agent}]
        memory = {"conversational": {"max_turns": 2}}
        talk = self.talk("yaml", [Call("delegate", {"query": "Refund."})], ["Sorry."], tools=tools, memory=memory)
        talk.ask("Refund it.")
        *_, last = (talk.next_request() for _ in range(3))
        self.assertNotIn("Refund it.", last.contents("user"))
        self.assertEqual(text_of(last).count("pay-1"), 1)

    def test_a_window_lists_one_once_after_a_cut_and_a_rewind(self):
        talk = self.reader("yaml", ["Read."], memory={"conversational": {"max_turns": 4}})
        talk.ask()
        for text in "abcd":
            self.assertEqual(text_of(talk.next_request(text)).count("pay-0"), 1)
        talk.rewind("c")
        self.assertEqual(text_of(talk.next_request()).count("pay-0"), 1)

    def test_a_full_index_accounts_for_each(self):
        payments = [[pay(order) for order in range(first, first + 10)] for first in range(0, 80, 10)]
        talk = self.talk("yaml", *payments, ["Paid."], window=WINDOW, primary=GIVEN)
        talk.results = {order: [page(order, 300)] for order in range(80)}
        talk.ask()
        request = talk.next_request()
        note = request.contents("user")[0]
        counted = int(re.search(r"- pay (\d+) earlier call", note)[1])
        listed = [int(order) for order in re.findall(r'- pay {"order": (\d+)}', note)]
        shown = [order for _, order, _ in calls_in(request.body["messages"])]
        self.assertEqual(listed + shown, list(range(counted, 80)))
        self.assertGreater(len(listed), 10)


class RepeatedCalls(ContextCase):
    @for_each(KINDS)
    def test_the_model_is_told_and_the_run_warns(self, kind):
        talk = self.talk(kind, *[[look(1)]] * 4, ["Stuck."])
        (warning,) = talk.ask()["warnings"]
        self.assertIn("keeps calling 'look'", warning["message"])
        results = talk.next_request().contents("tool")
        self.assertEqual([re.findall(r"call (\d) times", result) for result in results], [[], [], ["3"], ["4"]])
        self.assertEqual(breaks(talk.model.requests), 0)
        self.assertEqual(calls_in(talk.messages()), [("look", 1, "look-1")] * 4)

    def test_two_calls_in_turn_are_a_repetition_too(self):
        talk = self.talk("yaml", *[[look(1)], [look(2)]] * 3, ["Stuck."])
        talk.ask()
        self.assertIn("3 times", talk.model.requests[-1].contents("tool")[-1])

    def test_progress_is_no_repetition(self):
        talk = self.talk("yaml", *[[look(order)] for order in (1, 2, 1, 3, 1, 4, 1)], ["Done."])
        self.assertFalse(talk.ask().get("warnings"))
        for _ in range(3):
            talk.model.will([look(1)], ["Done."])
            self.assertFalse(talk.ask().get("warnings"))
        talk.model.will(*[[look(5)]] * 4, ["Done."])
        talk.execute = lambda *_: [f"{len(talk.model.requests)}% done"]
        self.assertFalse(talk.ask().get("warnings"))
        self.assertNotIn("times", text_of(talk.model.requests[-1]))


class RecalledMemory(ContextCase):
    def remembering(self, system="Be brief."):
        self.ingest(pipeline := self.pipeline(), "frogs.md", "frogs eat flies")
        semantic = {"embeddings": self.embeddings(), "similarity_threshold": 0.1, "scope": "agent"}
        memory = {"episodic": {}, "semantic": semantic}
        return self.talk(
            "yaml", ["Noted."], prompts={"system": system}, memory=memory, knowledge={"pipeline": pipeline}
        )

    def test_it_follows_the_history_and_is_not_stored(self):
        talk = self.remembering()
        self.ask(talk.agent, "my frogs are green", session="earlier")
        texts = ["frogs one", "frogs two", "frogs three"]
        *_, second, third = (talk.next_request(text).body["messages"] for text in texts)
        self.assertEqual([each["content"] for each in third[:5]], ["Be brief.", texts[0], "fine", texts[1], "fine"])
        self.assertEqual(second[:3], third[:3])
        for part in ("my frogs are green", "frogs eat flies", "frogs two", "frogs three"):
            self.assertIn(part, json.dumps(third[5:]))
        self.assertEqual(talk.said("user"), texts)

    def test_a_template_may_place_it(self):
        request = self.remembering("Use {{ knowledge }}").next_request("frogs")
        self.assertIn("frogs eat flies", request.contents("system")[0])
        self.assertEqual(request.contents("user"), ["frogs"])

    def test_an_invoker_does_not_read_it_in_a_request(self):
        talk, key = self.remembering(), self.key()
        run = self.run_as(key, talk.agent, "what do frogs like", session="s")
        path = f"/v1/runs/{run['id']}/steps/model%230"
        self.assertIn("frogs eat flies", json.dumps(self.get(path)["input"]))
        shown = json.dumps(self.fetch(key, "GET", path).json)
        self.assertIn("what do frogs like", shown)
        self.assertNotRegex(shown, "flies|Be brief")

    def test_the_start_that_anthropic_caches_stays_the_same(self):
        answer = {"type": "message", "content": [{"type": "text", "text": "Noted."}], "stop_reason": "end_turn"}
        model, system = self.webhook([Status(200, answer)]), "Be kind and brief. " * 1500
        primary = {"provider": "anthropic", "endpoint": model.url}
        agent = self.agent(model, primary=primary, prompts={"system": system}, memory={"episodic": {}})
        for text in ("one", "two", "three"):
            self.ask(agent, text, session="s")
        first, *later = (request.body["system"] for request in model.requests)
        self.assertIn("cache_control", first[-1])
        self.assertEqual(later, [first] * 2)


if __name__ == "__main__":
    unittest.main()
