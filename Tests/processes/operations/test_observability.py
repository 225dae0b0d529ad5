"""Traces, the metrics of runs, `meshnode cost` and the OpenAPI document."""

import json
import re
import unittest
from typing import ClassVar
from urllib.request import ProxyHandler, Request, build_opener

from opentelemetry import trace as tracing
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceResponse
from opentelemetry.sdk.trace import TracerProvider

from agent_support import agent_tool, webhook_tool
from memory_support import MemoryCase
from metric_support import expressions, families, named_in, promtool
from otlp_support import Collector
from scripted import TOKENS_IN, TOKENS_OUT, Call, Status
from sdk_support import with_mesh
from support import PATIENCE, ROOT, Mesh, wait_until

# isort: split
from meshnode import Context

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
PRICED = {"price": {"input": 1_000, "output": 2_000}}
COST = (TOKENS_IN + 2 * TOKENS_OUT) / 1_000


def traceparent(span):
    return f"00-{span.trace}-{span.id}-01"


class TracedCase(MemoryCase):
    environment: ClassVar[dict[str, str]]

    @classmethod
    def setUpClass(cls):
        cls.collector = Collector()
        cls.addClassCleanup(cls.collector.close)
        cls.mesh = Mesh()
        cls.addClassCleanup(cls.mesh.close)
        environment = {**cls.collector.environment, **cls.environment}
        cls.node = cls.mesh.create("alpha", "--http", f"{cls.mesh.address}:0", environment=environment)
        cls.nodes = [cls.node]
        cls.mesh.wait_replicas()

    def metric(self, series):
        text = self.node.request("GET", "/metrics").body.decode()
        return sum(float(line.rsplit(" ", 1)[1]) for line in text.splitlines() if line.startswith(series))

    def spans_of_search(self, model):
        """The attributes of a run's three spans, by their operations."""
        self.ingest(self.pipeline("fruit"), "a.md", "secret apples")
        agent = self.agent(model, knowledge={"pipeline": "fruit"}, primary={"provider": "azure"})
        spans = self.collector.trace(self.post_run(agent, {"input": "secret apples?", "user": "ann"})["id"], 3)
        return {span.attributes.get("gen_ai.operation.name"): span.attributes for span in spans}

    def wait_usage(self, agent, steps):
        def report():
            found = self.get(f"/v1/usage?agent={agent}")
            return found if found["total"]["steps"] >= steps else None

        return wait_until(f"the usage of {agent} has {steps} steps", report)


