"""Input guardrails cover all that a client supplies, and a guard that cannot work is refused."""

import base64
import json
import re
import shutil
import unittest
from subprocess import CompletedProcess

from agent_support import AgentCase, agent_tool, webhook_tool
from document_support import PNG, pdf
from numbers_in_texts import OTHERS, PHONES
from scripted import Call, echo
from service_mocks import Service, mcp

PII = {"type": "pii_detection"}
NO_POKER = {"type": "topic_filter", "blocked_topics": ["poker"], "action": "block"}
PRICE = {"input": 1, "output": 2}


def file(name: str, content: bytes) -> dict[str, str]:
    return {"name": name, "data": base64.b64encode(content).decode()}


def message(role: str, content: str | None, **fields: object) -> dict[str, object]:
    return {"role": role, "content": content, **fields}


def tool_turn(arguments: str, result: str) -> list[dict[str, object]]:
    call = {"id": "c1", "type": "function", "function": {"name": "find", "arguments": json.dumps({"q": arguments})}}
    return [message("assistant", None, tool_calls=[call]), message("tool", result, tool_call_id="c1")]


class Supplied(AgentCase):
    def guarded(self, *rules: object, replies: tuple = (["ok"],), **spec: object) -> str:
        self.server = self.model(*replies)
        return self.agent(self.server, guardrails={"input": rules}, **spec)

    @property
    def sent(self) -> str:
        return json.dumps(self.server.requests[-1].body)

    def complete(self, agent: str, *messages: object, status: int = 200) -> dict:
        tools = [{"type": "function", "function": {"name": "find", "description": "As for tool@shop.test."}}]
        body = {"model": agent, "messages": messages, "tools": tools}
        return self.request("POST", "/v1/chat/completions", body, status=status)

    def test_every_message_of_a_conversation_is_redacted(self) -> None:
        agent = self.guarded(PII)
        earlier = [message(role, f"{role}@shop.test") for role in ("system", "developer", "user", "assistant", "user")]
        self.complete(agent, *earlier, *tool_turn("call@shop.test", "result@shop.test"))
        self.assertEqual((self.sent.count("[REDACTED_EMAIL]"), "shop.test" in self.sent), (8, False), self.sent)

        items = [message(role, f"{role}@shop.test") for role in ("developer", "user", "assistant", "user")]
        self.request("POST", "/v1/responses", {"model": agent, "instructions": "a@shop.test", "input": items})
        self.assertEqual((self.sent.count("[REDACTED_EMAIL]"), "shop.test" in self.sent), (5, False), self.sent)

        body = {
            "threadId": "t", "runId": "r", "state": {}, "tools": [], "forwardedProps": {},
            "messages": [{"id": str(index), **item} for index, item in enumerate(items)],
            "context": [{"description": "who", "value": "context@shop.test"}],
        }  # fmt: skip
        self.assertEqual(self.node.request("POST", f"/agui/{agent}", json.dumps(body)).status, 200)
        self.assertEqual((len(self.server.requests), "shop.test" in self.sent), (3, False), self.sent)

    def test_new_messages_are_blocked_and_earlier_ones_filtered(self) -> None:
        def classify(request):
            return [json.dumps(["poker"] if "poker" in json.loads(request.contents("user")[0])["text"] else [])]

        for rule in NO_POKER, {**NO_POKER, "classifier": self.agent(self.model(classify))}:
            with self.subTest(rule):
                agent, hello = self.guarded(rule), message("user", "hello")
                for messages in [message("system", "poker"), hello], [hello, *tool_turn("cards", "poker")]:
                    self.assertIn("guardrail_blocked", json.dumps(self.complete(agent, *messages, status=400)))
                self.assertEqual(self.server.requests, [])
                self.complete(agent, message("user", "chess"), message("assistant", "poker"), hello)
                contents = [each["content"] for each in self.server.requests[0].body["messages"]]
                self.assertEqual(contents, ["chess", "[FILTERED]", "hello"])

    def test_a_content_filters_classifier_judges_a_text_as_a_whole(self) -> None:
        def classify(request):
            (text,) = json.loads(request.contents("user")[0]).values()
            return ["no list" if "odd" in text else json.dumps(["calls me a fool"] if "fool" in text else [])]

        rule = {"type": "content_filter", "classifier": self.agent(self.model(classify)), "forbidden_keywords": ["tin"]}
        agent = self.guarded(rule, replies=(echo,))
        self.assertEqual(self.ask(agent, "a tin can")["output"], "re: a [FILTERED] can")
        self.assertEqual(self.ask(agent, "odd", status="failed")["error"]["code"], "guardrail_failed")
        self.assertEqual(self.ask(agent, "you fool", status="failed")["error"]["code"], "guardrail_blocked")
        self.assertEqual(len(self.server.requests), 1)

        del rule["forbidden_keywords"]
        self.complete(self.guarded(rule), message("user", "fool"), message("assistant", "No."), message("user", "hi"))
        contents = [each["content"] for each in self.server.requests[0].body["messages"]]
        self.assertEqual(contents, ["[FILTERED]", "No.", "hi"])
        run = self.ask(self.guarded({**rule, "action": "warn"}), "you fool")
        self.assertIn("the input contains blocked content", json.dumps(run))

        run = self.ask(self.agent(self.model(["you ", "fool"]), guardrails={"output": [rule]}), status="failed")
        self.assertEqual(run["error"]["code"], "guardrail_blocked")
        for part in "", "/events", "/steps":
            response = self.node.request("GET", f"/v1/runs/{run['id']}{part}")
            self.assertEqual(response.status, 200)
            self.assertNotIn("fool", response.body.decode())

    def test_a_length_limit_holds_for_each_message(self) -> None:
        agent = self.guarded({"type": "max_length", "max_chars": 5})
        self.complete(agent, *(message(role, "1234567") for role in ("system", "user", "assistant", "user")))
        self.assertEqual({each["content"] for each in self.server.requests[0].body["messages"]}, {"12345"})

    def test_the_context_is_guarded_where_the_prompt_shows_it(self) -> None:
        child = self.model(["ok"])
        tools = [agent_tool(self.agent(child, prompts={"system": "{{ customer.mail }}"}))]
        replies = ([Call("delegate", {"query": "go"})], ["ok"])
        agent = self.guarded(PII, NO_POKER, replies=replies, tools=tools, prompts={"system": "{{ customer.mail }}"})
        self.ask(agent, context={"customer": {"mail": "ann@shop.test", "likes": "poker"}})
        self.assertEqual(self.server.requests[0].contents("system"), ["[REDACTED_EMAIL]"])
        self.assertEqual(child.requests[0].contents("system"), ["ann@shop.test"])
        error = self.ask(agent, context={"customer": {"mail": "poker"}}, status="failed")["error"]
        self.assertIn("the context contains the blocked topic 'poker'", error["message"])

    def test_the_names_and_texts_of_files_are_guarded(self) -> None:
        agent = self.guarded(PII, NO_POKER)
        files = [file("from bob@shop.test.csv", b"name,mail\nAnn,ann@shop.test\n"), file("photo.png", PNG)]
        run = self.ask(agent, files=files, session="s")
        self.assertEqual(("Ann,[REDACTED_EMAIL]" in self.sent, "shop.test" in self.sent), (True, False), self.sent)
        self.assertIn("cannot check photo.png", json.dumps(run))
        self.ask(agent, "and now?", session="s")
        self.assertEqual(("Ann,[REDACTED_EMAIL]" in self.sent, "shop.test" in self.sent), (True, False), self.sent)
        error = self.ask(agent, files=[file("a.txt", b"poker")], status="failed")["error"]
        self.assertEqual(error["code"], "guardrail_blocked")

    @unittest.skipUnless(shutil.which("pdftotext"), "needs pdftotext")
    def test_a_pdf_with_a_match_reaches_the_model_as_text(self) -> None:
        agent = self.guarded(PII)
        self.ask(agent, files=[file("a.pdf", pdf("Write to ann@shop.test"))])
        self.assertEqual(("Write to [REDACTED_EMAIL]" in self.sent, "application/pdf" in self.sent), (True, False))
        self.ask(agent, files=[file("a.pdf", pdf("Nothing personal"))])
        self.assertIn("application/pdf", self.sent)

    def test_the_comment_of_a_rejection_is_guarded(self) -> None:
        tool = webhook_tool(self.webhook(["shipped"]), requires_approval=True)
        agent = self.guarded(PII, NO_POKER, replies=([Call("lookup", {"order": 7})], echo), tools=[tool])
        run = self.ask(agent, status="input_required")["id"]
        self.request("POST", f"/v1/runs/{run}/resume", {"input": False, "comment": "poker, ask ann@shop.test"})
        self.assertIn("call of lookup: [FILTERED], ask [REDACTED_EMAIL]", self.wait_run(run)["output"])

    def test_phone_numbers_are_redacted_and_other_numbers_are_not(self) -> None:
        texts = [text for table in (PHONES, OTHERS) for group in table.values() for text in group]
        plain = [re.sub("[<>]", "", text) for text in texts]
        expected = [re.sub("<.*?>", "[REDACTED_PHONE]", text) for text in texts]
        agent = self.guarded(PII)
        self.ask(agent, plain)
        for wanted, got in zip(expected, json.loads(self.server.requests[0].contents("user")[0]), strict=True):
            with self.subTest(wanted):
                self.assertEqual(got, wanted)
        self.ask(agent, {"order_id": "4155552671", "phone": "12345678"})
        got = json.loads(self.server.requests[1].contents("user")[0])
        self.assertEqual(got, {"order_id": "4155552671", "phone": "[REDACTED_PHONE]"})

        whole = "\n".join(plain)
        model = self.model([whole[start : start + 7] for start in range(0, len(whole), 7)])
        run = self.ask(self.agent(model, guardrails={"output": [PII]}))
        streamed = "".join(event.data for event in self.events(run["id"]) if event.name == "chunk")
        lines = "\n".join(expected).splitlines()
        self.assertEqual((run["output"].splitlines(), streamed.splitlines()), (lines, lines))

    def test_a_card_or_a_phone_is_found_in_a_json_number(self) -> None:
        others = {"order": 4111111111111112, "amount": 4155552671}
        given = {"paid_with": [4111111111111111], "phone": 4155552671, **others}
        self.ask(self.guarded(PII), given)
        got = json.loads(self.server.requests[0].contents("user")[0])
        self.assertEqual(got, {"paid_with": ["[REDACTED_CC]"], "phone": "[REDACTED_PHONE]", **others})
        self.ask(self.guarded({**PII, "entities": ["email"]}), given)
        self.assertEqual(json.loads(self.server.requests[0].contents("user")[0]), given)
        run = self.ask(self.guarded({**PII, "action": "block"}), {"card": 4111111111111111}, status="failed")
        self.assertEqual(run["error"]["code"], "guardrail_blocked")

    def test_patterns_ignore_case_only_in_astromeshs_files(self) -> None:
        text, rules = "Project Heron", [{"type": "content_filter", "blocked_patterns": [r"project \w+"]}]
        for version, expected in {"astromesh": "[FILTERED]", "meshnode": text}.items():
            definition = json.loads(self.definition(version, self.model([text]), guardrails={"output": rules}))
            self.request("POST", "/v1/definitions", definition | {"apiVersion": f"{version}/v1"})
            run = self.ask(version)
            self.assertEqual(run["output"], expected)
            steps = self.get(f"/v1/runs/{run['id']}/steps")["steps"]
            self.assertEqual(text in json.dumps(steps), expected == text, steps)


