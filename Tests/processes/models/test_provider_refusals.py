"""Which refusals of a provider are waited for, what a waiting run shows, and answers that are empty or have no end."""

import json
import time
import unittest
from typing import Any

from agent_support import API_KEY, NUMBERS
from memory_support import MemoryCase, embed
from provider_replies import chat, claude, completion, responses, stream
from scripted import TOKENS_IN, Call, Request, ScriptedServer, Status, echo
from support import wait_until

# With these fields, a second request shows that the call has waited.
ONLY_WAITS = {"max_retries": 0, "wait": "1m"}
DOWN = [Status(503, {"error": {"message": "closed for repairs"}})]
SOON = {"Retry-After": 1}


def error(message: str, **fields: Any) -> dict[str, Any]:
    return {"error": {"message": message, **fields}}


def ollama(text: str) -> list[Status]:
    return [Status(200, {"message": {"content": text}, "done": True, "done_reason": "stop"})]


def reasonless(text: str) -> list[Status]:
    body = f"data: {json.dumps(chat(text)[0])}\n\ndata: [DONE]\n\n"
    return [Status(200, body, {"Content-Type": "text/event-stream"})]


def warnings_of(run: dict[str, Any]) -> str:
    return "\n".join(each for step in run["steps"] for each in step.get("warnings") or [])


ANSWERS = {
    "openai_compat": lambda text: stream(completion({"content": text})),
    "openai_responses": lambda text: stream(responses(text)),
    "anthropic": lambda text: stream(claude(text)),
    "ollama": ollama,
}
PASSING = [
    Status(429, error("Limit of tokens per day (TPD) reached. Please try again in 20ms.")),
    Status(429, error("You have used your requests per day."), SOON),
    Status(429, error("Requests per day.", status="RESOURCE_EXHAUSTED", details=[{"retryDelay": "0.1s"}])),
    Status(429, error("No requests per day are left.", code="rate_limit_exceeded")),
    Status(429, error("Too fast; see /errors#token-limit", code="insufficient_quota")),
    Status(429, error("The quota is used up.", code="insufficient_quota"), SOON),
    Status(403, error("You are throttled."), SOON),
    Status(402, error("Over budget for now.", metadata={"reason": "in_flight_budget_exhausted"}), SOON),
    Status(429, error("Token budget exceeded for this window.")),
    Status(429, error("The spend limit per minute is reached.")),
    Status(503, error("Retry budget exhausted.")),
    Status(498, error("The flex tier is full.")),
    Status(500, error("The runner has crashed.")),
]
LASTING = [
    Status(429, error("Add funds.", code="insufficient_quota")),
    Status(
        429, error("See you in June.", type="rate_limit_error", details={"error_code": "enforced_spend_limit_reached"})
    ),
    Status(429, error("The upstream server said insufficient_quota.", code=429)),
    Status(429, error("Your prepayment credits are depleted.", code=429)),
    Status(429, error("Your credit balance is too low.", code=429)),
    Status(429, error("The free tier allows 50 requests per day.", code=429)),
    Status(429, error("Come back tomorrow, try again in 14h2m.", code="rate_limit_exceeded")),
    Status(400, error("Unknown value 'try again in 1s'.", type="invalid_request_error")),
    Status(402, error("Pay first.", type="billing_error")),
    Status(401, error("Who are you?", type="authentication_error")),
    Status(500, error("llama3:70b requires more system memory (40 GiB) than is available (7 GiB)")),
    Status(500, error("unable to load model: /models/blobs/sha256-0a")),
    Status(500, error("error loading model: unknown model architecture: 'novel'")),
    Status(400, error("The prompt was filtered, try again in 1s.", code="content_filter"), SOON),
]
SPENT = [
    # LiteLLM has used each of these statuses.
    *(Status(code, error("Key is over.", type="budget_exceeded", code=str(code))) for code in (400, 422, 429)),
    Status(429, error("No deployments available - crossed budget: Exceeded budget for provider", code="429")),
    Status(400, error("ExceededBudget: End User=ann over budget.", type="auth_error")),
    Status(400, error("Authentication Error, ExceededBudget: Crossed spend within team.", type="auth_error")),
    Status(400, error("Budget exceeded for this team.")),
    Status(429, error("Ask your admin.", code="key_budget_exceeded"), {"Retry-After": 600}),
    Status(402, error("Add more.", type="quota_for_entity_exceeded")),
    Status(403, error("Budget limit exceeded (monthly limit).", code=403)),
    Status(429, error("See your settings.", code="organization_spend_limit_exceeded")),
    Status(429, {"detail": "Budget limit exceeded for policy 'team'. Limit: $5.00 per 1 day."}),
]