class Observability(TracedCase):
    environment: ClassVar = {
        "OTEL_EXPORTER_OTLP_HEADERS": "Authorization=Bearer%20abc, x-team=red",
        "OTEL_SERVICE_NAME": "shop",
        "OTEL_RESOURCE_ATTRIBUTES": "deployment.environment.name=test",
    }

    def test_a_run_and_its_children_continue_the_callers_trace(self):
        hook = self.webhook(["secret result"])
        child = self.agent(self.model(["secret answer"]), primary=PRICED)
        model = self.model([Call("lookup", {"order": 7})], [Call("delegate", {"query": "secret"})], ["secret end"])
        agent = self.agent(model, tools=[webhook_tool(hook), agent_tool(child)], primary=PRICED)
        headers = {"traceparent": f"00-{TRACE}-{PARENT}-01"}
        run = self.post_run(agent, {"input": "secret question", "session": "ann"}, headers=headers)
        self.assertEqual((run["status"], run["trace_id"]), ("completed", TRACE))

        spans = self.collector.trace(TRACE, 7)
        names = {PARENT: "caller", **{span.id: span.name for span in spans}}
        outer, inner, chat = f"invoke_agent {agent}", f"invoke_agent {child}", "chat scripted"
        tree = [("caller", outer), (outer, "execute_tool lookup"), (outer, inner), (inner, chat), *[(outer, chat)] * 3]
        self.assertCountEqual([(names[span.parent], span.name) for span in spans], tree)
        self.assertEqual(len(names), 8)
        first, tool = (next(span for span in spans if span.name == name) for name in (chat, "execute_tool lookup"))
        expected = {
            "gen_ai.operation.name": "chat",
            "gen_ai.provider.name": "openai",
            "meshnode.model.provider": "openai_compat",
            "gen_ai.request.model": "scripted",
            "gen_ai.conversation.id": "ann",
            "gen_ai.usage.input_tokens": TOKENS_IN,
            "gen_ai.usage.output_tokens": TOKENS_OUT,
            "gen_ai.response.finish_reasons": ["tool_call"],
            "meshnode.run.id": run["id"],
        }
        self.assertEqual({name: first.attributes.get(name) for name in expected}, expected)
        self.assertAlmostEqual(first.attributes["meshnode.usage.cost"], COST)
        self.assertEqual((first.proto.kind, tool.proto.kind), (3, 1))
        self.assertEqual(model.requests[0].headers["traceparent"], traceparent(first))
        self.assertEqual(hook.requests[0].headers["traceparent"], traceparent(tool))
        resource = [first.resource[name] for name in ("service.name", "service.instance.id")]
        self.assertEqual([*resource, first.resource["deployment.environment.name"]], ["shop", "alpha", "test"])
        _, path, sent, _ = self.collector.requests[-1]
        self.assertEqual((path, sent["Authorization"], sent["x-team"]), ("/v1/traces", "Bearer abc", "red"))
        self.assertNotIn(b"secret", b"".join(request[3] for request in self.collector.requests))

        self.assertEqual(self.wait_usage(agent, 3)["total"]["tokens_in"], 3 * TOKENS_IN)
        self.assertEqual(self.wait_usage(child, 1)["total"]["tokens_in"], TOKENS_IN)

    def test_spans_name_the_search_the_user_and_cached_tokens(self):
        usage = {"prompt_tokens": 100, "completion_tokens": 9, "prompt_tokens_details": {"cached_tokens": 90}}
        reply = {"choices": [{"finish_reason": "stop", "message": {"content": "Hi."}}], "usage": usage}
        spans = self.spans_of_search(self.model([Status(200, reply)]))
        self.assertEqual({span["user.id"] for span in spans.values()}, {"ann"})
        self.assertEqual(spans["retrieval"]["gen_ai.data_source.id"], "fruit")
        self.assertEqual(spans["chat"]["gen_ai.usage.cache_read.input_tokens"], 90)
        self.assertEqual(spans["chat"]["gen_ai.provider.name"], "azure.ai.openai")
        self.assertNotIn("secret", str(spans))

    def test_a_failure_has_its_code_and_an_unsampled_trace_is_only_passed_on(self):
        model = self.model([Status(400, "secret")])
        agent = self.agent(model)
        other = TRACE[::-1]
        self.post_run(agent, {"input": "hi"}, headers={"traceparent": f"00-{other}-{PARENT}-00"})
        self.assertRegex(model.requests[0].headers["traceparent"], f"^00-{other}-[0-9a-f]{{16}}-00$")
        run = self.ask(agent, status="failed")
        code = run["error"]["code"]
        for span in self.collector.trace(run["id"], 2):
            status = span.proto.status
            self.assertEqual((status.code, status.message, span.attributes["error.type"]), (2, code, code))
        self.assertNotIn(other, [span.trace for span in self.collector.spans])

    @with_mesh
    async def test_a_workers_spans_join_the_trace_and_a_replay_repeats_none(self, mesh):
        tracer, own = TracerProvider().get_tracer("test"), []

        @mesh.agent
        async def traced(text: str, ctx: Context) -> str:
            def work() -> str | None:
                with tracer.start_as_current_span("own") as span:
                    own.append(span)
                ctx.report_usage(5, 3, 0.25, model="local")
                return ctx.traceparent

            seen = await ctx.step("work", work)
            await ctx.sleep(3.5)  # Long enough for the run to park.
            return f"{seen} {tracing.get_current_span().get_span_context().span_id:016x}"

        async with mesh:
            with tracer.start_as_current_span("client") as client:
                seen, current = (await mesh.call("traced", "hi")).split()
        spans = self.collector.trace(f"{client.context.trace_id:032x}", 3)
        self.assertCountEqual([span.name for span in spans], ["invoke_agent traced", "step work", "sleep"])
        run, step = (next(span for span in spans if span.name.startswith(name)) for name in ("invoke", "step"))
        self.assertEqual(run.parent, f"{client.context.span_id:016x}")
        self.assertEqual((seen, current), (traceparent(step), run.id))
        self.assertEqual([f"{span.parent.span_id:016x}" for span in own], [step.id])
        row = {"agent": "traced", "model": "local", "steps": 1, "tokens_in": 5, "tokens_out": 3, "cost": 0.25}
        self.assertEqual(self.wait_usage("traced", 1)["rows"], [row])

    def test_only_what_the_protocol_allows_is_retried(self):
        agent = self.agent(self.model(["hi"]))
        partial = ExportTraceServiceResponse(partial_success={"rejected_spans": 1}).SerializeToString()
        for answer in (400, {}, b""), (200, {}, partial):
            failed, first = self.metric('meshnode_agent_spans_total{result="failed"}'), len(self.collector.requests)
            self.collector.answers.append(answer)
            self.ask(agent)
            wait_until("a loss is counted", lambda n=failed: self.metric('meshnode_agent_spans_total{result="f') > n)
            self.collector.trace(self.ask(agent)["id"], 2)
            bodies = [request[3] for request in self.collector.requests[first:]]
            self.assertEqual(bodies.count(bodies[0]), 1)
        first = len(self.collector.requests)
        self.collector.answers.append((503, {"Retry-After": "1"}, b""))
        self.assertEqual(len(self.collector.trace(self.ask(agent)["id"], 2)), 2)
        refused, repeated = self.collector.requests[first : first + 2]
        self.assertEqual(refused[3], repeated[3])
        self.assertGreaterEqual(repeated[0] - refused[0], 1)

    def test_cost_counts_durable_and_ephemeral_runs_and_outlives_them(self):
        agent = self.agent(self.model(["hi"]), primary=PRICED)
        self.request("DELETE", f"/v1/runs/{self.ask(agent)['id']}", status=204)
        self.post_run(agent, {"input": "hi"}, headers={"Meshnode-Delivery": "ephemeral"})
        (row,) = self.wait_usage(agent, 2)["rows"]
        self.assertEqual((row["model"], row["steps"], row["tokens_out"]), ("scripted", 2, 2 * TOKENS_OUT))
        text = self.succeed(self.node.command("cost", "--agent", agent, "--by", "model", "--since", "1d")).stdout
        self.assertRegex(text, r"MODEL +STEPS +TOKENS IN +TOKENS OUT +COST\nscripted +2 +22 +14 +0\.0500\ntotal ")
        self.assertEqual(self.get("/v1/usage?since=2020-01-01&until=2020-01-02T10:30:00.5%2B02:00")["rows"], [])
        for query in "since=soon", "since=2026-02-31", "since=1d&until=2d", "since=2001-01-01", "by=color":
            self.assertEqual(self.get(f"/v1/usage?{query}", status=400)["error"]["code"], "invalid_argument")

    def test_a_key_pays_for_its_children_and_sees_only_its_own_usage(self):
        child = self.agent(self.model(["hi"]))
        agent = self.agent(self.model([Call("delegate", {"query": "hi"})], ["done"]), tools=[agent_tool(child)])
        key = self.request("POST", "/v1/apikeys", {"name": "shop", "role": "invoker"}, status=201)["key"]

        def as_key(path, body=None):
            request = Request(self.node.addresses["http"] + path, body, {"Authorization": f"Bearer {key}"})
            with build_opener(ProxyHandler({})).open(request, timeout=PATIENCE) as response:
                return json.load(response)

        as_key(f"/v1/agents/{agent}/run", b'{"input": "hi"}')
        self.ask(child)
        self.wait_usage(agent, 2)
        self.assertEqual([row.get("key") for row in self.wait_usage(child, 2)["rows"]], [None, "shop"])
        self.assertEqual([(row["key"], row["steps"]) for row in as_key("/v1/usage?by=key")["rows"]], [("shop", 3)])

    def test_the_metrics_of_runs_are_those_of_the_dashboard_and_the_docs(self):
        agent = self.agent(self.model(["hi"]), primary=PRICED)
        self.collector.trace(self.ask(agent)["id"], 2)
        labels = f'agent="{agent}",model="scripted"'
        self.assertEqual(self.metric(f'meshnode_agent_runs_total{{agent="{agent}",status="completed"}}'), 1)
        self.assertEqual(self.metric(f'meshnode_agent_tokens_total{{{labels},type="input"}}'), TOKENS_IN)
        self.assertAlmostEqual(self.metric(f"meshnode_agent_cost_total{{{labels}}}"), COST)
        wait_until("spans are counted", lambda: self.metric("meshnode_agent_spans_total"))
        text = self.node.request("GET", "/metrics").body.decode()
        types, samples = families(text)
        documented = re.findall(r"`(meshnode_agent_\w+)", (ROOT / "docs/reference/metrics.md").read_text())
        self.assertEqual({name for name in types if name.startswith("meshnode_agent_")}, set(documented))
        shown = {name for _, query in expressions() for name in named_in(query) if name.startswith("meshnode_agent_")}
        self.assertEqual((bool(shown), shown - samples), (True, set()))
        result = promtool(self, "check", "metrics", input=text)
        self.assertEqual((result.returncode, result.stdout + result.stderr), (0, ""))

    def test_the_openapi_document_has_exactly_the_routes_of_the_daemon(self):
        document = self.get("/openapi.json")
        self.assertEqual(document.get("x-undocumented"), None, "add these to Sources/Base/C/COpenAPI/openapi.yaml")
        operations = {
            f"{method} {path}": operation
            for path, item in document["paths"].items()
            for method, operation in item.items()
            if method != "parameters"
        }
        self.assertEqual([name for name, each in operations.items() if "x-access" not in each], [], "not served")
        self.assertEqual(len({each["operationId"] for each in operations.values()}), len(operations))
        for section, name in re.findall(r'"#/components/(\w+)/(\w+)"', json.dumps(document)):
            self.assertIn(name, document["components"][section])