class Applying(AgentCase):
    def apply(self, name: str, spec: dict[str, object], kind: str = "Agent", **top: object) -> CompletedProcess[str]:
        document = {"apiVersion": "meshnode/v1", "kind": kind, "metadata": {"name": name}, "spec": spec, **top}
        return self.node.command("apply", "-f", "-", input=json.dumps(document))

    def warnings(self, name: str, spec: dict[str, object], kind: str = "Agent") -> str:
        return self.succeed(self.apply(name, spec, kind)).stderr

    def candidate(self, name: str, **fields: object) -> dict[str, object]:
        return {"endpoint": "http://127.0.0.1:1", "model": name, **fields}

    def test_a_limit_on_money_needs_the_price_of_each_model(self) -> None:
        priced = self.candidate("priced", price=PRICE)
        limit = {"guardrails": {"output": [{"type": "cost_limit", "max_cost_per_turn": 1}]}}
        roles = {"planner": {"candidates": [{"provider": "mesh", "model": "served"}]}}
        for name, models in {"spare": {"fallback": self.candidate("spare")}, "served": {"roles": roles}}.items():
            refused = self.apply("own", {"model": {"primary": priced, **models}, **limit})
            self.refuse(refused, 1, "cost_limit does not count", f"model '{name}', which has no price")
        free = self.candidate("free", price={"input": 0, "output": 0})
        self.assertEqual(self.warnings("own", {"model": {"primary": priced, "fallback": free}, **limit}), "")

        # The model is two calls away, and either end may be applied last.
        leaf = {"model": {"primary": self.candidate("far")}}
        top = {"model": {"primary": priced}, "tools": [agent_tool("middle")], **limit}
        self.assertEqual(self.warnings("leaf", leaf), "")
        self.assertEqual(self.warnings("middle", {"model": {"primary": priced}, "tools": [agent_tool("leaf")]}), "")
        self.refuse(self.apply("top", top), 1, "'far' of the agent 'leaf'")
        schedule = {"agent": "middle", "cron": "0 0 1 1 *", "budget": {"cost": 1}}
        self.refuse(self.apply("yearly", schedule, "Schedule"), 1, "budget.cost does not count")
        self.assertEqual(self.warnings("leaf", {"model": {"primary": priced}}), "")
        self.assertEqual(self.warnings("top", top), "")
        self.refuse(self.apply("leaf", leaf), 1, "of the agent 'top' does not count")

        # A limit in another namespace does not hold the model back, so the status names its stored definition.
        self.succeed(self.apply("top", top, metadata={"name": "top", "namespace": "sales"}))
        self.assertNotIn("agent/top", " ".join(self.get("/v1/status")["node"]["warnings"]))
        self.assertEqual(self.warnings("leaf", leaf), "")
        self.assertIn("in agent/top, the guardrail cost_limit", " ".join(self.get("/v1/status")["node"]["warnings"]))
        self.get("/v1/agents/top")

    def test_cost_optimized_needs_every_price(self) -> None:
        model = {"primary": self.candidate("a", price=PRICE), "routing": {"strategy": "cost_optimized"}}
        said = self.warnings("cheap", {"model": {**model, "fallback": self.candidate("b")}})
        self.assertIn("cost_optimized takes the openai_compat model 'b' for free, since it has no price", said)
        self.assertEqual(self.warnings("cheap", {"model": {**model, "fallback": self.candidate("b", price=PRICE)}}), "")

    def test_no_model_without_a_price_is_called_under_a_budget_of_money(self) -> None:
        model = self.model(echo)
        agent = self.agent(model)
        self.succeed(self.apply("above", {"flow": {"agent": agent}}, "Flow"))
        for name in agent, "above":
            run = self.ask(name, budget={"cost": 1}, status="failed")
            self.assertIn("budget.cost cannot count", json.dumps(run["error"]))
        self.assertEqual(model.requests, [])
        self.ask("above", budget={"tokens": 1000})
        self.ask(self.agent(model, primary={"price": PRICE}), budget={"cost": 1})

    def test_a_denial_that_matches_no_tool_is_refused(self) -> None:
        spec = {"model": {"primary": self.candidate("m")}, "tools": [{"name": "workspace", "type": "builtin"}]}
        for denial in "write_file", "*_delete":
            denying = {**spec, "permissions": {"denied_actions": ["edit", denial]}}
            self.refuse(self.apply("denying", denying), 1, f"denies '{denial}', which matches none")
        self.succeed(self.apply("denying", {**spec, "permissions": {"denied_actions": ["workspace", "*rit*"]}}))

    def test_a_denial_is_checked_when_the_last_server_lists_its_tools(self) -> None:
        def entry(name: str, *tools: str) -> dict[str, str]:
            server = self.enterContext(Service(lambda request: mcp(request, {tool: {} for tool in tools})))
            return {"name": name, "type": "mcp_http", "url": server.url}

        model, tools = self.model(echo), [entry("crm", "look", "user_delete"), entry("shop", "look", "drop")]
        agent = self.agent(model, tools=tools, permissions={"denied_actions": ["*_delete", "dorp"]})
        self.assertIn("denies 'dorp'", self.ask(agent, status="failed")["error"]["message"])
        self.assertEqual(model.requests, [])
        self.ask(self.agent(model, tools=tools, permissions={"denied_actions": ["*_delete", "drop", "shop_look"]}))
        self.assertEqual([tool["function"]["name"] for tool in model.requests[0].body["tools"]], ["look"])

    def test_a_reservation_without_a_unit_is_refused(self) -> None:
        for kind, memory in ("Model", 60), ("Worker", "24000"):
            refused = self.apply("large", {"command": ["true"], "gpu": {"memory": memory}}, kind)
            self.refuse(refused, 1, f"spec.gpu.memory has no unit, so it reserves {memory} bytes")

    def test_a_model_says_where_its_requests_go(self) -> None:
        models = {"primary": self.candidate("m"), "fallback": {"model": "llama"}}
        self.refuse(self.apply("vague", {"model": models}), 1, "fallback has neither a provider nor an endpoint")

    def test_a_rule_that_cannot_take_effect_is_refused(self) -> None:
        for rule, fault in [
            ({"type": "content_filter"}, "input[0] checks nothing"),
            ({"type": "topic_filter"}, "input[0] checks nothing"),
            ({**PII, "entities": []}, "input[0] checks nothing"),
            ({**PII, "entities": ["email", "passport"]}, "has the unknown value 'passport'"),
            ({"type": "max_length"}, "input[0] has no limit"),
            ({"type": "cost_limit"}, "input[0] has no limit"),
        ]:
            spec = {"model": {"primary": self.candidate("m")}, "guardrails": {"input": [rule]}}
            for version in "meshnode/v1", "astromesh/v1":
                self.refuse(self.apply("idle", spec, apiVersion=version), 1, fault)
        self.get("/v1/agents/idle", status=404)


if __name__ == "__main__":
    unittest.main()
