"""A durable run outlasts its provider's outages and rate limits.

ROWS, RATE (requests a second) and OUTAGE (seconds) set the size of the batch, and LIMITS tells its model the rate.
`scripts/stress batch` runs the large one.
"""

import collections
import json
import os
import threading
import time
import unittest
from datetime import datetime

from agent_support import NUMBERS
from engine_support import PRELUDE, EngineCase
from scripted import ModelHandler, ScriptedServer, Status, echo
from sdk_support import start_worker
from support import PATIENCE, wait_until

# isort: split
import agent_client

DOWN = [Status(503, {"error": {"message": "overloaded"}})]
CLASSIFY = """
@mesh.agent
async def classify(text: str, ctx: Context) -> str:
    return await ctx.chat({!r}, text)
"""


class Provider:
    """A model's script that accepts so many requests in any window, unless it is down."""

    def __init__(self, requests=1_000_000, window=1):
        self.requests, self.window, self.is_down = requests, window, False
        self.accepted, self.counts, self.lock = [], collections.Counter(), threading.Lock()

    def __call__(self, request):
        with self.lock:
            now = time.monotonic()
            is_full = len(self.accepted) >= self.requests and self.accepted[-self.requests] > now - self.window
            status = 503 if self.is_down else 429 if is_full else 200
            self.counts[status] += 1
            if status != 200:
                return [Status(status, {"error": {"message": "not now"}})]
            self.accepted.append(now)
        return echo(request)


class ProviderCase(EngineCase):
    serves_tcp = True

    def reason(self, run):
        return self.view(run)["waiting_for"] or ""

    def flow(self, flow, **spec):
        name = f"flow{next(NUMBERS)}"
        document = {
            "apiVersion": "meshnode/v1",
            "kind": "Flow",
            "metadata": {"name": name},
            "spec": {"flow": flow, **spec},
        }
        agent_client.apply(self.nodes, name, json.dumps(document))
        return name


class Waiting(ProviderCase):
    def wait_for(self, run, text):
        wait_until(f"the run waits for {text}", lambda: text in self.reason(run), poll=0.2)

    def test_runs_park_survive_a_crash_and_know_that_the_address_has_answered(self):
        # On the mesh's own address, no other test can take the port while it is closed.
        model = ScriptedServer(ModelHandler, [echo], (self.mesh.address, 0))
        agent = self.agent(model)
        self.ask(agent)
        model.replies = [DOWN]
        runs = [self.start(agent, str(number)) for number in range(22)]

        def parked():
            return next((run for run in reversed(runs) if "(parked)" in self.reason(run)), None)

        canceled = wait_until("a run parks", parked, poll=1)
        self.wait_for(canceled, "because of an outage (HTTP 503), for")
        self.cancel(canceled)
        self.wait_run(canceled, "canceled")
        self.node.kill()
        model.close()
        self.mesh.restart([self.node])
        wait_until(
            "a probe finds no server",
            lambda: any("no connection" in self.reason(run) for run in runs if run != canceled),
            poll=1,
        )
        self.addCleanup(ScriptedServer(ModelHandler, [echo], model.server_address).close)
        for number, run in enumerate(runs):
            if run != canceled:
                self.assertEqual(self.wait_run(run)["output"], f"re: {number}")

    def test_some_calls_fail_quickly_and_open_no_circuit_for_the_others(self):
        provider = Provider()
        provider.is_down = True
        model = self.model(provider)
        agent = self.agent(model)
        own = [{"max_retries": 1}, {"circuit_breaker": {"failures": 5}}, {"wait": "0s"}, {"wait": "2s"}]
        failing = [self.start(self.agent(model, primary=fields)) for fields in own]
        guarded = self.start(self.flow({"try": agent, "recover": "input.code"}))
        body = {"model": agent, "messages": [{"role": "user", "content": "hi"}]}
        self.request("POST", "/v1/chat/completions", body, status=502)
        ephemeral = self.post_run(agent, {"input": "hi"}, headers={"Meshnode-Delivery": "ephemeral"})
        self.assertEqual(ephemeral["error"]["code"], "model_provider_unavailable")
        self.assertEqual(self.wait_run(guarded)["output"], "model_provider_unavailable")
        self.assertEqual(
            {self.wait_run(run, "failed")["error"]["code"] for run in failing}, {"model_provider_unavailable"}
        )
        run = self.start(agent)
        self.wait_for(run, "an outage")
        provider.is_down = False
        self.wait_run(run)

    def test_a_queued_run_names_an_outage_that_began_after_it(self):
        model = self.model([Status(429)])
        agent = self.agent(model)
        last = [self.start(agent) for _ in range(24)][-1]
        self.wait_for(last, "because of its rate limit")
        model.replies = [DOWN]
        self.wait_for(last, "because of an outage (HTTP 503)")
        self.assertIn("it fails after 1h", self.reason(last))
        self.succeed(self.node.command("runs", "cancel", "--agent", agent))

    def test_waiting_cannot_help_a_quota_or_a_request_that_never_fits(self):
        agent = self.agent(self.model([Status(429, {"error": {"message": "insufficient_quota"}})]))
        self.assertEqual(self.ask(agent, status="failed")["error"]["code"], "model_rate_limited")
        agent = self.agent(self.model(echo), primary={"limits": {"tokens_per_minute": 100}})
        error = self.ask(agent, "word " * 200, status="failed")["error"]
        self.assertEqual(error["code"], "model_context_length")
        self.assertIn("never fit", error["message"])

    def test_the_wait_counts_against_the_timeout_of_a_call_and_not_against_the_agents(self):
        model = self.model([Status(429, "", {"Retry-After": 12})], echo)
        agent = self.agent(model, orchestration={"timeout_seconds": 10})
        run = self.start(self.flow(self.flow(agent), timeout_seconds=10))
        flow = self.flow({"agent": self.agent(self.model(DOWN)), "timeout": 5})
        self.assertEqual(self.ask(flow, status="failed")["error"]["code"], "timeout")
        self.wait_run(run)
        self.assertGreaterEqual(model.requests[1].received - model.requests[0].received, 12)

    def test_a_request_that_fails_beside_a_success_fails_its_run_and_its_retry(self):
        model = self.model(lambda request: [Status(500)] if request.contents("user") == ["bad"] else ["fine"])
        agent = self.agent(model)
        run = self.start(agent, "bad")
        model.wait_requests(1)
        self.ask(agent)
        wait_until("the run ends", lambda: self.view(run)["ended"], 2 * PATIENCE, poll=0.5)
        retry = self.node.request("POST", f"/v1/runs/{run}/retry").json["id"]
        wait_until("the retry ends", lambda: self.view(retry)["ended"], poll=0.5)
        for ended in (run, retry):
            self.assertIn("while others succeed", self.view(ended)["error"]["message"])

    def test_embeddings_wait_too(self):
        def vectors(request):
            return [json.dumps({"data": [{"embedding": [1, 0]} for _ in request.body["input"]]})]

        server = self.webhook(*[[Status(429)]] * 5, vectors)
        embeddings = {"provider": "openai_compat", "endpoint": f"{server.url}/v1", "model": "e"}
        run = self.ask(self.agent(self.model(echo), memory={"semantic": {"embeddings": embeddings}}), session="s")
        self.assertEqual([step["error"] for step in run["steps"] if step["error"]], [])
        self.assertGreater(len(server.requests), 5)