class SearchContent(TracedCase):
    environment: ClassVar = {"OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT": "true"}

    def test_a_search_has_its_query_and_its_passages(self):
        search = self.spans_of_search(self.model(["Hi."]))["retrieval"]
        self.assertEqual(search["gen_ai.retrieval.query.text"], "secret apples?")
        (passage,) = json.loads(search["gen_ai.retrieval.documents"])
        self.assertEqual((passage["id"], passage["content"]), ("a.md#0", "secret apples"))


class Content(TracedCase):
    environment: ClassVar = {
        "OTEL_EXPORTER_OTLP_PROTOCOL": "http/json",
        "OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT": "true",
        "OTEL_BSP_SCHEDULE_DELAY": "600000",
        "OTEL_BSP_MAX_QUEUE_SIZE": "4",
    }

    def test_json_with_content_a_full_queue_and_the_last_export(self):
        hook = self.webhook(["shipped"])
        agent = self.agent(self.model([Call("lookup", {"order": 7})], ["It is shipped."]), tools=[webhook_tool(hook)])
        spans = self.collector.trace(self.ask(agent, "Where is it?")["id"], 4)
        self.assertEqual(self.collector.requests[0][2]["Content-Type"], "application/json")
        run, tool = (next(span for span in spans if span.name.startswith(name)) for name in ("invoke", "execute"))
        chat = [span for span in spans if span.name.startswith("chat")][-1]
        question = {"role": "user", "parts": [{"type": "text", "content": "Where is it?"}]}
        answer = {
            "role": "assistant",
            "parts": [{"type": "text", "content": "It is shipped."}],
            "finish_reason": "stop",
        }
        for span in run, chat:
            self.assertIn(question, json.loads(span.attributes["gen_ai.input.messages"]))
            self.assertEqual(json.loads(span.attributes["gen_ai.output.messages"]), [answer])
        call = [tool.attributes[f"gen_ai.tool.call.{name}"] for name in ("arguments", "result")]
        self.assertEqual(call, ['{"order":7}', "shipped"])

        # The first batch fills the queue and waits for its retry, so the next run's spans have no room.
        wait_until("the queue is empty", lambda: self.metric('meshnode_agent_spans_total{result="exported"}') == 4)
        self.collector.answers.append((429, {"Retry-After": "50"}, b""))
        kept = [self.ask(agent)["id"] for _ in range(3)][:2]
        wait_until("spans are dropped", lambda: self.metric('meshnode_agent_spans_total{result="dropped"}') == 2)
        wait_until("the batch is refused", lambda: not self.collector.answers)
        self.node.stop()
        self.assertEqual(sorted(span.trace for span in self.collector.spans[4:]), sorted(kept * 2))


if __name__ == "__main__":
    unittest.main()