class ProviderCase(MemoryCase):
    def asking(self, server: ScriptedServer, **primary: Any) -> str:
        """An agent. Its model has a name of its own, since the mesh remembers the outages of a port's former server."""
        name = f"asking_{next(NUMBERS)}"
        self.request("POST", "/v1/definitions", json.loads(self.definition(name, server, {"model": name, **primary})))
        self.node.wait_until(name, lambda: self.node.request("GET", f"/v1/agents/{name}").status == 200)
        return name

    def after(self, *replies: Any, provider: str = "openai_compat", **primary: Any) -> tuple[ScriptedServer, str]:
        """Starts a run whose provider gives these replies, and then answers."""
        server = self.model(*replies, ANSWERS[provider]("Fine."))
        endpoint = server.url if provider == "ollama" else f"{server.url}/v1"
        return server, self.start(self.asking(server, provider=provider, endpoint=endpoint, **primary))

    def reason(self, run: str) -> str:
        return self.get(f"/v1/runs/{run}")["waiting_for"] or ""


class Refusals(ProviderCase):
    def test_a_refusal_that_passes_is_waited_for(self) -> None:
        started = [self.after([each], **ONLY_WAITS) for each in PASSING]
        for refusal, (server, run) in zip(PASSING, started, strict=True):
            with self.subTest(refusal):
                self.assertEqual((self.wait_run(run)["output"], len(server.requests)), ("Fine.", 2))
                self.assertGreaterEqual(
                    server.requests[1].received - server.requests[0].received, refusal.headers.get("Retry-After", 0)
                )

    def test_a_refusal_that_lasts_fails_at_once_with_its_words_also_inside_a_stream(self) -> None:
        cases = [(each, reply) for each in LASTING for reply in ([each], stream([each.body]))]
        started = [self.after(reply) for _, reply in cases]
        for (refusal, reply), (server, run) in zip(cases, started, strict=True):
            with self.subTest(reply):
                self.assertIn(refusal.body["error"]["message"], self.wait_run(run, "failed")["error"]["message"])
                self.assertEqual(len(server.requests), 1)

    def test_a_spent_budget_fails_at_once_whatever_its_status(self) -> None:
        replies = [[each] for each in SPENT] + [stream([SPENT[2].body])]
        for reply, (server, run) in zip(replies, [self.after(each) for each in replies], strict=True):
            with self.subTest(reply):
                failure = self.wait_run(run, "failed")["error"]
                self.assertEqual((failure["code"], len(server.requests)), ("model_rate_limited", 1))
                self.assertIn("raise the budget", failure["hint"])

    def test_quoted_words_are_no_spent_budget(self) -> None:
        quote = error("Invalid value: 'we are over budget'.", type="invalid_request_error")
        for reply in [Status(400, quote)], [Status(422, quote)], stream([quote]):
            failure = self.wait_run(self.after(reply)[1], "failed")["error"]
            self.assertEqual(failure["code"], "model_request_rejected")
            self.assertNotIn("budget", failure.get("hint", ""))

    def test_a_spent_budget_is_not_blamed_on_the_conversation(self) -> None:
        agent = self.asking(server := self.model(["Hi."], [SPENT[1]]))
        for status in "completed", "failed", "failed", "failed":
            self.ask(agent, status=status, session="s")
        self.assertEqual(len(server.requests), 4)

    def test_an_error_inside_a_stream_is_waited_for_like_its_status(self) -> None:
        failed = {"type": "response.failed", "response": {"status": "failed", **error("Oops.", code="server_error")}}
        cases = [
            ("openai_responses", [{"type": "error", "code": "server_is_overloaded", "message": "Busy."}]),
            ("openai_responses", [failed]),
            ("anthropic", [claude("a")[0], {"type": "error", **error("Oops.", type="api_error")}]),
            ("anthropic", [*claude("Half")[:7], {"type": "error", **error("Busy.", type="overloaded_error")}]),
            ("openai_compat", [error("Busy.", status="UNAVAILABLE")]),
            ("openai_compat", [error("Something has happened.")]),
            ("openai_compat", [error("Tokens per day; try again in 20ms.", code=429)]),
            ("openai_compat", [chat("Half")[0], error("Oops.", code=500)]),
        ]
        started = [self.after(stream(events), provider=provider, **ONLY_WAITS) for provider, events in cases]
        for case, (server, run) in zip(cases, started, strict=True):
            with self.subTest(case):
                self.assertEqual((self.wait_run(run)["output"], len(server.requests)), ("Fine.", 2))

    def test_an_answer_that_breaks_off_is_not_bought_without_end(self) -> None:
        without_code = stream([chat("Half")[0], error("Something has happened.")])
        server, run = self.after(without_code, **ONLY_WAITS)
        self.wait_run(run, "failed")
        self.assertEqual(len(server.requests), 1)

    def test_embeddings_follow_the_same_rules(self) -> None:
        for refusal, status in [
            (Status(200, error("Busy.", code=503)), "completed"),
            (Status(429, error("Tokens per day; try again in 20ms.")), "completed"),
            (Status(200, error("Add funds.", code="insufficient_quota")), "failed"),
            (SPENT[2], "failed"),
            (Status(500, error("it requires more system memory")), "failed"),
        ]:
            with self.subTest(refusal):
                server = self.webhook([refusal], embed)
                model = {"provider": "openai_compat", "endpoint": server.url, "model": f"e{next(NUMBERS)}"}
                knowledge = {"pipeline": self.pipeline(embeddings=model | ONLY_WAITS)}
                run = self.ask(self.agent(self.model(echo), knowledge=knowledge), status=status)
                self.assertEqual(len(server.requests), 2 if status == "completed" else 1)
                self.assertEqual(refusal.body["error"]["message"] in json.dumps(run["error"]), status == "failed")

    def test_a_token_program_is_waited_for_only_if_it_has_worked(self) -> None:
        file = self.mesh.folder / "access-token"
        script = f"cat {file} 2>/dev/null || {{ echo the network is down >&2; exit 1; }}"
        agent = self.asking(self.model(echo), token={"command": ["sh", "-c", script], "lifetime": 0})
        self.assertEqual(self.ask(agent, status="failed")["error"]["code"], "model_authentication_failed")
        file.write_text("ya29.abcdef")
        self.ask(agent)
        file.rename(kept := file.with_name("kept"))
        run = self.start(agent)
        wait_until("the run waits", lambda: "the network is down" in self.reason(run), poll=0.1)
        kept.rename(file)
        self.wait_run(run)

    def test_claude_on_vertex_has_its_model_in_the_url(self) -> None:
        server, path = (
            self.model(stream(claude("Hi."))),
            "/v1/projects/p/publishers/anthropic/models/c:streamRawPredict",
        )
        token = {"command": ["echo", "ya29.abcdef"]}
        agent = self.asking(server, provider="anthropic", endpoint=server.url + path, token=token)
        self.assertEqual(self.ask(agent)["output"], "Hi.")
        [request] = server.requests
        self.assertEqual((request.path, request.headers["Authorization"]), (path, "Bearer ya29.abcdef"))
        self.assertEqual((request.body["anthropic_version"], "model" in request.body), ("vertex-2023-10-16", False))

    def test_claude_on_bedrock_is_below_its_own_path(self) -> None:
        server = self.model(stream(claude("Hi.")))
        agent = self.asking(server, provider="anthropic", endpoint=f"{server.url}/anthropic", api_key_env="MODEL_KEY")
        self.assertEqual(self.ask(agent)["output"], "Hi.")
        [request] = server.requests
        self.assertEqual((request.path, request.headers["x-api-key"]), ("/anthropic/v1/messages", API_KEY))

    def test_a_waiting_run_shows_the_last_words_but_no_key(self) -> None:
        server = self.model([Status(503, error(f"no GPU is free for {API_KEY}"), {"Retry-After": 2})])
        agent = self.asking(server, api_key_env="MODEL_KEY")
        (rows := self.mesh.folder / "rows.jsonl").write_text('"row"\n')
        run, batch = self.start(agent), self.mesh.spawn("run", agent, "--each", rows, node=self.node)
        wait_until("the run shows them", lambda: "its last error was: no GPU is free" in self.reason(run), poll=0.1)
        self.assertNotIn(API_KEY, self.reason(run))
        wait_until("the batch shows them", lambda: "no GPU is free" in batch.text())
        server.replies = [[Status(503, error("the disk is full"), {"Retry-After": 30})]]
        for place, read in {
            "run": lambda: self.reason(run),
            "list": lambda: next(
                e["waiting_for"] or "" for e in self.get(f"/v1/runs?agent={agent}")["runs"] if e["id"] == run
            ),
            "runs show": lambda: self.node.command("runs", "show", run).stdout,
        }.items():
            wait_until(f"{place} shows the newer words", lambda read=read: "the disk is full" in read(), poll=0.2)
        self.succeed(self.node.command("runs", "cancel", "--agent", agent))

    def test_words_that_repeat_a_request_reach_only_the_same_user(self) -> None:
        def refuse(request: Request) -> list[Status]:
            return [Status(429, error(f"cannot take '{request.contents('user')[-1]}'"), {"Retry-After": 40})]

        server = self.model(refuse)
        agent = self.asking(server)
        first = self.start(agent, "my password", user="ann")
        wait_until("it waits", lambda: "my password" in self.reason(first), poll=0.1)
        own, other = self.start(agent, user="ann"), self.start(agent, user="bob")
        wait_until("both wait", lambda: all("rate limit" in self.reason(run) for run in (own, other)), poll=0.1)
        self.assertEqual(len(server.requests), 1)
        self.assertEqual(["my password" in self.reason(run) for run in (own, other)], [True, False])
        self.succeed(self.node.command("runs", "cancel", "--agent", agent))


