"""Runs and sessions over HTTP, on one node."""

import unittest
from concurrent.futures import ThreadPoolExecutor

from agent_support import AgentCase, agent_tool, is_chunk, read_until, webhook_tool
from support import PATIENCE, wait_until

# isort: split
from agent_client import EventStream, streamed_text
from scripted import TOKENS_IN, TOKENS_OUT, Call, Status, echo


class Runs(AgentCase):
    def test_a_run_answers_with_its_output_usage_and_steps(self):
        model = self.model(["Hello, ", "Ann."])
        agent = self.agent(model, prompts={"system": "You work at {{ shop }}."})
        run = self.ask(agent, "Grüß dich", context={"shop": "Spokes"})

        expected = {"agent": agent, "input": "Grüß dich", "output": "Hello, Ann.", "attempts": 1}
        expected |= dict.fromkeys(["session", "error", "parent", "question", "waiting_for"])
        self.assertEqual({key: run[key] for key in expected}, expected)
        self.assertEqual(run["usage"], {"tokens_in": TOKENS_IN, "tokens_out": TOKENS_OUT, "cost": 0})
        (step,) = run["steps"]
        self.assertEqual((step["key"], step["kind"], step["node"]), ("model#0", "model", "alpha"))
        self.assertLessEqual(step["started"], step["ended"])
        self.assertLessEqual(run["created"], run["ended"])
        self.assertEqual(self.get(f"/v1/runs/{run['id']}"), run)

        (request,) = model.requests
        self.assertEqual((request.path, request.body["model"]), ("/v1/chat/completions", "scripted"))
        self.assertEqual(request.contents("system"), ["You work at Spokes."])
        self.assertEqual(request.contents("user"), ["Grüß dich"])

    def test_agents_are_listed_apart_from_actors(self):
        agent = self.agent(self.model(echo), identity={"description": "Repeats."})
        self.ask(agent)
        self.assertEqual(self.get(f"/v1/agents/{agent}")["description"], "Repeats.")
        self.assertIn(agent, [each["name"] for each in self.get("/v1/agents")["agents"]])
        self.assertEqual(self.get("/v1/definitions")["definitions"], [])
        self.assertIn(agent, [each["name"] for each in self.get("/v1/definitions?kind=Agent")["definitions"]])

    def test_an_asynchronous_run_shows_its_open_step(self):
        gate = self.gate()
        model = self.model([gate, "done"])
        run = self.start(self.agent(model))
        model.wait_requests(1)
        self.node.wait_until("the step is shown", lambda: self.get(f"/v1/runs/{run}")["steps"])
        view = self.get(f"/v1/runs/{run}")
        self.assertEqual((view["status"], view["ended"], view["steps"][0]["ended"]), ("running", None, None))
        self.assertTrue(view["waiting_for"])
        gate.set()
        self.assertEqual(self.wait_run(run)["output"], "done")

    def test_chunks_arrive_while_the_model_is_answering(self):
        gate = self.gate()
        agent = self.agent(self.model(["one ", gate, "two"]))
        stream = self.stream(f"/v1/agents/{agent}/run", {"input": "count"})
        events = read_until(stream, is_chunk("one"))
        gate.set()
        events += stream

        self.assertEqual([event.name for event in events], ["started", "step", "chunk", "chunk", "step", "completed"])
        run = events[-1].data
        self.assertEqual(run["output"], "one two")
        chunk = {"run": run["id"], "agent": agent, "parent_run": None, "parent_agent": None, "attempt": 1}
        self.assertEqual(events[2].fields, {**chunk, "step": "model#0", "data": "one "})
        self.assertIsNone(events[1].data["ended"])
        self.assertEqual(events[4].data, run["steps"][0])

    def test_the_events_of_a_finished_run_give_its_text(self):
        run = self.ask(self.agent(self.model(["one ", "two"])))
        events = list(self.events(run["id"]))
        self.assertEqual((events[0].name, events[-1].name), ("started", "completed"))
        self.assertEqual(streamed_text(events, run["id"]), {"model#0": "one two"})

    def test_a_reader_that_leaves_does_not_cancel_the_run(self):
        gate = self.gate()
        agent = self.agent(self.model(["one ", gate, "two"]))
        stream = EventStream(self.node, f"/v1/agents/{agent}/run", {"input": "go"})
        run = read_until(stream, is_chunk("one"))[0].fields["run"]
        stream.close()
        self.assertEqual(self.get(f"/v1/runs/{run}")["status"], "running")
        gate.set()
        self.assertEqual(self.wait_run(run)["output"], "one two")

    def test_an_idempotency_key_attaches_to_the_same_run(self):
        gate = self.gate()
        model = self.model([gate, "once"])
        agent, body, key = self.agent(model), {"input": "go"}, {"Idempotency-Key": "k1"}
        first = self.post_run(agent, body, headers={**key, "Prefer": "respond-async"}, status=202)
        second = self.post_run(agent, body, headers={**key, "Prefer": "respond-async"}, status=202)
        gate.set()
        third = self.post_run(agent, body, headers=key)
        self.assertEqual((second["id"], third["id"], third["output"]), (first["id"], first["id"], "once"))
        self.assertEqual(len(model.requests), 1)
        self.post_run(agent, {"input": "another"}, headers=key, status=409)
        self.assertNotEqual(self.post_run(agent, body, headers={"Idempotency-Key": "k2"})["id"], first["id"])

    def test_bad_input_is_refused_and_creates_no_run(self):
        model = self.model(echo)
        schema = {"type": "object", "properties": {"order": {"type": "integer"}}, "required": ["order"]}
        agent = self.agent(model, input_schema=schema)
        for body, status, word in [
            ({"input": {"order": "seven"}}, 400, "order"),
            ({}, 400, "input"),
            ({"input": {"order": 7}, "session": 5}, 400, "session"),
            ({"input": {"order": 7, "note": "x" * (16 << 20)}}, 413, "16 MiB"),
        ]:
            with self.subTest(word):
                self.assertIn(word, self.post_run(agent, body, status=status)["error"]["message"])
        self.assertEqual(self.node.request("POST", f"/v1/agents/{agent}/run", "{not json").status, 400)
        accepted = self.ask(agent, {"order": 7})
        self.assertEqual(self.runs(f"agent={agent}", 1), [accepted["id"]])
        self.assertEqual(len(model.requests), 1)

    def test_input_that_is_stored_as_a_blob_reaches_the_model(self):
        model, text = self.model(["ok"]), "x" * (255 << 10)
        self.ask(self.agent(model), text, session="large")
        self.assertTrue(model.requests[0].contents("user") == [text])

    def test_unknown_agents_and_runs_are_not_found(self):
        self.assertIn("nobody", self.post_run("nobody", {"input": "hi"}, status=404)["error"]["message"])
        self.get("/v1/agents/nobody", status=404)
        run = self.ask(self.agent(self.model(echo)))["id"]
        self.assertIn(self.node.request("DELETE", f"/v1/runs/{run}").status, (200, 204))
        for missing in (run, "no-such-run"):
            self.assertEqual(self.get(f"/v1/runs/{missing}", status=404)["error"]["code"], "not_found")
            self.get(f"/v1/runs/{missing}/events", status=404)
            self.cancel(missing, status=404)

    def test_runs_are_listed_with_filters_and_pages(self):
        agent = self.agent(self.model([Status(400, {"error": {"message": "no"}})], echo))
        failed = self.ask(agent, status="failed")["id"]
        completed = [self.ask(agent, session=session)["id"] for session in ("a", "b", "a", "b")]
        self.ask(self.agent(self.model(echo)), session="a")

        everything = self.runs(f"agent={agent}", 5)
        self.assertCountEqual(everything, [failed, *completed])
        self.assertEqual(self.runs(f"agent={agent}&status=failed", 1), [failed])
        self.assertCountEqual(self.runs(f"agent={agent}&session=a", 2), completed[::2])
        self.get("/v1/runs?status=sleepy", status=400)

        pages = [self.get(f"/v1/runs?agent={agent}&limit=2")]
        while pages[-1].get("next") and len(pages) < 10:
            pages.append(self.get(f"/v1/runs?agent={agent}&limit=2&after={pages[-1]['next']}"))
        self.assertEqual(len(pages[0]["runs"]), 2)
        self.assertEqual([run["id"] for page in pages for run in page["runs"]], everything)

    def test_a_query_body_gets_the_fields_and_status_codes_of_astromesh(self):
        model = self.model(echo, echo, [Status(400, {"error": {"message": "no"}})])
        agent = self.agent(model)
        answer = self.post_run(agent, {"query": "one"})
        self.assertEqual(answer["answer"], "re: one")
        self.assertIsInstance(answer["steps"], list)
        self.assertEqual((answer["usage"]["tokens_in"], answer["usage"]["tokens_out"]), (TOKENS_IN, TOKENS_OUT))
        self.post_run(agent, {"query": "two", "session_id": "default"})
        self.assertEqual(model.requests[1].contents("user"), ["one", "two"])
        self.post_run(agent, {"query": "three"}, status=502)

    def test_an_ephemeral_run_needs_a_node_that_meets_its_requirements(self):
        model, ephemeral = self.model(echo), {"Meshnode-Delivery": "ephemeral"}
        elsewhere = self.agent(model, requires="cpu.cores > 100000")
        for headers in ephemeral, {**ephemeral, "Accept": "text/event-stream"}:
            refusal = self.post_run(elsewhere, {"input": "hi"}, headers=headers, status=409)
            self.assertIn("does not meet the requirements", str(refusal))
        self.assertEqual(model.requests, [])
        here = self.agent(model, requires="cpu.cores > 0")
        self.assertEqual(self.post_run(here, {"input": "hi"}, headers=ephemeral)["output"], "re: hi")

    def test_an_ephemeral_run_leaves_no_record(self):
        hook = self.webhook(["shipped"])
        agent = self.agent(self.model([Call("lookup", {"order": 1})], echo), tools=[webhook_tool(hook)])
        ephemeral = {"Meshnode-Delivery": "ephemeral"}
        run = self.post_run(agent, {"input": "hi"}, headers=ephemeral)
        self.assertEqual((run["status"], run["output"]), ("completed", "re: shipped"))
        self.get(f"/v1/runs/{run['id']}", status=404)
        events = list(self.stream(f"/v1/agents/{agent}/run", {"input": "hi"}, ephemeral))
        self.assertEqual(streamed_text(events, events[-1].data["id"]), {"model#0": "re: hi"})
        durable = self.ask(agent)["id"]
        self.assertEqual(self.runs(f"agent={agent}", 1), [durable])

    def test_a_run_keeps_its_definition_and_the_next_one_gets_the_new_one(self):
        gate = self.gate()
        hook, old = self.webhook([gate, "shipped"]), self.model([Call("lookup", {"order": 1})], ["old"])
        agent = self.agent(old, tools=[webhook_tool(hook)])
        run = self.start(agent, session="s")
        hook.wait_requests(1)
        self.agent(self.model(["new"]), name=agent)
        gate.set()
        self.assertEqual(self.wait_run(run)["output"], "old")
        self.assertEqual(self.ask(agent, session="s")["output"], "new")

    def test_health_checks_answer_while_300_runs_wait_for_the_model(self):
        gate = self.gate()
        model = self.model([gate, "done"])
        agent = self.agent(model)
        with ThreadPoolExecutor(300) as pool:
            try:
                runs = [pool.submit(self.ask, agent) for _ in range(300)]
                model.wait_requests(300)
                self.assertEqual(self.node.request("GET", "/healthz").status, 200)
            finally:
                gate.set()
        self.assertEqual({run.result()["output"] for run in runs}, {"done"})

    def test_a_run_fails_at_its_timeout_and_closes_the_request(self):
        model = self.model(["thinking", self.gate()])
        # On a busy machine, a short timeout can pass before the request is sent.
        for seconds in 2, 8, 32:
            run = self.ask(self.agent(model, orchestration={"timeout_seconds": seconds}), status="failed")
            self.assertIn("timeout", run["error"]["code"])
            self.assertIn("timeout_seconds", run["error"]["hint"])
            if model.requests:
                break
        self.wait_hang_up(model.wait_requests(1))

    def test_cancel_closes_the_request_while_the_model_holds_its_reply_and_keeps_the_text(self):
        model = self.model(["Once upon", self.gate(), " a time"], echo)
        agent = self.agent(model)
        run = self.start(agent, "a story", session="s")
        stream = self.events(run)
        read_until(stream, is_chunk("Once upon"))

        # Only the attempt has the text, so it has stopped before the cancel answers.
        answer = self.cancel(run)
        self.assertEqual((answer["id"], answer["status"], answer["output"]), (run, "canceled", "Once upon"))
        # The model also sets `hung_up` when it gives up waiting at its gate.
        self.assertLess(self.wait_hang_up(model.requests[0]), model.requests[0].received + PATIENCE)

        last = list(stream)[-1]
        self.assertEqual((last.name, last.data["output"]), ("canceled", "Once upon"))
        self.assertEqual(self.cancel(run)["status"], "canceled")
        self.ask(agent, "go on", session="s")
        self.assertEqual(model.requests[1].contents("assistant"), ["Once upon"])

    def test_cancel_closes_open_tool_calls_in_the_history(self):
        gate = self.gate()
        hook = self.webhook(lambda request: [gate, "late"] if request.body["order"] == 2 else ["early"])
        model = self.model([Call("lookup", {"order": 1}), Call("lookup", {"order": 2})], echo)
        agent = self.agent(model, tools=[webhook_tool(hook)])
        run = self.start(agent, session="s")
        read_until(
            self.events(run), lambda event: event.name == "step" and event.data["ended"] and "/" in event.data["key"]
        )
        hook.wait_requests(2)
        self.cancel(run)
        self.wait_run(run, "canceled")
        self.wait_hang_up(next(request for request in hook.requests if request.body["order"] == 2))

        self.ask(agent, "next", session="s")
        messages = model.requests[1].body["messages"]
        self.assertEqual(
            [message["role"] for message in messages], ["user", "assistant", "tool", "tool", "assistant", "user"]
        )
        calls = [call["id"] for call in messages[1]["tool_calls"]]
        self.assertEqual([message["tool_call_id"] for message in messages[2:4]], calls)
        self.assertEqual(messages[2]["content"], "early")
        self.assertIn("may have taken effect", messages[3]["content"])

    def test_a_query_with_a_session_is_refused_instead_of_joining_the_default_one(self):
        error = self.post_run(self.agent(self.model(echo)), {"query": "hi", "session": "bob"}, status=400)["error"]
        self.assertIn("session_id", error["hint"])

    def test_clients_cannot_send_to_the_actors_of_runs(self):
        for verb in ("send", "call"):
            error = self.request("POST", f"/v1/{verb}/meshnode/session/a/s", {"clear": {}}, status=404)["error"]
            self.assertIn("system actor", error["message"])

    def test_cancel_reaches_a_child_run(self):
        child_model = self.model(["working", self.gate()])
        parent = self.agent(
            self.model([Call("delegate", {"query": "help"})]), tools=[agent_tool(self.agent(child_model))]
        )
        run = self.start(parent)
        child = read_until(self.events(run), is_chunk("working"))[-1].fields["run"]
        self.cancel(run)
        self.wait_hang_up(child_model.requests[0])
        self.wait_run(run, "canceled")
        self.wait_run(child, "canceled")

    def test_cancel_leaves_a_finished_run_as_it_is(self):
        run = self.ask(self.agent(self.model(echo)))
        self.assertEqual(self.cancel(run["id"]), run)


