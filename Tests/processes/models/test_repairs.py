"""A request that a provider refuses is sent again without the part at fault, and later requests leave that part out."""

import base64
import hashlib
import json
import unittest

from conversation_support import BROKEN, KINDS, TalkCase, calls_in, for_each, look, page, pay, text_of
from document_support import PNG
from provider_replies import refusal
from scripted import Call, Status

BAD = "a forbidden text"
FILTERED = refusal("The prompt was filtered.", code="content_filter")
CLAUDE = {"provider": "anthropic"}


def messages_of(run):
    return [warning["message"] for warning in run.get("warnings") or []]


def results_of(request):
    """The result of each order, or None if it is left out."""
    calls = calls_in(request.body["messages"])
    return {order: None if "is left out" in result else result for _, order, result in calls}


def claude_says(*blocks):
    stop = "tool_use" if blocks[-1]["type"] == "tool_use" else "end_turn"
    return [Status(200, {"type": "message", "content": blocks, "stop_reason": stop})]


class RepairCase(TalkCase):
    def refuse(self, talk, judge=lambda request: BAD in text_of(request) and FILTERED):
        """The model refuses a request with what `judge` returns for it. Returns the list of the refused requests."""
        refused, accept = [], talk.model.reply_to

        def reply_to(request):
            if answer := judge(request):
                refused.append(request)
            return answer or accept(request)

        talk.model.reply_to = reply_to
        return refused


