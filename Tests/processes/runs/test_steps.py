"""Steps show their input and output."""

import asyncio
import base64
import json
import logging
import random
import re
import unittest
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from access_support import AccessCase
from agent_support import API_KEY, NUMBERS, AgentCase, agent_tool, webhook_tool
from document_support import PNG
from memory_support import MemoryCase
from provider_replies import claude, responses, stream
from scripted import Call, Status, echo
from sdk_support import with_mesh

# isort: split
from meshnode import Context, Retry

logging.getLogger("meshnode").setLevel(logging.CRITICAL)

ORDER = Call("lookup", {"order": 7})
PII = {"type": "pii_detection"}
DOWN = Status(500, {"error": {"message": "on fire"}})


def noise(size: int) -> str:
    """Text that repeats nothing, with characters of several lengths."""
    return "".join(random.choices("abcdefghijklmnopqrstuvwxyz  \né\U0001f600", k=size))


def ollama(text: str | None) -> list[Status]:
    calls = [] if text else [{"function": {"name": "lookup", "arguments": {"order": 7}}}]
    line = {"message": {"thinking": "Let me see.", "content": text or "", "tool_calls": calls}, "done": True}
    return [Status(200, json.dumps(line) + "\n", {"Content-Type": "application/x-ndjson"})]


# Each reply takes the answer, or None for a call of `lookup`.
OTHER_PROVIDERS = [
    ({"provider": "anthropic"}, lambda text: stream(claude(text))),
    ({"provider": "ollama"}, ollama),
    ({"provider": "openai_responses"}, lambda text: stream(responses(text))),
]


def step_path(run: dict[str, Any], key: str) -> str:
    return f"/v1/runs/{run['id']}/steps/{quote(key, safe='')}"


class StepCase(AgentCase):
    def step(self, run: dict[str, Any], key: str, **options: Any) -> Any:
        return self.get(step_path(run, key), **options)

    def all_steps(self, run: dict[str, Any]) -> list[Any]:
        return [self.step(run, step["key"]) for step in run["steps"]]

    def requests(self, run: dict[str, Any]) -> list[Any]:
        return [self.step(run, step["key"])["input"] for step in run["steps"] if step["kind"] == "model"]

    def stored(self) -> bytes:
        """All data of the mesh."""
        response = self.node.request("POST", "/v1/backup")
        self.assertEqual(response.status, 200)
        return response.body

    def check_growth(self, before: bytes, limit: float) -> None:
        self.assertLess(len(self.stored()) - len(before), limit)

    def show(self, *arguments: str) -> str:
        return self.succeed(self.node.command("runs", "show", *arguments)).stdout