class Circuits(ProviderCase):
    def fail_three_times(self, agent: str) -> None:
        for _ in range(3):
            self.assertEqual(self.ask(agent, status="failed")["error"]["code"], "model_provider_unavailable")

    def check_concurrent_calls_succeed(self, agent: str, server: ScriptedServer) -> None:
        gate, before = self.gate(), len(server.requests)
        server.replies = [[gate, "Back."]]
        runs = [self.start(agent) for _ in range(5)]
        server.wait_requests(before + 5)
        gate.set()
        self.assertEqual([self.wait_run(run)["output"] for run in runs], ["Back."] * 5)

    def test_a_provider_that_has_recovered_fails_no_call(self) -> None:
        agent = self.asking(server := self.model(DOWN), wait="0s", max_retries=0)
        self.fail_three_times(agent)
        self.check_concurrent_calls_succeed(agent, server)

    def test_an_open_circuit_moves_its_model_behind_the_fallback(self) -> None:
        first, second = self.model(DOWN), self.model(["Second."])
        models = [{"endpoint": each.url, "model": "m", "max_retries": 1} for each in (first, second)]
        agent = f"pair_{next(NUMBERS)}"
        definition = json.loads(self.definition(agent, first))
        definition["spec"]["model"] = {"primary": models[0], "fallback": models[1]}
        self.succeed(self.node.command("apply", "-f", "-", input=json.dumps(definition)))
        self.assertEqual([self.ask(agent)["output"] for _ in range(4)], ["Second."] * 4)
        self.assertEqual(len(first.requests), 3 * 2)
        second.replies = [DOWN]
        self.assertNotIn("model_circuit_open", json.dumps(self.ask(agent, status="failed")))
        self.assertEqual(len(first.requests), 3 * 2 + 1)
        first.replies = [["First."]]
        self.assertEqual(self.ask(agent)["output"], "First.")

    def test_a_cooldown_in_the_definition_is_obeyed_and_no_longer(self) -> None:
        agent = self.asking(server := self.model(DOWN), max_retries=0, circuit_breaker={"cooldown": "1h"})
        self.fail_three_times(agent)
        self.assertEqual(self.ask(agent, status="failed")["error"]["code"], "model_circuit_open")
        self.assertEqual(len(server.requests), 3)

        agent = self.asking(server := self.model(DOWN), max_retries=0, circuit_breaker={"cooldown": "100ms"})
        self.fail_three_times(agent)
        time.sleep(0.1)
        self.check_concurrent_calls_succeed(agent, server)