class Content(RepairCase):
    @for_each(KINDS)
    def test_a_filtered_result_costs_only_itself_and_one_refusal(self, kind):
        talk = self.talk(kind, [look(1)], [look(2)], [look(3)], ["Read."])
        talk.results[2], refused = [BAD], self.refuse(talk)
        (warning,) = messages_of(talk.ask())
        self.assertRegex(warning, "model_content_filtered.*a result of")
        for request in talk.model.requests[-1], talk.next_request(), talk.next_request():
            self.assertEqual(results_of(request), {1: "look-1", 2: None, 3: "look-3"})
        self.assertEqual(len(refused), 1)
        self.assertIn(("look", 2, BAD), calls_in(talk.messages()))

    def test_a_wrong_guess_among_parallel_results_is_taken_back(self):
        talk = self.talk("yaml", [look(1), look(2)], ["Read."])
        talk.results, refused = {1: [page(1)], 2: [BAD]}, self.refuse(talk)
        talk.ask()
        self.assertEqual((results_of(talk.next_request()), len(refused)), ({1: page(1), 2: None}, 2))

    def test_a_refusal_that_names_a_message_needs_no_guess(self):
        def judge(request):
            places = [index for index, each in enumerate(request.body["messages"]) if each["content"] == BAD]
            return places and refusal("Invalid value.", param=f"messages[{places[0]}].content")

        talk = self.talk("yaml", [look(order) for order in range(1, 6)], ["Read."])
        talk.results[4], refused = [BAD], self.refuse(talk, judge)
        talk.ask()
        left_out = [order for order, result in results_of(talk.next_request()).items() if result is None]
        self.assertEqual((left_out, len(refused)), ([4], 1))

    @for_each(KINDS)
    def test_refused_arguments_cost_only_their_call(self, kind):
        talk = self.talk(kind, [look(1)], [look(2, note=BAD)], ["Read."])
        refused = self.refuse(talk)
        talk.ask()
        self.assertEqual((results_of(talk.next_request()), len(refused)), ({1: "look-1", None: None}, 2))

    def test_an_effect_stays_known_without_its_refused_arguments(self):
        talk = self.talk("yaml", [Call("pay", {"order": 7, "note": BAD})], ["Paid."])
        self.refuse(talk)
        talk.ask()
        ((tool, order, result),) = talk.known_calls()
        self.assertEqual((tool, order, "may have taken effect" in result), ("pay", 7, True))

    def test_the_last_repair_leaves_out_all_results_but_those_of_effects(self):
        talk = self.talk("yaml", [pay(1), look(2)], [look(3), look(4)], ["Read."])
        talk.results, refused = {3: [BAD], 4: [BAD]}, self.refuse(talk)
        talk.ask()
        results = [result for _, _, result in talk.known_calls()]
        self.assertEqual((results[0], ["is left out" in each for each in results[1:]]), ("pay-1", [True] * 3))
        self.assertEqual(len(refused), 3)

    def test_a_refused_answer_of_an_earlier_run_is_left_out(self):
        talk = self.talk("yaml", [look(1)], [BAD])
        refused = self.refuse(talk)
        talk.ask()
        self.assertEqual([results_of(talk.next_request()) for _ in range(2)], [{1: "look-1"}] * 2)
        self.assertEqual(len(refused), 1)

    def test_a_stricter_provider_can_take_over_a_session(self):
        talk = self.talk("yaml", [pay(1)], [BAD], ["Fine."])
        talk.results[1] = [BAD]
        for text in "Pay.", "Thanks.":
            talk.ask(text)
        refused = self.refuse(talk)
        request = talk.next_request()
        self.assertEqual(request.contents("user"), ["Pay.", "Thanks.", "next"])
        ((tool, order, result),) = calls_in(request.body["messages"])
        self.assertEqual((tool, order, "may have taken effect" in result), ("pay", 1, True))
        refused.clear()
        talk.next_request()
        self.assertEqual(refused, [])

    def test_the_users_own_message_fails_and_costs_nothing(self):
        talk = self.talk("yaml", [look(1)], ["Read."])
        refused = self.refuse(talk)
        talk.ask()
        run = talk.ask(BAD, "failed")
        self.assertEqual((run["error"]["code"], messages_of(run)), ("model_content_filtered", []))
        self.assertLessEqual(len(refused), 4)
        self.assertNotIn("left out", text_of(talk.next_request()))

    def test_a_cut_does_not_bring_a_refused_result_back(self):
        reads = [[look(order)] for order in range(16)]
        talk = self.talk("yaml", *reads, ["Read."], window=4000, primary={"context_tokens": 4000})
        talk.results = {order: [page(order) if order else BAD] for order in range(16)}
        refused = self.refuse(talk)
        talk.ask()
        self.assertIn("summary-", text_of(talk.next_request()))
        self.assertEqual(len(refused), 1)

    @for_each(KINDS)
    def test_a_retry_keeps_a_repair(self, kind):
        talk = self.talk(kind, [look(1)], [look(2)], [BROKEN], ["Read."])
        talk.results[1], refused = [BAD], self.refuse(talk)
        self.wait_run(self.retry(talk.ask(status="failed")["id"]))
        self.assertEqual((results_of(talk.next_request()), len(refused)), ({1: None, 2: "look-2"}, 1))

    def test_a_name_that_no_provider_takes_is_rewritten_in_the_request(self):
        names = ["functions.look<|channel|>é", "x" * 80]
        talk = self.talk("yaml", [Call(name, {}) for name in names], ["Sorry."])
        talk.ask()
        self.assertEqual([call[0] for call in talk.known_calls()], ["functions_look__channel___", "x" * 64])
        self.assertEqual([call[0] for call in calls_in(talk.messages())], names)

    def test_a_blank_result_is_filled_for_a_server_that_refuses_it(self):
        def judge(request):
            return " " in request.contents("tool") and refusal("text content blocks must contain non-whitespace text")

        talk = self.talk("yaml", [look(1)], [look(2)], ["Read."])
        talk.results, refused = {1: [" "], 2: [" "]}, self.refuse(talk, judge)
        talk.ask()
        self.assertEqual((talk.next_request().contents("tool"), len(refused)), (["(empty)"] * 2, 1))


class UnknownCause(RepairCase):
    def judge(self, request):
        return BAD in text_of(request) and [BROKEN]

    @for_each(KINDS)
    def test_the_run_fails_and_the_next_one_is_repaired(self, kind):
        talk = self.talk(kind, [look(1)], [look(2)], ["Fine."])
        talk.results[2], refused = [BAD], self.refuse(talk, self.judge)
        self.assertIn("as planned", talk.ask(status="failed")["error"]["message"])
        self.assertEqual(len(refused), 1)
        self.assertEqual([results_of(talk.next_request()) for _ in range(2)], [{1: "look-1", 2: None}] * 2)
        self.assertEqual(len(refused), 2)

    def test_a_refused_answer_fails_one_run(self):
        talk = self.talk("yaml", [BAD])
        self.refuse(talk, self.judge)
        talk.ask()
        talk.ask(status="failed")
        self.assertIn("left out", talk.next_request().contents("assistant")[0])

    def test_repairs_that_do_not_work_are_not_kept(self):
        talk = self.talk("yaml", [look(1)], [BROKEN])
        for _ in range(2):
            run = talk.ask(status="failed")
            self.assertEqual((run["error"]["code"], messages_of(run)), ("model_request_rejected", []))
        self.assertIn(len(talk.model.requests) - 3, (1, 2, 3))
        self.assertEqual(results_of(talk.next_request()), {1: "look-1"})