class Declared(StepCase, MemoryCase):
    def candidate(self, server: Any, name: str, retries: int = 0) -> dict[str, Any]:
        return {"provider": "openai_compat", "endpoint": f"{server.url}/v1", "model": name, "max_retries": retries}

    def with_models(self, **models: Any) -> str:
        name = f"models{next(NUMBERS)}"
        document = {"apiVersion": "meshnode/v1", "kind": "Agent", "metadata": {"name": name}, "spec": {"model": models}}
        self.request("POST", "/v1/definitions", document)
        return name

    def test_a_model_shows_its_request_and_a_tool_its_arguments_and_result(self) -> None:
        model = self.model(["Let me look.", ORDER, Call("missing", "{oops")], ["It has shipped."])
        tool = webhook_tool(self.webhook([f"shipped \x1b[2J{API_KEY}" + "x" * 500]))
        # These look like the marks of a stored request.
        tool["parameters"] = {**tool["parameters"], "default": {"$": ["list", "a"]}, "examples": [None, [], {}]}
        agent = self.agent(model, primary={"api_key_env": "MODEL_KEY"}, tools=[tool], prompts={"system": noise(3000)})
        run = self.ask(agent, "Where is order 7?")
        self.assertEqual(self.requests(run), [request.body for request in model.requests])
        self.assertNotIn(API_KEY, json.dumps(self.all_steps(run)))
        self.assertFalse(API_KEY.encode() in self.stored())

        first = self.step(run, "model#0")
        self.assertEqual((first["model"], first["provider"]), ("scripted", "openai_compat"))
        self.assertEqual([(each["model"], each["error"]) for each in first["tries"]], [("scripted", None)])
        self.assertEqual(first["output"]["text"], "Let me look.")
        self.assertEqual([call["arguments"] for call in first["output"]["tool_calls"]], [{"order": 7}, "{oops"])
        call, refused = self.step(run, "model#0/0"), self.step(run, "model#0/1")
        self.assertEqual((call["input"], call["output"]), ({"order": 7}, model.requests[1].contents("tool")[0]))
        self.assertEqual((refused["input"], refused["error"]["code"]), ("{oops", "unknown_tool"))
        self.assertEqual(self.get(f"/v1/runs/{run['id'][:8]}/steps/model%230/0"), call)
        self.assertIn("model#0/0", self.step(run, "other", status=404)["error"]["hint"])

        listed = self.get(f"/v1/runs/{run['id']}/steps")
        self.assertEqual([each["key"] for each in listed["steps"]], [each["key"] for each in run["steps"]])
        self.assertEqual((listed["steps"][0]["input"], listed["next"]), (None, None))
        self.assertIn(call, listed["steps"])
        self.get(f"/v1/runs/{run['id']}/steps?after=x", status=400)

        short, whole = self.show(run["id"][:8]), self.show(run["id"], "--step", "model#0/0")
        self.assertIn("arguments  order=7\n  result     shipped ?[2J[redacted]xxx", short)
        self.assertEqual(("x" * 500 in short, "x" * 500 in whole, "\x1b" in short + whole), (False, True, False))
        self.assertIn("models     scripted", short)
        self.assertEqual(self.show(run["id"], "--step", "lookup"), whole)
        last = self.show(run["id"], "--step", "model#1")
        self.assertRegex(last, r"(?s)\[user]\n    Where is order 7\?\n.*\noutput\n  \[text]\n    It has shipped")
        self.assertEqual(json.loads(self.show(run["id"], "--step", "model#0", "-o", "json")), first)

    def test_failed_tries_and_fallbacks_are_listed(self) -> None:
        broken, spare = self.model([DOWN]), self.model(["ok"], [Status(401, {"error": {"message": "bad key"}})])
        agent = self.with_models(primary=self.candidate(broken, "big", 1), fallback=self.candidate(spare, "small"))
        run = self.ask(agent)
        step = self.step(run, "model#0")
        tries = [(each["model"], each["error"] and "on fire" in each["error"]["message"]) for each in step["tries"]]
        self.assertEqual(tries, [("big", True), ("big", True), ("small", None)])
        self.assertEqual((step["model"], step["input"]), ("small", spare.requests[0].body))
        self.assertRegex(self.show(run["id"]), r"failed .*on fire.*\n  answered   small")

        step = self.step(self.ask(agent, status="failed"), "model#0")
        self.assertEqual([each["model"] for each in step["tries"] if each["error"]], ["big", "big", "small"])
        self.assertEqual((step["model"], step["input"]), (None, spare.requests[1].body))

    def test_a_model_that_cannot_be_asked_is_a_try_too(self) -> None:
        keyless = {**self.candidate(self.model(["no"]), "keyless"), "api_key_env": "UNSET_KEY"}
        agent = self.with_models(primary=keyless, fallback=self.candidate(self.model(["ok"]), "small"))
        tries = self.step(self.ask(agent), "model#0")["tries"]
        self.assertEqual([each["error"] and each["error"]["code"] for each in tries], ["model_api_key_missing", None])

    def test_every_pattern_shows_what_it_has_sent(self) -> None:
        plan = json.dumps({"steps": [{"step": index, "description": f"part {index}"} for index in (1, 2, 3)]})
        for pattern in "plan_and_execute", "parallel_fan_out", "pipeline", "supervisor", "swarm":
            with self.subTest(pattern):
                first = [plan] if pattern == "plan_and_execute" else ["no plan"]
                model = self.model(first, lambda _: [noise(2000)])
                run = self.ask(self.agent(model, orchestration={"pattern": pattern}), noise(1500))
                self.assertCountEqual(self.requests(run), [request.body for request in model.requests])

    def test_other_providers_show_their_own_requests_and_reasoning(self) -> None:
        tools = [webhook_tool(self.webhook(["found"]))]
        for primary, reply in OTHER_PROVIDERS:
            with self.subTest(primary):
                model = self.model(reply(None), reply("shipped"))
                run = self.ask(self.agent(model, primary=primary, tools=tools, prompts={"system": noise(2000)}))
                self.assertEqual(self.requests(run), [request.body for request in model.requests])
                first, last = (self.step(run, f"model#{index}")["output"] for index in (0, 1))
                self.assertEqual((first["tool_calls"][0]["name"], last["text"]), ("lookup", "shipped"))
                self.assertEqual(first["reasoning"], "Let me see.")
                self.assertRegex(self.show(run["id"], "--step", "model#0"), r"(?s)\[system].*\[user]\n    hello\n")

    def test_deeply_nested_arguments_do_not_break_the_journal(self) -> None:
        function = {"name": "lookup", "arguments": '{"a":' * 505 + "1" + "}" * 505}
        messages = [
            {"role": "user", "content": "hi"},
            {"role": "assistant", "tool_calls": [{"id": "c", "type": "function", "function": function}]},
            {"role": "tool", "tool_call_id": "c", "content": "no"},
            {"role": "user", "content": "again"},
        ]
        agent = self.agent(self.model(ollama("ok")), primary={"provider": "ollama"})
        self.request("POST", "/v1/chat/completions", {"model": agent, "messages": messages})
        run = {"id": self.runs(f"agent={agent}", 1)[0]}
        self.assertEqual(self.step(run, "model#0")["input"]["messages"], "[too deep to record]")

    def test_a_long_tool_loop_stores_each_message_once(self) -> None:
        count, size = 40, 2000
        model = self.model(*[[ORDER]] * count, ["done"])
        tool = webhook_tool(self.webhook(lambda _: [noise(size)]), description=noise(1000))
        spec = {"prompts": {"system": noise(10_000)}, "orchestration": {"max_iterations": 100}}
        agent = self.agent(model, tools=[tool], **spec)
        before, run = self.stored(), self.ask(agent)
        last = model.requests[-1].body
        self.assertEqual(self.step(run, f"model#{count}")["input"], last)
        self.assertEqual(self.step(run, "model#17")["input"], model.requests[17].body)
        # A result is stored for the replay, and as a part of the next request.
        self.check_growth(before, 2 * len(json.dumps(last, ensure_ascii=False).encode()) + 3000 * count)

    def test_history_and_files_are_not_stored_again(self) -> None:
        model = self.model(lambda _: [noise(3000)])
        agent, image = self.agent(model), PNG + random.randbytes(100_000)
        files = [("photo.png", image), ("notes.txt", noise(20_000).encode())]
        files = [{"name": name, "data": base64.b64encode(data).decode()} for name, data in files]
        runs = [self.ask(agent, noise(3000), session="s", files=[] if index else files) for index in range(5)]
        before = self.stored()
        runs.append(self.ask(agent, noise(3000), session="s"))
        # The history has 150 kB. The new exchange is in the run, its request and the session.
        self.check_growth(before, 35_000)
        self.assertEqual([self.requests(run)[0] for run in runs], [request.body for request in model.requests])
        self.assertIn(files[0]["data"], json.dumps(model.requests[-1].body))

        self.request("DELETE", f"/v1/agents/{agent}/sessions/s?runs=false", status=204)
        step = self.step(runs[-1], "model#0")
        contents = [message["content"] for message in step["input"]["messages"]]
        self.assertEqual(contents[-2:], ["[no longer stored]", runs[-1]["input"]])
        self.assertIn("deleted session", step["notes"][0])

    def test_a_fork_keeps_the_records_of_its_copied_steps(self) -> None:
        model, helper = self.model([ORDER], [Call("delegate", {"query": "help"})], [ORDER], ["done"]), self.model(echo)
        # The result is too large to stand in the journal.
        tools = [webhook_tool(self.webhook([noise(50_000)])), agent_tool(self.agent(helper))]
        run = self.ask(self.agent(model, tools=tools, prompts={"system": noise(2000)}))
        before = {step["key"]: (step["input"], step["output"], step["model"]) for step in self.all_steps(run)}
        self.assertEqual(before["model#1/0"], ("help", "re: help", None))
        fork = self.wait_run(self.request("POST", f"/v1/runs/{run['id']}/retry", {"from": "model#3"}, status=202)["id"])
        self.request("DELETE", f"/v1/runs/{run['id']}", status=204)
        self.step(run, "model#0", status=404)
        after = {step["key"]: (step["input"], step["output"], step["model"]) for step in self.all_steps(fork)}
        # The ids that the node gives to tool calls differ between runs.
        self.assertEqual(after.pop("model#3")[0], model.requests[-1].body)
        self.assertEqual(after, {key: value for key, value in before.items() if key != "model#3"})

    def test_a_run_that_was_parked_goes_on_with_its_stored_requests(self) -> None:
        model, system = self.model([ORDER], ["done"]), noise(20_000)
        tool = webhook_tool(self.webhook(["shipped"]), requires_approval=True)
        run = {"id": self.start(self.agent(model, tools=[tool], prompts={"system": system}))}
        path = f"/v1/runs/{run['id']}"
        self.node.wait_until("the run is parked", lambda: "parked" in (self.get(path)["waiting_for"] or ""))
        self.assertIn('{"order":7}', self.step(run, "model#0/0/approval")["input"]["prompt"])
        before = self.stored()
        self.request("POST", f"{path}/resume", {"input": True})
        run = self.wait_run(run["id"])
        self.assertEqual(self.requests(run), [request.body for request in model.requests])
        # The run has dropped its copy of the definition, and has not stored the prompt again.
        self.check_growth(before, 0)

    def test_retrieved_passages_have_their_query_and_sources(self) -> None:
        pipeline = self.pipeline()
        self.ingest(pipeline, "whales.md", "blue whales")
        run = self.ask(self.agent(self.model(["ok"]), knowledge={"pipeline": pipeline}), "whales")
        step = self.step(run, "memory/knowledge")
        self.assertEqual(step["input"], {"query": "whales", "pipeline": pipeline})
        self.assertEqual((step["output"][0]["content"], step["sources"][0]["source"]), ("blue whales", "whales.md"))
        self.assertIn("memory/knowledge knowledge\n  sources    whales.md", self.show(run["id"]))

    def test_a_flow_shows_its_tools_and_children_unless_recording_is_off(self) -> None:
        child = self.agent(self.model(echo))
        for records in True, False:
            name, spec = f"flow{next(NUMBERS)}", {"flow": [child], "record_steps": records}
            document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}, "spec": spec}
            self.request("POST", "/v1/definitions", document)
            (step,) = self.all_steps(self.ask(name, "hi"))
            self.assertEqual((step["input"], step["output"]), ("hi", "re: hi") if records else (None, None))

    def test_turning_recording_off_covers_earlier_runs_that_have_no_records(self) -> None:
        name, child = f"flow{next(NUMBERS)}", self.agent(self.model(echo))
        document = {"apiVersion": "meshnode/v1", "kind": "Flow", "metadata": {"name": name}}
        self.request("POST", "/v1/definitions", {**document, "spec": {"flow": [child]}})
        run = self.ask(name, "hi")
        self.request("POST", "/v1/definitions", {**document, "spec": {"flow": [child], "record_steps": False}})
        self.assertEqual([(step["output"], step["recorded"]) for step in self.all_steps(run)], [(None, False)])

    def test_an_agent_can_turn_recording_off(self) -> None:
        spec = {"tools": [webhook_tool(self.webhook(["shipped"]))], "prompts": {"system": "Rules for {{ 'Ann' }}."}}
        run = self.ask(self.agent(self.model([ORDER], ["ok"]), record_steps=False, **spec))
        shown = {(step["input"], step["output"], step["recorded"]) for step in self.all_steps(run)}
        self.assertEqual(shown, {(None, None, False)})
        self.assertFalse(b"Rules for Ann" in self.stored())
        self.assertNotIn("shipped", self.show(run["id"]))

    def test_erasing_a_user_erases_the_steps(self) -> None:
        run = self.ask(self.agent(self.model(["ok"]), prompts={"system": "Serve {{ 'Ann' }}."}), user="ann")
        self.assertTrue(b"Serve Ann." in self.stored())
        self.erase("ann")
        self.step(run, "model#0", status=404)
        self.assertFalse(b"Serve Ann." in self.stored())