class Sessions(AgentCase):
    def wait_conversation(self, agent, session, count):
        """A run sends its messages to the session when it ends, so they can arrive after its answer."""
        wait_until(f"{session} has {count} messages", lambda: len(self.conversation(agent, session)) >= count)
        return self.conversation(agent, session)

    def test_a_session_remembers_until_it_is_deleted(self):
        model = self.model(echo)
        agent = self.agent(model)
        self.ask(agent, "one", session="ann")
        self.ask(agent, "other", session="bob")
        self.ask(agent, "alone")
        self.assertEqual(self.ask(agent, "two", session="ann")["session"], "ann")
        seen = [request.contents("user") for request in model.requests]
        self.assertEqual(seen, [["one"], ["other"], ["alone"], ["one", "two"]])
        self.assertEqual(
            self.wait_conversation(agent, "ann", 4),
            [("user", "one"), ("assistant", "re: one"), ("user", "two"), ("assistant", "re: two")],
        )

        self.request("DELETE", f"/v1/agents/{agent}/sessions/ann?runs=false", status=204)
        self.ask(agent, "three", session="ann")
        self.assertEqual(model.requests[-1].contents("user"), ["three"])
        self.assertEqual(len(self.wait_conversation(agent, "bob", 2)), 2)

    def test_a_session_name_is_any_text(self):
        agent = self.agent(self.model(echo))
        self.ask(agent, "one", session="zoë/a b@example.com")
        self.assertEqual(self.wait_conversation(agent, "zo%C3%AB%2Fa%20b@example.com", 2)[0], ("user", "one"))

    def test_the_runs_of_a_session_execute_one_at_a_time_in_order(self):
        gate = self.gate()
        model = self.model([gate, "first"], echo)
        agent = self.agent(model)
        runs = [self.start(agent, text, session="s") for text in ("1", "2", "3", "4")]
        model.wait_requests(1)
        self.assertEqual(self.ask(agent, "unrelated")["output"], "re: unrelated")

        path = f"/v1/agents/{agent}/sessions/s"
        wait_until("three runs wait", lambda: len(self.get(path)["waiting"]) >= 3)
        session = self.get(path)
        self.assertEqual((session["messages"], session["running"], session["waiting"]), ([], runs[0], runs[1:]))
        waiting = self.get(f"/v1/runs/{runs[1]}")
        self.assertEqual(waiting["status"], "pending")
        self.assertIn("session", waiting["waiting_for"])

        self.cancel(runs[2])
        gate.set()
        self.wait_run(runs[3])
        seen = [request.contents("user") for request in model.requests]
        self.assertEqual(seen, [["1"], ["unrelated"], ["1", "2"], ["1", "2", "4"]])

    def test_the_window_limits_what_the_model_sees_but_not_what_is_kept(self):
        model = self.model(echo)
        memory = {"conversational": {"strategy": "sliding_window", "max_turns": 4}}
        agent = self.agent(model, memory=memory, prompts={"system": "Be brief."})
        for number in range(1, 6):
            self.ask(agent, str(number), session="s")
        self.assertEqual(model.requests[-1].contents("user"), ["3", "4", "5"])
        self.assertEqual(model.requests[-1].contents("system"), ["Be brief."])
        self.assertEqual(len(self.wait_conversation(agent, "s", 10)), 10)

    def test_a_failed_run_does_not_block_its_session(self):
        agent = self.agent(self.model([Status(400, {"error": {"message": "no"}})], echo))
        self.ask(agent, "one", session="s", status="failed")
        self.assertEqual(self.ask(agent, "two", session="s")["output"], "re: two")


if __name__ == "__main__":
    unittest.main()