class Anthropic(RepairCase):
    @staticmethod
    def image(name):
        return base64.b64encode(PNG + name.encode()).decode()

    def camera(self, *names):
        """An MCP server whose tool returns these images, one for each call."""
        images = [{"type": "image", "mimeType": "image/png", "data": self.image(name)} for name in names]

        def answer(request):
            result = {"protocolVersion": "2025-06-18", "capabilities": {"tools": {}}}
            if request.body["method"] == "tools/list":
                result = {"tools": [{"name": "screenshot", "inputSchema": {"type": "object"}}]}
            elif request.body["method"] == "tools/call":
                result = {"content": [images.pop(0)]}
            return [Status(200, {"jsonrpc": "2.0", "id": request.body.get("id"), "result": result})]

        return {"name": "camera", "type": "mcp_http", "url": self.webhook(answer).url}

    def looking(self, wording, *names, tools=()):
        """An agent that takes these screenshots, its model, and the requests that the model refuses for `tall`."""
        refused = []

        def answer(request):
            for place, message in enumerate(request.body["messages"]):
                if self.image("tall") in json.dumps(message):
                    refused.append(request)
                    return refusal(wording.format(place))
            if (count := text_of(request).count('"tool_use"')) < len(names):
                return claude_says({"type": "tool_use", "id": f"t{count}", "name": "screenshot", "input": {}})
            return claude_says({"type": "text", "text": "Done."})

        model = self.webhook(answer)
        return self.agent(model, primary=CLAUDE, tools=[self.camera(*names), *tools]), model, refused

    def test_one_bad_image_costs_no_other(self):
        for wording in (
            "messages.{}.content.0.tool_result.content.0.image.source.base64.data: image dimensions exceed 8000 pixels",
            "Could not process image",
        ):
            with self.subTest(wording):
                agent, model, refused = self.looking(wording, "first", "tall", "last")
                self.ask(agent, session="s", files=[{"name": "own.png", "data": self.image("own")}])
                self.ask(agent, session="s")
                for request in model.requests[-2:]:
                    seen = [name for name in ("own", "first", "tall", "last") if self.image(name) in text_of(request)]
                    self.assertEqual(seen, ["own", "first", "last"])
                self.assertEqual(len(refused), 1)

    def test_the_users_own_image_fails_the_run(self):
        agent, _, refused = self.looking("messages.{}.content.0.image.source.base64: image exceeds 5 MB maximum")
        run = self.ask(agent, status="failed", files=[{"name": "own.png", "data": self.image("tall")}])
        self.assertEqual((run["error"]["code"], len(refused)), ("model_unsupported_input", 1))

    def test_the_users_own_image_is_refused_once_if_a_workspace_has_it(self):
        agent, _, refused = self.looking("Could not process image", tools=[{"name": "workspace", "type": "builtin"}])
        self.ask(agent, session="s", files=[{"name": "own.png", "data": self.image("tall")}])
        self.assertEqual((messages_of(self.ask(agent, session="s")), len(refused)), ([], 1))

    def test_stale_thinking_is_refused_once_and_new_thinking_is_kept(self):
        refused = []

        def answer(request):
            signature = hashlib.sha256(json.dumps(request.body["system"]).encode()).hexdigest()
            blocks = [block for message in request.body["messages"] for block in message["content"]]
            if any(block.get("signature", signature) != signature for block in blocks):
                refused.append(request)
                return refusal(
                    "Invalid `signature` in `thinking` block. The block is bound to a different conversation."
                )
            thinking = {"type": "thinking", "thinking": "Hm.", "signature": signature}
            return claude_says(thinking, {"type": "text", "text": "Yes."})

        model = self.webhook(answer)
        agent = self.agent(model, primary=CLAUDE, prompts={"system": "Be brief."})
        self.ask(agent, session="s")
        self.agent(model, name=agent, primary=CLAUDE, prompts={"system": "Be kind."})
        warnings = [messages_of(self.ask(agent, session="s")) for _ in range(3)]
        self.assertEqual(([len(each) for each in warnings], len(refused)), ([1, 0, 0], 1))
        kinds = [blocks[0]["type"] for blocks in model.requests[-1].contents("assistant")]
        self.assertEqual(kinds, ["text", "thinking", "thinking"])


if __name__ == "__main__":
    unittest.main()