class Guarded(StepCase):
    def shown(self, run: dict[str, Any]) -> str:
        return json.dumps([self.all_steps(run), self.get(f"/v1/runs/{run['id']}/steps")])

    def test_an_input_rule_is_a_step_when_it_acts(self) -> None:
        poker = {"type": "topic_filter", "blocked_topics": ["poker"], "action": "block"}
        agent = self.agent(self.model(echo), guardrails={"input": [PII, poker]})
        self.assertEqual([step["kind"] for step in self.ask(agent)["steps"]], ["model"])
        run = self.ask(agent, "I am ann@shop.test")
        decision = self.step(run, "guardrail/input/0")["output"]
        self.assertEqual(decision, {"action": "redact", "reason": "the input contains an e-mail address"})
        self.assertNotIn("shop.test", self.shown(run))
        blocked = self.step(self.ask(agent, "poker", status="failed"), "guardrail/input/1")
        self.assertEqual((blocked["name"], blocked["output"]["action"]), ("topic_filter", "block"))

    def test_output_rules_apply_to_every_value_also_in_a_fork_and_after_the_agent_has_changed(self) -> None:
        hidden = '{"order": 7, "mail": "bob\\u0040shop.test"}'
        model = self.model(["For ann@shop.test", Call("lookup", hidden)], ["Write to cy@shop.test"])
        spec = {"tools": [webhook_tool(self.webhook(["dan@shop.test"]))]}
        agent = self.agent(model, guardrails={"output": [PII]}, **spec)
        run = self.ask(agent)
        fork = self.wait_run(self.request("POST", f"/v1/runs/{run['id']}/retry", {"from": "model#1"}, status=202)["id"])
        self.agent(model, agent, **spec)
        for each in run, fork:
            self.assertNotIn("shop.test", self.shown(each))
            call = self.step(each, "model#0/0")
            self.assertEqual((call["input"], call["redacted"]), ({"order": 7, "mail": "[REDACTED_EMAIL]"}, True))
            self.assertEqual(self.step(each, "model#1")["output"]["text"], "Write to [REDACTED_EMAIL]")

    def test_an_answer_that_was_blocked_is_withheld(self) -> None:
        rule = {"type": "topic_filter", "blocked_topics": ["poker"], "action": "block"}
        agent = self.agent(self.model(["Bluff at poker"], ["Play chess"]), guardrails={"output": [rule]})
        self.assertNotIn("Bluff", self.shown(self.ask(agent, status="failed")))
        self.assertEqual(self.step(self.ask(agent), "model#0")["output"]["text"], "Play chess")

    def test_names_that_a_classifier_has_found_are_removed(self) -> None:
        judge = self.model(['["Zed Quill"]'])
        rule = {**PII, "classifier": self.agent(judge)}
        for side in "input", "output":
            run = self.ask(self.agent(self.model(echo), guardrails={side: [rule]}), "Greet Zed Quill")
            self.assertNotIn("Quill", self.shown(run))
            child = self.step(run, f"guardrail/{side}/0/classifier")["child"]
            self.assertEqual(self.step({"id": child}, "model#0")["input"], judge.requests[-1].body)