class Batch(ProviderCase):
    node_names = ("alpha", "beta", "gamma")

    def test_an_agents_rate_holds_over_the_mesh(self):
        flow = self.flow({"map": "input"}, rate="3/2s")
        runs = [agent_client.start_run(node, flow, {"input": "hi"}) for node in self.nodes * 3]
        views = [self.wait_run(run) for run in runs]
        first = min(datetime.fromisoformat(view["created"]) for view in views)
        ends = sorted((datetime.fromisoformat(view["ended"]) - first).total_seconds() for view in views)
        # A busy machine delays some runs more than others, so only the earliest time of each is certain.
        self.assertEqual([end for index, end in enumerate(ends) if end < index // 3 * 2], [], ends)

    def test_concurrency_holds_over_the_mesh(self):
        gate = self.gate()
        model = self.model([gate, "done"])
        agent = self.agent(model, primary={"limits": {"concurrency": 2}})
        runs = [agent_client.start_run(node, agent, {"input": "hi"}) for node in self.nodes * 2]
        waiting = lambda: sum("configured limits" in self.reason(run) for run in runs)  # noqa: E731
        wait_until("four runs wait", lambda: waiting() == 4, poll=0.3)
        model.wait_requests(2)
        self.assertEqual(len(model.requests), 2)
        gate.set()
        for run in runs:
            self.wait_run(run)

    def test_no_row_is_lost(self):
        rows, rate, outage = (int(os.environ.get(*entry)) for entry in (("ROWS", 60), ("RATE", 4), ("OUTAGE", 5)))
        provider, folder, patience = Provider(rate * 3, window=3), self.mesh.folder, 2 * PATIENCE + 2 * rows / rate
        limits = {"limits": {"requests_per_minute": rate * 60}} if "LIMITS" in os.environ else {}
        model = self.agent(self.model(provider), primary=limits)
        (folder / "classify.py").write_text(PRELUDE + CLASSIFY.format(model))
        (folder / "rows.csv").write_text("text\n" + "".join(f"row {number}\n" for number in range(rows)))
        workers = [start_worker(self.mesh, nodes, "classify.py") for nodes in (self.nodes, self.nodes[::-1])]
        arguments = ("run", "classify", "--each", folder / "rows.csv", "--output", folder / "out.jsonl")
        batch = self.mesh.spawn(*arguments, node=self.node)

        def reach(part):
            wait_until(f"{part:.0%} of the rows", lambda: len(provider.accepted) >= rows * part, patience, poll=0.1)

        reach(0.3)
        provider.is_down = True
        time.sleep(outage)
        provider.is_down = False
        reach(0.5)
        self.nodes[2].kill()
        reach(0.7)
        self.end(workers[0])
        self.assertEqual(batch.process.wait(patience), 0, batch.text())
        results = [json.loads(line)["output"] for line in (folder / "out.jsonl").read_text().splitlines()]
        self.assertEqual(results, [f"re: row {number}" for number in range(rows)])
        seconds = provider.accepted[-1] - provider.accepted[0] - outage
        print(f"{rows / seconds / rate:.1%} of the capacity outside the outage; responses: {dict(provider.counts)}")
        peak = max(node.mebibytes() for node in self.nodes if node.running)
        print(f"{rows} rows in {seconds:.0f} s; the largest node used {peak:.0f} MiB")


if __name__ == "__main__":
    unittest.main()
