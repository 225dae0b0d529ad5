"""Tools, structured output and model faults, on one node."""

import json
import socket
import sys
import unittest

from agent_support import API_KEY, ORDER_SCHEMA, AgentCase, agent_tool, webhook_tool

# isort: split
from agent_client import streamed_text
from scripted import CUT, TOKENS_IN, TOKENS_OUT, Call, Status, echo

LOOKUP = Call("lookup", {"order": 7})


def exec_tool(source, **fields):
    tool = {"name": "lookup", "type": "exec", "command": [sys.executable, "-c", source]}
    return {**tool, "parameters": ORDER_SCHEMA, **fields}


def api_error(status, message, **headers):
    return [Status(status, {"error": {"message": message}}, headers)]


class Tools(AgentCase):
    def result_of(self, tool, call=LOOKUP):
        """What the model is told after it has made this call."""
        model = self.model([call], ["done"])
        self.assertEqual(self.ask(self.agent(model, tools=[tool]))["output"], "done")
        (result,) = model.requests[1].contents("tool")
        return result

    def test_a_webhook_gets_the_arguments_and_the_model_gets_the_result(self):
        hook, model = self.webhook(["shipped"]), self.model([LOOKUP], echo)
        run = self.ask(self.agent(model, tools=[webhook_tool(hook)]))
        self.assertEqual(run["output"], "re: shipped")
        steps = [(step["key"], step["kind"]) for step in run["steps"]]
        self.assertEqual(steps, [("model#0", "model"), ("model#0/0", "tool"), ("model#1", "model")])
        self.assertEqual(run["steps"][1]["name"], "lookup")
        self.assertEqual((run["usage"]["tokens_in"], run["usage"]["tokens_out"]), (2 * TOKENS_IN, 2 * TOKENS_OUT))

        self.assertEqual([(request.path, request.body) for request in hook.requests], [("/lookup", {"order": 7})])
        offered = {"name": "lookup", "description": "Looks up an order.", "parameters": ORDER_SCHEMA}
        self.assertEqual(model.requests[0].body["tools"], [{"type": "function", "function": offered}])

    def test_tool_calls_run_in_parallel_and_their_results_keep_their_order(self):
        gates = [self.gate() for _ in range(3)]
        hook = self.webhook(lambda request: [gates[request.body["order"]], f"result {request.body['order']}"])
        model = self.model([Call("lookup", {"order": order}) for order in range(3)], ["done"])
        run = self.start(self.agent(model, tools=[webhook_tool(hook)]))
        hook.wait_requests(3)
        gates[2].set()
        for event in self.events(run):
            if event.name == "step" and event.data["kind"] == "tool" and event.data["ended"]:
                gates[int(event.data["key"][-1]) - 1].set()
        self.wait_run(run)
        self.assertEqual(model.requests[1].contents("tool"), ["result 0", "result 1", "result 2"])
        self.assertEqual(len({request.headers["Idempotency-Key"] for request in hook.requests}), 3)

    def test_a_bad_call_goes_back_to_the_model_and_the_tool_does_not_run(self):
        hook = self.webhook(["never"])
        for call, word in [
            (Call("lookup", {"order": "seven"}), "integer"),
            (Call("lookup", {}), "order"),
            (Call("lookup", '{"order": 7'), "JSON"),
            (Call("teleport", {}), "teleport"),
        ]:
            with self.subTest(word):
                self.assertIn(word, self.result_of(webhook_tool(hook), call))
        self.assertEqual(hook.requests, [])

    def test_a_failed_or_slow_tool_is_reported_to_the_model(self):
        self.assertIn("out of stock", self.result_of(webhook_tool(self.webhook([Status(500, "out of stock")]))))
        self.assertIn("no stock", self.result_of(exec_tool("raise SystemExit('no stock')")))
        self.assertIn("no-such-program", self.result_of(exec_tool("", command=["./no-such-program"])))
        slow = self.webhook([self.gate(), "late"])
        self.assertRegex(self.result_of(webhook_tool(slow, timeout=1)), "time|within")
        self.wait_hang_up(slow.wait_requests(1))

    def test_a_program_reads_its_arguments_from_standard_input(self):
        self.assertEqual(self.result_of(exec_tool("import json, sys; print(json.load(sys.stdin)['order'] * 6)")), "42")

    def test_an_agent_tool_is_a_child_run_inside_the_parents_stream(self):
        child = self.agent(self.model(echo))
        parent = self.agent(self.model([Call("delegate", {"query": "help"})], echo), tools=[agent_tool(child)])
        events = list(self.stream(f"/v1/agents/{parent}/run", {"input": "go"}))
        run = events[-1].data
        self.assertEqual(run["output"], "re: re: help")
        self.assertEqual(run["usage"]["tokens_in"], 3 * TOKENS_IN)
        step = run["steps"][1]
        self.assertEqual(step["kind"], "agent")
        view = self.get(f"/v1/runs/{step['child']}")
        self.assertEqual((view["agent"], view["parent"], view["session"]), (child, run["id"], None))

        self.assertEqual((events[0].name, events[0].fields["run"]), ("started", run["id"]))
        inner = [event for event in events if event.fields["run"] == step["child"]]
        self.assertEqual((inner[0].name, inner[-1].name), ("started", "completed"))
        self.assertEqual({(e.fields["parent_run"], e.fields["parent_agent"]) for e in inner}, {(run["id"], parent)})
        self.assertEqual(streamed_text(events, step["child"]), {"model#0": "re: help"})

    def test_a_missing_or_failed_child_is_reported_to_the_model(self):
        call = Call("delegate", {"query": "help"})
        self.assertIn("absent.agent", self.result_of(agent_tool("absent.agent"), call))
        broken = self.agent(self.model(api_error(400, "bad request body")))
        self.assertIn("bad request body", self.result_of(agent_tool(broken), call))

    def test_a_model_that_never_stops_calling_fails_at_max_iterations(self):
        model = self.model([LOOKUP])
        agent = self.agent(model, tools=[webhook_tool(self.webhook(["again"]))], orchestration={"max_iterations": 3})
        self.assertIn("max_iterations", json.dumps(self.ask(agent, status="failed")["error"]))
        self.assertEqual(len(model.requests), 3)

    def test_output_must_match_the_output_schema(self):
        model = self.model(['{"order": "seven"}'], ['{"order": 7}'], ["prose"])
        agent = self.agent(model, output_schema=ORDER_SCHEMA)
        self.assertEqual(self.ask(agent)["output"], {"order": 7})
        self.assertIn("integer", model.requests[1].body["messages"][-1]["content"])
        self.assertIn("schema", json.dumps(self.ask(agent, status="failed")["error"]))

    def test_text_from_users_models_and_tools_is_not_a_template(self):
        text = "{{ shop }} {% if x %}"
        model = self.model([text, LOOKUP], echo)
        agent = self.agent(model, tools=[webhook_tool(self.webhook([text]))], prompts={"system": "At {{ shop }}."})
        self.ask(agent, text, session="s", context={"shop": "{{ 1 }}"})
        self.ask(agent, "again", session="s", context={"shop": "{{ 1 }}"})
        contents = [message["content"] for message in model.requests[-1].body["messages"]]
        self.assertEqual(contents, ["At {{ 1 }}.", text, text, text, f"re: {text}", "again"])


