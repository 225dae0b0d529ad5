"""What a run and its session keep of a model's reasoning, and what they say when a request lacked something."""

import json
import subprocess
import unittest

from agent_support import AgentCase, webhook_tool
from document_support import PNG_URL
from provider_replies import NEEDS_RESPONSES, SIGNATURE, chat, claude, completion, refusal, responses, stream
from scripted import CUT, Call, Request, Status
from support import PATIENCE

CLAUDE = {"provider": "anthropic"}


class Reasoning(AgentCase):
    def test_reasoning_is_an_event_and_returns_only_to_its_model(self) -> None:
        model = self.model(stream(claude(None)), stream(claude("shipped")))
        tools = [webhook_tool(self.webhook(["found"]))]
        agent = self.agent(model, primary={**CLAUDE, "price": {"input": 1e6, "output": 0}}, tools=tools)
        events = list(self.stream(f"/v1/agents/{agent}/run", {"input": "Where is 7?", "session": "s"}))
        self.assertIn(("reasoning", "Let me see."), [(event.name, event.data) for event in events])
        self.assertEqual([event.data for event in events if event.name == "chunk"], ["shipped"])
        tokens = {"tokens_in": 2180, "tokens_cached": 2000, "tokens_cache_write": 160, "tokens_reasoning": 30}
        self.assertEqual(events[-1].data["usage"], {**tokens, "tokens_out": 40, "cost": 20 + 200 + 200})

        self.ask(agent, "And now?", session="s")
        thinking = {"type": "thinking", "thinking": "Let me see.", "signature": SIGNATURE}
        self.assertEqual([blocks[0] for blocks in model.requests[2].contents("assistant")], [thinking] * 2)
        self.assertNotIn("Let me see", json.dumps(self.get(f"/v1/agents/{agent}/sessions/s")))

        other = self.model(stream(claude("yes")))
        self.agent(other, name=agent, primary=CLAUDE, tools=tools)
        self.ask(agent, "Really?", session="s")
        self.assertEqual(len(other.requests[0].contents("assistant")), 3)
        self.assertNotIn(SIGNATURE, json.dumps(other.requests[0].body))

    def test_output_rules_hide_the_reasoning(self) -> None:
        rules = {"output": [{"type": "pii_detection"}]}
        agent = self.agent(self.model(["<think>It is ann@example.com.</think>", "Ask Ann."]), guardrails=rules)
        events = list(self.stream(f"/v1/agents/{agent}/run", {"input": "Who?"}))
        self.assertEqual(events[-1].data["output"], "Ask Ann.")
        self.assertNotIn("example.com", json.dumps([event.data for event in events]))

    def test_a_closing_tag_is_reasoning_only_where_a_template_puts_it(self) -> None:
        mentions = ["It ends with</think>, always.", "It ends with\n</think> and a line.", "```\na\n</think>\n```"]
        thought, cut = ["Hm.\n</think>\n\nYes."], stream(completion({"content": "It is"}, finish="length"))
        agent = self.agent(self.model(*([text] for text in mentions), thought, thought, cut), partial_answers=True)
        self.assertEqual([self.ask(agent)["output"] for _ in mentions], mentions)
        self.assertEqual(self.ask(agent, "Write </think> on a line.")["output"], thought[0])
        run = self.ask(agent)
        self.assertEqual(run["output"], "Yes.")
        self.assertIn("taken as reasoning", run["steps"][0]["warnings"][0])
        self.assertEqual(self.ask(agent)["output"], "It is")

    def test_an_error_is_about_the_files_only_if_it_says_so(self) -> None:
        for status, message, code in [
            (500, "too many open files", "model_provider_unavailable"),
            (500, "cannot write the image to the cache", "model_provider_unavailable"),
            (400, "unknown revision; see the documentation", "model_request_rejected"),
            (500, "image input is not supported", "model_unsupported_input"),
            (400, "Files are not allowed", "model_unsupported_input"),
        ]:
            agent = self.agent(self.model([Status(status, {"error": message})]), primary={"max_retries": 0})
            self.assertEqual(self.ask(agent, status="failed", files=[{"data": PNG_URL}])["error"]["code"], code)

    def test_ollama_s_chat_completions_are_left_for_its_own_api(self) -> None:
        dropped = stream([{**event, "system_fingerprint": "fp_ollama"} for event in chat("What question?")])
        native = [Status(200, {"message": {"content": "Shipped."}, "done": True})]
        overflow = [Status(400, {"error": "the input length exceeds the context length"})]
        model = self.model(dropped, native, overflow)
        agent = self.agent(model, primary={"parameters": {"stop": "END", "reasoning_effort": "none"}})
        self.assertEqual(self.ask(agent)["output"], "Shipped.")
        self.assertEqual(self.ask(agent, status="failed")["error"]["code"], "model_context_length")
        self.assertEqual([each.path for each in model.requests], ["/v1/chat/completions", "/api/chat", "/api/chat"])
        sent = model.requests[1].body
        self.assertEqual((sent["truncate"], sent["think"], sent["options"]), (False, False, {"stop": ["END"]}))

        proxy = self.model(dropped, [Status(404)], dropped)
        agent = self.agent(proxy)
        for _ in range(2):
            self.assertIn("drop what exceeds the context", self.ask(agent)["steps"][0]["warnings"][0])
        self.assertEqual(len(proxy.requests), 4)

    def test_a_pipe_gets_text_as_it_streams_and_a_cut_call_is_no_cut_answer(self) -> None:
        seen = self.gate()
        withdrawn = [*(json.dumps(event).encode() for event in claude("It is lost")[:-2]), seen, CUT]
        model = self.model(stream(claude(None, "max_tokens")), withdrawn, stream(claude("It is here.")))
        agent = self.agent(model, primary=CLAUDE, tools=[webhook_tool(model)])
        command = [self.mesh.binary, "run", agent, "hi", "--data", str(self.node.data)]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0) as process:
            first = b"".join(process.stdout.read(1) for _ in "It is lost")
            seen.set()
            rest, errors = process.communicate(timeout=PATIENCE)
        self.assertEqual((first + rest, process.returncode), (b"It is lost\nIt is here.\n", 0))
        self.assertIn(b"the text above was withdrawn", errors)
        self.assertIn(b"the call of lookup was cut off", errors)
        self.assertNotIn(b"the answer was cut", errors)

    def test_a_refusal_is_learned_once_and_a_dropped_parameter_is_a_warning(self) -> None:
        no_temperature = refusal("Unsupported parameter: 'temperature' is not supported.", param="temperature")
        model = self.model(NEEDS_RESPONSES, no_temperature, stream(responses(None)), stream(responses("shipped")))
        agent = self.agent(model, primary={"temperature": 0}, tools=[webhook_tool(self.webhook(["found"]))])
        run = self.ask(agent)
        self.assertEqual(run["output"], "shipped")
        self.assertEqual([each.path for each in model.requests], ["/v1/chat/completions"] + ["/v1/responses"] * 3)
        self.assertEqual(model.requests[3].body["input"][1]["encrypted_content"], SIGNATURE)
        for step in (run["steps"][0], run["steps"][2]):
            self.assertIn("refuses the parameter 'temperature'", step["warnings"][0])

    def test_the_token_limit_marks_the_run_and_stops_a_call(self) -> None:
        model = self.model(*map(stream, [claude(None, "max_tokens"), claude("no"), claude("It is", "max_tokens")]))
        tool = self.webhook(["found"])
        agent = self.agent(model, primary=CLAUDE, tools=[webhook_tool(tool)], partial_answers=True)
        run = self.ask(agent)
        self.assertEqual((tool.requests, run["steps"][1]["error"]["code"]), ([], "model_truncated"))
        self.assertEqual([each.get("truncated") for each in (run, *run["steps"])], [None, True, None, None])
        run = self.get(f"/v1/runs/{self.ask(agent)['id']}")
        self.assertEqual((run["output"], run["truncated"]), ("It is", True))
        answer = self.request(
            "POST", "/v1/chat/completions", {"model": agent, "messages": [{"role": "user", "content": "hi"}]}
        )
        self.assertEqual(answer["choices"][0]["finish_reason"], "length")

    def test_a_model_learns_that_its_child_was_cut_off_also_in_a_fork(self) -> None:
        note = "\n\n[This answer was cut off at the token limit, and is incomplete.]"
        for finish, expected in ("length", "a.py" + note), ("stop", "a.py"):
            child = self.agent(self.model(stream(completion({"content": "a.py"}, finish=finish))))
            model = self.model([Call("finder", {"query": "Which files?"})], ["done"], ["done"])
            run = self.ask(self.agent(model, tools=[{"name": "finder", "type": "agent", "agent": child}]))
            fork = self.succeed(self.node.command("runs", "retry", run["id"], "--from", "model#1")).stdout.strip()
            self.wait_run(fork)
            self.assertEqual([each.contents("tool") for each in model.requests], [[], [expected], [expected]])

    def test_large_results_are_shortened_once_and_the_question_stays(self) -> None:
        def reply(request: Request) -> list[Status] | list[Call]:
            results = request.contents("tool")
            if sum(map(len, results)) > 15_000:
                return refusal("The input token count exceeds the maximum number of tokens allowed.")
            return [Call("lookup", {"order": 7})] if len(results) < 3 else stream(chat("shipped"))

        model, long = self.model(reply), f"first {'é' * 9_000} last"
        run = self.ask(self.agent(model, tools=[webhook_tool(self.webhook([long], [long], ["short"]))]), "Where?")
        self.assertEqual((len(model.requests), model.requests[-1].contents("user")), (5, ["Where?"]))
        *large, newest = model.requests[-1].contents("tool")
        gap = r"\[… shortened to fit the model's context; recall reads on with the id \S+ and the offset \d+ …\]"
        self.assertEqual((len(large), newest), (2, "short"))
        for result in large:
            self.assertRegex(result, rf"^first é{{1000,}}\n{gap}\né+ last$")
        warnings = [warning for step in run["steps"] for warning in step.get("warnings", [])]
        self.assertEqual(["exceeds the model's context" in warning for warning in warnings], [True])

    def test_a_supervisor_s_results_are_shortened_too(self) -> None:
        def reply(request: Request) -> list[Status] | list[str]:
            last = request.contents("user")[-1]
            if len(last) > 6_000:
                return refusal("prompt is too long")
            is_done = last.startswith("lookup answered")
            return [json.dumps({"final_answer": "ok"} if is_done else {"delegate": "lookup", "task": {"order": 7}})]

        tools = [webhook_tool(self.webhook(["x" * 9_000]))]
        agent = self.agent(self.model(reply), tools=tools, orchestration={"pattern": "supervisor"})
        self.assertEqual(self.ask(agent)["output"], "ok")


if __name__ == "__main__":
    unittest.main()