class Access(StepCase, AccessCase):
    def test_steps_are_for_those_who_may_read_the_run(self) -> None:
        owner = self.key()
        run = self.run_as(owner, self.agent(self.model(echo)))
        others = (self.key(), 404), (self.key("admin", namespace="b"), 404), (self.key("approver"), 403), (None, 401)
        for key, status in (owner, 200), (self.key("observer"), 200), *others:
            for path in step_path(run, "model#0"), f"/v1/runs/{run['id']}/steps":
                self.fetch(key, "GET", path, status=status)

    def test_a_team_sees_the_requests_of_its_own_agents_and_not_of_shared_ones(self) -> None:
        team = self.key("admin", namespace="a")
        spec = self.agent_spec(self.model(["ok"]), prompts={"system": "Our rules."})
        self.apply_as(None, "Agent", "own", spec, namespace="a")
        self.apply_as(None, "Agent", "lent", spec, namespace="b")
        self.apply_as(None, "Share", "lending", {"with": ["a"], "agents": ["lent"]})
        for agent in "own", "lent":
            step = self.fetch(team, "GET", step_path(self.run_as(team, agent), "model#0")).json
            self.assertEqual(("Our rules." in json.dumps(step), step["output"]["text"]), (agent == "own", "ok"))
        run = self.run_as(team, "lent")
        self.succeed(self.node.command("delete", "--kind", "agent", "lent"))
        self.assertIsNone(self.fetch(team, "GET", step_path(run, "model#0")).json["input"])

    def test_an_invoker_gets_no_system_prompt_and_no_passages(self) -> None:
        invoker, observer, pipeline = self.key(), self.key("observer"), self.pipeline()
        self.ingest(pipeline, "whales.md", "blue whales")
        spec = {"prompts": {"system": "Our rules."}, "knowledge": {"pipeline": pipeline}}
        for primary, reply in ({}, lambda text: [text]), *OTHER_PROVIDERS:
            run = self.run_as(invoker, self.agent(self.model(reply("ok")), primary=primary, **spec), "which whales")
            for key in invoker, observer:
                shown = json.dumps([self.fetch(key, "GET", step_path(run, each["key"])).json for each in run["steps"]])
                found = [text in shown for text in ("Our rules.", "blue whales", "which whales", "whales.md")]
                self.assertEqual(found, [key == observer, key == observer, True, True], primary)

    def test_an_invoker_gets_no_draft_of_a_blocked_answer(self) -> None:
        rule = {"type": "topic_filter", "allowed_topics": ["chess"], "action": "block"}
        spec = {"guardrails": {"output": [rule]}, "orchestration": {"pattern": "pipeline"}}
        invoker, agent = self.key(), self.agent(self.model(["Bluff often"]), **spec)
        self.run_as(invoker, agent, status=None)
        run = {"id": self.runs(f"agent={agent}", 1)[0]}
        keys = [each["key"] for each in self.get(f"/v1/runs/{run['id']}")["steps"]]
        self.assertIn("Bluff", json.dumps([self.step(run, key) for key in keys]))
        self.assertNotIn("Bluff", json.dumps([self.fetch(invoker, "GET", step_path(run, key)).json for key in keys]))

    @with_mesh
    async def test_an_invoker_gets_no_values_of_python_steps(self, mesh: Any) -> None:
        @mesh.agent(record_arguments=True)
        async def banking(_: str, ctx: Context) -> str:
            await ctx.step("login", lambda account: "ticket-51", "account-17")
            return "done"

        invoker = self.key()
        async with mesh:
            run = await asyncio.to_thread(self.run_as, invoker, "banking")
        for path in step_path(run, "login#0"), f"/v1/runs/{run['id']}/steps", f"/v1/cases?run={run['id']}":
            self.assertIn("ticket-51", json.dumps(self.get(path)))
            self.assertNotRegex(json.dumps(self.fetch(invoker, "GET", path).json), "ticket-51|account-17")