class ModelFaults(AgentCase):
    def test_a_transient_fault_is_retried_and_its_text_is_withdrawn(self):
        for name, fault in {
            "unavailable": api_error(503, "Loading model"),
            "cut off": ["wrong ", CUT],
            "broken JSON": ["wrong ", b'{"choices": [{'],
            "error in the stream": ["wrong ", b'{"error": {"message": "overloaded"}}'],
        }.items():
            with self.subTest(name):
                model = self.model(fault, ["right"])
                events = list(self.stream(f"/v1/agents/{self.agent(model)}/run", {"input": "go"}))
                run = events[-1].data
                self.assertEqual((run["output"], len(model.requests)), ("right", 2))
                self.assertEqual(streamed_text(events, run["id"]), {"model#0": "right"})

    def test_retry_after_is_honoured(self):
        model = self.model(api_error(429, "slow down", **{"Retry-After": 1}), ["ok"])
        self.ask(self.agent(model))
        self.assertGreaterEqual(model.requests[1].received - model.requests[0].received, 1)

    def failure(self, model, **primary):
        error = self.ask(self.agent(model, primary={"max_retries": 1, **primary}), status="failed")["error"]
        self.assertIn("openai_compat", error["message"])
        self.assertTrue(error["hint"])
        return error

    def test_a_lasting_fault_fails_the_run_and_names_the_provider_and_cause(self):
        for reply, code, requests in [
            (api_error(400, "This model's maximum context length is 8 tokens"), "model_context_length", 1),
            (api_error(401, "bad key"), "model_authentication_failed", 1),
            (api_error(500, "out of memory"), "model_provider_unavailable", 2),
            (["half", CUT], "model_stream_interrupted", 2),
        ]:
            with self.subTest(code):
                model = self.model(reply)
                self.assertEqual(self.failure(model)["code"], code)
                self.assertEqual(len(model.requests), requests)

    def test_a_session_that_outgrows_the_context_loses_its_older_exchanges(self):
        too_long = api_error(400, "This model's maximum context length is 8 tokens")
        model = self.model(lambda request: too_long if len(request.contents("user")) > 3 else ["ok"])
        agent = self.agent(model)
        for text in "12345":
            self.ask(agent, text, session="s")
        self.assertEqual(model.requests[-1].contents("user"), ["3", "4", "5"])
        self.assertEqual(len(self.conversation(agent, "s")), 10)

    def test_an_answer_cut_at_the_token_limit_is_reported(self):
        cut = b'{"choices": [{"delta": {}, "finish_reason": "length"}]}'
        self.assertEqual(self.failure(self.model([cut]))["code"], "model_truncated")

    def test_deeply_nested_arguments_go_back_to_the_model_as_an_error(self):
        for depth in (100, 510):
            model = self.model([Call("lookup", '{"order": ' + "[" * depth + "]" * depth + "}")], ["ok"])
            answer = self.post_run(self.agent(model, tools=[exec_tool("print(1)")]), {"query": "go"})
            self.assertEqual(answer["answer"], "ok")
            self.assertIn("not valid JSON", model.requests[1].contents("tool")[0])

    def test_a_key_that_a_tool_prints_is_redacted(self):
        model = self.model([LOOKUP], ["ok"])
        tool = exec_tool("import os; print(os.environ['MODEL_KEY'], end='')")
        self.ask(self.agent(model, primary={"api_key_env": "MODEL_KEY"}, tools=[tool]))
        self.assertEqual(model.requests[1].contents("tool"), ["[redacted]"])

    def test_a_model_that_is_down_or_silent_fails_the_run(self):
        silent = self.model([self.gate()])
        self.assertEqual(self.failure(silent, timeout=0.5)["code"], "model_timeout")
        with socket.socket() as closed:  # bound, so that no other process can listen here
            closed.bind(("127.0.0.1", 0))
            address = f"127.0.0.1:{closed.getsockname()[1]}"
            error = self.failure(silent, endpoint=f"http://{address}/v1")
        self.assertEqual(error["code"], "model_connection_refused")
        self.assertIn(address, error["message"])

    def test_a_missing_key_names_its_variable(self):
        model = self.model(echo)
        self.assertIn("UNSET_MODEL_KEY", self.failure(model, api_key_env="UNSET_MODEL_KEY")["message"])
        self.assertEqual(model.requests, [])

    def test_a_key_reaches_the_model_and_is_never_shown_or_stored(self):
        file = self.mesh.folder / "model.key"
        file.write_text(f"{API_KEY}\n")
        shown = []
        for source in ({"api_key_env": "MODEL_KEY"}, {"api_key_file": str(file)}):
            model = self.model(["ok"], api_error(401, f"Incorrect API key provided: {API_KEY}"))
            agent = self.agent(model, primary=source)
            for status in ("completed", "failed"):
                run = self.ask(agent, session="s", status=status)
                shown += [run, list(self.events(run["id"])), self.node.command("runs", "show", run["id"])]
            self.assertEqual(model.requests[0].headers["Authorization"], f"Bearer {API_KEY}")
            shown += [self.get(f"/v1/agents/{agent}"), self.get("/v1/definitions?kind=Agent")]
        self.assertIn("Incorrect API key", str(shown))
        self.assertNotIn(API_KEY, str(shown))
        for path in (self.node.log, *self.node.data.glob("db/journal-*")):
            self.assertFalse(API_KEY.encode() in path.read_bytes(), path)


if __name__ == "__main__":
    unittest.main()