class DoubtfulAnswers(ProviderCase):
    def test_an_empty_answer_is_tried_once_more(self) -> None:
        for provider, answer in ANSWERS.items():
            with self.subTest(provider):
                once, twice = (self.after(*[answer(" \n")] * count, provider=provider) for count in (1, 2))
                run = self.wait_run(once[1])
                self.assertEqual((run["output"], warnings_of(run)), ("Fine.", ""))
                run = self.wait_run(twice[1])
                self.assertEqual((run["output"].strip(), len(twice[0].requests)), ("", 2))
                self.assertIn("empty answer", warnings_of(run))

    def test_both_tries_are_counted(self) -> None:
        run = self.ask(self.asking(self.model([""], ["Fine."]), max_retries=0))
        self.assertEqual((run["output"], run["usage"]["tokens_in"]), ("Fine.", 2 * TOKENS_IN))

    def test_a_stream_without_a_reason_is_tried_once_more(self) -> None:
        events = list(self.events(self.after(reasonless("It costs 1"))[1]))
        self.assertEqual((events[-1].data["output"], warnings_of(events[-1].data)), ("Fine.", ""))

        agent = self.asking(server := self.model(reasonless("It costs 1")))
        counts = []
        for _ in range(5):
            run = self.ask(agent)
            self.assertEqual(run["output"], "It costs 1")
            self.assertIn("may be cut off", warnings_of(run))
            counts.append(len(server.requests))
        # After six of them, the server is taken to name no reasons.
        self.assertEqual(counts, [2, 4, 6, 7, 8])

    def test_a_client_of_the_openai_api_gets_a_second_try_only_from_a_model_that_names_reasons(self) -> None:
        server = self.model(reasonless("One"), ["Two"], reasonless("Thr"), ["Three"])
        body = {"model": self.asking(server), "messages": [{"role": "user", "content": "Count."}]}
        answers = [self.request("POST", "/v1/chat/completions", body)["choices"][0] for _ in range(3)]
        self.assertEqual([each["message"]["content"] for each in answers], ["One", "Two", "Three"])

    def test_a_tool_call_and_the_token_limit_are_not_tried_again(self) -> None:
        server = self.model([Call("note", {})], ["Done."])
        self.ask(self.agent(server, tools=[{"name": "note", "type": "client", "description": "Notes."}]))
        self.assertEqual(len(server.requests), 2)
        for text in ("Half", ""):
            server, run = self.after(stream(completion({"content": text}, finish="length")))
            self.assertEqual(self.wait_run(run, "failed")["error"]["code"], "model_truncated")
            self.assertEqual(len(server.requests), 1)


if __name__ == "__main__":
    unittest.main()