@dataclass
class Cart:
    items: list[str]
    password: str = "hunter2"


def price(cart: Cart, rest: Any, *, api_key: str = "") -> dict[str, int]:
    cart.items.append("changed")
    return {"total": 3}


def lookup(order: int) -> str:
    """Looks up an order."""
    return f"order {order} has shipped"


class Python(StepCase):
    async def finished(self, mesh: Any, agent: str) -> dict[str, Any]:
        run = await mesh.start(agent, "hi")
        return (await run.wait()).model_dump()

    @with_mesh
    async def test_arguments_are_recorded_on_request(self, mesh: Any) -> None:
        async def pay(_: str, ctx: Context) -> None:
            rest = [b"12", 2**70, float("nan"), iter([]), "\ud800", "pg://ann:p@ss@db:5/shop?ssl=1&access_token=t"]
            await ctx.step("a/b ?%é", price, Cart(["tea"]), rest, api_key="k")

        mesh.agent("plain")(pay)
        mesh.agent("curious", record_arguments=True)(pay)
        mesh.agent("private", record_steps=False)(pay)
        with self.assertRaisesRegex(ValueError, "needs record_steps"):
            mesh.agent("confused", record_steps=False, record_arguments=True)(pay)
        async with mesh:
            runs = [await self.finished(mesh, name) for name in ("plain", "curious", "private")]
            steps = [await mesh.get_run(run["id"]).step(run["steps"][0]["key"]) for run in runs]
        url = "pg://ann:[redacted]@db:5/shop?ssl=1&access_token=[redacted]"
        arguments = {
            "cart": {"items": ["tea"], "password": "[redacted]"},
            "rest": ["<2 bytes>", str(2**70), "nan", "<list_iterator>", "?", url],
            "api_key": "[redacted]",
        }
        expected = [(None, {"total": 3}), (arguments, {"total": 3}), (None, None)]
        self.assertEqual([(step["input"], step["output"]) for step in steps], expected)

    @with_mesh
    async def test_growing_arguments_are_stored_once(self, mesh: Any) -> None:
        messages = [noise(2000) for _ in range(30)]

        @mesh.agent(record_arguments=True)
        async def growing(_: str, ctx: Context) -> None:
            for count in range(1, len(messages) + 1):
                await ctx.step("ask", lambda history, text: None, messages[:count], "".join(messages[:count]))

        async with mesh:
            before, run = self.stored(), await self.finished(mesh, "growing")
        self.assertEqual(self.step(run, "ask#29")["input"], {"history": messages, "text": "".join(messages)})
        self.check_growth(before, 4 * len("".join(messages).encode()))

    @with_mesh
    async def test_a_list_that_grows_within_an_argument_is_stored_once(self, mesh: Any) -> None:
        messages = [{"role": "user", "content": noise(800)} for _ in range(40)]

        @mesh.agent(record_arguments=True)
        async def stateful(_: str, ctx: Context) -> None:
            for count in range(1, len(messages) + 1):
                await ctx.step("ask", lambda state: None, {"messages": messages[:count]})

        async with mesh:
            before, run = self.stored(), await self.finished(mesh, "stateful")
        self.assertEqual(self.step(run, "ask#39")["input"], {"state": {"messages": messages}})
        self.check_growth(before, 4 * len(json.dumps(messages, ensure_ascii=False).encode()))

    @with_mesh
    async def test_each_try_has_its_traceback_with_source_lines(self, mesh: Any) -> None:
        def flaky(left: list[int]) -> float:
            return 1 / left.pop(0)

        @mesh.agent
        async def trying(_: str, ctx: Context) -> None:
            await ctx.step("memory", flaky, [0, 0, 2], retry=Retry(3, delay=0))
            await ctx.with_options(retry=Retry(2, delay=0)).step("durable", flaky, [0, 4])
            await ctx.step("last", flaky, [0, 0], retry=Retry(2, delay=0))

        async with mesh:
            run = await self.finished(mesh, "trying")
        for key, failures in ("memory#0", [1, 1, 0]), ("durable#0~2", [1, 0]), ("last#0", [1, 1]):
            tries = self.step(run, key)["tries"]
            lines = [each["error"]["details"]["traceback"].splitlines() if each["error"] else [] for each in tries]
            self.assertEqual([each.count("    return 1 / left.pop(0)") for each in lines], failures, key)
        self.assertRegex(self.show(run["id"], "--step", "last#0"), r"line \d+, in flaky\n +return 1 / left")
        frames = re.findall(r"line \d+, in (\S+)", run["error"]["details"]["traceback"])
        self.assertEqual(frames, ["trying", "flaky"])

    @with_mesh
    async def test_chat_shows_its_requests_and_tools(self, mesh: Any) -> None:
        model = self.model([ORDER], ["It has shipped."])
        brain = self.agent(model)

        @mesh.agent
        async def chatting(text: str, ctx: Context) -> str:
            return await ctx.chat(brain, text, system="Help.", tools=[lookup])

        async with mesh:
            run = await self.finished(mesh, "chatting")
        self.assertEqual(self.requests(run), [request.body for request in model.requests])
        first, tool, last = (step for step in self.all_steps(run) if step["kind"] != "body")
        self.assertEqual((first["model"], last["output"]["text"]), ("scripted", "It has shipped."))
        self.assertEqual((tool["name"], tool["input"], tool["output"]), ("lookup", {"order": 7}, "order 7 has shipped"))


if __name__ == "__main__":
    unittest.main()
